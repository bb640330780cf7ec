//! Channels: many connections multiplexed over one socket, the *link*.
//!
//! A channel is a [`Connection`] without a socket, so its owner writes to it, pauses it and closes
//! it like any other. The [`Multiplexer`] takes the place of the driver. It moves the output of all
//! channels into their link, which sends it as one piece.
//!
//! A link is always read, so a slow channel never delays another. Instead, a channel sends only as
//! much as the other side has granted. Credit cannot be taken back, so an idle channel has just a
//! small window. More is *lent* to one that reports a backlog, and is therefore used at once.

use std::collections::HashMap;
use std::mem;

use ahash::RandomState;

use super::endpoint::{Endpoint, Flow, Stage};
use super::{Connection, Ring, keep_spare};

/// The link of channels that have both ends in this ring.
pub(crate) const LOOPBACK: Connection = Connection::NONE;

/// What a new channel may send before it has been granted anything.
const INITIAL_WINDOW_BYTES: usize = 2 << 10;
const WINDOW_BYTES_MAX: usize = 16 << 10;

/// The most that is lent to one channel, and to all together.
const LOAN_BYTES_MAX: usize = 256 << 10;
const LENT_BYTES_MAX: usize = 4 << 20;

/// The kinds of frames. Only [`DATA`] has a payload.
const OPEN: u8 = 0;
const DATA: u8 = 1;
const CREDIT: u8 = 2;
const END: u8 = 3;
const CLOSE: u8 = 4;
const PING: u8 = 5;
const GO_AWAY: u8 = 6;

/// A [`CREDIT`] of no bytes has one of these as its backlog.
const WANTED: usize = 0;
const URGENT: usize = 1;
const NOT_URGENT: usize = 2;

const HEADER_BYTES: usize = 18;

#[derive(Clone, Copy, Default)]
struct Header {
    kind: u8,
    is_from_opener: bool,
    /// The channel's handle on the side that has opened it.
    id: u64,
    /// The size of the payload, or of the credit.
    bytes: usize,
    /// How much more the sender has queued.
    backlog: usize,
}

/// What a link has delivered.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ChannelEvent<'a> {
    Opened(Connection),
    Received(Connection, &'a [u8]),
    /// The other side has sent all its output, and will send no more.
    Ended(Connection),
    /// The other side has closed the channel, and so has the ring.
    Closed(Connection),
    /// Whether the other side will resume its paused channels only after this one's output.
    Urgent(Connection, bool),
    /// The other side has paused this channel, but is going to take its output.
    Wanted(Connection),
    /// The other side wants no new channels on this link.
    GoAway,
    Ping,
}

/// How much input the owner of the channels can take.
#[derive(Clone, Copy)]
pub(crate) struct Allowance {
    /// For each channel, if it is less than usual.
    pub(crate) window: Option<usize>,
    /// For all of them, beyond their windows.
    pub(crate) lendable: usize,
}

#[derive(Default)]
pub(crate) struct Multiplexer {
    links: HashMap<Connection, Link, RandomState>,
    channels: HashMap<Connection, Channel, RandomState>,
    /// The output of [`LOOPBACK`], which the owner passes to [`Self::next_event`].
    pub(crate) loopback: Vec<u8>,
    lent: usize,
}

#[derive(Default)]
struct Link {
    header: [u8; HEADER_BYTES],
    header_len: usize,
    /// The rest of the current frame's payload, and its channel unless that is gone.
    payload_left: usize,
    receiver: Option<Connection>,
    /// The channels that the other side has opened.
    accepted: HashMap<u64, Connection, RandomState>,
    channels: usize,
}

struct Channel {
    link: Connection,
    /// Identifies it in the frames that this side sends.
    header: Header,
    /// How much this side may send.
    credit: usize,
    /// How much the other side may send, and the part of that which is lent.
    granted: usize,
    loan: usize,
    peer_backlog: usize,
}

