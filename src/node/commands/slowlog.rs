//! SLOWLOG and COMMANDLOG: the slow and the large commands of this node's clients.

use super::{
    Arguments, NodeView, Outcome, Session, help, subcommand, unknown_options, unknown_subcommand,
};
use crate::engine::base::error::CommandError;
use crate::engine::base::number::parse_integer;
use crate::engine::base::reply::Reply;
use crate::engine::command::NodeCommand;
use crate::node::shared::stats::commandlog::{LogEntry, LogKind};

/// The number of entries that SLOWLOG GET shows by default.
const GET_DEFAULT: usize = 10;

pub(crate) fn slowlog(
    argv: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    let (name, arguments) = subcommand(NodeCommand::Slowlog, argv, session)?;
    match (name, arguments) {
        ("get", []) => get(LogKind::Slow, GET_DEFAULT, view, reply),
        ("get", [count]) => get(LogKind::Slow, parse_count(count)?, view, reply),
        ("len", _) => reply.count(view.shared.observed.log(LogKind::Slow).len()),
        ("reset", _) => reset(LogKind::Slow, view, reply),
        ("help", _) => help(reply, "SLOWLOG", SLOWLOG_HELP),
        _ => {
            return Err(unknown_options("SLOWLOG", name));
        }
    }
    Ok(Outcome::Replied)
}

pub(crate) fn commandlog(
    argv: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    let (name, arguments) = subcommand(NodeCommand::Commandlog, argv, session)?;
    match (name, arguments) {
        ("get", [count, kind]) => {
            let count = parse_count(count)?;
            get(parse_kind(kind)?, count, view, reply);
        }
        ("len", [kind]) => reply.count(view.shared.observed.log(parse_kind(kind)?).len()),
        ("reset", [kind]) => reset(parse_kind(kind)?, view, reply),
        ("help", _) => help(reply, "COMMANDLOG", COMMANDLOG_HELP),
        _ => return Err(unknown_subcommand(argv)),
    }
    Ok(Outcome::Replied)
}

/// Parses the number of entries; -1 asks for all.
fn parse_count(argument: &[u8]) -> Result<usize, CommandError> {
    match parse_integer(argument) {
        Some(-1) => Ok(usize::MAX),
        Some(count @ 0..) => Ok(count as usize),
        _ => Err(CommandError::text("ERR count should be greater than or equal to -1")),
    }
}

fn parse_kind(argument: &[u8]) -> Result<LogKind, CommandError> {
    let found =
        LogKind::ALL.into_iter().find(|kind| argument.eq_ignore_ascii_case(kind.name().as_bytes()));
    found.ok_or(CommandError::text(
        "ERR type should be one of the following: slow, large-request, large-reply",
    ))
}

fn get(kind: LogKind, count: usize, view: &NodeView<'_>, reply: &mut Reply) {
    let log = view.shared.observed.log(kind);
    reply.array(count.min(log.len()));
    for entry in log.iter().take(count) {
        write(entry, reply);
    }
}

fn write(entry: &LogEntry, reply: &mut Reply) {
    reply.array(6);
    reply.integer(entry.id as i64);
    reply.integer(entry.seconds as i64);
    reply.integer(entry.value as i64);
    reply.array(entry.words.len());
    for argument in &entry.words {
        reply.bulk(argument);
    }
    reply.bulk(entry.client.as_bytes());
    reply.bulk(&entry.client_name);
}

fn reset(kind: LogKind, view: &NodeView<'_>, reply: &mut Reply) {
    view.shared.observed.log(kind).clear();
    reply.ok();
}

const SLOWLOG_HELP: &[&str] = &[
    "GET [<count>]",
    "    Returns the newest <count> entries (default: 10; -1 for all). Each contains:",
    "    id, Unix time, duration in microseconds, arguments, client address and client name.",
    "LEN",
    "    Counts the entries.",
    "RESET",
    "    Empties the log.",
    "HELP",
    "    Prints this help.",
];

const COMMANDLOG_HELP: &[&str] = &[
    "GET <count> <type>",
    "    Returns the newest <count> entries of a log (-1 for all). Each contains:",
    "    id, Unix time, microseconds or bytes, arguments, client address and client name.",
    "    The types are:",
    "    * slow: slow commands, in microseconds",
    "    * large-request: large requests, in bytes",
    "    * large-reply: large replies, in bytes",
    "LEN <type>",
    "    Counts the entries of a log.",
    "RESET <type>",
    "    Empties a log.",
    "HELP",
    "    Prints this help.",
];
