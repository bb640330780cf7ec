//! The replies that may differ from those of a reference, with the reasons, which the command
//! reference shows.
//!
//! A difference needs a real reason: determinism, replication, an unspecified order, an internal
//! encoding, or a bug of the reference. Against Valkey it is also enough that Redis agrees with us.
//! Each row is as narrow as possible: it names the servers and the commands, and examines both
//! replies.

use super::reference::{BOTH, REDIS, Reference, VALKEY};
use super::wire::Value;
use super::{compare, json};

pub struct Difference {
    /// Lower-case names, separated by spaces. A subcommand follows its container, as in
    /// `config|get`. `*` is any command, and `json.*` any with that prefix.
    pub commands: &'static str,
    pub reason: &'static str,
    /// The servers for which the row holds.
    pub only: &'static [Reference],
    /// Gets the command, the reference's reply and ours.
    applies: fn(&[Vec<u8>], &Value, &Value) -> bool,
}

pub const DIFFERENCES: &[Difference] = &[
    Difference {
        commands: "*",
        reason: "A score of zero has no sign; in Redis that depends on the internal encoding",
        only: BOTH,
        applies: |_, redis, mayfly| unsigned(redis) == *mayfly,
    },
    Difference {
        commands: "*",
        reason: "Doubles have the fewest digits that identify them; Redis prints about one in a \
                 thousand with other digits for the same value",
        only: BOTH,
        applies: |_, redis, mayfly| same_doubles(redis, mayfly),
    },
    Difference {
        commands: "*",
        reason: "HELP texts are worded differently",
        only: BOTH,
        applies: |words, redis, mayfly| {
            let is_help = words.len() == 2 && words[1].eq_ignore_ascii_case(b"HELP");
            is_help && !redis.elements().is_empty() && !mayfly.elements().is_empty()
        },
    },
    Difference {
        commands: "*",
        reason: "Error messages are always valid UTF-8, and are not cut off at a zero byte",
        only: BOTH,
        applies: |_, redis, mayfly| {
            let shown = mayfly.text();
            let before = shown.split_once(['\u{fffd}', '\0']).map(|(before, _)| before);
            let is_cut = before.is_some_and(|before| redis.bytes().starts_with(before.as_bytes()));
            both_fail(&[], redis, mayfly) && is_cut
        },
    },
    Difference {
        commands: "*",
        reason: "Error messages do not repeat the case in which a command's name was typed, \
                 because the log holds only its id",
        only: BOTH,
        applies: |_, redis, mayfly| {
            both_fail(&[], redis, mayfly) && redis.bytes().eq_ignore_ascii_case(mayfly.bytes())
        },
    },
    Difference {
        commands: "acl|cat",
        reason: "Always has `json` and `bloom`, and lacks the categories of unsupported types",
        only: BOTH,
        applies: |words, redis, mayfly| {
            let is_shared = |name: &Value| redis.elements().contains(name);
            let is_of_module = |name: &Value| name.is_text("json") || name.is_text("bloom");
            let names = mayfly.elements();
            words.len() == 2
                && !names.is_empty()
                && names.iter().all(|name| is_shared(name) || is_of_module(name))
        },
    },
    Difference {
        commands: "acl|dryrun",
        reason: "The reason is always valid UTF-8",
        only: BOTH,
        applies: |_, redis, mayfly| {
            let shown = mayfly.text();
            shown.contains('\u{fffd}') && redis.text() == shown
        },
    },
    Difference {
        commands: "bf.scandump",
        reason: "In the header, a layer's bits per item can differ in the last bit, which in Redis \
                 depends on the C library",
        only: REDIS,
        applies: |_, redis, mayfly| match (redis.elements(), mayfly.elements()) {
            ([cursor, theirs], [same, ours]) if cursor.integer() == Some(1) && cursor == same => {
                // The header has 20 bytes and 53 for each layer, with that double at offset 32.
                let is_low = |at: usize| at >= 20 && (32..34).contains(&((at - 20) % 53));
                let mut pairs = theirs.bytes().iter().zip(ours.bytes()).enumerate();
                theirs.bytes().len() == ours.bytes().len()
                    && pairs.all(|(at, (one, other))| one == other || is_low(at))
            }
            _ => false,
        },
    },
    Difference {
        commands: "bitcount",
        reason: "Accepts a start without an end, as Valkey does",
        only: REDIS,
        applies: |words, redis, _| words.len() == 3 && redis.is_error_of("ERR syntax error"),
    },
    Difference {
        commands: "command",
        reason: "The set of commands differs",
        only: BOTH,
        applies: |words, redis, mayfly| words.len() == 1 && !redis.is_error() && !mayfly.is_error(),
    },
    Difference {
        commands: "command|count",
        reason: "The set of commands differs",
        only: BOTH,
        applies: |_, redis, mayfly| redis.integer().is_some() && mayfly.integer().is_some(),
    },
    Difference {
        commands: "command|getkeys",
        reason: "Rejects a key count with other characters, as the command itself would; Redis \
                 ignores them",
        only: BOTH,
        applies: |words, redis, mayfly| {
            let begins_as_number = |word: &Vec<u8>| {
                let digits = word.trim_ascii_start();
                let digits = digits.strip_prefix(b"+").unwrap_or(digits);
                digits.first().is_some_and(u8::is_ascii_digit)
            };
            // A correct number gives no error.
            words.iter().any(begins_as_number)
                && !redis.is_error()
                && mayfly.is_error_of("ERR Invalid arguments specified for command")
        },
    },
    Difference {
        commands: "command|getkeys",
        reason: "In `SORT ... STORE STORE`, the second STORE is the key, as it is for SORT itself",
        only: BOTH,
        applies: |words, redis, mayfly| {
            let stores = words.iter().filter(|word| word.eq_ignore_ascii_case(b"STORE")).count();
            stores > 1 && redis.elements().len() == mayfly.elements().len()
        },
    },
    Difference {
        commands: "config|get",
        reason: "The set of settings differs",
        only: BOTH,
        applies: |words, _, mayfly| words.iter().any(|word| word == b"*") && !mayfly.is_error(),
    },
    Difference {
        commands: "config|set",
        reason: "Values must be UTF-8, which is checked before the name",
        only: BOTH,
        applies: |_, redis, mayfly| {
            redis.is_error() && mayfly.text().ends_with("argument must be UTF-8 text")
        },
    },
    Difference {
        commands: "config|set",
        reason: "`maxmemory-policy` also accepts `volatile-adaptive` and `allkeys-adaptive`",
        only: REDIS,
        applies: |_, redis, mayfly| {
            redis.is_error()
                && mayfly.text() == redis.text() + ", volatile-adaptive, allkeys-adaptive"
        },
    },
    Difference {
        commands: "dbsize",
        reason: "Does not count expired keys, which Redis counts until it finds them",
        only: BOTH,
        applies: |_, redis, mayfly| {
            mayfly.integer().is_some_and(|count| redis.integer() > Some(count))
        },
    },
    Difference {
        commands: SCRIPTS,
        reason: "An error in a tail call has no line number if the function is written in Lua here \
                 but in C in Redis",
        only: BOTH,
        applies: |_, redis, mayfly| {
            both_fail(&[], redis, mayfly)
                && without_position(&redis.text()) == without_position(&mayfly.text())
        },
    },
    Difference {
        commands: SCRIPTS,
        reason: "Every NaN prints as `-nan`, because its sign can depend on the CPU",
        only: BOTH,
        applies: |_, redis, mayfly| {
            mayfly.text().contains("-nan") && mayfly.text().replace("-nan", "nan") == redis.text()
        },
    },
    Difference {
        commands: "function|restore",
        reason: "If several libraries already exist, it is unspecified which one the error names",
        only: BOTH,
        applies: |_, redis, mayfly| {
            let exists = |value: &Value| {
                let text = value.text();
                text.starts_with("ERR ") && text.ends_with(" already exists")
            };
            exists(redis) && exists(mayfly)
        },
    },
    Difference {
        commands: "hscan scan sscan zscan",
        reason: "A cursor must consist of digits; Redis also lets a leading space, `-0` or a \
                 number below -2^63 pass",
        only: BOTH,
        applies: |words, redis, mayfly| {
            let is_odd = |word: &Vec<u8>| {
                word.starts_with(b" ") || word == b"-0" || word == b"-9223372036854775809"
            };
            words.iter().skip(1).take(2).any(is_odd)
                && mayfly.is_error_of("ERR invalid cursor")
                && !redis.is_error_of("ERR invalid cursor")
        },
    },
    Difference {
        commands: "object|encoding",
        reason: "A string's encoding depends only on its value, not on its key or on how it was \
                 written",
        only: BOTH,
        applies: |_, redis, mayfly| {
            let is_string =
                |value: &Value| ["int", "embstr", "raw"].iter().any(|it| value.is_text(it));
            is_string(redis) && is_string(mayfly)
        },
    },
    Difference {
        commands: "object|encoding",
        reason: "A small hash is `listpackex` only while a field has a TTL",
        only: REDIS,
        applies: |_, redis, mayfly| mayfly.is_text("listpack") && redis.is_text("listpackex"),
    },
    Difference {
        commands: "object|encoding",
        reason: "SORT does not convert a small sorted set to `skiplist`, because reads are not \
                 replicated",
        only: BOTH,
        applies: |_, redis, mayfly| mayfly.is_text("listpack") && redis.is_text("skiplist"),
    },
    Difference {
        commands: "role",
        reason: "Reports the Raft log index and the cluster's members",
        only: BOTH,
        applies: |_, redis, mayfly| !redis.is_error() && !mayfly.is_error(),
    },
    Difference {
        commands: "sort sort_ro",
        reason: "Elements whose order Redis leaves unspecified may come in another order, so \
                 LIMIT may select others",
        only: BOTH,
        applies: no_order,
    },
    Difference {
        commands: "xinfo",
        reason: "An entry count that would overflow 64 bits is null",
        only: BOTH,
        applies: |_, redis, mayfly| {
            let fields = ["lag", "entries-read"];
            same_without(&fields, redis, mayfly)
                && redis.scalars().iter().any(|scalar| scalar.starts_with(b"-92233720368547758"))
        },
    },
    Difference {
        commands: "*",
        reason: "Error messages are worded as in Redis",
        only: VALKEY,
        applies: |_, valkey, mayfly| *valkey == reworded(mayfly, &VALKEY_WORDS),
    },
    Difference {
        commands: SCRIPTS,
        reason: "Errors are worded as in Redis, and name the script",
        only: VALKEY,
        applies: |_, valkey, mayfly| {
            let code = |error: &Value| error.text().split(' ').next().map(str::to_owned);
            both_fail(&[], valkey, mayfly) && code(valkey) == code(mayfly)
        },
    },
    Difference {
        commands: FIELD_EXPIRY,
        reason: "Arguments are checked in the order of Redis, and with its errors",
        only: VALKEY,
        applies: both_fail,
    },
    Difference {
        commands: "acl|dryrun bitcount client|kill client|list config|set georadiusbymember \
                   georadiusbymember_ro geosearch geosearchstore msetex multi watch",
        reason: "Arguments are checked in the order of Redis, and with its errors",
        only: VALKEY,
        applies: both_fail,
    },
    Difference {
        commands: "acl|dryrun",
        reason: "COPY and MOVE also need access to the selected database",
        only: VALKEY,
        applies: |_, _, mayfly| {
            let text = mayfly.text().to_ascii_lowercase();
            text.ends_with("access database copy") || text.ends_with("access database move")
        },
    },
    Difference {
        commands: "client|kill client|list",
        reason: "The filters ID and NOT-ID need at least one id",
        only: VALKEY,
        applies: |words, valkey, mayfly| {
            let is_filter = |word: &[u8]| {
                word.eq_ignore_ascii_case(b"ID") || word.eq_ignore_ascii_case(b"NOT-ID")
            };
            words.last().is_some_and(|word| is_filter(word))
                && !valkey.is_error()
                && mayfly.is_error_of("ERR syntax error")
        },
    },
    Difference {
        commands: "acl|getuser",
        reason: "Shows `databases` only if they are restricted",
        only: VALKEY,
        applies: |_, valkey, mayfly| {
            same_without(&["databases"], valkey, mayfly)
                && !valkey.scalars().iter().any(|it| it.starts_with(b"db="))
        },
    },
    Difference {
        commands: "*",
        reason: "Coordinates are printed like other doubles, not with 17 decimals",
        only: VALKEY,
        applies: |words, valkey, mayfly| {
            let is_geo =
                words[0].to_ascii_uppercase().starts_with(b"GEO") || is_among(SCRIPTS, words);
            is_geo
                && same_numbers(valkey, mayfly, |(_, left), (_, right)| {
                    (left - right).abs() < 1e-16
                })
        },
    },
    Difference {
        commands: "getex",
        reason: "The TTL is validated only if the key holds a string",
        only: VALKEY,
        applies: |_, valkey, mayfly| {
            let is_of_key = mayfly.is_null() || mayfly.text().starts_with("WRONGTYPE ");
            let is_of_time = valkey.is_error_of("ERR value is not an integer or out of range")
                || valkey.is_error_of("ERR invalid expire time in 'getex' command");
            is_of_key && is_of_time
        },
    },
    Difference {
        commands: "hsetex",
        reason: "Arguments are validated even if the condition fails",
        only: VALKEY,
        applies: |_, valkey, mayfly| valkey.integer() == Some(0) && mayfly.is_error(),
    },
    Difference {
        commands: "object|encoding",
        reason: "A small hash stays compact if a field has a TTL",
        only: VALKEY,
        applies: |_, valkey, mayfly| {
            valkey.is_text("hashtable") && mayfly.text().starts_with("listpack")
        },
    },
    Difference {
        commands: "object|refcount",
        reason: "Is 1 even for a value that the same transaction has set",
        only: VALKEY,
        applies: |_, valkey, mayfly| valkey.integer() > Some(1) && mayfly.integer() == Some(1),
    },
    Difference {
        commands: "restore",
        reason: "Accepts field TTLs in the format of Redis, which DUMP writes and Valkey rejects",
        only: VALKEY,
        applies: |words, valkey, mayfly| {
            const HASH_WITH_TTLS: u8 = 24;
            words.get(3).is_some_and(|payload| payload.first() == Some(&HASH_WITH_TTLS))
                && valkey.is_error_of("ERR DUMP payload version or checksum are wrong")
                && mayfly.is("OK")
        },
    },
    Difference {
        commands: "scan",
        reason: "An unknown TYPE matches nothing",
        only: VALKEY,
        applies: |_, valkey, _| valkey.text().starts_with("ERR unknown type name '"),
    },
    Difference {
        commands: "sort sort_ro",
        reason: "A score is not cut off at a zero byte",
        only: VALKEY,
        applies: |_, valkey, mayfly| {
            !valkey.is_error() && mayfly.text().starts_with("ERR One or more scores")
        },
    },
    Difference {
        commands: "xinfo",
        reason: "STREAM has the additional fields of Redis",
        only: VALKEY,
        applies: |_, valkey, mayfly| same_without(&STREAM_FIELDS, valkey, mayfly),
    },
    Difference {
        commands: "xinfo",
        reason: "`entries-read` is capped at the number of entries added, and `lag` follows Redis",
        only: VALKEY,
        applies: |_, valkey, mayfly| {
            same_without(&[&STREAM_FIELDS[..], &["entries-read", "lag"]].concat(), valkey, mayfly)
        },
    },
    Difference {
        commands: "json.*",
        reason: "Every error starts with a code, such as `ERR` or `WRONGTYPE`",
        only: REDIS,
        applies: |_, redis, mayfly| json::is_same_error(redis, mayfly),
    },
    Difference {
        commands: "json.*",
        reason: "An invalid path or text that is not UTF-8 is always an error, with Mayfly's own \
                 wording; RedisJSON ignores them in places, or reports another error first",
        only: REDIS,
        applies: |words, redis, mayfly| {
            let is_binary = words.iter().skip(2).any(|word| str::from_utf8(word).is_err());
            let is_invalid = is_binary || mayfly.text().starts_with("ERR invalid JSON path");
            is_invalid && mayfly.is_error() && !redis.is("OK")
        },
    },
    Difference {
        commands: "json.debug",
        reason: "MEMORY reports Mayfly's own sizes. Errors are those of other commands with \
                 subcommands, and there is no DEFRAG_INFO",
        only: REDIS,
        applies: |words, redis, mayfly| {
            let is_alike = redis.elements().len() == mayfly.elements().len();
            is_among("json.debug|help", words) || is_alike && compare::same_kind(redis, mayfly)
        },
    },
    Difference {
        commands: "json.arrpop json.get",
        reason: "Members keep their order with FORMAT EXPAND, and several paths that of the \
                 arguments; in RedisJSON both are random",
        only: REDIS,
        applies: |words, redis, mayfly| {
            json::is_same_but_for_maps(redis, mayfly)
                || words.len() > 3 && json::is_permutation(redis, mayfly)
        },
    },
    Difference {
        commands: "json.mset",
        reason: "All arguments and keys are checked before a path is evaluated",
        only: REDIS,
        applies: |words, redis, mayfly| {
            let is_of_path = redis.text().ends_with("wrong static path");
            (is_of_path || words.len() % 3 != 1) && both_fail(words, redis, mayfly)
        },
    },
];

