//! The command line of `mayfly backup`.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::ArgAction;
use clap::{Arg, ArgMatches, value_parser};

use crate::cli::arguments::{Invalid, address, flag, option};
use crate::cli::target::url::{is_url, split_scheme};
use crate::cli::target::{self, Target};
use crate::config::units::Unit;

/// A schedule without rotation would fill the disk.
const SCHEDULED_KEEP: u32 = 7;

#[derive(Clone, Debug)]
pub(crate) struct BackupCommand {
    pub(crate) folder: PathBuf,
    pub(crate) every: Option<Duration>,
    /// `None` deletes nothing.
    pub(crate) keep: Option<u32>,
    pub(crate) snapshot: bool,
    pub(crate) periodic: bool,
    pub(crate) last_copy: bool,
    own_shard: bool,
    matches: ArgMatches,
}

impl BackupCommand {
    /// Whether the other shards of the given node are left out.
    pub(crate) fn is_of_one_shard(&self) -> bool {
        self.own_shard || self.snapshot || self.last_copy
    }

    /// Each call reads the files again, because a schedule outlives passwords and certificates.
    pub(crate) fn target(&self) -> Result<Target, Invalid> {
        Target::read(&self.matches)
    }

    /// A snapshot or last copy is of one node, and a schedule learns the other nodes by itself.
    pub(crate) fn may_use_peers(&self) -> bool {
        !self.snapshot && !self.last_copy && self.every.is_none()
    }
}

pub(crate) fn command() -> clap::Command {
    let command = clap::Command::new("backup")
        .about("Save a cluster's keys, users and settings to a folder, once or on a schedule")
        .after_help(
            "Examples:\n  mayfly backup backups -p 5001\n  mayfly backup /var/lib/mayfly --every \
             15m --config /etc/mayfly/mayfly.conf\n\nTo restore, start the nodes with --load \
             FOLDER. A backup covers all shards, and fits any number of them.\nExit status: 0 \
             saved, or the schedule was stopped by a signal; 1 failed, or the schedule has ended \
             without a current backup.",
        )
        .arg(
            Arg::new("folder")
                .value_name("FOLDER")
                .required(true)
                .value_parser(folder)
                .help("Add the backup to this folder, which is created if necessary"),
        )
        .arg(option("every", "duration").value_parser(interval).help(
            "Keep running, and take a backup at this interval, such as 15m, and when the cluster \
             stops; failures are retried",
        ))
        .arg(option("keep", "number").value_parser(value_parser!(u32).range(1..)).help(format!(
            "Keep only this many backups, with --every one for each interval. The last one of a \
             cluster that was not restored, or from before a flush, stays too [default: \
             {SCHEDULED_KEEP} with --every, otherwise all]"
        )))
        .arg(
            Arg::new("snapshot")
                .long("snapshot")
                .action(ArgAction::SetTrue)
                .conflicts_with_all(["every", "keep"])
                .help(
                    "Save the data from just before the last flush, or else the given node's \
                     periodic snapshot, for which this process needs memory for all the data",
                ),
        )
        .arg(
            flag("periodic")
                .requires("snapshot")
                .help("Use the periodic snapshot even after a flush"),
        )
        .arg(
            flag("last-copy").conflicts_with_all(["every", "keep", "snapshot"]).help(
                "Save the given node's data even if it has lost its majority, and mark the file",
            ),
        )
        .arg(flag("own-shard").help("Save only the shard of the given nodes"));
    target::with_options(command, "INFO, REPLCONF, SYNC and ACL LIST")
}

fn folder(text: &str) -> Result<PathBuf, &'static str> {
    if split_scheme(text).is_some() {
        Err("expected a folder; give the cluster's URL with -u")
    } else if is_url(text) {
        Err("expected a local folder, not a URL; back up to a folder, and copy that with a tool \
             such as rclone or rsync")
    } else if text.is_empty() || text.ends_with(".rdb") {
        Err("expected a folder; the files in it are named automatically")
    } else if !text.contains('/') && address(text).is_ok() {
        Err("expected a folder; give the cluster's address with --address")
    } else {
        Ok(text.into())
    }
}

fn interval(text: &str) -> Result<Duration, &'static str> {
    let seconds = Unit::Seconds.convert(text).ok().and_then(|it| it.parse().ok());
    let seconds = seconds.filter(|seconds| (1..=365 * 86_400).contains(seconds));
    seconds.map(Duration::from_secs).ok_or("expected a duration from 1s to 365d, such as 15m")
}

pub(crate) fn config(matches: &ArgMatches) -> Result<BackupCommand, Invalid> {
    let every = matches.get_one::<Duration>("every").copied();
    let command = BackupCommand {
        folder: matches.get_one::<PathBuf>("folder").expect("invariant: it is required").clone(),
        every,
        keep: matches.get_one("keep").copied().or(every.map(|_| SCHEDULED_KEEP)),
        snapshot: matches.get_flag("snapshot"),
        periodic: matches.get_flag("periodic"),
        last_copy: matches.get_flag("last-copy"),
        own_shard: matches.get_flag("own-shard"),
        matches: matches.clone(),
    };
    command.target().map(|_| command)
}
