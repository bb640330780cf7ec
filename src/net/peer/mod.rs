//! Links to the other members, and the handshake that binds each link to one incarnation of one
//! member.
//!
//! Each pair of members has one link for Raft messages. The newer member (the higher id) dials,
//! because a node that has just joined must make itself known. The older member dials only after a
//! long time without an inbound connection. That is how it finds out if it has been removed, since
//! no one dials a removed member.
//!
//! A node that sends a snapshot opens a second link for the chunks and their acknowledgements, so
//! that they do not delay Raft messages. This link closes when idle. Sending a frame on the wrong
//! link is an error.
//!
//! A third link carries only the keepalives of a busy member (`keepalive`).
//!
//! Each side sends a [`Hello`](frame::Hello), proves the cluster key (`key`), and checks the
//! other's version, command table, cluster id, member id, node name and incarnation id. If a later
//! frame is addressed to another member or cluster, it is dropped and the link is closed, because a
//! node must never answer on behalf of another (see volatile identity in [`crate::raft`]).
//!
//! A broken link is reported immediately and redialed after the reconnect interval. A refused link
//! is redialed with backoff. Errors are logged when they change, not on every attempt. While there
//! is no open link to a member, its messages are relayed through another member (`relay`).
//!
//! A member that announces a host name is dialed first at the address where the cluster knows it to
//! be (`addresses`), and then through DNS.
//!
//! A link's [`Level`] is the lower of the two levels in the hellos. It determines which frame types
//! may be sent. A hello below [`Level::LOWEST`] is refused.
//!
//! # Life of a broken path
//! 1. Several times a second, nodes report over each link which members they can hear. If a link
//!    has been silent for about a second while others still hear that member, it is closed without
//!    waiting for the kernel, and redialed.
//! 2. Until it reopens, messages are relayed, over one hop at most. A follower that is cut off only
//!    from its leader thus resumes serving after a pause.
//! 3. A path that drops large packets would pass small probes, so a link counts as open only once a
//!    frame larger than any packet has crossed it in both directions. If that fails, the next
//!    connection uses small packets.
//! 4. A request that still cannot be served fails within its timeout.
//!
//! Each frame gets an aligned buffer that lives as long as its entries. A small frame is copied
//! there from the ring's buffers, and a large one is received there directly.

mod addresses;
pub(crate) mod attachment_store;
mod attachments;
mod authentication;
mod broadcast;
mod echoes;
mod error;
mod greeting;
mod handshake;
mod keepalive;
mod key;
mod link;
mod member;
mod messages;
mod password;
mod relay;
mod report;
mod resolve;
mod split;
mod vitals;
mod warnings;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::Arc;

use rkyv::util::AlignedVec;

use self::attachment_store::AttachmentStore;
use self::echoes::Forwarded;
use self::error::{Address, LinkError};
use self::greeting::Awaited;
use self::handshake::Committed;
use self::link::Link;
use self::member::Peer;
use self::relay::Pings;
use self::resolve::{Next, Resolver};
use self::warnings::Warnings;
use super::frame::{
    self, Encoded, Finding, Frame, FrameError, FrameReader, MemberAddress, Purpose, Refusal,
    SnapshotMessage, UsageBatch, encode_snapshot,
};
use super::resolve::learned;
use super::ring::{Connection, Ring};
use crate::base::limits::{
    HANDSHAKE_MS_MAX, LEAVING_MS, LINK_SILENCE_MS, MISSED_PEERS_MAX, OLDER_DIALS_MS,
    PENDING_HELLOS_MAX, SNAPSHOT_LINK_IDLE_MS, SNAPSHOT_QUEUE_BYTES_MAX,
};
use crate::level::Level;
use crate::numbers::{ClusterId, MemberId, Millis, Stream};
use crate::raft::message::{Body, Message};
use crate::raft::types::Configuration;
use crate::tls::{Keys, Port, SharedKeys};

