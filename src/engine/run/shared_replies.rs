//! Stores equal replies to unblocked clients once. One stream entry can wake thousands of readers.

use std::collections::BTreeMap;

use crate::engine::keyspace::SessionId;
use crate::shared_bytes::SharedBytes;

/// How many earlier replies a new one is compared with. Readers differ in protocol and COUNT.
const COMPARED_MAX: usize = 4;

/// Sharing a shorter reply would take about as much memory as its copy.
const SHARED_BYTES_MIN: usize = 256;

#[derive(Default)]
pub(crate) struct SharedReplies {
    of_session: BTreeMap<SessionId, SharedBytes>,
    distinct: Vec<SharedBytes>,
}

impl SharedReplies {
    /// Takes the reply if it is large.
    pub(super) fn offer(&mut self, session: SessionId, reply: &mut Vec<u8>) {
        if reply.len() < SHARED_BYTES_MIN {
            return;
        }
        let reply = std::mem::take(reply);
        let equal = self.distinct.iter().rev().take(COMPARED_MAX).find(|it| ***it == *reply);
        let shared = equal.cloned().unwrap_or_else(|| {
            let new = SharedBytes::from(reply);
            self.distinct.push(new.clone());
            new
        });
        self.of_session.insert(session, shared);
    }

    /// Call this for each served session.
    pub fn take(&mut self, session: SessionId) -> Option<SharedBytes> {
        self.distinct.clear();
        self.of_session.remove(&session)
    }
}
