//! Measures typical uses of a consistent server: locks, rate limits, queues and sessions. The
//! baselines are redis-server alone and with two replicas and `WAIT 1`. Each is run with and
//! without killing the leader.

mod work;

use std::time::{Duration, Instant};

use clap::Args;
use mayfly_loadgen::program::cluster::signal;
use rustix::process::Signal;

use crate::client::Client;
use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::machine;
use crate::peers::{Peer, RedisOption};
use crate::replicated::Replicated;
use crate::server::RedisServer;
use crate::table::Table;
use crate::time::{as_ms, parse_seconds};
use crate::watch::{alongside, pause};

use work::{Dialect, Turns, Use};

#[derive(Args)]
pub struct Options {
    /// Uses to measure, one after the other
    #[arg(long, value_enum, value_delimiter = ',', default_value = "lock,limiter,queue,session")]
    uses: Vec<Use>,
    /// Clients, each with keys of its own
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=1000))]
    clients: u16,
    /// Seconds per measurement; the leader is killed halfway through
    #[arg(long, default_value = "4", value_parser = parse_seconds)]
    seconds: Duration,
    #[command(flatten)]
    redis: RedisOption,
}

/// A server under measurement.
enum Target {
    Mayfly(Cluster),
    Redis(RedisServer),
    Replicated(Replicated),
}

impl Target {
    fn start(dialect: Dialect, redis: &Peer) -> Result<Self> {
        Ok(match dialect {
            Dialect::Mayfly => Self::Mayfly(Cluster::start(3)?),
            Dialect::Redis => Self::Redis(redis.start()?),
            Dialect::RedisAndReplica => {
                Self::Replicated(Replicated::start(&redis.program, &[], None)?)
            }
        })
    }

    /// The ports that clients go to.
    fn ports(&self) -> Result<Vec<u16>> {
        Ok(match self {
            Self::Mayfly(cluster) => {
                let (leader, followers) = cluster.roles()?;
                std::iter::once(leader.port).chain(followers).collect()
            }
            Self::Redis(server) => vec![server.endpoint.port],
            Self::Replicated(Replicated { master, replicas, .. }) => {
                vec![master.endpoint.port, replicas[0].endpoint.port]
            }
        })
    }

    /// Kills the leader. For redis-server, the first replica is promoted immediately, which
    /// flatters it: Sentinel would first have to detect the failure.
    fn kill(&mut self) -> Result<()> {
        match self {
            Self::Mayfly(cluster) => {
                let (leader, _) = cluster.roles()?;
                cluster.kill(leader.port)?;
            }
            Self::Redis(server) => signal(server.endpoint.pid, Signal::KILL),
            Self::Replicated(Replicated { master, replicas, .. }) => {
                let (next, other) = (&replicas[0], &replicas[1]);
                signal(master.endpoint.pid, Signal::KILL);
                Client::connect(next.endpoint.port)?.call(&["REPLICAOF", "NO", "ONE"])?;
                let port = next.endpoint.port.to_string();
                Client::connect(other.endpoint.port)?.call(&["REPLICAOF", "127.0.0.1", &port])?;
            }
        }
        Ok(())
    }
}

pub fn run(options: &Options) -> Result<()> {
    let redis = options.redis.find()?;
    println!(
        "uses, {}, {} clients, {} s each, {}, {}",
        redis.name,
        options.clients,
        options.seconds.as_secs_f64(),
        machine::describe(),
        machine::date()
    );
    println!(
        "a turn: a lock taken and freed, a request counted, a job pushed and popped, a session \
         written and read"
    );
    let mut table = Table::new(&[
        "use, server",
        "turns/s",
        "p99 ms",
        "with a kill: turns/s",
        "p99 ms",
        "longest ms",
    ]);
    let outcome = options.uses.iter().try_for_each(|work| {
        for (dialect, name) in [
            (Dialect::Mayfly, "Mayfly, three nodes"),
            (Dialect::Redis, "redis-server"),
            (Dialect::RedisAndReplica, "redis-server, two replicas, WAIT 1"),
        ] {
            let mut row = vec![format!("{work:?}, {name}").to_lowercase()];
            row.extend(measure(*work, dialect, &redis, options)?);
            table.push(row);
        }
        Ok::<_, Error>(())
    });
    // Results from before an error are valid, so they are printed.
    print!("{}", table.to_text());
    outcome
}

/// The cells of a row after its name.
fn measure(work: Use, dialect: Dialect, redis: &Peer, options: &Options) -> Result<Vec<String>> {
    let mut target = Target::start(dialect, redis)?;
    let quiet = Measured::of(work, dialect, options, &mut target, false)?;
    let mut cells = vec![format!("{:.0}", quiet.rate), format!("{:.2}", as_ms(quiet.p99))];
    if dialect == Dialect::Redis {
        // A single server has no failover.
        cells.extend(["0", "-", "for ever"].map(str::to_owned));
        return Ok(cells);
    }
    let killed = Measured::of(work, dialect, options, &mut target, true)?;
    cells.push(format!("{:.0}", killed.rate));
    cells.extend([killed.p99, killed.longest].map(|time| format!("{:.2}", as_ms(time))));
    Ok(cells)
}

struct Measured {
    /// Iterations per second, over all clients.
    rate: f64,
    p99: Duration,
    longest: Duration,
}

impl Measured {
    fn of(
        work: Use,
        dialect: Dialect,
        options: &Options,
        target: &mut Target,
        kills: bool,
    ) -> Result<Self> {
        let ports = target.ports()?;
        let ports = &ports;
        let clients = (0..usize::from(options.clients))
            .map(|number| move |stop: &_| work::run(work, dialect, number, ports, stop));
        let began = Instant::now();
        let (turns, outcome) = alongside(clients, || {
            pause(options.seconds / 2)?;
            if kills {
                target.kill()?;
            }
            Ok::<_, Error>(pause(options.seconds / 2)?)
        });
        outcome?;
        Self::from(turns, began.elapsed()).ok_or(Error::Nothing)
    }

    /// `None` if no iteration has completed.
    fn from(turns: Vec<Turns>, time: Duration) -> Option<Self> {
        let mut times: Vec<Duration> = turns.into_iter().flatten().collect();
        times.sort_unstable();
        Some(Self {
            rate: times.len() as f64 / time.as_secs_f64(),
            p99: *times.get(times.len() * 99 / 100)?,
            longest: *times.last()?,
        })
    }
}

#[test]
fn one_turn_in_a_hundred_is_longer_than_p99() {
    let turns =
        |range: std::ops::Range<u64>| -> Turns { range.map(Duration::from_millis).collect() };
    let measured = Measured::from(vec![turns(100..200), turns(0..100)], Duration::from_secs(2));
    let measured = measured.unwrap();
    assert_eq!((measured.rate, as_ms(measured.p99), as_ms(measured.longest)), (100., 198., 199.));
    assert!(Measured::from(vec![Turns::new()], Duration::from_secs(1)).is_none());
}
