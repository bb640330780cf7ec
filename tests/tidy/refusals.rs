//! What `tests/run` refuses before it builds or deletes anything.

use std::process::Command;

use support::scratch::Scratch;

const COPY_RUNNER: &str = "mkdir -p tests target/test-run; cp -r \"$0\"/tests/run{,ner} tests";

/// Makes the calling shell pass for a run in progress.
const RUNNING: &str = "echo $$ >target/test-run/pid";

/// Runs a copy of the runner after the shell command `setup`, and expects it to fail.
#[track_caller]
fn check(setup: &str, arguments: &str, error: &str) {
    let folder = Scratch::folder("refusals");
    let script = format!("{COPY_RUNNER}; {setup}; tests/run {arguments}; exit $?");
    let mut bash = Command::new("bash");
    bash.args(["-c", &script]).arg(crate::root()).current_dir(&folder);
    let output = bash.output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && text.contains(error), "{text}");
}

#[test]
fn only_known_steps_and_arguments_are_accepted() {
    check(RUNNING, "full apps scenaros", "unknown step 'scenaros'");
    check(RUNNING, "long mutant", "unknown step 'mutant'");
    check(RUNNING, "check apps", "takes no arguments");
    for arguments in ["", "long", "full apps tidy mutants", "scenarios 5", "changed HEAD"] {
        check(RUNNING, arguments, "another run is using this checkout");
    }
}

#[test]
fn a_killed_run_does_not_block_the_next_and_has_not_passed() {
    let killed = format!("sh -c '{RUNNING}'; touch target/test-run/steps.txt");
    check(&killed, "failed", "the last run did not pass");
}
