//! `mayfly shard remove --accept-data-loss`: gives the slots of lost shards to the others, empty.
//!
//! The tool runs the state machine of a placeholder for each lost shard, and carries its messages.
//! To the others, the shard has restarted and is then removed, and an interrupted run is one more
//! loss. See the rules L1 to L3 of the [specification](crate::shard::specification).

use std::time::{SystemTime, UNIX_EPOCH};

use super::plan::{Layout, Move, Picture, plan};
use super::rebalance::{read_all, show_layout, survey};
use super::remove::unknown;
use crate::cli::job::console::Console;
use crate::cli::job::links::Links;
use crate::cli::job::{Error, Result, count, random_id};
use crate::node::overview::Info;
use crate::shard::{self, Enrollment, Incarnation, Record, Request, Shard, SlotSet, View};

pub(crate) fn run(console: &Console<'_>, links: &mut Links<'_>, names: &[String]) -> Result {
    let (picture, lost) = console.persist(|| find_lost(links, names))?;
    if lost.is_empty() {
        console.say("Nothing to remove.");
        return Ok(());
    }
    for name in &lost {
        let slots = picture.member_states().map(|it| it.view().map.slots_of(name).len()).max();
        let slots = slots.filter(|it| *it > 0).map_or("slots".to_owned(), |it| count(it, "slot"));
        console.say(format!(
            "Plan: abandon shard '{name}' and all its keys. The others take over its {slots}."
        ));
    }
    console.say(
        "Make sure that its nodes have stopped. If they are only cut off, they serve the same \
         slots and grant the same locks until they reach another shard.",
    );
    if !console.confirm("Lose this data?")? {
        return Ok(());
    }
    // A shard may have come back while the question was open.
    let (picture, lost) = console.persist(|| find_lost(links, &lost))?;
    let mut all = Placeholders::enroll(&picture, &lost)?;
    all.gossip_until(console, links, |it| it.view().has_joined)?;
    for Move { source, target, slots } in all.moves(&lost) {
        let at = lost.iter().position(|it| *it == source).expect("invariant: only these move");
        all.hand_over(console, links, at, (target, slots))?;
    }
    for placeholder in &mut all.lost {
        apply(placeholder, &Request::Remove { name: placeholder.name().to_owned() })?;
    }
    all.gossip_until(console, links, |_| true)?;
    lost.iter().for_each(|name| console.say(format!("Removed shard '{name}'.")));
    show_layout(console, &survey(console, links, |_| Ok(Vec::new()))?.1);
    Ok(())
}

/// Returns those of `names` that have not been removed yet. Fails unless they are gone, and all
/// other shards are up.
fn find_lost(links: &mut Links<'_>, names: &[String]) -> Result<(Picture, Vec<String>)> {
    let picture = read_all(links)?;
    let awaited: Vec<&str> = picture.member_states().flat_map(Shard::awaited).collect();
    let mut lost = Vec::new();
    for name in names {
        match picture.record(name) {
            _ if lost.contains(name) => continue,
            Some(record) if record.is_removed => continue,
            Some(record) => check_gone(links, &picture, record)?,
            None if awaited.contains(&name.as_str()) => {}
            None => return Err(unknown(name, &picture)),
        }
        lost.push(name.clone());
    }
    let pending = |why: String| Error::Pending(format!("{why}; start it, or abandon it too"));
    picture.check_up(&lost).map_err(|obstacle| pending(obstacle.to_string()))?;
    let is_missing =
        |name: &&str| picture.record(name).is_none() && !lost.iter().any(|it| it == name);
    if let Some(name) = awaited.into_iter().find(is_missing) {
        return Err(pending(format!("shard '{name}' has not started")));
    }
    if let Some(state) = picture.member_states().find(|it| it.is_discovering()) {
        return Err(Error::Pending(format!("shard '{}' is waiting for its seeds", state.name())));
    }
    if picture.member_states().next().is_none() {
        return Err(Error::Failed("at least one shard must remain".to_owned()));
    }
    Ok((picture, lost))
}

fn check_gone(links: &Links<'_>, picture: &Picture, record: &Record) -> Result {
    let name = &record.name;
    if picture.state(name).is_some() {
        let advice = "remove it without --accept-data-loss, which keeps its keys";
        return Err(Error::Failed(format!("shard '{name}' is running; {advice}")));
    }
    for address in record.details.nodes.iter().map(|it| &it.address) {
        let info = links.connect(address).and_then(|mut it| it.text(&[b"INFO", b"raft"]));
        let cluster = |info: String| u128::from_str_radix(Info::parse(&info).text("raft_dbid"), 16);
        if info.is_ok_and(|info| cluster(info) == Ok(record.incarnation.cluster)) {
            return Err(Error::Failed(format!(
                "a node of shard '{name}' still runs at {address}; recover the shard from it (see \
                 'mayfly status'), or stop it"
            )));
        }
    }
    // It may be this tool that is cut off.
    let reaches = |it: &&Shard| it.view().shard(name).is_some() && it.is_reachable(name);
    picture.member_states().find(reaches).map_or(Ok(()), |it| {
        Err(Error::Pending(format!("shard '{}' still reaches shard '{name}'", it.name())))
    })
}

