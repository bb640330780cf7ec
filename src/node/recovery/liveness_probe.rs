//! The search of a survivor of a lost majority for proof that the other voters are dead
//! (`on-majority-loss recover`). It asks at the address of every voter which process answers there,
//! and makes the other survivors give way. It runs on a thread of its own, since it blocks.
//!
//! [`crate::raft`] decides on the answers, and the raft role carries the decision out.

use std::thread;
use std::time::Duration;

use crate::client::Reply;
use crate::node::runtime::payloads::membership::{News, Testimony, Verdict};
use crate::numbers::{ClusterId, MemberId};
use crate::raft::types::Member;
use crate::raft::{LogId, Witness};

use crate::node::bootstrap::discovery::{self, Identity};
use crate::node::runtime::contact::{Credentials, try_contact};
use crate::node::runtime::mailbox::{Mailbox, ToRaft};

/// Limit of a connection attempt to another node, and of each request.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The parameters of the search.
pub struct Inquiry {
    pub cluster: ClusterId,
    pub own: MemberId,
    /// All other voters.
    pub voters: Vec<Member>,
    pub credentials: Credentials,
}

impl Inquiry {
    pub fn start(self, raft: Mailbox<ToRaft>) {
        let own_raft = raft.clone();
        let body = move || {
            let end = self.run(&raft).map_or(News::Ended, News::Clear);
            raft.send(ToRaft::Witnesses(end));
        };
        if let Err(error) = thread::Builder::new().name("witnesses".to_owned()).spawn(body) {
            log::error!("cannot start a thread to ask for the other voters: {error}");
            own_raft.send(ToRaft::Witnesses(News::Ended));
        }
    }

    fn run(&self, raft: &Mailbox<ToRaft>) -> Option<LogId> {
        let mut gone_on = None;
        // It is proof only because the second round begins after the end of the first.
        let [before, after] = [0, 1].map(|_| self.hear_all(&mut gone_on));
        let (verdict, decided) = flume::bounded(1);
        let testimony = Testimony { before, after, gone_on, verdict };
        raft.send(ToRaft::Witnesses(News::Heard(testimony)));
        let Verdict { last, survivors } = decided.recv().ok()?;
        let make_way = |id: &MemberId| {
            let voter = self.voters.iter().find(|voter| voter.id == *id);
            voter.is_some_and(|voter| self.make_way(voter, last))
        };
        survivors.iter().all(make_way).then_some(last)
    }

    fn hear_all(&self, gone_on: &mut Option<MemberId>) -> Vec<(MemberId, Witness)> {
        let hear = |voter: &Member| (voter.id, self.hear(voter, gone_on));
        self.voters.iter().map(hear).collect()
    }

    fn hear(&self, voter: &Member, gone_on: &mut Option<MemberId>) -> Witness {
        let Some(mut client) = try_contact(&voter.client_address, &self.credentials, TIMEOUT)
        else {
            return Witness::Silent;
        };
        let reply = client.call(&["RAFT.CLUSTER", "STATE"]).ok();
        let Some(Identity { node, cluster }) = reply.as_ref().and_then(discovery::identity) else {
            return Witness::Silent;
        };
        match cluster {
            Some(cluster) if node.boot == voter.boot && cluster == self.cluster => Witness::Itself,
            Some(_) => {
                if node.boot == voter.boot {
                    *gone_on = Some(voter.id);
                }
                Witness::Member
            }
            // A process that names another client address proves nothing about this one.
            None if node.client_address != voter.client_address => Witness::Silent,
            None => Witness::Fresh(node.boot),
        }
    }

    fn make_way(&self, voter: &Member, last: LogId) -> bool {
        let (cluster, own) = (format!("{:032x}", self.cluster), self.own.to_string());
        let words = ["RAFT.CLUSTER", "MAKE-WAY", &cluster, &own, &last.to_string()];
        let reply = try_contact(&voter.client_address, &self.credentials, TIMEOUT)
            .and_then(|mut client| client.call(&words).ok());
        match reply {
            Some(Reply::Simple(_)) => true,
            reply => {
                log::warn!("member {} does not make way for this node: {reply:?}", voter.id);
                false
            }
        }
    }
}
