//! `mayfly shard remove`: empties shards, and takes them out of the cluster.

use super::mover;
use super::options::Measure;
use super::plan::Picture;
use super::rebalance::{read_all, show_layout, show_plan, survey};
use super::sizes::{self, Plan};
use crate::cli::job::console::Console;
use crate::cli::job::links::Links;
use crate::cli::job::{Error, Result};
use crate::shard::Request;

pub(crate) fn named(
    console: &Console<'_>,
    links: &mut Links<'_>,
    names: &[String],
    measure: Measure,
) -> Result {
    run(console, links, measure, |picture| {
        match names.iter().find(|it| picture.record(it).is_none()) {
            Some(name) => Err(unknown(name, picture)),
            None => Ok(select(picture, |name| names.contains(name))),
        }
    })
}

pub(crate) fn all_except(
    console: &Console<'_>,
    links: &mut Links<'_>,
    names: &[String],
    measure: Measure,
) -> Result {
    run(console, links, measure, |picture| match names.iter().any(|name| picture.is_member(name)) {
        true => Ok(select(picture, |name| !names.contains(name))),
        false => Err(unknown(&names[0], picture)),
    })
}

fn select(picture: &Picture, is_selected: impl Fn(&String) -> bool) -> Vec<String> {
    picture.members().map(|record| record.name.clone()).filter(is_selected).collect()
}

pub(crate) fn unknown(name: &str, picture: &Picture) -> Error {
    Error::Failed(format!("there is no shard '{name}' (shards: {})", members(picture)))
}

fn members(picture: &Picture) -> String {
    select(picture, |_| true).join(", ")
}

/// `leaving` returns the members to remove.
fn run(
    console: &Console<'_>,
    links: &mut Links<'_>,
    measure: Measure,
    leaving: impl Fn(&Picture) -> Result<Vec<String>>,
) -> Result {
    // With nothing to remove, it does not matter whether all shards are up.
    let (names, picture) = console.persist(|| {
        let picture = read_all(links)?;
        picture.check_member_list()?;
        picture.check_removals_known(&[])?;
        Ok((leaving(&picture)?, picture))
    })?;
    if names.is_empty() {
        console.say(format!("Nothing to remove. Shards: {}.", members(&picture)));
        return Ok(());
    }
    if names.iter().any(|name| picture.state(name).is_none()) && picture.layout(&names).is_err() {
        console.say("A shard that is down for good can be abandoned with --accept-data-loss.");
    }
    let (picture, layout) = survey(console, links, |_| Ok(names.clone()))?;
    if layout.keys().all(|name| names.contains(name)) {
        return Err(Error::Failed("at least one shard must remain".to_owned()));
    }
    let usage = sizes::read(console, links, (&layout, &names))?;
    let plan = Plan::new(&layout, &names, measure, usage);
    if !plan.moves.is_empty() {
        show_plan(console, links, &plan)?;
    }
    for name in &names {
        let state = if picture.state(name).is_some() { "" } else { ", which is down and empty" };
        console.say(format!("Plan: remove shard '{name}'{state}."));
    }
    if !console.confirm("Continue?")? {
        return Ok(());
    }
    mover::run(console, links, &plan)?;
    let (picture, mut layout) = survey(console, links, |_| Ok(names.clone()))?;
    for name in &names {
        if layout.remove(name).is_some_and(|slots| !slots.is_empty()) {
            let why = format!("shard '{name}' has received slots meanwhile; run the command again");
            return Err(Error::Failed(why));
        }
    }
    for name in &names {
        // A running shard removes itself, so that it can refuse if a migration has just reached it.
        let at = if picture.state(name).is_some() { Some(name) } else { layout.keys().next() };
        let at = at.expect("invariant: some shard owns the slots");
        console.persist(|| {
            read_all(links)?.check_known_empty(name)?;
            let removal = links.apply(at, &Request::Remove { name: name.clone() });
            removal.map_err(|error| Error::Pending(error.to_string()))
        })?;
    }
    console.persist(|| Ok(read_all(links)?.check_removals_known(&names)?))?;
    show_layout(console, &layout);
    describe_removal(console, links, &picture, &names);
    Ok(())
}

fn describe_removal(console: &Console<'_>, links: &Links<'_>, picture: &Picture, names: &[String]) {
    for name in names {
        let Some(state) = picture.state(name) else {
            console.say(format!("Removed shard '{name}'."));
            continue;
        };
        console.say(format!(
            "Removed shard '{name}'. Stop its nodes through their supervisor, or with:"
        ));
        let mut addresses: Vec<_> =
            state.view().own().details.nodes.iter().map(|it| &it.address).collect();
        addresses.sort();
        for address in addresses {
            console.say(format!("  {} SHUTDOWN NOW", links.redis_cli(address)));
        }
    }
    console.say("A removed shard that is started again with --shard rejoins without slots.");
}