impl Header {
    fn write(self, output: &mut Vec<u8>) {
        let mut bytes = [0; HEADER_BYTES];
        bytes[..2].copy_from_slice(&[self.kind, self.is_from_opener.into()]);
        bytes[2..10].copy_from_slice(&self.id.to_le_bytes());
        bytes[10..14].copy_from_slice(&(self.bytes as u32).to_le_bytes());
        bytes[14..].copy_from_slice(&(self.backlog.min(LOAN_BYTES_MAX) as u32).to_le_bytes());
        output.extend_from_slice(&bytes);
    }

    fn read(bytes: [u8; HEADER_BYTES]) -> Self {
        let [kind, is_from_opener, id @ .., _, _, _, _, _, _, _, _] = bytes;
        let size = |at: usize| u32::from_le_bytes([0, 1, 2, 3].map(|it| bytes[at + it])) as usize;
        let (is_from_opener, id) = (is_from_opener != 0, u64::from_le_bytes(id));
        Self { kind, is_from_opener, id, bytes: size(10), backlog: size(14) }
    }
}

/// What [`Multiplexer::ping`] sends.
pub(crate) fn ping_frame() -> Vec<u8> {
    let mut frame = Vec::new();
    Header { kind: PING, ..Header::default() }.write(&mut frame);
    frame
}

impl Multiplexer {
    /// Opens a channel. Output can be appended at once.
    pub(crate) fn open(&mut self, ring: &mut Ring, link: Connection) -> Connection {
        let connection = ring.insert(Endpoint::channel());
        let header = Header { is_from_opener: true, id: connection.to_bits(), ..Header::default() };
        self.add(connection, link, header);
        self.send(ring, link, Header { kind: OPEN, ..header });
        connection
    }

    /// Half-closes a channel. Precondition: its output has been sent.
    pub(crate) fn hang_up(&mut self, ring: &mut Ring, connection: Connection) {
        if let Some(&Channel { link, header, .. }) = self.channels.get(&connection) {
            self.send(ring, link, Header { kind: END, ..header });
        }
    }

    /// Causes [`ChannelEvent::Urgent`] on the other side.
    pub(crate) fn set_urgent(&mut self, ring: &mut Ring, connection: Connection, is_urgent: bool) {
        self.signal(ring, connection, if is_urgent { URGENT } else { NOT_URGENT });
    }

    /// Causes [`ChannelEvent::Wanted`] on the other side.
    pub(crate) fn want(&mut self, ring: &mut Ring, connection: Connection) {
        self.signal(ring, connection, WANTED);
    }

    fn signal(&mut self, ring: &mut Ring, connection: Connection, backlog: usize) {
        if let Some(&Channel { link, header, .. }) = self.channels.get(&connection) {
            self.send(ring, link, Header { kind: CREDIT, backlog, ..header });
        }
    }

    /// Shows the other side that this one is alive.
    pub(crate) fn ping(&mut self, ring: &mut Ring, link: Connection) {
        self.send(ring, link, Header { kind: PING, ..Header::default() });
    }

    pub(crate) fn go_away(&mut self, ring: &mut Ring, link: Connection) {
        self.send(ring, link, Header { kind: GO_AWAY, ..Header::default() });
    }

    pub(crate) fn is_unused(&self, link: Connection) -> bool {
        self.links.get(&link).is_none_or(|link| link.channels == 0)
    }

    pub(crate) fn link_of(&self, channel: Connection) -> Option<Connection> {
        self.channels.get(&channel).map(|it| it.link)
    }

    pub(crate) fn channels_of(&self, link: Connection) -> Vec<Connection> {
        let all = self.channels.iter().filter(|(_, channel)| channel.link == link);
        all.map(|(connection, _)| *connection).collect()
    }

    /// Closes and returns the channels of a link that has been closed.
    pub(crate) fn remove_link(&mut self, ring: &mut Ring, link: Connection) -> Vec<Connection> {
        let all = self.channels_of(link);
        all.iter().for_each(|connection| self.remove(ring, *connection));
        self.links.remove(&link);
        all
    }

