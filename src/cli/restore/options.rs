//! The command line of `mayfly restore`.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::PathBuf;

use clap::builder::{ArgAction, PathBufValueParser, TypedValueParser};
use clap::{Arg, ArgMatches, value_parser};

use crate::cli::arguments::{address, flag, option};
use crate::cli::import::options::{Existing, Selection, data_options};
use crate::cli::job;
use crate::cli::target::url::{is_url, split_scheme};

#[derive(Clone, Debug)]
pub(crate) struct RestoreTask {
    pub(crate) action: RestoreAction,
    /// Files and folders.
    pub(crate) paths: Vec<PathBuf>,
    /// The latest time of a backup or flush, as its digits down to the millisecond.
    pub(crate) until: Option<u64>,
    pub(crate) selection: Selection,
    pub(crate) existing: Existing,
    /// The databases of the flush that is being undone. `--flush` leaves the others alone.
    pub(crate) undone: Option<BTreeSet<u64>>,
    pub(crate) is_periodic: bool,
    pub(crate) is_partial: bool,
    pub(crate) ignores_size: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RestoreAction {
    List,
    Verify,
    Files,
    Snapshot,
}

/// The options that restore only a part of the data, which `--flush` rules out.
const PARTIAL: [&str; 5] = ["match", "from-database", "to-database", "prefix", "keep-existing"];

pub(crate) fn command() -> clap::Command {
    let of_restoring = || ["snapshot", "at", "flush"].into_iter().chain(PARTIAL);
    let command = clap::Command::new("restore")
        .about("List or verify backups, or restore keys and functions into a running cluster")
        .after_help(
            "Examples:\n  mayfly restore backups --list\n  mayfly restore backups -p 5001\n  \
             mayfly restore backups --match 'cart:*' --keep-existing\n  \
             mayfly restore backups --from-database 0 --to-database 9\n  \
             mayfly restore --snapshot\n\n\
             It asks first, unless the cluster is empty. Users and settings are not restored.\n\
             Exit status: 0 done; 1 failed or not confirmed; 130 interrupted.",
        )
        .arg(
            Arg::new("path")
                .value_name("FILE|FOLDER")
                .num_args(1..)
                .required_unless_present("snapshot")
                .value_parser(PathBufValueParser::new().try_map(path))
                .help("Restore these files, or the newest backup in this folder"),
        )
        .args([
            flag("list").conflicts_with_all(of_restoring()).help("Only list the backups"),
            flag("verify")
                .conflicts_with_all(of_restoring())
                .help("Only check that each file is intact, and that all its values can be loaded"),
            flag("snapshot").conflicts_with("path").help(
                "Undo the last flush from the nodes' memory, or else restore their periodic \
                 snapshot. This process then needs memory for up to twice the data",
            ),
            flag("periodic")
                .requires("snapshot")
                .conflicts_with_all(["path", "at"])
                .help("Use the periodic snapshot even after a flush"),
            option("at", "time").value_parser(time).help(
                "Use the newest backup or flush up to this UTC time, such as 2026-05-17T09:30",
            ),
            option("match", "pattern")
                .action(ArgAction::Append)
                .value_parser(value_parser!(OsString))
                .help("Restore only the keys that match this glob pattern; can be repeated"),
            option("from-database", "number")
                .value_parser(value_parser!(u64))
                .help("Restore only the keys of this database"),
            option("to-database", "number")
                .value_parser(value_parser!(u64))
                .requires("from-database")
                .help("Write the keys of --from-database into this database"),
            option("prefix", "text")
                .value_parser(value_parser!(OsString))
                .help("Put this text before the name of each restored key"),
            flag("keep-existing").help("Restore only the keys that the cluster does not have"),
        ])
        .args(data_options())
        .mut_arg("flush", |it| it.conflicts_with_all(PARTIAL));
    job::with_options(command)
}

fn path(path: PathBuf) -> Result<PathBuf, &'static str> {
    match path.to_str().filter(|_| !path.exists()) {
        Some(text) if split_scheme(text).is_some() => {
            Err("expected a file or folder; give the cluster's URL with -u")
        }
        Some(text) if is_url(text) => Err("URLs are not supported; download it first"),
        Some(text) if !text.contains('/') && address(text).is_ok() => {
            Err("expected a file or folder; give the cluster's address with --address")
        }
        _ => Ok(path),
    }
}

/// A time without its last fields stands for the end of that day, hour, minute or second.
fn time(text: &str) -> Result<u64, &'static str> {
    let text = text.trim().trim_end_matches('Z').replace(' ', "T");
    let form = text.replace(|it: char| it.is_ascii_digit(), "0");
    let digits = text.replace(['-', 'T', ':', '.'], "");
    let forms = ["0000-00-00T00:00:00.000", "00000000T000000.000"];
    let is_within = |(at, max): &(usize, &str)| digits.get(*at..at + 2).is_none_or(|it| it <= *max);
    let is_valid = forms.iter().any(|it| it.starts_with(&form))
        && [8, 10, 12, 14, 17].contains(&digits.len())
        && [(4, "12"), (6, "31"), (8, "23"), (10, "59"), (12, "59")].iter().all(is_within);
    let stamp = format!("{digits:9<17}").parse().ok().filter(|_| is_valid);
    stamp.ok_or("expected a UTC time such as 2026-05-17T09:30")
}

pub(crate) fn task(matches: &ArgMatches) -> RestoreTask {
    let is = |name| matches.get_flag(name);
    let patterns = matches.get_many::<OsString>("match").into_iter().flatten();
    let bytes = |text: &OsString| text.as_encoded_bytes().to_vec();
    RestoreTask {
        action: match () {
            () if is("verify") => RestoreAction::Verify,
            () if is("list") => RestoreAction::List,
            () if is("snapshot") => RestoreAction::Snapshot,
            () => RestoreAction::Files,
        },
        paths: matches.get_many("path").into_iter().flatten().cloned().collect(),
        until: matches.get_one("at").copied(),
        selection: Selection {
            patterns: patterns.map(bytes).collect(),
            from_database: matches.get_one("from-database").copied(),
            to_database: matches.get_one("to-database").copied(),
            prefix: matches.get_one("prefix").map(bytes).unwrap_or_default(),
        },
        existing: match () {
            () if is("flush") => Existing::Flush,
            () if is("keep-existing") => Existing::Keep,
            () => Existing::Replace,
        },
        undone: None,
        is_periodic: is("periodic"),
        // Adding the missing keys of one shard is a common repair, and overwrites nothing.
        is_partial: is("partial") || is("keep-existing"),
        ignores_size: is("ignore-size"),
    }
}

#[test]
fn a_time_is_read_as_listed_or_as_in_a_file_name() {
    for text in ["2026-05-17T09:30:01.002Z", "20260517T093001.002Z"] {
        assert_eq!(time(text), Ok(20_260_517_093_001_002));
    }
    assert_eq!(time("2026-05-17 09:30"), Ok(20_260_517_093_099_999));
    for text in ["", "09:30", "2026-5-17", "2026-17-05", "2026-05-17T9", "2026-05-17T09:30+02"] {
        assert!(time(text).is_err(), "{text}");
    }
}
