//! The table of the sorted set commands.

use super::combine::{zdiff, zdiffstore, zinter, zintercard, zinterstore, zunion, zunionstore};
use super::effects;
use super::moves::{bzmove, zmove, zmovemember};
use super::pick::{bzmpop, bzpopmax, bzpopmin, zmpop, zpopmax, zpopmin, zrandmember, zscan};
use super::range::{
    zcount, zlexcount, zrange, zrangebylex, zrangebyscore, zrangestore, zremrangebylex,
    zremrangebyrank, zremrangebyscore, zrevrange, zrevrangebylex, zrevrangebyscore,
};
use super::{zadd, zcard, zincrby, zmscore, zrank, zrem, zrevrank, zscore};
use crate::engine::command::Cost::{Bounded, Linear, Metered, Plain, Product};
use crate::engine::command::Effect::{Parts, Verbatim, Whole};
use crate::engine::command::{
    Awaited, CommandSpec, Docs, Family, Flags, KeySpec, Keys, Members, Timeout, access,
};
use crate::engine::handlers::cost;

const READ_FAST: Flags = Flags::READONLY.union(Flags::FAST);
const READ_MOVABLE: Flags = Flags::READONLY.union(Flags::MOVABLE_KEYS);
const WRITE_FAST: Flags = Flags::WRITE.union(Flags::FAST);
const WRITE_MOVABLE: Flags = Flags::WRITE.union(Flags::MOVABLE_KEYS);
const GROW: Flags = Flags::WRITE.union(Flags::DENYOOM);
const GROW_FAST: Flags = GROW.union(Flags::FAST);
const GROW_MOVABLE: Flags = GROW.union(Flags::MOVABLE_KEYS);
/// All arguments but the last, which is the timeout.
const KEYS_THEN_TIMEOUT: Keys = Keys { first: 1, last: -2, step: 1 };
const TWO_KEYS: Keys = Keys { first: 1, last: 2, step: 1 };
const MOVE_KEYS: &[KeySpec] = &[KeySpec::at(1, access::TAKE), KeySpec::at(2, access::UPDATE)];

const fn docs(since: &'static str, complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("sorted-set", since, complexity, summary)
}

const PER_ADDED: &str = "O(log(N)) for each member added, where N is the length of the sorted set.";
const PER_SEARCH: &str = "O(log(N)) where N is the length of the sorted set.";
const DIFFERENCE: &str =
    "O(L + (N-K)log(N)) with L members in all, N in the first and K in the result.";
const INTERSECTION: &str =
    "O(N*K)+O(M*log(M)) with N members in the smallest of K sets and M in the result.";
const PER_SMALLEST: &str = "O(N*K) with N members in the smallest of K sorted sets.";
const POP_ANY: &str = "O(K) + O(M*log(N)) with K keys, N members in the sorted set and M removed.";
const PER_MEMBER: &str = "O(N) where N is the number of members asked for.";
const POP: &str =
    "O(log(N)*M) with N the length of the sorted set and M the number of members removed.";
const PER_MOVED: &str = "O(M*log(N)) with N members in the larger sorted set and M moved.";
const PER_PICK: &str = "O(N) where N is the number of members given.";
const RANGE: &str =
    "O(log(N)+M) with N the length of the sorted set and M the number of members given.";
const RANGE_STORED: &str =
    "O(log(N)+M) with N the length of the sorted set and M the number of members stored.";
const PER_REMOVED: &str =
    "O(M*log(N)) with N the length of the sorted set and M the number of members to be removed.";
const RANGE_REMOVED: &str =
    "O(log(N)+M) with N the length of the sorted set and M the number of members removed.";
const PER_CALL: &str =
    "O(1) for each call, O(N) for a whole iteration, where N is the length of the sorted set.";
const UNION: &str = "O(N)+O(M*log(M)) with N members in all and M in the result.";

