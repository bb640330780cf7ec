//! Finds the IP addresses of a running cluster's members, for a node that is not a member yet and
//! whose DNS answers may be stale. Any one member that it reaches knows where the others are.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::net::resolve::{host_name, learned, set_learned_hosts};
use crate::node::shared::contact::addresses;
use crate::node::shared::contact::{Credentials, try_contact};
use crate::sys;

/// How long to wait for the first useful answer.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The addresses that are being asked. Each has at most one thread, even if its lookup hangs.
static IN_FLIGHT: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Learns where the members are from the given `nodes` or from the `seeds`. Does nothing if there
/// is no host name to resolve and no seed.
pub(crate) fn locate(nodes: &[String], seeds: &[String], credentials: &Credentials) {
    if !seeds.is_empty() || nodes.iter().any(|address| host_name(address).is_some()) {
        learn_from(&[nodes, seeds].concat(), credentials);
    }
}

/// Whether `address` has a host name that only DNS can resolve.
pub(crate) fn is_unlocated(address: &str) -> bool {
    host_name(address).is_some() && learned(address).is_none()
}

/// Asks all addresses in parallel, because a stale one takes a timeout to fail. Returns as soon as
/// a member has answered.
pub(crate) fn learn_from(addresses: &[String], credentials: &Credentials) {
    let (sender, answers) = flume::unbounded();
    for address in addresses {
        let mut asked = in_flight();
        if asked.contains(address) {
            continue;
        }
        let (target, credentials, sender) = (address.clone(), credentials.clone(), sender.clone());
        let ask = move || {
            let client = try_contact(&target, &credentials, TIMEOUT);
            let answer = client.and_then(|mut client| addresses::ask(&mut client));
            in_flight().retain(|other| *other != target);
            if let Some(answer) = answer.filter(|answer| !answer.hosts.is_empty()) {
                // Another member may have been faster.
                let _ = sender.send(answer.hosts);
            }
        };
        match sys::spawn("locate", ask) {
            Ok(_) => asked.push(address.clone()),
            Err(error) => log::warn!("cannot start a thread to query {address}: {error}"),
        }
    }
    drop(sender);
    if let Ok(hosts) = answers.recv_deadline(Instant::now() + TIMEOUT) {
        set_learned_hosts(hosts);
    }
}

fn in_flight() -> MutexGuard<'static, Vec<String>> {
    IN_FLIGHT.lock().unwrap_or_else(PoisonError::into_inner)
}
