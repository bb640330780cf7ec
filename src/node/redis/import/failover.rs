//! Follows a standalone source through a Sentinel failover.
//!
//! Sentinels do not reconfigure this cluster, so it has to find the new primary itself. That must
//! be a server which the source has listed, since it gets the login. It must continue the source's
//! history, and a Sentinel must announce it as the primary: a replica that someone has merely
//! detached looks the same otherwise, but gets no more writes.
//!
//! A primary that restarts does not know that it has been replaced, and may have lost its data. Its
//! new history is therefore copied only if this node knows the former replicas, and nothing points
//! to a successor. Finding that out takes INFO.
//!
//! Sentinels are kept from steering the cluster because they might promote it. Listening to their
//! announcements on the replicas needs neither their addresses nor their password.

use std::time::{Duration, Instant};

use super::propose::Proposer;
use super::session::SessionError;
use super::supervisor::contact;
use super::topology::{Access, SourceError, SourceNode};
use crate::base::address;
use crate::client::Reply;
use crate::config::HostPort;
use crate::engine::state::import::Phase;
use crate::net::resolve::resolve;
use crate::node::overview::{Info, part};
use crate::node::shared::settings::SharedSettings;
use crate::node::shared::status::importing::Standbys;

/// Each Sentinel publishes its view here every two seconds, on every server that it monitors.
const HELLO_CHANNEL: &[u8] = b"__sentinel__:hello";
const HELLO_TIMEOUT: Duration = Duration::from_secs(3);

/// Bounds the time that a search takes.
const STANDBYS_MAX: usize = 8;

const REMEDY: &str = "if such a server has taken over, run 'mayfly import' with it as the source, \
     and otherwise send REPLICAOF NO ONE and start again with --flush";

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

/// After a failure: if the source has a successor, makes that the source.
pub(super) fn follow(proposer: &Proposer, settings: &SharedSettings) {
    let Ok(search) = Search::new(proposer, settings) else { return };
    if let Some(HostPort { host, port }) =
        search.successor().and_then(|it| HostPort::parse(it).ok())
    {
        let (old, new) = (&search.source, address::join(&host, port));
        log::warn!("import: Sentinel has replaced {old}; following {new}");
        proposer.tell_own(b"REDIRECT", &[host.as_bytes(), port.to_string().as_bytes()]);
    }
}

/// Fails if the source, whose INFO this is, has a new history and may have been replaced.
pub(super) fn check_history(
    proposer: &Proposer,
    settings: &SharedSettings,
    info: &Info,
) -> Result<(), SessionError> {
    let Some(replid) = info.get("master_replid").filter(|_| info.text("cluster_enabled") != "1")
    else {
        return Ok(());
    };
    let (search, reached) = (Search::new(proposer, settings)?, proposer.check()?.reached);
    let source = &search.source;
    if replid != search.standbys.replid
        && let Some(successor) = search.successor()
    {
        return Err(SessionError::Lost(format!("Sentinel has replaced {source} with {successor}")));
    }
    let copied = String::from_utf8_lossy(&reached.replid);
    if reached.phase != Phase::Following
        || info.text("role") != "master"
        || has_history(info, &copied)
    {
        return Ok(());
    }
    // A replica is either promoted soon, or copies the new history too.
    let holder = search.find_standby(|node| Ok(has_history(&replication(node)?, &copied)));
    let reason = holder.map(|it| format!("{it} still has the old one")).or_else(|| {
        // This needs no list of replicas, which a new leader lacks.
        let is_other = |it: &str| !is_same_server(it, source);
        let other = search.access.connect(source).and_then(|mut it| listen(&mut it, is_other));
        other.ok().flatten().map(|it| format!("Sentinel names {it} as the primary"))
    });
    // The list is of the new history if an earlier attempt has passed this check.
    let knows_replicas = [&*copied, replid].contains(&&*search.standbys.replid);
    // A server that the operator has just named is meant to replace the data.
    let is_in_doubt = !knows_replicas && proposer.import()?.progress().units > 0;
    let unknown = || "this leader does not know whether a former replica has the old one".into();
    reason.or_else(|| is_in_doubt.then(unknown)).map_or(Ok(()), |reason| {
        Err(SessionError::Lost(format!(
            "{source} has an unrelated history, but {reason}; {REMEDY}"
        )))
    })
}

