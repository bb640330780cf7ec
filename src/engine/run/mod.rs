//! [`Engine`], which owns all state and runs batches of commands against it.

mod batches;
#[cfg(test)]
mod conformance;
pub(crate) mod digest;
pub(super) mod families;
mod overshoot;
pub(crate) mod pending_writes;
mod permissions;
mod rejection;
mod sessions;
pub(crate) mod shard_cleanup;
mod shared_replies;
mod step;
mod transaction;
mod transaction_reply;
mod unblocking;
mod unit;

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

pub(crate) use self::batches::{Progress, Quota};
pub(crate) use self::shared_replies::SharedReplies;
use self::unit::is_unit;
use super::command::stat_count;
use super::keyspace::{Keyspace, SessionId};
use super::script::Runtime;
use crate::base::random::Random;
use crate::engine::base::ceiling::Ceiling;
use crate::engine::base::reply::{Reply, ReplyBound};
use crate::engine::base::settings::Settings;
use crate::engine::command::batch::{Command, Commands};
use crate::engine::handlers::Context;
use crate::engine::handlers::context::dispatch::propagate;
use crate::engine::handlers::context::node_memory::{MemoryHooks, NodeMemory};
pub(crate) use crate::engine::handlers::context::panics::Panics;
use crate::engine::handlers::context::time::ScriptClock;
use crate::engine::handlers::context::{
    Changed, CurrentEntry, NodeLocal, ReplicatedParts, Request,
};
use crate::engine::handlers::debug::Crash;
use crate::engine::state::acl::{Acl, AddedPasswords};
use crate::engine::state::blocked::{BlockedClients, Served};
use crate::engine::state::hotkeys::{self, Tracker};
use crate::engine::state::import::Import;
use crate::engine::state::inbox::Inbox;
use crate::engine::state::locks::Locks;
use crate::engine::state::pubsub::{Subscriber, Subscribers};
use crate::engine::state::replicated::Replicated;
use crate::engine::state::script_log::ScriptLog;
use crate::engine::state::scripts::read_only::ReadOnlyScripts;
use crate::engine::state::stats::{CommandStats, EngineStats};
use crate::engine::state::timing::{Notable, Thresholds};
use crate::engine::state::tracking::{self, Tracking};
use crate::level::Level;
use crate::numbers::{MemberId, Millis};
use crate::sys::{codec, decoded};

/// The state machine of one node: the [`Replicated`] state, to which it dereferences, and the
/// node-local state around it.
///
/// Invariant: only `replicated`, `current` and the entry's timestamp in `script_clock` influence
/// how an entry changes `replicated`. All other fields are node-local: they differ between nodes,
/// are in no digest or snapshot, and survive [`Engine::replace_state`].
pub struct Engine {
    replicated: Replicated,
    current: CurrentEntry,
    /// Lua states and compiled scripts.
    pub(crate) runtime: Runtime,
    pub(crate) read_only_scripts: ReadOnlyScripts,
    pub(crate) script_clock: ScriptClock,
    /// This node's pub/sub clients.
    pub(crate) subscribers: Subscribers,
    pub(crate) inbox: Inbox,
    /// If set, takes the large replies to unblocked clients, whose [`Served`] reply is then empty.
    pub(crate) shared_replies: Option<SharedReplies>,
    /// This node's clients that use CLIENT TRACKING.
    pub(crate) tracking: Tracking,
    /// The commands that scripts of this node's clients ran or were denied, for MONITOR and ACL
    /// LOG.
    pub(crate) witness: ScriptLog,
    pub(crate) panics: Panics,
    /// Kills the process for DEBUG CRASH-IN-APPLY. The node supplies it, since the engine is pure.
    pub(crate) crash: fn(Crash),
    local: Local,
}

/// The node-local state that only the engine accesses.
struct Local {
    stats: EngineStats,
    /// This node's id, known once one of its clients has sent a batch.
    member: MemberId,
    /// Limits the replies that the engine buffers itself.
    reply_bound: ReplyBound,
    memory: NodeMemory,
    changed: Changed,
    /// The position in the notes of the current batch, which are the same on all nodes.
    notes: Option<Box<sessions::Cursor>>,
}

impl Deref for Engine {
    type Target = Replicated;

