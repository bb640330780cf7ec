//! Decides when the leader looks for strings to compress, and turns them into jobs.
//!
//! A *sweep* visits each database in hash order, and takes the strings that were written since the
//! last one began. It finds them by their versions, so writes pay nothing for it. The state is
//! node-local: a new leader's first sweep looks at all keys.

use std::mem;

use super::job::{Job, Task, TriedByClass};
use super::reserve::{LIMIT_SHARE, Purpose, Reserve, Terms};
use crate::base::limits::BATCH_WRITTEN_BYTES_MAX;
use crate::engine::Engine;
use crate::engine::keyspace::{Gathered, Keyspace, Selection, digest_of};
use crate::engine::types::string::compression::SAMPLE_BYTES;
use crate::level::Feature;
use crate::numbers::Millis;

/// The plain bytes of a job. Each node takes a few milliseconds to check and store its frames.
const JOB_BYTES: usize = 512 << 10;

/// The slots to check per step, which take about 100 µs.
const SLOTS_PER_STEP: usize = 32 << 10;

/// A sweep begins when this share of the limit has been written, as a divisor. About half as much
/// memory therefore holds values that are not compressed yet.
const WRITTEN_SHARE: usize = 64;

/// An import waits for each sweep, so it gets short ones. They start at this size, or at half of
/// the limit, which leaves a small cache room for what is in flight.
const LOADED_BYTES: usize = 8 << 20;
const LOADED_START_BYTES: usize = 64 << 20;

/// After fewer writes, a sweep begins after this time, plus a millisecond per thousand keys.
const INTERVAL_MS: Millis = 1000;

/// If this many values of a length class save less than a share of their length, the rest of that
/// class is skipped in their database. They are a fair sample, since they come in hash order.
const PROBED_VALUES: usize = 64;
const SAVED_SHARE_MIN: usize = 32;

/// A dictionary is compared with a new one when the writes have exceeded the size of the data by
/// this factor, or when it is short and its database has grown by this factor.
const RETRAINING_FACTOR: usize = 4;
const RETRAINING_BYTES_MIN: usize = 16 << 20;

/// What the node adds to the replicated state.
#[derive(Clone, Copy)]
pub(super) struct Circumstances {
    pub(crate) now_ms: Millis,
    /// The most data that this node can hold.
    pub(crate) data_bytes_max: usize,
    /// A cold start is loading plain values that were compressed when they were saved.
    pub(crate) is_forced: bool,
    /// A cold start or a slot migration may be sending stored payloads.
    pub(crate) is_adopting: bool,
    pub(crate) has_memory_to_train: bool,
}

pub(super) enum Step {
    Idle,
    Scanned,
    Run(Job),
}

#[derive(Default)]
pub(super) struct Sweeper {
    pub(crate) reserve: Reserve,
    databases: Vec<Database>,
    sweep: Option<Sweep>,
    /// About how much has been written in all, and by the start of the last sweep.
    written: usize,
    written_at_start: usize,
    /// The smallest size of the data since then.
    least_bytes: usize,
    ended_ms: Millis,
    was_productive: bool,
    takes_protected: bool,
    /// A digest of what makes keys eligible without changing their versions.
    rules: u128,
}

#[derive(Clone, Copy, Default)]
struct Database {
    /// Keys with lower versions have been swept.
    version_min: u64,
    /// The bytes written and the number of keys when it was last sampled for a dictionary.
    written_at_training: usize,
    keys_at_training: usize,
}

struct Sweep {
    /// The last entry before it began.
    index: u64,
    /// The databases to visit, last first.
    left: Vec<u8>,
    visit: Option<Visit>,
    is_productive: bool,
}

struct Visit {
    selection: Selection,
    /// `None` at the end of the table.
    from: Option<u64>,
    found: Gathered,
    tried: TriedByClass,
    training: Training,
}

enum Training {
    NotDue,
    /// It starts when there is something to compress.
    Due,
    Sampling {
        from: u64,
        index: u64,
        sample: Gathered,
    },
}

impl Circumstances {
    fn capacity(self, keyspace: &Keyspace) -> usize {
        keyspace.capacity().min(self.data_bytes_max)
    }

    /// Whether the data exceeds this many eighths of a limit that applies to a database.
    fn is_filled(self, keyspace: &Keyspace, database: u8, eighths: usize) -> bool {
        let own = keyspace.database_rules().limit(database);
        keyspace.memory() > self.capacity(keyspace) / 8 * eighths
            || own.is_some_and(|limit| keyspace.memory_in(database) > limit / 8 * eighths)
    }

    fn is_load_large(self, keyspace: &Keyspace) -> bool {
        keyspace.is_being_loaded()
            && keyspace.memory() > LOADED_START_BYTES.min(self.capacity(keyspace) / 2)
    }

    fn smallest_limit(self, keyspace: &Keyspace) -> usize {
        let limits = keyspace.database_rules().limits().iter().map(|(_, bytes)| *bytes);
        limits.fold(self.capacity(keyspace), usize::min)
    }

