//! The RAFT.* commands, with the names, replies and errors of RedisRaft.

use std::sync::atomic::Ordering;

use super::{
    Arguments, NodeView, Outcome, Session, Wait, admin, debug_refusal, excerpt, failure,
    is_keyword, sentinel,
};
use crate::backup::cold_start::Choice;
use crate::base::glob::glob_match_nocase;
use crate::config::{HostPort, SettingError, module_parameters};
use crate::engine::base::error::CommandError;
use crate::engine::base::number::parse_integer;
use crate::engine::base::reply::Reply;
use crate::engine::command::table::resolve;
use crate::engine::command::{CommandSpec, lookup, spec};
use crate::level::Level;
use crate::net::ring::Failure;
use crate::node::cluster::bootstrap::conflicts::edited_users;
use crate::node::shared::Shared;
use crate::node::shared::clients::profiles::Profile;
use crate::node::shared::contact::addresses;
use crate::node::shared::contact::refusal::{ADDED_BY_JOIN_TEXT, UNKNOWN_SUBCOMMAND_TEXT};
use crate::node::shared::contact::rejection_log::Refusals;
use crate::node::shared::mail::AdminCommand;
use crate::node::shared::mail::payloads::membership::Ready;
use crate::numbers::{Boot, ClusterId, Index, MemberId, Millis, Term};
use crate::raft::LogId;
use crate::raft::types::Applicant;

/// RAFT.CLUSTER INIT `[id]` `[NOW]` | JOIN address... | FORCE-RECOVER cluster last-log-id
/// ACCEPT-DATA-LOSS. Other nodes also send STATE, and MAKE-WAY cluster id last-log-id.
pub(crate) fn cluster(arguments: Arguments<'_, '_>) -> Result<Outcome, CommandError> {
    match arguments {
        [name, options @ .., now] if is_keyword(name, "INIT") && is_keyword(now, "NOW") => {
            init(options, true)
        }
        [name, options @ ..] if is_keyword(name, "INIT") => init(options, false),
        [name, addresses @ ..] if is_keyword(name, "JOIN") && !addresses.is_empty() => {
            let addresses = addresses.iter().map(|address| parse_address(address));
            Ok(admin(AdminCommand::Join { addresses: addresses.collect::<Result<_, _>>()? }))
        }
        [name] if is_keyword(name, "STATE") => Ok(admin(AdminCommand::State)),
        [name, cluster, last, rest @ ..] if is_keyword(name, "FORCE-RECOVER") && rest.len() < 2 => {
            let cluster = parse_cluster_id(cluster)?;
            let last = parse_log_id(last)?;
            if !rest.iter().any(|argument| is_keyword(argument, "ACCEPT-DATA-LOSS")) {
                return Err(LOSS_NOT_ACCEPTED);
            }
            Ok(admin(AdminCommand::ForceRecover { cluster, last }))
        }
        [name, cluster, id, last] if is_keyword(name, "MAKE-WAY") => {
            let (cluster, id) = (parse_cluster_id(cluster)?, parse_member_id(id)?);
            Ok(admin(AdminCommand::MakeWay { cluster, id, last: parse_log_id(last)? }))
        }
        [name, ..]
            if ["JOIN", "STATE", "MAKE-WAY", "FORCE-RECOVER"]
                .iter()
                .any(|it| is_keyword(name, it)) =>
        {
            Err(arity("raft.cluster"))
        }
        _ => Err(CommandError::text("RAFT.CLUSTER supports INIT / JOIN / FORCE-RECOVER only")),
    }
}

