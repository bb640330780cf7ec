//! What hashes and sets have in common: their elements can have TTLs.

use super::hash::Hash;
use super::set::Set;
use super::value::{Kind, Readable};
use crate::numbers::Millis;

/// A collection whose elements, fields or members, can expire one by one. Expired elements count as
/// present until they are removed.
pub trait Expiring: Kind + 'static + for<'a> Readable<Ref<'a> = &'a Self> {
    fn contains(&self, name: &[u8]) -> bool;
    /// Returns whether the element existed.
    fn remove(&mut self, name: &[u8]) -> bool;
    /// When the element expires, if ever.
    fn deadline(&self, name: &[u8]) -> Option<Millis>;
    /// The earliest deadline, or 0 if there is none.
    fn first_deadline(&self) -> Millis;
    /// Returns whether the element exists. Precondition: the deadline is not 0.
    fn set_deadline(&mut self, name: &[u8], at_ms: Millis) -> bool;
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

            fn set_deadline(&mut self, name: &[u8], at_ms: Millis) -> bool {
                self.set_deadline(name, at_ms)
            }

            fn clear_deadline(&mut self, name: &[u8]) -> bool {
                self.clear_deadline(name)
            }
        }
    )+};
}

expiring!(Hash, Set);
