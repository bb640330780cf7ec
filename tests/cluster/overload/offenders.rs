//! Applications that use ever more memory, as they would through a bug.

use std::io::{self, Write};
use std::net::Shutdown;
use std::thread;
use std::time::{Duration, Instant};

use crate::client::{Client, encode};

/// In commands, `#` stands for a fresh name and `%` for a value.
pub struct Offender {
    setup: &'static [&'static str],
    pub repeated: &'static str,
    reads_replies: bool,
    /// What each of a crowd of other clients sends, before it stops reading.
    crowd: Option<&'static str>,
}

const fn repeats(repeated: &'static str) -> Offender {
    Offender { setup: &[], repeated, reads_replies: true, crowd: None }
}

const GROUP: &[&str] = &["XGROUP CREATE stream group 0 MKSTREAM"];

pub const OFFENDERS: &[Offender] = &[
    repeats("SET # % EX 3600"),
    repeats("SETRANGE leak:# 100000 x"),
    repeats("ZADD zset 1 #%"),
    repeats("HSET hash # %"),
    repeats("SADD set #%"),
    repeats("RPUSH list %"),
    repeats("XADD stream * field %"),
    repeats("LOCK leak:# owner 600000"),
    repeats("SUBSCRIBE #%"),
    repeats("WATCH #%"),
    repeats("EVAL return('#%'):len() 0"),
    repeats("SCRIPT LOAD return'#%'"),
    Offender { setup: GROUP, ..repeats("XREADGROUP GROUP group #% STREAMS stream >") },
    Offender { setup: &["MULTI"], ..repeats("SET # %") },
    Offender { setup: &["HELLO 3", "CLIENT TRACKING ON"], ..repeats("GET #%") },
    Offender { reads_replies: false, ..repeats("ECHO %") },
    Offender { crowd: Some("SUBSCRIBE news"), ..repeats("PUBLISH news %") },
    Offender { crowd: Some("MONITOR"), ..repeats("EXISTS %") },
    Offender { crowd: Some("BLPOP #% 0"), ..repeats("PING") },
];

/// What an operator runs once the offenders are gone.
pub const CLEANUP: [&str; 3] = ["DEL zset hash set list stream", "DELMATCH leak:*", "SCRIPT FLUSH"];

const CROWD: usize = 100;
const PIPELINE_BYTES: usize = 256 << 10;

pub struct Run {
    pub port: u16,
    /// Keeps the names of different runs apart.
    pub id: u64,
    pub value_bytes: usize,
    pub end: Instant,
}

impl Offender {
    /// Runs until the end of `run`, or until the node disconnects it.
    pub fn run(&self, run: &Run) -> io::Result<()> {
        let (value, mut count) = ("v".repeat(run.value_bytes), 0);
        let mut fill = |command: &str| {
            count += 1;
            let name = format!("{}:{count}", run.id);
            let words = command.split(' ').map(|it| it.replace('#', &name).replace('%', &value));
            encode(&words.collect::<Vec<_>>().iter().map(String::as_bytes).collect::<Vec<_>>())
        };
        let connect = || {
            let client = Client::try_connect(run.port)?;
            client.socket().set_write_timeout(Some(Duration::from_secs(2))).map(|()| client)
        };
        let mut crowd = Vec::new();
        for command in self.crowd.iter().cycle().take(CROWD) {
            let mut client = connect()?;
            client.send(&fill(command))?;
            crowd.push(client);
        }
        let client = connect()?;
        let mut socket = client.socket();
        thread::scope(|scope| {
            if self.reads_replies {
                scope.spawn(move || io::copy(&mut socket, &mut io::sink()));
            }
            let mut outcome = self.setup.iter().try_for_each(|it| socket.write_all(&fill(it)));
            while outcome.is_ok() && Instant::now() < run.end {
                let mut bytes = Vec::new();
                while bytes.len() < PIPELINE_BYTES {
                    bytes.append(&mut fill(self.repeated));
                }
                outcome = socket.write_all(&bytes);
            }
            outcome.and(socket.shutdown(Shutdown::Both))
        })
    }
}
