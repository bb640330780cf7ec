//! The CLIENT PAUSE that covers all nodes. It is replicated, so that it also holds on a node that
//! joins or returns during the pause. Each node enforces it for its own clients.

use rkyv::{Archive, Deserialize, Serialize};

use crate::numbers::Millis;

/// Which commands are held back. Later variants include earlier ones.
#[derive(
    Archive, Serialize, Deserialize, Clone, Copy, Debug, Hash, PartialEq, Eq, PartialOrd, Ord,
)]
pub enum Paused {
    /// Commands that may change anything.
    Writes,
    All,
}

/// A pause, which may have ended by now.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub struct Pause {
    pub(crate) until_ms: Millis,
    pub(crate) paused: Paused,
}

impl Pause {
    /// As in Redis, a pause can extend a running one, but never shortens or narrows it.
    pub(crate) fn after(self, earlier: Option<Self>, now_ms: Millis) -> Self {
        let Some(running) = earlier.filter(|it| it.until_ms > now_ms) else { return self };
        Self {
            until_ms: self.until_ms.max(running.until_ms),
            paused: self.paused.max(running.paused),
        }
    }
}
