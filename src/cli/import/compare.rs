//! Compares the cluster with the source of an import.
//!
//! Both sides are read page by page with ordinary commands. Unlike DUMP, those do not depend on
//! encodings, and need little memory for a large key.

use std::time::Instant;

use serde_json::Value as Json;

use super::census;
use super::cluster::Cluster;
use super::options::Compare;
use super::preflight::Way;
use super::source::{Primary, Source};
use super::store::{
    KeyCounts, Request, Store, bytes, items, key_counts, number, parse, quote, sum,
};
use crate::cli::job::{Error, Result, count};
use crate::client::Reply;

/// How a key differs if the cluster does not have it.
pub(crate) const MISSING: &str = "is missing";

/// A sample has about this many keys of each database and primary, and this many pages of each key.
/// Writers wait for it during a cut-over.
pub(crate) const SAMPLE_KEYS: usize = 1000;
const SAMPLE_PAGES: usize = 8;

const PAGE_ELEMENTS: usize = 128;
const PAGE_BYTES: usize = 64 << 10;

/// The keys whose pages are requested together.
const PIPELINE_KEYS: usize = 64;

/// TTLs may differ by this much, since the clocks do. Keys that expire sooner are skipped.
const TTL_TOLERANCE_MS: u64 = 10_000;

/// How often a key must differ. A field may expire between the reads of the two sides.
const ATTEMPTS: usize = 3;

pub(crate) struct Comparison {
    pub(crate) depth: Compare,
    way: Way,
    /// False if the cluster's settings change the TTLs.
    has_same_ttls: bool,
    /// The cluster's count of evicted keys before the copy.
    evicted: u64,
    compared: u64,
    /// The values of which a page did not fit into a reply.
    too_large: u64,
}

impl Comparison {
    pub(crate) fn new(target: &mut Cluster<'_>, depth: Compare, way: Way) -> Result<Self> {
        let has_same_ttls = way == Way::Follow || !target.limits_ttls();
        Ok(Self {
            depth,
            way,
            has_same_ttls,
            evicted: target.evicted_keys()?,
            compared: 0,
            too_large: 0,
        })
    }

    /// Compares whole values, but no TTLs.
    pub(crate) fn of_values() -> Self {
        let (depth, way) = (Compare::All, Way::Merge);
        Self { depth, way, has_same_ttls: false, evicted: 0, compared: 0, too_large: 0 }
    }

