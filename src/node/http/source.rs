//! The reports of this node, read inside the process: no client port, password or TLS is in the
//! way, and no counter of INFO notices.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use crate::engine::acl::Acl;
use crate::net::ring::Doorbell;
use crate::node::host::clock::Clock;
use crate::node::host::process;
use crate::node::info::{NodeView, Sections};
use crate::node::runtime::settings::SharedSettings;
use crate::node::runtime::shared::Shared;
use crate::node::stats::report::{EngineReport, RaftReport};
use crate::node::stats::sampling::{EngineSample, Sampling};
use crate::raft::Now;

/// The longest wait for the cores. Prometheus gives a scrape 10 s by default.
const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub struct Source {
    pub shared: Arc<Shared>,
    pub settings: Arc<SharedSettings>,
    pub clock: Clock,
    /// Wake the cores of the raft and apply roles.
    pub doorbells: Vec<Doorbell>,
}

pub struct Reports<'a> {
    pub source: &'a Source,
    pub raft: RaftReport,
    pub engine: EngineReport,
    /// The users that decide who may use the client port.
    pub users: Arc<Acl>,
    /// Both roles have answered in time. Otherwise a report is the last one that its role gave.
    pub is_fresh: bool,
}

impl Source {
    pub(super) fn sampling(&self) -> &Sampling {
        &self.shared.observed.sampling
    }

    /// A new report of the raft role, however long that takes.
    pub(super) async fn raft(&self) -> RaftReport {
        let filled = self.sampling().raft.ask();
        self.doorbells.iter().for_each(Doorbell::ring);
        filled.await;
        self.sampling().raft.last().clone()
    }

    /// Asks both roles for new reports; returns whether they came in time.
    pub(super) async fn refresh(&self) -> bool {
        let (raft, engine) = (self.sampling().raft.ask(), self.sampling().engine.ask());
        self.doorbells.iter().for_each(Doorbell::ring);
        timeout(TIMEOUT, async { (raft.await, engine.await) }).await.is_ok()
    }

    pub(super) async fn reports(&self) -> Reports<'_> {
        let is_fresh = self.refresh().await;
        let raft = self.sampling().raft.last().clone();
        let sample = self.sampling().engine.last().clone();
        let EngineSample { report: mut engine, users, thread_stat } = sample;
        engine.thread_cpu = thread_stat.map(|it| process::cpu_seconds_at(&it)).unwrap_or_default();
        let users = users.filter(|users| users.is_seeded()).unwrap_or_else(|| self.own_users());
        Reports { source: self, raft, engine, users, is_fresh }
    }

    /// The users of the configuration, which hold until the node has those of a cluster.
    fn own_users(&self) -> Arc<Acl> {
        let seed = self.shared.users.seed(&self.settings.get("requirepass"), false);
        Arc::new(Acl::seed(&seed).expect("invariant: the users of a configuration are checked"))
    }
}

impl Reports<'_> {
    pub fn view(&self) -> NodeView<'_> {
        let Source { shared, settings, clock, .. } = self.source;
        let Now { monotonic_ms: now_ms, unix_ms } = clock.now();
        NodeView { shared, settings, users: &self.users, now_ms, unix_ms }
    }

    pub fn info(&self, sections: &[&str]) -> Sections {
        Sections::of(sections, &self.raft, &self.engine, &self.view())
    }
}
