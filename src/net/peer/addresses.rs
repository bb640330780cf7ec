//! Learns the IP addresses of members that announce host names, because DNS may serve the address
//! of a replaced node for a long time.
//!
//! Over each Raft link, both sides report the local address of its socket. If that is the address
//! that the other side sees, no NAT or proxy lies between them, and the address is *confirmed*.
//! Each side also lists the confirmed addresses of the members that it hears from, for a member
//! that has no link to them yet.
//!
//! An address is therefore known only while some member has a link there. A lost member is dialed
//! by its name, which is where its successor will appear. A learned address is only a place to try
//! first: the handshake checks who answers, and attempts alternate with those that use DNS.

use std::net::{IpAddr, Ipv6Addr};

use super::member::Peer;
use super::{Links, send};
use crate::base::limits::{LEARNED_CONNECT_MS, MEMBERS_MAX};
use crate::net::frame::{MemberAddress, encode_addresses};
use crate::net::resolve::{LearnedHost, host_name};
use crate::net::ring::{Connection, Ring};
use crate::numbers::MemberId;

/// The address exchange on one Raft link. It is valid only while that link is open.
#[derive(Default)]
pub(super) struct Exchange {
    /// The local and the remote address of the socket.
    ends: Option<(IpAddr, IpAddr)>,
    /// The peer's latest list, which includes its own address.
    received: Vec<MemberAddress>,
    /// The peer has this node's current list.
    is_sent: bool,
}

impl Exchange {
    pub(super) fn on(ring: &mut Ring, connection: Connection) -> Self {
        let ip = |address: socket2::SockAddr| Some(address.as_socket()?.ip().to_canonical());
        let ends = ring.lend(connection).and_then(|socket| {
            Some((ip(socket.local_addr().ok()?)?, ip(socket.peer_addr().ok()?)?))
        });
        Self { ends, ..Self::default() }
    }

    pub(super) fn receive(&mut self, list: &[MemberAddress]) {
        self.received = list[..list.len().min(MEMBERS_MAX)].to_vec();
    }
}

fn entry(id: MemberId, ip: IpAddr) -> MemberAddress {
    let ip = match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    MemberAddress { member: id.0, ip: ip.to_bits() }
}

impl Peer {
    /// The address that this peer reports for member `id`.
    fn reported(&self, id: MemberId) -> Option<IpAddr> {
        self.consensus.open()?;
        let found = self.addresses.received.iter().find(|it| it.member == id.0)?;
        Some(Ipv6Addr::from_bits(found.ip).to_canonical())
    }

    fn confirmed(&self) -> Option<IpAddr> {
        let (_, remote) = self.addresses.ends?;
        self.reported(self.id).filter(|reported| *reported == remote)
    }
}

impl Links {
    /// The learned addresses of all members that announce a host name, including this one.
    pub(crate) fn learned_hosts(&self) -> Vec<LearnedHost> {
        let own = host_name(&self.identity.peer_address).zip(self.reported(self.identity.member));
        // Newest first, because a member's predecessor has the same name.
        let others = self.peers.iter().rev().filter_map(|peer| {
            Some((host_name(peer.consensus.route.address())?, self.learned_ip(peer)?))
        });
        own.into_iter().chain(others).map(|(name, ip)| (name.to_owned(), ip)).collect()
    }

    fn learned_ip(&self, peer: &Peer) -> Option<IpAddr> {
        if peer.consensus.open().is_some() {
            return peer.confirmed().filter(|_| self.hears(peer));
        }
        let is_new = peer.connections == 0 && peer.leaving_since_ms.is_none();
        self.reported(peer.id).or(peer.introduced_at.filter(|_| is_new))
    }

    /// The address that any peer reports for member `id`. The link to a machine that has vanished
    /// stays open for some seconds, so silent peers do not count.
    fn reported(&self, id: MemberId) -> Option<IpAddr> {
        self.peers.iter().filter(|peer| self.hears(peer)).find_map(|peer| peer.reported(id))
    }

    /// Sends the list of confirmed addresses to the peers that do not have its current version.
    pub(super) fn share_addresses(&mut self, ring: &mut Ring) {
        let heard = self.peers.iter().filter(|peer| self.hears(peer));
        let confirmed = heard.filter_map(|peer| Some(entry(peer.id, peer.confirmed()?)));
        if !confirmed.clone().eq(self.shared_addresses.iter().copied()) {
            self.shared_addresses = confirmed.collect();
            self.peers.iter_mut().for_each(|peer| peer.addresses.is_sent = false);
        }
        for peer in self.peers.iter_mut().filter(|peer| !peer.addresses.is_sent) {
            let Some(connection) = peer.consensus.open() else { continue };
            let own = peer.addresses.ends.map(|(local, _)| entry(self.identity.member, local));
            let list = own.into_iter().chain(self.shared_addresses.iter().copied());
            send(ring, connection, encode_addresses(list.collect()));
            peer.addresses.is_sent = true;
        }
    }

    /// Passes the learned addresses to the links. An address that has gone out of use usually drops
    /// packets, so an attempt to connect is aborted if there is a better one to make.
    pub(super) fn follow_addresses(&mut self, ring: &mut Ring) {
        let now_ms = self.now_ms;
        for position in 0..self.peers.len() {
            let peer = &self.peers[position];
            let ip = host_name(peer.consensus.route.address()).and_then(|_| self.learned_ip(peer));
            for link in self.peers[position].links_mut() {
                let is_news = link.route.learn(ip);
                if is_news {
                    link.hurry();
                }
                let is_late =
                    link.route.is_on_learned() && link.age_ms(now_ms) > LEARNED_CONNECT_MS;
                if (is_news || is_late)
                    && let Some(connection) = link.abort_dial(now_ms)
                {
                    ring.close(connection);
                }
            }
        }
    }
}
