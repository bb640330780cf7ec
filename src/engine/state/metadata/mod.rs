//! Metadata: the replicated state other than keys and values, and its share of the memory.
//!
//! Each [`Kind`] has a *footprint*, an estimate of its real size that depends only on its content.
//! Footprints are limited in two ways:
//!
//! - Each kind has a quota, so that a leak of one cannot disable the others, and so that a snapshot
//!   can copy it at once. While growth is refused, only a part of each quota can be used.
//! - Their sum is deducted from what the [ceiling](crate::engine::base::ceiling) leaves for the
//!   data, as of the start of each entry. A cache therefore evicts keys for it.
//!
//! `maxmemory` limits the data alone. Otherwise cached scripts could empty a small cache.

use super::replicated::Replicated;
use crate::engine::base::pools::Kind;

impl Replicated {
    #[inline]
    fn footprint_of(&self, kind: Kind) -> usize {
        match kind {
            Kind::Locks => self.locks.footprint(),
            Kind::Blocked => self.waiting.footprint(),
            Kind::Handovers => self.waiting.handovers.footprint(),
            Kind::Watches => self.keyspace.watches_footprint(&[]),
            Kind::Users => self.acl.footprint(),
            Kind::Scripts => self.scripts.bytes(),
            Kind::Libraries => self.scripts.libraries.footprint(),
            Kind::Directory => self.directory.footprint(),
            Kind::Register => self.register.len(),
        }
    }

    /// The footprint of all metadata.
    #[inline]
    pub(crate) fn metadata_bytes(&self) -> usize {
        // These need no quota, since the size of an import's source bounds them.
        let upstreams = self.import.upstreams().iter();
        Kind::ALL.into_iter().map(|kind| self.footprint_of(kind)).sum::<usize>()
            + upstreams.map(|it| it.footprint()).sum::<usize>()
            + self.import.fence.footprint()
            + self.sharding.sessions.footprint()
    }

    /// Brings the deduction from the ceiling up to date.
    pub(in crate::engine) fn count_metadata(&mut self) {
        let deducted = self.keyspace.pools().map(|it| it.deduction(self.metadata_bytes()));
        self.keyspace.set_deduction(deducted.unwrap_or(0));
    }
}

#[cfg(test)]
mod tests;
