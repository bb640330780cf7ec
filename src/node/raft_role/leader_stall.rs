//! Notices that the leader is stuck in slow commands. Raft pauses request timeouts meanwhile, so a
//! follower's clients would otherwise wait without any limit.

use super::member::MemberState;
use crate::node::runtime::admin::Answers;
use crate::node::runtime::long_script::{Stall, stall_timeout};
use crate::node::runtime::mailbox::{Mailbox, ToApply};
use crate::node::runtime::settings::Live;
use crate::node::runtime::shared::Shared;
use crate::numbers::{Index, Millis};

/// How often waiting requests are timed out during a stall.
const REPORT_MS: Millis = 100;

/// A stall survives this long without a keepalive from the leader, plus an election timeout.
const SILENCE_MS: Millis = 1000;

#[derive(Default)]
pub(super) struct LeaderStall {
    /// The commit index at which this node is stuck, and since when.
    stuck: Option<(Index, Millis)>,
    heard_ms: Millis,
    reported_ms: Millis,
}

impl LeaderStall {
    pub fn tick(
        &mut self,
        member: &mut MemberState,
        (shared, settings): (&Shared, &Live),
        (apply, answers): (&Mailbox<ToApply>, &Answers),
        now_ms: Millis,
    ) {
        let commit_index = member.raft.commit_index();
        let silence_ms = SILENCE_MS + settings.election_timeout.as_millis() as Millis;
        self.stuck.take_if(|it| it.0 != commit_index || now_ms > self.heard_ms + silence_ms);
        if member.busy_commit_index.take().is_some_and(|index| index > commit_index) {
            self.heard_ms = now_ms;
            self.stuck.get_or_insert((commit_index, now_ms));
        }
        let is_overdue = |since_ms: &Millis| {
            stall_timeout(settings).is_some_and(|it| now_ms - since_ms >= it.as_millis() as Millis)
        };
        let since_ms = self.stuck.map(|it| it.1).filter(is_overdue);
        shared.long_script.set_stall(Stall::Leader, since_ms.is_some());
        if let Some(since_ms) = since_ms.filter(|_| now_ms >= self.reported_ms + REPORT_MS) {
            self.reported_ms = now_ms;
            apply.send(ToApply::LeaderStalled { since_ms });
            // This makes the net roles look at the writes that they hold.
            if member.raft.awaits_leader() {
                answers.report_leaderless(Some(member.raft.request_clock_ms()));
            }
        }
    }
}
