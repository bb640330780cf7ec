//! The steps of the handshake on both sides. Until the other side has passed the check of the
//! cluster key (`key`), nothing that it sends affects a member's state or its other links.

use super::error::LinkError;
use super::handshake::{check, refusal};
use super::key::{Proofs, UNPROVEN, nonce};
use super::link::MtuCheck;
use super::member::Peer;
use super::{LinkEvent, Links, PasswordChallenge, send, warnings};
use crate::base::limits::UNNAMED_PEERS_MAX;
use crate::level::{Feature, Level};
use crate::net::frame::{
    self, Frame, Hello, Nonce, Purpose, Refusal, RefusalKind, encode_challenge, encode_hello,
    encode_refused,
};
use crate::net::ring::{Connection, Ring};
use crate::numbers::MemberId;

/// The frame that an accepted connection must send next, and what it has sent so far.
#[derive(Default)]
pub(super) enum Awaited {
    #[default]
    Hello,
    Challenge(Hello, Level, Nonce),
    Proof(Hello, Level, Proofs),
}

impl Links {
    /// Reads the next frame of the handshake on an accepted connection.
    pub(super) fn greet(
        &mut self,
        ring: &mut Ring,
        connection: Connection,
        bytes: &mut &[u8],
    ) -> Result<(), LinkError> {
        let found = self.pending_hellos.iter_mut().find(|pending| pending.connection == connection);
        // The connection was refused or closed earlier in this pass.
        let Some(pending) = found else {
            *bytes = &[];
            return Ok(());
        };
        let Some(frame) = pending.reader.read(bytes)? else { return Ok(()) };
        match (std::mem::take(&mut pending.awaited), frame::decode(frame)?) {
            (Awaited::Hello, Frame::Hello(hello, level)) => {
                if level.min(self.level).has(Feature::ClusterKey) {
                    let own = nonce();
                    pending.awaited = Awaited::Challenge(hello, level, own);
                    send(ring, connection, encode_challenge(own));
                } else {
                    self.answer(ring, connection, (&hello, level), None);
                }
            }
            (Awaited::Challenge(hello, level, own), Frame::Challenge(theirs)) => {
                let proofs = Proofs::new(false, &encode_hello(&hello, level), [own, theirs]);
                pending.awaited = Awaited::Proof(hello, level, proofs);
            }
            (Awaited::Proof(hello, level, mut proofs), Frame::Proof(tag)) => {
                proofs.received = tag;
                self.answer(ring, connection, (&hello, level), Some(proofs));
            }
            (_, frame) => return Err(LinkError::OutOfPlace { frame: frame.name(), link: "new" }),
        }
        Ok(())
    }

    /// Binds an accepted connection to its member, or refuses it.
    fn answer(
        &mut self,
        ring: &mut Ring,
        connection: Connection,
        (hello, level): (&Hello, Level),
        mut proofs: Option<Proofs>,
    ) {
        self.pending_hellos.retain(|pending| pending.connection != connection);
        let admitted = self.admit((hello, level), proofs.as_ref());
        let (member, purpose) = (MemberId(hello.member), hello.purpose);
        let answer = match &admitted {
            Ok(_) => encode_hello(&self.identity.hello(member, purpose), self.level),
            Err(refusal) => encode_refused(refusal.clone()),
        };
        if let Some(proofs) = &mut proofs {
            proofs.set_answer(&answer);
            send(ring, connection, proofs.prove(self.key));
        }
        send(ring, connection, answer);
        match admitted {
            Ok(position) => {
                self.replace_link(ring, position, purpose, proofs);
                self.on_greeted(ring, (position, purpose), connection, (level, MtuCheck::Question));
            }
            Err(refusal) => {
                // Simultaneous dialing and self-connections are normal, so do not log them.
                if !matches!(refusal.kind, RefusalKind::Crossed | RefusalKind::Itself) {
                    let (slot, reason) = (&hello.slot, &refusal.reason);
                    let text = format!("refusing member {member} ({slot}): {reason}");
                    self.warnings.log(warnings::refusal_level(&refusal), text, self.now_ms);
                }
                ring.close_after_flush(connection);
            }
        }
    }

    /// Validates a hello and, if it is accepted, returns the index of its peer.
    fn admit(
        &mut self,
        (hello, level): (&Hello, Level),
        proofs: Option<&Proofs>,
    ) -> Result<usize, Refusal> {
        // This comes first, because a member that was removed before the key existed must learn so.
        let known = match check(&self.identity, &self.peers, &self.committed, (hello, level)) {
            Err(refusal) if refusal.kind == RefusalKind::Unknown && self.may_be_new(hello) => None,
            checked => Some(checked?),
        };
        if !self.key.trusts(proofs) {
            return Err(refusal(RefusalKind::Unknown, UNPROVEN.to_owned()));
        }
        let position = known.unwrap_or_else(|| {
            // The peer's address will arrive through the log. Until then, it is not dialed.
            self.peers.push(Peer::new(MemberId(hello.member), "", self.now_ms));
            self.peers.len() - 1
        });
        let peer = &self.peers[position];
        // If both sides dial simultaneously, the newer member's connection wins.
        if peer.link(hello.purpose).is_dialling_out() && peer.id < self.identity.member {
            let reason = format!("member {} is already connecting", self.identity.member);
            return Err(refusal(RefusalKind::Crossed, reason));
        }
        Ok(position)
    }

