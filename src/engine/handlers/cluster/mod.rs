//! CLUSTER and the other commands for Redis Cluster clients. The node answers them, except for
//! those that list or count the keys in a slot, which the engine runs.
//!
//! There is no per-slot key index, because it would cost memory for every key and time for every
//! write, and only tools need it. Instead these commands scan the whole database, like KEYS. Only a
//! shard keeps the number of keys in each slot.

use super::Context;
use super::cost;
use super::shard::migration::{cancel_migrations, list_migrations, migrate_slots};
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::integer;
use crate::engine::base::slot::{SLOT_COUNT, key_slot};
use crate::engine::command::Cost::Linear;
use crate::engine::command::Effect::Nothing;
use crate::engine::command::{
    Categories, CommandSpec, Docs, Flags, Forward, Handler, Keys, NodeCommand,
};
use crate::engine::keyspace::EntryRef;

type Result<T = ()> = std::result::Result<T, CommandError>;

fn slot_of(number: i64, refusal: &'static str) -> Result<u16> {
    let slot = u16::try_from(number).ok().filter(|slot| *slot < SLOT_COUNT);
    slot.ok_or(CommandError::text(refusal))
}

/// On a shard, the number of visible keys in a slot. Like DBSIZE, it may include expired ones.
fn known_count(context: &Context<'_>, slot: u16) -> Option<usize> {
    let is_hidden = context.replicated.sharding.slots().hidden.contains(slot);
    context
        .replicated
        .sharding
        .shard()
        .map(|_| if is_hidden { 0 } else { context.keyspace.slot_len_in(context.database, slot) })
}

fn count_keys_in_slot(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let slot = slot_of(integer(arguments[0])?, "ERR Invalid slot")?;
    let count = known_count(context, slot).unwrap_or_else(|| {
        let entries = context.keyspace.entries(context.database);
        entries.filter(|entry| key_slot(entry.key) == slot).count()
    });
    context.reply.count(count);
    Ok(())
}

/// Replies with keys in keyspace order, which is the same on all nodes.
fn get_keys_in_slot(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    const REFUSAL: &str = "ERR Invalid slot or number of keys";
    let (slot, wanted) = (integer(arguments[0])?, integer(arguments[1])?);
    let slot = slot_of(slot, REFUSAL)?;
    let wanted = usize::try_from(wanted).map_err(|_| CommandError::text(REFUSAL))?;
    let wanted = wanted.min(known_count(context, slot).unwrap_or(wanted));
    let mut found: Vec<EntryRef<'_>> = Vec::new();
    let mut cursor = 0;
    while found.len() < wanted {
        cursor = context.keyspace.scan(context.database, cursor, KEYS_PER_STEP, |entry| {
            if context.keyspace.layout().slot(context.database, entry.key) == slot {
                found.push(entry);
            }
        });
        if cursor == 0 {
            break;
        }
    }
    found.truncate(wanted);
    context.reply.array(found.len());
    found.iter().for_each(|entry| context.reply.bulk(entry.key));
    Ok(())
}

/// Keys to scan between checks of whether enough have been found.
const KEYS_PER_STEP: usize = 1000;

/// Valkey's CLUSTER SLOT-STATS. Only the key count is reported, since nothing else is tracked per
/// slot. A shard lists only its own slots.
fn slot_stats(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let SlotQuery { mut slots, order } = SlotQuery::parse(arguments)?;
    let mut counts = vec![0; usize::from(SLOT_COUNT)];
    if context.replicated.sharding.shard().is_some() {
        let owned = context.replicated.sharding.slots().owned();
        slots.retain(|slot| owned.contains(*slot));
        slots
            .iter()
            .for_each(|it| counts[usize::from(*it)] = context.keyspace.slot_len(*it) as i64);
    } else {
        let entries = context.keyspace.entries(context.database);
        entries.for_each(|entry| counts[usize::from(key_slot(entry.key))] += 1);
    }
    if let Some(Order { is_descending, limit }) = order {
        slots.sort_by_key(|slot| {
            let count: i64 = counts[usize::from(*slot)];
            if is_descending { -count } else { count }
        });
        slots.truncate(limit);
    }
    context.reply.array(slots.len());
    for slot in slots {
        context.reply.array(2);
        context.reply.integer(slot.into());
        context.reply.map(1);
        context.reply.bulk(b"key-count");
        context.reply.integer(counts[usize::from(slot)]);
    }
    Ok(())
}

/// The slots that SLOT-STATS shows, and their order.
struct SlotQuery {
    slots: Vec<u16>,
    order: Option<Order>,
}

struct Order {
    is_descending: bool,
    limit: usize,
}

