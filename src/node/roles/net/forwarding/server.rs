//! Commands about state that each shard has a copy or a part of: users, functions, settings,
//! scripts, subscribers and clients.

use std::collections::BTreeSet;

use crate::engine::base::reply::Protocol;
use crate::engine::command::{CommandSpec, Forward, resolve};
use crate::node::commands::{is_replicated, split_scope};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::upstream::is_shard_down;
use crate::node::roles::net::upstream::protocol::{COMMAND, PING};
use crate::node::roles::net::upstream::queue::{Kind, Queue, Target};
use crate::node::roles::net::upstream::reader::{
    build, elements_of, integer_of, is_error, split_header, string_of,
};
use crate::node::roles::net::upstream::topology::Topology;
use crate::node::shared::mail::survey::Scope;
use crate::node::shared::session::FORWARDED_LIBRARY;

use super::changes;
use super::split::{Combine, failure};
use super::statistics::{SECTIONS, Statistics, has_any};

/// How many scripts a net role remembers to have copied. Beyond that, it starts over.
const KNOWN_SCRIPTS_MAX: usize = 4096;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    /// A change to the users, functions or settings.
    Change,
    ScriptFlush,
    ScriptLoad,
    ScriptExists,
    /// Succeeds if it does on any shard.
    Any(Kind),
    Sum,
    Numsub,
    Channels,
    ClientList,
    ClientKill,
    /// The old form of CLIENT KILL.
    ClientKillOne,
    ClientPause,
    ClientUnblock,
    Statistics(Statistics),
}

impl Operation {
    pub(crate) fn of(spec: &'static CommandSpec, argv: &[&[u8]], env: &Env) -> Option<Self> {
        let (argv, scope) = split_scope(argv);
        let (subcommand, arguments) = resolve(spec, &argv[1..]).ok()?;
        let is_standalone = || env.settings.shared().get("cluster-enabled") == "no";
        let is_global = || match scope {
            Some(scope) => scope == Scope::Cluster,
            None => is_standalone() || has_any(arguments, &["ID"]),
        };
        Some(match subcommand.forward {
            Forward::Change => Self::Change,
            Forward::Settings if arguments.iter().step_by(2).any(|it| is_replicated(it)) => {
                Self::Change
            }
            Forward::ScriptFlush => Self::ScriptFlush,
            Forward::ScriptLoad => Self::ScriptLoad,
            Forward::ScriptExists => Self::ScriptExists,
            Forward::Find => Self::Any(Kind::Read),
            Forward::Kill => Self::Any(Kind::Write),
            Forward::Sum if is_standalone() => Self::Sum,
            Forward::Sums if is_standalone() => Self::Numsub,
            Forward::Union if is_standalone() => Self::Channels,
            Forward::ClientList if is_global() => Self::ClientList,
            Forward::ClientKill if is_global() && arguments.len() == 1 => Self::ClientKillOne,
            Forward::ClientKill if is_global() => Self::ClientKill,
            Forward::ClientPause if is_global() => Self::ClientPause,
            Forward::ClientUnblock => Self::ClientUnblock,
            Forward::Info if arguments.is_empty() || has_any(arguments, &SECTIONS) => {
                Self::Statistics(Statistics::Info)
            }
            Forward::Log(time_at) => Self::Statistics(Statistics::Log(time_at)),
            _ => return None,
        })
    }

    /// Whether running it on one shard alone would make the shards differ.
    pub(crate) fn needs_all_shards(self) -> bool {
        matches!(self, Self::Change | Self::ScriptFlush)
    }