    pub(crate) fn retry_advice(&self) -> &'static str {
        if self.way == Way::Follow {
            "run the command again"
        } else {
            "run the command again with --flush"
        }
    }

    /// `before` is a state of the source after its last write, which the cluster has reached.
    pub(crate) fn with_server(
        &mut self,
        target: &mut Cluster<'_>,
        source: &mut Source,
        before: &[Primary],
    ) -> Result {
        let (console, mut found) = (target.console, key_counts(&target.infos()?));
        let mut after = console.persist(|| source.primaries())?;
        census::complete(console, source, &mut after)?;
        let mut counts = [before, &after].map(|all| sum(all.iter().flat_map(|it| &it.listed)));
        // SCAN can repeat a key, so its count proves nothing. Each of those keys is compared.
        for database in before.iter().chain(&after).flat_map(|it| it.unlisted.keys()) {
            counts.iter_mut().chain([&mut found]).for_each(|it| _ = it.remove(database));
        }
        self.counts(target, &found, counts.each_ref())?;
        (self.compared, self.too_large) = (0, 0);
        let limit = if self.depth == Compare::All { usize::MAX } else { SAMPLE_KEYS };
        for primary in &after {
            let mut server = source.server(console, primary);
            if self.depth == Compare::Sample && !server.allows_reads()? {
                console.say("Warning: the source does not allow reads; values are not compared.");
                continue;
            }
            server.scan(limit, &mut |server, database, keys| {
                self.values(server, target, database, keys)
            })?;
        }
        Ok(())
    }

    /// Keys keep expiring, so a count must lie between the source's counts before and after it was
    /// read. A cluster that does not follow the source also expires keys by itself.
    pub(crate) fn counts(
        &self,
        target: &mut Cluster<'_>,
        found: &KeyCounts,
        [before, after]: [&KeyCounts; 2],
    ) -> Result {
        if target.evicted_keys()? > self.evicted {
            return Err(differs("it has evicted keys for lack of memory"));
        }
        for database in [found, before, after].into_iter().flat_map(KeyCounts::keys) {
            let [found, before, after] =
                [found, before, after].map(|it| it.get(database).copied().unwrap_or_default());
            let least = match self.way {
                Way::Follow => after.all,
                _ if self.has_same_ttls => after.persistent,
                _ => 0,
            };
            if !(least..=before.all).contains(&found.all) {
                let (found, all) = (count(found.all, "key"), after.all);
                return Err(differs(&format!("database {database} has {found} instead of {all}")));
            }
        }
        Ok(())
    }

    pub(crate) fn values(
        &mut self,
        source: &mut dyn Store,
        target: &mut Cluster<'_>,
        database: u64,
        keys: &[Vec<u8>],
    ) -> Result {
        self.find(source, target, database, keys, &mut |key, how| {
            Err(differs(&format!("key {} in database {database} {how}", quote(key))))
        })
    }

    /// Visits the keys that differ, and how.
    pub(crate) fn find(
        &mut self,
        source: &mut dyn Store,
        target: &mut Cluster<'_>,
        database: u64,
        keys: &[Vec<u8>],
        visit: &mut dyn FnMut(&[u8], &str) -> Result,
    ) -> Result {
        for keys in keys.chunks(PIPELINE_KEYS) {
            target.console.check_signals()?;
            let mut different = self.differences([source, target], database, keys)?;
            for _ in 1..ATTEMPTS {
                // In a merge, differences are common and stop nothing.
                if !different.is_empty() && self.way != Way::Merge {
                    target.console.pause()?;
                    let keys: Vec<_> = different.into_iter().map(|(key, _)| key).collect();
                    different = self.differences([source, target], database, &keys)?;
                }
            }
            different.iter().try_for_each(|(key, how)| visit(key, how))?;
        }
        Ok(())
    }

    pub(crate) fn report(&self, target: &Cluster<'_>) {
        let values = count(self.compared, "value");
        target.console.say(format!("Compared the key counts and {values}: no difference."));
        self.report_skipped(target);
    }

    pub(crate) fn report_skipped(&self, target: &Cluster<'_>) {
        if self.too_large > 0 {
            let values = count(self.too_large, "value");
            target.console.say(format!("Warning: not enough memory to compare {values}."));
        }
    }

    /// The keys that differ, and how.
    fn differences(
        &mut self,
        [source, target]: [&mut dyn Store; 2],
        database: u64,
        keys: &[Vec<u8>],
    ) -> Result<Vec<(Vec<u8>, &'static str)>> {
        let heads =
            keys.iter().flat_map(|key| ["TYPE", "PTTL"].map(|it| Request::new(it, key, &[])));
        let (heads, started) = (Vec::from_iter(heads), Instant::now());
        let (expected, found) = (source.run(database, &heads)?, target.run(database, &heads)?);
        let tolerance = TTL_TOLERANCE_MS + started.elapsed().as_millis() as u64;
        let (mut different, mut open) = (Vec::new(), Vec::new());
        for (key, (expected, found)) in keys.iter().zip(expected.chunks(2).zip(found.chunks(2))) {
            expected.iter().chain(found).try_for_each(|reply| check_reply(key, reply))?;
            let ttls = [expected, found].map(|it| number(&it[1]).unwrap_or(u64::MAX));
            let mut note = |how| different.push((key.clone(), how));
            match () {
                () if expected[1] == Reply::Integer(-2) || ttls[0] < tolerance => {}
                () if bytes(&found[0]) == b"none" => note(MISSING),
                () if expected[0] != found[0] => note("has another type"),
                () if self.has_same_ttls && ttls[0].abs_diff(ttls[1]) > tolerance => {
                    note("has another TTL");
                }
                () => open.push(Cursor::new(key, bytes(&expected[0]))),
            }
        }
        while !open.is_empty() {
            let expected = source.run(database, &Vec::from_iter(open.iter().map(Cursor::read)))?;
            let lookups = open.iter().zip(&expected).map(|(it, page)| it.look_up(page));
            let found = target.run(database, &Vec::from_iter(lookups))?;
            let pages = expected.iter().zip(&found);
            for (mut cursor, (expected, found)) in std::mem::take(&mut open).into_iter().zip(pages)
            {
                if matches!(found, Reply::Error(why) if why.starts_with("OOM")) {
                    self.too_large += 1;
                    continue;
                }
                [expected, found].iter().try_for_each(|it| check_reply(cursor.key, it))?;
                let is_same = cursor.is_same(expected, found);
                if is_same && cursor.advance(expected, self.depth) {
                    open.push(cursor);
                } else if is_same || is_equivalent([source, target], database, &cursor)? {
                    self.compared += 1;
                } else {
                    different.push((cursor.key.to_vec(), "has another value"));
                }
            }
        }
        Ok(different)
    }
}

