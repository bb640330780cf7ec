//! Command-line options: those of redis-benchmark, plus our own.

use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use mayfly::net::ring::Io;

use crate::base::parse::{BATCH_BYTES_MAX, OptionError, parse_rate, parse_share, parse_time};
use crate::base::units::parse_count;
use crate::measure::history;
use crate::measure::sweep::{Objective, Rates};
use crate::protocol::routing::Topology;
use crate::protocol::server::Login;
use crate::protocol::tls::{TlsOptions, Transport};
use crate::workload::cache::{self, CacheOptions, OTHER_WORKLOADS};
use crate::workload::content::Content;
use crate::workload::keys::Distribution;
use crate::workload::mix::{Preset, Ratio, Share, WorkloadFile};
use crate::workload::replay::Replay;
use crate::workload::replay::scripts::Scripts;
use crate::workload::schedule::Arrival;
use crate::workload::values::{SIZES_DEFAULT, ValueSizes};

const PORT_DEFAULT: u16 = 6379;

/// Number of requests when neither `-n` nor `--duration` is given.
const REQUESTS_DEFAULT: u64 = 100_000;

/// Time for which each rate of a sweep or a search is measured.
const STEP_DURATION_DEFAULT: Duration = Duration::from_secs(5);

/// Connect timeout for each address that a host name resolves to.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// `__rand_int__` has twelve digits.
const KEYS_MAX: u64 = 1_000_000_000_000;

/// About 30 years.
const TTL_MS_MAX: u64 = 1_000_000_000_000;

const CLIENTS_DEFAULT: usize = 50;

const REPLAY_CONNECTIONS_DEFAULT: usize = 500;

const REPLAY_PIPELINE_DEFAULT: usize = 128;

const CLIENTS_MAX: usize = 1_000_000;

/// Unsupported redis-benchmark options, each with a hint on what to use instead.
const LACKING: [(&str, &str); 3] = [
    ("-s", "Unix sockets are not supported; connect over TCP with -h and -p"),
    ("-I", "use --rate 1 with --duration to keep connections open and almost idle"),
    ("--precision", "latencies are always printed to the microsecond"),
];

const EXAMPLES: &str = "\
Examples:
  mayfly-loadgen -p 5001 -t set,get -P 16 -q
      run two of redis-benchmark's tests
  mayfly-loadgen -p 5001 -r 100000 --duration 30s --rate 20k -t get --html report.html
      send 20,000 requests per second on a fixed schedule, and write an HTML report
  mayfly-loadgen -p 6379 -t set --rate 5k --duration 20s --event 't=5s exec:kill -STOP $PID'
      pause the server after 5 s, and measure the latency that clients see
  mayfly-loadgen -p 5001 -t set --find-max-rate --slo 'p99<2ms'
      find the highest rate at which p99 latency stays below 2 ms
  mayfly-loadgen -p 6380 --tls --cacert ca.crt --cert client.crt --key client.key -t get
      connect over TLS with a client certificate
  mayfly-loadgen -p 5001 --cluster --verify --duration 60s
      check that a sharded cluster loses no write, for example while it is rebalanced
  mayfly-loadgen -p 5001 --ratio 1:10 -r 100k -d 1kb -n 1M
      send one SET for every ten GETs
  mayfly-loadgen -r 10000 -n 10000 lpush mylist __rand_int__
      run a custom command
  mayfly-loadgen -p 5001 -r 100k -d 1kb --data random set k:__rand_int__ __data__ ex __int_60_900__
      write values that all differ, with TTLs from 60 to 900 seconds
  mayfly-loadgen -p 5001 --replay traffic.txt --speed 2
      replay the output of 'redis-cli monitor' at twice its pace
  mayfly-loadgen -p 5001 --preset ycsb-f --fill --duration 30s
      run a built-in workload, writing its keys first
  mayfly-loadgen --preset session-store --print-workload >mine.toml
  mayfly-loadgen -p 5001 --workload mine.toml --rate 20k --duration 30s
      save a preset to a file that you can edit, then run that file
  mayfly-loadgen -p 5001 -r 100000 --fill --hit-rate 0.95 -d lognormal:500:1 --duration 30s
      simulate a cache with a 95 % hit rate
  mayfly-loadgen -p 5001 --cache zipf:0.8 -r 300000 -P 8 --warmup-requests 1000000 -n 1000000
      measure the hit ratio of the server's eviction policy
  mayfly-loadgen -p 5001 --trace keys.csv --warmup-requests 100000
      measure the hit ratio for a recorded sequence of keys
  mayfly-loadgen -h 127.0.0.1:5001 -h 127.0.0.1:5002 --history h.edn -n 20000 -c 10
      record a history for a linearizability checker
  mayfly-loadgen compare before.json after.json --html both.html
      compare two runs saved with --json
  mayfly-loadgen failover
      start a cluster, kill its leader under load, and write an HTML report";

