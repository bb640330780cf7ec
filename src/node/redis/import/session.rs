//! One session of an import, from the connection to the source to its loss.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::json_module::{JsonModule, field};
use super::link::Link;
use super::load::Scope;
use super::propose::{Commands, Idle, Proposer, TOO_LARGE};
use super::topology::Topology;
use super::{failover, load, preflight, stream, supervisor};
use crate::client::Reply;
use crate::config::HostPort;
use crate::engine::state::import::{Phase, Reached, Source};
use crate::node::overview::Info;
use crate::node::shared::Shared;
use crate::node::shared::mail::payloads::transfer::MEMBER_TTL_CAPABILITY;
use crate::node::shared::settings::SharedSettings;
use crate::shard::SlotSet;

/// Why a session has ended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SessionError {
    /// Another session, of this node or another one, has taken its place.
    #[error("the session is over")]
    Over,
    /// A temporary failure: a new session retries.
    #[error("{0}")]
    Lost(String),
    /// A permanent failure: the import ends.
    #[error("cannot continue: {0}")]
    Failed(String),
}

/// The first Valkey version with the snapshot format that Mayfly reads.
const VALKEY_VERSION: &[u8] = b"9.0.0";

/// The most bytes of a reply that an error message quotes.
const QUOTED_BYTES_MAX: usize = 200;

impl SessionError {
    /// `evidence` names the slots, or the command that has shown it.
    pub(crate) fn slots_moved(evidence: &str) -> Self {
        Self::Failed(format!(
            "slots are moving or have moved at the source ({evidence}); let its resharding finish, \
             and start the import again"
        ))
    }
}

pub(crate) fn run(
    shared: &Arc<Shared>,
    settings: &Arc<SharedSettings>,
) -> Result<(), SessionError> {
    in_session(shared, None, |proposer, source| {
        shared.jobs.importing.transfer.read_bytes.store(0, Ordering::Relaxed);
        shared.jobs.importing.transfer.total_bytes.store(0, Ordering::Relaxed);
        if shared.shards.own.get().is_some() {
            return supervisor::run(proposer, settings);
        }
        let (host, port) = (String::from_utf8_lossy(&source.host).into_owned(), source.port);
        let ended =
            follow(proposer, settings, (source, &HostPort { host, port }), &Scope::EVERYTHING);
        if let Err(SessionError::Lost(why)) = &ended {
            shared.jobs.importing.note_link_error(why.clone());
            failover::follow(proposer, settings);
        }
        ended
    })
}

/// Follows one primary for a shard. See [`Proposer::begin`] for `upstream`.
pub(crate) fn run_upstream(
    shared: &Arc<Shared>,
    settings: &SharedSettings,
    upstream: (u64, usize),
    primary: &HostPort,
    scope: &Scope,
) -> Result<(), SessionError> {
    in_session(shared, Some(upstream), |proposer, source| {
        follow(proposer, settings, (source, primary), scope)
    })
}

/// Runs `work` in a new session, and records how it has ended.
fn in_session(
    shared: &Arc<Shared>,
    upstream: Option<(u64, usize)>,
    work: impl FnOnce(&mut Proposer, &Source) -> Result<(), SessionError>,
) -> Result<(), SessionError> {
    let (mut proposer, import) = match Proposer::begin(shared, upstream) {
        Err(SessionError::Over) => return Ok(()),
        begun => begun?,
    };
    let Some(source) = import.source() else { return Ok(()) };
    let ended = work(&mut proposer, source);
    match &ended {
        Err(SessionError::Failed(why)) => proposer.tell_own(b"FAIL", &[why.as_bytes()]),
        // Also if an aborted unit has ended the session, since then no new leader reports it.
        _ => proposer.tell_own(b"DETACH", &[]),
    }
    ended.or_else(|error| if error == SessionError::Over { Ok(()) } else { Err(error) })
}

