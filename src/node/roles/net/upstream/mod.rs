//! A client's channel to its remote session on one shard, and what the replies there mean.
//!
//! The submodules hold the other parts of forwarding that a client's state is built from.

pub(super) mod isolation;
pub(super) mod prefix;
pub(super) mod protocol;
pub(super) mod queue;
pub(super) mod reader;
pub(super) mod reads;
pub(super) mod topology;

use crate::base::error_code::ErrorCode;
use crate::client::encode;
use crate::engine::base::reply::Protocol;
use crate::engine::state::sessions::receipts::{History, SMALL_BYTES};
use crate::net::ring::{Connection, Ring};
use crate::node::shared::session::Session;
use crate::numbers::Millis;

use self::protocol::{
    ACKNOWLEDGE, BLOCKED, COMMAND, FLUSH, Mode, NAME, NOT_RUN, RELEASE, SCRIPT_LINE, SESSION,
};
use self::queue::{Encoded, Kind, Request, Target};
use self::reader::{Reader, error, is_error, text_of};
use self::topology::{ShardId, Topology};

/// More waiting invalidations than this are replaced by a flush.
const INVALIDATION_BYTES_MAX: usize = 64 << 10;

pub(crate) struct Upstream {
    pub(crate) shard: ShardId,
    pub(crate) link: Connection,
    pub(crate) channel: Connection,
    pub(crate) reader: Reader,
    /// The number of its requests that the cursor has yet to pass.
    pub(crate) in_flight: u32,
    /// The number of replies to come that nobody waits for.
    pub(crate) abandoned: u32,
    /// How many replies of the current request have been skipped, and the first error among them.
    skipped: u32,
    first_error: Option<String>,
    /// The session has the client's current state.
    pub(crate) is_synced: bool,
    pub(crate) is_paused: bool,
    pub(crate) is_urgent: bool,
    pub(crate) watches: bool,
    pub(crate) has_locks: bool,
    /// A request that cannot be repeated may be in flight.
    pub(crate) has_writes: bool,
    /// About what the shard keeps as receipts of the last round with such a request.
    receipt_bytes: usize,
    pub(crate) end: Option<End>,
    /// `None` for a session on this node, which no other can take over.
    pub(crate) names: Option<Names>,
    /// The number of the last command that was sent.
    pub(crate) sent: u64,
    /// What the last [`NAME`] has said.
    mode: Option<Mode>,
    pub(crate) takeover: Option<Box<Takeover>>,
}

#[derive(Clone, Copy)]
pub(crate) struct Names {
    pub(crate) link: u64,
    pub(crate) session: u64,
}

/// The move of a session whose channel has ended.
#[derive(Default)]
pub(crate) struct Takeover {
    pub(crate) since_ms: Millis,
    pub(crate) next_attempt_ms: Millis,
    /// The number of the last request, if that was in flight.
    pub(crate) unanswered: u64,
    /// An earlier attempt may have succeeded.
    pub(crate) is_repeated: bool,
    /// The session on its new host, and that node's reply.
    pub(crate) successor: Option<Upstream>,
    pub(crate) history: Option<History>,
    pub(crate) history_bytes: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// Every command that has run was answered.
    Clean,
    /// The host has disconnected the session.
    Broken,
    /// Its link is gone.
    Lost,
}

/// What remote sessions have sent between their replies.
#[derive(Default)]
pub(crate) struct Notices {
    pub(crate) invalidations: Vec<u8>,
    /// The client can be sent its invalidations now, so later replies wait for that.
    pub(crate) go_first: bool,
    pub(crate) has_blocked: bool,
    /// The last arguments of a blocked XREAD; see [`BLOCKED`].
    pub(crate) ids: Vec<u8>,
    pub(crate) script_lines: Vec<u8>,
}

