//! The two sides: connections to a redis-server and to a cluster, which get the same commands at
//! the same time.

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::time::Duration;

use super::blocked::Waiting;
use super::compare::{Verdict, compare};
use super::compressor::Compressor;
use super::generate::{CONNECTIONS, SUBSCRIBERS, Step, is_resp3};
use super::reference::Reference;
use super::scripts;
use super::special;
use super::wait;
use super::wire::{Connection, Value, encode};

/// Commands that are sent before their replies are read.
const BATCH_MAX: usize = 200;

/// Long enough for the grammar's short TTLs to expire on both sides.
const REST: Duration = Duration::from_millis(15);

/// Commands that undo the effects of earlier sequences before the next one.
const FRESH: [&str; 5] = [
    "CONFIG SET notify-keyspace-events ",
    "FLUSHALL",
    "SCRIPT FLUSH",
    "FUNCTION FLUSH",
    "CONFIG SET maxmemory-policy noeviction",
];

#[derive(Clone, Debug)]
pub struct Ports {
    pub reference: Reference,
    pub redis: u16,
    /// The port of each node.
    pub mayfly: Vec<u16>,
    /// The strings and hashes of database 0 are compressed after each command.
    pub compresses: bool,
}

/// The first difference between the two sides.
#[derive(Clone)]
pub struct Difference {
    /// Number of commands of the sequence that had run.
    pub step: usize,
    pub command: Vec<Vec<u8>>,
    pub redis: String,
    pub mayfly: String,
}

impl Difference {
    pub fn new(command: &[Vec<u8>], redis: &Value, mayfly: &Value) -> Self {
        let command = command.to_vec();
        Self { step: 0, command, redis: format!("{redis:?}"), mayfly: format!("{mayfly:?}") }
    }

    pub fn told(what: &str, redis: String, mayfly: String) -> Self {
        Self { step: 0, command: vec![what.as_bytes().to_vec()], redis, mayfly }
    }

    /// Differences of the same kind are reported once.
    pub fn kind(&self) -> String {
        let name = self.command.first().map_or(&[][..], Vec::as_slice);
        String::from_utf8_lossy(name).to_ascii_uppercase()
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shorten = |text: &str| match text.char_indices().nth(1500) {
            Some((end, _)) => format!("{}…", &text[..end]),
            None => text.to_owned(),
        };
        writeln!(f, "  {}", line(&self.command))?;
        writeln!(f, "    redis  {}", shorten(&self.redis))?;
        write!(f, "    mayfly {}", shorten(&self.mayfly))
    }
}

/// Formats the arguments as a redis-cli command.
pub fn line(words: &[Vec<u8>]) -> String {
    let word = |word: &Vec<u8>| {
        let is_plain =
            |byte: &u8| byte.is_ascii_alphanumeric() || b"-+.:_*|(@,#>=~$".contains(byte);
        if !word.is_empty() && word.iter().all(is_plain) {
            return String::from_utf8_lossy(word).into_owned();
        }
        let escaped = word.iter().map(|byte| match byte {
            b'"' => "\\\"".to_owned(),
            b'\\' => "\\\\".to_owned(),
            b' '..=b'~' => char::from(*byte).to_string(),
            _ => format!("\\x{byte:02x}"),
        });
        format!("\"{}\"", escaped.collect::<String>())
    };
    words.iter().map(word).collect::<Vec<_>>().join(" ")
}

#[derive(Debug)]
pub enum Failure {
    /// The replies differ.
    Differs(Box<Difference>),
    /// A side does not answer.
    Broken(String),
}

impl fmt::Debug for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl From<Difference> for Failure {
    fn from(difference: Difference) -> Self {
        Failure::Differs(Box::new(difference))
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Failure::Broken(error.to_string())
    }
}

/// A connection to each side, with the state that the test has to know.
pub struct Twin {
    pub reference: Reference,
    pub redis: Connection,
    pub mayfly: Connection,
    pub in_transaction: bool,
    queued: VecDeque<Vec<Vec<u8>>>,
}

