//! The adaptive eviction policies, which evict the keys that are least likely to be accessed soon.
//!
//! Whether recency or frequency predicts the next access depends on the workload, so neither is
//! built in. A key has an age and an access counter, and [`model`] measures how soon keys of each
//! age and counter have lately been accessed again. The result resembles LFU on a stable skewed
//! workload and LRU on a moving one. Scanned keys go first, because keys like them do not come
//! back. Unlike W-TinyLFU and S3-FIFO, this needs no queues: a key's rank follows from its usage
//! bits alone, which nodes can exchange and merge.
//!
//! **A key stays until a quarter of the cache has been replaced since its last use.** The model
//! cannot tell a new session from a key that nobody will read, and it never learns of a lost one,
//! which is not stored again. If all keys are protected, the oldest go first.
//!
//! **Size counts by its square root.** Dividing by the full size would save few more misses, and
//! would miss many more bytes. A large collection counts as a key of mean size: it is read in
//! parts, and a miss cannot simply fetch it again.
//!
//! **Time is logical**, so that the policy behaves alike at any request rate. The clock ticks
//! [`TICKS_PER_TURNOVER`] times while as many keys are inserted or evicted as the cache can hold.
//! A large victim counts as several keys, so that new keys cannot fill the cache while they are
//! protected. The clock depends only on the log and is part of snapshots, so it is the same on all
//! nodes.
//!
//! **The usage bits** hold the tick of the last access (12 bits) and a logarithmic counter (8
//! bits). They change at most once per tick, and otherwise only when the counter grows.
//!
//! **Removed keys** are remembered for a while in a [`ghost`] table. A key that returns continues
//! with its counter, and shows the model a hit that eviction has cost.
//!
//! Every node sees all writes and evictions, and gets reports of the other nodes' reads, so each
//! keeps its own model and ghost table, and a new leader starts warm. A node that loads a snapshot
//! has the usage bits, and learns the rest again.

mod ghost;
mod model;
#[cfg(test)]
mod tests;

use std::cell::{OnceCell, RefCell};
use std::collections::VecDeque;

use ghost::Ghosts;
use model::{Model, Ranks};

const TICKS_PER_TURNOVER: usize = 32;

/// The bounds on insertions or evictions per tick. The lower one limits the cost of ticks in a tiny
/// cache.
const TICK_KEYS_MIN: u64 = 8;
const TICK_KEYS_MAX: u64 = (1 << COUNTDOWN_BITS) - 1;
const COUNTDOWN_BITS: u32 = 26;

const TICK_BITS: u32 = 12;
const TICK_MASK: u32 = (1 << TICK_BITS) - 1;

/// A key is protected until this share of the cache has been replaced, as a divisor.
const PROTECTED_SHARE: usize = 4;

/// A key's history is forgotten at this age, and it is evicted first.
const HORIZON_TICKS: u32 = 1024;

/// A tick up to this far ahead is taken as the present rather than as the distant past. A snapshot
/// has such ticks, because its source keeps running.
const AHEAD_TICKS: u32 = 512;

const COUNTER_BITS: u32 = 8;
const COUNTER_MAX: u32 = 127;

/// The counter is this many times the binary logarithm of the number of accesses.
const STEPS_PER_DOUBLING: u32 = 4;

/// The counter loses one step in this many ticks, which halves the count in 16 turnovers.
const DECAY_TICKS: u32 = 128;

/// A larger key ranks as if it had this size.
const RANKED_BYTES_MAX: usize = 1 << 20;

/// A collection with more elements ranks as a key of mean size. Smaller ones are often pages.
pub(super) const SIZED_ELEMENTS_MAX: usize = 128;

/// The usage bits of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Bits(u32);

impl Bits {
    fn new(tick: u32, counter: u32) -> Self {
        Self(tick << COUNTER_BITS | counter.min(COUNTER_MAX))
    }

    fn tick(self) -> u32 {
        self.0 >> COUNTER_BITS
    }

    fn counter(self) -> u32 {
        self.0 & ((1 << COUNTER_BITS) - 1)
    }

    /// Ticks since the last access.
    #[inline]
    fn age(self, now: u32) -> u32 {
        let age = now.wrapping_sub(self.tick()) & TICK_MASK;
        if age > TICK_MASK - AHEAD_TICKS { 0 } else { age }
    }

    /// The counter after its decay. `dither` is added to the age before rounding down.
    fn decayed(self, now: u32, dither: u32) -> u32 {
        match self.age(now) {
            age @ ..HORIZON_TICKS => self.counter().saturating_sub((age + dither) / DECAY_TICKS),
            _ => 0,
        }
    }
}

