//! Server information for scripts. A script can write it to a key, so it includes only what is the
//! same on every node. Per-node counters and clients are omitted or reported as empty.

use std::fmt::Write;

use super::call::NOT_ALLOWED;
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;
use crate::engine::base::settings::SettingKey;
use crate::engine::base::slot::key_slot;
use crate::engine::command::{NodeCommand, describe};
use crate::engine::handlers::{Context, wait};
use crate::engine::keyspace::KeyCounts;
use crate::engine::state::pubsub::Question;
use crate::engine::state::pubsub::directory::Directory;

type Result = std::result::Result<(), CommandError>;

/// Answers a command that the node would normally answer. `args` is the whole command, and `name`
/// is its subcommand's name, or its own if it has no subcommand.
pub(crate) fn answer(
    context: &Context<'_>,
    command: NodeCommand,
    name: &str,
    args: &[&[u8]],
    reply: &mut Reply,
) -> Result {
    match (command, name) {
        (NodeCommand::Info, _) => info(context, &args[1..], reply),
        // There is no disk, so the data is always as durable as it will get.
        (NodeCommand::Lastsave, _) => reply.integer((context.now_ms / 1000) as i64),
        (NodeCommand::Command, "docs") => docs(context, &args[2..], reply),
        (NodeCommand::Command, _) => {
            let arguments = args.get(2..).unwrap_or_default();
            return describe::answer(name, arguments, context.level, reply).ok_or(NOT_ALLOWED)?;
        }
        (NodeCommand::Pubsub, _) => return pubsub(context, name, &args[2..], reply),
        (NodeCommand::Slowlog | NodeCommand::Commandlog, "get") => reply.array(0),
        (NodeCommand::Slowlog | NodeCommand::Commandlog, "len") => reply.integer(0),
        // The logs that scripts see are always empty, and the nodes' real logs are left alone.
        (NodeCommand::Slowlog | NodeCommand::Commandlog, "reset") => reply.ok(),
        (NodeCommand::Memory, "doctor") => reply.verbatim(match context.keyspace.denies_growth() {
            true => "The data have reached maxmemory: writes that need more are refused.\n",
            false => "No trouble was found with the memory that the data take.\n",
        }),
        (NodeCommand::Memory, "malloc-stats") => {
            reply.bulk(b"Stats not supported for the current allocator");
        }
        (NodeCommand::Memory, "stats") => {
            reply.map(2);
            reply.bulk(b"dataset.bytes");
            reply.count(context.keyspace.memory());
            reply.bulk(b"keys.count");
            let keyspace = &context.keyspace;
            reply.count(keyspace.numbers().map(|number| keyspace.visible(number).keys).sum());
        }
        // As INFO says, scripts see a standalone server without replicas.
        (NodeCommand::Wait, _) => {
            wait::parse(&args[1..])?;
            reply.integer(0);
        }
        (NodeCommand::Waitaof, _) => wait::wait_aof(&args[1..], reply)?,
        (
            NodeCommand::Asking
            | NodeCommand::Cluster
            | NodeCommand::Readonly
            | NodeCommand::Readwrite,
            _,
        ) => return cluster(context, name, args, reply),
        _ => return Err(NOT_ALLOWED),
    }
    Ok(())
}

/// The commands of Redis Cluster. Those that describe nodes are not available.
fn cluster(context: &Context<'_>, name: &str, args: &[&[u8]], reply: &mut Reply) -> Result {
    if !context.replicated.sharding.is_cluster_mode() {
        return Err(CommandError::text("ERR This instance has cluster support disabled"));
    }
    match (name, args) {
        ("keyslot", [_, _, key]) => reply.integer(key_slot(key).into()),
        ("asking" | "readonly" | "readwrite", _) => reply.ok(),
        _ => return Err(NOT_ALLOWED),
    }
    Ok(())
}

/// PUBSUB, from the subscriber directory.
fn pubsub(context: &Context<'_>, name: &str, arguments: &[&[u8]], reply: &mut Reply) -> Result {
    // Surplus arguments are ignored.
    let arguments =
        if name.ends_with("channels") { &arguments[..arguments.len().min(1)] } else { arguments };
    let question = Question::parse(name, arguments).ok_or(NOT_ALLOWED)?;
    let mut matcher = context.matcher(None);
    let directory: &Directory = context.replicated.directory;
    let shard = context.replicated.sharding.shard();
    let mut all = vec![directory];
    all.extend(shard.into_iter().flat_map(|it| directory.reachable_copies(it)));
    Directory::answer_for(&all, &question, matcher.budget(), reply);
    matcher.finish(&context.request.work)
}

/// COMMAND DOCS without the human-readable texts, whose wording differs between releases.
fn docs(context: &Context<'_>, names: &[&[u8]], reply: &mut Reply) {
    let commands = describe::named(names, context.level);
    reply.map(commands.len());
    for found in commands {
        reply.bulk(found.full_name().as_bytes());
        reply.map(2);
        for text in ["since", found.spec.docs.since, "group", found.spec.docs.group] {
            reply.bulk(text.as_bytes());
        }
    }
}

/// INFO, with the requested sections or all of them.
fn info(context: &Context<'_>, wanted: &[&[u8]], reply: &mut Reply) {
    let all = ["all", "default", "everything"];
    let is_all = wanted.is_empty()
        || wanted
            .iter()
            .any(|word| all.iter().any(|all| word.eq_ignore_ascii_case(all.as_bytes())));
    let mut text = String::new();
    for (name, write) in SECTIONS {
        if is_all || wanted.iter().any(|word| word.eq_ignore_ascii_case(name.as_bytes())) {
            let gap = if text.is_empty() { "" } else { "\r\n" };
            let _ = write!(text, "{gap}# {name}\r\n");
            write(context, &mut text);
        }
    }
    reply.verbatim(&text);
}

/// Writes the fields of a section.
type Section = fn(&Context<'_>, &mut String);

const SECTIONS: [(&str, Section); 5] = [
    ("Server", |context, text| {
        let (seconds, version) = (context.now_ms / 1000, crate::level::REDIS_VERSION);
        let mode =
            if context.replicated.sharding.is_cluster_mode() { "cluster" } else { "standalone" };
        let _ = write!(
            text,
            "redis_version:{version}\r\nserver_name:mayfly\r\nredis_mode:{mode}\r\n\
             arch_bits:64\r\nserver_time_usec:{seconds}000000\r\n"
        );
    }),
    ("Memory", |context, text| {
        let settings = &context.settings;
        let _ = write!(
            text,
            "used_memory:{}\r\nmaxmemory:{}\r\nmaxmemory_policy:{}\r\n",
            context.keyspace.memory(),
            settings.number(SettingKey::Maxmemory),
            settings.value_of(SettingKey::MaxmemoryPolicy)
        );
    }),
    ("Replication", |_, text| text.push_str("role:master\r\nconnected_slaves:0\r\n")),
    ("Cluster", |context, text| {
        let _ = write!(
            text,
            "cluster_enabled:{}\r\n",
            u8::from(context.replicated.sharding.is_cluster_mode())
        );
    }),
    ("Keyspace", |context, text| {
        let keyspace = &context.keyspace;
        let counts = keyspace.numbers().map(|number| (number, keyspace.visible(number)));
        for (number, KeyCounts { keys, volatile }) in counts.filter(|(_, it)| it.keys > 0) {
            let mean = if volatile > 0 { keyspace.mean_ttl_ms(number) } else { 0 };
            let _ = write!(text, "db{number}:keys={keys},expires={volatile},avg_ttl={mean}\r\n");
        }
    }),
];