/// The state of a request.
pub(crate) enum Outcome<'a> {
    Pending,
    /// The next part of a large reply.
    Part(&'a [u8]),
    /// The reply, or its last part.
    Reply(&'a [u8]),
    Error(Vec<u8>),
    NotRun,
    Unknown,
    /// The rest of the reply is lost. The next call reports on the request as a whole.
    Truncated,
}

impl Notices {
    pub(crate) fn invalidate(&mut self, message: &[u8]) {
        match self.invalidations.len() > INVALIDATION_BYTES_MAX {
            true => self.invalidations = FLUSH.to_vec(),
            false => self.invalidations.extend_from_slice(message),
        }
    }
}

impl Upstream {
    pub(crate) fn new(
        shard: ShardId,
        link: Connection,
        channel: Connection,
        names: Option<Names>,
    ) -> Self {
        Self {
            shard,
            link,
            channel,
            reader: Reader::new(),
            in_flight: 0,
            abandoned: 0,
            skipped: 0,
            first_error: None,
            is_synced: false,
            is_paused: false,
            is_urgent: false,
            watches: false,
            has_locks: false,
            has_writes: false,
            receipt_bytes: 0,
            end: None,
            names,
            sent: 0,
            mode: None,
            takeover: None,
        }
    }

    /// The memory of its buffers.
    pub(crate) fn bytes(&self) -> usize {
        let of_takeover = self.takeover.as_ref().map_or(0, |it| {
            it.history_bytes + it.successor.as_ref().map_or(0, |it| it.reader.capacity())
        });
        self.reader.capacity() + of_takeover
    }

    /// Its channel, and that of its successor.
    pub(crate) fn channels(&self) -> impl Iterator<Item = Connection> + use<> {
        let successor = self.takeover.as_ref().and_then(|it| it.successor.as_ref());
        std::iter::once(self.channel).chain(successor.map(|it| it.channel))
    }

    /// Itself or its successor, if that has this channel.
    #[inline]
    pub(crate) fn with_channel(&mut self, channel: Connection) -> Option<&mut Self> {
        if self.channel == channel {
            return Some(self);
        }
        self.takeover.as_mut()?.successor.as_mut().filter(|it| it.channel == channel)
    }

    /// Pauses or resumes its channel, and that of its successor.
    #[inline]
    pub(crate) fn set_paused(&mut self, ring: &mut Ring, is_paused: bool) {
        let mut set =
            |it: &mut Self| match (std::mem::replace(&mut it.is_paused, is_paused), is_paused) {
                (false, true) => ring.pause(it.channel),
                (true, false) => ring.resume(it.channel),
                _ => {}
            };
        set(self);
        self.takeover.iter_mut().filter_map(|it| it.successor.as_mut()).for_each(set);
    }

    /// The size of the history that its takeover is receiving, including what has yet to arrive.
    #[inline]
    pub(crate) fn arriving_history_bytes(&self) -> usize {
        let successor = self.takeover.as_ref().and_then(|it| it.successor.as_ref());
        successor.map_or(0, |it| it.reader.unread().len() + it.reader.missing_bytes())
    }

    #[inline]
    pub(crate) fn receive(&mut self, bytes: &[u8]) {
        self.reader.append(bytes);
        self.receipt_bytes += if self.has_writes { bytes.len() } else { 0 };
    }

    /// Whether all replies have arrived, and their receipts are worth a [`RELEASE`].
    #[inline]
    pub(crate) fn can_release(&self) -> bool {
        self.receipt_bytes > SMALL_BYTES && self.in_flight == 0 && self.end.is_none()
    }

    pub(crate) fn release(&mut self, ring: &mut Ring) {
        self.tell(ring, &[RELEASE]);
        self.receipt_bytes = 0;
    }

    /// Sends a subcommand that belongs to no request.
    pub(crate) fn tell(&mut self, ring: &mut Ring, subcommand: &[&[u8]]) {
        ring.send_copy(self.channel, &encode(&[&[COMMAND], subcommand].concat()));
        self.sent += 1;
    }

    pub(crate) fn tell_values(
        &mut self,
        ring: &mut Ring,
        subcommand: &[u8],
        values: [&dyn ToString; 4],
    ) {
        let texts = values.map(ToString::to_string);
        self.tell(ring, &[&[subcommand][..], &texts.each_ref().map(String::as_bytes)].concat());
    }

    #[cold]
    pub(crate) fn send_name(&mut self, ring: &mut Ring, names: Names, mode: Mode) {
        let number = self.sent + 1;
        self.tell_values(
            ring,
            NAME,
            [&names.session, &number, &mode.logs_reads, &mode.is_monitored],
        );
        self.mode = Some(mode);
    }

    #[inline]
    pub(crate) fn send(
        &mut self,
        ring: &mut Ring,
        request: &mut Request,
        all: &Encoded,
        is_monitored: bool,
    ) {
        if let Some(names) = self.names {
            // Only a read needs a change, since all else is logged anyway, or never.
            let logs_reads = match request.kind {
                Kind::Read | Kind::Optional => request.is_logged,
                _ => self.mode.is_some_and(|it| it.logs_reads),
            };
            let mode = Mode { logs_reads, is_monitored };
            if self.mode != Some(mode) {
                self.send_name(ring, names, mode);
            }
            if self.in_flight == 0 {
                ring.send_copy(self.channel, ACKNOWLEDGE);
                self.has_writes = false;
            }
            if !request.kind.is_repeatable() && !self.has_writes {
                (self.has_writes, self.receipt_bytes) = (true, 0);
            }
        }
        all.send(request.bytes.clone(), ring, self.channel);
        self.sent += u64::from(request.commands);
        self.in_flight += 1;
        (request.sent_to, request.number) = (Some(self.shard), self.sent);
    }

    /// Whether repeating a read would reorder it with this later request for its target.
    pub(crate) fn is_overtaken_by(&self, later: &Request) -> bool {
        let history = self.takeover.as_ref().and_then(|it| it.history.as_ref());
        history.map_or(!later.kind.is_repeatable(), |History { last, replies }| {
            later.sent_to.is_some()
                && later.number <= *last
                && (!later.kind.is_repeatable() || replies.contains_key(&later.number))
        })
    }

    #[cold]
    pub(crate) fn sync(&mut self, ring: &mut Ring, session: &Session, topology: &Topology) {
        let texts: [&dyn ToString; 6] = [
            &topology.fingerprint(self.shard),
            &session.id,
            &session.peer,
            &session.database,
            &(session.protocol == Protocol::Resp3),
            &session.no_touch,
        ];
        let texts = texts.map(ToString::to_string);
        let mut argv = vec![SESSION, &session.user.name, session.logged_name()];
        argv.extend(texts.iter().map(String::as_bytes));
        argv.extend(session.tracking.iter().flat_map(|tracking| tracking.arguments()));
        self.tell(ring, &argv);
        self.is_synced = true;
    }

    /// Consumes whatever precedes the next reply that a request waits for. Returns false if some
    /// of that is incomplete.
    #[inline]
    pub(crate) fn take_notices(&mut self, notices: &mut Notices) -> bool {
        while !self.reader.is_cut
            && (self.abandoned > 0 || matches!(self.reader.unread(), [b'>' | b'&', ..]))
        {
            if !self.reader.scan() {
                return false;
            }
            match self.reader.take() {
                BLOCKED => notices.has_blocked = true,
                notice if let Some(line) = notice.strip_prefix(SCRIPT_LINE) => {
                    notices.script_lines.extend_from_slice(line)
                }
                [b'&', ids @ ..] => notices.ids = ids.trim_ascii_end().to_vec(),
                message @ [b'>', ..] => notices.invalidate(message),
                _ => self.abandoned -= 1,
            }
        }
        true
    }

    /// Reads the reply to its oldest request. One of more than `part_bytes` may come in parts.
    #[inline]
    pub(crate) fn read(
        &mut self,
        request: &Request,
        part_bytes: usize,
        notices: &mut Notices,
    ) -> Outcome<'_> {
        while self.take_notices(notices) {
            let (is_last, is_cut) = (self.skipped + 1 == request.replies, self.reader.is_cut);
            if !notices.invalidations.is_empty() && notices.go_first && !is_cut {
                return Outcome::Pending;
            }
            if !self.reader.scan() {
                if is_last && self.end.is_none() && self.reader.peek().len() > part_bytes {
                    return Outcome::Part(self.reader.take());
                }
                break;
            }
            if !is_last {
                let error = Some(self.reader.take()).filter(|reply| is_error(reply));
                self.first_error = self.first_error.take().or(error.map(text_of));
                self.skipped += 1;
                continue;
            }
            (self.skipped, self.in_flight) = (0, self.in_flight - 1);
            let cause = self.first_error.take();
            return match self.reader.take() {
                reply if is_cut => Outcome::Reply(reply),
                reply => judge(reply, cause, request.target),
            };
        }
        match self.end {
            Some(end) => self.read_after(end, request),
            None => Outcome::Pending,
        }
    }

    /// The outcome of a request whose reply has not arrived before the end of the channel.
    #[cold]
    fn read_after(&mut self, end: End, request: &Request) -> Outcome<'_> {
        if self.reader.is_cut {
            self.reader = Reader::new();
            // The request has run, whatever the end of the channel implies.
            self.end = Some(if end == End::Clean { End::Broken } else { end });
            return Outcome::Truncated;
        }
        let takeover = self.takeover.as_ref().filter(|_| request.kind != Kind::Stepwise);
        let outcome = match takeover.map(|it| &it.history) {
            _ if end == End::Clean => Outcome::NotRun,
            None => Outcome::Unknown,
            Some(None) => return Outcome::Pending,
            Some(Some(history)) if request.number > history.last => Outcome::NotRun,
            Some(Some(history)) => {
                let reply = history.replies.get(&request.number);
                reply.map_or(Outcome::Unknown, |reply| judge(reply, None, request.target))
            }
        };
        self.in_flight -= 1;
        outcome
    }
}