fn differs(how: &str) -> Error {
    Error::Failed(format!(
        "the cluster differs from the source: {how}; do not switch your clients. To copy the data \
         again, add --flush"
    ))
}

fn check_reply(key: &[u8], reply: &Reply) -> Result {
    let Reply::Error(why) = reply else { return Ok(()) };
    Err(Error::Failed(format!("cannot compare key {}: {why}; see --compare", quote(key))))
}

/// Takes a second look at values whose replies differ.
fn is_equivalent(
    [source, target]: [&mut dyn Store; 2],
    database: u64,
    &Cursor { key, commands, .. }: &Cursor<'_>,
) -> Result<bool> {
    match commands.last() {
        Some(&"HSCAN") => Ok(has_lasting_fields([source, target], database, key)?
            && has_lasting_fields([target, source], database, key)?),
        _ => has_same_cardinality([source, target], database, key),
    }
}

/// Whether `other` has the fields of a hash in `one`, apart from those that are about to expire.
/// HLEN cannot tell, because it may count fields that have expired.
fn has_lasting_fields(
    [one, other]: [&mut dyn Store; 2],
    database: u64,
    key: &[u8],
) -> Result<bool> {
    let mut cursor = Cursor { commands: &["HSCAN"], ..Cursor::new(key, b"hash") };
    loop {
        let page = one.run(database, &[cursor.read()])?.remove(0);
        let found = other.run(database, &[cursor.look_up(&page)])?.remove(0);
        if [&page, &found].iter().any(|it| matches!(it, Reply::Error(_))) {
            return Ok(false);
        }
        let fields = scanned(&page).as_chunks().0.iter().zip(items(&found));
        let ttls = fields
            .filter(|([_, value], found)| value != *found)
            .map(|([name, _], _)| Request::new("HPTTL", key, &[b"FIELDS", b"1", bytes(name)]));
        let expires = |reply: &Reply| match items(reply) {
            [Reply::Integer(ms)] => *ms != -1 && *ms < TTL_TOLERANCE_MS.cast_signed(),
            _ => false,
        };
        let ttls = Vec::from_iter(ttls);
        if !ttls.is_empty() && !one.run(database, &ttls)?.iter().all(expires) {
            return Ok(false);
        }
        if !cursor.advance(&page, Compare::All) {
            return Ok(true);
        }
    }
}

/// Equal HyperLogLogs can differ in their encoding and in their cached count.
fn has_same_cardinality(sides: [&mut dyn Store; 2], database: u64, key: &[u8]) -> Result<bool> {
    let [expected, found] = sides.map(|it| it.each(database, "PFCOUNT", &[key.to_vec()]));
    let (expected, found) = (number(&expected?[0]), number(&found?[0]));
    Ok(expected.is_some() && expected == found)
}

/// How far the comparison of one value has got.
struct Cursor<'a> {
    key: &'a [u8],
    /// The commands that remain. Only the last one may have several pages.
    commands: &'static [&'static str],
    page: usize,
    /// The SCAN cursor or stream id at which that page starts.
    from: Vec<u8>,
}

