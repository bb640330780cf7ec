//! Holds a write before it enters the log, if there is no memory for the output that it may cause.
//!
//! Once a write is in the log, its output can be neither refused nor put off, and only the whole
//! node could wait for slow readers. So while unread output of that kind fills the memory, the
//! [rule](crate::node::memory::rule) holds the writes that would add to it. All others run.
//!
//! The size of a reply is unknown until its write has run, so each client is expected to get what
//! it got last time, or what another has just got from the same key. That is reserved while the
//! write is in flight, which spreads a burst over several passes. Those that take the most are held
//! first, so that the others still have room:
//!
//! 1. Clients that are expected to get large replies.
//! 2. New clients, whose replies may be of any size.
//! 3. Clients whose replies have long been small, publishers, and producers of large jobs. A script
//!    with large arguments counts as both, unless its client has so far been neither.
//!
//! They wait for as long as the readers make progress. If publishers wait for long, slow
//! subscribers are disconnected. Publishers and producers wait for the readers on
//! [other nodes](super::remote_output) too.

use std::sync::atomic::Ordering::Relaxed;

use rapidhash::v3::rapidhash_v3;

use crate::engine::command::{Categories, CommandSpec, Forward, spec};
use crate::level::Feature;
use crate::net::ring::Ring;
use crate::node::memory::rule::{Decision, Demand, SMALL_REPLY_BYTES, decide};
use crate::node::roles::net::client::verdict::{Request, Verdict};
use crate::node::roles::net::client::waits::{Cause, Waits};
use crate::node::roles::net::client::write_replies::Expected;
use crate::node::roles::net::client::{Client, Clients};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::Pass;
use crate::node::shared::Shared;
use crate::node::shared::mail::node_message::OutputRoom;
use crate::node::shared::mail::{Queued, Segment};
use crate::numbers::MemberId;

use super::remote_output::RemoteOutput;

pub(crate) const CAUSES: [Cause; 4] =
    [Cause::UnknownReply, Cause::Subscribers, Cause::Workers, Cause::LargeReply];

/// Unread output is measured from this many steps below the ceiling, and while writes are held.
/// Other nodes need that much notice.
const WATCHED_STEPS: usize = 16;

/// How many keys with large replies are remembered.
const SOURCES: usize = 32;

#[derive(Default)]
pub(crate) struct Output {
    /// Writes need no check while the replies that they are expected to get are smaller in all.
    unchecked_bytes: usize,
    /// This role's parts of the node's unread replies to writes, and of its unread push messages.
    replies: Option<Queued<()>>,
    pushes: Option<Queued<()>>,
    /// The latest of those replies: the hash of the key that each came from, and its size.
    sources: [(u64, usize); SOURCES],
    /// What the first client of each queue needs, so that the `pool` applies its remedies.
    demands: [Option<Queued<()>>; CAUSES.len()],
    /// The same for the publishers of other nodes.
    remote_demand: Option<Queued<()>>,
    pub(crate) remote: RemoteOutput,
}

impl Output {
    /// Whether requests must pass [`Self::check`].
    #[inline]
    pub(crate) fn is_active(&self, pass: &Pass) -> bool {
        pass.expected_reply_bytes() >= self.unchecked_bytes
    }

