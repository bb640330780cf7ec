//! Where Redis Cluster clients connect from.
//!
//! Such a client asks every node for PUBSUB or CLIENT LIST, and adds up the replies. It fetches the
//! slot map on one connection and sends those commands on others, so it is recognized by its
//! *source*: its IP address and the name of its library.
//!
//! Nodes announce sources to each other through the log, for as long as those have a connection.
//! That also informs new members, and makes up for lost announcements. A node that stops announces
//! all that it knows.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Mutex;

use rapidhash::v3::rapidhash_v3;

use crate::node::stats::lock;
use crate::numbers::Millis;

/// Beyond this many sources, a new one replaces the one that was announced longest ago.
const SOURCES_MAX: usize = 4096;

/// How often a source is announced while it has a connection.
const RENEWAL_MS: Millis = 5000;

/// A source is forgotten this long after its last announcement. Pools close idle connections, and
/// open new ones without fetching the map again.
const EXPIRY_MS: Millis = 10 * 60_000;

/// Starts an announcement, which shares RAFT.SEND with [`super::node_message::NodeMessage`].
const ANNOUNCEMENT: &[u8] = b"\xffclient sources\xff";

const ADDRESS_BYTES: usize = 16;
const SOURCE_BYTES: usize = ADDRESS_BYTES + size_of::<u64>();

/// An IPv6 or IPv4-mapped address, followed by a hash of the library's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Source([u8; SOURCE_BYTES]);

impl Source {
    pub fn new(address: IpAddr, library: &[u8]) -> Self {
        let address: Ipv6Addr = match address {
            IpAddr::V4(address) => address.to_ipv6_mapped(),
            IpAddr::V6(address) => address,
        };
        let mut bytes = [0; SOURCE_BYTES];
        bytes[..ADDRESS_BYTES].copy_from_slice(&address.octets());
        bytes[ADDRESS_BYTES..].copy_from_slice(&rapidhash_v3(library).to_le_bytes());
        Self(bytes)
    }
}

pub(crate) fn encode(sources: &[Source]) -> Vec<u8> {
    ANNOUNCEMENT.iter().chain(sources.iter().flat_map(|it| &it.0)).copied().collect()
}

/// Returns `None` if the message is not an announcement.
pub(crate) fn decode(message: &[u8]) -> Option<impl Iterator<Item = Source>> {
    let (sources, rest) = message.strip_prefix(ANNOUNCEMENT)?.as_chunks();
    rest.is_empty().then(|| sources.iter().copied().map(Source))
}

#[derive(Default)]
pub(crate) struct ClientSources {
    /// When each was last announced, by any node.
    announced: Mutex<HashMap<Source, Millis>>,
    /// The last connection that got one node's count only because of its source, and when.
    last_guess: Mutex<Option<(IpAddr, Millis)>>,
}

impl ClientSources {
    /// Records an announcement.
    pub fn add(&self, source: Source, now_ms: Millis) {
        let mut all = lock(&self.announced);
        if all.insert(source, now_ms).is_none() && all.len() > SOURCES_MAX {
            let oldest = all.iter().min_by_key(|it| it.1).map(|it| *it.0);
            oldest.and_then(|it| all.remove(&it));
        }
    }

    pub fn all(&self) -> Vec<Source> {
        lock(&self.announced).keys().copied().collect()
    }

    pub fn contains(&self, source: Source) -> bool {
        lock(&self.announced).contains_key(&source)
    }

    /// Forgets the sources that have expired. Returns those of `connected` that must be announced
    /// now, which it records.
    pub fn renew(&self, connected: impl Iterator<Item = Source>, now_ms: Millis) -> Vec<Source> {
        let mut all = lock(&self.announced);
        let mut due = Vec::new();
        if all.values().any(|at_ms| at_ms + RENEWAL_MS <= now_ms) {
            for source in connected {
                if let Some(at_ms) = all.get_mut(&source).filter(|it| **it + RENEWAL_MS <= now_ms) {
                    *at_ms = now_ms;
                    due.push(source);
                }
            }
            all.retain(|_, at_ms| now_ms < *at_ms + EXPIRY_MS);
        }
        due
    }

    pub fn note_guess(&self, address: IpAddr, now_ms: Millis) {
        *lock(&self.last_guess) = Some((address, now_ms));
    }

    /// The address of a client that may recently have been mistaken for a cluster client.
    pub fn recent_guess(&self, now_ms: Millis) -> Option<IpAddr> {
        lock(&self.last_guess).filter(|it| now_ms < it.1 + EXPIRY_MS).map(|it| it.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(address: &str, library: &str) -> Source {
        Source::new(address.parse().unwrap(), library.as_bytes())
    }

    #[test]
    fn an_announcement_identifies_the_address_and_the_library() {
        let sent = [source("10.0.0.1", "redis-py"), source("::1", "")];
        let known = ClientSources::default();
        decode(&encode(&sent)).unwrap().for_each(|it| known.add(it, 0));
        assert!(known.contains(source("::ffff:10.0.0.1", "redis-py")) && known.contains(sent[1]));
        assert!(!known.contains(source("10.0.0.1", "")));
        assert!(!known.contains(source("10.0.0.2", "redis-py")));
        assert!(decode(&encode(&sent)[1..]).is_none());
        assert!(decode(&[&encode(&sent)[..], b"x"].concat()).is_none());
    }

    #[test]
    fn a_source_lasts_while_it_has_a_connection() {
        let [stays, leaves, ordinary] = ["a", "b", "c"].map(|it| source("10.0.0.1", it));
        let known = ClientSources::default();
        [stays, leaves].into_iter().for_each(|it| known.add(it, 0));
        let renew = |now_ms| known.renew([stays, stays, ordinary].into_iter(), now_ms);
        assert_eq!(renew(RENEWAL_MS - 1), []);
        assert_eq!(renew(RENEWAL_MS), [stays]);
        assert!(known.contains(leaves));
        assert_eq!(renew(EXPIRY_MS), [stays]);
        assert_eq!([stays, leaves, ordinary].map(|it| known.contains(it)), [true, false, false]);
    }

    #[test]
    fn the_oldest_source_makes_room() {
        let (known, nth) = (ClientSources::default(), |n: usize| source("::1", &n.to_string()));
        (0..=SOURCES_MAX).for_each(|n| known.add(nth(n), n as Millis));
        assert_eq!([0, 1, SOURCES_MAX].map(|n| known.contains(nth(n))), [false, true, true]);
    }

    #[test]
    fn a_guess_is_reported_for_a_limited_time() {
        let (known, address) = (ClientSources::default(), IpAddr::from([10, 0, 0, 1]));
        assert_eq!(known.recent_guess(0), None);
        known.note_guess(address, 0);
        assert_eq!(
            [EXPIRY_MS - 1, EXPIRY_MS].map(|it| known.recent_guess(it)),
            [Some(address), None]
        );
    }
}
