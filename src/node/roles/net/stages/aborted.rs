//! Answers each command of an aborted pass with an error that says whether it is safe to retry.

use crate::engine::base::reply::Reply;
use crate::node::roles::net::client::{Client, Clients};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::features::command_stats::CommandStats;
use crate::node::shared::mail::{Pending, Replies, Segment, Source, Step};
use crate::node::shared::status::state::{NO_LEADER, OUTCOME_UNKNOWN};
use crate::raft::GiveUpReason;

#[cold]
pub(crate) fn replies(
    pending: Pending,
    reason: GiveUpReason,
    clients: &mut Clients,
    mut refuse_input: impl FnMut(&mut Client),
    stats: &mut CommandStats,
    env: &Env,
) -> Replies {
    let (mut reply, mut segments) = (Reply::default(), Vec::new());
    let mut canned = &pending.canned[..];
    for step in &pending.steps {
        let start = reply.buffer.len();
        match step.source {
            Source::Canned => step.take_canned(&mut canned, &mut reply.buffer),
            Source::Quiet => {}
            Source::Entry | Source::Reads => {
                let text = abort_step(step, &pending, reason, clients, &mut refuse_input, env);
                for _ in 0..step.count {
                    reply.error_text(text);
                    stats.counts().error(text);
                }
            }
        }
        Segment::push(&mut segments, step, reply.buffer.len() - start, false, None);
    }
    let (bytes, lent, undone, published) = (reply.buffer, Vec::new(), Vec::new(), None);
    Replies { given_up: true, bytes, lent, segments, undone, published, pending }
}

/// Returns the error for the step's commands. CLUSTERDOWN promises that no later write of the
/// pipeline runs either, so a client that has one in flight gets TIMEOUT instead.
fn abort_step(
    step: &Step,
    pass: &Pending,
    reason: GiveUpReason,
    clients: &mut Clients,
    refuse_input: impl FnMut(&mut Client),
    env: &Env,
) -> &'static str {
    let client = clients.get_mut(step.connection);
    let is_followed = client.as_ref().is_some_and(|it| it.last_write > pass.ticket);
    if reason == GiveUpReason::NeverSent && !is_followed {
        client.into_iter().for_each(refuse_input);
        env.leader_error(NO_LEADER)
    } else if step.source == Source::Entry {
        OUTCOME_UNKNOWN
    } else {
        env.leader_error("TIMEOUT no quorum for read")
    }
}