    #[inline]
    fn deref(&self) -> &Replicated {
        &self.replicated
    }
}

impl DerefMut for Engine {
    #[inline]
    fn deref_mut(&mut self) -> &mut Replicated {
        &mut self.replicated
    }
}

/// The result of running a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ran {
    Replied,
    /// The client is blocked. Its reply comes later, from [`Engine::take_served`].
    Waits(SessionId),
}

impl Engine {
    /// `hash_seed` must be the same on all nodes of a cluster: it decides the order of SCAN.
    pub fn new(hash_seed: u64) -> Self {
        let mut engine = Self {
            replicated: Replicated::new(hash_seed),
            current: CurrentEntry::default(),
            runtime: Runtime::default(),
            read_only_scripts: ReadOnlyScripts::default(),
            script_clock: ScriptClock::default(),
            subscribers: Subscribers::default(),
            inbox: Inbox::default(),
            shared_replies: None,
            tracking: Tracking::default(),
            witness: ScriptLog::default(),
            panics: Panics::default(),
            crash: |_| {},
            local: Local {
                stats: EngineStats::default(),
                member: MemberId::NONE,
                reply_bound: ReplyBound::None,
                memory: NodeMemory::default(),
                changed: Changed::default(),
                notes: None,
            },
        };
        engine.reset_stats();
        engine
    }

    /// The cluster's feature level at the current entry. Code whose effect on the state differs
    /// between levels must check this.
    #[inline]
    pub fn level(&self) -> Level {
        self.replicated.level
    }

    /// Call at the entry that raises the level, and after [`Engine::replace_state`], since a loaded
    /// snapshot does not include its level.
    pub fn set_level(&mut self, level: Level) {
        self.replicated.level = level;
        self.replicated.keyspace.level = level;
    }

    /// Limits the size of replies to blocked clients. With a limit, replies are built only for this
    /// node's clients.
    pub(crate) fn set_reply_bound(&mut self, bound: ReplyBound) {
        self.local.reply_bound = bound;
    }

    pub(crate) fn set_memory_hooks(&mut self, hooks: MemoryHooks) {
        self.local.memory.hooks = hooks;
    }

    /// Call regularly, because the node's memory also changes between entries.
    #[inline]
    pub(crate) fn recheck_memory(&mut self) {
        self.local.memory.recheck();
    }

    /// The users of the cluster.
    #[inline]
    pub(crate) fn acl(&self) -> &Arc<Acl> {
        &self.replicated.acl
    }

    pub(crate) fn set_acl(&mut self, acl: Acl) {
        self.replicated.acl = Arc::new(acl);
    }

    pub(crate) fn register(&self) -> &[u8] {
        &self.replicated.register
    }

    pub(crate) fn set_register(&mut self, bytes: &[u8]) {
        self.replicated.register = bytes.to_vec();
    }

    pub fn settings(&self) -> &Settings {
        &self.replicated.settings
    }

    /// Replaces the cluster-wide settings, as when a snapshot is loaded.
    pub fn set_settings(&mut self, settings: Settings) {
        self.replicated.keyspace.follow_settings(&settings);
        self.replicated.settings = settings;
        self.local.changed.settings = true;
        self.set_import(self.replicated.import.clone());
    }

    /// The Redis server that the cluster replicates from, if any, and the position reached.
    pub fn import(&self) -> &Import {
        &self.replicated.import
    }

    /// Replaces the import state, as when a snapshot is loaded.
    pub(crate) fn set_import(&mut self, import: Import) {
        self.replicated.import = import;
        self.local.changed.import = true;
        let is_read_only =
            self.replicated.import.is_active() && self.replicated.settings.replica_read_only();
        self.replicated.keyspace.set_read_only(is_read_only);
        self.replicated.keyspace.set_importing(self.replicated.import.is_active());
    }

    /// The import state, if it has changed since the last call.
    pub(crate) fn take_import_change(&mut self) -> Option<&Import> {
        std::mem::take(&mut self.local.changed.import).then_some(&self.replicated.import)
    }

    /// Whether the state of the shard has changed since the last call.
    pub(crate) fn take_shard_change(&mut self) -> bool {
        std::mem::take(&mut self.local.changed.shard)
    }

