//! What a step of the cluster clock does to the state.
//!
//! Whatever measures a duration moves along with the clock. Unix times stay: absolute deadlines,
//! records of when something happened, and the times inside values, such as those of streams.
//!
//! The engine sees the log clock plus the steps, so all its times are Unix times, and no request or
//! backup converts any. One spare bit of each deadline marks it as absolute.

use super::Engine;
use crate::base::random::Random;
use crate::engine::base::reply::Reply;
use crate::engine::base::skew::Skew;
use crate::engine::base::steps::Direction;
use crate::numbers::Millis;
use crate::shard::{self, Request};

impl Engine {
    /// Applies the announcement that the steps in one direction now add up to `total_ms`.
    pub(crate) fn step_clock(&mut self, direction: Direction, total_ms: Millis) {
        self.abort_migrations();
        if direction == Direction::Back {
            // A read may have seen these expire, so they must not come back.
            self.expire_due(usize::MAX);
        }
        let state = &mut self.replicated;
        let step = state.keyspace.step_clock(direction, total_ms);
        state.waiting.follow_step(step);
        state.sharding.sessions.follow_step(step);
        if let Some(session) = &mut state.hotkeys {
            session.start_ms = step.translate(session.start_ms);
            session.end_ms = step.translate(session.end_ms);
        }
        if let Some(shard) = state.sharding.shard_mut() {
            shard.move_times(|at_ms| step.translate(at_ms));
            state.keyspace.protect_incoming(Some(shard));
            self.local.changed.shard = true;
        }
        state.last_script_time = micros_after(state.last_script_time, step);
        self.script_clock.last_read = micros_after(self.script_clock.last_read, step);
    }

    /// A migration translates deadlines by a skew that was measured before the step.
    fn abort_migrations(&mut self) {
        let Some(shard) = self.sharding.shard() else { return };
        let reason = |side| format!("the clock of the {side} shard has stepped; try again");
        let abort =
            shard.sending().map(|it| Request::Abort { id: it.id, reason: reason("source") });
        let discard =
            shard.incoming().map(|it| Request::Discard { id: it.id, reason: reason("target") });
        let (now_ms, mut reply) = (self.keyspace.clock_ms(), Reply::default());
        for request in abort.into_iter().chain(discard) {
            // A sealed copy is complete, and is not discarded.
            _ = self
                .context(&mut reply, now_ms, &mut Random::new(0))
                .change_shard(|state| shard::apply_ignoring_layout(state, &request));
        }
        self.follow_own_changes();
    }
}

/// 0 stands for no time.
fn micros_after(micros: u64, step: Skew) -> u64 {
    if micros == 0 { 0 } else { micros.saturating_add_signed(step.0.saturating_mul(1000)) }
}

#[cfg(test)]
mod tests;
