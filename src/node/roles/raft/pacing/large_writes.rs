//! Makes large writes wait before they are pre-replicated. That holds only their own clients,
//! whereas a batch that the leader holds delays everything behind it in its net role. They wait:
//!
//! - while earlier ones fill the window. Every member stores those until they are submitted.
//! - for credit, while a transfer paces writers.
//! - after a member has had no memory for them. Each node may be holding large requests of its own,
//!   so that wait has a timeout.

use std::sync::{Arc, Weak};

use rkyv::util::AlignedVec;

use crate::base::attachment::{Attachment, AttachmentId};
use crate::base::limits::TICK_MS;
use crate::base::random::Random;
use crate::node::memory::rule::timers::{GIVE_WAY_MS, RETRY_MS_MAX, SLOW_MS};
use crate::node::shared::mail::ClientHandle;
use crate::numbers::Millis;
use crate::raft::Allowance;

/// The time from the end of a pre-replication until the leader's allowance reflects the write.
const FEEDBACK_MS: Millis = 5 * TICK_MS;

#[derive(Default)]
pub(in crate::node::roles::raft) struct LargeWrites {
    /// The leader's, as of the last tick.
    pub(super) allowance: Option<Allowance>,
    /// At most one per client, in order of arrival.
    waiting: Vec<Write>,
    started: Vec<Started>,
}

struct Write {
    client: ClientHandle,
    /// The client owns the buffers, so they are freed if it disconnects.
    buffers: Vec<(AttachmentId, Weak<AlignedVec>)>,
    /// When a member first refused it, and when it may be offered again.
    refused_ms: Option<Millis>,
    due_ms: Millis,
}

impl Write {
    fn attachments(&self) -> Vec<Attachment> {
        let upgrade =
            |(id, buffer): &(_, Weak<_>)| Some(Attachment { id: *id, buffer: buffer.upgrade()? });
        self.buffers.iter().filter_map(upgrade).collect()
    }
}

struct Started {
    write: Write,
    bytes: usize,
    /// It has taken credit from the allowance.
    is_paced: bool,
    pre_replicated_ms: Option<Millis>,
    is_submitted: bool,
}

impl Started {
    /// Its client may have to wait again for any reason, which must not hold up the others.
    fn takes_window(&self, now_ms: Millis) -> bool {
        !self.is_submitted
            && self.is_within(SLOW_MS, now_ms)
            && self.write.buffers.iter().any(|(_, buffer)| buffer.strong_count() > 0)
    }

    fn takes_credit(&self, now_ms: Millis) -> bool {
        self.is_paced && self.is_within(FEEDBACK_MS, now_ms)
    }

    fn is_within(&self, ms: Millis, now_ms: Millis) -> bool {
        self.pre_replicated_ms.is_none_or(|at_ms| now_ms < at_ms + ms)
    }
}

impl LargeWrites {
    pub(crate) fn push(&mut self, client: ClientHandle, attachments: &[Attachment]) {
        let buffers = attachments.iter().map(|it| (it.id, Arc::downgrade(&it.buffer))).collect();
        self.waiting.push(Write { client, buffers, refused_ms: None, due_ms: 0 });
    }

    /// Calls `start` for each write that may be pre-replicated now. The last may overdraw `window`.
    pub(crate) fn release(
        &mut self,
        window: usize,
        now_ms: Millis,
        mut start: impl FnMut(ClientHandle, &[Attachment]),
    ) {
        let Self { allowance, waiting, started } = self;
        started.retain(|it| it.takes_window(now_ms) || it.takes_credit(now_ms));
        let [mut taken, mut spent] = [Started::takes_window, Started::takes_credit].map(|counts| {
            started.iter().filter(|it| counts(it, now_ms)).map(|it| it.bytes).sum::<usize>()
        });
        for write in std::mem::take(waiting) {
            let attachments = write.attachments();
            let bytes: usize = attachments.iter().map(|it| it.buffer.len()).sum();
            // It needs room to arrive at the leader, and must then still fit.
            let lacks_credit =
                allowance.is_some_and(|it| spent >= it.bytes || spent + 2 * bytes > it.bytes_max);
            if bytes > 0 && (taken >= window || lacks_credit || now_ms < write.due_ms) {
                waiting.push(write);
                continue;
            }
            (taken, spent) = (taken + bytes, spent + bytes);
            start(write.client, &attachments);
            let is_paced = allowance.is_some();
            started.push(Started {
                write,
                bytes,
                is_paced,
                pre_replicated_ms: None,
                is_submitted: false,
            });
        }
    }

    /// Returns false if the write will be offered again, so that its client keeps waiting.
    pub(crate) fn on_pre_replicated(
        &mut self,
        client: ClientHandle,
        is_refused: bool,
        now_ms: Millis,
    ) -> bool {
        let is_it = |it: &Started| it.write.client == client && it.pre_replicated_ms.is_none();
        let Some(at) = self.started.iter().position(is_it) else { return true };
        if !is_refused {
            self.started[at].pre_replicated_ms = Some(now_ms);
            return true;
        }
        let mut write = self.started.remove(at).write;
        let is_overdue = now_ms >= *write.refused_ms.get_or_insert(now_ms) + GIVE_WAY_MS;
        if !is_overdue {
            // The writes of several nodes would otherwise collide again. Ids are random.
            let seed = write.buffers.first().map_or(0, |(id, _)| (id.0 >> 64) as u64);
            let delay_ms = Random::new(seed ^ now_ms).below(RETRY_MS_MAX as usize) as Millis;
            self.waiting.insert(0, Write { due_ms: now_ms + delay_ms, ..write });
        }
        is_overdue
    }

    /// Takes the attachments of a batch. Returns whether another write may be able to start.
    #[inline]
    pub(crate) fn on_submitted(&mut self, attached: &[Attachment]) -> bool {
        if attached.is_empty() {
            return false;
        }
        for it in &mut self.started {
            let first = it.write.buffers.first().map(|(id, _)| *id);
            it.is_submitted |= attached.iter().any(|it| Some(it.id) == first);
        }
        !self.waiting.is_empty()
    }
}