pub(super) const FIELD_EXPIRY: &str = "hexpire hexpireat hexpiretime hgetdel hgetex hpersist \
    hpexpire hpexpireat hpexpiretime hpttl hsetex httl";
const SCRIPTS: &str = "eval eval_ro evalsha evalsha_ro fcall fcall_ro";

/// The fields of XINFO STREAM that only Redis has.
const STREAM_FIELDS: [&str; 7] = [
    "idmp-duration",
    "idmp-maxsize",
    "pids-tracked",
    "iids-tracked",
    "iids-added",
    "iids-duplicates",
    "nacked-count",
];

/// Our words, and Valkey's in their place.
const VALKEY_WORDS: [(&str, &str); 9] = [
    (
        "Error registering functions: ERR Function already exists in the library",
        "Function already exists in the library",
    ),
    ("Error registering functions: ERR Library names can only", "Function names can only"),
    ("redis.register_function", "server.register_function"),
    ("Unexpected engine in script shebang: #!js", "Could not find scripting engine 'js'"),
    ("argument for this redis lib call", "argument for this call"),
    ("Unknown Redis command called", "Unknown command called"),
    ("args calling Redis command from", "args calling command from"),
    ("Lua redis lib command arguments must be", "Command arguments must be"),
    ("key an ID, '+', or '$' must be", "key an ID or '$' must be"),
];

