//! The data of a migration from `a` to `b`. The tests of snapshots run the scenarios that take a
//! [`Reload`].

use std::collections::{BTreeMap, VecDeque};

use support::differential::generate::Generator;
use support::differential::grammar;

use super::*;
use crate::engine::base::records::CHUNK_BYTES;
use crate::engine::base::skew::{Skew, TargetClock};
use crate::engine::base::slot::key_slot;
use crate::engine::base::steps::Direction;
use crate::engine::command::{keys_of, spec};
use crate::engine::export::transfer::payload::{self, GRANT, RECORDS};
use crate::engine::export::transfer::{Failure, Sender};
use crate::engine::keyspace::{ADOPTED_MAX, EntryRef, Keyspace, digest_of};
use crate::engine::testing::exec;
use crate::engine::types::string::compression::tests::{compress_all, session, set};
use crate::engine::types::value::ValueRef;

const NEARLY_ALL: &str = "0-16382";

/// Replaces an engine with one that has loaded its snapshot.
type Reload = fn(&mut Engine);

pub(crate) struct Transfer {
    pub(crate) shards: Shards,
    sender: Sender,
    /// The pieces in flight.
    pieces: VecDeque<Vec<u8>>,
    units: u64,
    bytes_max: usize,
}

impl Transfer {
    /// Starts to move the keys with the tag `{b}`. Those with `{c}` stay.
    fn new(mut shards: Shards) -> Self {
        shards.start(SLOT_OF_B);
        Self::started(shards, SLOT_OF_B)
    }

    pub(super) fn started(shards: Shards, slots: &str) -> Self {
        let room = shards.b.keyspace.room_for_incoming();
        let sender = Sender::new(
            &shards.a,
            &slots.parse().unwrap(),
            room,
            shards.b.keyspace.spare_dictionaries(),
        );
        Self { shards, sender, pieces: VecDeque::new(), units: 0, bytes_max: usize::MAX }
    }

    /// Starts after these commands have run at the source.
    fn after(lines: &[&str]) -> Self {
        let mut shards = Shards::new();
        for line in lines {
            let reply = say(&mut shards.a, line);
            assert!(!reply.starts_with('-'), "{line}: {reply}");
        }
        Self::new(shards)
    }

    /// A migration for [`Transfer::restart`].
    pub(crate) fn of_nearly_all_slots() -> Self {
        let mut shards = Shards::owning(engine(), NEARLY_ALL, "16383");
        shards.start(NEARLY_ALL);
        Self::started(shards, NEARLY_ALL)
    }

    /// Starts again from an unsharded source, which is much faster than setting up shards.
    pub(crate) fn restart(&mut self, source: Engine, target: &Shard) {
        self.shards = Shards { a: source, b: engine() };
        self.shards.b.restore_shard(target.clone(), Default::default());
        self.sender =
            Sender::new(&self.shards.a, &NEARLY_ALL.parse().unwrap(), usize::MAX, ADOPTED_MAX);
        self.units = 0;
    }

    /// Brings the target up to date, and returns the bytes that this took.
    pub(crate) fn synchronize(&mut self) -> usize {
        self.copy();
        self.catch_up().unwrap();
        let bytes = self.pieces.iter().map(Vec::len).sum();
        self.deliver(usize::MAX);
        bytes
    }

    fn advance(&mut self) -> Result<(), Failure> {
        self.sender.advance(&mut self.shards.a.keyspace, self.bytes_max)?;
        self.catch_up()
    }

    fn catch_up(&mut self) -> Result<(), Failure> {
        self.sender.catch_up(&mut self.shards.a.keyspace, 1)?;
        self.pieces.extend(self.sender.take_pieces());
        tick(&mut self.shards.a, 0);
        Ok(())
    }

    fn copy(&mut self) {
        while !self.sender.is_following() {
            self.advance().unwrap();
        }
    }

    fn send(&mut self, payload: &[u8]) -> String {
        let (id, number) = (shard::encode(&JOB), self.units.to_string());
        self.units += 1;
        tick(&mut self.shards.b, 0);
        let argv: [&[u8]; 5] = [b"RAFT.SHARD", b"UNIT", &id, number.as_bytes(), payload];
        text(&run_words(&mut self.shards.b, Protocol::Resp2, &argv))
    }

    #[track_caller]
    fn deliver(&mut self, count: usize) {
        for piece in self.pieces.drain(..count.min(self.pieces.len())).collect::<Vec<_>>() {
            let reply = self.send(&piece);
            assert!(reply.starts_with(':'), "{reply}");
        }
    }

    /// The source keeps its keys, so that they can be compared.
    #[track_caller]
    pub(super) fn seal(&mut self) {
        self.copy();
        self.shards.freeze();
        self.sender.finish(&mut self.shards.a).unwrap();
        self.pieces.extend(self.sender.take_pieces());
        self.deliver(usize::MAX);
        apply(&mut self.shards.b, &Request::Seal { id: JOB, units: self.units });
    }

