//! `mayfly shard enable`: reports what sharding would break, and enrolls the first shard.

use std::collections::{BTreeMap, BTreeSet};

use crate::cli::job::console::Console;
use crate::cli::job::links::{Links, Node};
use crate::cli::job::{Error, Result, count};
use crate::engine::base::settings::{DatabaseRules, DatabaseSetting};
use crate::engine::command::{Find, table};
use crate::level::Level;
use crate::node::overview::{Info, member_addresses, part};
use crate::shard::{Enrollment, Incarnation, Layout, Request, Shard, SlotSet};

/// The commands that sharding affects although they do not name several keys.
const TRANSACTIONS: &str = "exec";
const WHOLE_KEYSPACE: [&str; 7] =
    ["dbsize", "delmatch", "flushall", "flushdb", "keys", "randomkey", "scan"];
const OTHER_DATABASES: [&str; 3] = ["move", "select", "swapdb"];

const HASH_TAGS: &str =
    "Keys with the same hash tag, such as {user1}:cart and {user1}:name, share a slot.";

/// The report names at most this many clients.
const CLIENTS_SHOWN: usize = 10;

/// A cluster that may become a shard.
pub(crate) struct Candidate {
    /// Its `raft_dbid`.
    pub(crate) cluster: u128,
    pub(crate) state: Option<Shard>,
    info: Info,
    /// The `--shard` option of the node that was asked.
    configured_name: Option<String>,
}

impl Candidate {
    pub(crate) fn read(node: &mut Node) -> Result<Self> {
        check_level(&node.info()?, &node.address)?;
        // After this read, the node's INFO includes every acknowledged write.
        let state = node.state()?;
        let info = node.info()?;
        let cluster = u128::from_str_radix(info.text("raft_dbid"), 16);
        let cluster = cluster.map_err(|_| node.unexpected())?;
        Ok(Self { cluster, state, info, configured_name: node.configured_name()? })
    }

    /// The number of keys in some of the databases.
    pub(crate) fn keys(&self, is_counted: impl Fn(u8) -> bool) -> u64 {
        let databases = (0..=u8::MAX).filter(|database| is_counted(*database));
        let keys = |database| part(self.info.text(&format!("db{database}")), "keys").parse().ok();
        databases.filter_map(keys).fold(0, u64::saturating_add)
    }

    pub(crate) fn check_name(&self, name: &str, address: &str) -> Result {
        match &self.configured_name {
            Some(other) if other != name => Err(Error::Failed(format!(
                "{address} was started with --shard {other}; use that name, or change the option"
            ))),
            _ => Ok(()),
        }
    }
}

pub(crate) fn check_level(info: &Info, address: &str) -> Result {
    let [level, highest] = ["raft_level", "raft_level_max"].map(|it| info.number(it).unwrap_or(1));
    let needed = u64::from(Level::LOWEST.number());
    if level >= needed {
        return Ok(());
    }
    let problem = format!("this tool needs level {needed}, but the cluster is at level {level}");
    let advice = format!("upgrade all nodes to {} first", Level::LOWEST.first_version());
    Err(match info.get("raft_level_held_by") {
        _ if highest < needed => {
            Error::Failed(format!("{problem}: {address} runs an older version; {advice}"))
        }
        // A cluster that the previous version has just started or upgraded raises its level in a
        // moment.
        Some(why) => Error::Pending(format!("{problem}: {why}")),
        None => Error::Pending(format!("{problem}; see 'mayfly status'")),
    })
}

