//! Changes users, functions and settings on all shards, in one order.
//!
//! A change waits until all shards have the same revision. The ordering shard then takes it, unless
//! another was faster, and the others follow. If this node fails in between, the shards
//! [repair](crate::node::sharding) each other.

use crate::engine::command::{lookup, spec};
use crate::node::roles::net::upstream::is_shard_down;
use crate::node::roles::net::upstream::protocol::{CATCH_UP, COMMAND, PING, RESOLVE, standing_in};
use crate::node::roles::net::upstream::queue::{Kind, Queue, Target};
use crate::node::roles::net::upstream::reader::{elements_of, error, is_error, string_of};
use crate::node::roles::net::upstream::topology::{ShardId, Topology};
use crate::node::shared::fill_randomly;
use crate::node::shared::session::{changes_users, is_keyword};
use crate::shard::revision::{Change, OUT_OF_TURN};
use crate::shard::{self, Revision};

use super::server::{borrowed, owned, push_all, push_others};
use super::split::{Combine, failure};

const UNCONFIRMED: &str = "TIMEOUT the users were changed, but not yet on all shards; the others \
    get the change when they are reachable, see 'mayfly status'";

/// A client's command that takes several steps. Each step adds requests to the queue.
struct Pending {
    argv: Vec<Vec<u8>>,
    /// What goes into the logs in place of CONFIG SET or ACL LOAD.
    resolved: Option<Vec<Vec<u8>>>,
    /// The highest revision that a shard has reported.
    base: Revision,
    /// The shards that were asked.
    shards: Vec<ShardId>,
}

pub(super) fn start(argv: &[&[u8]], queue: &mut Queue, topology: &Topology) {
    let (resolved, base, shards) = Default::default();
    queue.retained_bytes = argv.iter().map(|it| it.len() + size_of::<Vec<u8>>()).sum();
    Pending { argv: owned(argv), resolved, base, shards }.compare(queue, topology);
}

impl Pending {
    fn compare(mut self, queue: &mut Queue, topology: &Topology) {
        self.shards = topology.own_first();
        let count = push_all(Kind::Read, &[COMMAND, CATCH_UP], queue, topology);
        queue.merge_last(count, move |replies, queue, topology| {
            if let Some(error) = failure(&replies, false) {
                return error;
            }
            let revisions = replies.iter().map(|reply| Some(standing_in(reply)?.revision));
            let Some(revisions) = revisions.collect::<Option<Vec<_>>>() else {
                return error("ERR a shard has sent an invalid revision");
            };
            self.proceed(&revisions, queue, topology);
            Vec::new()
        });
    }

    fn proceed(mut self, revisions: &[Revision], queue: &mut Queue, topology: &Topology) {
        let highest = revisions.iter().copied().max().unwrap_or_default();
        queue.has_progressed = std::mem::replace(&mut self.base, highest) < highest;
        let is_local = is_keyword(&self.argv[0], "CONFIG")
            || is_keyword(&self.argv[0], "ACL") && is_keyword(&self.argv[1], "LOAD");
        if revisions.iter().any(|it| *it != highest) {
            self.retry(queue, topology);
        } else if is_local && self.resolved.is_none() {
            self.resolve(queue, topology);
        } else {
            self.order(queue, topology);
        }
    }

    fn retry(self, queue: &mut Queue, topology: &Topology) {
        queue.forget_answered();
        self.compare(queue, topology);
        queue.postpone();
    }

    fn resolve(mut self, queue: &mut Queue, topology: &Topology) {
        let argv = [vec![COMMAND, RESOLVE], borrowed(&self.argv)].concat();
        queue.push(Target::Shard(topology.own), Kind::Write, &argv);
        queue.merge_last(1, move |mut replies, queue, topology| {
            if !replies[0].starts_with(b"*") {
                return replies.swap_remove(0);
            }
            queue.retained_bytes += replies[0].len();
            let argv = elements_of(&replies[0]).filter_map(string_of);
            self.resolved = Some(argv.map(<[u8]>::to_vec).collect());
            self.order(queue, topology);
            Vec::new()
        });
    }

    fn order(self, queue: &mut Queue, topology: &Topology) {
        let (first, mut id) = (topology.ordering_shard(), [0; 8]);
        fill_randomly(&mut id);
        let change = Change { base: self.base, id: u64::from_le_bytes(id), is_first: true };
        self.push(first, change, queue);
        queue.merge_last(1, move |mut replies, queue, topology| {
            match replies.swap_remove(0) {
                reply if reply == error(OUT_OF_TURN) => self.retry(queue, topology),
                reply if is_error(&reply) => return reply,
                reply => self.spread(first, Change { is_first: false, ..change }, reply, queue),
            }
            Vec::new()
        });
    }

    fn spread(mut self, first: ShardId, change: Change, reply: Vec<u8>, queue: &mut Queue) {
        self.shards.retain(|shard| *shard != first);
        self.shards.iter().for_each(|shard| self.push(*shard, change, queue));
        let argv = borrowed(&self.argv);
        let is_for_users = lookup(argv[0]).is_some_and(|id| changes_users(spec(id), &argv));
        queue.merge_last(self.shards.len(), move |mut replies, _, _| {
            // These shards catch up later.
            let is_behind = |it: &Vec<u8>| is_shard_down(it) || *it == error(OUT_OF_TURN);
            if is_for_users && replies.iter().any(is_behind) {
                return error(UNCONFIRMED);
            }
            replies.retain(|it| !is_behind(it));
            replies.insert(0, reply);
            Combine::First.apply(&replies, true)
        });
    }

    fn push(&self, shard: ShardId, change: Change, queue: &mut Queue) {
        let encoded = shard::encode(&change);
        let mut argv: Vec<&[u8]> = vec![b"RAFT.SHARD", b"CHANGE", &encoded];
        argv.extend(borrowed(self.resolved.as_ref().unwrap_or(&self.argv)));
        // The other shards ignore a repeat.
        let kind = if change.is_first { Kind::Write } else { Kind::Read };
        queue.push(Target::Shard(shard), kind, &argv);
    }
}

/// Runs a command whose order does not matter. It starts only if all shards answer, since they
/// would differ afterwards.
pub(super) fn start_unordered(argv: &[&[u8]], queue: &mut Queue, topology: &Topology) {
    let (count, argv) = (push_all(Kind::Read, &[COMMAND, PING], queue, topology), owned(argv));
    queue.merge_last(count, move |replies, queue, topology| {
        if let Some(error) = failure(&replies, false) {
            return error;
        }
        queue.push(Target::Shard(topology.own), Kind::Write, &borrowed(&argv));
        // An invalid command must fail before it has reached the others.
        queue.merge_last(1, move |mut all, queue, topology| {
            if is_error(&all[0]) {
                return all.swap_remove(0);
            }
            let count = push_others(Kind::Write, &borrowed(&argv), queue, topology);
            queue.merge_last(count, move |others, _, _| {
                all.extend(others);
                Combine::First.apply(&all, true)
            });
            Vec::new()
        });
        Vec::new()
    });
}
