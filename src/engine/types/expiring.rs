//! What hashes and sets have in common: their elements can have TTLs.

use super::hash::{FIELD_DEADLINE_LIMIT_MS, FIELD_DEADLINE_MAX_MS, Hash};
use super::set::Set;
use super::value::{Kind, Readable};
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::base::rdb::{self, Bytes, Input, RdbError};
use crate::engine::base::records::{Malformed, Words};
use crate::numbers::Millis;

/// A collection whose elements, fields or members, can expire one by one. Expired elements count as
/// present until they are removed.
pub(crate) trait Expiring: Kind + 'static + for<'a> Readable<Ref<'a> = &'a Self> {
    fn contains(&self, name: &[u8]) -> bool;
    /// Returns whether the element existed.
    fn remove(&mut self, name: &[u8]) -> bool;
    /// When the element expires, if ever.
    fn deadline(&self, name: &[u8]) -> Option<Millis>;
    /// The earliest deadline, or 0 if there is none.
    fn first_deadline(&self) -> Millis;
    /// Returns whether the element exists. Precondition: there is a deadline.
    fn store_deadline(&mut self, name: &[u8], deadline: StoredDeadline) -> bool;
    /// Returns whether the element had a deadline.
    fn clear_deadline(&mut self, name: &[u8]) -> bool;
}

macro_rules! expiring {
    ($($collection:ty),+) => {$(
        impl Expiring for $collection {
            fn contains(&self, name: &[u8]) -> bool {
                self.contains(name)
            }

            fn remove(&mut self, name: &[u8]) -> bool {
                self.remove(name)
            }

            fn deadline(&self, name: &[u8]) -> Option<Millis> {
                self.deadline(name)
            }

            #[inline]
            fn first_deadline(&self) -> Millis {
                self.first_deadline()
            }

            fn store_deadline(&mut self, name: &[u8], deadline: StoredDeadline) -> bool {
                self.store_deadline(name, deadline)
            }

            fn clear_deadline(&mut self, name: &[u8]) -> bool {
                self.clear_deadline(name)
            }
        }
    )+};
}

expiring!(Hash, Set);

/// Reads the deadline of a field or member from a record.
pub(super) fn read_deadline(words: &mut Words<'_>) -> Result<StoredDeadline, Malformed> {
    let deadline = StoredDeadline::from_bits(words.number()?);
    if deadline.ms() < FIELD_DEADLINE_LIMIT_MS { Ok(deadline) } else { Err(Malformed::Value) }
}

/// Reads an RDB deadline that is stored relative to the earliest one.
pub(super) fn deadline_after(input: &mut Input<'_>, first: Millis) -> rdb::Result<Option<Millis>> {
    let after = input.length()?.checked_sub(1);
    after.map(|after| first.checked_add(after).ok_or(RdbError::Format)).transpose()
}

/// Converts a deadline in a listpack, where 0 means none.
pub(super) fn listed_deadline(at_ms: i64) -> rdb::Result<Option<Millis>> {
    let at_ms = Millis::try_from(at_ms).map_err(|_| RdbError::Format)?;
    Ok(Some(at_ms).filter(|at_ms| *at_ms != 0))
}

/// Rejects a deadline that Redis cannot have written.
pub(super) fn checked_deadline(deadline: Option<Millis>) -> rdb::Result<Option<Millis>> {
    match deadline {
        None | Some(1..=FIELD_DEADLINE_MAX_MS) => Ok(deadline),
        Some(_) => Err(RdbError::Format),
    }
}
