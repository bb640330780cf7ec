//! A client that keeps migrating slots between random shards.

use std::collections::HashSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use mayfly::shard::{self, JobId, Outcome, Record, Shard, SlotSet};

use crate::client::{Client, Value};
use crate::history::fleet::PATIENCE;
use crate::history::workload::ANSWER_TIME;
use crate::random::Random;
use crate::wait;

/// The slots move in this many ranges.
const PARTS: usize = 4;

pub struct Mover {
    ports: Vec<u16>,
    /// The jobs that are known to have succeeded, including those of earlier movers.
    succeeded: Mutex<HashSet<JobId>>,
    earlier: usize,
}

impl Mover {
    pub fn new(ports: &[u16]) -> Self {
        let mut mover = Self { ports: ports.to_vec(), succeeded: Mutex::default(), earlier: 0 };
        ports.iter().for_each(|port| drop(mover.visit(*port)));
        mover.earlier = mover.moved();
        mover
    }

    pub fn moved(&self) -> usize {
        self.succeeded.lock().unwrap().len() - self.earlier
    }

    /// Reads the state of a node's shard, if the node answers.
    fn visit(&self, port: u16) -> Option<(Client, Shard)> {
        let mut client = Client::try_connect(port).ok()?;
        client.set_timeout(ANSWER_TIME).ok()?;
        client.try_call("CLIENT CAPA shard").ok()?;
        let Value::Bulk(bytes) = client.try_call("RAFT.SHARD STATE").ok()? else { return None };
        let shard = shard::decode::<Option<Shard>>(&bytes).unwrap()?;
        let succeeded = shard.history().iter().filter(|job| job.outcome == Outcome::Succeeded);
        self.succeeded.lock().unwrap().extend(succeeded.map(|job| job.id));
        Some((client, shard))
    }

    pub fn run(&self, mut random: Random, stop: &AtomicBool) {
        while !stop.load(SeqCst) {
            wait::rest(Duration::from_millis(random.below(60) as u64));
            let Some((mut client, shard)) = self.visit(random.pick(&self.ports)) else { continue };
            let parts = (0..PARTS).map(|part| SlotSet::share(part, PARTS));
            let parts: Vec<_> = parts.filter(|slots| slots.overlaps(&shard.served())).collect();
            let targets: Vec<_> = shard.view().others().collect();
            if !shard.outgoing().is_empty() && random.below(30) == 0 {
                let _ = client.try_call("CLUSTER CANCELSLOTMIGRATIONS");
            } else if !parts.is_empty() && !targets.is_empty() && shard.outgoing().len() < 2 {
                migrate(&mut client, &parts[random.below(parts.len())], random.pick(&targets));
            }
        }
    }

    /// Moves all slots to one shard, and waits until no shard has jobs or garbage.
    pub fn gather(&self, owner: &str) {
        let is_done = |port: &u16| {
            let Some((mut client, shard)) = self.visit(*port) else { return false };
            let (served, is_idle) = (shard.served(), shard.outgoing().is_empty());
            if shard.name() != owner && is_idle && !served.is_empty() {
                migrate(&mut client, &served, shard.view().shard(owner).unwrap());
            }
            let wanted = if shard.name() == owner { SlotSet::all() } else { SlotSet::default() };
            served == wanted && is_idle && shard.hidden().is_empty()
        };
        wait::until_true("all slots in one shard", PATIENCE, || {
            self.ports.iter().filter(|port| is_done(port)).count() == self.ports.len()
        });
    }
}

/// The request may fail, since the shard's state may have changed.
fn migrate(client: &mut Client, slots: &SlotSet, target: &Record) {
    let Some(node) = target.details.nodes.first() else { return };
    let ranges: Vec<_> = slots.ranges().map(|it| format!("{} {}", it.start(), it.end())).collect();
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {} NODE {}", ranges.join(" "), node.id);
    let _ = client.try_call(&command);
}
