//! Sends a plain client's queue to its upstreams, collects the replies, and decides what to repeat.

use crate::engine::base::error::CommandError;
use crate::engine::state::sharding::routing::LAYOUT_CHANGING;
use crate::net::ring::channels::LOOPBACK;
use crate::net::ring::{Connection, Ring};
use crate::node::roles::net::client::plain::PlainClient;
use crate::node::roles::net::env::Env;
use crate::node::roles::net::upstream::isolation::ShardSet;
use crate::node::roles::net::upstream::prefix::Resumption;
use crate::node::roles::net::upstream::protocol::{FLUSH, INVALIDATE, LOGIN, UNWATCH};
use crate::node::roles::net::upstream::queue::{Kind, Queue, Target};
use crate::node::roles::net::upstream::reader::{build, elements_of, error, string_of};
use crate::node::roles::net::upstream::topology::{ShardId, Topology};
use crate::node::roles::net::upstream::{End, Outcome, Upstream, shard_down};
use crate::node::shared::session::Session;
use crate::numbers::Millis;

use super::gathering::Gathering;
use super::{Forwarding, blocking};

/// How long an [optional](Kind::Optional) request waits.
const OPTIONAL_MS: Millis = 1000;

/// The longest pause between two rounds. A new slot map or link ends it early.
const RETRY_PAUSE_MS_MAX: Millis = 50;

/// Replacing a reply of up to this size with an error would save no memory.
const SHORT_REPLY_BYTES: usize = 128;

/// Everything outside a [`PlainClient`] that it works with.
pub(crate) struct Context<'a> {
    pub(crate) ring: &'a mut Ring,
    pub(crate) forwarding: &'a mut Forwarding,
    pub(crate) connection: Connection,
    pub(crate) session: &'a Session,
    pub(crate) env: &'a Env,
}

impl PlainClient {
    /// The size of the replies that wait for others, or for the rest of an EXEC.
    #[inline]
    pub(super) fn gathered_bytes(&self, is_exec: bool) -> usize {
        if self.queue.is_at_front() && !is_exec {
            return 0;
        }
        let unread = self.upstreams.iter().map(|it| it.reader.unread().len());
        self.queue.reply_bytes() + unread.sum::<usize>()
    }

    /// Whether a new request could overtake an earlier one for the same slot.
    #[inline]
    pub(super) fn must_wait(&self, forwarding: &Forwarding) -> bool {
        self.queue.is_stalled || self.version != forwarding.version()
    }

    /// The upstream that runs its blocking pop.
    pub(super) fn popping(&mut self) -> Option<&mut Upstream> {
        let (request, shard) = self.queue.current()?;
        let upstream = self.upstreams.iter_mut().find(|it| it.shard == shard);
        upstream.filter(|_| matches!(request.kind, Kind::Blocking | Kind::Lock))
    }

    /// Notes that the client's session changes. Precondition: no request is in flight.
    pub(super) fn desync(&mut self) {
        self.upstreams.iter_mut().for_each(|upstream| upstream.is_synced = false);
    }

    /// Moves off the nodes that are to be avoided. Precondition: no request is in flight.
    #[inline]
    pub(super) fn begin_round(&mut self, context: &mut Context<'_>) {
        let (is_retry, version) = (self.is_busy, context.forwarding.version());
        if !is_retry {
            self.whole_slot = context.whole_slot();
        }
        if !is_retry
            || version.0 != self.version.0
            || std::mem::take(&mut self.queue.has_progressed)
        {
            self.waited_ms = is_retry.into();
        }
        if version.0 != self.version.0
            && context.session.tracking.is_some()
            && !self.upstreams.is_empty()
        {
            // A slot's old owner says so too, but a reply from the new one could overtake that.
            self.notices.invalidate(FLUSH);
        }
        if std::mem::replace(&mut self.version, version) == version && !is_retry {
            return;
        }
        self.desync();
        for upstream in self.upstreams.iter_mut().filter(|it| is_retry || !it.has_locks) {
            if context.forwarding.links.is_retired(upstream.link) {
                upstream.end(End::Clean, context.env.now.monotonic_ms);
            }
        }
        self.remove_ended(context);
    }

