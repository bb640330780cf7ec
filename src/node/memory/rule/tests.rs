//! A seeded simulation of a node that follows the rule, among fast, slow and stalled clients. It
//! may also keep expendable memory, and run requests that cannot wait.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};

use super::timers::{SLOW_MS, STALL_MS, SURVEY_MS};
use super::*;
use crate::base::random::Random;
use crate::engine::state::sessions::receipts::Spilled;
use crate::level::Level;
use crate::node::memory::kept_snapshot::Snapshot;
use crate::node::memory::{Bound, Charge, Expendable, Ledger, Limits};
use crate::numbers::{Index, Millis};

const MIB: usize = 1 << 20;
const CLIENTS: usize = 2000;

/// Clients start transfers for this long.
const LOAD_MS: Millis = 8000;

/// A receipt is released after this many others.
const UNRELEASED: usize = 40;

/// The simulated process. Its gauges are plain functions, so only one world can exist at a time.
static LEDGER: LazyLock<Arc<Ledger>> = LazyLock::new(|| {
    let in_use = || Pool::ALL.iter().map(|it| LEDGER.used(*it) as u64).sum();
    Ledger::with_gauges(0, in_use, || FLUSHED_BYTES.load(Relaxed))
});
static FLUSHED_BYTES: AtomicU64 = AtomicU64::new(0);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Link {
    Fast,
    Slow,
    Stalled,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    Idle,
    Waiting,
    /// No source means committed output.
    Holding(Option<Source>),
    Gone,
}

struct Client {
    link: Link,
    bytes: usize,
    /// It gets broadcasts or replies to writes.
    is_committed: bool,
    pace: Pace,
    state: State,
    since_ms: Millis,
}

#[derive(Debug, Default)]
struct Tally {
    waits: usize,
    shares: usize,
    turns: usize,
    pauses: usize,
    stalled: usize,
    sacrificed: usize,
    /// How often each of [`Extras::held`] has given way.
    freed: [usize; 5],
}

/// The expendable memory of a world, and the charges that show the rest of it to the ledger.
struct Extras {
    is_automatic: bool,
    log: Charge,
    caches: Charge,
    base: Charge,
    clients: Charge,
    receipts: VecDeque<Arc<dyn Spilled>>,
    freed: [usize; 5],
}

impl Extras {
    fn new(pools: Pools, is_dense: bool, is_automatic: bool) -> Self {
        LEDGER.set_limits(Limits { usable: pools.limit(), ..LEDGER.limits() });
        LEDGER.set_dense(is_dense);
        LEDGER.kept_snapshot.lock().is_automatic = is_automatic;
        let [log, caches, base, clients] =
            [Pool::Replication, Pool::Scratch, Pool::State, Pool::Clients]
                .map(|it| LEDGER.charge(it));
        Self { is_automatic, log, caches, base, clients, receipts: VecDeque::new(), freed: [0; 5] }
    }

    /// The sizes of the snapshot, the flushed data, the log, the caches and the receipts.
    fn held(&self) -> [usize; 5] {
        let snapshot = LEDGER.kept_snapshot.lock().complete_bytes();
        let (flushed, log) = (FLUSHED_BYTES.load(Relaxed) as usize, self.log.bytes());
        let receipts = LEDGER.used(Pool::Replication) - snapshot - log;
        [snapshot, flushed, log, self.caches.bytes(), receipts]
    }

    /// Takes a snapshot and flushes a database, as far as memory is free. A configured snapshot and
    /// the caches borrow memory.
    fn fill(&mut self) {
        let pools = LEDGER.pools();
        let free = (pools.lend_below() / 8 * 5).saturating_sub(LEDGER.in_use()) as usize;
        self.caches.set(if self.is_automatic { 0 } else { LEDGER.room(Pool::Scratch) / 2 });
        let mut charge = LEDGER.charge(Pool::Replication);
        charge.set(if self.is_automatic { free } else { LEDGER.room(Pool::Replication) / 3 * 2 });
        let (index, level, databases, chunks) = (Index(1), Level::HIGHEST, Vec::new(), Vec::new());
        let snapshot = Snapshot { index, level, unix_ms: 0, log_ms: 0, databases, chunks, charge };
        LEDGER.kept_snapshot.lock().complete = Some(snapshot);
        FLUSHED_BYTES.store(pools.lend_below().saturating_sub(LEDGER.in_use()) / 8, Relaxed);
    }