    /// Returns the target, which serves the slot.
    #[track_caller]
    fn complete(mut self) -> Engine {
        self.seal();
        (0..2).for_each(|_| self.shards.gossip());
        self.shards.b
    }

    #[track_caller]
    fn assert_discarded(&self, reason: &str) {
        let shard = state(&self.shards.b);
        let outcome = format!("{:?}", shard.history().last().map(|job| &job.outcome));
        assert!(shard.incoming().is_none() && outcome.contains(reason), "{outcome}");
    }
}

/// The keys of the moved slot, whether or not they are hidden. The order within hash tables is
/// left out, since it depends on the order of insertions and expirations.
fn contents(engine: &mut Engine) -> BTreeMap<String, u128> {
    let mut contents = BTreeMap::new();
    let mut visit = |_, entry: EntryRef<'_>| {
        let sum = |items: Vec<u128>| items.into_iter().fold(0, u128::wrapping_add);
        let digest = match entry.value {
            ValueRef::Set(set) => {
                let members = set.iter().map(|it| digest_of(&(&*it, set.deadline(&it))));
                digest_of(&(sum(members.collect()), set.encoding().name(), entry.deadline_ms))
            }
            ValueRef::Hash(hash) => {
                let fields = hash.iter().map(|it| digest_of(&(it, hash.deadline(it.0))));
                digest_of(&(sum(fields.collect()), hash.encoding().name(), entry.deadline_ms))
            }
            ValueRef::SortedSet(set) => {
                let members: Vec<_> = set.iter().map(|(it, score)| (it, score.to_bits())).collect();
                digest_of(&(members, set.encoding().name(), entry.deadline_ms))
            }
            _ => Keyspace::digest_of_value(entry),
        };
        if key_slot(entry.key) == key_slot(b"b") {
            contents.insert(text(entry.key), digest);
        }
        std::ops::ControlFlow::Continue(())
    };
    engine.keyspace.begin_walk();
    while engine.keyspace.walk_some(&mut visit) == crate::engine::keyspace::WalkProgress::Walking {}
    assert_eq!(engine.keyspace.memory(), engine.keyspace.recount_memory());
    contents
}

#[track_caller]
fn assert_same_contents(Shards { a, b }: &mut Shards, context: &str) {
    let now_ms = a.keyspace.clock_ms().max(b.keyspace.clock_ms());
    let [a, b] = [a, b].map(|engine| {
        tick(engine, now_ms - engine.keyspace.clock_ms());
        engine.expire_due(usize::MAX);
        contents(engine)
    });
    let different: Vec<_> =
        a.keys().chain(b.keys()).filter(|it| a.get(*it) != b.get(*it)).collect();
    assert!(different.is_empty() && !a.is_empty(), "{context}: {different:?}");
}

#[test]
fn compressed_values_keep_their_size_unless_the_target_can_adopt_no_dictionary() {
    for spare in [1, 0] {
        let mut shards = Shards::new();
        (0..600).for_each(|it| set(&mut shards.a, &format!("{{b}}{it}"), &session(it)));
        assert_eq!(compress_all(&mut shards.a, 0), 600);
        say(&mut shards.a, "RPUSH {b}list element");
        say(&mut shards.a, "EXPIRE {b}1 100");
        let (held, mut transfer) = (shards.a.keyspace.memory(), Transfer::new(shards));
        let slots = SLOT_OF_B.parse().unwrap();
        let with_room = |a: &Engine, room| Sender::new(a, &slots, room, spare);
        if spare == 0 {
            let mut cramped = with_room(&transfer.shards.a, held);
            assert!(cramped.advance(&mut transfer.shards.a.keyspace, usize::MAX).is_err());
        }
        transfer.sender = with_room(&transfer.shards.a, if spare == 0 { usize::MAX } else { held });
        transfer.seal();
        let target = &transfer.shards.b.keyspace;
        assert_eq!(target.compression_stats().values, 600 * spare);
        assert_eq!(target.memory() == held, spare == 1);
        assert_same_contents(&mut transfer.shards, "compressed");
    }
}

/// Commands that the differential test rarely or never generates.
const FURTHER: &str = "
== others
x20 RENAME k k
x10 PEXPIRE k ( '15' | '60' )
x20 HPEXPIRE h ( '15' | '900' ) FIELDS #{ field }
x20 SPEXPIRE t ( '0' | '15' | '900' ) MEMBERS #{ member }
x10 SADDEX t [ PX ( '15' | '900' ) ] MEMBERS #{ member }
x5 SPERSIST t MEMBERS #{ member }
x20 XADD x IDMP consumer field '*' field val
x5 XCFGSET x 'IDMP-MAXSIZE' ( '2' | '50' )
XADD x ( ACKED | DELREF ) MAXLEN '95' '*' field val
XNACK x group ( FAIL | SILENT ) IDS #{ id }
XACKDEL x group DELREF IDS #{ id }
x20 XREADGROUP GROUP group consumer COUNT '3' [ CLAIM '10' ] [ BLOCK '0' ] STREAMS x x '>' '>'
";

