//! The one way to leave out a test or to excuse a deviation. `tests/run` collects these lines from
//! its logs, and counts them in its summary.

use std::io::Write;
use std::net::{Ipv6Addr, TcpListener};
use std::process::{Command, Stdio};

/// Reports that the calling test is skipped, wholly or in part. `reason` says what is missing. In
/// CI, this fails the run.
pub fn report(reason: &str) {
    print("SKIPPED", reason);
}

/// Reports a part of a test that needs something which no tier installs.
pub fn report_optional(what: &str) {
    print("NOT RUN", what);
}

/// Reports a deviation that passes because this row of the manual's known exceptions describes it.
pub fn report_excused(row: &str, what: &str) {
    print(&format!("EXCUSED: {row}"), what);
}

fn print(label: &str, text: &str) {
    let thread = std::thread::current();
    let line = format!("{label}: {}: {text}\n", thread.name().unwrap_or("a test"));
    // The test harness would capture `eprintln!` and hide it for a test that passes.
    std::io::stderr().write_all(line.as_bytes()).unwrap();
}

/// Whether `program --version` fails, in which case the skip is reported.
pub fn without_program(program: &str) -> bool {
    let mut command = Command::new(program);
    let status = command.arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
    let is_missing = !status.is_ok_and(|status| status.success());
    if is_missing {
        report(&format!("{program} is not installed"));
    }
    is_missing
}

/// Whether the loopback interface lacks IPv6, in which case the skip is reported.
pub fn without_ipv6() -> bool {
    let bound = TcpListener::bind((Ipv6Addr::LOCALHOST, 0));
    bound.inspect_err(|error| report(&format!("cannot listen on ::1: {error}"))).is_err()
}
