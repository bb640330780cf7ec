//! Commands with more than one correct reply, because they are random, use the clock, scan
//! incrementally or return a dump. Each runs alone, and leaves both sides with the same data.

use std::io;
use std::time::Duration;

use super::compare::{Verdict, compare, same_kind};
use super::differences::same_doubles;
use super::keyspace;
use super::pair::{Difference, Failure, Twin};
use super::reference::Reference;
use super::wait;
use super::wire::Value;

/// The key to which payloads are restored.
const SCRATCH: &[u8] = b"restored";

/// Maximum calls per scan, more than any scan here needs.
const PARTS_MAX: usize = 10_000;

/// Long enough for the clocks of both sides to advance.
const TICK: Duration = Duration::from_millis(2);

/// A stream id that is later than any clock.
const FUTURE_ID: &[u8] = b"9000000000000-0";

type Words = [Vec<u8>];
type Result<T = ()> = std::result::Result<T, Failure>;

fn upper(words: &Words) -> Vec<u8> {
    words.first().map(|name| name.to_ascii_uppercase()).unwrap_or_default()
}

pub fn is_special(reference: Reference, words: &Words) -> bool {
    match upper(words).as_slice() {
        b"SPOP" | b"SRANDMEMBER" | b"HRANDFIELD" | b"ZRANDMEMBER" | b"DUMP" => words.len() > 1,
        b"PFCOUNT" => words.len() == 2,
        // Both references omit the error for a wrong password if other replies are still unsent.
        b"AUTH" | b"HELLO" => true,
        b"RANDOMKEY" => true,
        b"MSETEX" => words.iter().any(|word| word.to_ascii_uppercase().ends_with(b"XAT")),
        b"SORT" => store_of(words).is_some(),
        b"FUNCTION" => words.len() == 2 && words[1].eq_ignore_ascii_case(b"DUMP"),
        // Within a transaction these make Valkey's EXEC fail.
        b"MULTI" | b"WATCH" => reference == Reference::Valkey,
        b"CONFIG" => words.len() > 1 && words[1].eq_ignore_ascii_case(b"SET"),
        b"XREADGROUP" | b"XCLAIM" | b"XAUTOCLAIM" => words.len() > 3,
        b"ZRANGEBYLEX" | b"ZREVRANGEBYLEX" | b"ZLEXCOUNT" | b"ZREMRANGEBYLEX" => words.len() > 1,
        b"ZRANGE" | b"ZRANGESTORE" => words.iter().any(|word| word.eq_ignore_ascii_case(b"BYLEX")),
        b"SCAN" => words.len() > 1 && words[1] == b"0",
        b"SSCAN" | b"HSCAN" | b"ZSCAN" => words.len() > 2 && words[2] == b"0",
        b"XADD" => words.get(id_of_new(words)).is_some_and(|id| id == b"*"),
        _ => false,
    }
}

/// Runs such a command. Returns the number of known differences.
pub fn run(twin: &mut Twin, words: &Words) -> Result<u64> {
    match upper(words).as_slice() {
        b"SPOP" => pop(twin, words),
        b"SRANDMEMBER" => pick(twin, words, &[b"SMEMBERS", &words[1]]),
        b"HRANDFIELD" => pick(twin, words, &[b"HGETALL", &words[1]]),
        b"ZRANDMEMBER" => pick(twin, words, &[b"ZRANGE", &words[1], b"0", b"-1", b"WITHSCORES"]),
        b"PFCOUNT" => count(twin, words),
        b"RANDOMKEY" => random_key(twin, words),
        b"SCAN" => walk(twin, words, 1),
        b"SSCAN" | b"HSCAN" | b"ZSCAN" => walk(twin, words, 2),
        b"XADD" => add_by_clock(twin, words),
        b"DUMP" => dump(twin, words),
        b"FUNCTION" => dump_libraries(twin, words),
        b"XREADGROUP" | b"XCLAIM" | b"XAUTOCLAIM" => deliver(twin, words),
        b"MSETEX" => set_until(twin, words),
        b"SORT" => sort(twin, words),
        b"AUTH" | b"HELLO" | b"CONFIG" | b"MULTI" | b"WATCH" => plain(twin, words),
        _ => range_by_name(twin, words),
    }
}

