//! Builds a release's tests from git history, and runs them against the current binary.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::released;

/// Modules of `tests/cluster` that need the library, because they inspect node internals.
const INTERNAL: [&str; 2] = ["chaos", "history"];

/// One test pauses the target of a failover for this long, and expects it to ignore the late
/// `TimeoutNow`. That takes more than two heartbeats, which is just 200 ms.
const RACY_PAUSE: &str = "{port} TIMEOUT 200\"";
const SAFE_PAUSE: &str = "{port} TIMEOUT 500\"";

/// The launcher grows clusters from `--init`, which only a node of a supervisor still allows.
const PLAIN_OPTIONS: &str = "let options = options.trim();";
const SUPERVISED_OPTIONS: &str = r#"let options = options.trim()
    .replace("--init", &format!("--supervisor={} --init", std::process::id()));"#;

/// The outcome of each test: `None` if it has passed, else the message of its failure.
pub type Outcomes = BTreeMap<String, Option<String>>;

pub struct Suite {
    /// The package built from the released tests.
    package: PathBuf,
}

impl Suite {
    pub fn of(commit: &str) -> Self {
        let package = released::folder(commit).join("tests");
        let source = package.join("source");
        released::unpack(commit, &source);
        // The tests look for their scripts relative to the manifest.
        if !package.join("tests").exists() {
            std::os::unix::fs::symlink("source/tests", package.join("tests")).unwrap();
        }
        write(&package.join("Cargo.toml"), include_str!("package.toml"));
        for program in ["mayfly.rs", "mayfly-loadgen.rs"] {
            write(&package.join(program), include_str!("program.rs"));
        }
        // All dependencies are on this machine already, in these versions.
        write(&package.join("Cargo.lock"), include_str!("../../../Cargo.lock"));
        let main = source.join("tests/cluster/main.rs");
        let mut text = fs::read_to_string(&main).unwrap();
        for module in INTERNAL {
            text = text.replace(&format!("mod {module};\n"), "");
        }
        write(&main, &text);
        let administration = source.join("tests/cluster/administration.rs");
        let text = fs::read_to_string(&administration).unwrap();
        write(&administration, &text.replace(RACY_PAUSE, SAFE_PAUSE));
        let launcher = source.join("tests/cluster/cluster.rs");
        let text = fs::read_to_string(&launcher).unwrap();
        write(&launcher, &text.replace(PLAIN_OPTIONS, SUPERVISED_OPTIONS));
        Self { package }
    }

    /// The text of a released file.
    pub fn read(&self, path: &str) -> String {
        fs::read_to_string(self.package.join("source").join(path)).unwrap()
    }

    /// The modules of the cluster tests.
    pub fn modules(&self) -> Vec<String> {
        let main = self.read("tests/cluster/main.rs");
        let names = main.lines().filter_map(|line| line.strip_prefix("mod ")?.strip_suffix(';'));
        names.map(str::to_owned).collect()
    }

    /// Runs some tests of one test program.
    pub fn run(&self, target: &str, tests: &[String], program: &str) -> Outcomes {
        let mut command = support::builds::plain_cargo();
        command.args(["test", "--offline", "--test", target, "--", "--exact"]);
        command.args(tests).current_dir(&self.package);
        let output = command.env("MAYFLY_BIN", program).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let outcomes: Outcomes =
            tests.iter().filter_map(|test| Some((test.clone(), outcome(test, &text)?))).collect();
        let complaint = String::from_utf8_lossy(&output.stderr);
        assert_eq!(outcomes.len(), tests.len(), "not all of {tests:?} ran: {text}{complaint}");
        outcomes
    }
}

/// Writes a file only if its text has changed, to avoid needless rebuilds.
fn write(path: &Path, text: &str) {
    if fs::read_to_string(path).ok().as_deref() != Some(text) {
        fs::write(path, text).unwrap();
    }
}

/// Parses a test's outcome from the test binary's output. `None` if it did not run.
fn outcome(test: &str, printed: &str) -> Option<Option<String>> {
    if printed.contains(&format!("test {test} ... ok\n")) {
        return Some(None);
    }
    let (_, behind) = printed.split_once(&format!("---- {test} stdout ----\n"))?;
    let end = behind.find("\n---- ").or_else(|| behind.find("\nfailures:\n"));
    Some(Some(behind[..end.unwrap_or(behind.len())].trim().to_owned()))
}