    /// Whether [`Self::flush`] has work.
    pub(crate) fn is_due(&self, ring: &Ring) -> bool {
        !ring.dirty_channels.is_empty() || !self.loopback.is_empty()
    }

    /// Moves the channels' output to their links, and grants credit. Adds the accepted channels
    /// whose output has thereby run empty to `drained`.
    pub(crate) fn flush(
        &mut self,
        ring: &mut Ring,
        allowance: Allowance,
        drained: &mut Vec<Connection>,
    ) {
        let mut dirty = mem::take(&mut ring.dirty_channels);
        for connection in dirty.drain(..) {
            let Some(channel) = self.channels.get_mut(&connection) else { continue };
            let is_open = append(ring, channel.link, &mut self.loopback, |ring, output| {
                let Some(endpoint) = ring.live(connection) else { return false };
                endpoint.dirty = false;
                let is_draining = matches!(endpoint.stage, Stage::Draining);
                if endpoint.flow == Flow::Open && !is_draining {
                    channel.grant(allowance, &mut self.lent, output);
                }
                let has_sent = channel.send_output(ring, connection, output);
                match ring.queued_bytes(connection) {
                    0 if is_draining => {
                        Header { kind: END, ..channel.header }.write(output);
                        return false;
                    }
                    0 if has_sent && !channel.header.is_from_opener => drained.push(connection),
                    _ => {}
                }
                true
            });
            if !is_open {
                let Channel { link, header, .. } = *channel;
                self.send(ring, link, Header { kind: CLOSE, ..header });
                self.remove(ring, connection);
            }
        }
        dirty.append(&mut ring.dirty_channels);
        ring.dirty_channels = dirty;
    }

    /// Consumes a link's input up to its next event. An invalid frame closes the link.
    pub(crate) fn next_event<'a>(
        &mut self,
        ring: &mut Ring,
        from: Connection,
        input: &mut &'a [u8],
    ) -> Option<ChannelEvent<'a>> {
        while !input.is_empty() {
            let link = self.links.entry(from).or_default();
            if link.payload_left > 0 {
                let bytes = input.split_off(..link.payload_left.min(input.len()))?;
                link.payload_left -= bytes.len();
                match link.receiver.filter(|it| ring.get(*it).is_some_and(Endpoint::is_open)) {
                    Some(connection) => return Some(ChannelEvent::Received(connection, bytes)),
                    None => continue,
                }
            }
            let bytes = input.split_off(..input.len().min(HEADER_BYTES - link.header_len))?;
            link.header[link.header_len..][..bytes.len()].copy_from_slice(bytes);
            link.header_len = (link.header_len + bytes.len()) % HEADER_BYTES;
            if link.header_len > 0 {
                break;
            }
            let header = Header::read(link.header);
            let connection = match header.is_from_opener {
                true => link.accepted.get(&header.id).copied().unwrap_or(Connection::NONE),
                false => Connection::from_bits(header.id),
            };
            let channel = self.channels.get_mut(&connection).filter(|it| it.link == from);
            match (header.kind, channel) {
                (DATA, None) => (link.receiver, link.payload_left) = (None, header.bytes),
                (DATA, Some(channel)) if header.bytes <= channel.granted => {
                    (link.receiver, link.payload_left) = (Some(connection), header.bytes);
                    self.lent -= channel.on_data(header);
                    ring.flush(connection);
                }
                (CREDIT, Some(_)) if header.bytes == 0 => {
                    return Some(match header.backlog {
                        WANTED => ChannelEvent::Wanted(connection),
                        signal => ChannelEvent::Urgent(connection, signal == URGENT),
                    });
                }
                (CREDIT, Some(channel)) => {
                    channel.credit = channel.credit.saturating_add(header.bytes);
                    ring.flush(connection);
                }
                (OPEN, None) if header.is_from_opener => {
                    let connection = ring.insert(Endpoint::channel());
                    link.accepted.insert(header.id, connection);
                    self.add(connection, from, Header { id: header.id, ..Header::default() });
                    return Some(ChannelEvent::Opened(connection));
                }
                (END, Some(_)) => return Some(ChannelEvent::Ended(connection)),
                (CLOSE, Some(_)) => {
                    self.remove(ring, connection);
                    return Some(ChannelEvent::Closed(connection));
                }
                (GO_AWAY, _) => return Some(ChannelEvent::GoAway),
                (PING, _) => return Some(ChannelEvent::Ping),
                (CREDIT | END | CLOSE, _) => {}
                (kind, _) => {
                    log::warn!("closing a forwarding link: invalid frame of kind {kind}");
                    ring.close(from);
                    break;
                }
            }
        }
        None
    }

    fn add(&mut self, connection: Connection, link: Connection, header: Header) {
        let (credit, granted) = (INITIAL_WINDOW_BYTES, INITIAL_WINDOW_BYTES);
        let channel = Channel { link, header, credit, granted, loan: 0, peer_backlog: 0 };
        self.channels.insert(connection, channel);
        self.links.entry(link).or_default().channels += 1;
    }

    fn remove(&mut self, ring: &mut Ring, connection: Connection) {
        ring.close(connection);
        let Some(channel) = self.channels.remove(&connection) else { return };
        self.lent -= channel.loan;
        let link = self.links.get_mut(&channel.link).expect("invariant: links outlive channels");
        link.channels -= 1;
        if !channel.header.is_from_opener {
            link.accepted.remove(&channel.header.id);
        }
    }

    fn send(&mut self, ring: &mut Ring, link: Connection, header: Header) {
        append(ring, link, &mut self.loopback, |_, output| header.write(output));
    }
}

