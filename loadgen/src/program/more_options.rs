//! The options that `BenchOptions` lacks.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;

use crate::program::options::BenchOptions;
use crate::protocol::server::Login;
use crate::protocol::tls::Transport;
use crate::workload::cache::OTHER_WORKLOADS;
use crate::workload::content::Content;
use crate::workload::replay::Replay;
use crate::workload::replay::scripts::Scripts;

const CONNECTIONS_DEFAULT: usize = 500;

const PIPELINE_DEFAULT: usize = 128;

// `BenchOptions` is released and cannot have new fields, so new options go here. clap would take a
// doc comment for the program's description.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct MoreOptions {
    /// Connect to this redis:// or rediss:// URL, with its user, password and database
    #[arg(short, long, value_name = "URL", group = "secure")]
    #[arg(conflicts_with_all = ["hosts", "port"])]
    pub uri: Option<String>,
    /// Repeat the tests until interrupted. Reports in files cover the last complete round
    #[arg(short = 'l', conflicts_with_all = ["verify", "history", "trace"])]
    pub loops: bool,
    /// Content of values: same for all requests, random bytes for each, or compress:RATIO for
    /// random values that compress by about that factor, from 1 to 100 [default: same]
    #[arg(long, value_name = "CONTENT", conflicts_with_all = ["verify", "history"])]
    pub data: Option<Content>,
    #[command(flatten)]
    pub replay: ReplayOptions,
}

#[derive(Clone, Debug, Default, Args)]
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

impl ReplayOptions {
    /// The replay that the options select, if any.
    pub fn open(&self, options: &BenchOptions) -> Result<Option<Arc<Replay>>, String> {
        let Some(path) = &self.replay else {
            // clap waives `requires` if the required option conflicts with another.
            return self.speed.map_or(Ok(None), |_| Err("--speed needs --replay".into()));
        };
        if options.dbnum != 0 {
            return Err("--replay uses the recorded databases, so it cannot select one".into());
        }
        let servers = options.addresses().map_err(|it| it.to_string())?;
        let transport = Transport::load(&options.tls, &options.hosts, &servers);
        let login = Login { transport: transport.map_err(|it| it.to_string())?, ..options.login() };
        let scripts = Scripts::new(servers, login);
        let speed = self.speed.unwrap_or(1.0);
        let connections = options.clients.unwrap_or(CONNECTIONS_DEFAULT);
        let pipeline = options.pipeline.unwrap_or(PIPELINE_DEFAULT);
        Ok(Some(Arc::new(Replay::open(path, scripts, speed, connections, pipeline)?)))
    }
}
