//! Runs a test binary with a given mutant and classifies the result.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::core::SWITCH;

/// The timeout for one run, in seconds. It is far more than any run needs.
const SECONDS_MAX: &str = "900";
/// Limit on the address space in KiB, since a mutant may do anything.
const MEMORY_KIB_MAX: &str = "4000000";

#[derive(Debug, PartialEq)]
pub enum Outcome {
    /// This many tests ran, and all passed.
    Passed(usize),
    /// These tests failed. `said` is the message of the first, `seed` the seed of a simulation.
    Failed { tests: Vec<String>, said: String, seed: Option<u64> },
    /// No verdict: the binary timed out, ran out of memory, or ran no tests.
    Broken(String),
}

/// Runs `program` with `arguments`, as `mutant` unless that is `None`.
pub fn run(
    program: &Path,
    mutant: Option<&str>,
    arguments: &[&str],
    variables: &[(&str, &str)],
) -> Outcome {
    let script = format!("ulimit -v {MEMORY_KIB_MAX}; exec timeout {SECONDS_MAX} \"$0\" \"$@\"");
    let mut command = Command::new("sh");
    command.args(["-c", &script]).arg(program).args(arguments).arg("--test-threads=1");
    command.envs(variables.iter().copied()).env_remove("RUST_BACKTRACE").env_remove(SWITCH);
    if let Some(name) = mutant {
        command.env(SWITCH, name);
    }
    let output = command.stdin(Stdio::null()).output().expect("sh runs");
    let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    judge(&said, output.status.code())
}

/// Classifies a test binary's output and exit status.
fn judge(said: &str, status: Option<i32>) -> Outcome {
    let count = |what: &str| -> usize {
        let line = said.lines().find(|line| line.starts_with("test result: ")).unwrap_or("");
        let before = line.split(what).next().filter(|before| before.len() < line.len());
        let number = before.and_then(|before| before.split_whitespace().next_back());
        number.and_then(|number| number.parse().ok()).unwrap_or(0)
    };
    let failed =
        |line: &str| Some(line.strip_prefix("test ")?.strip_suffix(" ... FAILED")?.to_owned());
    let tests: Vec<String> = said.lines().filter_map(failed).collect();
    match (status, count(" passed"), count(" failed")) {
        (Some(0), passed, 0) if passed > 0 => Outcome::Passed(passed),
        (Some(101), _, count) if count > 0 && count == tests.len() => {
            let seed = said
                .split("MAYFLY_SIM_SEED=")
                .nth(1)
                .and_then(|rest| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok());
            Outcome::Failed { tests, said: first_panic(said), seed }
        }
        _ => Outcome::Broken(said.lines().rev().take(5).collect::<Vec<_>>().join("; ")),
    }
}

/// The first line of the first panic's message.
fn first_panic(said: &str) -> String {
    let mut lines = said.lines().skip_while(|line| !line.contains("panicked at "));
    lines.nth(1).unwrap_or("").to_owned()
}