impl Twin {
    pub fn open(ports: &Ports, mayfly: u16, resp3: bool) -> io::Result<Self> {
        let mut twin = Self {
            reference: ports.reference,
            redis: Connection::open(ports.redis)?,
            mayfly: Connection::open(mayfly)?,
            in_transaction: false,
            queued: VecDeque::new(),
        };
        if resp3 {
            twin.call(&[&b"HELLO"[..], b"3"])?;
        }
        Ok(twin)
    }

    /// Sends one command to both sides. Returns the reply of redis-server first.
    pub fn call<W: AsRef<[u8]>>(&mut self, words: &[W]) -> io::Result<(Value, Value)> {
        self.send(words)?;
        let named = |side: &'static str| {
            move |error: io::Error| io::Error::new(error.kind(), format!("{side}: {error}"))
        };
        let redis = self.redis.reply().map_err(named("redis"))?;
        Ok((redis, self.mayfly.reply().map_err(named("mayfly"))?))
    }

    pub fn send<W: AsRef<[u8]>>(&mut self, words: &[W]) -> io::Result<()> {
        let mut bytes = Vec::new();
        encode(words, &mut bytes);
        self.redis.send(&bytes)?;
        self.mayfly.send(&bytes)
    }

    fn end_transaction(&mut self) {
        self.in_transaction = false;
        self.queued.clear();
    }

    /// Compares replies, and tracks the transaction state.
    pub fn check(
        &mut self,
        words: &[Vec<u8>],
        redis: &Value,
        mayfly: &Value,
    ) -> Result<u64, Failure> {
        let name = words.first().map(|name| name.to_ascii_uppercase()).unwrap_or_default();
        let mut explained = 0;
        let verdict = match (name.as_slice(), redis, mayfly) {
            (b"EXEC", Value::Many(b'*', left), Value::Many(b'*', right))
                if left.len() == self.queued.len() && left.len() == right.len() =>
            {
                for ((words, redis), mayfly) in self.queued.iter().zip(left).zip(right) {
                    if special::is_alike(words, redis, mayfly) {
                        continue;
                    }
                    match compare(self.reference, words, redis, mayfly) {
                        Verdict::Same => {}
                        Verdict::Explained => explained += 1,
                        Verdict::Different => {
                            return Err(Difference::new(words, redis, mayfly).into());
                        }
                    }
                }
                Verdict::Same
            }
            _ => compare(self.reference, words, redis, mayfly),
        };
        match name.as_slice() {
            b"MULTI" if redis.is("OK") => self.in_transaction = true,
            // A failed EXEC also ends the transaction.
            b"EXEC" => self.end_transaction(),
            b"DISCARD" | b"RESET" if words.len() == 1 => self.end_transaction(),
            _ if redis.is("QUEUED") => self.queued.push_back(words.to_vec()),
            _ => {}
        }
        match verdict {
            Verdict::Same => Ok(explained),
            Verdict::Explained => Ok(explained + 1),
            Verdict::Different => Err(Difference::new(words, redis, mayfly).into()),
        }
    }
}

pub struct Pair {
    pub twins: Vec<Twin>,
    ports: Ports,
    /// Number of known differences seen.
    pub explained: u64,
    published: bool,
    /// Whether events are on, so that any command may publish one.
    notifies: bool,
    /// A connection to each node.
    readers: Vec<Connection>,
    redis_reader: Connection,
    /// The command on which each connection is blocked, if any.
    waiting: Vec<Option<Waiting>>,
    /// Number of blocked commands that were unblocked by a write.
    pub served: u64,
    /// With [`Ports::compresses`].
    pub compressor: Option<Compressor>,
}

