//! The command set: the metadata and handler of each command.
//!
//! Each family module ends with a table that has one row ([`CommandSpec`]) per command, and
//! [`table`] joins these tables. A row holds everything that other modules need to know about its
//! command, so that they do not have to match on command names.
//!
//! To add a command, put its handler and row in its family's file, with tests alongside. Add a line
//! to the grammar of the differential test and, if it writes, to `tests/formats/entries.txt`. A
//! command added after the first release must declare its level (`CommandSpec::since`).

mod acl;
mod administration;
mod arguments;
mod bitmap;
mod blocking;
mod categories;
mod clients;
mod cluster;
mod collection;
mod compare;
mod compat;
mod connection;
mod container;
mod cost;
mod debug;
pub mod delmatch;
pub mod describe;
mod diagnostics;
mod dump;
mod field_expiry;
mod function;
mod geo;
mod hash;
mod hotkeys;
mod hyperloglog;
mod import;
mod increx;
mod key;
mod keys;
mod lcs;
mod list;
mod lock;
mod lolwut;
mod member_expiry;
mod memory;
pub mod migrate;
mod object;
mod options;
mod pubsub;
mod quarantine;
mod raft;
mod reach;
mod requeue;
mod row;
mod script;
mod server;
mod set;
mod shard;
mod sort;
mod sorted_set;
mod stream;
mod string;
pub mod table;
mod transaction;
pub(crate) mod wait;

use bitflags::bitflags;

use std::sync::Arc;

use super::acl::{Acl, CallSite, User};
use super::batch::Caller;
use super::blocked::BlockedClients;
use super::error::CommandError;
use super::handover::Taken;
use super::import::Import;
use super::inbox::Inbox;
use super::keyspace::{Keyspace, SessionId};
use super::locks::Locks;
use super::notifications::EventClasses;
use super::pubsub::Subscribers;
use super::pubsub::directory::Directory;
use super::quarantine::Quarantine;
use super::random::Random;
use super::reply::Reply;
use super::rollback::Checkpoints;
use super::run::{Incident, Panics};
use super::script::{Runtime, Scripts};
use super::script_log::ScriptLog;
use super::settings::Settings;
use super::sharding::Sharding;
use super::stats::EngineStats;
use super::tracking::Tracking;
use super::work::Work;
use crate::level::Level;
use crate::numbers::{MemberId, Millis};

pub use arguments::{Argument, arguments_of};
pub(in crate::engine) use blocking::Awaited;
pub use categories::{Categories, categories};
#[doc(hidden)]
pub use compat::{is_of_system, key_specs, superseded};
pub use container::{help, unknown_options};
pub(in crate::engine) use cost::Cost;
pub use debug::Crash;
use keys::access;
pub use keys::{Begin, Find, KeyAccess, KeySpec, key_accesses, keys_of, used_keys};
pub use reach::{Reach, reach};
pub(in crate::engine) use row::{Channels, Members};
pub use row::{CommandSpec, Docs, Superseded};
pub use shard::view_digest;
pub(in crate::engine) use stream::stream_id;
pub(in crate::engine) use table::{Traits, cost, resolve_at, traits};
pub use table::{
    brief, command_count, fingerprint, lookup, resolve, spec, stat_count, stat_name, stat_slot,
};

/// The number that nodes exchange instead of a command's name. It never changes once released; see
/// [`table`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CommandId(pub u16);

bitflags! {
    /// Redis's command flags (<https://redis.io/docs/latest/commands/command/>).
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Flags: u32 {
        const WRITE = 1;
        const READONLY = 1 << 1;
        const DENYOOM = 1 << 2;
        const ADMIN = 1 << 3;
        const PUBSUB = 1 << 4;
        const NOSCRIPT = 1 << 5;
        const BLOCKING = 1 << 6;
        const LOADING = 1 << 7;
        const STALE = 1 << 8;
        const FAST = 1 << 9;
        const NO_AUTH = 1 << 10;
        const MAY_REPLICATE = 1 << 11;
        const NO_MANDATORY_KEYS = 1 << 12;
        const NO_MULTI = 1 << 13;
        const ALLOW_BUSY = 1 << 14;
        const MOVABLE_KEYS = 1 << 15;
        const TOUCHES_ARBITRARY_KEYS = 1 << 16;
        const SKIP_MONITOR = 1 << 17;
        const SKIP_SLOWLOG = 1 << 18;
        const NO_ASYNC_LOADING = 1 << 28;
        /// The command runs only if the configuration allows it. COMMAND does not show this flag.
        const PROTECTED = 1 << 29;
        /// Not a Redis flag: the command goes through the log even though it modifies no key.
        const LOGGED = 1 << 19;
    }
}

