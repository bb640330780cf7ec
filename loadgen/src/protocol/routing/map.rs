//! The slot map of CLUSTER SLOTS, and the redirections that correct it.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

use mayfly::client::Reply;
use mayfly::engine::base::slot::SLOT_COUNT;

/// Which nodes serve each hash slot. It has at least one shard.
#[derive(Debug, PartialEq, Eq)]
pub struct Map {
    /// The nodes of each shard, with its primary first. None is empty.
    shards: Vec<Vec<SocketAddr>>,
    /// For each slot, an index into `shards`. A slot without an owner is sent to the first shard,
    /// which replies with an error or a redirection.
    owners: Vec<u16>,
    /// The nodes that were announced by name.
    hosts: HashMap<SocketAddr, String>,
}

impl Map {
    /// Parses the reply of the node `from`, and resolves the host names in it. `None` if it names
    /// no slot with a usable node.
    pub fn parse(reply: &Reply, from: SocketAddr) -> Option<Self> {
        let Reply::Array(ranges) = reply else { return None };
        let owners = vec![0; SLOT_COUNT.into()];
        let mut map = Self { shards: Vec::new(), owners, hosts: HashMap::new() };
        let mut resolved = HashMap::new();
        for range in ranges.iter().take(SLOT_COUNT.into()) {
            let Reply::Array(range) = range else { return None };
            let [Reply::Integer(first), Reply::Integer(last), nodes @ ..] = &range[..] else {
                return None;
            };
            let slots = usize::try_from(*first).ok()?..=usize::try_from(*last).ok()?;
            let resolve = |endpoint| {
                *resolved.entry(endpoint).or_insert_with(|| map.resolve(endpoint, from.ip()))
            };
            let nodes: Vec<_> = nodes.iter().filter_map(endpoint).filter_map(resolve).collect();
            let Some(primary) = nodes.first() else { continue };
            let known = map.shards.iter().position(|shard| shard[0] == *primary);
            let shard = known.unwrap_or_else(|| {
                map.shards.push(nodes);
                map.shards.len() - 1
            });
            map.owners.get_mut(slots)?.fill(shard as u16);
        }
        (!map.shards.is_empty()).then_some(map)
    }

    fn resolve(&mut self, (host, port): (&str, u16), from: IpAddr) -> Option<SocketAddr> {
        if let Some(ip) = ip_of(host, from) {
            return Some(SocketAddr::new(ip, port));
        }
        // A node may listen on only one of its addresses. Prefer the family that already works.
        let found = (host, port).to_socket_addrs().ok()?;
        let address = found.min_by_key(|it| it.is_ipv4() != from.is_ipv4())?;
        self.hosts.insert(address, host.to_owned());
        Some(address)
    }

    /// The primary of the slot's shard for attempt 0, and then each of its nodes in turn, since any
    /// node of a Mayfly shard serves its slots.
    pub fn node_for(&self, slot: u16, attempt: usize) -> SocketAddr {
        self.node_of(self.owners[usize::from(slot)].into(), attempt)
    }

    /// Like [`Self::node_for`], for a shard by its number, which wraps around.
    pub fn node_of(&self, shard: usize, attempt: usize) -> SocketAddr {
        let nodes = &self.shards[shard % self.shards.len()];
        nodes[attempt % nodes.len()]
    }

    pub fn primaries(&self) -> impl ExactSizeIterator<Item = SocketAddr> {
        self.shards.iter().map(|nodes| nodes[0])
    }

    pub fn nodes(&self) -> impl Iterator<Item = SocketAddr> {
        self.shards.iter().flatten().copied()
    }

    pub fn host_of(&self, address: SocketAddr) -> Option<&str> {
        self.hosts.get(&address).map(String::as_str)
    }
}

/// The host and port of a node in CLUSTER SLOTS. `None` for `?`, which stands for an unknown host.
fn endpoint(node: &Reply) -> Option<(&str, u16)> {
    let Reply::Array(fields) = node else { return None };
    let (host, port) = match &fields[..] {
        [Reply::Bulk(host), Reply::Integer(port), ..] => (str::from_utf8(host).ok()?, port),
        [Reply::Nil, Reply::Integer(port), ..] => ("", port),
        _ => return None,
    };
    (host != "?").then_some((host, u16::try_from(*port).ok()?))
}

