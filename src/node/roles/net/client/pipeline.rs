//! Flow control for pipelined commands.
//!
//! A client may send a thousand commands without reading, and the replies to just a few of them can
//! exhaust memory. So each client has a window: the number of commands with unbounded replies that
//! may be in flight. It is sized so that their replies fit in [`CLIENT_OUTPUT_SOFT_BYTES`] if they
//! resemble the previous ones. When the window is full:
//!
//! - A read still enters the pass, marked as deferrable. The apply role runs such reads only while
//!   their replies fit, and returns the rest ([`Undone`]), which are resubmitted once the client
//!   has read its output. Until then the client may only add more reads to the same pass.
//! - Any other command with an unbounded reply waits until all earlier commands are answered.
//!
//! Regardless of reply sizes, a client has at most [`COMMANDS_UNANSWERED_MAX`] commands in flight,
//! so that long pipelines take turns. [`TimeSlice`] lowers that for slow commands.

use crate::base::limits::{CLIENT_OUTPUT_SOFT_BYTES, COMMANDS_AHEAD_MAX, COMMANDS_UNANSWERED_MAX};
use crate::engine::command::batch::Batch;
use crate::engine::command::{Handler, SessionCommand};
use crate::net::ring::Connection;
use crate::node::roles::net::env::Env;
use crate::node::shared::clients::client_pressure::Grant;
use crate::node::shared::mail::{Queued, Step, Undone};
use crate::numbers::Ticket;

use super::Client;
use super::time_slice::TimeSlice;
use super::verdict::Request;
use super::waits::Reason;
use super::write_replies::WriteReplies;

/// A write behind an FCALL that runs as a read waits for a round trip. After that has happened, the
/// client's calls are logged for this many rounds.
const LOGGED_FUNCTION_ROUNDS: u8 = 64;

/// A client that has sent commands without waiting for its replies is expected to do so again, in
/// this many receives.
const STREAMING_RECEIVES: u8 = 8;

/// In place of the pass with deferrable reads, this keeps a client out of all passes.
const SEALED: Ticket = Ticket(u64::MAX);

/// The memory for the replies to a client's parked reads.
pub(crate) enum Room {
    /// The client must read its earlier output before it may queue for this much.
    Needed(usize),
    Awaited,
    Granted(Queued<(Connection, Grant)>),
}

/// One client's window. It is reset whenever all of the client's commands are answered.
#[derive(Default)]
pub(crate) struct PipelineWindow {
    /// Commands with unbounded replies since the last reset.
    commands: u32,
    /// Bytes of replies since the last reset.
    reply_bytes: usize,
    /// The size of the window. It is 0 for a new client, whose reply sizes are unknown.
    commands_max: u32,
    /// Reads beyond this many commands are deferrable.
    reads_max: u32,
    streaming_receives: u8,
    /// Set if the deferred reads are parked.
    room: Option<Box<Room>>,
    /// The last pass with deferrable reads; 0 if there is none.
    deferrable_pass: Ticket,
    /// The total number of commands that the client had sent at the last reset.
    answered: u64,
    /// Reads that wait until the client has read its output.
    deferred: Option<Box<Undone>>,
    /// An FCALL has been submitted as a read since the last reset.
    has_function_read: bool,
    logged_function_rounds: u8,
    pub(crate) slice: TimeSlice,
    pub(crate) mix: Mix,
    pub(crate) writes: WriteReplies,
}

/// Tracks whether a client pipelines writes after reads. Answering such reads ahead of the rest
/// would cost a second send, while the client waits for the writes anyway.
#[derive(Default)]
pub(crate) struct Mix {
    has_read: bool,
    /// How many more of its pipelines are assumed to be mixed.
    rounds_left: u8,
}

impl Mix {
    const ROUNDS: u8 = 8;

    /// Records a command, and returns whether it is a read that gains from an early reply.
    #[inline]
    pub(crate) fn may_overtake(&mut self, is_write: bool) -> bool {
        if is_write && self.has_read {
            self.rounds_left = Self::ROUNDS;
        }
        self.has_read |= !is_write;
        !is_write && self.rounds_left == 0
    }

    #[inline]
    fn end_round(&mut self) {
        *self = Self { has_read: false, rounds_left: self.rounds_left.saturating_sub(1) };
    }
}

impl PipelineWindow {
    /// Counts a command with an unbounded reply that enters the pass `ticket`.
    #[inline]
    pub(crate) fn add(&mut self, is_write: bool, ticket: Ticket) {
        self.commands += 1;
        if self.commands > self.reads_max && !is_write {
            self.commands_max = self.commands_max.min(self.commands);
            self.deferrable_pass = ticket;
        }
    }

    /// Lasts until the next reset.
    pub(crate) fn make_reads_deferrable(&mut self) {
        self.reads_max = 0;
    }

