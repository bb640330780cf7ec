//! RAFT.CLUSTER ADDRESSES, with which a node asks another who it is and where the members are.
//!
//! The reply is one array: the node's announced client address, followed by a host name and an IP
//! address for each member whose address it has learned from its links.

use std::sync::atomic::Ordering;

use crate::base::limits::MEMBERS_MAX;
use crate::client::{self, Client};
use crate::engine::base::reply::Reply;
use crate::net::resolve::{LearnedHost, learned_hosts};
use crate::node::host::tasks::client::Transport;
use crate::node::shared::Shared;

pub(crate) struct Addresses {
    /// The announced client address of the node that replied.
    pub(crate) own: String,
    pub(crate) hosts: Vec<LearnedHost>,
}

pub(crate) fn write(shared: &Shared, reply: &mut Reply) {
    // What a node knows before it is a member is second-hand, and may be out of date.
    let is_member = shared.raft.member.load(Ordering::Relaxed) != 0;
    let hosts = if is_member { learned_hosts() } else { Vec::new() };
    reply.array(1 + 2 * hosts.len());
    reply.bulk(shared.identity.client_address.as_bytes());
    for (name, ip) in hosts {
        reply.bulk(name.as_bytes());
        reply.bulk(ip.to_string().as_bytes());
    }
}

/// `None` if the request fails, or the server does not know it.
pub(crate) fn ask(client: &mut Client) -> Option<Addresses> {
    futures_lite::future::block_on(ask_over(client))
}

pub(crate) async fn ask_over(client: &mut impl Transport) -> Option<Addresses> {
    let client::Reply::Array(items) = client.request(&["RAFT.CLUSTER", "ADDRESSES"]).await.ok()?
    else {
        return None;
    };
    let text = |item: &client::Reply| match item {
        client::Reply::Bulk(bytes) => String::from_utf8(bytes.clone()).ok(),
        _ => None,
    };
    let (own, hosts) = items.split_first()?;
    let host = |[name, ip]: &[client::Reply; 2]| Some((text(name)?, text(ip)?.parse().ok()?));
    let hosts = hosts.as_chunks().0.iter().take(MEMBERS_MAX).map(host).collect::<Option<_>>()?;
    Some(Addresses { own: text(own)?, hosts })
}