    /// Whether the backup history has changed since the last call.
    pub(crate) fn take_history_change(&mut self) -> bool {
        std::mem::take(&mut self.local.changed.history)
    }

    /// Whether the settings, the history, the import state or the state of the shard have changed.
    #[inline]
    pub(crate) fn has_news_for_node(&self) -> bool {
        let changed = &self.local.changed;
        changed.settings | changed.history | changed.import | changed.shard
    }

    /// The settings if they have changed since the last call.
    pub(crate) fn take_settings_change(&mut self) -> Option<&Settings> {
        std::mem::take(&mut self.local.changed.settings).then_some(&self.replicated.settings)
    }

    pub(crate) fn added_passwords(&self) -> &AddedPasswords {
        &self.local.changed.passwords
    }

    /// Replaces the replicated state with that of `loaded`. Node-local state is kept.
    pub fn replace_state(&mut self, loaded: Self) {
        let old = std::mem::replace(&mut self.replicated, loaded.replicated);
        if old.keyspace.steps != self.replicated.keyspace.steps {
            self.script_clock.last_read = 0;
        }
        self.replicated.keyspace.succeed(old.keyspace);
        self.subscribers.forwarding.positions = loaded.subscribers.forwarding.positions;
        self.local.changed.shard = true;
        self.local.changed.history = true;
        // Any key may differ between the two states.
        self.tracking.drop_all();
        self.replicated.keyspace.gather_changes(self.tracking.is_active());
        self.set_settings(self.replicated.settings.clone());
        self.local.memory.reset(&self.replicated.keyspace);
    }

    /// A 128-bit hash of the whole replicated state, equal on nodes that have applied the same
    /// entries. Reads every key and value.
    pub fn digest(&self) -> u128 {
        self.replicated.keyspace.digest().wrapping_add(self.digest_beside_keys())
    }

    /// The part of [`Engine::digest`] that covers everything except keys and values.
    pub(crate) fn digest_beside_keys(&self) -> u128 {
        self.replicated.digest_without_keys()
    }

    /// The memory of all replicated state, of receipts, and of what is to be freed.
    pub(crate) fn state_bytes(&self) -> usize {
        self.keyspace.memory()
            + self.keyspace.lazy_free_bytes()
            + self.metadata_bytes()
            + self.sharding.sessions.receipts.bytes()
    }

    /// The memory that node-local caches keep between requests.
    pub(crate) fn scratch_bytes(&self) -> usize {
        let of_compression = codec::context_bytes() + decoded::bytes();
        self.runtime.footprint() + self.replicated.keyspace.cached_bytes() + of_compression
    }

    /// Frees [`Engine::scratch_bytes`]. This changes no result.
    pub(crate) fn shed_scratch(&mut self) {
        self.replicated.keyspace.clear_caches();
        self.runtime.clear();
        codec::free_context();
        decoded::clear();
    }

    pub fn stats(&self) -> &EngineStats {
        &self.local.stats
    }

    pub(crate) fn reset_stats(&mut self) {
        let commands = vec![CommandStats::default(); stat_count()];
        let histograms = vec![None; stat_count()];
        let timing = std::mem::take(&mut self.local.stats.timing);
        self.local.stats = EngineStats { commands, histograms, timing, ..EngineStats::default() };
        self.replicated.keyspace.reset_stats();
    }

    /// Sets the nanosecond clock that times commands. It does not affect the replicated state.
    pub(crate) fn set_stopwatch(&mut self, clock: fn() -> u64) {
        self.local.stats.timing.set_clock(clock);
    }

    /// Sets the function that is called between slow commands, every few milliseconds.
    pub(crate) fn set_busy_hook(&mut self, hook: fn()) {
        self.local.stats.timing.busy_hook = hook;
    }

    /// The stopwatch's last reading. It lags by at most one run of brief commands.
    #[inline]
    pub(crate) fn timed_nanos(&self) -> u64 {
        self.local.stats.timing.mark
    }

