//! A plain client's state on its entry node and in its remote sessions. `forwarding` drives both.

use crate::engine::state::sessions::notes::Address;
use crate::engine::state::sharding::Route;
use crate::net::ring::Connection;
use crate::node::commands::delmatch::Progress;
use crate::node::roles::net::upstream::isolation::{ShardSet, Share};
use crate::node::roles::net::upstream::prefix::{Prefix, Resumption};
use crate::node::roles::net::upstream::protocol::Mode;
use crate::node::roles::net::upstream::queue::Queue;
use crate::node::roles::net::upstream::reads::Reads;
use crate::node::roles::net::upstream::{Notices, Upstream};
use crate::node::shared::mail::Queued;
use crate::numbers::Millis;

/// The entries of a channel in the tables of the ring and the multiplexer.
const CHANNEL_BYTES: usize = 512;

#[derive(Default)]
pub(crate) struct PlainClient {
    pub(crate) queue: Queue,
    pub(crate) upstreams: Vec<Upstream>,
    pub(crate) notices: Notices,
    /// Its queue counts as one of the client's outstanding steps.
    pub(crate) is_busy: bool,
    /// `Forwarding::version` when this round began.
    pub(crate) version: (u64, u64),
    /// The slot of its database when the first round began, if that was whole.
    pub(crate) whole_slot: Option<u16>,
    /// When the last round ended, if another must follow.
    pub(crate) paused_at_ms: Option<Millis>,
    /// The total of those pauses since slots last moved, or its command last blocked.
    pub(crate) waited_ms: Millis,
    /// Since when the timeout in its blocking command has been running.
    pub(crate) blocked_at_ms: Option<Millis>,
    pub(crate) reads: Reads,
    pub(crate) optional_until_ms: Millis,
    /// The slot of the watched keys, and whether a remote session with some of them is gone.
    pub(crate) watch: Option<Route>,
    pub(crate) is_watch_lost: bool,
    /// What it has been sent of a reply that comes in parts.
    pub(crate) prefix: Option<Box<Prefix>>,
    pub(crate) resumption: Option<Box<Resumption>>,
    /// It has lost a lock or a reply, which only closing the connection can tell it.
    pub(crate) must_close: bool,
    /// The number of the last command for which requests were sent in advance.
    pub(crate) prepared: Option<u64>,
    /// When the replies in its output must be sent, although more are to come.
    pub(crate) flush_at_ms: Option<Millis>,
    /// It is in `Forwarding::polled`.
    pub(crate) is_polled: bool,
    /// Its parts in the limits for large requests, and for merged replies that may be large.
    pub(crate) large: Share,
    pub(crate) merge: Share,
    /// Whether it has a reservation in `Forwarding::gathering`, and whether it waits there.
    pub(crate) has_reservation: bool,
    pub(crate) awaits_turn: bool,
    /// A decaying maximum of the sizes of its merged replies.
    pub(crate) merged_bytes: Option<usize>,
    /// What it has of the share for modest demands.
    pub(crate) loan: Option<Queued<()>>,
    /// A loan of this size would end its wait. Zero if it waits for none.
    pub(crate) wanted_bytes: usize,
    /// The shards of the command for which it was last put on hold.
    pub(crate) needed: ShardSet,
    /// The current read cannot be merged for lack of memory, so its reply is dropped.
    pub(crate) is_overflowing: bool,
    /// Its part of `Forwarding::queued_bytes`.
    pub(crate) counted_bytes: usize,
    /// The reply to an EXEC that also has local commands.
    pub(crate) exec_reply: Vec<u8>,
}

impl PlainClient {
    /// The memory that it takes.
    pub(crate) fn bytes(&self) -> usize {
        let readers = self.upstreams.iter().map(|it| CHANNEL_BYTES + it.bytes());
        size_of::<Self>()
            + self.queue.used_bytes()
            + self.queue.spare_bytes()
            + readers.sum::<usize>()
            + self.notices.invalidations.capacity()
            + self.notices.ids.capacity()
            + self.exec_reply.capacity()
            + self.prefix.as_deref().map_or(0, size_of_val)
            + self.resumption.as_deref().map_or(0, size_of_val)
    }

    /// The size of the histories that its takeovers are receiving.
    #[inline]
    pub(crate) fn arriving_history_bytes(&self) -> usize {
        self.upstreams.iter().map(Upstream::arriving_history_bytes).sum()
    }

    /// Queues a reply of this node behind the forwarded requests.
    pub(crate) fn add_reply(&mut self, reply: &[u8]) {
        self.queue.push_reply(reply.to_vec());
    }
}

#[derive(Clone, Copy, Default)]
pub(crate) struct RemoteSession {
    /// Its client is on this node.
    pub(crate) is_local: bool,
    /// `Topology::own_version` at the start of this round; `None` after a refusal.
    pub(crate) version: Option<u64>,
    /// The entry node then knew the shard's slots, so its requests need not be routed again.
    pub(crate) has_same_map: bool,
    /// The session has its client's credential, because the entry node could not confirm it.
    pub(crate) has_login: bool,
    /// Its entry node takes the replies of other sessions only after its own.
    pub(crate) is_urgent: bool,
    /// The last request that was unblocked with elements, and the entry that has popped them.
    pub(crate) popped: (u64, u64),
}

/// The further state of a remote session that another node can take over.
pub(crate) struct Numbering {
    pub(crate) link: Connection,
    pub(crate) address: Address,
    pub(crate) mode: Mode,
    /// The entry node has the replies to all requests that have been logged.
    pub(crate) is_acknowledged: bool,
    /// Since the last acknowledgement, a script has run as a read, which leaves no receipt.
    pub(crate) has_script_read: bool,
    /// For how many more acknowledgements such scripts are logged instead.
    pub(crate) mixed_pipelines: u8,
    /// The shard may have a record of it.
    pub(crate) is_logged: bool,
    /// The entry node has ended it.
    pub(crate) is_ended: bool,
    /// The number of a DELMATCH that continues that of another host, and where it does.
    pub(crate) resumed: Option<(u64, Progress)>,
}

impl Numbering {
    /// Notes that the entry node has the replies to all requests so far.
    pub(crate) fn acknowledge(&mut self) {
        (self.is_acknowledged, self.has_script_read) = (true, false);
        self.mixed_pipelines = self.mixed_pipelines.saturating_sub(1);
    }
}
