//! Lets a plain client's modest request overtake those that wait for memory, by borrowing from the
//! [rule's](crate::node::memory::rule) share.
//!
//! The size of a merged reply is a guess from the client's earlier ones, so a loan grows as the
//! replies arrive. It ends when the client has read them.

use crate::base::limits::CLIENT_OUTPUT_SOFT_BYTES;
use crate::net::ring::Ring;
use crate::node::memory::rule::{Ask, Decision, Demand, FREE_BYTES, Pace, Usage, decide};
use crate::node::roles::net::client::Client;
use crate::node::roles::net::client::plain::PlainClient;
use crate::node::roles::net::env::Env;
use crate::node::shared::mail::Queued;

/// The smallest loan, as a divisor of the largest. It bounds the number of wrong guesses.
const SMALLEST_SHARE: usize = 8;

impl PlainClient {
    /// The likely size of its next merged reply.
    pub(super) fn expected_merge_bytes(&self, env: &Env) -> usize {
        self.merged_bytes.unwrap_or(CLIENT_OUTPUT_SOFT_BYTES.min(modest_bytes(env)))
    }

    /// Whether its loan is left only for output that it has yet to read.
    #[inline]
    pub(super) fn is_repaying(&self) -> bool {
        self.loan.is_some() && !self.merge.is_active && !self.large.is_active
    }

    #[inline]
    pub(super) fn borrowed_bytes(&self) -> usize {
        self.loan.as_ref().map_or(0, Queued::bytes)
    }
}

pub(super) fn modest_bytes(env: &Env) -> usize {
    env.shared.memory_usage(0).modest_bytes()
}

/// The loan that the rule grants for the client's `wanted_bytes`, in place of its current one.
#[cold]
pub(super) fn ask(ring: &Ring, client: &Client, env: &Env) -> Option<Queued<()>> {
    let (usage, plain) = (env.shared.memory_usage(0), client.plain.as_ref()?);
    let (bytes, borrowed) = (plain.wanted_bytes, plain.borrowed_bytes());
    // The free memory belongs to the clients that this one overtakes.
    let usage =
        Usage { claimed: usage.threshold, share_used: usage.share_used - borrowed, ..usage };
    let pace = if bytes <= FREE_BYTES { Pace::Fast } else { client.pace_for(ring, bytes) };
    let bytes = bytes.max(usage.modest_bytes() / SMALLEST_SHARE);
    let demand = Demand::Client(Ask { bytes, pace, ..Ask::default() });
    (decide(&usage, demand) != Decision::Wait)
        .then(|| Queued::new((), bytes, &env.shared.net.pressure.share_bytes))
}
