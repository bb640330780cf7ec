//! [`Context`]: the state and services that a handler can use.

pub(crate) mod budget;
pub(crate) mod database_limit;
pub(crate) mod dispatch;
pub(crate) mod node_memory;
pub(crate) mod panics;
pub(crate) mod rollback;
pub(crate) mod time;
pub(crate) mod work;

use std::sync::Arc;

use super::debug::Crash;
use crate::base::random::Random;
use crate::engine::base::event::EventClasses;
use crate::engine::base::reply::Reply;
use crate::engine::base::settings::Settings;
use crate::engine::base::work::Work;
use crate::engine::command::batch::Caller;
use crate::engine::command::{CommandId, spec};
use crate::engine::keyspace::{Keyspace, SessionId};
use crate::engine::script::Runtime;
use crate::engine::state::acl::{Acl, AddedPasswords, CallSite, User};
use crate::engine::state::blocked::BlockedClients;
use crate::engine::state::flushes::Flushes;
use crate::engine::state::handover::Taken;
use crate::engine::state::history::{History, Lineage};
use crate::engine::state::hotkeys;
use crate::engine::state::import::Import;
use crate::engine::state::inbox::Inbox;
use crate::engine::state::locks::Locks;
use crate::engine::state::pause::Pause;
use crate::engine::state::pubsub::Subscribers;
use crate::engine::state::pubsub::directory::Directory;
use crate::engine::state::quarantine::Quarantine;
use crate::engine::state::replicated::Swaps;
use crate::engine::state::script_log::ScriptLog;
use crate::engine::state::scripts::cache::Scripts;
use crate::engine::state::scripts::read_only::ReadOnlyScripts;
use crate::engine::state::sharding::Sharding;
use crate::engine::state::stats::EngineStats;
use crate::engine::state::tracking::Tracking;
use crate::engine::types::json::dialect::Dialect;
use crate::level::Level;
use crate::numbers::{MemberId, Millis};
use budget::retry::Lack;
use panics::Panics;
use rollback::Checkpoints;
use time::ScriptClock;

/// Everything that a handler may use.
///
/// Invariant: nothing in `local` influences how a command changes the replicated state. All other
/// fields are the same on all nodes that apply an entry.
pub struct Context<'a> {
    /// All databases. The keyspace clock, which determines expiry, is the time of the entry being
    /// applied or, for a read, of the last applied entry.
    pub keyspace: &'a mut Keyspace,
    /// The single string used by RAFT.WRITE and RAFT.READ, which is not in any database.
    pub(crate) register: &'a mut Vec<u8>,
    /// The cluster-wide settings. Change them with `put_settings`.
    pub settings: &'a mut Settings,
    /// The level of the cluster. Options of later levels are syntax errors.
    pub level: Level,
    pub(in crate::engine) replicated: ReplicatedParts<'a>,

    /// The leader's Unix time for this command. Never earlier than the keyspace clock.
    pub now_ms: Millis,
    /// Seeded from the log entry, so every node draws the same numbers.
    pub random: &'a mut Random,
    pub(in crate::engine) entry: &'a mut CurrentEntry,

    /// The database that the client has selected.
    pub database: u8,
    /// The client's session, if the command may create session state.
    pub session: Option<SessionId>,
    /// Nodes other than the client's may discard it.
    pub reply: &'a mut Reply,
    pub(in crate::engine) request: Request,

    pub(in crate::engine) local: NodeLocal<'a>,
}

/// The fields of [`Replicated`](crate::engine::Replicated) that are not public in [`Context`].
pub(in crate::engine) struct ReplicatedParts<'a> {
    pub(crate) waiting: &'a mut BlockedClients,
    pub(crate) locks: &'a mut Locks,
    pub(crate) swaps: &'a mut Swaps,
    pub(crate) hotkeys: &'a mut Option<hotkeys::Session>,
    pub(crate) acl: &'a mut Arc<Acl>,
    pub(crate) directory: &'a mut Directory,
    pub(crate) pause: &'a mut Option<Pause>,
    pub(crate) scripts: &'a mut Scripts,
    pub(crate) last_script_time: &'a mut u64,
    pub(crate) history: &'a mut History,
    pub(crate) lineage: &'a mut Lineage,
    pub(crate) flushes: &'a mut Flushes,
    /// Call `follow_import` after changing it.
    pub(crate) import: &'a mut Import,
    /// Change it with `change_shard`.
    pub(crate) sharding: &'a mut Sharding,
    pub(crate) quarantine: &'a mut Quarantine,
    pub(crate) write_panics: &'a mut u64,
}

