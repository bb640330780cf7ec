//! `mayfly call`, with which the advice of `mayfly status` needs no other program.

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;

use clap::{Arg, ArgMatches, value_parser};

use super::arguments::{Invalid, flag};
use super::target::url::is_url;
use super::target::{self, Target};
use super::warn;
use crate::base::error_code::ErrorCode;
use crate::client::{Client, Reply};
use crate::engine::command::{Flags, lookup, spec};
use crate::node::overview::Info;
use crate::node::shared::contact::Unreachable;
use crate::tls::Mismatch;

/// The minimum timeout for a reply. A command may have to wait for an election.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// With the command's name. Invariant: not empty.
    arguments: Vec<Vec<u8>>,
    is_for_all_shards: bool,
}

impl Request {
    /// Whether it reads or writes data, and so means the same on every node.
    fn is_about_data(&self) -> bool {
        let command = lookup(&self.arguments[0]).map(spec);
        command.is_some_and(|it| it.flags.intersects(Flags::WRITE | Flags::READONLY))
    }

    /// Whether a plain client would have got a different result.
    fn misses_other_shards(&self, reply: &Result<Reply, String>) -> bool {
        let Some(spec) = lookup(&self.arguments[0]).map(spec) else { return false };
        let argv = Vec::from_iter(self.arguments.iter().map(Vec::as_slice));
        match (reply, spec.name) {
            _ if self.is_for_all_shards => false,
            (Err(why), _) => why.starts_with("MOVED "),
            (Ok(_), "acl" | "function" | "script") => spec.changes(&argv),
            (Ok(_), name) => {
                matches!(name, "flushall" | "flushdb" | "delmatch" | "keys" | "scan" | "dbsize")
            }
        }
    }
}

pub(crate) fn command() -> clap::Command {
    let command = clap::Command::new("call")
        .about("Send one command to a node, and print the reply")
        .after_help("Exit status: 0 success, 1 an error reply or no reply.")
        .arg(
            Arg::new("command")
                .value_name("COMMAND")
                .required(true)
                .num_args(1..)
                .trailing_var_arg(true)
                .value_parser(value_parser!(OsString))
                .help("The command and its arguments, after all options"),
        )
        .arg(
            flag("all-shards")
                .help("With plain-clients, reach all shards instead of only the node's own"),
        );
    target::with_options(command, "the command")
}

pub(crate) fn request(matches: &ArgMatches) -> Result<Request, Invalid> {
    let arguments = matches.get_many::<OsString>("command").into_iter().flatten();
    let arguments: Vec<_> = arguments.cloned().map(OsString::into_vec).collect();
    if is_url(&String::from_utf8_lossy(&arguments[0])) {
        return Err(Invalid::Usage("expected a command; give the cluster's URL with -u"));
    }
    Ok(Request { arguments, is_for_all_shards: matches.get_flag("all-shards") })
}

pub(crate) fn run(target: Target, request: &Request) -> Result<(), String> {
    let target = if request.is_about_data() { target.or_peers() } else { target };
    if let Some(option) = misplaced_option(&request.arguments) {
        warn(format!(
            "{option} is sent to the server as an argument; options such as {option} must come \
             before the command"
        ));
    }
    let mut opened = Err(String::new());
    for address in &target.addresses {
        opened = opened.or_else(|_| open(address, &target, request).map_err(unreachable(address)));
    }
    let (mut client, refusal) = opened?;
    let mut reply = Ok(Reply::Nil);
    if target.database != 0 {
        reply = send(&mut client, &["SELECT", &target.database.to_string()]);
    }
    let reply = reply.and_then(|_| send(&mut client, &request.arguments));
    if request.misses_other_shards(&reply) && has_plain_clients(&mut client) {
        warn("the command went only to this node's shard; add --all-shards to reach the others");
    }
    match (refusal, &reply) {
        (Some(refusal), Err(why)) if ErrorCode::of(why) == ErrorCode::NoAuth => {
            return Err(refusal);
        }
        (Some(refusal), _) => warn(format!("the command was sent without a login: {refusal}")),
        (None, _) => {}
    }
    reply.map(|it| print_reply(&it)).map_err(|why| without_password(why, &request.arguments))
}