    /// Sends the new requests of this round.
    #[inline]
    pub(super) fn send(&mut self, context: &mut Context<'_>) {
        let Self { queue, upstreams, waited_ms, optional_until_ms, whole_slot, .. } = self;
        let reads = &mut self.reads;
        queue.send_each(|request, encoded| {
            let is_monitored = context.env.shared.observed.monitoring.has_monitors();
            let shard = context.forwarding.topology.resolve(request.target);
            if *waited_ms > 0 && *waited_ms >= context.timeout_ms(request.kind) {
                return Some(context.timed_out(shard));
            }
            if *waited_ms > 0
                && *whole_slot != context.whole_slot()
                && (matches!(request.target, Target::Slot(_)) || request.kind == Kind::Message)
            {
                return Some(build(|reply| reply.error(&LAYOUT_CHANGING)));
            }
            let upstream = match context.upstream(upstreams, shard?, request.kind) {
                Ok(upstream) if request.kind != Kind::Watched || upstream.watches => upstream,
                Ok(_) => return Some(watch_failed(context.session)),
                Err(reply) => return reply,
            };
            upstream.send(context.ring, request, encoded, is_monitored);
            match request.kind {
                Kind::Watch => upstream.watches = true,
                Kind::Lock => upstream.has_locks = true,
                Kind::Optional => *optional_until_ms = context.env.now.monotonic_ms + OPTIONAL_MS,
                Kind::Read if upstream.names.is_some() => reads.note_sent(request.is_logged),
                Kind::Read | Kind::Write | Kind::Message => {}
                Kind::Stepwise | Kind::Blocking | Kind::Watched => {}
            }
            None
        });
    }

    /// Appends the replies whose turn has come to `output`, and sends whatever is due.
    pub(super) fn run(
        &mut self,
        context: &mut Context<'_>,
        part_bytes: usize,
        output: &mut Vec<u8>,
    ) {
        loop {
            for upstream in self.upstreams.iter_mut().filter(|it| it.takeover.is_some()) {
                upstream.continue_takeover(context);
            }
            self.send(context);
            let start = output.len();
            let is_truncated = self.collect(context, part_bytes, output);
            if is_truncated || self.resumption.is_some() {
                self.resume_reply(is_truncated, output, start);
            }
            if is_truncated {
                continue;
            }
            for upstream in &mut self.upstreams {
                upstream.take_notices(&mut self.notices);
                upstream.reader.trim();
            }
            if self.notices.has_blocked {
                self.waited_ms = 0;
                self.blocked_at_ms.get_or_insert(context.env.now.monotonic_ms);
            }
            self.remove_ended(context);
            if !self.queue.has_unsent() && !self.try_next_round(context) {
                return;
            }
        }
    }

    /// Keeps the client from getting the beginning of a reply twice. `output` is new from `start`.
    #[cold]
    fn resume_reply(&mut self, is_truncated: bool, output: &mut Vec<u8>, start: usize) {
        match self.resumption.as_mut().map_or(Some(true), |it| it.skip(output, start)) {
            Some(true) => self.resumption = None,
            None if !self.queue.is_empty() => {}
            Some(false) | None => {
                output.truncate(start);
                (self.queue, self.must_close) = (Queue::default(), true);
            }
        }
        if let Some(sent) = self.prefix.take_if(|_| is_truncated) {
            self.resumption = Some(Resumption::new(*sent, self.resumption.take()));
        }
    }

    /// Updates what the role knows of it. Call this after any change.
    #[inline]
    pub(super) fn report(&mut self, Context { forwarding, connection, .. }: Context<'_>) {
        let before = std::mem::replace(&mut self.counted_bytes, self.queue.used_bytes());
        forwarding.queued_bytes = forwarding.queued_bytes + self.counted_bytes - before;
        if !(self.large.is_idle() && self.merge.is_idle()) {
            self.report_awaited(forwarding);
        }
        if !self.is_polled && self.needs_polling() {
            self.is_polled = true;
            forwarding.polled.push(connection);
        }
    }

    pub(super) fn stop_gathering(&mut self, gathering: &mut Gathering) {
        self.merge.is_active = false;
        if std::mem::take(&mut self.has_reservation) {
            gathering.release();
        }
    }

    fn report_awaited(&mut self, forwarding: &mut Forwarding) {
        if self.queue.is_empty() {
            self.large.is_active = false;
            self.stop_gathering(&mut forwarding.gathering);
        }
        let shard = self.queue.awaited().map(|it| forwarding.topology.resolve(it.target));
        let awaited = ShardSet::from_iter(shard);
        forwarding.awaited_by_large.recount(&mut self.large, awaited);
        forwarding.awaited_by_merges.recount(&mut self.merge, awaited);
    }

