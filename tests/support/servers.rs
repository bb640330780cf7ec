//! The servers that Mayfly is compared with, which `tests/run install` installs.
//!
//! The `redis-server` on PATH is the distribution's, which is older.

use std::path::Path;

use crate::client::Client;
use crate::node::Node;
use crate::process::Process;

/// Starts a redis-server or valkey-server without persistence, and waits until it listens.
pub fn start(program: &str, port: u16, options: &str) -> Node {
    // SORT ALPHA depends on the locale.
    let line = format!(
        "LC_ALL=C {program} --port {port} --bind 127.0.0.1 --save '' \
         --repl-diskless-sync-delay 0 {options}"
    );
    let server = Node::new(port, Process::start("env", line.trim()));
    Client::wait_for_port(port);
    server
}

/// The path of redis-server 8.8, the reference.
pub fn redis() -> String {
    installed("references/redis/bin/redis-server")
}

/// The path of valkey-server 9.1, the second reference.
pub fn valkey() -> String {
    installed("references/valkey/bin/valkey-server")
}

/// The Python that has the client libraries: `MAYFLY_PYTHON`, or else the installed one.
pub fn python() -> String {
    std::env::var("MAYFLY_PYTHON").unwrap_or_else(|_| installed("python/bin/python3"))
}

fn installed(path: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap();
    let program = root.join("target").join(path);
    assert!(program.exists(), "{} is missing: run `tests/run install`", program.display());
    program.into_os_string().into_string().unwrap()
}
