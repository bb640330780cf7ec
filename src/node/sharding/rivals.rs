//! Finds shards that serve slots of this one, and starts a [dispute](crate::shard::Dispute).
//!
//! That takes shards that have started or recovered with outdated options while this one was cut
//! off. It meets them at the addresses of their predecessors, or through its seeds.

use super::link::{Link, LinkError};
use super::{Local, seeds};
use crate::shard::{self, Record, Shard, View};

/// Confronts the shards to which `theirs` gives slots of this one, unless they are unrelated.
/// Nothing is retried here: the next probe finds the same view.
pub(super) fn confront(local: &Local, theirs: &View) {
    let Ok(shard) = local.shard() else { return };
    let ours = shard.view();
    let (own, slots) = (ours.own().incarnation.cluster, ours.map.slots_of(&ours.name));
    let is_rival =
        |it: &&Record| it.name != ours.name && theirs.map.slots_of(&it.name).overlaps(&slots);
    let rivals: Vec<_> = theirs.members().filter(is_rival).collect();
    let is_gone = |record: &Record| seeds::check_gone(local, record, own).is_ok();
    if rivals.is_empty() || !ours.shares_slots_with(theirs, is_gone) {
        return;
    }
    for rival in rivals {
        for node in &rival.details.nodes {
            match contest(local, &mut local.link_to(&node.address), rival) {
                Ok(()) => break,
                Err(error) => log::debug!("cannot compare claims with '{}': {error}", rival.name),
            }
        }
    }
}

fn contest(local: &Local, link: &mut Link, rival: &Record) -> Result<(), LinkError> {
    let is_meant = |it: &Shard| it.view().own().incarnation == rival.incarnation;
    let theirs = link.state()?.filter(is_meant).ok_or_else(|| link.fail_unexpected())?;
    let ours = local.shard()?;
    // Either side may be at a level without disputes, which must not spare the other.
    let here = challenge(&theirs, &ours, &mut local.own());
    challenge(&ours, &theirs, link).and(here)
}

/// Appends an entry at `to`, unless it would change nothing.
fn challenge(from: &Shard, to: &Shard, link: &mut Link) -> Result<(), LinkError> {
    let (request, mut after) = (from.challenge(to.view()), Some(to.clone()));
    if to.is_valid() && shard::apply(&mut after, &request).is_ok() && after.as_ref() != Some(to) {
        link.apply(&request)?;
    }
    Ok(())
}
