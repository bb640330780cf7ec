//! `mayfly status`: queries the nodes of a cluster on their client ports and prints an overview.

mod remedies;
mod shards;
mod table;

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use crate::address::host_of;
use crate::client::Client;
use crate::config::StatusConfig;
use crate::net::resolve::look_up;
use crate::node::overview::{Dial, Json, Overview, Shards, Survey};
use crate::node::runtime::contact::{Credentials, Unreachable};
use crate::tls::Mismatch;

/// The UNKNOWN exit code of a monitoring plugin.
const UNKNOWN: u8 = 3;

const WATCH_PAUSE: Duration = Duration::from_secs(1);

const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

pub fn run(config: &StatusConfig) -> ExitCode {
    if let Some(remedy) = &config.remedy {
        return remedies::run(remedy, config);
    }
    let mut poller = Poller::new(config);
    let (before, after) = match config.watch && !config.json {
        true if io::stdout().is_terminal() => (CLEAR_SCREEN, ""),
        true => ("", "\n"),
        false => ("", ""),
    };
    let has_password = !config.password.is_empty();
    loop {
        let overview = poller.overview();
        let text = match (&overview, config.json) {
            (Ok(all), false) if all.own_name().is_some() => shards::text(all, has_password),
            (Ok(all), false) => table::text(&all.own, has_password),
            (Ok(all), true) => all.to_json().line(),
            (Err(why), false) => format!("UNKNOWN: {why}\n"),
            (Err(why), true) => {
                Json::object([("health", "unknown".into()), ("error", why.as_str().into())]).line()
            }
        };
        let is_read = io::stdout().write_all([before, &text, after].concat().as_bytes()).is_ok();
        if !(config.watch && is_read) {
            return ExitCode::from(overview.map_or(UNKNOWN, |overview| overview.health() as u8));
        }
        thread::sleep(WATCH_PAUSE);
    }
}

struct Poller<'a> {
    config: &'a StatusConfig,
    /// The members in the last overview, so that `--watch` keeps working after the initial nodes
    /// are gone.
    learned: Vec<String>,
    seeds: Survey,
    members: Survey,
    other_shards: Survey,
}

impl<'a> Poller<'a> {
    fn new(config: &'a StatusConfig) -> Self {
        let copy = config.clone();
        let dial: Dial = Arc::new(move |address| dial(address, &copy));
        Self {
            config,
            learned: Vec::new(),
            seeds: Survey::new(Arc::clone(&dial), config.timeout),
            members: Survey::new(Arc::clone(&dial), config.timeout),
            other_shards: Survey::new(dial, config.timeout),
        }
    }

    fn overview(&mut self) -> Result<Shards, String> {
        let addresses = [&self.config.addresses[..], &self.learned].concat();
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
        let overview = overview.with_cli_options(self.config.cli_options.clone());
        let all = futures_lite::future::block_on(Shards::gather(overview, &mut self.other_shards));
        // One node of each other shard is enough to find the rest.
        let of_others = all.overviews().skip(1).filter_map(Overview::leader);
        let answering = all.own.members.iter().chain(of_others).filter(|it| it.answer.is_ok());
        self.learned = answering.map(|member| member.address.clone()).collect();
        Ok(all)
    }
}

/// Connects as an ordinary client, without peer authentication.
pub(crate) fn dial(address: &str, config: &StatusConfig) -> Result<Client, Unreachable> {
    let host = host_of(address);
    let connect = |found| Client::connect_with(found, config.timeout, config.tls.as_ref(), host);
    let mut outcome = Err(Unreachable::Absent);
    for found in look_up(address).map_err(Unreachable::Name)? {
        outcome = outcome.or_else(|_| Ok(connect(found)?));
    }
    let mut client = outcome?.reserved();
    let (user, password) = (config.user.clone(), config.password.clone());
    let login = Credentials { user, password, ..Credentials::default() };
    if let Some(command) = login.command() {
        // A failed AUTH is ignored: the reply to INFO shows whether it matters.
        client.call(&command)?;
    }
    Ok(client)
}
