//! CLIENT: sets connection options, and lists, kills or pauses clients.

use std::io::Write;
use std::sync::atomic::Ordering::Relaxed;

use super::client_filter::{self, Purpose};
use super::{
    Arguments, NodeView, Outcome, Session, Wait, connection, excerpt, failure, help, is_keyword,
    scope, subcommand, tracking, unknown_subcommand,
};
use crate::engine::base::error::CommandError;
use crate::engine::base::number::parse_integer;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::command::{Handler, NodeCommand, spec};
use crate::engine::state::pause::Paused;
use crate::engine::state::pubsub::Topic;
use crate::node::shared::mail::survey::{
    ClientFilter, Condition, Findings, KillReply, Property, Scope, Survey,
};
use crate::node::shared::session::ReplyMode;
use crate::numbers::Millis;

/// Sizes of a client's buffers, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Buffers {
    pub(crate) input: usize,
    /// Unused capacity of its input buffer.
    pub(crate) input_free: usize,
    pub(crate) output: usize,
}

pub(crate) fn run(
    argv: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    let (argv, scope) = scope::split(argv);
    let (name, arguments) = subcommand(NodeCommand::Client, argv, session)?;
    match (name, arguments) {
        ("id", _) => reply.integer(session.id as i64),
        ("getname", _) if session.name.is_empty() => reply.null(),
        ("getname", _) => reply.bulk(&session.name),
        ("setname", [name]) => {
            session.name = checked_name(name)?;
            reply.ok();
        }
        ("setinfo", [attribute, value]) => {
            set_info(attribute, value, session)?;
            reply.ok();
        }
        ("info", _) => {
            let filter = only(Property::Id(vec![session.id]));
            return Ok(scoped(Survey::List(filter), Some(Scope::Node), session, view));
        }
        ("list", _) => {
            let filter = client_filter::parse(Purpose::List, arguments, session, view)?;
            return Ok(scoped(Survey::List(filter), scope, session, view));
        }
        ("kill", [address]) => {
            let filter = only(Property::Address(address.to_vec()));
            return Ok(scoped(Survey::Kill(filter, KillReply::OkOrError), scope, session, view));
        }
        ("kill", _) => {
            let filter = client_filter::parse(Purpose::Kill, arguments, session, view)?;
            return Ok(scoped(Survey::Kill(filter, KillReply::Count), scope, session, view));
        }
        ("no-evict", [switch]) => {
            session.no_evict = parse_switch(switch)?;
            reply.ok();
        }
        ("no-touch", [switch]) => {
            session.no_touch = parse_switch(switch)?;
            reply.ok();
        }
        ("maint_notifications", _) => super::maintenance::run(arguments, session, reply)?,
        ("caching", [argument]) => tracking::caching(argument, session, reply)?,
        ("getredir", _) => reply.integer(session.redirects_to()),
        ("tracking", _) => return tracking::run(arguments, session, view, reply),
        ("trackinginfo", _) => tracking::info(session, reply),
        ("pause", [timeout, mode @ ..]) => {
            return Ok(scoped(parse_pause(timeout, mode, view.unix_ms)?, scope, session, view));
        }
        ("unpause", _) => return Ok(scoped(Survey::Unpause, scope, session, view)),
        ("reply", [mode]) => change_replies(mode, session, reply)?,
        ("capa", capabilities) => {
            let has = |name| capabilities.iter().any(|argument| is_keyword(argument, name));
            session.redirects |= has("redirect");
            // Watches and tracked keys would stay behind in its remote sessions.
            session.is_direct |= has("shard") && !session.watches && session.tracking.is_none();
            reply.ok();
        }
        ("help", _) => help(reply, "CLIENT", HELP),
        _ => return Err(unknown_subcommand(argv)),
    }
    Ok(Outcome::Replied)
}

fn scoped(survey: Survey, scope: Option<Scope>, session: &Session, view: &NodeView<'_>) -> Outcome {
    let ids = match &survey {
        Survey::List(filter) | Survey::Kill(filter, _) => filter.ids(),
        _ => None,
    };
    let scope = scope.or_else(|| ids.map(|ids| scope::of_ids(ids, view)));
    Outcome::Wait(Wait::Survey(survey, scope.unwrap_or_else(|| scope::default(session, view))))
}

