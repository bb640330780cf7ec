//! Measures the CPU time of copying each data type to a fresh node, on both sides.

use std::time::Duration;

use clap::{Args, value_parser};
use mayfly::client::encode;

use super::contender::{Contender, GrowingCluster, REDIS_SETTINGS, RedisPair};
use crate::client::{Client, count};
use crate::error::{Error, Result};
use crate::fill::key;
use crate::peers::RedisOption;
use crate::pipeline::Pipeline;
use crate::process::{free_ports, wait_for};
use crate::table::Table;

const TIMEOUT: Duration = Duration::from_secs(120);

/// A name, the start of a command, an element, and the elements per command. `#` is a unique string
/// of 16 bytes, and `%` an ascending number.
const SHAPES: [(&str, &str, &str, usize); 7] = [
    ("64 B strings", "MSET", " # ####", 100),
    ("hashes of 10", "HSET #", " # #", 10),
    ("lists of 100", "RPUSH #", " #", 100),
    ("sets of 100", "SADD #", " #", 100),
    ("sorted sets of 100", "ZADD #", " % #", 100),
    ("one sorted set", "ZADD k", " % #", 100),
    ("one stream", "XADD k *", " user # page # time %", 1),
];

#[derive(Args)]
pub struct Options {
    /// The size of the arguments that create each dataset, in MiB
    #[arg(long, default_value_t = 128, value_parser = value_parser!(u32).range(1..=4096))]
    megabytes: u32,
    #[command(flatten)]
    redis: RedisOption,
}

pub fn run(options: &Options) -> Result<()> {
    let head = ["CPU seconds per GiB", "sender", "receiver", "Redis sender", "Redis receiver"];
    let mut table = Table::new(&head);
    for (name, command, element, elements) in SHAPES {
        let template = command.to_owned() + &element.repeat(elements);
        let fill = requests(&template, (options.megabytes as usize) << 20);
        let port = free_ports(GrowingCluster::PORTS)?;
        let own = measure(&mut GrowingCluster::start(port)?, &fill)?;
        let port = free_ports(RedisPair::PORTS)?;
        let peer = measure(&mut RedisPair::start(options.redis.find()?, port)?, &fill)?;
        let cell = |seconds: f64| format!("{:.1}", seconds * 1024.0 / f64::from(options.megabytes));
        table.push(
            [name.to_owned()].into_iter().chain(own.map(cell)).chain(peer.map(cell)).collect(),
        );
    }
    print!("{REDIS_SETTINGS}\n\n{}", table.to_text());
    Ok(())
}

fn requests(template: &str, total_bytes: usize) -> Vec<Vec<u8>> {
    let (mut requests, mut bytes, mut number) = (Vec::new(), 0, 0);
    while bytes < total_bytes {
        let arguments = Vec::from_iter(template.split(' ').map(|argument| {
            number += 1;
            match argument {
                "%" => number.to_string(),
                _ if argument.starts_with('#') => key(number).repeat(argument.len()),
                _ => argument.to_owned(),
            }
        }));
        bytes += arguments[1..].iter().map(String::len).sum::<usize>();
        requests.push(encode(&Vec::from_iter(arguments.iter().map(String::as_bytes))));
    }
    requests
}

/// The CPU seconds of the sender, and of the receiver since its start.
fn measure(contender: &mut dyn Contender, requests: &[Vec<u8>]) -> Result<[f64; 2]> {
    let sender = contender.leader()?.port;
    let mut pipeline = Pipeline::connect(sender)?;
    requests.chunks(500).try_for_each(|requests| pipeline.run(requests))?;
    Client::connect(sender)?.call(&["SET", "last", "1"])?;
    contender.compact()?;
    let before = cpu_seconds(sender)?;
    contender.launch()?;
    wait_for("join", TIMEOUT, || {
        contender.has_joined("last").map(|it| it.then_some(())).transpose()
    })??;
    let of_receiver = cpu_seconds(contender.fresh_port())?;
    // A child's time counts only once Redis has reaped it.
    let children = || count(sender, "persistence", "rdb_bgsave_in_progress").ok();
    wait_for("end of the fork", TIMEOUT, || children().filter(|count| *count == 0))?;
    Ok([cpu_seconds(sender)? - before, of_receiver])
}

fn cpu_seconds(port: u16) -> Result<f64> {
    let info = Client::connect(port)?.info("cpu")?;
    let seconds = |name| info.field(name)?.parse::<f64>().ok();
    let names =
        ["used_cpu_sys", "used_cpu_user", "used_cpu_sys_children", "used_cpu_user_children"];
    names.into_iter().map(|name| seconds(name).ok_or(Error::NoField(port, name))).sum()
}
