//! The table of the stream commands.

use super::cost;
use super::effects;
use super::{claim, delete, group, info, producer, read, release};
use super::{xadd, xdel, xlen, xrange, xrevrange, xsetid, xtrim};
use crate::engine::command::Cost::{Bounded, Linear, Metered, Plain, Product};
use crate::engine::command::Effect::{Builds, Parts, Verbatim};
use crate::engine::command::{
    Awaited, CommandSpec, Docs, Family, Flags, Forward, Handler, KeySpec, Keys, Timeout, access,
};

const READ_FAST: Flags = Flags::READONLY.union(Flags::FAST);
const WRITE_FAST: Flags = Flags::WRITE.union(Flags::FAST);
const GROW: Flags = Flags::WRITE.union(Flags::DENYOOM);
const GROW_FAST: Flags = WRITE_FAST.union(Flags::DENYOOM);
const READ_MOVABLE: Flags = Flags::READONLY.union(Flags::MOVABLE_KEYS);
const WRITE_MOVABLE: Flags = Flags::WRITE.union(Flags::MOVABLE_KEYS);
const QUERY: Flags = Flags::of(&[Flags::LOADING, Flags::STALE]);

const fn docs(since: &'static str, complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("stream", since, complexity, summary)
}

const APPEND: &str = "O(1) to append, O(N) with N the number of entries trimmed.";
const PER_ID: &str = "O(log N) for each id, with N the number of pending entries.";
const PER_ENTRY: &str = "O(1) for each entry.";
const PER_READ: &str = "O(N) with N the number of entries given.";
const PER_TRIMMED: &str = "O(N) with N the number of entries dropped.";

/// The key of a subcommand follows its name.
const SECOND: Keys = Keys { first: 2, last: 2, step: 1 };

pub(in crate::engine) static FAMILY: Family = Family::new(
    &[COMMANDS],
    &[
        "XADD k 0-{} f v | XGROUP CREATE k 1 0",
        "XADD k 0-{} f v | XGROUP CREATE k 1 0 | XREADGROUP GROUP 1 1 COUNT 2 STREAMS k >",
        "XADD k 0-{} f v | XGROUP CREATE k 1 0 | XNACK k 1 FAIL IDS 1 0-2 FORCE \
         | XADD k IDMP producer id * f v",
    ],
);