pub(crate) use self::handshake::Identity;
pub(crate) use self::keepalive::KeepaliveSockets;
pub(crate) use self::key::ClusterKey;
pub(crate) use self::key::KeyState;
pub(crate) use self::password::PasswordChallenge;
pub(crate) use self::report::{LinkCounters, PeerReport};

/// An event that the links report to the raft role.
#[derive(Debug)]
pub(crate) enum LinkEvent {
    /// The Raft link is open.
    Up(MemberId),
    Down(MemberId),
    Message(Message),
    Finding(MemberId, Finding),
    Usage(UsageBatch),
    /// This client's attachments have been pre-replicated to all reachable members, unless a voter
    /// has had no memory for them.
    HandedOut {
        stream: Stream,
        connection: Connection,
        is_refused: bool,
    },
    Snapshot(SnapshotMessage),
    /// The snapshot link broke or was closed by the peer, which aborts all transfers on it. Not
    /// reported for a link that closes because it is idle.
    SnapshotDown(MemberId),
    /// The other side refused this node, and has proved the cluster key if that is required.
    Refused(Refusal),
}

pub(crate) struct Links {
    identity: Identity,
    /// The highest level that this node supports.
    level: Level,
    /// The delay before a broken link is redialed.
    reconnect_ms: Millis,
    peers: Vec<Peer>,
    committed: Committed,
    key: KeyState,
    password: String,
    /// Accepted connections whose hello has not been answered yet, oldest first.
    pending_hellos: Vec<PendingHello>,
    resolver: Resolver,
    warnings: Warnings,
    events: VecDeque<LinkEvent>,
    /// Reused for the head of each compact frame.
    head: Vec<u8>,
    /// The monotonic time most recently passed in.
    now_ms: Millis,
    /// How long this node has been running, excluding time spent suspended or stalled.
    awake_ms: Millis,
    /// A link times out after this long without input.
    silence_ms_max: Millis,
    pings: Pings,
    /// The confirmed addresses that were last sent to the peers.
    shared_addresses: Vec<MemberAddress>,
    /// The connections that the keepalive thread uses while this member's core is busy.
    sockets: Option<KeepaliveSockets>,
    store: AttachmentStore,
    forwarded: Forwarded,
    shared_keys: SharedKeys,
    /// The TLS keys that all current links were checked against.
    keys: Arc<Keys>,
    pub(crate) counters: LinkCounters,
}

struct PendingHello {
    connection: Connection,
    reader: FrameReader,
    awaited: Awaited,
    /// The remote address, for logging. The port is omitted because it changes with every
    /// connection.
    from: String,
    /// The time of the first tick after the accept. The connection may have arrived earlier, while
    /// this node was busy.
    since_ms: Option<Millis>,
}

impl Links {
    pub(crate) fn new(identity: Identity, reconnect_ms: Millis) -> Self {
        Self {
            identity,
            level: Level::HIGHEST,
            reconnect_ms,
            peers: Vec::new(),
            committed: Committed::default(),
            key: KeyState::Missing,
            password: String::new(),
            pending_hellos: Vec::new(),
            resolver: Resolver::new(),
            warnings: Warnings::default(),
            events: VecDeque::new(),
            head: Vec::new(),
            now_ms: 0,
            awake_ms: 0,
            silence_ms_max: LINK_SILENCE_MS,
            pings: Pings::default(),
            shared_addresses: Vec::new(),
            sockets: None,
            store: AttachmentStore::default(),
            forwarded: Forwarded::default(),
            shared_keys: SharedKeys::default(),
            keys: Arc::default(),
            counters: LinkCounters::default(),
        }
    }

    pub(crate) fn identity(&self) -> &Identity {
        &self.identity
    }

    pub(crate) fn set_reconnect_interval(&mut self, reconnect_ms: Millis) {
        self.reconnect_ms = reconnect_ms;
    }

    /// Derives the link timeout from the election timeout, so that a silent link is closed no later
    /// than the second election.
    pub(crate) fn set_election_timeout(&mut self, timeout_ms: Millis) {
        self.silence_ms_max = LINK_SILENCE_MS.max(2 * timeout_ms);
    }