    /// Records that input has arrived while `outstanding` steps were unanswered. Returns whether
    /// the client is likely to send no more before it has its replies.
    #[inline]
    pub(crate) fn awaits_its_replies(&mut self, outstanding: u32) -> bool {
        self.streaming_receives = match outstanding {
            0 => self.streaming_receives.saturating_sub(1),
            _ => STREAMING_RECEIVES,
        };
        self.streaming_receives == 0
    }

    /// Closes the window until all commands are answered.
    #[inline]
    pub(crate) fn seal(&mut self) {
        self.deferrable_pass = SEALED;
    }

    pub(crate) fn room(&self) -> Option<&Room> {
        self.room.as_deref()
    }

    pub(crate) fn set_room(&mut self, room: Room) {
        self.room = Some(Box::new(room));
    }

    pub(crate) fn take_grant(&mut self) -> Option<Queued<(Connection, Grant)>> {
        if let Room::Granted(grant) = *self.room.take()? { Some(grant) } else { None }
    }

    /// Fills the window, so that only deferrable reads may still enter the pass `ticket`.
    pub(crate) fn defer_reads(&mut self, ticket: Ticket) {
        (self.commands, self.commands_max) = (self.commands.max(1), 0);
        self.deferrable_pass = ticket;
    }

    #[inline]
    pub(crate) fn allows_function_reads(&self) -> bool {
        self.logged_function_rounds == 0
    }

    /// Call before an FCALL enters the pass `ticket` as a read.
    pub(crate) fn add_function_read(&mut self, ticket: Ticket) {
        self.has_function_read = true;
        self.defer_reads(ticket);
    }

    #[inline]
    pub(crate) fn count_reply_bytes(&mut self, bytes: usize) {
        self.reply_bytes += bytes;
    }

    /// The size of the replies since the last reset.
    pub(crate) fn reply_bytes(&self) -> usize {
        self.reply_bytes
    }

    /// Resizes the window by the mean size of the recent replies. Precondition: all `sent` commands
    /// of the client are answered.
    #[inline]
    pub(crate) fn reset(&mut self, sent: u64) {
        const SMALL_BYTES: usize = CLIENT_OUTPUT_SOFT_BYTES / COMMANDS_AHEAD_MAX as usize;
        if self.commands > 0 {
            self.commands_max = match self.reply_bytes {
                bytes if bytes <= self.commands as usize * SMALL_BYTES => COMMANDS_AHEAD_MAX,
                bytes => (CLIENT_OUTPUT_SOFT_BYTES / (bytes / self.commands as usize)) as u32,
            };
        }
        (self.commands, self.reads_max) = (0, self.commands_max);
        self.reply_bytes = 0;
        self.deferrable_pass = Ticket::default();
        self.answered = sent;
        self.mix.end_round();
        self.writes.end_round();
        if self.slice.has_requests() {
            self.slice.end_round();
            self.has_function_read = false;
            self.logged_function_rounds = self.logged_function_rounds.saturating_sub(1);
        }
    }

    /// The likely size of the replies in flight, or 0 if they are small or unknown.
    #[inline]
    pub(crate) fn expected_bytes(&self) -> usize {
        match self.commands_max {
            0 | COMMANDS_AHEAD_MAX.. => 0,
            max => CLIENT_OUTPUT_SOFT_BYTES / max as usize * self.commands as usize,
        }
    }

    /// The likely size of the next reply, or 0 if it is small.
    #[inline]
    pub(crate) fn mean_reply_bytes(&self) -> usize {
        match self.commands_max {
            COMMANDS_AHEAD_MAX.. => 0,
            max => CLIENT_OUTPUT_SOFT_BYTES / max.max(1) as usize,
        }
    }

    /// The likely size of the replies in flight and the next one, or 0 if they are small.
    #[inline]
    pub(crate) fn expected_with_next(&self) -> usize {
        self.expected_bytes() + self.mean_reply_bytes()
    }

    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.commands >= self.commands_max && self.commands > 0
    }

    /// Whether reads that now enter the pass `ticket` are deferrable.
    #[inline]
    pub(crate) fn may_defer(&self, ticket: Ticket) -> bool {
        self.deferrable_pass == ticket
    }

    /// Whether no command at all may enter the pass `ticket`: an earlier pass has deferrable reads,
    /// or too many of the `sent` commands are in flight.
    #[inline]
    pub(crate) fn is_closed(&self, ticket: Ticket, sent: u64) -> bool {
        self.deferrable_pass != Ticket::default() && self.deferrable_pass != ticket
            || sent - self.answered >= COMMANDS_UNANSWERED_MAX
    }

    /// Precondition: the connection is being closed.
    pub(crate) fn discard_deferred(&mut self) {
        self.deferred = None;
    }

    #[inline]
    pub(crate) fn deferred_reads(&self) -> Option<&Batch> {
        self.deferred.as_ref().map(|deferred| &deferred.reads)
    }

    pub(crate) fn deferred_bytes(&self) -> usize {
        self.deferred.as_ref().map_or(0, |deferred| deferred.bytes())
    }
}

