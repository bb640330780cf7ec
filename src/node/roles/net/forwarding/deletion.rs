//! DELMATCH, and flushes that cover several shards.
//!
//! Running one twice would delete keys that were written in between. So it runs until each slot has
//! been cleared by a shard that owned it throughout, which [`STAMP`]s show, and is repeated only
//! where slots have moved. A DELMATCH whose host fails or stops is [resumed](RESUME) instead.

use std::collections::BTreeMap;

use crate::node::commands::delmatch::{Progress, incomplete, split_incomplete};
use crate::node::roles::net::upstream::protocol::{CATCH_UP, COMMAND, RESUME, STAMP, Stamp};
use crate::node::roles::net::upstream::queue::{Kind, Queue, Target};
use crate::node::roles::net::upstream::reader::{build, integer_of, is_error, text_of};
use crate::node::roles::net::upstream::topology::{Ownership, ShardId, Topology};
use crate::node::roles::net::upstream::{is_shard_down, no_owner};
use crate::shard::{Incarnation, SlotSet};

use super::split::failure;

const OK: &[u8] = b"+OK\r\n";

pub(super) struct Deletion {
    argv: Vec<Vec<u8>>,
    is_delmatch: bool,
    /// The slots that have yet to be cleared.
    left: SlotSet,
    /// A log index and a cursor are valid only in one incarnation of a shard.
    interrupted: BTreeMap<ShardId, (Option<Incarnation>, Progress)>,
    /// The keys that DELMATCH has deleted in all attempts.
    deleted: u64,
    /// Some attempt has succeeded.
    has_run: bool,
}

impl Deletion {
    pub(crate) fn new(argv: Vec<Vec<u8>>, is_delmatch: bool, whole_slot: Option<u16>) -> Self {
        let left = whole_slot.map_or_else(SlotSet::all, |slot| SlotSet::of(slot..=slot));
        Self { argv, is_delmatch, left, interrupted: BTreeMap::new(), deleted: 0, has_run: false }
    }

    /// Returns the reply, or sends the command to the owners of the slots that are left.
    pub(crate) fn step(mut self, queue: &mut Queue, topology: &Topology) -> Vec<u8> {
        let owners = topology.owners().into_iter().map(|shard| topology.ownership(shard));
        let owners = Vec::from_iter(owners.filter(|it| it.slots().overlaps(&self.left)));
        if owners.is_empty() {
            return self.finish();
        }
        queue.forget_answered();
        owners.iter().for_each(|owner| self.push_attempt(owner.shard, queue));
        queue.merge_last(3 * owners.len(), move |replies, queue, topology| {
            let deleted = self.deleted;
            let attempts = owners.iter().zip(replies.as_chunks().0);
            let errors = attempts.filter_map(|(owner, it)| self.add(owner, it, topology));
            let errors = Vec::from_iter(errors);
            queue.has_progressed = self.deleted > deleted;
            let reply = self.failure(errors).unwrap_or_else(|| self.step(queue, topology));
            queue.postpone();
            reply
        });
        Vec::new()
    }

    fn push_attempt(&self, shard: ShardId, queue: &mut Queue) {
        let target = Target::Shard(shard);
        queue.push(target, Kind::Read, &[COMMAND, STAMP]);
        if let Some((_, progress)) = self.interrupted.get(&shard) {
            let [start, cursor] = [progress.start, progress.cursor].map(|it| it.to_string());
            queue.encoded.add(&[COMMAND, RESUME, start.as_bytes(), cursor.as_bytes()]);
        }
        queue.push(target, Kind::Write, &Vec::from_iter(self.argv.iter().map(Vec::as_slice)));
        // The last stamp may come from another host, which must have applied the command. The one
        // before it only waits for the command's reply.
        [STAMP, CATCH_UP].into_iter().for_each(|it| queue.add_command(&[COMMAND, it]));
        queue.push(target, Kind::Read, &[COMMAND, STAMP]);
    }