    /// Precondition: the request is not a script that runs as a read.
    #[inline(never)]
    pub(crate) fn check(
        &mut self,
        client: &mut Client,
        request: Request<'_>,
        (pass, waits): (&Pass, &Waits),
        env: &Env,
    ) -> Verdict {
        let effects = Effects::of(client, request).filter(|_| !is_exempt(client, env));
        let Some(Effects { source, message_bytes, job_bytes }) = effects else { return Ok(()) };
        let largest = self.sources.iter().map(|(_, bytes)| *bytes).max().unwrap_or(0);
        let guess = Expected::guess(largest.min(env.shared.ledger.pools().step() as usize));
        if let Some(source) = source {
            let writes = &mut client.window.writes;
            writes.source = source;
            writes.expected = match (writes.expected, self.sources[source as usize % SOURCES]) {
                (own @ Expected::Large(_), _) => own,
                (_, (hash, bytes)) if hash == source => Expected::Large(bytes),
                (Expected::Guess(_), _) => guess,
                (Expected::Small, _) => Expected::Small,
            };
        }
        let lacks = |cause| !self.has_room(cause, client, pass, env);
        let must_queue = |cause| waits.has_earlier(cause) || lacks(cause);
        let cause = match client.window.writes.expected {
            _ if message_bytes > 0 && must_queue(Cause::Subscribers) => Some(Cause::Subscribers),
            _ if job_bytes > 0 && must_queue(Cause::Workers) => Some(Cause::Workers),
            _ if source.is_none() => None,
            Expected::Large(_) if must_queue(Cause::LargeReply) => Some(Cause::LargeReply),
            Expected::Guess(_) if must_queue(Cause::UnknownReply) => Some(Cause::UnknownReply),
            Expected::Small if lacks(Cause::UnknownReply) => {
                // Such clients may be what has filled the memory, and must not all resume at once.
                client.window.writes.expected = guess;
                Some(Cause::UnknownReply)
            }
            _ => None,
        };
        let Some(cause) = cause else {
            self.remote.spend(message_bytes, job_bytes);
            return Ok(());
        };
        self.unchecked_bytes = 0;
        Err(cause.into())
    }

    /// Whether a client that is held for `cause` may resume.
    pub(super) fn has_room(&self, cause: Cause, client: &Client, pass: &Pass, env: &Env) -> bool {
        let in_flight = pass.expected_reply_bytes() * env.mailboxes.nets.len();
        is_exempt(client, env)
            || self.remote.has_room(cause)
                && lacking(cause, client, (pass, in_flight), env).is_none()
    }

    pub(crate) fn on_offer(&mut self, from: MemberId, room: OutputRoom, env: &Env) {
        self.remote.accept(from, room, env);
        self.unchecked_bytes = 0;
    }

    /// Call this before sending the client the `len` bytes of a segment that answers writes.
    #[inline]
    pub(crate) fn count_segment(
        &mut self,
        ring: &Ring,
        client: &mut Client,
        (segment, len): (&Segment, usize),
        env: &Env,
    ) {
        if segment.is_forced {
            self.count_reply(ring, client, len, env);
        }
        if segment.has_popped {
            client.note_popped(ring, len);
        }
        client.window.writes.has_fed |= segment.has_fed;
    }

    /// Call this before sending the client large replies that could not have been parked.
    #[inline(never)]
    pub(crate) fn count_reply(&mut self, ring: &Ring, client: &mut Client, len: usize, env: &Env) {
        let queued = ring.queued_bytes(client.connection) + len;
        client.window.writes.count(len, ring.sent_bytes(client.connection) + queued as u64);
        let bytes = self.replies.as_ref().map_or(0, Queued::bytes) + len;
        self.replies = Some(Queued::new((), bytes, &env.shared.net.pressure.unread_reply_bytes));
        let source = client.window.writes.source;
        self.sources[source as usize % SOURCES] = (source, len);
        self.unchecked_bytes = self.unchecked_bytes.saturating_sub(len);
    }

