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

use self::resolution::{Resolution, Turnover};
use super::table::Table;
use super::usage::USAGE_MASK;
use super::{Keyspace, WARM_RUN};
use crate::numbers::Millis;
use crate::sys::prefetch;

/// Further reports are dropped while this many are pending, which takes 768 KiB. Only a pass that
/// reads more distinct keys than this reaches it.
const PENDING_MAX: usize = 64 << 10;

/// One access to a key, in wire format: the key's hash (8 bytes), its new usage bits (3 bytes),
/// both little-endian, and its database.
pub type UsageReport = [u8; 12];

#[derive(Default)]
pub(super) struct Sharing {
    /// An eviction policy is set that may depend on reads.
    pub is_enabled: bool,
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

impl Keyspace {
    /// Whether local reads are reported.
    #[inline]
    pub fn shares_usage(&self) -> bool {
        self.sharing.is_enabled
    }

    /// The time that an access gets now.
    pub fn usage_clock_ms(&self) -> Millis {
        self.usage.now_ms()
    }

    /// Sets whether the following commands are reads that run on this node only.
    #[inline]
    pub fn set_local_reads(&mut self, are_local: bool) {
        self.usage.is_local = are_local;
    }

    pub(in crate::engine) fn are_reads_local(&self) -> bool {
        self.usage.is_local
    }

    /// Records that an access has changed a key's usage bits, unless all nodes have seen it.
    #[inline]
    pub(super) fn report_usage(&self, database: u8, key: &[u8], (old, new): (u64, u64)) {
        if !(self.sharing.is_enabled && self.usage.is_local) {
            return;
        }
        let pending = &mut *self.sharing.pending.borrow_mut();
        let now = self.usage.now_ms() / 1000;
        if self.usage.counts || pending.resolution.admits((old, new), now, || self.turnover()) {
            match pending.reports.len() < PENDING_MAX {
                true => pending.reports.push(encode(database, self.hash(key), new)),
                false => pending.dropped += 1,
            }
        }
    }

    #[cold]
    fn turnover(&self) -> Turnover {
        let count = if self.usage.is_volatile { Self::volatile_len } else { Self::len };
        let keys: usize = self.numbers().map(|database| count(self, database)).sum();
        Turnover { keys: keys as u64, evicted: self.evicted }
    }

    /// The reports recorded since the last [`Keyspace::clear_usage_reports`].
    #[inline]
    pub fn usage_reports(&mut self) -> &[UsageReport] {
        &self.sharing.pending.get_mut().reports
    }

    /// Discards the pending reports. Returns how many others did not fit since the last call.
    pub fn clear_usage_reports(&mut self) -> u64 {
        let pending = self.sharing.pending.get_mut();
        pending.reports.clear();
        std::mem::take(&mut pending.dropped)
    }

    /// Merges another member's reports. Those for unknown databases or keys are ignored.
    pub fn merge_usage(&self, reports: &[UsageReport]) {
        for run in reports.chunks(WARM_RUN) {
            let mut accesses: SmallVec<[(&Table, u64, u64); WARM_RUN]> = SmallVec::new();
            for (database, hash, bits) in run.iter().map(decode) {
                let home = self.databases.get(usize::from(database));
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
                    _ => table.positions_of(hash).find(|at| self.hash(table.key(*at)) == hash),
                };
                found.extend(position.map(|position| (table.stamp(position), bits)));
            }
            found.iter().for_each(|(stamp, _)| prefetch(*stamp));
            for (stamp, bits) in found {
                self.usage.merge(stamp, bits);
            }
        }
    }
}

#[cfg(test)]
mod tests;
