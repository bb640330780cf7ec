//! Where a node is between its start and its exit.

use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Mutex, OnceLock, PoisonError};

use super::status::state::{AtomicState, NodeEvent, NodeState};
use crate::node::host::signals::request_stop;

/// The node's state, its search for a cluster, and how it is to stop.
#[derive(Default)]
pub(crate) struct Lifecycle {
    state: AtomicState,
    /// The length of the peer list; 0 without one.
    pub(crate) voters_configured: AtomicUsize,
    /// Its next start would [bootstrap alone](super::contact::alone).
    pub(crate) bootstraps_alone: AtomicBool,
    /// Why the cluster has not admitted this process yet. Written by the join thread and shown by
    /// INFO.
    join_refusal: Mutex<String>,
    /// The client addresses at which this process last asked for admission.
    join_addresses: Mutex<Vec<String>>,
    /// Set before [`Ending::Restart`] if the next process must join through these client addresses.
    pub(crate) rejoins_through: OnceLock<Vec<String>>,
    /// Set when the node stops itself.
    ending: Mutex<Option<Ending>>,
    pub(crate) exit: ExitRequest,
}

/// Set by whoever asks the node to stop, and read by the main thread, which stops it.
#[derive(Default)]
pub(crate) struct ExitRequest {
    /// SHUTDOWN NOW: do not wait for other nodes.
    pub(crate) stop_now: AtomicBool,
    /// SHUTDOWN LEAVE: leave the cluster.
    pub(crate) stop_leaves: AtomicBool,
    /// Another survivor of a lost majority has recovered the cluster without this node.
    pub(crate) left_behind: AtomicBool,
}

/// What the process does after the node has stopped itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// Restart with the same binary and options, and no state.
    Restart,
    /// Exit, because no cluster has admitted the node, for this reason.
    NotAdmitted(String),
    /// Exit, because the file of `--load` cannot be read, for this reason.
    NotLoaded(String),
}

impl Lifecycle {
    #[inline]
    pub(crate) fn state(&self) -> NodeState {
        self.state.get()
    }

    /// Advances the state by [`NodeState::after`]. Returns whether the event changed it.
    pub(crate) fn report(&self, event: NodeEvent) -> bool {
        self.state.update(|state| state.after(event))
    }

    /// Bypasses the transition table, to set up a test. A node uses [`Self::report`].
    #[cfg(test)]
    pub(crate) fn set_state(&self, state: NodeState) {
        self.state.update(|current| if current == NodeState::Wrong { current } else { state });
    }

    /// Why the cluster has not admitted this process yet; empty if it has, or has not answered.
    pub(crate) fn join_refusal(&self) -> String {
        self.join_refusal.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_join_refusal(&self, reason: &str) {
        *self.join_refusal.lock().unwrap_or_else(PoisonError::into_inner) = reason.to_owned();
    }

    pub(crate) fn join_addresses(&self) -> Vec<String> {
        self.join_addresses.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_join_addresses(&self, addresses: &[String]) {
        *self.join_addresses.lock().unwrap_or_else(PoisonError::into_inner) = addresses.to_vec();
    }

    /// Stops the node, and sets what the process does then.
    pub(crate) fn end(&self, ending: Ending) {
        *self.ending.lock().unwrap_or_else(PoisonError::into_inner) = Some(ending);
        if let Err(error) = request_stop() {
            log::error!("cannot stop: {error}");
        }
    }

    /// Whether the node has stopped itself.
    pub(crate) fn is_ending(&self) -> bool {
        self.ending.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// Takes what [`Self::end`] has set. A stop request from outside cancels a restart.
    pub(crate) fn take_ending(&self, is_stop_requested: bool) -> Option<Ending> {
        let ending = self.ending.lock().unwrap_or_else(PoisonError::into_inner).take();
        ending.filter(|ending| !is_stop_requested || *ending != Ending::Restart)
    }
}

#[test]
fn a_stop_request_overrides_a_restart() {
    let lifecycle = Lifecycle::default();
    let refused = Ending::NotAdmitted("too old".to_owned());
    for (ending, is_stop_requested, expected) in [
        (Ending::Restart, false, Some(Ending::Restart)),
        (Ending::Restart, true, None),
        (refused.clone(), true, Some(refused)),
    ] {
        *lifecycle.ending.lock().unwrap() = Some(ending);
        assert_eq!(lifecycle.take_ending(is_stop_requested), expected);
    }
}