impl Pair {
    /// Opens new connections, and empties both servers.
    pub fn open(ports: &Ports) -> Result<Self, Failure> {
        let mut twins = Vec::new();
        for at in 0..CONNECTIONS {
            let node = ports.mayfly[at % ports.mayfly.len()];
            twins.push(Twin::open(ports, node, is_resp3(at))?);
        }
        for line in FRESH {
            twins[0].call(&line.split(' ').collect::<Vec<_>>())?;
        }
        // The other nodes learn through the log that the last sequence's subscribers have left.
        wait::until_true("no subscribers are left", wait::LONG, || {
            ["CHANNELS", "SHARDCHANNELS", "NUMPAT"].iter().all(|question| {
                let (_, mayfly) = twins[0].call(&["PUBSUB", question]).unwrap();
                mayfly.scalars().iter().all(|it| *it == b"0") && mayfly.elements().is_empty()
            })
        });
        // Invalid commands can create users with any name.
        let (redis, mayfly) = twins[0].call(&["ACL", "USERS"])?;
        for user in redis.scalars().into_iter().chain(mayfly.scalars()) {
            twins[0].call(&[b"ACL", &b"DELUSER"[..], user])?;
        }
        for script in scripts::all().filter(|script| script.kind == scripts::Kind::Reads) {
            twins[0].call(&["SCRIPT", "LOAD", script.text])?;
        }
        let readers = ports.mayfly.iter().map(|port| Connection::open(*port));
        Ok(Self {
            compressor: ports.compresses.then(|| Compressor::open(ports.mayfly[0])).transpose()?,
            twins,
            ports: ports.clone(),
            explained: 0,
            published: false,
            notifies: false,
            readers: readers.collect::<io::Result<_>>()?,
            redis_reader: Connection::open(ports.redis)?,
            waiting: (0..CONNECTIONS).map(|_| None).collect(),
            served: 0,
        })
    }

    /// A further connection to each side, for comparing the data.
    pub fn probe(&self) -> io::Result<Twin> {
        Twin::open(&self.ports, self.ports.mayfly[0], false)
    }

    /// Runs a sequence to its end, or to the first difference.
    pub fn run(&mut self, steps: &[Step]) -> Result<(), Failure> {
        let mut at = 0;
        while at < steps.len() {
            let connection = steps[at].connection;
            let reference = self.ports.reference;
            let alone = |step: &Step| {
                step.rests || step.blocks || special::is_special(reference, &step.words)
            };
            let together = |step: &&Step| step.connection == connection && !alone(step);
            let is_subscriber = SUBSCRIBERS.contains(&connection);
            let len = match alone(&steps[at]) || is_subscriber || self.ports.compresses {
                true => 1,
                false => steps[at..].iter().take(BATCH_MAX).take_while(together).count(),
            };
            let batch = &steps[at..at + len];
            self.free(connection).map_err(|failure| within(failure, at))?;
            let result = if is_subscriber {
                self.subscriber(&steps[at])
            } else if steps[at].blocks {
                self.block(&steps[at])
            } else if alone(&steps[at]) {
                self.alone(&steps[at])
            } else {
                self.batch(batch)
            };
            let result = result.and_then(|()| self.served());
            let result = result.and_then(|()| self.messages(at + len == steps.len()));
            let result = result.and_then(|()| match &mut self.compressor {
                Some(compressor) => Ok(compressor.run(&steps[at])?),
                None => Ok(()),
            });
            at += len;
            result.map_err(|failure| within(failure, at))?;
        }
        let mut all = 0..CONNECTIONS;
        all.try_for_each(|at| self.free(at)).map_err(|failure| within(failure, at))
    }

    fn block(&mut self, step: &Step) -> Result<(), Failure> {
        let (at, twin) = (step.connection, &mut self.twins[step.connection]);
        if twin.in_transaction {
            return Ok(());
        }
        let node = at % self.readers.len();
        let controls = (&mut self.redis_reader, &mut self.readers[node]);
        let (waiting, explained) = Waiting::begin(twin, controls, &step.words)?;
        self.waiting[at] = waiting;
        self.explained += explained;
        Ok(())
    }

    /// Compares the replies of unblocked clients.
    fn served(&mut self) -> Result<(), Failure> {
        for at in 0..CONNECTIONS {
            let node = at % self.readers.len();
            let controls = (&mut self.redis_reader, &mut self.readers[node]);
            let Some(waiting) = &self.waiting[at] else { continue };
            if waiting.is_served(&mut self.twins[at], controls)? {
                self.explained += waiting.end(&mut self.twins[at])?;
                self.waiting[at] = None;
                self.served += 1;
            }
        }
        Ok(())
    }

    /// Unblocks a blocked connection.
    fn free(&mut self, at: usize) -> Result<(), Failure> {
        let node = at % self.readers.len();
        let Some(waiting) = self.waiting[at].take() else { return Ok(()) };
        let controls = (&mut self.redis_reader, &mut self.readers[node]);
        waiting.unblock(&mut self.twins[at], controls)?;
        self.explained += waiting.end(&mut self.twins[at])?;
        Ok(())
    }

