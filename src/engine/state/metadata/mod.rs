//! Metadata: the replicated state other than keys and values, and its share of the memory.
//!
//! Each [`Kind`] has a *footprint*, an estimate of its real size that depends only on its content.
//! From level 5, footprints are limited in two ways:
//!
//! - Each kind has a quota, so that a leak of one cannot disable the others, and so that a snapshot
//!   can copy it at once. While growth is refused, only a part of each quota can be used.
//! - Their sum is deducted from what the [ceiling](crate::engine::base::ceiling) leaves for the data, as of the
//!   start of each entry. A cache therefore evicts keys for it.
//!
//! `maxmemory` limits the data alone. Otherwise cached scripts could empty a small cache.

use crate::engine::base::error::CommandError;
use crate::engine::base::pools::Pools;
use crate::engine::handlers::Context;
use crate::engine::keyspace::Keyspace;
use crate::engine::{Engine, Replicated};
use crate::level::Feature;

/// The usable part of a quota while growth is refused, as a divisor. It is not zero, because
/// clients block, watch keys and load scripts in order to free memory.
const FULL_SHARE: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Locks,
    Blocked,
    Handovers,
    Watches,
    Users,
    Scripts,
    Libraries,
    Directory,
    Register,
}

impl Kind {
    pub const ALL: [Self; 9] = [
        Self::Locks,
        Self::Blocked,
        Self::Handovers,
        Self::Watches,
        Self::Users,
        Self::Scripts,
        Self::Libraries,
        Self::Directory,
        Self::Register,
    ];

    /// The error for growth beyond the quota.
    pub fn refusal(self) -> CommandError {
        let name = match self {
            Self::Locks => "locks",
            Self::Blocked | Self::Handovers => "blocked clients",
            Self::Watches => "watched keys",
            Self::Users => "ACL users",
            Self::Scripts => "scripts",
            Self::Libraries => "function libraries",
            Self::Directory => "subscriptions",
            Self::Register => "the register",
        };
        let text = format!(
            "OOM the memory quota for {name} is used up. Free memory, or raise the memory limit of \
             the voters."
        );
        CommandError::Text(text.into())
    }
}

impl Keyspace {
    /// The division of the ceiling, if the cluster has one and its level counts all state.
    #[inline]
    pub(in crate::engine) fn pools(&self) -> Option<Pools> {
        self.ceiling().bytes().filter(|_| self.level().has(Feature::CountedState)).map(Pools::of)
    }

    pub(in crate::engine) fn quota(&self, kind: Kind) -> usize {
        self.pools().map_or(usize::MAX, |pools| pools.quota(kind))
    }

    /// The footprint up to which a kind may grow now.
    pub(in crate::engine) fn usable_quota(&self, kind: Kind) -> usize {
        self.quota(kind) / if self.rejects_growth() { FULL_SHARE } else { 1 }
    }
}

impl Context<'_> {
    /// Checks that the footprint of a kind may change from `old` to `new`.
    pub(in crate::engine) fn check_quota(
        &self,
        kind: Kind,
        old: usize,
        new: usize,
    ) -> Result<(), CommandError> {
        let fits = new <= old || new <= self.keyspace.usable_quota(kind) || self.is_imported;
        if fits { Ok(()) } else { Err(kind.refusal()) }
    }
}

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

    /// The footprint of all metadata, at any level.
    #[inline]
    pub(crate) fn metadata_bytes(&self) -> usize {
        Kind::ALL.into_iter().map(|kind| self.footprint_of(kind)).sum()
    }

    /// Whether clients would get errors if the quotas of these pools applied.
    pub(crate) fn exceeds_quotas(&self, pools: Pools) -> bool {
        Kind::ALL.into_iter().any(|kind| match kind {
            Kind::Handovers | Kind::Directory => false,
            Kind::Scripts => self.scripts.loaded_bytes() > pools.quota(kind),
            _ => self.footprint_of(kind) > pools.quota(kind),
        })
    }

    /// Brings the deduction from the ceiling up to date.
    pub(in crate::engine) fn count_metadata(&mut self) {
        let deducted = self.keyspace.pools().map(|it| it.deduction(self.metadata_bytes()));
        self.keyspace.set_deduction(deducted.unwrap_or(0));
    }
}

impl Engine {
    /// The memory of all replicated state at any level, and of what is waiting to be freed.
    pub(crate) fn state_bytes(&self) -> usize {
        self.keyspace.footprint() + self.keyspace.lazy_free_bytes() + self.metadata_bytes()
    }

    /// The memory that node-local caches keep between requests.
    pub(crate) fn scratch_bytes(&self) -> usize {
        self.runtime.footprint()
    }

    /// Frees [`Engine::scratch_bytes`]. This changes no result.
    pub(crate) fn shed_scratch(&mut self) {
        self.runtime.clear();
    }
}

#[cfg(test)]
mod tests;
