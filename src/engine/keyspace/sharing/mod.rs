//! Shares LRU/LFU data between nodes, so that eviction knows about the reads on all of them.
//!
//! A write runs on every node, but a read runs on one. When such a read changes an entry's usage
//! bits, the node records a [`UsageReport`], which the apply role sends to all other members
//! outside the log. They merge it into their own entry. Every member gets the reports, because any
//! of them may be the next leader or the source of a snapshot.
//!
//! Reporting only changes makes hot keys cheap: under LRU a key is reported at most once a second
//! (less often under load: see `resolution`), and otherwise when its logarithmic counter or coarse
//! timestamp changes. A report carries the new bits rather than an increment, so a duplicate does
//! nothing, and the next report makes up for a lost one.

mod resolution;

use std::cell::RefCell;

use smallvec::SmallVec;

use self::resolution::Resolution;
pub(super) use self::resolution::Turnover;
use super::WARM_RUN;
use super::table::Table;
use super::usage::USAGE_MASK;
use super::usage::Usage;
use super::{Databases, Hasher};
use crate::sys::prefetch;

/// Further reports are dropped while this many are pending, which takes 768 KiB. Only a pass that
/// reads more distinct keys than this reaches it.
const PENDING_MAX: usize = 64 << 10;

/// One access to a key, in wire format: the key's hash (8 bytes), its new usage bits (3 bytes),
/// both little-endian, and its database.
pub(crate) type UsageReport = [u8; 12];

#[derive(Default)]
pub(super) struct Sharing {
    /// An eviction policy is set that may depend on reads.
    pub(crate) is_enabled: bool,
    pending: RefCell<Pending>,
}

#[derive(Default)]
struct Pending {
    reports: Vec<UsageReport>,
    dropped: u64,
    resolution: Resolution,
}

fn encode(database: u8, hash: u64, bits: u64) -> UsageReport {
    let mut report = [0; 12];
    report[..8].copy_from_slice(&hash.to_le_bytes());
    report[8..].copy_from_slice(&(u32::from(database) << 24 | bits as u32).to_le_bytes());
    report
}

fn decode(report: &UsageReport) -> (u8, u64, u64) {
    let [hash @ .., low, middle, high, database] = *report;
    let bits = u64::from(u32::from_le_bytes([low, middle, high, 0]));
    (database, u64::from_le_bytes(hash), bits & USAGE_MASK)
}

impl Sharing {
    /// Records a change of usage bits, if it is large enough. `key` gives the database and hash.
    #[inline]
    pub(crate) fn report(
        &self,
        usage: &Usage,
        (old, new): (u64, u64),
        turnover: impl Fn() -> Turnover,
        key: impl FnOnce() -> (u8, u64),
    ) {
        let pending = &mut *self.pending.borrow_mut();
        if usage.counts || pending.resolution.admits((old, new), usage.now_ms() / 1000, turnover) {
            match (pending.reports.len() < PENDING_MAX).then(key) {
                Some((database, hash)) => pending.reports.push(encode(database, hash, new)),
                None => pending.dropped += 1,
            }
        }
    }

    #[inline]
    pub(crate) fn reports(&mut self) -> &[UsageReport] {
        &self.pending.get_mut().reports
    }

    /// Returns how many reports did not fit since the last call.
    pub(crate) fn clear(&mut self) -> u64 {
        let pending = self.pending.get_mut();
        pending.reports.clear();
        std::mem::take(&mut pending.dropped)
    }
}

pub(super) fn merge(
    reports: &[UsageReport],
    usage: &Usage,
    databases: &Databases,
    hasher: &Hasher,
) {
    for run in reports.chunks(WARM_RUN) {
        let mut accesses: SmallVec<[(&Table, u64, u64); WARM_RUN]> = SmallVec::new();
        for (database, hash, bits) in run.iter().map(decode) {
            let home = databases.get(usize::from(database));
            accesses.extend(home.map(|home| (&home.table, hash, bits)));
        }
        accesses.iter().for_each(|(table, hash, _)| table.probe(*hash).prefetch_index());
        let mut found = SmallVec::<[_; WARM_RUN]>::new();
        for (table, hash, bits) in accesses {
            // The index compares 22 bits of the hash, so a single candidate is accepted without
            // reading its key.
            let mut candidates = table.positions_of(hash);
            let position = match (candidates.next(), candidates.next()) {
                (first, None) => first,
                _ => table.positions_of(hash).find(|at| hasher.hash(table.key(*at)) == hash),
            };
            found.extend(position.map(|position| (table.stamp(position), bits)));
        }
        found.iter().for_each(|(stamp, _)| prefetch(*stamp));
        for (stamp, bits) in found {
            usage.merge(stamp, bits);
        }
    }
}
#[cfg(test)]
mod tests;
