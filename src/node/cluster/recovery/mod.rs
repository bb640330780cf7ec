//! Detects the loss of a quorum, and recovers from it by continuing as the only voter of a cluster
//! with a new id. Links are bound to the cluster id, so no member of the old cluster can reach the
//! new one.
//!
//! ```text
//! RAFT.CLUSTER FORCE-RECOVER -----------------------+
//!                                                   v
//! quorum lost --> liveness probe --> survivors --> dry run of the --> recovered
//!                 (on-majority-loss  give way      unapplied entries
//!                  recover)
//! ```
//!
//! [`Recovery`] holds the state. It changes consensus itself, and returns an [`Outcome`] for what
//! the raft role must do with the links, the apply role and waiting clients.

mod automatic;
pub(crate) mod liveness_probe;
mod quorum;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use self::automatic::AutomaticRecovery;
pub(crate) use self::automatic::give_way;
use self::quorum::QuorumWatch;
use crate::config::Tunables;
use crate::engine::command::batch::{ArchivedBatch, Batch};
use crate::engine::command::lookup;
use crate::engine::state::quarantine::Request;
use crate::level::{LEVELS, QUARANTINED};
use crate::node::shared::mail::admin::Admin;
use crate::node::shared::mail::payloads::membership::ProbeNews;
use crate::node::shared::mail::{DryRun, Mailbox, ToRaft};
use crate::node::shared::stats::report::LostQuorum;
use crate::node::shared::status::state::NodeState;
use crate::node::shared::{Shared, random_id};
use crate::numbers::{ClusterId, Index, Millis, Seq};
use crate::raft::types::{Applicant, Entry, EntryBody, Payload};
use crate::raft::{LogId, Raft};

pub(crate) struct Recovery {
    shared: Arc<Shared>,
    quorum: QuorumWatch,
    automatic: AutomaticRecovery,
    /// The recovery that is waiting for its dry run.
    in_flight: Option<Attempt>,
    /// The last entry of a log whose dry run crashed outside any request.
    crashes_at: Option<LogId>,
}

/// A request to recover.
#[derive(Clone, Copy)]
pub(crate) struct Attempt {
    /// The operator who asked, or `None` for an automatic recovery.
    pub(crate) admin: Option<Admin>,
    /// The cluster that has lost its quorum.
    pub(crate) cluster: ClusterId,
    /// The entry with which this node's log must still end.
    pub(crate) last: LogId,
}

/// What the raft role must do next.
#[must_use]
pub(crate) enum Outcome {
    Nothing,
    /// Have the apply role try these entries, and pass the result to [`Recovery::on_dry_run`].
    DryRun(Vec<Entry>),
    /// Reply to this client with this error.
    Refused(Admin, String),
    /// This node is now the only voter. Its links must move to `cluster`, whose first configuration
    /// is the entry at `index`.
    Recovered {
        cluster: ClusterId,
        index: Index,
        admin: Option<Admin>,
    },
}

