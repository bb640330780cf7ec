//! `mayfly shard add`: waits for new shards or enrolls them, and rebalances.

use super::enable::{Candidate, enroll};
use super::options::{Measure, NewShard};
use super::plan::{Layout, Picture};
use super::rebalance::{even_out, finish, show_plan, survey};
use super::sizes::{self, Plan};
use crate::cli::job::console::Console;
use crate::cli::job::links::Links;
use crate::cli::job::{Error, Result, count};
use crate::shard::{Enrollment, Incarnation, Record, Request, SlotSet, View};

/// A cluster that was given by its address, and is not a member yet.
struct Newcomer<'a> {
    name: &'a str,
    address: &'a String,
    incarnation: Incarnation,
}

pub(crate) fn run(
    console: &Console<'_>,
    links: &mut Links<'_>,
    shards: &[NewShard],
    measure: Measure,
) -> Result {
    for (position, shard) in shards.iter().enumerate() {
        if shards[..position].iter().any(|other| other.name == shard.name) {
            return Err(Error::Failed(format!("the shard '{}' is named twice", shard.name)));
        }
    }
    let by_name = || shards.iter().filter(|shard| shard.address.is_none());
    let (picture, mut layout) = survey(console, links, |picture| expect(picture, by_name()))?;
    let newcomers = newcomers(console, links, &picture, shards)?;
    if newcomers.is_empty() {
        return even_out(console, links, &layout, measure);
    }
    let members = layout.clone();
    let mut usage = sizes::read(console, links, (&members, &[]))?;
    for Newcomer { name, address, .. } in &newcomers {
        console.say(format!(
            "Plan: make the cluster at {address} the shard '{name}', with the users, functions and \
             settings of the others."
        ));
        layout.insert((*name).to_owned(), SlotSet::default());
        console.persist(|| sizes::read_newcomer(&mut links.connect(address)?, name, &mut usage))?;
    }
    let plan = Plan::new(&layout, &[], measure, usage);
    show_plan(console, links, &plan)?;
    if !console.confirm("Continue?")? {
        return Ok(());
    }
    for newcomer in &newcomers {
        introduce(console, links, newcomer, &members)?;
    }
    survey(console, links, |picture| expect(picture, shards.iter()))?;
    for Newcomer { name, .. } in &newcomers {
        console.say(format!(
            "Added shard '{name}'. Add these options to its nodes, for their next start:\n  \
             --shard {name} --shard-seeds {}",
            seeds(&picture)
        ));
    }
    finish(console, links, &plan)
}

/// Fails until these shards are members. No shard is leaving.
fn expect<'a>(
    picture: &Picture,
    mut shards: impl Iterator<Item = &'a NewShard>,
) -> Result<Vec<String>> {
    let Some(NewShard { name, address }) = shards.find(|shard| !picture.is_member(&shard.name))
    else {
        return Ok(Vec::new());
    };
    let options = format!("--shard {name} --shard-seeds {}", seeds(picture));
    Err(Error::Pending(match picture.record(name) {
        _ if address.is_some() => format!(
            "shard '{name}' has not joined; it needs the same password, cluster secret and TLS \
             settings as the other shards"
        ),
        Some(_) => {
            format!("shard '{name}' was removed; stop all its nodes, and start them with {options}")
        }
        None => format!("shard '{name}' has not joined; start its nodes with {options}"),
    }))
}

/// A value for `--shard-seeds`: three nodes, of different shards if possible.
fn seeds(picture: &Picture) -> String {
    let nodes = picture.members().flat_map(|record| {
        let mut addresses: Vec<_> = record.details.nodes.iter().map(|it| &*it.address).collect();
        addresses.sort();
        addresses.into_iter().enumerate()
    });
    let mut nodes: Vec<(usize, &str)> = nodes.collect();
    nodes.sort();
    nodes.iter().take(3).map(|(_, address)| *address).collect::<Vec<_>>().join(",")
}

fn newcomers<'a>(
    console: &Console<'_>,
    links: &Links<'_>,
    picture: &Picture,
    shards: &'a [NewShard],
) -> Result<Vec<Newcomer<'a>>> {
    let mut found: Vec<Newcomer<'a>> = Vec::new();
    for NewShard { name, address } in shards {
        let Some(address) = address else { continue };
        let candidate = console.persist(|| Candidate::read(&mut links.connect(address)?))?;
        let (cluster, known) = (candidate.cluster, picture.record(name));
        let refuse = |why: String| Err(Error::Failed(format!("the cluster at {address} {why}")));
        if let Some(twin) = found.iter().find(|other| other.incarnation.cluster == cluster) {
            return refuse(format!("is the same as that at {}", twin.address));
        }
        match (known, &candidate.state, candidate.keys(|_| true)) {
            (Some(known), ..) if known.incarnation.cluster == cluster => match known.is_removed {
                true => {
                    return refuse("was removed; stop all its nodes, and start them again".into());
                }
                false => continue,
            },
            (Some(known), ..) if !known.is_removed => {
                return Err(Error::Failed(format!("there is already a shard '{name}'")));
            }
            (_, Some(state), _) if state.name() != name => {
                return refuse(format!("is already the shard '{}'", state.name()));
            }
            (_, Some(state), _) if is_foreign(state.view(), picture) => {
                return refuse("is a shard of another cluster".to_owned());
            }
            (.., keys @ 1..) => {
                return refuse(format!("is not empty: it has {}", count(keys, "key")));
            }
            _ => candidate.check_name(name, address)?,
        }
        let number = known.map_or(1, |known| known.incarnation.number + 1);
        found.push(Newcomer { name, address, incarnation: Incarnation { number, cluster } });
    }
    Ok(found)
}

/// Whether a shard belongs to other shards than those in the picture. If it does not, an
/// interrupted run has enrolled it.
fn is_foreign(view: &View, picture: &Picture) -> bool {
    let is_ours = |it: &Record| {
        picture.record(&it.name).is_some_and(|ours| ours.incarnation == it.incarnation)
    };
    let is_blank = !view.has_joined && !view.knows_others() && view.own().initial_slots.is_empty();
    !is_blank && !view.others().any(is_ours)
}

/// Enrolls a cluster, and lets it exchange views with one member. Gossip does the rest.
fn introduce(
    console: &Console<'_>,
    links: &mut Links<'_>,
    newcomer: &Newcomer<'_>,
    members: &Layout,
) -> Result {
    let enrollment = Enrollment {
        name: newcomer.name.to_owned(),
        incarnation: newcomer.incarnation,
        initial_slots: SlotSet::default(),
        expected: Vec::new(),
        has_seeds: true,
    };
    enroll(console, links, std::slice::from_ref(newcomer.address), &enrollment)?;
    let member = members.keys().next().expect("invariant: some shard owns the slots");
    console.persist(|| {
        let view = links.state(member)?.view().clone();
        let to = Some(newcomer.incarnation.cluster);
        links.apply(newcomer.name, &Request::Learn { view, to }).map(drop)
    })
}
