//! Sends the same output to many clients, and stores it once. A delivery stops wherever its
//! [`Credit`] ends, and continues there.
//!
//! Meanwhile the net role leaves its mailbox alone, and keeps sending. That delays the replies to
//! local producers, and then the apply role and the log, which slows down all others.
//!
//! A delivery also stops after a few megabytes per pass, because only the ring's next pass sends
//! output or releases a closed connection's buffers.

use std::sync::atomic::Ordering::Relaxed;

use crate::base::shared_bytes::SharedBytes;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::state::pubsub::{Message, Published};
use crate::net::ring::{Connection, Ring};
use crate::node::memory::gauge;
use crate::node::memory::rule::{Decision, Demand, decide};
use crate::node::roles::net::features::pubsub;
use crate::node::shared::mail::{Push, Queued, Replies, ToNet};
use crate::node::shared::session::Session;

use super::pool::ClientMemory;

/// Consecutive messages to the same subscribers are encoded together, up to about this size. A
/// larger payload gets its own buffer, which all protocols and patterns share.
const RUN_BYTES: usize = 16 << 10;

/// Shorter output is copied, which is faster and takes little more memory than a reference.
const SHARED_BYTES_MIN: usize = 512;

/// For at least this many receivers, even shorter output is shared.
const CROWD: usize = 256;
const CROWD_SHARED_BYTES_MIN: usize = 128;

/// The memory that is granted at a time.
const CREDIT_BYTES: usize = 256 << 10;

/// A delivery costs at least this much, since it may fill capacity that is not resident yet.
const DELIVERY_BYTES: usize = 64;

/// The output, summed over its receivers, after which the ring gets to send.
const PASS_BYTES: usize = 4 << 20;

/// What is left of the last grant for output that clients have not asked for.
#[derive(Default)]
pub(crate) struct Credit {
    bytes: usize,
    /// The output that has been queued since the ring last sent.
    pass_bytes: usize,
    pause: Option<Queued<()>>,
}

impl Credit {
    #[inline]
    pub(crate) fn begin_pass(&mut self) {
        self.pass_bytes = 0;
    }

    #[inline]
    fn is_pass_full(&self) -> bool {
        self.pass_bytes >= PASS_BYTES
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.pause.is_some()
    }

    /// Whether a delivery may start, which needs `bytes` as far as that is known.
    #[inline]
    fn covers(&mut self, bytes: usize, memory: &mut ClientMemory<'_>, ring: &Ring) -> bool {
        self.bytes > bytes || self.renew(bytes + CREDIT_BYTES, memory, ring)
    }

    /// Pays for what the ring has taken since it had this [`usage`].
    #[inline]
    pub(crate) fn pay(&mut self, (metered, unsent): (usize, usize), ring: &Ring) {
        let grown = ring.metered_bytes().saturating_sub(metered);
        self.bytes = self.bytes.saturating_sub(grown + DELIVERY_BYTES);
        self.pass_bytes += ring.unsent_bytes().saturating_sub(unsent);
    }

    #[cold]
    fn renew(&mut self, bytes: usize, memory: &mut ClientMemory<'_>, ring: &Ring) -> bool {
        memory.update_charge(ring);
        let (shared, mut backlog) = (&memory.env.shared, 0);
        if shared.memory_usage(0).room() < bytes {
            gauge::measure();
            let receivers = memory.clients.iter().filter(|it| it.gets_pushes());
            let queued: usize = receivers.map(|it| ring.queued_bytes(it.connection)).sum();
            let allocated = ring.metered_bytes() - ring.lent_bytes();
            backlog = queued.min(allocated) * memory.env.mailboxes.nets.len();
        }
        let demand = Demand::Committed { bytes, backlog };
        let waits = decide(&shared.ledger.usage(0, 0), demand) == Decision::Wait;
        self.pause = waits.then(|| Queued::new((), bytes, &shared.net.pressure.paused_bytes));
        self.bytes = if waits { 0 } else { bytes };
        !waits
    }
}

#[inline]
pub(crate) fn usage(ring: &Ring) -> (usize, usize) {
    (ring.metered_bytes(), ring.unsent_bytes())
}

fn is_worth_sharing(bytes: usize, receivers: usize) -> bool {
    match receivers {
        ..2 => false,
        2..CROWD => bytes >= SHARED_BYTES_MIN,
        _ => bytes >= CROWD_SHARED_BYTES_MIN,
    }
}