/// Creates two keys of each type with ARGV[1] elements, and enough other keys for several pieces.
const FILL: &str = "local function call(name, key, ...) redis.call(name, '{b}' .. key, ...) end
for k = 1, 2 do
    for i = 1, ARGV[1] + 0 do
        local long = ('long'):rep(i % 3 * ARGV[2])
        call('APPEND', 's' .. k, long)
        call('RPUSH', 'l' .. k, 'v' .. i % 9, long)
        call('HSET', 'h' .. k, 'f' .. i, long)
        call('SADD', 't' .. k, 'm' .. i .. long)
        call('ZADD', 'z' .. k, i % 50, 'm' .. i .. long)
        call('XADD', 'x' .. k, math.ceil(i / 4) .. '-*', 'f1', long)
    end
    local stream = '{b}x' .. k
    redis.call('XGROUP', 'CREATE', stream, 'group1', 0)
    redis.call('XREADGROUP', 'GROUP', 'group1', 'consumer1', 'COUNT', 9, 'STREAMS', stream, '>')
end
for i = 1, 100 do call('SET', 'other' .. i, ('v'):rep(8000)) end";

/// Moves the keys of a command into one slot. Returns `None` if it has no keys.
fn tagged(mut args: Vec<Vec<u8>>, tag: &str) -> Option<Vec<Vec<u8>>> {
    let argv: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
    let mut keys = keys_of(spec(lookup(argv[0])?), &argv);
    keys.sort_unstable();
    keys.dedup();
    keys.iter().for_each(|at| drop(args[*at].splice(..0, tag.bytes())));
    (!keys.is_empty()).then_some(args)
}

/// Whether a hash command sets a field twice, first to a value that ends the compact encoding. The
/// target gets only the second value, so its hash stays compact.
fn overwrites_long_value(words: &[Vec<u8>]) -> bool {
    let is_overwritten = |at: usize| words[at].len() > 64 && words[at..].contains(&words[at - 1]);
    words[0][0].eq_ignore_ascii_case(&b'H') && (3..words.len()).any(is_overwritten)
}

/// Runs a command for a session of its own, so that it can block.
fn run_for(engine: &mut Engine, session: u64, args: &[Vec<u8>]) {
    let arguments: Vec<&[u8]> = args[1..].iter().map(Vec::as_slice).collect();
    let (mut batch, caller) = (Batch::default(), Caller { session, protocol: Protocol::Resp2 });
    let id = lookup(&args[0]).unwrap();
    match spec(id).awaits {
        Some(_) => batch.push_for(caller, id, 0, &arguments),
        None => batch.push(id, 0, &arguments),
    }
    engine.begin_batch(MemberId(3));
    let now_ms = engine.keyspace.clock_ms();
    engine.apply_batch(batch.commands(), session, now_ms, &mut Reply::default());
}

pub(crate) fn run_random_commands(reload: Reload) {
    let mut families = grammar::read(&format!("{}{FURTHER}", grammar::TEXT)).unwrap();
    let of_sessions = ["scripts", "functions", "transactions", "users", "connections", "server"];
    families.retain(|family| !of_sessions.contains(&family.name.as_str()));
    let none = [b"none".to_vec()];
    let generator = Generator { families: &families, payloads: &none, libraries: &none };
    for seed in support::rng::simulation_seeds(0..12) {
        let (mut shards, mut random) = (Shards::new(), Random::new(seed));
        let (len, width) = [("5", "1"), ("140", "4"), ("140", "500")][seed as usize % 3];
        let fill = ["EVAL", FILL, "1", "b", len, width].map(str::as_bytes);
        assert_eq!(run_words(&mut shards.a, Protocol::Resp2, &fill), b"$-1\r\n");
        tick(&mut shards.b, 70 * (seed % 2));
        let mut transfer = Transfer::new(shards);
        for (number, step) in generator.sequence(seed, 1200).into_iter().enumerate() {
            let tag = if random.below(10) == 0 { "{c}" } else { "{b}" };
            if let Some(words) = tagged(step.words, tag).filter(|it| !overwrites_long_value(it)) {
                run_for(&mut transfer.shards.a, number as u64, &words);
            }
            match random.below(60) {
                0 | 1 if number > 200 => transfer.advance().unwrap(),
                2..6 => transfer.catch_up().unwrap(),
                6..9 => transfer.deliver(random.below(4)),
                9..14 => {
                    let Shards { a, b } = &mut transfer.shards;
                    [a, b].into_iter().for_each(|engine| tick(engine, 4));
                }
                14 if random.below(20) == 0 => reload(&mut transfer.shards.b),
                _ => {}
            }
        }
        transfer.seal();
        assert_same_contents(&mut transfer.shards, &format!("seed {seed}"));
        assert_eq!(transfer.shards.b.keyspace.len(0), contents(&mut transfer.shards.b).len());
    }
}