    /// Lets what is expendable grow up to the ceiling, and runs a request that cannot wait.
    fn tick(&mut self, random: &mut Random) {
        let pools = LEDGER.pools();
        let step = pools.step() as usize;
        if LEDGER.headroom() >= 2 * step {
            self.log.set((self.log.bytes() + step / 2).min(pools.log() as usize));
            self.caches.set(self.caches.bytes() + step / 16);
            // Untouched zeros take no real memory.
            let len = random.below(step) >> random.below(3);
            self.receipts.extend(LEDGER.spill(len, &mut || vec![0; len]));
        }
        self.receipts.drain(..self.receipts.len().saturating_sub(UNRELEASED));
        self.make_room(random.below(pools.size(Pool::Scratch) as usize));
    }

    /// Does what the ledger and the owners do about an allocation, and checks the outcome.
    fn make_room(&mut self, bytes: usize) {
        let (pools, before) = (LEDGER.pools(), self.held());
        let size = || LEDGER.in_use_with_spare() + bytes as u64;
        let is_plentiful = size() < pools.lend_below() / 4 * 3;
        let fits = LEDGER.make_room(bytes, Bound::Process(pools.shed_above()));
        let [_, flushed, log, caches, _] = before;
        let kept = LEDGER.kept_below(Expendable::FlushedData(0), flushed, bytes);
        FLUSHED_BYTES.store(flushed.min(kept) as u64, Relaxed);
        assert!(!fits || size() <= pools.shed_above(), "{bytes} do not fit");
        self.log.set(log.min(LEDGER.kept_below(Expendable::Log, log, 0)));
        self.caches.set(if LEDGER.must_free(Expendable::Caches, caches, 0) { 0 } else { caches });
        LEDGER.receipts.give_way(&LEDGER, 0);

        let after = self.held();
        let automatic = if self.is_automatic { after[0] } else { 0 };
        assert!(!is_plentiful || after == before, "{before:?} became {after:?} without need");
        assert!(automatic == 0 || after == before, "the automatic snapshot goes first");
        assert!(fits || automatic + after[1] == 0, "{after:?} is in the way of {bytes}");
        let kept = (after[0] + after[4]) as u64;
        assert!(fits || kept <= pools.size(Pool::Replication), "{after:?} is borrowed");
        assert!(after[4] == before[4] || after[0] == 0, "{after:?}: the receipts go last");
        (0..5).for_each(|at| self.freed[at] += usize::from(after[at] < before[at]));
    }
}

impl Drop for Extras {
    fn drop(&mut self) {
        LEDGER.kept_snapshot.lock().complete = None;
        FLUSHED_BYTES.store(0, Relaxed);
    }
}

struct World {
    pools: Pools,
    is_cache: bool,
    /// The process and its data.
    base: usize,
    cut: usize,
    held: usize,
    share_used: usize,
    is_turn_taken: bool,
    paused_ms: Millis,
    now_ms: Millis,
    clients: Vec<Client>,
    queue: VecDeque<usize>,
    extras: Option<Extras>,
    tally: Tally,
}

impl World {
    fn new(limit: usize, has_committed: bool, random: &mut Random) -> Self {
        let is_cache = random.below(2) == 0;
        let pools = Pools::of(limit as u64).dense(is_cache);
        let modest = Usage::new(pools, 0, 0, 0).modest_bytes();
        let client = |_| Client {
            link: [Link::Fast, Link::Fast, Link::Slow, Link::Stalled][random.below(4)],
            bytes: FREE_BYTES + (random.below(4 * modest) >> random.below(8)),
            is_committed: has_committed && random.below(2) == 0,
            pace: Pace::Unknown,
            state: State::Idle,
            since_ms: 0,
        };
        Self {
            pools,
            is_cache,
            clients: (0..CLIENTS).map(client).collect(),
            base: 24 * MIB + pools.cache() as usize / (1 + random.below(2)),
            cut: 0,
            held: 0,
            share_used: 0,
            is_turn_taken: false,
            paused_ms: 0,
            now_ms: 0,
            queue: VecDeque::new(),
            extras: None,
            tally: Tally::default(),
        }
    }

    fn usage(&self, claimed: usize) -> Usage {
        let (replication, scratch) = (LEDGER.used(Pool::Replication), LEDGER.used(Pool::Scratch));
        let used = self.base - self.cut + self.held + replication + scratch;
        let usage = Usage::new(self.pools, used, self.held, replication);
        assert!(usage.used as u64 <= self.pools.shed_above(), "{usage:?}");
        Usage { claimed, share_used: self.share_used, ..usage }
    }

    fn with_extras(&mut self, act: impl FnOnce(&mut Extras)) {
        if let Some(extras) = &mut self.extras {
            extras.base.set(self.base - self.cut);
            extras.clients.set(self.held);
            act(extras);
            self.tally.freed = extras.freed;
        }
    }

