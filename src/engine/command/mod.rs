//! The command set: the facts on each command, and the code that runs it.
//!
//! Each family module ends in its table, with a row ([`CommandSpec`]) for each command; [`table`]
//! joins them. A row holds all facts on its command that other modules ask for, so that they need
//! not name the command.
//!
//! To add a command: write its handler and its row in the file of its family, its tests beside it,
//! a line in `tests/formats/entries.txt` if it writes, and one in the grammar of the differential
//! test. A command that came after the first release gives its level ([`CommandSpec::since`]).

mod acl;
mod administration;
mod arguments;
mod bitmap;
mod blocking;
mod categories;
mod cluster;
mod collection;
mod compare;
mod compat;
mod connection;
mod container;
mod cost;
mod debug;
pub mod describe;
mod diagnostics;
mod dump;
mod field_expiry;
mod function;
mod geo;
mod hash;
mod hyperloglog;
mod import;
mod increx;
mod key;
mod keys;
mod lcs;
mod list;
mod lock;
mod lolwut;
mod memory;
pub mod migrate;
mod object;
mod options;
mod pubsub;
mod quarantine;
mod raft;
mod requeue;
mod row;
mod script;
mod server;
mod set;
mod sort;
mod sorted_set;
mod stream;
mod string;
pub mod table;
mod transaction;

use bitflags::bitflags;

use std::sync::Arc;

use super::acl::{Acl, User};
use super::batch::Caller;
use super::blocked::BlockedClients;
use super::error::CommandError;
use super::handover::Taken;
use super::import::Import;
use super::keyspace::{Keyspace, SessionId};
use super::locks::Locks;
use super::notifications::EventClasses;
use super::pubsub::Subscribers;
use super::quarantine::Quarantine;
use super::random::Random;
use super::reply::Reply;
use super::rollback::Checkpoints;
use super::run::{Incident, Panics};
use super::script::{Runtime, Scripts};
use super::script_log::ScriptLog;
use super::settings::Settings;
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
pub use keys::{Begin, Find, KeyAccess, KeySpec, key_accesses, keys_of};
pub(in crate::engine) use row::Channels;
pub use row::{CommandSpec, Docs, Superseded};
pub(in crate::engine) use stream::stream_id;
pub use table::{
    brief, command_count, fingerprint, lookup, resolve, spec, stat_count, stat_name, stat_slot,
};
pub(in crate::engine) use table::{cost, is_heavy};

/// The number of a command, which nodes send each other in place of its name. It never changes once
/// it is released: see [`table`].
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
        /// No flag of Redis: the command goes through the log although it changes no key.
        const LOGGED = 1 << 19;
    }
}

/// The positions of the keys in a command line, counted from 1 behind the name. `last` counts from
/// the end if it is negative. All zero: no keys.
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

/// Runs a command against the keyspace: writes its reply, or returns the error to reply with.
/// `arguments` lacks the command's name; their number has been checked against the arity.
pub type EngineHandler = fn(&mut Context<'_>, &[&[u8]]) -> Result<(), CommandError>;

/// The part of the program that runs a command.
#[derive(Clone, Copy)]
pub enum Handler {
    /// The engine: through the log if the flags say WRITE or LOGGED, else against the state at a
    /// read index.
    Engine(EngineHandler),
    /// The node that holds the client, from what it knows of the connection and of itself.
    Node(NodeCommand),
    /// Both: the node keeps the queued commands and the state of the session, and sends through the
    /// log what all nodes must know of it.
    Session(SessionCommand),
}

/// Commands on the session of a client that also change replicated state, by their names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionCommand {
    Discard,
    Exec,
    Multi,
    Reset,
    Unwatch,
    Watch,
}

/// Commands that never enter the engine, by their names.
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
    Echo,
    Failover,
    Hello,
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
    /// Any command of Redis that has no meaning here.
    Unsupported,
    Wait,
    Waitaof,
}

