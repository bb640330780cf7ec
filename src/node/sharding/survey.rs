//! Asks the seeds what they know, before a new or recovered shard talks to any other.
//!
//! Command lines go stale, so a shard that owns slots may be in no list of seeds. Such a survivor
//! keeps probing the addresses of the shards that it has lost, and [calls](call) the cluster that
//! starts there. It then counts as a seed, unless the new shard may belong to another cluster.

use std::time::{Duration, Instant};

use super::link::LinkError;
use super::seeds::{self, Seed};
use super::{Local, rivals};
use crate::node::shared::shards::bus::Leadership;
use crate::numbers::ClusterId;
use crate::shard::{Record, Request, Shard, View};

/// How long to wait for seeds that are down if no member answers. They may be restarting.
const ABSENT_SEED_TIMEOUT: Duration = Duration::from_secs(3);

/// How long to wait for a survivor's call if no member answers. It spans several of its probes.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) const HAS_LOST_NAMESAKES: &str = "has lost shards with these names";

#[derive(Default)]
pub(super) struct Survey {
    started: Option<Instant>,
    first_answer: Option<Instant>,
}

/// The shard that asks.
pub(super) struct Asker<'a> {
    pub(crate) name: &'a str,
    /// It has initial slots or an old map, either of which may be out of date.
    pub(crate) may_claim: bool,
    /// Its view, after a forced recovery.
    pub(crate) recovered: Option<&'a View>,
}

#[derive(Default)]
pub(super) struct Findings {
    /// Each shard that has answered, with the address of one of its nodes. Members come first.
    pub(crate) shards: Vec<(String, Box<Shard>)>,
    pub(crate) has_seeds: bool,
}

impl Findings {
    /// The address of a shard that has joined.
    pub(crate) fn member(&self) -> Option<&str> {
        self.shards.first().filter(|(_, it)| it.view().has_joined).map(|(address, _)| &**address)
    }

    /// That shard's view.
    pub(crate) fn member_view(&self) -> Option<&View> {
        self.shards.first().map(|(_, it)| it.view()).filter(|it| it.has_joined)
    }
}

impl Survey {
    /// A survey that does not wait for a first answer. Before a shard has admitted its nodes, they
    /// cannot be told from absent seeds.
    pub(crate) fn before_loading() -> Self {
        Self { started: None, first_answer: Some(Instant::now()) }
    }

