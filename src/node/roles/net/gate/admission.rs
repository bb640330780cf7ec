//! The checks that a command must pass before it is run or queued.

use std::sync::atomic::Ordering::Relaxed;

use crate::engine::base::error::CommandError;
use crate::engine::command::{CommandSpec, Flags, Handler, NodeCommand, SessionCommand, resolve};
use crate::level::Level;
use crate::node::commands;
use crate::node::memory::is_read_or_deletion;
use crate::node::roles::net::env::Env;
use crate::node::roles::net::features::users::Users;
use crate::node::shared::session::{Session, is_keyword};
use crate::node::shared::status::long_script::Stall;
use crate::node::shared::status::state::STALE;
use crate::shard::{self, Refusal, Request};

pub(super) const SHARD_COMMAND: &str = "raft.shard";

/// Clients look for Redis's error code `OOM`.
const OUT_OF_MEMORY: &str =
    "OOM command not allowed when this node is out of memory (see 'mem_limit' in INFO memory).";

const VOTER_OUT_OF_MEMORY: &str =
    "OOM command not allowed when a voter is out of memory (see 'mayfly status').";

const WAITS_FOR_MEMORY: &str =
    "OOM this node has stopped applying writes for lack of memory (see 'mayfly status').";

/// The error with which the command is rejected, if any.
#[inline(always)]
pub(crate) fn refusal(
    session: &Session,
    spec: &'static CommandSpec,
    argv: &[&[u8]],
    users: &Users,
    env: &Env,
) -> Option<CommandError> {
    check(session, (spec, argv), true, users, env)
}

/// Like [`refusal`]. This node's lack of memory counts only if the command `runs_here`.
#[inline(always)]
pub(crate) fn check(
    session: &Session,
    (spec, argv): (&'static CommandSpec, &[&[u8]]),
    runs_here: bool,
    users: &Users,
    env: &Env,
) -> Option<CommandError> {
    let shared = &*env.shared;
    if !spec.accepts(argv.len()) && !spec.accepts(commands::split_scope(argv).0.len()) {
        return Some(CommandError::Arity(spec.name.into()));
    }
    if spec.level > Level::LOWEST
        && let Some(refusal) = refusal_for_level(spec, env)
    {
        return Some(refusal);
    }
    if spec.name == SHARD_COMMAND
        && let Some(refusal) = refusal_of_shard_command(session, argv, env)
    {
        return Some(refusal);
    }
    if !session.authenticated && !spec.flags.contains(Flags::NO_AUTH) {
        return Some(CommandError::text("NOAUTH Authentication required."));
    }
    if session.is_restricted
        && let Some(denial) = users.denial(session, argv, env)
    {
        return Some(denial);
    }
    if session.only_listens()
        && let Some(refusal) = commands::subscriber_refusal(spec, argv)
    {
        return Some(refusal);
    }
    let on_data = Flags::READONLY.union(Flags::WRITE).union(Flags::MAY_REPLICATE);
    if session.monitors && spec.flags.intersects(on_data) {
        return Some(CommandError::text("ERR Replica can't interact with the keyspace"));
    }
    // This node may be behind, so the engine decides on its own commands.
    if !matches!(spec.handler, Handler::Engine(_))
        && spec.is_write()
        && shared.jobs.importing.refuses_writes()
    {
        return Some(refusal_while_importing(env));
    }
    if runs_here
        && (shared.is_out_of_memory() || shared.apply.is_any_voter_leaking.load(Relaxed))
        && let Some(refusal) = refusal_for_memory(spec, argv, env)
    {
        return Some(CommandError::text(refusal));
    }
    if shared.raft.is_stale.load(Relaxed) && needs_log(spec, argv, env) {
        return Some(CommandError::text(STALE));
    }
    refusal_by_handler(session, spec, argv, users, env)
}

/// A cold start imports its backup, and clients retry only if they get `LOADING`.
#[cold]
fn refusal_while_importing(env: &Env) -> CommandError {
    env.shared.lifecycle.state().refusal().map_or(CommandError::ReadOnly, CommandError::text)
}

#[cold]
fn refusal_for_memory(
    spec: &'static CommandSpec,
    argv: &[&[u8]],
    env: &Env,
) -> Option<&'static str> {
    let status = &env.shared.apply;
    if needs_log(spec, argv, env) && status.waits_for_memory.load(Relaxed) {
        return Some(WAITS_FOR_MEMORY);
    }
    let only_deletes =
        status.only_deletes.load(Relaxed) || status.is_any_voter_leaking.load(Relaxed);
    let may_grow =
        spec.flags.contains(Flags::DENYOOM) || only_deletes && !is_read_or_deletion(spec, argv);
    may_grow
        .then(|| if env.shared.is_out_of_memory() { OUT_OF_MEMORY } else { VOTER_OUT_OF_MEMORY })
}

/// Whether the command cannot be answered from outdated local data.
#[cold]
fn needs_log(spec: &'static CommandSpec, argv: &[&[u8]], env: &Env) -> bool {
    needs_cluster(spec, argv)
        && (env.settings.quorum_reads || spec.changes(argv))
        && !is_kill(spec, argv)
}