struct Placeholders {
    lost: Vec<Shard>,
    /// The names and Raft clusters of the other shards.
    survivors: Vec<(String, u128)>,
}

impl Placeholders {
    fn enroll(picture: &Picture, names: &[String]) -> Result<Self> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(1, |it| it.as_secs());
        let taken: SlotSet = picture.members().flat_map(|it| it.initial_slots.ranges()).collect();
        let (mut spare, mut lost) = (taken.complement(), Vec::new());
        for name in names {
            let (cluster, mut state) = (random_id()?, None);
            let how = match picture.record(name) {
                Some(record) => Enrollment::placeholder(record, cluster, now),
                None => {
                    let incarnation = Incarnation { number: now, cluster };
                    Enrollment::unknown_placeholder(name, incarnation, std::mem::take(&mut spare))
                }
            };
            shard::apply(&mut state, &Request::Enroll(how)).map_err(failed)?;
            lost.extend(state);
        }
        let survivors = picture.member_states().map(|it| it.view().own());
        let survivors = survivors.map(|it| (it.name.clone(), it.incarnation.cluster)).collect();
        Ok(Self { lost, survivors })
    }

    /// Exchanges views with all shards, until they have joined and each placeholder `is_done`.
    fn gossip_until(
        &mut self,
        console: &Console<'_>,
        links: &mut Links<'_>,
        is_done: impl Fn(&Shard) -> bool,
    ) -> Result {
        console.persist(|| {
            let own: Vec<View> = self.lost.iter().map(|it| it.view().clone()).collect();
            let mut views = Vec::new();
            for placeholder in &mut self.lost {
                for (name, cluster) in &self.survivors {
                    let (view, to) = (placeholder.view().clone(), Some(*cluster));
                    let answer = links.apply(name, &Request::Learn { view, to })?;
                    learn(placeholder, answer.clone())?;
                    views.push(answer);
                }
                // The survivors come first, or the placeholders could join among themselves.
                own.iter().try_for_each(|view| learn(placeholder, view.clone()))?;
            }
            let agrees = |view: &View| self.lost.iter().all(|it| it.view().map == view.map);
            match views.iter().all(|it| it.has_joined && agrees(it))
                && self.lost.iter().all(&is_done)
            {
                true => Ok(()),
                false => Err(Error::Pending("the shards do not agree on the slot map yet".into())),
            }
        })
    }

    fn moves(&self, lost: &[String]) -> Vec<Move> {
        let Some(view) = self.lost.first().map(Shard::view) else { return Vec::new() };
        let names = self.survivors.iter().map(|(name, _)| name).chain(lost);
        let mut layout: Layout = names.map(|it| (it.clone(), view.map.slots_of(it))).collect();
        // A plan needs an owner for each slot. Those of a survivor stay where they are.
        let unowned = SlotSet::from_iter(layout.values().flat_map(SlotSet::ranges)).complement();
        layout.entry(self.survivors[0].0.clone()).and_modify(|it| *it = it.union(&unowned));
        let mut moves = plan(&layout, lost);
        moves.retain(|it| lost.contains(&it.source));
        moves
    }

    /// A migration without any unit.
    fn hand_over(
        &mut self,
        console: &Console<'_>,
        links: &mut Links<'_>,
        at: usize,
        (target, slots): (String, SlotSet),
    ) -> Result {
        let (source, id) = (&mut self.lost[at], random_id()?);
        apply(source, &Request::Migrate { id, target: target.clone(), slots: slots.clone() })?;
        apply(source, &Request::Start { id })?;
        apply(source, &Request::Freeze { id })?;
        let job = source.sending().expect("invariant: the job is frozen");
        let (epoch, to, view) = (job.epoch, job.incarnation.cluster, source.view().clone());
        for request in
            [Request::Accept { id, slots, epoch, view, to }, Request::Seal { id, units: 0 }]
        {
            console.persist(|| links.apply(&target, &request))?;
        }
        self.gossip_until(console, links, |it| it.outgoing().is_empty())
    }
}

fn learn(placeholder: &mut Shard, view: View) -> Result {
    apply(placeholder, &Request::Learn { view, to: None })
}

fn apply(placeholder: &mut Shard, request: &Request) -> Result {
    let mut state = Some(placeholder.clone());
    shard::apply(&mut state, request).map_err(failed)?;
    *placeholder = state.expect("invariant: a shard stays one");
    Ok(())
}

fn failed(refusal: shard::Refusal) -> Error {
    Error::Failed(format!("the cluster has changed meanwhile ({refusal}); run the command again"))
}