impl Flags {
    /// Joins `flags`, for constants.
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
    /// All databases. Its clock, which decides expiry, is that of the entry being applied; for
    /// reads, that of the last entry applied.
    pub keyspace: &'a mut Keyspace,
    /// The database that the client has selected.
    pub database: u8,
    pub reply: &'a mut Reply,
    /// Seeded by the entry: the same picks on every node.
    pub random: &'a mut Random,
    /// The one string of RAFT.WRITE and RAFT.READ, outside of all databases.
    pub register: &'a mut Vec<u8>,
    /// The leader's clock for this command, since the Unix epoch; at least the keyspace's clock.
    pub now_ms: Millis,
    /// The level of the cluster. Options of later levels are syntax errors.
    pub level: Level,
    /// The session of the client, if the command may leave something behind for it.
    pub session: Option<SessionId>,
    /// The client of that session.
    pub(in crate::engine) caller: Option<Caller>,
    pub(in crate::engine) command: CommandId,
    /// The user that each command of a script is checked for. `None`: they are not checked.
    pub(in crate::engine) user: Option<Arc<User>>,
    /// The command comes from the source of an import, which has run it already.
    pub(in crate::engine) is_imported: bool,
    /// The command has waited and is run again. It may go on waiting.
    pub(in crate::engine) is_retry: bool,
    /// The steps that the request has taken.
    pub(in crate::engine) work: Work,
    /// The command has no reply yet, and its client waits.
    pub(in crate::engine) waits: bool,
    /// The new time at which a waiting command is run again. `None`: the time stays.
    pub(in crate::engine) next_try_ms: Option<Millis>,
    /// What a command that has waited takes for its client.
    pub(in crate::engine) taken: Option<Taken>,
    pub(in crate::engine) waiting: &'a mut BlockedClients,
    /// The session of a command that has waited. Its locks may end with it.
    pub(in crate::engine) waiter: Option<SessionId>,
    pub(in crate::engine) locks: &'a mut Locks,
    /// The users of the cluster.
    pub(in crate::engine) acl: &'a mut Arc<Acl>,
    /// The clients of this node that subscribe: not replicated.
    pub(in crate::engine) subscribers: &'a mut Subscribers,
    /// The clients of this node that track what they read: not replicated.
    pub(in crate::engine) tracking: &'a mut Tracking,
    /// The commands that scripts run or are denied: not replicated.
    pub(in crate::engine) witness: &'a mut ScriptLog,
    pub(in crate::engine) stats: &'a mut EngineStats,
    /// The cached scripts and the libraries of functions.
    pub(in crate::engine) scripts: &'a mut Scripts,
    /// The Lua states of this node: not replicated.
    pub(in crate::engine) runtime: &'a mut Runtime,
    /// The member whose clients sent the batch.
    pub(in crate::engine) origin: MemberId,
    /// The settings that all nodes share. Changed by `put_settings`.
    pub settings: &'a mut Settings,
    pub(in crate::engine) settings_changed: &'a mut bool,
    /// The server that the cluster follows, if any. Code that changes this calls `follow_import`.
    pub(in crate::engine) import: &'a mut Import,
    pub(in crate::engine) import_changed: &'a mut bool,
    pub(in crate::engine) quarantine: &'a mut Quarantine,
    pub(in crate::engine) crash: &'a fn(Crash),
    pub(in crate::engine) checkpoints: &'a mut Checkpoints,
    /// Set by a command, for the script that may have called it.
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

    /// Reports an event of a key in the client's database. Precondition: the row of the command
    /// names the event.
    #[inline]
    pub fn notify(&self, class: EventClasses, event: &'static str, key: &[u8]) {
        self.notify_of(class, event, self.database, key);
    }

    /// Reports an event of a key in any database, with the same precondition.
    #[inline]
    pub fn notify_of(&self, class: EventClasses, event: &'static str, database: u8, key: &[u8]) {
        debug_assert!(
            spec(self.command).has_event(event),
            "the row of '{}' lacks the event {event}",
            spec(self.command).name
        );
        self.keyspace.notify(class, event, database, key);
    }
}
