//! CLIENT PAUSE: which commands have to wait.
//!
//! Even `ALL` holds only the commands that use the cluster's state. A pause can cover every node,
//! so logins, health checks, joins and its own UNPAUSE have nowhere else to go.

use crate::engine::base::error::CommandError;
use crate::engine::command::{self, CommandSpec, Flags, Handler, SessionCommand, lookup, resolve};
use crate::engine::state::pause::Paused;
use crate::node::commands;
use crate::node::roles::net::client::Client;
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::proposals::RAFT_PREFIX;
use crate::node::shared::session::may_write;

use super::admission::needs_cluster;

pub(crate) const SHUTTING_DOWN: CommandError =
    CommandError::text("CLUSTERDOWN the cluster is shutting down");

#[derive(Default)]
pub(crate) struct ClientPause {
    /// This role's copy of the node-wide pause.
    paused: Option<Paused>,
    /// The node is stopping, so nothing can wait for the end of a pause.
    pub(crate) is_final: bool,
}

impl ClientPause {
    #[inline]
    pub(crate) fn refresh(&mut self, env: &Env) {
        self.paused = env.shared.clients.pause.at(env.now.monotonic_ms, &env.shared.raft.log_ms);
    }

    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.paused.is_some()
    }

    /// Whether paused commands resume, either to run or to be refused.
    #[inline]
    pub(crate) fn has_ended(&self, env: &Env) -> bool {
        !self.is_active() || env.shared.clients.pause.refuses_writes()
    }

    /// Whether a write that has already started must fail instead of waiting.
    #[inline]
    pub(crate) fn fails_writes(&self, env: &Env) -> bool {
        env.shared.clients.pause.refuses_writes() || self.is_final && self.is_active()
    }

    /// The error for a write that the final backup would lack.
    pub(crate) fn refusal(
        &self,
        client: &Client,
        spec: &'static CommandSpec,
        argv: &[&[u8]],
        env: &Env,
    ) -> Option<CommandError> {
        (env.shared.clients.pause.refuses_writes() && self.applies_to(client, spec, argv))
            .then_some(SHUTTING_DOWN)
    }

    #[cold]
    pub(crate) fn applies_to(
        &self,
        client: &Client,
        spec: &'static CommandSpec,
        argv: &[&[u8]],
    ) -> bool {
        let Some(paused) = self.paused else { return false };
        let (argv, _) = commands::split_scope(argv);
        let resolved = resolve(spec, &argv[1..]).map_or(spec, |(resolved, _)| resolved);
        // A plain client's change waits like the command that it carries.
        if (spec.name, resolved.name) == ("raft.shard", "change")
            && let Some(inner) =
                lookup(argv[3]).map(command::spec).filter(|it| it.name != spec.name)
        {
            return paused == Paused::All || self.applies_to(client, inner, &argv[3..]);
        }
        let is_exec = matches!(spec.handler, Handler::Session(SessionCommand::Exec));
        let writes = || {
            if resolved.runs_script() {
                return may_write(resolved, argv);
            }
            let queued = client.session.transaction.as_ref();
            resolved.flags.intersects(Flags::WRITE.union(Flags::MAY_REPLICATE))
                || is_exec && queued.is_some_and(|transaction| transaction.may_change)
        };
        let applies = match paused {
            // Requests from other nodes must get through, except for the data of a slot migration.
            Paused::All if spec.name.starts_with(RAFT_PREFIX) => {
                resolved.flags.contains(Flags::MAY_REPLICATE)
            }
            Paused::All => is_exec || needs_cluster(spec, argv) || writes(),
            Paused::Writes => writes(),
        };
        applies && !client.session.monitors
    }
}
