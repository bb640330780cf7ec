//! Connection commands (PING, AUTH, HELLO, SELECT, RESET), and MONITOR, TIME and SHUTDOWN.

use std::borrow::Cow;
use std::sync::atomic::Ordering;

use super::acl::deny_login;
use super::client::checked_name;
use super::{
    Arguments, NodeView, Outcome, Scope, Session, Survey, Wait, excerpt, failure, is_keyword, scope,
};
use crate::engine::base::error::CommandError;
use crate::engine::base::number::parse_integer;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::command::describe;
use crate::engine::handlers::context::time::write_time;
use crate::engine::keyspace::database_among;
use crate::engine::state::acl::{DEFAULT_USER, hash_of};
use crate::node::host::clock::distinct_unix_micros;
use crate::node::report::info::mode;
use crate::node::shared::session::{Credential, ListenerKind, ReplyMode};
use crate::node::shared::stats::Observed;
use crate::node::shared::status::state::NodeState;

const WRONG_PASSWORD: CommandError =
    CommandError::text("WRONGPASS invalid username-password pair or user is disabled.");

/// User and password.
type Credentials<'a> = (&'a [u8], &'a [u8]);

/// PING. Health checks take PONG to mean that the node may receive clients and that a rolling
/// restart may continue. So a node replies PONG only if it has the data, or if it is waiting for
/// its peers to bootstrap a cluster.
pub(crate) fn ping(
    arguments: Arguments<'_, '_>,
    session: &Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    match arguments {
        [_, _, ..] => return Err(CommandError::Arity(Cow::Borrowed("ping"))),
        // Clients of the discovery port only ask for the leader, so PING always succeeds.
        _ if session.face == ListenerKind::Data
            && let Some(refusal) = view.shared.ping_refusal() =>
        {
            return Err(CommandError::text(refusal));
        }
        // RESP2 subscribers get the reply in the form of a message.
        _ if session.only_listens() => {
            reply.array(2);
            reply.bulk(b"pong");
            reply.bulk(arguments.first().copied().unwrap_or_default());
        }
        [] => reply.simple("PONG"),
        [message] => reply.bulk(message),
    }
    Ok(())
}

pub(crate) fn auth(
    argv: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    match &argv[1..] {
        [_] if view.users.default_user().needs_no_password() => {
            return Err(CommandError::text(
                "ERR AUTH <password> called without any password configured for the default user. \
                 Are you sure your configuration is correct?",
            ));
        }
        [password] => authenticate(argv[0], (DEFAULT_USER, password), session, view)?,
        [user, password] => authenticate(argv[0], (user, password), session, view)?,
        _ => return Err(CommandError::Syntax),
    }
    reply.ok();
    Ok(())
}

/// Authenticates the client. A failed attempt changes nothing.
fn authenticate(
    command: &[u8],
    (name, password): Credentials<'_>,
    session: &mut Session,
    view: &NodeView<'_>,
) -> Result<(), CommandError> {
    let credential = Credential::Password(hash_of(password));
    let Some(user) = view.users.get(name).filter(|user| credential.is_valid_for(user)) else {
        // A node sends its password only for the sake of older releases.
        if !session.is_node {
            deny_login(command, name, session, view);
        }
        return Err(WRONG_PASSWORD);
    };
    session.authenticated = true;
    (session.credential, session.logged_in_at_ms) = (credential, view.now_ms);
    session.become_user(user);
    Ok(())
}

pub(crate) fn hello(
    argv: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (protocol, mut options) = match &argv[1..] {
        [] => (session.protocol, &argv[1..]),
        [version, options @ ..] => (protocol(version)?, options),
    };
    let (mut credentials, mut name) = (None, None);
    while let [option, rest @ ..] = options {
        options = match rest {
            [user, password, rest @ ..] if is_keyword(option, "AUTH") => {
                credentials = Some((*user, *password));
                rest
            }
            [wanted, rest @ ..] if is_keyword(option, "SETNAME") => {
                name = Some(checked_name(wanted)?);
                rest
            }
            _ => {
                let option = excerpt(option, option.len());
                return Err(failure(format!("ERR Syntax error in HELLO option '{option}'")));
            }
        };
    }
    if let Some((user, password)) = credentials {
        authenticate(argv[0], (user, password), session, view)?;
    }
    if !session.authenticated {
        return Err(CommandError::text(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the \
             HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and \
             select the RESP protocol version at the same time",
        ));
    }
    if let Some(name) = name {
        session.name = name;
    }
    session.protocol = protocol;
    // The reply already uses the requested protocol.
    reply.protocol = protocol;
    write_hello(session, view, reply);
    Ok(())
}

fn protocol(version: &[u8]) -> Result<Protocol, CommandError> {
    match parse_integer(version) {
        Some(2) => Ok(Protocol::Resp2),
        Some(3) => Ok(Protocol::Resp3),
        Some(_) => Err(CommandError::text("NOPROTO unsupported protocol version")),
        None => Err(CommandError::text("ERR Protocol version is not an integer or out of range")),
    }
}