/// The amount of data, which sets the pace of the clock and the size of the ghost table.
#[derive(Clone, Copy)]
pub(super) struct Population {
    pub(crate) keys: usize,
    /// The keys that the policy may evict.
    pub(crate) evictable: usize,
    pub(crate) bytes: usize,
    /// The size at which eviction starts.
    pub(crate) bytes_max: usize,
}

impl Population {
    /// The keys that will fit once the cache is full, so that ages mean the same while it fills. A
    /// cache that may never fill still needs ticks, hence the cap.
    fn capacity(self) -> usize {
        const GROWTH_MAX: usize = 16;
        let key_bytes = self.bytes.div_ceil(self.keys.max(1)).max(1);
        (self.bytes_max / key_bytes).clamp(self.keys, self.keys * GROWTH_MAX)
    }
}

pub(super) struct Adaptive {
    now: u32,
    /// The clock ticks when either countdown reaches zero.
    insertions_left: u64,
    evictions_left: u64,
    model: RefCell<Model>,
    /// Computed at most once per tick, and only on a node that chooses victims.
    ranks: OnceCell<Ranks>,
    ghosts: Ghosts,
    evicted_bytes: u64,
    /// The start of each tick within the horizon, newest first. Ticks cannot measure protection or
    /// idleness, since they also pass in a cache that replaces nothing.
    marks: VecDeque<Mark>,
}

#[derive(Clone, Copy)]
struct Mark {
    admitted_bytes: u64,
    evicted_bytes: u64,
    seconds: u64,
}

impl Adaptive {
    /// Takes over from a policy that now gives an accessed key the usage bits `former_bits`. The
    /// clock starts so far ahead that all existing keys are beyond the horizon. Those that are not
    /// accessed again are therefore evicted first, in the order of their last access.
    pub(crate) fn succeeding(former_bits: u64) -> Self {
        // The previous policy's clock is local, and may be a little ahead of the log's.
        const MARGIN: u32 = 16;
        let now = Bits(former_bits as u32).tick() + HORIZON_TICKS + MARGIN;
        Self::from_clock(u64::from(now & TICK_MASK))
    }

    /// Resumes at the time that [`Adaptive::clock`] returned. Accepts any number.
    pub(crate) fn from_clock(clock: u64) -> Self {
        let countdown = |shift: u32| (clock >> shift & TICK_KEYS_MAX).max(1);
        Self {
            now: clock as u32 & TICK_MASK,
            insertions_left: countdown(TICK_BITS),
            evictions_left: countdown(TICK_BITS + COUNTDOWN_BITS),
            model: RefCell::default(),
            ranks: OnceCell::new(),
            ghosts: Ghosts::default(),
            evicted_bytes: 0,
            marks: VecDeque::new(),
        }
    }

    /// The state of the logical clock.
    pub(crate) fn clock(&self) -> u64 {
        let countdowns = self.evictions_left << COUNTDOWN_BITS | self.insertions_left;
        countdowns << TICK_BITS | u64::from(self.now)
    }

    /// Counts an insertion. If it returns true, the caller must call [`Adaptive::tick`].
    #[must_use]
    pub(crate) fn count_insertion(&mut self) -> bool {
        self.insertions_left -= 1;
        self.insertions_left == 0
    }

    /// Counts an eviction of `bytes` as this many `keys`. If it returns true, the caller must call
    /// [`Adaptive::tick`].
    #[must_use]
    pub(crate) fn count_eviction(&mut self, keys: usize, bytes: usize) -> bool {
        self.evicted_bytes += bytes as u64;
        self.evictions_left = self.evictions_left.saturating_sub(keys as u64);
        self.ghosts.is_needed = true;
        self.evictions_left == 0
    }

    #[cold]
    pub(crate) fn tick(&mut self, population: Population, seconds: u64) {
        let countdown =
            |keys: usize| ((keys / TICKS_PER_TURNOVER) as u64).clamp(TICK_KEYS_MIN, TICK_KEYS_MAX);
        self.insertions_left = countdown(population.capacity());
        self.evictions_left = countdown(population.evictable);
        self.now = (self.now + 1) & TICK_MASK;
        self.model.get_mut().tick(self.now);
        self.ranks.take();
        self.ghosts.fit(population);
        self.marks.truncate(HORIZON_TICKS as usize - 1);
        let admitted_bytes = self.admitted_bytes(population.bytes);
        self.marks.push_front(Mark { admitted_bytes, evicted_bytes: self.evicted_bytes, seconds });
    }

    /// What has been added to the cache, less what has left it other than by eviction.
    fn admitted_bytes(&self, held_bytes: usize) -> u64 {
        self.evicted_bytes + held_bytes as u64
    }

