//! The number of databases, which the setting `databases` decides.
//!
//! A cluster learns it just after its founding, and has the default until then. So the keyspace
//! never holds fewer than that: clients may have watched keys there, or wait for them.

use super::{Database, Keyspace};

/// The databases of a cluster that was not told otherwise.
pub const DATABASES_DEFAULT: usize = 16;

/// A released name.
pub const DATABASE_COUNT: u8 = DATABASES_DEFAULT as u8;

/// An entry of the log has one byte for the number of a database.
pub const DATABASES_MAX: usize = 256;

/// The database with this number, if it is one of the first `count`.
pub fn database_among(number: impl TryInto<u8>, count: usize) -> Option<u8> {
    number.try_into().ok().filter(|database| usize::from(*database) < count)
}

impl Keyspace {
    /// The numbers of all databases that may hold keys.
    #[inline]
    pub fn numbers(&self) -> impl Iterator<Item = u8> + use<> {
        (0..self.databases.len()).map(|number| number as u8)
    }

    #[inline]
    pub fn has_database(&self, database: u8) -> bool {
        usize::from(database) < self.databases.len()
    }

    /// Precondition: `count` is at most [`DATABASES_MAX`].
    pub(super) fn provide_databases(&mut self, count: usize) {
        self.databases.resize_with(count.max(self.databases.len()), Database::default);
    }
}