/// Benchmark a server that speaks the Redis protocol, and measure the latency its clients see.
///
/// Accepts redis-benchmark's options. Without --rate, each connection waits for replies before it
/// sends more requests (closed loop). With --rate, requests follow a fixed schedule even if the
/// server stalls (open loop), and latency is measured from the scheduled send time.
#[derive(Clone, Debug, Parser)]
#[command(name = "mayfly-loadgen", version = mayfly::VERSION)]
#[command(disable_help_flag = true, after_help = EXAMPLES)]
pub struct BenchOptions {
    /// Server to connect to, as HOST or HOST:PORT. Repeat to spread connections over several
    /// servers; a lost connection reconnects to the next one
    #[arg(short = 'h', long = "host", default_value = "127.0.0.1")]
    pub hosts: Vec<String>,
    /// Port for hosts given without one
    #[arg(short, long, default_value_t = PORT_DEFAULT)]
    pub port: u16,
    /// Password to authenticate with [default: $REDISCLI_AUTH]
    #[arg(short = 'a', long = "pass")]
    pub password: Option<String>,
    /// ACL user name to authenticate as
    #[arg(long)]
    pub user: Option<String>,
    /// Database number to select
    #[arg(long, default_value_t = 0)]
    pub dbnum: u32,
    #[command(flatten)]
    pub tls: TlsOptions,
    /// Built from `tls` at the start of a run.
    #[arg(skip)]
    pub transport: Transport,
    /// Use the RESP3 protocol
    #[arg(short = '3')]
    pub resp3: bool,
    /// Number of connections [default: 50]
    #[arg(short, long, value_parser = parse_count::<usize>)]
    pub clients: Option<usize>,
    /// Number of requests per test, e.g. 5000, 20k, 1.5M [default: 100000, or no limit with
    /// --duration, --trace or --replay]
    #[arg(short = 'n', long, value_parser = parse_count::<u64>)]
    pub requests: Option<u64>,
    /// Value size in bytes: a size such as 100 or 4kb, a range such as 10-1kb, or
    /// lognormal:MEDIAN:SIGMA. 1k is 1000 bytes and 1kb is 1024 [default: 3]
    #[arg(short)]
    pub data_bytes: Option<ValueSizes>,
    /// Pipeline depth: requests in flight per connection [default: 1]
    #[arg(short = 'P', long, value_parser = parse_count::<usize>)]
    pub pipeline: Option<usize>,
    /// Keep connections open (1), or reconnect for each batch of requests (0)
    #[arg(short, default_value_t = 1, value_parser = clap::value_parser!(u8).range(0..=1))]
    pub keep_alive: u8,
    /// Size of the keyspace: __rand_int__ is replaced by a 12-digit number below KEYS. Without -r
    /// it is sent literally
    #[arg(short, value_name = "KEYS", value_parser = parse_count::<u64>)]
    pub random: Option<u64>,
    /// Number of worker threads
    #[arg(long, default_value_t = 1)]
    pub threads: usize,
    /// Socket I/O backend; auto uses io_uring if the kernel allows it, otherwise epoll, which needs
    /// more CPU time
    #[arg(long, value_name = "INTERFACE", value_parser = io_parser(), default_value = "auto")]
    pub io: Io,
    /// Comma-separated list of redis-benchmark tests to run
    #[arg(short, value_name = "TESTS")]
    pub tests: Option<String>,
    /// Print only one line per test
    #[arg(short)]
    pub quiet: bool,
    /// Print results in redis-benchmark's CSV format
    #[arg(long)]
    pub csv: bool,
    /// Read the last argument of the command from standard input
    #[arg(short = 'x')]
    pub stdin: bool,
    /// Run each test for this long, e.g. 30s, 500ms, 2m
    #[arg(long, value_parser = parse_time)]
    pub duration: Option<Duration>,
    /// Warm up for this long before measuring each test; warm-up requests do not count toward -n
    /// [default: 0s, or 500ms per rate with --find-max-rate]
    #[arg(long, value_parser = parse_time, default_value = "0s", hide_default_value = true)]
    #[arg(default_value_if("find_max_rate", "true", "500ms"))]
    pub warmup: Duration,
    /// Send this many requests per second on a fixed schedule (open loop), e.g. 5000, 20k, 1.5M
    #[arg(long, value_parser = parse_rate)]
    pub rate: Option<f64>,
    /// How requests are spaced in time with --rate, --sweep and --find-max-rate
    #[arg(long, value_enum, default_value_t)]
    pub arrival: Arrival,
    /// Run each test at a series of rates, for --duration each, e.g. rate=10k..200k:10k
    #[arg(long, value_name = "RATES", conflicts_with_all = ["rate", "requests"])]
    pub sweep: Option<Rates>,
    /// Find the highest rate that meets --slo without errors. Measures peak throughput first, then
    /// tries lower rates for --duration each
    #[arg(long, requires = "slo", conflicts_with_all = ["rate", "requests", "sweep"])]
    pub find_max_rate: bool,
    /// Latency objective for --find-max-rate, e.g. p99<1ms or max<20ms
    #[arg(long, value_name = "OBJECTIVE", requires = "find_max_rate")]
    pub slo: Option<Objective>,
    /// How requests are distributed over the -r keys: uniform, zipfian[:THETA], latest[:THETA],
    /// hotspot[:KEYS:REQUESTS], sequential [default: the preset's, or uniform]
    #[allow(rustdoc::broken_intra_doc_links, reason = "the brackets are help text, not links")]
    #[arg(long)]
    pub key_distribution: Option<Distribution>,
    /// Run a weighted mix of commands instead of the built-in tests. Repeat for each command, e.g.
    /// '80:GET key:__rand_int__'
    #[arg(long = "mix", value_name = "WEIGHT:COMMAND")]
    #[arg(conflicts_with_all = ["tests", "stdin", "command", "preset"])]
    pub mix: Vec<Share>,
    /// Mix SET and GET of the -r keys in this ratio, as memtier_benchmark does, e.g. 1:10
    #[arg(long, value_name = "SET:GET", conflicts_with_all = ["tests", "stdin", "command", "mix"])]
    #[arg(conflicts_with_all = ["preset", "workload_file", "hit_rate", "wait", "verify"])]
    #[arg(conflicts_with = "history")]
    pub ratio: Option<Ratio>,
    /// Run a built-in workload: ycsb-a to ycsb-f, session-store, rate-limit, queue, pubsub, lock
    #[arg(long, conflicts_with_all = ["tests", "stdin", "command"])]
    pub preset: Option<Preset>,
    /// Read operations, keys and values from a TOML file; command-line options override the file
    #[arg(long = "workload", value_name = "FILE")]
    #[arg(conflicts_with_all = ["tests", "stdin", "command", "preset", "mix", "verify"])]
    pub workload_file: Option<PathBuf>,
    /// Print the preset's workload file, as a starting point for your own
    #[arg(long, requires = "preset")]
    pub print_workload: bool,
    /// Write every key once before measuring, using the fill command of the preset or workload
    /// file, or else SET key:__rand_int__
    #[arg(long)]
    pub fill: bool,
    /// Simulate a cache: GET, then SET on a miss. SHARE (0 to 1) of the GETs read the -r keys,
    /// which --fill writes; the rest read new keys, which are then set with a one-minute TTL.
    /// Evicted keys cause extra misses, so the results show the measured hit rate
    #[arg(long, value_name = "SHARE", requires = "random", value_parser = parse_share)]
    #[arg(conflicts_with_all = ["tests", "stdin", "command", "preset", "mix", "workload_file"])]
    pub hit_rate: Option<f64>,
    #[command(flatten)]
    pub cache: CacheOptions,
    /// Follow MOVED redirections, up to five per request: reconnect to the named server and resend.
    /// A request counts once, and its latency includes all attempts. Without this option, MOVED
    /// counts as an error
    #[arg(long)]
    pub follow: bool,
    /// Load a sharded cluster: ask -h for the slot map, send each request to the shard of its key,
    /// and follow MOVED and ASK. Each client then has a connection to every shard
    #[arg(long, conflicts_with_all = ["follow", "wait"])]
    pub cluster: bool,
    /// Discovered at the start of a run with `cluster`.
    #[arg(skip)]
    pub topology: Option<Arc<Topology>>,
    /// End each pipeline with a WAIT for this many replicas. Its requests complete when WAIT
    /// replies, and fail if too few replicas have acknowledged them after 5 s
    #[arg(long, value_name = "REPLICAS", conflicts_with_all = ["mix", "preset", "workload_file"])]
    #[arg(conflicts_with_all = ["hit_rate", "follow", "verify", "history"])]
    pub wait: Option<u32>,
    /// Check consistency instead of running the built-in tests. Each connection increments and
    /// reads its own counter; lost writes, duplicated writes and stale reads are reported
    #[arg(long)]
    #[arg(conflicts_with_all = ["tests", "stdin", "command", "mix", "preset", "hit_rate"])]
    pub verify: bool,
    /// Record a history for a linearizability checker instead of running the built-in tests.
    /// Connections read a few registers (-r, or 5) and write unique values to them. FILE gets the
    /// history as EDN for Jepsen's Knossos. Stops after -n operations (default 100000, at most
    /// 1000000)
    #[arg(long, value_name = "FILE", conflicts_with_all = ["tests", "stdin", "command", "mix"])]
    #[arg(conflicts_with_all = ["preset", "hit_rate", "workload_file", "verify", "fill"])]
    #[arg(conflicts_with_all = ["sweep", "find_max_rate"])]
    pub history: Option<PathBuf>,
    /// Run a shell command at a given time during the run, e.g. 't=10s exec:kill -9 1234'; can be
    /// repeated
    #[arg(long = "event", value_name = "EVENT")]
    pub events: Vec<ShellEvent>,
    /// Resolution of the timeline, 10ms to 1s
    #[arg(long, value_parser = parse_time, default_value = "100ms")]
    pub bucket: Duration,
    /// Seed for the random number generator
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    #[command(flatten)]
    pub files: Files,
    /// Print this help
    #[arg(long, action = clap::ArgAction::Help)]
    pub help: Option<bool>,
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
    pub(crate) data: Option<Content>,
    #[command(flatten)]
    pub replay: ReplayOptions,
    /// Run this command instead of the built-in tests; __rand_int__, __data__ and __int_MIN_MAX__
    /// are substituted
    #[arg(trailing_var_arg = true)]
    pub command: Vec<String>,
}

