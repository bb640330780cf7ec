//! What the summary of `tests/run` reports, and when it fails the run.

use std::process::Command;

use support::scratch::Scratch;

const SCRIPT: &str = "set -euo pipefail; shopt -s extglob
    for part in steps summary long_tier; do source \"$0/tests/runner/$part.sh\"; done
    logs=. results=steps budgets=budgets run_id=none tier=ci chosen=
    finish";

const PASSED: &str = "ok  at 0:00  took 9:00  CPU 1:10  cheap\n";

/// Whether CI passes with these steps and this log, and what it prints.
fn summarise(steps: &str, log: &str) -> (bool, String) {
    let folder = Scratch::folder("summary");
    for (name, text) in [("budgets", "cheap 1:10\ndear 9:59\n"), ("steps", steps), ("a.log", log)] {
        folder.write(name, text);
    }
    let mut bash = Command::new("bash");
    bash.args(["-c", SCRIPT]).arg(crate::root()).env("CI", "true").current_dir(&folder);
    let output = bash.output().unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

#[track_caller]
fn check(steps: &str, log: &str, passes: bool, parts: &[&str]) {
    let (has_passed, text) = summarise(steps, log);
    assert!(has_passed == passes && parts.iter().all(|it| text.contains(it)), "{text}");
}

#[test]
fn only_steps_outside_their_budget_are_named() {
    let (passes, text) = summarise(PASSED, "");
    assert!(passes && !text.contains("BUDGET"), "{text}");
    let steps = "ok at 0:00 took 0:01 CPU 10:00 dear\nok at 0:00 took 0:01 CPU 0:05 new\n";
    check(steps, "", true, &["OVER BUDGET: dear took 10:00", "NO BUDGET: new", "steps: 10:05"]);
}

#[test]
fn excuses_and_omissions_are_counted_and_only_a_skip_fails() {
    let log = "EXCUSED: Popped element: a: b\n".repeat(2) + "test x ... NOT RUN: x: modules\n";
    check(PASSED, &log, true, &["deviations: 2", "2  Popped element", "not run: 1\n", "mutants"]);
    check(PASSED, "SKIPPED: instructions: another libc\n", false, &["tests: 1", "another libc"]);
}

#[test]
fn a_failure_is_repeated_with_its_run_queue_delays() {
    let log = "failures:\n---- x stdout ----\nrun-queue delay: process 7\ntest result: FAILED\n";
    check(&PASSED.replace("ok", "FAILED"), log, false, &["x stdout", "delay: process 7"]);
}
