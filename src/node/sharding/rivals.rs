//! Finds shards that serve slots of this one, and starts a [dispute](crate::shard::Dispute).
//!
//! That takes shards that have started or recovered with outdated options while this one was cut
//! off. It meets them at the addresses of their predecessors, or through its seeds.

use std::cell::RefCell;

use super::link::{LinkError, ShardLink};
use super::peer::apply_if_new;
use super::{Local, seeds};
use crate::shard::{Record, Request, Shard, View};

/// Confronts the shards to which `theirs` gives slots of this one, unless they are unrelated.
/// Nothing is retried here: the next probe finds the same view.
pub(super) async fn confront(local: &Local, theirs: &View) {
    let Ok(shard) = local.shard() else { return };
    let ours = shard.view();
    if ours.is_abandoned_in(theirs) {
        // This supersedes the shard.
        let _ = local.own().apply(&Request::Learn { view: theirs.clone(), to: None }).await;
        return;
    }
    let slots = ours.map.slots_of(&ours.name);
    let is_rival =
        |it: &&Record| it.name != ours.name && theirs.map.slots_of(&it.name).overlaps(&slots);
    let rivals: Vec<_> = theirs.members().filter(is_rival).collect();
    if rivals.is_empty() || !shares_slots(local, ours, theirs).await {
        return;
    }
    for rival in rivals {
        for node in &rival.details.nodes {
            match contest(local, &mut local.link_to(&node.address), rival).await {
                Ok(()) => break,
                Err(error) => log::debug!("cannot compare claims with '{}': {error}", rival.name),
            }
        }
    }
}

/// [`View::shares_slots_with`] cannot wait, so the shards that must be gone are probed afterwards.
async fn shares_slots(local: &Local, ours: &View, theirs: &View) -> bool {
    let assumed_gone = RefCell::new(Vec::new());
    let shares = ours.shares_slots_with(theirs, |record| {
        assumed_gone.borrow_mut().push(record.clone());
        true
    });
    for record in assumed_gone.into_inner() {
        if seeds::check_gone(local, &record, ours.own().incarnation.cluster).await.is_err() {
            return false;
        }
    }
    shares
}

async fn contest(local: &Local, link: &mut ShardLink, rival: &Record) -> Result<(), LinkError> {
    let is_meant = |it: &Shard| it.is_valid() && it.view().own().incarnation == rival.incarnation;
    let theirs = link.state().await?.filter(is_meant).ok_or_else(|| link.fail_unexpected())?;
    let ours = local.shard()?;
    if theirs.view().is_abandoned_in(ours.view()) {
        let (view, to) = (ours.view().clone(), Some(rival.incarnation.cluster));
        return link.apply(&Request::Learn { view, to }).await.map(drop);
    }
    // A failure on one side must not spare the other.
    let here = apply_if_new(&mut local.own(), &ours, &theirs.challenge(ours.view())).await;
    apply_if_new(link, &theirs, &ours.challenge(theirs.view())).await.and(here)
}
