//! All replicas of a node: their admission, and the order of their snapshots.

use std::hash::{BuildHasher, RandomState};

use sha1::{Digest, Sha1};

use super::replica::{Link, OVER_LIMIT, Phase, Replica};
use crate::config::OutputLimit;
use crate::engine::Engine;
use crate::engine::keyspace::Keyspace;
use crate::limits::{
    REPLICA_WINDOW_BYTES, REPLICAS_MAX, SNAPSHOT_DISPLACED_BYTES, SNAPSHOT_DISPLACED_SHARE,
};
use crate::node::runtime::mailbox::{ClientHandle, Mailbox, ToNet};
use crate::node::runtime::payloads::transfer::{FromReplica, Request};
use crate::numbers::Millis;

/// The id of each stream begins with "mayfly" in hexadecimal digits.
const ID_START: &str = "6d6179666c79";

/// An import takes these words as final. So a cluster that names itself as its source, by another
/// address or through its own replica, keeps its data.
const IMPORTS: &str = "a cluster feeds no replicas while it follows another server";

const OTHER_CLUSTER: &str = "this replica holds the data of another cluster, perhaps the last \
    copy: to replace them, send it REPLICAOF NO ONE and then REPLICAOF again";

pub struct Feeds {
    /// In the order of their requests.
    replicas: Vec<Replica>,
    pub limit: OutputLimit,
    /// Bytes of memory that the node can spare, whatever the limit says.
    pub spare_bytes: usize,
    /// The monotonic clock.
    pub now_ms: Millis,
}

impl Feeds {
    pub fn new(limit: OutputLimit) -> Self {
        Self { replicas: Vec::new(), limit, spare_bytes: usize::MAX, now_ms: 0 }
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.replicas.is_empty()
    }

    /// Whether a snapshot has the walk over the keyspace.
    pub fn is_writing(&self) -> bool {
        self.position(Phase::Writing).is_some()
    }

    #[inline]
    pub fn needs_snapshot(&self) -> bool {
        self.replicas.iter().any(|replica| matches!(replica.phase, Phase::Queued | Phase::Writing))
    }

    fn position(&self, phase: Phase) -> Option<usize> {
        self.replicas.iter().position(|replica| replica.phase == phase)
    }

    pub fn on_message(
        &mut self,
        engine: &mut Engine,
        (client, net): (ClientHandle, &Mailbox<ToNet>),
        message: FromReplica,
    ) {
        let now_ms = self.now_ms;
        match (message, self.replicas.iter_mut().find(|replica| replica.is_client(client))) {
            (FromReplica::Asks(request), _) => {
                self.admit(engine, *request, Link::new(client, net.clone()));
            }
            // The replica was given up meanwhile.
            (_, None) => {}
            (FromReplica::Drained(bytes), Some(replica)) => replica.on_drained(bytes, now_ms),
            (FromReplica::Reached(offset), Some(replica)) => replica.on_reached(offset),
            (FromReplica::Closed, Some(replica)) => replica.on_closed(&mut engine.keyspace, now_ms),
        }
    }