/// The positions of a command's keys, where 1 is the first argument after the name. A negative
/// `last` counts from the end. All zeros means no keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keys {
    pub first: i16,
    pub last: i16,
    pub step: i16,
}

impl Keys {
    pub const NONE: Self = Self { first: 0, last: 0, step: 0 };
    pub const FIRST: Self = Self { first: 1, last: 1, step: 1 };
    pub const ALL: Self = Self { first: 1, last: -1, step: 1 };
}

/// Runs a command against the keyspace. Writes the reply, or returns the error to reply with.
/// `arguments` excludes the command name, and the arity has already been checked.
pub type EngineHandler = fn(&mut Context<'_>, &[&[u8]]) -> Result<(), CommandError>;

/// The component that runs a command.
#[derive(Clone, Copy)]
pub enum Handler {
    /// The engine: through the log if the command has the WRITE or LOGGED flag, otherwise at a read
    /// index.
    Engine(EngineHandler),
    /// The client's node, using only connection state and node-local state.
    Node(NodeCommand),
    /// Both: the node keeps the session state and queued commands, and sends the replicated part
    /// through the log.
    Session(SessionCommand),
}

/// Session commands that also change replicated state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionCommand {
    Discard,
    Exec,
    Multi,
    Reset,
    Unwatch,
    Watch,
}

/// Commands that never reach the engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeCommand {
    Acl,
    Asking,
    Auth,
    Client,
    Cluster,
    Command,
    Commandlog,
    Config,
    Debug,
    Delmatch,
    Echo,
    Failover,
    Hello,
    Hotkeys,
    Info,
    Lastsave,
    Latency,
    Memory,
    Migrate,
    Module,
    Monitor,
    Ping,
    Psubscribe,
    Pubsub,
    Punsubscribe,
    Quit,
    RaftCluster,
    RaftConfig,
    RaftDebug,
    RaftInfo,
    RaftNode,
    RaftNodeshutdown,
    RaftShardgroup,
    RaftTimeoutNow,
    RaftTransferLeader,
    RaftWaitReady,
    Readonly,
    Readwrite,
    Replconf,
    Replicaof,
    Role,
    Select,
    Shutdown,
    Slowlog,
    Ssubscribe,
    Subscribe,
    Sunsubscribe,
    /// SYNC and PSYNC.
    Sync,
    Time,
    Unsubscribe,
    /// Any Redis command that does not apply to Mayfly.
    Unsupported,
    Wait,
    Waitaof,
}

impl Flags {
    /// The union of `flags`, usable in constants.
    pub const fn of(flags: &[Self]) -> Self {
        let mut all = Self::empty();
        let mut position = 0;
        while position < flags.len() {
            all = all.union(flags[position]);
            position += 1;
        }
        all
    }
}

