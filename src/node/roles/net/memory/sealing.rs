//! Keeps reads movable, so that the apply role can park those whose replies do not fit.
//!
//! A read can run later only if nothing of its client follows it. Most clients wait for their
//! replies anyway, so their last reads are *sealed* at no cost: any further command is held until
//! those are answered. Clients that keep sending are sealed only while output leaves no room.

use std::sync::atomic::Ordering::Relaxed;

use crate::net::ring::Ring;
use crate::node::memory::rule::FREE_BYTES;
use crate::node::roles::net::client::Client;
use crate::node::roles::net::client::waits::Hold;
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::Pass;

/// Nothing is sealed while the pool has this much room for every client.
const AMPLE_BYTES: usize = 16 << 20;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Sealing {
    #[default]
    None,
    /// Only the clients that wait for their replies anyway.
    Waiting,
    All,
}

impl Sealing {
    pub(crate) fn now(env: &Env) -> Self {
        let (usage, net) = (env.shared.memory_usage(0), &env.shared.net);
        let count =
            env.shared.clients.counters.connected.load(Relaxed) + net.remote_sessions.load(Relaxed);
        match usage.room() {
            room if room > count * AMPLE_BYTES => Self::None,
            0 if net.pressure.output_bytes() > usage.backlog_min() => Self::All,
            _ => Self::Waiting,
        }
    }

    /// Call this before parsing a client's input. Returns whether to [`seal`] it afterwards.
    #[inline]
    pub(crate) fn prepare(self, ring: &Ring, client: &mut Client) -> bool {
        match self {
            Self::None => false,
            Self::Waiting => client.window.awaits_its_replies(client.outstanding),
            Self::All => {
                client.window.make_reads_deferrable();
                // The replies to its writes could not be parked.
                if client.may_parse() && ring.queued_bytes(client.connection) > FREE_BYTES {
                    client.await_output();
                }
                true
            }
        }
    }
}

#[inline]
pub(crate) fn seal(client: &mut Client, pass: &mut Pass) {
    // With any other hold, the role itself may wait for the reply.
    if matches!(client.hold(), Hold::None | Hold::Barrier) {
        pass.seal_reads(client);
    }
}
