//! Decides when a queued client may try again. Its request then passes all checks from the start.

use crate::node::roles::net::client::Clients;
use crate::node::roles::net::client::waits::{Cause, Waiter};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::forwarding::Forwarding;
use crate::node::roles::net::pass::Pass;
use crate::node::shared::status::long_script::Stall;

use super::Gate;

/// The parts of the role on which the end of a wait depends.
pub(crate) struct Wake<'a> {
    pub(crate) gate: &'a mut Gate,
    pub(crate) clients: &'a Clients,
    pub(crate) pass: &'a Pass,
    pub(crate) forwarding: Option<&'a Forwarding>,
    pub(crate) env: &'a Env,
}

impl Wake<'_> {
    /// Whether the first client in a queue resumes now.
    pub(crate) fn resumes(self, cause: Cause, first: Waiter) -> bool {
        let Self { gate, clients, pass, forwarding, env } = self;
        let engine = &env.shared.jobs.long_script;
        match cause {
            Cause::Yield => true,
            Cause::Overrun | Cause::SlotMoving | Cause::Redirect => first.deadline.has_passed(env),
            Cause::Pause => gate.pause.has_ended(env),
            Cause::SlowBatch => !engine.is_slow(),
            Cause::Eviction => {
                gate.throttle.refresh(pass, env);
                !gate.throttle.is_exhausted(pass)
            }
            Cause::Compression => {
                gate.compression.refresh(env);
                gate.compression.has_room(pass)
            }
            Cause::Messages => gate.publishers.has_room(pass, env),
            Cause::UnknownReply | Cause::LargeReply | Cause::Subscribers | Cause::Workers => {
                clients
                    .get(first.connection)
                    .is_none_or(|it| gate.output.has_room(cause, it, pass, env))
            }
            Cause::Room | Cause::RoomTurn => gate.room.is_due(cause, env),
            // `memory::grants` chooses among these.
            Cause::Credit => false,
            Cause::Forwarding => !forwarding.is_some_and(|it| it.is_congested(env)),
            Cause::Gathering => forwarding.is_none_or(|it| it.gathering.has_room(env)),
            Cause::Backpressure => !pass.is_congested(env) || engine.is_refusing(),
            // Raft's clock stands still while the leader is busy. Resumed clients get BUSY then.
            Cause::NoLeader => env.leaderless_ms.is_none() || engine.is_stalled(Stall::Leader),
            // Meanwhile, another check may have begun to refuse the command or to time it out.
            Cause::Users => !env.may_miss_users() || first.deadline.has_passed(env),
        }
    }
}