    /// Starts timing consecutive commands, until [`Engine::end_timing`]. If `is_own`, they come
    /// from this node's clients, and those above the thresholds are recorded for the slow log.
    pub(crate) fn begin_timing(&mut self, is_own: bool, thresholds: Thresholds) {
        self.local.stats.begin_timing(is_own, thresholds);
        let Replicated { hotkeys, keyspace, .. } = &self.replicated;
        self.local.stats.timing.follow_hotkeys(hotkeys.as_ref(), keyspace.clock_ms());
    }

    /// The session of HOTKEYS, if any, and this node's counts.
    #[inline]
    pub(crate) fn hotkeys(&mut self) -> (Option<&hotkeys::Session>, &mut Tracker) {
        (self.replicated.hotkeys.as_ref(), &mut self.local.stats.timing.hotkeys)
    }

    pub(crate) fn end_timing(&mut self) {
        self.local.stats.end_timing();
    }

    #[inline]
    pub(crate) fn has_notable(&self) -> bool {
        self.local.stats.timing.has_notable()
    }

    /// The commands that have exceeded the thresholds since the last call.
    #[inline]
    pub(crate) fn take_notable(&mut self) -> Vec<Notable> {
        self.local.stats.timing.take_notable()
    }

    /// The command that has just blocked a local client, to be logged when it completes.
    pub(crate) fn take_blocked_command(&mut self) -> Option<Notable> {
        self.local.stats.timing.blocked.take()
    }

    /// How long it took to serve each local client that [`Engine::take_served`] will return.
    pub(crate) fn take_retry_nanos(&mut self) -> BTreeMap<SessionId, u64> {
        std::mem::take(&mut self.local.stats.timing.retry_nanos)
    }

    /// Starts log entry `index`, which the leader appended at `at_ms` on the log clock. Subsequent
    /// commands belong to it.
    pub fn begin_entry(&mut self, index: u64, at_ms: Millis) {
        self.replicated.count_metadata();
        self.replicated.keyspace.begin(index, at_ms);
        self.recheck_memory();
    }

    /// Starts a batch sent by clients of `origin`.
    pub fn begin_batch(&mut self, origin: MemberId) {
        self.begin_batch_at(origin, 0);
    }

    /// Like [`Engine::begin_batch`], for a batch appended `micros` after its entry's millisecond.
    pub(crate) fn begin_batch_at(&mut self, origin: MemberId, micros: u16) {
        self.script_clock.entry_micros = Some(micros);
        self.current.origin = origin;
        self.current.start_bytes = self.replicated.keyspace.memory();
    }

    /// Forgets the watches, blocked clients, subscribers, lock holders, memory reports and
    /// reservations of members that have left the cluster.
    pub(crate) fn keep_members(&mut self, is_member: impl Fn(MemberId) -> bool) {
        self.detach_sessions(&is_member);
        self.replicated.keyspace.keep_watches_of(&is_member);
        self.replicated.waiting.keep_members(&mut self.replicated.keyspace, &is_member);
        let mut reports = self.replicated.keyspace.ceiling().reports().clone();
        reports.retain(|member, _| is_member(*member));
        self.replicated.keyspace.set_ceiling(Ceiling::from_reports(reports));
        self.replicated.keyspace.change_reservations(|all| all.keep_members(&is_member));
        self.local.stats.timing.hotkeys.keep_members(&is_member);
        self.replicated.directory.retain(|owner| is_member(owner.member));
        let Replicated { locks, sharding, .. } = &mut self.replicated;
        locks.keep_sessions(|it| is_member(it.member) || sharding.sessions.contains(*it));
        // The cleanup may have caused keyspace events.
        propagate(&mut self.replicated.keyspace, &mut self.subscribers, &mut self.tracking);
    }

    /// Turns CLIENT TRACKING on or off for a client of this node.
    pub(crate) fn track(&mut self, change: tracking::Change) {
        self.tracking.apply(change);
        self.replicated.keyspace.gather_changes(self.tracking.is_active());
    }

    /// Marks the current batch as sent by this node's clients.
    pub(crate) fn begin_own_batch(&mut self) {
        self.local.member = self.current.origin;
        self.tracking.set_member(self.current.origin);
    }

    /// Attributes all commands until [`Engine::end_client`] to this local client. If `remembers`,
    /// the keys that they read are tracked for it. Only needed while any client has tracking on.
    pub(crate) fn begin_client(&mut self, client: Subscriber, remembers: bool) {
        self.tracking.begin(client, remembers);
        self.replicated.keyspace.set_always_news(self.tracking.remembers());
    }