/// Its consumers, pending entries and producers span several chunks too.
const LARGE_STREAM: &str = "local long = ('n'):rep(2000)
for i = 1, 300 do redis.call('XADD', KEYS[1], 'IDMP', 'p' .. i % 3, i .. long, '*', 'f', long) end
for group = 1, 3 do
    redis.call('XGROUP', 'CREATE', KEYS[1], group, 0)
    for i = 1, 100 do
        redis.call('XREADGROUP', 'GROUP', group, i .. long, 'COUNT', 2, 'STREAMS', KEYS[1], '>')
    end
end
for i = 1, 9000 do redis.call('XADD', KEYS[1], '*', 'f', 'v') end
redis.call('XREADGROUP', 'GROUP', 2, 'all', 'STREAMS', KEYS[1], '>')
redis.call('XTRIM', KEYS[1], 'MAXLEN', 9200)";

pub(crate) fn send_large_values(reload: Reload) {
    let mut shards = Shards::new();
    run_words(&mut shards.a, Protocol::Resp2, &["EVAL", LARGE_STREAM, "1", "b"].map(str::as_bytes));
    run_words(&mut shards.a, Protocol::Resp2, &[b"SET", b"{b}string", &[7; 500_000]]);
    expect(&mut shards.a, &[("RENAME b {b}stream", "+OK"), ("SETBIT {b}bits 4000000 1", ":0")]);
    for number in 0..40 {
        let (name, ttl) = (format!("{number}{}", "x".repeat(10_000)), 1 + number / 20 * 9000);
        say(&mut shards.a, &format!("HSETEX {{b}}hash PX {ttl} FIELDS 1 {name} v"));
        say(&mut shards.a, &format!("SADDEX {{b}}set PX {ttl} MEMBERS 1 {name}"));
    }
    let mut transfer = Transfer::new(shards);
    advance(&mut transfer.shards.a, 5);
    tick(&mut transfer.shards.b, 5);
    while !transfer.sender.is_following() {
        transfer.sender.advance(&mut transfer.shards.a.keyspace, usize::MAX).unwrap();
    }
    transfer.catch_up().unwrap();
    assert!(transfer.pieces.iter().all(|piece| piece.len() < 3 * CHUNK_BYTES));
    while !transfer.pieces.is_empty() {
        transfer.deliver(1);
        reload(&mut transfer.shards.b);
    }
    transfer.seal();
    assert_same_contents(&mut transfer.shards, "");
}

#[test]
fn a_deadline_that_is_extended_in_flight_does_not_take_effect_at_the_target() {
    let mut transfer = Transfer::after(&["SET b v PX 100", "HSETEX {b}h PX 100 FIELDS 1 f v"]);
    transfer.copy();
    transfer.deliver(usize::MAX);
    expect(&mut transfer.shards.b, &[("SET a v PX 50", "+OK"), ("SET d v PX 150", "+OK")]);
    tick(&mut transfer.shards.b, 200);
    assert_eq!(transfer.shards.b.keyspace.len(0), 3, "only `a` has been removed");
    assert_eq!(transfer.shards.b.next_deadline(), None, "overdue keys must not cause ticks");
    expect(&mut transfer.shards.b, &[("EXISTS d", ":0")]);
    expect(&mut transfer.shards.a, &[("PERSIST b", ":1"), ("HPERSIST {b}h FIELDS 1 f", "*1|:1")]);
    transfer.catch_up().unwrap();
    transfer.deliver(usize::MAX);
    tick(&mut transfer.shards.b, 0);
    assert_eq!(transfer.shards.b.keyspace.len(0), 2);
    expect(&mut transfer.complete(), &[("EXISTS b {b}h", ":2")]);
}

#[test]
fn a_key_that_expires_during_the_handover_is_reported_by_its_new_owner() {
    let mut transfer = Transfer::after(&["SET b v PX 100"]);
    transfer.seal();
    let mut shards = transfer.shards;
    say(&mut shards.b, "RAFT.SETTING SET notify-keyspace-events Ex");
    for engine in [&mut shards.a, &mut shards.b] {
        tick(engine, 200);
        assert_eq!(engine.keyspace.len(0), 1);
    }
    (0..2).for_each(|_| shards.gossip());
    shards.b.keyspace.expire_due(1);
    assert_eq!(shards.b.keyspace.take_events().len(), 1);
}

