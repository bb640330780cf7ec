//! COMMAND: describes the command table to clients, proxies and scripts.
//!
//! A script can store these replies. They therefore cover only the commands of the cluster's level,
//! and changing the description of a released command requires a new level.

use std::sync::OnceLock;

use super::table::{self, resolve_at};
use super::{Begin, CommandSpec, Find, Flags, Keys, categories, key_accesses, lookup, spec};
use crate::base::glob::glob_match_nocase;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;
use crate::engine::types::modules::{Module, Modules};
use crate::level::Level;

/// Answers COMMAND or one of its subcommands. Returns `None` for the subcommands that return
/// human-readable text.
pub(crate) fn answer(
    name: &str,
    arguments: &[&[u8]],
    level: Level,
    reply: &mut Reply,
) -> Option<Result<(), CommandError>> {
    match name {
        "command" | "info" => info_of(arguments, level, reply),
        "count" => reply.count(all(level).count()),
        "getkeys" => return Some(get_keys(arguments, level, false, reply)),
        "getkeysandflags" => return Some(get_keys(arguments, level, true, reply)),
        "list" => return Some(list(arguments, level, reply)),
        _ => return None,
    }
    Some(Ok(()))
}

/// COMMAND without arguments, at the highest level. Many cluster clients send it on connecting, so
/// each protocol's reply is rendered once. Both are part of [`crate::base::limits::NODE_BYTES`].
pub(crate) fn whole_table(reply: &mut Reply) {
    static RENDERED: [OnceLock<Box<[u8]>>; 2] = [const { OnceLock::new() }; 2];
    let protocol = reply.protocol;
    reply.put(RENDERED[protocol as usize].get_or_init(|| {
        let mut rendered = Reply::new(protocol);
        info_of(&[], Level::HIGHEST, &mut rendered);
        rendered.buffer.into()
    }));
}

/// A command, or a subcommand with its container.
pub(crate) struct Found {
    pub(crate) spec: &'static CommandSpec,
    pub(crate) container: Option<&'static CommandSpec>,
}

impl Found {
    pub(crate) fn full_name(&self) -> String {
        match self.container {
            Some(container) => format!("{}|{}", container.name, self.spec.name),
            None => self.spec.name.to_owned(),
        }
    }
}

/// Finds `name` or `container|name`.
pub(crate) fn find(name: &[u8], level: Level) -> Option<Found> {
    let mut parts = name.splitn(2, |byte| *byte == b'|');
    let command = known(parts.next()?, level)?;
    match parts.next() {
        None => Some(Found { spec: command, container: None }),
        Some(name) => {
            let spec = command.subcommand(name).filter(|spec| spec.level <= level)?;
            Some(Found { spec, container: Some(command) })
        }
    }
}

/// Looks up a command by name, if it exists at this level.
pub(in crate::engine) fn known(name: &[u8], level: Level) -> Option<&'static CommandSpec> {
    lookup(name).map(spec).filter(|spec| spec.level <= level)
}

/// All commands of a level, without their subcommands.
pub(crate) fn all(level: Level) -> impl Iterator<Item = Found> {
    table::all().filter(move |spec| spec.level <= level).map(|spec| Found { spec, container: None })
}

/// The modules whose commands are built in.
pub(crate) fn modules() -> Modules {
    Module::ALL.into_iter().collect()
}

/// The named commands, skipping unknown ones, or all commands if `names` is empty.
pub(crate) fn named(names: &[&[u8]], level: Level) -> Vec<Found> {
    match names {
        [] => all(level).collect(),
        _ => names.iter().filter_map(|name| find(name, level)).collect(),
    }
}

fn subcommands(command: &'static CommandSpec, level: Level) -> impl Iterator<Item = Found> {
    let shown = command.shown_subcommands().iter().filter(move |spec| spec.level <= level);
    shown.map(move |spec| Found { spec, container: Some(command) })
}

fn info_of(names: &[&[u8]], level: Level, reply: &mut Reply) {
    if names.is_empty() {
        reply.array(all(level).count());
        return all(level).for_each(|found| info(&found, level, reply));
    }
    reply.array(names.len());
    for name in names {
        match find(name, level) {
            Some(found) => info(&found, level, reply),
            None => reply.null(),
        }
    }
}

