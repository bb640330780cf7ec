//! Measures the CPU time that `compress-values` adds to the requests of a full cache.

use std::thread;
use std::time::Duration;

use mayfly::client::encode;
use mayfly_loadgen::workload::cache::pattern::{Pattern, Sequence};

use super::contender::{Contender, Placement, Policy, Setup};
use super::{Options, values};
use crate::client::{Client, count};
use crate::error::Result;
use crate::fill::long_key;
use crate::interrupt;
use crate::process::cpu_nanos;
use crate::stats::Summary;
use crate::table::Table;

const PIPELINE: usize = 16;
const CONNECTIONS: usize = 50;

/// The two clusters take turns, so that both meet the same noise.
const ROUNDS: u64 = 15;

/// Longer than the interval between two sweeps.
const SETTLING: Duration = Duration::from_secs(2);

type Value = fn(u64) -> Vec<u8>;

const KINDS: [(&str, Value); 3] =
    [("100 bytes", values::short), ("random", values::noise), ("JSON", values::record)];

pub fn compare(options: &Options, pattern: Pattern) -> Result<()> {
    let mut table =
        Table::new(&["values", "compressed %", "request", "off, µs", "on, µs", "ratio"]);
    let maxmemory = options.mixed_megabytes << 20;
    let setup =
        Setup { peer: None, policy: Policy::Adaptive, placement: Placement::Leader, maxmemory };
    for (name, value) in KINDS {
        let pair = [Contender::start(&setup)?, Contender::start_compressing(&setup)?];
        // Seven eighths of the limit are enough for compression, and every read hits.
        let keys = fill(&pair, value, maxmemory / 8 * 7)?;
        thread::sleep(SETTLING);
        let compressed = count(pair[1].server.roles()?.0.port, "memory", "compressed_values")?;
        let get = |number: u64| encode(&[b"GET", long_key(number * 7919 % keys).as_bytes()]);
        let (mut skewed, mut read, mut written) = (Sequence::new(pattern, keys, 1), 0.., keys..);
        let loads: [(_, &mut dyn FnMut() -> Option<Vec<u8>>); 3] = [
            (format!("GET, {pattern}"), &mut || Some(get(skewed.next_key()))),
            ("GET, uniform".to_owned(), &mut || read.next().map(get)),
            ("SET".to_owned(), &mut || written.next().map(|number| set(number, value))),
        ];
        for (request, encoded) in loads {
            let mut times = [Vec::new(), Vec::new()];
            for _ in 0..ROUNDS {
                let requests = Vec::from_iter((0..options.requests / 10).map_while(|_| encoded()));
                for (contender, times) in pair.iter().zip(&mut times) {
                    times.push(measure(contender, &requests)?);
                }
            }
            let ratios = Vec::from_iter(times[0].iter().zip(&times[1]).map(|(off, on)| on / off));
            let mut row = vec![name.to_owned(), (compressed * 100 / keys).to_string(), request];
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

fn set(number: u64, value: Value) -> Vec<u8> {
    encode(&[b"SET", long_key(number).as_bytes(), &value(number)])
}

/// Writes to both until the first holds `bytes`. Returns the number of keys.
fn fill(pair: &[Contender; 2], value: Value, bytes: u64) -> Result<u64> {
    const STEP: u64 = 500;
    let mut keys = 0;
    while pair[0].server.accounted()? < bytes {
        let requests = Vec::from_iter((keys..keys + STEP).map(|number| set(number, value)));
        pair.iter().try_for_each(|it| measure(it, &requests).map(drop))?;
        keys += STEP;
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