    fn set(&mut self, at: usize, state: State) {
        let client = &mut self.clients[at];
        for (state, sign) in [(client.state, -1), (state, 1)] {
            let State::Holding(source) = state else { continue };
            let add = |sum: usize| sum.checked_add_signed(sign * client.bytes as isize).unwrap();
            self.held = add(self.held);
            match source {
                Some(Source::Share) => self.share_used = add(self.share_used),
                Some(Source::Turn) => self.is_turn_taken = sign > 0,
                _ => {}
            }
        }
        (client.state, client.since_ms) = (state, self.now_ms);
    }

    fn transfer(&mut self, random: &mut Random) {
        for at in 0..CLIENTS {
            let Client { link, state, since_ms, ref mut pace, .. } = self.clients[at];
            match (state, link) {
                (State::Holding(_), Link::Fast) => *pace = Pace::Fast,
                (State::Holding(_), Link::Slow) if self.now_ms > since_ms + 2 * STALL_MS => {
                    *pace = Pace::Slow
                }
                (State::Idle, _) if self.now_ms < LOAD_MS && random.below(40) == 0 => {
                    self.set(at, State::Waiting);
                    self.queue.push_back(at);
                    continue;
                }
                _ => continue,
            }
            self.set(at, State::Idle);
        }
    }

    /// Returns the committed output that has to wait.
    fn grant(&mut self) -> usize {
        let (mut claimed, mut paused) = (0, 0);
        for at in std::mem::take(&mut self.queue) {
            let (Client { bytes, pace, is_committed, .. }, usage) =
                (&self.clients[at], self.usage(claimed));
            let (bytes, pace, is_committed) = (*bytes, *pace, *is_committed);
            let turn = if claimed == 0 && !self.is_turn_taken { Turn::Offered } else { Turn::None };
            let demand = match is_committed {
                true => Demand::Committed { bytes, backlog: self.held },
                false => Demand::Client(Ask { bytes, pace, turn, ..Ask::default() }),
            };
            if let Decision::Grant(source) = decide(&usage, demand) {
                assert_ne!(source, Source::LastResort);
                self.tally.shares += usize::from(source == Source::Share);
                self.tally.turns += usize::from(source == Source::Turn);
                self.with_extras(|it| it.make_room(bytes));
                self.set(at, State::Holding(Some(source).filter(|_| !is_committed)));
                continue;
            }
            let reserved = claimed + self.pools.size(Pool::Replication) as usize;
            let needed = (usage.used + reserved + bytes) as u64;
            assert!(needed > self.pools.lend_below(), "{bytes} wait for free memory: {usage:?}");
            let first = if is_committed { &mut paused } else { &mut claimed };
            *first = if *first == 0 { bytes } else { *first };
            self.tally.waits += 1;
            self.queue.push_back(at);
        }
        self.with_extras(|it| {
            it.make_room(2 * claimed);
            let is_in_the_way = it.is_automatic && it.held()[0] > 0 && claimed + paused > 0;
            assert!(!is_in_the_way, "clients wait for the automatic snapshot");
        });
        paused
    }

    fn relieve(&mut self, paused: usize) {
        self.tally.pauses += usize::from(paused > 0);
        self.paused_ms = if paused > 0 { self.paused_ms + SURVEY_MS } else { 0 };
        let age = |it: &Client| self.now_ms - it.since_ms;
        let is_slow = |it: &Client| matches!(it.state, State::Holding(_)) && age(it) >= SLOW_MS;
        let is_stalled = |it: &Client| it.link == Link::Stalled && age(it) >= STALL_MS;
        let slow = self.clients.iter().zip(0..).filter(|it| is_slow(it.0));
        let mut slow = Vec::from_iter(slow.map(|(it, at)| (is_stalled(it), it.bytes, at)));
        slow.sort_unstable();
        loop {
            let holders = Holders {
                has_slow: !slow.is_empty(),
                has_stalled: slow.last().is_some_and(|it| it.0),
                has_waiting: !self.queue.is_empty(),
                overdue_bytes: if self.paused_ms >= STALL_MS { paused } else { 0 },
                ..Holders::default()
            };
            match decide(&self.usage(0), Demand::Node(holders)) {
                Decision::Free(Remedy::Stalled) => self.tally.stalled += 1,
                Decision::Free(Remedy::Slow) => {
                    assert!(self.paused_ms >= STALL_MS && !holders.has_stalled);
                    self.tally.sacrificed += 1;
                }
                Decision::Free(Remedy::Largest) => panic!("a fast client may be disconnected"),
                Decision::Free(Remedy::Cache) if self.is_cache => {
                    let cut_max = self.pools.cache() as usize / CACHE_SHARE;
                    let wanted = slow.iter().map(|it| it.1).sum::<usize>().min(cut_max);
                    return self.cut = self.cut.max(wanted);
                }
                _ => return,
            }
            self.set(slow.pop().unwrap().2, State::Gone);
        }
    }