fn follow(
    proposer: &mut Proposer,
    settings: &SharedSettings,
    (source, address): (&Source, &HostPort),
    scope: &Scope,
) -> Result<(), SessionError> {
    let seconds: u64 = settings.get("repl-timeout").parse().unwrap_or(60);
    let reached = proposer.check()?.reached;
    log::info!("import: connecting to {address}");
    let mut link = Link::connect(
        &proposer.shared,
        proposer.session(),
        address,
        settings.locks().keys().for_replication(),
        Duration::from_secs(seconds),
    )?;
    handshake(proposer, &mut link, source)?;
    let Examined { json, info, is_unchecked } =
        examine(proposer, settings, &mut link, address, scope)?;
    let offset = (reached.offset + 1).to_string();
    let (replid, offset) = match reached.phase {
        Phase::Following => (reached.replid.as_slice(), offset.as_bytes()),
        Phase::Empty | Phase::Loading => (&b"?"[..], &b"-1"[..]),
    };
    link.send(&[b"PSYNC", replid, offset])?;
    let reply = link.line(&mut || proposer.check().map(drop))?;
    let parts: Vec<&str> = reply.split(' ').collect();
    match parts[..] {
        ["+FULLRESYNC", replid, ..] if is_unchecked => {
            failover::check_without_info(proposer, address, replid)?;
        }
        ["+FULLRESYNC" | "+CONTINUE", replid, ..] if !is_unchecked => {
            // A primary changes its id when it gets its first replica.
            replid.clone_into(&mut proposer.shared.jobs.importing.lock().standbys.replid);
        }
        _ => {}
    }
    match parts[..] {
        ["+FULLRESYNC", replid, offset] => {
            let offset = offset.parse().map_err(|_| unexpected("PSYNC", &reply))?;
            // A shard has checked all of its primaries together.
            if reached.phase != Phase::Loading && proposer.shared.shards.own.get().is_none() {
                let (address, access) = supervisor::contact(&proposer.import()?, settings)?;
                preflight::check(proposer, &access, &[(address, info)], &SlotSet::all(), false)?;
            }
            log::info!("import: reading the snapshot of {address} ({reply})");
            let replid = replid.as_bytes().to_vec();
            let loaded = load::run(proposer, &mut link, (replid, offset), scope);
            let reached = loaded.inspect_err(|error| free_memory(proposer, error, scope))?;
            stream::run(proposer, &mut link, reached, scope, json)
        }
        ["+CONTINUE", ref replid @ ..] if reached.phase == Phase::Following => {
            log::info!("import: resuming at offset {offset} ({reply})", offset = reached.offset);
            let mut reached = reached.clone();
            if let Some(replid) = replid.first() {
                reached.replid = replid.as_bytes().to_vec();
            }
            link.acknowledges = true;
            proposer.propose(reached.clone(), &Commands::default(), &mut Idle)?;
            stream::run(proposer, &mut link, reached, scope, json)
        }
        _ => Err(refused(&reply)),
    }
}

/// Deletes the start of a snapshot that did not fit, so that the nodes are not left full.
fn free_memory(proposer: &mut Proposer, error: &SessionError, scope: &Scope) {
    let has_begun = proposer.check().is_ok_and(|it| it.reached.phase == Phase::Loading);
    if has_begun && matches!(error, SessionError::Failed(why) if why == TOO_LARGE) {
        let mut commands = Commands::default();
        // The failure also ends the sessions for a shard's other slots.
        let slots = scope.slots.as_ref().map(|_| SlotSet::all());
        Scope { slots, has_functions: false, ..*scope }.flush_keys(&mut commands);
        proposer.send(Reached::default(), &commands);
    }
}

struct Examined {
    json: Option<JsonModule>,
    info: Info,
    /// It is a standalone server that refuses INFO, so its history and replicas are not known.
    is_unchecked: bool,
}

