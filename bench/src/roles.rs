//! Measures CPU time and sleeps per request on each core of a leader, in both layouts. The first
//! role to saturate its CPU limits the throughput.

use std::fs;

use clap::Args;

use crate::client::Client;
use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::redis_benchmark::{self, CLIENTS_DEFAULT, Keys, Load};
use crate::server::{Endpoint, loadgen_binary, mayfly_binary};
use crate::table::Table;
use crate::work::{VALUE_BYTES_DEFAULT, Work};

#[derive(Args)]
pub struct Options {
    /// Number of SET pipelines in each measurement
    #[arg(long, default_value_t = 60_000, value_parser = clap::value_parser!(u32).range(1..))]
    pipelines: u32,
    /// Number of different keys
    #[arg(long, default_value_t = 1_000_000)]
    keyspace: u32,
}

/// The CPU time in nanoseconds and the number of sleeps of a core's thread.
fn spent(pid: u32, core: usize) -> Option<[u64; 2]> {
    let mut threads = fs::read_dir(format!("/proc/{pid}/task")).ok()?.flatten();
    threads.find_map(|thread| {
        let read = |file| fs::read_to_string(thread.path().join(file)).ok();
        read("comm").filter(|name| name.trim() == format!("core-{core}"))?;
        let nanos = read("schedstat")?.split(' ').next()?.parse().ok()?;
        let status = read("status")?;
        let sleeps = status.lines().find_map(|it| it.strip_prefix("voluntary_ctxt_switches:"))?;
        Some([nanos, sleeps.trim().parse().ok()?])
    })
}

pub fn run(options: &Options) -> Result<()> {
    let generator = loadgen_binary()?;
    let mut table =
        Table::new(&["work", "core", "k req/s", "µs/req", "sleeps/1000 req", "ceiling*"]);
    for layout in ["folded", "split"] {
        let cluster = Cluster::local(&mayfly_binary()?, 3, &["--layout".into(), layout.into()])?;
        let (Endpoint { port, pid }, _) = cluster.roles()?;
        let info = Client::connect(port)?.info("everything")?;
        let cores: Vec<&str> = info.field("layout").ok_or(Error::NoCores)?.split(", ").collect();
        let look = || -> Result<Vec<_>, _> {
            (0..cores.len()).map(|core| spent(pid, core).ok_or(Error::NoCores)).collect()
        };
        for pipeline in [1, 16, 64] {
            let (test, keys) = (Some("set".to_owned()), Keys::Random(options.keyspace));
            let load = Load { test, pipeline, clients: CLIENTS_DEFAULT, keys };
            let work = Work::new(load, VALUE_BYTES_DEFAULT);
            if pipeline == 1 {
                work.fill(port)?;
            }
            let requests = u64::from(options.pipelines) * u64::from(pipeline);
            let before = look()?;
            let rows = redis_benchmark::run(&generator, &work.arguments(port, requests))?;
            for ((core, before), after) in cores.iter().zip(before).zip(look()?) {
                let each = |at: usize| (after[at] - before[at]) as f64 / requests as f64;
                table.push(vec![
                    work.name(),
                    (*core).to_owned(),
                    format!("{:.0}", rows[0].requests_per_second / 1e3),
                    format!("{:.2}", each(0) / 1e3),
                    format!("{:.1}", each(1) * 1e3),
                    format!("{:.0}", 1e6 / each(0)),
                ]);
            }
        }
    }
    print!("{}", table.to_text());
    println!(
        "* A projection, not a measurement: the k req/s at which this core would fill a CPU of its \
         own.\n  More CPUs add net roles, so the lower of raft and apply limits a large machine."
    );
    Ok(())
}
