//! `--delay`: one client's latency, and the traffic between the nodes, when every link has a delay.
//! The client's own connection has none.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::client::Client;
use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::interrupt;
use crate::process::{PEER_PORT_OFFSET, free_ports};
use crate::relay::Relay;
use crate::server::RedisServer;
use crate::stats::Summary;
use crate::table::Table;
use crate::time::as_ms;
use crate::watch::alongside;

use super::leases::Mode;
use super::servers::version;
use super::{Options, leases, report};

const KEY: &str = "session:0123456789abcdef0123456789abcdef";

const VALUE_BYTES: usize = 200;

#[derive(Clone, Copy, PartialEq)]
enum Request {
    Set,
    Get,
    /// While a second client writes another key at the leader.
    GetDuringWrites,
}

const REQUESTS: [Request; 3] = [Request::Set, Request::Get, Request::GetDuringWrites];

/// A row of the table.
struct Server {
    name: String,
    place: Place,
    mode: Mode,
    /// The rounds of each of [`REQUESTS`].
    samples: [Vec<Sample>; 3],
}

#[derive(Clone, Copy)]
enum Place {
    Lone(u16),
    Leader,
    Follower,
}

struct Sample {
    median_ms: f64,
    /// Per request, without the traffic of an idle cluster.
    bytes: f64,
    messages: f64,
}

/// Bytes and messages per second.
type Rates = [f64; 2];

pub fn run(options: &Options, delay: Duration) -> Result<()> {
    let mut servers = Vec::new();
    let mut add = |name, place, mode| {
        servers.push(Server { name, place, mode, samples: Default::default() });
    };
    let (mut lone, mut versions) = (Vec::new(), Vec::new());
    for peer in options.rivals()? {
        let server = RedisServer::start_rival(&peer.program, &[], None)?;
        versions.push(version(server.endpoint.port)?);
        add(peer.name, Place::Lone(server.endpoint.port), Mode::No);
        lone.push(server);
    }
    let relay = Relay::start();
    let cluster = start_cluster(options, &relay)?;
    let ports = cluster.ports();
    versions.push(version(ports[0])?);
    let modes = leases::modes(ports[0], options.leases)?;
    for &mode in &modes {
        add(mode.name("leader"), Place::Leader, mode);
        if ports.len() > 1 {
            add(mode.name("follower"), Place::Follower, mode);
        }
    }
    let measured = relay.set_delay(delay).map_err(Error::Relay)?;
    let (rounds, length) = (options.rounds(), Duration::from_secs_f64(options.seconds()));
    for round in 1..=rounds {
        eprintln!("round {round}");
        for group in servers.chunk_by_mut(|one, next| one.mode == next.mode) {
            if modes.len() > 1 {
                leases::switch(&ports, group[0].mode)?;
            }
            let idle = idle_rates(&relay, length);
            for server in group {
                server.measure(&cluster, &relay, idle, length)?;
            }
        }
    }
    print!("{}", report::head(&versions, None));
    println!(
        "One client, values of {VALUE_BYTES} bytes, medians of {rounds} rounds. Each link between \
         the {} nodes takes {:.3} ms one way (measured).\n\n{}",
        ports.len(),
        as_ms(measured),
        table(&servers).to_markdown()
    );
    Ok(())
}

/// Each node announces a port of the relay as its peer port.
fn start_cluster(options: &Options, relay: &Relay) -> Result<Cluster> {
    let first = free_ports(options.nodes)?;
    let mut lines = Vec::new();
    for port in first..first + options.nodes {
        let relayed = relay.open(port + PEER_PORT_OFFSET).map_err(Error::Relay)?;
        let io = options.io_option();
        lines.push(format!("--announce-address 127.0.0.1:{port}@{relayed} {io}"));
    }
    Cluster::start_each_with(first, lines)
}

fn idle_rates(relay: &Relay, length: Duration) -> Rates {
    let (before, start) = (relay.traffic(), Instant::now());
    thread::sleep(length);
    let (after, seconds) = (relay.traffic(), start.elapsed().as_secs_f64());
    [after.bytes - before.bytes, after.messages - before.messages].map(|it| it as f64 / seconds)
}

impl Server {
    /// Adds one sample of each request.
    fn measure(
        &mut self,
        cluster: &Cluster,
        relay: &Relay,
        idle: Rates,
        length: Duration,
    ) -> Result<()> {
        let (leader, followers) = cluster.roles()?;
        let (port, writer) = match self.place {
            Place::Lone(port) => (port, port),
            Place::Leader => (leader.port, leader.port),
            Place::Follower => (followers[0], leader.port),
        };
        let value = "v".repeat(VALUE_BYTES);
        for (request, samples) in REQUESTS.into_iter().zip(&mut self.samples) {
            let command: &[&str] =
                if request == Request::Set { &["SET", KEY, &value] } else { &["GET", KEY] };
            let take = || sample(port, command, relay, idle, length);
            samples.push(match request {
                Request::Set | Request::Get => take()?,
                Request::GetDuringWrites => during_writes(writer, &value, take)?,
            });
        }
        Ok(())
    }
}

fn during_writes(port: u16, value: &str, take: impl FnOnce() -> Result<Sample>) -> Result<Sample> {
    let mut client = Client::connect(port)?;
    let writer = |is_done: &AtomicBool| {
        while !is_done.load(Ordering::Relaxed) {
            client.call(&["SET", "other", value])?;
            // Without a pause, a lone server would get far more writes than the cluster.
            thread::sleep(Duration::from_millis(1));
        }
        Ok::<_, Error>(())
    };
    let (mut written, taken) = alongside([writer], take);
    written.remove(0).and(taken)
}

fn sample(
    port: u16,
    command: &[&str],
    relay: &Relay,
    [idle_bytes, idle_messages]: Rates,
    length: Duration,
) -> Result<Sample> {
    let mut client = Client::connect(port)?;
    // Lets the last messages of the previous measurement pass.
    client.call(command)?;
    let (before, start) = (relay.traffic(), Instant::now());
    let mut latencies = Vec::new();
    while latencies.is_empty() || start.elapsed() < length {
        interrupt::check()?;
        let sent = Instant::now();
        client.call(command)?;
        latencies.push(as_ms(sent.elapsed()));
    }
    let (after, seconds) = (relay.traffic(), start.elapsed().as_secs_f64());
    let requests = latencies.len() as f64;
    let each = |total: u64, idle: f64| (total as f64 - idle * seconds).max(0.0) / requests;
    Ok(Sample {
        median_ms: Summary::of(latencies).expect("invariant: at least one request").median,
        bytes: each(after.bytes - before.bytes, idle_bytes),
        messages: each(after.messages - before.messages, idle_messages),
    })
}

fn table(servers: &[Server]) -> Table {
    let mut table = Table::new(&[
        "server",
        "SET, ms",
        "GET, ms",
        "GET during writes, ms",
        "SET: bytes, messages",
        "GET: bytes, messages",
    ]);
    for Server { name, place, samples, .. } in servers {
        let median = |samples: &[Sample], of: fn(&Sample) -> f64| {
            Summary::of(samples.iter().map(of)).expect("invariant: at least one round").median
        };
        let mut row = vec![name.clone()];
        row.extend(samples.iter().map(|it| format!("{:.3}", median(it, |s| s.median_ms))));
        row.extend(samples[..2].iter().map(|it| match place {
            Place::Lone(_) => String::new(),
            _ => format!("{:.0}, {:.1}", median(it, |s| s.bytes), median(it, |s| s.messages)),
        }));
        table.push(row);
    }
    table
}
