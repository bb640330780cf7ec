//! Per-connection state: the selected database, protocol and user, the open transaction,
//! subscriptions and tracking mode.
//!
//! This module does no I/O. The net role owns each [`Session`], and `commands` changes it.

mod credential;
pub(crate) mod maintenance;
pub(crate) mod replica;
pub(crate) mod subscriptions;
pub(crate) mod tracking;
mod transaction;

use std::collections::BTreeSet;
use std::hash::BuildHasher;
use std::net::SocketAddr;
use std::sync::Arc;

use crate::base::hashing::SecretState;
use crate::base::limits::WATCHED_KEYS_MAX;
use crate::engine::base::reply::Protocol;
use crate::engine::command::batch::Sender;
use crate::engine::command::{CommandId, CommandSpec, NodeCommand};
use crate::engine::state::acl::User;
use crate::node::shared::clients::profiles::PortKind;
use crate::numbers::Millis;

pub(crate) use credential::Credential;
use maintenance::Maintenance;
use replica::Replica;
pub(crate) use subscriptions::Subscriptions;
pub(crate) use tracking::Tracking;
pub(crate) use transaction::{LocalCommand, LocalWork, Transaction, is_never_queued, may_write};
pub(crate) use transaction::{changes_users, is_acl_setting};

const LOGGED_NAME_BYTES_MAX: usize = 256;

/// The `lib-name` of remote sessions.
pub(crate) const FORWARDED_LIBRARY: &[u8] = b"mayfly-forwarded";

/// The port that a client has connected to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ListenerKind {
    /// The client port.
    Data,
    /// The discovery port, for clients of Redis Sentinel.
    Discovery,
}

/// The state of a client's connection, as set by its commands.
#[derive(Clone, Debug)]
pub(crate) struct Session {
    pub(crate) id: u64,
    pub(crate) face: ListenerKind,
    pub(crate) peer: SocketAddr,
    pub(crate) local: SocketAddr,
    /// The socket's file descriptor, for CLIENT LIST; -1 for a thread of this node.
    pub(crate) fd: i32,
    /// The path of the Unix socket, if the client connected through it.
    pub(crate) unix_path: Option<Box<str>>,
    /// The kind of its port, if that is not the one that the node advertises.
    pub(crate) other_port: Option<PortKind>,
    pub(crate) database: u8,
    pub(crate) protocol: Protocol,
    pub(crate) authenticated: bool,
    /// How and when it has last logged in.
    pub(crate) credential: Credential,
    pub(crate) logged_in_at_ms: Millis,
    /// The client has passed peer authentication, so it may send the commands of nodes.
    pub(crate) is_peer: bool,
    /// Its proof is one that only nodes of this cluster have, so the ACL does not apply to it.
    pub(crate) is_node: bool,
    /// It deals with this shard alone, even under `plain-clients`.
    pub(crate) is_direct: bool,
    /// For a remote session, the id of the client whose requests it runs.
    pub(crate) forwarded_for: Option<u64>,
    /// The user of this client. It is the default user until the client has authenticated.
    pub(crate) user: Arc<User>,
    /// The user has ACL restrictions, so each command must be checked.
    pub(crate) is_restricted: bool,
    /// The user for the next script, followed by the commands that `rename-command` hides from it.
    pub(crate) script_user: Option<Arc<[u8]>>,
    pub(crate) name: Vec<u8>,
    pub(crate) library_name: Vec<u8>,
    pub(crate) library_version: Vec<u8>,
    /// CLIENT NO-EVICT: the client is exempt from eviction under `maxmemory-clients`.
    pub(crate) no_evict: bool,
    /// CLIENT NO-TOUCH: reads by this client do not update the LRU and LFU data of keys.
    pub(crate) no_touch: bool,
    pub(crate) connected_at_ms: Millis,
    pub(crate) active_at_ms: Millis,
    /// The last command, for CLIENT LIST.
    pub(crate) last_command: Option<CommandId>,
    /// The last subcommand and its container. Valid only while `last_command` is that container.
    pub(crate) last_subcommand: Option<(NodeCommand, &'static str)>,
    pub(crate) commands: u64,
    pub(crate) totals: Totals,
    /// The commands queued since MULTI.
    pub(crate) transaction: Option<Box<Transaction>>,
    /// The client has watched keys since the last EXEC, DISCARD, UNWATCH or RESET.
    pub(crate) watches: bool,
    /// The hashes of those keys, for CLIENT LIST. Valid only while `watches` is set.
    watched: BTreeSet<u64>,
    /// The client has used LOCK, so closing the connection may have to release locks.
    pub(crate) locks: bool,
    /// The session may have replicated state, which must be removed when it ends.
    pub(crate) is_known: bool,
    /// The client is blocked in a command such as BLPOP.
    pub(crate) is_blocked: bool,
    pub(crate) subscriptions: Subscriptions,
    /// The client is in MONITOR mode.
    pub(crate) monitors: bool,
    /// It also monitors the other nodes.
    pub(crate) monitors_cluster: bool,
    /// Set by REPLCONF, SYNC and PSYNC.
    pub(crate) replica: Option<Box<Replica>>,
    pub(crate) replies: ReplyMode,
    /// CLIENT CAPA redirect: the client accepts redirects. None is ever sent, since every node
    /// serves every key.
    pub(crate) redirects: bool,
    /// Set by CLIENT MAINT_NOTIFICATIONS ON.
    pub(crate) maintenance: Option<Box<Maintenance>>,
    /// The mode that CLIENT TRACKING has set.
    pub(crate) tracking: Option<Box<Tracking>>,
    /// `tracking` has changed, and the apply role has not been notified yet.
    pub(crate) tracking_changed: bool,
}

/// The traffic of a connection, for CLIENT LIST.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) received_bytes: u64,
    pub(crate) sent_bytes: u64,
    pub(crate) commands: u64,
}