/// Whether windows apply. A hard `client-output-buffer-limit` for normal clients replaces them:
/// their commands are not held, and they are disconnected at the limit.
#[inline]
pub(crate) fn is_limited(env: &Env) -> bool {
    env.settings.client_output_buffer_limit.normal.hard == 0
}

/// Starts a new round, which must wait until all the client's commands are answered.
#[cold]
pub(crate) fn next_round(client: &mut Client) -> Result<(), Reason> {
    if client.outstanding > 0 {
        return Err(Reason::Replies);
    }
    client.window.reset(client.session.commands);
    Ok(())
}

/// Decides whether a request may enter the pass `ticket`, although its client's window is full.
#[cold]
pub(crate) fn check_full(
    client: &mut Client,
    request: Request<'_>,
    ticket: Ticket,
) -> Result<(), Reason> {
    let Request { spec, argv, .. } = request;
    let is_queued = client.session.transaction.is_some();
    let is_read = matches!(spec.handler, Handler::Engine(_))
        && !spec.changes(argv)
        && !spec.may_block(argv)
        && !client.logs_reads()
        && !is_queued;
    let is_exec = matches!(spec.handler, Handler::Session(SessionCommand::Exec));
    let is_unbounded = is_exec || spec.gives_data() && !is_queued;
    let may_enter = match client.window.may_defer(ticket) {
        true => is_read,
        false => is_read || !is_unbounded,
    };
    if !may_enter && client.window.has_function_read {
        client.window.logged_function_rounds = LOGGED_FUNCTION_ROUNDS;
    }
    if may_enter { Ok(()) } else { next_round(client) }
}

/// Keeps the reads that the apply role has deferred, until the client has read its output.
pub(crate) fn defer(client: &mut Client, reads: Undone) {
    client.window.deferred = Some(Box::new(reads));
    client.recount();
}

/// Moves the client's first deferred read to `batch`, and returns the step that it was part of.
pub(crate) fn take_first_deferred(client: &mut Client, batch: &mut Batch) -> Step {
    let deferred = client.window.deferred.as_mut().expect("invariant: the caller has seen a read");
    let all = std::mem::take(&mut deferred.reads);
    let mut reads = all.commands();
    reads.move_next(1, batch);
    while reads.remaining_words() > 0 {
        reads.move_next(1, &mut deferred.reads);
    }
    let step = deferred.steps[0];
    deferred.steps[0].count -= 1;
    if step.count == 1 {
        deferred.steps.remove(0);
        client.outstanding -= 1;
    }
    step
}

/// Takes the client's deferred reads, which are about to enter the pass `ticket`.
pub(crate) fn take_deferred(client: &mut Client, ticket: Ticket) -> Option<Undone> {
    let deferred = client.window.deferred.take()?;
    client.recount();
    client.outstanding -= deferred.steps.len() as u32;
    // Sealed reads come back although the window was not full.
    client.window.defer_reads(ticket);
    Some(*deferred)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The size of the window after `count` replies of this size.
    fn size_after(count: u32, bytes: usize) -> u32 {
        let mut window = PipelineWindow::default();
        (0..count).for_each(|_| window.add(true, Ticket(1)));
        window.count_reply_bytes(count as usize * bytes);
        window.reset(count.into());
        assert!(!window.is_full());
        window.commands_max
    }

    #[test]
    fn reads_overtake_unless_recent_pipelines_had_writes_after_reads() {
        let mut mix = Mix::default();
        let mut round = |commands: &str| {
            let early = commands.chars().filter(|it| mix.may_overtake(*it == 'w')).count();
            mix.end_round();
            early
        };
        assert_eq!(["r", "w", "rr", "rwr", "rrw"].map(&mut round), [1, 0, 2, 1, 0]);
        assert_eq!((1..).find(|_| round("r") == 1), Some(Mix::ROUNDS));
    }

    #[test]
    fn recent_reply_sizes_determine_the_window() {
        let found = [10, 4 << 10, 64 << 10, 1 << 20, 2 << 20].map(|bytes| size_after(3, bytes));
        assert_eq!(found, [COMMANDS_AHEAD_MAX, COMMANDS_AHEAD_MAX, 16, 1, 0]);
    }

    #[test]
    fn reads_beyond_the_window_are_deferrable_until_all_commands_are_answered() {
        let mut window =
            PipelineWindow { commands_max: 2, reads_max: 2, ..PipelineWindow::default() };
        window.add(false, Ticket(7));
        window.add(true, Ticket(7));
        assert!(
            window.is_full() && !window.may_defer(Ticket(7)) && !window.is_closed(Ticket(8), 2)
        );
        window.add(false, Ticket(7));
        assert!(window.may_defer(Ticket(7)));
        assert!(!window.is_closed(Ticket(7), 3) && window.is_closed(Ticket(8), 3));
        window.reset(3);
        assert!(!window.is_full() && !window.is_closed(Ticket(8), 3));
        assert!(window.is_closed(Ticket(8), 3 + COMMANDS_UNANSWERED_MAX));
    }
}