/// Whether CLIENT LIST can show these bytes without making its lines ambiguous.
fn is_printable(text: &[u8]) -> bool {
    text.iter().all(u8::is_ascii_graphic)
}

pub(crate) fn checked_name(name: &[u8]) -> Result<Vec<u8>, CommandError> {
    if is_printable(name) {
        return Ok(name.to_vec());
    }
    Err(CommandError::text(
        "ERR Client names cannot contain spaces, newlines or special characters.",
    ))
}

fn set_info(attribute: &[u8], value: &[u8], session: &mut Session) -> Result<(), CommandError> {
    let (name, field) = if is_keyword(attribute, "lib-name") {
        ("lib-name", &mut session.library_name)
    } else if is_keyword(attribute, "lib-ver") {
        ("lib-ver", &mut session.library_version)
    } else {
        let attribute = excerpt(attribute, attribute.len());
        return Err(failure(format!("ERR Unrecognized option '{attribute}'")));
    };
    if !is_printable(value) {
        return Err(failure(format!(
            "ERR {name} cannot contain spaces, newlines or special characters."
        )));
    }
    *field = value.to_vec();
    Ok(())
}

pub(super) fn parse_switch(argument: &[u8]) -> Result<bool, CommandError> {
    match argument {
        _ if is_keyword(argument, "ON") => Ok(true),
        _ if is_keyword(argument, "OFF") => Ok(false),
        _ => Err(CommandError::Syntax),
    }
}

fn parse_pause(timeout: &[u8], mode: &[&[u8]], unix_ms: Millis) -> Result<Survey, CommandError> {
    let paused = match mode {
        [] => Paused::All,
        [mode] if is_keyword(mode, "ALL") => Paused::All,
        [mode] if is_keyword(mode, "WRITE") => Paused::Writes,
        [_] => return Err(CommandError::text("ERR CLIENT PAUSE mode must be WRITE or ALL")),
        _ => return Err(CommandError::Syntax),
    };
    let timeout_ms = match parse_integer(timeout) {
        Some(ms @ 0..) if ms.checked_add_unsigned(unix_ms).is_none() => {
            return Err(CommandError::text("ERR timeout is out of range"));
        }
        Some(ms @ 0..) => ms as Millis,
        Some(_) => return Err(CommandError::text("ERR timeout is negative")),
        None => return Err(CommandError::text("ERR timeout is not an integer or out of range")),
    };
    Ok(Survey::Pause { timeout_ms, paused })
}

/// CLIENT REPLY. Precondition: all earlier commands are answered.
fn change_replies(
    mode: &[u8],
    session: &mut Session,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    match mode {
        _ if is_keyword(mode, "ON") => {
            // This reply is sent too, even after SKIP.
            session.replies = ReplyMode::On;
            reply.ok();
        }
        _ if is_keyword(mode, "OFF") => session.replies = ReplyMode::Off,
        _ if is_keyword(mode, "SKIP") => {
            if session.replies != ReplyMode::Off {
                session.replies = ReplyMode::SkipNext;
            }
        }
        _ => return Err(CommandError::Syntax),
    }
    Ok(())
}

fn only(property: Property) -> ClientFilter {
    ClientFilter { conditions: vec![Condition { is_negated: false, property }], except: None }
}

