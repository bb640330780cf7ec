//! Asks the seeds what they know, before a new or recovered shard talks to any other.
//!
//! Command lines go stale, so a shard that owns slots may be in no list of seeds. Such a survivor
//! keeps probing the addresses of the shards that it has lost, and [calls](call) the cluster that
//! starts there. It then counts as a seed.

use std::time::{Duration, Instant};

use super::Local;
use super::link::LinkError;
use super::seeds::{self, Seed};
use crate::node::runtime::bus::Leadership;
use crate::numbers::ClusterId;
use crate::shard::{Record, Request, Shard};

/// How long to wait for unreachable seeds if no member answers. One of them may be a member.
const SILENT_SEED_TIMEOUT: Duration = Duration::from_secs(3);

/// How long to wait for a survivor's call if no member answers. It spans several of its probes.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Survey {
    started: Option<Instant>,
    first_answer: Option<Instant>,
}

/// The shard that asks.
pub(super) struct Asker<'a> {
    pub name: &'a str,
    /// It has initial slots or an old map, either of which may be out of date.
    pub may_claim: bool,
    /// It holds data, so it cannot be restarted with other seeds, and waits for none for long.
    pub is_recovered: bool,
}

#[derive(Default)]
pub(super) struct Findings {
    /// Each shard that has answered, with the address of one of its nodes. Members come first.
    pub shards: Vec<(String, Box<Shard>)>,
    pub has_seeds: bool,
}

impl Findings {
    /// The address of a shard that has joined.
    pub fn member(&self) -> Option<&str> {
        self.shards.first().filter(|(_, it)| it.view().has_joined).map(|(address, _)| &**address)
    }
}

impl Survey {
    /// Asks every seed once. The error says what the shard must wait for.
    pub fn run(
        &mut self,
        local: &Local,
        leadership: &Leadership,
        asker: &Asker<'_>,
    ) -> Result<Findings, String> {
        let elapsed = self.started.get_or_insert_with(Instant::now).elapsed();
        let (mut found, mut answered) = (Findings::default(), Vec::new());
        let (mut silent, mut running) = (Vec::new(), Vec::new());
        for (address, answer) in ask_all(local, leadership, asker) {
            found.has_seeds |= !matches!(answer, Ok(Seed::Own));
            match answer {
                Ok(Seed::Unsharded) if !asker.is_recovered => {
                    return Err(format!("'mayfly shard enable' at {address}"));
                }
                Ok(Seed::Own | Seed::Unsharded) => {}
                Ok(Seed::Enrolling(cluster)) => answered.push(cluster),
                Ok(Seed::Shard(shard)) => {
                    let cluster = shard.view().own().incarnation.cluster;
                    if !answered.contains(&cluster) {
                        answered.push(cluster);
                        found.shards.push((address, shard));
                    }
                }
                Ok(Seed::Busy(cluster, error)) => running.push((Some(cluster), error)),
                Err(LinkError::Refused(error)) if error.starts_with("NOAUTH") => {
                    running.push((None, error));
                }
                Err(error) => silent.push(error.to_string()),
            }
        }
        found.shards.sort_by_key(|(_, shard)| !shard.view().has_joined);
        if found.member().is_some() {
            return Ok(found);
        }
        if !answered.is_empty() || asker.is_recovered {
            self.first_answer.get_or_insert_with(Instant::now);
        }
        // A cluster that runs but cannot answer may own slots, however long that lasts.
        running.retain(|(cluster, _)| cluster.is_none_or(|it| !answered.contains(&it)));
        let has_waited = self.first_answer.is_some_and(|at| at.elapsed() > SILENT_SEED_TIMEOUT)
            && (running.is_empty() || asker.is_recovered);
        let errors: Vec<_> = running.into_iter().map(|(_, error)| error).chain(silent).collect();
        if !errors.is_empty() && !has_waited {
            return Err(format!("a node of another shard ({})", errors.join("; ")));
        }
        if asker.may_claim && elapsed < CALL_TIMEOUT {
            return Err("any running shard that knows this one".to_owned());
        }
        Ok(found)
    }
}

/// The answers of the seeds, and those of the caller's nodes that still belong to it.
fn ask_all(
    local: &Local,
    leadership: &Leadership,
    asker: &Asker<'_>,
) -> Vec<(String, Result<Seed, LinkError>)> {
    let own = leadership.cluster;
    let ask = |addresses: Vec<String>| {
        let answers = seeds::for_each(local, &addresses, move |local, address| {
            seeds::ask(&mut local.link_to(address), own)
        });
        addresses.into_iter().zip(answers)
    };
    let listed = local.shared.bus.options.iter().flat_map(|it| &it.seeds).map(ToString::to_string);
    let is_remote = |seed: &String| leadership.nodes.iter().all(|node| node.address != *seed);
    let mut all: Vec<_> = ask(listed.filter(is_remote).collect()).collect();
    if let Some(Record { details, incarnation, .. }) = caller(local, own, asker) {
        let answers = ask(details.nodes.into_iter().map(|node| node.address).collect());
        all.extend(answers.filter(|(_, answer)| match answer {
            Ok(Seed::Shard(it)) => it.view().own().incarnation.cluster == incarnation.cluster,
            Ok(Seed::Busy(cluster, _)) => *cluster == incarnation.cluster,
            _ => false,
        }));
    }
    all
}

/// The shard that has called, if it has lost a shard of this name and all other initial shards.
///
/// If one of those still runs, a new shard needs no call: it either waits for that very shard, or
/// belongs to another cluster and has only inherited an address.
fn caller(local: &Local, own: ClusterId, asker: &Asker<'_>) -> Option<Record> {
    let (view, lost) = local.shared.bus.last_call()?;
    let options = local.shared.bus.options.iter().filter(|_| !asker.is_recovered);
    let mut initial = options.flat_map(|it| &it.initial_shards).filter(|it| *it != asker.name);
    let is_gone = |record| seeds::check_gone(local, record, own).is_ok();
    let is_meant = view.shard(asker.name)?.incarnation.cluster == lost
        && initial.all(|name| view.shard(name).is_some_and(is_gone));
    is_meant.then(|| view.own().clone())
}

/// Makes this shard known to a new cluster that has taken an address of the cluster `lost`.
///
/// The request names `lost` as its recipient, so every release refuses it and changes nothing.
pub(super) fn call(local: &Local, address: &str, lost: ClusterId) -> Result<(), LinkError> {
    let (view, mut link) = (local.shard()?.view().clone(), local.link_to(address));
    if view.has_map()
        && !view.own().is_removed
        && let Seed::Enrolling(_) | Seed::Busy(..) = seeds::ask(&mut link, lost)?
    {
        link.apply(&Request::Learn { view, to: Some(lost) })?;
    }
    Ok(())
}
