//! The snapshot section with the state of a shard. An unsharded cluster has none.

use rkyv::{Archive, Serialize};

use super::format::SnapshotError;
use crate::engine::Engine;
use crate::engine::state::sessions::Record;
use crate::engine::state::sharding::{Deletion, Sharding, Standing};
use crate::shard::{Shard, decode, encode};

#[derive(Archive, Serialize)]
pub(super) struct ShardSection {
    state: Vec<u8>,
    deletion_cursor: u64,
    deleted_keys: u64,
}

pub(super) fn section(sharding: &Sharding) -> Option<ShardSection> {
    let Deletion { cursor: deletion_cursor, deleted_keys } = sharding.deletion();
    Some(ShardSection { state: encode(&**sharding.shard()?), deletion_cursor, deleted_keys })
}

pub(super) fn restore(
    engine: &mut Engine,
    section: &ArchivedShardSection,
) -> Result<(), SnapshotError> {
    let shard = decode(&section.state).ok().filter(Shard::is_valid);
    let (cursor, deleted_keys) = (section.deletion_cursor.into(), section.deleted_keys.into());
    engine.restore_shard(shard.ok_or(SnapshotError::Value)?, Deletion { cursor, deleted_keys });
    Ok(())
}

/// `None` if there is nothing to write.
pub(super) fn positions(engine: &Engine) -> Option<Vec<u8>> {
    let standing = engine.sharding.standing(&engine.subscribers.forwarding);
    (standing != Standing::default()).then(|| encode(&standing))
}

pub(super) fn restore_positions(engine: &mut Engine, bytes: &[u8]) -> Result<(), SnapshotError> {
    let Standing { messages, revision } = decode(bytes).map_err(|_| SnapshotError::Value)?;
    engine.subscribers.forwarding.positions = messages;
    engine.sharding.revision = revision;
    Ok(())
}

#[derive(Archive, Serialize)]
pub(super) struct SessionsSection(Vec<Record>);

pub(super) fn sessions(sharding: &Sharding) -> impl Iterator<Item = SessionsSection> {
    const RECORDS_MAX: usize = 4096;
    let mut records = sharding.sessions.records();
    std::iter::repeat_with(move || SessionsSection(records.by_ref().take(RECORDS_MAX).collect()))
        .take_while(|section| !section.0.is_empty())
}

pub(super) fn restore_sessions(
    engine: &mut Engine,
    section: &ArchivedSessionsSection,
) -> Result<(), SnapshotError> {
    let mut records = section.0.iter().map(rkyv::deserialize::<Record, rkyv::rancor::Failure>);
    let is_valid = records.all(|it| it.is_ok_and(|it| engine.sharding.sessions.restore(it)));
    is_valid.then_some(()).ok_or(SnapshotError::Value)
}

#[cfg(test)]
mod tests {
    use crate::engine::base::slot::key_slot;
    use crate::engine::state::sharding::Deleted;
    use crate::engine::state::sharding::tests::{Shards, expect, tick};
    use crate::engine::testing::engine;
    use crate::numbers::Index;
    use crate::snapshot::{Reader, WriteProgress, Writer};

    #[test]
    fn foreign_keys_are_deleted_in_steps_on_which_all_nodes_agree() {
        let mut a = engine();
        // Segments never merge, so this table ends up with more of them than that of `joined`.
        expect(&mut a, &[("DEBUG POPULATE 30000", "+OK|"), ("LOCK a owner 100000", ":")]);
        let foreign = a.keyspace.entries(0).filter(|it| key_slot(it.key) > 8191).count();
        let (mut a, own) = (Shards::with(a).a, 30001 - foreign);
        expect(&mut a, &[("DBSIZE", &format!(":{own}|"))]);
        tick(&mut a, 3);
        assert!((own + 1..30001).contains(&a.keyspace.len(0)));

        let (index, digest) = (Index(a.keyspace.entry_index()), a.digest());
        let mut writer = Writer::begin(&mut a, index);
        let mut digests = Vec::new();
        while a.sharding.has_garbage() {
            writer.write_some(&mut a, 1000);
            tick(&mut a, 1);
            digests.push(a.digest());
        }
        while writer.write_some(&mut a, usize::MAX) == WriteProgress::Writing {}
        let mut reader = Reader::default();
        writer.take_chunks().iter().for_each(|chunk| _ = reader.read(chunk.as_slice()).unwrap());
        let mut joined = engine();
        joined.replace_state(reader.finish().unwrap().engine);
        joined.set_level(a.level());
        expect(&mut joined, &[("DBSIZE", &format!(":{own}|")), ("GET a", "-MOVED")]);
        assert!(joined.digest() == digest && digests.len() > 1);
        for digest in digests {
            tick(&mut joined, 1);
            assert_eq!(joined.digest(), digest);
        }
        let deleted = Deleted { slots: "8192-16383".parse().unwrap(), keys: foreign as u64 };
        assert_eq!(joined.sharding.take_news().deleted, Some(deleted));
        assert_eq!((a.keyspace.len(0), a.locks().grants().len()), (own, 0));
    }
}
