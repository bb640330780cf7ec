//! The pure core of the apply role: what a committed entry or a snapshot does to the engine.
//!
//! It has no I/O, clock or channel. The apply role, the recovery dry run, the simulator, the format
//! tests and the fuzzer all run this code, and differ only in what they do with the replies.

use crate::base::attachment::Attachment;
use crate::base::limits::EXPIRE_PER_ENTRY_MAX;
use crate::base::shared_bytes::STORED_IN_PLACE_LEN_MIN;
use crate::engine::Engine;
use crate::engine::base::steps::Direction;
use crate::engine::command::batch::{ArchivedBatch, Commands};
use crate::level::{DELETIONS, LEVELS, Level, STEPS_BACK, STEPS_FORWARD};
use crate::numbers::{Index, Seq, Stream};
use crate::raft::types::{Entry, EntryBody, Payload};
use crate::snapshot::Loaded;

/// An engine and its position in the log.
pub struct StateMachine {
    pub engine: Engine,
    applied_index: Index,
    is_bootstrapping: bool,
}

/// What an entry did, as far as the caller may have to react.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The entry was a batch of commands, or only advanced the clock.
    Ordinary,
    LevelChanged(Level),
    /// An announcement ([`crate::raft::Raft::announce`]) that does not change the engine.
    Announcement {
        channel: Stream,
        number: Seq,
    },
    /// The membership has changed. Blocked clients of removed members are gone without a reply.
    MembersChanged,
}

impl Default for StateMachine {
    fn default() -> Self {
        // The first entry or snapshot supplies the cluster's hash seed.
        Self::new(Engine::new(0))
    }
}

impl StateMachine {
    pub fn new(engine: Engine) -> Self {
        Self { engine, applied_index: Index::ZERO, is_bootstrapping: true }
    }

    #[inline]
    pub fn applied_index(&self) -> Index {
        self.applied_index
    }

    /// Whether no level has been announced yet, so that the hash seed is still going to change.
    pub(super) fn is_bootstrapping(&self) -> bool {
        self.is_bootstrapping
    }

