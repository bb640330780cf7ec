//! Brings back a node that was removed only because it was unreachable. Member ids are never
//! reused, so it restarts and joins as a new member. A node that an operator removed stays out.

use super::member::MemberState;
use crate::net::frame::{Refusal, RefusalKind};
use crate::node::shared::Shared;
use crate::node::shared::lifecycle::Ending;
use crate::node::shared::status::state::{NodeEvent, NodeState};
use crate::raft::Raft;

pub(super) fn tick(MemberState { raft, links, .. }: &mut MemberState, shared: &Shared) {
    links.set_removed_for_silence(raft.removed_for_silence());
    // A node that can receive but not send learns of its removal from the log.
    if raft.removed_for_silence().any(|id| id == raft.id()) {
        restart_if_removed(raft, shared);
    }
}

/// Handles a peer's refusal of a link. Peers report a removal only once it is committed.
#[cold]
pub(super) fn on_refused(raft: &Raft, shared: &Shared, refusal: &Refusal) {
    if refusal.kind == RefusalKind::Removed && shared.lifecycle.report(NodeEvent::Removed) {
        log::warn!("this node has been removed from its cluster");
    }
    if refusal.invites_to_rejoin() {
        restart_if_removed(raft, shared);
    }
}

fn restart_if_removed(raft: &Raft, shared: &Shared) {
    if shared.lifecycle.state() != NodeState::Removed {
        return;
    }
    let members = raft.configuration().members.iter().map(|it| it.client_address.clone());
    // A node that was removed while it was joining may have no configuration.
    let mut addresses: Vec<_> = members.chain(shared.lifecycle.join_addresses()).collect();
    addresses.retain(|address| *address != shared.identity.client_address);
    addresses.sort();
    addresses.dedup();
    if !addresses.is_empty() && shared.lifecycle.rejoins_through.set(addresses).is_ok() {
        log::warn!("this node was unreachable for longer than silent-voter-timeout; rejoining");
        shared.lifecycle.end(Ending::Restart);
    }
}
