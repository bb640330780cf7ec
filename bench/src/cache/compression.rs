//! Measures the CPU time that `compress-values` adds to the requests of a full cache.

use std::thread;

use mayfly_loadgen::workload::cache::pattern::{Pattern, Sequence};

use super::Options;
use super::contender::{Contender, Placement, Policy, Setup};
use super::kinds::{Kind, SETTLING};
use crate::client::{Client, count};
use crate::error::Result;
use crate::interrupt;
use crate::process::cpu_nanos;
use crate::stats::Summary;
use crate::table::Table;

const PIPELINE: usize = 16;
const CONNECTIONS: usize = 50;

/// The two clusters take turns, so that both meet the same noise.
const ROUNDS: u64 = 15;

/// For longer values, a turn has fewer requests.
const REQUEST_BYTES_MAX: u64 = 1000;

pub fn compare(options: &Options, pattern: Pattern, kinds: &[Kind]) -> Result<()> {
    let mut table =
        Table::new(&["values", "compressed %", "request", "off, µs", "on, µs", "ratio"]);
    let maxmemory = options.mixed_megabytes << 20;
    let setup =
        Setup { peer: None, policy: Policy::Adaptive, placement: Placement::Leader, maxmemory };
    for kind in kinds {
        let turn = (options.requests / 10).div_ceil(kind.mean_bytes().div_ceil(REQUEST_BYTES_MAX));
        let pair = [Contender::start(&setup)?, Contender::start_compressing(&setup)?];
        // Seven eighths of the limit are enough for compression, and every read hits.
        let keys = fill(&pair, kind, maxmemory / 8 * 7)?;
        thread::sleep(SETTLING);
        let compressed = count(pair[1].server.roles()?.0.port, "memory", "compressed_values")?;
        let get = |number: u64| kind.read(number * 7919 % keys);
        let (mut skewed, mut read, mut written) = (Sequence::new(pattern, keys, 1), 0.., keys..);
        let loads: [(_, &mut dyn FnMut() -> Option<Vec<u8>>); 3] = [
            (format!("{}, {pattern}", kind.read_command), &mut || Some(get(skewed.next_key()))),
            (format!("{}, uniform", kind.read_command), &mut || read.next().map(get)),
            (kind.write_command.to_owned(), &mut || {
                written.next().map(|number| kind.write(number))
            }),
        ];
        for (request, encoded) in loads {
            let mut times = [Vec::new(), Vec::new()];
            for _ in 0..ROUNDS {
                let requests = Vec::from_iter((0..turn).map_while(|_| encoded()));
                for (contender, times) in pair.iter().zip(&mut times) {
                    times.push(measure(contender, &requests)?);
                }
            }
            let ratios = Vec::from_iter(times[0].iter().zip(&times[1]).map(|(off, on)| on / off));
            let mut row =
                vec![kind.name.to_owned(), (compressed * 100 / keys).to_string(), request];
            let medians = times.into_iter().chain([ratios]).filter_map(Summary::of);
            row.extend(medians.map(|it| format!("{:.2}", it.median)));
            table.push(row);
        }
    }
    println!(
        "\nCPU time of all nodes per request to a cache of {} MiB, at P={PIPELINE}:\n",
        options.mixed_megabytes
    );
    print!("{}", table.to_markdown());
    Ok(())
}

/// Writes to both until the first holds `bytes`. Returns the number of keys.
fn fill(pair: &[Contender; 2], kind: &Kind, bytes: u64) -> Result<u64> {
    let (step, mut keys) = ((256_u64 << 10).div_ceil(kind.mean_bytes()), 0);
    while pair[0].server.accounted()? < bytes {
        let requests = Vec::from_iter((keys..keys + step).map(|number| kind.write(number)));
        pair.iter().try_for_each(|it| measure(it, &requests).map(drop))?;
        keys += step;
    }
    Ok(keys)
}

/// Sends the requests to the leader. Returns the CPU time of all nodes per request, in µs.
fn measure(contender: &Contender, requests: &[Vec<u8>]) -> Result<f64> {
    let (pids, port) = (contender.server.pids(), contender.server.roles()?.0.port);
    let spent = || pids.iter().map(|pid| cpu_nanos(*pid)).sum::<Result<u64>>();
    let mut clients =
        (0..CONNECTIONS).map(|_| Client::connect(port)).collect::<Result<Vec<_>, _>>()?;
    let before = spent()?;
    for batch in requests.chunks(CONNECTIONS * PIPELINE) {
        interrupt::check()?;
        for (client, pipeline) in clients.iter_mut().zip(batch.chunks(PIPELINE)) {
            client.send_encoded(&pipeline.concat())?;
        }
        for (client, pipeline) in clients.iter_mut().zip(batch.chunks(PIPELINE)) {
            pipeline.iter().try_for_each(|_| client.receive().map(drop))?;
        }
    }
    Ok(spent()?.saturating_sub(before) as f64 / 1e3 / requests.len() as f64)
}
