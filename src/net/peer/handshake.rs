//! Handshake validation, which enforces the rules of volatile identity (see [`crate::raft`]). Each
//! side of a link checks the other's hello. Anyone can provoke a refusal, and until the cluster key
//! is required, ids alone admit a peer. So no refusal states an expected id.

use super::{Links, Peer};
use crate::engine::command::table;
use crate::level::Level;
use crate::net::frame::{FrameError, Hello, Purpose, Refusal, RefusalKind};
use crate::numbers::{Boot, ClusterId, MemberId};
use crate::raft::types::Configuration;

/// The reason that tells a removed member to rejoin. Nodes match on it.
const MAY_REJOIN: &str = "REMOVED: the member was unreachable for too long, and may rejoin";

impl Refusal {
    pub(crate) fn invites_to_rejoin(&self) -> bool {
        self.kind == RefusalKind::Removed && self.reason == MAY_REJOIN
    }
}

impl Links {
    /// Sets the members that are told to rejoin, once their removal is committed.
    pub(crate) fn set_removed_for_silence(&mut self, ids: impl Iterator<Item = MemberId>) {
        self.committed.removed_for_silence.clear();
        self.committed.removed_for_silence.extend(ids);
    }
}

/// The identity of this node in its cluster.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) cluster: ClusterId,
    pub(crate) member: MemberId,
    pub(crate) slot: String,
    pub(crate) boot: Boot,
    /// The `host:port` at which peers reach this node. Earlier incarnations of the node had the
    /// same address.
    pub(crate) peer_address: String,
}

/// The members of the newest configuration that is known to be committed.
#[derive(Default)]
pub(super) struct Committed {
    members: Vec<MemberId>,
    /// The highest member id in any configuration so far.
    highest: MemberId,
    names: Vec<String>,
    removed_for_silence: Vec<MemberId>,
}

impl Committed {
    pub(super) fn follow(&mut self, configuration: &Configuration) {
        self.members.clear();
        self.members.extend(configuration.members.iter().map(|member| member.id));
        self.highest = self.members.iter().copied().fold(self.highest, MemberId::max);
        self.names = configuration.members.iter().map(|member| member.slot.clone()).collect();
    }

    /// Whether `id` is higher than every member id known from the log.
    pub(super) fn is_future(&self, id: MemberId) -> bool {
        id > self.highest
    }

    /// Whether member `id` has left the cluster. A member's id is the index of its admission entry,
    /// and all entries up to `highest` are committed, so any future member has a higher id.
    fn is_former(&self, id: MemberId) -> bool {
        id <= self.highest && !self.members.contains(&id)
    }

    /// A node whose name another process has taken would only compete with that process.
    fn may_rejoin(&self, hello: &Hello) -> bool {
        let id = MemberId(hello.member);
        self.removed_for_silence.contains(&id)
            && self.is_former(id)
            && !self.names.contains(&hello.slot)
    }
}

impl Identity {
    pub(super) fn hello(&self, to: MemberId, purpose: Purpose) -> Hello {
        Hello {
            purpose,
            commands: table::fingerprint(),
            cluster: self.cluster,
            slot: self.slot.clone(),
            boot: self.boot,
            member: self.member.0,
            to: to.0,
        }
    }
}

/// Returns the index of the peer that sent the hello, or the reason for refusing it.
pub(super) fn check(
    mine: &Identity,
    peers: &[Peer],
    committed: &Committed,
    (hello, level): (&Hello, Level),
) -> Result<usize, Refusal> {
    if level < Level::LOWEST {
        let (slot, version) = (&hello.slot, Level::LOWEST.first_version());
        let reason = format!(
            "{slot} supports only level {level}, which is too old: upgrade it to {version} first"
        );
        return Err(refusal(RefusalKind::Version, reason));
    }
    // The addressee does not matter: every member may have restarted while the sender was away.
    if hello.cluster == mine.cluster && committed.may_rejoin(hello) {
        return Err(refusal(RefusalKind::Removed, MAY_REJOIN.to_owned()));
    }
    check_party(mine, hello)?;
    let id = MemberId(hello.member);
    let is_it = |peer: &Peer| peer.id == id && peer.leaving_since_ms.is_none();
    let Some(position) = peers.iter().position(is_it) else {
        return Err(match committed.is_former(id) {
            true => refusal(RefusalKind::Removed, format!("REMOVED: {id} is no longer a member")),
            false => refusal(RefusalKind::Unknown, format!("{id} is not a known member")),
        });
    };
    if let Some(known) = &peers[position].known {
        if known.slot != hello.slot {
            let reason = format!("member {id} is not named {}", hello.slot);
            return Err(refusal(RefusalKind::Slot, reason));
        }
        if known.boot != hello.boot {
            let reason = format!("member {id} has another incarnation id");
            return Err(refusal(RefusalKind::Boot, reason));
        }
    }
    Ok(position)
}

/// Checks that the hello is addressed to this node and comes from a different, compatible node.
fn check_party(mine: &Identity, hello: &Hello) -> Result<(), Refusal> {
    if hello.commands != table::fingerprint() {
        let (expected, came) = (table::fingerprint(), hello.commands);
        let reason = format!("this node's command table is {expected:016x}, not {came:016x}");
        return Err(refusal(RefusalKind::Commands, reason));
    }
    if hello.cluster != mine.cluster {
        let reason = "the two nodes belong to different clusters".to_owned();
        return Err(refusal(RefusalKind::Cluster, reason));
    }
    if hello.boot == mine.boot {
        let reason = "the process has connected to itself".to_owned();
        return Err(refusal(RefusalKind::Itself, reason));
    }
    if hello.to != mine.member.0 {
        let reason = format!("this node is not member {}", hello.to);
        return Err(refusal(RefusalKind::Addressee, reason));
    }
    Ok(())
}

/// The refusal for a node with a different protocol version. That node can decode only the version
/// in the prefix.
pub(super) fn other_version(error: &FrameError) -> Option<Refusal> {
    match error {
        FrameError::Version(_) => Some(refusal(RefusalKind::Version, error.to_string())),
        _ => None,
    }
}

pub(super) fn refusal(kind: RefusalKind, reason: String) -> Refusal {
    Refusal { kind, reason }
}