    /// Removes the oldest event.
    #[inline]
    pub(crate) fn next_event(&mut self) -> Option<LinkEvent> {
        self.events.pop_front()
    }

    /// Applies the active configuration and creates links to new members. Links to removed members
    /// are closed by a later tick, because the leader must still notify them that their removal is
    /// committed.
    pub(crate) fn set_members(&mut self, configuration: &Configuration) {
        for peer in self.peers.iter_mut().filter(|peer| peer.known.is_some()) {
            match configuration.member(peer.id) {
                Some(_) => peer.stay(),
                None => peer.leave(configuration, self.now_ms),
            }
        }
        let missed = self.peers.iter_mut().filter(|peer| peer.is_missed).rev();
        missed.skip(MISSED_PEERS_MAX).for_each(|peer| peer.is_missed = false);
        for member in &configuration.members {
            if member.id == self.identity.member {
                continue;
            }
            match self.peers.iter_mut().find(|peer| peer.id == member.id) {
                Some(peer) => peer.become_known(member),
                None => {
                    let mut peer = Peer::new(member.id, &member.peer_address, self.now_ms);
                    peer.become_known(member);
                    self.peers.push(peer);
                }
            }
        }
    }

    /// Records that a member is shutting down, and that a new process may appear at its address.
    pub(crate) fn expect_successor(&mut self, id: MemberId) {
        let peer = self.peers.iter_mut().find(|peer| peer.id == id);
        peer.into_iter().for_each(|peer| peer.is_ending = true);
    }

    /// Applies a committed configuration. From now on, former members that connect are refused as
    /// removed.
    pub(crate) fn set_committed_members(&mut self, configuration: &Configuration) {
        self.committed.follow(configuration);
    }

    /// Adds a member that is not in the log yet. A joining node uses this for its first peers.
    pub(crate) fn introduce(&mut self, id: MemberId, address: &str) {
        if self.peers.iter().all(|peer| peer.id != id) && id != self.identity.member {
            let introduced_at = learned(address).map(|found| found.ip());
            self.peers.push(Peer { introduced_at, ..Peer::new(id, address, self.now_ms) });
        }
    }

    /// Dials the links that are due and closes those that have timed out.
    pub(crate) fn tick(&mut self, ring: &mut Ring, now_ms: Millis) {
        self.now_ms = now_ms;
        self.follow_keys(ring);
        self.take_lookups();
        self.close_timed_out(ring);
        self.close_silent(ring);
        self.close_removed_peers(ring);
        self.send_pings(ring);
        self.share_addresses(ring);
        self.follow_addresses(ring);
        self.expire_attachments(ring);
        self.forwarded.expire(now_ms);
        self.peers.retain(|peer| !peer.is_unlisted() || peer.is_linked());
        let is_dialled = |peer: &&mut Peer| {
            (peer.leaving_since_ms.is_none() || peer.is_missed) && !peer.is_unlisted()
        };
        for peer in self.peers.iter_mut().filter(is_dialled) {
            // This peer is an earlier incarnation with this node's own address, so there is nothing
            // to dial.
            if peer.consensus.route.address() == self.identity.peer_address {
                continue;
            }
            let is_newer = self.identity.member > peer.id;
            let (up, id) = (peer.consensus.open().is_some(), peer.id);
            let is_spoken_for = self.sockets.is_some() && peer.wants_keepalive(is_newer, now_ms);
            for link in peer.links_mut() {
                let dials = match link.purpose {
                    Purpose::Consensus => is_newer || link.age_ms(now_ms) > OLDER_DIALS_MS,
                    Purpose::Snapshot => link.is_wanted && up,
                    Purpose::StandIn => is_spoken_for,
                };
                if !dials || !link.is_due(now_ms) {
                    continue;
                }
                match link.route.next(&self.resolver, id, link.purpose) {
                    Ok(Next::Dial(address)) => {
                        let connection = link.connect(ring, address, &self.keys);
                        link.dial(connection, now_ms);
                    }
                    Ok(Next::Wait) => {}
                    Err(error) => {
                        link.postpone(now_ms + self.reconnect_ms);
                        let text = format!("cannot resolve the address of member {id}: {error}");
                        self.warnings.warn(text, now_ms);
                    }
                }
            }
        }
        self.lend(ring);
    }

