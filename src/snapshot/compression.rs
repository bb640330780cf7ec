//! The snapshot sections with the compression dictionaries.

use rkyv::{Archive, Serialize};

use super::format::SnapshotError;
use crate::engine::keyspace::{Keyspace, SavedDictionaries};

#[derive(Archive, Serialize)]
pub(super) struct DictionariesSection {
    database: u8,
    current: u8,
    slots: [Option<Vec<u8>>; 2],
}

/// One for each database that has a dictionary.
pub(super) fn sections(keyspace: &Keyspace) -> impl Iterator<Item = Box<DictionariesSection>> {
    keyspace.numbers().filter_map(|database| {
        let SavedDictionaries { slots, current } = keyspace.saved_dictionaries(database)?;
        let slots = slots.map(|slot| slot.map(<[u8]>::to_vec));
        Some(Box::new(DictionariesSection { database, current: current as u8, slots }))
    })
}

pub(super) fn restore(
    keyspace: &mut Keyspace,
    section: &ArchivedDictionariesSection,
) -> Result<(), SnapshotError> {
    let slots = section.slots.each_ref().map(|slot| slot.as_ref().map(|it| it.as_slice()));
    let saved = SavedDictionaries { slots, current: section.current.into() };
    keyspace.restore_dictionaries(section.database, saved).then_some(()).ok_or(SnapshotError::Value)
}
