//! Pipelines of requests, which the source, the cluster and an engine in this process all run.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use crate::base::random::Random;
use crate::cli::job::{Error, Result};
use crate::client::{self, Reply};
use crate::engine::Engine;
use crate::engine::base::rdb::OVERSIZED_BYTES;
use crate::engine::base::reply;
use crate::engine::command::batch::Command;
use crate::engine::command::lookup;
use crate::engine::export::rdb::file::Part;
use crate::engine::export::rdb::short_string_footprint;
use crate::engine::export::stored::{Carrier, Form};
use crate::engine::keyspace::digest_of;
use crate::engine::types::string::compression::Dictionary;
use crate::level::{Feature, Level};
use crate::node::overview::{Info, part};
use crate::numbers::Millis;

/// The most keys in one pipeline.
pub(crate) const BATCH_KEYS: usize = 1000;

/// A [`Scratch`] engine is emptied before the next key once it holds this much.
const SCRATCH_BYTES: usize = 4 << 20;

/// A command on one key.
pub(crate) struct Request {
    arguments: Vec<Cow<'static, [u8]>>,
    key_at: usize,
    /// That of the key which it stores.
    pub(crate) deadline_ms: Option<Millis>,
    /// What its payload names, but does not include.
    pub(crate) dictionary: Option<Arc<Dictionary>>,
}

impl Request {
    /// `command` may include a subcommand, after a space.
    pub(crate) fn new(command: &str, key: &[u8], rest: &[&[u8]]) -> Self {
        let mut arguments: Vec<_> = command.split(' ').map(|it| Vec::from(it).into()).collect();
        let key_at = arguments.len();
        arguments.extend([key].iter().chain(rest).map(|it| it.to_vec().into()));
        Self { arguments, key_at, deadline_ms: None, dictionary: None }
    }

    /// Stores a part under this key and deadline, where 0 stands for none.
    pub(crate) fn store(part: &Part, key: &[u8], deadline_ms: Millis, replaces: bool) -> Self {
        let word = |word: &'static str| Cow::Borrowed(word.as_bytes());
        let digits = |number: u64| match number {
            0 => word("0"),
            _ => Vec::from(itoa::Buffer::new().format(number)).into(),
        };
        // With room for all options.
        let mut arguments = Vec::with_capacity(10);
        arguments.push(word(if part.goes_on { "RAFT.EXTEND" } else { "RESTORE" }));
        arguments.extend([key.to_vec().into(), digits(deadline_ms), part.payload.clone().into()]);
        if part.goes_on {
            return Self { arguments, key_at: 1, deadline_ms: None, dictionary: None };
        }
        arguments.push(word("ABSTTL"));
        arguments.extend(replaces.then(|| word("REPLACE")));
        let usage = part.idle_seconds.map(|it| ("IDLETIME", it));
        if let Some((name, value)) = usage.or(part.use_counter.map(|it| ("FREQ", it.into()))) {
            arguments.extend([word(name), digits(value)]);
        }
        let deadline_ms = Some(deadline_ms).filter(|it| *it > 0);
        Self { arguments, key_at: 1, deadline_ms, dictionary: part.dictionary.clone() }
    }

    /// Includes the dictionary in the payload.
    pub(crate) fn add_dictionary(&mut self) {
        let payload = &mut self.arguments[self.key_at + 2];
        let convert = |it| Form::WithDictionary.convert(payload, &it);
        if let Some(converted) = self.dictionary.take().and_then(convert) {
            *payload = converted.into();
        }
    }

    /// Makes a RESTORE fail with BUSYKEY rather than replace a held lock.
    pub(crate) fn keeping_lock(mut self) -> Self {
        self.arguments.push(Cow::Borrowed(b"KEEPLOCK"));
        self
    }

    /// Makes the RESTORE of a TTL or a lease keep it relative.
    pub(crate) fn keeping_relative(mut self, part: &Part, level: Level) -> Self {
        let applies = part.is_relative && level.has(Feature::ClockSteps);
        self.arguments.extend(applies.then_some(Cow::Borrowed(&b"LEASE"[..])));
        self
    }

    /// Lets a RESTORE that was refused for lack of memory go slightly beyond the limit. Returns
    /// whether that has changed it.
    pub(crate) fn allow_overshoot(&mut self, why: &str) -> bool {
        let applies = *self.arguments[0] == *b"RESTORE" && why.starts_with("OOM");
        if applies {
            self.arguments[0] = Cow::Borrowed(b"RAFT.RESTORE");
        }
        applies
    }