    fn admit(&mut self, engine: &Engine, request: Request, link: Link) {
        // The seed of the keys stays with the data, also through a forced recovery.
        let lineage = format!("{ID_START}{}", &digits_of(engine.keyspace.hash_seed())[..12]);
        let known = request.position.as_ref().map_or(&[][..], |(id, _)| id);
        if known.starts_with(ID_START.as_bytes()) && !known.starts_with(lineage.as_bytes()) {
            return link.refuse(OTHER_CLUSTER);
        }
        if engine.import().is_active() && !request.only_snapshot {
            return link.refuse(IMPORTS);
        }
        // Two servers can have the id of one stream, and must not take it from each other in turn.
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

    /// Writes a piece of a snapshot; returns whether there was anything to do. Precondition: no
    /// walk for another purpose is under way.
    pub fn write_piece(&mut self, engine: &mut Engine) -> bool {
        if let Some(writing) = self.position(Phase::Writing) {
            return self.replicas[writing].write_piece(&mut engine.keyspace);
        }
        // The effects so far are in the snapshot, and only for other replicas.
        self.distribute(&mut engine.keyspace);
        let Some(next) = self.position(Phase::Queued) else { return false };
        self.replicas[next].begin_snapshot(engine);
        engine.keyspace.limit_walk(self.spare_bytes);
        self.set_recording(&mut engine.keyspace);
        if let Some(effects) = engine.keyspace.effects() {
            effects.select_anew();
        }
        true
    }

    /// Sends the new effects, and gives up the replicas that are over a limit.
    pub fn turn(&mut self, engine: &mut Engine, is_short_of_memory: bool) {
        if engine.import().is_active() {
            self.end_where(&mut engine.keyspace, IMPORTS, Replica::wants_stream);
        }
        let keyspace = &mut engine.keyspace;
        self.distribute(keyspace);
        for replica in &mut self.replicas {
            replica.send(self.now_ms);
            if let Some(reason) = replica.fault(self.limit, self.now_ms) {
                replica.end(keyspace, reason);
            }
        }
        let mut displaced_max = SNAPSHOT_DISPLACED_BYTES;
        if is_short_of_memory {
            let lags = |replica: &Replica| replica.waiting_bytes() > REPLICA_WINDOW_BYTES as u64;
            self.end_where(keyspace, "this node has no memory left", lags);
        } else {
            displaced_max += keyspace.memory() / SNAPSHOT_DISPLACED_SHARE;
            displaced_max = displaced_max.max(self.bytes_max());
        }
        if keyspace.displaced_bytes_beside_largest() > displaced_max || keyspace.is_walk_aborted() {
            self.end_snapshot(keyspace, "too much has changed since its snapshot began");
        }
        self.replicas.retain(|replica| replica.phase != Phase::Ended);
        self.set_recording(keyspace);
    }

    fn bytes_max(&self) -> usize {
        usize::try_from(self.limit.hard).ok().filter(|max| *max > 0).unwrap_or(usize::MAX)
    }

    fn set_recording(&self, keyspace: &mut Keyspace) {
        match self.replicas.iter().any(Replica::follows) {
            // The buffer of effects is copied once more, into the backlog of a replica.
            true => keyspace.record_effects(self.bytes_max().min(self.spare_bytes / 2)),
            false => keyspace.stop_recording(),
        }
    }

    fn distribute(&mut self, keyspace: &mut Keyspace) {
        let Some(effects) = keyspace.effects() else { return };
        let Some(recorded) = effects.take() else {
            return self.end_where(keyspace, OVER_LIMIT, Replica::follows);
        };
        for replica in self.replicas.iter_mut().filter(|replica| replica.follows()) {
            replica.append(&recorded);
        }
    }

    /// Gives up the replica whose snapshot is being written, if any.
    pub fn end_snapshot(&mut self, keyspace: &mut Keyspace, reason: &str) {
        self.end_where(keyspace, reason, |replica| replica.phase == Phase::Writing);
    }

    pub fn end_all(&mut self, keyspace: &mut Keyspace, reason: &str) {
        self.end_where(keyspace, reason, |_| true);
    }

    fn end_where(&mut self, keyspace: &mut Keyspace, reason: &str, ends: fn(&Replica) -> bool) {
        for replica in self.replicas.iter_mut().filter(|replica| ends(replica)) {
            replica.end(keyspace, reason);
        }
    }

    /// A line of INFO for each replica, with all effects so far counted.
    pub fn describe(&mut self, keyspace: &mut Keyspace) -> Vec<String> {
        self.distribute(keyspace);
        self.replicas.iter().map(Replica::describe).collect()
    }
}

/// 40 hexadecimal digits that do not reveal the number.
fn digits_of(number: u64) -> String {
    format!("{:x}", Sha1::digest(number.to_le_bytes()))
}
