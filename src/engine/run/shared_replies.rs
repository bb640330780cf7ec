//! Stores equal replies to unblocked clients once. One stream entry can wake thousands of readers.

use std::collections::BTreeMap;

use crate::base::shared_bytes::SharedBytes;
use crate::engine::keyspace::SessionId;

/// Sharing a shorter reply would take about as much memory as its copy.
const SHARED_BYTES_MIN: usize = 256;

#[derive(Default)]
pub(crate) struct SharedReplies {
    of_session: BTreeMap<SessionId, SharedBytes>,
    /// The last reply of each length. Readers of one key differ in protocol, COUNT and id.
    by_length: BTreeMap<usize, SharedBytes>,
}

impl SharedReplies {
    /// Takes the reply if it is large.
    pub(super) fn offer(&mut self, session: SessionId, reply: &mut Vec<u8>) {
        if reply.len() < SHARED_BYTES_MIN {
            return;
        }
        let reply = std::mem::take(reply);
        let equal = self.by_length.get(&reply.len()).filter(|it| ***it == *reply);
        let shared = equal.cloned().unwrap_or_else(|| {
            let new = SharedBytes::from(reply);
            self.by_length.insert(new.len(), new.clone());
            new
        });
        self.of_session.insert(session, shared);
    }

    /// Call this for each served session.
    pub(crate) fn take(&mut self, session: SessionId) -> Option<SharedBytes> {
        self.by_length.clear();
        self.of_session.remove(&session)
    }
}

#[test]
fn equal_replies_share_a_buffer_in_whatever_order_their_readers_wake() {
    let session = |number| SessionId { member: crate::numbers::MemberId(1), number };
    let reply = |number: u64| vec![(number / 100) as u8; 1000 + number as usize % 10];
    let mut shared = SharedReplies::default();
    (0..200).for_each(|number| shared.offer(session(number), &mut reply(number)));
    let taken = Vec::from_iter((0..200).map(|number| shared.take(session(number)).unwrap()));
    assert!(taken.iter().zip(0..).all(|(it, number)| **it == *reply(number)));
    let buffers = std::collections::BTreeSet::from_iter(taken.iter().map(SharedBytes::buffer_id));
    assert_eq!(buffers.len(), 20);
}
