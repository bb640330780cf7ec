//! Notifies followers of the latest commit when no further entry follows it.
//!
//! A follower otherwise learns of a commit from the next entry or heartbeat. On a quiet cluster,
//! that is too late for its subscribers, tracking clients and Redis replicas.

use crate::numbers::{Index, Millis};
use crate::raft::Raft;

/// How long to wait for another entry. Under load, one arrives within two clock ticks of 1 ms.
const QUIET_MS: Millis = 2;

#[derive(Default)]
pub(super) struct CommitNotifier {
    commit_index: Index,
    due_ms: Option<Millis>,
}

impl CommitNotifier {
    /// Called in each turn, after the output of consensus has advanced the commit index.
    pub(crate) fn poll(&mut self, raft: &mut Raft, now_ms: Millis) {
        if raft.commit_index() != self.commit_index {
            self.commit_index = raft.commit_index();
            self.due_ms = raft.is_leader().then_some(now_ms + QUIET_MS);
        } else if self.due_ms.take_if(|due_ms| now_ms >= *due_ms).is_some() {
            raft.tell_commits(|_| true);
        }
    }

    /// The time until the pending notification, if there is one.
    pub(crate) fn left_ms(&self, now_ms: Millis) -> Option<Millis> {
        self.due_ms.map(|due_ms| due_ms.saturating_sub(now_ms))
    }
}

#[test]
fn followers_are_notified_of_a_commit_once_it_is_quiet() {
    use crate::raft::testing::{accepted, configuration, message, pass, settled_leader};

    let mut raft = settled_leader(configuration(&[1, 2, 3], &[], &[]), &[2, 3]);
    raft.announce(0, crate::numbers::Seq(1));
    raft.take_output();
    pass(&mut raft, message(2, 1, 2, accepted(12, 0)));
    let mut notifier = CommitNotifier::default();
    let seen = [7, 8, 9, 10].map(|now_ms| {
        notifier.poll(&mut raft, now_ms);
        (raft.take_output().messages.len(), notifier.left_ms(now_ms))
    });
    assert_eq!(seen, [(0, Some(2)), (0, Some(1)), (2, None), (0, None)]);
}