    pub(crate) fn start(self, argv: &[&[u8]], queue: &mut Queue, topology: &mut Topology) {
        type Merge = fn(&[Vec<u8>]) -> Vec<u8>;
        let (kind, merge): (Kind, Merge) = match self {
            Self::Change => return changes::start(argv, queue, topology),
            Self::ScriptFlush => {
                topology.scripts.clear();
                return changes::start_unordered(argv, queue, topology);
            }
            Self::ClientUnblock => return unblock(argv, queue, topology),
            Self::Statistics(it) => return it.start(argv, queue, topology),
            // A shard that misses the script gets it before its first EVALSHA.
            Self::ScriptLoad => (Kind::Optional, |replies| replies[0].clone()),
            Self::ScriptExists => {
                argv[2..].iter().for_each(|sha| _ = topology.scripts.remove(*sha));
                (Kind::Optional, |replies| combine_numbers(replies, i64::max))
            }
            Self::Any(kind) => (kind, any),
            Self::ClientKillOne => (Kind::Write, any),
            Self::ClientKill => (Kind::Write, sum),
            Self::ClientPause => (Kind::Write, |replies| replies[0].clone()),
            Self::Sum => (Kind::Read, sum),
            Self::Numsub => (Kind::Read, |replies| combine_numbers(replies, i64::saturating_add)),
            Self::Channels => (Kind::Read, union),
            Self::ClientList => (Kind::Read, |replies| {
                let lines = replies.iter().filter_map(|it| string_of(it));
                text_like(&replies[0], &Vec::from_iter(lines).concat())
            }),
        };
        // On a 0.8 node, these cover only that node by default.
        let scope: &[&[u8]] = match self {
            Self::ClientKill | Self::ClientKillOne | Self::ClientPause => &[b"SCOPE", b"CLUSTER"],
            _ => &[],
        };
        let argv = if scope.is_empty() { argv } else { &[split_scope(argv).0, scope].concat() };
        let count = push_all(kind, argv, queue, topology);
        let needs_all =
            kind != Kind::Optional && !matches!(self, Self::Any(_) | Self::ClientKillOne);
        queue.merge_last(count, move |replies, _, _| {
            let failed = failure(&replies, kind == Kind::Write).filter(|_| needs_all);
            failed.unwrap_or_else(|| merge(&replies))
        });
    }
}

/// Adds a request for each shard, and returns their number. This node's shard comes first, and is
/// never optional.
pub(super) fn push_all(
    kind: Kind,
    argv: &[&[u8]],
    queue: &mut Queue,
    topology: &Topology,
) -> usize {
    let own = if kind == Kind::Optional { Kind::Read } else { kind };
    queue.push(Target::Shard(topology.own), own, argv);
    1 + push_others(kind, argv, queue, topology)
}

pub(super) fn push_others(
    kind: Kind,
    argv: &[&[u8]],
    queue: &mut Queue,
    topology: &Topology,
) -> usize {
    let others = &topology.own_first()[1..];
    others.iter().for_each(|shard| queue.push(Target::Shard(*shard), kind, argv));
    others.len()
}

pub(super) fn owned(argv: &[&[u8]]) -> Vec<Vec<u8>> {
    argv.iter().map(|argument| argument.to_vec()).collect()
}

pub(super) fn borrowed(argv: &[Vec<u8>]) -> Vec<&[u8]> {
    argv.iter().map(Vec::as_slice).collect()
}

/// Has the client's next reply wait until its remote sessions on all shards have its state.
pub(super) fn sync_all(queue: &mut Queue, topology: &Topology) {
    let count = push_all(Kind::Optional, &[COMMAND, PING], queue, topology);
    queue.merge_last(count, |_, _, _| Vec::new());
}