    /// Spares a huge value the first refusal, after which the nodes would briefly hold it twice.
    pub(crate) fn sized(mut self) -> Self {
        if self.arguments.iter().any(|it| it.len() >= OVERSIZED_BYTES) {
            self.allow_overshoot("OOM");
        }
        self
    }

    pub(crate) fn key(&self) -> &[u8] {
        &self.arguments[self.key_at]
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        client::encode(&Vec::from_iter(self.arguments.iter().map(|it| &**it)))
    }

    pub(crate) fn append_to(&self, pipeline: &mut Vec<u8>) {
        client::append_encoded(&self.arguments, pipeline);
    }
}

pub(crate) trait Store {
    /// Returns a reply for each request, which may be an error. A request may run more than once.
    fn run(&mut self, database: u64, requests: &[Request]) -> Result<Vec<Reply>>;

    /// Runs a command without further arguments on each key.
    fn each(&mut self, database: u64, command: &str, keys: &[Vec<u8>]) -> Result<Vec<Reply>> {
        self.run(database, &Vec::from_iter(keys.iter().map(|it| Request::new(command, it, &[]))))
    }
}

/// Decodes values as the cluster would, to measure or compare them. It keeps at least the last key,
/// and has only one database.
pub(crate) struct Scratch {
    engine: Engine,
    carrier: Carrier,
}

impl Scratch {
    pub(crate) fn new(now_ms: Millis) -> Self {
        let mut engine = Engine::new(0);
        engine.begin_entry(1, now_ms);
        engine.set_level(Level::HIGHEST);
        Self { engine, carrier: Carrier::new(usize::MAX) }
    }

    pub(crate) fn is_full(&self) -> bool {
        let keyspace = &self.engine.keyspace;
        keyspace.memory() > SCRATCH_BYTES || keyspace.spare_dictionaries() == 0
    }

    pub(crate) fn set_time(&mut self, now_ms: Millis) {
        self.engine.begin_entry(self.engine.keyspace.entry_index() + 1, now_ms);
    }

    /// Like [`Self::load`], but need not keep a key that is complete.
    pub(crate) fn measure(&mut self, part: &Part, is_last: bool) -> Result<u64> {
        let is_whole = is_last && !part.goes_on && part.dictionary.is_none();
        let measure = || short_string_footprint(&part.key, &part.payload, part.deadline_ms);
        is_whole.then(measure).flatten().map_or_else(|| self.load(part), |bytes| Ok(bytes as u64))
    }

    /// Returns the memory that the key takes so far.
    pub(crate) fn load(&mut self, part: &Part) -> Result<u64> {
        if !part.goes_on && self.is_full() {
            *self = Self::new(self.engine.keyspace.clock_ms());
        }
        let mut request = Request::store(part, &part.key, part.deadline_ms.unwrap_or(0), true);
        if part.dictionary.as_ref().is_some_and(|it| self.carrier.form(0, it) != Form::Stored) {
            request.add_dictionary();
        }
        if let Reply::Error(why) = self.call(&request) {
            let key = quote(&part.key);
            return Err(Error::Failed(format!("the cluster cannot load key {key}: {why}")));
        }
        Ok(number(&self.call(&Request::new("MEMORY USAGE", &part.key, &[]))).unwrap_or(0))
    }

    /// Fails if the cluster would refuse a function library. Returns its name.
    pub(crate) fn load_library(&mut self, code: &[u8]) -> Result<Vec<u8>> {
        match self.call(&Request::new("FUNCTION LOAD", b"REPLACE", &[code])) {
            Reply::Error(why) => {
                Err(Error::Failed(format!("the cluster cannot load a function library: {why}")))
            }
            name => Ok(bytes(&name).to_vec()),
        }
    }

    fn call(&mut self, Request { arguments, .. }: &Request) -> Reply {
        let id = lookup(&arguments[0]).expect("invariant: it is in the table");
        let command = Command::new(id, 0, arguments[1..].iter().map(|it| &**it).collect());
        let (mut reply, now_ms) = (reply::Reply::default(), self.engine.keyspace.clock_ms());
        self.engine.run(&command, &mut reply, now_ms, &mut Random::new(1));
        Reply::read_data(&mut &reply.buffer[..]).unwrap_or_else(|it| Reply::Error(it.to_string()))
    }
}

impl Store for Scratch {
    fn run(&mut self, _: u64, requests: &[Request]) -> Result<Vec<Reply>> {
        Ok(requests.iter().map(|it| self.call(it)).collect())
    }
}