    /// The periodic check: measures the unread output, and reports what the held clients need.
    /// Returns the room to offer the other nodes, if that is due.
    pub(crate) fn update(
        &mut self,
        ring: &Ring,
        clients: &Clients,
        (pass, waits): (&Pass, &Waits),
        env: &Env,
    ) -> Option<OutputRoom> {
        let (usage, pressure) = (env.shared.ledger.usage(0, 0), &env.shared.net.pressure);
        let (step, nets) = (usage.pools.step() as usize, env.mailboxes.nets.len());
        let (unsent, holds) = (ring.unsent_bytes(), CAUSES.iter().any(|it| waits.has(*it)));
        let is_near = usage.used.saturating_add(WATCHED_STEPS * step) > usage.ceiling();
        let is_measured = (holds || is_near) && nets * unsent > usage.backlog_min();
        let (replies, pushes) = match is_measured {
            true => unread_bytes(ring, clients),
            false => (self.replies.as_ref().map_or(0, Queued::bytes).min(unsent), unsent),
        };
        self.replies = Some(Queued::new((), replies, &pressure.unread_reply_bytes));
        self.pushes = Some(Queued::new((), pushes, &pressure.unread_push_bytes));
        if replies == 0 {
            self.sources = Default::default();
        }
        let unread = [&pressure.unread_reply_bytes, &pressure.unread_push_bytes];
        let unread = unread[0].load(Relaxed).max(unread[1].load(Relaxed));
        self.unchecked_bytes = match self.remote.is_limited(env) || holds {
            true => 0,
            false => usage.backlog_min().saturating_sub(unread) / nets,
        };
        self.demands = CAUSES.map(|cause| {
            let first = clients.get(waits.of(cause).front()?.connection)?;
            let total = match cause {
                Cause::Subscribers => &pressure.paused_bytes,
                _ => &pressure.claimed_bytes,
            };
            // The writes in flight are answered whatever other clients do.
            Some(Queued::new((), lacking(cause, first, (pass, 0), env)?, total))
        });
        let room = if is_measured && is_near { room(env) } else { OutputRoom::default() };
        let is_full = room.for_messages.is_some_and(|bytes| (bytes as usize) < step);
        self.remote_demand = (is_full && self.remote.is_awaited(env))
            .then(|| Queued::new((), step, &pressure.paused_bytes));
        self.remote.offer(room, env).filter(|_| env.shared.level().has(Feature::OutputRoom))
    }
}

/// An outage and a stall have their own rules, and other output may drain only after the replies
/// to an urgent session.
fn is_exempt(client: &Client, env: &Env) -> bool {
    client.is_own_thread
        || client.remote.is_some_and(|it| it.is_urgent)
        || env.leaderless_ms.is_some()
        || !env.is_serving()
        || env.shared.jobs.long_script.is_busy()
}

/// The memory that the client's write needs, if that is not free. `in_flight` is what the replies
/// to unanswered writes are expected to take.
fn lacking(
    cause: Cause,
    client: &Client,
    (pass, in_flight): (&Pass, usize),
    env: &Env,
) -> Option<usize> {
    let usage = env.shared.ledger.usage(0, 0);
    let step = usage.pools.step() as usize;
    let (bytes, in_flight) = match (cause, client.window.writes.expected) {
        // Their output is about as large as their requests.
        (Cause::Subscribers | Cause::Workers, _) => (pass.unanswered_write_bytes() as usize, 0),
        (_, Expected::Small) => (0, 0),
        (_, Expected::Guess(bytes)) => (bytes + step / 2, in_flight),
        (_, Expected::Large(bytes)) => (bytes + 2 * step, in_flight),
    };
    let backlog = backlog(cause, env) + in_flight;
    // The node may be unable to take this memory back, and a queue grows while its workers are
    // held. So they leave as much free as they take, half of which new clients may use. Small
    // replies only leave room for a surprise.
    let kept_free = match cause {
        Cause::Subscribers => 0,
        Cause::UnknownReply if bytes == 0 => backlog.min(2 * step),
        Cause::UnknownReply => (backlog - in_flight) / 2,
        _ => backlog - in_flight,
    };
    let demand = Demand::Write { bytes: bytes + in_flight + kept_free, backlog };
    (decide(&usage, demand) == Decision::Wait).then_some(bytes.max(1))
}