#[inline]
fn judge(reply: &[u8], cause: Option<String>, target: Target) -> Outcome<'_> {
    match reply {
        NOT_RUN => Outcome::NotRun,
        _ if is_error(reply) => judge_error(reply, cause, target),
        _ => Outcome::Reply(reply),
    }
}

/// `cause` is the first error among the request's earlier commands.
#[cold]
fn judge_error(reply: &[u8], cause: Option<String>, target: Target) -> Outcome<'_> {
    let cause = cause.filter(|_| reply.starts_with(b"-EXECABORT "));
    let text = cause.clone().unwrap_or_else(|| text_of(reply));
    let mut words = text.split(' ');
    if words.next() == Some("MOVED")
        && words.next().and_then(|slot| slot.parse().ok()).map(Target::Slot) == Some(target)
    {
        return Outcome::NotRun;
    }
    let retry = text.split_once(' ').filter(|_| ErrorCode::of(&text).invites_retry());
    Outcome::Error(match (retry, cause) {
        (Some((_, reason)), _) => shard_down(reason),
        // The client was told that all its commands were queued.
        (None, Some(cause)) => {
            error(&format!("EXECABORT Transaction discarded because of: {cause}"))
        }
        (None, None) => reply.to_vec(),
    })
}

/// The error for a request that has not run. After CLUSTERDOWN or LOADING, client libraries would
/// resend the whole pipeline, including what has run on other shards.
pub(crate) fn shard_down(reason: &str) -> Vec<u8> {
    error(&format!("SHARDDOWN {reason}"))
}

pub(crate) fn no_owner() -> Vec<u8> {
    shard_down("no shard serves this database; see 'mayfly status'")
}

pub(crate) fn is_shard_down(reply: &[u8]) -> bool {
    reply.starts_with(b"-SHARDDOWN ")
}