    /// Takes the replies to an attempt. Returns the error with which the command fails, if any.
    fn add<'a>(
        &mut self,
        then: &Ownership,
        [before, reply, after]: &'a [Vec<u8>; 3],
        topology: &Topology,
    ) -> Option<&'a [u8]> {
        let now = topology.ownership(then.shard);
        let resumed = self.interrupted.remove(&then.shard);
        let is_valid = resumed.is_none_or(|(incarnation, _)| incarnation == now.incarnation);
        let progress = Progress::decode(reply);
        let deleted = match (progress, split_incomplete(&text_of(reply))) {
            (Some(Progress { deleted, .. }), _) | (_, Some((_, deleted))) => deleted,
            _ => integer_of(reply) as u64,
        };
        self.deleted = self.deleted.saturating_add(deleted);
        if reply.starts_with(b"-TRYAGAIN ") {
            return None;
        }
        self.has_run |= !is_error(reply) && progress.is_none_or(Progress::is_complete);
        if is_error(reply) || is_shard_down(after) {
            // The slots of a shard that has left are cleared by their new owners.
            return now.incarnation.map(|_| &if is_error(reply) { reply } else { after }[..]);
        }
        match progress.filter(|it| !it.is_complete()) {
            _ if !is_valid => {}
            Some(progress) => _ = self.interrupted.insert(then.shard, (then.incarnation, progress)),
            None => self.left = self.left.without(&owned_throughout([then, &now], before, after)),
        }
        None
    }

    /// The reply if any attempt has failed. Its count covers all shards and hosts.
    fn failure(&self, mut outcomes: Vec<&[u8]>) -> Option<Vec<u8>> {
        // SHARDDOWN by itself would promise that nothing has run.
        let has_begun = self.deleted > 0 && outcomes.iter().any(|it| is_shard_down(it));
        outcomes.extend((self.has_run || has_begun).then_some(OK));
        let reply = failure(&outcomes, true)?;
        let text = text_of(&reply);
        let error = split_incomplete(&text).map_or(&*text, |(error, _)| error);
        Some(if self.deleted > 0 { incomplete(error, self.deleted) } else { reply })
    }

    fn finish(self) -> Vec<u8> {
        match (self.has_run, self.is_delmatch) {
            (false, _) => no_owner(),
            (true, false) => OK.to_vec(),
            (true, true) => build(|reply| reply.integer(self.deleted as i64)),
        }
    }
}

/// The slots that a shard is known to have owned between two stamps. `known` has this node's views
/// from before the first, and from after the second.
fn owned_throughout(known: [&Ownership; 2], before: &[u8], after: &[u8]) -> SlotSet {
    let (steady, claims) = (Stamp::steady(before, after), Stamp::decode(after).map(|it| it.claims));
    if let Some(view) = known.iter().find(|it| Some(it.fingerprint) == steady) {
        return view.slots();
    }
    let last = known.iter().find(|it| Some(it.digest) == claims);
    last.map(|it| it.unchanged_since(known[0])).unwrap_or_default()
}

#[test]
fn stamps_of_different_hosts_count_only_for_slots_that_have_kept_their_epoch() {
    let view = |fingerprint, claims: &[(u64, u16)]| {
        let digest = crate::engine::keyspace::digest_of(&claims) as u64;
        let claims = claims.iter().map(|&(epoch, slot)| (epoch, SlotSet::of(slot..=slot)));
        Ownership { shard: 0, incarnation: None, fingerprint, claims: claims.collect(), digest }
    };
    let stamp = |view: &Ownership, session| {
        let (fingerprint, claims) = (view.fingerprint, view.digest);
        Stamp { fingerprint, session, version: 1, claims }.encode()
    };
    let (first, lost) = (&view(7, &[(1, 10), (2, 20)]), &view(8, &[(1, 10)]));
    let returned = &view(7, &[(1, 10), (4, 20)]);
    for (now, before, after, expected) in [
        (lost, stamp(first, 1), stamp(first, 1), &[10, 20][..]),
        (first, stamp(first, 1), stamp(first, 2), &[10, 20]),
        (first, b"-TIMEOUT\r\n".to_vec(), stamp(first, 2), &[10, 20]),
        (lost, stamp(first, 1), stamp(lost, 2), &[10]),
        (returned, stamp(first, 1), stamp(returned, 2), &[10]),
        (first, stamp(first, 1), stamp(returned, 2), &[]),
    ] {
        let slots = owned_throughout([first, now], &before, &after);
        assert_eq!(Vec::from_iter(slots.iter()), expected);
    }
}
