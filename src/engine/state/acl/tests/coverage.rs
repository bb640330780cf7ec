//! Checks that the keys and databases that a handler really uses are among those that ACL checks.
//!
//! Each command runs against the same data, in which every value holds a marker of its key:
//! - A key that is looked up must be checked.
//! - A key that is changed or deleted must need write permission.
//! - A key whose marker reaches the reply or another key must need read permission.

use std::collections::{BTreeMap, BTreeSet};

use support::differential::generate::Generator;
use support::differential::grammar;
use support::rng::Rng;

use super::words;
use crate::engine::Engine;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::command::{
    CommandId, CommandSpec, KeyAccess, key_accesses, lookup, spec, used_keys,
};
use crate::engine::keyspace::{DATABASES_DEFAULT, Place};
use crate::engine::state::acl::{Acl, CallSite};
use crate::engine::testing::{advance, check, engine, run_words, run_words_in};

type Line = Vec<Vec<u8>>;

type Finder = fn(&CommandSpec, &[&[u8]]) -> Vec<(usize, KeyAccess)>;

const LINES_PER_COMMAND: usize = 120;

/// Commands that the references do not have, and more weight for those that name keys in options.
const MORE_RULES: &str = "
== others
LOCK s val '1000' < WAIT '1' | ONCLOSE >
UNLOCK s val
RAFT.DUMP { k }
RAFT.RELEASE { k '1' }
SADDEX t [ EX '100' ] MEMBERS #{ member }
( SEXPIRE t '100' | SPERSIST t | STTL t ) MEMBERS #{ member }
MSETEX #{ s val } [ EX '100' ]
( DELEX s [ IFEQ val ] | DIGEST s | INCREX n )
( MOVE k db | COPY k k < DB db | REPLACE > | SWAPDB db db )
x1 ( FLUSHDB | FLUSHALL )
x30 SORT l ALPHA { ( STORE k | BY by | GET get | LIMIT '0' '9' ) }
x30 GEORADIUS g '13' '38' '900' KM { ( STORE k | STOREDIST k | COUNT '9' ) }
x30 GEORADIUSBYMEMBER g 'place1' '900' KM { ( STORE k | STOREDIST k | ASC ) }
x30 XREAD < COUNT '9' | COUNT '1' > STREAMS x x '0' '0'
x30 XREADGROUP { ( GROUP 'group1' consumer | COUNT '9' | NOACK ) } STREAMS x ( '0' | '>' )
";

/// The commands that create a key, by its first letter. `$` is the key and `@` its marker.
const SEEDS: [(&str, &[&str]); 7] = [
    ("snb", &["SET $ @000"]),
    ("l", &["RPUSH $ @ v1 @"]),
    ("h", &["HSET $ f1 @ f2 @ f3 @000"]),
    ("t", &["SADD $ @ m1 m2"]),
    ("zyg", &["GEOADD $ 13 38 @ 13.1 38 m1 13.2 38 place1"]),
    ("x", &["XADD $ 1-1 f @", "XGROUP CREATE $ group1 0", "XGROUP CREATE $ STREAMS 0"]),
    ("p", &["PFADD $ @"]),
];

/// As in Redis, read permission is enough for these to update a consumer group or a cached count.
const CHANGE_METADATA: [&str; 2] = ["xreadgroup", "pfcount"];

/// As in Redis, write permission is enough for these to return the entries that they claim.
const CLAIM_ENTRIES: [&str; 2] = ["xclaim", "xautoclaim"];

/// These name no keys. Only their command and database permissions apply.
const CHANGE_DATABASES: [&str; 3] = ["flushall", "flushdb", "swapdb"];

struct Bench {
    engine: Engine,
    original: Engine,
    /// Finds the keys that ACL checks.
    find: Finder,
    markers: BTreeMap<Place, String>,
    /// User `limited` may not read all keys, and user `n` may use all databases but `n`.
    acl: Acl,
    /// The commands that have looked up a key.
    covered: BTreeSet<&'static str>,
}