/// Like [`cluster`], with LOAD `[EMPTY | file...]`: an INIT that chooses what `--load` loads.
/// ACCEPT-RESTORE accepts the result. Nodes of other shards send SEED with their own address,
/// and joining nodes send USERS.
pub(super) fn cluster_or_load(
    arguments: Arguments<'_, '_>,
    session: &Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    let choice = match arguments {
        [name, files @ ..] if is_keyword(name, "LOAD") => match files {
            [] => Choice::Newest,
            [word] if is_keyword(word, "EMPTY") => Choice::Empty,
            _ if files.len() > LOAD_FILES_MAX => return Err(arity("raft.cluster")),
            _ => Choice::Files(
                files.iter().map(|it| excerpt(it, FILE_NAME_BYTES_MAX).to_string()).collect(),
            ),
        },
        [name, ..] if is_keyword(name, "INIT") => {
            view.shared.jobs.backups.lock().requested = Choice::Newest;
            return cluster(arguments);
        }
        [name] if is_keyword(name, "ACCEPT-RESTORE") => {
            return Ok(accept_restore(view.shared, reply));
        }
        [name, address] if is_keyword(name, "SEED") => {
            check_peer(session, view)?;
            let address = parse_address(address)?;
            if view.shared.shards.own.get().is_none() {
                view.shared.shards.bus.add_seed(address);
            }
            reply.ok();
            return Ok(Outcome::Replied);
        }
        [name] if is_keyword(name, "USERS") => {
            check_peer(session, view)?;
            edited_users::write(view.shared, view.settings, reply);
            return Ok(Outcome::Replied);
        }
        _ => return cluster(arguments),
    };
    view.shared.jobs.backups.lock().requested = choice;
    init(&[], false)
}

fn accept_restore(shared: &Shared, reply: &mut Reply) -> Outcome {
    let mut known = shared.jobs.backups.lock();
    (known.warnings, known.is_accepted) = (Vec::new(), shared.jobs.importing.has_loaded());
    if shared.lifecycle.state().refusal().is_none() {
        return Outcome::ThroughLog(["raft.setting", "BACKUP", "ACCEPTED"].map(Vec::from).into());
    }
    reply.ok();
    Outcome::Replied
}

const LOAD_FILES_MAX: usize = 1024;
const FILE_NAME_BYTES_MAX: usize = 255;

