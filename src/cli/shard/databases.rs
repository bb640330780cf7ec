//! `mayfly shard move`: puts a whole database on a given shard.

use super::mover;
use super::options::Measure;
use super::plan::Move;
use super::rebalance::{show_plan, survey};
use super::sizes::{self, Plan};
use crate::cli::job::console::Console;
use crate::cli::job::links::Links;
use crate::cli::job::{Error, Result};
use crate::shard::SlotSet;

pub(crate) fn run(
    console: &Console<'_>,
    links: &mut Links<'_>,
    database: u8,
    target: &str,
) -> Result {
    let (picture, layout) = survey(console, links, |_| Ok(Vec::new()))?;
    let Some(slot) = picture.databases().whole_slot(database) else {
        return Err(Error::Failed(format!(
            "database {database} is not whole; see plain-clients and spread-databases"
        )));
    };
    if !layout.contains_key(target) {
        return Err(Error::Failed(format!("there is no shard '{target}'")));
    }
    let owner = layout.iter().find(|(_, slots)| slots.contains(slot));
    let source = owner.expect("invariant: every slot has an owner").0.clone();
    if source != target {
        let moves =
            vec![Move { source, target: target.to_owned(), slots: SlotSet::of(slot..=slot) }];
        let usage = sizes::read(console, links, (&layout, &[]))?;
        let plan = Plan::of(&layout, moves, Measure::Memory, usage);
        show_plan(console, links, &plan)?;
        if !console.confirm("Move this database?")? {
            return Ok(());
        }
        mover::run(console, links, &plan)?;
    }
    console.say(format!("Done. Database {database} is on shard '{target}'."));
    Ok(())
}
