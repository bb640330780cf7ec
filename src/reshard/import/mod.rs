//! `mayfly shard import`: starts the shards' imports, watches them, and cuts over.
//!
//! The shards follow the source by themselves. A cut-over fences the source, and waits until every
//! shard has reached its final offsets. It then marks all shards as complete before it opens any
//! for writes, so a second run can tell an interrupted cut-over from an interrupted start.

mod source;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use indicatif::HumanBytes;

use self::source::{Primary, Source};
use super::console::{Console, Wait};
use super::links::Links;
use super::rebalance::{ranges, survey};
use super::{Error, Result, count};
use crate::address;
use crate::config::ImportTask;
use crate::node::overview::{Info, part};
use crate::shard::SlotSet;

/// The INFO of each shard that has slots.
type Shards = BTreeMap<String, Info>;

/// How often the source is read. Shards that lag by less count as having caught up.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Progress is shown in these units.
const PERMILLE: u64 = 1000;

pub fn run(console: &Console<'_>, links: &mut Links<'_>, task: &ImportTask) -> Result {
    let (_, mut layout) = survey(console, links, |_| Ok(Vec::new()))?;
    layout.retain(|_, slots| !slots.is_empty());
    let names: Vec<String> = layout.into_keys().collect();
    let shards = console.persist(|| read_shards(links, &names))?;
    if shards.values().any(|it| it.text("import_state") == "complete") {
        console.say("Plan: finish a cut-over that was interrupted. The shards have all the data.");
        return if console.confirm("Continue?")? { open(console, links, &names) } else { Ok(()) };
    }
    let source = &mut Source::new(task, links.timeout());
    let primaries = console.persist(|| source.primaries())?;
    let to_start = shards_to_start(&shards, &primaries, &source.members)?;
    console.persist(|| source.check_functions(&primaries))?;
    show_plan(console, task, &primaries, &to_start);
    let changes_something = task.cuts_over || !to_start.is_empty();
    if (changes_something || console.is_dry_run()) && !console.confirm("Continue?")? {
        return Ok(());
    }
    for name in &names {
        start(console, links, name, (task, to_start.contains(name)))?;
    }
    catch_up(console, links, &names, || source.primaries())?;
    if task.cuts_over {
        return cut_over(console, links, &names, (source, task.fences));
    }
    console.say(
        "The shards have caught up, and keep following the source. Clients can read from them, but \
         not write.\nTo switch, run this command with --cut-over.",
    );
    Ok(())
}

fn read_shards(links: &mut Links<'_>, names: &[String]) -> Result<Shards> {
    let read = |name: &String| {
        // Only the leader knows why it is not connected. The read also brings any node up to date.
        let state = links.state(name)?;
        let leader = state.view().own().details.nodes.first().map(|it| &it.address);
        let request: &[&[u8]] = &[b"INFO", b"replication", b"keyspace"];
        let mut text = links.at(name, |node| node.text(request))?;
        if let Some(leader) = leader.filter(|_| text.contains("import_state:connecting")) {
            text = links.connect(leader).and_then(|mut it| it.text(request)).unwrap_or(text);
        }
        Ok((name.clone(), Info::parse(&text)))
    };
    names.iter().map(read).collect()
}

fn keys_of(shard: &Info) -> u64 {
    part(shard.text("db0"), "keys").parse().unwrap_or(0)
}

/// Fails if an import would replace data that it has not brought itself.
fn shards_to_start(
    shards: &Shards,
    primaries: &[Primary],
    members: &BTreeSet<String>,
) -> Result<Vec<String>> {
    let mut to_start = Vec::new();
    for (name, shard) in shards {
        let followed = address::join(shard.text("master_host"), shard.text("master_port"));
        let is_followed = |primary: &Primary| {
            shard.numbered("import_primary").any(|it| part(it, "replid") == primary.replid)
        };
        match (shard.get("import_state"), keys_of(shard)) {
            (Some("failed"), _) | (None, 0) => to_start.push(name.clone()),
            (Some(_), _) if members.contains(&followed) || primaries.iter().any(is_followed) => {}
            (Some(_), _) => {
                return Err(Error::Failed(format!(
                    "shard '{name}' is importing from {followed}; send it REPLICAOF NO ONE first"
                )));
            }
            (None, keys) => {
                return Err(Error::Failed(format!(
                    "shard '{name}' has {}, which an import would replace; if you have not cut \
                     over already, send FLUSHALL to the shards first",
                    count(keys, "key")
                )));
            }
        }
    }
    Ok(to_start)
}