/// Answers RAFT.CLUSTER SENTINEL, ADDRESSES and PROFILE, which need no other role.
/// Returns whether it was one of them.
pub(crate) fn answer_directly(
    arguments: Arguments<'_, '_>,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> bool {
    match arguments {
        _ if sentinel::is_port_request(arguments) => sentinel::port(view, reply),
        [name] if is_keyword(name, "ADDRESSES") => addresses::write(view.shared, reply),
        [name] if is_keyword(name, "PROFILE") => {
            Profile::own(&view.shared.identity, view.settings).write(reply)
        }
        _ => return false,
    }
    true
}

/// Rejects node-to-node commands from an unauthenticated peer, if peer authentication is required.
pub(crate) fn require_peer_auth(
    outcome: Outcome,
    session: &Session,
    view: &NodeView<'_>,
) -> Result<Outcome, CommandError> {
    use AdminCommand::{Admit, Ends, MakeWay, State};
    if let Outcome::Wait(Wait::Admin(Admit(..) | Ends { .. } | MakeWay { .. } | State)) = outcome {
        check_peer(session, view)?;
    }
    Ok(outcome)
}

fn check_peer(session: &Session, view: &NodeView<'_>) -> Result<(), CommandError> {
    if !session.is_peer && view.settings.locks().keys().demands_proof() {
        return Err(unproven(session, &view.shared.refusals, view.now_ms));
    }
    Ok(())
}

/// Logs that a client without peer authentication has sent a command of nodes. Returns its error.
pub(crate) fn unproven(session: &Session, refusals: &Refusals, now_ms: Millis) -> CommandError {
    refusals.log(&Failure::unproven(session.peer), now_ms);
    CommandError::text(
        "NOPERM only a node with this cluster's certificate (tls-cluster) or cluster-secret may \
         ask this",
    )
}

fn init(options: Arguments<'_, '_>, at_once: bool) -> Result<Outcome, CommandError> {
    let cluster = match options {
        [] => None,
        [id] => Some(parse_cluster_id(id)?),
        _ => return Err(arity("raft.cluster")),
    };
    Ok(admin(AdminCommand::Init { cluster, at_once }))
}

const LOSS_NOT_ACCEPTED: CommandError = CommandError::text(
    "ERR FORCE-RECOVER requires ACCEPT-DATA-LOSS: writes that only the lost nodes had will be lost",
);

/// `term:index`, as INFO raft shows it.
fn parse_log_id(argument: &[u8]) -> Result<LogId, CommandError> {
    let parts = std::str::from_utf8(argument).ok().and_then(|text| text.split_once(':'));
    let number = |text: &str| parse_integer(text.as_bytes()).and_then(|n| u64::try_from(n).ok());
    let id = parts.and_then(|(term, index)| {
        Some(LogId { term: Term(number(term)?), index: Index(number(index)?) })
    });
    id.ok_or(CommandError::text("ERR invalid last log id: expected term:index"))
}

fn arity(name: &'static str) -> CommandError {
    CommandError::Arity(name.into())
}

fn parse_hexadecimal(argument: &[u8]) -> Option<u128> {
    let is_digits = argument.len() == 32 && argument.iter().all(u8::is_ascii_hexdigit);
    let text = std::str::from_utf8(argument).ok().filter(|_| is_digits)?;
    u128::from_str_radix(text, 16).ok()
}

fn parse_cluster_id(argument: &[u8]) -> Result<ClusterId, CommandError> {
    match parse_hexadecimal(argument) {
        Some(id) => Ok(id),
        None if argument.len() == 32 => {
            Err(CommandError::text("ERR cluster id must be 32 hexadecimal characters"))
        }
        None => Err(CommandError::text("ERR cluster id must be 32 characters")),
    }
}

fn parse_address(argument: &[u8]) -> Result<String, CommandError> {
    let address = std::str::from_utf8(argument).ok().and_then(|text| HostPort::parse(text).ok());
    match address {
        Some(address) => Ok(address.to_string()),
        None => Err(CommandError::text("ERR invalid node address")),
    }
}

/// RAFT.NODE ADD | REMOVE | ENDS. A node sends ADD and ENDS about itself. They identify its process
/// by incarnation id (BOOT); ADD also carries its node name (SLOT) and peer address, which no other
/// node knows.
pub(crate) fn node(arguments: Arguments<'_, '_>) -> Result<Outcome, CommandError> {
    match arguments {
        [name, id] if is_keyword(name, "REMOVE") => match parse_member_id(id)? {
            MemberId::NONE => Err(INVALID_NODE_ID),
            id => Ok(admin(AdminCommand::Remove { id })),
        },
        [name, id, client_address, rest @ ..] if is_keyword(name, "ADD") => {
            // A member's id is the index of the log entry that adds it, so it cannot be chosen.
            if parse_member_id(id)? != MemberId::NONE {
                return Err(INVALID_NODE_ID);
            }
            admit(client_address, rest)
        }
        [name, id, boot, rest @ ..] if is_keyword(name, "ENDS") => {
            let asks = match rest {
                [] => false,
                [argument] if is_keyword(argument, "ASK") => true,
                _ => return Err(CommandError::Syntax),
            };
            let boot = parse_hexadecimal(boot).ok_or(CommandError::text("ERR invalid boot id"))?;
            Ok(admin(AdminCommand::Ends { id: parse_member_id(id)?, boot, asks }))
        }
        [name, ..] if ["ADD", "REMOVE", "ENDS"].iter().any(|it| is_keyword(name, it)) => {
            Err(arity("raft.node"))
        }
        _ => Err(CommandError::text(UNKNOWN_SUBCOMMAND_TEXT)),
    }
}

const INVALID_NODE_ID: CommandError = CommandError::text("ERR invalid node id");

fn parse_member_id(argument: &[u8]) -> Result<MemberId, CommandError> {
    let id = parse_integer(argument).and_then(|id| u64::try_from(id).ok());
    id.map(MemberId).ok_or(INVALID_NODE_ID)
}

/// `address SLOT name BOOT id PEER address [LEVEL number] [OBSERVER]`
fn admit(client_address: &[u8], options: Arguments<'_, '_>) -> Result<Outcome, CommandError> {
    let (options, observer) = match options {
        [options @ .., last] if is_keyword(last, "OBSERVER") => (options, true),
        options => (options, false),
    };
    let (options, level) = match options {
        [options @ .., name, level] if is_keyword(name, "LEVEL") => (options, parse_level(level)?),
        // The first release states none. The leader refuses it like any node that is too old.
        options => (options, Level::from_hello(1)),
    };
    let [slot_keyword, slot, boot_keyword, boot, peer_keyword, peer_address] = options else {
        return Err(ADDED_BY_JOIN);
    };
    let named = [(slot_keyword, "SLOT"), (boot_keyword, "BOOT"), (peer_keyword, "PEER")];
    if !named.iter().all(|(argument, name)| is_keyword(argument, name)) {
        return Err(ADDED_BY_JOIN);
    }
    let slot = std::str::from_utf8(slot).ok().filter(|slot| !slot.is_empty());
    let slot = slot.ok_or(CommandError::text("ERR invalid slot name"))?;
    let boot: Option<Boot> = parse_hexadecimal(boot).filter(|boot| *boot != 0);
    let applicant = Applicant {
        slot: slot.to_owned(),
        boot: boot.ok_or(CommandError::text("ERR invalid boot id"))?,
        client_address: parse_address(client_address)?,
        peer_address: parse_address(peer_address)?,
        observer,
    };
    Ok(admin(AdminCommand::Admit(applicant, level)))
}

fn parse_level(argument: &[u8]) -> Result<Level, CommandError> {
    let number = parse_integer(argument).and_then(|number| u32::try_from(number).ok());
    number.map(Level::from_hello).ok_or(CommandError::text("ERR invalid level"))
}

const ADDED_BY_JOIN: CommandError = CommandError::text(ADDED_BY_JOIN_TEXT);

/// RAFT.TRANSFER_LEADER `[id]`
pub(crate) fn transfer_leader(arguments: Arguments<'_, '_>) -> Result<Outcome, CommandError> {
    let target = match arguments {
        [] => None,
        [id] => match parse_member_id(id) {
            Ok(MemberId::NONE) => return Err(INVALID_NODE_ID),
            Ok(id) => Some(id),
            // RedisRaft has different errors for a non-numeric id and for 0.
            Err(_) => return Err(CommandError::text("ERR invalid target node id")),
        },
        _ => return Err(arity("raft.transfer_leader")),
    };
    Ok(admin(AdminCommand::Transfer { target }))
}

/// RAFT.NODESHUTDOWN id: if `id` is this node's, transfers leadership and shuts down.
pub(crate) fn node_shutdown(id: &[u8], view: &NodeView<'_>) -> Result<Outcome, CommandError> {
    let own = view.shared.raft.member.load(Ordering::Relaxed);
    match parse_integer(id).and_then(|id| u64::try_from(id).ok()) {
        Some(id) if id == own && id != 0 => Ok(Outcome::Shutdown),
        _ => Err(CommandError::text("invalid node id")),
    }
}

/// RAFT.WAIT_READY timeout `[SERVES|ROLL]`, with the timeout in milliseconds. Unlike WAIT, it
/// cannot wait forever, since the request could then long outlive its client.
pub(crate) fn wait_ready(arguments: Arguments<'_, '_>) -> Result<Outcome, CommandError> {
    let (timeout, goal) = match arguments {
        [timeout] => (timeout, Ready::Roll),
        [timeout, goal] if is_keyword(goal, "ROLL") => (timeout, Ready::Roll),
        [timeout, goal] if is_keyword(goal, "SERVES") => (timeout, Ready::Serves),
        _ => return Err(CommandError::Syntax),
    };
    match parse_integer(timeout) {
        Some(timeout_ms) if timeout_ms < 0 => Err(CommandError::text("ERR timeout is negative")),
        Some(timeout_ms @ 1..=WAIT_MS_MAX) => {
            Ok(admin(AdminCommand::WaitReady { timeout_ms: timeout_ms as Millis, goal }))
        }
        _ => Err(CommandError::text("ERR timeout is not an integer or out of range")),
    }
}

/// One day.
const WAIT_MS_MAX: i64 = 24 * 60 * 60 * 1000;

/// RAFT.DEBUG COMPACT `[async]` | DIGEST | EXEC command | DIVERGE command. COMPACT replies the same
/// with and without `async`, because it takes no time.
pub(crate) fn debug(
    arguments: Arguments<'_, '_>,
    session: &Session,
    view: &NodeView<'_>,
) -> Result<Outcome, CommandError> {
    match arguments {
        [name, argv @ ..] if is_keyword(name, "EXEC") => execute(argv, session, LocalAccess::Reads),
        // For tests, and only where DEBUG is allowed.
        [name, argv @ ..] if is_keyword(name, "DIVERGE") => match debug_refusal(session, view) {
            Some(refusal) => Err(refusal),
            None => execute(argv, session, LocalAccess::Writes),
        },
        [name] if is_keyword(name, "COMPACT") => Ok(admin(AdminCommand::Compact)),
        [name, value] if is_keyword(name, "COMPACT") => match parse_integer(value) {
            Some(_) => Ok(admin(AdminCommand::Compact)),
            None => Err(CommandError::text("ERR invalid compact async value")),
        },
        [name] if is_keyword(name, "DIGEST") => Ok(admin(AdminCommand::Digest)),
        [name, ..] if is_keyword(name, "COMPACT") || is_keyword(name, "DIGEST") => {
            Err(arity("raft.debug"))
        }
        _ => Err(CommandError::text("ERR invalid debug subcommand")),
    }
}

/// What a command that bypasses the log may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LocalAccess {
    Reads,
    Writes,
}