/// An empty host means the node that replied. `None` for a host name.
fn ip_of(host: &str, from: IpAddr) -> Option<IpAddr> {
    let host = host.trim_start_matches('[').trim_end_matches(']');
    if host.is_empty() { Some(from) } else { host.parse().ok() }
}

/// A MOVED or ASK reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Redirection {
    pub is_ask: bool,
    /// `None` for a host name, since resolving it would block a worker's other connections.
    pub to: Option<SocketAddr>,
}

impl Redirection {
    /// Parses the text of an error from the node `from`.
    pub fn parse(error: &[u8], from: SocketAddr) -> Option<Self> {
        let mut words = str::from_utf8(error).ok()?.split(' ');
        let (code @ ("MOVED" | "ASK"), _slot) = (words.next()?, words.next()?) else { return None };
        let (host, port) = words.next()?.rsplit_once(':')?;
        let port = port.parse().ok()?;
        let to = ip_of(host, from.ip()).map(|ip| SocketAddr::new(ip, port));
        Some(Self { is_ask: code == "ASK", to })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    fn range(first: i64, last: i64, nodes: &[(&str, i64)]) -> Reply {
        let node = |(host, port): &(&str, i64)| {
            Reply::Array(vec![Reply::Bulk(host.as_bytes().to_vec()), Reply::Integer(*port)])
        };
        let bounds = [first, last].map(Reply::Integer);
        Reply::Array(bounds.into_iter().chain(nodes.iter().map(node)).collect())
    }

    fn parse(ranges: Vec<Reply>) -> Option<Map> {
        Map::parse(&Reply::Array(ranges), address("127.0.0.9:1"))
    }

    #[test]
    fn a_slot_goes_to_its_primary_and_then_to_the_other_nodes() {
        let first = [("127.0.0.1", 1), ("", 2), ("?", 3)];
        let second = [("localhost", 4)];
        let map = parse(vec![range(0, 9, &first), range(10, 19, &second), range(20, 29, &first)]);
        let map = map.unwrap();
        assert!(map.primaries().eq(["127.0.0.1:1", "127.0.0.1:4"].map(address)));
        let ports = [9, 10, 19, 20, 16383].map(|slot| map.node_for(slot, 0).port());
        assert_eq!(ports, [1, 4, 4, 1, 1]);
        assert_eq!(
            [map.node_for(0, 1), map.node_for(0, 2)],
            ["127.0.0.9:2", "127.0.0.1:1"].map(address)
        );
        assert_eq!(map.host_of(address("127.0.0.1:4")), Some("localhost"));
    }

    #[test]
    fn an_empty_or_malformed_map_is_rejected() {
        let node = [("127.0.0.1", 1)];
        assert_eq!(parse(Vec::new()), None);
        for bad in [range(0, 16384, &node), range(-1, 5, &node), range(0, 5, &[]), Reply::Nil] {
            assert_eq!(parse(vec![bad]), None);
        }
    }

    #[test]
    fn redirections_name_a_server() {
        let cases = [
            ("MOVED 3999 127.0.0.1:6381", Some((false, Some("127.0.0.1:6381")))),
            ("MOVED 0 :7001", Some((false, Some("10.0.0.1:7001")))),
            ("MOVED 0 ::1:7001", Some((false, Some("[::1]:7001")))),
            ("MOVED 0 [::1]:7001", Some((false, Some("[::1]:7001")))),
            ("MOVED 0 node.example:7001", Some((false, None))),
            ("ASK 3999 127.0.0.1:6381", Some((true, Some("127.0.0.1:6381")))),
            ("MOVED 0 10.0.0.1", None),
            ("MOVED", None),
            ("ERR 0 127.0.0.1:6381", None),
        ];
        for (text, expected) in cases {
            let expected = expected.map(|(is_ask, to)| Redirection { is_ask, to: to.map(address) });
            let found = Redirection::parse(text.as_bytes(), address("10.0.0.1:1"));
            assert_eq!(found, expected, "{text}");
        }
    }
}