/// Queues such a command in a transaction, if its part of the EXEC reply can be compared. SPOP is
/// followed by a DEL, since the remaining members differ.
pub fn queue(twin: &mut Twin, words: &Words) -> Result<u64> {
    if !is_random(words) {
        return Ok(0);
    }
    let explained = plain(twin, words)?;
    if upper(words) != b"SPOP" {
        return Ok(explained);
    }
    let clear = [b"DEL".to_vec(), words[1].clone()];
    Ok(explained + plain(twin, &clear)?)
}

fn is_random(words: &Words) -> bool {
    let name = upper(words);
    let names = ["SPOP", "SRANDMEMBER", "HRANDFIELD", "ZRANDMEMBER", "DUMP", "RANDOMKEY"];
    names.iter().any(|each| each.as_bytes() == name)
}

/// Whether replies in a transaction agree, allowing for randomness and the dump format version.
pub fn is_alike(words: &Words, redis: &Value, mayfly: &Value) -> bool {
    is_random(words) && same_shape(redis, mayfly)
}

fn different<T>(words: &Words, redis: &Value, mayfly: &Value) -> Result<T> {
    Err(Difference::new(words, redis, mayfly).into())
}

fn pop(twin: &mut Twin, words: &Words) -> Result<u64> {
    let read = [&b"SMEMBERS"[..], &words[1]];
    let before = twin.mayfly.call(&read)?;
    let (redis, mayfly) = twin.call(words)?;
    let is_count = same_kind(&redis, &mayfly) && redis.elements().len() == mayfly.elements().len();
    if redis.is_error() || mayfly.is_error() || !is_count {
        return twin.check(words, &redis, &mayfly);
    }
    let mut left: Vec<&[u8]> = before.scalars();
    if !mayfly.is_null() {
        for picked in mayfly.scalars() {
            match left.iter().position(|member| *member == picked) {
                Some(at) => left.swap_remove(at),
                None => return different(words, &before, &mayfly),
            };
        }
    }
    let after = twin.mayfly.call(&read)?;
    let mut is = after.scalars();
    left.sort_unstable();
    is.sort_unstable();
    if left != is {
        return different(words, &before, &after);
    }
    if before.is_error() || redis == mayfly && mayfly.scalars().concat().is_empty() {
        return Ok(0);
    }
    twin.call(&[&b"DEL"[..], &words[1]])?;
    if !left.is_empty() {
        let members = [&b"SADD"[..], &words[1]].into_iter().chain(left);
        twin.call(&members.collect::<Vec<_>>())?;
    }
    Ok(0)
}

/// Redis caches the cardinality in the value, but Mayfly's PFCOUNT is read-only. This clears the
/// cache.
fn count(twin: &mut Twin, words: &Words) -> Result<u64> {
    let (redis, mayfly) = twin.call(words)?;
    let (there, _) = twin.call(&[&b"EXISTS"[..], &words[1]])?;
    if redis.integer().is_some() && there.integer() == Some(1) {
        twin.call(&[&b"SETRANGE"[..], &words[1], b"8", b"\0\0\0\0\0\0\0\x80"])?;
    }
    twin.check(words, &redis, &mayfly)
}

/// The random selection must be the same size as redis-server's, come from the value, and have no
/// duplicates if the command promises that.
fn pick(twin: &mut Twin, words: &Words, read: &[&[u8]]) -> Result<u64> {
    let (redis, mayfly) = twin.call(words)?;
    if redis.is_error() || mayfly.is_error() || !same_shape(&redis, &mayfly) {
        return twin.check(words, &redis, &mayfly);
    }
    let all = twin.mayfly.call(read)?;
    let there = all.scalars();
    let legal = mayfly.scalars().iter().all(|picked| there.contains(picked) || picked.is_empty());
    let distinct = |value: &Value| {
        let mut elements: Vec<&Value> = value.elements().iter().collect();
        elements.sort();
        elements.dedup();
        elements.len() == value.elements().len()
    };
    let all_once = words.len() != 3 || words[2].starts_with(b"-") || distinct(&mayfly);
    match legal && all_once {
        true => Ok(0),
        false => different(words, &all, &mayfly),
    }
}

fn same_shape(redis: &Value, mayfly: &Value) -> bool {
    let (left, right) = (redis.elements(), mayfly.elements());
    let elements = || left.iter().zip(right).all(|(redis, mayfly)| same_shape(redis, mayfly));
    same_kind(redis, mayfly) && left.len() == right.len() && elements()
}

