//! Compares how many keys a cache holds, and how often it misses, with values of mixed sizes.

use mayfly_loadgen::workload::cache::pattern::Pattern;

use super::contender::{Contender, Placement, Setup};
use super::{Options, calibrate, look_up, mebibytes, values};
use crate::error::Result;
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
                names.push(format!("{setup}, compressed"));
                contenders.push(Contender::start_compressing(&setup)?);
            }
        }
    }
    let (_, bytes) = look_up(options, &mut contenders, pattern, values::value)?;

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
    let (keys, size, mean) = (options.keys, mebibytes(data_bytes), bytes / options.requests);
    println!(
        "\nThe pattern {pattern} over {keys} keys, in {size} MiB. The values are {}, with a mean \
         of {mean} bytes per request:\n",
        values::DESCRIPTION
    );
    print!("{}", table.to_markdown());
    Ok(())
}
