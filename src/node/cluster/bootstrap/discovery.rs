//! The reply to RAFT.CLUSTER STATE, in which a node reports its identity, its cluster and the nodes
//! that it has seen.

use std::sync::Arc;

use super::restore::Offer;
use crate::backup::cold_start::Inventory;
use crate::client;
use crate::engine::base::reply::Reply;
use crate::node::shared::mail::LoadFile;
use crate::numbers::{Boot, ClusterId};
use crate::raft::{Answer, FreshNode};

/// Fields per node in a reply: node name, incarnation id, client address, peer address.
const NODE_FIELDS: usize = 4;

/// Writes the reply to RAFT.CLUSTER STATE: this node, then its cluster (empty without one), then
/// the nodes that it sees, or its cluster's initial members. A listed node with `--load` adds
/// whether it has the file, and its inventory.
pub(crate) fn write_state(
    reply: &mut Reply,
    own: &FreshNode,
    cluster: Option<ClusterId>,
    nodes: &[FreshNode],
    file: LoadFile,
    inventory: Option<&Inventory>,
) {
    let cluster = cluster.map_or(String::new(), |cluster| format!("{cluster:032x}"));
    let has_file = match file {
        LoadFile::NotConfigured => None,
        LoadFile::Missing | LoadFile::Folder => Some(0),
        LoadFile::Present => Some(1),
        LoadFile::Backup(stamp) => Some(stamp as i64),
    };
    let fields = has_file.and(inventory).map(Inventory::fields);
    reply.array(3 + usize::from(has_file.is_some()) + fields.as_ref().map_or(0, Vec::len));
    write_nodes(reply, std::slice::from_ref(own));
    reply.bulk(cluster.as_bytes());
    write_nodes(reply, nodes);
    if let Some(has_file) = has_file {
        reply.integer(has_file);
    }
    fields.iter().flatten().for_each(|(_, value)| reply.bulk(value.as_bytes()));
}

/// Reads from a reply what the node can load.
pub(super) fn offer(reply: &client::Reply) -> Offer {
    let client::Reply::Array(items) = reply else { return Offer::default() };
    let file = match items.get(3) {
        None => LoadFile::NotConfigured,
        Some(client::Reply::Integer(1)) => LoadFile::Present,
        Some(client::Reply::Integer(stamp @ 2..)) => LoadFile::Backup(stamp.unsigned_abs()),
        Some(_) => LoadFile::Missing,
    };
    let inventory = Inventory::from_values(items.iter().skip(4).filter_map(text));
    Offer { file, inventory: inventory.map(Arc::new) }
}

fn write_nodes(reply: &mut Reply, nodes: &[FreshNode]) {
    reply.array(nodes.len() * NODE_FIELDS);
    for node in nodes {
        reply.bulk(node.slot.as_bytes());
        reply.bulk(format!("{:032x}", node.boot).as_bytes());
        reply.bulk(node.client_address.as_bytes());
        reply.bulk(node.peer_address.as_bytes());
    }
}

/// The node that answers RAFT.CLUSTER STATE, and its cluster.
pub(crate) struct Identity {
    pub(crate) node: FreshNode,
    /// `None` if the node is not in a cluster.
    pub(crate) cluster: Option<ClusterId>,
}

/// Reads the identity from a reply; `None` if the reply is not one to RAFT.CLUSTER STATE.
pub(crate) fn identity(reply: &client::Reply) -> Option<Identity> {
    let client::Reply::Array(items) = reply else { return None };
    let [own, cluster, _, ..] = &items[..] else { return None };
    let [node] = &read_nodes(own)?[..] else { return None };
    let cluster = match text(cluster)? {
        "" => None,
        cluster => Some(hexadecimal(cluster)?),
    };
    Some(Identity { node: node.clone(), cluster })
}

