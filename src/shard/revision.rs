//! The order of changes to users, functions and settings: rules O1 to O5 of the
//! [specification](super::specification).
//!
//! A change is a compare-and-set on the oldest shard, and then goes to the others. They run the
//! command rather than copy the result, so nodes learn new passwords, and deliberate differences
//! between shards stay. Only a shard that has missed a change gets a copy.

use rkyv::{Archive, Deserialize, Serialize};

use super::{Record, View};

/// The reply to a change that has not run, because the shard has another revision.
pub(crate) const OUT_OF_TURN: &str = "TRYAGAIN it is not the turn of this change";

/// What a repair replaces as a whole.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    Users,
    Functions,
    Settings,
    /// The memory limits, which often differ between shards on purpose.
    Limits,
}

/// The last change that a shard has. Of two revisions, the higher one wins.
#[derive(
    Archive,
    Serialize,
    Deserialize,
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
)]
pub(crate) struct Revision {
    pub(crate) number: u64,
    id: u64,
    /// The id of the last change to each [`Part`].
    parts: [u64; 4],
}

#[derive(Archive, Serialize, Deserialize, Clone, Copy)]
pub(crate) struct Change {
    /// The revision that all shards had before it.
    pub(crate) base: Revision,
    /// A random number.
    pub(crate) id: u64,
    /// The recipient is the ordering shard, which decides whether the change is made.
    pub(crate) is_first: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    Now,
    /// The shard has the change already.
    Past,
    /// The ordering shard has taken another change first, or the shard needs a repair.
    Refused,
    /// Another ordering shard has used the same number.
    Taken,
}

impl Revision {
    pub(crate) fn turn_of(self, change: Change) -> Turn {
        match self.number.saturating_sub(change.base.number) {
            _ if self == change.base => Turn::Now,
            _ if change.is_first => Turn::Refused,
            0 => Turn::Refused,
            1 if self.id != change.id => Turn::Taken,
            _ => Turn::Past,
        }
    }

    pub(crate) fn after(mut self, change: Change, parts: &[Part]) -> Self {
        (self.number, self.id) = (self.number.saturating_add(1), change.id);
        parts.iter().for_each(|part| self.parts[*part as usize] = change.id);
        self
    }

    pub(crate) fn differs_in(&self, part: Part, other: &Self) -> bool {
        self.parts[part as usize] != other.parts[part as usize]
    }
}

impl View {
    /// The oldest member, so that neither a new shard nor a migration changes it.
    pub(crate) fn ordering_shard(&self) -> Option<&Record> {
        self.members().min_by_key(|record| record.incarnation.number)
    }
}

#[test]
fn a_change_runs_once_and_only_on_its_base() {
    let base = Revision::default();
    let change = |base, id, is_first| Change { base, id, is_first };
    let one = base.after(change(base, 7, true), &[Part::Users]);
    let two = one.after(change(one, 3, true), &[Part::Limits]);
    for (shard, change, turn) in [
        (base, change(base, 7, false), Turn::Now),
        (one, change(base, 8, true), Turn::Refused),
        (one, change(base, 7, false), Turn::Past),
        (two, change(base, 7, false), Turn::Past),
        (one, change(base, 8, false), Turn::Taken),
        (base, change(one, 3, false), Turn::Refused),
    ] {
        assert_eq!(shard.turn_of(change), turn);
    }
    assert!(two > one && two.differs_in(Part::Limits, &one) && !two.differs_in(Part::Users, &one));
}