fn info(found: &Found, level: Level, reply: &mut Reply) {
    let spec = found.spec;
    let name = found.full_name();
    reply.array(10);
    reply.bulk(name.as_bytes());
    reply.integer(spec.arity.into());
    let mut flags = spec.flags;
    flags.set(Flags::NOSCRIPT, !spec.is_scriptable());
    let mut flags = flag_names(flags);
    flags.extend(Module::of_command(&name).map(|_| "module"));
    status_set(reply, &flags);
    reply.integer(spec.keys.first.into());
    reply.integer(spec.keys.last.into());
    reply.integer(spec.keys.step.into());
    status_set(reply, &categories(spec));
    let tips = routing_tips(&name).unwrap_or(spec.tips);
    reply.set(tips.len());
    for tip in tips {
        reply.bulk(tip.as_bytes());
    }
    write_key_specs(spec, reply);
    match subcommands(spec, level).count() {
        0 => reply.set(0),
        count => reply.array(count),
    }
    subcommands(spec, level).for_each(|subcommand| info(&subcommand, level, reply));
}

/// Redis 8.8's tips for the commands whose rows would make a cluster client send them
/// to the wrong shards.
fn routing_tips(name: &str) -> Option<&'static [&'static str]> {
    const NODES: &str = "request_policy:all_nodes";
    const SHARDS: &str = "request_policy:all_shards";
    const ALL: &str = "response_policy:all_succeeded";
    const SPECIAL: &str = "response_policy:special";
    const VARIES: &str = "nondeterministic_output";
    Some(match name {
        "acl|deluser" | "acl|save" | "acl|setuser" | "config|rewrite" | "script|flush"
        | "script|load" => &[NODES, ALL],
        "cluster|slot-stats" => &[VARIES, SHARDS],
        "function|delete" | "function|flush" | "function|load" | "function|restore" => {
            &[SHARDS, ALL]
        }
        "function|kill" | "script|kill" => &[SHARDS, "response_policy:one_succeeded"],
        "function|stats" => &[VARIES, SHARDS, SPECIAL],
        "msetex" => &["request_policy:multi_shard", ALL],
        "msetnx" => &[],
        "randomkey" => &[SHARDS, SPECIAL, VARIES],
        "script|exists" => &[SHARDS, "response_policy:agg_logical_and"],
        "waitaof" => &[SHARDS, "response_policy:agg_min"],
        _ => return None,
    })
}

fn status_set(reply: &mut Reply, names: &[&str]) {
    reply.set(names.len());
    for name in names {
        reply.simple(name);
    }
}

/// The flags in Redis's order.
fn flag_names(flags: Flags) -> Vec<&'static str> {
    const NAMES: &[(Flags, &str)] = &[
        (Flags::WRITE, "write"),
        (Flags::READONLY, "readonly"),
        (Flags::DENYOOM, "denyoom"),
        (Flags::ADMIN, "admin"),
        (Flags::PUBSUB, "pubsub"),
        (Flags::NOSCRIPT, "noscript"),
        (Flags::BLOCKING, "blocking"),
        (Flags::LOADING, "loading"),
        (Flags::STALE, "stale"),
        (Flags::SKIP_MONITOR, "skip_monitor"),
        (Flags::SKIP_SLOWLOG, "skip_slowlog"),
        (Flags::FAST, "fast"),
        (Flags::NO_AUTH, "no_auth"),
        (Flags::MAY_REPLICATE, "may_replicate"),
        (Flags::NO_MANDATORY_KEYS, "no_mandatory_keys"),
        (Flags::NO_MULTI, "no_multi"),
        (Flags::MOVABLE_KEYS, "movablekeys"),
        (Flags::ALLOW_BUSY, "allow_busy"),
        (Flags::TOUCHES_ARBITRARY_KEYS, "touches_arbitrary_keys"),
        (Flags::NO_ASYNC_LOADING, "no_async_loading"),
    ];
    NAMES.iter().filter(|(flag, _)| flags.contains(*flag)).map(|(_, name)| *name).collect()
}

/// Writes the key specifications in Redis 7.0's format.
fn write_key_specs(spec: &CommandSpec, reply: &mut Reply) {
    let specs = spec.key_specs();
    reply.set(specs.len());
    for spec in specs {
        reply.map(3);
        reply.bulk(b"flags");
        let mut flags: Vec<&str> = match spec.access {
            Some(access) => access.names().collect(),
            None => vec!["not_key"],
        };
        flags.extend(spec.is_incomplete.then_some("incomplete"));
        flags.extend(spec.is_variable.then_some("variable_flags"));
        status_set(reply, &flags);
        reply.bulk(b"begin_search");
        match spec.begin {
            Begin::Index(index) => search(reply, "index", &[("index", index)]),
            Begin::Keyword(keyword, start) => {
                reply.map(2);
                reply.bulk(b"type");
                reply.bulk(b"keyword");
                reply.bulk(b"spec");
                reply.map(2);
                reply.bulk(b"keyword");
                reply.bulk(keyword.as_bytes());
                reply.bulk(b"startfrom");
                reply.integer(start.into());
            }
            Begin::Unknown => search(reply, "unknown", &[]),
        }
        reply.bulk(b"find_keys");
        match spec.find {
            Find::Range { last, step, limit } => {
                search(reply, "range", &[("lastkey", last), ("keystep", step), ("limit", limit)]);
            }
            Find::Number | Find::NumberOfPairs => {
                let step = if spec.find == Find::Number { 1 } else { 2 };
                search(reply, "keynum", &[("keynumidx", 0), ("firstkey", 1), ("keystep", step)]);
            }
            Find::Unknown => search(reply, "unknown", &[]),
        }
    }
}

