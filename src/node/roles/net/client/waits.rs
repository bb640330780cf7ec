//! Why clients wait, for how long, and in which order they resume.
//!
//! Only this module changes a client's [`Hold`]. A client waits either for an event of its own,
//! such as a reply, or in the queue of a [`Cause`] that it shares with others. It is in at most one
//! queue, so `maxclients` bounds them all.
//!
//! [`Cause::rule`] says when a queue is rechecked, and `gate::wake` whether its cause has ended.
//!
//! A command that cannot start stays unparsed in its client's input, so it ends with its
//! connection. The node buffers requests rather than replies, because a few bytes of requests can
//! produce gigabytes of replies. A resumed command passes all checks again.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;

use crate::base::limits::{SLOT_HOLD_MS_MAX, TICK_MS};
use crate::net::ring::Connection;
use crate::node::commands::Wait;
use crate::node::host::clock::nanoseconds;
use crate::node::roles::net::env::Env;
use crate::numbers::Millis;

use super::arrival::QUIET_MS;
use super::{Client, Clients};

/// Why a client's input is not being parsed.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) enum Hold {
    #[default]
    None,
    /// The next command must not start until all earlier ones are answered.
    Barrier,
    /// A local command waits for another role.
    Suspended(Wait),
    /// A transaction with local commands waits for the engine to run its other commands.
    Exec,
    /// A command in flight may block, like BLPOP. Once it does, `session.is_blocked` is set.
    Blocking,
    /// The client has too many unread replies.
    OutputBackpressure,
    /// The attachments of the next command are being sent to the other members.
    PreReplication,
    /// It waits its turn among other clients.
    Queued(Cause),
}

/// What has become of the attachments of a client's next command.
#[derive(Clone, Copy)]
pub(crate) enum PreReplication {
    Due,
    Done,
    Refused,
}

/// A [`Hold`] that other modules cannot assign.
#[derive(Default)]
pub(crate) struct HoldState(Hold);

impl HoldState {
    /// Like [`Client::hold`], without borrowing the whole client.
    pub(crate) fn get(&self) -> &Hold {
        &self.0
    }
}

/// What a request waits for before it starts. It stays in the input, and is parsed again later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// The replies to the client's earlier commands.
    Replies,
    /// The transfer of its attachments to the other members.
    PreReplication,
    Queue(Cause),
}

impl From<Cause> for Reason {
    fn from(cause: Cause) -> Self {
        Self::Queue(cause)
    }
}

/// Why a client is queued. Each variant must also be in [`Cause::ALL`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// It has parsed a chunk of its backlog, and lets other clients run before the next.
    Yield,
    /// Its last commands have overrun its time slice.
    Overrun,
    /// CLIENT PAUSE applies to the next command.
    Pause,
    /// The next command needs the engine, which is running a slow batch.
    SlowBatch,
    /// The hash slot of the next command is changing owners.
    SlotMoving,
    /// The next command may have been sent before the client read a redirect for its slot.
    Redirect,
    /// The next command is a write, and must wait for eviction.
    Eviction,
    /// The next command is a write, and must wait until earlier ones are compressed.
    Compression,
    /// The next command may publish, and other shards have yet to get the earlier messages.
    Messages,
    /// The next command is a write, and there may be no memory for its reply.
    UnknownReply,
    /// The same, for a client whose last replies to writes were large.
    LargeReply,
    /// The next command publishes, and unread messages fill the memory.
    Subscribers,
    /// The next command may give blocked clients large elements, and unread ones fill the memory.
    Workers,
    /// The cache is evicting so that its complete request can run.
    Room,
    /// It needs [`Self::Room`], which this role asks for one request at a time.
    RoomTurn,
    /// There is no memory for the rest of its request.
    Credit,
    /// Too much memory is taken by requests that have been forwarded.
    Forwarding,
    /// There is no memory to merge the replies to the next command.
    Gathering,
    /// This role has too many uncommitted bytes.
    Backpressure,
    /// The next command is a write, and no leader takes proposals.
    NoLeader,
    /// The next command is a write, and this node may have missed a change to the users.
    Users,
}

/// The points at which the role tries to resume queued clients.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Recheck {
    TurnStart,
    /// In each turn, after the messages from other roles.
    AfterMessages,
    /// Before the forwarding channels are flushed.
    BeforeFlush,
    /// When enough passes have been answered, and while the engine refuses commands.
    OnRelief,
    /// When the raft role reports whether there is a leader.
    OnLeaderNews,
}

/// How often the role must run for a queue if no request or message arrives.
#[derive(Clone, Copy)]
enum Pace {
    EveryPass,
    /// In every pass, once CLIENT PAUSE has ended.
    AfterPause,
    /// The core must not start the long sleep of an idle node.
    EveryTick,
    /// The wake-ups of an idle core are enough.
    Idle,
}