impl<'a> Cursor<'a> {
    fn new(key: &'a [u8], type_name: &[u8]) -> Self {
        let commands: &[&str] = match type_name {
            b"string" => &["STRLEN", "GETRANGE"],
            b"list" => &["LLEN", "LRANGE"],
            b"hash" => &["HLEN", "HSCAN"],
            b"set" => &["SCARD", "SSCAN"],
            b"zset" => &["ZCARD", "ZRANGE"],
            b"stream" => &["XLEN", "XINFO GROUPS", "XRANGE"],
            b"ReJSON-RL" => &["JSON.GET"],
            b"MBbloom--" => &["BF.CARD"],
            _ => &["EXISTS"],
        };
        Self { key, commands, page: 0, from: b"0".to_vec() }
    }

    /// The request for the source.
    fn read(&self) -> Request {
        let command = self.commands[0];
        let size = if command == "GETRANGE" { PAGE_BYTES } else { PAGE_ELEMENTS };
        let [first, last, size] = [self.page * size, (self.page + 1) * size - 1, size]
            .map(|it| it.to_string().into_bytes());
        let rest: &[&[u8]] = match command {
            "GETRANGE" | "LRANGE" => &[&first, &last],
            "ZRANGE" => &[&first, &last, b"WITHSCORES"],
            "HSCAN" | "SSCAN" => &[&self.from, b"COUNT", &size],
            "XRANGE" => &[&self.from, b"+", b"COUNT", &size],
            _ => &[],
        };
        Request::new(command, self.key, rest)
    }

    /// The request for the cluster, whose hashes and sets have another order.
    fn look_up(&self, page: &Reply) -> Request {
        let (command, step) = match self.commands[0] {
            "HSCAN" => ("HMGET", 2),
            "SSCAN" => ("SMISMEMBER", 1),
            _ => return self.read(),
        };
        let names: Vec<_> = scanned(page).iter().step_by(step).map(bytes).collect();
        Request::new(if names.is_empty() { "EXISTS" } else { command }, self.key, &names)
    }

    fn is_same(&self, expected: &Reply, found: &Reply) -> bool {
        match self.commands[0] {
            "HSCAN" => scanned(expected).iter().skip(1).step_by(2).eq(items(found)),
            "SSCAN" => !items(found).contains(&Reply::Integer(0)),
            "ZRANGE" => scores(expected).eq(scores(found)),
            "XINFO GROUPS" => groups(expected).eq(groups(found)),
            "JSON.GET" if expected != found => {
                parse(expected).zip(parse(found)).is_some_and(|(a, b)| is_same_json(&a, &b))
            }
            _ => expected == found,
        }
    }

    /// Returns whether there is more to compare after this page of the source.
    fn advance(&mut self, page: &Reply, depth: Compare) -> bool {
        let first = |reply| items(reply).first().map_or(&b"0"[..], bytes).to_vec();
        let has_more = match self.commands[0] {
            "GETRANGE" => bytes(page).len() == PAGE_BYTES,
            "LRANGE" => items(page).len() == PAGE_ELEMENTS,
            "ZRANGE" => items(page).len() == 2 * PAGE_ELEMENTS,
            "HSCAN" | "SSCAN" => {
                self.from = first(page);
                self.from != b"0"
            }
            "XRANGE" => {
                self.from = items(page).last().map(first).unwrap_or_default();
                items(page).len() == PAGE_ELEMENTS
            }
            _ => {
                self.commands = &self.commands[1..];
                return !self.commands.is_empty();
            }
        };
        self.page += 1;
        has_more && (depth == Compare::All || self.page < SAMPLE_PAGES)
    }
}

fn scanned(page: &Reply) -> &[Reply] {
    items(page).get(1).map_or(&[], items)
}

/// Versions of Redis print the same score with different digits.
fn scores(page: &Reply) -> impl Iterator<Item = (&Reply, Option<f64>)> {
    items(page).as_chunks().0.iter().map(|[member, score]| (member, parse(score)))
}

/// The fields of consumer groups that all versions have and replicate.
fn groups(reply: &Reply) -> impl Iterator<Item = &[Reply]> {
    let fields = items(reply).iter().flat_map(|group| items(group).chunks(2));
    fields.filter(|it| matches!(bytes(&it[0]), b"name" | b"pending" | b"last-delivered-id"))
}