impl Bench {
    fn new(find: Finder) -> Self {
        let (mut engines, mut markers) = ([engine(), engine()], BTreeMap::new());
        for (letters, lines) in SEEDS {
            // The fourth key of each kind is missing.
            for key in letters.chars().flat_map(|it| (1..4).map(move |at| format!("{it}{at}"))) {
                let marker = format!("77{}", 1000 + markers.len());
                for line in lines.iter().map(|it| it.replace('$', &key).replace('@', &marker)) {
                    for engine in &mut engines {
                        assert_ne!(run_words(engine, Resp2, &words(&line))[0], b'-', "{line}");
                    }
                }
                markers.insert((0, key.as_bytes().into()), marker);
            }
        }
        let mut acl = Acl::default();
        acl.set_user(b"limited", &words("+@all ~?*")).unwrap();
        for denied in 0..DATABASES_DEFAULT {
            let others = (0..DATABASES_DEFAULT).filter(|it| *it != denied).map(|it| it.to_string());
            let rules = format!("+@all ~* &* db={}", others.collect::<Vec<_>>().join(","));
            acl.set_user(denied.to_string().as_bytes(), &words(&rules)).unwrap();
        }
        let [mut engine, original] = engines;
        // This refuses the few commands whose numbers would make them allocate a lot.
        check(&mut engine, &format!("RAFT.SETTING MEMORY {} 0", 64 << 20), "+OK\r\n");
        Self { engine, original, find, markers, acl, covered: BTreeSet::new() }
    }

    /// The keys that the current entry has written or deleted.
    fn changed(&self) -> Vec<Place> {
        let keyspace = &self.engine.keyspace;
        let is_gone = |place: &&Place| keyspace.peek(place.0, &place.1).is_none();
        let mut changed: Vec<Place> = self.markers.keys().filter(is_gone).cloned().collect();
        for database in keyspace.numbers().filter(|it| !keyspace.is_empty(*it)) {
            let is_changed = |version| database != 0 || version == keyspace.entry_index();
            let entries = keyspace.entries(database).filter(|it| is_changed(it.version()));
            changed.extend(entries.map(|entry| (database, entry.key.into())));
        }
        changed
    }

    /// Runs a command, undoes its changes, and returns what it did without being checked.
    fn run(&mut self, id: CommandId, argv: &[&[u8]]) -> Vec<String> {
        advance(&mut self.engine, 0);
        self.engine.keyspace.looked_up.replace(Some(BTreeSet::new()));
        let reply = run_words(&mut self.engine, Resp2, argv);
        let looked_up = self.engine.keyspace.looked_up.take().unwrap();
        let changed = self.changed();
        let mut unchecked = Vec::new();
        let databases = looked_up.iter().chain(&changed).map(|place| place.0);
        for database in databases.collect::<BTreeSet<_>>() {
            let checked = self.acl.check(database.to_string().as_bytes(), id, argv).unwrap();
            if checked.is_ok() {
                unchecked.push(format!("uses database {database}"));
            }
        }
        let name = spec(id).name;
        let user = self.acl.get(b"limited").unwrap();
        // SORT with BY or GET needs permission to read all keys.
        let reads_all = user.check_sort(CallSite::default(), id, argv).is_err();
        let checked = (self.find)(spec(id), argv);
        let needs = |key: &[u8], permission: fn(KeyAccess) -> bool| {
            checked.iter().any(|(at, access)| argv[*at] == key && permission(*access))
        };
        for (_, key) in &looked_up {
            self.covered.insert(name);
            if !reads_all && !needs(key, |_| true) {
                unchecked.push(format!("looks up {}", key.escape_ascii()));
            }
            let contains = |bytes: &[u8], marker: &String| {
                bytes.windows(marker.len()).any(|part| part == marker.as_bytes())
            };
            let Some(marker) = self.markers.get(&(0, key.clone())) else { continue };
            let mut others = changed.iter().filter(|(at, other)| (*at, other) != (0, key));
            let is_read = contains(&reply, marker)
                || others
                    .any(|(at, other)| contains(&content(&mut self.engine, *at, other), marker));
            let is_exempt = reads_all || CLAIM_ENTRIES.contains(&name);
            if is_read && !is_exempt && !needs(key, KeyAccess::reads) {
                unchecked.push(format!("reads {}", key.escape_ascii()));
            }
        }
        for (database, key) in &changed {
            let is_exempt = CHANGE_METADATA.contains(&name) || CHANGE_DATABASES.contains(&name);
            if !is_exempt && !needs(key, KeyAccess::writes) {
                unchecked.push(format!("writes {}", key.escape_ascii()));
            }
            self.engine.keyspace.remove(*database, key);
            if let Some(entry) = self.original.keyspace.peek(*database, key) {
                self.engine.keyspace.insert(*database, key, entry.value.to_value());
            }
        }
        unchecked
    }
}

/// The value of a key of any type, as text. DUMP would encode a marker as a number.
fn content(engine: &mut Engine, database: u8, key: &[u8]) -> Vec<u8> {
    let lines = ["GET", "LRANGE 0 -1", "HGETALL", "SMEMBERS", "ZRANGE 0 -1", "XRANGE - +"];
    let read = |line| {
        let mut argv = words(line);
        argv.insert(1, key);
        run_words_in(engine, database, Resp2, &argv)
    };
    lines.map(read).concat()
}