#[rustfmt::skip]
static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("xack", -4, WRITE_FAST, Keys::FIRST, group::xack,
        docs("5.0.0", PER_ID, "Acknowledges entries for a consumer group."))
        .takes("key:key#0 group:string id:string*")
        .uses(access::UPDATE).misses()
        .replayed().costs(Plain).sends(Verbatim).samples(&["k 1 0-1"]),
    CommandSpec::engine("xackdel", -6, WRITE_FAST, Keys::FIRST, delete::xackdel,
        docs("8.2.0", PER_ID, "Acknowledges entries for a consumer group, and deletes them."))
        .takes("key:key#0 group:string \
            condition:oneof?(keepref:token='KEEPREF' delref:token='DELREF' acked:token='ACKED') \
            ids:block='IDS'(numids:integer id:string*)")
        .uses(access::DELETE).notifies(&["xdel"]).replayed()
        .costs(Product(cost::delete)).sends(Parts(effects::delete)).samples(&["k 1 IDS 1 0-1"]),
    CommandSpec::engine("xadd", -5, GROW_FAST, Keys::FIRST, xadd,
        docs("5.0.0", APPEND, "Appends an entry to a stream."))
        .takes("key:key#0 nomkstream:token?^6.2.0='NOMKSTREAM' \
            condition:oneof?^8.2.0(keepref:token='KEEPREF' delref:token='DELREF' \
            acked:token='ACKED') idmp:oneof?^8.6.0(producer-id:string='IDMPAUTO' \
            idmp-manual:block='IDMP'(producer-id:string idempotent-id:string)) \
            trim:block?(strategy:oneof(maxlen:token='MAXLEN' minid:token^6.2.0='MINID') \
            operator:oneof?(equal:token='=' approximately:token='~') threshold:string \
            count:integer?^6.2.0='LIMIT') \
            id_or_auto:oneof(auto_id:token='*' id:string) \
            field_value:block*(field:string value:string)")
        .uses(access::UPDATE).varies().notifies(&["xadd", "xtrim"]).replayed()
        .costs(Product(cost::trim)).sends(Builds(effects::add_and_trim))
        .samples(&["k * f v", "k IDMP producer id * f v"]),
    CommandSpec::engine("xautoclaim", -6, WRITE_FAST, Keys::FIRST, claim::xautoclaim,
        docs("6.2.0", "O(N) with N the number of pending entries looked at.",
            "Assigns long-pending entries to a consumer."))
        .returns_data()
        .takes("key:key#0 group:string consumer:string min-idle-time:string start:string \
            count:integer?='COUNT' justid:token?='JUSTID'")
        .uses(access::DELETE).misses().varies().notifies(&["xgroup-createconsumer"])
        .replayed().costs(Metered).sends(Parts(effects::autoclaim)).samples(&["k 1 worker 0 0"]),
    CommandSpec::engine("xcfgset", -2, WRITE_FAST, Keys::FIRST, producer::xcfgset,
        docs("8.6.0", "O(1)", "Sets how many idempotency ids a stream keeps, and for how long."))
        .takes("key:key#0 duration:integer?='IDMP-DURATION' maxsize:integer?='IDMP-MAXSIZE'")
        .uses(access::UPDATE).replayed().costs(Plain)
        .sends(Parts(effects::unsent))
        .samples(&["k IDMP-MAXSIZE 5", "s{} IDMP-MAXSIZE 5 | XADD s{} 1 f v"]),
    CommandSpec::engine("xclaim", -6, WRITE_FAST, Keys::FIRST, claim::xclaim,
        docs("5.0.0", PER_ID, "Assigns pending entries to a consumer."))
        .returns_data()
        .takes("key:key#0 group:string consumer:string min-idle-time:string id:string* \
            ms:integer?='IDLE' unix-time-milliseconds:time?='TIME' count:integer?='RETRYCOUNT' \
            force:token?='FORCE' justid:token?='JUSTID' id:string?='LASTID'")
        .uses(access::UPDATE).misses().varies().notifies(&["xgroup-createconsumer"]).replayed()
        .costs(Plain).sends(Parts(effects::claim))
        .samples(&["k 1 worker 0 0-1 {} FORCE | XADD k {} f v"]),
    CommandSpec::engine("xdel", -3, WRITE_FAST, Keys::FIRST, xdel,
        docs("5.0.0", PER_ENTRY, "Deletes entries by their ids."))
        .takes("key:key#0 id:string*")
        .uses(access::DELETE).notifies(&["xdel"])
        .replayed().costs(Plain).sends(Verbatim).samples(&["k 0-1"]),
    CommandSpec::engine("xdelex", -5, WRITE_FAST, Keys::FIRST, delete::xdelex,
        docs("8.2.0", PER_ENTRY,
            "Deletes entries by id, optionally with their references in groups."))
        .takes("key:key#0 \
            condition:oneof?(keepref:token='KEEPREF' delref:token='DELREF' acked:token='ACKED') \
            ids:block='IDS'(numids:integer id:string*)")
        .uses(access::DELETE).notifies(&["xdel"]).replayed()
        .costs(Product(cost::delete)).sends(Parts(effects::delete))
        .samples(&["k DELREF IDS 1 0-1"]),
    CommandSpec::container("xgroup", -2, Flags::empty(), Handler::Engine(group::xgroup), XGROUP,
        docs("5.0.0", "Depends on the subcommand.", "Makes, changes and removes groups."))
        .replayed().costs(Plain).forwards(Forward::Local),
    CommandSpec::container("xinfo", -2, Flags::empty(), Handler::Engine(info::xinfo), XINFO,
        docs("5.0.0", "Depends on the subcommand.", "Inspects streams and consumer groups."))
        .costs(Linear(cost::info)).forwards(Forward::Local),
    CommandSpec::engine("xlen", 2, READ_FAST, Keys::FIRST, xlen,
        docs("5.0.0", "O(1)", "Counts the entries of a stream."))
        .takes("key:key#0")
        .uses(access::LOOK).costs(Plain).samples(&["k"]),
    CommandSpec::engine("xnack", -7, WRITE_FAST, Keys::FIRST, release::xnack,
        docs("8.8.0", PER_ID, "Releases pending entries for other consumers to claim."))
        .takes("key:key#0 group:string \
            mode:oneof(silent:token='SILENT' fail:token='FAIL' fatal:token='FATAL') \
            ids:block='IDS'(numids:integer id:string*) count:integer?='RETRYCOUNT' \
            force:token?='FORCE'")
        .uses(access::UPDATE).replayed().costs(Plain)
        .sends(Parts(effects::release))
        // A replica's XCLAIM marks the nameless owner of released entries as seen, so do it first.
        .samples(&[r#"k 1 FAIL IDS 2 0-1 {} FORCE | XCLAIM k 1 "" 0 0-0 | XADD k {} f v"#]),
    CommandSpec::engine("xpending", -3, Flags::READONLY, Keys::FIRST, group::xpending,
        docs("5.0.0", "O(N) with N the number of pending entries looked at.",
            "Lists a consumer group's pending entries."))
        .takes("key:key#0 group:string filters:block?(min-idle-time:integer?^6.2.0='IDLE' \
            start:string end:string count:integer consumer:string?)")
        .varies().costs(Metered).samples(&["k 1"]),
    CommandSpec::engine("xrange", -4, Flags::READONLY, Keys::FIRST, xrange,
        docs("5.0.0", PER_READ, "Reads the entries between two ids."))
        .takes("key:key#0 start:string end:string count:integer?='COUNT'")
        .costs(Plain).samples(&["k - +"]),
    CommandSpec::engine("xread", -4, READ_MOVABLE, Keys::NONE, read::xread,
        docs("5.0.0", PER_READ, "Reads the entries after the given ids from streams."))
        .takes("count:integer?='COUNT' \
            maxcount:integer?^8.10.0='MAXCOUNT' maxsize:integer?^8.10.0='MAXSIZE' \
            milliseconds:integer?='BLOCK' streams:block='STREAMS'(key:key#0* id:string*)")
        .keys_at(&[KeySpec::streams(1)]).awaits(Awaited::Stream, Timeout::Option(read::timeout))
        .needs(read::need).costs(Plain).samples(&["BLOCK 0 STREAMS k $"]),
    CommandSpec::engine("xreadgroup", -7, WRITE_MOVABLE, Keys::NONE, read::xreadgroup,
        docs("5.0.0", PER_READ, "Reads entries from streams as a consumer in a group."))
        .returns_data()
        .takes("group_consumer:block='GROUP'(group:string consumer:string) count:integer?='COUNT' \
            maxcount:integer?^8.10.0='MAXCOUNT' maxsize:integer?^8.10.0='MAXSIZE' \
            milliseconds:integer?='BLOCK' min-idle-time:integer?^8.4.0='CLAIM' \
            noack:token?='NOACK' streams:block='STREAMS'(key:key#0* id:string*)")
        .keys_at(&[KeySpec::streams(4)])
        .awaits(Awaited::Group, Timeout::Option(read::group_timeout)).needs(read::group_need)
        .notifies(&["xgroup-createconsumer"])
        .amplifies().replayed().costs(Bounded(cost::claim)).sends(Parts(effects::read))
        .samples(&["GROUP 1 worker COUNT 1 STREAMS k > | XADD k {} f v", "GROUP 1 1 STREAMS k 0",
            "GROUP 1 worker COUNT 3 BLOCK 0 CLAIM 9999 STREAMS k >",
            "GROUP 1 2 MAXCOUNT 3 MAXSIZE 50 CLAIM 0 STREAMS k >",
            "GROUP 1 2 COUNT 1 CLAIM 0 STREAMS k >", "GROUP 1 2 COUNT 3 CLAIM 0 STREAMS k >"]),
    CommandSpec::engine("xrevrange", -4, Flags::READONLY, Keys::FIRST, xrevrange,
        docs("5.0.0", PER_READ,
            "Reads the entries between two ids, newest first."))
        .takes("key:key#0 end:string start:string count:integer?='COUNT'")
        .costs(Plain).samples(&["k 1 1"]),
    CommandSpec::engine("xsetid", -3, GROW_FAST, Keys::FIRST, xsetid,
        docs("5.0.0", "O(1)", "Sets a stream's last id and its counters."))
        .takes("key:key#0 last-id:string entries_added:integer?^7.0.0='ENTRIESADDED' \
            max_deleted_entry_id:string?^7.0.0='MAXDELETEDID'")
        .uses(access::UPDATE).notifies(&["xsetid"])
        .replayed().costs(Plain).sends(Verbatim).samples(&["k 9-9"]),
    CommandSpec::engine("xtrim", -4, Flags::WRITE, Keys::FIRST, xtrim,
        docs("5.0.0", PER_TRIMMED, "Drops entries from the start of a stream."))
        .takes("key:key#0 trim:block(strategy:oneof(maxlen:token='MAXLEN' \
            minid:token^6.2.0='MINID') operator:oneof?(equal:token='=' approximately:token='~') \
            threshold:string count:integer?^6.2.0='LIMIT') \
            condition:oneof?^8.2.0(keepref:token='KEEPREF' delref:token='DELREF' \
            acked:token='ACKED')")
        .uses(access::DELETE).varies().notifies(&["xtrim"]).replayed().costs(Product(cost::trim))
        .sends(Parts(effects::add_and_trim)).samples(&["k MAXLEN 0", "k MINID 0-3 DELREF"]),
];

#[rustfmt::skip]
static XGROUP: &[CommandSpec] = &[
    CommandSpec::engine("create", -5, GROW, SECOND, group::create,
        docs("5.0.0", "O(1)", "Creates a consumer group."))
        .takes("key:key#0 groupname:string id:oneof(id:string new_id:token='$') \
            mkstream:token?='MKSTREAM' entries_read:integer?='ENTRIESREAD'")
        .uses(access::INSERT).notifies(&["xgroup-create"])
        .sends(Parts(effects::position)).samples(&["k group 0 MKSTREAM"]),
    CommandSpec::engine("createconsumer", 5, GROW, SECOND, group::createconsumer,
        docs("6.2.0", "O(1)", "Creates a consumer."))
        .takes("key:key#0 groupname:string consumername:string")
        .uses(access::INSERT).notifies(&["xgroup-createconsumer"])
        .sends(Parts(effects::xgroup)).samples(&["k 1 1"]),
    CommandSpec::engine("delconsumer", 5, Flags::WRITE, SECOND, group::delconsumer,
        docs("5.0.0", "O(N) with N the number of entries pending for it.",
            "Removes a consumer."))
        .takes("key:key#0 groupname:string consumername:string")
        .uses(access::DELETE).notifies(&["xgroup-delconsumer"])
        .sends(Parts(effects::xgroup)).samples(&["k 1 1"]),
    CommandSpec::engine("destroy", 4, Flags::WRITE, SECOND, group::destroy,
        docs("5.0.0", "O(N) with N the number of pending entries.", "Removes a consumer group."))
        .takes("key:key#0 groupname:string")
        .uses(access::DELETE).notifies(&["xgroup-destroy"])
        .sends(Parts(effects::xgroup)).samples(&["k 1"]),
    CommandSpec::engine("help", 2, QUERY, Keys::NONE, group::help,
        docs("5.0.0", "O(1)", "Lists the subcommands."))
        .samples(&[""]),
    CommandSpec::engine("setid", -5, Flags::WRITE, SECOND, group::setid,
        docs("5.0.0", "O(1)", "Sets a group's last delivered id."))
        .takes("key:key#0 groupname:string id:oneof(id:string new_id:token='$') \
            entries_read:integer?='ENTRIESREAD'")
        .uses(access::UPDATE).notifies(&["xgroup-setid"])
        .sends(Parts(effects::position)).samples(&["k 1 $"]),
];

#[rustfmt::skip]
static XINFO: &[CommandSpec] = &[
    CommandSpec::engine("consumers", 4, Flags::READONLY, SECOND, info::consumers,
        docs("5.0.0", "O(N) with N the number of consumers.", "Lists the consumers of a group."))
        .takes("key:key#0 groupname:string")
        .varies().samples(&["k 1"]),
    CommandSpec::engine("groups", 3, Flags::READONLY, SECOND, info::groups,
        docs("5.0.0", "O(N) with N the number of groups.",
            "Lists the consumer groups of a stream."))
        .takes("key:key#0").samples(&["k"]),
    CommandSpec::engine("help", 2, QUERY, Keys::NONE, info::help,
        docs("5.0.0", "O(1)", "Lists the subcommands."))
        .samples(&[""]),
    CommandSpec::engine("stream", -3, Flags::READONLY, SECOND, info::stream,
        docs("5.0.0", "O(1), or O(N) with N the number of items shown.", "Describes a stream."))
        .takes("key:key#0 full-block:block?(full:token='FULL' count:integer?='COUNT')")
        .samples(&["k"]),
];