/// What [`lacking`] would still let publishers and producers add.
fn room(env: &Env) -> OutputRoom {
    let usage = env.shared.ledger.usage(0, 0);
    let [messages, jobs] = [Cause::Subscribers, Cause::Workers].map(|it| backlog(it, env));
    // A job takes its size, and as much must then stay free.
    let for_jobs = usage.output_room(jobs).map(|it| it.saturating_sub(jobs) / 2);
    let [for_messages, for_jobs] = [usage.output_room(messages), for_jobs]
        .map(|room| room.map(|it| it.try_into().unwrap_or(u32::MAX)));
    OutputRoom { for_messages, for_jobs }
}

/// The unread output for which a client that is held for `cause` waits.
fn backlog(cause: Cause, env: &Env) -> usize {
    let Shared { net, clients, .. } = &*env.shared;
    let may_block = clients.counters.blocked.load(Relaxed) + net.remote_sessions.load(Relaxed) > 0;
    let [pushes, replies, stuck] = [
        &net.pressure.unread_push_bytes,
        &net.pressure.unread_reply_bytes,
        &net.pressure.stuck_bytes,
    ]
    .map(|it| it.load(Relaxed));
    let unread = match cause {
        Cause::Subscribers => pushes,
        Cause::Workers if !may_block => 0,
        _ => replies.saturating_sub(stuck),
    };
    unread.min(net.pressure.output_bytes())
}

/// The unread replies to writes, and the unread push messages.
fn unread_bytes(ring: &Ring, clients: &Clients) -> (usize, usize) {
    let (mut replies, mut pushes) = (0, 0);
    for client in clients.iter() {
        let unread = client.window.writes.unread_bytes(ring.sent_bytes(client.connection));
        if unread > 0 {
            replies += unread.min(ring.allocated_bytes(client.connection));
        }
        if client.gets_pushes() {
            pushes += ring.queued_bytes(client.connection);
        }
    }
    // Several clients may share a buffer.
    let allocated = ring.metered_bytes() - ring.lent_bytes();
    (replies.min(allocated), pushes.min(allocated))
}

/// The output that a request may cause once it is in the log.
#[derive(Default)]
struct Effects {
    /// If it returns data, the hash of the first key that it takes that from.
    source: Option<u64>,
    /// Its size if it publishes, and if it may hand large elements to blocked clients.
    message_bytes: usize,
    job_bytes: usize,
}

impl Effects {
    /// `None` if the request does not enter the log now.
    fn of(client: &Client, request: Request<'_>) -> Option<Self> {
        const QUEUES: Categories =
            Categories::LIST.union(Categories::SORTEDSET).union(Categories::STREAM);
        let (Request { spec: own, argv, .. }, mut effects) = (request, Self::default());
        let mut add = |it: &CommandSpec, arguments: &[&[u8]], bytes: usize| {
            if it.gives_or_awaits_data() {
                effects.source.get_or_insert_with(|| source_of(it, arguments));
            }
            let is_large = bytes > SMALL_REPLY_BYTES;
            let may_do_both = is_large && it.runs_script() && client.window.writes.may_feed();
            if it.forward == Forward::Message || may_do_both {
                effects.message_bytes = bytes;
            }
            if is_large && it.is_write() && it.categories().intersects(QUEUES) || may_do_both {
                effects.job_bytes = bytes;
            }
        };
        match &client.session.transaction {
            None if own.may_block(argv) => {
                effects.source = (!own.may_lock()).then(|| source_of(own, &argv[1..]));
            }
            None if own.changes(argv) => add(own, &argv[1..], request.bytes),
            Some(queued)
                if own.forward == Forward::Exec && (queued.writes || client.session.watches) =>
            {
                let commands = queued.commands.commands();
                commands.for_each(|it| add(spec(it.id), &it.arguments, queued.bytes()));
            }
            _ => return None,
        }
        Some(effects)
    }
}

/// The hash of a command's first key, or of its script if it names none.
fn source_of(spec: &CommandSpec, arguments: &[&[u8]]) -> u64 {
    let key = spec.first_key(arguments).or(arguments.first().copied());
    rapidhash_v3(key.unwrap_or(spec.name.as_bytes()))
}