/// Changes a command with the help of another of the same name: it gets some of that one's options
/// again, or one of its arguments becomes the name of an option.
fn vary(line: &Line, other: &Line, rng: &mut Rng) -> Option<Line> {
    let options = |line: &Line| -> Vec<usize> {
        let is_option = |arg: &[u8]| arg.len() > 1 && arg.iter().all(u8::is_ascii_uppercase);
        (1..line.len()).filter(|at| is_option(&line[*at])).collect()
    };
    let from = *rng.pick(&options(other))?;
    let mut varied = line.clone();
    if rng.once_in(2) {
        let at = *rng.pick(&Vec::from_iter(1..line.len()))?;
        varied[at].clone_from(&other[from]);
    } else {
        let at = *rng.pick(&[options(line), vec![line.len()]].concat())?;
        let len = 1 + rng.below(3) as usize;
        varied.splice(at..at, other[from..].iter().take(len).cloned());
    }
    Some(varied)
}

#[test]
fn handlers_use_only_the_keys_and_databases_that_are_checked() {
    let mut families = grammar::read(&format!("{}{MORE_RULES}", grammar::TEXT)).unwrap();
    // Each command of a script is checked separately.
    let keyless = ["scripts", "functions", "transactions", "users", "connections", "messages"];
    families.retain(|family| !keyless.contains(&family.name.as_str()));
    let mut bench = Bench::new(used_keys);
    run_words(&mut bench.original, Resp2, &[b"SET", b"payload", b"v"]);
    let dumped = run_words(&mut bench.original, Resp2, &[b"DUMP", b"payload"]);
    bench.original.keyspace.remove(0, b"payload");
    let start = dumped.iter().position(|byte| *byte == b'\n').unwrap() + 1;
    let payloads = [dumped[start..dumped.len() - 2].to_vec()];
    let generator = Generator { families: &families, payloads: &payloads, libraries: &payloads };
    let mut lines: BTreeMap<CommandId, Vec<Line>> = BTreeMap::new();
    for step in (0..10).flat_map(|seed| generator.sequence(seed, 3000)) {
        let next = step.words.get(1).map(Vec::as_slice);
        let is_wanted =
            |id: &CommandId| spec(*id).is_of_engine(next.as_ref()) && !spec(*id).runs_script();
        if let Some(id) = lookup(&step.words[0]).filter(is_wanted) {
            lines.entry(id).or_default().push(step.words);
        }
    }
    let mut rng = Rng::new(1);
    for (id, lines) in &lines {
        for line in lines.iter().take(LINES_PER_COMMAND) {
            let other = rng.pick(lines).unwrap();
            let once = vary(line, other, &mut rng);
            let twice = once.as_ref().and_then(|once| vary(once, other, &mut rng));
            for line in [Some(line), once.as_ref(), twice.as_ref()].into_iter().flatten() {
                if !spec(*id).accepts(line.len()) {
                    continue;
                }
                let unchecked = bench.run(*id, &line.iter().map(Vec::as_slice).collect::<Vec<_>>());
                assert!(unchecked.is_empty(), "{}: {unchecked:?}", line.join(&b' ').escape_ascii());
            }
        }
    }
    let names =
        families.iter().flat_map(|it| &it.rules).filter_map(|it| it.name().into_iter().next());
    let missed: BTreeSet<_> = names
        .filter_map(|name| lookup(name.as_bytes()).map(spec))
        .filter(|spec| spec.is_of_engine(None) && !spec.key_specs().is_empty())
        .filter(|spec| !spec.runs_script())
        .map(|spec| spec.name)
        .filter(|name| !bench.covered.contains(name))
        .collect();
    assert!(missed.is_empty(), "these never reached a key: {missed:?}");
}

#[test]
fn keys_and_permissions_that_are_not_checked_are_detected() {
    let run = |find: Finder, line: &str| {
        let argv = words(line);
        Bench::new(find).run(lookup(argv[0]).unwrap(), &argv).join(", ")
    };
    let stores_twice = "GEORADIUS g1 13 38 900 KM STORE z1 STORE z4";
    assert_eq!(run(key_accesses, stores_twice), "looks up z4, writes z4");
    let write_only: Finder = |_, _| vec![(1, KeyAccess::DELETE), (2, KeyAccess::UPDATE)];
    assert_eq!(run(write_only, "RENAME h1 h4"), "reads h1");
    assert_eq!(run(|_, _| vec![(1, KeyAccess::ACCESS)], "LPOP l1"), "writes l1");
}