/// Output files.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Files {
    /// Write latency percentiles for HdrHistogram's plotter, one file per test. With --rate, an
    /// extra .service file has the latencies measured from the actual send time
    #[arg(long, value_name = "FILE")]
    pub hgrm: Option<PathBuf>,
    /// Write an HdrHistogram interval log, one line per second
    #[arg(long, value_name = "FILE")]
    pub hlog: Option<PathBuf>,
    /// Write all results as JSON
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,
    /// Write all results as a self-contained HTML report with plots
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
}

impl Files {
    pub fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        [&self.hgrm, &self.hlog, &self.json, &self.html].into_iter().flatten()
    }
}

/// A shell command and when to run it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShellEvent {
    pub at: Duration,
    pub command: String,
}

/// Replaces clap's tip for an unknown option. Following that tip would send the option to the
/// server as a command.
pub fn with_advice(mut error: clap::Error) -> clap::Error {
    if error.kind() == ErrorKind::UnknownArgument {
        let option = error.get(ContextKind::InvalidArg).map(ToString::to_string);
        let lacking = LACKING.iter().find(|(name, _)| Some(*name) == option.as_deref());
        error.remove(ContextKind::Suggested);
        if let Some((_, advice)) = lacking {
            error.remove(ContextKind::SuggestedArg);
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![advice.into()]));
        }
    }
    error
}

