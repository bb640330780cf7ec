//! Looks for proof that the other voters are dead, for `on-majority-loss recover`. The probe asks
//! which process runs at each voter's address, then asks the other survivors to give way to this
//! node.
//!
//! [`crate::raft::Raft::judge`] evaluates the answers, on the raft role.

use std::time::Duration;

use crate::client::Reply;
use crate::node::cluster::bootstrap::discovery::{self, Identity};
use crate::node::host::tasks::{self, Queue};
use crate::node::shared::contact::{Credentials, try_ask};
use crate::node::shared::mail::payloads::membership::{ProbeAnswers, ProbeNews, Verdict};
use crate::node::shared::mail::{Mailbox, RecoveryNews, ToRaft};
use crate::numbers::{ClusterId, MemberId};
use crate::raft::types::Member;
use crate::raft::{LogId, Witness};

/// Timeout for connecting to another node, and for each request.
const TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct LivenessProbe {
    pub(crate) cluster: ClusterId,
    pub(crate) own: MemberId,
    /// All other voters.
    pub(crate) voters: Vec<Member>,
    pub(crate) credentials: Credentials,
}

impl LivenessProbe {
    /// Starts the task. Its last message is [`ProbeNews::Clear`] or [`ProbeNews::Inconclusive`].
    pub(crate) fn start(self, raft: Mailbox<ToRaft>) {
        let own_raft = raft.clone();
        let body = async move || {
            let end = self.run(&raft).await.map_or(ProbeNews::Inconclusive, ProbeNews::Clear);
            raft.send(RecoveryNews::Witnesses(end));
        };
        if let Err(error) = tasks::submit(Queue::Control, body) {
            log::error!("cannot probe the other voters: {error}");
            own_raft.send(RecoveryNews::Witnesses(ProbeNews::Inconclusive));
        }
    }

    async fn run(&self, raft: &Mailbox<ToRaft>) -> Option<LogId> {
        let mut recovered = None;
        // The proof requires that the second round starts after the first has ended.
        let [before, after] =
            [self.probe_all(&mut recovered).await, self.probe_all(&mut recovered).await];
        let (verdict, decided) = flume::bounded(1);
        let answers = ProbeAnswers { before, after, recovered, verdict };
        raft.send(RecoveryNews::Witnesses(ProbeNews::Answers(answers)));
        let Verdict { last, survivors } = decided.recv_async().await.ok()?;
        for id in survivors {
            let voter = self.voters.iter().find(|voter| voter.id == id)?;
            self.ask_to_give_way(voter, last).await.then_some(())?;
        }
        Some(last)
    }

    async fn probe_all(&self, recovered: &mut Option<MemberId>) -> Vec<(MemberId, Witness)> {
        let mut answers = Vec::new();
        for voter in &self.voters {
            answers.push((voter.id, self.probe(voter, recovered).await));
        }
        answers
    }

    async fn probe(&self, voter: &Member, recovered: &mut Option<MemberId>) -> Witness {
        let reply = self.call(voter, &["RAFT.CLUSTER", "STATE"]).await;
        let Some(Identity { node, cluster }) = reply.as_ref().and_then(discovery::identity) else {
            return Witness::Silent;
        };
        match cluster {
            Some(cluster) if node.boot == voter.boot && cluster == self.cluster => Witness::Itself,
            Some(_) => {
                if node.boot == voter.boot {
                    *recovered = Some(voter.id);
                }
                Witness::Member
            }
            // A process that reports a different client address proves nothing about this one.
            None if node.client_address != voter.client_address => Witness::Silent,
            None => Witness::Fresh(node.boot),
        }
    }

    async fn ask_to_give_way(&self, voter: &Member, last: LogId) -> bool {
        let (cluster, own) = (format!("{:032x}", self.cluster), self.own.to_string());
        let command = ["RAFT.CLUSTER", "MAKE-WAY", &cluster, &own, &last.to_string()];
        let reason = match self.call(voter, &command).await {
            Some(Reply::Simple(_)) => return true,
            Some(Reply::Error(text)) => text,
            Some(_) => "unexpected reply".to_owned(),
            None => "no reply".to_owned(),
        };
        log::warn!("member {} did not agree to let this node recover: {reason}", voter.id);
        false
    }

    async fn call(&self, voter: &Member, command: &[&str]) -> Option<Reply> {
        try_ask(&voter.client_address, &self.credentials, TIMEOUT, command).await
    }
}
