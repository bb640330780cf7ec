//! Sends the same output to many clients, and stores it once. A delivery stops wherever its
//! [credit](super::push_credit) ends, and continues there.

use std::sync::atomic::Ordering::Relaxed;

use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::state::pubsub::{Message, Published};
use crate::net::ring::{Connection, Ring};
use crate::node::net_role::features::pubsub;
use crate::node::runtime::mailbox::{Replies, ToNet};
use crate::node::session::Session;
use crate::shared_bytes::SharedBytes;

use super::pool::ClientMemory;
use super::push_credit::{PushCredit, usage};

/// Consecutive messages to the same subscribers are encoded together, up to about this size. A
/// larger payload gets its own buffer, which all protocols and patterns share.
const RUN_BYTES: usize = 16 << 10;

/// Shorter output is copied, which is faster and takes little more memory than a reference.
const SHARED_BYTES_MIN: usize = 512;

/// For at least this many receivers, even shorter output is shared.
const CROWD: usize = 256;
const CROWD_SHARED_BYTES_MIN: usize = 128;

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
    pub credit: PushCredit,
    /// Where an unfinished delivery continues: the first message of a run, and its next receiver.
    message: usize,
    receiver: usize,
    /// The address of the current large payload, and its copy.
    large: Option<(usize, SharedBytes)>,
}

impl FanOut {
    /// Delivers the Pub/Sub messages in `message`, or gets credit for its other output. If this
    /// returns false, it must be called again with the same message after the ring has sent.
    pub fn advance(
        &mut self,
        memory: &mut ClientMemory<'_>,
        ring: &mut Ring,
        message: &ToNet,
    ) -> bool {
        match message {
            _ if self.credit.is_pass_full() => false,
            ToNet::Published(it) => self.publish(memory, ring, &it.content),
            ToNet::Replies(replies) => {
                defer_to_replies(memory, replies);
                replies.published.as_ref().is_none_or(|it| self.publish(memory, ring, &it.content))
            }
            ToNet::Monitored(it) => self.credit.covers(it.lines.len(), memory, ring),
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
        env.shared.clients.output_limit_closed.fetch_add(1, Relaxed);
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
            memory.env.shared.clients.output_limit_closed.fetch_add(1, Relaxed);
            client.disconnect(ring);
        }
        memory.check_growth(ring);
    }
}
