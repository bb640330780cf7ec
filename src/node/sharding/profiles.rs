//! Asks the other nodes for their [profiles](crate::node::shared::clients::profiles). This runs on
//! every node that has two client ports or a zone, also in an unsharded cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Local;
use super::link::{ShardLink, Target};
use crate::node::report::info::run_id;
use crate::node::shared::Shared;
use crate::node::shared::clients::profiles::{Profile, Profiles};
use crate::node::shared::settings::Live;
use crate::numbers::Boot;
use crate::raft::types::Member;

/// How often the list of nodes is checked while it does not change, and the first backoff.
const INTERVAL: Duration = Duration::from_secs(1);

/// How often a node is asked again, since CONFIG SET can change its zone.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

const IN_FLIGHT_MAX: usize = 16;

#[derive(Default)]
pub(crate) struct ProfileWatch {
    /// By advertised address.
    nodes: BTreeMap<String, Watched>,
    /// The version of the shards and members in `nodes`, and when that was last checked.
    checked: Option<((u64, Boot), Instant)>,
    in_flight: usize,
}

struct Watched {
    id: String,
    due: Instant,
    backoff: Duration,
    request: Option<flume::Receiver<Profile>>,
}

impl ProfileWatch {
    pub(crate) fn tick(&mut self, members: &[Member], shared: &Arc<Shared>, live: &Live) {
        let version =
            (shared.shards.own.changes(), members.iter().fold(0, |all, it| all ^ it.boot));
        let is_recent = |(seen, at): (_, Instant)| seen == version && at.elapsed() < INTERVAL;
        let is_current = self.checked.is_some_and(is_recent);
        if is_current && self.in_flight == 0 {
            return;
        }
        let local = Local { shared: Arc::clone(shared), settings: live.to_shared() };
        let now = Instant::now();
        if !is_current {
            self.checked = Some((version, now));
            self.follow(wanted(members, &local), &shared.clients.profiles, now);
        }
        self.nodes
            .iter_mut()
            .for_each(|(address, node)| node.collect(address, &shared.clients.profiles, now));
        self.in_flight = self.nodes.values().filter(|node| node.request.is_some()).count();
        let due = self.nodes.iter_mut().filter(|(_, it)| it.request.is_none() && it.due <= now);
        for (address, node) in due.take(IN_FLIGHT_MAX - self.in_flight) {
            node.request = Some(ask(&local, address.clone()));
            self.in_flight += 1;
        }
    }

    /// A restarted node keeps the profile of its predecessor until it has answered.
    fn follow(&mut self, wanted: BTreeMap<String, String>, profiles: &Profiles, now: Instant) {
        let mut old = std::mem::take(&mut self.nodes);
        for (address, id) in wanted {
            let known = old.remove(&address).filter(|node| node.id == id);
            let new = Watched { id, due: now, backoff: INTERVAL, request: None };
            self.nodes.insert(address, known.unwrap_or(new));
        }
        old.keys().for_each(|address| profiles.remove(address));
    }
}

impl Watched {
    /// Takes the outcome of a request that has ended.
    fn collect(&mut self, address: &str, profiles: &Profiles, now: Instant) {
        let Some(request) = self.request.take_if(|it| it.is_disconnected()) else { return };
        if let Ok(profile) = request.try_recv() {
            profiles.insert(address, profile);
            self.backoff = REFRESH_INTERVAL;
        }
        self.due = now + self.backoff;
        self.backoff = REFRESH_INTERVAL.min(2 * self.backoff);
    }
}

/// The address and id of each node to ask.
fn wanted(members: &[Member], Local { shared, settings }: &Local) -> BTreeMap<String, String> {
    let own = Profile::own(&shared.identity, settings);
    if own.both_ports().is_none() && own.zone.is_none() {
        return BTreeMap::new();
    }
    let shard = shared.shards.own.get();
    let records = shard.iter().flat_map(|shard| shard.view().others());
    let others = records.flat_map(|record| &record.details.nodes);
    let others = others.map(|node| (node.address.clone(), node.id.clone()));
    let members = members.iter().map(|it| (it.client_address.clone(), run_id(it.boot)));
    others
        .chain(members)
        .filter(|(address, _)| *address != shared.identity.client_address)
        .collect()
}

/// The channel is closed when the request has ended.
fn ask(local: &Local, address: String) -> flume::Receiver<Profile> {
    let (sender, receiver) = flume::bounded(1);
    let started = local.spawn(async move |Local { shared, settings }| {
        let mut link: ShardLink = ShardLink::new(&shared, &settings, Target::Address(address));
        match link.call(&[b"RAFT.CLUSTER", b"PROFILE"]).await {
            // The receiver is gone if the node has left.
            Ok(reply) => _ = sender.send(Profile::read(&reply).unwrap_or_default()),
            Err(error) => log::debug!("cannot get the ports and zone of a node: {error}"),
        }
    });
    if let Err(error) = started {
        log::warn!("cannot ask a node for its ports and zone: {error}");
    }
    receiver
}