/// The encoding of a run of messages in one protocol.
struct Encoded {
    reply: Reply,
    shared: Option<SharedBytes>,
}

impl Encoded {
    fn write(&mut self, run: &[Message<'_>]) {
        for message in run {
            message.write_head(&mut self.reply);
            match message.payload.len() {
                ..RUN_BYTES => self.reply.bulk(message.payload),
                len => self.reply.buffer.extend_from_slice(format!("${len}\r\n").as_bytes()),
            }
        }
        let is_shared = is_worth_sharing(self.reply.buffer.len(), run[0].receivers.len());
        self.shared = is_shared.then(|| self.reply.buffer.clone().into());
    }
}

#[derive(Default)]
pub(crate) struct FanOut {
    pub(crate) credit: Credit,
    /// Where an unfinished delivery continues: the first message of a run, and its next receiver.
    message: usize,
    receiver: usize,
    /// The address of the current large payload, and its copy.
    large: Option<(usize, SharedBytes)>,
}

impl FanOut {
    /// Delivers the Pub/Sub messages in `message`, or gets credit for its other output. If this
    /// returns false, it must be called again with the same message after the ring has sent.
    pub(crate) fn advance(
        &mut self,
        memory: &mut ClientMemory<'_>,
        ring: &mut Ring,
        message: &ToNet,
    ) -> bool {
        match message {
            _ if self.credit.is_pass_full() => false,
            ToNet::Push(Push::Published(it)) => self.publish(memory, ring, &it.content),
            ToNet::Replies(replies) => {
                defer_to_replies(memory, replies);
                replies.published.as_ref().is_none_or(|it| self.publish(memory, ring, &it.content))
            }
            ToNet::Push(Push::Monitored(it)) => self.credit.covers(it.lines.len(), memory, ring),
            // These take less memory as output than they do in the mailbox.
            _ => self.credit.covers(0, memory, ring),
        }
    }

    fn publish(
        &mut self,
        memory: &mut ClientMemory<'_>,
        ring: &mut Ring,
        published: &Published,
    ) -> bool {
        if published.is_lost {
            pubsub::close_subscribers(ring, memory.clients, "published messages were dropped");
        }
        let mut encoded = [Protocol::Resp2, Protocol::Resp3]
            .map(|protocol| Encoded { reply: Reply::new(protocol), shared: None });
        let mut messages = published.messages_from(self.message).peekable();
        let (mut run, mut bytes) = (Vec::new(), 0);
        while let Some(message) = messages.next() {
            let Message { topic, pattern, channel, payload, receivers } = message;
            bytes += pattern.len() + channel.len() + payload.len() + size_of::<Message<'_>>();
            let continues = messages.peek().is_some_and(|next| {
                (next.topic, next.name(), next.receivers) == (topic, message.name(), receivers)
            });
            run.push(message);
            if continues && bytes < RUN_BYTES {
                continue;
            }
            if self.credit.is_pass_full() || !self.deliver_run(memory, ring, &run, &mut encoded) {
                return false;
            }
            (self.message, self.receiver, bytes) = (self.message + run.len(), 0, 0);
            run.clear();
        }
        (self.message, self.large) = (0, None);
        true
    }

