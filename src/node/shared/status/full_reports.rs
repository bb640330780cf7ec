//! The clients whose report must have the statistics of each command. Most reports omit them.

use std::sync::{Mutex, PoisonError};

use crate::node::shared::mail::ClientHandle;

/// It has at most one entry for each [`ReportRequest`](crate::node::shared::mail::ReportRequest) in
/// flight.
#[derive(Default)]
pub(crate) struct FullReports(Mutex<Vec<ClientHandle>>);

impl FullReports {
    /// Call before sending the request.
    pub(crate) fn add(&self, client: ClientHandle) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(client);
    }

    /// Returns whether the client was listed.
    pub(crate) fn remove(&self, client: ClientHandle) -> bool {
        let mut clients = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        clients.iter().position(|it| *it == client).map(|at| clients.swap_remove(at)).is_some()
    }
}
