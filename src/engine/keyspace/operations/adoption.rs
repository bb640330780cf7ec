//! Takes in compressed values from another keyspace, together with their dictionaries.

use std::sync::Arc;

use crate::engine::keyspace::Keyspace;
use crate::engine::keyspace::table::ADOPTED_MAX;
use crate::engine::types::string::compression::Dictionary;
use crate::engine::types::value::Value;

/// A stored payload, decoded but not validated.
#[derive(Clone, Copy)]
pub(in crate::engine) struct Stored<'a> {
    pub(crate) id: u64,
    pub(crate) dictionary: Option<&'a [u8]>,
    pub(crate) bytes: &'a [u8],
}

/// Why a stored payload is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Unusable {
    NoDictionary,
    Invalid,
    /// It would have to be stored plain, which takes more than the given room.
    TooLarge,
}

impl Keyspace {
    pub(crate) fn is_receiving_slots(&self) -> bool {
        self.migration.is_receiving()
    }

    /// How many more dictionaries every database can adopt.
    pub(crate) fn spare_dictionaries(&self) -> usize {
        ADOPTED_MAX.saturating_sub(self.most_dictionaries())
    }

    /// The most dictionaries that one database has.
    pub(in crate::engine) fn most_dictionaries(&self) -> usize {
        self.numbers().map(|it| self.dictionaries(it).len()).max().unwrap_or(0)
    }

    /// The value of a stored payload, whose dictionary the database has afterwards. Without a free
    /// slot, or if that could be rolled back, the value becomes plain when it is stored.
    pub(in crate::engine) fn adopt(
        &mut self,
        database: u8,
        stored: Stored<'_>,
        room: usize,
    ) -> Result<Value, Unusable> {
        let dictionaries = self.dictionaries(database);
        if let Some(known) = dictionaries.find(stored.id) {
            return Value::of_foreign(stored.bytes, known).ok_or(Unusable::Invalid);
        }
        let new = Dictionary::new(stored.dictionary.ok_or(Unusable::NoDictionary)?);
        let new = Arc::new(new.filter(|it| it.id() == stored.id).ok_or(Unusable::Invalid)?);
        let slot = dictionaries.empty_slot().filter(|_| !self.undo.is_on);
        let value = Value::of_foreign(stored.bytes, (slot.unwrap_or(0), &new));
        let value = value.ok_or(Unusable::Invalid)?;
        match slot {
            Some(slot) => self.change_dictionaries(database, |it| it.adopt(slot, new)),
            None if value.view().logical_bytes() > room => return Err(Unusable::TooLarge),
            None => {}
        }
        Ok(value)
    }
}
