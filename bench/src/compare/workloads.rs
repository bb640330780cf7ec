//! Chooses the workloads of a comparison: the standard rows, or every combination of the options.

use clap::builder::PossibleValuesParser;
use clap::{Args, ValueEnum};

use crate::redis_benchmark::Keys::{self, One, Random};
use crate::redis_benchmark::{CLIENTS_DEFAULT, Load};
use crate::work::{VALUE_BYTES_DEFAULT, Work, parse_test};

/// A workload with more bytes in flight is skipped, since it would only measure buffer and memory
/// limits.
const IN_FLIGHT_BYTES_MAX: u64 = 256 << 20;

const KEYSPACE_DEFAULT: u32 = 1_000_000;

/// The name for `--rows`, the label, and redis-benchmark's `-t`, `-c`, `-P`, `-r` and `-d`.
type StandardRow = (&'static str, &'static str, &'static str, u32, u32, Keys, u32);

#[rustfmt::skip]
const ROWS: [StandardRow; 21] = [
    ("set",     "SET, no pipeline",         "set",     50,  1, One,               3),
    ("set-c8",  "SET, 8 clients",           "set",      8,  1, One,               3),
    ("set-c1",  "SET, one client",          "set",      1,  1, One,               3),
    ("set-p16", "SET P=16, 1M keys",        "set",     50, 16, Random(1_000_000), 3),
    ("set-p64", "SET P=64, 1M keys",        "set",     50, 64, Random(1_000_000), 3),
    ("set-1k",  "SET 1 KiB, P=16",          "set",     50, 16, Random(100_000),   1 << 10),
    ("set-8k",  "SET 8 KiB, P=4",           "set",     50,  4, Random(20_000),    8 << 10),
    ("set-64k", "SET 64 KiB",               "set",     50,  1, Random(2_000),     64 << 10),
    ("incr",    "INCR P=16",                "incr",    50, 16, One,               3),
    ("hset",    "HSET P=16, 100k fields",   "hset",    50, 16, Random(100_000),   3),
    ("zadd",    "ZADD P=16, 100k members",  "zadd",    50, 16, Random(100_000),   3),
    ("get-p16", "GET P=16, 1M keys",        "get",     50, 16, Random(1_000_000), 3),
    ("mixed",   "90 % GET, 10 % SET, P=16", "mixed",   50, 16, Random(1_000_000), 3),
    ("get-8k",  "GET 8 KiB, P=4",           "get",     50,  4, Random(20_000),    8 << 10),
    ("get",     "GET, no pipeline",         "get",     50,  1, One,               3),
    ("get-c8",  "GET, 8 clients",           "get",      8,  1, One,               3),
    ("get-c1",  "GET, one client",          "get",      1,  1, One,               3),
    ("limiter", "Lua rate limiter, P=16",   "limiter", 50, 16, Random(100_000),   3),
    ("fcall",   "FCALL rate limiter, P=16", "fcall",   50, 16, Random(100_000),   3),
    ("cjson",   "Lua with cjson, P=16",     "cjson",   50, 16, Random(100_000),   3),
    ("bullmq",  "BullMQ jobs",              "bullmq",  50,  1, One,               200),
];

#[derive(Args)]
#[command(next_help_heading = "Workloads")]
pub struct Workloads {
    /// Measure only these standard rows, separated by commas
    #[arg(long, value_delimiter = ',', conflicts_with = "Custom")]
    #[arg(value_parser = PossibleValuesParser::new(ROWS.map(|row| row.0)))]
    rows: Vec<String>,
    #[command(flatten)]
    custom: Custom,
}

#[derive(Args, Default, PartialEq)]
#[command(next_help_heading = "Custom workloads (any of these replaces the standard rows)")]
struct Custom {
    /// Tests to run: those of redis-benchmark, mget_N and mset_N (N keys), mixed (90 % GET), the
    /// Lua scripts limiter, cjson and fcall, or bullmq [default: set,get]
    #[arg(long, value_delimiter = ',', value_parser = parse_test)]
    tests: Vec<String>,
    /// Numbers of connections, as in 10,1000,5000 [default: 50]
    #[arg(long, value_delimiter = ',')]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    clients: Vec<u32>,
    /// Value sizes in bytes, as in 1024,65536 [default: 3]
    #[arg(long, short = 'd', value_delimiter = ',')]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=64 << 20))]
    sizes: Vec<u32>,
    /// Commands in flight on each connection [default: 1,16,64; 16 with --suite]
    #[arg(long, short = 'P', value_delimiter = ',')]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    pipeline: Vec<u32>,
    /// Whether requests use a single key or random keys [default: one,random]
    #[arg(long, value_delimiter = ',')]
    keys: Vec<KeyChoice>,
    /// Number of different keys for --keys random; fewer where the values would exceed 128 MiB
    /// [default: 1000000]
    #[arg(long)]
    keyspace: Option<u32>,
    /// Run redis-benchmark's whole default suite instead of single tests
    #[arg(long)]
    suite: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum KeyChoice {
    One,
    Random,
}

impl Workloads {
    pub fn are_standard(&self) -> bool {
        self.custom == Custom::default()
    }

    pub fn is_suite(&self) -> bool {
        self.custom.suite
    }

    /// The workloads in the order in which they run. With `tls`, each is followed by its TLS twin.
    pub fn list(&self, tls: bool) -> Vec<Work> {
        let plain = if self.are_standard() { self.standard() } else { self.custom.combinations() };
        let mut works = Vec::new();
        for work in plain {
            if work.bytes_in_flight() > IN_FLIGHT_BYTES_MAX {
                let limit = IN_FLIGHT_BYTES_MAX >> 20;
                eprintln!("{}: skipped, with more than {limit} MiB in flight", work.name());
                continue;
            }
            works.push(work.clone());
            works.extend(tls.then_some(Work { is_tls: true, ..work }));
        }
        works
    }

    fn standard(&self) -> Vec<Work> {
        let is_chosen = |name| self.rows.is_empty() || self.rows.iter().any(|row| row == name);
        let work = |(_, label, test, clients, pipeline, keys, value_bytes): StandardRow| {
            let load = Load { test: Some(test.to_owned()), pipeline, clients, keys };
            Work { load, value_bytes, is_tls: false, label: Some(label) }
        };
        ROWS.into_iter().filter(|row| is_chosen(row.0)).map(work).collect()
    }
}

impl Custom {
    /// Grouped by dataset, so that each is loaded once.
    fn combinations(&self) -> Vec<Work> {
        let random = Random(self.keyspace.unwrap_or(KEYSPACE_DEFAULT));
        let choices = [(KeyChoice::One, One), (KeyChoice::Random, random)];
        let chosen = match self.suite {
            true => &[KeyChoice::One],
            false => or(&self.keys, &[KeyChoice::One, KeyChoice::Random]),
        };
        let mut works = Vec::new();
        for (_, keys) in choices.into_iter().filter(|(choice, _)| chosen.contains(choice)) {
            for size in or(&self.sizes, &[VALUE_BYTES_DEFAULT]) {
                works.extend(self.loads(keys).into_iter().map(|load| Work::new(load, *size)));
            }
        }
        works
    }

    fn loads(&self, keys: Keys) -> Vec<Load> {
        let pipelines = or(&self.pipeline, if self.suite { &[16] } else { &[1, 16, 64] });
        let tests = match self.suite {
            true => vec![None],
            false => {
                or(&self.tests, &["set".into(), "get".into()]).iter().cloned().map(Some).collect()
            }
        };
        let mut loads = Vec::new();
        for test in tests {
            for &clients in or(&self.clients, &[CLIENTS_DEFAULT]) {
                let of = |&pipeline| Load { test: test.clone(), pipeline, clients, keys };
                loads.extend(pipelines.iter().map(of));
            }
        }
        loads
    }
}

fn or<'a, T>(given: &'a [T], default: &'a [T]) -> &'a [T] {
    if given.is_empty() { default } else { given }
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};

    use super::*;

    fn works(line: &str) -> Vec<Work> {
        let command = Workloads::augment_args(Command::new("compare").no_binary_name(true));
        let matches = command.get_matches_from(line.split_whitespace());
        Workloads::from_arg_matches(&matches).unwrap().list(false)
    }

    #[test]
    fn the_standard_rows_run_unless_an_option_describes_a_workload() {
        let names = |line| works(line).iter().map(Work::name).collect::<Vec<_>>();
        assert_eq!(names("").len(), ROWS.len());
        assert_eq!(names("--rows get,set-c1"), ["SET, one client", "GET, no pipeline"]);
        assert_eq!(names("--keyspace 9").len(), 12);
        assert_eq!(names("-P 2 --keys one"), ["SET P=2", "GET P=2"]);
        assert_eq!(names("--suite"), ["suite P=16"]);
    }

    #[test]
    fn a_standard_row_keeps_its_keyspace() {
        let arguments = works("--rows set-8k")[0].arguments(1, 9).join(" ");
        assert_eq!(arguments, "-h 127.0.0.1 -p 1 -n 9 -c 50 -P 4 -t set -r 20000 --csv -d 8192");
    }
}