    /// Asks every seed once. The error says what the shard must wait for.
    pub(crate) async fn run(
        &mut self,
        local: &Local,
        leadership: &Leadership,
        asker: &Asker<'_>,
    ) -> Result<Findings, String> {
        let elapsed = self.started.get_or_insert_with(Instant::now).elapsed();
        let is_recovered = asker.recovered.is_some();
        let (mut found, mut answered, mut missing) = (Findings::default(), Vec::new(), Vec::new());
        let caller = caller(local, leadership.cluster, asker).await;
        for (address, answer) in ask_all(local, leadership, caller.clone().unwrap_or(None)).await {
            found.has_seeds |= !matches!(answer, Ok(Seed::Own));
            match answer {
                Ok(Seed::Unsharded) if !is_recovered => {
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
                Ok(Seed::Busy(cluster, error)) => {
                    missing.push((address, Doubt::Runs(Some(cluster)), error))
                }
                Ok(Seed::Recovering(cluster, name)) => {
                    // Two recovered shards must not wait for each other.
                    let is_known = asker.recovered.is_some_and(|it| it.shard(&name).is_some());
                    let doubt = if is_known { Doubt::None } else { Doubt::Runs(Some(cluster)) };
                    missing.push((address, doubt, format!("shard '{name}' is being recovered")));
                }
                Ok(Seed::CutOff(error)) => missing.push((address, Doubt::MayRun, error)),
                Err(LinkError::Refused(error)) if error.starts_with("NOAUTH") => {
                    missing.push((address, Doubt::Runs(None), error));
                }
                Err(error) => missing.push((address, Doubt::None, error.to_string())),
            }
        }
        found.shards.sort_by_key(|(_, shard)| !shard.view().has_joined);
        if found.member().is_some() {
            return Ok(found);
        }
        // Another of the new shards may have the caller among its seeds.
        if let Err((cluster, obstacle)) = caller {
            let mut known = found.shards.iter().flat_map(|(_, it)| it.view().members());
            known.find(|it| it.incarnation.cluster == cluster).ok_or(obstacle)?;
        }
        if !answered.is_empty() || is_recovered {
            self.first_answer.get_or_insert_with(Instant::now);
        }
        missing.retain(
            |(_, doubt, _)| !matches!(doubt, Doubt::Runs(Some(it)) if answered.contains(it)),
        );
        self.check_missing(local, asker, &found, &missing)?;
        if asker.may_claim && elapsed < CALL_TIMEOUT {
            return Err("any running shard that knows this one".to_owned());
        }
        Ok(found)
    }

    /// Fails while the shard must wait for seeds that have not answered. Each comes with its
    /// address and its error.
    fn check_missing(
        &self,
        local: &Local,
        asker: &Asker<'_>,
        found: &Findings,
        missing: &[(String, Doubt, String)],
    ) -> Result<(), String> {
        let waited = self.first_answer.map_or(Duration::ZERO, |at| at.elapsed());
        let runs = missing.iter().any(|(_, doubt, _)| matches!(doubt, Doubt::Runs(_)));
        if !missing.is_empty() && waited <= ABSENT_SEED_TIMEOUT || runs && asker.recovered.is_none()
        {
            let errors: Vec<_> = missing.iter().map(|(.., error)| error.as_str()).collect();
            return Err(format!("a node of another shard ({})", errors.join("; ")));
        }
        let timeout = local.settings.get("shard-seed-timeout").parse().unwrap_or(0);
        if (1..=waited.as_secs()).contains(&timeout) {
            return Ok(());
        }
        // The shards in these views are awaited anyway, or else their successors.
        let views = found.shards.iter().map(|(_, it)| it.view()).chain(asker.recovered);
        let known: Vec<_> = views.flat_map(View::members).collect();
        let peers = local.settings.get("peers");
        let is_unknown = |(address, doubt, _): &&(String, Doubt, String)| {
            let is_its_shard = |it: &&Record| {
                *doubt == Doubt::Runs(Some(it.incarnation.cluster))
                    || it.details.nodes.iter().any(|node| node.address == *address)
            };
            *doubt != Doubt::None
                && !known.iter().any(is_its_shard)
                && !peers.split([',', ' ']).any(|peer| peer == address)
        };
        missing.iter().find(is_unknown).map_or(Ok(()), |(.., error)| {
            Err(format!(
                "a seed that may own slots ({error}); if it is gone for good, send CONFIG SET \
                 shard-seed-timeout 3 to {}",
                local.shared.identity.client_address
            ))
        })
    }
}

/// Whether a seed that has not answered may belong to a shard that owns slots.
#[derive(PartialEq)]
enum Doubt {
    /// No: without a process, for example, there is no data.
    None,
    MayRun,
    /// A node runs there, as a member of this Raft cluster.
    Runs(Option<ClusterId>),
}

/// The answers of the seeds, and those of the caller's nodes that still belong to it.
async fn ask_all(
    local: &Local,
    leadership: &Leadership,
    caller: Option<Record>,
) -> Vec<(String, Result<Seed, LinkError>)> {
    let own = leadership.cluster;
    let ask = async |addresses: Vec<String>| {
        let answers = seeds::for_each(local, &addresses, async move |local, address| {
            seeds::ask(&mut local.link_to(address), own).await
        })
        .await;
        addresses.into_iter().zip(answers)
    };
    let listed =
        local.shared.shards.bus.options.iter().flat_map(|it| &it.seeds).map(ToString::to_string);
    let is_remote = |seed: &String| leadership.nodes.iter().all(|node| node.address != *seed);
    let mut all: Vec<_> = ask(listed.filter(is_remote).collect()).await.collect();
    if let Some(Record { details, incarnation, .. }) = caller {
        let answers = ask(details.nodes.into_iter().map(|node| node.address).collect()).await;
        all.extend(answers.filter(|(_, answer)| match answer {
            Ok(Seed::Shard(it)) => it.view().own().incarnation.cluster == incarnation.cluster,
            Ok(Seed::Busy(cluster, _) | Seed::Recovering(cluster, _)) => {
                *cluster == incarnation.cluster
            }
            _ => false,
        }));
    }
    all
}

/// The shard that has called, if it has lost a shard of this name and all other initial shards.
///
/// If one of those still runs, a new shard needs no call: it either waits for that very shard, or
/// belongs to another cluster and has only inherited an address.
///
/// If one of them has not come back at its old place, this may be a new cluster as well as the old
/// one. A wrong guess would merge two clusters or split one, so the operator must decide. The
/// error then has the caller and the obstacle.
async fn caller(
    local: &Local,
    own: ClusterId,
    asker: &Asker<'_>,
) -> Result<Option<Record>, (ClusterId, String)> {
    let Some((view, lost)) = local.shared.shards.bus.last_call() else { return Ok(None) };
    if view.shard(asker.name).is_none_or(|it| it.incarnation.cluster != lost) {
        return Ok(None);
    }
    let options = local.shared.shards.bus.options.iter().filter(|_| asker.recovered.is_none());
    let mut absent = None;
    for name in options.flat_map(|it| &it.initial_shards).filter(|it| *it != asker.name) {
        let Some(record) = view.shard(name) else { return Ok(None) };
        if seeds::check_gone(local, record, own).await.is_err() {
            return Ok(None);
        }
        if !record.is_removed && !is_in_its_place(local, record, own).await {
            absent = Some(name);
        }
    }
    let (caller, Some(name)) = (view.own(), absent) else { return Ok(Some(view.own().clone())) };
    let address = caller.details.nodes.first().map_or("", |it| &it.address);
    let obstacle = format!(
        "shard '{name}' at its old address: the cluster at {address} {HAS_LOST_NAMESAKES}. To take \
         their place, add that address to --shard-seeds; for a new cluster, use another port"
    );
    Err((caller.incarnation.cluster, obstacle))
}

/// Whether an address of a lost shard is a seed, or has a new shard.
async fn is_in_its_place(local: &Local, lost: &Record, own: ClusterId) -> bool {
    let addresses = Vec::from_iter(lost.details.nodes.iter().map(|it| it.address.clone()));
    let mut listed = local.shared.shards.bus.options.iter().flat_map(|it| &it.seeds);
    let has_shard = async move |local: &Local, address: &str| {
        let answer = seeds::ask(&mut local.link_to(address), own).await;
        !matches!(answer, Err(_) | Ok(Seed::Own | Seed::Unsharded | Seed::CutOff(_)))
    };
    listed.any(|seed| addresses.contains(&seed.to_string()))
        || seeds::for_each(local, &addresses, has_shard).await.contains(&true)
}

/// Makes this shard known to a new cluster that has taken an address of the cluster `lost`. If
/// that has already joined, it may serve slots of this one.
///
/// The request names `lost` as its recipient, so every release refuses it and changes nothing.
pub(super) async fn call(local: &Local, address: &str, lost: ClusterId) -> Result<(), LinkError> {
    let (view, mut link) = (local.shard()?.view().clone(), local.link_to(address));
    if !view.has_map() || view.own().is_removed {
        return Ok(());
    }
    match seeds::ask(&mut link, lost).await? {
        Seed::Enrolling(_) | Seed::Busy(..) | Seed::Recovering(..) => {
            link.apply(&Request::Learn { view, to: Some(lost) }).await?;
        }
        Seed::Shard(other) => rivals::confront(local, other.view()).await,
        Seed::Own | Seed::Unsharded | Seed::CutOff(_) => {}
    }
    Ok(())
}