#[test]
fn the_events_of_a_stalled_handover_are_published_only_if_it_succeeds() {
    for is_aborted in [false, true] {
        let mut transfer = Transfer::after(&["SET b v PX 100"]);
        transfer.seal();
        let Shards { a, b } = &mut transfer.shards;
        say(b, "RAFT.SETTING SET notify-keyspace-events Ex");
        tick(b, 5000);
        assert!(b.keyspace.is_empty(0));
        if is_aborted {
            apply(a, &Request::Cancel)
        } else {
            learn(a, b)
        }
        let outcome = Request::Learn { view: state(a).view().clone(), to: None };
        let (mut reply, mut random) = (Reply::default(), Random::new(0));
        b.context(&mut reply, 0, &mut random)
            .change_shard(|it| shard::apply(it, &outcome))
            .unwrap();
        let names: Vec<_> = b.keyspace.take_events().iter().map(|it| it.name).collect();
        assert_eq!(names, if is_aborted { vec![] } else { vec!["expired"] });
    }
}

#[test]
fn a_target_keeps_an_expired_key_that_the_source_has_not_reported() {
    let mut transfer = Transfer::after(&["SET b v PX 100"]);
    transfer.copy();
    advance(&mut transfer.shards.a, 200);
    transfer.catch_up().unwrap();
    transfer.deliver(usize::MAX);
    tick(&mut transfer.shards.b, 200);
    assert_eq!(transfer.shards.b.keyspace.len(0), 1);
}

#[test]
fn all_ttls_are_translated_to_the_clock_of_the_target() {
    for skew in [20_000, -20_000] {
        let mut transfer = Transfer::after(&["MSET {b}late v {b}never v"]);
        let clock = TargetClock { skew: Skew(skew), has_only_ttls: false };
        transfer.sender = transfer.sender.with_clock(clock);
        let Shards { a, b } = &mut transfer.shards;
        tick(if skew > 0 { b } else { a }, 20_000);
        // The first round is in the snapshot, and the second in the effects.
        for name in ["x", "y"] {
            let source = &mut transfer.shards.a;
            say(source, &format!("SET {{b}}{name} v PX 500"));
            say(source, &format!("HSETEX {{b}}h PX 500 FIELDS 1 {name} v"));
            say(source, &format!("SADDEX {{b}}s PX 500 MEMBERS 1 {name}"));
            transfer.synchronize();
        }
        say(&mut transfer.shards.a, "PEXPIRE {b}late 500");
        let cases = [
            ("PTTL {b}x", ":500|"),
            ("PTTL {b}y", ":500|"),
            ("PTTL {b}late", ":500|"),
            ("PTTL {b}never", ":-1|"),
            ("HPTTL {b}h FIELDS 2 x y", "*2|:500|:500|"),
            ("SPTTL {b}s MEMBERS 2 x y", "*2|:500|:500|"),
        ];
        expect(&mut transfer.complete(), &cases);
    }
}

#[test]
fn absolute_deadlines_keep_their_time_unless_the_target_has_only_ttls() {
    for (skew, has_only_ttls) in [(0, false), (200, false), (-200, false), (200, true)] {
        let mut transfer = Transfer::after(&[]);
        let clock = TargetClock { skew: Skew(skew), has_only_ttls };
        transfer.sender = transfer.sender.with_clock(clock);
        let Shards { a, b } = &mut transfer.shards;
        tick(if skew > 0 { b } else { a }, skew.unsigned_abs());
        let later = format!("PXAT {}", transfer.shards.a.keyspace.clock_ms() + 500);
        // The first round is in the snapshot, and the second in the effects.
        for round in ["x", "y"] {
            for (name, ttl) in [("a", &later[..]), ("r", "PX 500")] {
                let source = &mut transfer.shards.a;
                say(source, &format!("SET {{b}}{name}{round} v"));
                say(source, &format!("GETEX {{b}}{name}{round} {ttl}"));
                say(source, &format!("HSETEX {{b}}h {ttl} FIELDS 1 {name}{round} v"));
                say(source, &format!("SADDEX {{b}}s {ttl} MEMBERS 1 {name}{round}"));
            }
            transfer.synchronize();
        }
        let mut target = transfer.complete();
        target.step_clock(Direction::Back, 9000);
        let left = format!(":{}|", if has_only_ttls { 500 } else { 9500 - skew });
        let all = format!("*4|{left}{left}:500|:500|");
        let cases = [
            ("PTTL {b}ax", &left[..]),
            ("PTTL {b}ay", &left),
            ("PTTL {b}rx", ":500|"),
            ("PTTL {b}ry", ":500|"),
            ("HPTTL {b}h FIELDS 4 ax ay rx ry", &all),
            ("SPTTL {b}s MEMBERS 4 ax ay rx ry", &all),
        ];
        expect(&mut target, &cases);
    }
}

