//! Measures the memory that data takes in one node, in Redis and in Valkey: the resident memory of
//! a fresh process with the data, minus that without.
//!
//! Overhead such as receive buffers must not count as data. All servers therefore serve some
//! requests that store nothing before the baseline is taken, and the baseline is reported
//! separately.
//!
//! The node compacts its log before each measurement, and whatever remains of it counts against the
//! node. All servers get a few seconds to free the memory used for loading.

mod shapes;

use std::thread;
use std::time::Duration;

use clap::Args;
use mayfly::client::encode;

use self::shapes::{SHAPES, Shape};
use crate::error::Result;
use crate::peers::{Peer, PeerOptions};
use crate::subject::Subject;
use crate::table::Table;
use crate::{fill, interrupt, machine};

/// Replies are read after this many commands, or this many bytes of them.
const COMMANDS_IN_FLIGHT: u32 = 500;
const BYTES_IN_FLIGHT: usize = 128 * 1024;

/// The number of requests that store nothing: enough to touch every receive buffer of a node.
const IDLE_REQUESTS: u32 = 500_000;

/// Time for a process to free memory. A node does so after two idle seconds.
const SETTLE_TIME: Duration = Duration::from_secs(4);

/// Data sets that wait out the settle time together. Each needs up to 700 MB.
const SHAPES_AT_ONCE: usize = 4;

#[derive(Args)]
pub struct Options {
    /// Number of keys, or of members for data sets with a single key [default: up to 1000000, fewer
    /// for large items]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1000..=10_000_000))]
    count: Option<u32>,
    /// Data sets to load, by name or by a prefix such as 'string-*' [default: all]
    #[arg(long, value_delimiter = ',', value_parser = shapes::parse_filter)]
    sets: Vec<String>,
    #[command(flatten)]
    peers: PeerOptions,
}

/// The memory of Mayfly, Redis and Valkey, in bytes.
struct Reading {
    resident: [u64; 3],
    /// Mayfly's `mem_logical`.
    accounted: u64,
}

pub fn run(options: &Options) -> Result<()> {
    let peers = options.peers.find()?;
    let is_selected = |shape: &&Shape| {
        options.sets.is_empty() || options.sets.iter().any(|filter| shape.matches(filter))
    };
    let shapes: Vec<&Shape> = SHAPES.iter().filter(is_selected).collect();
    let count = |shape: &Shape| options.count.unwrap_or(shape.count);
    println!("memory, {}, {}", machine::describe(), machine::date());
    println!(
        "Resident bytes per item. The ratio is to the better peer. The account is `mem_logical` \
         per item, followed by its share of the resident bytes.\n"
    );
    let [redis, valkey] = [&peers[0].name[..], &peers[1].name];
    let head = ["data", "items", "mayfly", redis, valkey, "ratio", "account", "share"];
    let mut table = Table::new(&head);
    let mut baseline = [0; 3];
    for group in shapes.chunks(SHAPES_AT_ONCE) {
        let servers = group.iter().map(|_| start(&peers)).collect::<Result<Vec<_>, _>>()?;
        let empty = read_settled(&servers)?;
        for (shape, servers) in group.iter().zip(&servers) {
            eprintln!("{}: {}", shape.name, shape.about);
            load(servers, count(shape), shape.commands)?;
        }
        for ((shape, empty), full) in group.iter().zip(&empty).zip(read_settled(&servers)?) {
            table.push(row(shape, count(shape), empty, &full));
            baseline = empty.resident.map(|bytes| bytes >> 20);
        }
    }
    print!("{}", table.to_markdown());
    let [own, first, second] = baseline;
    println!("\nWithout data: mayfly {own} MiB, {redis} {first} MiB, {valkey} {second} MiB.");
    Ok(())
}

fn start(peers: &[Peer; 2]) -> Result<[Subject; 3]> {
    let start = |peer| Subject::start(peer, 1);
    let servers = [start(None)?, start(Some(&peers[0]))?, start(Some(&peers[1]))?];
    load(&servers, IDLE_REQUESTS, |number| vec![vec!["PING".to_owned(), fill::key(number)]])?;
    Ok(servers)
}

fn read_settled(groups: &[[Subject; 3]]) -> Result<Vec<Reading>> {
    for [own, ..] in groups {
        own.connect()?.call(&["RAFT.DEBUG", "COMPACT"])?;
    }
    thread::sleep(SETTLE_TIME);
    let read = |[own, redis, valkey]: &[Subject; 3]| {
        let resident = [own.resident()?, redis.resident()?, valkey.resident()?];
        Ok(Reading { resident, accounted: own.accounted()? })
    };
    groups.iter().map(read).collect()
}

fn row(shape: &Shape, count: u32, empty: &Reading, full: &Reading) -> Vec<String> {
    let per_item = |empty: u64, full: u64| full.saturating_sub(empty) as f64 / f64::from(count);
    let [own, redis, valkey] = [0, 1, 2].map(|at| per_item(empty.resident[at], full.resident[at]));
    let accounted = per_item(empty.accounted, full.accounted);
    // A few small items may fit into memory that was already resident.
    let ratio = |a: f64, b: f64| if b > 0.0 { format!("{:.2}", a / b) } else { "–".to_owned() };
    vec![
        format!("{}: {}", shape.name, shape.about),
        count.to_string(),
        format!("{own:.1}"),
        format!("{redis:.1}"),
        format!("{valkey:.1}"),
        ratio(own, redis.min(valkey)),
        format!("{accounted:.1}"),
        ratio(accounted, own),
    ]
}

/// Sends each server the commands for the numbers below `count`, and waits for all replies.
fn load(servers: &[Subject], count: u32, commands_of: fn(u32) -> Vec<Vec<String>>) -> Result<()> {
    let mut clients = servers.iter().map(Subject::connect).collect::<Result<Vec<_>, _>>()?;
    let (mut request, mut peer_request, mut commands) = (Vec::new(), Vec::new(), 0);
    for number in 0..count {
        for command in commands_of(number) {
            request.extend(encode(&command.iter().map(String::as_bytes).collect::<Vec<_>>()));
            let for_peer = shapes::for_peer(&command).into_iter().map(str::as_bytes);
            peer_request.extend(encode(&for_peer.collect::<Vec<_>>()));
            commands += 1;
        }
        if commands < COMMANDS_IN_FLIGHT && request.len() < BYTES_IN_FLIGHT && number + 1 < count {
            continue;
        }
        interrupt::check()?;
        for (server, client) in servers.iter().zip(&mut clients) {
            let is_peer = matches!(server, Subject::Peer(_));
            client.send_encoded(if is_peer { &peer_request } else { &request })?;
        }
        for client in &mut clients {
            (0..commands).try_for_each(|_| client.receive().map(drop))?;
        }
        request.clear();
        peer_request.clear();
        commands = 0;
    }
    Ok(())
}

#[test]
fn the_ratio_is_to_the_better_peer() {
    let empty = Reading { resident: [5000, 1000, 2000], accounted: 100 };
    let full = Reading { resident: [5800, 2600, 3000], accounted: 860 };
    let cells = row(&SHAPES[0], 10, &empty, &full);
    assert_eq!(cells[1..], ["10", "80.0", "160.0", "100.0", "0.80", "76.0", "0.95"]);
    assert_eq!(row(&SHAPES[0], 10, &empty, &empty)[5], "–");
}