/// JSON modules differ in whether they print `1.0` or `1`.
fn is_same_json(a: &Json, b: &Json) -> bool {
    match (a, b) {
        (Json::Number(a), Json::Number(b)) if a.is_f64() || b.is_f64() => a.as_f64() == b.as_f64(),
        (Json::Array(a), Json::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_same_json(a, b))
        }
        (Json::Object(a), Json::Object(b)) => {
            a.len() == b.len()
                && a.iter().all(|(name, a)| b.get(name).is_some_and(|b| is_same_json(a, b)))
        }
        _ => a == b,
    }
}

#[cfg(test)]
mod tests {
    use super::super::store::Scratch;
    use super::*;

    /// Runs commands on the key `k`. Those with `#` run 300 times, with a number in its place.
    fn store(commands: &str) -> Scratch {
        let mut store = Scratch::new(1);
        for line in commands.split(';') {
            for number in 1..=if line.contains('#') { 300 } else { 1 } {
                let line = line.replace('#', &number.to_string());
                let (command, rest) = line.split_once(" k").unwrap();
                let rest: Vec<_> = rest.split_whitespace().map(str::as_bytes).collect();
                let replies = store.run(0, &[Request::new(command, b"k", &rest)]).unwrap();
                check_reply(line.as_bytes(), &replies[0]).unwrap();
            }
        }
        store
    }

    fn compare(source: &str, target: &str) -> Option<&'static str> {
        let (depth, way) = (Compare::All, Way::Follow);
        let mut comparison =
            Comparison { depth, way, has_same_ttls: true, evicted: 0, compared: 0, too_large: 0 };
        let found =
            comparison.differences([&mut store(source), &mut store(target)], 0, &[b"k".to_vec()]);
        found.unwrap().pop().map(|(_, how)| how)
    }

    #[test]
    fn a_change_anywhere_in_a_value_is_a_difference() {
        for (value, change, how) in [
            ("SET k v", "DEL k", "missing"),
            ("SET k v", "DEL k;SADD k v", "type"),
            ("SET k v", "EXPIRE k 99", "TTL"),
            ("SET k v EX 99", "EXPIRE k 999", "TTL"),
            ("SETRANGE k 999999 a", "SETRANGE k 999999 b", "value"),
            ("RPUSH k #", "LSET k -1 x", "value"),
            ("HSET k # v", "HSET k 299 x", "value"),
            ("HSET k # v", "HSET k more v", "value"),
            ("HSET k # v;HEXPIRE k 99 FIELDS 1 299", "HDEL k 299", "value"),
            ("SADD k m#", "SREM k m299;SADD k x", "value"),
            ("ZADD k # m#", "ZADD k 300.5 m300", "value"),
            ("XADD k # f v", "XDEL k 300;XADD k 301 f v", "value"),
            ("XADD k # f v;XGROUP CREATE k g 0", "XGROUP SETID k g 5", "value"),
            ("JSON.SET k $ {\"a\":[1]}", "JSON.SET k $.a[0] 2", "value"),
            ("BF.ADD k a", "BF.ADD k b", "value"),
            ("PFADD k a", "PFADD k b", "value"),
        ] {
            assert_eq!(compare(value, value), None, "{value}");
            let found = compare(value, &format!("{value};{change}"));
            assert!(found.is_some_and(|it| it.ends_with(how)), "{change}: {found:?}");
        }
    }

    #[test]
    fn encodings_and_clocks_make_no_difference() {
        for (source, target) in [
            ("SET k v EX 99", "SET k v EX 97"),
            ("SET k v EX 1", "DEL k"),
            ("HSET k a 1 b 2", "HSET k # v;HSET k b 2 a 1;HDEL k #"),
            ("HSET k # v;HEXPIRE k 1 FIELDS 1 299", "HSET k # v;HDEL k 299"),
            ("HSET k a 1", "HSET k a 1 b 2;HEXPIRE k 1 FIELDS 1 b"),
            ("JSON.SET k $ [1.0]", "JSON.SET k $ [1]"),
            ("PFADD k a", "PFADD k a;SETRANGE k 8 x"),
        ] {
            assert_eq!(compare(source, target), None, "{source}");
        }
    }
}