#[test]
fn a_target_dates_its_backups_after_those_of_the_source() {
    let date = |it: &Engine| it.history.backup_time(it.keyspace.backup_clock_ms());
    for (step_ms, has_only_ttls) in [(3_600_000, false), (3_600_000, true), (0, false)] {
        let mut shards = Shards::new();
        shards.a.step_clock(Direction::Forward, step_ms);
        shards.a.step_clock(Direction::Back, step_ms);
        let mut transfer = Transfer::new(shards);
        let clock = TargetClock { skew: Skew(0), has_only_ttls };
        transfer.sender = transfer.sender.with_clock(clock);
        let source_ms = date(&transfer.shards.a);
        let target = transfer.complete();
        match step_ms > 0 && !has_only_ttls {
            true => assert!(date(&target) > source_ms),
            false => assert!(target.keyspace.steps.is_empty()),
        }
    }
}

#[test]
fn a_target_whose_clock_is_ahead_keeps_a_key_that_the_source_still_serves() {
    let mut transfer = Transfer::after(&[]);
    let clock = TargetClock { skew: Skew(20_000), has_only_ttls: false };
    transfer.sender = transfer.sender.with_clock(clock);
    tick(&mut transfer.shards.b, 20_000);
    let soon = transfer.shards.a.keyspace.clock_ms() + 500;
    say(&mut transfer.shards.a, &format!("SET b v PXAT {soon}"));
    transfer.synchronize();
    tick(&mut transfer.shards.b, 100);
    say(&mut transfer.shards.a, "PERSIST b");
    expect(&mut transfer.complete(), &[("PTTL b", ":-1|")]);
}

#[test]
fn a_step_of_either_clock_aborts_a_migration() {
    let mut transfer = Transfer::after(&["SET {b}k v PX 500"]);
    transfer.synchronize();
    transfer.shards.b.step_clock(Direction::Forward, 9000);
    transfer.assert_discarded("the clock of the target shard has stepped");
    transfer.shards.a.step_clock(Direction::Forward, 9000);
    assert!(state(&transfer.shards.a).sending().is_none());
    expect(&mut transfer.shards.a, &[("PTTL {b}k", ":500|")]);
}

#[test]
fn only_the_locks_that_have_changed_are_sent_during_the_pause() {
    let mut transfer = Transfer::after(&[]);
    (0..3000).for_each(|it| drop(say(&mut transfer.shards.a, &format!("LOCK {{b}}{it} ann 9000"))));
    transfer.copy();
    while transfer.sender.has_locks_left() {
        transfer.sender.copy_locks(&mut transfer.shards.a).unwrap();
    }
    transfer.synchronize();
    let source = &mut transfer.shards.a;
    for line in ["LOCK b bob 9000", "DEL {b}1 {b}2 {b}3", "LOCK {b}2 ann 9000", "SET {b}3 ann"] {
        say(source, line);
    }
    exec(source, &["DEL {b}4", "SET {b}4 ann"]);
    transfer.sender.finish(source).unwrap();
    assert!(transfer.synchronize() < 1000);
    let tokens = |engine: &Engine| -> Vec<_> {
        engine.locks().grants().iter().map(|(place, it)| (text(&place.1), it.token)).collect()
    };
    assert_eq!(tokens(&transfer.shards.b).len(), 2999);
    assert_eq!(tokens(&transfer.shards.b), tokens(&transfer.shards.a));
}

#[test]
fn a_silent_source_delays_no_lock_and_other_expiry_only_briefly() {
    let mut transfer = Transfer::after(&[]);
    transfer.seal();
    let target = &mut transfer.shards.b;
    expect(target, &[("SET d v PX 50", "+OK"), ("LOCK a ann 100", ":")]);
    assert_eq!(say_in(target, (1, 0), "LOCK a bob 9000 WAIT 9000"), "blocked");
    tick(target, 100);
    assert!(served(target)[0].starts_with("1=:"));
    assert_eq!(target.keyspace.next_deadline(), Some(target.keyspace.clock_ms() + 1900));
    tick(target, 1900);
    assert_eq!(target.keyspace.len(0), 1);
}

#[test]
fn a_lease_is_not_shortened_by_a_clock_that_is_ahead() {
    let mut transfer = Transfer::after(&["LOCK b ann 1000", "LOCK c ann 1000"]);
    let token = say(&mut transfer.shards.a, "LOCK b ann 1000");
    tick(&mut transfer.shards.a, 400);
    tick(&mut transfer.shards.b, 5000);
    let mut target = transfer.complete();
    assert_eq!(target.locks().grants().len(), 1);
    let cases = [("PTTL b", ":600|"), ("LOCK b bob 9", "$-1"), ("LOCK b ann 9", &token)];
    expect(&mut target, &cases);
}

