//! The real state machine as a value that is cheap to copy, hash and step.
//!
//! The same few transitions recur in many states of the model, so each is computed once.

use std::cell::RefCell;
use std::collections::HashMap;
use std::fmt;
use std::hash::{BuildHasherDefault, DefaultHasher, Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use mayfly::shard::{self, JobId, Record, Refusal, Request, Shard, SlotSet};
use support::rng::Fold;

/// The model uses the first few hash slots. Nobody claims the others.
pub const SLOTS_MAX: usize = 4;

/// A set of those slots, one bit each.
pub type Mask = u8;

pub fn slots_in(mask: Mask) -> impl Iterator<Item = usize> {
    (0..SLOTS_MAX).filter(move |slot| mask & (1 << slot) != 0)
}

pub fn set_of(mask: Mask) -> SlotSet {
    slots_in(mask).map(|slot| slot as u16).collect()
}

pub fn mask_of(set: &SlotSet) -> Mask {
    (0..SLOTS_MAX).filter(|slot| set.contains(*slot as u16)).map(|slot| 1 << slot).sum()
}

pub fn fingerprint(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// A shared value that is identified by its fingerprint.
pub struct Shared<T>(u64, Arc<T>);

impl<T: Hash> Shared<T> {
    pub fn new(value: T) -> Self {
        Self(fingerprint(&value), Arc::new(value))
    }
}

impl<T> Clone for Shared<T> {
    fn clone(&self) -> Self {
        Self(self.0, Arc::clone(&self.1))
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.1
    }
}

impl<T> PartialEq for Shared<T> {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

impl<T> Hash for Shared<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.0);
    }
}

impl<T: fmt::Debug> fmt::Debug for Shared<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.1.fmt(f)
    }
}

/// What an entry of a shard's log can do to the state machine.
#[derive(Debug, Hash)]
pub enum Entry {
    Request(Request),
    /// The keys of `slots`, in their versions `keys`.
    Unit {
        id: JobId,
        number: u64,
        slots: Mask,
        keys: [u16; SLOTS_MAX],
    },
    /// The last garbage key has been deleted.
    Deleted,
}

impl From<Request> for Shared<Entry> {
    fn from(request: Request) -> Self {
        Self::new(Entry::Request(request))
    }
}

/// A state, and what follows from it.
pub struct State {
    pub shard: Shard,
    pub cluster: u128,
    pub served: Mask,
    pub held: Mask,
    pub hidden: Mask,
    pub garbage: Mask,
    /// Its view for another shard. It names no recipient, so it can arrive anywhere.
    pub gossip: Shared<Entry>,
    /// Equal for views that have the same records and the same map.
    pub digest: u64,
}

pub type Machine = Shared<State>;

type Transitions = HashMap<(u64, u64), (Machine, Result<(), Refusal>), BuildHasherDefault<Fold>>;

thread_local! {
    static TRANSITIONS: RefCell<Transitions> = RefCell::default();
}

/// Frees the memory of the transitions that have been computed.
pub fn forget_transitions() {
    TRANSITIONS.take();
}

impl Machine {
    pub fn enrolled(request: &Request) -> Self {
        let mut state = None;
        shard::apply(&mut state, request).unwrap();
        Self::of(state.unwrap())
    }

    fn of(shard: Shard) -> Self {
        let view = shard.view();
        let gossip = Request::Learn { view: view.clone(), to: None }.into();
        let ranks: Vec<_> = view.shards.iter().map(|it| (&it.name, it.rank())).collect();
        let state = State {
            cluster: view.own().incarnation.cluster,
            served: mask_of(&shard.served()),
            held: mask_of(&shard.held()),
            hidden: mask_of(&shard.hidden()),
            garbage: mask_of(shard.garbage()),
            gossip,
            digest: fingerprint(&(ranks, &view.map)),
            shard,
        };
        Self(fingerprint(&state.shard), Arc::new(state))
    }

    pub fn after(&self, entry: &Shared<Entry>) -> (Self, Result<(), Refusal>) {
        TRANSITIONS.with_borrow_mut(|known| {
            known.entry((self.0, entry.0)).or_insert_with(|| self.compute(entry)).clone()
        })
    }

    fn compute(&self, entry: &Entry) -> (Self, Result<(), Refusal>) {
        let mut state = Some(self.shard.clone());
        let result = match entry {
            Entry::Request(request) => shard::apply(&mut state, request),
            Entry::Unit { id, number, .. } => state.as_mut().unwrap().admit_unit(*id, *number),
            Entry::Deleted => {
                state.as_mut().unwrap().note_deleted(self.shard.garbage());
                Ok(())
            }
        };
        // Any view may also arrive in a challenge, which must not stop a healthy shard.
        let result = result.and_then(|()| match entry {
            Entry::Request(Request::Learn { view, .. }) => match self.shard.outranked_by(view) {
                slots if slots.is_empty() => Ok(()),
                slots => Err(Refusal::Conflict(self.shard.name().into(), view.name.clone(), slots)),
            },
            _ => Ok(()),
        });
        let shard = state.unwrap();
        (if shard == self.shard { self.clone() } else { Self::of(shard) }, result)
    }
}

impl State {
    pub fn is_member(&self) -> bool {
        self.shard.view().has_joined && !self.own().is_removed
    }

    pub fn own(&self) -> &Record {
        self.shard.view().own()
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (shard, view) = (&self.shard, self.shard.view());
        write!(f, "{} has_joined={} awaits={:?};", view.name, view.has_joined, shard.awaited())?;
        for Record { name, incarnation, is_removed, .. } in &view.shards {
            let removed = if *is_removed { "(removed)" } else { "" };
            write!(f, " {name}#{}.{}{removed}", incarnation.number, incarnation.cluster)?;
        }
        for claim in view.map.claims() {
            write!(f, "; {} to {} at {}", claim.slots, claim.owner, claim.epoch)?;
        }
        for job in shard.outgoing() {
            write!(f, "; job {} of {} to {}: {:?}", job.id, job.slots, job.target, job.stage)?;
        }
        if let Some(job) = shard.incoming() {
            write!(f, "; job {} from {}, sealed={}", job.id, job.source, view.sealed.is_some())?;
        }
        write!(f, "; garbage {}", set_of(self.garbage))
    }
}