#[derive(Clone, Copy)]
enum Timeout {
    None,
    Fixed(Millis),
    /// `no-leader-timeout`.
    Leader,
    /// A share of the time that the client's last round took.
    Slice,
}

struct Rule {
    recheck: Recheck,
    pace: Pace,
    timeout: Timeout,
}

impl Cause {
    /// Queues that are rechecked at the same point resume in this order.
    const ALL: &[Self] = &[
        Self::Yield,
        Self::Overrun,
        Self::Pause,
        Self::SlowBatch,
        Self::SlotMoving,
        Self::Redirect,
        Self::Eviction,
        Self::Compression,
        Self::Messages,
        Self::UnknownReply,
        Self::Subscribers,
        Self::Workers,
        Self::LargeReply,
        Self::Room,
        Self::RoomTurn,
        Self::Credit,
        Self::Forwarding,
        Self::Gathering,
        Self::Backpressure,
        Self::NoLeader,
        Self::Users,
    ];

    const fn rule(self) -> Rule {
        use Recheck::{AfterMessages, BeforeFlush, OnLeaderNews, OnRelief, TurnStart};
        let (recheck, pace, timeout) = match self {
            Self::Yield => (TurnStart, Pace::EveryPass, Timeout::None),
            Self::Overrun => (TurnStart, Pace::Idle, Timeout::Slice),
            Self::Pause => (TurnStart, Pace::AfterPause, Timeout::None),
            Self::SlowBatch => (TurnStart, Pace::EveryTick, Timeout::None),
            Self::SlotMoving => (TurnStart, Pace::Idle, Timeout::Fixed(SLOT_HOLD_MS_MAX)),
            Self::Redirect => (TurnStart, Pace::Idle, Timeout::Fixed(QUIET_MS)),
            Self::Eviction => (AfterMessages, Pace::EveryPass, Timeout::None),
            Self::Compression | Self::Messages => (AfterMessages, Pace::EveryTick, Timeout::None),
            Self::UnknownReply | Self::LargeReply | Self::Subscribers | Self::Workers => {
                (AfterMessages, Pace::EveryTick, Timeout::None)
            }
            Self::Room | Self::RoomTurn => (AfterMessages, Pace::EveryTick, Timeout::None),
            Self::Credit => (AfterMessages, Pace::EveryTick, Timeout::None),
            Self::Forwarding => (BeforeFlush, Pace::EveryTick, Timeout::None),
            Self::Gathering => (BeforeFlush, Pace::EveryTick, Timeout::None),
            Self::Backpressure => (OnRelief, Pace::Idle, Timeout::None),
            Self::NoLeader => (OnLeaderNews, Pace::Idle, Timeout::Leader),
            Self::Users => (TurnStart, Pace::EveryTick, Timeout::Fixed(TICK_MS)),
        };
        Rule { recheck, pace, timeout }
    }
}

impl Recheck {
    pub(crate) fn causes(self) -> impl Iterator<Item = Cause> {
        Cause::ALL.iter().copied().filter(move |cause| cause.rule().recheck == self)
    }
}

/// A time, and the clock that it is on. All deadlines in one queue are on the same clock.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(crate) enum Deadline {
    Monotonic(Millis),
    /// On [`Env::leaderless_ms`].
    Leaderless(Millis),
    Nanoseconds(u64),
    Never,
}

impl Deadline {
    fn after(timeout: Timeout, client: &Client, env: &Env) -> Self {
        match timeout {
            Timeout::None => Self::Never,
            Timeout::Fixed(ms) => Self::Monotonic(env.now.monotonic_ms + ms),
            Timeout::Leader => {
                let timeout_ms = env.settings.no_leader_timeout.as_millis() as u64;
                Self::Leaderless(env.leaderless_ms.unwrap_or(0) + timeout_ms)
            }
            Timeout::Slice => {
                Self::Nanoseconds(nanoseconds() + client.window.slice.pause_nanos().unwrap_or(0))
            }
        }
    }