    /// Closes connections that have not finished the handshake in time, and idle snapshot links.
    fn close_timed_out(&mut self, ring: &mut Ring) {
        let now_ms = self.now_ms;
        let is_late = |pending: &mut PendingHello| {
            let since_ms = *pending.since_ms.get_or_insert(now_ms);
            now_ms.saturating_sub(since_ms) > HANDSHAKE_MS_MAX
        };
        for pending in self.pending_hellos.extract_if(.., is_late) {
            let text =
                format!("closing a peer connection from {}: handshake timed out", pending.from);
            self.warnings.warn(text, now_ms);
            ring.close(pending.connection);
        }
        for peer in &mut self.peers {
            let (id, level, mut errors) = (peer.id, peer.log_level(), 0);
            if let Some((link, connection)) = peer.orphan() {
                link.ended(now_ms, self.reconnect_ms);
                ring.close(connection);
            }
            for link in peer.links_mut() {
                let Some(connection) = link.connection() else { continue };
                if link.is_overdue(now_ms) {
                    let address = link.route.address();
                    let text = match link.is_checking_mtu() {
                        false => format!("connection to member {id} at {address} timed out"),
                        true => format!("path to member {id} at {address} drops large packets"),
                    };
                    self.warnings.log(level, text, now_ms);
                    errors += 1;
                    link.overdue(now_ms, self.reconnect_ms);
                } else if link.purpose == Purpose::Snapshot
                    && link.idle_ms(now_ms) > SNAPSHOT_LINK_IDLE_MS
                {
                    link.ended(now_ms, self.reconnect_ms);
                } else {
                    continue;
                }
                ring.close(connection);
            }
            peer.errors += errors;
        }
    }

    /// Closes the links of former members that have had time to learn of their removal.
    fn close_removed_peers(&mut self, ring: &mut Ring) {
        let now_ms = self.now_ms;
        let is_over = |peer: &mut Peer| {
            let is_late = |ms| now_ms.saturating_sub(ms) > LEAVING_MS;
            peer.leaving_since_ms.is_some_and(is_late) && !peer.is_missed
        };
        for peer in self.peers.extract_if(.., is_over) {
            log::info!("member {} was removed; closing its links", peer.id);
            if peer.snapshot.open().is_some() {
                self.events.push_back(LinkEvent::SnapshotDown(peer.id));
            }
            for connection in peer.links().into_iter().filter_map(Link::connection) {
                ring.close_after_flush(connection);
            }
        }
    }

    pub(crate) fn on_accepted(&mut self, ring: &mut Ring, socket: socket2::Socket) -> Connection {
        if self.pending_hellos.len() >= PENDING_HELLOS_MAX {
            let oldest = self.pending_hellos.remove(0);
            ring.close(oldest.connection);
        }
        let address = socket.peer_addr().ok().and_then(|address| address.as_socket());
        let from = address.map_or("nowhere".to_owned(), |address| address.ip().to_string());
        let connection = ring.adopt_through(socket, self.keys.gate(Port::Cluster));
        let (reader, awaited) = (FrameReader::for_hello(), Awaited::Hello);
        self.pending_hellos.push(PendingHello {
            connection,
            reader,
            awaited,
            from,
            since_ms: None,
        });
        connection
    }

    pub(crate) fn on_connected(&mut self, ring: &mut Ring, connection: Connection) {
        let Some((position, purpose)) = self.find(connection) else {
            return ring.close(connection);
        };
        let peer = &mut self.peers[position];
        let hello = self.identity.hello(peer.id, purpose);
        peer.link_mut(purpose).greet(connection, self.now_ms);
        send(ring, connection, frame::encode_hello(&hello, self.level));
    }

