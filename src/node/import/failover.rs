//! Follows a standalone source through a Sentinel failover.
//!
//! Sentinels do not reconfigure this cluster, so it has to find the new primary itself. That must
//! be a server which the source has listed, since it gets the login. It must continue the source's
//! history, and a Sentinel must announce it as the primary: a replica that someone has merely
//! detached looks the same otherwise, but gets no more writes.

use std::time::{Duration, Instant};

use super::propose::Proposer;
use super::supervisor::contact;
use super::topology::{Access, SourceError, SourceNode};
use crate::address;
use crate::client::Reply;
use crate::config::HostPort;
use crate::level::Feature;
use crate::node::overview::{Info, part};
use crate::node::runtime::importing::Standbys;
use crate::node::runtime::settings::SharedSettings;

/// Each Sentinel publishes its view here every two seconds, on every server that it monitors.
const HELLO_CHANNEL: &[u8] = b"__sentinel__:hello";
const HELLO_TIMEOUT: Duration = Duration::from_secs(3);

/// Bounds the time that a search takes.
const STANDBYS_MAX: usize = 8;

/// The servers that may take over from the one with this INFO.
pub(super) fn standbys(info: &Info) -> Standbys {
    let primary = info.get("master_host").map(|host| (host, info.text("master_port")));
    let replicas = info.numbered("slave").map(|it| (part(it, "ip"), part(it, "port")));
    // Imports and backups announce no port.
    let all = primary.into_iter().chain(replicas).filter(|it| it.1 != "0");
    let all = all.filter(|_| info.text("cluster_enabled") != "1").take(STANDBYS_MAX);
    let addresses = all.map(|(host, port)| address::join(host, port)).collect();
    Standbys { replid: info.text("master_replid").to_owned(), addresses }
}

/// If the source cannot be reached and has a successor, makes that the source.
pub(super) fn follow(proposer: &Proposer, settings: &SharedSettings) {
    let Ok(import) = proposer.import() else { return };
    let Ok((old, access)) = contact(&import, settings) else { return };
    if import.progress().is_linked || !proposer.level().has(Feature::SourceFailover) {
        return;
    }
    let Standbys { replid, addresses } = proposer.shared.importing.lock().standbys.clone();
    let access = Access { timeout: HELLO_TIMEOUT, ..access };
    let is_successor = |address: &&String| {
        let outcome = access.connect(address).and_then(|it| has_taken_over(it, &replid));
        outcome.inspect_err(|why| log::debug!("import: {why}")).unwrap_or(false)
    };
    let others = addresses.iter().filter(|it| **it != old);
    let successor = others.take_while(|_| proposer.check().is_ok()).find(is_successor);
    if let Some(HostPort { host, port }) = successor.and_then(|it| HostPort::parse(it).ok()) {
        log::warn!("import: Sentinel has replaced {old}; following {}", address::join(&host, port));
        proposer.tell_own(b"REDIRECT", &[host.as_bytes(), port.to_string().as_bytes()]);
    }
}

fn has_taken_over(mut node: SourceNode, replid: &str) -> Result<bool, SourceError> {
    let info = Info::parse(&node.text(&[b"INFO", b"replication"])?);
    let has_history =
        ["master_replid", "master_replid2"].iter().any(|it| info.get(it) == Some(replid));
    if info.text("role") != "master" || !has_history {
        return Ok(false);
    }
    node.call(&[b"SUBSCRIBE", HELLO_CHANNEL])?;
    let began = Instant::now();
    while began.elapsed() < HELLO_TIMEOUT {
        if announced_primary(&node.receive()?).is_some_and(|it| it == node.address) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A hello has the Sentinel's address, id and epoch, and the primary's name, address and epoch.
fn announced_primary(message: &Reply) -> Option<String> {
    let Reply::Array(parts) = message else { return None };
    let Reply::Bulk(hello) = parts.get(2)? else { return None };
    let fields: Vec<_> = str::from_utf8(hello).ok()?.split(',').collect();
    let [_, _, _, _, _, host, port, _] = fields[..] else { return None };
    Some(address::join(host, port))
}
