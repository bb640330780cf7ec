//! Tells followers of the last commit when no further entry follows it.
//!
//! A follower learns of a commit with the next entry, or with the next heartbeat. Its subscribers,
//! tracking clients and replicas must not wait that long on a quiet cluster.

use crate::numbers::{Index, Millis};
use crate::raft::Raft;

/// Two steps of a clock of milliseconds: under load the next entry comes sooner.
const QUIET_MS: Millis = 2;

#[derive(Default)]
pub(super) struct Telling {
    commit_index: Index,
    due_ms: Option<Millis>,
}

impl Telling {
    /// Called in each pass, before the output of consensus is taken.
    pub fn look(&mut self, raft: &mut Raft, now_ms: Millis) {
        if raft.commit_index() != self.commit_index {
            self.commit_index = raft.commit_index();
            self.due_ms = raft.is_leader().then_some(now_ms + QUIET_MS);
        } else if self.due_ms.take_if(|due_ms| now_ms >= *due_ms).is_some() {
            raft.tell_commits(|_| true);
        }
    }

    /// The time until followers are told, if they have to be.
    pub fn left_ms(&self, now_ms: Millis) -> Option<Millis> {
        self.due_ms.map(|due_ms| due_ms.saturating_sub(now_ms))
    }
}

#[test]
fn followers_are_told_of_a_commit_once_it_is_quiet() {
    use crate::raft::testing::{accepted, configuration, message, pass, settled_leader};

    let mut raft = settled_leader(configuration(&[1, 2, 3], &[], &[]), &[2, 3]);
    raft.announce(0, crate::numbers::Seq(1));
    raft.take_output();
    pass(&mut raft, message(2, 1, 2, accepted(12, 0)));
    let mut telling = Telling::default();
    let seen = [7, 8, 9, 10].map(|now_ms| {
        telling.look(&mut raft, now_ms);
        (raft.take_output().messages.len(), telling.left_ms(now_ms))
    });
    assert_eq!(seen, [(0, Some(2)), (0, Some(1)), (2, None), (0, None)]);
}
