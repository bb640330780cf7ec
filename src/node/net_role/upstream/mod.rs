//! A client's channel to its remote session on one shard, and what the replies there mean.
//!
//! The submodules hold the other parts of forwarding that a client's state is built from.

pub(super) mod isolation;
pub(super) mod protocol;
pub(super) mod queue;
pub(super) mod reader;
pub(super) mod topology;

use crate::client::encode;
use crate::engine::base::reply::Protocol;
use crate::error_code::ErrorCode;
use crate::net::ring::{Connection, Ring};
use crate::node::session::Session;

use self::protocol::{BLOCKED, COMMAND, FLUSH, NOT_RUN, SESSION};
use self::queue::{Request, Target};
use self::reader::{Reader, error, is_error, text_of};
use self::topology::{ShardId, Topology};

/// More waiting invalidations than this are replaced by a flush.
const INVALIDATION_BYTES_MAX: usize = 64 << 10;

pub(crate) struct Upstream {
    pub shard: ShardId,
    pub link: Connection,
    pub channel: Connection,
    pub reader: Reader,
    /// The number of its requests that the cursor has yet to pass.
    pub in_flight: u32,
    /// The number of replies to come that nobody waits for.
    pub abandoned: u32,
    /// How many replies of the current request have been skipped, and the first error among them.
    skipped: u32,
    first_error: Option<String>,
    /// The session has the client's current state.
    pub is_synced: bool,
    pub is_paused: bool,
    pub watches: bool,
    pub has_locks: bool,
    pub end: Option<End>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// Every command that has run was answered.
    Clean,
    Broken,
}

/// What remote sessions have sent between their replies.
#[derive(Default)]
pub(crate) struct Notices {
    pub invalidations: Vec<u8>,
    pub has_blocked: bool,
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
    /// The rest of the reply is lost.
    Truncated,
}

impl Notices {
    pub fn invalidate(&mut self, message: &[u8]) {
        match self.invalidations.len() > INVALIDATION_BYTES_MAX {
            true => self.invalidations = FLUSH.to_vec(),
            false => self.invalidations.extend_from_slice(message),
        }
    }
}

impl Upstream {
    pub fn new(shard: ShardId, link: Connection, channel: Connection) -> Self {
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
            watches: false,
            has_locks: false,
            end: None,
        }
    }

    /// Sends a subcommand that has no reply.
    pub fn tell(&self, ring: &mut Ring, subcommand: &[u8]) {
        ring.send_copy(self.channel, &encode(&[COMMAND, subcommand]));
    }

    #[cold]
    pub fn sync(&mut self, ring: &mut Ring, session: &Session, topology: &Topology) {
        let texts: [&dyn ToString; 6] = [
            &topology.fingerprint(self.shard),
            &session.id,
            &session.peer,
            &session.database,
            &(session.protocol == Protocol::Resp3),
            &session.no_touch,
        ];
        let texts = texts.map(ToString::to_string);
        let mut argv = vec![COMMAND, SESSION, &session.user.name, session.logged_name()];
        argv.extend(texts.iter().map(String::as_bytes));
        argv.extend(session.tracking.iter().flat_map(|tracking| tracking.arguments()));
        ring.send_copy(self.channel, &encode(&argv));
        self.is_synced = true;
    }

    /// Consumes whatever precedes the next reply that a request waits for. Returns false if some
    /// of that is incomplete.
    #[inline]
    pub fn take_notices(&mut self, notices: &mut Notices) -> bool {
        while !self.reader.is_cut
            && (self.abandoned > 0 || matches!(self.reader.unread(), [b'>' | b'&', ..]))
        {
            if !self.reader.scan() {
                return false;
            }
            match self.reader.take() {
                BLOCKED => notices.has_blocked = true,
                message @ [b'>', ..] => notices.invalidate(message),
                _ => self.abandoned -= 1,
            }
        }
        true
    }

    /// Reads the reply to its oldest request. One of more than `part_bytes` may come in parts.
    #[inline]
    pub fn read(
        &mut self,
        request: &Request,
        part_bytes: usize,
        notices: &mut Notices,
    ) -> Outcome<'_> {
        while self.take_notices(notices) {
            let (is_last, is_cut) = (self.skipped + 1 == request.replies, self.reader.is_cut);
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
                NOT_RUN => Outcome::NotRun,
                reply if is_error(reply) => judge_error(reply, cause, request.target),
                reply => Outcome::Reply(reply),
            };
        }
        let Some(end) = self.end else { return Outcome::Pending };
        self.in_flight -= 1;
        match end {
            _ if self.reader.is_cut => Outcome::Truncated,
            End::Clean => Outcome::NotRun,
            End::Broken => Outcome::Unknown,
        }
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

pub(crate) fn is_shard_down(reply: &[u8]) -> bool {
    reply.starts_with(b"-SHARDDOWN ")
}
