//! Mayfly's benchmarks. `bench --help` lists them, and `bench/README.md` has the current results.
//!
//! `compare`, `join`, `failover`, `memory`, `cache`, `soak`, `shards`, `stalls` and `uses` measure
//! over the client port, like any user. Every process that they start is stopped on exit, even
//! after a crash.

mod cache;
mod client;
mod cluster;
mod commands;
mod compare;
mod consensus;
mod error;
mod failover;
mod figures;
mod fill;
mod floor;
mod footprint;
mod generator;
mod guard;
mod handshakes;
mod instructions;
mod interrupt;
mod join;
mod machine;
mod memory;
mod meter;
mod micro;
mod peers;
mod pipeline;
mod probe;
mod process;
mod production;
mod redis_benchmark;
mod relay;
mod repeat;
mod replace;
mod replicated;
mod roles;
mod scratch;
mod server;
mod shards;
mod stalls;
mod stats;
mod subject;
mod table;
mod time;
mod tls;
mod uses;
mod watch;
mod work;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(about, version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Measure the tables of bench/README.md, and write them into that page
    ///
    /// It runs the command of each section in turn, and stamps the result with the version and the
    /// machine. That takes 30 to 40 minutes on an otherwise idle machine. If a command fails, its
    /// section stays unchanged, the others still run, and the exit status is 1.
    Figures(figures::Options),
    /// Compare a local cluster with Redis and Valkey: throughput, CPU time, and latency over slow
    /// links
    ///
    /// A workload with more than 256 MiB in flight is skipped. With --tls, clients present a
    /// certificate, nodes run folded, and redis-server replicates in plain text. redis-benchmark
    /// includes handshakes in its rates and latencies; --loadgen does not. CPU time includes
    /// connecting, so use --seconds 5 with thousands of clients.
    Compare(Box<compare::Options>),
    /// Compare the CPU time of every data command with Redis and Valkey, at several sizes
    ///
    /// The calls are the samples of the command table. Each is pipelined to a lone node, and runs
    /// once on each of many copies of its keys. If neither peer accepts a call, its cost must not
    /// grow over three times as fast as the size, or the exit status is 1.
    Commands(commands::Options),
    /// Compare the CPU time of queues, large values, TLS, monitoring and bulk loads with Redis
    ///
    /// Clients use the leader of three folded nodes. Each round measures every server in turn. It
    /// needs 17,000 open files, and about 2 GB of memory.
    Production(production::Options),
    /// Run one process of the relay floor, which `compare` starts
    #[command(hide = true)]
    Floor(floor::Options),
    /// Build another commit, and fail if a request costs over 5 % more CPU time or instructions now
    Guard(guard::Options),
    /// Count instructions and allocations per request, and fail if they are above a baseline
    Instructions(instructions::Options),
    /// Measure a node joining a loaded cluster, compared with a redis-server replica's full sync
    ///
    /// `bench join` adds a fresh node to a cluster with 5 million keys (16-byte keys, 64-byte
    /// values), with and without load. The same run measures a redis-server replica's full sync of
    /// that data, with the settings that favour redis-server, and then log compaction alone. Use
    /// `--keys` on smaller machines.
    Join(join::Options),
    /// Compare the CPU time of a join with that of Redis's full sync, for each data type
    Sync(join::sync::Options),
    /// Replace a node of a full cache over a narrow link, and measure what that costs writers
    ///
    /// A relay limits all links of the new node together. One client on each other node sets new
    /// keys at a fixed rate, and a third measures how long a small SET has to wait.
    Replace(replace::Options),
    /// Kill, stop and pause nodes, and measure the pause that clients see
    Failover(failover::Options),
    /// Run microbenchmarks of consensus, parsing and the keyspace
    Micro(micro::Options),
    /// Compare the consensus core with the `raft` crate: ns per entry, 3 replicas, 1 thread
    ///
    /// `bench core` compares the consensus core with the `raft` crate, running three replicas on
    /// one thread. It reports nanoseconds per entry, as medians of 9 interleaved runs.
    Core(consensus::Options),
    /// Compare the memory per key and per member of one node, Redis and Valkey
    Memory(footprint::Options),
    /// Compare hit ratios and the CPU time of eviction with Redis and Valkey
    Cache(cache::Options),
    /// Shift the value sizes of a full cache under a memory cap, with a rolling restart
    Soak(cache::soak::Options),
    /// Compare locks, rate limits, queues and sessions with redis-server, with and without a
    /// failover
    ///
    /// In `bench uses`, each client repeatedly acquires and releases a lock, counts a request,
    /// pushes and pops a job, or writes and reads a session. Each workload runs once undisturbed
    /// and once while the leader is killed. When the redis-server master is killed, its first
    /// replica is promoted immediately; Sentinel would take seconds.
    Uses(uses::Options),
    /// Compare the CPU time per request of mayfly-loadgen and redis-benchmark
    ///
    /// `bench generator --rounds 3 --requests 60000` runs `mayfly-loadgen` and redis-benchmark
    /// against the same servers, interleaved. When generator and server share cores, the
    /// generator's CPU time is taken away from the server.
    Generator(generator::Options),
    /// Measure how long large requests stall other clients, compared with redis-server
    Stalls(stalls::Options),
    /// Measure how 1,000 simultaneous connects raise other clients' p99, with and without TLS
    ///
    /// `bench handshakes` connects 1,000 clients at once, in plain text and with full TLS
    /// handshakes, while four other clients each send 1,000 requests per second. It reports how
    /// much their p99 rises, counting a stall against every request that fell due during it. The
    /// connecting clients share the CPUs with the servers. `--nice 19` makes them yield, which
    /// needs an otherwise idle machine.
    Handshakes(handshakes::Options),
    /// Measure CPU time and sleeps per request on each core of a leader, in both layouts
    ///
    /// `bench roles` shows the CPU time per SET on each core of a leader, in µs, with a million
    /// keys, how often the core sleeps, and the rate at which it would be saturated.
    Roles(roles::Options),
    /// Measure the memory, CPU time, traffic and migrations of shards, and scale them under faults
    Shards(shards::Options),
}

fn main() -> ExitCode {
    let command = Arguments::parse().command;
    // The floor has nothing to clean up, so signals end it at once.
    if !matches!(command, Command::Floor(_)) {
        interrupt::listen();
    }
    process::allow_all_files();
    let outcome = match command {
        Command::Figures(options) => figures::run(&options),
        Command::Compare(options) => compare::run(&options),
        Command::Commands(options) => commands::run(&options),
        Command::Production(options) => production::run(&options),
        Command::Floor(options) => floor::run(&options).map_err(error::Error::Floor),
        Command::Guard(options) => guard::run(&options),
        Command::Instructions(options) => instructions::run(&options),
        Command::Join(options) => join::run(&options),
        Command::Sync(options) => join::sync::run(&options),
        Command::Replace(options) => replace::run(&options),
        Command::Failover(options) => failover::run(&options),
        Command::Micro(options) => micro::run(&options),
        Command::Core(options) => consensus::run(&options),
        Command::Memory(options) => footprint::run(&options),
        Command::Cache(options) => cache::run(&options),
        Command::Soak(options) => cache::soak::run(&options),
        Command::Uses(options) => uses::run(&options),
        Command::Generator(options) => generator::run(&options),
        Command::Handshakes(options) => handshakes::run(&options),
        Command::Roles(options) => roles::run(&options),
        Command::Shards(options) => shards::run(&options),
        Command::Stalls(options) => stalls::run(&options),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench: {error}");
            ExitCode::FAILURE
        }
    }
}
