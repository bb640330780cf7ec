//! Finds the addresses of a peer from its `host:port`.
//!
//! An IP address is used as is. A hostname is resolved on a separate thread, because the lookup
//! blocks, and the next tick collects the result. Each link has at most one lookup in flight. Once
//! all addresses have been tried, the name is resolved again in case the peer has moved.

use std::collections::VecDeque;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};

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
        Self { address: address.to_owned(), untried: VecDeque::new(), is_looking: false }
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
        if let Some(address) = self.untried.pop_front() {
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
        self.untried = found.into();
    }

    /// Clears the cached addresses after a successful connect, so that the next attempt starts with
    /// a lookup.
    pub(super) fn forget(&mut self) {
        self.untried.clear();
    }
}
