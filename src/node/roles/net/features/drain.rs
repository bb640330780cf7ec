//! The progress of a net role's graceful shutdown.

use std::sync::atomic::Ordering::Release;

use crate::node::roles::net::client::Clients;
use crate::node::roles::net::env::Env;
use crate::node::shared::mail::Pending;

#[derive(Default)]
pub(crate) struct Drain {
    is_stopping: bool,
    /// The cleanup of a session could not be committed, so there is no point in waiting for it.
    has_failed: bool,
    is_reported: bool,
}

impl Drain {
    pub(crate) fn begin(&mut self) {
        self.is_stopping = true;
    }

    #[inline]
    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping
    }

    pub(crate) fn on_pass_aborted(&mut self, pass: &Pending) {
        self.has_failed |= self.is_stopping && !(pass.ended.is_empty() && pass.returned.is_empty());
    }

    /// Lets the node exit once this role has no clients and their cleanup `is_committed`. Exiting
    /// earlier would leave their locks held and lose their undelivered elements.
    #[cold]
    pub(crate) fn report_if_done(&mut self, is_committed: bool, clients: &Clients, env: &Env) {
        if !self.is_reported && (is_committed || self.has_failed) && clients.is_empty() {
            self.is_reported = true;
            env.shared.net.drained_nets.fetch_add(1, Release);
        }
    }
}
