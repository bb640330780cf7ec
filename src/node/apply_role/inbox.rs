//! The work that waits for the apply role: its messages and the unanswered passes.
//!
//! The engine calls back while it runs slow commands, and passes time out if that takes too
//! long. To find them, the callback moves the messages to a backlog, which keeps their order and
//! has the same bounds as the mailbox.

use std::cell::{Cell, RefCell};
use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::pass_queue::PassQueue;
use crate::net::ring::Connection;
use crate::node::runtime::long_script::{Stall, stall_timeout};
use crate::node::runtime::mailbox::{Mailbox, Pending, ToApply, ToNet};
use crate::node::runtime::settings::Live;
use crate::node::runtime::shared::Shared;
use crate::numbers::{Millis, Stream};
use crate::raft::GiveUpReason;

/// The node retries its own aborted proposals at once, so this limits their rate.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Inbox {
    mailbox: flume::Receiver<ToApply>,
    backlog: RefCell<VecDeque<ToApply>>,
    /// One per net role.
    pub queues: Vec<PassQueue>,
    nets: Vec<Mailbox<ToNet>>,
    shared: Arc<Shared>,
    /// The clients of the pass that is running.
    running: RefCell<Vec<(Stream, Connection)>>,
    /// When the engine first called back during the current message, and the last sweep.
    busy: Cell<Option<(Instant, Instant)>>,
    /// Whether `busy` or `backlog` may be in use.
    is_active: Cell<bool>,
}

impl Inbox {
    pub fn new(
        mailbox: flume::Receiver<ToApply>,
        nets: Vec<Mailbox<ToNet>>,
        shared: Arc<Shared>,
    ) -> Self {
        Self {
            mailbox,
            backlog: RefCell::default(),
            queues: nets.iter().map(|_| PassQueue::default()).collect(),
            nets,
            shared,
            running: RefCell::default(),
            busy: Cell::new(None),
            is_active: Cell::new(false),
        }
    }

    /// Ends any stall, and returns the apply role's next message.
    #[inline]
    pub fn next_message(&self) -> Option<ToApply> {
        if self.is_active.get() { self.next_after_callback() } else { self.mailbox.try_recv().ok() }
    }

    #[cold]
    fn next_after_callback(&self) -> Option<ToApply> {
        if self.busy.take().is_some() {
            self.shared.long_script.end_stalls();
        }
        let message = self.backlog.borrow_mut().pop_front();
        self.is_active.set(message.is_some());
        message.or_else(|| self.mailbox.try_recv().ok())
    }

    #[inline]
    pub fn begin_pass(&self, pass: &Pending) {
        self.running.borrow_mut().extend(clients_of(pass));
    }

    /// Must precede the replies, or a client could be refused because of its own finished request.
    #[inline]
    pub fn end_pass(&self) {
        self.running.borrow_mut().clear();
        if self.is_active.get() {
            self.shared.long_script.end_stalls();
        }
    }

    /// The engine's callback.
    pub fn on_busy(&self, settings: &Live) {
        let now = Instant::now();
        let (began, mut swept) = self.busy.get().unwrap_or((now, now));
        if stall_timeout(settings).is_some_and(|timeout| now - began >= timeout) {
            self.shared.long_script.set_stall(Stall::Local, true);
            if now - swept >= SWEEP_INTERVAL {
                if swept == began {
                    log::warn!(
                        "slow commands have blocked this node for {} ms; other clients get BUSY or \
                         TIMEOUT. See SLOWLOG on each node",
                        (now - began).as_millis()
                    );
                }
                swept = now;
                self.backlog.borrow_mut().extend(self.mailbox.try_iter());
                self.sweep(|_| false);
            }
        }
        self.busy.set(Some((began, swept)));
        self.is_active.set(true);
    }

    /// Spares the passes that the leader may be running: their clients expect them to take long.
    pub fn on_leader_stalled(&self, since_ms: Millis) {
        // The stall may have ended while this message was waiting.
        if !self.shared.long_script.is_stalled(Stall::Leader) {
            return;
        }
        self.sweep(|pass| pass.may_be_slow && pass.write_bytes > 0 && pass.created_ms <= since_ms);
    }

    /// Aborts the waiting passes, except where that would reorder a client's replies.
    fn sweep(&self, is_spared: impl Fn(&Pending) -> bool) {
        let mut waiting: HashSet<_> = self.running.borrow().iter().copied().collect();
        let mut keep = |pass: &mut Pending| {
            // Evictions and imports are proposed one after the other, and gain nothing by a retry.
            let stays = is_spared(pass)
                || pass.evicts
                || pass.imports
                || clients_of(pass).any(|client| waiting.contains(&client));
            if stays {
                waiting.extend(clients_of(pass));
            } else {
                pass.is_independent |= !waiting.is_empty();
                let (net, pass) = (&self.nets[usize::from(pass.stream)], std::mem::take(pass));
                net.send(ToNet::Aborted(Box::new(pass), GiveUpReason::OutcomeUnknown));
            }
            stays
        };
        self.queues.iter().for_each(|queue| queue.retain(&mut keep));
        self.backlog.borrow_mut().retain_mut(|message| match message {
            ToApply::Pending(pass) => keep(pass),
            _ => true,
        });
    }
}

fn clients_of(pass: &Pending) -> impl Iterator<Item = (Stream, Connection)> {
    pass.steps.iter().map(|step| (pass.stream, step.connection))
}