    /// The writes that start a sweep. There are enough of them to pay for checking all slots.
    fn written_bytes_max(self, keyspace: &Keyspace) -> usize {
        let share = self.smallest_limit(keyspace) / WRITTEN_SHARE;
        let share = if keyspace.is_being_loaded() { share.min(LOADED_BYTES) } else { share };
        share.max(2 * key_count(keyspace))
    }

    pub(crate) fn terms(self, keyspace: &Keyspace) -> Terms {
        let purpose = if keyspace.is_being_imported() && self.is_load_large(keyspace) {
            Purpose::Import(self.written_bytes_max(keyspace))
        } else if keyspace.compressing_stores() == 0 {
            Purpose::Cache
        } else if keyspace.ceiling().is_any_voter_defragmenting() {
            Purpose::FragmentedStore
        } else {
            Purpose::Store
        };
        let bytes_min = BATCH_WRITTEN_BYTES_MAX.max(2 * key_count(keyspace));
        Terms { purpose, bytes_min, bytes_max: self.smallest_limit(keyspace) / LIMIT_SHARE }
    }
}

fn key_count(keyspace: &Keyspace) -> usize {
    keyspace.numbers().map(|database| keyspace.len(database)).sum()
}

impl Sweeper {
    pub(crate) fn note_written(&mut self, bytes: usize) {
        self.written += bytes;
    }

    pub(crate) fn is_sweeping(&self) -> bool {
        self.sweep.is_some()
    }

    /// Ends the sweep. What it has not visited is left to the next one.
    pub(crate) fn abandon(&mut self, now_ms: Millis) {
        (self.sweep, self.was_productive, self.ended_ms) = (None, false, now_ms);
        self.reserve.on_sweep_ended();
    }

    /// The memory of the values that wait for a job.
    pub(crate) fn held_bytes(&self) -> usize {
        let visit = self.sweep.as_ref().and_then(|sweep| sweep.visit.as_ref());
        visit.map_or(0, |visit| match &visit.training {
            Training::Sampling { sample, .. } => 2 * (visit.found.bytes + sample.bytes),
            _ => 2 * visit.found.bytes,
        })
    }

    pub(crate) fn on_tried(&mut self, by_class: &TriedByClass) {
        let Some(Sweep { visit: Some(visit), is_productive, .. }) = &mut self.sweep else { return };
        for (class, (total, tried)) in visit.tried.iter_mut().zip(by_class).enumerate() {
            total.values += tried.values;
            total.bytes += tried.bytes;
            total.saved_bytes += tried.saved_bytes;
            if total.saved_bytes > total.bytes / SAVED_SHARE_MIN {
                *is_productive = true;
            } else if total.values >= PROBED_VALUES {
                visit.selection.skipped_classes |= 1 << class;
            }
        }
    }

    /// Begins a sweep if one is due.
    pub(crate) fn begin_if_due(&mut self, engine: &Engine, node: Circumstances) {
        let keyspace = &engine.keyspace;
        let written = self.written - self.written_at_start;
        self.least_bytes = self.least_bytes.min(keyspace.memory());
        if self.sweep.is_some() || written == 0 && !self.reserve.awaits_sweep() {
            return;
        }
        // What a store soon deletes, such as the jobs of a short queue, is not worth a sweep.
        let growth = keyspace.memory() - self.least_bytes;
        let written = if keyspace.has_evictable_key() { written } else { written.min(growth) };
        let backoff = if self.was_productive || keyspace.is_being_loaded() { 1 } else { 4 };
        let interval_ms = INTERVAL_MS + key_count(keyspace) as Millis / 1000;
        if written < backoff * node.written_bytes_max(keyspace)
            && node.now_ms < self.ended_ms + interval_ms
            && !self.reserve.awaits_sweep()
        {
            return;
        }
        self.reserve.on_sweep_begun();
        // Level 8 would move protected values plain, so it takes them only if they do not fit
        // otherwise: they were compressed before they became protected.
        let is_full = self.takes_protected || keyspace.memory() > node.capacity(keyspace);
        let takes_protected = engine.level().has(Feature::StoredForms) || node.is_forced && is_full;
        self.takes_protected = takes_protected;
        let is_due = |database: &u8| {
            (takes_protected || keyspace.candidates(*database) > 0)
                && (node.is_load_large(keyspace) || node.is_filled(keyspace, *database, 6))
        };
        let left = Vec::from_iter(keyspace.numbers().filter(is_due));
        if left.is_empty() {
            return self.reserve.on_sweep_ended();
        }
        let rules = digest_of(&(
            engine.settings(),
            &engine.swaps,
            engine.level().number(),
            takes_protected,
        ));
        if mem::replace(&mut self.rules, rules) != rules {
            self.databases.iter_mut().for_each(|it| it.version_min = 0);
        }
        self.databases.resize(keyspace.numbers().count(), Database::default());
        (self.written_at_start, self.least_bytes) = (self.written, keyspace.memory());
        self.sweep =
            Some(Sweep { index: keyspace.entry_index(), left, visit: None, is_productive: false });
    }

