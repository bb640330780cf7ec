//! Switches a cluster's read leases on and off between measurements.

use crate::client::Client;
use crate::cluster::raft_info;
use crate::error::Result;
use crate::process::wait_for;
use crate::server::START_TIME;

const SETTING: &str = "raft.read-leases";

/// False for a previous version, which does not have the setting.
pub fn are_supported(port: u16) -> Result<bool> {
    let is_known = !Client::connect(port)?.call(&["CONFIG", "GET", SETTING])?.is_empty();
    if !is_known {
        eprintln!("this server has no {SETTING}; measuring without leases only");
    }
    Ok(is_known)
}

/// Returns when all nodes hold a lease, or when none does.
pub fn switch(ports: &[u16], is_on: bool) -> Result<()> {
    for port in ports {
        let value = if is_on { "yes" } else { "no" };
        Client::connect(*port)?.call(&["CONFIG", "SET", SETTING, value])?;
    }
    let has_switched = |port: &u16| {
        raft_info(*port).is_some_and(|it| (it.field("raft_read_lease") == Some("held")) == is_on)
    };
    let what = if is_on { "grant of the read leases" } else { "release of the read leases" };
    Ok(wait_for(what, START_TIME, || ports.iter().all(has_switched).then_some(()))?)
}