    fn batch(&mut self, steps: &[Step]) -> Result<(), Failure> {
        let (mut for_redis, mut for_mayfly) = (Vec::new(), Vec::new());
        let twin = &mut self.twins[steps[0].connection];
        for step in steps {
            encode(&exact_trim(&step.words), &mut for_redis);
            encode(&step.words, &mut for_mayfly);
            self.published |=
                ["PUBLISH", "EXEC", "EVAL", "FCALL"].iter().any(|name| step.name().contains(name));
        }
        twin.redis.send(&for_redis)?;
        twin.mayfly.send(&for_mayfly)?;
        let mut replies = Vec::with_capacity(steps.len());
        for step in steps {
            replies.push(twin.redis.reply().map_err(|error| none("redis", step, &error))?);
        }
        let mut first = None;
        for (step, redis) in steps.iter().zip(&replies) {
            let mayfly = twin.mayfly.reply().map_err(|error| none("mayfly", step, &error))?;
            match twin.check(&step.words, redis, &mayfly) {
                Ok(explained) => self.explained += explained,
                Err(failure) => first = first.or(Some(failure)),
            }
        }
        first.map_or(Ok(()), Err)
    }

    /// Runs a command that needs extra setup or cleanup. That is impossible inside a transaction,
    /// so there most of these commands are skipped on both sides.
    fn alone(&mut self, step: &Step) -> Result<(), Failure> {
        let twin = &mut self.twins[step.connection];
        self.notifies |= special::sets_events(&step.words);
        if twin.in_transaction {
            self.explained += special::queue(twin, &step.words)?;
            return Ok(());
        }
        if !step.rests {
            self.explained += special::run(twin, &step.words)?;
            return Ok(());
        }
        let (redis, mayfly) = twin.call(&step.words)?;
        self.explained += twin.check(&step.words, &redis, &mayfly)?;
        wait::rest(REST);
        if step.name().starts_with('H') {
            return Ok(special::await_end_of_fields(twin, &step.words)?);
        }
        // Redis removes an expired key when a command asks for it, or some time later.
        twin.call(&[&b"EXISTS"[..], step.words.get(1).map_or(&[][..], Vec::as_slice)])?;
        Ok(())
    }

    /// Runs a command of a subscriber. It has no reply or several; a PING after it marks their end.
    fn subscriber(&mut self, step: &Step) -> Result<(), Failure> {
        self.published |= step.name().contains("PUBLISH");
        self.catch_up(step.connection)?;
        let twin = &mut self.twins[step.connection];
        let mut bytes = Vec::new();
        encode(&step.words, &mut bytes);
        encode(&[&b"PING"[..], b"end"], &mut bytes);
        let read = |connection: &mut Connection| -> io::Result<Vec<Value>> {
            connection.send(&bytes)?;
            let mut replies = Vec::new();
            loop {
                let reply = connection.reply()?;
                let is_end = reply.scalars().last() == Some(&&b"end"[..]);
                replies.push(reply);
                if is_end {
                    return Ok(replies);
                }
            }
        };
        let mut redis = Value::Many(b'*', read(&mut twin.redis)?);
        let mut mayfly = Value::Many(b'*', read(&mut twin.mayfly)?);
        if step.words.len() == 1 {
            // Without arguments it ends all subscriptions, in any order.
            let leaves = step.name().ends_with("UNSUBSCRIBE");
            (redis, mayfly) = match leaves {
                true => (sort_topics(redis), sort_topics(mayfly)),
                false => (redis, mayfly),
            };
        }
        if redis == mayfly {
            return Ok(());
        }
        let pairs = redis.elements().iter().zip(mayfly.elements());
        for (redis, mayfly) in pairs {
            if redis != mayfly {
                self.explained += twin.check(&step.words, redis, mayfly)?;
            }
        }
        if redis.elements().len() != mayfly.elements().len() {
            return Err(Difference::new(&step.words, &redis, &mayfly).into());
        }
        Ok(())
    }