pub(crate) fn run(
    console: &Console<'_>,
    links: &mut Links<'_>,
    name: &str,
    settings: &[(DatabaseSetting, String)],
) -> Result {
    let (node, candidate) = console.persist(|| links.first(links.seeds(), Candidate::read))?;
    let (_, rules) =
        console.persist(|| links.first(links.seeds(), |it| read_rules(it, settings)))?;
    let (address, layout) = (node.address, rules.layout());
    if let Some(state) = &candidate.state {
        let already = format!("cluster at {address} is already the shard '{}'", state.name());
        if state.name() != name {
            return Err(Error::Failed(format!("the {already}")));
        }
        if !settings.is_empty() && state.layout() != layout {
            return Err(Error::Failed(format!(
                "the {already}; use 'mayfly shard apply CONFIG SET'"
            )));
        }
        console.say(format!("The {already}."));
        return Ok(());
    }
    candidate.check_name(name, &address)?;
    let mut nodes: Vec<_> = member_addresses(&candidate.info).collect();
    nodes.sort();
    nodes.insert(0, address.clone());
    console.say(format!(
        "Plan: make the cluster at {address} ({}, {}) the shard '{name}', with all slots.",
        count(nodes.len(), "node"),
        count(candidate.keys(|_| true), "key"),
    ));
    Usage::gather(console, links, &nodes).report(console, layout);
    check_databases(&candidate, layout)?;
    if !console.confirm("This cannot be undone. Enable sharding?")? {
        return Ok(());
    }
    if !settings.is_empty() {
        let pairs = settings.iter().flat_map(|(setting, text)| [setting.name(), text]);
        let command = Vec::from_iter(["CONFIG", "SET"].into_iter().chain(pairs).map(str::as_bytes));
        console.persist(|| links.first(&nodes, |node| node.call(&command)))?;
    }
    let enrollment = Enrollment {
        name: name.to_owned(),
        incarnation: Incarnation { number: 1, cluster: candidate.cluster },
        initial_slots: SlotSet::all(),
        expected: Vec::new(),
        has_seeds: false,
    };
    enroll(console, links, &nodes, &enrollment)?;
    // Other shards need the announced address, which may differ from the one that was given.
    let own = candidate.info.get("health_address").unwrap_or(&address);
    let seeds: Vec<_> = [own].into_iter().chain(nodes[1..].iter().map(String::as_str)).collect();
    let options: String =
        rules.texts().map(|(name, text)| format!(" --{name} {}", text.replace(' ', ","))).collect();
    console.say(format!(
        "Done. The cluster is now the shard '{name}'. Add these options to its nodes, for their \
         next start:\n  \
         --shard {name} --initial-shards {name}{options}\n\
         To add a shard:\n  \
         1. Start another cluster with --shard NAME --shard-seeds {}\n  \
         2. Run 'mayfly shard add NAME'.\n  \
         3. Give this shard's nodes --shard-seeds too, with the addresses of the new ones.",
        seeds.join(",")
    ));
    Ok(())
}

/// The cluster's settings for shards, as they will be after these changes.
fn read_rules(node: &mut Node, changes: &[(DatabaseSetting, String)]) -> Result<DatabaseRules> {
    let mut rules = DatabaseRules::default();
    for setting in DatabaseSetting::OF_SHARDS {
        let given = changes.iter().find(|it| it.0 == setting).map(|it| it.1.clone());
        if let Some(text) = given.or(node.setting(setting.name())?) {
            rules.set(setting, &text).map_err(|_| node.unexpected())?;
        }
    }
    Ok(rules)
}

fn check_databases(candidate: &Candidate, layout: Layout) -> Result {
    let used = (1..=u8::MAX).map(|database| (database, candidate.keys(|it| it == database)));
    let used = used.filter(|(database, keys)| *keys > 0 && !layout.has(*database));
    let used: Vec<_> =
        used.map(|(it, keys)| format!("database {it} has {}", count(keys, "key"))).collect();
    match used.is_empty() {
        true => Ok(()),
        false => Err(Error::Failed(format!(
            "a shard has only database 0, but {}; move or delete them first, or add \
             --plain-clients yes",
            used.join(", ")
        ))),
    }
}

/// Makes the cluster with these nodes a shard, unless it already is that one.
pub(crate) fn enroll(
    console: &Console<'_>,
    links: &mut Links<'_>,
    addresses: &[String],
    enrollment: &Enrollment,
) -> Result {
    let attempt = |node: &mut Node| {
        let candidate = Candidate::read(node)?;
        if candidate.cluster != enrollment.incarnation.cluster {
            return Err(Error::Failed(format!("{} now belongs to another cluster", node.address)));
        }
        if candidate.state.is_none_or(|state| state.name() != enrollment.name) {
            node.apply(&Request::Enroll(enrollment.clone()))?;
        }
        node.state()?.ok_or_else(|| Error::Pending(format!("{} is lagging", node.address)))
    };
    let (node, state) = console.persist(|| links.first(addresses, attempt))?;
    links.adopt(node, &state);
    Ok(())
}

/// What the clients of all nodes do that sharding affects.
#[derive(Default)]
struct Usage {
    /// The most calls on any node, by command name. A sum would count each write several times.
    calls: BTreeMap<String, u64>,
    /// The clients that have selected a database other than 0.
    clients: BTreeSet<String>,
}

impl Usage {
    fn gather(console: &Console<'_>, links: &Links<'_>, nodes: &[String]) -> Self {
        let mut usage = Self::default();
        for address in nodes {
            if let Err(error) = links.connect(address).and_then(|mut node| usage.add(&mut node)) {
                console.say(format!("Warning: this report is incomplete: {error}"));
            }
        }
        usage
    }