#[cold]
fn refusal_for_level(spec: &'static CommandSpec, env: &Env) -> Option<CommandError> {
    let refusal = env.shared.refuse_below(spec.level, format_args!("'{}'", spec.name))?;
    Some(CommandError::Text(refusal.into()))
}

#[inline(never)]
fn refusal_of_shard_command(session: &Session, argv: &[&[u8]], env: &Env) -> Option<CommandError> {
    if (!session.authenticated || session.is_restricted) && is_misdirected_probe(argv, env) {
        return Some(Refusal::WrongCluster.into());
    }
    let is_unproven = session.authenticated
        && !session.is_peer
        && session.forwarded_for.is_none()
        && env.settings.locks.keys().demands_proof();
    (is_unproven && !is_for_operators(argv))
        .then(|| commands::unproven(session, &env.shared.refusals, env.now.monotonic_ms))
}

/// Whether this RAFT.SHARD looks for a shard that used to have this node's address. A denied login
/// would make the sender think that it is back, and redirect clients here.
fn is_misdirected_probe(argv: &[&[u8]], env: &Env) -> bool {
    let [_, b"DIGEST", cluster] = argv else { return false };
    let own = env.shared.shards.own.get().map(|it| it.view().own().incarnation.cluster);
    env.is_serving() && own.is_none_or(|own| format!("{own:032x}").as_bytes() != *cluster)
}

/// Whether this RAFT.SHARD is one that `mayfly shard` sends. Only nodes send the others.
fn is_for_operators(argv: &[&[u8]]) -> bool {
    use Request::{Abort, Accept, Cancel, Enroll, Learn, Migrate, Remove, Seal};
    match argv {
        [_, name, request] if is_keyword(name, "APPLY") => matches!(
            shard::decode(request),
            Ok(Enroll(_) | Learn { .. } | Remove { .. } | Migrate { .. } | Abort { .. } | Cancel)
                // The slots of a lost shard move without any data.
                | Ok(Accept { .. } | Seal { units: 0, .. })
        ),
        [_, name, _] => is_keyword(name, "SIZES"),
        [_, name] => is_keyword(name, "STATE"),
        _ => false,
    }
}

/// The checks that apply only to some commands.
#[inline(always)]
fn refusal_by_handler(
    session: &Session,
    spec: &'static CommandSpec,
    argv: &[&[u8]],
    users: &Users,
    env: &Env,
) -> Option<CommandError> {
    match spec.handler {
        Handler::Node(NodeCommand::Replicaof) if commands::is_sentinel(session) => {
            Some(CommandError::text("ERR a Sentinel cannot make this cluster a replica"))
        }
        Handler::Node(NodeCommand::Debug)
            if let Some(refusal) = commands::debug_refusal(session, &users.view(env)) =>
        {
            Some(refusal)
        }
        // The engine must not depend on a node's mode. Other subcommands are refused as they run.
        Handler::Node(NodeCommand::Cluster)
            if spec.is_of_engine(argv.get(1))
                && resolve(spec, &argv[1..]).is_ok()
                && let Err(refusal) = commands::check_cluster_mode(session, &users.view(env)) =>
        {
            Some(refusal)
        }
        _ => {
            let refusal = env.shared.lifecycle.state().refusal()?;
            let enrolls =
                spec.name == SHARD_COMMAND && env.shared.shards.bus.is_enrolling.load(Relaxed);
            (needs_cluster(spec, argv) && !enrolls).then(|| CommandError::text(refusal))
        }
    }
}

/// Whether the command would have to wait for a leader that is stuck in slow commands.
pub(crate) fn awaits_stalled_leader(spec: &'static CommandSpec, argv: &[&[u8]], env: &Env) -> bool {
    let is_exec = matches!(spec.handler, Handler::Session(SessionCommand::Exec));
    let is_local = !env.settings.quorum_reads && spec.only_reads(argv.get(1));
    env.shared.jobs.long_script.is_stalled(Stall::Leader)
        && (is_exec || needs_cluster(spec, argv) && !is_local)
}

/// Whether only a node that serves its cluster can run the command.
pub(crate) fn needs_cluster(spec: &'static CommandSpec, argv: &[&[u8]]) -> bool {
    match spec.handler {
        Handler::Engine(_)
        | Handler::Node(NodeCommand::Delmatch | NodeCommand::Migrate)
        | Handler::Session(SessionCommand::Watch) => true,
        Handler::Node(it) => commands::is_subscription(it) || spec.is_of_engine(argv.get(1)),
        Handler::Session(_) => false,
    }
}

/// Whether the command would queue behind a slow batch, where it could no longer be refused. As in
/// Redis, it waits in its connection instead, and then either runs or gets `BUSY`.
pub(crate) fn awaits_slow_batch(spec: &'static CommandSpec, argv: &[&[u8]], env: &Env) -> bool {
    let is_exec = matches!(spec.handler, Handler::Session(SessionCommand::Exec));
    env.shared.jobs.long_script.is_slow() && (is_exec || needs_cluster(spec, argv))
}

/// Whether the command is SCRIPT KILL or FUNCTION KILL.
#[inline]
pub(crate) fn is_kill(spec: &CommandSpec, argv: &[&[u8]]) -> bool {
    argv.len() == 2 && matches!(spec.name, "script" | "function") && is_keyword(argv[1], "KILL")
}
