//! Per-peer state: the links to one other member, and what is known about it.

use std::net::IpAddr;
use std::sync::Arc;

use super::LinkEvent;
use super::addresses::Exchange;
use super::attachments::PeerAttachments;
use super::echoes::Received;
use super::link::Link;
use super::resolve::Route;
use super::vitals::ReceivedVitals;
use crate::net::frame::Purpose;
use crate::numbers::{Boot, MemberId, Millis};
use crate::raft::types::{Configuration, Member};

pub(super) struct Peer {
    pub(super) id: MemberId,
    /// `None` until the peer appears in a configuration. A node that is catching up replays
    /// configurations that predate its peers, and must not drop the link to its leader because of
    /// them.
    pub(super) known: Option<Known>,
    /// When the peer was dropped from the configuration.
    pub(super) leaving_since_ms: Option<Millis>,
    /// The peer has announced its shutdown and expects to be replaced by a new process.
    pub(super) is_ending: bool,
    /// The peer was removed because its process exited. Its address is still dialed, so that the
    /// next process there finds the cluster, however that process was configured.
    pub(super) is_missed: bool,
    pub(super) consensus: Link,
    pub(super) snapshot: Link,
    pub(super) keepalive: Link,
    pub(super) connections: u64,
    pub(super) errors: u64,
    pub(super) connected_at_ms: Option<Millis>,
    /// The members that the peer claims to reach.
    pub(super) reaches: Arc<[MemberId]>,
    /// The member that was relaying for this peer at the last check, and whether that has been
    /// logged.
    pub(super) relay: Option<(MemberId, bool)>,
    pub(super) addresses: Exchange,
    /// The peer's IP address according to the member through which this node joined.
    pub(super) introduced_at: Option<IpAddr>,
    pub(super) attachments: PeerAttachments,
    pub(super) received: Received,
    pub(super) received_bytes: u64,
    pub(super) received_vitals: Option<ReceivedVitals>,
    /// Encoded, and empty if there are none.
    pub(super) unsent_vitals: Vec<u8>,
    pub(super) is_slow: bool,
    pub(super) is_voter: bool,
}

/// A peer's identity according to the log. Its hello must match this.
pub(super) struct Known {
    pub(super) slot: String,
    pub(super) boot: Boot,
}

impl Known {
    fn of(member: &Member) -> Self {
        Self { slot: member.slot.clone(), boot: member.boot }
    }
}

impl Peer {
    pub(super) fn new(id: MemberId, address: &str, now_ms: Millis) -> Self {
        Self {
            id,
            known: None,
            leaving_since_ms: None,
            is_ending: false,
            is_missed: false,
            consensus: Link::new(Purpose::Consensus, address, now_ms),
            snapshot: Link::new(Purpose::Snapshot, address, now_ms),
            keepalive: Link::new(Purpose::StandIn, address, now_ms),
            connections: 0,
            errors: 0,
            connected_at_ms: None,
            reaches: Arc::default(),
            relay: None,
            addresses: Exchange::default(),
            introduced_at: None,
            attachments: PeerAttachments::default(),
            received: Received::default(),
            received_bytes: 0,
            received_vitals: None,
            unsent_vitals: Vec::new(),
            is_slow: false,
            is_voter: true,
        }
    }

    /// Updates the peer from its description in a configuration.
    pub(super) fn become_known(&mut self, member: &Member) {
        self.known = Some(Known::of(member));
        for link in self.links_mut() {
            if link.route.address() != member.peer_address {
                link.route = Route::new(&member.peer_address);
            }
        }
    }

    /// Handles the peer's removal from the configuration. A peer that leaves permanently, or is
    /// removed while alive, is free to bootstrap its own cluster.
    pub(super) fn leave(&mut self, configuration: &Configuration, now_ms: Millis) {
        if self.leaving_since_ms.is_none() {
            self.leaving_since_ms = Some(now_ms);
            let was_lost = self.connections > 0 && self.consensus.open().is_none();
            // Automatic removal of dead voters always leaves an odd number of voters. Any other
            // result was requested by an operator.
            let may_be_dropped = configuration.voters.len() % 2 == 1;
            self.is_missed = self.is_ending || was_lost && may_be_dropped;
        }
        let address = self.consensus.route.address();
        self.is_missed &= configuration.members.iter().all(|it| it.peer_address != address);
    }

    pub(super) fn stay(&mut self) {
        self.leaving_since_ms = None;
        self.is_missed = false;
    }

    /// The log level of link failures. They are expected once the peer has stopped or been removed.
    pub(super) fn log_level(&self) -> log::Level {
        let is_gone = self.is_ending || self.leaving_since_ms.is_some();
        if is_gone { log::Level::Info } else { log::Level::Warn }
    }

    /// Whether this peer is known only from its inbound connection.
    pub(super) fn is_unlisted(&self) -> bool {
        self.known.is_none() && self.consensus.route.address().is_empty()
    }

    pub(super) fn is_linked(&self) -> bool {
        self.links().into_iter().any(|link| link.connection().is_some())
    }

    pub(super) fn links(&self) -> [&Link; 3] {
        [&self.consensus, &self.snapshot, &self.keepalive]
    }

    pub(super) fn links_mut(&mut self) -> [&mut Link; 3] {
        [&mut self.consensus, &mut self.snapshot, &mut self.keepalive]
    }

    pub(super) fn link(&self, purpose: Purpose) -> &Link {
        match purpose {
            Purpose::Consensus => &self.consensus,
            Purpose::Snapshot => &self.snapshot,
            Purpose::StandIn => &self.keepalive,
        }
    }

    pub(super) fn link_mut(&mut self, purpose: Purpose) -> &mut Link {
        match purpose {
            Purpose::Consensus => &mut self.consensus,
            Purpose::Snapshot => &mut self.snapshot,
            Purpose::StandIn => &mut self.keepalive,
        }
    }

    /// The event to report when one of this peer's open links closes.
    pub(super) fn down(&mut self, purpose: Purpose) -> Option<LinkEvent> {
        match purpose {
            Purpose::Consensus => {
                self.connected_at_ms = None;
                self.reaches = Arc::default();
                self.attachments.interrupt();
                self.received = Received::default();
                self.received_vitals = None;
                self.snapshot.is_wanted = false;
                Some(LinkEvent::Down(self.id))
            }
            Purpose::Snapshot => Some(LinkEvent::SnapshotDown(self.id)),
            Purpose::StandIn => None,
        }
    }
}
