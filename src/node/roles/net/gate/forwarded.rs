//! The checks for a plain client on its entry node. Those that concern a shard's leader, slots or
//! memory are left to the remote session, whose requests pass the whole gate.

use crate::engine::base::error::CommandError;
use crate::engine::state::sharding::routing::cross_slot;
use crate::node::roles::net::client::Client;
use crate::node::roles::net::client::verdict::{Request, Verdict};
use crate::node::roles::net::client::waits::Reason;
use crate::node::roles::net::forwarding::plan::Plan;
use crate::node::roles::net::forwarding::{entry, home};
use crate::node::shared::session::{Session, Transaction, is_never_queued};

use super::{Action, Context, Gate, admission};

impl Gate {
    /// Returns `None` if the request runs on this node, like that of any client.
    #[inline(never)]
    pub(super) fn decide_forwarded(
        &self,
        client: &mut Client,
        request: Request<'_>,
        mut context: Context<'_>,
    ) -> Verdict<Option<Action>> {
        let (Request { id, spec, argv, .. }, env) = (request, context.env);
        let Some(forwarding) = context.forwarding else { return Ok(None) };
        let route = |session: &Session| self.sharding.route_of(session.next_database(), id, argv);
        if let Some(remote) = client.remote {
            let session = &client.session;
            let route = || home::remote_route(route(session), spec, session, forwarding.layout());
            forwarding.check_remote(remote, route, env)?;
            if client.numbering.as_ref().is_some_and(|it| it.has_script_read) {
                self.script_reads.check_successor(client, request, env)?;
            }
            return Ok(None);
        }
        if !forwarding.adopt(client, env) {
            return Ok(None);
        }
        if self.sharding.turns_away(client) {
            return if client.outstanding > 0 { Err(Reason::Replies.into()) } else { Ok(None) };
        }
        entry::end_stale_watches(context.ring, client);
        let plan =
            Plan::of(request, route(&client.session), &client.session, forwarding.layout(), env);
        let is_busy = client.plain.as_ref().is_some_and(|it| it.is_busy);
        let plan = if is_busy { plan.while_busy(spec, &client.session) } else { plan };
        if self.pause.is_active() && self.pause.applies_to(client, spec, argv) {
            self.check_disruptions(client, request, context.reborrow())?;
        }
        check_plan(client, request, plan, context)
    }
}

#[inline]
fn check_plan(
    client: &mut Client,
    request: Request<'_>,
    plan: Plan,
    context: Context<'_>,
) -> Verdict<Option<Action>> {
    let Context { ring, forwarding: Some(forwarding), pass, waits, users, pool, env, .. } = context
    else {
        return Ok(None);
    };
    let (Request { spec, argv, bytes, .. }, layout) = (request, forwarding.layout());
    let is_queued = client.session.transaction.is_some() && !is_never_queued(spec);
    let is_local = matches!(plan, Plan::Local) && !is_queued;
    let added_bytes = plan.added_bytes(request, &client.session, layout);
    if (!is_local || spec.runs_script())
        && let Some(error) = admission::check(&client.session, (spec, argv), false, users, env)
    {
        return Err(error.into());
    } else if is_queued {
        Transaction::check(spec, &argv[1..])?;
        plan.check_queued(layout)?;
    } else if matches!(plan, Plan::CrossSlot) && spec.name != "watch" {
        return Err(cross_slot(layout).into());
    } else if added_bytes > 0 && added_bytes as u64 > env.shared.ledger.pools().client_input() {
        return Err(CommandError::OverBudget.into());
    } else if matches!(plan, Plan::Server(_)) {
        forwarding.check_lockout(argv, users.view(env).users, env)?;
    }
    if spec.runs_script() && spec.name.starts_with("evalsha") {
        forwarding.check_script(ring, client, plan, argv[1], env)?;
    }
    if is_local || matches!(plan, Plan::Exec(_)) {
        forwarding.check_unsubscribe(ring, client, spec, env)?;
    }
    if is_local {
        forwarding.check_local(
            client,
            request,
            super::is_backpressured(client, pass, waits, env),
            env,
        )?;
        return Ok(None);
    }
    if is_queued {
        return Ok(Some(Action::Forward { plan: Plan::Queue, added_bytes: 0 }));
    }
    let split = Request { bytes: bytes + added_bytes, ..request };
    forwarding.check_start((ring, client), split, plan, waits, &pool.window, env)?;
    if matches!(plan, Plan::Exec(_)) {
        // An EXEC that waits gives back the memory that it has just reserved.
        super::check_exec(client, env).inspect_err(|_| forwarding.recount(ring, client, env))?;
    }
    Ok(Some(Action::Forward { plan, added_bytes }))
}