    /// Handles a connection that was closed or failed to connect.
    pub(crate) fn on_closed(&mut self, connection: Connection, now_ms: Millis) {
        self.now_ms = now_ms;
        self.pending_hellos.retain(|pending| pending.connection != connection);
        let Some((position, purpose)) = self.find(connection) else { return };
        let peer = &mut self.peers[position];
        let link = peer.link_mut(purpose);
        // The peer also closes idle links, at about the same time.
        let is_unused = link.idle_ms(now_ms) > SNAPSHOT_LINK_IDLE_MS / 2;
        let was_open = link.ended(now_ms, self.reconnect_ms);
        peer.errors += u64::from(purpose == Purpose::Consensus);
        if was_open && !(purpose == Purpose::Snapshot && is_unused) {
            self.events.extend(peer.down(purpose));
        }
    }

    /// The index of the peer that owns this connection, and the link's purpose.
    fn find(&self, connection: Connection) -> Option<(usize, Purpose)> {
        self.peers.iter().enumerate().find_map(|(position, peer)| {
            let mut links = peer.links().into_iter();
            let found = links.find(|link| link.connection() == Some(connection))?;
            Some((position, found.purpose))
        })
    }

    pub(crate) fn on_received(
        &mut self,
        ring: &mut Ring,
        connection: Connection,
        bytes: &[u8],
        now_ms: Millis,
    ) {
        self.now_ms = now_ms;
        if let Err(error) = self.read(ring, connection, bytes) {
            self.counters.bad_frames += 1;
            self.reject(ring, connection, &error);
        }
    }

    /// Closes a connection that sent an invalid frame.
    fn reject(&mut self, ring: &mut Ring, connection: Connection, error: &LinkError) {
        let found = self.pending_hellos.iter().position(|pending| pending.connection == connection);
        if let Some(position) = found {
            let PendingHello { from, .. } = self.pending_hellos.remove(position);
            let text = format!("closing a peer connection from {from}: {error}");
            self.warnings.warn(text, self.now_ms);
            if let LinkError::Frame(error) = error
                && let Some(refusal) = handshake::other_version(error)
            {
                send(ring, connection, frame::encode_refused(refusal));
                return ring.close_after_flush(connection);
            }
        }
        if let Some((position, purpose)) = self.find(connection) {
            let peer = &mut self.peers[position];
            let (id, purpose_name) = (peer.id, purpose.name());
            let text = format!("closing the {purpose_name} link to member {id}: {error}");
            self.warnings.log(peer.log_level(), text, self.now_ms);
            peer.errors += 1;
            if peer.link_mut(purpose).refused(self.now_ms, self.reconnect_ms) {
                self.events.extend(peer.down(purpose));
            }
        }
        ring.close(connection);
    }

    fn read(
        &mut self,
        ring: &mut Ring,
        connection: Connection,
        mut bytes: &[u8],
    ) -> Result<(), LinkError> {
        while !bytes.is_empty() {
            match self.find(connection) {
                Some((position, purpose)) => {
                    let link = self.peers[position].link_mut(purpose);
                    link.carried(self.now_ms);
                    link.heard(self.awake_ms);
                    link.extend_user_timeout(ring, false);
                    if purpose == Purpose::Consensus
                        && link.is_between_frames()
                        && self.read_piece(ring, position, &mut bytes)?
                    {
                        continue;
                    }
                    if let Some(frame) = self.peers[position].link_mut(purpose).read(&mut bytes)? {
                        self.on_frame(ring, position, purpose, frame)?;
                    }
                }
                None => self.greet(ring, connection, &mut bytes)?,
            }
        }
        let Some((position, purpose)) = self.find(connection) else { return Ok(()) };
        if purpose == Purpose::Consensus && self.peers[position].attachments.is_inside_piece() {
            return Ok(self.receive_rest_of_piece(ring, position, connection)?);
        }
        let link = self.peers[position].link_mut(purpose);
        if purpose == Purpose::Consensus {
            // Only entries and forwarded batches are this large, and Raft sends those again.
            link.admit_frame(|bytes| self.store.admit(bytes, self.now_ms));
        }
        let frame = link.receive_rest(ring)?;
        if link.missing_of_long_frame() + self.store.missing_frame_bytes > 0 {
            self.report_partial_frames();
        }
        frame.map_or(Ok(()), |frame| self.on_frame(ring, position, purpose, frame))
    }

