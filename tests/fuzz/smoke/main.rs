//! Runs every fuzz target of `tests/fuzz` without a fuzzer, on its seeds, its corpus, and mutations
//! of both. The mutations are the same in every run, unless `MAYFLY_FUZZ_SEED` selects others.
//!
//! ```text
//! cargo test --test fuzz_smoke
//! MAYFLY_FUZZ_EXECUTIONS=1000000 cargo test --test fuzz_smoke resp
//! MAYFLY_FUZZ_REPLAY=resp:2a310d0a cargo test --test fuzz_smoke replay
//! ```
//!
//! A failure prints the target, the input in hex, and a command to replay it. With a nightly
//! toolchain and cargo-fuzz, the same targets run under libFuzzer, which finds more:
//!
//! ```text
//! MAYFLY_FUZZ_SEEDS=/tmp/seeds cargo test --test fuzz_smoke write_seeds
//! cargo +nightly fuzz run --fuzz-dir tests/fuzz resp /tmp/seeds/resp -- -rss_limit_mb=1024
//! ```
//!
//! Save any failing input in `tests/fuzz/corpus/<target>/`, with a descriptive name ending in
//! `.bin`. It then becomes part of this test.

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

mod mutate;
mod targets;

use std::env;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;

use mutate::Mutator;
use targets::Target;

/// The memory limit for the whole process, in bytes. No input may cause disproportionate memory
/// use.
const MEMORY_BYTES_MAX: u64 = 400 << 20;

/// The maximum input size. Only the seed with a long line comes close to it.
const INPUT_BYTES_MAX: usize = 80_000;

/// Without a seed, every run repeats the same mutations, so it takes only this part of them, as a
/// divisor. The long tier runs all, with fresh seeds.
const FIXED_SHARE: u64 = 4;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn unhex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text.chars().map(|c| c.to_digit(16).unwrap() as u8).collect();
    digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
}

/// Runs one input, and prints it if it fails.
fn execute(target: &Target, input: &[u8]) {
    let run = AssertUnwindSafe(|| (target.run)(input));
    if let Err(panic) = catch_unwind(run) {
        let (name, hex) = (target.name, hex(input));
        eprintln!("{name} failed on {} bytes: {hex}", input.len());
        eprintln!("MAYFLY_FUZZ_REPLAY={name}:{hex} cargo test --test fuzz_smoke replay");
        resume_unwind(panic);
    }
}

/// Inputs that once failed, and others worth keeping.
fn corpus(name: &str) -> Vec<Vec<u8>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fuzz/corpus").join(name);
    let Ok(files) = std::fs::read_dir(folder) else { return Vec::new() };
    let mut paths: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    paths.sort();
    paths.iter().map(|path| std::fs::read(path).unwrap()).collect()
}

/// The peak memory of this process, in bytes.
fn peak_memory() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() * 1024
}

/// Runs the seeds and the corpus of a target unchanged, then `executions` mutations of them.
fn smoke(name: &str, executions: u64) {
    let target = targets::find(name).unwrap();
    let executions = match env::var("MAYFLY_FUZZ_EXECUTIONS") {
        Ok(text) => text.parse().expect("MAYFLY_FUZZ_EXECUTIONS is a number"),
        Err(_) if env::var_os("MAYFLY_FUZZ_SEED").is_some() => executions,
        Err(_) => executions / FIXED_SHARE,
    };
    let mut inputs = (target.seeds)();
    inputs.extend(corpus(name));
    assert!(inputs.len() >= 8, "{name} has {} seeds", inputs.len());
    for input in &inputs {
        execute(target, input);
    }
    let mut mutator =
        Mutator::new(&(name.to_owned() + &env::var("MAYFLY_FUZZ_SEED").unwrap_or_default()));
    for _ in 0..executions {
        execute(target, &mutator.mutate(&inputs, INPUT_BYTES_MAX));
    }
    let memory = peak_memory();
    assert!(memory <= MEMORY_BYTES_MAX, "{name}: {} MiB of memory", memory >> 20);
}

#[test]
fn peer_frame() {
    smoke("peer_frame", 20_000);
}

#[test]
fn handshake() {
    smoke("handshake", 40_000);
}

#[test]
fn tls() {
    smoke("tls", 5_000);
}

#[test]
fn consensus() {
    smoke("consensus", 8_000);
}

#[test]
fn resp() {
    smoke("resp", 20_000);
}

#[test]
fn snapshot() {
    smoke("snapshot", 40_000);
}

#[test]
fn restore() {
    smoke("restore", 40_000);
}

#[test]
fn rdb() {
    smoke("rdb", 20_000);
}

#[test]
fn commands() {
    smoke("commands", 10_000);
}

#[test]
fn json_path() {
    smoke("json_path", 5_000);
}

#[test]
fn json_value() {
    smoke("json_value", 5_000);
}

#[test]
fn config() {
    smoke("config", 15_000);
}

#[test]
fn shard() {
    smoke("shard", 20_000);
}

/// Runs the input of `MAYFLY_FUZZ_REPLAY`, which is `<target>:<hexadecimal>` or `<target>:<path>`.
#[test]
fn replay() {
    let Ok(wanted) = env::var("MAYFLY_FUZZ_REPLAY") else { return };
    let (name, input) = wanted.split_once(':').expect("<target>:<input>");
    let target = targets::find(name).expect("the name of a target");
    let input = match std::fs::read(input) {
        Ok(bytes) => bytes,
        Err(_) => unhex(input),
    };
    execute(target, &input);
}

/// Writes every target's seeds to its own directory under `MAYFLY_FUZZ_SEEDS`, for use by a fuzzer.
#[test]
fn write_seeds() {
    let Ok(folder) = env::var("MAYFLY_FUZZ_SEEDS") else { return };
    for target in &targets::TARGETS {
        let folder = Path::new(&folder).join(target.name);
        std::fs::create_dir_all(&folder).unwrap();
        for (number, seed) in (target.seeds)().iter().enumerate() {
            std::fs::write(folder.join(format!("seed-{number}")), seed).unwrap();
        }
    }
}

#[test]
fn a_read_error_is_reported() {
    let fails = Target { name: "fails", run: |input| assert!(input != [1, 2]), seeds: Vec::new };
    execute(&fails, &[1]);
    let failed = catch_unwind(|| execute(&fails, &[1, 2]));
    assert!(failed.is_err());
    assert_eq!(unhex(&hex(&[0, 0x1f, 0xff])), [0, 0x1f, 0xff]);
}

#[test]
fn the_fuzzer_and_this_suite_have_the_same_targets() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fuzz/fuzz_targets");
    let names = std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path());
    let mut fuzzed: Vec<String> =
        names.map(|path| path.file_stem().unwrap().to_str().unwrap().to_owned()).collect();
    fuzzed.sort();
    let mut smoked: Vec<&str> = targets::TARGETS.iter().map(|target| target.name).collect();
    smoked.sort_unstable();
    assert_eq!(fuzzed, smoked);
}
