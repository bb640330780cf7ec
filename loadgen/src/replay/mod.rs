//! `--replay`: sends the commands in a file saved from `redis-cli monitor`.
//!
//! A thread reads ahead (`reader`), parses each line (`line`) and decides whether to send it
//! (`filter`). The worker (`player`) gives each recorded client a connection (`session`), and
//! counts the replies (`tally`). Its samples go through the usual collector and reports.

mod filter;
mod line;
pub mod player;
mod reader;
mod session;
mod tally;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use self::reader::Reader;
use crate::cache::OTHER_WORKLOADS;
use crate::cli::BenchOptions;

const CONNECTIONS_DEFAULT: usize = 500;

const PIPELINE_DEFAULT: usize = 128;

#[derive(Clone, Debug, Default, clap::Args)]
pub struct ReplayOptions {
    /// Replay the output of 'redis-cli monitor' from FILE, or from standard input if FILE is -.
    /// This writes to the recorded keys. Each recorded client gets a connection: -c (default 500)
    /// are kept open, each with up to -P (default 128) requests in flight
    #[arg(long, value_name = "FILE", conflicts_with_all = OTHER_WORKLOADS)]
    #[arg(conflicts_with_all = ["look_aside", "rate", "sweep", "find_max_rate", "loops", "data"])]
    #[arg(conflicts_with_all = ["data_bytes", "random", "keep_alive", "threads"])]
    #[arg(conflicts_with_all = ["cluster", "follow"])]
    replay: Option<PathBuf>,
    /// Replay this many times as fast as recorded, e.g. 0.5 or 10, or max for no pauses
    /// [default: 1]
    #[arg(long, value_name = "FACTOR", requires = "replay", value_parser = parse_speed)]
    speed: Option<f64>,
}

fn parse_speed(text: &str) -> Result<f64, &'static str> {
    match text.strip_suffix('x').unwrap_or(text).parse() {
        Ok(speed @ 1e-3..=1e6) => Ok(speed),
        _ if text == "max" => Ok(f64::INFINITY),
        _ => Err("expected max, or a factor from 0.001 to 1000000"),
    }
}

#[derive(Debug)]
pub struct Replay {
    pub title: String,
    /// `None` without pauses.
    pub speed: Option<f64>,
    pub connections: usize,
    pub pipeline: usize,
    reader: Reader,
    summary: OnceLock<Summary>,
}

/// The results that only a replay has.
#[derive(Debug, Default)]
pub struct Summary {
    /// In the order of the worker's operations.
    pub commands: Vec<String>,
    pub first_errors: BTreeMap<String, String>,
    pub skipped: BTreeMap<String, u64>,
    /// Blocking commands that were ended by closing their connection.
    pub cancelled: u64,
    pub connections_max: usize,
    /// Why the replay ended early.
    pub failure: Option<String>,
}

impl Replay {
    /// The replay that the options select, if any. Reads its first command.
    pub fn open(own: &ReplayOptions, options: &BenchOptions) -> Result<Option<Arc<Self>>, String> {
        let Some(path) = &own.replay else {
            // clap waives `requires` if the required option conflicts with another.
            return own.speed.map_or(Ok(None), |_| Err("--speed needs --replay".into()));
        };
        if options.dbnum != 0 {
            return Err("--replay uses the recorded databases, so it cannot select one".into());
        }
        let title = match path.to_str() {
            Some("-") => "replay of standard input".to_owned(),
            _ => format!("replay of {}", path.display()),
        };
        Ok(Some(Arc::new(Self {
            reader: Reader::open(path, &title)?,
            title,
            speed: Some(own.speed.unwrap_or(1.0)).filter(|speed| speed.is_finite()),
            connections: options.clients.unwrap_or(CONNECTIONS_DEFAULT),
            pipeline: options.pipeline.unwrap_or(PIPELINE_DEFAULT),
            summary: OnceLock::new(),
        })))
    }

    /// `None` until the replay has ended.
    pub fn summary(&self) -> Option<&Summary> {
        self.summary.get()
    }
}
