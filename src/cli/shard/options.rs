//! The command line of `mayfly shard`.

use clap::{Arg, ArgMatches, value_parser};

use crate::base::limits::SHARD_NAME_BYTES_MAX;
use crate::cli::arguments::{address, flag, option};
use crate::cli::job;
use crate::engine::base::settings::DatabaseSetting;
use crate::shard::{ID_RECORD, LAYOUT_RECORD, is_valid_name};

#[derive(Clone, Debug)]
pub(crate) enum Task {
    Reach(Goal, Measure),
    /// Like [`Goal::Enable`], but first changes these settings.
    EnableWith(String, Vec<(DatabaseSetting, String)>),
    Move {
        database: u8,
        target: String,
    },
    /// Removes these shards, although they are down and own slots.
    GiveUp(Vec<String>),
    /// Sends a command to all shards. Its last argument may have to be read from stdin.
    Apply {
        command: Vec<String>,
        reads_stdin: bool,
    },
}

/// What a plan evens out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Measure {
    Slots,
    Memory,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Goal {
    Enable(String),
    Add(Vec<NewShard>),
    Remove(Vec<String>),
    RemoveAllExcept(Vec<String>),
    Rebalance,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NewShard {
    pub(crate) name: String,
    /// A node of the unsharded cluster that is to become the shard. `None` if it joins by itself.
    pub(crate) address: Option<String>,
}

const EXIT_STATUS: &str = "Exit status: 0 done, or nothing to do; 1 failed or not confirmed; 130 \
     interrupted. It is always safe to run the command again.";

pub(crate) fn command() -> clap::Command {
    let names = || Arg::new("name").value_name("NAME").required(true).value_parser(name);
    let enable = subcommand(
        "enable",
        "Make an unsharded cluster the first shard, with its data",
        "It first reports what would stop working. This step cannot be undone.",
        &["1 --dry-run", "1", "1 --plain-clients yes --spread-databases 1"],
    )
    .arg(names().help("The name of the shard"))
    .args(DatabaseSetting::OF_SHARDS.map(setting));
    let add = subcommand(
        "add",
        "Add shards, and move a share of the slots to them",
        "Start their nodes first: either with --shard and --shard-seeds, or as an ordinary empty \
         cluster, whose address you give here.",
        &["4 5", "4=10.0.0.10:5001"],
    )
    .arg(names().value_name("NAME[=host:port]").num_args(1..).value_parser(new_shard).help(
        "A shard that was started with --shard NAME, or the name for the empty cluster at this \
         address",
    ));
    let remove = subcommand(
        "remove",
        "Move all slots off some shards, and remove them",
        "Their nodes keep running until you stop them. A shard that is down and owns slots can \
         only be abandoned, with its data.",
        &["4 5", "--all-except 1 2 3", "4 --accept-data-loss"],
    )
    .arg(names().num_args(1..).help("The shards to remove"))
    .arg(flag("all-except").help("Keep the named shards, and remove all others"))
    .arg(flag("accept-data-loss").conflicts_with_all(["all-except", "by-memory"]).help(
        "Abandon shards that are gone for good: the others take over their slots, empty. Make \
         sure that their nodes have stopped",
    ));
    let rebalance = subcommand(
        "rebalance",
        "Give all shards the same number of slots, or even out their memory use",
        "It moves as few slots as possible.",
        &["--dry-run", "--by-memory"],
    );
    let by_memory =
        flag("by-memory").help("Even out how full the shards are, instead of their slot counts");
    let [add, remove, rebalance] = [add, remove, rebalance].map(|it| it.arg(by_memory.clone()));
    clap::Command::new("shard")
        .about("Enable sharding; add, remove, rebalance or configure shards; or import into them")
        .subcommand_required(true)
        .subcommands(
            [enable, add, remove, rebalance, move_database(), apply()].map(job::with_options),
        )
}

fn setting(setting: DatabaseSetting) -> Arg {
    option(setting.name(), if setting.is_switch() { "yes|no" } else { "list" })
        .value_parser(move |text: &str| setting.normalize(text).map_err(|it| it.to_string()))
        .help(setting.doc())
}

fn move_database() -> clap::Command {
    let database = Arg::new("database").value_name("DATABASE").value_parser(value_parser!(u8));
    let target = Arg::new("name").value_name("SHARD").value_parser(name);
    subcommand(
        "move",
        "Move a whole database to another shard",
        "Clients keep running. The cluster must have plain-clients yes.",
        &["0 3"],
    )
    .arg(database.required(true).help("The number of the database"))
    .arg(target.required(true).help("The name of its new shard"))
}

fn apply() -> clap::Command {
    subcommand(
        "apply",
        "Change a user, function library or setting on all shards",
        "It then reads the result back, and fails unless that is the same everywhere. A setting \
         that belongs to a single node is changed on every node.",
        &[
            "CONFIG SET maxmemory-policy allkeys-lru",
            "-- ACL SETUSER app on '>secret' '~*' +@all -@admin",
            "--yes -x FUNCTION LOAD REPLACE < library.lua",
        ],
    )
    .arg(Arg::new("name").value_name("COMMAND").required(true).num_args(1..).help(
        "ACL SETUSER or DELUSER; FUNCTION LOAD, DELETE or FLUSH; or CONFIG SET. Put it after -- \
         if an argument starts with a hyphen",
    ))
    .arg(
        flag("stdin").short('x').help("Read the last argument from stdin, up to its final newline"),
    )
}

fn subcommand(name: &'static str, about: &str, more: &str, examples: &[&str]) -> clap::Command {
    let examples = examples.iter().map(|example| format!("  mayfly shard {name} {example}\n"));
    clap::Command::new(name)
        .about(about.to_owned())
        .long_about(format!("{about}. {more}"))
        .after_help(format!("Examples:\n{}\n{EXIT_STATUS}", examples.collect::<String>()))
}

/// The command that prints the help of a subcommand.
pub(crate) fn help(subcommand: Option<&str>) -> &'static str {
    match subcommand {
        Some("enable") => "mayfly shard enable --help",
        Some("add") => "mayfly shard add --help",
        Some("remove") => "mayfly shard remove --help",
        Some("rebalance") => "mayfly shard rebalance --help",
        Some("move") => "mayfly shard move --help",
        Some("apply") => "mayfly shard apply --help",
        Some("import") => "mayfly shard import --help",
        _ => "mayfly shard --help",
    }
}