    /// A node may apply a message later than the node that has published it, so a new subscriber
    /// could still get it. A read at the subscriber's node brings that node up to date first.
    fn catch_up(&mut self, subscriber: usize) -> Result<(), Failure> {
        let node = subscriber % self.readers.len();
        self.readers[node].call(&["EXISTS", "x"])?;
        Ok(())
    }

    /// Compares subscribers' messages, if any were published since the last call. Messages arrive
    /// asynchronously, so redis-server's count determines how many to wait for.
    fn messages(&mut self, at_end: bool) -> Result<(), Failure> {
        if !std::mem::take(&mut self.published) && !self.notifies && !at_end {
            return Ok(());
        }
        for at in SUBSCRIBERS {
            let twin = &mut self.twins[at];
            let marker = [&b"PING"[..], b"messages"];
            twin.call(&marker)?;
            let count = twin.redis.messages.len();
            let came = twin.mayfly.await_messages(count);
            let redis = in_order(std::mem::take(&mut twin.redis.messages));
            let mayfly = in_order(std::mem::take(&mut twin.mayfly.messages));
            if came.is_err() || redis != mayfly {
                let same = redis.elements().iter().zip(mayfly.elements());
                let same = same.take_while(|(redis, mayfly)| redis == mayfly).count();
                let rest = |all: Value| Value::Many(b'*', all.elements()[same..].to_vec());
                let (redis, mayfly) = (rest(redis), rest(mayfly));
                return Err(Difference::new(&[b"messages".to_vec()], &redis, &mayfly).into());
            }
        }
        Ok(())
    }
}

/// The command for redis-server, which gets an exact trim in place of an approximate one: a cluster
/// always trims exactly. An exact trim takes no LIMIT.
fn exact_trim(words: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let name = words.first().map(|name| name.to_ascii_uppercase()).unwrap_or_default();
    let trims = [&b"XADD"[..], b"XTRIM"].contains(&name.as_slice());
    let mut words = words.to_vec();
    if !trims {
        return words;
    }
    // A `~` after the options is a field or a value.
    let options = 2..special::id_of_new(&words).min(words.len());
    let signs = Vec::from_iter(options.filter(|&at| words[at] == b"~"));
    let Some(&at) = signs.first() else { return words };
    signs.iter().for_each(|&at| words[at] = b"=".to_vec());
    let is_count = |word: &[u8]| {
        let text = String::from_utf8_lossy(word);
        text.parse::<i64>().is_ok_and(|count| count >= 0 && count.to_string() == text)
    };
    if let Some([option, count]) = words.get(at + 2..at + 4)
        && option.eq_ignore_ascii_case(b"LIMIT")
        && is_count(count)
    {
        words.drain(at + 2..at + 4);
    }
    words
}

/// Sorts the names of channels. The numbers that count down stay in place.
fn sort_topics(replies: Value) -> Value {
    let mut names: Vec<Value> =
        replies.elements().iter().filter_map(|reply| reply.elements().get(1).cloned()).collect();
    names.sort();
    let mut names = names.into_iter();
    let mut rename = |reply: &Value| match reply {
        Value::Many(kind, parts) if parts.len() > 1 => {
            let name = names.next().unwrap_or(Value::Null(b'$'));
            Value::Many(*kind, [&parts[..1], &[name], &parts[2..]].concat())
        }
        other => other.clone(),
    };
    let renamed = replies.elements().iter().map(&mut rename).collect();
    Value::Many(b'*', renamed)
}

/// A message that matches several patterns comes once for each, in any order.
fn in_order(mut messages: Vec<Value>) -> Value {
    let text = |message: &Value| message.elements()[message.elements().len() - 2..].to_vec();
    messages.chunk_by_mut(|one, next| text(one) == text(next)).for_each(<[Value]>::sort);
    Value::Many(b'*', messages)
}

/// The failure of a side that did not answer.
fn none(side: &str, step: &Step, error: &io::Error) -> Failure {
    Failure::Broken(format!("{side}: {error}: {}", line(&step.words)))
}

/// Records in a failure how much of the sequence had run.
fn within(failure: Failure, end: usize) -> Failure {
    let Failure::Differs(mut difference) = failure else { return failure };
    difference.step = end;
    Failure::Differs(difference)
}
