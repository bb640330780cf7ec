//! Sends the same output to many clients, and stores it once.

use std::sync::atomic::Ordering::Relaxed;

use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::state::pubsub::{Message, Published};
use crate::net::ring::{Connection, Ring};
use crate::node::net_role::features::pubsub;
use crate::node::runtime::mailbox::Segment;
use crate::node::session::Session;
use crate::numbers::Ticket;
use crate::shared_bytes::SharedBytes;

use super::pool::ClientMemory;

/// Consecutive messages to the same subscribers are encoded together, up to about this size. A
/// larger payload gets its own buffer, which all protocols and patterns share.
const RUN_BYTES: usize = 16 << 10;

/// Shorter output is copied, which is faster and takes little more memory than a reference.
const SHARED_BYTES_MIN: usize = 512;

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
        let is_shared = self.reply.buffer.len() >= SHARED_BYTES_MIN && run[0].receivers.len() > 1;
        self.shared = is_shared.then(|| self.reply.buffer.clone().into());
    }
}

/// Delivers messages. If a pass of this role has published them, `own` is its ticket and
/// segments: as in Redis, the clients in it get their replies first.
pub(crate) fn publish(
    memory: &mut ClientMemory<'_>,
    ring: &mut Ring,
    published: &Published,
    own: Option<(Ticket, &[Segment])>,
) {
    if published.is_lost {
        return pubsub::close_subscribers(ring, memory.clients, "published messages were dropped");
    }
    if let Some((ticket, segments)) = own {
        for segment in segments {
            let client = memory.clients.get_mut(segment.connection);
            let subscriber = client.filter(|client| !client.session.subscriptions.is_empty());
            subscriber.into_iter().for_each(|client| client.defer_pushes(ticket));
        }
    }
    let mut encoded = [Protocol::Resp2, Protocol::Resp3]
        .map(|protocol| Encoded { reply: Reply::new(protocol), shared: None });
    let (mut messages, mut run, mut bytes) = (published.messages().peekable(), Vec::new(), 0);
    let mut large: Option<(&[u8], SharedBytes)> = None;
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
        large.take_if(|(source, _)| !std::ptr::eq(*source, payload));
        if large.is_none() && payload.len() >= RUN_BYTES {
            large = Some((payload, [payload, b"\r\n"].concat().into()));
        }
        deliver_run(memory, ring, &run, large.as_ref().map(|it| &it.1), &mut encoded);
        run.clear();
        bytes = 0;
    }
}

/// `payload` is that of the last message, if it is large.
fn deliver_run(
    memory: &mut ClientMemory<'_>,
    ring: &mut Ring,
    run: &[Message<'_>],
    payload: Option<&SharedBytes>,
    encoded: &mut [Encoded; 2],
) {
    encoded.iter_mut().for_each(|it| it.reply.buffer.clear());
    for receiver in run[0].receivers {
        let ClientMemory { clients, pass, env, .. } = memory;
        let Some(client) = clients.get_mut(Connection::from_bits(*receiver)) else { continue };
        // The client may have unsubscribed since the apply role sent these messages.
        if !client.session.subscriptions.has(run[0].topic, run[0].name()) {
            continue;
        }
        let encoded = &mut encoded[usize::from(client.session.protocol == Protocol::Resp3)];
        if encoded.reply.buffer.is_empty() {
            encoded.write(run);
        }
        let queued = match &encoded.shared {
            Some(shared) => client.push_shared(ring, shared),
            None => client.push(ring, &encoded.reply.buffer),
        };
        let queued = payload.map_or(queued, |payload| client.push_shared(ring, payload));
        let Some(queued) = queued else { continue };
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
        memory.check_growth(ring);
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
    let is_shared = lines.len() >= SHARED_BYTES_MIN && monitors.len() > 1;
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
