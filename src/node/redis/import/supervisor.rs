//! A shard's import: runs a session for each primary that has some of the shard's slots.
//!
//! Once a second, it asks each primary whether it still has those slots. After a failover, the
//! session restarts at the new primary. Slots that move fail the import, because their keys
//! disappear from one stream and appear in another, which the shard may not follow.

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::load::Scope;
use super::propose::Proposer;
use super::session::{self, SessionError};
use super::topology::{Access, Group, SourceNode, Topology};
use super::{Backoff, POLL_INTERVAL, failover, preflight};
use crate::base::limits::{SHARD_NODES_MAX, SHARDS_MAX};
use crate::config::HostPort;
use crate::engine::state::import::{Import, Origin, Source};
use crate::node::overview::Info;
use crate::node::shared::settings::SharedSettings;
use crate::shard::{self, SlotSet};
use crate::sys;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The timeout for connecting to a node, and for its answer.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until the import's session ends, which ends those of the primaries too.
pub(crate) fn run(proposer: &Proposer, settings: &Arc<SharedSettings>) -> Result<(), SessionError> {
    let mut import = proposer.import()?;
    if import.upstreams().is_empty() {
        import = divide(proposer, settings, &import)?;
    }
    let follower = |(position, origin)| Follower::new(position, origin);
    let origins = import.upstreams().iter().map(|it| it.origin.clone());
    let mut followers: Vec<_> = origins.enumerate().map(follower).collect();
    loop {
        for follower in &mut followers {
            match follower.step(proposer, settings) {
                Err(SessionError::Lost(why)) => proposer.shared.jobs.importing.note_link_error(why),
                outcome => outcome?,
            }
        }
        proposer.check()?;
        thread::sleep(POLL_INTERVAL);
    }
}

/// The address that the operator has named, and the login.
pub(super) fn contact(
    import: &Import,
    settings: &SharedSettings,
) -> Result<(String, Access), SessionError> {
    let Source { host, port, user, password } = import.source().ok_or(SessionError::Over)?.clone();
    let seed = HostPort { host: String::from_utf8_lossy(&host).into_owned(), port };
    let tls = settings.locks().keys().for_replication().cloned();
    Ok((seed.to_string(), Access { user, password, tls, timeout: CHECK_TIMEOUT }))
}

/// Finds the primaries of the shard's slots, and waits until they are in the replicated state.
fn divide(
    proposer: &Proposer,
    settings: &SharedSettings,
    import: &Import,
) -> Result<Import, SessionError> {
    let (seed, access) = contact(import, settings)?;
    let topology =
        access.connect(&seed).and_then(|mut node| node.topology()).map_err(|it| it.message);
    let topology = topology.map_err(SessionError::Lost)?;
    let shard = proposer.shared.shards.own.get().ok_or(SessionError::Over)?;
    let own = shard.view().map.slots_of(shard.name());
    if topology.groups.iter().any(|it| proposer.shared.jobs.importing.is_member(&it.primary)) {
        return Err(SessionError::Failed(format!("{seed} belongs to this cluster")));
    }
    let origin = |group: &Group| Origin {
        slots: group.slots.intersection(&own),
        nodes: topology.nodes_to_ask(group),
    };
    let origins: Vec<_> =
        topology.groups.iter().map(origin).filter(|it| !it.slots.is_empty()).collect();
    if origins.len() > SHARDS_MAX {
        let why = format!("a shard can follow at most {SHARDS_MAX} primaries; add shards");
        return Err(SessionError::Failed(why));
    }
    if !Origin::partition(&origins, &own) {
        let unserved = topology.unserved().intersection(&own);
        return Err(SessionError::Lost(format!("{seed} knows no primary of slots {unserved}")));
    }
    let primaries = topology.groups.iter().filter(|it| it.slots.overlaps(&own)).filter_map(|it| {
        let info = access.connect(&it.primary).and_then(|mut node| node.text(&[b"INFO"])).ok()?;
        Some((it.primary.clone(), Info::parse(&info)))
    });
    preflight::check(
        proposer,
        &access,
        &Vec::from_iter(primaries),
        &own,
        topology.groups.len() > 1,
    )?;
    proposer.tell_own(b"DIVIDE", &[&shard::encode(&origins)]);
    loop {
        let import = proposer.import()?;
        if !import.upstreams().is_empty() {
            return Ok(import);
        }
        drop(
            proposer
                .shared
                .jobs
                .importing
                .wait(proposer.shared.jobs.importing.lock(), POLL_INTERVAL),
        );
    }
}

/// Keeps a session running at the current primary of one upstream.
struct Follower {
    position: usize,
    slots: SlotSet,
    /// The primary has only some of the source's slots.
    is_divided: bool,
    /// The nodes to ask. The first has answered last.
    nodes: Vec<String>,
    connection: Option<SourceNode>,
    /// The session's thread, and the address that it follows.
    running: Option<(JoinHandle<Result<(), SessionError>>, String)>,
    backoff: Backoff,
    due: Instant,
}

