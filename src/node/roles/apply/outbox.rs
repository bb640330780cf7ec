//! What the apply role tells the other roles, through their mailboxes and the shared status.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release, SeqCst};

use super::password_guard::PasswordGuard;
use super::state_machine::StateMachine;
use crate::engine::Engine;
use crate::engine::base::event::EventClasses;
use crate::engine::base::reply::Reply;
use crate::engine::state::acl::Acl;
use crate::engine::state::pubsub::forwarding::Outgoing;
use crate::engine::state::scripts::read_only::ReadOnlyScripts;
use crate::level::Level;
use crate::node::redis::import;
use crate::node::sharding::migration::Duties;
use crate::node::shared::Shared;
use crate::node::shared::lifecycle::Ending;
use crate::node::shared::mail::{
    ClientHandle, ClusterChange, Completion, Mailbox, Proposal, ToNet, ToRaft,
};
use crate::node::shared::settings::SharedSettings;
use crate::node::shared::shards::Shards;
use crate::numbers::{Index, MemberId};

pub(super) struct Outbox {
    /// Indexed by [`crate::numbers::Stream`].
    pub(crate) nets: Vec<Mailbox<ToNet>>,
    pub(crate) raft: Mailbox<ToRaft>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) settings: Arc<SharedSettings>,
    pub(crate) migrations: Option<Duties>,
    /// The user table that the net roles last received.
    users: Arc<Acl>,
    password_guard: PasswordGuard,
    /// As last published.
    read_only_scripts: ReadOnlyScripts,
    /// Cleared by [`Outbox::take_import_started`].
    import_started: bool,
}

impl Outbox {
    pub(crate) fn new(
        nets: Vec<Mailbox<ToNet>>,
        raft: Mailbox<ToRaft>,
        shared: Arc<Shared>,
        settings: Arc<SharedSettings>,
        engine: &Engine,
    ) -> Self {
        let users = Arc::clone(engine.acl());
        Self {
            nets,
            raft,
            shared,
            settings,
            migrations: None,
            users,
            password_guard: PasswordGuard::default(),
            read_only_scripts: engine.read_only_scripts.clone(),
            import_started: false,
        }
    }

    pub(crate) fn net_of(&self, client: ClientHandle) -> &Mailbox<ToNet> {
        &self.nets[usize::from(client.stream)]
    }

    /// Replies to a command that is not part of a pass.
    pub(crate) fn answer(&self, client: ClientHandle, reply: Reply) {
        let (connection, reply) = (client.connection, reply.buffer);
        self.net_of(client).send(Completion::Answer { connection, reply });
    }

    /// Sends the user table if it has changed. This must precede the reply to the command that
    /// changed it. Changes from other nodes wait for the end of the turn, and on a joining
    /// node of the run, because each copy lives until it is received and that node may apply many.
    #[inline]
    pub(crate) fn publish_users(&mut self, engine: &Engine) {
        let acl = engine.acl();
        if !Arc::ptr_eq(&self.users, acl)
            && self.password_guard.allows(acl, &self.shared, &self.settings)
        {
            let old = std::mem::replace(&mut self.users, Arc::clone(acl));
            self.shared.shards.bus.set_users(Arc::clone(acl));
            self.settings.follow_users(acl, engine.added_passwords());
            if old == self.users {
                return;
            }
            for net in &self.nets {
                net.send(ClusterChange::Users(Arc::clone(&self.users)));
            }
        }
    }

    /// Must precede the return of an FCALL that needs the log, or it would come back as a read.
    #[inline]
    pub(crate) fn publish_read_only_scripts(&mut self, engine: &Engine) {
        if !self.read_only_scripts.is_same(&engine.read_only_scripts) {
            self.read_only_scripts = engine.read_only_scripts.clone();
            *self.shared.apply.read_only_scripts() = engine.read_only_scripts.clone();
            self.shared.apply.read_only_scripts_version.fetch_add(1, Release);
        }
    }

