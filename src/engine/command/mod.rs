//! The command set: the metadata and handler of each command.
//!
//! Each family module ends with a table that has one row ([`CommandSpec`]) per command, and
//! [`table`] joins these tables. A row holds everything that other modules need to know about its
//! command, so that they do not have to match on command names.
//!
//! To add a command:
//!
//! 1. Write its handler and its row in its family's file, with tests of its replies alongside.
//! 2. Give the row its level (`since`), arguments (`takes`), events (`notifies`), cost (`costs`),
//!    sample calls (`samples`) and, if it writes, its effects (`sends`). The build fails without
//!    the last three. Add `touches` if it changes state other than keys, and `forwards` if it has
//!    no keys.
//! 3. Add its name to `APPENDED` in [`table`], and run `cargo test --lib conformance`.
//! 4. Add a line to `tests/support/differential/grammar.txt` and, if it writes, to
//!    `tests/upgrade/formats/entries.txt`.
//!
//! A new type also declares a `Family` in its `commands` module, listed in `run/families.rs`.

mod arguments;
pub mod batch;
mod categories;
pub(crate) mod container;
mod cost;
pub(crate) mod demand;
pub(crate) mod describe;
mod effect;
mod family;
mod forward;
mod keys;
pub(crate) mod prefetch;
mod reach;
mod row;
pub mod table;
pub(crate) mod unsupported;

use bitflags::bitflags;

use crate::engine::base::error::CommandError;
pub(crate) use crate::engine::handlers::Context;

pub(crate) use arguments::{Argument, arguments_of};
pub(in crate::engine) use categories::category_names;
pub(crate) use categories::{Categories, categories};
pub(crate) use container::{help, unknown_options};
pub(in crate::engine) use cost::Cost;
pub(in crate::engine) use effect::{Edit, Effect};
pub(in crate::engine) use family::Family;
pub(crate) use forward::{Forward, Split};
pub use keys::keys_of;
pub(crate) use keys::{Begin, Find, KeyAccess, KeySpec, key_accesses, used_keys};
pub(in crate::engine) use keys::{KeyLayout, access};
pub(crate) use reach::{Reach, reach};
pub use row::CommandSpec;
pub(crate) use row::Docs;
pub(in crate::engine) use row::{Awaited, Channels, Members, Need, State, Timeout};
pub(in crate::engine) use table::{Traits, cost, resolve_at, traits};
pub(crate) use table::{brief, resolve, stat_count, stat_name, stat_slot};
pub use table::{command_count, lookup, spec};

/// The number that nodes exchange instead of a command's name. It never changes once released; see
/// [`table`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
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
    pub(crate) const FIRST: Self = Self { first: 1, last: 1, step: 1 };
    pub(crate) const ALL: Self = Self { first: 1, last: -1, step: 1 };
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

/// What the node does for a command that has no [`NodeCommand`] of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeAction {
    /// Replies with this error, because the command does not apply to Mayfly.
    Refuse(&'static str),
    /// RAFT.PROBE.
    ProbeSource,
}

/// Commands that never reach the engine. A new one gets a [`NodeAction`].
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
    /// Any other command. Its row has a `NodeAction`.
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
