//! The commands of the discovery port, which are those of a Redis Sentinel.
//!
//! The port may have weaker authentication than the client port, so nothing here reaches the data,
//! the users, or the clients of the client port.

use super::sentinel::{NAME, SentinelQuery, ask, run_subcommand};
use super::{
    Arguments, NodeView, Outcome, Session, Wait, acl, command, failure, is_keyword, unknown_command,
};
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;
use crate::engine::command::{CommandId, Flags, Handler, NodeCommand, lookup, resolve, spec};
use crate::node::shared::mail::survey::{Condition, Property, Scope, Survey};

/// The commands that the client port has too. SENTINEL is the only other one.
#[rustfmt::skip]
const COMMANDS: [&str; 15] = [
    "acl", "auth", "client", "command", "hello", "info", "ping", "psubscribe", "publish",
    "punsubscribe", "quit", "role", "shutdown", "subscribe", "unsubscribe",
];

/// The subcommands of CLIENT that concern only the caller's connection.
#[rustfmt::skip]
const OWN_CONNECTION: [&str; 14] = [
    "caching", "capa", "getname", "getredir", "help", "id", "info", "no-evict", "no-touch", "reply",
    "setinfo", "setname", "tracking", "trackinginfo",
];

const NOT_AUTHENTICATED: CommandError = CommandError::text("NOAUTH Authentication required.");

/// The result of a command on the discovery port.
pub(crate) enum SentinelOutcome {
    /// The command behaves as it does on the client port, and has not run yet.
    Ordinary(NodeCommand),
    Here(Outcome),
}

/// Runs a command from the discovery port, unless it is an ordinary command.
pub(crate) fn run(
    argv: Arguments<'_, '_>,
    session: &Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<SentinelOutcome, CommandError> {
    let id = lookup(argv[0]).filter(|id| COMMANDS.contains(&spec(*id).name));
    if !session.authenticated && !id.is_some_and(|id| spec(id).flags.contains(Flags::NO_AUTH)) {
        return Err(NOT_AUTHENTICATED);
    }
    match (id, argv) {
        (Some(id), _) => run_shared(id, argv, session, view, reply),
        (None, [command, name, arguments @ ..]) if is_keyword(command, "sentinel") => {
            let name = String::from_utf8_lossy(name).to_lowercase();
            run_subcommand(&name, arguments, session, view, reply).map(SentinelOutcome::Here)
        }
        (None, [command]) if is_keyword(command, "sentinel") => {
            Err(CommandError::Arity("sentinel".into()))
        }
        _ => Err(failure(unknown_command(argv))),
    }
}

/// Runs one of [`COMMANDS`].
fn run_shared(
    id: CommandId,
    argv: Arguments<'_, '_>,
    session: &Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<SentinelOutcome, CommandError> {
    let (spec, (resolved, arguments)) = (spec(id), resolve(spec(id), &argv[1..])?);
    let Handler::Node(command) = spec.handler else {
        return Err(CommandError::text(
            "ERR Only HELLO messages are accepted by Sentinel instances.",
        ));
    };
    let is_ordinary = match (spec.name, resolved.name) {
        ("info", _) => return Ok(SentinelOutcome::Here(ask(SentinelQuery::Info))),
        ("role", _) => {
            reply.array(2);
            reply.bulk(b"sentinel");
            reply.array(1);
            reply.bulk(view.settings.get(NAME).as_bytes());
            false
        }
        ("command", name) if arguments.is_empty() && name != "help" => {
            describe_commands(name, &mut session.clone(), reply)?;
            false
        }
        // No client of this port is ever blocked.
        ("client", "unblock") => {
            reply.integer(0);
            false
        }
        ("client", "kill" | "list") => {
            acl::check(id, argv, session, view)?;
            true
        }
        ("acl", "genpass" | "help" | "whoami") => true,
        ("client", name) if OWN_CONNECTION.contains(&name) => true,
        ("client", "maint_notifications") => {
            return Err(CommandError::text(
                "ERR unknown subcommand 'maint_notifications'. Try CLIENT HELP.",
            ));
        }
        ("acl" | "client" | "shutdown", _) => {
            return Err(CommandError::text(
                "ERR this command is not available on the Sentinel port: use the client port",
            ));
        }
        _ => true,
    };
    Ok(match is_ordinary {
        true => SentinelOutcome::Ordinary(command),
        false => SentinelOutcome::Here(Outcome::Replied),
    })
}

/// Answers a subcommand of COMMAND that is about all commands.
fn describe_commands(
    subcommand: &str,
    session: &mut Session,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    match subcommand {
        "count" => reply.count(COMMANDS.len()),
        "list" => {
            reply.array(COMMANDS.len());
            COMMANDS.iter().for_each(|name| reply.bulk(name.as_bytes()));
        }
        _ => {
            let first = ["command", if subcommand == "docs" { "docs" } else { "info" }];
            let argv: Vec<&[u8]> = first.into_iter().chain(COMMANDS).map(str::as_bytes).collect();
            command::run(&argv, session, reply)?;
        }
    }
    Ok(())
}

/// Keeps the effects of an ordinary command from reaching the apply role. Messages on this port do
/// not come from the log, and its clients read no keys, so they get no invalidations. They see
/// only each other.
pub(crate) fn confine(outcome: Outcome, session: &mut Session, reply: &mut Reply) -> Outcome {
    session.subscriptions.take_changes();
    session.take_tracking_change();
    match outcome {
        Outcome::Wait(Wait::Redirect(_)) => {
            reply.ok();
            Outcome::Replied
        }
        Outcome::Wait(Wait::Survey(mut survey, _)) => {
            if let Survey::List(filter) | Survey::Kill(filter, _) = &mut survey {
                let property = Property::Discovers;
                filter.conditions.push(Condition { is_negated: false, property });
            }
            Outcome::Wait(Wait::Survey(survey, Scope::Node))
        }
        outcome => outcome,
    }
}