    /// Publishes what [`Engine::has_news_for_node`] reports. This must precede the reply to the
    /// command that caused it, since the client's next command may depend on it.
    #[cold]
    pub(crate) fn publish_news(&mut self, engine: &mut Engine) {
        self.publish_settings(engine);
        self.publish_import(engine);
        self.publish_shard(engine);
    }

    /// Publishes changes to the cluster-wide settings, the backup history and the shard's revision.
    fn publish_settings(&self, engine: &mut Engine) {
        if let Some(settings) = engine.take_settings_change() {
            self.shared.apply.has_cluster_settings.store(settings.is_founded(), Release);
            self.settings.adopt(settings);
            self.shared.shards.bus.set_revision(engine.sharding.revision);
        }
        if engine.take_history_change() {
            self.shared.jobs.backups.lock().history = engine.history;
        }
    }

    /// Tells the import thread how far it is applied, and the net roles whether clients may write.
    fn publish_import(&mut self, engine: &mut Engine) {
        import::note_read_only(&self.shared.jobs.importing, engine.keyspace.is_read_only());
        let is_behind = engine.keyspace.is_compression_behind();
        if let Some(state) = engine.take_import_change() {
            // The import must not see its last unit applied before it knows that it has to wait.
            self.shared.apply.is_compression_behind.store(is_behind, Relaxed);
            self.import_started |= import::adopt(&self.shared, &self.settings, state);
        }
    }

    /// Publishes the state of the shard if it has changed.
    fn publish_shard(&self, engine: &mut Engine) {
        if engine.take_shard_change() {
            self.shared.shards.bus.functions.store(engine.scripts.libraries.digest(), Relaxed);
            let shard = engine.sharding.shard().cloned();
            engine.subscribers.forwarding.covers_all =
                shard.as_ref().is_some_and(|it| it.layout().is_plain() && it.view().knows_others());
            let view = shard.as_ref().map(|it| it.view()).filter(|it| it.knows_others());
            let nodes = view.map_or(0, |it| it.own().details.nodes.len().max(1));
            self.shared.shards.bus.publishing_nodes.store(nodes, Relaxed);
            self.shared.shards.own.publish(shard.clone());
            self.migrations.iter().for_each(Duties::start_if_needed);
            if let Some(shard) = shard {
                self.nets.iter().for_each(|net| net.send(ClusterChange::Shard(Arc::clone(&shard))));
            }
            self.shared.shards.bus.wake();
        }
        let notifies = engine.keyspace.event_classes() != EventClasses::default();
        let is_forwarded = notifies && engine.subscribers.forwarding.covers_all;
        self.shared.shards.bus.forwards_notifications.store(is_forwarded, Relaxed);
    }

    /// Queues the messages that the entry at `index` has published for the other shards.
    #[cold]
    pub(crate) fn forward_published(&self, engine: &mut Engine, index: Index) {
        let Shared { shards: Shards { bus, .. }, ledger, raft, .. } = &*self.shared;
        let Outgoing { bytes, count, dropped } = engine.subscribers.forwarding.take_outgoing();
        let bytes_max = ledger.pools().shard_backlog();
        engine.subscribers.forwarding.positions.published = index.0;
        bus.backlog.push_entry(index.0, bytes.into(), (count.max(1), dropped > 0), bytes_max);
        if dropped > 0 && raft.leads.load(Acquire) {
            let shards = engine.sharding.shard().map_or(0, |it| it.view().others().count());
            bus.dropped_messages.fetch_add(dropped * shards as u64, Relaxed);
        }
    }

    /// Whether the cluster has started replicating from a new source since the last call.
    #[inline]
    pub(crate) fn take_import_started(&mut self) -> bool {
        std::mem::take(&mut self.import_started)
    }

    #[cold]
    pub(crate) fn publish_level(&self, level: Level) {
        log::info!("cluster feature level is {level}; this node supports {}", Level::HIGHEST);
        // No leader should admit such a node. It must not apply entries under unknown rules.
        if let Some(text) = level.refuse_member(Level::HIGHEST) {
            self.shared.lifecycle.end(Ending::NotAdmitted(text));
        }
        self.shared.apply.set_level(level);
    }

