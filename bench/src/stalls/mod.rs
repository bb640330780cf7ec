//! Measures how long one client's large request stalls the others, on the leader of a three-node
//! cluster and on redis-server.
//!
//! [`requests`] lists the requests, [`others`] are the stalled clients, and [`joining`] measures a
//! join while a large value changes. [`growing`] measures many small requests to one collection.

mod growing;
mod joining;
mod others;
mod requests;
mod wire;

use std::io;
use std::time::{Duration, Instant};

use clap::Args;

use crate::cluster::{Cluster, raft_info};
use crate::error::{Error, Result};
use crate::machine;
use crate::peers::RedisOption;
use crate::process::free_ports;
use crate::table::markdown_line;
use crate::watch::{alongside, pause};

use requests::{CASES, Case};
use wire::{Connection, Request};

#[derive(Args)]
pub struct Options {
    /// Run only the requests whose names contain this text
    #[arg(long, default_value = "")]
    only: String,
    /// Skip redis-server
    #[arg(long)]
    alone: bool,
    #[command(flatten)]
    redis: RedisOption,
}

const HEAD: [&str; 6] = [
    "request",
    "redis-server",
    "others: PING, GET, SET in ms",
    "Mayfly",
    "others: PING, GET, SET in ms",
    "elections",
];

/// Idle time around a request, so that its after-effects are measured and those of other requests
/// are not.
const REST: Duration = Duration::from_millis(500);

/// Measures one row on the server at a port.
type Measure = Box<dyn Fn(u16) -> Result<Stall>>;

/// What one request did to one server.
struct Stall {
    took: Result<Duration, io::Error>,
    /// The longest waits of others, by [`others::COMMANDS`].
    waits: Vec<Duration>,
}

impl Stall {
    fn cells(&self) -> [String; 2] {
        let took = match &self.took {
            Ok(took) => format!("{:.2} s", took.as_secs_f64()),
            Err(error) => error.to_string(),
        };
        let waits: Vec<String> = self.waits.iter().map(|it| it.as_millis().to_string()).collect();
        [took, waits.join(", ")]
    }
}

pub fn run(options: &Options) -> Result<()> {
    let is_wanted = |name: &str| name.contains(&options.only);
    let requests = CASES.iter().map(|it| (it.name, Box::new(|port| measure(it, port)) as Measure));
    let growths = growing::GROWTHS
        .iter()
        .map(|it| (it.name, Box::new(|port| growing::measure(it, port)) as Measure));
    let cases: Vec<_> = requests.chain(growths).filter(|(name, _)| is_wanted(name)).collect();
    if cases.is_empty() && !is_wanted(joining::NAME) {
        return Err(Error::NoRow(options.only.clone()));
    }
    println!("stalls, {}, {}\n", machine::describe(), machine::date());
    let mut cluster = Cluster::start_at(free_ports(4)?, 3, 1)?;
    let redis = match options.alone {
        true => None,
        false => Some(options.redis.find()?.start()?),
    };
    // Each row is printed at once: the whole takes minutes.
    println!("{}\n|{}", markdown_line(&HEAD.map(str::to_owned)), "---|".repeat(HEAD.len()));
    for (name, measure) in cases {
        let beside = redis.as_ref().map(|redis| measure(redis.endpoint.port)).transpose()?;
        let (leader, followers) = cluster.roles()?;
        let term = term_at(followers[0]);
        let own = measure(leader.port)?;
        let elections = term_at(followers[0]).saturating_sub(term);
        println!("{}", markdown_line(&row(name, beside.as_ref(), &own, elections)));
    }
    if is_wanted(joining::NAME) {
        let (_, followers) = cluster.roles()?;
        let term = term_at(followers[0]);
        let own = joining::measure(&mut cluster)?;
        let elections = term_at(followers[0]).saturating_sub(term);
        println!("{}", markdown_line(&row(joining::NAME, None, &own, elections)));
    }
    Ok(())
}

fn row(name: &str, beside: Option<&Stall>, own: &Stall, elections: u64) -> Vec<String> {
    let beside = beside.map_or_else(|| ["-", "-"].map(str::to_owned), Stall::cells);
    let cells = [name.to_owned()].into_iter().chain(beside).chain(own.cells());
    cells.chain([elections.to_string()]).collect()
}

/// The Raft term, which each election increments; 0 if the node does not answer.
fn term_at(port: u16) -> u64 {
    let term = raft_info(port).and_then(|info| info.field("raft_current_term")?.parse().ok());
    term.unwrap_or_default()
}

/// Sends the request of `case` to an empty server while other clients keep using it.
fn measure(case: &Case, port: u16) -> Result<Stall> {
    let failed = |source| Error::Prepare { name: case.name, source };
    let mut connection = Connection::open(port).map_err(failed)?;
    let request = (case.prepare)(&mut connection).map_err(failed)?;
    pause(REST)?;
    let stall = while_others_go_on(port, || {
        let start = Instant::now();
        let took = connection.run(&request).map(|()| start.elapsed());
        pause(REST)?;
        Ok(took)
    })?;
    // The request may have ended the connection.
    let mut connection = Connection::open(port).map_err(failed)?;
    connection.run(&Request::line("FLUSHALL")).map_err(failed)?;
    connection.run(&Request::line("ACL DELUSER stalls")).map_err(failed)?;
    pause(REST)?;
    Ok(stall)
}

/// Does `work`, which returns how long its request took, while other clients use the server.
fn while_others_go_on(
    port: u16,
    work: impl FnOnce() -> Result<io::Result<Duration>>,
) -> Result<Stall> {
    let watches =
        others::COMMANDS.map(|command| move |stop: &_| others::longest_wait(port, command, stop));
    let (waits, took) = alongside(watches, work);
    Ok(Stall { took: took?, waits })
}