/// Working state of the entry that is running. It derives from the entry, so all nodes agree on it.
#[derive(Default)]
pub(in crate::engine) struct CurrentEntry {
    /// The member whose clients sent the batch.
    pub(crate) origin: MemberId,
    /// The size of the data when the batch started.
    pub(crate) start_bytes: usize,
    /// The size of the data at which the room that is reserved for the batch ends; 0 without any.
    pub(crate) reserved_end: usize,
    /// The room of a single command that runs again; 0 at any other time.
    pub(crate) granted_bytes: usize,
    pub(crate) checkpoints: Checkpoints,
    /// A failure that a command reports to the script that called it, if any.
    pub(crate) incident: Option<Incident>,
}

/// A failure in a command that also aborts the calling script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Incident {
    ReplyTooLarge,
    /// A read has exceeded its room. This aborts only a script that can be rolled back.
    OverBudget(Lack),
    Panic,
}

/// The state of the running request: a command, a transaction or a script.
#[derive(Default)]
pub(in crate::engine) struct Request {
    /// The innermost running command.
    pub(crate) command: CommandId,
    /// The client of [`Context::session`].
    pub(crate) caller: Option<Caller>,
    /// The user of a script or a blocking command, or `None` if it is not checked at apply time.
    pub(crate) user: Option<Arc<User>>,
    /// The steps that the request has taken.
    pub(crate) work: Work,
    /// A lower limit for a script's command, while Lua has borrowed the usual room.
    pub(crate) room_max: Option<usize>,
    /// The command comes from an import source, which has already run it.
    pub(crate) is_imported: bool,
    /// The command is an effect in a slot migration.
    pub(in crate::engine) is_migrated: bool,
    /// The rules of the server that has sent the command, if it does not come from a client.
    pub(crate) json_dialect: Option<Dialect>,
    /// That server may have `json-auto-create-deep-paths` on.
    pub(crate) may_create_json_paths: bool,
    /// The command has blocked its client instead of replying.
    pub(crate) waits: bool,
    /// The command was blocked and is being retried. It may block again.
    pub(crate) is_retry: bool,
    /// The session of a retried command. Locks that the command acquires may be tied to it.
    pub(crate) waiter: Option<SessionId>,
    /// A new retry time for a blocked command, or `None` to keep the current one.
    pub(crate) next_try_ms: Option<Millis>,
    /// What a retried command pops for its blocked client.
    pub(crate) taken: Option<Taken>,
}

/// The state that differs between nodes. See the fields of [`Engine`](crate::engine::Engine).
pub(in crate::engine) struct NodeLocal<'a> {
    pub(crate) subscribers: &'a mut Subscribers,
    pub(crate) inbox: &'a mut Inbox,
    pub(crate) tracking: &'a mut Tracking,
    pub(crate) script_log: &'a mut ScriptLog,
    pub(crate) stats: &'a mut EngineStats,
    pub(crate) runtime: &'a mut Runtime,
    pub(crate) read_only_scripts: &'a mut ReadOnlyScripts,
    /// Its entry timestamp is the same on all nodes.
    pub(crate) script_clock: &'a mut ScriptClock,
    pub(crate) changed: &'a mut Changed,
    pub(crate) crash: &'a fn(Crash),
    pub(crate) panics: &'a mut Panics,
    pub(crate) memory: &'a mut node_memory::NodeMemory,
}

/// The parts of the replicated state that have changed since the node last read them.
#[derive(Default)]
pub(in crate::engine) struct Changed {
    pub(crate) settings: bool,
    pub(crate) import: bool,
    pub(crate) shard: bool,
    pub(crate) history: bool,
    pub(crate) passwords: AddedPasswords,
}

impl Context<'_> {
    /// Replaces the settings of the cluster.
    pub(in crate::engine) fn put_settings(&mut self, settings: Settings) {
        self.keyspace.follow_settings(&settings);
        *self.settings = settings;
        self.local.changed.settings = true;
        self.follow_import();
    }

    /// What an ACL check needs to know about a command that runs in `database`.
    pub(in crate::engine) fn call_site(&self, database: u8) -> CallSite {
        CallSite { database, databases: self.settings.databases(), level: self.level }
    }

    /// Raises a keyspace event in the client's database. Precondition: the command's row lists the
    /// event.
    #[inline]
    pub(crate) fn notify(&self, class: EventClasses, event: &'static str, key: &[u8]) {
        self.notify_of(class, event, self.database, key);
    }

    /// Like [`Context::notify`], in any database.
    #[inline]
    pub(crate) fn notify_of(
        &self,
        class: EventClasses,
        event: &'static str,
        database: u8,
        key: &[u8],
    ) {
        self.check_event(event);
        self.keyspace.notify(class, event, database, key);
    }

    /// Like [`Context::notify`], for an event that concerns these hash fields or set members.
    #[inline]
    pub(crate) fn notify_fields<'f>(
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
            spec(self.request.command).has_event(event),
            "the row of '{}' lacks the event {event}",
            spec(self.request.command).name
        );
    }
}
