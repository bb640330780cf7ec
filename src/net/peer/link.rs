//! The state machine of one link, including when to dial. It knows nothing about frame contents.

use rkyv::util::AlignedVec;

use super::key::Proofs;
use super::resolve::Route;
use crate::base::limits::{
    BUSY_MS_MAX, HANDSHAKE_MS_MAX, LONG_FRAME_BYTES_MIN, REFUSED_DIAL_MS_MAX,
};
use crate::level::Level;
use crate::net::frame::{FrameError, FrameReader, Purpose};
use crate::net::ring::{Connection, Ring};
use crate::numbers::Millis;

/// Frames of at least this size are received directly. Copying a smaller one costs less than a
/// system call.
pub(super) const DIRECT_FRAME_BYTES_MIN: usize = 32 << 10;

/// What a direct receive reads after its frame: a few small frames, and the start of the next large
/// one.
pub(super) const FRAME_AHEAD_BYTES: usize = 2 << 10;

pub(super) struct Link {
    pub(super) purpose: Purpose,
    pub(super) route: Route,
    /// The level negotiated in the last handshake.
    pub(super) level: Level,
    /// The proofs of the cluster key on the current connection, if both sides support them.
    pub(super) proofs: Option<Proofs>,
    state: State,
    /// When the link entered its current state.
    since_ms: Millis,
    /// When bytes were last sent or received.
    carried_ms: Millis,
    /// When bytes were last received, on a clock that stops while this node is suspended.
    heard_awake_ms: Millis,
    /// On the same clock: since when a long frame has been arriving.
    long_frame_since_ms: Option<Millis>,
    /// The last attempt showed that large packets are dropped.
    pub(super) asks_for_small_packets: bool,
    /// The last attempt failed in the TLS handshake.
    pub(super) has_failed_tls: bool,
    /// The earliest time to dial again.
    dial_at_ms: Millis,
    /// The number of consecutive refusals by either side.
    refusals: u32,
    /// Snapshot links only: there is something to send.
    pub(super) is_wanted: bool,
    /// The TCP user timeout is extended, because the peer is busy and may not be reading.
    pub(super) has_extended_timeout: bool,
}

enum State {
    /// Not connected. The dialing side tries again at `dial_at_ms`.
    Idle,
    Dialling(Connection),
    /// Connected. This side has sent its hello and is waiting for the peer's.
    Greeted {
        connection: Connection,
        reader: FrameReader,
    },
    /// Hellos have been exchanged, and the MTU check is in progress.
    CheckingMtu {
        connection: Connection,
        reader: FrameReader,
        awaits: MtuCheck,
    },
    Open {
        connection: Connection,
        reader: FrameReader,
    },
}

/// The ping that the MTU check is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MtuCheck {
    /// The acceptor is waiting for a large ping.
    Question,
    /// The dialer is waiting for a large ping in reply.
    Answer,
    /// The acceptor is waiting for confirmation that its reply arrived.
    Receipt,
}

impl Link {
    pub(super) fn new(purpose: Purpose, address: &str, now_ms: Millis) -> Self {
        Self {
            purpose,
            route: Route::new(address),
            level: Level::LOWEST,
            proofs: None,
            state: State::Idle,
            since_ms: now_ms,
            carried_ms: now_ms,
            heard_awake_ms: 0,
            long_frame_since_ms: None,
            asks_for_small_packets: false,
            has_failed_tls: false,
            dial_at_ms: 0,
            refusals: 0,
            is_wanted: false,
            has_extended_timeout: false,
        }
    }

    pub(super) fn connection(&self) -> Option<Connection> {
        match &self.state {
            State::Idle => None,
            State::Dialling(connection)
            | State::Greeted { connection, .. }
            | State::CheckingMtu { connection, .. }
            | State::Open { connection, .. } => Some(*connection),
        }
    }

    /// The connection, if the link is open.
    pub(super) fn open(&self) -> Option<Connection> {
        match self.state {
            State::Open { connection, .. } => Some(connection),
            _ => None,
        }
    }

    pub(super) fn is_greeted(&self) -> bool {
        matches!(self.state, State::Greeted { .. })
    }

    /// Whether both sides have accepted each other's hello.
    pub(super) fn is_answered(&self) -> bool {
        matches!(self.state, State::CheckingMtu { .. } | State::Open { .. })
    }

