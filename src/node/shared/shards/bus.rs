//! What the roles share with the [tasks that talk to other shards](crate::node::sharding).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use tokio::sync::Notify;

use super::shard_backlog::Backlog;
use crate::base::limits::SHARDS_MAX;
use crate::config::ShardOptions;
use crate::engine::state::acl::Acl;
use crate::numbers::ClusterId;
use crate::shard::{Node, Revision, View};

/// The end of the id of a cluster that was bootstrapped with `--shard`. Every member knows the id
/// before it serves, and at any level, so none serves keys before the cluster has enrolled.
const SHARD_MARK: ClusterId = 0x7368_6172_6421;
const SHARD_MARK_MASK: ClusterId = (1 << 48) - 1;

#[derive(Default)]
pub(crate) struct Bus {
    pub(crate) options: Option<ShardOptions>,
    /// This node is a voter of a new shard that has not enrolled. It runs only RAFT.SHARD.
    pub(crate) is_enrolling: AtomicBool,
    pub(crate) gossip: Traffic,
    /// The requests that carry published messages.
    pub(crate) forwarding: Traffic,
    /// Published messages that did not reach a shard, counted for each such shard.
    pub(crate) dropped_messages: AtomicU64,
    pub(crate) backlog: Backlog,
    /// How many nodes fill the backlog: those of this shard, or 0 if there is no other shard.
    pub(crate) publishing_nodes: AtomicUsize,
    /// Keyspace notifications go to the other shards, so any write may publish.
    pub(crate) forwards_notifications: AtomicBool,
    /// The digest of the function libraries, as of the last applied entry.
    pub(crate) functions: AtomicU64,
    /// Until this time on the monotonic clock, other shards may miscount this node's subscribers.
    pub(crate) miscounted_until_ms: AtomicU64,
    /// RAFT.SHARDGROUP LINK is running.
    pub(crate) is_linking: AtomicBool,
    /// This node should lead its shard, because its host has fewer leaders.
    pub(crate) is_preferred_leader: AtomicBool,
    /// The options for the next start, if the configuration file has been read again.
    next_options: Mutex<Option<ShardOptions>>,
    users: Mutex<Arc<Acl>>,
    revision: Mutex<Revision>,
    leadership: Mutex<Option<Leadership>>,
    /// At most one for each shard and each seed.
    problems: Mutex<BTreeMap<String, String>>,
    last_call: Mutex<Option<(View, ClusterId)>>,
    /// Nodes that have this one as a seed, and have said so before it enrolled.
    announced: Mutex<BTreeSet<String>>,
    wrong_name: OnceLock<String>,
    restore: Mutex<Option<Restore>>,
    /// Notified by [`Bus::wake`].
    pub(crate) woken: Notify,
}

/// What became of the file that this node has loaded into a shard.
#[derive(Clone)]
pub(crate) struct Restore {
    /// Equal for all nodes that have loaded the same file.
    pub(crate) file: String,
    /// The number of its keys that no shard has loaded, by their owner. That may be empty.
    pub(crate) missing: BTreeMap<String, u64>,
}

/// What the leader of a shard knows about its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Leadership {
    pub(crate) cluster: ClusterId,
    /// The leader comes first.
    pub(crate) nodes: Vec<Node>,
}

/// Counts the requests that this node sends to other shards, and their replies, without the
/// overhead of TCP and TLS.
#[derive(Default)]
pub(crate) struct Traffic {
    pub(crate) requests: AtomicU64,
    pub(crate) sent_bytes: AtomicU64,
    pub(crate) received_bytes: AtomicU64,
}

/// Turns a random id into that of a new shard.
pub(crate) fn mark_as_shard(cluster: ClusterId) -> ClusterId {
    cluster & !SHARD_MARK_MASK | SHARD_MARK
}

pub(crate) fn is_marked_as_shard(cluster: ClusterId) -> bool {
    cluster & SHARD_MARK_MASK == SHARD_MARK
}