/// Reads the source's JSON module and INFO. A source that lags or has only some slots may be what
/// the operator wants, so it gets only a warning.
fn examine(
    proposer: &Proposer,
    settings: &SharedSettings,
    link: &mut Link,
    address: &HostPort,
    scope: &Scope,
) -> Result<Examined, SessionError> {
    let mut ask = |arguments: &[&[u8]]| {
        link.send(arguments)?;
        link.reply(&mut || proposer.check().map(drop))
    };
    let (mut json, is_cluster, info) = if let Reply::Bulk(text) = ask(&[b"INFO"])? {
        let text = String::from_utf8_lossy(&text);
        let info = Info::parse(&text);
        (JsonModule::in_info(&text), info.text("cluster_enabled") == "1", info)
    } else {
        // A user for replication may lack INFO, but no ACL rule can forbid HELLO.
        let hello = ask(&[b"HELLO", b"2"])?;
        let is_cluster =
            matches!(field(&hello, b"mode"), Some(Reply::Bulk(it)) if it == b"cluster");
        (JsonModule::in_hello(&hello), is_cluster, Info::default())
    };
    failover::check_history(proposer, settings, &info)?;
    if info.text("role") == "slave" && info.text("server_name") != "mayfly" {
        log::warn!("import: {address} is a replica; stop the writers at its primary to cut over");
    }
    let is_partial = is_cluster
        && scope.slots.is_none()
        && !has_one_primary(&ask(&[b"CLUSTER", b"NODES"])?, address);
    let is_unchecked = !is_cluster && info.get("role").is_none();
    let mut known = proposer.shared.jobs.importing.lock();
    known.is_partial = is_partial;
    if !is_unchecked {
        known.standbys = failover::standbys(&info);
    }
    drop(known);
    if is_partial {
        log::warn!("import: {address} has only its own slots; 'mayfly import' copies all of them");
    }
    json.iter_mut().try_for_each(|it| it.ask_setting(proposer, link))?;
    Ok(Examined { json, info, is_unchecked })
}

fn has_one_primary(nodes: &Reply, address: &HostPort) -> bool {
    let Reply::Bulk(text) = nodes else { return false };
    let topology = Topology::parse(&String::from_utf8_lossy(text), &address.to_string(), false);
    topology.is_some_and(|it| it.groups.len() == 1)
}

/// Performs the replication handshake, which announces the supported formats.
fn handshake(proposer: &Proposer, link: &mut Link, source: &Source) -> Result<(), SessionError> {
    let uses_tls = link.uses_tls();
    let mut ask = |arguments: &[&[u8]]| {
        link.send(arguments)?;
        link.line(&mut || proposer.check().map(drop))
    };
    let reply = ask(&[b"PING"]).map_err(|error| match error {
        SessionError::Lost(why) if !uses_tls => SessionError::Lost(format!(
            "{why}; if the source expects TLS, set tls-ca-cert-file and tls-replication yes"
        )),
        error => error,
    })?;
    let is_there = ["+", "-NOAUTH", "-NOPERM", "-ERR operation not permitted"];
    if !is_there.iter().any(|start| reply.starts_with(start)) {
        return Err(unexpected("PING", &reply));
    }
    let Source { user, password, .. } = source;
    if !password.is_empty() {
        let reply = match user.is_empty() {
            true => ask(&[b"AUTH", password])?,
            false => ask(&[b"AUTH", user, password])?,
        };
        if reply.starts_with('-') {
            return Err(unexpected("AUTH", &reply));
        }
    }
    let member_ttl = MEMBER_TTL_CAPABILITY.as_bytes();
    // No listening port is announced: a Sentinel that monitors the source would connect to it, and
    // might promote or reconfigure this node. A source ignores options that it does not know.
    ask(&[b"REPLCONF", b"capa", b"eof", b"capa", b"psync2", b"capa", member_ttl])?;
    // Without it, Valkey sends snapshots in an old format that has no expiring fields.
    ask(&[b"REPLCONF", b"version", VALKEY_VERSION])?;
    Ok(())
}

fn unexpected(command: &str, reply: &str) -> SessionError {
    let quoted: String = reply.chars().take(QUOTED_BYTES_MAX).collect();
    SessionError::Lost(format!("the source replied to {command} with {quoted}"))
}

/// Classifies a source's refusal to synchronise as temporary or permanent.
fn refused(reply: &str) -> SessionError {
    match unexpected("PSYNC", reply) {
        SessionError::Lost(why)
            if reply.contains("feeds no replicas") || reply.contains("unknown command") =>
        {
            SessionError::Failed(why)
        }
        error => error,
    }
}

#[test]
fn a_cluster_is_whole_only_if_it_shows_a_single_primary() {
    let address = HostPort::parse("a:1").unwrap();
    let check = |text: &str| has_one_primary(&Reply::Bulk(text.into()), &address);
    assert!(check("a :1@2 myself,master - 0 0 1 up 0-16383\nb b:1@2 slave a 0 0 1 up"));
    assert!(!check("a :1@2 myself,master - 0 0 1 up 0-9\nb b:1@2 master - 0 0 1 up 10-16383"));
    assert!(!has_one_primary(&Reply::Error("NOPERM".to_owned()), &address));
}
