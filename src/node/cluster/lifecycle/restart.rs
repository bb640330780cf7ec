//! Replaces the process with a fresh one, for a node that must drop its state and rejoin.

use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::config::{HostPort, Start};

/// Set in the environment of the replacement, to the addresses through which it must join, if any.
const RESTARTED: &str = "MAYFLY_BEGINS_ANEW";

/// Whether this process replaces a member of a cluster. If so, it must not bootstrap a cluster
/// alone, even if its options say so.
pub(crate) fn is_restarted() -> bool {
    std::env::var_os(RESTARTED).is_some()
}

/// The addresses that the previous process gave to [`restart_and_join`].
pub(crate) fn members_to_join() -> Vec<HostPort> {
    let addresses = std::env::var(RESTARTED).unwrap_or_default();
    addresses.split(',').filter_map(|it| HostPort::parse(it).ok()).collect()
}

/// How this process starts, if its options say `configured`.
pub(crate) fn start(configured: &Start) -> Start {
    let members = members_to_join();
    match configured {
        // The cluster may not dial a removed node, which would then bootstrap a second one.
        _ if !members.is_empty() => Start::Join(members),
        // The members dial their lost member's address, however long they are unreachable.
        start if start.bootstraps_alone() && is_restarted() => Start::Uninitialised,
        start => start.clone(),
    }
}

/// Executes the same binary with the same options. Returns only on failure.
///
/// Precondition: this is the main thread. A core's thread would pass on its CPU affinity.
pub(crate) fn restart() -> std::io::Error {
    restart_and_join(&[])
}

/// Like [`restart`]. If there are `addresses`, the new process joins them whatever its options say.
pub(crate) fn restart_and_join(addresses: &[String]) -> std::io::Error {
    log::warn!("restarting as a fresh process");
    crate::logging::flush();
    let mut arguments = crate::config::command_line().iter().cloned();
    let name = arguments.next().unwrap_or_default();
    // This path names the running binary even if its file has been replaced.
    // The flag survives exec, and would then look like the operator's choice.
    crate::sys::allow_huge_pages(true);
    Command::new("/proc/self/exe")
        .arg0(name)
        .args(arguments)
        .env(RESTARTED, addresses.join(","))
        .exec()
}
