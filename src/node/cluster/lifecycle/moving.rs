//! The stage of a shutdown in which clients with maintenance notifications reconnect elsewhere.
//!
//! The node has closed its listeners by then, so a load balancer cannot send them back to it, and
//! it still serves the connections that it has.

use std::net::IpAddr;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::config::{HostPort, MovingEndpoint};
use crate::node::shared::Shared;
use crate::node::shared::mail::payloads::moving::{Destination, Move};
use crate::node::shared::mail::{ConnectionOrder, Mailbox, ToNet};

/// The pause between two counts of the clients.
const PAUSE: Duration = Duration::from_millis(20);

/// Notifies the clients, and waits until they have left or the deadline has passed.
///
/// `staying` returns the client addresses of the nodes that can take them. The wait also ends once
/// there are none.
pub(super) fn move_clients(
    shared: &Shared,
    endpoint: &MovingEndpoint,
    nets: &[Mailbox<ToNet>],
    deadline: Instant,
    staying: &dyn Fn() -> Vec<String>,
) {
    let id = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |it| it.as_millis() as u64);
    let mut remaining = 0;
    while Instant::now() < deadline {
        let Some(destination) = destination(shared, endpoint, &staying()) else { break };
        let (sender, counts) = flume::unbounded();
        for net in nets {
            let (destination, remaining) = (destination.clone(), sender.clone());
            net.send(ConnectionOrder::Move(Box::new(Move {
                id,
                destination,
                deadline,
                remaining,
            })));
        }
        let count = nets.iter().map(|_| counts.recv_deadline(deadline).ok()).sum::<Option<usize>>();
        match count {
            None => break,
            Some(0) => return,
            Some(count) if remaining == 0 => {
                log::info!("waiting for {count} clients to reconnect elsewhere");
                remaining = count;
            }
            Some(count) => remaining = count,
        }
        thread::sleep(PAUSE);
    }
    if remaining > 0 {
        log::info!("closing {remaining} clients that have not reconnected elsewhere");
    }
}

/// `None` if no node is left to serve the clients.
fn destination(
    shared: &Shared,
    endpoint: &MovingEndpoint,
    staying: &[String],
) -> Option<Destination> {
    let own =
        HostPort::parse(&shared.identity.client_address).ok().filter(|_| !staying.is_empty())?;
    let is_local =
        own.host == "localhost" || own.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let has_other_shards = shared.shards.own.get().is_some_and(|it| it.view().others().count() > 0);
    // A load balancer may lead to another shard, and cluster clients can reach every node.
    let endpoint = match endpoint {
        MovingEndpoint::Fixed(_) | MovingEndpoint::Auto if has_other_shards => {
            &MovingEndpoint::Nodes
        }
        endpoint => endpoint,
    };
    Some(match endpoint {
        MovingEndpoint::Fixed(endpoint) => Destination::Fixed(endpoint.clone()),
        MovingEndpoint::None => Destination::Configured,
        // A node cannot tell whether a client came through a proxy or NAT, and so whether it can
        // reach the other nodes.
        MovingEndpoint::Auto if !is_local => Destination::Configured,
        MovingEndpoint::Auto | MovingEndpoint::Nodes => {
            let others = staying.iter().filter_map(|address| HostPort::parse(address).ok());
            // Clients cannot parse an IPv6 address in a notification.
            let others = others.filter(|other| !other.host.contains(':')).collect();
            Destination::Nodes {
                others,
                advertised_port: own.port,
                local_port: shared.identity.port,
            }
        }
    })
}

#[test]
fn by_default_only_a_local_cluster_sends_clients_to_its_nodes() {
    use crate::node::shared::identity::Identity;

    let at = |own: &str, endpoint, staying: &[&str]| {
        let shared =
            Shared::new(Identity { client_address: own.into(), port: 9, ..Identity::for_test() });
        destination(
            &shared,
            &endpoint,
            &staying.iter().map(|it| it.to_string()).collect::<Vec<_>>(),
        )
    };
    let others = vec![HostPort::parse("b:2").unwrap()];
    let nodes = Some(Destination::Nodes { others, advertised_port: 1, local_port: 9 });
    let staying = ["b:2", "[::1]:3"];
    assert_eq!(at("127.0.0.1:1", MovingEndpoint::Auto, &staying), nodes);
    assert_eq!(at("10.0.0.1:1", MovingEndpoint::Nodes, &staying), nodes);
    assert_eq!(at("10.0.0.1:1", MovingEndpoint::Auto, &staying), Some(Destination::Configured));
    assert_eq!(at("127.0.0.1:1", MovingEndpoint::None, &staying), Some(Destination::Configured));
    assert_eq!(at("127.0.0.1:1", MovingEndpoint::None, &[]), None);
}
