//! The task that enrolls the shard, keeps its record up to date, and starts the other tasks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed};
use std::time::Duration;

use futures_lite::FutureExt;

use super::enrollment::Enroller;
use super::link::LinkError;
use super::peer::Peer;
use super::seeds::Search;
use super::{Local, messages};
use crate::engine::base::settings::{DatabaseSetting, SettingKey};
use crate::engine::keyspace::digest_of;
use crate::engine::state::acl::Acl;
use crate::node::host::tasks::timeout;
use crate::node::shared::shards::bus::Leadership;
use crate::shard::{Details, Dispute, Phase, Request, Shard};

/// How often the leader looks for changed users, functions and settings.
const INTERVAL: Duration = Duration::from_secs(1);

/// The pause while the leader waits for its own cluster.
const SHORT_PAUSE: Duration = Duration::from_millis(10);

const SUPERSEDED: &str = "another cluster has replaced this shard under the same name, so it \
    serves no slots; back up its data if you need it, and stop its nodes";

/// The state of one term as leader. Dropping it stops the tasks that it has started.
struct Coordinator<'a> {
    local: &'a Local,
    enroller: Enroller,
    search: Search,
    peers: BTreeMap<String, Peer>,
    /// The peers have not been updated yet.
    is_new: bool,
    /// The users at the last look, and their digest.
    users: Option<(Arc<Acl>, u64)>,
    /// The disputes that have been logged.
    disputes: Vec<Dispute>,
}

pub(super) async fn run(local: &Local) {
    let bus = &local.shared.shards.bus;
    loop {
        lead(local).or(messages::confirm(local)).await;
        bus.retain_problems(|_| false);
        bus.woken.notified().await;
    }
}

/// Returns once this node does not lead.
async fn lead(local: &Local) {
    let (bus, mut coordinator) = (&local.shared.shards.bus, Coordinator::new(local));
    while let Some(leadership) = bus.leadership() {
        let pause = coordinator.step(&leadership).await.unwrap_or_else(|error| {
            // A failure usually means that this node is about to lose its leadership.
            let (level, pause) = match error {
                LinkError::Failed(_) => (log::Level::Info, 10 * SHORT_PAUSE),
                LinkError::Refused(_) => (log::Level::Warn, INTERVAL),
            };
            local.report("", level, &format!("cannot enroll or describe this shard: {error}"));
            pause
        });
        timeout(pause, bus.woken.notified()).await;
    }
}

impl<'a> Coordinator<'a> {
    fn new(local: &'a Local) -> Self {
        let (enroller, search, peers) = Default::default();
        Self { local, enroller, search, peers, is_new: true, users: None, disputes: Vec::new() }
    }

    /// Returns how long to wait for the next step if nothing changes.
    async fn step(&mut self, leadership: &Leadership) -> Result<Duration, LinkError> {
        let (local, shared) = (self.local, &self.local.shared);
        let Some(shard) = shared.shards.own.get() else {
            // Copied settings must not be mistaken for the cluster's initial ones.
            return if shared.apply.has_cluster_settings.load(Acquire) {
                self.enroller.step(local, leadership).await
            } else {
                Ok(SHORT_PAUSE)
            };
        };
        if shard.view().own().incarnation.cluster != leadership.cluster {
            // A forced recovery has appended a new enrollment, which is not applied yet.
            return Ok(INTERVAL);
        }
        if *shard.phase() == Phase::Superseded {
            self.peers.clear();
            local.report("", log::Level::Error, SUPERSEDED);
            return Ok(INTERVAL);
        }
        if let Some(pause) = self.enroller.discover(local, leadership, &shard).await? {
            return Ok(pause);
        }
        if !self.enroller.complete(local, &shard).await? {
            return Ok(INTERVAL);
        }
        let details = self.details(leadership);
        if shard.view().own().details != details {
            // The others must never learn a record without nodes. Its entry wakes this task.
            return local.own().apply(&Request::Describe(details)).await.map(|_| INTERVAL);
        }
        self.update_peers(&shard);
        if shard.must_create_id() {
            let id = digest_of(&(shard.view().own().incarnation, &leadership.nodes));
            local.own().apply(&Request::Identify { id }).await?;
        }
        self.log_disputes(&shard);
        let pause = self.search.poll(local, &shard, INTERVAL);
        let is_seed = |subject: &str| self.search.is_active() && subject.contains(':');
        shared
            .shards
            .bus
            .retain_problems(|subject| self.peers.contains_key(subject) || is_seed(subject));
        Ok(pause)
    }

    fn log_disputes(&mut self, shard: &Shard) {
        let new = shard.disputes().iter().filter(|it| !self.disputes.contains(it));
        for Dispute { rival, address, yielded, kept, .. } in new {
            log::error!(
                "shard '{rival}' at {address} also claims the slots {}, of which this shard has \
                 stopped serving {}; run 'mayfly status'",
                yielded.union(kept),
                yielded.len()
            );
        }
        self.disputes = shard.disputes().to_vec();
    }

    fn details(&mut self, leadership: &Leadership) -> Details {
        let (bus, settings) = (&self.local.shared.shards.bus, &self.local.settings);
        let current = bus.users();
        let known = self.users.take().filter(|(users, _)| Arc::ptr_eq(users, &current));
        let users = known.map_or_else(|| digest_of(&current.to_seed().users) as u64, |it| it.1);
        self.users = Some((current, users));
        let common = SettingKey::ALL.iter().filter(|id| id.is_common_to_shards());
        let mut values: Vec<_> = common
            .map(|id| (id, settings.get(id.setting().name)))
            .filter(|(id, text)| {
                !id.is_newer_than_shards() || *text != id.default_value().to_string()
            })
            .map(|(_, text)| text)
            .collect();
        // Defaults are left out, because shards of the previous version must get the same digest.
        for rule in [DatabaseSetting::Protected, DatabaseSetting::SplitTransactions] {
            values.extend(Some(settings.get(rule.name())).filter(|it| it != rule.default_text()));
        }
        let (nodes, functions) = (leadership.nodes.clone(), bus.functions.load(Relaxed));
        Details { nodes, users, functions, settings: digest_of(&values) as u64 }
    }

    fn update_peers(&mut self, shard: &Shard) {
        let (view, backlog) = (shard.view(), &self.local.shared.shards.bus.backlog);
        // Only the previous leader knew which messages it had sent.
        let cursor = if std::mem::take(&mut self.is_new) { backlog.start() } else { backlog.end() };
        let (own, awaited) = (own_news(shard), shard.awaited());
        let mut previous = std::mem::take(&mut self.peers);
        for record in view.others() {
            let (name, cluster) = (&record.name, record.incarnation.cluster);
            let news = digest_of(&(own, record.rank(), awaited.contains(&name.as_str()))) as u64;
            let known = previous.remove(name).filter(|peer| peer.cluster() == cluster);
            let peer =
                known.unwrap_or_else(|| Peer::start(self.local, name, cluster, cursor, news));
            self.peers.entry(name.clone()).or_insert(peer).notify(news);
        }
    }
}

/// A digest of what the other shards should hear from this one at once. It leaves out what this
/// shard has only learned, or each change would make every shard contact every other.
fn own_news(shard: &Shard) -> u128 {
    let view = shard.view();
    let claims: Vec<_> = view.map.claims().iter().filter(|it| it.owner == view.name).collect();
    let removed = view.shards.len() - view.members().count();
    let to_confirm = view.shards.iter().filter(|_| !view.has_joined).map(|it| it.incarnation);
    digest_of(&(view.own().rank(), view.has_joined, claims, removed, Vec::from_iter(to_confirm)))
}