/// Writes the reply to a command that waited for a survey.
///
/// The clients of a node that does not respond count as disconnected. But unless that node is known
/// to be down, a command that is meant to restrain all clients must not claim to have done so.
pub(crate) fn finish_survey(
    survey: &Survey,
    Findings { sum, missing, .. }: &Findings,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) {
    match survey {
        Survey::Find { .. } => unreachable!("invariant: only CLIENT TRACKING looks for a client"),
        Survey::List(_) if sum.is_too_long => reply.error_text(
            "ERR another node has too many clients to list: add a filter, or use SCOPE NODE",
        ),
        Survey::List(_) => reply.verbatim(&in_id_order(&sum.lines)),
        Survey::Monitor => {
            connection::begin_monitor(Scope::Cluster, session, view);
            reply.ok();
        }
        Survey::Kill(filter, KillReply::Count) if missing.is_empty() || filter.ids().is_some() => {
            reply.count(sum.matched as usize);
        }
        Survey::Kill(_, KillReply::OkOrError) if sum.matched > 0 => reply.ok(),
        _ if missing.iter().any(|it| it.0 == view.shared.raft.member.load(Relaxed)) => reply
            .error_text(
                "TIMEOUT no response from a majority; the command may have taken effect only on \
                 this node",
            ),
        _ if !missing.is_empty() => {
            let ids: Vec<String> = missing.iter().map(ToString::to_string).collect();
            reply.error_text(&format!(
                "TIMEOUT no response from member {}; the command took effect on the other nodes",
                ids.join(", ")
            ));
        }
        Survey::Kill(..) => reply.error_text("ERR No such client"),
        Survey::Pause { .. } | Survey::Unpause => reply.ok(),
    }
}

/// Sorts the lines of CLIENT LIST, so that each node's clients are in the order in which they
/// connected, as in Redis. A line starts with its id, and all ids have the same width.
fn in_id_order(lines: &[u8]) -> String {
    let text = String::from_utf8_lossy(lines);
    let mut lines: Vec<&str> = text.split_inclusive('\n').collect();
    lines.sort();
    lines.concat()
}

/// The `flags` field of CLIENT LIST.
pub(crate) fn flags_of(session: &Session) -> String {
    let marks = [
        ("O", session.monitors),
        ("S", session.is_replica()),
        ("P", !session.subscriptions.is_empty()),
        ("x", session.transaction.is_some()),
        ("b", session.is_blocked),
        ("U", session.unix_path.is_some()),
        ("e", session.no_evict),
        ("T", session.no_touch),
    ];
    let tracking = session.tracking.iter().flat_map(|tracking| tracking.marks());
    let marks = marks.into_iter().chain(tracking);
    let set: String = marks.filter(|(_, is_set)| *is_set).map(|(mark, _)| mark).collect();
    if set.is_empty() { "N".to_owned() } else { set }
}

/// Writes a client's line of CLIENT LIST. Arguments are parsed in place and replies share one
/// buffer, so Redis's other memory fields are 0.
pub(crate) fn describe(session: &Session, buffers: &Buffers, now_ms: Millis, out: &mut Vec<u8>) {
    describe_at(session, &last_command(session), buffers, now_ms, out);
}

/// Like [`describe`], with `command` as the last command.
pub(crate) fn describe_at(
    session: &Session,
    command: &str,
    buffers: &Buffers,
    now_ms: Millis,
    out: &mut Vec<u8>,
) {
    let seconds_since = |then_ms: Millis| now_ms.saturating_sub(then_ms) / 1000;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let subscriptions = &session.subscriptions;
    let flags = flags_of(session);
    let queued = session.transaction.as_ref();
    let multi_bytes = queued.map_or(0, |transaction| transaction.bytes());
    let queued = queued.map_or(-1, |transaction| transaction.queued_count() as i64);
    let line = writeln!(
        out,
        "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={flags} db={} sub={} psub={} \
         ssub={} multi={queued} watch={} qbuf={} qbuf-free={} argv-mem=0 multi-mem={multi_bytes} \
         rbs=0 rbp=0 obl={} oll=0 omem={} tot-mem={} events=r cmd={command} user={} redir={} \
         resp={} lib-name={} lib-ver={} tot-net-in={} tot-net-out={} tot-cmds={}",
        session.id,
        session.shown(session.peer),
        session.shown(session.local),
        session.fd,
        text(&session.name),
        seconds_since(session.connected_at_ms),
        seconds_since(session.active_at_ms),
        session.database,
        subscriptions.len(Topic::Channel),
        subscriptions.len(Topic::Pattern),
        subscriptions.len(Topic::Shard),
        session.watched_count(),
        buffers.input,
        buffers.input_free,
        buffers.output,
        buffers.output,
        buffers.input + buffers.input_free + buffers.output + session.held_bytes(),
        text(&session.user.name),
        session.redirects_to(),
        if session.protocol == Protocol::Resp3 { 3 } else { 2 },
        text(&session.library_name),
        text(&session.library_version),
        session.totals.received_bytes,
        session.totals.sent_bytes,
        session.totals.commands,
    );
    line.expect("invariant: writing to memory does not fail");
}

