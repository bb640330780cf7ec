//! [`Context`]: the state and services that a handler can use.

pub(crate) mod budget;
pub(crate) mod rollback;
pub(crate) mod work;

use std::sync::Arc;

use super::debug::Crash;
use super::delmatch;
use crate::engine::base::event::EventClasses;
use crate::engine::base::reply::Reply;
use crate::engine::base::settings::Settings;
use crate::engine::command::batch::Caller;
use crate::engine::command::{CommandId, spec};
use crate::engine::keyspace::{Keyspace, SessionId};
use crate::engine::run::{Incident, Panics};
use crate::engine::script::{Runtime, Scripts};
use crate::engine::state::acl::{Acl, CallSite, User};
use crate::engine::state::blocked::BlockedClients;
use crate::engine::state::handover::Taken;
use crate::engine::state::import::Import;
use crate::engine::state::inbox::Inbox;
use crate::engine::state::locks::Locks;
use crate::engine::state::pubsub::Subscribers;
use crate::engine::state::pubsub::directory::Directory;
use crate::engine::state::quarantine::Quarantine;
use crate::engine::state::script_log::ScriptLog;
use crate::engine::state::sharding::Sharding;
use crate::engine::state::stats::EngineStats;
use crate::engine::state::tracking::Tracking;
use crate::level::Level;
use crate::numbers::{MemberId, Millis};
use crate::random::Random;
use rollback::Checkpoints;
use work::Work;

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
    pub(in crate::engine) hotkeys: &'a mut Option<crate::engine::state::hotkeys::Session>,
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
    pub(in crate::engine) script_clock: &'a mut crate::engine::state::time::ScriptClock,
    pub(in crate::engine) last_script_time: &'a mut u64,
    pub(in crate::engine) history: &'a mut crate::engine::state::history::History,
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
