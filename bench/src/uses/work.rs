//! One client's loop: a lock, a rate limit, a queue or a session.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use clap::ValueEnum;

use crate::client::{Client, ClientError};
use crate::work::COUNT;

/// How long a client waits after an error.
const TIMEOUT: Duration = Duration::from_millis(5);

/// Releases a `SET NX` lock if the caller still owns it, as lock libraries do.
const FREE: &str = "if redis.call('GET', KEYS[1]) == ARGV[1] then \
                    return redis.call('DEL', KEYS[1]) end return 0";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Use {
    Lock,
    Limiter,
    Queue,
    Session,
}

/// Which commands a server has, and whether a replica must have each change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    Mayfly,
    Redis,
    RedisAndReplica,
}

/// The duration of each iteration of a client.
pub type Turns = Vec<Duration>;

impl Use {
    /// The commands of one iteration, on one client's keys.
    fn commands(self, dialect: Dialect, client: usize) -> Vec<Vec<String>> {
        let name = format!("{self:?}:{client}").to_lowercase();
        let lines: &[&[&str]] = match (self, dialect) {
            (Self::Lock, Dialect::Mayfly) => {
                &[&["LOCK", &name, "owner", "10000", "WAIT", "0"], &["UNLOCK", &name, "owner"]]
            }
            (Self::Lock, _) => &[
                &["SET", &name, "owner", "NX", "PX", "10000"],
                &["EVAL", FREE, "1", &name, "owner"],
            ],
            (Self::Limiter, Dialect::Mayfly) => {
                &[&["INCREX", &name, "UBOUND", "1000000000", "EX", "60", "ENX"]]
            }
            (Self::Limiter, _) => &[&["EVAL", COUNT, "1", &name]],
            (Self::Queue, _) => &[&["LPUSH", &name, "job"], &["RPOP", &name]],
            (Self::Session, _) => &[
                &["HSET", &name, "user", "ann", "page", "start"],
                &["EXPIRE", &name, "3600"],
                &["HGET", &name, "user"],
            ],
        };
        let mut commands: Vec<Vec<String>> =
            lines.iter().map(|line| line.iter().map(|word| (*word).to_owned()).collect()).collect();
        if dialect == Dialect::RedisAndReplica {
            commands.push(["WAIT", "1", "1000"].map(str::to_owned).to_vec());
        }
        commands
    }
}

/// Loops until `stop` is set. After an error the client moves to the next port, and the time until
/// an iteration succeeds counts as one iteration.
pub fn run(work: Use, dialect: Dialect, number: usize, ports: &[u16], stop: &AtomicBool) -> Turns {
    let commands = work.commands(dialect, number);
    let (mut turns, mut at, mut client) = (Turns::new(), number, None);
    let mut began = Instant::now();
    while !stop.load(Ordering::Relaxed) {
        match turn(&commands, ports[at % ports.len()], &mut client) {
            Ok(()) => {
                let now = Instant::now();
                turns.push(now - began);
                began = now;
            }
            Err(_) => {
                client = None;
                at += 1;
                thread::sleep(TIMEOUT);
            }
        }
    }
    turns
}

fn turn(
    commands: &[Vec<String>],
    port: u16,
    client: &mut Option<Client>,
) -> Result<(), ClientError> {
    let client = match client {
        Some(client) => client,
        None => client.insert(Client::connect(port)?),
    };
    for command in commands {
        let words: Vec<&str> = command.iter().map(String::as_str).collect();
        client.call(&words)?;
    }
    Ok(())
}

#[test]
fn every_use_has_commands_of_both_servers() {
    for work in Use::value_variants() {
        let [mayfly, redis, safe] = [Dialect::Mayfly, Dialect::Redis, Dialect::RedisAndReplica]
            .map(|dialect| work.commands(dialect, 7));
        assert!(mayfly.iter().all(|words| words.iter().any(|word| word.ends_with(":7"))));
        assert_eq!(safe[..redis.len()], redis);
        assert_eq!(safe.last().unwrap()[0], "WAIT");
    }
}