impl SlotQuery {
    fn parse(arguments: &[&[u8]]) -> Result<Self> {
        match arguments {
            [kind, first, last] if is_word(kind, "SLOTSRANGE") => {
                const REFUSAL: &str = "ERR Invalid or out of range slot";
                let number = |arg| integer(arg).map_err(|_| CommandError::text(REFUSAL));
                let first = slot_of(number(first)?, REFUSAL)?;
                let last = slot_of(number(last)?, REFUSAL)?;
                if first > last {
                    let text = format!(
                        "ERR Start slot number {first} is greater than end slot number {last}"
                    );
                    return Err(CommandError::Text(text.into()));
                }
                Ok(Self { slots: (first..=last).collect(), order: None })
            }
            [kind, metric, options @ ..] if is_word(kind, "ORDERBY") => {
                let order = Order::parse(options)?;
                if !is_word(metric, "KEY-COUNT") {
                    return Err(CommandError::text("ERR Unrecognized sort metric for ORDERBY."));
                }
                Ok(Self { slots: (0..SLOT_COUNT).collect(), order: Some(order) })
            }
            _ => Err(CommandError::Syntax),
        }
    }
}

impl Order {
    fn parse(mut args: &[&[u8]]) -> Result<Self> {
        let (mut limit, mut is_descending) = (None, None);
        while let [arg, rest @ ..] = args {
            args = match rest {
                [count, rest @ ..] if is_word(arg, "LIMIT") && limit.is_none() => {
                    let count = integer(count)?;
                    if !(1..=i64::from(SLOT_COUNT)).contains(&count) {
                        return Err(CommandError::text(
                            "ERR Limit has to lie in between 1 and 16384 (maximum number of \
                             slots).",
                        ));
                    }
                    limit = Some(count as usize);
                    rest
                }
                _ if is_word(arg, "ASC") && is_descending.is_none() => {
                    is_descending = Some(false);
                    rest
                }
                _ if is_word(arg, "DESC") && is_descending.is_none() => {
                    is_descending = Some(true);
                    rest
                }
                _ => return Err(CommandError::Syntax),
            };
        }
        let limit = limit.unwrap_or(usize::from(SLOT_COUNT));
        Ok(Self { is_descending: is_descending.unwrap_or(true), limit })
    }
}

const QUERY: Flags = Flags::of(&[Flags::LOADING, Flags::STALE]);
const STALE_ADMIN: Flags = Flags::of(&[Flags::ADMIN, Flags::STALE]);
const CHANGE: Flags = Flags::of(&[STALE_ADMIN, Flags::NO_ASYNC_LOADING]);
const RESET: Flags = Flags::of(&[STALE_ADMIN, Flags::NOSCRIPT]);
/// A rollback would not undo it, so it cannot be part of a script or transaction.
const MIGRATE: Flags = Flags::of(&[CHANGE, Flags::NOSCRIPT, Flags::NO_MULTI, Flags::LOGGED]);
const FAST: Flags = Flags::of(&[QUERY, Flags::FAST]);

const ALL_KEYS: &str = "O(N) where N is the number of keys of the database.";

const fn docs(since: &'static str, complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("cluster", since, complexity, summary)
}

const fn sub(
    name: &'static str,
    arity: i16,
    flags: Flags,
    since: &'static str,
    summary: &'static str,
) -> CommandSpec {
    let docs = docs(since, "O(N) where N is the number of nodes.", summary);
    CommandSpec::node(name, arity, flags, NodeCommand::Cluster, docs)
}

/// A subcommand that the engine runs by scanning all keys.
const fn scan(
    name: &'static str,
    arity: i16,
    since: &'static str,
    run: crate::engine::command::EngineHandler,
    summary: &'static str,
) -> CommandSpec {
    let docs = docs(since, ALL_KEYS, summary);
    CommandSpec::engine(name, arity, Flags::STALE, Keys::NONE, run, docs)
}

/// A subcommand for slot migrations.
const fn migration(
    name: &'static str,
    arity: i16,
    flags: Flags,
    run: crate::engine::command::EngineHandler,
    summary: &'static str,
) -> CommandSpec {
    let docs = docs("9.0.0", "O(N) where N is the number of migrations and slot ranges.", summary);
    CommandSpec::engine(name, arity, flags, Keys::NONE, run, docs)
}

/// A subcommand that Raft makes unnecessary. It replies with an error that says so.
const fn refused(name: &'static str, arity: i16, flags: Flags, since: &'static str) -> CommandSpec {
    let docs = docs(since, "O(1)", "Not supported: Raft manages the cluster.");
    CommandSpec::node(name, arity, flags, NodeCommand::Cluster, docs)
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::node("asking", 1, Flags::FAST, NodeCommand::Asking,
        docs("3.0.0", "O(1)", "Has no effect, because hash slots migrate atomically."))
        .in_categories(Categories::CONNECTION).forwards(Forward::Local),
    CommandSpec::container("cluster", -2, Flags::empty(), Handler::Node(NodeCommand::Cluster),
        SUBCOMMANDS,
        docs("3.0.0", "Depends on the subcommand.",
            "Inspects the cluster through the Redis Cluster interface."))
        .costs(Linear(cost::cluster)).forwards(Forward::Local),
    CommandSpec::node("readonly", 1, FAST, NodeCommand::Readonly,
        docs("3.0.0", "O(1)", "Allows the connection to read from a follower."))
        .in_categories(Categories::CONNECTION).forwards(Forward::Local),
    CommandSpec::node("readwrite", 1, FAST, NodeCommand::Readwrite,
        docs("3.0.0", "O(1)", "Undoes READONLY."))
        .in_categories(Categories::CONNECTION).forwards(Forward::Local),
];

