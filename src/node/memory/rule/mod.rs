//! The rule for memory pressure. The roles measure, call [`decide`], and act.
//!
//! Below the *threshold*, every demand is granted. Above it, the node applies each [`Remedy`] in
//! order, and clients wait. The margin between the threshold and the limit is for three things:
//!
//! - **The share** is for modest demands, so that they need not wait for other clients' sockets.
//! - **The turn** lets one client at a time finish, however large its demand is. So half-read
//!   requests cannot deadlock, and nobody starves.
//! - **The output of writes** cannot wait once they are in the log. So they are held at the
//!   *ceiling*. If their output is larger than expected, the whole node pauses one step above it.

#[cfg(test)]
mod tests;
pub(crate) mod timers;

use crate::engine::base::pools::{Pool, Pools};

/// A socket takes this much at once, so a request or reply of this size needs no grant.
pub(crate) const FREE_BYTES: usize = 16 << 10;

/// A reply to a write of up to this size never makes anyone wait.
pub(crate) const SMALL_REPLY_BYTES: usize = 4 << 10;

/// A pool keeps this part of its size under any pressure, as a divisor, so that an operator can
/// still connect and take a backup.
pub(super) const KEPT_SHARE: usize = 8;

/// A cache gives at most this part of its size to slow clients, as a divisor.
pub(crate) const CACHE_SHARE: usize = 4;

/// The largest modest demand, as a divisor of the limit. That is 4 MiB of 1 GiB, with framing.
const MODEST_SHARE: usize = 224;

