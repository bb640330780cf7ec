//! What an entry node and a remote session say to each other besides commands and replies.
//!
//! The subcommands of [`COMMAND`] are not in the command table, because they change the connection
//! rather than the node or the data.

use crate::engine::state::sessions::receipts;
use crate::engine::state::sharding::Standing;
use crate::node::shared::session::is_keyword;
use crate::shard;

use super::reader::{string_of, text_of};

pub(crate) const COMMAND: &[u8] = b"RAFT.FORWARD";

/// `LINK shard cluster-id name level`: turns the connection into a link, after the reply. Each side
/// states its highest level, the host in its reply.
pub(crate) const LINK: &[u8] = b"LINK";

/// Turns the connection into a link without channels, on which the host pings only while its core
/// is busy.
pub(crate) const KEEPALIVE: &[u8] = b"KEEPALIVE";

/// `MESSAGES cluster-id [index]`: replies with the index of the shard's last entry that has
/// messages. Given an index, it replies with the last entry after it whose messages are lost, or
/// nil, and then the index and messages of the next entries. It needs no link.
pub(crate) const MESSAGES: &[u8] = b"MESSAGES";

/// `SESSION user name fingerprint id address database is-resp3 no-touch [ON tracking-option ...]`:
/// copies the client's state, and ends a run of [`NOT_RUN`]. It has no reply.
pub(crate) const SESSION: &[u8] = b"SESSION";

/// `LOGIN credential`: follows [`SESSION`] if the entry node's users may be outdated. Unless the
/// host's users accept it too, requests still get [`NOT_RUN`]. It has no reply.
pub(crate) const LOGIN: &[u8] = b"LOGIN";

/// `NAME session number logs-reads is-monitored`: lets another node take the session over. `number`
/// is that of this command, and both sides count on from there. It has no reply.
pub(crate) const NAME: &[u8] = b"NAME";

/// `ADOPT link unanswered fences is-repeated`: takes the named session over.
pub(crate) const ADOPT: &[u8] = b"ADOPT";

/// `RESUME start cursor`: makes the next command, a DELMATCH, continue one whose reply was its
/// [progress](crate::node::commands::delmatch::Progress). It has no reply.
pub(crate) const RESUME: &[u8] = b"RESUME";

/// Puts back what the last command has popped, if it was blocked. It has no reply.
pub(crate) const UNDELIVERED: &[u8] = b"UNDELIVERED";

/// Confirms that all replies have arrived. An empty command is the cheapest to parse.
pub(crate) const ACKNOWLEDGE: &[u8] = b"*0\r\n";

/// Frees the session's receipts without waiting for a write that would. It has no reply.
pub(crate) const RELEASE: &[u8] = b"RELEASE";

/// `DATABASE number`: selects the database of the next queued commands. It has no reply.
pub(crate) const DATABASE: &[u8] = b"DATABASE";

/// Ends the session's watches. It has no reply.
pub(crate) const UNWATCH: &[u8] = b"UNWATCH";

/// Asks for [`FLUSH`] instead of a reply.
pub(crate) const INVALIDATE: &[u8] = b"INVALIDATE";

/// Replies with OK, whatever the user may do.
pub(crate) const PING: &[u8] = b"PING";

/// Replies once the node has applied all acknowledged writes, whatever the user may do. The reply
/// has the shard's [standing](standing_in).
pub(crate) const CATCH_UP: &[u8] = b"CATCHUP";

/// `RESOLVE command...`: does this node's part of CONFIG SET or ACL LOAD, and replies with the
/// command for the logs of all shards. A node sends it only to itself.
pub(crate) const RESOLVE: &[u8] = b"RESOLVE";

/// Runs only if the shard has the slots that the entry node expects. Replies with a [`Stamp`].
pub(crate) const STAMP: &[u8] = b"STAMP";

/// The reply to a command that has not run, and to all later ones until the next [`SESSION`]. It is
/// not RESP, so no script can return it.
pub(crate) const NOT_RUN: &[u8] = receipts::NOT_RUN;

/// Precedes the reply to a command that has blocked. An XREAD with `$` or `+` first gets such a
/// line with its last arguments, resolved and separated by spaces.
pub(crate) const BLOCKED: &[u8] = b"&\r\n";

/// Precedes the MONITOR line of a command that a script has run. An empty one reports a loss.
pub(crate) const SCRIPT_LINE: &[u8] = b"&m";

/// What [`NAME`] asks of the host.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Mode {
    /// Reads go through the log, so that other nodes keep their replies.
    pub(crate) logs_reads: bool,
    pub(crate) is_monitored: bool,
}

/// Identifies the slots of a host's shard.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) fingerprint: u64,
    /// Within one session, the version is the same only as long as the slots have not changed.
    pub(crate) session: u64,
    pub(crate) version: u64,
    /// The [digest](super::topology::Ownership::digest) of its claims.
    pub(crate) claims: u64,
}

impl Stamp {
    pub(crate) fn encode(self) -> Vec<u8> {
        let Self { fingerprint, session, version, claims } = self;
        format!("+{fingerprint} {session} {version} {claims}\r\n").into_bytes()
    }

    pub(crate) fn decode(reply: &[u8]) -> Option<Self> {
        let text = text_of(reply);
        let mut numbers = text.split(' ');
        let mut next = || numbers.next()?.parse().ok();
        Some(Self { fingerprint: next()?, session: next()?, version: next()?, claims: next()? })
    }

    /// The fingerprint in two stamps, if one host has sent both and seen no change in between.
    pub(crate) fn steady(before: &[u8], after: &[u8]) -> Option<u64> {
        let (before, after) = (Self::decode(before)?, Self::decode(after)?);
        // An aborted migration changes the claims, but not the slots.
        (before == Self { claims: before.claims, ..after }).then_some(after.fingerprint)
    }
}

/// Invalidates a client's whole cache. Invalidations are in RESP3, whatever the client's protocol.
pub(crate) const FLUSH: &[u8] = b">2\r\n$10\r\ninvalidate\r\n_\r\n";

/// Whether an entry node also sends this command for its own purposes, which must not depend on its
/// client's permissions. If the client sends it, the entry node has checked those.
pub(crate) fn is_checked_on_entry(argv: &[&[u8]]) -> bool {
    let [name, subcommand, ..] = argv else { return false };
    let all = [
        ("SCRIPT", "SHOW"),
        ("SCRIPT", "LOAD"),
        ("CLIENT", "LIST"),
        ("INFO", "KEYSPACE"),
        ("RAFT.SHARD", "CHANGE"),
        ("RAFT.SHARD", "RECEIVERS"),
    ];
    all.iter().any(|it| is_keyword(name, it.0) && is_keyword(subcommand, it.1))
}

/// Reads the reply to [`CATCH_UP`].
pub(crate) fn standing_in(reply: &[u8]) -> Option<Standing> {
    shard::decode(string_of(reply)?).ok()
}
