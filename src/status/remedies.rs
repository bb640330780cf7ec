//! `mayfly cold-start` and `mayfly call`, with which the status command's advice needs no other
//! program.

use std::io::{self, Write};
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use super::{Poller, dial};
use crate::client::{Client, Reply};
use crate::cold_start::{Choice, Plan};
use crate::config::{Remedy, StatusConfig};
use crate::node::overview::Overview;
use crate::node::runtime::contact::Unreachable;
use crate::tls::Mismatch;

/// The minimum timeout for a reply. A command may have to wait for an election.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// The reply to RAFT.CLUSTER LOAD may take as long as verifying the files.
const LOAD_TIMEOUT: Duration = Duration::from_secs(3600);

/// The nodes need up to this long to notice that their folders have been fixed.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);

pub fn run(remedy: &Remedy, config: &StatusConfig) -> ExitCode {
    let outcome = match remedy {
        Remedy::ColdStart(choice) => cold_start(choice, config),
        Remedy::AcceptRestore => accept(config),
        Remedy::Call(arguments) => call(arguments, config),
    };
    let Err(why) = outcome else { return ExitCode::SUCCESS };
    let _ = writeln!(io::stderr(), "mayfly: {why}");
    ExitCode::FAILURE
}

fn cold_start(choice: &Choice, config: &StatusConfig) -> Result<(), String> {
    let (mut poller, began) = (Poller::new(config), Instant::now());
    let (address, what) = loop {
        match loader(&poller.overview()?.own, choice) {
            Err(_) if began.elapsed() < NOTICE_TIMEOUT => thread::sleep(PAUSE),
            found => break found?,
        }
    };
    let mut request = vec!["RAFT.CLUSTER", "LOAD"];
    match choice {
        Choice::Newest => {}
        Choice::Empty => request.push("EMPTY"),
        Choice::Files(names) => request.extend(names.iter().map(String::as_str)),
    }
    let mut client = connect(&address, config, LOAD_TIMEOUT)?;
    send(&mut client, &request)?;
    print(format!("{what}. 'mayfly status' shows the progress.").as_bytes());
    Ok(())
}

/// The address of the node that is to bootstrap the cluster, and what it will do.
fn loader(overview: &Overview, choice: &Choice) -> Result<(String, String), String> {
    let nodes = overview.fresh_nodes().ok_or(
        "a node is already in a cluster, or is older than 0.6; to load a backup into a running \
         cluster, use 'mayfly restore'",
    )?;
    let asked = overview.asked_at().to_owned();
    match (nodes.plan(choice), choice) {
        (Plan::Load(load), _) => Ok((load.site.node.to_owned(), format!("Loading {load}"))),
        (_, Choice::Empty) => Ok((asked, "Starting an empty cluster".to_owned())),
        // Nodes list only their most relevant files.
        (_, Choice::Files(names)) => Ok((asked, format!("Loading {}", names.join(", ")))),
        (Plan::Empty, _) => Err("no backup is within reach; --empty starts without one".to_owned()),
        (Plan::Wait(obstacle), _) => Err(format!("{obstacle}; 'mayfly status' shows the options")),
    }
}

fn accept(config: &StatusConfig) -> Result<(), String> {
    let overview = Poller::new(config).overview()?.own;
    for member in overview.members.iter().filter(|it| {
        it.text("health_restore_warning").or(it.text("shard_restore_missing1")).is_some()
    }) {
        let mut client = connect(overview.address_of(member), config, REPLY_TIMEOUT)?;
        send(&mut client, &["RAFT.CLUSTER", "ACCEPT-RESTORE"])?;
    }
    print(b"OK");
    Ok(())
}

fn call(arguments: &[Vec<u8>], config: &StatusConfig) -> Result<(), String> {
    let mut client = Err(String::new());
    for address in &config.addresses {
        client = client.or_else(|_| connect(address, config, REPLY_TIMEOUT));
    }
    send(&mut client?, arguments).map(|reply| print_reply(&reply))
}

fn connect(address: &str, config: &StatusConfig, timeout: Duration) -> Result<Client, String> {
    let client = dial(address, config);
    let client = client.and_then(|it| Ok(it.with_timeout(timeout.max(config.timeout))?));
    client.map_err(|why| format!("{address}: {why}{}", Mismatch::advice(&why.to_string())))
}

fn send(client: &mut Client, arguments: &[impl AsRef<[u8]>]) -> Result<Reply, String> {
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
fn print(line: &[u8]) {
    let _ = io::stdout().write_all(&[line, b"\n"].concat());
}