/// A set of keys whose memory does not depend on their lengths.
#[derive(Default)]
pub(crate) struct KeySet(HashSet<u128>);

impl KeySet {
    /// Returns whether the key is new.
    pub(crate) fn insert(&mut self, database: u64, key: &[u8]) -> bool {
        self.0.insert(digest_of(&(database, key)))
    }

    pub(crate) fn contains(&self, database: u64, key: &[u8]) -> bool {
        self.0.contains(&digest_of(&(database, key)))
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.len() as u64
    }
}

/// The keys of one database.
#[derive(Clone, Copy, Default)]
pub(crate) struct KeyCount {
    pub(crate) all: u64,
    /// Those that cannot expire, neither whole nor field by field.
    pub(crate) persistent: u64,
}

/// By database.
pub(crate) type KeyCounts = BTreeMap<u64, KeyCount>;

/// Adds up the keyspace sections of some servers.
pub(crate) fn key_counts<'a>(servers: impl IntoIterator<Item = &'a Info>) -> KeyCounts {
    let mut counts = KeyCounts::new();
    for (database, line) in servers.into_iter().flat_map(Info::databases) {
        let field = |name| part(line, name).parse::<u64>().unwrap_or(0);
        let volatile = field("expires") + field("subexpiry") + field("keys_with_volatile_items");
        let count = counts.entry(database).or_default();
        count.all += field("keys");
        count.persistent += field("keys").saturating_sub(volatile);
    }
    counts.retain(|_, count| count.all > 0);
    counts
}

pub(crate) fn sum<'a>(all: impl IntoIterator<Item = &'a KeyCounts>) -> KeyCounts {
    let mut counts = KeyCounts::new();
    for (database, more) in all.into_iter().flatten() {
        let count = counts.entry(*database).or_default();
        count.all += more.all;
        count.persistent += more.persistent;
    }
    counts
}

pub(crate) fn total(counts: &KeyCounts) -> u64 {
    counts.values().map(|it| it.all).sum()
}

/// `None` unless the reply is an integer of at least 0.
pub(crate) fn number(reply: &Reply) -> Option<u64> {
    if let Reply::Integer(number) = reply { u64::try_from(*number).ok() } else { None }
}

/// Empty unless the reply is a string.
pub(crate) fn bytes(reply: &Reply) -> &[u8] {
    match reply {
        Reply::Bulk(bytes) => bytes,
        Reply::Simple(text) => text.as_bytes(),
        _ => &[],
    }
}

/// Empty unless the reply is an array.
pub(crate) fn items(reply: &Reply) -> &[Reply] {
    if let Reply::Array(items) = reply { items } else { &[] }
}

pub(crate) fn parse<T: std::str::FromStr>(reply: &Reply) -> Option<T> {
    str::from_utf8(bytes(reply)).ok()?.parse().ok()
}

/// A key, as messages show it.
pub(crate) fn quote(key: &[u8]) -> String {
    format!("'{}'", key[..key.len().min(128)].escape_ascii())
}

#[test]
fn a_string_is_measured_as_an_engine_would() {
    use crate::engine::base::rdb::{VERSION, close};
    use crate::engine::export::rdb::dump;
    use crate::engine::types::value::Value;

    let texts = (0..300).chain((300..70_000).step_by(997)).map(|len| "x".repeat(len));
    let texts = texts.chain(["0", "-7", "007", "4294967296"].map(String::from));
    let payloads = texts.map(|text| dump(&Value::string(text.as_bytes())));
    // The LZF form of 200 equal bytes.
    let packed = close(b"\0\xc3\x05\x40\xc8\0x\xe0\xbe\0".to_vec(), VERSION);
    let (mut loaded, mut measured) = (Scratch::new(1), Scratch::new(1));
    for (number, payload) in payloads.chain([packed]).enumerate() {
        let (key, is_short) = (vec![b'k'; number * 7 % 600], payload.len() < 1000);
        let deadline_ms = (number % 2 == 0).then_some(9);
        let part = Part { key, payload, deadline_ms, ..Part::default() };
        let before = measured.engine.keyspace.memory();
        let bytes = measured.measure(&part, true).unwrap();
        assert_eq!(Some(bytes), loaded.load(&part).ok(), "{number}");
        assert!(!is_short || measured.engine.keyspace.memory() == before, "{number}");
    }
    let payload = close(b"\0\xc3\x05\x40\xc9\0x\xe0\xbe\0".to_vec(), VERSION);
    assert!(measured.measure(&Part { payload, ..Part::default() }, true).is_err());
}
