//! The one way to skip a test that this machine cannot run.
//!
//! `tests/run` collects the `SKIPPED:` lines from its logs and lists them at the end. In CI, any
//! such line fails the run.

use std::io::Write;
use std::net::{Ipv6Addr, TcpListener};
use std::process::{Command, Stdio};

/// Reports that the calling test is skipped, wholly or in part. `reason` says what is missing.
pub fn report(reason: &str) {
    let thread = std::thread::current();
    let line = format!("SKIPPED: {}: {reason}\n", thread.name().unwrap_or("a test"));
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