#[test]
fn tokens_keep_growing_at_a_clock_that_is_behind() {
    let mut transfer = Transfer::after(&[]);
    tick(&mut transfer.shards.a, 5000);
    let token = |reply: String| reply.trim_matches([':', '|']).parse::<u64>().unwrap();
    let old = token(say(&mut transfer.shards.a, "LOCK b ann 1000"));
    expect(&mut transfer.shards.a, &[("UNLOCK b ann", ":1")]);
    assert_eq!(token(say(&mut transfer.complete(), "LOCK b bob 1000")), old + 1);
}

#[test]
fn a_rolled_back_script_and_a_redis_replica_do_not_affect_the_copy() {
    let mut transfer = Transfer::after(&["RPUSH b 1"]);
    transfer.copy();
    let source = &mut transfer.shards.a;
    source.keyspace.record_effects(usize::MAX);
    let stopped = "EVAL \"redis.call('RPUSH', KEYS[1], 2) return ('x'):rep(1e12)\" 1 b";
    expect(
        source,
        &[(stopped, "-ERR Script was stopped"), ("SET c v", "+OK"), ("RPUSH b 3", ":2")],
    );
    let recorded = source.keyspace.effects().unwrap().take().unwrap();
    let replicated = text(&recorded.parts(true).collect::<Vec<_>>().concat());
    assert_eq!([replicated.matches("|SET|").count(), replicated.matches("RPUSH").count()], [1, 1]);
    source.keyspace.stop_recording();
    expect(source, &[("RPUSH b 4", ":3")]);
    expect(&mut transfer.complete(), &[("LRANGE b 0 -1", "*3|$1|1|$1|3|$1|4|"), ("DBSIZE", ":1")]);
}

#[test]
fn the_source_fails_when_its_buffer_overflows() {
    let mut transfer = Transfer::after(&[]);
    transfer.bytes_max = 1000;
    transfer.copy();
    expect(&mut transfer.shards.a, &[("SETRANGE c 2000 x", ":2001")]);
    assert_eq!(transfer.catch_up(), Ok(()));
    expect(&mut transfer.shards.a, &[("SETRANGE b 2000 x", ":2001")]);
    assert_eq!(transfer.catch_up(), Err(Failure::Overflow(1000)));
}

#[test]
fn a_cache_evicts_no_incoming_key_and_discards_a_copy_that_outgrows_it() {
    let mut shards = Shards::new();
    expect(&mut shards.a, &[("SETRANGE b 100000 x", ":")]);
    let settings = "RAFT.SETTING SET maxmemory 1000000 maxmemory-policy allkeys-random";
    expect(&mut shards.b, &[(settings, "+OK")]);
    let mut transfer = Transfer::new(shards);
    transfer.copy();
    transfer.deliver(usize::MAX);
    let target = &mut transfer.shards.b;
    expect(target, &[("SETRANGE a 2000000 x", ":")]);
    assert!(!target.keyspace.evict(0, b"b", u64::MAX));
    assert_eq!((target.keyspace.force_evictions(0, &|_, _| false), contents(target).len()), (1, 1));
    assert!(!target.keyspace.has_evictable_key());

    expect(&mut transfer.shards.a, &[("APPEND b x", ":"), ("SETRANGE b 2000000 x", ":")]);
    transfer.catch_up().unwrap();
    let piece = transfer.pieces.pop_front().unwrap();
    assert!(transfer.send(&piece).starts_with("-ERR the target shard lacks the memory"));
    transfer.assert_discarded("lacks the memory");
}

fn operation(argv: &[&[u8]]) -> Vec<u8> {
    let mut out = Reply::default();
    payload::write(&mut out, argv, &[]);
    out.buffer
}

#[test]
fn a_unit_can_change_only_the_keys_of_its_job() {
    let of_line = |line| operation(&words(line).iter().map(Vec::as_slice).collect::<Vec<_>>());
    let shape = [1 << 24, 1, 0, 0, 0, 0, 1, 1].map(u32::to_le_bytes);
    let cases = [
        (operation(&[RECORDS, shape.as_flattened(), b"av"]), "malformed"),
        (operation(&[GRANT, b"a", b"v", b"1", b"1"]), "malformed"),
        (of_line("DEL b a"), "malformed"),
        (of_line("RENAME b a"), "malformed"),
        (of_line("FLUSHALL"), "malformed"),
        (of_line("REPLAY 1 0 EVAL \"return 1\" 1 b"), "malformed"),
        (of_line("LSET b 0 v"), "lset: ERR no such key"),
        (b"*99999999999\r\n".to_vec(), "malformed"),
    ];
    for (payload, reason) in cases {
        let mut transfer = Transfer::after(&[]);
        expect(&mut transfer.shards.b, &[("SET a v", "+OK")]);
        assert!(transfer.send(&payload).contains(reason), "{}", text(&payload));
        transfer.assert_discarded(reason);
        assert!(transfer.send(b"").contains("no such migration"));
        expect(
            &mut transfer.shards.b,
            &[("GET a", "$1|v|"), ("SET d v PX 5", "+OK"), ("PTTL d", ":5")],
        );
    }
}