impl Channel {
    /// Returns how much of its loan this repays.
    fn on_data(&mut self, header: Header) -> usize {
        let repaid = self.loan.min(header.bytes);
        self.granted -= header.bytes;
        self.loan -= repaid;
        self.peer_backlog = header.backlog;
        repaid
    }

    fn grant(&mut self, allowance: Allowance, lent: &mut usize, output: &mut Vec<u8>) {
        let window = allowance.window.unwrap_or(WINDOW_BYTES_MAX);
        if self.granted <= window / 2 {
            let lendable = allowance.lendable.min(LENT_BYTES_MAX).saturating_sub(*lent);
            let loan = self.peer_backlog.min(lendable);
            let bytes = window + loan - self.granted;
            self.granted += bytes;
            self.loan += loan;
            *lent += loan;
            Header { kind: CREDIT, bytes, ..self.header }.write(output);
        }
    }

    /// Returns whether there was both output and credit.
    fn send_output(&mut self, ring: &mut Ring, connection: Connection, to: &mut Vec<u8>) -> bool {
        let Ring { slots, meter, spares, .. } = ring;
        let Some(endpoint) = &mut slots[connection.index()].endpoint else { return false };
        let bytes = endpoint.queued_bytes().min(self.credit).min(LOAN_BYTES_MAX + WINDOW_BYTES_MAX);
        if bytes > 0 {
            self.credit -= bytes;
            let backlog = endpoint.queued_bytes() - bytes;
            Header { kind: DATA, bytes, backlog, ..self.header }.write(to);
            endpoint.copy_output(bytes, to);
            endpoint.on_sent(bytes, meter, |buffer| keep_spare(spares, buffer));
        }
        bytes > 0
    }
}

/// Lets `write` append to a link's output, which is dropped if the link is closing.
fn append<T>(
    ring: &mut Ring,
    link: Connection,
    loopback: &mut Vec<u8>,
    write: impl FnOnce(&mut Ring, &mut Vec<u8>) -> T,
) -> T {
    if link == LOOPBACK {
        return write(ring, loopback);
    }
    let mut buffer = ring.output(link).map(mem::take).unwrap_or_default();
    let result = write(ring, &mut buffer);
    if let Some(endpoint) = ring.live(link) {
        endpoint.output = buffer;
        if !endpoint.output.is_empty() {
            ring.flush(link);
        }
    }
    result
}