fn has_plain_clients(client: &mut Client) -> bool {
    let Ok(Reply::Bulk(text)) = send(client, &["INFO", "shards"]) else { return false };
    let info = Info::parse(&String::from_utf8_lossy(&text));
    info.get("shard_databases_spread").is_some() && info.number("shard_count") > Some(1)
}

/// Also returns the error if the node has rejected the password.
fn open(
    address: &str,
    target: &Target,
    request: &Request,
) -> Result<(Client, Option<String>), Unreachable> {
    let mut client = target.open(address)?;
    if request.is_for_all_shards {
        client.ask_for_all_shards()?;
    }
    let refusal = match target.log_in(&mut client)? {
        Some(Reply::Error(text)) if ErrorCode::of(&text) == ErrorCode::WrongPass => Some(text),
        _ => None,
    };
    Ok((client.with_timeout(REPLY_TIMEOUT.max(target.timeout))?, refusal))
}

/// One of the tool's own options among the command's arguments. It may also be a key or a value, so
/// it is sent anyway.
fn misplaced_option(arguments: &[Vec<u8>]) -> Option<String> {
    let names = |it: &Arg| {
        [
            it.get_short().map(|name| format!("-{name}")),
            it.get_long().map(|name| format!("--{name}")),
        ]
    };
    let is_present = |name: &String| {
        let mut rests = arguments.iter().filter_map(|it| it.strip_prefix(name.as_bytes()));
        rests.any(|rest| matches!(rest, [] | [b'=' | b'0'..=b'9', ..]))
    };
    command().get_arguments().flat_map(names).flatten().find(is_present)
}

/// Reduces an error reply to its code if an argument may be a password. Searching the reply for the
/// password would not do, because the server truncates what it quotes.
fn without_password(error: String, arguments: &[Vec<u8>]) -> String {
    let may_have_password = |argument: &Vec<u8>| {
        let text = String::from_utf8_lossy(argument);
        // In `-asecret`, the password is attached. An ACL rule such as `-append` looks the same.
        let is_short =
            text == "-a" || text.starts_with("-a") && error.to_lowercase().contains("-a");
        is_short || text.starts_with("--pass") || is_url(&text) && text.contains('@')
    };
    let code = error.split(' ').next().unwrap_or_default();
    match code.bytes().all(|it| it.is_ascii_uppercase()) && arguments.iter().any(may_have_password)
    {
        true => format!("{code} (the rest of the reply is hidden, since it may quote a password)"),
        false => error,
    }
}

pub(crate) fn connect(address: &str, target: &Target, timeout: Duration) -> Result<Client, String> {
    let client = target.connect(address);
    let client = client.and_then(|it| Ok(it.with_timeout(timeout.max(target.timeout))?));
    client.map_err(unreachable(address))
}

fn unreachable(address: &str) -> impl Fn(Unreachable) -> String {
    move |why| format!("{address}: {why}{}", Mismatch::advice(&why.to_string()))
}

pub(crate) fn send(client: &mut Client, arguments: &[impl AsRef<[u8]>]) -> Result<Reply, String> {
    let arguments: Vec<_> = arguments.iter().map(AsRef::as_ref).collect();
    match client.send(&arguments).and_then(|()| client.receive_data()).map_err(Unreachable::from) {
        Ok(Reply::Error(text)) => Err(text),
        Ok(reply) => Ok(reply),
        // A successful SHUTDOWN has no reply.
        Err(Unreachable::Closed) if arguments[0].eq_ignore_ascii_case(b"shutdown") => {
            Ok(Reply::Array(Vec::new()))
        }
        Err(why) => Err(format!("no reply: {why}{}", Mismatch::advice(&why.to_string()))),
    }
}

/// Prints a line for each element, as redis-cli does in a pipe.
fn print_reply(reply: &Reply) {
    match reply {
        Reply::Simple(text) | Reply::Error(text) => print(text.as_bytes()),
        Reply::Integer(number) => print(number.to_string().as_bytes()),
        Reply::Bulk(bytes) => print(bytes),
        Reply::Nil => print(b""),
        Reply::Array(items) => items.iter().for_each(print_reply),
    }
}

/// The command has taken effect even if nobody reads the output.
pub(crate) fn print(line: &[u8]) {
    let _ = io::stdout().write_all(&[line, b"\n"].concat());
}