fn show_plan(console: &Console<'_>, task: &ImportTask, primaries: &[Primary], to_start: &[String]) {
    let mut rows = vec![["PRIMARY", "KEYS", "MEMORY", "SLOTS"].map(str::to_owned)];
    rows.extend(primaries.iter().map(|Primary { group, keys, bytes, .. }| {
        [
            group.primary.clone(),
            keys.to_string(),
            HumanBytes(*bytes).to_string(),
            ranges(&group.slots),
        ]
    }));
    console.say("The source:");
    console.table(&rows, 1);
    if !to_start.is_empty() {
        let names = to_start.join(", ");
        console.say(format!("Plan: import its keys and functions into the shards {names}."));
    }
    match (task.cuts_over, task.fences) {
        (true, true) => console.say(
            "Plan: once the shards have caught up, set min-replicas-to-write at the source so that \
             it refuses all writes, and open the shards for writes.",
        ),
        (true, false) => console.say("Plan: once the shards have caught up, open them for writes."),
        (false, _) => {}
    }
}

/// An import that is running gets only the login, which may have changed.
fn start(
    console: &Console<'_>,
    links: &mut Links<'_>,
    name: &str,
    (task, is_new): (&ImportTask, bool),
) -> Result {
    let port = task.source.port.to_string();
    let subcommand: &[&str] =
        if is_new { &["FOLLOW", &task.source.host, &port] } else { &["CREDENTIALS"] };
    send(console, links, name, &[subcommand, &[&task.user, &task.password]].concat())
}

fn send(console: &Console<'_>, links: &mut Links<'_>, name: &str, arguments: &[&str]) -> Result {
    let argv = Vec::from_iter(["RAFT.IMPORT"].iter().chain(arguments).map(|it| it.as_bytes()));
    console.persist(|| links.at(name, |node| node.call(&argv))).map(drop)
}

/// How far the shards are from the state in which the primaries were read.
#[derive(Debug, PartialEq, Eq)]
enum Distance {
    Loading,
    /// Bytes of the replication streams.
    Behind(u64),
}

fn distance(shards: &Shards, primaries: &[Primary]) -> Result<Distance> {
    let (mut is_loading, mut lag) = (false, vec![0; primaries.len()]);
    for (name, shard) in shards {
        match (shard.text("import_state"), shard.text("import_link_error")) {
            ("", _) => return Err(Error::Failed(format!("shard '{name}' has left the import"))),
            ("failed", _) => {
                let why = shard.text("import_failure");
                return Err(Error::Failed(format!("shard '{name}' has stopped importing: {why}")));
            }
            ("following", _) => {}
            ("loading", _) | (_, "") => is_loading = true,
            (_, why) => return Err(Error::Pending(format!("shard '{name}': {why}"))),
        }
        for line in shard.numbered("import_primary").filter(|it| part(it, "state") == "following") {
            let slots: SlotSet = part(line, "ranges").replace(' ', ",").parse().unwrap_or_default();
            let is_followed = |it: &Primary| {
                it.replid == part(line, "replid") && slots.without(&it.group.slots).is_empty()
            };
            // After a failover the shard reconnects, and if slots have moved it fails.
            let at = primaries.iter().position(is_followed).ok_or_else(|| {
                Error::Pending(format!(
                    "shard '{name}' does not follow the primary of slots {slots}"
                ))
            })?;
            let offset = part(line, "offset").parse().unwrap_or(0);
            lag[at] = lag[at].max(primaries[at].offset.saturating_sub(offset));
        }
    }
    Ok(if is_loading { Distance::Loading } else { Distance::Behind(lag.iter().sum()) })
}

/// Waits until the shards have reached a sample of the primaries before the next one is due.
fn catch_up(
    console: &Console<'_>,
    links: &mut Links<'_>,
    names: &[String],
    mut sample: impl FnMut() -> Result<Vec<Primary>>,
) -> Result<Vec<Primary>> {
    let (mut wait, mut last) = (Wait::default(), None);
    loop {
        let recent = last.take().filter(|(_, at): &(_, Instant)| at.elapsed() < SAMPLE_INTERVAL);
        let sampled = recent.map_or_else(|| Ok((sample()?, Instant::now())), Ok);
        console.pause()?;
        let seen = sampled.and_then(|(primaries, at)| {
            let shards = read_shards(links, names)?;
            let keys: u64 = shards.values().map(keys_of).sum();
            Ok((distance(&shards, &primaries)?, keys, primaries, at))
        });
        let Some((distance, keys, primaries, at)) = console.tolerate(&mut wait, seen)? else {
            continue;
        };
        let total: u64 = primaries.iter().map(|it| it.keys).sum();
        let state = match distance {
            Distance::Behind(0) => {
                console.end_progress();
                return Ok(primaries);
            }
            Distance::Behind(bytes) => format!("{} behind", HumanBytes(bytes)),
            Distance::Loading => "loading".to_owned(),
        };
        let done = total.min(keys) * PERMILLE / total.max(1);
        console.show_progress(done, PERMILLE, &format!("{keys} of {total} keys, {state}"));
        last = Some((primaries, at));
    }
}

