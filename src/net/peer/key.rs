//! The cluster key, and the proofs with which the two ends of a link show that they have it.
//!
//! ```text
//! dialer                              acceptor
//!   hello                       -->
//!                               <--   challenge
//!   challenge, proof            -->
//!                               <--   proof, answer (a hello or a refusal)
//! ```
//!
//! A proof is an HMAC of the sender's role, the dialer's hello and both challenges. The acceptor's
//! also covers its answer. So none can be replayed, reflected, or attached to another answer. Later
//! frames are not signed: only TLS protects against an attacker on the path between two members.
//!
//! Below [`Feature::ClusterKey`](crate::level::Feature::ClusterKey), proofs are exchanged but not
//! required, and a node that has no key yet sends an empty one. It sends the real one on the open
//! link once it has the key, so the links between members stay up when the key becomes required.

use std::fmt;

use aws_lc_rs::{hmac, rand};

use super::{Links, send};
use crate::net::frame::{Encoded, Mac, Nonce, Purpose, encode_proof};
use crate::net::ring::Ring;

pub(super) const UNPROVEN: &str = "the cluster key was not proved";

/// A random secret that all members of a cluster share. It never changes once it is required.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct ClusterKey(pub(crate) [u64; 3]);

impl ClusterKey {
    fn for_hmac(self) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, self.0.map(u64::to_le_bytes).as_flattened())
    }
}

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterKey(..)")
    }
}

/// What this node knows about the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyState {
    Missing,
    /// Other members may not have it yet, and a new leader may still replace it.
    Optional(ClusterKey),
    Required(ClusterKey),
}

impl KeyState {
    fn key(self) -> Option<ClusterKey> {
        match self {
            Self::Missing => None,
            Self::Optional(key) | Self::Required(key) => Some(key),
        }
    }

    /// Whether to trust the other end of a connection. Nodes before 0.9 exchange no `proofs`.
    pub(super) fn trusts(self, proofs: Option<&Proofs>) -> bool {
        let Self::Required(key) = self else { return true };
        proofs.is_some_and(|proofs| proofs.is_valid(key))
    }
}

pub(super) fn nonce() -> Nonce {
    let nonce = rand::generate(&rand::SystemRandom::new());
    nonce.expect("invariant: Linux has the call or /dev/urandom").expose()
}

/// The messages that the two ends of one connection sign, and their latest proofs.
pub(super) struct Proofs {
    is_dialer: bool,
    /// The dialer's hello and both challenges.
    question: Vec<u8>,
    answer: Vec<u8>,
    sent: Option<Mac>,
    pub(super) received: Option<Mac>,
}

impl Proofs {
    /// `challenges` has the acceptor's first.
    pub(super) fn new(is_dialer: bool, hello: &Encoded, challenges: [Nonce; 2]) -> Self {
        let question = [&hello.head, challenges.as_flattened()].concat();
        Self { is_dialer, question, answer: Vec::new(), sent: None, received: None }
    }

    pub(super) fn set_answer(&mut self, answer: &Encoded) {
        self.answer.clone_from(&answer.head);
    }

    /// The frame with this side's proof. Precondition: an acceptor has set its answer.
    pub(super) fn prove(&mut self, state: KeyState) -> Encoded {
        self.sent = self.sign(state);
        encode_proof(self.sent)
    }

    fn sign(&self, state: KeyState) -> Option<Mac> {
        let tag = hmac::sign(&state.key()?.for_hmac(), &self.message(self.is_dialer));
        tag.as_ref().try_into().ok()
    }

    fn is_valid(&self, key: ClusterKey) -> bool {
        let message = self.message(!self.is_dialer);
        self.received.is_some_and(|tag| hmac::verify(&key.for_hmac(), &message, &tag).is_ok())
    }

    fn message(&self, of_dialer: bool) -> Vec<u8> {
        match of_dialer {
            true => [&b"dialer"[..], &self.question].concat(),
            false => [&b"acceptor"[..], &self.question, &self.answer].concat(),
        }
    }
}

impl Links {
    #[inline]
    pub(crate) fn requires_key(&self) -> bool {
        matches!(self.key, KeyState::Required(_))
    }

    /// Starts with the key that came with this node's admission. Precondition: it has no links yet.
    pub(crate) fn require_key(&mut self, key: ClusterKey) {
        self.key = KeyState::Required(key);
    }

    /// Proves a new key on the existing links. If it is required, closes those whose other end has
    /// not proved it.
    pub(crate) fn set_key(&mut self, ring: &mut Ring, state: KeyState) {
        if std::mem::replace(&mut self.key, state) == state {
            return;
        }
        for position in 0..self.peers.len() {
            for purpose in [Purpose::Consensus, Purpose::Snapshot, Purpose::StandIn] {
                self.renew_proof(ring, position, purpose);
                self.close_if_untrusted(ring, position, purpose);
            }
        }
    }

    fn renew_proof(&mut self, ring: &mut Ring, position: usize, purpose: Purpose) {
        let link = self.peers[position].link_mut(purpose);
        let (Some(connection), Some(proofs)) = (link.connection(), &mut link.proofs) else {
            return;
        };
        if proofs.sign(self.key) == proofs.sent {
            return;
        }
        let proof = proofs.prove(self.key);
        if purpose == Purpose::StandIn {
            // A socket has one writer at a time. The next tick shares it again.
            self.withdraw_sockets();
        }
        send(ring, connection, proof);
    }

    fn close_if_untrusted(&mut self, ring: &mut Ring, position: usize, purpose: Purpose) {
        let peer = &mut self.peers[position];
        let (id, link) = (peer.id, peer.link_mut(purpose));
        // A link that still waits for its answer is checked when that arrives.
        let connection = link.connection().filter(|_| link.is_answered());
        let Some(connection) = connection.filter(|_| !self.key.trusts(link.proofs.as_ref())) else {
            return;
        };
        log::info!("closing the {} link to member {id}: {UNPROVEN}", purpose.name());
        ring.close(connection);
        if link.ended(self.now_ms, self.reconnect_ms) {
            self.events.extend(peer.down(purpose));
        }
    }
}