    fn run(mut self, random: &mut Random) -> Tally {
        self.with_extras(Extras::fill);
        while self.now_ms < LOAD_MS || !self.queue.is_empty() {
            assert!(self.now_ms < 300_000, "{} clients starve", self.queue.len());
            self.now_ms += SURVEY_MS;
            self.transfer(random);
            self.with_extras(|it| it.tick(random));
            // Only slow and stalled clients hold memory now.
            let usage = self.usage(usize::MAX / 2);
            let ask = Ask { bytes: usage.modest_bytes(), pace: Pace::Fast, ..Ask::default() };
            assert_ne!(decide(&usage, Demand::Client(ask)), Decision::Wait, "{usage:?}");
            let paused = self.grant();
            self.relieve(paused);
        }
        self.tally
    }
}

#[test]
fn thousands_of_clients_keep_every_promise_at_every_limit() {
    let mut freed = [0; 5];
    for seed in support::rng::simulation_seeds(0..2) {
        for limit in [128, 256, 1024, 4096, 65_536].map(|it| it * MIB) {
            for has_committed in [false, true] {
                let mut random = Random::new(seed ^ limit as u64);
                let tally = World::new(limit, has_committed, &mut random).run(&mut random);
                println!("seed {seed}, {} MiB, {has_committed}: {tally:?}", limit / MIB);
                assert!(tally.waits > 0 && tally.shares > 0 && tally.stalled > 0);
                assert!(has_committed || tally.turns > 0 && tally.pauses + tally.sacrificed == 0);
            }
            let mut random = Random::new(!seed ^ limit as u64);
            let mut world = World::new(limit, random.below(2) == 0, &mut random);
            world.extras = Some(Extras::new(world.pools, world.is_cache, seed % 2 == 0));
            let tally = world.run(&mut random);
            println!("seed {seed}, {} MiB, with extras: {tally:?}", limit / MIB);
            (0..5).for_each(|at| freed[at] += tally.freed[at]);
        }
    }
    assert!(freed.iter().all(|it| *it > 0), "{freed:?}");
}

#[test]
fn a_new_client_gets_four_mebibytes_of_a_gibibyte_even_at_the_ceiling() {
    for is_dense in [false, true] {
        let mut usage = Usage::new(Pools::of(1 << 30).dense(is_dense), 0, 0, 0);
        usage.used = usage.ceiling();
        let decisions = [(4, Pace::Unknown), (5, Pace::Fast)].map(|(size, pace)| {
            decide(&usage, Demand::Client(Ask { bytes: size * MIB + 1000, pace, ..Ask::default() }))
        });
        assert_eq!(decisions, [Decision::Grant(Source::Share), Decision::Wait]);
    }
}

#[test]
fn slow_clients_get_only_the_part_of_the_share_that_new_clients_do_not_need() {
    for limit in [128, 256, 1024, 65_536] {
        let mut usage = Usage::new(Pools::of(limit << 20), 0, 0, 0);
        usage.used = usage.threshold;
        let is_granted = |usage: &Usage, bytes, pace| {
            decide(usage, Demand::Client(Ask { bytes, pace, ..Ask::default() })) != Decision::Wait
        };
        while is_granted(&usage, 60_000, Pace::Slow) {
            usage.share_used += 60_000;
        }
        assert!(usage.share_used > 10 * 60_000, "{usage:?}");
        assert!(is_granted(&usage, usage.modest_bytes(), Pace::Unknown), "{usage:?}");
    }
}

#[test]
fn remedies_come_in_order_and_spare_clients_that_are_not_the_cause() {
    let slow = Holders { has_slow: true, ..Holders::default() };
    let stalled = Holders { has_stalled: true, ..slow };
    for (used, clients, holders, expected) in [
        (180, 50, stalled, None),
        (200, 50, Holders::default(), Some(Remedy::Spare)),
        (200, 50, stalled, Some(Remedy::Cache)),
        (200, 50, Holders { has_waiting: true, ..stalled }, Some(Remedy::Stalled)),
        (238, 50, Holders { has_waiting: true, ..slow }, Some(Remedy::Cache)),
        (228, 50, Holders { overdue_bytes: 1, ..slow }, Some(Remedy::Slow)),
        (242, 50, stalled, Some(Remedy::Stalled)),
        (242, 50, slow, Some(Remedy::Slow)),
        (242, 50, Holders::default(), Some(Remedy::Spare)),
        (246, 50, Holders::default(), Some(Remedy::Largest)),
        (250, 1, stalled, None),
    ] {
        let usage = Usage::new(Pools::of(256 << 20), used * MIB, clients * MIB, 0);
        assert_eq!(usage.remedy_for(holders), expected, "{used}, {holders:?}");
    }
}