    /// Applies the next entry. If it is a batch, `run` must run all of its commands in order, at
    /// the time of the engine's clock and with a generator seeded by `entry.seed`.
    ///
    /// Afterwards the caller must drain [`Engine::take_served`].
    pub fn apply(&mut self, entry: &Entry, run: impl FnOnce(&mut Engine, Commands<'_>)) -> Outcome {
        self.apply_timed(entry, None::<Stopwatch<fn(u64)>>, run)
    }

    /// Like [`StateMachine::apply`], and measures how long the entry spends expiring keys.
    #[inline]
    pub(super) fn apply_timed(
        &mut self,
        entry: &Entry,
        expiry: Option<Stopwatch<impl FnOnce(u64)>>,
        run: impl FnOnce(&mut Engine, Commands<'_>),
    ) -> Outcome {
        if entry.index == Index(1) {
            // Each cluster has its own hash seed, shared by all of its nodes.
            self.replace_state(Engine::new(entry.seed));
        }
        self.engine.note_refills(entry.at_ms);
        self.engine.begin_entry(entry.index.0, entry.at_ms);
        let started = expiry.map(|stopwatch| ((stopwatch.clock)(), stopwatch));
        self.engine.expire_due(EXPIRE_PER_ENTRY_MAX);
        if let Some((start, Stopwatch { clock, report })) = started {
            report(clock().saturating_sub(start));
        }
        self.engine.delete_garbage(false);
        let outcome = match &entry.body {
            EntryBody::Batch { origin, payload, .. } if !payload.is_empty() => {
                self.engine.begin_batch_at(*origin, entry.micros());
                self.run_batch(payload, run);
                self.engine.end_batch();
                Outcome::Ordinary
            }
            EntryBody::Batch { origin, stream, seq, .. } if origin.is_none() => match *stream {
                LEVELS => self.raise(Level::announced(*seq), entry.seed),
                DELETIONS => {
                    self.engine.delete_garbage(true);
                    Outcome::Ordinary
                }
                STEPS_FORWARD => self.step_clock(Direction::Forward, *seq),
                STEPS_BACK => self.step_clock(Direction::Back, *seq),
                channel => Outcome::Announcement { channel, number: *seq },
            },
            EntryBody::Configuration(configuration) => {
                self.engine.keep_members(|id| configuration.member(id).is_some());
                self.engine.quarantine.pauses_writes &= configuration.voters.len() < 2;
                Outcome::MembersChanged
            }
            EntryBody::Batch { .. } | EntryBody::Noop | EntryBody::Tick => Outcome::Ordinary,
        };
        self.applied_index = entry.index;
        if let Some(effects) = self.engine.keyspace.effects() {
            effects.end_group();
        }
        outcome
    }

    /// Replaces the state with a snapshot. `level` is the cluster's level at the snapshot's index.
    pub fn install(&mut self, snapshot: Loaded, level: Level) {
        assert!(snapshot.applied_index > self.applied_index, "a snapshot never goes back");
        self.replace_state(snapshot.engine);
        self.applied_index = snapshot.applied_index;
        self.is_bootstrapping = false;
        self.engine.set_level(level);
    }

    #[inline]
    fn run_batch(&mut self, payload: &Payload, run: impl FnOnce(&mut Engine, Commands<'_>)) {
        // Lets commands keep a large argument as a value without copying it.
        let is_large = payload.weight() >= STORED_IN_PLACE_LEN_MIN;
        if is_large {
            let attached = payload.attached().iter().map(Attachment::bytes);
            self.engine.keyspace.set_sources(attached.chain([payload.shared()]).collect());
        }
        let (preamble, commands) = ArchivedBatch::parts(payload.as_slice(), payload.attached());
        self.engine.set_notes(preamble);
        run(&mut self.engine, commands);
        if is_large {
            self.engine.keyspace.set_sources(Vec::new());
        }
    }

    fn step_clock(&mut self, direction: Direction, total_ms: Seq) -> Outcome {
        self.engine.step_clock(direction, total_ms.0);
        Outcome::Ordinary
    }

    fn replace_state(&mut self, loaded: Engine) {
        self.engine.keyspace.end_walk();
        self.engine.replace_state(loaded);
    }

    /// The first announcement completes the bootstrap. `secret` is the seed of its entry.
    fn raise(&mut self, level: Level, secret: u64) -> Outcome {
        self.engine.set_level(level);
        if std::mem::take(&mut self.is_bootstrapping) {
            self.engine.keyspace.reseed(secret);
            self.engine.history.created_ms = self.engine.keyspace.clock_ms();
        }
        Outcome::LevelChanged(level)
    }
}

/// A nanosecond clock, and the receiver of one measurement.
pub(super) struct Stopwatch<F> {
    pub(crate) clock: fn() -> u64,
    pub(crate) report: F,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::base::reply::Reply;
    use crate::engine::command::batch::Batch;
    use crate::engine::command::lookup;
    use crate::level::CHECKS;
    use crate::numbers::{MemberId, Term};
    use crate::snapshot::{Reader, write};

    fn apply(machine: &mut StateMachine, at_ms: u64, body: EntryBody) -> Outcome {
        let index = machine.applied_index().next();
        let entry = Entry { index, term: Term(1), at_ms, seed: 40 + index.0, body };
        machine.apply(&entry, |engine, commands| {
            engine.apply_batch(commands, entry.seed, at_ms, &mut Reply::default());
        })
    }

    fn set_expiring_key() -> EntryBody {
        let mut batch = Batch::default();
        batch.push(lookup(b"set").unwrap(), 0, &[b"k", b"v", b"PX", b"10"]);
        let payload = Payload::new(batch.to_archive());
        EntryBody::Batch { origin: MemberId(1), stream: 0, seq: Seq(1), payload }
    }

    fn announcement(stream: Stream, seq: Seq) -> EntryBody {
        let payload = Payload::empty();
        EntryBody::Batch { origin: MemberId::NONE, stream, seq, payload }
    }

    #[test]
    fn the_first_entry_sets_the_hash_seed_and_any_entry_expires_keys() {
        let mut machine = StateMachine::default();
        apply(&mut machine, 100, EntryBody::Noop);
        apply(&mut machine, 100, set_expiring_key());
        assert_eq!((machine.engine.keyspace.hash_seed(), machine.engine.keyspace.len(0)), (41, 1));
        apply(&mut machine, 200, EntryBody::Tick);
        assert_eq!((machine.applied_index(), machine.engine.keyspace.len(0)), (Index(3), 0));
    }

    #[test]
    fn only_an_announcement_on_the_level_channel_changes_the_level() {
        let mut machine = StateMachine::default();
        let (new, number) = (Level::HIGHEST, Level::HIGHEST.to_announce());
        let outcome = apply(&mut machine, 1, announcement(CHECKS, number));
        assert_eq!(outcome, Outcome::Announcement { channel: CHECKS, number });
        let outcome = apply(&mut machine, 1, announcement(LEVELS, number));
        assert_eq!(outcome, Outcome::LevelChanged(new));
        assert_eq!(machine.engine.level(), new);
    }

    #[test]
    fn only_the_first_level_sets_the_secret_hash_seed_and_the_creation_time() {
        let raise = |machine: &mut StateMachine, at_ms, level: Level| {
            apply(machine, at_ms, announcement(LEVELS, level.to_announce()));
            (machine.engine.keyspace.hash_seed(), machine.engine.history.created_ms)
        };
        let (mut machine, mut joiner) = (StateMachine::default(), StateMachine::default());
        apply(&mut machine, 0, EntryBody::Noop);
        assert_eq!(raise(&mut machine, 100, Level::LOWEST), (42, 100));
        joiner.install(snapshot(&mut machine), Level::LOWEST);
        assert_eq!(raise(&mut machine, 200, Level::HIGHEST), (42, 100));
        assert_eq!(raise(&mut joiner, 200, Level::HIGHEST), (42, 100));
    }

    fn snapshot(machine: &mut StateMachine) -> Loaded {
        let mut reader = Reader::default();
        for chunk in write(&mut machine.engine, machine.applied_index) {
            reader.read(chunk.as_slice()).unwrap();
        }
        reader.finish().unwrap()
    }

    #[test]
    fn a_snapshot_replaces_state_position_and_level() {
        let (mut source, mut target) = (StateMachine::default(), StateMachine::default());
        apply(&mut source, 100, set_expiring_key());
        target.install(snapshot(&mut source), Level::HIGHEST);
        assert_eq!((target.applied_index(), target.engine.level()), (Index(1), Level::HIGHEST));
        assert_eq!(target.engine.digest(), source.engine.digest());
    }
}