pub(crate) fn send_corrupt_units(reload: Reload) {
    let mut transfer = Transfer::after(&[
        "LOCK b ann 1000",
        "RPUSH {b}1 a b",
        "SADDEX {b}2 PX 99 MEMBERS 2 a b",
        "HSETEX {b}3 PX 99 FIELDS 1 a b",
        "ZADD {b}4 1 a 2 b",
        "XADD {b}5 IDMP p n * a b c d",
        "XGROUP CREATE {b}5 g 0",
        "XREADGROUP GROUP g c STREAMS {b}5 >",
        "SADD {b}6 1 2",
    ]);
    transfer.copy();
    expect(&mut transfer.shards.a, &[("XADD {b}5 * a b", "$"), ("ZADD {b}4 3 c", ":1")]);
    transfer.shards.freeze();
    transfer.sender.finish(&mut transfer.shards.a).unwrap();
    transfer.pieces.extend(transfer.sender.take_pieces());
    let intact: Vec<u8> = transfer.pieces.drain(..).flatten().collect();
    // Setting up shards takes much longer than a unit, so the target is reset instead.
    let accepted = state(&transfer.shards.b).clone();
    for at in 0..intact.len() {
        let mut payload = intact.clone();
        payload[at] ^= [1, 0x82, 1][at % 3];
        transfer.shards.b.keyspace.flush_all();
        transfer.shards.b.restore_shard(accepted.clone(), Default::default());
        transfer.units = 0;
        transfer.send(&payload);
        if at % 32 == 0 {
            reload(&mut transfer.shards.b);
        }
        let target = &mut transfer.shards.b;
        target.keyspace.begin_walk();
        target.keyspace.walk_some(|_, entry| {
            crate::engine::export::rdb::dump(entry.value);
            std::ops::ControlFlow::Continue(())
        });
        assert_eq!(target.panics.take_unlogged(), [""; 0], "{at}");
    }
}

#[test]
fn migrateslots_has_the_errors_of_valkey_and_queues_all_jobs_or_none() {
    let mut shards = Shards::new();
    let (own, other, unknown) = ("a".repeat(40), "b".repeat(40), "c".repeat(40));
    for (engine, id) in [(&mut shards.a, &own), (&mut shards.b, &other)] {
        let mut details = state(engine).view().own().details.clone();
        details.nodes.last_mut().unwrap().id.clone_from(id);
        apply(engine, &Request::Describe(details));
    }
    shards.gossip();
    for (arguments, expected) in [
        ("1", "-ERR No end slot for final slot range"),
        ("1 2", "-ERR syntax error"),
        ("a 2 NODE B", "-ERR No slot ranges specified"),
        ("1 2 3 NODE B", "-ERR Invalid or out of range slot"),
        ("2 1 NODE B", "-ERR Start slot number 2 is greater than end slot number 1."),
        ("1 5 3 7 NODE B", "-ERR Slot range 3-7 overlaps with previous range 1-5."),
        ("9000 9001 NODE B", "-ERR Slots are not served by this node."),
        ("7000 9001 NODE B", "-ERR Requested slots span multiple shards"),
        ("1 2 NODE x", "-ERR Invalid node name: x"),
        (&format!("1 2 NODE {unknown}"), "-ERR Unknown node name: cc"),
        (&format!("1 2 NODE {own}"), "-ERR Target node can not be this node."),
        ("1 5 NODE B SLOTSRANGE 3 7 NODE B", "-ERR Slot ranges in migrations overlap"),
        ("1 5 NODE B x", "-ERR syntax error"),
        ("7 7 1 5 NODE B SLOTSRANGE 9 9 NODE B", "+OK"),
        ("5 6 NODE B", "-ERR I am already migrating slot 5."),
    ] {
        let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {}", arguments.replace('B', &other));
        expect(&mut shards.a, &[(&line, expected)]);
    }
    let listed = say(&mut shards.a, "CLUSTER GETSLOTMIGRATIONS");
    assert!(listed.starts_with("*2|*34|$4|name|$40|") && listed.contains("|1-5 7-7|"), "{listed}");
    assert!(listed.contains("|create_time|:1700000000|"), "{listed}");
    let of_valkey_cli = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE\0", "20", "20", "NODE", &other];
    let reply = run_words(&mut shards.a, Protocol::Resp2, &of_valkey_cli.map(str::as_bytes));
    assert_eq!(reply, b"+OK\r\n");
}
