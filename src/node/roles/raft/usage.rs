//! Carries usage reports between the apply role and the links.
//!
//! Both directions wait for the end of the pass, so that the reports follow its Raft messages and
//! its committed entries.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use crate::base::limits::USAGE_QUEUE_BYTES_MAX;
use crate::net::frame::UsageBatch;
use crate::net::peer::Links;
use crate::net::ring::Ring;
use crate::node::shared::mail::{ClusterNews, Mailbox, Queued, ToApply};

#[derive(Default)]
pub(super) struct UsageExchange {
    /// From the apply role.
    pub(crate) outgoing: Vec<Queued<UsageBatch>>,
    /// From other members.
    pub(crate) incoming: Vec<UsageBatch>,
    /// The bytes in the apply role's mailbox.
    queued: Arc<AtomicUsize>,
}

impl UsageExchange {
    #[inline]
    pub(crate) fn flush(&mut self, ring: &mut Ring, links: &mut Links, apply: &Mailbox<ToApply>) {
        for batch in self.outgoing.drain(..) {
            links.share_usage(ring, &batch.content);
        }
        for batch in self.incoming.drain(..) {
            let bytes = batch.bytes();
            if self.queued.load(Relaxed) + bytes > USAGE_QUEUE_BYTES_MAX {
                links.counters.usage_reports_dropped += batch.count();
            } else {
                links.counters.usage_reports_received += batch.count();
                apply.send(ClusterNews::Usage(Queued::new(batch, bytes, &self.queued)));
            }
        }
    }
}
