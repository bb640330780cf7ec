//! `--replay`: sends the commands in a file saved from `redis-cli monitor`.
//!
//! A thread reads ahead (`reader`), parses each line (`line`) and decides whether to send it
//! (`filter`). It also makes up for the later time (`deadline`), and for scripts that were loaded
//! before the recording began (`scripts`). The driver's `player` sends the requests.

mod deadline;
pub mod filter;
mod line;
pub mod reader;
pub mod scripts;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::OnceLock;

use self::reader::Reader;
use self::scripts::Scripts;

#[derive(Debug)]
pub struct Replay {
    pub title: String,
    /// `None` without pauses.
    pub speed: Option<f64>,
    pub connections: usize,
    pub pipeline: usize,
    pub reader: Reader,
    pub summary: OnceLock<Summary>,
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
    /// Requests that were sent with a later absolute deadline than recorded.
    pub shifted_deadlines: u64,
    pub connections_max: usize,
    /// Why the replay ended early.
    pub failure: Option<String>,
}

impl Replay {
    /// Reads the first command of the recording.
    pub fn open(
        path: &Path,
        scripts: Scripts,
        speed: f64,
        connections: usize,
        pipeline: usize,
    ) -> Result<Self, String> {
        let title = match path.to_str() {
            Some("-") => "replay of standard input".to_owned(),
            _ => format!("replay of {}", path.display()),
        };
        Ok(Self {
            reader: Reader::open(path, &title, scripts)?,
            title,
            speed: Some(speed).filter(|speed| speed.is_finite()),
            connections,
            pipeline,
            summary: OnceLock::new(),
        })
    }

    /// `None` until the replay has ended.
    pub fn summary(&self) -> Option<&Summary> {
        self.summary.get()
    }
}