/// Parses the backend name for `--io`.
pub fn io_parser() -> impl TypedValueParser<Value = Io> {
    PossibleValuesParser::new(Io::NAMES).map(|name| Io::named(&name).unwrap_or_default())
}

impl FromStr for ShellEvent {
    type Err = OptionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let bad = || OptionError::Event(text.to_owned());
        let (at, action) = text.trim().split_once(char::is_whitespace).ok_or_else(bad)?;
        let at = parse_time(at.strip_prefix("t=").ok_or_else(bad)?)?;
        let command = action.trim().strip_prefix("exec:").ok_or_else(bad)?.trim().to_owned();
        if command.is_empty() { Err(bad()) } else { Ok(Self { at, command }) }
    }
}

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
        let connections = options.clients.unwrap_or(REPLAY_CONNECTIONS_DEFAULT);
        let pipeline = options.pipeline.unwrap_or(REPLAY_PIPELINE_DEFAULT);
        Ok(Some(Arc::new(Replay::open(path, scripts, speed, connections, pipeline)?)))
    }
}

impl BenchOptions {
    /// Checks ranges, and rules that concern several options.
    pub fn check(&self) -> Result<(), OptionError> {
        let range = |option, value: u64, min, max| {
            let fits = (min..=max).contains(&value);
            if fits { Ok(()) } else { Err(OptionError::Range { option, min, max }) }
        };
        self.io.choose()?;
        range("-c", self.clients() as u64, 1, CLIENTS_MAX as u64)?;
        range("--threads", self.threads as u64, 1, self.clients().min(1024) as u64)?;
        range("-P", self.pipeline() as u64, 1, 1 << 20)?;
        range("-r", self.random.unwrap_or(1), 1, KEYS_MAX)?;
        range("-n", self.requests.unwrap_or(1), 1, u64::MAX)?;
        range("--bucket (in ms)", self.bucket.as_millis() as u64, 10, 1000)?;
        if let Some(ttl) = self.cache.ttl {
            let ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
            range("--ttl (in ms)", ms, 1, TTL_MS_MAX)?;
        }
        if self.data_bytes().max().saturating_mul(self.pipeline()) > BATCH_BYTES_MAX {
            return Err(OptionError::Batch);
        }
        if self.random.is_none() {
            let needy =
                [("--fill", self.fill), ("--key-distribution", self.key_distribution.is_some())];
            if let Some((option, _)) = needy.into_iter().find(|(_, is_given)| *is_given) {
                return Err(OptionError::NoKeys(option));
            }
        }
        if self.history.is_some() {
            range("-n with --history", self.requests.unwrap_or(1), 1, history::OPERATIONS_MAX)?;
            if self.pipeline() > 1 || !self.warmup.is_zero() {
                return Err(OptionError::History);
            }
        }
        if self.stdin && self.command.is_empty() {
            return Err(OptionError::NoCommand);
        }
        let is_open = self.is_open_loop();
        if self.keep_alive == 0 && is_open {
            return Err(OptionError::RenewedOpenLoop);
        }
        if self.keep_alive == 0 && self.cluster {
            return Err(OptionError::RenewedCluster);
        }
        if self.arrival != Arrival::default() && !is_open {
            return Err(OptionError::ArrivalWithoutRate);
        }
        Ok(())
    }

