//! INFO and the logs of commands, which cover this node and those that it forwards to.
//!
//! A shard that does not answer is left out, since clients send INFO when they connect, and
//! operators need these commands most during a failure.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::engine::base::number::parse_integer;
use crate::node::report::info::human;
use crate::node::roles::net::upstream::queue::{Kind, Queue, Target};
use crate::node::roles::net::upstream::reader::{build, elements_of, integer_of, string_of};
use crate::node::roles::net::upstream::topology::Topology;
use crate::node::shared::session::is_keyword;

use super::server::{push_all, push_others, text_like};
use super::split::failure;

/// The arguments of INFO that select a section with sums.
pub(super) const SECTIONS: [&str; 8] =
    ["keyspace", "memory", "stats", "commandstats", "errorstats", "default", "all", "everything"];

/// The other fields describe a process or its connections.
const SUMS: [&str; 12] = [
    "used_memory",
    "used_memory_peak",
    "used_memory_dataset",
    "maxmemory",
    "total_commands_processed",
    "instantaneous_ops_per_sec",
    "expired_subkeys",
    "expired_keys",
    "evicted_keys",
    "keyspace_hits",
    "keyspace_misses",
    "total_error_replies",
];

const ERROR_PREFIX: &str = "errorstat_";

/// The number of entries that SLOWLOG GET and ACL LOG show by default.
const ENTRIES_DEFAULT: i64 = 10;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Statistics {
    Info,
    /// Reads or resets something. A log's entries have their time in the element at this position.
    Log(u8),
}

impl Statistics {
    pub(crate) fn start(self, argv: &[&[u8]], queue: &mut Queue, topology: &Topology) {
        let Self::Log(time_at) = self else { return info(argv, queue, topology) };
        let wanted = argv.get(2).and_then(|it| parse_integer(it)).unwrap_or(ENTRIES_DEFAULT);
        let count = push_all(Kind::Optional, argv, queue, topology);
        queue.merge_last(count, move |mut replies, _, _| match replies[0].first() {
            Some(b':') => {
                build(|reply| reply.integer(replies.iter().map(|it| integer_of(it)).sum()))
            }
            Some(b'*') => newest(&replies, time_at.into(), wanted.try_into().unwrap_or(usize::MAX)),
            _ => replies.swap_remove(0),
        });
    }
}

pub(super) fn has_any(arguments: &[&[u8]], names: &[&str]) -> bool {
    arguments.iter().any(|argument| names.iter().any(|name| is_keyword(argument, name)))
}

fn newest(logs: &[Vec<u8>], time_at: usize, count: usize) -> Vec<u8> {
    let mut all = Vec::from_iter(logs.iter().flat_map(|log| elements_of(log).enumerate()));
    all.sort_by_key(|(at, it)| (Reverse(elements_of(it).nth(time_at).map(integer_of)), *at));
    all.truncate(count);
    build(|reply| {
        reply.array(all.len());
        all.iter().for_each(|(_, entry)| reply.buffer.extend_from_slice(entry));
    })
}

fn info(argv: &[&[u8]], queue: &mut Queue, topology: &Topology) {
    let is_required = matches!(argv, [_, section] if is_keyword(section, "keyspace"));
    let mut request = vec![&b"INFO"[..], b"keyspace"];
    if !is_required {
        request.extend([&b"memory"[..], b"stats", b"errorstats"]);
    }
    if has_any(argv, &["commandstats", "all", "everything"]) {
        request.push(b"commandstats");
    }
    let kind = if is_required { Kind::Read } else { Kind::Optional };
    queue.push(Target::Shard(topology.own), Kind::Read, argv);
    let count = 1 + push_others(kind, &request, queue, topology);
    queue.merge_last(count, move |mut replies, _, _| match failure(&replies, false) {
        _ if string_of(&replies[0]).is_none() => replies.swap_remove(0),
        Some(error) if is_required => error,
        error => {
            let texts = replies.iter().filter_map(|it| str::from_utf8(string_of(it)?).ok());
            text_like(&replies[0], merge(&Vec::from_iter(texts), error.is_none()).as_bytes())
        }
    });
}

