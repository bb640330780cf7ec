//! Measures Mayfly: beside redis-server (`compare`), while a node joins or the log is compacted
//! (`join`), through the loss of a node (`failover`), part by part (`micro`), its consensus beside
//! that of the `raft` crate (`core`), the memory that data takes (`memory`), its load generator
//! beside redis-benchmark (`generator`), for how long large requests keep others waiting
//! (`stalls`), what people use a consistent server for (`uses`), and the cost of a request beside
//! that of another commit (`guard`). `handshakes` measures how much a crowd of new clients delays
//! the others, and `roles` what a request costs each core.
//!
//! `compare`, `join`, `failover`, `memory`, `stalls` and `uses` measure from outside, over the
//! client port, as any user of the server would. All processes that they start are stopped when
//! they end, however they end.

mod client;
mod cluster;
mod compare;
mod consensus;
mod failover;
mod fill;
mod footprint;
mod generator;
mod guard;
mod handshakes;
mod interrupt;
mod join;
mod machine;
mod memory;
mod meter;
mod micro;
mod probe;
mod process;
mod redis_benchmark;
mod repeat;
mod replicated;
mod roles;
mod scratch;
mod server;
mod stalls;
mod stats;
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
    /// Drive a local cluster and redis-server with redis-benchmark, in turns, and compare
    Compare(compare::Options),
    /// Build another commit, and fail if a request costs over 5 % more CPU time or instructions now
    Guard(guard::Options),
    /// Have a fresh node join a loaded cluster, beside a redis-server replica's full sync
    Join(join::Options),
    /// Kill, stop and pause nodes under counting clients and measure the pauses
    Failover(failover::Options),
    /// Measure consensus, parsing and the keyspace by themselves
    Micro(micro::Options),
    /// Measure the consensus core and the `raft` crate in turns: ns per entry, 3 replicas, 1 thread
    Core(consensus::Options),
    /// Memory that data takes, per key and per member, in one node and in redis-server
    Memory(footprint::Options),
    /// Locks, rate limits, queues and sessions beside redis-server, also while the leader is killed
    Uses(uses::Options),
    /// CPU time per request of mayfly-loadgen and of redis-benchmark on the same servers, in turns
    Generator(generator::Options),
    /// Send large requests and measure how long other clients wait, beside redis-server
    Stalls(stalls::Options),
    /// Connect 1,000 clients at once, with and without TLS, and measure the rise of the others' p99
    Handshakes(handshakes::Options),
    /// CPU time and sleeps per request of each core of a leader, folded and split
    Roles(roles::Options),
}

fn main() -> ExitCode {
    interrupt::listen();
    process::allow_all_files();
    let outcome = match Arguments::parse().command {
        Command::Compare(options) => compare::run(&options).map_err(|error| error.to_string()),
        Command::Guard(options) => guard::run(&options).map_err(|error| error.to_string()),
        Command::Join(options) => join::run(&options).map_err(|error| error.to_string()),
        Command::Failover(options) => failover::run(&options).map_err(|error| error.to_string()),
        Command::Micro(options) => micro::run(&options).map_err(|error| error.to_string()),
        Command::Core(options) => consensus::run(&options).map_err(|error| error.to_string()),
        Command::Memory(options) => footprint::run(&options).map_err(|error| error.to_string()),
        Command::Uses(options) => uses::run(&options).map_err(|error| error.to_string()),
        Command::Generator(options) => generator::run(&options).map_err(|error| error.to_string()),
        Command::Handshakes(options) => {
            handshakes::run(&options).map_err(|error| error.to_string())
        }
        Command::Roles(options) => roles::run(&options).map_err(|error| error.to_string()),
        Command::Stalls(options) => stalls::run(&options).map_err(|error| error.to_string()),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench: {error}");
            ExitCode::FAILURE
        }
    }
}
