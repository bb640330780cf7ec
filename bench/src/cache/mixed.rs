//! Compares how many keys a cache holds, and how often it misses, with values of mixed sizes.

use std::time::Instant;

use mayfly::client::encode;
use mayfly_loadgen::cache::pattern::{Pattern, Sequence};

use super::contender::{Contender, Placement, Setup};
use super::{BATCH, Options, calibrate, mebibytes, pace, values};
use crate::cluster::await_highest_level;
use crate::error::Result;
use crate::fill::long_key;
use crate::peers::Peer;
use crate::table::Table;

pub fn compare(options: &Options, peers: &[Peer; 2], pattern: Pattern) -> Result<()> {
    let (data_bytes, mut contenders) = (options.mixed_megabytes << 20, Vec::new());
    let mut names = Vec::new();
    for peer in [Some(&peers[0]), Some(&peers[1]), None] {
        let maxmemory = calibrate(options, peer)?.0 + data_bytes;
        let placement = if peer.is_some() { Placement::Leader } else { Placement::Spread };
        for &policy in options.policies.iter().filter(|it| peer.is_none() || it.is_in_redis()) {
            let setup = Setup { peer, policy, placement, maxmemory };
            names.push(setup.to_string());
            contenders.push(Contender::start(&setup)?);
            if peer.is_none() {
                let contender = Contender::start(&setup)?;
                let (leader, followers) = contender.server.roles()?;
                await_highest_level(&[&followers[..], &[leader.port]].concat())?;
                contender.server.connect()?.call(&["CONFIG", "SET", "compress-values", "yes"])?;
                names.push(format!("{setup}, compressed"));
                contenders.push(contender);
            }
        }
    }
    let mut sequence = Sequence::new(pattern, options.keys, 1);
    drive(options, &mut contenders, &mut sequence, options.warmup)?;
    contenders.iter_mut().for_each(Contender::reset_counts);
    let bytes = drive(options, &mut contenders, &mut sequence, options.requests)?;

    let head = ["server", "keys per GiB", "ratio to the first", "misses %", "missed bytes %"];
    let (mut table, mut first) = (Table::new(&[&head[..], &["refused SETs"]].concat()), None);
    for (name, contender) in names.into_iter().zip(&contenders) {
        let keys: u64 = contender.server.connect()?.call(&["DBSIZE"])?.parse().unwrap_or(0);
        table.push(vec![
            name,
            (keys * 1024 / options.mixed_megabytes).to_string(),
            format!("{:.2}", keys as f64 / *first.get_or_insert(keys.max(1)) as f64),
            format!("{:.2}", 100.0 - contender.lookups.hit_ratio().unwrap_or_default() * 100.0),
            format!("{:.2}", contender.missed_bytes as f64 * 100.0 / bytes as f64),
            contender.refused.to_string(),
        ]);
    }
    println!("\n{pattern} over {} keys, in {} MiB", options.keys, mebibytes(data_bytes));
    println!("{}; a mean of {} bytes per request", values::DESCRIPTION, bytes / options.requests);
    print!("{}", table.to_text());
    Ok(())
}

/// Sends the next `requests` of a sequence to all servers. Returns the length of their values.
fn drive(
    options: &Options,
    contenders: &mut [Contender],
    sequence: &mut Sequence,
    requests: u64,
) -> Result<u64> {
    let (start, mut bytes) = (Instant::now(), 0);
    for sent in (0..requests).step_by(BATCH as usize) {
        pace(start, sent, options.rate as f64)?;
        let numbers = Vec::from_iter((0..BATCH.min(requests - sent)).map(|_| sequence.next_key()));
        let keys = Vec::from_iter(numbers.iter().copied().map(long_key));
        let values = Vec::from_iter(numbers.into_iter().map(values::value));
        bytes += values.iter().map(|it| it.len() as u64).sum::<u64>();
        let gets: Vec<u8> = keys.iter().flat_map(|it| encode(&[b"GET", it.as_bytes()])).collect();
        contenders.iter_mut().try_for_each(|it| it.send_gets(&gets))?;
        contenders.iter_mut().try_for_each(|it| it.set_misses(&keys, |at| &values[at]))?;
        contenders.iter_mut().try_for_each(Contender::await_sets)?;
    }
    Ok(bytes)
}
