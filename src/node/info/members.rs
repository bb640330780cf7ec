//! Members as Redis tools see them: addresses, run ids and replicas.

use crate::node::stats::report::RaftReport;
use crate::numbers::{Boot, MemberId};
use crate::raft::PeerStatus;

/// Splits an address into host and port, without the brackets of IPv6.
pub fn host_and_port(address: &str) -> (&str, u16) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "0"));
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    (host, port.parse().unwrap_or(0))
}

/// Identifies one process of a node, in the 40 hexadecimal digits that Redis's tools expect: the
/// boot id, followed by its first eight digits again.
pub fn run_id(boot: Boot) -> String {
    let digits = format!("{boot:032x}");
    format!("{digits}{}", &digits[..8])
}

/// Another member as ROLE and INFO replication list it.
pub struct Replica<'a> {
    pub id: MemberId,
    pub host: &'a str,
    pub port: u16,
    pub match_index: u64,
}

/// The replicas of this node; none if it does not lead.
pub fn replicas(raft: &RaftReport) -> Vec<Replica<'_>> {
    let Some(status) = &raft.status else { return Vec::new() };
    let replica = |peer: &PeerStatus| {
        let member = status.configuration.member(peer.id)?;
        let (host, port) = host_and_port(&member.client_address);
        Some(Replica { id: peer.id, host, port, match_index: peer.match_index.0 })
    };
    status.peers.iter().filter(|peer| peer.id != status.id).filter_map(replica).collect()
}
