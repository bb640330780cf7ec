//! Memory per node when the same data is divided among more shards.

use std::time::Duration;

use mayfly::shard::SlotSet;

use super::sharded::{NODES, Sharded, endpoints, leader};
use super::{Options, data};
use crate::client::{Client, count};
use crate::cluster::Cluster;
use crate::error::Result;
use crate::memory::resident;
use crate::table::Table;
use crate::watch::pause;

/// Long enough for the allocator to return the freed log to the kernel.
const IDLE_TIME: Duration = Duration::from_secs(4);

const MIB: f64 = (1 << 20) as f64;

/// Means over all nodes, in bytes.
#[derive(Clone, Copy)]
struct Reading {
    resident: f64,
    logical: f64,
}

pub fn run(options: &Options) -> Result<Table> {
    let title = format!("MiB per node, {} keys", options.keys);
    let mut table = Table::new(&[&title, "RSS", "its growth", "ratio", "mem_logical", "ratio"]);
    let unsharded = [Cluster::start_with(NODES, "")?];
    let fill = || data::fill(leader(&unsharded[0])?, &SlotSet::all(), options.keys);
    let (rss, whole) = measure(&unsharded, fill)?;
    drop(unsharded);
    let row = |name: String, rss: f64, growth: Reading| {
        vec![
            name,
            format!("{:.1}", rss / MIB),
            format!("{:.1}", growth.resident / MIB),
            format!("{:.3}", growth.resident / whole.resident),
            format!("{:.1}", growth.logical / MIB),
            format!("{:.3}", growth.logical / whole.logical),
        ]
    };
    table.push(row("unsharded".to_owned(), rss, whole));
    for (name, shards) in [("1 shard", 1), ("2 shards", 2), ("4 shards", 4)] {
        let sharded = Sharded::start(shards, 0)?;
        let (rss, growth) = measure(&sharded.shards, || sharded.fill(options.keys))?;
        table.push(row(name.to_owned(), rss, growth));
    }
    Ok(table)
}

/// The resident bytes after `fill`, and the growth that it caused.
fn measure(clusters: &[Cluster], fill: impl FnOnce() -> Result<()>) -> Result<(f64, Reading)> {
    let empty = read(clusters)?;
    fill()?;
    let full = read(clusters)?;
    let (resident, logical) = (full.resident - empty.resident, full.logical - empty.logical);
    Ok((full.resident, Reading { resident, logical }))
}

fn read(clusters: &[Cluster]) -> Result<Reading> {
    let nodes = endpoints(clusters);
    for node in &nodes {
        let mut client = Client::connect(node.port)?;
        // A read makes a follower catch up first.
        client.call(&["DBSIZE"])?;
        client.call(&["RAFT.DEBUG", "COMPACT"])?;
    }
    pause(IDLE_TIME)?;
    let mut mean = Reading { resident: 0.0, logical: 0.0 };
    for node in &nodes {
        mean.resident += resident(node.pid)?.now as f64 / nodes.len() as f64;
        mean.logical += count(node.port, "memory", "mem_logical")? as f64 / nodes.len() as f64;
    }
    Ok(mean)
}
