use super::*;
use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::Protocol;
use crate::engine::keyspace::key_sample::SAMPLE_LEN;
use crate::engine::keyspace::top_keys::KeySearch;
use crate::engine::testing::{advance, check, engine, run_line, run_words_in};

/// A name from a template, in which a letter after `%` stands for a random part.
fn name(template: &str, random: &mut Random) -> Vec<u8> {
    let mut pieces = template.split('%');
    let mut name = Vec::from(pieces.next().unwrap());
    for piece in pieces {
        let (alphabet, len): (&[u8], _) = match &piece[..1] {
            "n" => (b"0123456789", 1 + random.below(6)),
            "w" => (b"abcdefghijklmnopqrstuvwxyz", 3 + random.below(6)),
            "h" => (b"0123456789abcdef", 4),
            "m" => (b"0123456789abcdef", 32),
            "s" => (b"0123456789abcdefghijklmnopqrstuvwxyz", 32),
            "t" => (b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz-_", 22),
            _ => (&Vec::from_iter(0..=255), 16),
        };
        name.extend((0..len).map(|_| alphabet[random.below(alphabet.len())]));
        name.extend(&piece.as_bytes()[1..]);
    }
    name
}

/// The patterns for this many names of each template.
fn patterns(templates: &[&str], each: usize) -> Vec<String> {
    let random = &mut Random::new(7);
    let all = templates.iter().cycle().take(each * templates.len());
    let all = Vec::from_iter(all.map(|it| name(it, random)));
    let names = Vec::from_iter(all.iter().map(|bytes| Name { bytes, is_cut: false, weight: 1.0 }));
    let groups = patterns::group(&names, SHARES_MIN[0] * names.len() as f64);
    assert_eq!(groups.values().map(Vec::len).sum::<usize>(), names.len());
    groups.into_keys().collect()
}

#[test]
fn ids_of_any_form_become_wildcards() {
    let page = ":1:views.decorators.cache.cache_page..GET";
    let (pages, paged) = (format!("{page}.%m.%m.en-us.UTC"), format!("{page}.*.en-us.UTC"));
    let cases: &[(&[&str], &[&str])] = &[
        (
            &[&pages, ":1:django.contrib.sessions.cache%s", "celery-task-meta-%h%h-%h-%h-%h-%m"],
            &[":1:django.contrib.sessions.cache*", &paged, "celery-task-meta-*"],
        ),
        (&["session:%h%h-%h-4%h-%h-%h%h%h"], &["session:*"]),
        (&["user:%n:cart", "user:%n:profile"], &["user:*:cart", "user:*:profile"]),
        (&["user:%w:cart", "page:%w-%w/%w.%w:html"], &["page:*:html", "user:*:cart"]),
        (&["user%n", "order%n", "item_%n_price"], &["item_*_price", "order*", "user*"]),
        (&["{user:%n}:cart", "%n:feed"], &["*:feed", "{user:*}:cart"]),
        (&["%m"], &["*"]),
        (&["token:%t"], &["token:*"]),
        (&["%b"], &["*"]),
        (&["img:%b", "\x01\x02%b", "\x03%b"], &[r"\x01\x02*", r"\x03*", "img:*"]),
        (&["v2:%m", "v3:%m", "größe:%n"], &["größe:*", "v2:*", "v3:*"]),
    ];
    for (templates, expected) in cases {
        for each in [50, 2000] {
            assert_eq!(patterns(templates, each), *expected, "{each} of {templates:?}");
        }
    }
}

#[test]
fn a_few_keys_keep_their_names_but_not_their_long_ids() {
    let names = ["", "leaderboard", "queue:default", "queue:mail", "session:%m"];
    assert_eq!(
        patterns(&names, 1),
        ["", "leaderboard", "queue:default", "queue:mail", "session:*"]
    );
}

#[test]
fn a_pattern_has_no_control_characters_or_delimiters() {
    let expected = r"\x1b[2J\r\na\*,\x20\\:*".replace(',', r"\x2c");
    assert_eq!(patterns(&["\x1b[2J\r\na*, \\:%n"], 50), [expected]);
}

fn sample(engine: &Engine) -> KeySample {
    let mut search = KeySearch::default();
    while !search.is_complete() {
        search.step(&engine.keyspace);
    }
    search.sample
}

fn table(engine: &Engine) -> PrefixTable {
    PrefixTable::of(&sample(engine), true)
}

fn row(table: &PrefixTable, database: u8, pattern: &str) -> Totals {
    let found = table.rows.iter().find(|it| it.database == database && it.pattern == pattern);
    found.unwrap_or_else(|| panic!("no {pattern} in {table:?}")).totals
}

#[test]
fn a_small_keyspace_is_counted_exactly_by_database() {
    let mut engine = engine();
    for number in 0..40 {
        let (key, long) = (format!("k:{number}"), format!("long:{}{number}", "x".repeat(200)));
        run_words_in(&mut engine, 3, Protocol::Resp2, &[b"SET", key.as_bytes(), b"v"]);
        check(&mut engine, &format!("SET {key} v EX 100"), "+OK\r\n");
        check(&mut engine, &format!("SET {long} v"), "+OK\r\n");
    }
    let table = table(&engine);
    let (volatile, persistent) = (row(&table, 0, "k:*"), row(&table, 3, "k:*"));
    assert_eq!((volatile.keys, volatile.no_ttl_bytes), (40, 0));
    assert_eq!((persistent.keys, persistent.no_ttl_bytes), (40, persistent.bytes));
    assert_eq!(row(&table, 0, &format!("long:{}*", "x".repeat(123))).keys, 40);
    assert_eq!(table.total().unwrap().bytes, engine.keyspace.memory() as u64);
    assert!(!table.is_estimate && table.other.is_none());
}

#[test]
fn a_sample_finds_many_small_keys_and_few_large_ones() {
    let mut engine = engine();
    let mut add = |command: &str| {
        let before = engine.keyspace.memory();
        run_line(&mut engine, Protocol::Resp2, command);
        (engine.keyspace.memory() - before) as u64
    };
    let small = add(&format!("DEBUG POPULATE {} small", 4 * SAMPLE_LEN));
    let medium = add("DEBUG POPULATE 4000 medium 1000");
    let large = add("SETRANGE report 999999 x");
    let table = table(&engine);
    for (pattern, keys, bytes) in
        [("small:*", 4 * SAMPLE_LEN as u64, small), ("medium:*", 4000, medium)]
    {
        let found = row(&table, 0, pattern);
        assert!(found.keys.abs_diff(keys) < keys / 20, "{pattern}: {found:?}");
        assert!(found.bytes.abs_diff(bytes) < bytes / 20, "{pattern}: {found:?}");
    }
    let report = row(&table, 0, "report");
    assert_eq!((report.keys, report.bytes, table.is_estimate), (1, large, true));
    assert!(table.total().unwrap().bytes.abs_diff(small + medium + large) <= 2);
}

#[test]
fn rows_beyond_the_limit_are_added_up_also_across_shards() {
    let mut engine = engine();
    for letter in 'a'..='z' {
        check(&mut engine, &format!("DEBUG POPULATE 10 kind{letter}"), "+OK\r\n");
    }
    let one = table(&engine);
    let (families, other) = one.families();
    assert_eq!((families.len(), other.unwrap().keys), (FAMILIES_MAX, 60));
    let two = PrefixTable::merged(&[&one, &PrefixTable::default(), &one]);
    let (families, other) = two.families();
    assert_eq!((families[0].row.totals.keys, other.unwrap().keys), (20, 120));
    assert_eq!(two.total().unwrap().keys, 520);
}

fn outline(families: &[Family]) -> String {
    let one = |Family { row, parts }: &Family| {
        let parts = if parts.is_empty() { String::new() } else { format!("({})", outline(parts)) };
        format!("{}={}{parts}", row.pattern, row.totals.bytes)
    };
    Vec::from_iter(families.iter().map(one)).join(" ")
}

#[test]
fn rows_with_a_common_start_form_a_family() {
    for (rows, expected) in [
        ("s:*=5 p:/a/*=4 p:/b/*=3 p:/*=1", "p:/*=8(p:/a/*=4 p:/b/*=3) s:*=5"),
        ("app:s:*=5 app:p:a=4 app:p:b=3", "app:p:*=7(app:p:a=4 app:p:b=3) app:s:*=5"),
        ("app:a=4 app:*=3", "app:a=4 app:*=3"),
        ("{a:*}=3 {b:*}=2 *=1 =0", "{a:*}=3 {b:*}=2 *=1 =0"),
        (r"a\'b=3 a\'c=2 é:=1 é:x=0", r"a\'b=3 a\'c=2 é:*=1(é:=1 é:x=0)"),
    ] {
        let row = |text: &str| {
            let (pattern, bytes) = text.split_once('=').unwrap();
            let totals = Totals { bytes: bytes.parse().unwrap(), ..Totals::default() };
            Row { database: 0, pattern: pattern.to_owned(), totals }
        };
        let table = PrefixTable { rows: rows.split(' ').map(row).collect(), ..Default::default() };
        assert_eq!(outline(&table.families().0), expected);
    }
}

#[test]
fn a_family_has_its_whole_size_however_many_parts_it_has() {
    for sections in [3, 16, 60, 400] {
        let (mut engine, random) = (engine(), &mut Random::new(3));
        for _ in 0..sections {
            let section = String::from_utf8(name("%w%w", random)).unwrap();
            let command = format!("DEBUG POPULATE {} page:/{section}/id 200", 4800 / sections);
            check(&mut engine, &command, "+OK\r\n");
        }
        let pages = engine.keyspace.memory() as u64;
        check(&mut engine, "DEBUG POPULATE 2500 session 200", "+OK\r\n");
        let first = &table(&engine).families().0[0].row;
        assert_eq!((first.pattern.get(..6), first.totals.bytes), (Some("page:/"), pages));
    }
}

#[test]
fn keys_are_idle_after_an_hour_under_each_policy_that_records_reads() {
    for policy in ["noeviction", "allkeys-lfu", "allkeys-adaptive", "allkeys-lrm"] {
        let mut engine = engine();
        check(&mut engine, &format!("RAFT.SETTING SET maxmemory-policy {policy}"), "+OK\r\n");
        check(&mut engine, "MSET cold v warm v", "+OK\r\n");
        let mut idle_after = |minutes| {
            (0..minutes).for_each(|_| advance(&mut engine, 60_000));
            check(&mut engine, "GET warm", "$1\r\nv\r\n");
            let table = table(&engine);
            ["cold", "warm"].map(|it| row(&table, 0, it).idle_bytes.map(|bytes| bytes > 0))
        };
        let known = |idle: [bool; 2]| idle.map(|it| (policy != "allkeys-lrm").then_some(it));
        assert_eq!(idle_after(45), known([false, false]), "{policy}");
        assert_eq!(idle_after(16), known([true, false]), "{policy}");
    }
}

#[test]
fn compression_is_estimated_only_for_values_that_it_would_take() {
    let (mut engine, random) = (engine(), &mut Random::new(1));
    for number in 0..100 {
        let (text, noise) =
            (name(&"<li>item %n</li>".repeat(60), random), name(&"%b".repeat(60), random));
        for (command, prefix, value) in
            [("SET", "text", &text), ("SET", "noise", &noise), ("RPUSH", "kept", &text)]
        {
            let key = format!("{prefix}:{number}");
            run_words_in(
                &mut engine,
                0,
                Protocol::Resp2,
                &[command.as_bytes(), key.as_bytes(), value],
            );
        }
    }
    let table = table(&engine);
    let text = row(&table, 0, "text:*");
    assert!((text.bytes / 2..text.bytes).contains(&text.savable_bytes.unwrap()), "{text:?}");
    assert_eq!(["noise:*", "kept:*"].map(|it| row(&table, 0, it).savable_bytes), [Some(0); 2]);
    assert_eq!(table.total().unwrap().savable_bytes, text.savable_bytes);
    let reasons = ["text:*", "noise:*", "kept:*"].map(|it| row(&table, 0, it).skip_reason());
    assert_eq!(reasons, [None, Some(SkipReason::Incompressible), Some(SkipReason::Type)]);
    let untried = PrefixTable::of(&sample(&engine), false).total().unwrap();
    assert_eq!((untried.saved_bytes, untried.savable_bytes), (0, None));
}

#[test]
fn each_value_that_compression_skips_has_its_reason() {
    let mut engine = engine();
    let long = "x".repeat(300);
    for command in [
        "SET short v".to_owned(),
        "HSET small field v".to_owned(),
        format!("SET appended {long}"),
        format!("APPEND appended {long}"),
        format!("HSETEX expiring EX 100 FIELDS 1 field {long}"),
    ] {
        run_line(&mut engine, Protocol::Resp2, &command);
    }
    let table = table(&engine);
    let reason = |key| row(&table, 0, key).skip_reason().map(SkipReason::name);
    let expected = ["short", "short", "appended", "large"].map(Some);
    assert_eq!(["short", "small", "appended", "expiring"].map(reason), expected);
}