    /// Fills in options missing from the command line with the workload file's values.
    pub fn adopt(&mut self, file: &WorkloadFile) {
        self.clients = self.clients.or(file.clients);
        self.pipeline = self.pipeline.or(file.pipeline);
        self.data_bytes = self.data_bytes.or(file.values.map(|values| values.bytes));
        if let Some(keys) = &file.keys {
            self.random = self.random.or(Some(keys.count));
            self.key_distribution = self.key_distribution.or(keys.distribution);
        }
        // Sweeps and searches choose their own rates.
        if self.sweep.is_none() && !self.find_max_rate {
            self.rate = self.rate.or(file.rate.map(|rate| rate.0));
        }
    }

    pub fn is_open_loop(&self) -> bool {
        self.rate.is_some() || self.sweep.is_some() || self.find_max_rate
    }

    pub fn clients(&self) -> usize {
        self.clients.unwrap_or(CLIENTS_DEFAULT)
    }

    pub fn pipeline(&self) -> usize {
        self.pipeline.unwrap_or(1)
    }

    pub fn data_bytes(&self) -> ValueSizes {
        let default = if self.cache.is_selected() { cache::SIZES_DEFAULT } else { SIZES_DEFAULT };
        self.data_bytes.unwrap_or(default)
    }

    pub fn requests(&self) -> Option<u64> {
        let is_bounded = self.duration().is_none() || self.history.is_some();
        self.requests.or((is_bounded && self.cache.trace.is_none()).then_some(REQUESTS_DEFAULT))
    }

