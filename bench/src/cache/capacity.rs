//! Compares how many keys of each kind fit into the same memory for data.

use std::thread;
use std::time::Duration;

use super::contender::{Contender, Placement, Policy, Setup};
use super::kinds::{Kind, SETTLING};
use super::{Options, calibrate};
use crate::error::Result;
use crate::interrupt;
use crate::peers::Peer;
use crate::table::Table;

/// The cache is written in steps of this share of its size, as a divisor. A pause after each leaves
/// time to compress it.
const STEP_SHARE: u64 = 64;
const PAUSE: Duration = Duration::from_millis(10);

pub fn compare(options: &Options, redis: &Peer, kinds: &[Kind]) -> Result<()> {
    let data_bytes = options.mixed_megabytes << 20;
    let setup = |peer| -> Result<_> {
        let maxmemory = calibrate(options, peer)?.0 + data_bytes;
        Ok(Setup { peer, policy: Policy::Lru, placement: Placement::Leader, maxmemory })
    };
    let (of_redis, of_mayfly) = (setup(Some(redis))?, setup(None)?);
    let mut table = Table::new(&["values", "bytes", &redis.name, "compressed", "ratio"]);
    for kind in kinds {
        let step = (data_bytes / STEP_SHARE).div_ceil(kind.mean_bytes());
        let theirs = fill(&Contender::start(&of_redis)?, kind, step)?;
        let ours = fill(&Contender::start_compressing(&of_mayfly)?, kind, step)?;
        let mut row = vec![kind.name.to_owned()];
        row.extend([kind.mean_bytes(), theirs, ours].map(|it| it.to_string()));
        row.push(format!("{:.2}", ours as f64 / theirs.max(1) as f64));
        table.push(row);
    }
    println!("\nKeys on each node, in {} MiB for data:\n", options.mixed_megabytes);
    print!("{}", table.to_markdown());
    Ok(())
}

/// Writes until a third of the keys have been evicted. Returns how many are left.
fn fill(contender: &Contender, kind: &Kind, step: u64) -> Result<u64> {
    let (mut client, mut written) = (contender.server.connect()?, 0);
    loop {
        interrupt::check()?;
        let requests = Vec::from_iter((written..written + step).map(|number| kind.write(number)));
        for pipeline in requests.chunks(super::BATCH as usize) {
            client.send_encoded(&pipeline.concat())?;
            pipeline.iter().try_for_each(|_| client.receive().map(drop))?;
        }
        written += step;
        thread::sleep(PAUSE);
        if client.call(&["DBSIZE"])?.parse().unwrap_or(0) < written * 2 / 3 {
            thread::sleep(SETTLING);
            return Ok(client.call(&["DBSIZE"])?.parse().unwrap_or(0));
        }
    }
}
