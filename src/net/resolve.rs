//! Blocking resolution of `host:port` to socket addresses. Peer links must not block, so they call
//! this on a separate thread.
//!
//! The process also remembers the members' addresses that it has learned from its cluster. They may
//! be newer than what DNS says, but the caller must check who answers there.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::base::address::split;

/// A member's announced host name, and its IP address according to the cluster.
pub(crate) type LearnedHost = (String, IpAddr);

/// At most one entry per member.
static LEARNED: Mutex<Vec<LearnedHost>> = Mutex::new(Vec::new());

/// One entry per [`Pinned`].
static PINNED: Mutex<Vec<(String, SocketAddr)>> = Mutex::new(Vec::new());

/// Makes `host:port` resolve to one socket address, until it is dropped.
pub(crate) struct Pinned(String);

impl Pinned {
    pub(crate) fn new(address: &str, found: SocketAddr) -> Self {
        pinned().push((address.to_owned(), found));
        Self(address.to_owned())
    }
}

impl Drop for Pinned {
    fn drop(&mut self) {
        pinned().retain(|it| it.0 != self.0);
    }
}

fn pinned() -> MutexGuard<'static, Vec<(String, SocketAddr)>> {
    PINNED.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn set_learned_hosts(hosts: Vec<LearnedHost>) {
    *LEARNED.lock().unwrap_or_else(PoisonError::into_inner) = hosts;
}

pub(crate) fn learned_hosts() -> Vec<LearnedHost> {
    LEARNED.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// The socket address of `host:port`, if the address of that host has been learned.
pub(crate) fn learned(address: &str) -> Option<SocketAddr> {
    let (host, port) = split(address)?;
    let hosts = LEARNED.lock().unwrap_or_else(PoisonError::into_inner);
    hosts.iter().find(|(name, _)| name == host).map(|(_, ip)| SocketAddr::new(*ip, port))
}

/// The host of `host:port`, unless it is an IP address.
pub(crate) fn host_name(address: &str) -> Option<&str> {
    split(address).map(|(host, _)| host).filter(|host| host.parse::<IpAddr>().is_err())
}

/// All socket addresses of `host:port`, in the system's preferred order, or an empty list if
/// resolution fails. Blocks during the lookup.
pub(crate) fn resolve(address: &str) -> Vec<SocketAddr> {
    look_up(address).unwrap_or_default()
}

/// Like [`resolve`], but returns an error instead of an empty list.
pub(crate) fn look_up(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    if let Some((_, found)) = pinned().iter().find(|it| it.0 == address) {
        return Ok(vec![*found]);
    }
    let Some((host, port)) = split(address) else {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "not of the form host:port"));
    };
    Ok((host, port).to_socket_addrs()?.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_needs_no_lookup_while_it_is_pinned() {
        let found = "127.0.0.9:8".parse().unwrap();
        let pinned = Pinned::new("localhost:8", found);
        assert_eq!(resolve("localhost:8"), [found]);
        drop(pinned);
        assert!(!resolve("localhost:8").contains(&found));
    }

    #[test]
    fn an_address_is_itself_and_a_name_is_looked_up() {
        for address in ["10.0.0.9:7", "[::1]:7"] {
            assert_eq!(resolve(address), [address.parse::<SocketAddr>().unwrap()]);
        }
        let local = resolve("localhost:7");
        assert!(!local.is_empty() && local.iter().all(|it| it.ip().is_loopback()), "{local:?}");
        for nothing in ["localhost", "localhost:x", "[::1]", "no such host:7", ""] {
            assert!(resolve(nothing).is_empty(), "{nothing}");
        }
    }
}