/// The first text with the sums of all. It lists keys only if it covers all shards.
fn merge(texts: &[&str], is_complete: bool) -> String {
    let lines = || texts.iter().flat_map(|text| text.lines());
    let mut numbers: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    for (name, value) in lines().filter_map(|it| it.split_once(':')) {
        if SUMS.contains(&name) || name.starts_with(ERROR_PREFIX) {
            let value = value.trim_start_matches("count=");
            numbers.entry(name).or_default().extend(value.parse::<u64>());
        }
    }
    let sum = |name: &str| match numbers.get(name)? {
        limits if name == "maxmemory" && limits.contains(&0) => Some(0),
        all => all.iter().copied().reduce(u64::saturating_add),
    };
    let is_database = |line: &&str| line.starts_with("db") && line.contains(":keys=");
    let is_command = |line: &&str| line.starts_with("cmdstat_");
    let mut text = String::new();
    for line in texts.iter().take(1).flat_map(|own| own.lines()) {
        match line.split(':').next().unwrap_or_default() {
            "# Keyspace" if !is_complete => {}
            "# Keyspace" => {
                text.extend([line, "\r\n", &sum_databases(lines().filter(is_database))])
            }
            "# Commandstats" => {
                text.extend([line, "\r\n", &sum_commands(lines().filter(is_command))])
            }
            "# Errorstats" => {
                text.extend([line, "\r\n"]);
                for name in numbers.keys().filter(|it| it.starts_with(ERROR_PREFIX)) {
                    text += &format!("{name}:count={}\r\n", sum(name).unwrap_or(0));
                }
            }
            _ if is_database(&line) || is_command(&line) || line.starts_with(ERROR_PREFIX) => {}
            name if let Some(sum) = sum(name) => text += &format!("{name}:{sum}\r\n"),
            name if let Some(bytes) = name.strip_suffix("_human").and_then(sum) => {
                text += &format!("{name}:{}\r\n", human(bytes));
            }
            _ => text.extend([line, "\r\n"]),
        }
    }
    text
}

fn sum_databases<'a>(lines: impl Iterator<Item = &'a str>) -> String {
    let mut sums: BTreeMap<u128, [u128; 4]> = BTreeMap::new();
    for line in lines {
        let numbers = line.split(|it: char| !it.is_ascii_digit()).filter_map(|it| it.parse().ok());
        if let [database, keys, expires, mean_ttl, hashes, ..] = Vec::from_iter(numbers)[..] {
            let sum = sums.entry(database).or_default().iter_mut();
            sum.zip([keys, expires, mean_ttl * expires, hashes]).for_each(|(sum, it)| *sum += it);
        }
    }
    let line = |(database, [keys, expires, ttl, hashes]): (u128, [u128; 4])| {
        let mean = ttl / expires.max(1);
        format!("db{database}:keys={keys},expires={expires},avg_ttl={mean},subexpiry={hashes}\r\n")
    };
    sums.into_iter().map(line).collect()
}

fn sum_commands<'a>(lines: impl Iterator<Item = &'a str>) -> String {
    let mut sums: BTreeMap<&str, [u128; 4]> = BTreeMap::new();
    for (name, record) in lines.filter_map(|it| it.split_once(':')) {
        // The mean is the only number with a fraction.
        let numbers = record.split([',', '=']).filter_map(|it| it.parse::<u128>().ok());
        sums.entry(name).or_default().iter_mut().zip(numbers).for_each(|(sum, it)| *sum += it);
    }
    let line = |(name, [calls, micros, rejected, failed]): (&str, [u128; 4])| {
        let mean = micros as f64 / calls.max(1) as f64;
        format!(
            "{name}:calls={calls},usec={micros},usec_per_call={mean:.2},\
             rejected_calls={rejected},failed_calls={failed}\r\n"
        )
    };
    sums.into_iter().map(line).collect()
}
