//! What the components of a net role may read but not change.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::base::limits::TRANSACTION_BYTES_MAX;
use crate::engine::state::acl::Acl;
use crate::engine::state::pubsub::Subscriber;
use crate::net::ring::Connection;
use crate::node::report::info::NodeView;
use crate::node::shared::Shared;
use crate::node::shared::mail::{ClientHandle, Mailbox, ToApply, ToNet, ToRaft};
use crate::node::shared::settings::Live;
use crate::node::shared::status::state::LEADER_OUT_OF_MEMORY;
use crate::numbers::{Millis, Stream};
use crate::raft::Now;

/// The mailboxes to which a net role sends.
pub(crate) struct Mailboxes {
    pub(crate) raft: Mailbox<ToRaft>,
    pub(crate) apply: Mailbox<ToApply>,
    /// The mailboxes of all net roles, including this one, indexed by [`Stream`].
    pub(crate) nets: Vec<Mailbox<ToNet>>,
}

/// The environment of a net role: its identity, the rest of the node, the settings and the time.
pub(crate) struct Env {
    /// The index of this net role, which also identifies its proposal queue.
    pub(crate) stream: Stream,
    pub(crate) mailboxes: Mailboxes,
    pub(crate) shared: Arc<Shared>,
    pub(crate) settings: Live,
    pub(crate) now: Now,
    /// Decoding can then make a brief command slow.
    pub(crate) has_compressed_values: bool,
    /// While no leader takes proposals: the time on Raft's clock for request timeouts.
    pub(crate) leaderless_ms: Option<Millis>,
    /// This role's users are up to date for the logins and requests that arrive before this time.
    pub(crate) current_until_ms: Millis,
    /// When a stopping role refuses the writes that still wait for its users to be up to date.
    pub(crate) holds_until_ms: Millis,
}

impl Env {
    /// Whether this is the first net role, which does the work that is needed once per node.
    #[inline]
    pub(crate) fn is_first(&self) -> bool {
        self.stream == 0
    }

    /// Whether the node is in a state in which it serves data commands.
    #[inline]
    pub(crate) fn is_serving(&self) -> bool {
        self.shared.lifecycle.state().refusal().is_none()
    }

    /// Whether its copy of the replicated state may be outdated by more than a moment.
    #[inline]
    pub(crate) fn is_isolated(&self) -> bool {
        self.leaderless_ms.is_some() || self.shared.raft.is_stale.load(Relaxed)
    }

    /// Whether a change to the users may have been acknowledged without this role.
    #[inline]
    pub(crate) fn may_miss_users(&self) -> bool {
        self.now.monotonic_ms >= self.current_until_ms
    }

    /// The largest request for which the data can make room: a quarter of a cache, with framing.
    pub(crate) fn cache_request_bytes(&self) -> usize {
        let status = &self.shared.apply;
        status.room.large_bytes().map_or(0, |_| status.planned_bound.load(Relaxed) / 32 * 9)
    }

    /// `client-query-buffer-limit`, whose default gives way to a cache.
    pub(crate) fn request_bytes_max(&self) -> usize {
        let limit = self.settings.client_query_buffer_limit;
        match self.settings.is_query_buffer_limit_set {
            true => limit,
            false => limit.max(self.cache_request_bytes().min(TRANSACTION_BYTES_MAX)),
        }
    }

    /// The error for a request that has waited in vain for the leader: `usual`, unless the cause is
    /// known.
    pub(crate) fn leader_error(&self, usual: &'static str) -> &'static str {
        let is_stalled = self.shared.raft.is_leader_out_of_memory.load(Relaxed);
        if is_stalled { LEADER_OUT_OF_MEMORY } else { usual }
    }

    pub(crate) fn net(&self, stream: Stream) -> &Mailbox<ToNet> {
        &self.mailboxes.nets[usize::from(stream)]
    }

    /// How other roles address a client of this role.
    pub(crate) fn handle(&self, connection: Connection) -> ClientHandle {
        ClientHandle { stream: self.stream, connection }
    }

    /// How the engine addresses a client of this role.
    pub(crate) fn subscriber(&self, connection: Connection) -> Subscriber {
        Subscriber { stream: self.stream, connection: connection.to_bits() }
    }

    /// Adds to `total_net_output_bytes`.
    #[inline]
    pub(crate) fn count_output(&self, bytes: usize) {
        self.shared.clients.counters.output_bytes.fetch_add(bytes as u64, Relaxed);
    }

    #[inline]
    pub(crate) fn view<'a>(&'a self, users: &'a Acl) -> NodeView<'a> {
        NodeView {
            shared: &self.shared,
            settings: self.settings.shared(),
            users,
            now_ms: self.now.monotonic_ms,
            unix_ms: self.now.unix_ms,
        }
    }
}
