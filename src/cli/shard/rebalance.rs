//! `mayfly shard rebalance`, and the steps that `add` and `remove` share with it: reading the state
//! of all shards, and showing a plan.

use super::enable::check_level;
use super::mover;
use super::options::Measure;
use super::plan::{Layout, Move, Obstacle, Picture, plan};
use super::sizes::{self, Plan};
use crate::cli::job::console::{Console, Wait};
use crate::cli::job::links::{Links, Node};
use crate::cli::job::{Error, Result, count};
use crate::client::Reply;
use crate::shard::{SLOT_COUNT, Shard, SlotSet};

/// The slots in one CLUSTER SLOT-STATS request. The client accepts no longer array.
const SLOTS_PER_REQUEST: u16 = 4096;

/// A plan shows at most this many ranges of a set of slots.
const RANGES_SHOWN: usize = 4;

pub(crate) fn run(console: &Console<'_>, links: &mut Links<'_>, measure: Measure) -> Result {
    let (_, layout) = survey(console, links, |_| Ok(Vec::new()))?;
    even_out(console, links, &layout, measure)
}

/// Shows the plan for a layout, and runs it if the operator agrees.
pub(crate) fn even_out(
    console: &Console<'_>,
    links: &mut Links<'_>,
    layout: &Layout,
    measure: Measure,
) -> Result {
    let shards = count(layout.len(), "shard");
    if measure == Measure::Slots && plan(layout, &[]).is_empty() {
        console.say(format!("The slots are balanced over {shards}."));
        console.say("To even out their data instead, use --by-memory.");
        return Ok(());
    }
    let plan = Plan::new(layout, &[], measure, sizes::read(console, links, (layout, &[]))?);
    if plan.moves.is_empty() {
        console.say(format!("The data is balanced over {shards}, as far as whole slots allow."));
        return Ok(());
    }
    show_plan(console, links, &plan)?;
    if console.confirm("Move these slots?")? {
        finish(console, links, &plan)?;
    }
    Ok(())
}

/// Runs a plan, and shows the result.
pub(crate) fn finish(console: &Console<'_>, links: &mut Links<'_>, agreed: &Plan) -> Result {
    mover::run(console, links, agreed)?;
    let (_, layout) = survey(console, links, |_| Ok(Vec::new()))?;
    if agreed.measure == Measure::Slots && !plan(&layout, &[]).is_empty() {
        let why = "the cluster was changed meanwhile, and is not balanced; run the command again";
        return Err(Error::Failed(why.to_owned()));
    }
    show_layout(console, &layout);
    Ok(())
}

/// Waits for a consistent picture without migrations. `leaving` returns the shards that are to be
/// removed, or an error if the picture does not suit the goal.
pub(crate) fn survey(
    console: &Console<'_>,
    links: &mut Links<'_>,
    leaving: impl Fn(&Picture) -> Result<Vec<String>>,
) -> Result<(Picture, Layout)> {
    let (mut wait, mut reported) = (Wait::default(), None);
    loop {
        let attempt = read_all(links).and_then(|picture| {
            match picture.layout(&leaving(&picture)?) {
                Ok(layout) => Ok(Ok((picture, layout))),
                // A migration may take any time, so `--wait` does not apply.
                Err(migration @ Obstacle::Migrating(..)) => Ok(Err(migration)),
                Err(obstacle) => Err(obstacle.into()),
            }
        });
        match console.tolerate(&mut wait, attempt)? {
            Some(Ok(found)) => return Ok(found),
            Some(Err(migration)) if reported.as_ref() != Some(&migration) => {
                console.say(format!("Waiting: {migration}"));
                reported = Some(migration);
            }
            _ => {}
        }
        console.pause()?;
    }
}

/// Queries all shards. Those that are down are part of the picture.
pub(crate) fn read_all(links: &mut Links<'_>) -> Result<Picture> {
    let known = links.connected().into_iter().find_map(|name| links.state(&name).ok());
    let first = known.map_or_else(|| read_seed(links), Ok)?;
    let mut picture = Picture::default();
    picture.insert(&first.view().name.clone(), Ok(first));
    while let Some(name) = picture.unread().map(|record| record.name.clone()) {
        match links.state(&name) {
            Err(Error::Pending(why)) => picture.insert(&name, Err(why)),
            state => picture.insert(&name, Ok(state?)),
        }
    }
    Ok(picture)
}