    /// Whether it waits for a time, rather than only for replies.
    fn needs_polling(&self) -> bool {
        let is_timed = match self.queue.current() {
            Some((request, _)) => request.kind == Kind::Optional,
            None => !self.queue.is_empty(),
        };
        is_timed
            || self.flush_at_ms.is_some()
            || self.is_repaying()
            || self.awaits_turn && self.wanted_bytes > 0
            || self.upstreams.iter().any(Upstream::lacks_successor)
    }

    fn try_next_round(&mut self, context: &mut Context<'_>) -> bool {
        if self.queue.is_empty() || self.queue.current().is_some() || self.awaits_turn {
            return false;
        }
        let now_ms = context.env.now.monotonic_ms;
        let paused_ms = now_ms - *self.paused_at_ms.get_or_insert(now_ms);
        let is_due = paused_ms >= self.waited_ms.min(RETRY_PAUSE_MS_MAX)
            || self.version != context.forwarding.version();
        if is_due {
            // A stall of this node must not use up the timeout.
            self.waited_ms += paused_ms.clamp(1, 2 * RETRY_PAUSE_MS_MAX);
            self.paused_at_ms = None;
            if let Some(since_ms) = &mut self.blocked_at_ms {
                let waited_ms = now_ms - std::mem::replace(since_ms, now_ms);
                let ids = &self.notices.ids;
                self.queue.replace_arguments(|argv| blocking::changes(argv, ids, waited_ms));
            }
            self.queue.begin_round();
            self.begin_round(context);
        }
        is_due
    }

    /// Returns whether it has stopped at a [truncated](Outcome::Truncated) reply.
    #[inline]
    fn collect(
        &mut self,
        context: &mut Context<'_>,
        part_bytes: usize,
        output: &mut Vec<u8>,
    ) -> bool {
        let Self { queue, upstreams, notices, .. } = self;
        let session = context.session;
        let topology = &mut context.forwarding.topology;
        loop {
            queue.advance(output, topology);
            let Some((request, shard)) = queue.current() else { return false };
            let upstream = upstreams.iter_mut().find(|upstream| upstream.shard == shard);
            let upstream = upstream.expect("invariant: an upstream outlives its requests");
            let (kind, now_ms) = (request.kind, context.env.now.monotonic_ms);
            let (is_kept, is_cut) = (!queue.is_at_front(), upstream.reader.is_cut);
            notices.go_first = !is_kept;
            self.is_overflowing &= is_kept && kind.is_repeatable();
            let is_dropped = self.is_overflowing || is_kept && is_cut;
            let part_bytes = match is_kept {
                _ if is_dropped => SHORT_REPLY_BYTES,
                true => usize::MAX,
                false => part_bytes,
            };
            match upstream.read(request, part_bytes, notices) {
                Outcome::Part(_) if is_dropped => return false,
                Outcome::Reply(reply) if is_dropped && (is_cut || reply.len() > part_bytes) => {
                    queue.answer(&build(|it| it.error(&CommandError::ReplyTooLarge)), output);
                }
                Outcome::Reply(reply) => {
                    queue.answer(reply, output);
                    self.prefix.take_if(|_| is_cut);
                    upstream.reader.trim();
                }
                Outcome::Pending if kind == Kind::Optional && now_ms >= self.optional_until_ms => {
                    upstream.in_flight -= 1;
                    upstream.abandoned += request.replies;
                    queue.answer(&unavailable(Some(shard), topology), output);
                }
                Outcome::Pending => return false,
                Outcome::Part(part) => {
                    self.prefix.get_or_insert_default().extend(part);
                    output.extend_from_slice(part);
                    return false;
                }
                Outcome::Truncated => return true,
                Outcome::Error(reply) => {
                    let command = &queue.encoded.bytes[request.bytes.clone()];
                    if reply.starts_with(b"-NOSCRIPT ")
                        && let Some(sha) = elements_of(command).nth(1).and_then(string_of)
                    {
                        topology.scripts.remove(sha);
                    }
                    queue.answer(&reply, output);
                }
                Outcome::NotRun if kind == Kind::Watched => {
                    queue.answer(&watch_failed(session), output)
                }
                // Another pop could take another element, which the client could not be sent.
                Outcome::NotRun if kind != Kind::Blocking || self.resumption.is_none() => {
                    queue.retry()
                }
                // Workers reconnect after a closed connection, but some exit after an error.
                Outcome::Unknown if kind != Kind::Blocking => {
                    if kind.is_repeatable()
                        && !queue.later_for(request.target).any(|it| upstream.is_overtaken_by(it))
                    {
                        queue.retry();
                    } else {
                        queue.answer(&outcome_unknown(topology.name(shard)), output);
                    }
                }
                Outcome::Unknown | Outcome::NotRun => {
                    (*queue, self.must_close) = (Queue::default(), true);
                    return false;
                }
            }
        }
    }

