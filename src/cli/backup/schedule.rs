//! `--every`: takes a backup at each interval, when the last nodes stop, and when a majority is
//! lost. The other side of a final backup is `node::cluster::lifecycle::final_backup`.
//!
//! It polls every node rather than use the log, because final backups and last copies are needed
//! just when the quorum ends.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use super::options::BackupCommand;
use super::source::{Entry, call, id_of};
use super::watch::{POLL_INTERVAL, Watch, poll};
use super::{Error, Result, back_up, report, save_node, store, warn};
use crate::client::Client;
use crate::engine::export::rdb::backup::Mark;
use crate::node::host::signals::Signals;
use crate::node::overview::Info;
use crate::node::shared::status::backups::phase;
use crate::numbers::ClusterId;
use crate::shard::SlotSet;

/// The initial and the maximum backoff after a backup has failed.
const BACKOFF: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(300);

const TICK: Duration = Duration::from_millis(100);

/// How often the list of nodes is refreshed while all are up.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(5);

/// After SIGTERM, how long the schedule waits to see whether the nodes are stopping too.
const LINGER: Duration = Duration::from_millis(1500);

/// How long a stopping node gets to commit its writes in flight. Without a quorum it never will.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);

/// The pause between attempts at a final backup, which continue for as long as its nodes wait.
const FINAL_PAUSE: Duration = Duration::from_secs(1);

/// How often a survivor whose data has not been saved is looked at again.
const SURVIVOR_INTERVAL: Duration = Duration::from_secs(5);

struct Schedule<'a> {
    command: &'a BackupCommand,
    signals: &'a Signals,
    watch: Watch,
    /// The slots that the current backup has yet to save.
    missing: SlotSet,
    /// When the next backup starts, and when the current one is tried again.
    due: Instant,
    retry: Option<Instant>,
    backoff: Duration,
    discovered: Option<Instant>,
    /// How many nodes were up at the last check.
    nodes_up: usize,
    survivors_due: Instant,
    final_due: Instant,
    saved: Saved,
    /// The clusters whose final backup has failed, since the last complete backup.
    unsaved: BTreeSet<ClusterId>,
    /// The clusters that have had a final backup with a quorum since all nodes were last up.
    stopped: BTreeSet<ClusterId>,
    /// The log index of each cluster's last copy since then.
    rescued: BTreeMap<ClusterId, u64>,
}

/// What this process has saved last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Saved {
    Nothing,
    Regular,
    /// A final backup or a last copy. The attempts that fail after it have nothing to add.
    Last,
}

struct Node {
    address: String,
    client: Client,
    info: Info,
}

/// Returns false unless the folder is left with a current backup.
pub(crate) fn run(
    command: &BackupCommand,
    interval: Duration,
    signals: &Signals,
) -> io::Result<bool> {
    let mut schedule = Schedule {
        command,
        signals,
        watch: Watch::new(),
        missing: SlotSet::all(),
        due: Instant::now(),
        retry: None,
        backoff: BACKOFF,
        discovered: None,
        nodes_up: 0,
        survivors_due: Instant::now(),
        final_due: Instant::now(),
        saved: Saved::Nothing,
        unsaved: BTreeSet::new(),
        stopped: BTreeSet::new(),
        rescued: BTreeMap::new(),
    };
    drop(store::create_folder(&command.folder));
    while !signals.stop_requested() {
        schedule.save_final();
        schedule.save_survivors();
        schedule.discover();
        schedule.save_if_due(interval);
        signals.wait(TICK)?;
    }
    signals.rearm();
    let shortfall = schedule.finish()?;
    shortfall.inspect(|why| warn(&format!("{}: {why}", command.folder.display())));
    Ok(shortfall.is_none())
}