/// The value with these words replaced in its errors.
fn reworded(value: &Value, words: &[(&str, &str)]) -> Value {
    match value {
        Value::Many(kind, values) => {
            Value::Many(*kind, values.iter().map(|value| reworded(value, words)).collect())
        }
        // A script can turn an error into a string.
        Value::Line(b'-', bytes) | Value::Text(b'$', bytes) => {
            let Ok(text) = std::str::from_utf8(bytes) else { return value.clone() };
            let Some((ours, theirs)) = words.iter().find(|(ours, _)| text.contains(ours)) else {
                return value.clone();
            };
            let text = text.replace(ours, theirs).into_bytes();
            match value.is_error() {
                true => Value::Line(b'-', text),
                false => Value::Text(b'$', text),
            }
        }
        _ => value.clone(),
    }
}

fn no_order(words: &[Vec<u8>], redis: &Value, mayfly: &Value) -> bool {
    let says = |option: &[u8]| words.iter().any(|word| word.eq_ignore_ascii_case(option));
    let (left, right) = (redis.elements(), mayfly.elements());
    let same = left.len() == right.len()
        && (says(b"LIMIT") || compare::sorted(redis) == compare::sorted(mayfly));
    // Redis compares words only up to their first zero byte.
    let has_zero = || left.iter().any(|word| word.bytes().contains(&0));
    !says(b"STORE") && same && (says(b"BY") || has_zero())
}

