//! The snapshot section for locks. Its chunks follow those of the libraries.

use std::mem;

use rkyv::{Archive, Serialize};

use crate::engine::Engine;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::keyspace::SessionId;
use crate::engine::state::locks::{Grant, Holder, Locks};
use crate::numbers::MemberId;

use super::format::{CHUNK_BYTES, SnapshotError};

/// Some of the locks, in the order of the lock table.
#[derive(Archive, Serialize)]
pub(super) struct LocksSection {
    last_token: u64,
    locks: Vec<LockRecord>,
}

#[derive(Archive, Serialize)]
struct LockRecord {
    database: u8,
    key: Vec<u8>,
    owner: Vec<u8>,
    token: u64,
    holder: Option<HolderRecord>,
}

#[derive(Archive, Serialize)]
struct HolderRecord {
    member: u64,
    session: u64,
    on_close: bool,
}

/// The lock sections for a snapshot. Empty if no lock was ever taken.
pub(super) fn sections(locks: &Locks) -> Vec<LocksSection> {
    let last_token = locks.last_token();
    let (mut sections, mut records, mut bytes) = (Vec::new(), Vec::new(), 0);
    for ((database, key), grant) in locks.grants() {
        bytes += size_of::<ArchivedLockRecord>() + key.len() + grant.owner.len();
        records.push(LockRecord {
            database: *database,
            key: key.to_vec(),
            owner: grant.owner.to_vec(),
            token: grant.token,
            holder: grant.holder.map(|Holder { session, on_close }| HolderRecord {
                member: session.member.0,
                session: session.number,
                on_close,
            }),
        });
        if bytes >= CHUNK_BYTES {
            bytes = 0;
            sections.push(LocksSection { last_token, locks: mem::take(&mut records) });
        }
    }
    if !records.is_empty() || (last_token > 0 && sections.is_empty()) {
        sections.push(LocksSection { last_token, locks: records });
    }
    sections
}

pub(super) fn restore(
    engine: &mut Engine,
    section: &ArchivedLocksSection,
) -> Result<(), SnapshotError> {
    let (locks, keyspace) = engine.locks_mut();
    locks.set_last_token(section.last_token.to_native());
    for record in section.locks.iter() {
        let holder = record.holder.as_ref().map(|holder| {
            let member = MemberId(holder.member.to_native());
            let session = SessionId { member, number: holder.session.to_native() };
            Holder { session, on_close: holder.on_close }
        });
        let grant = Grant {
            owner: SmallBytes::new(&record.owner),
            token: record.token.to_native(),
            holder,
        };
        let place = (record.database, SmallBytes::new(&record.key));
        if !keyspace.has_database(record.database) || !locks.restore(keyspace, place, grant) {
            return Err(SnapshotError::Value);
        }
    }
    Ok(())
}