    /// Only the last message of a run can be large.
    fn deliver_run(
        &mut self,
        memory: &mut ClientMemory<'_>,
        ring: &mut Ring,
        run: &[Message<'_>],
        encoded: &mut [Encoded; 2],
    ) -> bool {
        let payload = run[run.len() - 1].payload;
        self.large.take_if(|(source, _)| *source != payload.as_ptr().addr());
        if self.large.is_none() && payload.len() >= RUN_BYTES {
            if !self.credit.covers(payload.len(), memory, ring) {
                return false;
            }
            self.large = Some((payload.as_ptr().addr(), [payload, b"\r\n"].concat().into()));
        }
        encoded.iter_mut().for_each(|it| it.reply.buffer.clear());
        for receiver in &run[0].receivers[self.receiver..] {
            if !self.credit.covers(0, memory, ring) {
                return false;
            }
            let (before, large) = (usage(ring), self.large.as_ref().map(|it| &it.1));
            deliver_to(memory, ring, Connection::from_bits(*receiver), run, large, encoded);
            self.credit.pay(before, ring);
            self.receiver += 1;
            memory.check_growth(ring);
        }
        true
    }
}

/// As in Redis, the clients in a pass get their replies before the messages that it has published.
fn defer_to_replies(memory: &mut ClientMemory<'_>, replies: &Replies) {
    for segment in &replies.segments {
        let client = memory.clients.get_mut(segment.connection);
        if let Some(client) = client.filter(|it| it.session.subscriptions.is_listening()) {
            client.session.subscriptions.reach(replies.pending.ticket);
            client.defer_pushes(replies.pending.ticket);
        }
    }
}

/// `payload` is that of the last message, if it is large.
fn deliver_to(
    memory: &mut ClientMemory<'_>,
    ring: &mut Ring,
    receiver: Connection,
    run: &[Message<'_>],
    payload: Option<&SharedBytes>,
    encoded: &mut [Encoded; 2],
) {
    let ClientMemory { clients, pass, env, .. } = memory;
    let Some(client) = clients.get_mut(receiver) else { return };
    let Session { subscriptions, protocol, replies, .. } = &client.session;
    let precedes_deferred = subscriptions.ending.is_some() && replies.are_dropped();
    let protocol = match subscriptions.ending {
        Some((_, earlier)) => earlier,
        None if subscriptions.has(run[0].topic, run[0].name()) => *protocol,
        // The subscription has ended since the apply role sent these messages.
        None => return,
    };
    let encoded = &mut encoded[usize::from(protocol == Protocol::Resp3)];
    if encoded.reply.buffer.is_empty() {
        encoded.write(run);
    }
    let confirmations = client.deferred_pushes.take_if(|_| precedes_deferred);
    // An EXEC whose pass is still to come may end this subscription.
    let precedes_exec =
        client.deferred_pushes.is_none() && client.plain.as_ref().is_none_or(|it| !it.is_busy);
    let exec = client.exec.take_if(|it| precedes_exec && !it.has_begun() && it.deferred.is_empty());
    let queued = match &encoded.shared {
        Some(shared) => client.push_shared(ring, shared),
        None => client.push(ring, &encoded.reply.buffer),
    };
    let queued = payload.map_or(queued, |payload| client.push_shared(ring, payload));
    if precedes_deferred {
        client.deferred_pushes = confirmations;
    }
    if exec.is_some() {
        client.exec = exec;
    }
    let Some(queued) = queued else { return };
    env.count_output(encoded.reply.buffer.len() + payload.map_or(0, |it| it.len()));
    let limit = env.settings.client_output_buffer_limit.pubsub;
    if limit.hard > 0 && queued as u64 > limit.hard {
        let id = client.session.id;
        log::warn!("closing subscriber {id}: hard client-output-buffer-limit exceeded");
        env.shared.clients.counters.output_limit_closed.fetch_add(1, Relaxed);
        client.session.subscriptions.clear();
        client.disconnect(ring);
        pubsub::collect_changes(client, pass, env);
    }
}

/// Sends MONITOR lines to the clients that want them, or disconnects those if there are none.
pub(crate) fn deliver_monitored(
    memory: &mut ClientMemory<'_>,
    ring: &mut Ring,
    lines: &[u8],
    wants: fn(&Session) -> bool,
) {
    let monitors = memory.clients.iter().filter(|client| wants(&client.session));
    let monitors: Vec<_> = monitors.map(|client| client.connection).collect();
    let is_shared = is_worth_sharing(lines.len(), monitors.len());
    let shared = is_shared.then(|| SharedBytes::from(lines.to_vec()));
    for connection in monitors {
        let Some(client) = memory.clients.get_mut(connection) else { continue };
        let queued = match &shared {
            Some(shared) => client.push_shared(ring, shared),
            None => client.push(ring, lines),
        };
        let Some(queued) = queued else { continue };
        memory.env.count_output(lines.len());
        let limit = memory.env.settings.client_output_buffer_limit.pubsub;
        if lines.is_empty() || limit.hard > 0 && queued as u64 > limit.hard {
            let id = client.session.id;
            log::warn!("closing client {id}: it cannot keep up with the output of MONITOR");
            memory.env.shared.clients.counters.output_limit_closed.fetch_add(1, Relaxed);
            client.disconnect(ring);
        }
        memory.check_growth(ring);
    }
}