    /// The age from which keys may be evicted. The policy covers `evictable_bytes` of the data.
    pub(crate) fn protected_ticks(&self, held_bytes: usize, evictable_bytes: usize) -> u32 {
        let (now, share) = (self.admitted_bytes(held_bytes), evictable_bytes / PROTECTED_SHARE);
        let has_ended = |mark: &Mark| now.saturating_sub(mark.admitted_bytes) >= share as u64;
        let ended = self.marks.iter().position(has_ended);
        // The ticks before this node's snapshot are taken to be of the usual length.
        let ended = ended.unwrap_or(self.marks.len() + TICKS_PER_TURNOVER / PROTECTED_SHARE);
        // A key has at least one full tick to be read.
        (ended as u32 + 1).clamp(2, HORIZON_TICKS)
    }

    /// The usage bits of a key that has this counter now.
    pub(crate) fn with_counter(&self, counter: u8) -> u64 {
        Bits::new(self.now, counter.into()).0.into()
    }

    /// The usage bits for a key that is being inserted. `id` is a hash of its name and database.
    pub(crate) fn inserted(&mut self, id: u64, random: u64) -> u64 {
        if let Some(bits) = self.ghosts.take(id) {
            return self.accessed(bits.0.into(), random);
        }
        let bits = Bits::new(self.now, 0);
        self.model.get_mut().enter(bits);
        bits.0.into()
    }

    /// Remembers a key that was evicted, deleted or has expired.
    pub(crate) fn removed(&mut self, id: u64, bits: u64) {
        self.ghosts.put(id, Bits(bits as u32), self.now);
    }

    /// The usage bits after one more access.
    #[inline]
    pub(crate) fn accessed(&self, bits: u64, random: u64) -> u64 {
        // Each attempt adds a quarter of an access, on average.
        let attempt = |counter: u32, random: u64| {
            counter + u32::from(random.leading_zeros() >= counter / STEPS_PER_DOUBLING)
        };
        let old = Bits(bits as u32);
        let counter = if old.tick() == self.now {
            // A burst of accesses says less about the future than accesses that are spread out.
            attempt(old.counter(), random)
        } else {
            let counter = old.decayed(self.now, random as u32 % DECAY_TICKS);
            let randoms = (0..STEPS_PER_DOUBLING).map(|turn| random.rotate_left(turn * 14));
            randoms.fold(counter, attempt)
        };
        self.change(old, counter)
    }

    /// The usage bits after a recent access on another node, which left `theirs` there.
    pub(crate) fn merged(&self, bits: u64, theirs: u64) -> u64 {
        let (old, theirs) = (Bits(bits as u32), Bits(theirs as u32));
        self.change(old, old.decayed(self.now, 0).max(theirs.decayed(self.now, 0)))
    }

    #[inline]
    fn change(&self, old: Bits, counter: u32) -> u64 {
        let new = Bits::new(self.now, counter);
        if new != old {
            self.model.borrow_mut().record_access(old, new);
        }
        new.0.into()
    }

    /// Whether the tick of a key's last access ended by the time `seconds`, or `bytes` have been
    /// evicted since. `None` if the tick predates this node's records, and they do not tell.
    pub(crate) fn is_unused_since(&self, bits: u64, seconds: u64, bytes: u64) -> Option<bool> {
        let Some(ended) = (Bits(bits as u32).age(self.now) as usize).checked_sub(1) else {
            return Some(false);
        };
        let is_old = |it: &Mark| {
            it.seconds <= seconds || self.evicted_bytes - it.evicted_bytes >= bytes.max(1)
        };
        match self.marks.get(ended) {
            Some(mark) => Some(is_old(mark)),
            None => self.marks.back().is_some_and(is_old).then_some(true),
        }
    }

    /// The counter that OBJECT FREQ reports.
    pub(crate) fn counter(&self, bits: u64) -> u64 {
        Bits(bits as u32).decayed(self.now, 0).into()
    }

    /// Higher scores are evicted first. The top two bits separate forgotten, ranked and protected
    /// keys.
    #[inline]
    pub(crate) fn eviction_score(
        &self,
        bits: u64,
        protected_ticks: u32,
        bytes: impl FnOnce() -> usize,
    ) -> u32 {
        let bits = Bits(bits as u32);
        let rarity = u32::from(!(bits.counter() as u8));
        match bits.age(self.now) {
            age if age < protected_ticks => age << COUNTER_BITS | rarity,
            age @ ..HORIZON_TICKS => {
                let ranks = self.ranks.get_or_init(|| self.model.borrow().ranks());
                let rank = ranks.of(age, bits.counter(), bytes().clamp(1, RANKED_BYTES_MAX));
                1 << 30 | (rank * HORIZON_TICKS + age)
            }
            age => 2 << 30 | age << COUNTER_BITS | rarity,
        }
    }
}