fn write_hello(session: &Session, view: &NodeView<'_>, reply: &mut Reply) {
    let is_data = session.face == ListenerKind::Data;
    let zone = mode::zone(view).filter(|_| is_data);
    reply.map(6 + usize::from(is_data) + usize::from(zone.is_some()));
    reply.bulk(b"server");
    reply.bulk(b"redis");
    reply.bulk(b"version");
    reply.bulk(mode::redis_version(view).as_bytes());
    reply.bulk(b"proto");
    reply.integer(if session.protocol == Protocol::Resp3 { 3 } else { 2 });
    reply.bulk(b"id");
    reply.integer(session.id as i64);
    reply.bulk(b"mode");
    reply.bulk(if is_data { mode::mode(view).as_bytes() } else { b"sentinel" });
    if is_data {
        reply.bulk(b"role");
        reply.bulk(mode::role(view).as_bytes());
    }
    reply.bulk(b"modules");
    let modules = is_data.then(describe::modules);
    super::modules::write_list(modules.unwrap_or_default(), reply);
    if let Some(zone) = zone {
        reply.bulk(b"availability_zone");
        reply.bulk(zone.as_bytes());
    }
}

pub(crate) fn select(
    arguments: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let number = parse_integer(arguments[0]).ok_or(CommandError::NotInteger)?;
    if i32::try_from(number).is_err() {
        return Err(CommandError::text(
            "ERR value is out of range, value must between -2147483648 and 2147483647",
        ));
    }
    if number != 0 && mode::has_one_database(view) {
        return Err(CommandError::text("ERR SELECT is not allowed in cluster mode"));
    }
    let database = database_among(number, view.settings.databases());
    session.database = database.ok_or(CommandError::DatabaseOutOfRange)?;
    reply.ok();
    Ok(())
}

/// Restores the state of a new connection, except for the library name and version.
pub(crate) fn reset(session: &mut Session, view: &NodeView<'_>, reply: &mut Reply) {
    session.database = 0;
    session.protocol = Protocol::Resp2;
    let default_user = view.users.default_user();
    session.become_user(default_user);
    session.authenticated = default_user.admits_anyone();
    (session.credential, session.logged_in_at_ms) = (Credential::None, view.now_ms);
    session.name.clear();
    session.no_evict = false;
    session.no_touch = false;
    session.maintenance = None;
    session.subscriptions.clear();
    end_monitor(session, &view.shared.observed);
    session.replies = ReplyMode::On;
    session.stop_tracking();
    reply.protocol = Protocol::Resp2;
    reply.simple("RESET");
}

/// MONITOR: from now on, the client is sent the commands of all clients in its scope.
pub(crate) fn monitor(
    argv: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    let (_, scope) = scope::split(argv);
    if scope == Some(Scope::Cluster) {
        return Ok(Outcome::Wait(Wait::Survey(Survey::Monitor, Scope::Cluster)));
    }
    begin_monitor(Scope::Node, session, view);
    reply.ok();
    Ok(Outcome::Replied)
}

pub(crate) fn begin_monitor(scope: Scope, session: &mut Session, view: &NodeView<'_>) {
    session.monitors_cluster = scope == Scope::Cluster;
    if !std::mem::replace(&mut session.monitors, true) {
        view.shared.observed.monitoring.begin();
    }
}

/// Ends MONITOR for this session.
pub(crate) fn end_monitor(session: &mut Session, observed: &Observed) {
    session.monitors_cluster = false;
    if std::mem::take(&mut session.monitors) {
        observed.monitoring.end();
    }
}

pub(crate) fn time(reply: &mut Reply) {
    write_time(reply, distinct_unix_micros());
}

/// SHUTDOWN [NOSAVE | SAVE] [NOW] [FORCE] [SAFE] [FAILOVER] [LEAVE] [ABORT]
///
/// There is no disk, so SAVE fails unless FORCE is also given. NOW does not wait for other nodes.
/// Valkey's SAFE and FAILOVER change nothing: a node always waits until it can be spared, and
/// transfers leadership. LEAVE, a Mayfly extension, removes this node from the cluster.
pub(crate) fn shutdown(
    arguments: Arguments<'_, '_>,
    view: &NodeView<'_>,
) -> Result<Outcome, CommandError> {
    let has = |keyword: &str| arguments.iter().any(|argument| is_keyword(argument, keyword));
    let is_known =
        |argument: &&[u8]| SHUTDOWN_OPTIONS.iter().any(|keyword| is_keyword(argument, keyword));
    let abort = has("ABORT");
    let contradictory = abort && arguments.len() > 1 || has("SAVE") && has("NOSAVE");
    if contradictory || !arguments.iter().all(is_known) {
        return Err(CommandError::Syntax);
    }
    if abort {
        return Err(match view.shared.lifecycle.state() {
            NodeState::Stopping | NodeState::Stopped => {
                CommandError::text("ERR The shutdown cannot be aborted.")
            }
            _ => CommandError::text("ERR No shutdown in progress."),
        });
    }
    if has("SAVE") && !has("FORCE") {
        return Err(CommandError::text("ERR Errors trying to SHUTDOWN. Check logs."));
    }
    // A second SHUTDOWN may add NOW or LEAVE, but cannot take them back.
    view.shared.jobs.backups.lock().skips_final |= has("NOSAVE");
    view.shared.lifecycle.exit.stop_now.fetch_or(has("NOW"), Ordering::Relaxed);
    view.shared.lifecycle.exit.stop_leaves.fetch_or(has("LEAVE"), Ordering::Relaxed);
    Ok(Outcome::Shutdown)
}

const SHUTDOWN_OPTIONS: [&str; 8] =
    ["NOSAVE", "SAVE", "NOW", "FORCE", "SAFE", "FAILOVER", "LEAVE", "ABORT"];