fn cut_over(
    console: &Console<'_>,
    links: &mut Links<'_>,
    names: &[String],
    (source, fences): (&mut Source, bool),
) -> Result {
    let outcome = drain(console, links, names, (source, fences));
    if outcome.is_err() {
        for address in source.unfence() {
            console.say(format!("{address} may still refuse writes: reset min-replicas-to-write."));
        }
        return outcome;
    }
    open(console, links, names)?;
    if fences {
        console.say(
            "The source refuses writes until it restarts, or you reset min-replicas-to-write on \
             its nodes.",
        );
    }
    Ok(())
}

/// Waits until the shards have the last write of the source.
fn drain(
    console: &Console<'_>,
    links: &mut Links<'_>,
    names: &[String],
    (source, fences): (&mut Source, bool),
) -> Result {
    let identities = |primaries: &[Primary]| -> Vec<_> {
        primaries.iter().map(|it| (it.replid.clone(), it.group.slots.clone())).collect()
    };
    let last = catch_up(console, links, names, || {
        let fenced = source.primaries()?;
        if fences {
            source.fence(&fenced)?;
        }
        let last = source.primaries()?;
        match identities(&last) == identities(&fenced) {
            true => Ok(last),
            false => Err(Error::Pending("the source is failing over".to_owned())),
        }
    })?;
    console.persist(|| source.check_functions(&last))
}

/// Precondition: all shards have all their data.
fn open(console: &Console<'_>, links: &mut Links<'_>, names: &[String]) -> Result {
    for subcommand in ["COMPLETE", "STOP"] {
        names.iter().try_for_each(|name| send(console, links, name, &[subcommand]))?;
    }
    let keys: u64 = console.persist(|| read_shards(links, names))?.values().map(keys_of).sum();
    let keys = count(keys, "key");
    console.say(format!(
        "Done. The shards have {keys} and accept writes; point your clients at them."
    ));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::import::topology::Group;

    fn primary(slots: &str, replid: &str, offset: u64) -> Primary {
        let (slots, primary) = (slots.parse().unwrap(), format!("{replid}:1"));
        let group = Group { slots, primary, replicas: Vec::new(), is_own: true };
        Primary { group, replid: replid.to_owned(), offset, keys: 0, bytes: 0 }
    }

    fn shard(fields: &str) -> Shards {
        Shards::from([("a".to_owned(), Info::parse(&format!("# Replication\n{fields}")))])
    }

    #[test]
    fn a_shard_has_caught_up_only_with_the_primaries_that_have_its_slots() {
        let primaries = [primary("0-99", "x", 70), primary("100-16383", "y", 90)];
        let follows = |ranges, replid, offset| {
            format!(
                "import_state:following\nimport_primary1:ranges=0-9,state=following,replid=x,\
                 offset=75\nimport_primary2:ranges={ranges},state=following,replid={replid},\
                 offset={offset}"
            )
        };
        for (fields, expected) in [
            (follows("100 200", "y", 90), "Ok(Behind(0))"),
            (follows("100 200", "y", 81), "Ok(Behind(9))"),
            (follows("100 200", "old", 99), "Err(Pending("),
            (follows("99-200", "y", 99), "Err(Pending("),
            ("import_state:connecting".to_owned(), "Ok(Loading)"),
            ("import_state:connecting\nimport_link_error:refused".to_owned(), "Err(Pending("),
            ("import_state:failed".to_owned(), "Err(Failed("),
            (String::new(), "Err(Failed("),
        ] {
            let found = format!("{:?}", distance(&shard(&fields), &primaries));
            assert!(found.starts_with(expected), "{fields}: {found}");
        }
    }

    #[test]
    fn an_import_replaces_only_its_own_data() {
        let primaries = [primary("0-16383", "x", 0)];
        let members = ["seed:1", "x:1"].map(String::from).into();
        let from = |host| format!("import_state:loading\nmaster_host:{host}\nmaster_port:1");
        for (fields, expected) in [
            (String::new(), Some(1)),
            ("db0:keys=1,expires=0".to_owned(), None),
            ("import_state:failed\ndb0:keys=1,expires=0".to_owned(), Some(1)),
            (from("seed"), Some(0)),
            (from("x"), Some(0)),
            (from("other"), None),
        ] {
            let found = shards_to_start(&shard(&fields), &primaries, &members);
            assert_eq!(found.ok().map(|it| it.len()), expected, "{fields}");
        }
    }
}