    fn add(&mut self, node: &mut Node) -> Result {
        for line in node.text(&[b"INFO", b"commandstats"])?.lines() {
            let Some((name, stats)) =
                line.strip_prefix("cmdstat_").and_then(|it| it.split_once(':'))
            else {
                continue;
            };
            if let Ok(calls @ 1..) = part(stats, "calls").parse::<u64>() {
                let most = self.calls.entry(name.to_owned()).or_default();
                *most = u64::max(*most, calls);
            }
        }
        for line in node.text(&[b"CLIENT", b"LIST", b"SCOPE", b"NODE"])?.lines() {
            let field = |name: &str| {
                line.split(' ')
                    .find_map(|it| it.strip_prefix(name))
                    .unwrap_or_default()
                    .escape_debug()
                    .to_string()
            };
            if !["", "0"].contains(&field("db=").as_str()) {
                let client =
                    [field("addr="), field("name="), format!("(database {})", field("db="))];
                self.clients.insert(client.join(" ").replace("  ", " "));
            }
        }
        Ok(())
    }

    fn report(&self, console: &Console<'_>, layout: Layout) {
        if layout.is_plain() {
            return self.report_for_plain_clients(console, layout);
        }
        let title = "These commands will fail with CROSSSLOT if their keys are in different slots.";
        self.list(console, &format!("{title}\n{HASH_TAGS}"), may_span_slots);
        let title = "These commands will fail for any database but 0.";
        self.list(console, title, |it| OTHER_DATABASES.contains(&it));
        let title = "These commands will cover only one shard at a time.";
        self.list(console, title, |it| WHOLE_KEYSPACE.contains(&it));
        if !self.clients.is_empty() {
            console.say("\nThese clients have selected another database, and will stop working.");
            self.clients.iter().take(CLIENTS_SHOWN).for_each(|it| console.say(format!("  {it}")));
            if let Some(more @ 1..) = self.clients.len().checked_sub(CLIENTS_SHOWN) {
                console.say(format!("  and {more} more"));
            }
        }
        console.say(
            "\nThe nodes will be in cluster mode at once. Applications that detect a cluster may \
             then look for their keys under other names; --plain-clients yes avoids that.",
        );
        console.say("Once there is a second shard, all clients must use Redis Cluster mode.\n");
    }

    fn report_for_plain_clients(&self, console: &Console<'_>, layout: Layout) {
        let title = "SWAPDB will fail, and so will MOVE and COPY into or out of a whole database.";
        self.list(console, title, |it| ["copy", "move", "swapdb"].contains(&it));
        let spread = layout.spread();
        if spread.is_empty() {
            return console.say("\nEvery database will be whole, and live on one shard.\n");
        }
        let title = "In a spread database, these commands will be atomic only within a slot, or \
                     fail with CROSSSLOT.";
        self.list(console, &format!("{title}\n{HASH_TAGS}"), may_span_slots);
        console.say(format!("\nSpread databases: {spread}. The others will be whole.\n"));
    }

    fn list(&self, console: &Console<'_>, title: &str, is_affected: fn(&str) -> bool) {
        let calls = self.calls.iter().filter(|(name, _)| is_affected(name));
        let rows: Vec<_> = calls
            .map(|(name, calls)| [label(name), format!("at least {}", count(*calls, "call"))])
            .collect();
        if !rows.is_empty() {
            console.say(format!("\n{title}"));
            console.table(&rows, 1);
        }
    }
}

/// Whether a command can name more than one key.
fn may_span_slots(name: &str) -> bool {
    let specs = table::named(name).map(|spec| spec.key_specs()).unwrap_or_default();
    let has_several = |find: Find| !matches!(find, Find::Range { last: 0, .. });
    name == TRANSACTIONS || specs.len() > 1 || specs.iter().any(|spec| has_several(spec.find))
}

fn label(name: &str) -> String {
    match name {
        TRANSACTIONS => "MULTI/EXEC".to_owned(),
        _ => name.to_uppercase().replace('|', " "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_with_several_keys_may_span_slots() {
        for name in
            "mget mset del rename blpop exec watch eval fcall xread zunionstore sort".split(' ')
        {
            assert!(may_span_slots(name), "{name}");
        }
        for name in "get set hset lpush xadd ping publish scan object|encoding nonsense".split(' ')
        {
            assert!(!may_span_slots(name), "{name}");
        }
        assert!(WHOLE_KEYSPACE.iter().chain(&OTHER_DATABASES).all(|it| table::named(it).is_some()));
    }
}
