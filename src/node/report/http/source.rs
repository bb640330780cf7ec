//! Collects this node's reports from inside the process. This needs no client port, password or
//! TLS, and does not affect INFO's counters.

use std::sync::Arc;
use std::time::Duration;

use crate::engine::state::acl::Acl;
use crate::net::ring::Doorbell;
use crate::node::host::clock::Clock;
use crate::node::host::process;
use crate::node::host::tasks::timeout;
use crate::node::report::info::{NodeView, Sections};
use crate::node::shared::Shared;
use crate::node::shared::settings::SharedSettings;
use crate::node::shared::stats::report::{EngineReport, RaftReport};
use crate::node::shared::stats::sampling::{EngineSample, Sampling};
use crate::raft::Now;

/// How long to wait for the cores. Prometheus's default scrape timeout is 10 s.
const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(crate) struct Source {
    pub(crate) shared: Arc<Shared>,
    pub(crate) settings: Arc<SharedSettings>,
    pub(crate) clock: Clock,
    /// Used to wake the cores that run the raft and apply roles.
    pub(crate) doorbells: Vec<Doorbell>,
}

pub(crate) struct Reports<'a> {
    pub(crate) source: &'a Source,
    pub(crate) raft: RaftReport,
    pub(crate) engine: EngineReport,
    /// The ACL users of the client port.
    pub(crate) users: Arc<Acl>,
    /// Whether both roles replied in time. If one did not, its previous report is used.
    pub(crate) is_fresh: bool,
}

impl Source {
    pub(super) fn sampling(&self) -> &Sampling {
        &self.shared.observed.sampling
    }

    /// Requests a new report from the raft role, and waits for it without a timeout.
    pub(super) async fn raft(&self) -> RaftReport {
        let filled = self.sampling().raft.ask();
        self.doorbells.iter().for_each(Doorbell::ring);
        filled.await;
        self.sampling().raft.last().clone()
    }

    /// Requests new reports from both roles. Returns whether they arrived in time.
    pub(super) async fn refresh(&self) -> bool {
        let (raft, engine) = (self.sampling().raft.ask(), self.sampling().engine.ask());
        self.doorbells.iter().for_each(Doorbell::ring);
        timeout(TIMEOUT, async { (raft.await, engine.await) }).await.is_some()
    }

    pub(super) async fn reports(&self) -> Reports<'_> {
        let is_fresh = self.refresh().await;
        let raft = self.sampling().raft.last().clone();
        let sample = self.sampling().engine.last().clone();
        let EngineSample { report: mut engine, thread_stat } = sample;
        engine.thread_cpu = thread_stat.map(|it| process::cpu_seconds_at(&it)).unwrap_or_default();
        Reports { source: self, raft, engine, users: self.users(), is_fresh }
    }

    /// The ACL users of the client port.
    pub(super) fn users(&self) -> Arc<Acl> {
        let users = self.shared.shards.bus.users();
        if users.is_seeded() { users } else { self.configured_users() }
    }

    /// The users from this node's configuration, which apply until it has the cluster's users.
    fn configured_users(&self) -> Arc<Acl> {
        let seed = self.shared.clients.users.seed(&self.settings.get("requirepass"), false);
        Arc::new(Acl::seed(&seed).expect("invariant: the users of a configuration are checked"))
    }
}

impl Reports<'_> {
    pub(crate) fn view(&self) -> NodeView<'_> {
        let Source { shared, settings, clock, .. } = self.source;
        let Now { monotonic_ms: now_ms, unix_ms } = clock.now();
        NodeView { shared, settings, users: &self.users, now_ms, unix_ms }
    }

    pub(crate) fn info(&self, sections: &[&str]) -> Sections {
        Sections::of(sections, &self.raft, &self.engine, &self.view())
    }
}
