//! Compresses the strings and hashes of database 0 between two commands, and now and then changes
//! them in a script that is rolled back. No other client may notice either.

use std::io;

use super::differences::is_among;
use super::generate::Step;
use super::wire::{Connection, Value};

const STEPS_PER_ROLLBACK: usize = 16;

/// Applies the changes that suit each key, starting at a different one each time. The loop then
/// uses up its steps at once.
const ROLLED_BACK: &str = "
    local changes = {
        {'APPEND', 'x'}, {'SETBIT', 3, 1}, {'HSET', 'new', 1}, {'EXPIRE', 900}, {'HDEL', false},
        {'HEXPIRE', 900, 'FIELDS', 1, 'new'}, {'RENAME', 'rolled-back'}, {'MOVE', 1}, {'DEL'}}
    for at, key in ipairs(KEYS) do
        for number = at + ARGV[1], at + ARGV[1] + 2 do
            local change = changes[number % #changes + 1]
            if change[2] == false then
                redis.pcall(change[1], key, redis.pcall('HKEYS', key)[1] or 'none')
            else
                redis.pcall(change[1], key, unpack(change, 2))
            end
        end
    end
    while true do redis.call('HRANDFIELD', 'no such key', -16000000) end";

pub struct Compressor {
    connection: Connection,
    steps: usize,
    /// A rollback counts as a change for WATCH, so there are none from the first WATCH on.
    has_seen_watch: bool,
    /// How many strings and hashes it has found, and how many of those it has compressed.
    pub found: usize,
    pub compressed: usize,
    pub rollbacks: usize,
}

impl Compressor {
    pub fn open(port: u16) -> io::Result<Self> {
        let mut connection = Connection::open(port)?;
        connection.call(&["CLIENT", "NO-TOUCH", "ON"])?;
        Ok(Self {
            connection,
            steps: 0,
            has_seen_watch: false,
            found: 0,
            compressed: 0,
            rollbacks: 0,
        })
    }

    pub fn run(&mut self, last: &Step) -> io::Result<()> {
        self.steps += 1;
        self.has_seen_watch |= is_among("watch", &last.words);
        let keys = self.compress()?;
        if self.steps.is_multiple_of(STEPS_PER_ROLLBACK) && !self.has_seen_watch {
            self.roll_back(&keys)?;
        }
        Ok(())
    }

    fn keys(&mut self, kind: &str) -> io::Result<Vec<Vec<u8>>> {
        let reply = self.connection.call(&["SCAN", "0", "COUNT", "100000", "TYPE", kind])?;
        Ok(reply.elements()[1].elements().iter().map(|it| it.bytes().to_vec()).collect())
    }

    /// Returns the keys.
    fn compress(&mut self) -> io::Result<Vec<Vec<u8>>> {
        let (strings, hashes) = (self.keys("string")?, self.keys("hash")?);
        let read = |connection: &mut Connection, name: &str, keys: &[Vec<u8>]| {
            connection.call(&[&[name.as_bytes().to_vec()], keys].concat())
        };
        let values = (!strings.is_empty()).then(|| read(&mut self.connection, "MGET", &strings));
        let values = values.transpose()?;
        let values = values.iter().flat_map(Value::elements).map(Value::bytes);
        let [dictionary, mut values] =
            support::frames::commands(strings.iter().map(Vec::as_slice).zip(values));
        for key in hashes.chunks(1) {
            let pairs = read(&mut self.connection, "HGETALL", key)?;
            values
                .extend(support::frames::hash(&key[0], pairs.elements().iter().map(Value::bytes)));
        }
        self.connection.call(&dictionary)?;
        self.compressed += self.connection.call(&values)?.integer().unwrap() as usize;
        self.found += strings.len() + hashes.len();
        Ok([strings, hashes].concat())
    }

    fn roll_back(&mut self, keys: &[Vec<u8>]) -> io::Result<()> {
        let [count, first] = [keys.len(), self.rollbacks].map(|it| it.to_string().into_bytes());
        let head = [b"EVAL".to_vec(), ROLLED_BACK.into(), count];
        let reply = self.connection.call(&[&head, keys, &[first]].concat())?;
        assert!(reply.text().contains("instruction"), "{reply:?}");
        self.rollbacks += 1;
        Ok(())
    }
}