    /// Does a bounded part of the sweep. Precondition: the last job's command has been applied.
    pub(crate) fn step(&mut self, keyspace: &Keyspace, node: Circumstances) -> Step {
        let Some(sweep) = &mut self.sweep else { return Step::Idle };
        let Some(visit) = &mut sweep.visit else {
            match sweep.left.pop() {
                Some(number) => {
                    let database = &mut self.databases[usize::from(number)];
                    let place = (number, self.takes_protected);
                    sweep.visit = Some(database.begin_visit(keyspace, place, self.written));
                }
                None => {
                    (self.was_productive, self.ended_ms) = (sweep.is_productive, node.now_ms);
                    self.sweep = None;
                    self.reserve.on_sweep_ended();
                }
            }
            return Step::Scanned;
        };
        let is_probe = !self.was_productive && visit.tried.iter().all(|it| it.values == 0);
        visit.step(keyspace, is_probe, node).unwrap_or_else(|| {
            // Without a dictionary, what it has found is left to the next sweep.
            if let Some(visit) = sweep.visit.take().filter(|it| it.found.values.is_empty()) {
                self.databases[usize::from(visit.selection.database)].version_min = sweep.index + 1;
            }
            Step::Scanned
        })
    }
}

impl Database {
    fn begin_visit(
        &mut self,
        keyspace: &Keyspace,
        (database, takes_protected): (u8, bool),
        written: usize,
    ) -> Visit {
        let turnover = (RETRAINING_FACTOR * keyspace.memory()).max(RETRAINING_BYTES_MIN);
        let (dictionary, keys) = (keyspace.dictionary(database), keyspace.len(database));
        let is_due = dictionary.is_some_and(|it| {
            written - self.written_at_training >= turnover
                || it.is_short() && keys > RETRAINING_FACTOR * self.keys_at_training
        });
        // By now, a cache has lost most values with older dictionaries. A store may have kept too
        // many to move them, and then continues with its current one.
        let has_previous = keyspace.needs_previous_dictionary(database);
        let is_stale = is_due && (!has_previous || keyspace.can_retire_dictionaries(database));
        let takes_previous = is_stale && has_previous;
        let trains = dictionary.is_none() || is_stale && !takes_previous;
        if trains {
            (self.written_at_training, self.keys_at_training) = (written, keys);
        }
        let version_min = if is_stale { 0 } else { self.version_min };
        Visit {
            selection: Selection {
                database,
                version_min,
                takes_protected,
                takes_previous,
                takes_current: false,
                skipped_classes: 0,
            },
            from: Some(0),
            found: Gathered::default(),
            tried: TriedByClass::default(),
            training: if trains { Training::Due } else { Training::NotDue },
        }
    }
}

impl Visit {
    /// Returns `None` at its end.
    fn step(&mut self, keyspace: &Keyspace, is_probe: bool, node: Circumstances) -> Option<Step> {
        let database = self.selection.database;
        let current = keyspace.dictionary(database).cloned();
        if let Training::Sampling { from, index, sample } = &mut self.training {
            let all = Selection { version_min: 0, takes_current: true, ..self.selection };
            // Without the memory for it, an empty sample gives an empty dictionary.
            let limits = (usize::MAX, if node.has_memory_to_train { SAMPLE_BYTES } else { 0 });
            match gather(keyspace, all, Some(*from), limits, sample) {
                Some(next) if !sample.has_reached(limits) => *from = next,
                _ => {
                    let (task, values) =
                        (Task::Train { current, index: *index }, mem::take(sample));
                    self.training = Training::NotDue;
                    return Some(Step::Run(Job { database, task, values }));
                }
            }
            return Some(Step::Scanned);
        }
        let limits = (if is_probe { PROBED_VALUES } else { usize::MAX }, JOB_BYTES);
        self.from = gather(keyspace, self.selection, self.from, limits, &mut self.found);
        if self.from.is_some() && !self.found.has_reached(limits) {
            return Some(Step::Scanned);
        }
        if self.found.values.is_empty() {
            return None;
        }
        if matches!(self.training, Training::Due) {
            let (index, sample) = (keyspace.entry_index(), Gathered::default());
            self.training = Training::Sampling { from: 0, index, sample };
            return Some(Step::Scanned);
        }
        let task = Task::Compress(current?);
        Some(Step::Run(Job { database, task, values: mem::take(&mut self.found) }))
    }
}

/// Gathers for one step. Returns where to continue.
fn gather(
    keyspace: &Keyspace,
    selection: Selection,
    mut from: Option<u64>,
    limits: (usize, usize),
    gathered: &mut Gathered,
) -> Option<u64> {
    let mut work = 0;
    while work < SLOTS_PER_STEP && !gathered.has_reached(limits) {
        let (next, slots) = keyspace.gather_strings(selection, from?, limits, gathered);
        (from, work) = (next, work + slots);
    }
    from
}