/// Reads a whole reply to RAFT.CLUSTER STATE; `None` if it is another reply.
pub(crate) fn understand(reply: &client::Reply) -> Option<Answer> {
    let client::Reply::Array(items) = reply else { return None };
    let [own, cluster, nodes, ..] = &items[..] else { return None };
    let [node] = &read_nodes(own)?[..] else { return None };
    let nodes = read_nodes(nodes)?;
    Some(match text(cluster)? {
        "" => Answer::Fresh { node: node.clone(), seen: nodes },
        cluster => Answer::Member { cluster: hexadecimal(cluster)?, founders: nodes },
    })
}

fn read_nodes(reply: &client::Reply) -> Option<Vec<FreshNode>> {
    let client::Reply::Array(fields) = reply else { return None };
    let node = |fields: &[client::Reply]| {
        let [slot, boot, client_address, peer_address] = fields else { return None };
        let boot: Boot = hexadecimal(text(boot)?)?;
        Some(FreshNode {
            slot: text(slot)?.to_owned(),
            boot,
            client_address: text(client_address)?.to_owned(),
            peer_address: text(peer_address)?.to_owned(),
        })
    };
    fields.chunks(NODE_FIELDS).map(node).collect()
}

fn text(reply: &client::Reply) -> Option<&str> {
    match reply {
        client::Reply::Bulk(bytes) => std::str::from_utf8(bytes).ok(),
        _ => None,
    }
}

fn hexadecimal(text: &str) -> Option<u128> {
    u128::from_str_radix(text, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::base::reply::Protocol;
    use std::io::Write;
    use std::net::TcpListener;
    use std::thread;
    use std::time::Duration;

    fn node(slot: &str, boot: Boot) -> FreshNode {
        let address = |port: u16| format!("{slot}:{port}");
        let (client_address, peer_address) = (address(5001), address(15001));
        FreshNode { slot: slot.to_owned(), boot, client_address, peer_address }
    }

    /// The answer that is parsed from these bytes.
    fn parsed(bytes: Vec<u8>) -> Option<Answer> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let server = thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            stream.write_all(&bytes).unwrap();
            stream
        });
        let mut client = client::Client::connect(address, Duration::from_secs(10)).unwrap();
        let reply = client.call(&["RAFT.CLUSTER", "STATE"]).unwrap();
        server.join().unwrap();
        understand(&reply)
    }

    fn written(cluster: Option<ClusterId>, nodes: &[FreshNode]) -> Vec<u8> {
        let mut reply = Reply::new(Protocol::Resp2);
        write_state(&mut reply, &node("a", 7), cluster, nodes, LoadFile::NotConfigured, None);
        reply.buffer
    }

    #[test]
    fn a_written_state_is_parsed_back() {
        let nodes = vec![node("a", 7), node("b", u128::MAX)];
        let expected = Answer::Fresh { node: node("a", 7), seen: nodes.clone() };
        assert_eq!(parsed(written(None, &nodes)), Some(expected));
        let expected = Answer::Member { cluster: 255, founders: Vec::new() };
        assert_eq!(parsed(written(Some(255), &[])), Some(expected));
    }

    #[test]
    fn malformed_replies_are_rejected() {
        for bytes in [
            &b"+OK\r\n"[..],
            b"*0\r\n",
            b"*3\r\n*0\r\n$0\r\n\r\n*0\r\n",
            b"*3\r\n*1\r\n$1\r\na\r\n$0\r\n\r\n*0\r\n",
            b"*3\r\n*4\r\n$1\r\na\r\n$1\r\nx\r\n$1\r\nb\r\n$1\r\nc\r\n$0\r\n\r\n*0\r\n",
            b"*3\r\n*4\r\n$1\r\na\r\n$1\r\n1\r\n$1\r\nb\r\n$1\r\nc\r\n$1\r\nz\r\n*0\r\n",
        ] {
            assert_eq!(parsed(bytes.to_vec()), None, "{}", String::from_utf8_lossy(bytes));
        }
    }
}
