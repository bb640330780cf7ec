//! RAFT.SHARD SIZES: how much data each slot holds, for planning migrations.
//!
//! Keeping these sums would cost time on every write, so the caller adds them up in a scan.

use rkyv::{Archive, Deserialize, Serialize};

use super::{Context, Result};
use crate::engine::base::error::CommandError;
use crate::engine::base::number::unsigned;
use crate::engine::base::settings::Policy;
use crate::engine::base::slot::SLOT_COUNT;
use crate::shard::{self, Refusal};

/// Takes about a millisecond.
const KEYS_PER_STEP: usize = 16_384;

/// One step of the scan.
#[derive(Archive, Serialize, Deserialize)]
pub(crate) struct Sizes {
    /// The argument for the next step, or 0 after the last.
    pub(crate) cursor: u64,
    pub(crate) capacity: u64,
    pub(crate) eviction: Eviction,
    /// Only the slots in which this step has found keys.
    pub(crate) slots: Vec<(u16, SlotSize)>,
}

/// The keys that a shard may evict.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Eviction {
    None,
    Volatile,
    All,
}

#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, Default)]
pub(crate) struct SlotSize {
    pub(crate) bytes: u64,
    /// The part of `bytes` in keys without a TTL.
    pub(crate) persistent: u64,
    /// The part of `bytes` in locks and protected databases, which are never evicted.
    pub(crate) locks: u64,
}

/// RAFT.SHARD SIZES cursor: replies with [`Sizes`].
pub(super) fn sizes(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let cursor = unsigned(arguments[0]).ok_or(CommandError::NotInteger)?;
    context.replicated.sharding.shard().ok_or(Refusal::NotSharded)?;
    let (keyspace, mut all) = (&*context.keyspace, vec![SlotSize::default(); SLOT_COUNT.into()]);
    let (layout, rules) = (keyspace.layout(), &context.settings.database_rules);
    let cursor = keyspace.scan_all(cursor, KEYS_PER_STEP, |database, entry| {
        let size = &mut all[usize::from(layout.slot(database, entry.key))];
        let bytes = entry.footprint() as u64;
        size.bytes += bytes;
        if rules.protects(database) || keyspace.is_lock(database, entry.key) {
            size.locks += bytes;
        } else if entry.deadline_ms == 0 {
            size.persistent += bytes;
        }
    });
    let eviction = match context.settings.policy() {
        Policy::Noeviction => Eviction::None,
        _ if rules.protects(0) && !layout.is_plain() => Eviction::None,
        policy if policy.is_volatile() => Eviction::Volatile,
        _ => Eviction::All,
    };
    let slots = (0..SLOT_COUNT).zip(all).filter(|(_, size)| size.bytes > 0).collect();
    let capacity = keyspace.capacity() as u64;
    context.reply.bulk(&shard::encode(&Sizes { cursor, capacity, eviction, slots }));
    Ok(())
}