/// Takes the place of [`check_history`] for a source that refuses INFO, and offers a snapshot of
/// the history `replid`.
pub(super) fn check_without_info(
    proposer: &Proposer,
    source: &HostPort,
    replid: &str,
) -> Result<(), SessionError> {
    let reached = proposer.check()?.reached;
    // A server that the operator has just named is meant to replace the data.
    if reached.phase != Phase::Following
        || reached.replid == replid.as_bytes()
        || proposer.import()?.progress().units == 0
    {
        return Ok(());
    }
    Err(SessionError::Lost(format!(
        "{source} has an unrelated history, and its user needs +info to look for a successor; \
         {REMEDY}"
    )))
}

struct Search<'a> {
    proposer: &'a Proposer,
    source: String,
    access: Access,
    standbys: Standbys,
}

impl<'a> Search<'a> {
    fn new(proposer: &'a Proposer, settings: &SharedSettings) -> Result<Self, SessionError> {
        let (source, access) = contact(&proposer.import()?, settings)?;
        let standbys = proposer.shared.jobs.importing.lock().standbys.clone();
        Ok(Self { proposer, source, access: Access { timeout: HELLO_TIMEOUT, ..access }, standbys })
    }

    fn successor(&self) -> Option<&String> {
        self.find_standby(|node| {
            let (info, address) = (replication(node)?, node.address.clone());
            Ok(info.text("role") == "master"
                && has_history(&info, &self.standbys.replid)
                && listen(node, |it| is_same_server(it, &address))?.is_some())
        })
    }

    fn find_standby(
        &self,
        is_wanted: impl Fn(&mut SourceNode) -> Result<bool, SourceError>,
    ) -> Option<&String> {
        let others = self.standbys.addresses.iter().filter(|it| **it != self.source);
        others.take_while(|_| self.proposer.check().is_ok()).find(|address| {
            let outcome = self.access.connect(address).and_then(|mut it| is_wanted(&mut it));
            outcome.inspect_err(|why| log::debug!("import: {why}")).unwrap_or(false)
        })
    }
}

fn replication(node: &mut SourceNode) -> Result<Info, SourceError> {
    Ok(Info::parse(&node.text(&[b"INFO", b"replication"])?))
}

fn has_history(info: &Info, replid: &str) -> bool {
    ["master_replid", "master_replid2"].iter().any(|it| info.get(it) == Some(replid))
}

/// Sentinel may announce the address of a server that goes by its host name, or the reverse.
fn is_same_server(first: &str, second: &str) -> bool {
    first == second || {
        let addresses = resolve(first);
        resolve(second).iter().any(|it| addresses.contains(it))
    }
}

/// Waits for a Sentinel of this server to announce a wanted primary.
fn listen(
    node: &mut SourceNode,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Option<String>, SourceError> {
    node.call(&[b"SUBSCRIBE", HELLO_CHANNEL])?;
    let began = Instant::now();
    while began.elapsed() < HELLO_TIMEOUT {
        if let Some(primary) = announced_primary(&node.receive()?).filter(|it| is_wanted(it)) {
            return Ok(Some(primary));
        }
    }
    Ok(None)
}

/// A hello has the Sentinel's address, id and epoch, and the primary's name, address and epoch.
fn announced_primary(message: &Reply) -> Option<String> {
    let Reply::Array(parts) = message else { return None };
    let Reply::Bulk(hello) = parts.get(2)? else { return None };
    let fields: Vec<_> = str::from_utf8(hello).ok()?.split(',').collect();
    let [_, _, _, _, _, host, port, _] = fields[..] else { return None };
    Some(address::join(host, port))
}