#[rustfmt::skip]
static SUBCOMMANDS: &[CommandSpec] = &[
    refused("addslots", -3, CHANGE, "3.0.0")
        .takes("slot:integer*"),
    refused("addslotsrange", -4, CHANGE, "7.0.0")
        .takes("start-slot_end-slot:block*(start-slot:integer end-slot:integer)"),
    refused("bumpepoch", 2, CHANGE, "3.0.0")
        .varies(),
    migration("cancelslotmigrations", 2, MIGRATE, cancel_migrations,
        "Cancels the migrations from this shard that have not been handed over.")
        .sends(Nothing).samples(&["!"]),
    refused("count-failure-reports", 3, STALE_ADMIN, "3.0.0")
        .takes("node-id:string")
        .varies(),
    scan("countkeysinslot", 3, "3.0.0", count_keys_in_slot, "Counts the keys in a hash slot.")
        .takes("slot:integer").samples(&["1"]),
    refused("delslots", -3, CHANGE, "3.0.0")
        .takes("slot:integer*"),
    refused("delslotsrange", -4, CHANGE, "7.0.0")
        .takes("start-slot_end-slot:block*(start-slot:integer end-slot:integer)"),
    sub("failover", -2, CHANGE, "3.0.0", "Makes this node the leader.")
        .takes("options:oneof?(force:token='FORCE' takeover:token='TAKEOVER')"),
    refused("flushslots", 2, CHANGE, "3.0.0"),
    sub("forget", 3, CHANGE, "3.0.0", "Removes a member from the cluster.")
        .takes("node-id:string"),
    scan("getkeysinslot", 4, "3.0.0", get_keys_in_slot, "Lists keys in a hash slot.")
        .takes("slot:integer count:integer")
        .varies().samples(&["1 1"]),
    migration("getslotmigrations", 2, CHANGE, list_migrations,
        "Lists the running and recent migrations from and to this shard.")
        .samples(&[""]),
    sub("help", 2, QUERY, "5.0.0", "Lists the subcommands."),
    sub("info", 2, QUERY, "3.0.0", "Shows the state of the cluster.")
        .varies(),
    sub("keyslot", 3, Flags::STALE, "3.0.0", "Returns the hash slot of a key.")
        .takes("key:string"),
    sub("links", 2, Flags::STALE, "7.0.0", "Lists the connections to other members.")
        .varies(),
    refused("meet", -4, CHANGE, "3.0.0")
        .takes("ip:string port:integer cluster_bus_port:integer?^4.0.0"),
    migration("migrateslots", -4, MIGRATE, migrate_slots, "Moves hash slots to other shards.")
        .takes("migration:block*(range:block*='SLOTSRANGE'(start-slot:integer end-slot:integer) \
            node-id:string='NODE')")
        .sends(Nothing).samples(&["SLOTSRANGE 1 1 NODE 1 !"]),
    sub("myid", 2, QUERY, "3.0.0", "Returns this node's id."),
    sub("myshardid", 2, QUERY, "7.2.0", "Returns the id of this node's shard."),
    sub("nodes", 2, QUERY, "3.0.0", "Lists all nodes, one per line.")
        .varies(),
    sub("replicas", 3, STALE_ADMIN, "5.0.0", "Lists the followers.")
        .takes("node-id:string")
        .varies(),
    refused("replicate", 3, CHANGE, "3.0.0")
        .takes("node-id:string"),
    refused("reset", -2, RESET, "3.0.0")
        .takes("hard_soft:oneof?(hard:token='HARD' soft:token='SOFT')"),
    refused("saveconfig", 2, CHANGE, "3.0.0"),
    refused("set-config-epoch", 3, CHANGE, "3.0.0")
        .takes("config-epoch:integer"),
    refused("setslot", -4, CHANGE, "3.0.0")
        .takes("slot:integer subcommand:oneof(node-id:string='IMPORTING' \
            node-id:string='MIGRATING' node-id:string='NODE' stable:token='STABLE')"),
    sub("shards", 2, QUERY, "7.0.0", "Lists the shards and their nodes.")
        .varies(),
    sub("slaves", 3, STALE_ADMIN, "3.0.0", "Lists the followers.")
        .takes("node-id:string")
        .varies().superseded("5.0.0", "`CLUSTER REPLICAS`"),
    scan("slot-stats", -4, "8.0.0", slot_stats, "Counts the keys in several hash slots.")
        .takes("filter:oneof(slots:block='SLOTSRANGE'(start-slot:integer end-slot:integer) \
            order:block='ORDERBY'(metric:string limit:integer?='LIMIT' \
            direction:oneof?(asc:token='ASC' desc:token='DESC')))")
        .varies().samples(&["SLOTSRANGE 1 1"]),
    sub("slots", 2, QUERY, "3.0.0", "Shows which nodes serve which hash slots.")
        .varies().superseded("7.0.0", "`CLUSTER SHARDS`"),
];

#[cfg(test)]
mod tests;