/// The memory of a node at one moment, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    /// The division of what socket buffers and other processes leave of the limit.
    pub(crate) pools: Pools,
    /// What the process uses, and what it is about to allocate.
    pub(crate) used: usize,
    pub(crate) threshold: usize,
    /// What the clients that have waited longest need. Others leave that free.
    pub(crate) claimed: usize,
    pub(crate) share_used: usize,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Demand {
    /// For input, a reply or a merge. Only its own client would wait.
    Client(Ask),
    /// For the output that a write may cause. `backlog` is the unsent output of that kind.
    Write { bytes: usize, backlog: usize },
    /// The same for a write that is already in the log. The whole node would wait.
    Committed { bytes: usize, backlog: usize },
    /// The node's own demand: to stay within its limit.
    Node(Holders),
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Ask {
    pub(crate) bytes: usize,
    /// What the client already holds. Those that hold the most are the first to wait.
    pub(crate) held: usize,
    /// What the node needs in addition, for a moment, such as the copy of a growing buffer.
    pub(crate) working: usize,
    pub(crate) pace: Pace,
    pub(crate) turn: Turn,
}

/// What a client has shown so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Pace {
    #[default]
    Slow,
    Unknown,
    /// It has transferred as much as it asks for since it was last slow.
    Fast,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Turn {
    #[default]
    None,
    /// It may have the turn.
    Offered,
    /// Also, other clients have little left to free.
    Alone,
    /// Also, it has waited for too long.
    Overdue,
}

/// What the clients are doing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Holders {
    pub(crate) has_slow: bool,
    pub(crate) has_stalled: bool,
    pub(crate) has_waiting: bool,
    /// The committed output for which the node has paused too long.
    pub(crate) overdue_bytes: usize,
    /// The part of [`Usage::used`] that is not allocated yet, and can wait a little.
    pub(crate) deferrable_bytes: usize,
    /// A write needs memory, and can wait no longer.
    pub(crate) is_urgent: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Grant(Source),
    Wait,
    /// Apply this remedy, and all earlier ones.
    Free(Remedy),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    FreeMemory,
    Share,
    Turn,
    /// Waiting cannot help. The request gets what is left, and fails if that is not enough.
    LastResort,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Remedy {
    /// Free spare buffers and other [expendable](super::expendable) memory.
    Spare,
    /// Shrink a cache by what slow clients hold.
    Cache,
    /// Disconnect the clients that make no progress, largest first.
    Stalled,
    /// To save the node, disconnect the largest of the slow clients.
    Slow,
    /// To save the node, disconnect the others too.
    Largest,
}

#[inline]
pub(crate) fn decide(usage: &Usage, demand: Demand) -> Decision {
    match demand {
        Demand::Client(ask) => usage.source_for(ask).map_or(Decision::Wait, Decision::Grant),
        Demand::Write { bytes, backlog } => usage.admit_output(bytes, backlog, usage.ceiling()),
        Demand::Committed { bytes, backlog } => {
            // A fast client's modest demand must still fit.
            let left = usage.modest_bytes().max(2 * usage.pools.step() as usize);
            let above = usage.pools.shed_above() as usize - left;
            usage.admit_output(bytes, backlog, usage.ceiling().max(above))
        }
        Demand::Node(holders) => {
            usage.remedy_for(holders).map_or(Decision::Grant(Source::FreeMemory), Decision::Free)
        }
    }
}

impl Usage {
    /// `clients` and `replication` are what those pools hold of `used`. A slow client keeps what it
    /// has been granted, so the threshold leaves the replication pool its whole size. If the data
    /// alone reaches the threshold, that rises so that clients still have their own pool.
    #[inline]
    pub(crate) fn new(pools: Pools, used: usize, clients: usize, replication: usize) -> Self {
        let mut usage = Self { pools, used, threshold: 0, claimed: 0, share_used: 0 };
        let owed = (pools.size(Pool::Replication) as usize).saturating_sub(replication);
        let (others, pool) = (used.saturating_sub(clients), usage.pool());
        let guaranteed = usage.ceiling().saturating_sub(others).clamp(pool / KEPT_SHARE, pool);
        usage.threshold = (pools.lend_below() as usize - owed).max(others + guaranteed);
        usage
    }

    /// The largest demand that is granted to any client that holds nothing.
    #[inline]
    pub(crate) fn room(&self) -> usize {
        self.threshold.saturating_sub(self.used + self.claimed)
    }

    #[inline]
    pub(crate) fn ceiling(&self) -> usize {
        self.threshold.max((self.pools.shed_above() - 3 * self.pools.step()) as usize)
    }

    /// The largest [`Demand::Write`] that is granted beside this backlog, unless any is.
    pub(crate) fn output_room(&self, backlog: usize) -> Option<usize> {
        (backlog > self.backlog_min()).then(|| self.ceiling().saturating_sub(self.used))
    }

    /// Clients that hold less than this in all are not worth waiting for.
    #[inline]
    pub(crate) fn backlog_min(&self) -> usize {
        self.pool() / 4
    }

    #[inline]
    fn pool(&self) -> usize {
        self.pools.size(Pool::Clients) as usize
    }

    fn share(&self) -> usize {
        self.pool() / 4 * 3
    }

    pub(crate) fn modest_bytes(&self) -> usize {
        (self.pools.limit() as usize / MODEST_SHARE).min(self.share() / 6)
    }

    #[inline]
    fn admit_output(&self, bytes: usize, backlog: usize, used_max: usize) -> Decision {
        match self.used + bytes > used_max && backlog > self.backlog_min() {
            true => Decision::Wait,
            false => Decision::Grant(Source::FreeMemory),
        }
    }

    fn source_for(&self, Ask { bytes, held, working, pace, turn }: Ask) -> Option<Source> {
        let (total, exhausted) = (held + bytes, self.pools.shed_above() as usize);
        let is_possible =
            working == 0 || self.used + bytes + working <= self.pools.disconnect_above() as usize;
        let is_hopeless = turn == Turn::Overdue || bytes as u64 > self.pools.limit();
        match turn {
            _ if !is_possible => is_hopeless.then_some(Source::LastResort),
            _ if total <= self.room() => Some(Source::FreeMemory),
            _ if self.fits_share(total, pace) => Some(Source::Share),
            Turn::Offered if self.used + total <= self.ceiling() => Some(Source::Turn),
            Turn::Alone | Turn::Overdue if self.used + bytes <= exhausted => Some(Source::Turn),
            _ => is_hopeless.then_some(Source::LastResort),
        }
    }

    /// A new client may turn out to be slow. So it leaves a part to the clients that are known to
    /// be fast, and as much as it takes to those that ask for less. A slow one leaves a part to new
    /// clients too. It is not shut out, or one hiccup would put it behind all large transfers.
    fn fits_share(&self, bytes: usize, pace: Pace) -> bool {
        let margin = (self.pools.shed_above() as usize).saturating_sub(self.used);
        let left = self.share().saturating_sub(self.share_used).min(margin);
        bytes <= self.modest_bytes()
            && match pace {
                Pace::Fast => bytes <= left,
                Pace::Unknown => 2 * (bytes + self.modest_bytes()) <= left,
                Pace::Slow => 2 * (bytes + 2 * self.modest_bytes()) <= left,
            }
    }

    fn remedy_for(&self, holders: Holders) -> Option<Remedy> {
        let Holders { has_slow, has_stalled, has_waiting, overdue_bytes, .. } = holders;
        let exceeds = |bytes: u64, used: usize| used > self.threshold.max(bytes as usize);
        let allocated = self.used.saturating_sub(holders.deferrable_bytes);
        let is_high = self.used > self.ceiling();
        let is_overdue = overdue_bytes > 0 && self.used + overdue_bytes > self.ceiling();
        if exceeds(self.pools.disconnect_above(), allocated) || holders.is_urgent && is_high {
            Some(Remedy::Largest)
        } else if has_stalled && (has_waiting || is_high) {
            Some(Remedy::Stalled)
        } else if has_slow && (is_overdue || exceeds(self.pools.shed_above(), allocated)) {
            Some(Remedy::Slow)
        } else if has_waiting || self.used > self.threshold {
            Some(if has_slow { Remedy::Cache } else { Remedy::Spare })
        } else {
            None
        }
    }
}
