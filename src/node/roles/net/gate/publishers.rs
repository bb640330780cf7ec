//! Message backpressure: holds the commands that may publish while other shards lag behind this
//! one's [backlog](crate::node::shared::shards::shard_backlog), which would otherwise drop
//! messages.
//!
//! Publishers wait while half of the backlog is unconfirmed. Their requests in flight, on all nodes
//! of the shard together, may take another quarter. Most scripts publish nothing, so the small ones
//! of a client that is not known to publish wait only if the writes in flight could fill the rest
//! of the backlog.
//!
//! Pacing the whole log instead would deadlock two shards that publish to each other.

use std::sync::atomic::Ordering::Relaxed;

use crate::engine::command::{CommandSpec, Forward, spec};
use crate::node::memory::rule::SMALL_REPLY_BYTES;
use crate::node::roles::net::client::Client;
use crate::node::roles::net::client::verdict::{Request, Verdict};
use crate::node::roles::net::client::waits::{Cause, Waits};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::Pass;

#[derive(Default)]
pub(crate) struct Publishers {
    /// There are other shards. It is read once per pass.
    pub(crate) is_active: bool,
    /// The size of the requests that it has let through since all were last answered.
    in_flight_bytes: usize,
    /// [`Pass::written_bytes`] before the last of them.
    last_at: u64,
}

impl Publishers {
    #[inline]
    pub(crate) fn refresh(&mut self, env: &Env) {
        self.is_active = env.shared.shards.bus.publishing_nodes.load(Relaxed) > 0;
    }

    #[inline(never)]
    pub(crate) fn check(
        &mut self,
        client: &Client,
        request: Request<'_>,
        (pass, waits): (&Pass, &Waits),
        env: &Env,
    ) -> Verdict {
        let notifies = env.shared.shards.bus.forwards_notifications.load(Relaxed);
        let is_quiet = || {
            let in_flight = publishing_roles(env) * pass.unanswered_write_bytes() as usize;
            let left = env.shared.ledger.pools().shard_backlog().checked_sub(in_flight);
            !client.window.writes.may_feed()
                && request.bytes + client.session.queued_bytes() <= SMALL_REPLY_BYTES
                && left.is_some_and(|left| !env.shared.shards.bus.backlog.is_backed_up(2 * left))
        };
        let may_publish = |it: &CommandSpec| {
            it.forward == Forward::Message
                || it.runs_script() && (notifies || !is_quiet())
                || notifies && it.is_write()
        };
        let bytes = match &client.session.transaction {
            None if may_publish(request.spec) && request.spec.changes(request.argv) => {
                request.bytes
            }
            Some(queued)
                if request.spec.forward == Forward::Exec
                    && queued.commands.commands().any(|it| may_publish(spec(it.id))) =>
            {
                queued.commands.bytes()
            }
            _ => return Ok(()),
        };
        if waits.has_earlier(Cause::Messages) || !self.has_room(pass, env) {
            return Err(Cause::Messages.into());
        }
        self.in_flight_bytes += bytes;
        self.last_at = pass.written_bytes();
        Ok(())
    }

    /// Nothing is confirmed during an outage or a stall, whose own rules apply instead.
    pub(crate) fn has_room(&mut self, pass: &Pass, env: &Env) -> bool {
        let (shared, unanswered) = (&*env.shared, pass.unanswered_write_bytes());
        if unanswered == 0 || pass.written_bytes() - unanswered > self.last_at {
            self.in_flight_bytes = 0;
        }
        let (roles, bytes_max) = (publishing_roles(env), shared.ledger.pools().shard_backlog());
        4 * roles * self.in_flight_bytes <= bytes_max
            && !shared.shards.bus.backlog.is_backed_up(bytes_max)
            || roles == 0
            || env.is_isolated()
            || !env.is_serving()
            || shared.jobs.long_script.is_busy()
    }
}

/// The number of net roles in the shard, or 0 if there is no other shard.
fn publishing_roles(env: &Env) -> usize {
    env.shared.shards.bus.publishing_nodes.load(Relaxed) * env.mailboxes.nets.len()
}