fn search(reply: &mut Reply, kind: &str, parameters: &[(&str, i16)]) {
    reply.map(2);
    reply.bulk(b"type");
    reply.bulk(kind.as_bytes());
    reply.bulk(b"spec");
    reply.map(parameters.len());
    for (name, value) in parameters {
        reply.bulk(name.as_bytes());
        reply.integer((*value).into());
    }
}

/// COMMAND GETKEYS, and COMMAND GETKEYSANDFLAGS, which adds how each key is used.
fn get_keys(
    argv: &[&[u8]],
    level: Level,
    with_flags: bool,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let Some(command) = known(argv[0], level) else {
        return Err(CommandError::text("ERR Invalid command specified"));
    };
    let no_keys = || Err(CommandError::text("ERR The command has no key arguments"));
    let has_keys = |spec: &CommandSpec| {
        // Pub/Sub commands have shard channels instead of keys.
        let has_places = spec.keys != Keys::NONE && !spec.flags.contains(Flags::PUBSUB);
        has_places || spec.flags.contains(Flags::MOVABLE_KEYS)
    };
    let resolved = match resolve_at(command, &argv[1..], level) {
        Ok((resolved, _)) => resolved,
        Err(CommandError::Arity(_)) => {
            let subcommand = argv.get(1).and_then(|name| command.subcommand(name));
            return match has_keys(subcommand.unwrap_or(command)) {
                true => {
                    Err(CommandError::text("ERR Invalid number of arguments specified for command"))
                }
                false => no_keys(),
            };
        }
        Err(_) => return Err(CommandError::text("ERR Invalid command specified")),
    };
    if !has_keys(resolved) {
        return no_keys();
    }
    let found = key_accesses(command, argv);
    if found.is_empty() && !resolved.flags.contains(Flags::NO_MANDATORY_KEYS) {
        return Err(CommandError::text("ERR Invalid arguments specified for command"));
    }
    reply.array(found.len());
    for (position, access) in found {
        if with_flags {
            reply.array(2);
        }
        reply.bulk(argv[position]);
        if with_flags {
            status_set(reply, &access.names().collect::<Vec<_>>());
        }
    }
    Ok(())
}

fn list(arguments: &[&[u8]], level: Level, reply: &mut Reply) -> Result<(), CommandError> {
    let names: Vec<String> = match arguments {
        [] => all_names(level, |_, _| true),
        [filterby, kind, value] if is_word(filterby, "FILTERBY") => {
            if is_word(kind, "MODULE") {
                let is_wanted = |module: Module| module.name().as_bytes() == *value;
                all_names(level, |name, _| Module::of_command(name).is_some_and(is_wanted))
            } else if is_word(kind, "ACLCAT") {
                let wanted = format!("@{}", String::from_utf8_lossy(value).to_lowercase());
                all_names(level, |_, spec| categories(spec).contains(&wanted.as_str()))
            } else if is_word(kind, "PATTERN") {
                all_names(level, |name, _| glob_match_nocase(value, name.as_bytes()))
            } else {
                return Err(CommandError::Syntax);
            }
        }
        _ => return Err(CommandError::Syntax),
    };
    reply.array(names.len());
    for name in names {
        reply.bulk(name.as_bytes());
    }
    Ok(())
}

/// The full names of the commands and subcommands that satisfy `fits`.
fn all_names(level: Level, fits: impl Fn(&str, &CommandSpec) -> bool) -> Vec<String> {
    let mut names = Vec::new();
    for command in all(level) {
        let subcommands = subcommands(command.spec, level);
        for found in std::iter::once(command).chain(subcommands) {
            let name = found.full_name();
            if fits(&name, found.spec) {
                names.push(name);
            }
        }
    }
    names
}

#[test]
fn the_whole_table_is_small_and_in_the_protocol_of_each_client() {
    use crate::engine::base::reply::Protocol::{Resp2, Resp3};
    for protocol in [Resp2, Resp3, Resp2] {
        let [mut cached, mut fresh] = [protocol; 2].map(Reply::new);
        whole_table(&mut cached);
        info_of(&[], Level::HIGHEST, &mut fresh);
        assert!(cached.buffer == fresh.buffer && cached.buffer.len() < 256 << 10);
    }
}