impl Recovery {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        let (quorum, automatic) = (QuorumWatch::default(), AutomaticRecovery::default());
        Self { shared, quorum, automatic, in_flight: None, crashes_at: None }
    }

    /// Records a process that asks for admission.
    pub(crate) fn on_applicant(&mut self, raft: &Raft, applicant: &Applicant) {
        self.quorum.on_applicant(raft, applicant);
    }

    /// Reports the loss or return of the quorum, and starts a liveness probe if one is due.
    pub(crate) fn tick(
        &mut self,
        raft: &Raft,
        cluster: ClusterId,
        settings: &Tunables,
        mailbox: &Mailbox<ToRaft>,
        now_ms: Millis,
    ) {
        self.quorum.tick(raft, &self.shared.lifecycle);
        if self.shared.lifecycle.state() != NodeState::QuorumLost {
            self.automatic.clear_obstacle();
        } else if settings.recovers_by_itself && self.in_flight.is_none() {
            self.automatic.probe_if_due(raft, cluster, settings, mailbox, now_ms);
        }
    }

    /// The details for INFO while the quorum is lost.
    pub(crate) fn report(&self, raft: &Raft) -> Option<LostQuorum> {
        (self.shared.lifecycle.state() == NodeState::QuorumLost).then(|| self.quorum.report(raft))
    }

    /// Why this node does not recover automatically, for INFO.
    pub(crate) fn obstacle(&self) -> Option<&str> {
        self.automatic.obstacle()
    }

    pub(crate) fn on_probe(
        &mut self,
        raft: &mut Raft,
        cluster: ClusterId,
        news: ProbeNews,
        now_ms: Millis,
    ) -> Outcome {
        match self.automatic.on_probe(raft, &self.shared.lifecycle, news, now_ms) {
            Some(last) => self.start(raft, Attempt { admin: None, cluster, last }),
            None => Outcome::Nothing,
        }
    }

    /// Starts a recovery. The entries that this node has not applied may be what crashed the other
    /// voters, so they get a dry run first.
    pub(crate) fn start(&mut self, raft: &mut Raft, attempt: Attempt) -> Outcome {
        let Attempt { admin, last, .. } = attempt;
        if !raft.has_state() {
            let reason = "this node has discarded its data to load a snapshot; recover another \
                          survivor, or restart all nodes and restore a backup";
            return refuse(admin, reason);
        }
        if let Err(error) = raft.check_recovery(last) {
            return refuse(admin, &error.to_string());
        }
        if self.in_flight.is_some() {
            return refuse(admin, "a recovery is in progress");
        }
        let is_known_to_crash = self.crashes_at == Some(last);
        if is_known_to_crash && admin.is_none() {
            return Outcome::Nothing;
        }
        let unapplied = raft.handed_out_index().0 + 1..=last.index.0;
        let entries: Vec<_> = unapplied.filter_map(|it| raft.entry(Index(it))).cloned().collect();
        if entries.is_empty() || is_known_to_crash {
            return self.finish(raft, attempt, None);
        }
        self.in_flight = Some(attempt);
        Outcome::DryRun(entries)
    }

    pub(crate) fn on_dry_run(&mut self, raft: &mut Raft, result: DryRun) -> Outcome {
        let Some(attempt) = self.in_flight.take() else { return Outcome::Nothing };
        match result {
            DryRun::Survived => self.finish(raft, attempt, None),
            DryRun::Crashed(index, Some(request)) => {
                self.finish(raft, attempt, Some((index, request)))
            }
            DryRun::Crashed(index, None) => {
                self.crashes_at = Some(attempt.last);
                let reason = format!(
                    "entry {index} crashes this node outside any request, so it cannot be \
                     skipped. Repeating FORCE-RECOVER applies it and will probably lose all data"
                );
                refuse(attempt.admin, &reason)
            }
            DryRun::Interrupted(rest) if rest.is_empty() => self.finish(raft, attempt, None),
            DryRun::Interrupted(rest) => {
                self.in_flight = Some(attempt);
                Outcome::DryRun(rest)
            }
            DryRun::Failed(error) => {
                log::warn!("recovering without a dry run of the unapplied entries: {error}");
                self.finish(raft, attempt, None)
            }
        }
    }

    /// Makes this node the only voter. It keeps its member id. `fatal` is the entry and request
    /// that crashed the dry run.
    fn finish(
        &mut self,
        raft: &mut Raft,
        Attempt { admin, cluster: old, last }: Attempt,
        fatal: Option<(Index, Request)>,
    ) -> Outcome {
        let recovered = match &fatal {
            None => raft.force_recover(last),
            Some((index, request)) => {
                let position = self.shared.apply.fatal_position.load(Ordering::Relaxed);
                let kept = requests_before(position, raft.entry(*index));
                raft.force_recover_within(last, (*index, kept), (QUARANTINED, quarantine(request)))
            }
        };
        let index = match recovered {
            Ok(index) => index,
            Err(error) => return refuse(admin, &error.to_string()),
        };
        let cluster = random_id();
        if self.may_be_shard(raft, last) {
            raft.append_notice((QUARANTINED, rejoin(cluster)));
        }
        self.quorum.forget_applicants();
        log::warn!(
            "forced recovery: cluster {old:032x} continues as {cluster:032x} from log entry \
             {last}, with member {} as its only voter",
            raft.id(),
        );
        if let Some((index, Request { id, summary })) = fatal {
            log::error!(
                "a request in entry {index} crashes nodes: {summary}. Skipped the unacknowledged \
                 writes from that request on, and quarantined it as {id:016x}. Writes are \
                 paused until a second voter has joined"
            );
        }
        if admin.is_none() {
            self.automatic.clear_obstacle();
            self.shared.raft.survived_losses.fetch_add(1, Ordering::Relaxed);
            log::error!(
                "recovered automatically (on-majority-loss recover): a majority of the voters was \
                 replaced by new processes. Writes that only those voters held are lost, even if \
                 they were acknowledged"
            );
        }
        Outcome::Recovered { cluster, index, admin }
    }

    /// Whether the cluster is a shard, or becomes one in an entry that is not applied yet.
    fn may_be_shard(&self, raft: &Raft, last: LogId) -> bool {
        // The state of the shard is published before the index.
        let is_behind = self.shared.apply.applied_index.load(Ordering::Acquire) < last.index.0;
        // A log without a level has no batches, and must not get one before its level.
        raft.announced(LEVELS) > Seq(0) && (is_behind || self.shared.shards.own.get().is_some())
    }
}

fn refuse(admin: Option<Admin>, reason: &str) -> Outcome {
    log::warn!("cannot recover from the lost quorum: {reason}");
    admin.map_or(Outcome::Nothing, |admin| Outcome::Refused(admin, format!("ERR {reason}")))
}

/// The first `count` requests of a fatal entry, which may have been acknowledged.
fn requests_before(count: u32, entry: Option<&Entry>) -> Payload {
    let Some(EntryBody::Batch { payload, .. }) = entry.filter(|_| count > 0).map(|it| &it.body)
    else {
        return Payload::empty();
    };
    let mut kept = Batch::default();
    let (preamble, mut commands) = ArchivedBatch::parts(payload.as_slice(), payload.attached());
    commands.move_next(count as usize, &mut kept);
    preamble.into_iter().for_each(|bytes| kept.add_preamble(bytes));
    Payload::new(kept.to_archive()).with_attached(kept.take_attached())
}

/// The batch that quarantines a request.
fn quarantine(request: &Request) -> Payload {
    let command = lookup(b"raft.quarantine").expect("invariant: it is in the table");
    let (id, mut batch) = (format!("{:x}", request.id), Batch::default());
    batch.push(command, 0, &[b"ADD", id.as_bytes(), request.summary.as_bytes()]);
    Payload::new(batch.to_archive())
}

/// The batch that makes a shard join the others again, as part of the new cluster.
fn rejoin(cluster: ClusterId) -> Payload {
    let command = lookup(b"raft.shard").expect("invariant: it is in the table");
    let mut batch = Batch::default();
    batch.push(command, 0, &[b"RECOVER", format!("{cluster:x}").as_bytes()]);
    Payload::new(batch.to_archive())
}