    fn opened(&mut self, position: usize, purpose: Purpose, connection: Connection) {
        let peer = &mut self.peers[position];
        peer.link_mut(purpose).open_with(connection, self.now_ms);
        let (id, address) = (peer.id, peer.consensus.route.address());
        match purpose {
            Purpose::Consensus => {
                log::info!("link to member {id} at {address} is up");
                peer.attachments.abandon_piece();
                peer.connections += 1;
                peer.connected_at_ms = Some(self.now_ms);
                self.events.push_back(LinkEvent::Up(id));
            }
            Purpose::Snapshot => log::info!("snapshot link to member {id} is up"),
            Purpose::StandIn => {}
        }
    }

    fn on_frame(
        &mut self,
        ring: &mut Ring,
        position: usize,
        purpose: Purpose,
        frame: AlignedVec,
    ) -> Result<(), LinkError> {
        if self.peers[position].link(purpose).is_greeted() {
            return self.on_reply(ring, (position, purpose), frame::decode(frame)?);
        }
        self.peers[position].received_bytes += frame.len() as u64;
        let named = RefCell::new(Vec::new());
        let find = |id| self.store.find(id).inspect(|_| named.borrow_mut().push(id));
        let frame = match frame::decode_with(frame, &find) {
            // The others stay, or each retransmission would lack what the one before it had.
            Err(FrameError::Lacking(ids)) => {
                self.report_missing(ring, position, ids);
                return Ok(());
            }
            frame => frame?,
        };
        named.into_inner().into_iter().for_each(|id| self.store.release(id));
        let (peer, link) = (&self.peers[position], self.peers[position].link(purpose));
        match (frame, purpose) {
            (Frame::Proof(tag), _) if link.proofs.is_some() => {
                let proofs = &mut self.peers[position].link_mut(purpose).proofs;
                proofs.iter_mut().for_each(|proofs| proofs.received = tag);
            }
            (Frame::Pulse(ping), _)
                if link.is_checking_mtu() || peer.consensus.open().is_some() =>
            {
                self.on_ping(ring, position, purpose, ping);
            }
            (Frame::Raft { cluster, message }, Purpose::Consensus) if link.open().is_some() => {
                self.on_message(ring, position, cluster, message)?;
            }
            (Frame::Compact { term, body }, Purpose::Consensus) if link.open().is_some() => {
                let message = Message { from: peer.id, to: self.identity.member, term, body };
                self.on_message(ring, position, self.identity.cluster, message)?;
            }
            (Frame::Finding(finding), Purpose::Consensus) if link.open().is_some() => {
                self.events.push_back(LinkEvent::Finding(peer.id, finding));
            }
            (Frame::Usage(batch), Purpose::Consensus) if link.open().is_some() => {
                self.events.push_back(LinkEvent::Usage(batch));
            }
            (Frame::Addresses(list), Purpose::Consensus) if link.open().is_some() => {
                self.peers[position].addresses.receive(&list);
            }
            (Frame::Attachment(message), Purpose::Consensus) if link.open().is_some() => {
                self.on_attachment(ring, position, message)?;
            }
            (Frame::Raft { cluster, message }, Purpose::StandIn)
                if link.open().is_some() && matches!(message.body, Body::Busy { .. }) =>
            {
                self.on_busy(ring, position, cluster, message)?;
            }
            (Frame::Snapshot { cluster, message }, Purpose::Snapshot) if link.open().is_some() => {
                self.check_address(peer, cluster, &message)?;
                self.events.push_back(LinkEvent::Snapshot(message));
            }
            (frame, _) => {
                return Err(LinkError::OutOfPlace { frame: frame.name(), link: purpose.name() });
            }
        }
        Ok(())
    }