    /// Notes the end of a channel. `is_leaving` says that the client is blocked and being closed.
    pub(crate) fn on_channel_ended(
        &mut self,
        context: &mut Context<'_>,
        channel: Connection,
        end: End,
        is_leaving: bool,
    ) {
        let upstream = self.upstreams.iter_mut().find_map(|it| it.with_channel(channel));
        let Some(upstream) = upstream else { return };
        let is_dropped = end == End::Broken
            && upstream.in_flight > 0
            && !context.forwarding.links.is_retired(upstream.link);
        // The owner disconnects a session whose client does not read, and would do so again.
        let is_evicted =
            is_dropped && upstream.is_paused && context.ring.queued_bytes(context.connection) > 0;
        // It may also disconnect one for the size of its request, so that gets only one retry.
        if is_dropped {
            self.waited_ms += context.timeout_ms(Kind::Read).div_ceil(2);
        }
        if is_evicted || is_leaving && upstream.in_flight > 0 {
            context.ring.close(context.connection);
        }
        upstream.end(end, context.env.now.monotonic_ms);
        if upstream.takeover.is_some() && context.session.tracking.is_some() {
            self.notices.invalidate(FLUSH);
        }
        self.queue.is_stalled |= upstream.in_flight > 0;
    }

    /// Replaces or forgets the remote sessions that have ended, and makes up for their state.
    #[inline]
    pub(super) fn remove_ended(&mut self, context: &mut Context<'_>) {
        let is_gone = |it: &Upstream| {
            it.end.is_some()
                && it.in_flight == 0
                && it.takeover.as_ref().is_none_or(|it| it.history.is_some())
        };
        while let Some(at) = self.upstreams.iter().position(is_gone) {
            let upstream = self.upstreams.swap_remove(at);
            context.forwarding.close_channel(upstream.channel);
            self.is_watch_lost |= upstream.watches;
            match upstream.takeover.and_then(|it| it.successor) {
                Some(mut successor) => {
                    // CLIENT LIST must identify an idle lock holder too.
                    context.sync(&mut successor);
                    successor.is_synced = false;
                    self.upstreams.push(successor);
                }
                // The locks of slots that have moved no longer depend on their session.
                None if context.forwarding.topology.fingerprint(upstream.shard) == 0 => {}
                None => self.must_close |= upstream.has_locks,
            }
            if context.session.tracking.is_some() {
                self.notices.invalidate(FLUSH);
            }
        }
    }

    /// Whether one remote session has all the watches, and still owns their slot.
    pub(super) fn is_watching(&self, slot: u16, topology: &Topology) -> bool {
        let watching = self.upstreams.iter().filter(|it| it.watches).map(|it| it.shard);
        !self.is_watch_lost && watching.eq(topology.resolve(Target::Slot(slot)))
    }

    pub(super) fn unwatch(&mut self, ring: &mut Ring) {
        (self.watch, self.is_watch_lost) = (None, false);
        for upstream in &mut self.upstreams {
            if std::mem::take(&mut upstream.watches) {
                upstream.tell(ring, &[UNWATCH]);
            }
        }
    }

    /// Keeps the remote sessions of a tracking client on nodes that send invalidations.
    pub(crate) fn tend_tracking(&mut self, context: &mut Context<'_>) {
        if !self.is_busy {
            self.begin_round(context);
        }
        if context.session.tracking.as_ref().is_some_and(|it| it.broadcasts()) {
            self.cover_all_shards(context);
        }
    }