/// Copies a script to the shards that lack it. Clients send EVAL once, then EVALSHA for any key.
/// It waits for a slow shard only if that is the `target` of the call, or may have the only copy.
pub(super) fn copy_script(
    sha: Vec<u8>,
    target: Target,
    kind: Kind,
    queue: &mut Queue,
    topology: &Topology,
) {
    let shards = topology.own_first();
    let count = push_all(kind, &[b"SCRIPT", b"SHOW", &sha], queue, topology);
    queue.merge_last(count, move |replies, queue, topology| {
        let Some(source) = replies.iter().find_map(|it| string_of(it)) else {
            if kind == Kind::Optional && replies.iter().any(|it| is_shard_down(it)) {
                copy_script(sha, target, Kind::Read, queue, topology);
            }
            return Vec::new();
        };
        let lacking = shards.iter().zip(&replies).filter(|(_, reply)| is_error(reply));
        for (shard, _) in lacking.clone() {
            let is_target = topology.resolve(target) == Some(*shard);
            let kind = if is_target { Kind::Read } else { Kind::Optional };
            queue.push(Target::Shard(*shard), kind, &[b"SCRIPT", b"LOAD", source]);
        }
        let lacking = Vec::from_iter(lacking.map(|(shard, _)| *shard));
        queue.merge_last(lacking.len(), move |replies, _, topology| {
            if topology.scripts.len() >= KNOWN_SCRIPTS_MAX {
                topology.scripts.clear();
            }
            if shards == topology.own_first() {
                let missed = lacking.iter().zip(&replies).filter(|(_, it)| is_shard_down(it));
                topology.scripts.insert(sha, missed.map(|(shard, _)| *shard).collect());
            }
            Vec::new()
        });
        Vec::new()
    });
}

/// Unblocks the client's remote sessions, or the client itself if it is not forwarded.
fn unblock(argv: &[&[u8]], queue: &mut Queue, topology: &Topology) {
    let list: [&[u8]; 8] =
        [b"CLIENT", b"LIST", b"LIB-NAME", FORWARDED_LIBRARY, b"LIB-VER", argv[2], b"FLAGS", b"b"];
    let (shards, argv) = (topology.own_first(), owned(argv));
    let count = push_all(Kind::Read, &list, queue, topology);
    queue.merge_last(count, move |lists, queue, _| {
        for (shard, list) in shards.iter().zip(&lists) {
            let line = string_of(list).and_then(|lines| lines.strip_prefix(b"id="));
            let mut argv = borrowed(&argv);
            argv[2] = line.and_then(|line| line.split(|it| *it == b' ').next()).unwrap_or(argv[2]);
            queue.push(Target::Shard(*shard), Kind::Write, &argv);
        }
        queue.merge_last(count, |replies, _, _| sum(&replies));
        Vec::new()
    });
}

/// A text in the protocol of another.
pub(super) fn text_like(model: &[u8], text: &[u8]) -> Vec<u8> {
    build(|reply| {
        reply.protocol = if model.starts_with(b"=") { Protocol::Resp3 } else { Protocol::Resp2 };
        reply.verbatim(&String::from_utf8_lossy(text));
    })
}

fn sum(replies: &[Vec<u8>]) -> Vec<u8> {
    Combine::Sum.apply(replies, false)
}

/// A success, or else the most telling error.
fn any(replies: &[Vec<u8>]) -> Vec<u8> {
    let misses: [&[u8]; 3] = [b"-NOTBUSY", b"-NOSCRIPT", b"-ERR No such client"];
    let rank = |reply: &&Vec<u8>| (is_error(reply), misses.iter().any(|it| reply.starts_with(it)));
    replies.iter().min_by_key(rank).cloned().unwrap_or_default()
}

/// The first reply, with each of its integers combined with those at the same place in the others.
fn combine_numbers(replies: &[Vec<u8>], combine: fn(i64, i64) -> i64) -> Vec<u8> {
    let mut others: Vec<_> = replies[1..].iter().map(|reply| elements_of(reply)).collect();
    build(|reply| {
        reply.buffer.extend_from_slice(split_header(&replies[0]).0);
        for element in elements_of(&replies[0]) {
            let numbers = others.iter_mut().filter_map(Iterator::next).map(integer_of);
            match numbers.fold(integer_of(element), combine) {
                number if element.starts_with(b":") => reply.integer(number),
                _ => reply.buffer.extend_from_slice(element),
            }
        }
    })
}

fn union(replies: &[Vec<u8>]) -> Vec<u8> {
    let mut all = BTreeSet::new();
    all.extend(replies.iter().flat_map(|reply| elements_of(reply)));
    build(|reply| {
        reply.array(all.len());
        all.iter().for_each(|element| reply.buffer.extend_from_slice(element));
    })
}