    /// Checks that a snapshot message comes from `peer` and is addressed to this member and
    /// cluster.
    fn check_address(
        &self,
        peer: &Peer,
        cluster: ClusterId,
        message: &SnapshotMessage,
    ) -> Result<(), LinkError> {
        let (from, to) = (message.from, message.to);
        match (cluster, from, to) == (self.identity.cluster, peer.id, self.identity.member) {
            true => Ok(()),
            false => Err(self.not_for_me(peer, Address { cluster, from, to })),
        }
    }

    /// Whether a member is reachable, directly or through a relay.
    pub(crate) fn is_reached(&self, id: MemberId) -> bool {
        self.is_open(id) || self.relay_for(id).is_some()
    }

    /// Whether there is an open link to a member.
    pub(crate) fn is_open(&self, id: MemberId) -> bool {
        self.peers.iter().any(|peer| peer.id == id && peer.consensus.open().is_some())
    }

    /// Sends a snapshot chunk or acknowledgement over the snapshot link. The message is dropped if
    /// the link is not open or its queue is full, in which case the transfer eventually times out.
    pub(crate) fn send_snapshot(&mut self, ring: &mut Ring, message: SnapshotMessage) {
        let link = self.peers.iter_mut().find(|peer| peer.id == message.to);
        let link = link.map(|peer| &mut peer.snapshot);
        let open = link.and_then(|link| link.open().map(|connection| (link, connection)));
        match open {
            Some((link, connection))
                if ring.queued_bytes(connection) < SNAPSHOT_QUEUE_BYTES_MAX =>
            {
                link.carried(self.now_ms);
                send(ring, connection, encode_snapshot(self.identity.cluster, message));
            }
            _ => self.counters.dropped_messages += 1,
        }
    }

    /// Opens the snapshot link to a member; either side may do this. Retries until the link is
    /// open, the Raft link breaks, or [`Self::close_snapshot`] is called. Does nothing if the link
    /// is already open.
    pub(crate) fn open_snapshot(&mut self, id: MemberId) {
        if let Some(peer) = self.peers.iter_mut().find(|peer| peer.id == id)
            && peer.consensus.open().is_some()
            && peer.snapshot.open().is_none()
        {
            peer.snapshot.is_wanted = true;
        }
    }

    /// Whether the snapshot link to a member is open.
    pub(crate) fn is_snapshot_open(&self, id: MemberId) -> bool {
        self.peers.iter().any(|peer| peer.id == id && peer.snapshot.open().is_some())
    }

    /// Closes the snapshot link to a member, aborting all transfers on it. Only the other side gets
    /// [`LinkEvent::SnapshotDown`].
    pub(crate) fn close_snapshot(&mut self, ring: &mut Ring, id: MemberId) {
        let Some(peer) = self.peers.iter_mut().find(|peer| peer.id == id) else { return };
        peer.snapshot.is_wanted = false;
        if let Some(connection) = peer.snapshot.connection() {
            ring.close(connection);
            peer.snapshot.ended(self.now_ms, self.reconnect_ms);
        }
    }

    /// Switches this node to `cluster`. Unread input from the old cluster is dropped, and its
    /// members are refused from now on.
    pub(crate) fn change_cluster(&mut self, ring: &mut Ring, cluster: ClusterId) {
        self.close(ring);
        // Keep these events: their clients would otherwise wait forever.
        self.events.retain(|event| matches!(event, LinkEvent::HandedOut { .. }));
        self.identity.cluster = cluster;
        // A node that was still joining may have a key that its log, and so the new cluster, lacks.
        self.key = KeyState::Missing;
    }

    /// Closes all links.
    pub(crate) fn close(&mut self, ring: &mut Ring) {
        self.withdraw_sockets();
        for connection in self.peers.iter().flat_map(Peer::links).filter_map(Link::connection) {
            ring.close_after_flush(connection);
        }
        self.peers.clear();
        for pending in self.pending_hellos.drain(..) {
            ring.close(pending.connection);
        }
    }
}

pub(crate) fn send(ring: &mut Ring, connection: Connection, encoded: Encoded) {
    ring.send_frame(connection, encoded.head, encoded.payloads);
}

#[cfg(test)]
mod tests;
