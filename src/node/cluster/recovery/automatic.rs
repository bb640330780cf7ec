//! Decides when a survivor may recover without an operator (`on-majority-loss recover`): schedules
//! [liveness probes](super::liveness_probe), and has consensus evaluate their results.

use std::sync::atomic::Ordering;

use super::liveness_probe::LivenessProbe;
use crate::base::limits::PROBE_INTERVAL_MS;
use crate::config::Tunables;
use crate::node::shared::contact::Credentials;
use crate::node::shared::lifecycle::Lifecycle;
use crate::node::shared::mail::payloads::membership::{ProbeAnswers, ProbeNews, Verdict};
use crate::node::shared::mail::{Mailbox, ToRaft};
use crate::numbers::{ClusterId, MemberId, Millis};
use crate::raft::{LogId, Raft};

#[derive(Debug, Default)]
pub(super) struct AutomaticRecovery {
    is_probing: bool,
    /// When the next probe may start.
    due_ms: Millis,
    /// Why the last probe did not allow a recovery.
    obstacle: Option<String>,
}

impl AutomaticRecovery {
    pub(crate) fn obstacle(&self) -> Option<&str> {
        self.obstacle.as_deref()
    }

    pub(crate) fn clear_obstacle(&mut self) {
        self.obstacle = None;
    }

    pub(crate) fn probe_if_due(
        &mut self,
        raft: &Raft,
        cluster: ClusterId,
        settings: &Tunables,
        mailbox: &Mailbox<ToRaft>,
        now_ms: Millis,
    ) {
        if self.is_probing || now_ms < self.due_ms {
            return;
        }
        self.is_probing = true;
        let (own, voters, credentials) =
            (raft.id(), raft.other_voters(), Credentials::of(settings));
        LivenessProbe { cluster, own, voters, credentials }.start(mailbox.clone());
    }

    /// Returns the last entry of the log if this node may now recover from it.
    pub(crate) fn on_probe(
        &mut self,
        raft: &Raft,
        lifecycle: &Lifecycle,
        news: ProbeNews,
        now_ms: Millis,
    ) -> Option<LogId> {
        let last = match news {
            ProbeNews::Answers(answers) => {
                self.evaluate(raft, lifecycle, &answers);
                return None;
            }
            ProbeNews::Clear(last) => Some(last),
            ProbeNews::Inconclusive => None,
        };
        self.is_probing = false;
        self.due_ms = now_ms + PROBE_INTERVAL_MS;
        last
    }

    fn evaluate(&mut self, raft: &Raft, lifecycle: &Lifecycle, answers: &ProbeAnswers) {
        if let Some(id) = answers.recovered.filter(|_| raft.is_quorum_lost()) {
            return exit_left_behind(lifecycle, id);
        }
        match raft.judge(&answers.before, &answers.after) {
            Ok(survivors) => {
                // This fails only if the probe's thread has ended.
                let _ = answers.verdict.send(Verdict { last: raft.last_log_id(), survivors });
            }
            Err(obstacle) => {
                let obstacle = obstacle.to_string();
                if self.obstacle() != Some(&obstacle) {
                    log::warn!("cannot recover automatically from the lost quorum: {obstacle}");
                    self.obstacle = Some(obstacle);
                }
            }
        }
    }
}

/// RAFT.CLUSTER MAKE-WAY: agrees that the survivor `id`, whose log ends at `last`, recovers without
/// this node. Returns the error reply if this node objects.
pub(crate) fn give_way(raft: &mut Raft, id: MemberId, last: LogId) -> Result<(), String> {
    raft.make_way_for(id, last).map_err(|objection| format!("ERR {objection}"))?;
    log::warn!("letting member {id} recover the cluster from log entry {last}");
    Ok(())
}

/// Stops this process, because member `id` has recovered without it. A process never changes its
/// cluster, but its replacement can join the new one.
fn exit_left_behind(lifecycle: &Lifecycle, id: MemberId) {
    log::error!(
        "member {id} has recovered the cluster without this node; exiting, so that this node can \
         be restarted and rejoin"
    );
    lifecycle.exit.left_behind.store(true, Ordering::Relaxed);
    // Nobody needs this node's copy any more.
    lifecycle.exit.stop_now.store(true, Ordering::Relaxed);
    if let Err(error) = crate::node::host::signals::request_stop() {
        log::error!("cannot stop: {error}");
    }
}