/// The mode that CLIENT REPLY has set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ReplyMode {
    #[default]
    On,
    Off,
    /// CLIENT REPLY SKIP was the last command: the next one gets no reply.
    SkipNext,
    /// The reply to the last command is being skipped.
    Skipping,
}

impl ReplyMode {
    pub(crate) fn are_dropped(self) -> bool {
        matches!(self, Self::Off | Self::Skipping)
    }
}

impl Session {
    pub(crate) fn new(
        id: u64,
        peer: SocketAddr,
        local: SocketAddr,
        default_user: &Arc<User>,
        now_ms: Millis,
    ) -> Self {
        Self {
            id,
            face: ListenerKind::Data,
            peer,
            local,
            fd: -1,
            unix_path: None,
            other_port: None,
            database: 0,
            protocol: Protocol::Resp2,
            authenticated: default_user.admits_anyone(),
            credential: Credential::None,
            logged_in_at_ms: now_ms,
            is_peer: false,
            is_node: false,
            is_direct: false,
            forwarded_for: None,
            user: Arc::clone(default_user),
            is_restricted: !default_user.is_unrestricted(),
            name: Vec::new(),
            script_user: None,
            library_name: Vec::new(),
            library_version: Vec::new(),
            no_evict: false,
            no_touch: false,
            connected_at_ms: now_ms,
            active_at_ms: now_ms,
            last_command: None,
            last_subcommand: None,
            commands: 0,
            totals: Totals::default(),
            transaction: None,
            watches: false,
            watched: BTreeSet::new(),
            locks: false,
            is_known: false,
            is_blocked: false,
            subscriptions: Subscriptions::default(),
            monitors: false,
            monitors_cluster: false,
            replica: None,
            replies: ReplyMode::On,
            redirects: false,
            maintenance: None,
            tracking: None,
            tracking_changed: false,
        }
    }

    /// Formats the peer or local address as Redis does.
    pub(crate) fn shown(&self, end: SocketAddr) -> String {
        self.unix_path.as_ref().map_or_else(|| end.to_string(), |path| format!("{path}:0"))
    }

    /// The memory that the client's commands have added to the session.
    #[inline]
    pub(crate) fn held_bytes(&self) -> usize {
        self.name.len()
            + self.library_name.len()
            + self.library_version.len()
            + self.watched.len() * 2 * size_of::<u64>()
            + self.subscriptions.bytes()
            + self.transaction.as_ref().map_or(0, |it| it.held_bytes())
            + self.tracking.as_ref().map_or(0, |it| it.prefix_bytes)
    }

    /// The size of the commands queued since MULTI.
    pub(crate) fn queued_bytes(&self) -> usize {
        self.transaction.as_ref().map_or(0, |it| it.bytes())
    }

    /// As much of the name as logs keep.
    pub(crate) fn logged_name(&self) -> &[u8] {
        &self.name[..self.name.len().min(LOGGED_NAME_BYTES_MAX)]
    }

    /// Records a WATCH.
    pub(crate) fn watch(&mut self, keys: &[&[u8]]) {
        if !std::mem::replace(&mut self.watches, true) {
            self.watched.clear();
        }
        let keys = keys.iter().take(WATCHED_KEYS_MAX - self.watched.len());
        self.watched.extend(keys.map(|key| SecretState.hash_one((self.database, key))));
    }

    pub(crate) fn watched_count(&self) -> usize {
        if self.watches { self.watched.len() } else { 0 }
    }

    /// Makes this the client's user.
    pub(crate) fn become_user(&mut self, user: &Arc<User>) {
        self.is_restricted = !self.is_node && !user.is_unrestricted();
        self.user = Arc::clone(user);
    }

    /// The properties of the client that decide how the engine runs this command.
    #[inline]
    pub(crate) fn sender(&self, spec: &CommandSpec) -> Sender<'_> {
        let user = self.script_user.as_deref().or(self.is_restricted.then_some(&self.user.name));
        let user = user.filter(|_| spec.runs_script());
        let user = if spec.is_flush() { Some(&*self.user.name) } else { user };
        Sender { hides_usage: self.no_touch, user }
    }
}

pub(crate) fn is_keyword(argument: &[u8], keyword: &str) -> bool {
    argument.eq_ignore_ascii_case(keyword.as_bytes())
}
