//! `mayfly cold-start`: tells waiting nodes what to load.

use std::thread;
use std::time::{Duration, Instant};

use clap::{Arg, ArgMatches};

use super::arguments::{Invalid, flag};
use super::call::{REPLY_TIMEOUT, connect, print, send};
use super::status::Poller;
use super::target::url::split_scheme;
use super::target::{self, Target};
use crate::backup::cold_start::{Choice, Plan};
use crate::node::overview::Overview;

/// The reply to RAFT.CLUSTER LOAD may take as long as verifying the files.
const LOAD_TIMEOUT: Duration = Duration::from_secs(3600);

/// The nodes need up to this long to notice that their folders have been fixed.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Debug)]
pub(crate) enum Action {
    Start(Choice),
    AcceptRestore,
}

pub(crate) fn command() -> clap::Command {
    let command = clap::Command::new("cold-start")
        .about("Start a cluster whose nodes are waiting, from the newest backup or a chosen one")
        .after_help(
            "'mayfly status' shows why the nodes wait. Make sure that nodes which do not answer \
             are really down: if they are only cut off, this creates a second cluster.",
        )
        .arg(
            Arg::new("file").value_name("FILE").num_args(1..).help(
                "Load these backups from a node's --load folder, even if there are newer ones",
            ),
        )
        .arg(flag("empty").conflicts_with("file").help("Start without data; no file is deleted"))
        .arg(
            flag("accept")
                .conflicts_with_all(["file", "empty"])
                .help("Clear the warning that the last cold start may have loaded incomplete data"),
        );
    target::with_options(command, "INFO and RAFT.CLUSTER")
}

pub(crate) fn action(matches: &ArgMatches) -> Result<Action, Invalid> {
    let name = |path: &String| match split_scheme(path) {
        Some(_) => Err(Invalid::Usage("expected a file; give the cluster's URL with -u")),
        None => Ok(path.rsplit('/').next().unwrap_or_default().to_owned()),
    };
    Ok(match matches.get_many::<String>("file") {
        Some(paths) => Action::Start(Choice::Files(paths.map(name).collect::<Result<_, _>>()?)),
        None if matches.get_flag("accept") => Action::AcceptRestore,
        None if matches.get_flag("empty") => Action::Start(Choice::Empty),
        None => Action::Start(Choice::Newest),
    })
}

pub(crate) fn run(target: &Target, action: &Action) -> Result<(), String> {
    match action {
        Action::Start(choice) => cold_start(choice, target),
        Action::AcceptRestore => accept(target),
    }
}

fn cold_start(choice: &Choice, target: &Target) -> Result<(), String> {
    let (mut poller, began) = (Poller::new(target), Instant::now());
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
    let mut client = connect(&address, target, LOAD_TIMEOUT)?;
    send(&mut client, &request)?;
    print(format!("{what}. 'mayfly status' shows the progress.").as_bytes());
    Ok(())
}

/// The address of the node that is to bootstrap the cluster, and what it will do.
fn loader(overview: &Overview, choice: &Choice) -> Result<(String, String), String> {
    let nodes = overview.fresh_nodes().ok_or(
        "a node is already in a cluster, or runs an older version; to load a backup into a running \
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

fn accept(target: &Target) -> Result<(), String> {
    let overview = Poller::new(target).overview()?.own;
    for member in overview.members.iter().filter(|it| {
        // The cluster remembers an incomplete restore even after its loading node has restarted.
        it.id == overview.asked && it.text("health_load").is_some()
            || it.text("health_restore_warning").or(it.text("shard_restore_missing1")).is_some()
    }) {
        let mut client = connect(overview.address_of(member), target, REPLY_TIMEOUT)?;
        send(&mut client, &["RAFT.CLUSTER", "ACCEPT-RESTORE"])?;
    }
    print(b"OK");
    Ok(())
}
