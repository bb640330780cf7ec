//! Notices that the leader is stuck in slow commands. Raft pauses request timeouts meanwhile, so a
//! follower refuses new commands, which would otherwise wait without any limit.

use super::member::MemberState;
use crate::node::shared::Shared;
use crate::node::shared::mail::admin::Answers;
use crate::node::shared::settings::Live;
use crate::node::shared::status::long_script::{Stall, stall_timeout};
use crate::numbers::{Index, Millis};

/// A stall survives this long without a keepalive from the leader, plus an election timeout.
const SILENCE_MS: Millis = 1000;

#[derive(Default)]
pub(super) struct LeaderStall {
    /// The commit index at which this node is stuck, and since when.
    stuck: Option<(Index, Millis)>,
    heard_ms: Millis,
}

impl LeaderStall {
    pub(crate) fn tick(
        &mut self,
        member: &mut MemberState,
        (shared, settings): (&Shared, &Live),
        answers: &Answers,
        now_ms: Millis,
    ) {
        let commit_index = member.raft.commit_index();
        let silence_ms = SILENCE_MS + settings.election_timeout.as_millis() as Millis;
        self.stuck.take_if(|it| it.0 != commit_index || now_ms > self.heard_ms + silence_ms);
        // A slow read holds back no commit. It is over as soon as the leader responds.
        let has_responded =
            member.told_commit_index <= commit_index && !member.raft.awaits_leader();
        if has_responded {
            self.stuck = None;
        }
        if std::mem::take(&mut member.is_leader_busy) && !has_responded {
            self.heard_ms = now_ms;
            self.stuck.get_or_insert((commit_index, now_ms));
        }
        let is_stalled =
            (self.stuck.zip(stall_timeout(settings))).is_some_and(|((_, since_ms), timeout)| {
                now_ms - since_ms >= timeout.as_millis() as Millis
            });
        shared.jobs.long_script.set_stall(Stall::Leader, is_stalled);
        // This makes the net roles look at the writes that they hold.
        if is_stalled && member.raft.awaits_leader() {
            answers.report_leaderless(Some(member.raft.request_clock_ms()));
        }
    }
}