    /// Opens the sessions that a client in broadcast tracking mode lacks. It has missed their
    /// invalidations so far.
    fn cover_all_shards(&mut self, context: &mut Context<'_>) {
        for shard in context.forwarding.topology.own_first() {
            if self.upstreams.iter().all(|upstream| upstream.shard != shard)
                && let Ok(upstream) = context.upstream(&mut self.upstreams, shard, Kind::Optional)
            {
                upstream.tell(context.ring, &[INVALIDATE]);
            }
        }
    }
}

impl Context<'_> {
    #[inline]
    fn whole_slot(&self) -> Option<u16> {
        self.forwarding.topology.layout.whole_slot(self.session.database)
    }

    pub(super) fn timeout_ms(&self, kind: Kind) -> Millis {
        match kind {
            Kind::Optional => OPTIONAL_MS,
            _ => self.env.settings.no_leader_timeout.as_millis() as u64,
        }
    }

    /// The upstream for a request. The error is its reply, unless it should wait for a link.
    #[inline]
    fn upstream<'a>(
        &mut self,
        all: &'a mut Vec<Upstream>,
        shard: ShardId,
        kind: Kind,
    ) -> Result<&'a mut Upstream, Option<Vec<u8>>> {
        let at = all.iter().position(|upstream| upstream.shard == shard).unwrap_or(all.len());
        if at == all.len() {
            all.push(self.open(shard, kind)?);
        }
        if all[at].takeover.is_some() {
            return Err(None);
        }
        if !all[at].is_synced {
            self.sync(&mut all[at]);
        }
        Ok(&mut all[at])
    }

    /// Copies the client's state to its remote session.
    #[cold]
    fn sync(&mut self, upstream: &mut Upstream) {
        upstream.sync(self.ring, self.session, &self.forwarding.topology);
        if self.doubts_login() {
            upstream.tell(self.ring, &[LOGIN, self.session.credential.encode()]);
        }
    }

    /// Whether the client's login may have been revoked before this node accepted it. As in Redis,
    /// it outlasts a revocation that this node has seen since.
    fn doubts_login(&self) -> bool {
        self.session.logged_in_at_ms >= self.env.current_until_ms
            && self.session.credential.is_valid_for(&self.session.user)
    }

    /// The error for a request that has not run in any round.
    #[cold]
    fn timed_out(&self, shard: Option<ShardId>) -> Vec<u8> {
        let topology = &self.forwarding.topology;
        match shard.filter(|it| *it != topology.own && self.doubts_login()) {
            None => unavailable(shard, topology),
            Some(shard) => shard_down(&format!(
                "shard '{}' is unavailable, or has revoked this login since this node lost its \
                 leader; see 'mayfly status'",
                topology.name(shard)
            )),
        }
    }

    #[cold]
    pub(super) fn open(&mut self, shard: ShardId, kind: Kind) -> Result<Upstream, Option<Vec<u8>>> {
        let timeout_ms = self.timeout_ms(kind);
        let Forwarding { topology, links, clients, .. } = self.forwarding;
        let link = match topology.record(shard) {
            _ if shard == topology.own => LOOPBACK,
            None => return Err(Some(unavailable(Some(shard), topology))),
            Some(_) => links.to(shard, self.env).map_err(|missing| {
                let is_overdue = self.env.now.monotonic_ms >= missing.since_ms + timeout_ms;
                (is_overdue && missing.failure.is_some())
                    .then(|| unavailable(Some(shard), topology))
            })?,
        };
        let channel = links.multiplexer.open(self.ring, link);
        clients.insert(channel, self.connection);
        Ok(Upstream::new(shard, link, channel, links.name_session(link)))
    }
}

fn outcome_unknown(shard: &str) -> Vec<u8> {
    error(&format!("TIMEOUT lost a node of shard '{shard}'; the outcome is unknown"))
}

fn unavailable(shard: Option<ShardId>, topology: &Topology) -> Vec<u8> {
    shard_down(&match shard {
        Some(shard) => {
            format!("shard '{}' is unavailable; see 'mayfly status'", topology.name(shard))
        }
        None => "no shard serves this hash slot; see 'mayfly status'".to_owned(),
    })
}

/// The reply to an EXEC whose watched keys may have changed.
pub(super) fn watch_failed(session: &Session) -> Vec<u8> {
    build(|reply| {
        reply.protocol = session.protocol;
        reply.null_array();
    })
}