fn random_key(twin: &mut Twin, words: &Words) -> Result<u64> {
    let (redis, mayfly) = twin.call(words)?;
    if redis.is_error() || mayfly.is_error() || !same_kind(&redis, &mayfly) {
        return twin.check(words, &redis, &mayfly);
    }
    let (_, there) = twin.call(&[&b"EXISTS"[..], mayfly.bytes()])?;
    match there.integer() == Some(1) || mayfly.is_null() || words.len() > 1 {
        true => Ok(0),
        false => different(words, &redis, &mayfly),
    }
}

/// Full scans must return the same elements on both sides, in any number of calls.
fn walk(twin: &mut Twin, words: &Words, cursor: usize) -> Result<u64> {
    let (redis, mayfly) = twin.call(words)?;
    if redis.is_error() || mayfly.is_error() {
        return twin.check(words, &redis, &mayfly);
    }
    let is_bare = |word: &Vec<u8>| {
        word.eq_ignore_ascii_case(b"NOVALUES") || word.eq_ignore_ascii_case(b"NOSCORES")
    };
    let has_pairs = matches!(upper(words).as_slice(), b"HSCAN" | b"ZSCAN");
    let in_pairs = has_pairs && !words.iter().any(is_bare);
    let rest = |connection: &mut super::wire::Connection, first: Value| -> io::Result<Value> {
        let mut all = Vec::new();
        let mut part = first;
        for _ in 0..PARTS_MAX {
            let [next, Value::Many(b'*', elements)] = part.elements() else { return Ok(part) };
            match in_pairs {
                true => all.extend(elements.chunks(2).map(|pair| Value::Many(b'*', pair.to_vec()))),
                false => all.extend_from_slice(elements),
            }
            if next.bytes() == b"0" {
                break;
            }
            let mut words = words.to_vec();
            words[cursor] = next.bytes().to_vec();
            part = connection.call(&words)?;
        }
        all.sort();
        all.dedup();
        Ok(Value::Many(b'*', all))
    };
    let (redis, mayfly) = (rest(&mut twin.redis, redis)?, rest(&mut twin.mayfly, mayfly)?);
    match same_doubles(&redis, &mayfly) {
        true => Ok(0),
        false => different(words, &redis, &mayfly),
    }
}

/// The position of the new entry's id in XADD: after the options.
pub fn id_of_new(words: &Words) -> usize {
    let is = |at: usize, option: &str| {
        words.get(at).is_some_and(|word| word.eq_ignore_ascii_case(option.as_bytes()))
    };
    let mut at = 2;
    loop {
        at += match () {
            () if ["NOMKSTREAM", "KEEPREF", "DELREF", "ACKED"].iter().any(|it| is(at, it)) => 1,
            () if is(at, "LIMIT") || is(at, "IDMPAUTO") => 2,
            () if is(at, "IDMP") => 3,
            () if is(at, "MAXLEN") || is(at, "MINID") => {
                2 + usize::from(is(at + 1, "=") || is(at + 1, "~"))
            }
            () => return at,
        };
    }
}

/// The cluster chooses the id of the entry, and redis-server gets that id. IDMP forbids an
/// explicit id, so there the last id is moved ahead of the clocks, which determines the next one.
fn add_by_clock(twin: &mut Twin, words: &Words) -> Result<u64> {
    if words.iter().any(|word| word.to_ascii_uppercase().starts_with(b"IDMP")) {
        twin.call(&[b"XADD", words[1].as_slice(), FUTURE_ID, b"f1", b"v1"])?;
        return plain(twin, words);
    }
    let mayfly = twin.mayfly.call(words)?;
    let mut words = words.to_vec();
    if matches!(mayfly, Value::Text(..)) {
        let at = id_of_new(&words);
        words[at] = mayfly.bytes().to_vec();
    }
    let redis = twin.redis.call(&words)?;
    twin.check(&words, &redis, &mayfly)
}

fn plain(twin: &mut Twin, words: &Words) -> Result<u64> {
    let (redis, mayfly) = twin.call(words)?;
    twin.check(words, &redis, &mayfly)
}

/// Redis keeps keys that MSETEX gave a past deadline until a command asks for them.
fn set_until(twin: &mut Twin, words: &Words) -> Result<u64> {
    let explained = plain(twin, words)?;
    twin.call(&[&[b"EXISTS".to_vec()], words].concat())?;
    Ok(explained)
}

/// The key in which SORT stores its result.
fn store_of(words: &Words) -> Option<&Vec<u8>> {
    let at = words.iter().rposition(|word| word.eq_ignore_ascii_case(b"STORE"))?;
    words.get(at + 1)
}