pub(in crate::engine) static FAMILY: Family = Family::new(&[COMMANDS], &["ZADD k {} {}"]);

#[rustfmt::skip]
static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("bzmove", -5, GROW, TWO_KEYS, bzmove,
        docs("8.12.0", PER_MOVED,
            "Moves members between sorted sets, blocking until there is one."))
        .takes("source:key#0 destination:key#1 where:oneof(min:token='MIN' max:token='MAX') \
            timeout:double count:integer?='COUNT'")
        .keys_at(MOVE_KEYS).awaits(Awaited::SortedSet, Timeout::At(4))
        .notifies(&["zpopmin", "zpopmax", "zadd", "del"])
        .amplifies().costs(Metered).sends(Parts(effects::moved)).samples(&["k new MIN 1"]),
    CommandSpec::engine("bzmpop", -5, WRITE_MOVABLE, Keys::NONE, bzmpop,
        docs("7.0.0", POP_ANY,
            "Pops from the first non-empty sorted set, blocking until there is one."))
        .takes("timeout:double numkeys:integer key:key#0* where:oneof(min:token='MIN' \
            max:token='MAX') count:integer?='COUNT'")
        .keys_at(&[KeySpec::counted(2, access::TAKE)]).awaits(Awaited::SortedSet, Timeout::At(1))
        .notifies(&["zpopmin", "zpopmax", "del"])
        .costs(Plain).sends(Parts(effects::pop_after_keys::<1>)).samples(&["1 1 k MIN"]),
    CommandSpec::engine("bzpopmax", -3, WRITE_FAST, KEYS_THEN_TIMEOUT, bzpopmax,
        docs("5.0.0", PER_SEARCH,
            "Pops the highest-scoring member, blocking until there is one."))
        .takes("key:key#0* timeout:double")
        .uses(access::TAKE).awaits(Awaited::SortedSet, Timeout::Last)
        .notifies(&["zpopmax", "del"])
        .costs(Plain).sends(Parts(effects::pop_max)).samples(&["k 1"]),
    CommandSpec::engine("bzpopmin", -3, WRITE_FAST, KEYS_THEN_TIMEOUT, bzpopmin,
        docs("5.0.0", PER_SEARCH,
            "Pops the lowest-scoring member, blocking until there is one."))
        .takes("key:key#0* timeout:double")
        .uses(access::TAKE).awaits(Awaited::SortedSet, Timeout::Last)
        .notifies(&["zpopmin", "del"])
        .costs(Plain).sends(Parts(effects::pop_min)).samples(&["k 1"]),
    CommandSpec::engine("zadd", -4, GROW_FAST, Keys::FIRST, zadd,
        docs("1.2.0", PER_ADDED, "Adds members with scores, or changes the scores of members."))
        .takes("key:key#0 condition:oneof?^3.0.2(nx:token='NX' xx:token='XX') \
            comparison:oneof?^6.2.0(gt:token='GT' lt:token='LT') change:token?^3.0.2='CH' \
            increment:token?^3.0.2='INCR' score_member:block*(score:double member:string)")
        .uses(access::UPDATE).notifies(&["zadd", "zincr"]).members(Members::AfterScores)
        .in_effects().costs(Plain).sends(Parts(effects::scores::<2>)).samples(&["k 5 1 6 new"]),
    CommandSpec::engine("zcard", 2, READ_FAST, Keys::FIRST, zcard,
        docs("1.2.0", "O(1)", "Counts the members of a sorted set."))
        .takes("key:key#0")
        .uses(access::LOOK).costs(Plain).samples(&["k"]),
    CommandSpec::engine("zcount", 4, READ_FAST, Keys::FIRST, zcount,
        docs("2.0.0", PER_SEARCH, "Counts the members whose scores lie in a range."))
        .takes("key:key#0 min:double max:double").costs(Plain).samples(&["k 1 1"]),
    CommandSpec::engine("zdiff", -3, READ_MOVABLE, Keys::NONE, zdiff,
        docs("6.2.0", DIFFERENCE,
            "Reads the members of the first sorted set that the others lack."))
        .takes("numkeys:integer key:key#0* withscores:token?='WITHSCORES'")
        .keys_at(&[KeySpec::counted(1, access::READ)])
        .costs(Product(|it, args| cost::difference(it, cost::counted(args)))).samples(&["1 k"]),
    CommandSpec::engine("zdiffstore", -4, GROW_MOVABLE, Keys::FIRST, zdiffstore,
        docs("6.2.0", DIFFERENCE,
            "Stores the members of the first sorted set that the others lack."))
        .takes("destination:key#0 numkeys:integer key:key#1*")
        .keys_at(&[KeySpec::at(1, access::OVERWRITE), KeySpec::counted(2, access::READ)]).misses()
        .notifies(&["zdiffstore", "del"])
        .amplifies().costs(Product(|it, args| cost::difference(it, cost::counted(&args[1..]))))
        .sends(Whole).samples(&["new 1 k"]),
    CommandSpec::engine("zincrby", 4, GROW_FAST, Keys::FIRST, zincrby,
        docs("1.2.0", PER_SEARCH, "Adds to the score of a member."))
        .takes("key:key#0 increment:integer member:string").notifies(&["zincr"])
        .members(Members::AfterScores)
        .costs(Linear(|_, _| 5)).sends(Parts(effects::scores::<2>)).samples(&["k 1 1"]),
    CommandSpec::engine("zinter", -3, READ_MOVABLE, Keys::NONE, zinter,
        docs("6.2.0", INTERSECTION, "Reads the members that all sorted sets have."))
        .takes("numkeys:integer key:key#0* weight:integer?*='WEIGHTS' \
            aggregate:oneof?='AGGREGATE'(sum:token='SUM' min:token='MIN' max:token='MAX' \
            count:token^8.8.0='COUNT') \
            withscores:token?='WITHSCORES'")
        .keys_at(&[KeySpec::counted(1, access::READ)])
        .costs(Bounded(|it, args| cost::intersection(it, cost::counted(args)))).samples(&["1 k"]),
    CommandSpec::engine("zintercard", -3, READ_MOVABLE, Keys::NONE, zintercard,
        docs("7.0.0", PER_SMALLEST, "Counts the members that all sorted sets have."))
        .takes("numkeys:integer key:key#0* limit:integer?='LIMIT'")
        .keys_at(&[KeySpec::counted(1, access::READ)])
        .costs(Bounded(|it, args| cost::intersection(it, cost::counted(args)))).samples(&["1 k"]),
    CommandSpec::engine("zinterstore", -4, GROW_MOVABLE, Keys::FIRST, zinterstore,
        docs("2.0.0", INTERSECTION, "Stores the members that all sorted sets have."))
        .takes("destination:key#0 numkeys:integer key:key#1* weight:integer?*='WEIGHTS' \
            aggregate:oneof?='AGGREGATE'(sum:token='SUM' min:token='MIN' max:token='MAX' \
            count:token^8.8.0='COUNT')")
        .keys_at(&[KeySpec::at(1, access::OVERWRITE), KeySpec::counted(2, access::READ)]).misses()
        .notifies(&["zinterstore", "del"])
        .amplifies().costs(Bounded(|it, args| cost::intersection(it, cost::counted(&args[1..]))))
        .sends(Whole).samples(&["new 1 k"]),
    CommandSpec::engine("zlexcount", 4, READ_FAST, Keys::FIRST, zlexcount,
        docs("2.8.9", PER_SEARCH, "Counts the members in a lexicographic range."))
        .takes("key:key#0 min:string max:string").costs(Plain).samples(&["k - +"]),
    CommandSpec::engine("zmove", -4, GROW, TWO_KEYS, zmove,
        docs("8.12.0", PER_MOVED, "Moves members between sorted sets, by rank or by score."))
        .returns_data()
        .takes("source:key#0 destination:key#1 selection:oneof(min:token='MIN' max:token='MAX' \
            score-range:block(byscore:token='BYSCORE' score-min:double score-max:double)) \
            count:integer?='COUNT'")
        .keys_at(MOVE_KEYS)
        .notifies(&["zpopmin", "zpopmax", "zremrangebyscore", "zadd", "del"])
        .amplifies().costs(Metered).sends(Parts(effects::moved))
        .samples(&["k new BYSCORE (1 5", "z k MAX COUNT 2 | ZADD z 7 1 8 m{}"]),
    CommandSpec::engine("zmovemember", -6, GROW, TWO_KEYS, zmovemember,
        docs("8.12.0", PER_MOVED, "Moves the given members between sorted sets."))
        .takes("source:key#0 destination:key#1 condition:oneof?(nx:token='NX' xx:token='XX') \
            members:block='MEMBERS'(num-members:integer member:string*)")
        .keys_at(MOVE_KEYS).notifies(&["zrem", "zadd", "del"])
        .amplifies().costs(Metered).sends(Parts(effects::moved))
        .samples(&["k z NX MEMBERS 2 1 2 | ZADD z 7 1"]),
    CommandSpec::engine("zmpop", -4, WRITE_MOVABLE, Keys::NONE, zmpop,
        docs("7.0.0", POP_ANY,
            "Pops members from the first non-empty sorted set."))
        .returns_data()
        .takes("numkeys:integer key:key#0* where:oneof(min:token='MIN' max:token='MAX') \
            count:integer?='COUNT'")
        .keys_at(&[KeySpec::counted(1, access::TAKE)]).notifies(&["zpopmin", "zpopmax", "del"])
        .costs(Plain).sends(Parts(effects::pop_after_keys::<0>)).samples(&["1 k MAX"]),
    CommandSpec::engine("zmscore", -3, READ_FAST, Keys::FIRST, zmscore,
        docs("6.2.0", PER_MEMBER, "Reads the scores of several members."))
        .takes("key:key#0 member:string*")
        .members(Members::Each).costs(Plain).samples(&["k 1"]),
    CommandSpec::engine("zpopmax", -2, WRITE_FAST, Keys::FIRST, zpopmax,
        docs("5.0.0", POP, "Pops the members with the highest scores."))
        .returns_data()
        .takes("key:key#0 count:integer?")
        .uses(access::TAKE).notifies(&["zpopmax", "del"])
        .in_effects().costs(Plain).sends(Parts(effects::pop_max)).samples(&["k"]),
    CommandSpec::engine("zpopmin", -2, WRITE_FAST, Keys::FIRST, zpopmin,
        docs("5.0.0", POP, "Pops the members with the lowest scores."))
        .returns_data()
        .takes("key:key#0 count:integer?")
        .uses(access::TAKE).notifies(&["zpopmin", "del"])
        .in_effects().costs(Plain).sends(Parts(effects::pop_min)).samples(&["k 5"]),
    CommandSpec::engine("zrandmember", -2, Flags::READONLY, Keys::FIRST, zrandmember,
        docs("6.2.0", PER_PICK, "Picks members at random."))
        .takes("key:key#0 options:block?(count:integer withscores:token?='WITHSCORES')")
        .varies().costs(Plain).samples(&["k"]),
    CommandSpec::engine("zrange", -4, Flags::READONLY, Keys::FIRST, zrange,
        docs("1.2.0", RANGE, "Reads the members in a rank, score or lexicographic range."))
        .takes("key:key#0 start:string stop:string sortby:oneof?^6.2.0(byscore:token='BYSCORE' \
            bylex:token='BYLEX') rev:token?^6.2.0='REV' \
            offset_count:block?^6.2.0='LIMIT'(offset:integer count:integer) \
            withscores:token?='WITHSCORES'")
        .costs(Plain).samples(&["k 0 -1 WITHSCORES"]),
    CommandSpec::engine("zrangebylex", -4, Flags::READONLY, Keys::FIRST, zrangebylex,
        docs("2.8.9", RANGE, "Reads the members in a lexicographic range."))
        .takes("key:key#0 min:string max:string offset_count:block?='LIMIT'(offset:integer \
            count:integer)")
        .superseded("6.2.0", "`ZRANGE` with the `BYLEX` argument").costs(Plain).samples(&["k - +"]),
    CommandSpec::engine("zrangebyscore", -4, Flags::READONLY, Keys::FIRST, zrangebyscore,
        docs("1.0.5", RANGE, "Reads the members whose scores lie in a range."))
        .takes("key:key#0 min:double max:double withscores:token?^2.0.0='WITHSCORES' \
            offset_count:block?='LIMIT'(offset:integer count:integer)")
        .superseded("6.2.0", "`ZRANGE` with the `BYSCORE` argument")
        .costs(Plain).samples(&["k 1 1"]),
    CommandSpec::engine("zrangestore", -5, GROW, TWO_KEYS, zrangestore,
        docs("6.2.0", RANGE_STORED, "Stores a range of a sorted set under another key."))
        .takes("dst:key#0 src:key#1 min:string max:string sortby:oneof?(byscore:token='BYSCORE' \
            bylex:token='BYLEX') rev:token?='REV' offset_count:block?='LIMIT'(offset:integer \
            count:integer)")
        .keys_at(&[KeySpec::at(1, access::OVERWRITE), KeySpec::at(2, access::READ)]).misses()
        .notifies(&["zrangestore", "del"])
        .amplifies().costs(Metered).sends(Whole).samples(&["k k 1 1"]),
    CommandSpec::engine("zrank", -3, READ_FAST, Keys::FIRST, zrank,
        docs("2.0.0", "O(log(N))", "Returns a member's rank, counted from the lowest score."))
        .takes("key:key#0 member:string withscore:token?^7.2.0='WITHSCORE'")
        .members(Members::Each).costs(Plain).samples(&["k 1"]),
    CommandSpec::engine("zrem", -3, WRITE_FAST, Keys::FIRST, zrem,
        docs("1.2.0", PER_REMOVED, "Removes members."))
        .takes("key:key#0 member:string*")
        .uses(access::DELETE).notifies(&["zrem", "del"]).members(Members::Each)
        .costs(Plain).sends(Verbatim).samples(&["k 1"]),
    CommandSpec::engine("zremrangebylex", 4, Flags::WRITE, Keys::FIRST, zremrangebylex,
        docs("2.8.9", RANGE_REMOVED, "Removes the members in a lexicographic range."))
        .takes("key:key#0 min:string max:string")
        .uses(access::DELETE).notifies(&["zremrangebylex", "del"])
        .costs(Plain).sends(Parts(effects::ranks)).samples(&["k - +"]),
    CommandSpec::engine("zremrangebyrank", 4, Flags::WRITE, Keys::FIRST, zremrangebyrank,
        docs("2.0.0", RANGE_REMOVED, "Removes the members in a range of ranks."))
        .takes("key:key#0 start:integer stop:integer")
        .uses(access::DELETE).notifies(&["zremrangebyrank", "del"])
        .in_effects().costs(Plain).sends(Parts(effects::ranks)).samples(&["k 1 1"]),
    CommandSpec::engine("zremrangebyscore", 4, Flags::WRITE, Keys::FIRST, zremrangebyscore,
        docs("1.2.0", RANGE_REMOVED, "Removes the members whose scores lie in a range."))
        .takes("key:key#0 min:double max:double")
        .uses(access::DELETE).notifies(&["zremrangebyscore", "del"])
        .costs(Plain).sends(Parts(effects::ranks)).samples(&["k 1 1"]),
    CommandSpec::engine("zrevrange", -4, Flags::READONLY, Keys::FIRST, zrevrange,
        docs("1.2.0", RANGE,
            "Reads the members in a range of ranks, highest score first."))
        .takes("key:key#0 start:integer stop:integer withscores:token?='WITHSCORES'")
        .superseded("6.2.0", "`ZRANGE` with the `REV` argument").costs(Plain).samples(&["k 1 1"]),
    CommandSpec::engine("zrevrangebylex", -4, Flags::READONLY, Keys::FIRST, zrevrangebylex,
        docs("2.8.9", RANGE,
            "Reads the members in a lexicographic range, in descending order."))
        .takes("key:key#0 max:string min:string offset_count:block?='LIMIT'(offset:integer \
            count:integer)")
        .superseded("6.2.0", "`ZRANGE` with the `REV` and `BYLEX` arguments")
        .costs(Plain).samples(&["k + -"]),
    CommandSpec::engine("zrevrangebyscore", -4, Flags::READONLY, Keys::FIRST, zrevrangebyscore,
        docs("2.2.0", RANGE,
            "Reads the members whose scores lie in a range, highest score first."))
        .takes("key:key#0 max:double min:double withscores:token?='WITHSCORES' \
            offset_count:block?='LIMIT'(offset:integer count:integer)")
        .superseded("6.2.0", "`ZRANGE` with the `REV` and `BYSCORE` arguments")
        .costs(Plain).samples(&["k 1 1"]),
    CommandSpec::engine("zrevrank", -3, READ_FAST, Keys::FIRST, zrevrank,
        docs("2.0.0", "O(log(N))",
            "Returns a member's rank, counted from the highest score."))
        .takes("key:key#0 member:string withscore:token?^7.2.0='WITHSCORE'")
        .members(Members::Each).costs(Plain).samples(&["k 1"]),
    CommandSpec::engine("zscan", -3, Flags::READONLY, Keys::FIRST, zscan,
        docs("2.8.0", PER_CALL, "Scans a sorted set with a cursor."))
        .takes("key:key#0 cursor:integer pattern:pattern?='MATCH' count:integer?='COUNT' \
            noscores:token?='NOSCORES'")
        .varies().costs(Metered).samples(&["k 1"]),
    CommandSpec::engine("zscore", 3, READ_FAST, Keys::FIRST, zscore,
        docs("1.2.0", "O(1)", "Reads the score of a member."))
        .takes("key:key#0 member:string")
        .members(Members::Each).costs(Plain).samples(&["k 1"]),
    CommandSpec::engine("zunion", -3, READ_MOVABLE, Keys::NONE, zunion,
        docs("6.2.0", UNION, "Reads the members that are in any of the sorted sets."))
        .takes("numkeys:integer key:key#0* weight:integer?*='WEIGHTS' \
            aggregate:oneof?='AGGREGATE'(sum:token='SUM' min:token='MIN' max:token='MAX' \
            count:token^8.8.0='COUNT') \
            withscores:token?='WITHSCORES'")
        .keys_at(&[KeySpec::counted(1, access::READ)])
        .costs(Product(|it, args| cost::union(it, cost::counted(args)))).samples(&["1 k"]),
    CommandSpec::engine("zunionstore", -4, GROW_MOVABLE, Keys::FIRST, zunionstore,
        docs("2.0.0", UNION, "Stores the members that are in any of the sorted sets."))
        .takes("destination:key#0 numkeys:integer key:key#1* weight:integer?*='WEIGHTS' \
            aggregate:oneof?='AGGREGATE'(sum:token='SUM' min:token='MIN' max:token='MAX' \
            count:token^8.8.0='COUNT')")
        .keys_at(&[KeySpec::at(1, access::OVERWRITE), KeySpec::counted(2, access::READ)]).misses()
        .notifies(&["zunionstore", "del"])
        .amplifies().costs(Product(|it, args| cost::union(it, cost::counted(&args[1..]))))
        .sends(Whole).samples(&["k 2 k s | SADD s a"]),
];
