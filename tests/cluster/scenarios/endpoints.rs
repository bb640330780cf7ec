//! All that clients know about the cluster: addresses, credentials, and which nodes an event hits.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, RwLock};

use mayfly::tls::Dialler;

use super::verdict::Verdict;

#[derive(Clone, Copy, Debug)]
pub enum User {
    Application,
    /// Also the user that nodes log in to each other with.
    Operator,
}

impl User {
    pub fn password(self, version: u64) -> String {
        format!("{self:?}-password-{version}")
    }
}

/// A counter that is odd while some disturbance lasts.
#[derive(Default)]
pub struct Disturbance(AtomicU64);

impl Disturbance {
    pub fn begin(&self) {
        self.0.fetch_or(1, SeqCst);
    }

    pub fn end(&self) {
        self.0.fetch_add(self.mark() % 2, SeqCst);
    }

    pub fn mark(&self) -> u64 {
        self.0.load(SeqCst)
    }

    pub fn is_active(&self) -> bool {
        self.mark() % 2 == 1
    }

    pub fn was_active_since(&self, mark: u64) -> bool {
        mark % 2 == 1 || self.mark() != mark
    }
}

pub struct Endpoints {
    pub ports: Vec<u16>,
    pub tls: Option<Dialler>,
    pub is_cache: bool,
    /// Locked for reading during a login, so that its password is not revoked meanwhile.
    pub password_version: RwLock<u64>,
    /// By node: from just before it is stopped or frozen until it has caught up.
    pub outages: Vec<Disturbance>,
    /// While a store has more data than it can hold, so that any server would refuse writes.
    pub overflow: Disturbance,
    /// While each node runs a script for seconds. One that gets less CPU time than the others is
    /// then far behind them, and says so.
    pub long_script: Disturbance,
    /// While an event writes as much as the cluster takes.
    pub flood: Disturbance,
    /// While writers are paced by a join that takes about as long as a slow client's transfer.
    pub narrow_join: Disturbance,
    /// While all nodes restart, which invalidates scan cursors as a restart of Redis does.
    pub full_stop: Disturbance,
    pub verdict: Verdict,
}

impl Endpoints {
    pub fn new(ports: Vec<u16>, tls: Option<Dialler>, is_cache: bool) -> Arc<Self> {
        Arc::new(Self {
            outages: ports.iter().map(|_| Disturbance::default()).collect(),
            ports,
            tls,
            is_cache,
            password_version: RwLock::default(),
            overflow: Disturbance::default(),
            long_script: Disturbance::default(),
            flood: Disturbance::default(),
            narrow_join: Disturbance::default(),
            full_stop: Disturbance::default(),
            verdict: Verdict::default(),
        })
    }

    pub fn password(&self, user: User) -> String {
        user.password(*self.password_version.read().unwrap())
    }

    pub fn acl_rule(&self, user: User) -> String {
        let commands = match user {
            User::Application => "+@all -@admin",
            User::Operator => "+@all",
        };
        format!("{user:?} on >{} ~* &* {commands}", self.password(user))
    }

    /// The nodes that no event is hitting.
    pub fn healthy(&self) -> Vec<usize> {
        (0..self.ports.len()).filter(|node| !self.outages[*node].is_active()).collect()
    }
}
