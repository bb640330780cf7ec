//! The snapshot sections with the compression dictionaries and the reserve.

use rkyv::option::ArchivedOption;
use rkyv::vec::ArchivedVec;
use rkyv::{Archive, Serialize};

use super::format::{Content, SnapshotError};
use crate::engine::keyspace::{ALL_ROOM, Keyspace, SavedDictionaries};

#[derive(Archive, Serialize)]
pub(super) struct DictionariesSection {
    database: u8,
    current: u8,
    slots: [Option<Vec<u8>>; 2],
}

/// For a database that has adopted dictionaries beyond the first two slots.
#[derive(Archive, Serialize)]
pub(super) struct ManyDictionaries {
    database: u8,
    current: u8,
    slots: Vec<Option<Vec<u8>>>,
}

/// One for each database that has a dictionary, and one for the reserve if there is any.
pub(super) fn sections(keyspace: &Keyspace) -> impl Iterator<Item = Content> {
    let reserve = match keyspace.compression_reserve() {
        0 => None,
        ALL_ROOM => Some(Content::CompressionIsBehind),
        bytes => Some(Content::CompressionReserve(bytes as u64)),
    };
    let dictionaries = keyspace.numbers().filter_map(|database| {
        let SavedDictionaries { slots, current } = keyspace.saved_dictionaries(database)?;
        let slots = Vec::from_iter(slots.iter().map(|slot| slot.map(<[u8]>::to_vec)));
        let current = current as u8;
        Some(match slots.try_into() {
            Ok(slots) => {
                Content::Dictionaries(DictionariesSection { database, current, slots }.into())
            }
            Err(slots) => {
                Content::ManyDictionaries(ManyDictionaries { database, current, slots }.into())
            }
        })
    });
    dictionaries.chain(reserve)
}

impl ArchivedDictionariesSection {
    pub(crate) fn restore(&self, keyspace: &mut Keyspace) -> Result<(), SnapshotError> {
        restore(keyspace, (self.database, self.current), &self.slots)
    }
}

impl ArchivedManyDictionaries {
    pub(crate) fn restore(&self, keyspace: &mut Keyspace) -> Result<(), SnapshotError> {
        restore(keyspace, (self.database, self.current), &self.slots)
    }
}

fn restore(
    keyspace: &mut Keyspace,
    (database, current): (u8, u8),
    slots: &[ArchivedOption<ArchivedVec<u8>>],
) -> Result<(), SnapshotError> {
    let slots = slots.iter().map(|slot| slot.as_ref().map(|it| it.as_slice())).collect();
    let saved = SavedDictionaries { slots, current: current.into() };
    keyspace.restore_dictionaries(database, saved).then_some(()).ok_or(SnapshotError::Value)
}
