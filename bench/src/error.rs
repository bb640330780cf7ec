//! Why a benchmark has failed. `main` only prints these, so all benchmarks share one type.

use std::io;
use std::path::{Path, PathBuf};

use crate::client::ClientError;
use crate::failover::Event;
use crate::process::ProcessError;

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Process(#[from] ProcessError),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Tls(#[from] mayfly::tls::TlsError),
    #[error(transparent)]
    Local(#[from] mayfly_loadgen::program::cluster::ClusterError),
    #[error("{0}: {1}")]
    Load(String, Box<Error>),
    #[error("floor: {0}")]
    Floor(io::Error),
    #[error("{path} has no {field}")]
    NoStatusField { path: PathBuf, field: &'static str },
    #[error("the soak test missed a goal")]
    Missed,
    #[error("{signal:?} to the node at port {port}: {source}")]
    Signal { signal: rustix::process::Signal, port: u16, source: io::Error },
    #[error("the node at port {0} exited unexpectedly")]
    Ended(u16),
    #[error("cannot relay the links between the nodes: {0}")]
    Relay(io::Error),
    #[error("cannot read the values in {0}: {1}")]
    ValueFiles(PathBuf, io::Error),
    #[error("no workload is left to measure")]
    NoWork,
    #[error("{event}: a client of port {port} got no answer after it")]
    Silence { event: Event, port: u16 },
    #[error("{0} counters differ from the answers to their clients")]
    Counters(usize),
    #[error("the kernel does not report the CPU time of child processes")]
    NoCpuTime,
    #[error("cannot find the commit '{revision}': {source}")]
    NoCommit { revision: String, source: ProcessError },
    #[error("a measurement was too short to show CPU time: raise --requests")]
    TooShort,
    #[error("perf has stopped counting: {0}")]
    NoCount(String),
    #[error("more than {limit} % above the base: {}", rows.join("; "))]
    Drift { limit: u32, rows: Vec<String> },
    #[error("{path}: {source}")]
    File { path: PathBuf, source: io::Error },
    #[error("the profile of {0} has no instructions or no allocations; is the server stripped?")]
    EmptyProfile(&'static str),
    #[error("the baseline has no valid line for '{0}'; run with --rewrite")]
    NoBaseline(String),
    #[error(
        "too far above the baseline: {}; if that is intended, run with --rewrite",
        rows.join(", ")
    )]
    Regression { rows: Vec<String> },
    #[error("{name}: {keys} keys were set, and it holds {held}")]
    Loaded { name: &'static str, keys: u32, held: String },
    #[error("{name}: the leader has {expected} keys, and the node that joined has {found}")]
    Data { name: &'static str, expected: String, found: String },
    #[error("--{name} {program}: it does not report a version like {name}-server does")]
    Unusable { name: &'static str, program: String },
    #[error(
        "{name}-server {series} is not on PATH, and installing it from conda-forge failed: \
         {source}. Install micromamba, or pass --{name} PATH"
    )]
    Install { name: &'static str, series: &'static str, source: ProcessError },
    #[error("cannot read the CSV of redis-benchmark: {0}")]
    Csv(String),
    #[error("a request has failed: {0}")]
    Reply(String),
    #[error("redis-benchmark exited after printing an error")]
    LoadEnded,
    #[error("INFO or /proc does not show the cores of the leader")]
    NoCores,
    #[error("cannot find the path of this binary: {0}")]
    OwnPath(io::Error),
    #[error(
        "the server at port {0} exited immediately; check that it is installed and the port is \
         free"
    )]
    RedisEnded(u16),
    #[error("cannot make a temporary folder: {0}")]
    Scratch(io::Error),
    #[error("no node reports that it is the leader")]
    NoLeader,
    #[error("INFO of port {0} has no {1}")]
    NoField(u16, &'static str),
    #[error("a process exited unexpectedly")]
    Gone,
    #[error("verification failed: {0}")]
    Wrong(String),
    #[error("the data for '{name}': {source}")]
    Prepare { name: &'static str, source: io::Error },
    #[error("no row has '{0}' in its name")]
    NoRow(String),
    #[error("the cost grows faster than the size: {}", .0.join("; "))]
    Superlinear(Vec<String>),
    #[error("no command on the page contains '{0}'")]
    NoFigures(String),
    #[error("the section of 'bench {0}' has no line <!-- end -->")]
    Unclosed(String),
    #[error("these commands failed, so their sections are unchanged: {}", .0.join("; "))]
    Figures(Vec<String>),
    #[error("no client has done any work")]
    Nothing,
}

pub fn file_error(path: impl AsRef<Path>) -> impl FnOnce(io::Error) -> Error {
    move |source| Error::File { path: path.as_ref().to_owned(), source }
}