fn name(text: &str) -> Result<String, String> {
    match text {
        ID_RECORD | LAYOUT_RECORD => Err("this name is reserved".to_owned()),
        _ if is_valid_name(text) => Ok(text.to_owned()),
        _ if address(text).is_ok() => {
            Err("expected a shard's name; give the cluster's address with --address".to_owned())
        }
        _ => Err(format!(
            "a shard's name has 1 to {SHARD_NAME_BYTES_MAX} letters, digits, '.', '_' or '-'"
        )),
    }
}

fn new_shard(text: &str) -> Result<NewShard, String> {
    match text.split_once('=') {
        Some((shard, node)) => Ok(NewShard { name: name(shard)?, address: Some(address(node)?) }),
        None if address(text).is_ok() => Err(format!(
            "write NAME={text} for a new shard, or --address {text} for the existing cluster"
        )),
        None => Ok(NewShard { name: name(text)?, address: None }),
    }
}

pub(crate) fn task(subcommand: &str, matches: &ArgMatches) -> Task {
    let reach = |goal| match matches.get_flag("by-memory") {
        true => Task::Reach(goal, Measure::Memory),
        false => Task::Reach(goal, Measure::Slots),
    };
    match subcommand {
        "enable" => enable_task(matches),
        "move" => Task::Move {
            database: *matches.get_one("database").expect("invariant: it is required"),
            target: names(matches).remove(0),
        },
        "add" => reach(Goal::Add(names(matches))),
        "remove" if matches.get_flag("accept-data-loss") => Task::GiveUp(names(matches)),
        "remove" if matches.get_flag("all-except") => reach(Goal::RemoveAllExcept(names(matches))),
        "remove" => reach(Goal::Remove(names(matches))),
        "apply" => Task::Apply { command: names(matches), reads_stdin: matches.get_flag("stdin") },
        _ => reach(Goal::Rebalance),
    }
}

fn enable_task(matches: &ArgMatches) -> Task {
    let given = |it: DatabaseSetting| Some((it, matches.get_one::<String>(it.name())?.clone()));
    let settings: Vec<_> = DatabaseSetting::OF_SHARDS.into_iter().filter_map(given).collect();
    let name = names(matches).remove(0);
    match settings.is_empty() {
        true => Task::Reach(Goal::Enable(name), Measure::Slots),
        false => Task::EnableWith(name, settings),
    }
}

fn names<T: Clone + Send + Sync + 'static>(matches: &ArgMatches) -> Vec<T> {
    matches.get_many("name").into_iter().flatten().cloned().collect()
}
