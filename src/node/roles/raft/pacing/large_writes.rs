//! Makes large writes wait for credit before they are pre-replicated. That holds only their own
//! clients, whereas a batch that the leader holds delays everything behind it in its net role.

use std::sync::{Arc, Weak};

use rkyv::util::AlignedVec;

use crate::base::attachment::{Attachment, AttachmentId};
use crate::base::limits::TICK_MS;
use crate::node::shared::mail::ClientHandle;
use crate::numbers::Millis;
use crate::raft::Allowance;

/// The time from the end of a pre-replication until the leader's allowance reflects the write.
const FEEDBACK_MS: Millis = 5 * TICK_MS;

/// The client owns the buffers, so they are freed if it disconnects.
type Buffers = Vec<(AttachmentId, Weak<AlignedVec>)>;

#[derive(Default)]
pub(in crate::node::roles::raft) struct LargeWrites {
    /// The leader's, as of the last tick.
    pub(super) allowance: Option<Allowance>,
    /// At most one per client, in order of arrival.
    waiting: Vec<(ClientHandle, Buffers)>,
    released: Vec<Released>,
}

struct Released {
    client: ClientHandle,
    bytes: usize,
    counts_until_ms: Millis,
}

impl LargeWrites {
    pub(crate) fn push(&mut self, client: ClientHandle, attachments: &[Attachment]) {
        let buffers = attachments.iter().map(|it| (it.id, Arc::downgrade(&it.buffer)));
        self.waiting.push((client, buffers.collect()));
    }

    /// Calls `start` for each write that may be pre-replicated now.
    pub(crate) fn release(
        &mut self,
        now_ms: Millis,
        mut start: impl FnMut(ClientHandle, &[Attachment]),
    ) {
        let Self { allowance, waiting, released } = self;
        released.retain(|it| allowance.is_some() && now_ms < it.counts_until_ms);
        let mut spent: usize = released.iter().map(|it| it.bytes).sum();
        waiting.retain(|&(client, ref buffers)| {
            let attachments: Vec<_> = (buffers.iter())
                .filter_map(|(id, buffer)| Some(Attachment { id: *id, buffer: buffer.upgrade()? }))
                .collect();
            let bytes: usize = attachments.iter().map(|it| it.buffer.len()).sum();
            if let Some(allowance) = allowance.filter(|_| bytes > 0) {
                // It needs room to arrive at the leader, and must then still fit.
                if spent >= allowance.bytes || spent + 2 * bytes > allowance.bytes_max {
                    return true;
                }
                spent += bytes;
                released.push(Released { client, bytes, counts_until_ms: Millis::MAX });
            }
            start(client, &attachments);
            false
        });
    }

    pub(crate) fn on_pre_replicated(&mut self, client: ClientHandle, now_ms: Millis) {
        for it in self.released.iter_mut().filter(|it| it.client == client) {
            it.counts_until_ms = it.counts_until_ms.min(now_ms + FEEDBACK_MS);
        }
    }
}