fn read_seed(links: &mut Links<'_>) -> Result<Shard> {
    let (node, state) = links.first(links.seeds(), |node| {
        check_level(&node.info()?, &node.address)?;
        let at = node.address.clone();
        let why = format!("the cluster at {at} is not sharded; see 'mayfly shard enable --help'");
        match node.state()? {
            Some(state) => Ok(state),
            // A new cluster with --shard enrolls by itself in a moment.
            None if node.configured_name()?.is_some() => Err(Error::Pending(why)),
            None => Err(Error::Failed(why)),
        }
    })?;
    links.adopt(node, &state);
    Ok(state)
}

/// Fails if a target would refuse its slots.
pub(crate) fn show_plan(console: &Console<'_>, links: &mut Links<'_>, plan: &Plan) -> Result {
    let mut rows = vec![["FROM", "TO", "SLOTS", "KEYS", "RANGES"].map(str::to_owned)];
    for Move { source, target, slots } in &plan.moves {
        let keys = console.persist(|| links.at(source, |node| count_keys(node, slots)))?;
        let (size, keys) = (slots.len().to_string(), keys.to_string());
        rows.push([source.clone(), target.clone(), size, keys, ranges(slots)]);
    }
    console.say(format!("Plan: move {}.", count(plan.slot_count(), "slot")));
    console.table(&rows, 2);
    for Move { source, target, slots } in &plan.moves {
        for database in console.persist(|| links.at(source, |node| whole_databases(node, slots)))? {
            console.say(format!("Database {database} moves to shard '{target}' as a whole."));
        }
    }
    plan.check(console)
}

/// The whole databases that have keys in these slots.
fn whole_databases(node: &mut Node, slots: &SlotSet) -> Result<Vec<u64>> {
    let layout = node.state()?.map(|it| it.layout()).unwrap_or_default();
    let is_moved = |it: &u64| layout.imported_whole_slot(*it).is_some_and(|it| slots.contains(it));
    let mut all: Vec<_> = node.info()?.databases().map(|it| it.0).filter(is_moved).collect();
    all.sort_unstable();
    Ok(all)
}

pub(crate) fn show_layout(console: &Console<'_>, layout: &Layout) {
    let mut rows = vec![["SHARD", "SLOTS", "RANGES"].map(str::to_owned)];
    rows.extend(layout.iter().map(|(name, it)| [name.clone(), it.len().to_string(), ranges(it)]));
    console.say(format!("Done. The cluster has {}:", count(layout.len(), "shard")));
    console.table(&rows, 1);
    let names: Vec<_> = layout.keys().map(String::as_str).collect();
    console.say(format!(
        "Make sure that every node has this option at its next start. With an outdated list, \
         shards that restart together can take the slots of others, or wait for a removed one:\n  \
         --initial-shards {}",
        names.join(",")
    ));
}

pub(crate) fn ranges(slots: &SlotSet) -> String {
    let shown: SlotSet = slots.ranges().take(RANGES_SHOWN).collect();
    match slots.ranges().skip(RANGES_SHOWN).count() {
        0 => shown.to_string(),
        more => format!("{shown} and {more} more"),
    }
}

fn count_keys(node: &mut Node, slots: &SlotSet) -> Result<u64> {
    let mut keys = 0_u64;
    for first in (0..SLOT_COUNT).step_by(SLOTS_PER_REQUEST.into()) {
        let last = first + SLOTS_PER_REQUEST - 1;
        if !slots.overlaps(&SlotSet::of(first..=last)) {
            continue;
        }
        let request = format!("CLUSTER SLOT-STATS SLOTSRANGE {first} {last}");
        let request: Vec<_> = request.split(' ').map(str::as_bytes).collect();
        let Reply::Array(rows) = node.call(&request)? else { return Err(node.unexpected()) };
        for row in &rows {
            let (slot, count) = slot_and_keys(row).ok_or_else(|| node.unexpected())?;
            keys = keys.saturating_add(if slots.contains(slot) { count } else { 0 });
        }
    }
    Ok(keys)
}

fn slot_and_keys(row: &Reply) -> Option<(u16, u64)> {
    let Reply::Array(row) = row else { return None };
    let [Reply::Integer(slot), Reply::Array(stats)] = &row[..] else { return None };
    let [_, Reply::Integer(keys), ..] = &stats[..] else { return None };
    u16::try_from(*slot).ok().zip(u64::try_from(*keys).ok())
}
