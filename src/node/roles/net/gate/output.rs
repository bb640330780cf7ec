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
//! 3. Clients whose replies have long been small, publishers, and producers of large jobs.
//!
//! They wait for as long as the readers make progress. If publishers wait for long, slow
//! subscribers are disconnected.

use std::sync::atomic::Ordering::Relaxed;

use rapidhash::v3::rapidhash_v3;

use crate::engine::command::{Categories, CommandSpec, Forward, spec};
use crate::net::ring::Ring;
use crate::node::memory::rule::{Decision, Demand, SMALL_REPLY_BYTES, decide};
use crate::node::roles::net::client::verdict::{Request, Verdict};
use crate::node::roles::net::client::waits::{Cause, Waits};
use crate::node::roles::net::client::write_replies::Expected;
use crate::node::roles::net::client::{Client, Clients};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::Pass;
use crate::node::shared::mail::{Queued, Segment};

pub(crate) const CAUSES: [Cause; 4] =
    [Cause::UnknownReply, Cause::Subscribers, Cause::Workers, Cause::LargeReply];

/// Unread output is measured from this many steps below the ceiling, and while writes are held.
const WATCHED_STEPS: usize = 4;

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
        let effects = Effects::of(client, request, env).filter(|_| !is_exempt(client, env));
        let Some(Effects { source, publishes, feeds }) = effects else { return Ok(()) };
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
        let lacks = |cause| !has_room(cause, client, pass, env);
        let must_queue = |cause| waits.has_earlier(cause) || lacks(cause);
        let cause = match client.window.writes.expected {
            _ if publishes && must_queue(Cause::Subscribers) => Cause::Subscribers,
            _ if feeds && must_queue(Cause::Workers) => Cause::Workers,
            _ if source.is_none() => return Ok(()),
            Expected::Large(_) if must_queue(Cause::LargeReply) => Cause::LargeReply,
            Expected::Guess(_) if must_queue(Cause::UnknownReply) => Cause::UnknownReply,
            Expected::Small if lacks(Cause::UnknownReply) => {
                // Such clients may be what has filled the memory, and must not all resume at once.
                client.window.writes.expected = guess;
                Cause::UnknownReply
            }
            _ => return Ok(()),
        };
        self.unchecked_bytes = 0;
        Err(cause.into())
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
    pub(crate) fn update(
        &mut self,
        ring: &Ring,
        clients: &Clients,
        (pass, waits): (&Pass, &Waits),
        env: &Env,
    ) {
        let (usage, pressure) = (env.shared.ledger.usage(0, 0), &env.shared.net.pressure);
        let (step, nets) = (usage.pools.step() as usize, env.mailboxes.nets.len());
        let (unsent, holds) = (ring.unsent_bytes(), CAUSES.iter().any(|it| waits.has(*it)));
        let is_near = usage.used.saturating_add(WATCHED_STEPS * step) > usage.ceiling();
        let (replies, pushes) = match (holds || is_near) && nets * unsent > usage.backlog_min() {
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
        self.unchecked_bytes =
            if holds { 0 } else { usage.backlog_min().saturating_sub(unread) / nets };
        self.demands = CAUSES.map(|cause| {
            let first = clients.get(waits.of(cause).front()?.connection)?;
            let total = match cause {
                Cause::Subscribers => &pressure.paused_bytes,
                _ => &pressure.claimed_bytes,
            };
            // The writes in flight are answered whatever other clients do.
            Some(Queued::new((), lacking(cause, first, (pass, 0), env)?, total))
        });
    }
}

/// Whether a client that is held for `cause` may resume.
pub(super) fn has_room(cause: Cause, client: &Client, pass: &Pass, env: &Env) -> bool {
    let in_flight = pass.expected_reply_bytes() * env.mailboxes.nets.len();
    is_exempt(client, env) || lacking(cause, client, (pass, in_flight), env).is_none()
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
    let (usage, pressure) = (env.shared.ledger.usage(0, 0), &env.shared.net.pressure);
    let (step, stuck) = (usage.pools.step() as usize, pressure.stuck_bytes.load(Relaxed));
    let (bytes, in_flight) = match (cause, client.window.writes.expected) {
        // Their output is about as large as their requests.
        (Cause::Subscribers | Cause::Workers, _) => (pass.unanswered_write_bytes() as usize, 0),
        (_, Expected::Small) => (0, 0),
        (_, Expected::Guess(bytes)) => (bytes + step / 2, in_flight),
        (_, Expected::Large(bytes)) => (bytes + 2 * step, in_flight),
    };
    let unread = match cause {
        Cause::Subscribers => pressure.unread_push_bytes.load(Relaxed),
        _ => pressure.unread_reply_bytes.load(Relaxed).saturating_sub(stuck),
    };
    let backlog = unread.min(pressure.output_bytes()) + in_flight;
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
    publishes: bool,
    /// It may hand large elements to blocked clients.
    feeds: bool,
}

impl Effects {
    /// `None` if the request does not enter the log now.
    fn of(client: &Client, request: Request<'_>, env: &Env) -> Option<Self> {
        const QUEUES: Categories =
            Categories::LIST.union(Categories::SORTEDSET).union(Categories::STREAM);
        let (Request { spec: own, argv, .. }, mut effects) = (request, Self::default());
        let mut add = |it: &CommandSpec, arguments: &[&[u8]], bytes: usize| {
            if it.gives_data() {
                effects.source.get_or_insert_with(|| source_of(it, arguments));
            }
            effects.publishes |= it.forward == Forward::Message;
            effects.feeds |= bytes > SMALL_REPLY_BYTES
                && it.is_write()
                && it.categories().intersects(QUEUES)
                && env.shared.clients.counters.blocked.load(Relaxed)
                    + env.shared.net.remote_sessions.load(Relaxed)
                    > 0;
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
