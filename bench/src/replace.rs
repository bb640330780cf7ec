//! Measures the replacement of a node of a full cache over a narrow link, and its cost to writers.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use clap::{Args, value_parser};

use crate::client::{Client, count};
use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::machine;
use crate::process::{PEER_PORT_OFFSET, free_ports};
use crate::relay::Relay;
use crate::table::{Table, verdict};
use crate::time::{as_ms, parse_seconds};
use crate::watch::{alongside, pause};

const TIME_RATIO_MAX: f64 = 2.0;
const RATE_RATIO_MIN: f64 = 0.5;

const FILL_VALUE_BYTES: usize = 4000;

/// Smaller values are pipelined up to this size.
const PIPELINE_BYTES: usize = 100_000;

const BYSTANDER_PAUSE: Duration = Duration::from_millis(20);

#[derive(Args)]
pub struct Options {
    /// Memory limit of each node, in MiB
    #[arg(long, default_value_t = 1024, value_parser = value_parser!(u32).range(128..))]
    megabytes: u32,
    /// Bandwidth of the new node, in Mbit/s
    #[arg(long, default_value_t = 200, value_parser = value_parser!(u32).range(1..))]
    mbit: u32,
    /// Rate of the writers, as a percentage of that bandwidth
    #[arg(long, default_value_t = 40, value_parser = value_parser!(u32).range(1..))]
    percent: u32,
    /// Value sizes in bytes; the node is replaced once for each
    #[arg(long, default_value = "4000,1000000", value_delimiter = ',')]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    sizes: Vec<u32>,
    /// Fail if a join takes more than this many seconds
    #[arg(long, default_value = "300", value_parser = parse_seconds)]
    limit: Duration,
}

/// A client that sets new keys at a fixed interval. It does not make up for lost time.
#[derive(Clone, Copy)]
struct Writer {
    port: u16,
    value_bytes: usize,
    depth: usize,
    interval: Duration,
}

#[derive(Default)]
struct Written {
    bytes: usize,
    longest: Duration,
}

impl Writer {
    fn at_rate(port: u16, value_bytes: usize, bytes_per_second: f64) -> Self {
        let depth = PIPELINE_BYTES.div_ceil(value_bytes);
        let interval = Duration::from_secs_f64((depth * value_bytes) as f64 / bytes_per_second);
        Self { port, value_bytes, depth, interval }
    }

    fn run(self, prefix: &str, is_done: impl Fn(&Written) -> bool) -> Result<Written> {
        let Self { port, value_bytes, depth, interval } = self;
        let (mut client, value) = (Client::connect(port)?, "v".repeat(value_bytes));
        let mut written = Written::default();
        while !is_done(&written) {
            let began = Instant::now();
            for number in 0..depth {
                let key = format!("{prefix}:{port}:{value_bytes}:{}", written.bytes + number);
                client.queue(&["SET", &key, &value]);
            }
            client.send()?;
            (0..depth).try_for_each(|_| client.receive().map(drop))?;
            written.longest = written.longest.max(began.elapsed());
            written.bytes += if is_done(&written) { 0 } else { depth * value_bytes };
            pause(interval.saturating_sub(began.elapsed()))?;
        }
        Ok(written)
    }
}

pub fn run(options: &Options) -> Result<()> {
    let Options { megabytes, mbit, percent, limit, .. } = *options;
    println!("replace, {}, {}", machine::describe(), machine::date());
    let relay = Relay::start();
    let mut cluster = start(&relay, megabytes)?;
    let (leader, followers) = cluster.roles()?;
    let (leader, other, victim) = (leader.port, followers[0], followers[1]);
    let bound = count(leader, "memory", "mem_bound")? as usize;
    let link_rate = u64::from(mbit) * 125_000;
    let write_rate = link_rate as f64 * f64::from(percent) / 100.0;
    let mut replace = |name: &str, writers: &[Writer]| {
        cluster.kill(victim)?;
        let missing = bound.saturating_sub(count(leader, "memory", "used_memory")? as usize);
        let filler = Writer::at_rate(leader, FILL_VALUE_BYTES, f64::INFINITY);
        filler.run(&format!("fill:{name}"), |it| it.bytes >= missing)?;
        relay.limit_new_links(link_rate);
        let before = count(leader, "raft", "raft_snapshots_created")?;
        let writers =
            writers.iter().map(|it| move |stop: &AtomicBool| it.run(name, |_| stop.load(Relaxed)));
        let (written, seconds) = alongside(writers, || {
            let began = Instant::now();
            cluster.launch(victim)?;
            cluster.wait_until_complete(limit).map(|()| began.elapsed().as_secs_f64())
        });
        let attempts = count(leader, "raft", "raft_snapshots_created")? - before;
        Ok::<_, Error>((seconds?, attempts, written.into_iter().collect::<Result<Vec<_>>>()?))
    };
    let (idle_seconds, ..) = replace("idle", &[])?;
    println!("Without writes, {} MiB take {idle_seconds:.1} s at {mbit} Mbit/s.", bound >> 20);
    println!("goal: one attempt, join/idle <= {TIME_RATIO_MAX}, rate kept >= {RATE_RATIO_MIN}");
    let mut table = Table::new(&[
        "value bytes",
        "attempts",
        "join s",
        "join/idle",
        "rate kept",
        "longest small SET ms",
        "",
    ]);
    let outcome = options.sizes.iter().try_for_each(|size| {
        let writer = |port| Writer::at_rate(port, *size as usize, write_rate / 2.0);
        let bystander = Writer { port: other, value_bytes: 1, depth: 1, interval: BYSTANDER_PAUSE };
        let (seconds, attempts, written) =
            replace(&size.to_string(), &[bystander, writer(leader), writer(other)])?;
        let kept = written.iter().map(|it| it.bytes as f64).sum::<f64>() / seconds / write_rate;
        let ratio = seconds / idle_seconds;
        table.push(vec![
            size.to_string(),
            attempts.to_string(),
            format!("{seconds:.1}"),
            format!("{ratio:.2}"),
            format!("{kept:.2}"),
            format!("{:.0}", as_ms(written[0].longest)),
            verdict(attempts == 1 && ratio <= TIME_RATIO_MAX && kept >= RATE_RATIO_MIN).to_owned(),
        ]);
        Ok(())
    });
    print!("\n{}", table.to_markdown());
    outcome
}

/// Starts a cache whose links all pass through the relay.
fn start(relay: &Relay, megabytes: u32) -> Result<Cluster> {
    let first = free_ports(3)?;
    let line = |port| {
        let relayed = relay.open(port + PEER_PORT_OFFSET).map_err(Error::Relay)?;
        Ok(format!(
            "--announce-address 127.0.0.1:{port}@{relayed} --memory-limit {megabytes}mb \
             --maxmemory-policy allkeys-adaptive"
        ))
    };
    let cluster =
        Cluster::start_each_with(first, (first..first + 3).map(line).collect::<Result<_>>()?)?;
    // A cache has no size until the voters have reported their memory.
    Client::connect(first)?.call(&["RAFT.WAIT_READY", "20000"])?;
    Ok(cluster)
}
