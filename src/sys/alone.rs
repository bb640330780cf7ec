//! Runs a test that depends on the state of the whole process.

use std::env;
use std::process::Command;

/// Set in the child process.
const ALONE: &str = "MAYFLY_TEST_ALONE";

/// Runs `body` in a child process in which no other test runs. `path` is that of the calling test,
/// with the crate's name.
pub(crate) fn alone(path: &str, body: impl FnOnce()) {
    if env::var_os(ALONE).is_some() {
        return body();
    }
    let name = path.split_once("::").unwrap().1;
    let mut child = Command::new(env::current_exe().unwrap());
    let output = child.args(["--exact", name]).env(ALONE, "1").output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains("1 passed"), "{text}");
}