    /// Whether this side has dialed and the link is not open yet.
    pub(super) fn is_dialling_out(&self) -> bool {
        match self.state {
            State::Dialling(_) | State::Greeted { .. } => true,
            State::CheckingMtu { awaits, .. } => awaits == MtuCheck::Answer,
            State::Idle | State::Open { .. } => false,
        }
    }

    pub(super) fn is_checking_mtu(&self) -> bool {
        matches!(self.state, State::CheckingMtu { .. })
    }

    /// Whether opening the link has timed out. The dialer times out first, because it can retry
    /// with different options.
    pub(super) fn is_overdue(&self, now_ms: Millis) -> bool {
        let timeout_ms = match self.is_dialling_out() {
            true => HANDSHAKE_MS_MAX,
            false => 2 * HANDSHAKE_MS_MAX,
        };
        (self.is_dialling_out() || self.is_checking_mtu()) && self.age_ms(now_ms) > timeout_ms
    }

    /// RedisRaft's names for the states of a link.
    pub(super) fn name(&self) -> &'static str {
        match self.state {
            State::Idle => "disconnected",
            State::Dialling(_) | State::Greeted { .. } | State::CheckingMtu { .. } => "connecting",
            State::Open { .. } => "connected",
        }
    }

    pub(super) fn is_due(&self, now_ms: Millis) -> bool {
        matches!(self.state, State::Idle) && self.dial_at_ms <= now_ms
    }

    /// Milliseconds since the link entered its current state.
    pub(super) fn age_ms(&self, now_ms: Millis) -> Millis {
        now_ms.saturating_sub(self.since_ms)
    }

    /// Milliseconds since the link last sent or received any bytes.
    pub(super) fn idle_ms(&self, now_ms: Millis) -> Millis {
        now_ms.saturating_sub(self.carried_ms)
    }

    pub(super) fn carried(&mut self, now_ms: Millis) {
        self.carried_ms = now_ms;
    }

    /// Time since the last input, on a clock that stops while this node is suspended.
    pub(super) fn silence_ms(&self, awake_ms: Millis) -> Millis {
        awake_ms.saturating_sub(self.heard_awake_ms)
    }

    pub(super) fn heard(&mut self, awake_ms: Millis) {
        self.heard_awake_ms = awake_ms;
    }

    pub(super) fn dial(&mut self, connection: Connection, now_ms: Millis) {
        self.enter(State::Dialling(connection), now_ms);
    }

    pub(super) fn greet(&mut self, connection: Connection, now_ms: Millis) {
        let reader = FrameReader::for_hello();
        self.enter(State::Greeted { connection, reader }, now_ms);
    }

    pub(super) fn begin_mtu_check(
        &mut self,
        connection: Connection,
        awaits: MtuCheck,
        now_ms: Millis,
    ) {
        self.enter(
            State::CheckingMtu { connection, reader: FrameReader::for_frames(), awaits },
            now_ms,
        );
    }

    /// Handles a ping. If an MTU check is in progress, returns the step that the ping completes.
    pub(super) fn advance_mtu_check(&mut self) -> Option<MtuCheck> {
        let State::CheckingMtu { awaits, .. } = &mut self.state else { return None };
        let came = *awaits;
        if came == MtuCheck::Question {
            *awaits = MtuCheck::Receipt;
        }
        Some(came)
    }

    pub(super) fn open_with(&mut self, connection: Connection, now_ms: Millis) {
        self.route.forget();
        self.is_wanted = false;
        // Keep the reader, which may have buffered more frames.
        let reader = match std::mem::replace(&mut self.state, State::Idle) {
            State::CheckingMtu { reader, .. } => reader,
            _ => FrameReader::for_frames(),
        };
        self.enter(State::Open { connection, reader }, now_ms);
    }

    fn enter(&mut self, state: State, now_ms: Millis) {
        self.state = state;
        self.since_ms = now_ms;
        self.carried_ms = now_ms;
    }

    /// Handles a closed connection or a failed attempt. Returns whether the link was open.
    pub(super) fn ended(&mut self, now_ms: Millis, reconnect_ms: Millis) -> bool {
        let was_open = self.open().is_some();
        if was_open {
            self.refusals = 0;
            self.asks_for_small_packets = false;
        }
        self.proofs = None;
        self.postpone(now_ms + reconnect_ms);
        self.enter(State::Idle, now_ms);
        was_open
    }

    /// Aborts an attempt that has timed out. After a failed MTU check, the next attempt switches
    /// between normal and small packets.
    pub(super) fn overdue(&mut self, now_ms: Millis, reconnect_ms: Millis) {
        if matches!(self.state, State::CheckingMtu { .. }) {
            self.asks_for_small_packets = !self.asks_for_small_packets;
        }
        self.ended(now_ms, reconnect_ms);
    }

    /// Handles a refusal by either side; returns whether the link was open.
    pub(super) fn refused(&mut self, now_ms: Millis, reconnect_ms: Millis) -> bool {
        let refusals = self.refusals.saturating_add(1);
        let was_open = self.ended(now_ms, reconnect_ms);
        self.refusals = refusals;
        let doubled = reconnect_ms.saturating_mul(1 << (refusals - 1).min(16));
        self.postpone(now_ms + doubled.min(REFUSED_DIAL_MS_MAX).max(reconnect_ms));
        was_open
    }

    /// If the link is still waiting for TCP to connect, aborts that and returns the connection.
    pub(super) fn abort_dial(&mut self, now_ms: Millis) -> Option<Connection> {
        let State::Dialling(connection) = self.state else { return None };
        self.enter(State::Idle, now_ms);
        Some(connection)
    }

    /// Cancels the backoff, which was earned at another address.
    pub(super) fn hurry(&mut self) {
        self.dial_at_ms = 0;
    }

    /// Delays the next attempt until at least `dial_at_ms`.
    pub(super) fn postpone(&mut self, dial_at_ms: Millis) {
        self.dial_at_ms = self.dial_at_ms.max(dial_at_ms);
    }

    /// Whether the link is open, and its next byte starts a frame.
    pub(super) fn is_between_frames(&self) -> bool {
        matches!(&self.state, State::Open { reader, .. } if reader.is_between_frames())
    }

    /// See [`FrameReader::admit`].
    #[inline]
    pub(super) fn admit_frame(&mut self, fit: impl FnOnce(usize) -> bool) {
        if let State::Open { reader, .. } = &mut self.state {
            reader.admit(fit);
        }
    }

    /// Receives the rest of a large frame directly into its buffer. Returns the frame if that
    /// completes it.
    pub(super) fn receive_rest(
        &mut self,
        ring: &mut Ring,
    ) -> Result<Option<AlignedVec>, FrameError> {
        let State::Open { connection, reader } = &mut self.state else { return Ok(None) };
        match reader.partial() {
            Some((frame, missing)) if frame.len() + missing >= DIRECT_FRAME_BYTES_MIN => {
                ring.receive_into(*connection, frame, missing, FRAME_AHEAD_BYTES);
                reader.read(&mut &[][..])
            }
            _ => Ok(None),
        }
    }

    /// The bytes that are yet to arrive of the partial frame, if that is long.
    #[inline]
    pub(super) fn missing_of_long_frame(&mut self) -> usize {
        let State::Open { reader, .. } = &mut self.state else { return 0 };
        let partial = reader.partial();
        let long = partial.filter(|(frame, missing)| frame.len() + missing >= LONG_FRAME_BYTES_MIN);
        long.map_or(0, |(_, missing)| missing)
    }

    /// Whether a long frame is arriving and has just made progress, for up to [`BUSY_MS_MAX`].
    pub(super) fn is_receiving_long_frame(&mut self, awake_ms: Millis) -> bool {
        let is_long = self.missing_of_long_frame() > 0;
        self.long_frame_since_ms = is_long.then(|| self.long_frame_since_ms.unwrap_or(awake_ms));
        self.long_frame_since_ms.is_some_and(|since_ms| awake_ms < since_ms + BUSY_MS_MAX)
            && self.silence_ms(awake_ms) == 0
    }

    /// Reads the next frame. Precondition: the bytes came over the connection of this link.
    pub(super) fn read(&mut self, bytes: &mut &[u8]) -> Result<Option<AlignedVec>, FrameError> {
        match &mut self.state {
            State::Greeted { reader, .. }
            | State::CheckingMtu { reader, .. }
            | State::Open { reader, .. } => reader.read(bytes),
            State::Idle | State::Dialling(_) => {
                *bytes = &[];
                Ok(None)
            }
        }
    }
}