impl Follower {
    fn new(position: usize, Origin { slots, nodes }: Origin) -> Self {
        let (backoff, due) = (Backoff::default(), Instant::now());
        Self {
            position,
            slots,
            is_divided: false,
            nodes,
            connection: None,
            running: None,
            backoff,
            due,
        }
    }

    fn step(
        &mut self,
        supervisor: &Proposer,
        settings: &Arc<SharedSettings>,
    ) -> Result<(), SessionError> {
        if let Some((thread, address)) = self.running.take_if(|(thread, _)| thread.is_finished()) {
            let ended = thread.join().expect("invariant: a panic ends the process");
            if let Err(SessionError::Lost(_)) = ended {
                failover::follow(supervisor, settings);
            }
            self.due = Instant::now() + self.backoff.after(&ended);
            return ended.map_err(|error| SessionError::Lost(format!("{address}: {error}")));
        }
        if Instant::now() < self.due {
            return Ok(());
        }
        let import = supervisor.import()?;
        let (seed, access) = contact(&import, settings)?;
        let primary = self.find_primary(&seed, &access);
        if let Err(SessionError::Lost(_)) = primary {
            failover::follow(supervisor, settings);
        }
        self.due = Instant::now() + CHECK_INTERVAL;
        match (primary?, &self.running) {
            (primary, None) => self.start(supervisor, settings, primary)?,
            // The old primary may be cut off, and its connection would take long to time out.
            (primary, Some((_, followed))) if primary != *followed => {
                let session = import.upstreams()[self.position].session.to_string();
                supervisor.tell(&[b"DETACH", session.as_bytes()]);
            }
            _ => {}
        }
        Ok(())
    }

    fn start(
        &mut self,
        supervisor: &Proposer,
        settings: &Arc<SharedSettings>,
        primary: String,
    ) -> Result<(), SessionError> {
        let lost =
            |error: &dyn std::fmt::Display| SessionError::Lost(format!("{primary}: {error}"));
        let address = HostPort::parse(&primary).map_err(|error| lost(&error))?;
        // All primaries have the same functions, and deleting one twice would fail.
        let has_functions = self.position == 0;
        let layout = supervisor.shared.shards.own.get().ok_or(SessionError::Over)?.layout();
        let scope = Scope {
            slots: Some(self.slots.clone()),
            has_functions,
            layout,
            is_divided: self.is_divided,
        };
        let (shared, settings) = (Arc::clone(&supervisor.shared), Arc::clone(settings));
        let upstream = (supervisor.session(), self.position);
        let follow = move || session::run_upstream(&shared, &settings, upstream, &address, &scope);
        let thread = sys::spawn("import", follow).map_err(|error| lost(&error))?;
        self.backoff.begin();
        self.running = Some((thread, primary));
        Ok(())
    }

    /// The address of the node that says itself that it is the primary of all these slots.
    fn find_primary(&mut self, seed: &str, access: &Access) -> Result<String, SessionError> {
        let mut queue: Vec<String> = self.nodes.iter().cloned().chain([seed.to_owned()]).collect();
        let (mut asked, mut failure) = (Vec::new(), None);
        queue.reverse();
        while let Some(address) = queue.pop().filter(|_| asked.len() <= 2 * SHARD_NODES_MAX) {
            if asked.contains(&address) {
                continue;
            }
            asked.push(address.clone());
            let Ok(topology) = self.ask(&address, access).map_err(|it| failure.get_or_insert(it))
            else {
                continue;
            };
            match topology.groups.iter().find(|it| it.slots.overlaps(&self.slots)) {
                Some(group) if group.is_own => {
                    let gone = self.slots.without(&group.slots);
                    let moved = gone.union(&topology.moving.intersection(&self.slots));
                    if !moved.is_empty() {
                        return Err(SessionError::slots_moved(&format!("slots {moved}")));
                    }
                    self.is_divided = group.slots != SlotSet::all();
                    self.nodes = topology.nodes_to_ask(group);
                    return Ok(group.primary.clone());
                }
                Some(group) => queue.push(group.primary.clone()),
                None => {}
            }
        }
        let unowned = || format!("no node is the primary of slots {}", self.slots);
        Err(SessionError::Lost(failure.unwrap_or_else(unowned)))
    }

    fn ask(&mut self, address: &str, access: &Access) -> Result<Topology, String> {
        let kept = self.connection.take().filter(|it| it.address == address);
        let mut node = kept.map_or_else(|| access.connect(address), Ok).map_err(|it| it.message)?;
        let topology = node.topology().map_err(|it| it.message)?;
        self.connection = Some(node);
        Ok(topology)
    }
}