/// If only one side fails, the result is removed on both sides.
fn sort(twin: &mut Twin, words: &Words) -> Result<u64> {
    let (redis, mayfly) = twin.call(words)?;
    if redis.is_error() != mayfly.is_error() {
        twin.call(&[&b"DEL"[..], store_of(words).map_or(b"", Vec::as_slice)])?;
    }
    twin.check(words, &redis, &mayfly)
}

/// Lexicographic ranges are unspecified if members have different scores, so the command is then
/// skipped.
fn range_by_name(twin: &mut Twin, words: &Words) -> Result<u64> {
    let source = usize::from(upper(words) == b"ZRANGESTORE") + 1;
    let Some(key) = words.get(source) else { return plain(twin, words) };
    let mut score = |at: &[u8]| -> io::Result<Option<Vec<u8>>> {
        let reply = twin.redis.call(&[b"ZRANGE", key.as_slice(), at, at, b"WITHSCORES"])?;
        Ok(reply.scalars().last().map(|score| score.to_vec()))
    };
    match score(b"0")? == score(b"-1")? {
        true => plain(twin, words),
        false => Ok(0),
    }
}

/// XREADGROUP CLAIM returns entries in the order of their delivery times, so two deliveries must
/// not share a millisecond on one side only.
fn deliver(twin: &mut Twin, words: &Words) -> Result<u64> {
    let (redis, mayfly) = twin.call(words)?;
    if !redis.elements().is_empty() {
        wait::rest(TICK);
    }
    twin.check(words, &redis, &mayfly)
}

/// Each side must restore the other's dump to the same value.
fn dump(twin: &mut Twin, words: &Words) -> Result<u64> {
    let (redis, mayfly) = twin.call(words)?;
    if !matches!((&redis, &mayfly), (Value::Text(..), Value::Text(..))) {
        return twin.check(words, &redis, &mayfly);
    }
    let (theirs, ours) = (redis.bytes().to_vec(), mayfly.bytes().to_vec());
    let restore = |payload: &[u8]| {
        let words = [&b"RESTORE"[..], SCRATCH, b"0", payload, b"REPLACE"];
        words.map(<[u8]>::to_vec)
    };
    let by_mayfly = twin.mayfly.call(&restore(&theirs))?;
    let by_redis = twin.redis.call(&restore(&ours))?;
    let mut explained = 0;
    if by_redis.is("OK") && by_mayfly.is("OK") {
        explained += keyspace::compare_key(twin, SCRATCH)?;
        twin.call(&[&b"RENAME"[..], SCRATCH, &words[1]])?;
    } else if compare(twin.reference, &restore(&ours), &by_redis, &by_mayfly) == Verdict::Different
    {
        return different(&[b"DUMP".to_vec(), ours], &by_redis, &by_mayfly);
    }
    twin.call(&[&b"DEL"[..], SCRATCH])?;
    Ok(explained)
}

/// Each side must restore the other's dump to the same libraries, which both had before.
fn dump_libraries(twin: &mut Twin, words: &Words) -> Result<u64> {
    let (redis, mayfly) = twin.call(words)?;
    let restore =
        |payload: &[u8]| [&b"FUNCTION"[..], b"RESTORE", payload, b"FLUSH"].map(<[u8]>::to_vec);
    let ours = mayfly.bytes().to_vec();
    let by_mayfly = twin.mayfly.call(&restore(redis.bytes()))?;
    let by_redis = twin.redis.call(&restore(&ours))?;
    let explained = twin.check(&restore(&ours), &by_redis, &by_mayfly)?;
    let list = [&b"FUNCTION"[..], b"LIST", b"WITHCODE"].map(<[u8]>::to_vec);
    Ok(explained + plain(twin, &list)?)
}

/// Whether the command may enable keyspace notifications.
pub fn sets_events(words: &Words) -> bool {
    words.iter().any(|word| word.eq_ignore_ascii_case(b"notify-keyspace-events"))
}

/// Waits until redis-server has removed expired fields, which it does some time later.
pub fn await_end_of_fields(twin: &mut Twin, words: &Words) -> io::Result<()> {
    let Some(key) = words.get(1) else { return Ok(()) };
    let mayfly = twin.mayfly.call(&[b"HLEN", key.as_slice()])?;
    wait::until_true("the end of fields", wait::LONG, || {
        twin.redis.call(&[b"HLEN", key.as_slice()]).is_ok_and(|redis| redis == mayfly)
    });
    Ok(())
}