impl Bus {
    pub(crate) fn users(&self) -> Arc<Acl> {
        Arc::clone(&lock(&self.users))
    }

    pub(crate) fn set_users(&self, users: Arc<Acl>) {
        *lock(&self.users) = users;
    }

    pub(crate) fn revision(&self) -> Revision {
        *lock(&self.revision)
    }

    pub(crate) fn set_revision(&self, revision: Revision) {
        *lock(&self.revision) = revision;
    }

    pub(crate) fn next_options(&self) -> Option<ShardOptions> {
        lock(&self.next_options).clone().or_else(|| self.options.clone())
    }

    pub(crate) fn set_next_options(&self, options: Option<ShardOptions>) {
        *lock(&self.next_options) = options;
    }

    /// `None` unless this node leads a shard, or a cluster that is about to become one.
    pub(crate) fn leadership(&self) -> Option<Leadership> {
        lock(&self.leadership).clone()
    }

    pub(crate) fn set_leadership(&self, leadership: Option<Leadership>) {
        let mut known = lock(&self.leadership);
        if *known != leadership {
            *known = leadership;
            self.wake();
        }
    }

    /// On the leader: the last error for each shard or seed that has one, by name or address. The
    /// empty name stands for this shard.
    pub(crate) fn problems(&self) -> Vec<(String, String)> {
        lock(&self.problems).clone().into_iter().collect()
    }

    pub(crate) fn problem(&self, subject: &str) -> Option<String> {
        lock(&self.problems).get(subject).cloned()
    }

    /// Returns whether that is a change.
    pub(crate) fn set_problem(&self, subject: &str, problem: Option<&str>) -> bool {
        let mut problems = lock(&self.problems);
        let previous = match problem {
            Some(problem) => problems.insert(subject.to_owned(), problem.to_owned()),
            None => problems.remove(subject),
        };
        previous.as_deref() != problem
    }

    /// Forgets the problems of all other subjects.
    pub(crate) fn retain_problems(&self, is_relevant: impl Fn(&str) -> bool) {
        lock(&self.problems).retain(|subject, _| is_relevant(subject));
    }

    /// The seeds in the options, and the announced ones.
    pub(crate) fn seeds(&self) -> BTreeSet<String> {
        let listed = self.options.iter().flat_map(|it| &it.seeds).map(ToString::to_string);
        listed.chain(lock(&self.announced).clone()).collect()
    }

    /// Only leaders announce themselves. Addresses beyond a few for each shard are ignored.
    pub(crate) fn add_seed(&self, address: String) {
        let mut announced = lock(&self.announced);
        if announced.len() < 4 * SHARDS_MAX {
            announced.insert(address);
        }
    }

    /// The view of the last shard that expected another cluster here, and that cluster's id.
    pub(crate) fn last_call(&self) -> Option<(View, ClusterId)> {
        lock(&self.last_call).clone()
    }

    pub(crate) fn set_last_call(&self, call: (View, ClusterId)) {
        *lock(&self.last_call) = Some(call);
    }

    pub(crate) fn restore(&self) -> Option<Restore> {
        lock(&self.restore).clone()
    }

    /// Returns the previous value.
    pub(crate) fn set_restore(&self, restore: Restore) -> Option<Restore> {
        lock(&self.restore).replace(restore)
    }

    /// Returns whether that is news.
    pub(crate) fn set_wrong_name(&self, name: &str) -> bool {
        self.wrong_name.set(name.to_owned()).is_ok()
    }

    /// Makes the coordinator look at the shard's state again.
    pub(crate) fn wake(&self) {
        self.woken.notify_one();
    }
}

impl Traffic {
    pub(crate) fn count_request(&self, bytes: usize) {
        self.requests.fetch_add(1, Relaxed);
        self.sent_bytes.fetch_add(bytes as u64, Relaxed);
    }

    pub(crate) fn count_reply(&self, bytes: usize) {
        self.received_bytes.fetch_add(bytes as u64, Relaxed);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // No update can stop halfway, so a poisoned lock still guards a valid value.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