    /// The counterpart of [`Engine::begin_client`].
    pub(crate) fn end_client(&mut self) {
        self.tracking.end();
        self.replicated.keyspace.set_always_news(false);
    }

    /// When the next key or remote session expires, or the next blocked client times out.
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        let deadlines = [
            self.replicated.keyspace.next_deadline(),
            self.replicated.waiting.next_deadline(),
            self.sharding.sessions.next_deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    pub fn waiting(&self) -> &BlockedClients {
        &self.replicated.waiting
    }

    /// The blocked clients, together with the keyspace, which flags the keys that they block on.
    pub(crate) fn waiting_mut(&mut self) -> (&mut BlockedClients, &mut Keyspace) {
        (&mut self.replicated.waiting, &mut self.replicated.keyspace)
    }

    #[cfg(test)]
    pub(crate) fn locks(&self) -> &Locks {
        &self.replicated.locks
    }

    /// The locks, together with the keyspace, which flags their keys.
    pub(crate) fn locks_mut(&mut self) -> (&mut Locks, &mut Keyspace) {
        (&mut self.replicated.locks, &mut self.replicated.keyspace)
    }

    /// The clients that were unblocked since the last call, with their replies.
    #[inline]
    pub fn take_served(&mut self) -> Vec<Served> {
        self.local.stats.timing.retry_nanos.clear();
        if !self.sharding.sessions.is_empty() {
            self.keep_served();
        }
        self.replicated
            .waiting
            .take_unserved(|command, how| self.local.stats.count_unserved(command, how));
        self.replicated.waiting.take_served()
    }

    /// Runs one command and appends its reply. Precondition: the id is in the command table.
    #[inline]
    pub fn run(
        &mut self,
        command: &Command<'_>,
        reply: &mut Reply,
        now_ms: Millis,
        random: &mut Random,
    ) {
        self.replicated.keyspace.settle();
        let mut context = self.context(reply, now_ms, random);
        if !context.rejects(command, &mut Commands::default()) {
            context.run(command);
        }
    }

    #[inline]
    pub(in crate::engine) fn context<'a>(
        &'a mut self,
        reply: &'a mut Reply,
        now_ms: Millis,
        random: &'a mut Random,
    ) -> Context<'a> {
        let state = &mut self.replicated;
        Context {
            keyspace: &mut state.keyspace,
            register: &mut state.register,
            settings: &mut state.settings,
            level: state.level,
            replicated: ReplicatedParts {
                waiting: &mut state.waiting,
                locks: &mut state.locks,
                swaps: &mut state.swaps,
                hotkeys: &mut state.hotkeys,
                acl: &mut state.acl,
                directory: &mut state.directory,
                pause: &mut state.pause,
                scripts: &mut state.scripts,
                last_script_time: &mut state.last_script_time,
                history: &mut state.history,
                lineage: &mut state.lineage,
                flushes: &mut state.flushes,
                import: &mut state.import,
                sharding: &mut state.sharding,
                quarantine: &mut state.quarantine,
                write_panics: &mut state.write_panics,
            },
            now_ms,
            random,
            entry: &mut self.current,
            database: 0,
            session: None,
            reply,
            request: Request::default(),
            local: NodeLocal {
                subscribers: &mut self.subscribers,
                inbox: &mut self.inbox,
                tracking: &mut self.tracking,
                script_log: &mut self.witness,
                stats: &mut self.local.stats,
                runtime: &mut self.runtime,
                read_only_scripts: &mut self.read_only_scripts,
                script_clock: &mut self.script_clock,
                changed: &mut self.local.changed,
                crash: &self.crash,
                panics: &mut self.panics,
                memory: &mut self.local.memory,
            },
        }
    }

    /// The limit for replies that no local client receives. They are built only while effects are
    /// recorded, since some of those are derived from replies.
    fn discarded_reply_bound(&self) -> ReplyBound {
        if self.replicated.keyspace.is_recording() {
            self.local.reply_bound
        } else {
            ReplyBound::Discard
        }
    }
}

#[cfg(test)]
mod tests;
