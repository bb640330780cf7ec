//! `mayfly call`, with which the advice of `mayfly status` needs no other program.

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;

use clap::{Arg, ArgMatches, value_parser};

use super::arguments::Invalid;
use super::target::url::is_url;
use super::target::{self, Target};
use crate::client::{Client, Reply};
use crate::node::runtime::contact::Unreachable;
use crate::tls::Mismatch;

/// The minimum timeout for a reply. A command may have to wait for an election.
pub const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

pub fn command() -> clap::Command {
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
        );
    target::with_options(command, "the command")
}

pub fn request(matches: &ArgMatches) -> Result<Vec<Vec<u8>>, Invalid> {
    let arguments = matches.get_many::<OsString>("command").into_iter().flatten();
    let arguments: Vec<_> = arguments.cloned().map(OsString::into_vec).collect();
    match is_url(&String::from_utf8_lossy(&arguments[0])) {
        true => Err(Invalid::Usage("expected a command; give the cluster's URL with -u")),
        false => Ok(arguments),
    }
}

pub fn run(target: &Target, arguments: &[Vec<u8>]) -> Result<(), String> {
    let reply = call(target, arguments).map_err(|why| match misplaced_option(arguments) {
        Some(option) => {
            let why = why.trim_end_matches('.');
            format!("{why}; options such as {option} must come before the command")
        }
        None => why,
    });
    reply.map(|reply| print_reply(&reply))
}

fn call(target: &Target, arguments: &[Vec<u8>]) -> Result<Reply, String> {
    let mut client = Err(String::new());
    for address in &target.addresses {
        client = client.or_else(|_| connect(address, target, REPLY_TIMEOUT));
    }
    let mut client = client?;
    if target.database != 0 {
        send(&mut client, &["SELECT", &target.database.to_string()])?;
    }
    send(&mut client, arguments)
}

/// One of the tool's own options among the command's arguments. It may also be a key or a value, so
/// it only explains a failure.
fn misplaced_option(arguments: &[Vec<u8>]) -> Option<String> {
    let names = |it: &Arg| {
        [
            it.get_short().map(|name| format!("-{name}")),
            it.get_long().map(|name| format!("--{name}")),
        ]
    };
    command().get_arguments().flat_map(names).flatten().find(|name| {
        let mut rests = arguments.iter().filter_map(|it| it.strip_prefix(name.as_bytes()));
        rests.any(|rest| matches!(rest, [] | [b'=' | b'0'..=b'9', ..]))
    })
}

pub fn connect(address: &str, target: &Target, timeout: Duration) -> Result<Client, String> {
    let client = target.connect(address);
    let client = client.and_then(|it| Ok(it.with_timeout(timeout.max(target.timeout))?));
    client.map_err(|why| format!("{address}: {why}{}", Mismatch::advice(&why.to_string())))
}

pub fn send(client: &mut Client, arguments: &[impl AsRef<[u8]>]) -> Result<Reply, String> {
    let arguments: Vec<_> = arguments.iter().map(AsRef::as_ref).collect();
    match client.send(&arguments).and_then(|()| client.receive()).map_err(Unreachable::from) {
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
pub fn print(line: &[u8]) {
    let _ = io::stdout().write_all(&[line, b"\n"].concat());
}