/// The value without these fields of maps, whether they are maps or flat lists.
fn without(value: &Value, fields: &[&str]) -> Value {
    let Value::Many(kind, values) = value else { return value.clone() };
    let is_left_out = |at: usize| fields.iter().any(|field| values[at].text() == *field);
    let is_kept = |at: &usize| !is_left_out(*at) && (*at == 0 || !is_left_out(*at - 1));
    let kept = (0..values.len()).filter(is_kept).map(|at| without(&values[at], fields));
    Value::Many(*kind, kept.collect())
}

/// The error of a script, without the position before and after it.
fn without_position(text: &str) -> String {
    let text = text.replacen("user_script:1: ", "", 1);
    let end = text.rfind(", on @user_script:").unwrap_or(text.len());
    text[..end].to_owned()
}

fn both_fail(_: &[Vec<u8>], redis: &Value, mayfly: &Value) -> bool {
    redis.is_error() && mayfly.is_error()
}

/// Whether the replies are equal except for these fields, and for readings of the clock.
fn same_without(fields: &[&str], redis: &Value, mayfly: &Value) -> bool {
    let (redis, mayfly) = (without(redis, fields), without(mayfly, fields));
    redis == mayfly || compare::keeps(compare::Promise::Clock(1), &redis, &mayfly)
}

