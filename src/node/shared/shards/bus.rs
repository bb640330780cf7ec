//! What the roles share with the [tasks that talk to other shards](crate::node::sharding).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::Thread;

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
pub struct Bus {
    pub options: Option<ShardOptions>,
    /// This node is a voter of a new shard that has not enrolled. It runs only RAFT.SHARD.
    pub is_enrolling: AtomicBool,
    pub gossip: Traffic,
    /// The requests that carry published messages.
    pub forwarding: Traffic,
    /// Published messages that did not reach a shard, counted for each such shard.
    pub dropped_messages: AtomicU64,
    pub backlog: Backlog,
    /// How many nodes fill the backlog: those of this shard, or 0 if there is no other shard.
    pub(crate) publishing_nodes: AtomicUsize,
    /// Keyspace notifications go to the other shards, so any write may publish.
    pub(crate) forwards_notifications: AtomicBool,
    /// The digest of the function libraries, as of the last applied entry.
    pub functions: AtomicU64,
    /// Until this time on the monotonic clock, other shards may miscount this node's subscribers.
    pub(crate) miscounted_until_ms: AtomicU64,
    /// RAFT.SHARDGROUP LINK is running.
    pub is_linking: AtomicBool,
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
    coordinator: OnceLock<Thread>,
}

/// What became of the file that this node has loaded into a shard.
#[derive(Clone)]
pub(crate) struct Restore {
    /// Equal for all nodes that have loaded the same file.
    pub file: String,
    /// The number of its keys that no shard has loaded, by their owner. That may be empty.
    pub missing: BTreeMap<String, u64>,
}

/// What the leader of a shard knows about its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leadership {
    pub cluster: ClusterId,
    /// The leader comes first.
    pub nodes: Vec<Node>,
}

/// Counts the requests that this node sends to other shards, and their replies, without the
/// overhead of TCP and TLS.
#[derive(Default)]
pub struct Traffic {
    pub requests: AtomicU64,
    pub sent_bytes: AtomicU64,
    pub received_bytes: AtomicU64,
}

/// Turns a random id into that of a new shard.
pub fn mark_as_shard(cluster: ClusterId) -> ClusterId {
    cluster & !SHARD_MARK_MASK | SHARD_MARK
}

pub fn is_marked_as_shard(cluster: ClusterId) -> bool {
    cluster & SHARD_MARK_MASK == SHARD_MARK
}

impl Bus {
    pub fn users(&self) -> Arc<Acl> {
        Arc::clone(&lock(&self.users))
    }

    pub fn set_users(&self, users: Arc<Acl>) {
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
    pub fn leadership(&self) -> Option<Leadership> {
        lock(&self.leadership).clone()
    }

    pub fn set_leadership(&self, leadership: Option<Leadership>) {
        let mut known = lock(&self.leadership);
        if *known != leadership {
            *known = leadership;
            self.wake();
        }
    }

    /// On the leader: the last error for each shard or seed that has one, by name or address. The
    /// empty name stands for this shard.
    pub fn problems(&self) -> Vec<(String, String)> {
        lock(&self.problems).clone().into_iter().collect()
    }

    pub fn problem(&self, subject: &str) -> Option<String> {
        lock(&self.problems).get(subject).cloned()
    }

    /// Returns whether that is a change.
    pub fn set_problem(&self, subject: &str, problem: Option<&str>) -> bool {
        let mut problems = lock(&self.problems);
        let previous = match problem {
            Some(problem) => problems.insert(subject.to_owned(), problem.to_owned()),
            None => problems.remove(subject),
        };
        previous.as_deref() != problem
    }

    /// Forgets the problems of all other subjects.
    pub fn retain_problems(&self, is_relevant: impl Fn(&str) -> bool) {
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

    /// The value of `--shard`, if this node's cluster is a shard with another name.
    pub fn wrong_name(&self) -> Option<String> {
        self.wrong_name.get().cloned()
    }

    /// Returns whether that is news.
    pub fn set_wrong_name(&self, name: &str) -> bool {
        self.wrong_name.set(name.to_owned()).is_ok()
    }

    /// Makes [`Bus::wake`] unpark a thread as well. The node's own coordinator is a task.
    pub fn set_coordinator(&self, thread: Thread) {
        // There is only one.
        let _ = self.coordinator.set(thread);
    }

    /// Makes the coordinator look at the shard's state again.
    pub fn wake(&self) {
        self.woken.notify_one();
        self.coordinator.get().inspect(|thread| thread.unpark());
    }
}

impl Traffic {
    pub fn count_request(&self, bytes: usize) {
        self.requests.fetch_add(1, Relaxed);
        self.sent_bytes.fetch_add(bytes as u64, Relaxed);
    }

    pub fn count_reply(&self, bytes: usize) {
        self.received_bytes.fetch_add(bytes as u64, Relaxed);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // No update can stop halfway, so a poisoned lock still guards a valid value.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
