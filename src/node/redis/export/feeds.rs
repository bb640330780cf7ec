//! The Redis replicas of this node: admits them and schedules their snapshots.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use sha1::{Digest, Sha1};

use super::replica::{Link, OVER_LIMIT, Phase, Replica};
use crate::base::limits::{REPLICA_WINDOW_BYTES, REPLICAS_MAX};
use crate::config::OutputLimit;
use crate::engine::Engine;
use crate::engine::base::steps::Steps;
use crate::engine::keyspace::Keyspace;
use crate::engine::types::modules::Modules;
use crate::node::memory::flushed::FlushedData;
use crate::node::shared::mail::payloads::transfer::{FromReplica, Request};
use crate::node::shared::mail::{ClientHandle, Mailbox, ToNet};
use crate::node::shared::status::transfers::Transfer;
use crate::numbers::Millis;

/// Every replication id starts with "mayfly" in hexadecimal.
const ID_START: &str = "6d6179666c79";

/// An import treats this text as a permanent error. That protects the data of a cluster that is
/// pointed at itself, through another address or through its own replica.
const IMPORTS: &str = "a cluster feeds no replicas while it follows another server";

const OTHER_CLUSTER: &str = "this replica holds the data of another cluster, possibly the last \
     copy; to overwrite it, send the replica REPLICAOF NO ONE and then REPLICAOF again";

pub(crate) struct Feeds {
    /// In the order of their requests.
    replicas: Vec<Replica>,
    pub(crate) limit: OutputLimit,
    /// The free memory of the node, which also bounds the output for replicas.
    pub(crate) spare_bytes: usize,
    /// The most output in flight to one replica.
    pub(crate) window_bytes: usize,
    /// The modules that the replicas have. Redis does not announce them, so the operator does.
    pub(crate) modules: Modules,
    pub(crate) flushed: Arc<FlushedData>,
    /// The monotonic clock.
    pub(crate) now_ms: Millis,
    /// The last value of [`Keyspace::visibility_changes`].
    visibility_changes: u64,
    steps: Steps,
}

impl Feeds {
    pub(crate) fn new(limit: OutputLimit) -> Self {
        Self {
            replicas: Vec::new(),
            limit,
            spare_bytes: usize::MAX,
            window_bytes: REPLICA_WINDOW_BYTES,
            modules: Modules::default(),
            flushed: Arc::default(),
            now_ms: 0,
            visibility_changes: 0,
            steps: Steps::default(),
        }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.replicas.is_empty()
    }

