//! Finds the addresses of a peer from its `host:port`.
//!
//! An IP address is used as is. A hostname is resolved on a separate thread, because the lookup
//! blocks, and the next tick collects the result. Each link has at most one lookup in flight. Once
//! all addresses have been tried, the name is resolved again in case the peer has moved. An
//! address that was learned from the cluster is tried before each lookup.

use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};

use super::Links;
use crate::base::address::split;
use crate::net::frame::Purpose;
use crate::numbers::MemberId;
use crate::sys;

type Lookup = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

/// Resolves hostnames for all of a node's links.
pub(super) struct Resolver {
    lookup: Arc<Lookup>,
    sender: Sender<Answer>,
    answers: Receiver<Answer>,
}

/// The result of a lookup.
pub(super) struct Answer {
    pub(super) id: MemberId,
    pub(super) purpose: Purpose,
    /// The name that was looked up.
    pub(super) address: String,
    pub(super) found: io::Result<Vec<SocketAddr>>,
}

/// The addresses of one link's peer.
pub(super) struct Route {
    address: String,
    /// Addresses from the last lookup that have not been tried yet.
    untried: VecDeque<SocketAddr>,
    is_looking: bool,
    learned: Option<IpAddr>,
    /// The learned address has been tried, so it is the turn of DNS.
    has_tried_learned: bool,
    /// The latest attempt used the learned address.
    is_on_learned: bool,
}

/// What to do next to reach a peer.
pub(super) enum Next {
    Dial(SocketAddr),
    /// A lookup is in flight.
    Wait,
}

impl Resolver {
    pub(super) fn new() -> Self {
        Self::with(|name| Ok(name.to_socket_addrs()?.collect()))
    }

    /// Creates a resolver that uses `lookup`, which may block.
    pub(super) fn with(
        lookup: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) -> Self {
        let (sender, answers) = mpsc::channel();
        Self { lookup: Arc::new(lookup), sender, answers }
    }

    /// Returns the next completed lookup, if any.
    pub(super) fn take_answer(&self) -> Option<Answer> {
        // The resolver holds a sender itself, so the channel is never disconnected.
        self.answers.try_recv().ok()
    }

    fn start(&self, id: MemberId, purpose: Purpose, address: &str) -> io::Result<()> {
        let (lookup, sender) = (Arc::clone(&self.lookup), self.sender.clone());
        let address = address.to_owned();
        let look = move || {
            let found = lookup(&address).and_then(|found| match found.is_empty() {
                true => Err(io::Error::other("the hostname resolves to no address")),
                false => Ok(found),
            });
            // The node may have left its cluster meanwhile.
            let _ = sender.send(Answer { id, purpose, address, found });
        };
        sys::spawn("resolve", look).map(drop)
    }
}

impl Route {
    pub(super) fn new(address: &str) -> Self {
        Self {
            address: address.to_owned(),
            untried: VecDeque::new(),
            is_looking: false,
            learned: None,
            has_tried_learned: false,
            is_on_learned: false,
        }
    }

    /// Sets the learned address. Returns whether there is a new one to try.
    pub(super) fn learn(&mut self, ip: Option<IpAddr>) -> bool {
        let is_news = std::mem::replace(&mut self.learned, ip) != ip && ip.is_some();
        self.has_tried_learned &= !is_news;
        is_news
    }

    pub(super) fn is_on_learned(&self) -> bool {
        self.is_on_learned
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    /// The next address to try. Starts a lookup if there is none.
    pub(super) fn next(
        &mut self,
        resolver: &Resolver,
        id: MemberId,
        purpose: Purpose,
    ) -> io::Result<Next> {
        if let Ok(literal) = self.address.parse() {
            return Ok(Next::Dial(literal));
        }
        let learned = self.learned.filter(|_| !self.has_tried_learned);
        self.is_on_learned = learned.is_some();
        if let Some((ip, (_, port))) = learned.zip(split(&self.address)) {
            self.has_tried_learned = true;
            return Ok(Next::Dial(SocketAddr::new(ip, port)));
        }
        if let Some(address) = self.untried.pop_front() {
            self.has_tried_learned &= !self.untried.is_empty();
            return Ok(Next::Dial(address));
        }
        if !self.is_looking {
            resolver.start(id, purpose, &self.address)?;
            self.is_looking = true;
        }
        Ok(Next::Wait)
    }

    /// Stores the result of a lookup.
    pub(super) fn on_found(&mut self, found: Vec<SocketAddr>) {
        self.is_looking = false;
        self.has_tried_learned &= !found.is_empty();
        self.untried = found.into();
    }

    /// Clears the cached addresses after a successful connect, so that the next attempt starts with
    /// the learned address or a lookup.
    pub(super) fn forget(&mut self) {
        self.has_tried_learned = false;
        self.untried.clear();
    }
}

impl Links {
    /// Passes completed lookups to their links.
    pub(super) fn take_lookups(&mut self) {
        while let Some(answer) = self.resolver.take_answer() {
            let found = self.peers.iter_mut().find(|peer| peer.id == answer.id);
            let Some(peer) = found else { continue };
            let link = peer.link_mut(answer.purpose);
            if link.route.address() != answer.address {
                continue;
            }
            match answer.found {
                Ok(addresses) => link.route.on_found(addresses),
                Err(error) => {
                    link.route.on_found(Vec::new());
                    link.postpone(self.now_ms + self.reconnect_ms);
                    peer.errors += 1;
                    let text = format!("cannot resolve {}: {error}", answer.address);
                    self.warnings.log(peer.log_level(), text, self.now_ms);
                }
            }
        }
    }
}