    /// On the leader: proposes to stop counting the subscribers of these unreachable members.
    pub(crate) fn drop_subscribers(
        &self,
        engine: &Engine,
        members: impl Iterator<Item = MemberId>,
    ) {
        let members: Vec<_> = members.filter(|id| engine.directory.has_member(*id)).collect();
        if !members.is_empty() {
            self.nets[0].send(Proposal::DropSubscribers(members));
        }
    }

    /// On the leader: proposes to disregard an unreachable member's pressure and reservations.
    pub(crate) fn withdraw_pressure(&self, engine: &Engine, member: MemberId) {
        let report = engine.keyspace.ceiling().reports().get(&member);
        if report.is_some_and(|it| it.is_short) || engine.keyspace.reservations().has_member(member)
        {
            self.nets[0].send(Proposal::WithdrawPressure(member));
        }
    }

    /// Lets followers apply the entries that this node has survived. The store and the load pair
    /// with the opposite order in the raft role, so that no wake-up is lost.
    pub(crate) fn publish_survival(&self, applied_index: Index) {
        self.shared.apply.survived_index.store(applied_index.0, SeqCst);
        let is_awaited = &self.shared.raft.is_survival_awaited;
        if is_awaited.load(SeqCst) {
            is_awaited.store(false, SeqCst);
            self.raft.send(ToRaft::Survived);
        }
    }

    pub(crate) fn publish_status(&mut self, machine: &StateMachine) {
        let (index, users) = (machine.applied_index(), machine.engine.acl());
        self.password_guard.on_applied(index, users, &self.shared, &self.settings);
        let (status, keyspace) = (&self.shared.apply, &machine.engine.keyspace);
        status.has_garbage.store(machine.engine.sharding.has_garbage(), Relaxed);
        status.applied_index.store(machine.applied_index().0, Release);
        let deadline_ms = machine.engine.next_deadline().unwrap_or(u64::MAX);
        status.next_deadline_ms.store(keyspace.steps.log_time(deadline_ms), Release);
        status.is_expiry_behind.store(deadline_ms < keyspace.clock_ms(), Relaxed);
        let data_bytes = keyspace.memory();
        status.data_bytes.store(data_bytes, Relaxed);
        status.data_bytes_peak.store(data_bytes.max(status.data_bytes_peak.load(Relaxed)), Relaxed);
        status.is_freeing.store(keyspace.has_condemned(), Relaxed);
        status.denies_growth.store(keyspace.denies_growth(), Release);
        status.has_compressed_values.store(keyspace.has_compressed_values(), Relaxed);
        status.shares_usage.store(keyspace.shares_usage(), Relaxed);
        self.shared.shards.bus.functions.store(machine.engine.scripts.libraries.digest(), Relaxed);
        status.footprint.store(keyspace.memory(), Relaxed);
        if machine.engine.import().is_active() {
            let limit = keyspace.ceiling().bytes().unwrap_or(self.shared.ledger.limits().planned);
            status.ceiling_bytes.store(limit, Relaxed);
        }
        status.room.publish(keyspace);
        status.can_make_room.store(keyspace.can_make_room(), Relaxed);
        status.write_room.store(keyspace.write_room().unwrap_or(usize::MAX), Relaxed);
        self.shared.ledger.set_dense(machine.engine.keyspace.is_dense());
        status.planned_bound.store(keyspace.planned_bound().unwrap_or(0), Relaxed);
        status.is_any_voter_short.store(keyspace.ceiling().is_any_voter_short(), Relaxed);
        status.is_any_voter_leaking.store(keyspace.ceiling().is_any_voter_leaking(), Relaxed);
        let member = MemberId(self.shared.raft.member.load(Relaxed));
        status.set_memory_report(keyspace.ceiling().reports().get(&member).copied());
    }
}