    /// Duration of each measurement, if it has a time limit. Sweeps and searches always do.
    pub fn duration(&self) -> Option<Duration> {
        let has_steps = self.sweep.is_some() || self.find_max_rate;
        self.duration.or(has_steps.then_some(STEP_DURATION_DEFAULT))
    }

    pub fn login(&self) -> Login {
        Login {
            user: self.user.clone(),
            password: self.password.clone().or(self.user.as_ref().map(|_| String::new())),
            database: self.dbnum,
            transport: self.transport.clone(),
        }
    }

    /// The addresses of all servers, in the order in which they were named.
    pub fn addresses(&self) -> Result<Vec<SocketAddr>, OptionError> {
        self.hosts.iter().map(|host| resolve(host, self.port)).collect()
    }
}

fn resolve(host: &str, port: u16) -> Result<SocketAddr, OptionError> {
    let bad = || OptionError::Host(host.to_owned());
    // Try it as a bare host first, since IPv6 addresses also contain colons.
    let found: Vec<SocketAddr> = match (host, port).to_socket_addrs() {
        Ok(found) => found.collect(),
        Err(_) => host.to_socket_addrs().map_err(|_| bad())?.collect(),
    };
    // The server may listen on only some of the addresses that its name resolves to.
    let answers = |address: &&SocketAddr| {
        found.len() == 1 || TcpStream::connect_timeout(address, CONNECT_TIMEOUT).is_ok()
    };
    found.iter().find(answers).or(found.first()).copied().ok_or_else(bad)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(line: &str) -> BenchOptions {
        let words = ["mayfly-loadgen"].into_iter().chain(line.split_whitespace());
        BenchOptions::try_parse_from(words).unwrap()
    }

    #[test]
    fn lines_of_redis_benchmark_are_understood() {
        let found = options(
            "-h 10.0.0.1 -p 7000 -a secret --user u -c 10 -n 500 -d 64 -k 0 -r 99 \
            -P 4 -q --csv --threads 2 --dbnum 3 -3 -t set,get",
        );
        found.check().unwrap();
        let address: SocketAddr = "10.0.0.1:7000".parse().unwrap();
        assert_eq!(found.addresses().unwrap(), [address]);
        assert_eq!(
            (found.requests(), found.data_bytes().all(), found.pipeline()),
            (Some(500), vec![64], 4)
        );
        assert_eq!((found.random, found.keep_alive, found.threads), (Some(99), 0, 2));
        let command = options("-n 10 eval 'x' 0 -1").command;
        assert_eq!(command, ["eval", "'x'", "0", "-1"]);
        assert_eq!(options("").requests(), Some(REQUESTS_DEFAULT));
        assert_eq!(options("--duration 1s").requests(), None);
    }

    #[test]
    fn servers_are_named_with_or_without_a_port() {
        let found = options("-h 127.0.0.1:5002 -h ::1 -h [::1]:5003 -h 127.0.0.2 -p 5001");
        let found = found.addresses().unwrap();
        let found: Vec<String> = found.iter().map(ToString::to_string).collect();
        assert_eq!(found, ["127.0.0.1:5002", "[::1]:5001", "[::1]:5003", "127.0.0.2:5001"]);
        assert!(options("-h nowhere.invalid").addresses().is_err());
    }

    #[test]
    fn a_name_is_the_address_that_answers() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        assert_eq!(resolve("localhost", address.port()).unwrap(), address);
    }

    #[test]
    fn units_and_events_are_understood() {
        let ms = Duration::from_millis;
        let cases =
            [("30s", ms(30_000)), ("2m", ms(120_000)), ("1.5", ms(1500)), ("250ms", ms(250))];
        for (text, time) in cases {
            assert_eq!(parse_time(text), Ok(time));
        }
        assert!(["", "s", "-1s", "1d", "1e3"].iter().all(|text| parse_time(text).is_err()));
        assert_eq!((parse_rate("20k"), parse_rate("1.5M")), (Ok(2e4), Ok(1.5e6)));
        assert!(["0", "-5", "k", "1e30", "NaN"].iter().all(|text| parse_rate(text).is_err()));
        assert_eq!((parse_share("0.95"), parse_share("1")), (Ok(0.95), Ok(1.0)));
        assert!(["", "-0.1", "1.1", "90%", "NaN"].iter().all(|text| parse_share(text).is_err()));
        let event = ShellEvent { at: ms(10_000), command: "kill -9 12".into() };
        assert_eq!("t=10s exec:kill -9 12".parse(), Ok(event));
        for text in ["t=10s", "10s exec:x", "t=10s run:x", "t=x exec:y", "t=1s exec: "] {
            assert!(text.parse::<ShellEvent>().is_err(), "{text}");
        }
    }

    #[test]
    fn counts_and_sizes_take_units() {
        let found =
            options("-n 1.5M -c 2k -P 1k -r 1g -d 1k-1kb --cache scan:1:5k --warmup-requests 3k");
        assert_eq!((found.requests, found.random), (Some(1_500_000), Some(1_000_000_000)));
        assert_eq!((found.clients(), found.pipeline()), (2000, 1000));
        assert_eq!(found.data_bytes().to_string(), "1000-1024");
        assert_eq!(found.cache.warmup_requests, Some(3000));
        assert_eq!(found.cache.pattern.unwrap().to_string(), "scan:1:5000");
        assert_eq!(options("-d lognormal:2kb:1").data_bytes().to_string(), "lognormal:2048:1");
    }

    #[test]
    fn contradictions_are_refused() {
        for line in [
            "-c 0",
            "-c 2 --threads 3",
            "-P 0",
            "-r 0",
            "-n 0",
            "-x",
            "--bucket 5ms",
            "-k 0 --rate 5",
            "-k 0 --cluster",
            "-k 0 --sweep rate=1..2:1",
            "--arrival poisson",
            "-d 1000000 -P 100000",
            "--history h.edn -P 2",
            "--history h.edn -n 1000001",
            "--history h.edn --warmup 1s",
            "--fill",
            "--cache zipf --ttl 0",
            "--key-distribution zipfian",
        ] {
            assert!(options(line).check().is_err(), "{line}");
        }
    }
}
