//! The DEBUG subcommands that the node answers itself, and whether a client may use DEBUG.

use std::thread;
use std::time::Duration;

use super::{
    Arguments, NodeView, Outcome, Session, excerpt, failure, help, is_keyword, subcommand,
    unknown_subcommand,
};
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::command::NodeCommand;

/// The longest DEBUG SLEEP. To freeze a node for longer, stop its process.
const SLEEP_MAX: Duration = Duration::from_secs(3600);

/// Redis's exclusive upper bound for QUICKLIST-PACKED-THRESHOLD.
const PACKED_BYTES_MAX: u64 = 4 << 30;

/// The error for a client that may not use DEBUG.
pub(crate) fn debug_refusal(session: &Session, view: &NodeView<'_>) -> Option<CommandError> {
    let is_allowed = match view.settings.get("enable-debug-command").as_str() {
        "yes" => true,
        "local" => session.peer.ip().is_loopback(),
        _ => false,
    };
    (!is_allowed).then(|| {
        CommandError::text(
            "ERR DEBUG command not allowed. If the enable-debug-command option is set to \
             \"local\", you can run it from a local connection, otherwise you need to set this \
             option in the configuration file, and then restart the server.",
        )
    })
}

/// Runs a subcommand that does not belong to the engine.
pub(crate) fn run(
    argv: Arguments<'_, '_>,
    session: &mut Session,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    let (name, arguments) = subcommand(NodeCommand::Debug, argv, session)?;
    match (name, arguments) {
        ("error", [text]) => reply.error_text(&String::from_utf8_lossy(text)),
        ("help", _) => help(reply, "DEBUG", HELP),
        ("log", [text]) => {
            log::warn!("DEBUG LOG: {}", excerpt(text, text.len()).escape_debug());
            reply.ok();
        }
        // Mayfly has no files and no cron, so these have no effect.
        ("loadaof" | "pause-cron" | "reload", _) => reply.ok(),
        ("protocol", [kind]) => protocol(kind, reply)?,
        ("quicklist-packed-threshold", [size]) => {
            check_size(size)?;
            reply.ok();
        }
        ("sleep", [seconds]) => {
            thread::sleep(sleep_time(seconds));
            reply.ok();
        }
        _ => return Err(unknown_subcommand(argv)),
    }
    Ok(Outcome::Replied)
}

/// A non-numeric time counts as 0, as in Redis.
fn sleep_time(seconds: &[u8]) -> Duration {
    let seconds = std::str::from_utf8(seconds).ok().and_then(|text| text.parse::<f64>().ok());
    let time = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    time.unwrap_or(Duration::ZERO).min(SLEEP_MAX)
}

fn check_size(size: &[u8]) -> Result<(), CommandError> {
    let text = std::str::from_utf8(size).unwrap_or_default().to_lowercase();
    let units = [("gb", 1 << 30), ("mb", 1 << 20), ("kb", 1 << 10), ("b", 1), ("", 1u64)];
    let found = units.iter().find_map(|(unit, bytes)| Some((text.strip_suffix(unit)?, bytes)));
    let size = found.and_then(|(digits, bytes)| digits.parse::<u64>().ok()?.checked_mul(*bytes));
    if size.is_some_and(|size| (0..PACKED_BYTES_MAX).contains(&size)) {
        return Ok(());
    }
    Err(CommandError::text(
        "ERR argument must be a memory value bigger than 1 and smaller than 4gb",
    ))
}

/// DEBUG PROTOCOL type: returns the values that the test suites of clients expect.
fn protocol(kind: &[u8], reply: &mut Reply) -> Result<(), CommandError> {
    let is = |name: &str| is_keyword(kind, name);
    let is_resp3 = reply.protocol == Protocol::Resp3;
    match () {
        () if is("string") => reply.bulk(b"Hello World"),
        () if is("integer") => reply.integer(12345),
        () if is("double") => reply.double_text(b"3.141"),
        () if is("null") => reply.null(),
        () if is("array") => {
            reply.array(3);
            (0..3).for_each(|number| reply.integer(number));
        }
        () if is("set") => {
            reply.set(3);
            (0..3).for_each(|number| reply.integer(number));
        }
        () if is("map") => {
            reply.map(3);
            for number in 0..3 {
                reply.integer(number);
                reply.boolean(number == 1);
            }
        }
        () if is("attrib") => {
            if is_resp3 {
                reply.buffer.extend_from_slice(b"|1\r\n");
                reply.bulk(b"key-popularity");
                reply.array(2);
                reply.bulk(b"key:123");
                reply.integer(90);
            }
            reply.bulk(b"Some real reply following the attribute");
        }
        () if is("push") && !is_resp3 => {
            return Err(CommandError::text("ERR RESP2 is not supported by this command"));
        }
        () if is("push") => {
            reply.push(2);
            reply.bulk(b"server-cpu-usage");
            reply.integer(42);
            reply.bulk(b"Some real reply following the push reply");
        }
        () if is("verbatim") => reply.verbatim("This is a verbatim\nstring"),
        () if is("true") => reply.boolean(true),
        () if is("false") => reply.boolean(false),
        () if is("bignum") => {
            let digits = b"1234567999999999999999999999999999999";
            if is_resp3 {
                reply.buffer.push(b'(');
                reply.buffer.extend_from_slice(digits);
                reply.buffer.extend_from_slice(b"\r\n");
            } else {
                reply.bulk(digits);
            }
        }
        () => {
            return Err(failure(
                "ERR Wrong protocol type name. Please use one of the following: \
                 string|integer|double|bignum|null|array|set|map|attrib|push|verbatim|true|false"
                    .to_owned(),
            ));
        }
    }
    Ok(())
}

const HELP: &[&str] = &[
    "CRASH-IN-APPLY (PANIC|SEGV|KILL)",
    "    Goes through the log and crashes every node that applies it, to test recovery.",
    "DIGEST",
    "    Returns a digest of all keys and values of all databases.",
    "DIGEST-VALUE <key> [<key> ...]",
    "    Returns digests of the values of keys.",
    "ERROR <text>",
    "    Replies with an error.",
    "HTSTATS <database>",
    "    Shows the hash table statistics of a database.",
    "HTSTATS-KEY <key>",
    "    Shows the hash table statistics of a hash or set.",
    "LEAK <bytes> [FORCE]",
    "    Leaks memory on all nodes. With FORCE, it does so even while writes are refused.",
    "LOADAOF",
    "    Has no effect: there is no file to load.",
    "LOG <text>",
    "    Writes <text> to the server log.",
    "OBJECT <key>",
    "    Shows the encoding and other details of a value, in one line.",
    "PAUSE-CRON (0|1)",
    "    Has no effect: there is no cron.",
    "POPULATE <count> [<prefix>] [<size>]",
    "    Creates keys <prefix>:<number>, on all nodes.",
    "PROTOCOL <type>",
    "    Replies with a sample value of the given RESP type.",
    "QUICKLIST-PACKED-THRESHOLD <size>",
    "    Has no effect: lists are not stored as quicklists.",
    "RELOAD [<option> ...]",
    "    Has no effect: there is no file to load.",
    "SET-ACTIVE-EXPIRE (0|1)",
    "    Turns active expiry off or on, on all nodes. When off, only writes delete expired keys.",
    "SLEEP <seconds>",
    "    Blocks the thread that serves this client, including any other roles on it.",
    "HELP",
    "    Prints this help.",
];
