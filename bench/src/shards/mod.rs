//! Measures what sharding costs and saves, and checks that scaling under faults loses nothing.

mod cpu;
mod data;
mod footprint;
mod migration;
mod scaling;
mod sharded;
mod topology;

use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};

use crate::error::Result;
use crate::machine;
use crate::peers::ValkeyOption;
use crate::time::parse_seconds;

#[derive(Args)]
pub struct Options {
    /// Parts to run
    #[arg(long, value_delimiter = ',')]
    #[arg(default_value = "memory,cpu,forwarding,topology,migration,scaling")]
    only: Vec<Part>,
    /// Number of keys, each with a 64-byte value (memory, migration, scaling)
    #[arg(long, default_value_t = 3_000_000, value_parser = value_parser!(u32).range(1..))]
    keys: u32,
    /// Number of rounds (cpu, forwarding, migration), or of leader changes (topology)
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u16).range(1..))]
    rounds: u16,
    /// Requests per measurement, to be multiplied by the pipeline depth (cpu, forwarding)
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(1..))]
    requests: u32,
    /// Numbers of shards (topology)
    #[arg(long, value_delimiter = ',', default_value = "4,8,16")]
    #[arg(value_parser = value_parser!(u16).range(2..=100))]
    shards: Vec<u16>,
    /// Seconds for which an idle cluster is observed (topology)
    #[arg(long, default_value = "20", value_parser = parse_seconds)]
    window: Duration,
    /// Leaders to kill while shards are added, and again while they are removed (scaling)
    #[arg(long, default_value_t = 4)]
    kills: u16,
    /// Requests per second of the verifying load (scaling)
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(1..))]
    rate: u32,
    #[command(flatten)]
    valkey: ValkeyOption,
}

#[derive(Clone, Copy, ValueEnum)]
enum Part {
    /// Memory per node with 1, 2 and 4 shards
    Memory,
    /// CPU time per request, compared with an unsharded cluster
    Cpu,
    /// CPU time per request of a plain client on three shards, compared with a cluster client
    Forwarding,
    /// Traffic and CPU time between shards, idle and per leader change
    Topology,
    /// Time and client pause of a slot migration, compared with Valkey
    Migration,
    /// Go from 1 shard to 4 and back to 2 while leaders are killed, and fail if anything is lost
    Scaling,
}

pub fn run(options: &Options) -> Result<()> {
    println!("shards, {}, {}", machine::describe(), machine::date());
    for part in &options.only {
        let table = match part {
            Part::Memory => footprint::run(options),
            Part::Cpu => cpu::run(options, &cpu::SHARDING),
            Part::Forwarding => cpu::run(options, &cpu::FORWARDING),
            Part::Topology => topology::run(options),
            Part::Migration => migration::run(options),
            Part::Scaling => scaling::run(options),
        };
        print!("\n{}", table?.to_text());
    }
    Ok(())
}