fn last_command(session: &Session) -> String {
    let Some(id) = session.last_command else { return "NULL".to_owned() };
    let spec = spec(id);
    match (spec.handler, session.last_subcommand) {
        (Handler::Node(command), Some((container, name)))
            if command == container && name != spec.name =>
        {
            format!("{}|{name}", spec.name)
        }
        _ => spec.name.to_owned(),
    }
}

const HELP: &[&str] = &[
    "CACHING (YES|NO)",
    "    Turns tracking on or off for the next command, in OPTIN or OPTOUT mode.",
    "CAPA <capability> [<capability> ...]",
    "    Declares client capabilities. REDIRECT is accepted, but nodes never redirect.",
    "GETNAME",
    "    Returns the name of this connection.",
    "GETREDIR",
    "    Returns the id of the redirect target: 0 if there is none, -1 if tracking is off.",
    "ID",
    "    Returns the id of this connection.",
    "INFO",
    "    Describes this connection, in the format of CLIENT LIST.",
    "KILL <ip:port>",
    "    Closes the connection from this address.",
    "KILL <filter> <value> [<filter> <value> ...] [SCOPE (NODE|CLUSTER)]",
    "    Closes the connections that match all the given filters. NOT- before a filter negates",
    "    it, except for the last three. KILL, LIST, PAUSE and UNPAUSE cover all nodes by default.",
    "    In cluster mode they cover only this node, unless ID is given.",
    "    * ID <client-id> [<client-id> ...]",
    "    * ADDR <ip:port> and LADDR <ip:port>: the client's and the node's address",
    "    * IP <ip>, USER <username>, NAME <name>, DB <db>, LIB-NAME <name>, LIB-VER <version>",
    "    * TYPE (NORMAL|MASTER|REPLICA|PUBSUB)",
    "    * FLAGS <flags>: has all of these flags. CAPA r: has sent CLIENT CAPA redirect",
    "    * MAXAGE <seconds> and IDLE <seconds>: open, or idle, for at least this long",
    "    * SKIPME (YES|NO): whether to skip this connection (default: yes)",
    "LIST [<filter> <value> ...] [SCOPE (NODE|CLUSTER)]",
    "    Lists the clients that match the filters of KILL, one per line.",
    "MAINT_NOTIFICATIONS (ON|OFF) [MOVING-ENDPOINT-TYPE <type>]",
    "    Asks for a MOVING push message before this node stops. Requires RESP3.",
    "NO-EVICT (ON|OFF)",
    "    Exempts this connection from client eviction (maxmemory-clients).",
    "NO-TOUCH (ON|OFF)",
    "    Stops this connection's reads from updating the LRU and LFU data of keys.",
    "PAUSE <timeout> [WRITE|ALL] [SCOPE (NODE|CLUSTER)]",
    "    Suspends all commands that use data, or only writes, for <timeout> milliseconds.",
    "REPLY (ON|OFF|SKIP)",
    "    Turns replies on or off, or skips the next one.",
    "SETINFO (LIB-NAME|LIB-VER) <value>",
    "    Sets the name or the version of the client library.",
    "SETNAME <name>",
    "    Sets the name of this connection. An empty name clears it.",
    "TRACKING (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> [PREFIX ...]] [OPTIN] [OPTOUT]",
    "         [NOLOOP]",
    "    Turns invalidation messages for client-side caching on or off.",
    "TRACKINGINFO",
    "    Returns the tracking mode of this connection.",
    "UNBLOCK <client-id> [TIMEOUT|ERROR]",
    "    Unblocks a blocked client, with a timeout reply (default) or an error.",
    "UNPAUSE [SCOPE (NODE|CLUSTER)]",
    "    Resumes the clients that CLIENT PAUSE has suspended.",
    "HELP",
    "    Prints this help.",
];
