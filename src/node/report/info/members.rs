//! Members as Redis tools see them: addresses, run ids and replicas.

use crate::base::address::host_and_port;
use crate::node::shared::stats::report::RaftReport;
use crate::numbers::{Boot, MemberId};
use crate::raft::PeerStatus;

/// The incarnation id as the 40 hexadecimal digits that Redis tools expect. It has only 32, so the
/// first eight are repeated.
pub(crate) fn run_id(boot: Boot) -> String {
    let digits = format!("{boot:032x}");
    format!("{digits}{}", &digits[..8])
}

/// Another member as ROLE and INFO replication list it.
pub(crate) struct Replica<'a> {
    pub(crate) id: MemberId,
    pub(crate) host: &'a str,
    pub(crate) port: u16,
    pub(crate) match_index: u64,
    pub(crate) is_joining: bool,
}

/// The members that this node replicates to and can reach; empty unless it is the leader.
pub(crate) fn replicas(raft: &RaftReport) -> Vec<Replica<'_>> {
    let Some(status) = &raft.status else { return Vec::new() };
    let replica = |peer: &PeerStatus| {
        let member = status.configuration.member(peer.id)?;
        let (host, port) = host_and_port(&member.client_address);
        let is_joining = status.configuration.is_learner(peer.id) && !member.observer;
        Some(Replica { id: peer.id, host, port, match_index: peer.match_index.0, is_joining })
    };
    let others = status.peers.iter().filter(|peer| peer.id != status.id);
    others.filter(|peer| raft.reaches(peer.id)).filter_map(replica).collect()
}

/// The replication state of a member. Only the leader has it.
pub(crate) fn peer_of(raft: &RaftReport, id: MemberId) -> Option<&PeerStatus> {
    raft.status.as_ref()?.peers.iter().find(|peer| peer.id == id)
}
