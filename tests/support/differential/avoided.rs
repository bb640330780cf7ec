//! Commands that the test does not send, or whose effect it makes equal on both sides, because the
//! two would have different data afterwards. The command reference shows the reasons.

use super::differences::{FIELD_EXPIRY, is_among};
use super::generate::{Step, is_resp3};
use super::json;
use super::reference::{BOTH, REDIS, Reference, VALKEY};

type Matches = fn(&[Vec<u8>]) -> bool;

const SCORE_RANGES: &str =
    "zcount zrange zrangebyscore zrangestore zremrangebyscore zrevrangebyscore";

pub struct Avoided {
    /// Names as in [`super::differences::Difference`], separated by spaces.
    pub commands: &'static str,
    pub reason: &'static str,
    pub only: &'static [Reference],
    /// Which commands are dropped from a sequence. `None` if the test handles the case otherwise.
    drops: Option<Matches>,
}

pub const AVOIDED: &[Avoided] = &[
    Avoided {
        commands: "bf.add bf.insert bf.loadchunk bf.madd bf.reserve",
        reason: "Raise keyspace events. Only a call that changes the filter affects WATCH and \
                 client-side caches",
        only: REDIS,
        drops: None,
    },
    Avoided {
        commands: "bf.debug",
        reason: "In a transaction, the number of arguments is checked when it is queued",
        only: REDIS,
        drops: Some(|words| words.len() != 2),
    },
    Avoided {
        commands: "bf.loadchunk restore",
        reason: "Refuse a Bloom filter that has the 32-bit hash of RedisBloom 1.0, or numbers that \
                 Redis never writes",
        only: REDIS,
        drops: None,
    },
    Avoided {
        commands: "bf.reserve",
        reason: "Does not take a key named `nonscaling` or `expansion` for that option",
        only: REDIS,
        drops: Some(|words| {
            let is_option = |key: &Vec<u8>| starts_with(key, "NONSC") || starts_with(key, "EXPAN");
            words.get(1).is_some_and(is_option)
        }),
    },
    Avoided { commands: "copy", reason: "Copies Bloom filters too", only: REDIS, drops: None },
    Avoided {
        commands: "config|set",
        reason: "In a transaction, one call cannot mix per-node and cluster-wide settings, because \
                 only the latter are replicated",
        only: BOTH,
        drops: None,
    },
    Avoided {
        commands: "eval_ro",
        reason: "Does not cache the script for EVALSHA, because reads are not replicated",
        only: BOTH,
        drops: None,
    },
    Avoided {
        commands: "eval eval_ro evalsha evalsha_ro fcall fcall_ro",
        reason: "`os.clock` counts the script's work, and `cjson` settings last for one call, \
                 because all nodes must get the same result. `math.random` takes 64-bit bounds",
        only: BOTH,
        drops: None,
    },
    Avoided {
        commands: "fcall fcall_ro",
        reason: "A library's local variables are reset for each call, because a snapshot could not \
                 include them, nor a rollback restore them",
        only: BOTH,
        drops: None,
    },
    Avoided {
        commands: "geosearch geosearchstore",
        reason: "Accepts BYPOLYGON, as Valkey does",
        only: REDIS,
        drops: None,
    },
    Avoided {
        commands: "hello",
        reason: "In a transaction, the protocol changes after EXEC, so that one reply does not mix \
                 protocols",
        only: BOTH,
        drops: None,
    },
    Avoided {
        commands: "hexpire hexpireat hpexpire hpexpireat",
        reason: "Subkey events list the fields that expire at the same time in an unspecified \
                 order",
        only: REDIS,
        drops: None,
    },
    Avoided {
        commands: "hsetex",
        reason: "Accepts NX and XX, as Valkey does",
        only: REDIS,
        drops: Some(|words| has(words, "NX") || has(words, "XX")),
    },
    Avoided {
        commands: "lindex lset",
        reason: "The extreme 64-bit indexes are out of range; in Redis they overflow and select an \
                 element",
        only: BOTH,
        drops: Some(|words| has(words, LEAST) || has(words, GREATEST)),
    },
    Avoided {
        commands: "object|encoding",
        reason: "Near the size limit of the compact encoding, a list or set can be compact where \
                 it is not in Redis. So can a hash after a slot migration, if one command replaced \
                 a long value that it had just set",
        only: BOTH,
        drops: None,
    },
    Avoided {
        commands: "pfcount",
        reason: "Does not cache the count in the key, because reads are not replicated",
        only: BOTH,
        drops: None,
    },
    Avoided {
        commands: "restore",
        reason: "Rejects a TTL that overflows 64 bits; Redis expires the key at once",
        only: BOTH,
        drops: None,
    },
    Avoided {
        commands: "set",
        reason: "NX and XX cannot be combined with a comparison; Redis checks that in one order \
                 only",
        only: REDIS,
        drops: Some(|words| {
            let mut rest = words.iter().skip_while(|word| !starts_with(word, "IF")).skip(1);
            rest.any(|word| word.eq_ignore_ascii_case(b"NX") || word.eq_ignore_ascii_case(b"XX"))
        }),
    },
    Avoided {
        commands: "set",
        reason: "With GET and an invalid digest there is one reply; Redis sends two",
        only: REDIS,
        drops: Some(|words| {
            let is_invalid = |pair: &[Vec<u8>]| starts_with(&pair[0], "IFD") && pair[1].len() != 16;
            has(words, "GET") && words.windows(2).any(is_invalid)
        }),
    },
    Avoided {
        commands: "xadd xtrim",
        reason: "`~` trims exactly, like `=`; in Redis the result depends on the internal encoding",
        only: BOTH,
        drops: None,
    },
    Avoided {
        commands: "zscan",
        reason: "Accepts NOSCORES, as Valkey does",
        only: REDIS,
        drops: None,
    },
    Avoided {
        commands: "zlexcount zrange zrangebylex zrangestore zremrangebylex zrevrangebylex",
        reason: "Lexicographic ranges are unspecified if scores differ, as in Redis",
        only: BOTH,
        drops: None,
    },
    Avoided {
        commands: "config|set",
        reason: "`availability-zone` must be UTF-8",
        only: VALKEY,
        drops: Some(|words| {
            has(words, "availability-zone") && words.iter().any(|it| str::from_utf8(it).is_err())
        }),
    },
    Avoided {
        commands: "geosearchstore",
        reason: "A stored distance from a polygon's center can differ in its last digits",
        only: VALKEY,
        drops: Some(|words| has(words, "BYPOLYGON") && has(words, "STOREDIST")),
    },
    Avoided {
        commands: "georadius georadiusbymember geosearchstore",
        reason: "A stored distance can differ in its last digit, because it must not depend on the \
                 C library",
        only: BOTH,
        drops: None,
    },
    Avoided {
        commands: "hsetex",
        reason: "NX and XX can follow the fields",
        only: VALKEY,
        drops: Some(|words| {
            let fields = words.iter().position(|it| it.eq_ignore_ascii_case(b"FIELDS"));
            fields.is_some_and(|at| has(&words[at..], "NX") || has(&words[at..], "XX"))
        }),
    },
    Avoided {
        commands: "function|load",
        reason: "A library can write to the log while it is loaded; Valkey crashes",
        only: VALKEY,
        drops: Some(|words| words.iter().any(|word| logs_as_it_loads(word))),
    },
    Avoided {
        commands: FIELD_EXPIRY,
        reason: "The keyword FIELDS is required; Valkey takes any word in its place",
        only: VALKEY,
        drops: Some(|words| {
            let count = words.iter().skip(2).skip_while(|it| !starts_with(it, "FIELDS")).nth(1);
            !count.is_some_and(|count| count.first().is_some_and(u8::is_ascii_digit))
        }),
    },
    Avoided {
        commands: "hexpire hexpireat hgetex hpexpire hpexpireat hsetex",
        reason: "A deadline must be below 2^46 milliseconds, as in Redis",
        only: VALKEY,
        drops: None,
    },
    Avoided {
        commands: "hgetex hsetex",
        reason: "An option cannot be repeated",
        only: VALKEY,
        drops: None,
    },
    Avoided {
        commands: "zrange zrangebylex zrangebyscore zrangestore zrevrangebylex zrevrangebyscore",
        reason: "A negative offset selects nothing, even in a large sorted set",
        only: VALKEY,
        drops: None,
    },
    Avoided {
        commands: SCORE_RANGES,
        reason: "A score bound can have a leading space",
        only: VALKEY,
        drops: Some(|words| has(words, " 1")),
    },
    Avoided {
        commands: SCORE_RANGES,
        reason: "A score bound is not cut off at a zero byte",
        only: BOTH,
        drops: Some(|words| {
            words.iter().skip(2).any(|word| {
                let text = String::from_utf8_lossy(word.strip_prefix(b"(").unwrap_or(word));
                text.split_once('\0')
                    .is_some_and(|(it, _)| it.is_empty() || it.parse::<f64>().is_ok())
            })
        }),
    },
    Avoided {
        commands: "*",
        reason: "Scores and coordinates can be hexadecimal",
        only: VALKEY,
        drops: Some(|words| has(words, "0x1")),
    },
    Avoided {
        commands: "json.*",
        reason: "A command that fails changes nothing; RedisJSON keeps the changes that it has \
                 made to earlier matches",
        only: REDIS,
        drops: Some(json::may_fail_halfway),
    },
    Avoided {
        commands: "json.*",
        reason: "Numbers in arrays behave like all others, and are read and printed exactly; \
                 RedisJSON may round them to 16 or 32 bits, cannot clear or merge them, and can \
                 misread the last of 17 digits",
        only: REDIS,
        drops: Some(json::needs_typed_arrays),
    },
    Avoided {
        commands: "json.*",
        reason: "Documents and paths have [limits][recipes#json-documents]. In `=~`, escapes \
                 work, and an invalid pattern is an error",
        only: REDIS,
        drops: None,
    },
    Avoided {
        commands: "json.*",
        reason: "Paths follow RFC 9535: an index before the start selects nothing, a quoted string \
                 keeps its leading spaces, 64-bit integers compare exactly, two missing values are \
                 equal, `<=` and `>=` hold for all equal values, booleans have no order, and `$` \
                 is the root in nested filters too. The filter `false` selects nothing",
        only: REDIS,
        drops: Some(json::may_be_a_standard_path),
    },
    Avoided {
        commands: "json.del json.forget",
        reason: "An element that is selected twice is deleted once; RedisJSON also deletes the \
                 next",
        only: REDIS,
        drops: Some(json::may_select_twice),
    },
    Avoided {
        commands: "json.arrpop json.get",
        reason: "FORMAT also works in RESP2, because only the client's node knows its protocol",
        only: REDIS,
        drops: None,
    },
    Avoided {
        commands: "json.arrpop",
        reason: "An index that is not an integer is an error; RedisJSON pops the last element",
        only: REDIS,
        drops: Some(|words| {
            let has_format = words.len() > 3 && starts_with(&words[2], "FORMAT");
            let index =
                words.get(if has_format { 5 } else { 3 }).map(|it| String::from_utf8_lossy(it));
            index.is_some_and(|text| !text.parse().is_ok_and(|it: i64| it.to_string() == text))
        }),
    },
    Avoided {
        commands: "json.arrpop json.clear json.del json.forget",
        reason: "A path that is not UTF-8 is an error; RedisJSON may use the root instead",
        only: REDIS,
        drops: Some(|words| words.iter().skip(2).any(|word| str::from_utf8(word).is_err())),
    },
    Avoided {
        commands: "json.merge",
        reason: "A match inside another is patched first, so the outer one ends up as the patch \
                 says",
        only: REDIS,
        drops: Some(|words| json::scans(words) > 0),
    },
    Avoided {
        commands: "json.mset",
        reason: "Stores the values in order, and fails without a change if one has no place; \
                 RedisJSON evaluates all paths first, and skips such a value",
        only: REDIS,
        drops: Some(json::may_skip_a_triple),
    },
    Avoided {
        commands: "json.clear",
        reason: "Skips a match inside a value that it has cleared; RedisJSON fails",
        only: REDIS,
        drops: None,
    },
    Avoided {
        commands: "json.merge json.mset json.set",
        reason: "Nesting that would become too deep is an error; RedisJSON skips the change. There \
                 is no FORMAT BSON",
        only: REDIS,
        drops: None,
    },
    Avoided {
        commands: "json.numpowby",
        reason: "A float result can differ in its last digit, because it must not depend on the C \
                 library",
        only: REDIS,
        drops: Some(json::has_rare_exponent),
    },
    Avoided {
        commands: "json.set",
        reason: "A number that FPHA has rounded is printed with all digits of its stored value; \
                 RedisJSON prints fewer for a whole array, and its errors may name another \
                 column",
        only: REDIS,
        drops: None,
    },
];

const LEAST: &str = "-9223372036854775808";
const GREATEST: &str = "9223372036854775807";

fn has(words: &[Vec<u8>], wanted: &str) -> bool {
    words.iter().any(|word| word.eq_ignore_ascii_case(wanted.as_bytes()))
}

fn starts_with(word: &[u8], prefix: &str) -> bool {
    word.to_ascii_uppercase().starts_with(prefix.as_bytes())
}

pub fn logs_as_it_loads(library: &[u8]) -> bool {
    library.windows(10).any(|part| part == b"redis.log(")
}

/// Whether only RESP3 can be compared for this command.
pub fn needs_resp3(step: &Step) -> bool {
    is_among("json.arrpop json.get", &step.words) && has(&step.words, "FORMAT")
}

pub fn is_avoided(reference: Reference, step: &Step) -> bool {
    let is_dropped = AVOIDED.iter().any(|row| {
        row.only.contains(&reference)
            && row
                .drops
                .is_some_and(|drops| is_among(row.commands, &step.words) && drops(&step.words))
    });
    is_dropped || needs_resp3(step) && !is_resp3(step.connection)
}