    /// Whether an unknown peer may be a member that is not in this node's log yet.
    ///
    /// All of a node's peers may have been replaced while it was partitioned. It then knows none of
    /// the members that dial it, and refusing them would cut it off from its cluster permanently.
    /// Accepting a member with a future id cannot harm Raft's safety.
    fn may_be_new(&self, hello: &Hello) -> bool {
        let id = MemberId(hello.member);
        let outsiders = self.peers.iter().filter(|peer| peer.is_unlisted()).count();
        id > self.identity.member
            && self.committed.is_future(id)
            && self.peers.iter().all(|peer| peer.id != id)
            && outsiders < UNNAMED_PEERS_MAX
    }

    /// Closes a link's connection to make way for an accepted one, which has these `proofs`.
    fn replace_link(
        &mut self,
        ring: &mut Ring,
        position: usize,
        purpose: Purpose,
        proofs: Option<Proofs>,
    ) {
        let peer = &mut self.peers[position];
        let link = peer.link_mut(purpose);
        if let Some(former) = link.connection() {
            ring.close(former);
            if link.ended(self.now_ms, self.reconnect_ms) {
                self.events.extend(peer.down(purpose));
            }
        }
        peer.link_mut(purpose).proofs = proofs;
    }

    /// Handles a frame on a link that this side has dialed, up to the answer to its hello.
    pub(super) fn on_reply(
        &mut self,
        ring: &mut Ring,
        (position, purpose): (usize, Purpose),
        frame: Frame,
    ) -> Result<(), LinkError> {
        let peer = &mut self.peers[position];
        let (id, link) = (peer.id, peer.link_mut(purpose));
        let connection = link.connection().expect("invariant: a greeted link has one");
        match (frame, &mut link.proofs) {
            (Frame::Challenge(theirs), proofs @ None) => {
                let hello = encode_hello(&self.identity.hello(id, purpose), self.level);
                let own = nonce();
                let proofs = proofs.insert(Proofs::new(true, &hello, [theirs, own]));
                send(ring, connection, encode_challenge(own));
                send(ring, connection, proofs.prove(self.key));
            }
            (Frame::PasswordChallenge(nonce), None) => {
                let hello = self.identity.hello(id, purpose);
                let challenge = PasswordChallenge::of(&hello, self.level, nonce);
                send(ring, connection, challenge.respond(&self.password));
            }
            (Frame::Proof(tag), Some(proofs)) => proofs.received = tag,
            (Frame::Refused(refusal), proofs) => {
                proofs.iter_mut().for_each(|it| it.set_answer(&encode_refused(refusal.clone())));
                let is_trusted = self.key.trusts(proofs.as_ref());
                self.on_refused(position, purpose, refusal, is_trusted);
                ring.close(connection);
            }
            (Frame::Hello(hello, level), proofs) => {
                proofs.iter_mut().for_each(|it| it.set_answer(&encode_hello(&hello, level)));
                if !self.key.trusts(proofs.as_ref()) {
                    return Err(LinkError::Unproven);
                }
                let accepted = check(&self.identity, &self.peers, &self.committed, (&hello, level));
                if accepted.map_err(LinkError::Hello)? != position || hello.purpose != purpose {
                    return Err(LinkError::OtherHello { member: MemberId(hello.member) });
                }
                self.on_greeted(ring, (position, purpose), connection, (level, MtuCheck::Answer));
            }
            (frame, _) => return Err(LinkError::OutOfPlace { frame: frame.name(), link: "new" }),
        }
        Ok(())
    }

    /// Any refusal delays the next attempt, but only a trusted one can make this node leave.
    fn on_refused(
        &mut self,
        position: usize,
        purpose: Purpose,
        refusal: Refusal,
        is_trusted: bool,
    ) {
        let peer = &mut self.peers[position];
        peer.errors += 1;
        let (id, link) = (peer.id, peer.link_mut(purpose));
        if refusal.kind == RefusalKind::Crossed {
            link.ended(self.now_ms, self.reconnect_ms);
            return;
        }
        link.refused(self.now_ms, self.reconnect_ms);
        let (address, reason) = (link.route.address(), &refusal.reason);
        let who = if is_trusted { "member" } else { "an unauthenticated peer in place of member" };
        let text = format!("{who} {id} at {address} refused this node: {reason}");
        self.warnings.log(warnings::refusal_level(&refusal), text, self.now_ms);
        if is_trusted {
            self.events.push_back(LinkEvent::Refused(refusal));
        }
    }
}
