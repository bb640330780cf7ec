//! The snapshot sections for the subscriber directory. There are none while it is empty.

use std::mem;

use rkyv::{Archive, Serialize};

use super::format::{CHUNK_BYTES, SnapshotError};
use crate::base::limits::DIRECTORY_BYTES_MAX;
use crate::engine::state::pubsub::Topic;
use crate::engine::state::pubsub::directory::{Directory, Owner, Row};
use crate::numbers::MemberId;

#[derive(Archive, Serialize)]
pub(super) struct SubscribersSection(Vec<RowRecord>);

#[derive(Archive, Serialize)]
struct RowRecord {
    member: u64,
    name: Vec<u8>,
    count: u32,
    net: u16,
    topic: u8,
}

/// Set in the topic of a row that is copied from another shard.
const COPIED: u8 = 0x80;

/// Passes each section to `emit`.
pub(super) fn write(directory: &Directory, mut emit: impl FnMut(SubscribersSection)) {
    let (mut records, mut bytes) = (Vec::new(), 0);
    let copied = directory.copied_rows().map(|row| (row, COPIED));
    for (row, flag) in directory.rows().map(|row| (row, 0)).chain(copied) {
        let Row { topic, name, owner: Owner { member, net }, count } = row;
        bytes += size_of::<ArchivedRowRecord>() + name.len();
        let (member, name, topic) = (member.0, name.to_vec(), topic as u8 | flag);
        records.push(RowRecord { member, name, count, net, topic });
        if bytes >= CHUNK_BYTES {
            bytes = 0;
            emit(SubscribersSection(mem::take(&mut records)));
        }
    }
    if !records.is_empty() {
        emit(SubscribersSection(records));
    }
}

pub(super) fn restore(
    directory: &mut Directory,
    section: &ArchivedSubscribersSection,
) -> Result<(), SnapshotError> {
    for record in section.0.iter() {
        let row = Row {
            topic: *Topic::ALL
                .get(usize::from(record.topic & !COPIED))
                .ok_or(SnapshotError::Value)?,
            name: &record.name,
            owner: Owner { member: MemberId(record.member.into()), net: record.net.into() },
            count: record.count.into(),
        };
        let add = if record.topic & COPIED == 0 { Directory::add } else { Directory::add_copied };
        if !add(directory, row, DIRECTORY_BYTES_MAX) {
            return Err(SnapshotError::Value);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::engine::testing::{check, engine};
    use crate::numbers::Index;
    use crate::snapshot::{Reader, write};

    #[test]
    fn the_directory_is_in_the_snapshot_and_in_the_digest() {
        let mut engine = engine();
        let before = engine.digest();
        for number in 0..3000 {
            let (net, topic, name) = (number % 2, number % 3, "c".repeat(number % 1000 + 1));
            check(&mut engine, &format!("RAFT.SUBSCRIBERS ADD {net} {topic} {name}"), "+OK\r\n");
        }
        let page = engine.directory.page(Default::default());
        engine.directory.copy_page(7, &page, 8 << 20);
        let mut reader = Reader::default();
        for chunk in write(&mut engine, Index(2)) {
            reader.read(chunk.as_slice()).unwrap();
        }
        let joined = reader.finish().unwrap().engine;
        assert_eq!(joined.directory.rows().count(), 3000);
        assert!(joined.digest() == engine.digest() && joined.digest() != before);
    }
}