impl Schedule<'_> {
    /// The given nodes may be down while the rest of their cluster is running.
    fn find(&self) -> Result<Entry> {
        Entry::find(self.command).or_else(|error| {
            let others = self.watch.nodes_in(&[phase::UP]);
            Entry::find_among(self.command, Some(others))
                .map_err(|it| if matches!(it, Error::Rejected(_)) { it } else { error })
        })
    }

    fn discover(&mut self) {
        let are_all_up = self.watch.are_all_up();
        let pause = if are_all_up { DISCOVERY_INTERVAL } else { POLL_INTERVAL };
        if self.discovered.is_some_and(|at| at.elapsed() < pause) {
            return;
        }
        if are_all_up {
            self.stopped.clear();
            self.rescued.clear();
            self.saved = self.saved.min(Saved::Regular);
        }
        let found = self.find();
        self.note_lockout(&found);
        if let Ok(entry) = found {
            // A new cluster has no backup yet, and does not know of the schedule.
            if self.watch.entry().is_none_or(|old| !old.is_of_same_cluster(&entry)) {
                (self.due, self.backoff) = (Instant::now(), BACKOFF);
                self.saved = self.saved.min(Saved::Regular);
            }
            self.watch.follow(entry, !self.command.is_of_one_shard());
        }
        self.discovered = Some(Instant::now());
    }

    /// Reports a changed password at once, since the next backup may be a day away.
    fn note_lockout(&mut self, found: &Result<Entry>) {
        let was_locked_out = self.watch.is_locked_out();
        let lockout = match found {
            Err(Error::Rejected(why)) => Some(format!("the schedule cannot log in ({why})")),
            _ => None,
        };
        match &lockout {
            Some(why) if !was_locked_out => warn(why),
            None if was_locked_out && self.retry.is_some() => {
                (self.retry, self.backoff) = (Some(Instant::now()), BACKOFF);
            }
            _ => {}
        }
        self.watch.set_lockout(lockout);
    }

    fn save_if_due(&mut self, interval: Duration) {
        let now = Instant::now();
        let nodes_up = self.watch.nodes_in(&[phase::UP]).len();
        // An attempt that waits for a quorum would hold up the final backup.
        if self.is_any_stopping() && nodes_up == 0 {
            return;
        }
        // Failures while the nodes were down or loading say nothing about the next attempt.
        if std::mem::replace(&mut self.nodes_up, nodes_up) < nodes_up && self.retry.is_some() {
            (self.retry, self.backoff) = (Some(now), BACKOFF);
            self.watch.set_failure(String::new());
        } else if self.is_cluster_down() {
            self.watch.set_failure(String::new());
        }
        // Retries save only what is missing, or they would rotate the other shards' history away.
        if now >= self.due {
            (self.missing, self.due) = (SlotSet::all(), now + interval);
        } else if self.retry.is_none_or(|at| now < at) {
            return;
        }
        (self.retry, self.backoff) = match self.save() {
            true => (None, BACKOFF),
            false if self.signals.stop_requested() => return,
            false => (Some(Instant::now() + self.backoff), (self.backoff * 2).min(BACKOFF_MAX)),
        };
    }

    fn save(&mut self) -> bool {
        let mut missing = self.missing.clone();
        let outcome = back_up(self.command, &|| self.find(), &mut missing, self.signals);
        self.missing = missing;
        // A single failure, as during an election or a start, is no reason for an alarm.
        let is_alarming = self.backoff > BACKOFF && !self.is_cluster_down();
        self.publish(if is_alarming { &outcome } else { &Ok(()) });
        if outcome.is_ok() {
            self.unsaved.clear();
            self.saved = Saved::Regular;
        }
        report(self.command, outcome)
    }

    /// Passes an outcome on to the nodes, which show a failure in INFO.
    fn publish(&self, outcome: &Result) {
        let (folder, failure) = (self.command.folder.display(), outcome.as_ref().err());
        self.watch.set_failure(failure.map_or(String::new(), |it| format!("{folder}: {it}")));
    }

    fn is_cluster_down(&self) -> bool {
        self.watch.nodes_in(&[phase::UP, phase::QUORUM_LOST]).is_empty()
    }

    fn is_any_stopping(&self) -> bool {
        !self.watch.nodes_in(&[phase::STOPPING, phase::FINAL]).is_empty()
    }

    /// Outlasts the nodes that are stopping, and saves the data of any that stay. SIGINT or a
    /// second signal skips that. Returns why the folder is not current, if it is not.
    fn finish(&mut self) -> io::Result<Option<&'static str>> {
        let began = Instant::now();
        while !self.signals.is_urgent() && (began.elapsed() < LINGER || self.is_any_stopping()) {
            self.save_final();
            self.signals.wait(TICK)?;
        }
        let mut is_failing = self.retry.is_some();
        let is_needed = self.saved != Saved::Last || !self.watch.nodes_in(&[phase::UP]).is_empty();
        if !self.signals.is_urgent() && is_needed {
            self.missing = SlotSet::all();
            if self.save() {
                return Ok(None);
            }
            is_failing |= !self.signals.is_urgent();
        }
        Ok(match self.saved {
            _ if !self.unsaved.is_empty() => {
                Some("the final backup has failed, so this folder lacks the last writes")
            }
            _ if self.watch.is_locked_out() => {
                Some("the schedule cannot log in, so this folder may lack the last writes")
            }
            Saved::Nothing => Some(
                "the schedule has saved no backup; see the errors above, and check -h, -p or \
                 --config against the nodes' --bind and --port",
            ),
            Saved::Regular if is_failing => {
                Some("the last backup has failed, so this folder may lack the last writes")
            }
            Saved::Regular | Saved::Last => None,
        })
    }

    /// Connects to the nodes in these phases, and groups them by cluster or shard.
    fn visit(&self, entry: &Entry, phases: &[&str]) -> BTreeMap<ClusterId, Vec<Node>> {
        let mut clusters: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for address in self.watch.nodes_in(phases) {
            let Ok((client, info)) = entry.visit(&address) else { continue };
            let Some(id) = id_of(&info) else { continue };
            clusters.entry(id).or_default().push(Node { address, client, info });
        }
        clusters
    }

    fn save_final(&mut self) {
        let is_needed =
            Instant::now() >= self.final_due && !self.watch.nodes_in(&[phase::FINAL]).is_empty();
        let Some(entry) = self.watch.entry().filter(|_| is_needed) else { return };
        // Nodes that were stopped together are ready at about the same time, and share a backup.
        for (id, mut nodes) in self.visit(&entry, &[phase::FINAL, phase::STOPPING]) {
            nodes.retain_mut(|it| {
                poll(&mut it.client, &self.watch.id, &self.watch.failure())
                    .is_ok_and(|it| it == phase::FINAL)
            });
            if nodes.is_empty() {
                continue;
            }
            // The last node to commit has all writes of the others. Otherwise each is saved.
            let has_quorum = nodes.iter_mut().all(Node::commit);
            self.stopped.extend(has_quorum.then_some(id));
            let mark = self.mark(id);
            self.unsaved.remove(&id);
            for group in nodes.chunks(if has_quorum { nodes.len() } else { 1 }) {
                let outcome = self.save_from(&entry, &group[group.len() - 1], mark);
                self.unsaved.extend(outcome.is_err().then_some(id));
                // After a first signal, `finish` starts over.
                if outcome.is_err() && self.signals.stop_requested() {
                    return;
                }
                if outcome.is_err() || self.unsaved.is_empty() {
                    self.publish(&outcome);
                }
                if !report(self.command, outcome) {
                    self.final_due = Instant::now() + FINAL_PAUSE;
                    continue;
                }
                self.saved = Saved::Last;
                for (mut client, _) in group.iter().filter_map(|it| entry.visit(&it.address).ok()) {
                    // If this fails, the node asks again or times out.
                    let _ =
                        call(&mut client, &["REPLCONF", "backup-final", &self.watch.id, "saved"]);
                }
            }
        }
    }

    /// Saves the best survivor of each cluster or shard in which no node has a quorum.
    fn save_survivors(&mut self) {
        let is_needed = Instant::now() >= self.survivors_due
            && !self.watch.nodes_in(&[phase::QUORUM_LOST]).is_empty();
        let Some(entry) = self.watch.entry().filter(|_| is_needed) else { return };
        for (id, nodes) in self.visit(&entry, &[phase::QUORUM_LOST, phase::UP]) {
            let index = |it: &Node| it.info.number("raft_last_applied_index").unwrap_or(0);
            let Some(best) = nodes.iter().max_by_key(|it| index(it)) else { continue };
            if nodes.iter().all(Node::has_lost_quorum)
                && self.rescued.get(&id) < Some(&index(best))
                && report(self.command, self.save_from(&entry, best, self.mark(id)))
            {
                self.rescued.insert(id, index(best));
                self.saved = Saved::Last;
            }
        }
        self.survivors_due = Instant::now() + SURVIVOR_INTERVAL;
    }

    /// A majority that has stopped in order has taken no writes along.
    fn mark(&self, id: ClusterId) -> Mark {
        if self.stopped.contains(&id) { Mark::Final } else { Mark::LastCopy }
    }

    fn save_from(&self, entry: &Entry, node: &Node, mark: Mark) -> Result {
        match node.info.number("shard_slots_owned") {
            Some(0) => Ok(()),
            _ => save_node(entry, &node.address, mark, self.command, self.signals),
        }
    }
}

impl Node {
    fn has_lost_quorum(&self) -> bool {
        self.info.text("raft_state") == "quorum_lost"
    }

    /// Commits an entry through this node, which follows all writes that the node has accepted.
    fn commit(&mut self) -> bool {
        !self.has_lost_quorum()
            && self.client.set_timeout(COMMIT_TIMEOUT).is_ok()
            && call(&mut self.client, &["REPLCONF", "backup", "started"]).is_ok()
    }
}