/// Everything that a handler may use.
pub struct Context<'a> {
    /// All databases. The keyspace clock, which determines expiry, is the time of the entry being
    /// applied or, for a read, of the last applied entry.
    pub keyspace: &'a mut Keyspace,
    /// The database that the client has selected.
    pub database: u8,
    pub reply: &'a mut Reply,
    /// Seeded from the log entry, so every node draws the same numbers.
    pub random: &'a mut Random,
    /// The single string used by RAFT.WRITE and RAFT.READ, which is not in any database.
    pub register: &'a mut Vec<u8>,
    /// The leader's Unix time for this command. Never earlier than the keyspace clock.
    pub now_ms: Millis,
    /// The level of the cluster. Options of later levels are syntax errors.
    pub level: Level,
    /// The client's session, if the command may create session state.
    pub session: Option<SessionId>,
    /// The client of that session.
    pub(in crate::engine) caller: Option<Caller>,
    pub(in crate::engine) command: CommandId,
    /// The user of a script or a blocking command, or `None` if it is not checked at apply time.
    pub(in crate::engine) user: Option<Arc<User>>,
    /// The command comes from an import source, which has already run it.
    pub(in crate::engine) is_imported: bool,
    /// The command was blocked and is being retried. It may block again.
    pub(in crate::engine) is_retry: bool,
    /// The steps that the request has taken.
    pub(in crate::engine) work: Work,
    /// The command has blocked its client instead of replying.
    pub(in crate::engine) waits: bool,
    /// A new retry time for a blocked command, or `None` to keep the current one.
    pub(in crate::engine) next_try_ms: Option<Millis>,
    /// What a retried command pops for its blocked client.
    pub(in crate::engine) taken: Option<Taken>,
    pub(in crate::engine) waiting: &'a mut BlockedClients,
    /// The session of a retried command. Locks that the command acquires may be tied to it.
    pub(in crate::engine) waiter: Option<SessionId>,
    pub(in crate::engine) locks: &'a mut Locks,
    pub(in crate::engine) swaps: &'a mut delmatch::Swaps,
    pub(in crate::engine) hotkeys: &'a mut Option<super::hotkeys::Session>,
    /// The users of the cluster.
    pub(in crate::engine) acl: &'a mut Arc<Acl>,
    /// This node's Pub/Sub subscribers. Not replicated.
    pub(in crate::engine) subscribers: &'a mut Subscribers,
    pub(in crate::engine) directory: &'a mut Directory,
    /// What entries have for this node. Not replicated.
    pub(in crate::engine) inbox: &'a mut Inbox,
    /// This node's client-side caching state. Not replicated.
    pub(in crate::engine) tracking: &'a mut Tracking,
    /// The commands that scripts run or are denied. Not replicated.
    pub(in crate::engine) witness: &'a mut ScriptLog,
    pub(in crate::engine) stats: &'a mut EngineStats,
    /// The script cache and the function libraries.
    pub(in crate::engine) scripts: &'a mut Scripts,
    /// This node's Lua states. Not replicated.
    pub(in crate::engine) runtime: &'a mut Runtime,
    pub(in crate::engine) script_clock: &'a mut super::time::ScriptClock,
    pub(in crate::engine) last_script_time: &'a mut u64,
    pub(in crate::engine) history: &'a mut super::history::History,
    /// The member whose clients sent the batch.
    pub(in crate::engine) origin: MemberId,
    /// The cluster-wide settings. Change them with `put_settings`.
    pub settings: &'a mut Settings,
    pub(in crate::engine) settings_changed: &'a mut bool,
    /// The import state. Call `follow_import` after changing it.
    pub(in crate::engine) import: &'a mut Import,
    pub(in crate::engine) import_changed: &'a mut bool,
    /// The state of the shard. Change it with `change_shard`.
    pub(in crate::engine) sharding: &'a mut Sharding,
    pub(in crate::engine) shard_changed: &'a mut bool,
    pub(in crate::engine) quarantine: &'a mut Quarantine,
    pub(in crate::engine) crash: &'a fn(Crash),
    pub(in crate::engine) checkpoints: &'a mut Checkpoints,
    /// A failure that a command reports to the script that called it, if any.
    pub(in crate::engine) incident: &'a mut Option<Incident>,
    pub(in crate::engine) panics: &'a mut Panics,
    pub(in crate::engine) write_panics: &'a mut u64,
}

impl Context<'_> {
    /// Replaces the settings of the cluster.
    pub(in crate::engine) fn put_settings(&mut self, settings: Settings) {
        self.keyspace.follow_settings(&settings);
        *self.settings = settings;
        *self.settings_changed = true;
        self.follow_import();
    }

    /// What an ACL check needs to know about a command that runs in `database`.
    pub(in crate::engine) fn call_site(&self, database: u8) -> CallSite {
        CallSite { database, databases: self.settings.databases(), level: self.level }
    }

    /// Raises a keyspace event in the client's database. Precondition: the command's row lists the
    /// event.
    #[inline]
    pub fn notify(&self, class: EventClasses, event: &'static str, key: &[u8]) {
        self.notify_of(class, event, self.database, key);
    }

    /// Like [`Context::notify`], in any database.
    #[inline]
    pub fn notify_of(&self, class: EventClasses, event: &'static str, database: u8, key: &[u8]) {
        self.check_event(event);
        self.keyspace.notify(class, event, database, key);
    }

    /// Like [`Context::notify`], for an event that concerns these hash fields or set members.
    #[inline]
    pub fn notify_fields<'f>(
        &self,
        class: EventClasses,
        event: &'static str,
        key: &[u8],
        fields: impl IntoIterator<Item = &'f [u8]>,
    ) {
        self.check_event(event);
        self.keyspace.notify_fields((class, event), (self.database, key), fields.into_iter());
    }

    #[inline(always)]
    fn check_event(&self, event: &str) {
        debug_assert!(
            spec(self.command).has_event(event),
            "the row of '{}' lacks the event {event}",
            spec(self.command).name
        );
    }
}