/// RAFT.DEBUG EXEC command: runs the command on this node's current state, with or without a
/// leader. It must be read-only, or this node would diverge from the others. RAFT.DEBUG DIVERGE
/// allows writes in order to cause exactly that.
fn execute(
    argv: Arguments<'_, '_>,
    session: &Session,
    access: LocalAccess,
) -> Result<Outcome, CommandError> {
    let Some(name) = argv.first() else { return Err(arity("raft.debug")) };
    let command = lookup(name).map(spec);
    let runs_here = |command: &&'static CommandSpec| {
        resolve(command, &argv[1..]).is_ok() && command.is_of_engine(argv.get(1))
    };
    let Some(command) = command.filter(runs_here) else {
        return Err(CommandError::text("ERR Bad command or failed to execute"));
    };
    let writes = command.writes(argv.get(1)) && access == LocalAccess::Reads;
    if writes || command.may_block(argv) {
        return Err(CommandError::text("ERR RAFT.DEBUG EXEC runs what changes nothing only"));
    }
    let argv = argv.iter().map(|argument| argument.to_vec()).collect();
    Ok(admin(AdminCommand::Execute { database: session.database, words: argv }))
}

/// RAFT.CONFIG GET pattern | SET parameter value
pub(crate) fn config(
    arguments: Arguments<'_, '_>,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    match arguments {
        [name, pattern] if is_keyword(name, "GET") => {
            let fits = |name: &str| glob_match_nocase(pattern, name.as_bytes());
            let found: Vec<_> = module_parameters().filter(|(name, _)| fits(name)).collect();
            reply.array(found.len() * 2);
            for (name, setting) in found {
                reply.bulk(name.as_bytes());
                let value = match name {
                    // The setting is empty if the address is derived from others.
                    "addr" => view.shared.identity.client_address.clone(),
                    _ => view.settings.get(setting),
                };
                reply.bulk(value.as_bytes());
            }
            Ok(())
        }
        [name, parameter] if is_keyword(name, "SET") => {
            let parameter = excerpt(parameter, parameter.len());
            Err(failure(format!("ERR '{parameter}' requires a value")))
        }
        [name, parameter, value] if is_keyword(name, "SET") => {
            set(parameter, value, view)?;
            reply.ok();
            Ok(())
        }
        _ => Err(CommandError::text(
            "ERR Unknown RAFT.CONFIG subcommand or wrong number of arguments",
        )),
    }
}

fn set(parameter: &[u8], value: &[u8], view: &NodeView<'_>) -> Result<(), CommandError> {
    let found = module_parameters().find(|(name, _)| is_keyword(parameter, name));
    let Some((name, setting)) = found else {
        let parameter = excerpt(parameter, parameter.len());
        return Err(failure(format!("ERR invalid parameter '{parameter}'")));
    };
    let value = std::str::from_utf8(value)
        .map_err(|_| failure(format!("ERR invalid '{name}' value: not valid UTF-8")))?;
    view.settings.set_all(&[(setting, value)]).map(drop).map_err(|error| match error {
        SettingError::Immutable { .. } => {
            failure(format!("ERR '{name}' only supported at load time"))
        }
        SettingError::Value { source, .. } => {
            failure(format!("ERR invalid '{name}' value: {source}"))
        }
        error => failure(format!("ERR {error}")),
    })
}