/// The value with unsigned zeros.
fn unsigned(value: &Value) -> Value {
    match value {
        Value::Many(kind, values) => Value::Many(*kind, values.iter().map(unsigned).collect()),
        Value::Line(b',', text) if text == b"-0" => Value::Line(b',', b"0".to_vec()),
        Value::Text(b'$', text) if text == b"-0" => Value::Text(b'$', b"0".to_vec()),
        _ => value.clone(),
    }
}

/// Whether the replies are equal except for the sign of zeros, and for doubles that the reference
/// prints with at least 16 digits, and we with no more.
pub fn same_doubles(redis: &Value, mayfly: &Value) -> bool {
    same_numbers(&unsigned(redis), &unsigned(mayfly), |(long, left), (short, right)| {
        left == right && long >= short.max(16)
    })
}

/// Whether the replies are equal except for numbers that `agree`, which gets the digit count and
/// the value of each.
fn same_numbers(
    redis: &Value,
    mayfly: &Value,
    agree: fn((usize, f64), (usize, f64)) -> bool,
) -> bool {
    let number = |value: &Value| {
        let digits = value.bytes().iter().filter(|byte| byte.is_ascii_digit()).count();
        Some((digits, value.text().parse::<f64>().ok()?))
    };
    match (redis, mayfly) {
        _ if redis == mayfly => true,
        (Value::Line(b',', _), Value::Line(b',', _))
        | (Value::Text(b'$', _), Value::Text(b'$', _)) => {
            // Stored integers must match exactly, even if a double cannot tell them apart.
            let are_integers = redis.integer().is_some() && mayfly.integer().is_some();
            let numbers = number(redis).zip(number(mayfly));
            !are_integers && numbers.is_some_and(|(redis, mayfly)| agree(redis, mayfly))
        }
        (Value::Many(left, redis), Value::Many(right, mayfly)) => {
            let same = |(redis, mayfly)| same_numbers(redis, mayfly, agree);
            left == right && redis.len() == mayfly.len() && redis.iter().zip(mayfly).all(same)
        }
        _ => false,
    }
}

/// Whether a list of names, as in [`Difference::commands`], includes the command.
pub fn is_among(commands: &str, words: &[Vec<u8>]) -> bool {
    commands.split(' ').any(|name| {
        let is = |(at, part): (usize, &str)| {
            words.get(at).is_some_and(|word| word.eq_ignore_ascii_case(part.as_bytes()))
        };
        let has_prefix = |prefix: &str| {
            let start = words.first().map_or(Some(&[][..]), |word| word.get(..prefix.len()));
            start.is_some_and(|start| start.eq_ignore_ascii_case(prefix.as_bytes()))
        };
        name.strip_suffix('*').map_or_else(|| name.split('|').enumerate().all(is), has_prefix)
    })
}

/// The first row that explains the difference.
pub fn explain(
    with: Reference,
    words: &[Vec<u8>],
    redis: &Value,
    mayfly: &Value,
) -> Option<&'static Difference> {
    DIFFERENCES.iter().find(|row| {
        row.only.contains(&with)
            && is_among(row.commands, words)
            && (row.applies)(words, redis, mayfly)
    })
}