    pub(crate) fn has_passed(self, env: &Env) -> bool {
        match self {
            Self::Monotonic(ms) => ms <= env.now.monotonic_ms,
            Self::Leaderless(ms) => Some(ms) <= env.leaderless_ms,
            Self::Nanoseconds(nanos) => nanos <= nanoseconds(),
            Self::Never => false,
        }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Waiter {
    pub(crate) connection: Connection,
    pub(crate) deadline: Deadline,
}

/// The queues. Each is ordered by deadline, and then by arrival.
#[derive(Default)]
pub(crate) struct Waits {
    queues: [VecDeque<Waiter>; Cause::ALL.len()],
    /// The total length, so that the usual case takes one test.
    len: usize,
    /// The queue that the client being resumed has just left.
    pub(crate) resuming: Option<Cause>,
}

impl Waits {
    /// Puts a client on hold before its next command.
    #[inline(never)]
    pub(crate) fn park(&mut self, client: &mut Client, reason: Reason, env: &Env) {
        let cause = match reason {
            Reason::Replies => return client.await_replies(),
            Reason::PreReplication => return client.set_hold(Hold::PreReplication),
            Reason::Queue(cause) => cause,
        };
        client.set_hold(Hold::Queued(cause));
        let deadline = Deadline::after(cause.rule().timeout, client, env);
        let queue = &mut self.queues[cause as usize];
        let at = queue.partition_point(|it| it.deadline <= deadline);
        queue.insert(at, Waiter { connection: client.connection, deadline });
        self.len += 1;
        if cause == Cause::Pause {
            env.shared.clients.counters.blocked.fetch_add(1, Relaxed);
        }
    }

    /// Ends a client's hold, and takes it out of its queue if it is in one.
    #[inline]
    pub(crate) fn unpark(&mut self, client: &mut Client, env: &Env) {
        if let Hold::Queued(cause) = client.waiting.0 {
            self.remove(cause, client.connection, env);
        }
        client.waiting.0 = Hold::None;
    }

    /// Takes a client out of the table and ends its hold, if that is `hold`.
    #[inline]
    pub(crate) fn release(
        &mut self,
        clients: &mut Clients,
        connection: Connection,
        hold: &Hold,
        env: &Env,
    ) -> Option<Box<Client>> {
        if let Hold::Queued(cause) = *hold {
            self.remove(cause, connection, env);
        }
        let client = clients.get_mut(connection).filter(|it| it.hold() == hold)?;
        client.waiting.0 = Hold::None;
        clients.take(connection)
    }

    fn remove(&mut self, cause: Cause, connection: Connection, env: &Env) {
        let queue = &mut self.queues[cause as usize];
        let Some(at) = queue.iter().position(|it| it.connection == connection) else { return };
        queue.remove(at);
        self.len -= 1;
        if cause == Cause::Pause {
            env.shared.clients.counters.blocked.fetch_sub(1, Relaxed);
        }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    #[inline]
    pub(crate) fn of(&self, cause: Cause) -> &VecDeque<Waiter> {
        &self.queues[cause as usize]
    }

    #[inline]
    pub(crate) fn has(&self, cause: Cause) -> bool {
        !self.of(cause).is_empty()
    }

    /// Whether the running client must queue behind others, who would starve under a steady load.
    #[inline]
    pub(crate) fn has_earlier(&self, cause: Cause) -> bool {
        self.has(cause) && self.resuming != Some(cause)
    }

    /// Whether the role must run in every pass.
    #[inline]
    pub(crate) fn needs_polling(&self, is_paused: bool) -> bool {
        self.has_pace(|pace| match pace {
            Pace::EveryPass => true,
            Pace::AfterPause => !is_paused,
            Pace::EveryTick | Pace::Idle => false,
        })
    }

    /// Whether the core must keep waking up, even if it is idle.
    #[inline]
    pub(crate) fn needs_ticks(&self) -> bool {
        self.has_pace(|pace| matches!(pace, Pace::EveryTick))
    }

    #[inline]
    fn has_pace(&self, is_wanted: impl Fn(Pace) -> bool) -> bool {
        !self.is_empty() && Cause::ALL.iter().any(|it| is_wanted(it.rule().pace) && self.has(*it))
    }
}

/// The holds that end with an event of the client's own. None may replace a queued hold.
impl Client {
    #[inline]
    pub(crate) fn hold(&self) -> &Hold {
        &self.waiting.0
    }

    /// Delays the next command until all earlier ones are answered.
    #[inline]
    pub(crate) fn await_replies(&mut self) {
        self.set_hold(Hold::Barrier);
    }

    pub(crate) fn await_exec(&mut self) {
        self.set_hold(Hold::Exec);
    }

    pub(crate) fn await_unblocking(&mut self) {
        self.set_hold(Hold::Blocking);
    }

    /// Delays the next command until the client has read its output.
    pub(crate) fn await_output(&mut self) {
        self.set_hold(Hold::OutputBackpressure);
    }

    pub(crate) fn suspend(&mut self, wait: Wait) {
        self.set_hold(Hold::Suspended(wait));
    }

    /// The state of its suspended command.
    #[inline]
    pub(crate) fn suspended_mut(&mut self) -> Option<&mut Wait> {
        if let Hold::Suspended(wait) = &mut self.waiting.0 { Some(wait) } else { None }
    }

    /// The caller must then resume the client or close it.
    pub(crate) fn end_hold(&mut self) {
        self.set_hold(Hold::None);
    }

    #[inline]
    fn set_hold(&mut self, hold: Hold) {
        debug_assert!(!matches!(self.hold(), Hold::Queued(_)), "{hold:?} replaces a queued hold");
        self.waiting.0 = hold;
    }
}
