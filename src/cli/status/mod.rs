//! `mayfly status`: queries the nodes of a cluster on their client ports and prints an overview.

mod keys;
mod shards;
mod table;

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use clap::ArgMatches;

use self::keys::KeyPoller;
use super::arguments::flag;
use super::target::{self, Target};
use crate::node::overview::{Json, Overview, Shards, Survey};
use crate::tls::Mismatch;

/// The UNKNOWN exit code of a monitoring plugin.
const UNKNOWN: u8 = 3;

const WATCH_PAUSE: Duration = Duration::from_secs(1);

const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Output {
    pub(crate) json: bool,
    pub(crate) watch: bool,
    pub(crate) keys: bool,
}

pub(crate) fn command() -> clap::Command {
    let command = clap::Command::new("status")
        .about("Show a cluster's members, leader, replication lag, versions, memory and warnings")
        .after_help(
            "Exit status: 0 healthy, 1 serving but needs attention, 2 requests are failing or data \
             is at risk, 3 no node could be queried.",
        )
        .arg(target::positional())
        .arg(flag("json").help("Print one line of JSON"))
        .arg(flag("keys").help(
            "Also show how full the cluster is, its p99 latency, and its keys by prefix; the user \
             must be allowed to run SCAN and SELECT and read all keys",
        ))
        .arg(flag("watch").help("Refresh every second until interrupted"));
    target::with_options(command, "INFO")
}

pub(crate) fn output(matches: &ArgMatches) -> Output {
    let [json, watch, keys] = ["json", "watch", "keys"].map(|name| matches.get_flag(name));
    Output { json, watch, keys }
}

pub(crate) fn run(target: &Target, Output { json, watch, keys }: Output) -> ExitCode {
    let (mut poller, mut key_poller) = (Poller::new(target), KeyPoller::new(target));
    let (before, after) = match watch && !json {
        true if io::stdout().is_terminal() => (CLEAR_SCREEN, ""),
        true => ("", "\n"),
        false => ("", ""),
    };
    let has_password = !target.password.is_empty();
    loop {
        let overview = poller.overview();
        let prefixes = overview.as_ref().ok().filter(|_| keys).map(|all| match watch {
            true => key_poller.current(all),
            false => key_poller.complete(all),
        });
        let text = match (&overview, json) {
            (Ok(all), false) => {
                let keys = prefixes.map(|it| keys::text(all, &it)).unwrap_or_default();
                table::text(all, has_password) + &keys
            }
            (Ok(all), true) => all.to_json(prefixes.as_ref()).line(),
            (Err(why), false) => format!("UNKNOWN: {why}\n"),
            (Err(why), true) => {
                Json::object([("health", "unknown".into()), ("error", why.as_str().into())]).line()
            }
        };
        let is_read = io::stdout().write_all([before, &text, after].concat().as_bytes()).is_ok();
        if !(watch && is_read) {
            return ExitCode::from(overview.map_or(UNKNOWN, |overview| overview.health() as u8));
        }
        thread::sleep(WATCH_PAUSE);
    }
}

pub(crate) struct Poller<'a> {
    target: &'a Target,
    /// The members in the last overview, so that `--watch` keeps working after the initial nodes
    /// are gone.
    learned: Vec<String>,
    seeds: Survey,
    members: Survey,
    other_shards: Survey,
}

impl<'a> Poller<'a> {
    pub(crate) fn new(target: &'a Target) -> Self {
        let dial = target.dial();
        Self {
            target,
            learned: Vec::new(),
            seeds: Survey::new(Arc::clone(&dial), target.timeout),
            members: Survey::new(Arc::clone(&dial), target.timeout),
            other_shards: Survey::new(dial, target.timeout),
        }
    }

    pub(crate) fn overview(&mut self) -> Result<Shards, String> {
        let addresses = [&self.target.addresses[..], &self.learned].concat();
        let answers = self.seeds.ask(&addresses);
        let infos = addresses.iter().filter_map(|at| Some((at, answers[at].as_ref().ok()?)));
        let best = infos.min_by_key(|(_, info)| info.ignorance());
        let Some((address, info)) = best else {
            let failed = answers.into_iter().filter_map(|(at, answer)| Some((at, answer.err()?)));
            return Err(failed
                .map(|(at, why)| format!("{at}: {why}{}", Mismatch::advice(&why)))
                .collect::<Vec<_>>()
                .join("; "));
        };
        let overview = Overview::gather(address, info.clone(), &mut self.members);
        let overview = overview.with_cli_options(self.target.cli_options.clone());
        let all = futures_lite::future::block_on(Shards::gather(overview, &mut self.other_shards));
        // One node of each other shard is enough to find the rest.
        let of_others = all.overviews().skip(1).filter_map(Overview::leader);
        let answering = all.own.members.iter().chain(of_others).filter(|it| it.answer.is_ok());
        self.learned = answering.map(|member| member.address.clone()).collect();
        Ok(all)
    }
}
