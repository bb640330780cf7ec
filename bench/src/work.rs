//! One workload of a comparison: its name, its dataset and its generator options.

use mayfly::engine::script::Sha;

use crate::client::Client;
use crate::error::Result;
use crate::fill::{fill, fill_pairs};
use crate::redis_benchmark::{self, Keys, Load};
use crate::server::words;

/// The length of values that redis-benchmark has by default.
pub const VALUE_BYTES_DEFAULT: u32 = 3;

/// The limit on the total size of the values, since seven or more processes each hold a copy.
const DATA_BYTES_MAX: u32 = 128 << 20;

/// The limit on the keys of MGET and MSET, which are passed on the generator's command line.
const COMMAND_KEYS_MAX: u32 = 1000;

const KEY: &str = "key:__rand_int__";

/// Increments a counter that expires a minute after it was created.
pub const COUNT: &str = "local n = redis.call('INCR', KEYS[1]) \
                     if n == 1 then redis.call('EXPIRE', KEYS[1], 60) end return n";

/// Stores a JSON object as a hash, and schedules it.
const STORE_JOB: &str = "local job, fields = cjson.decode(ARGV[1]), {}
    for name, value in pairs(job) do
        fields[#fields + 1] = name
        fields[#fields + 1] = tostring(value)
    end
    redis.call('HSET', KEYS[1], unpack(fields))
    redis.call('ZADD', 'due', job.at, KEYS[1])
    return cjson.encode(job)";

const JOB: &str = r#"{"at":12,"name":"mail","to":"x","tries":3}"#;

#[derive(Clone, Debug)]
pub struct Work {
    /// Its test may also be one that [`Self::custom_arguments`] knows, or `bullmq`.
    pub load: Load,
    pub value_bytes: u32,
    pub is_tls: bool,
    /// Replaces the name that is derived from the other fields.
    pub label: Option<&'static str>,
}

/// The data that a workload runs on. Workloads with equal datasets can share one fill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dataset {
    shape: Shape,
    keys: Keys,
    value_bytes: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    Strings,
    Hash,
    SortedSet,
}

/// Checks the name of a test on the command line.
pub fn parse_test(text: &str) -> Result<String, String> {
    let name = text.to_lowercase();
    if (name.starts_with("mget") || name.starts_with("mset_")) && many_keys(&name).is_none() {
        return Err(format!("mget_N and mset_N take 1 to {COMMAND_KEYS_MAX} keys, as in mget_10"));
    }
    Ok(name)
}

/// The command of `mget_N` or `mset_N`, and N.
fn many_keys(test: &str) -> Option<(&str, u32)> {
    let (command, count) = test.split_once('_')?;
    let count = count.parse().ok().filter(|count| (1..=COMMAND_KEYS_MAX).contains(count))?;
    ["mget", "mset"].contains(&command).then_some((command, count))
}

impl Work {
    /// Takes fewer keys than `load` has if their values would need too much memory.
    pub fn new(mut load: Load, value_bytes: u32) -> Self {
        if let Keys::Random(count) = &mut load.keys {
            *count = (DATA_BYTES_MAX / value_bytes).min(*count).max(1);
        }
        Self { load, value_bytes, is_tls: false, label: None }
    }

    fn many_keys(&self) -> Option<(&str, u32)> {
        many_keys(self.load.test.as_deref()?)
    }

    pub fn test(&self) -> &str {
        self.load.test.as_deref().unwrap_or_default()
    }

    /// redis-benchmark cannot generate values for a custom command, or mix commands.
    pub fn needs_loadgen(&self) -> bool {
        self.many_keys().is_some() || self.test() == "mixed"
    }

    pub fn only_reads(&self) -> bool {
        ["get", "mget", "ping", "lrange"].iter().any(|read| self.test().starts_with(read))
    }

    pub fn mostly_reads(&self) -> bool {
        self.only_reads() || self.test() == "mixed"
    }

    pub fn requests_in_flight(&self) -> u64 {
        u64::from(self.load.clients) * u64::from(self.load.pipeline)
    }

    pub fn bytes_in_flight(&self) -> u64 {
        let keys = u64::from(self.many_keys().map_or(1, |(_, count)| count));
        let each = keys * (KEY.len() as u64 + u64::from(self.value_bytes));
        self.requests_in_flight().saturating_mul(each)
    }

    pub fn name(&self) -> String {
        self.name_of(&self.load.test.as_deref().map_or("suite".to_owned(), str::to_uppercase))
    }

    /// The display name of the test that a generator calls `title`, without default options.
    pub fn name_of(&self, title: &str) -> String {
        let name = self.label.map_or_else(|| self.describe(title), str::to_owned);
        if self.is_tls { name + " TLS" } else { name }
    }

    fn describe(&self, title: &str) -> String {
        let mut name = match self.many_keys() {
            Some((command, count)) => format!("{} of {count}", command.to_uppercase()),
            None if self.test() == "limiter" => "limiter in Lua".to_owned(),
            None if self.custom_arguments().is_some() => self.test().to_owned(),
            None => title.to_owned(),
        };
        name += &format!(" P={}", self.load.pipeline);
        if let Keys::Random(count) = self.load.keys {
            name += &format!(" -r {count}");
        }
        if self.value_bytes != VALUE_BYTES_DEFAULT {
            name += &format!(" -d {}", self.value_bytes);
        }
        if self.load.clients != redis_benchmark::CLIENTS_DEFAULT {
            name += &format!(" -c {}", self.load.clients);
        }
        name
    }

    /// The generator's arguments. Further options go before them, as they may end with a command.
    pub fn arguments(&self, port: u16, requests: u64) -> Vec<String> {
        let (mut load, custom) = (self.load.clone(), self.custom_arguments());
        load.test.take_if(|_| custom.is_some());
        let mut arguments = redis_benchmark::arguments(&load, port, requests);
        arguments.extend(["--csv".to_owned(), "-d".to_owned(), self.value_bytes.to_string()]);
        arguments.extend(custom.into_iter().flatten());
        arguments
    }

    /// What takes the place of `-t` for a test that redis-benchmark does not have.
    fn custom_arguments(&self) -> Option<Vec<String>> {
        let sha = |script: &str| Sha::of(script.as_bytes());
        Some(words(&match self.test() {
            "limiter" => format!("EVALSHA {} 1 count:__rand_int__", sha(COUNT)),
            "cjson" => format!("EVALSHA {} 1 job:__rand_int__ {JOB}", sha(STORE_JOB)),
            "fcall" => "FCALL count 1 count:__rand_int__".to_owned(),
            "mixed" => "--ratio 1:9".to_owned(),
            _ => {
                let (command, count) = self.many_keys()?;
                let value = if command == "mset" { " __data__" } else { "" };
                command.to_uppercase() + &format!(" {KEY}{value}").repeat(count as usize)
            }
        }))
    }

    /// Loads the script or function of the work, if it has one.
    pub fn prepare(&self, port: u16) -> Result<()> {
        let library = format!(
            "#!lua name=bench\nredis.register_function('count', function(KEYS) {COUNT} end)"
        );
        let command: &[&str] = match self.test() {
            "limiter" => &["SCRIPT", "LOAD", COUNT],
            "cjson" => &["SCRIPT", "LOAD", STORE_JOB],
            "fcall" => &["FUNCTION", "LOAD", "REPLACE", &library],
            _ => return Ok(()),
        };
        Ok(Client::connect(port)?.call(command).map(drop)?)
    }

    pub fn dataset(&self) -> Dataset {
        let shape = match self.load.test.as_deref() {
            Some("hset") => Shape::Hash,
            Some("zadd") => Shape::SortedSet,
            _ => Shape::Strings,
        };
        Dataset { shape, keys: self.load.keys, value_bytes: self.value_bytes }
    }

    /// Creates every key, field or member that the work can name, so that each read finds a value
    /// and no table grows during a measurement.
    pub fn fill(&self, port: u16) -> Result<()> {
        let value = "x".repeat(self.value_bytes as usize);
        let Keys::Random(count) = self.load.keys else {
            return Ok(Client::connect(port)?.call(&["SET", KEY, &value]).map(drop)?);
        };
        let element = |number: u32| format!("element:{number:012}");
        match self.dataset().shape {
            Shape::Strings => fill(port, count, |_| value.clone()),
            Shape::Hash => {
                fill_pairs(port, &["HSET", "myhash"], count, |at| [element(at), value.clone()])
            }
            Shape::SortedSet => {
                fill_pairs(port, &["ZADD", "myzset"], count, |at| [at.to_string(), element(at)])
            }
        }
    }
}

#[test]
fn a_work_has_its_name_its_command_and_a_bounded_keyspace() {
    let test = parse_test("MSET_2").ok();
    let load = Load { test, pipeline: 4, clients: 10, keys: Keys::Random(1_000_000) };
    let work = Work::new(load, 65_536);
    assert_eq!(work.name(), "MSET of 2 P=4 -r 2048 -d 65536 -c 10");
    let expected = "-h 127.0.0.1 -p 1 -n 9 -c 10 -P 4 -r 2048 --csv -d 65536 \
                    MSET key:__rand_int__ __data__ key:__rand_int__ __data__";
    assert_eq!(work.arguments(1, 9).join(" "), expected);
    assert!(["mget", "mget_0", "mset_x", "mset_1001"].iter().all(|it| parse_test(it).is_err()));
    assert!(["mset", "lrange_100"].iter().all(|it| parse_test(it).is_ok()));
}
