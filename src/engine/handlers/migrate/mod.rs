//! MIGRATE: moves keys to another server. The node reads them with RAFT.DUMP and sends them.
//! RAFT.RELEASE then deletes the transferred keys on all nodes, unless they have been modified in
//! the meantime.

use super::Context;
use super::dump::payload;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::number::integer;
use crate::engine::command::Cost::Plain;
use crate::engine::command::Effect::Journaled;
use crate::engine::command::{
    Categories, CommandSpec, Docs, Flags, KeyAccess, KeySpec, Keys, NodeCommand, access,
};

/// The number of reply elements that RAFT.DUMP returns per key.
pub(crate) const DUMPED_WORDS: usize = 4;

/// RAFT.DUMP: for each existing key, returns its name, the index of the log entry that last
/// modified it, its TTL in milliseconds (0 for none), and its DUMP payload. Does not update LRU/LFU
/// data.
fn dump(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    let (keyspace, now_ms) = (&*context.keyspace, context.now_ms);
    let entry_of = |key| Some((key, keyspace.peek(context.database, key)?));
    let found: Vec<_> = arguments.iter().copied().filter_map(entry_of).collect();
    context.room().check(found.iter().map(|(_, it)| it.dump_bytes()).max().unwrap_or(0))?;
    context.reply.array(found.len() * DUMPED_WORDS);
    for (key, entry) in found {
        let ttl_ms = match entry.deadline_ms {
            0 => 0,
            at_ms => at_ms.saturating_sub(now_ms).max(1),
        };
        context.reply.bulk(key);
        context.reply.bulk(entry.version().to_string().as_bytes());
        context.reply.bulk(ttl_ms.to_string().as_bytes());
        context.reply.bulk(&payload(entry.value, keyspace.clock_ms()));
    }
    Ok(())
}

/// RAFT.RELEASE: deletes the keys that have not been modified after the given log entry. Replies
/// with the number of keys that were kept.
fn release(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    let (pairs, []) = arguments.as_chunks::<2>() else { return Err(CommandError::Syntax) };
    let mut changed = 0;
    for [key, version] in pairs {
        let version = u64::try_from(integer(version)?).map_err(|_| CommandError::NotInteger)?;
        let entry = context.keyspace.peek(context.database, key);
        if entry.is_some_and(|entry| entry.version() == version) {
            context.keyspace.remove(context.database, key);
            context.notify(EventClasses::GENERIC, "del", key);
        } else {
            changed += 1;
        }
    }
    context.reply.count(changed);
    Ok(())
}

/// MIGRATE's key argument or, if that is empty, all arguments after KEYS.
fn keys_of_migrate(argv: &[&[u8]]) -> Vec<(usize, KeyAccess)> {
    let mut at = 6;
    while let Some(arg) = argv.get(at) {
        match arg {
            arg if is_word(arg, "AUTH") => at += 1,
            arg if is_word(arg, "AUTH2") => at += 2,
            arg if is_word(arg, "KEYS") && argv[3].is_empty() => {
                return (at + 1..argv.len()).map(|at| (at, access::TAKE)).collect();
            }
            _ => {}
        }
        at += 1;
    }
    vec![(3, access::TAKE)]
}

const ADMIN: Flags = Flags::of(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::NO_MULTI]);
const PAIRS: Keys = Keys { first: 1, last: -1, step: 2 };
const THIRD: Keys = Keys { first: 3, last: 3, step: 1 };
const COST: &str = "O(N) where N is the number of elements and bytes.";

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::node("migrate", -6, Flags::WRITE.union(Flags::MOVABLE_KEYS),
        NodeCommand::Migrate,
        Docs::new("generic", "2.6.0", COST, "Moves or copies keys to another server."))
        .keys(THIRD)
        .takes("host:string port:integer key_or_empty_string:oneof(key:key#0 \
            empty_string:token='') destination-db:integer timeout:integer \
            copy:token?^3.0.0='COPY' replace:token?^3.0.0='REPLACE' \
            authentication:oneof?(password:string^4.0.7='AUTH' \
            username_password:block^6.0.0='AUTH2'(username:string password:string)) \
            key:key#1?*^3.0.6='KEYS'")
        .in_categories(Categories::KEYSPACE.union(Categories::DANGEROUS))
        .keys_at(&[KeySpec::at(3, access::TAKE),
            KeySpec::last_option("KEYS", access::TAKE).incomplete()])
        .keys_by(keys_of_migrate),
    CommandSpec::engine("raft.dump", -1, ADMIN.union(Flags::READONLY), Keys::ALL, dump,
        Docs::new("cluster", "1.0.0", COST, "Internal: serialises keys for MIGRATE."))
        .costs(Plain).samples(&["k"]),
    CommandSpec::engine("raft.release", -3, ADMIN.union(Flags::WRITE), PAIRS, release,
        Docs::new("cluster", "1.0.0", "O(N) where N is the number of keys.",
            "Internal: deletes migrated keys unless they have changed."))
        .uses(access::DELETE).notifies(&["del"]).costs(Plain).sends(Journaled).samples(&["k 1"]),
];

#[cfg(test)]
mod tests;