    #[inline]
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.replicas.iter().map(Replica::buffered_bytes).sum()
    }

    /// Whether a replica's snapshot is using the snapshot iterator.
    pub(crate) fn is_writing(&self) -> bool {
        self.position(Phase::Writing).is_some()
    }

    #[inline]
    pub(crate) fn needs_snapshot(&self) -> bool {
        self.replicas.iter().any(|replica| matches!(replica.phase, Phase::Queued | Phase::Writing))
    }

    /// The progress of the snapshot that is being sent, for a backup or a replica.
    pub(crate) fn transfer(&self, keyspace: &Keyspace) -> Option<Transfer> {
        let bytes_max =
            self.bytes_max().min(self.spare_bytes.saturating_add(self.buffered_bytes()));
        self.replicas.iter().find_map(|replica| replica.transfer(keyspace, bytes_max))
    }

    fn position(&self, phase: Phase) -> Option<usize> {
        self.replicas.iter().position(|replica| replica.phase == phase)
    }

    pub(crate) fn on_message(
        &mut self,
        engine: &mut Engine,
        (client, net): (ClientHandle, &Mailbox<ToNet>),
        message: FromReplica,
    ) {
        let now_ms = self.now_ms;
        match (message, self.replicas.iter_mut().find(|replica| replica.is_client(client))) {
            (FromReplica::Asks(request), _) => {
                self.admit(engine, *request, Link::new(client, net.clone(), self.window_bytes));
            }
            // The replica has been dropped in the meantime.
            (_, None) => {}
            (FromReplica::Drained(bytes), Some(replica)) => replica.on_drained(bytes, now_ms),
            (FromReplica::Reached(offset), Some(replica)) => replica.on_reached(offset),
            (FromReplica::Closed, Some(replica)) => replica.on_closed(&mut engine.keyspace, now_ms),
        }
    }

    fn admit(&mut self, engine: &Engine, request: Request, link: Link) {
        // The hash seed identifies the dataset, and survives a forced recovery.
        let lineage_of = |seed| format!("{ID_START}{}", &digits_of(seed)[..12]);
        let lineage = lineage_of(engine.keyspace.hash_seed());
        let initial = engine.keyspace.initial_hash_seed.map(lineage_of);
        let known = request.position.as_ref().map_or(&[][..], |(id, _)| id);
        let is_ours = initial.iter().chain([&lineage]).any(|it| known.starts_with(it.as_bytes()));
        if known.starts_with(ID_START.as_bytes()) && !is_ours {
            return link.refuse(OTHER_CLUSTER);
        }
        if engine.import().is_active() && !request.only_snapshot {
            return link.refuse(IMPORTS);
        }
        // Two replicas can present the same replication id, and must not keep taking the stream
        // from each other.
        for replica in self.replicas.iter_mut().filter(|replica| !replica.is_connected()) {
            if let Some(offset) = replica.offset_for(&request) {
                return replica.resume(request, link, offset, self.now_ms);
            }
        }
        if self.replicas.len() >= REPLICAS_MAX {
            let Some(left) = self.replicas.iter().position(|it| !it.is_connected()) else {
                return link.refuse("max number of replicas reached");
            };
            self.replicas.remove(left);
        }
        let random = || RandomState::new().hash_one(self.now_ms);
        let (id, mark) = (format!("{lineage}{:016x}", random()), digits_of(random()));
        self.replicas.push(Replica::new(request, link, id, mark, self.now_ms));
    }

    /// Writes the next piece of a snapshot; returns whether there was any work. Precondition:
    /// nothing else is using the snapshot iterator.
    pub(crate) fn write_piece(&mut self, engine: &mut Engine) -> bool {
        if let Some(writing) = self.position(Phase::Writing) {
            return self.replicas[writing].write_piece(&mut engine.keyspace);
        }
        // The new snapshot will contain the effects so far, so only the other replicas get them.
        self.distribute(&mut engine.keyspace);
        let Some(next) = self.position(Phase::Queued) else { return false };
        let (replica, needed) = (&mut self.replicas[next], engine.keyspace.modules());
        replica.check_modules(&mut engine.keyspace, needed, self.modules);
        if replica.phase == Phase::Ended {
            return true;
        }
        replica.begin_snapshot(engine, &self.flushed);
        engine.keyspace.limit_walk(self.spare_bytes);
        self.set_recording(&mut engine.keyspace);
        if let Some(effects) = engine.keyspace.effects() {
            effects.select_anew();
        }
        true
    }

    /// Sends the new effects, and drops the replicas that exceed a limit.
    pub(crate) fn turn(&mut self, engine: &mut Engine, is_short_of_memory: bool) {
        if engine.import().is_active() {
            self.end_where(&mut engine.keyspace, IMPORTS, Replica::wants_stream);
        }
        let keyspace = &mut engine.keyspace;
        self.distribute(keyspace);
        for replica in &mut self.replicas {
            replica.send(self.now_ms);
            if is_short_of_memory || replica.buffered_bytes() > self.spare_bytes {
                replica.shrink();
            }
            if let Some(reason) = replica.fault(self.limit, self.now_ms) {
                replica.end(keyspace, reason);
            }
        }
        // One at a time, because that may free enough for the others.
        if is_short_of_memory
            && let Some(slowest) = self.replicas.iter_mut().max_by_key(|it| it.waiting_bytes())
            && slowest.waiting_bytes() > self.window_bytes as u64
        {
            slowest.end(keyspace, "this node has no memory left");
        }
        self.replicas.retain(|replica| replica.phase != Phase::Ended);
        self.set_recording(keyspace);
    }

    fn bytes_max(&self) -> usize {
        usize::try_from(self.limit.hard).ok().filter(|max| *max > 0).unwrap_or(usize::MAX)
    }

    fn set_recording(&self, keyspace: &mut Keyspace) {
        match self.replicas.iter().filter(|replica| replica.follows()).count() {
            0 => keyspace.stop_recording(),
            // The effects are copied once more into each replica's backlog.
            count => keyspace.record_effects(self.bytes_max().min(self.spare_bytes / (count + 1))),
        }
    }

    fn distribute(&mut self, keyspace: &mut Keyspace) {
        let changes = keyspace.visibility_changes();
        if std::mem::replace(&mut self.visibility_changes, changes) != changes {
            let reason = "slots have moved to or from this shard, so it must resynchronize";
            self.end_where(keyspace, reason, Replica::follows);
        }
        let has_stepped = std::mem::replace(&mut self.steps, keyspace.steps) != keyspace.steps;
        let Some(effects) = keyspace.effects() else { return };
        let Some(recorded) = effects.take() else {
            let stepped = "the cluster clock has stepped, so it must resynchronize its TTLs";
            let reason = if has_stepped { stepped } else { OVER_LIMIT };
            return self.end_where(keyspace, reason, Replica::follows);
        };
        for replica in self.replicas.iter_mut().filter(|replica| replica.follows()) {
            replica.check_modules(keyspace, recorded.modules, self.modules);
            if replica.follows() {
                replica.append(&recorded);
            }
        }
    }

    /// Drops the replica whose snapshot is being written, if any.
    pub(crate) fn end_snapshot(&mut self, keyspace: &mut Keyspace, reason: &str) {
        self.end_where(keyspace, reason, |replica| replica.phase == Phase::Writing);
    }

    pub(crate) fn end_all(&mut self, keyspace: &mut Keyspace, reason: &str) {
        self.end_where(keyspace, reason, |_| true);
    }

    fn end_where(&mut self, keyspace: &mut Keyspace, reason: &str, ends: fn(&Replica) -> bool) {
        for replica in self.replicas.iter_mut().filter(|replica| ends(replica)) {
            replica.end(keyspace, reason);
        }
    }

    /// Returns each replica's INFO line, with offsets that include all effects so far.
    pub(crate) fn describe(&mut self, keyspace: &mut Keyspace) -> Vec<String> {
        self.distribute(keyspace);
        self.replicas.iter().map(Replica::describe).collect()
    }
}

/// Hashes the number into 40 hexadecimal digits, which do not reveal it.
fn digits_of(number: u64) -> String {
    format!("{:x}", Sha1::digest(number.to_le_bytes()))
}
