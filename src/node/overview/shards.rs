//! The overviews of all shards. The list of shards and their nodes comes from the shard that is
//! queried first.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::health::{capacity_warnings, silent_shard};
use super::{
    Answer, Ask, Health, Info, NOT_ASKED, Overview, Warning, address_of, member_lines, part,
};

/// Maximum nodes of other shards to query, because each one needs a socket. Every shard gets at
/// least one.
const NODES_MAX: usize = 512;

/// A cluster, which may be sharded.
pub(crate) struct Shards {
    pub(crate) own: Overview,
    /// By name; an error if no node of the shard has answered.
    others: BTreeMap<String, Result<Overview, String>>,
}

/// One shard.
pub(crate) struct Listed<'a> {
    pub(crate) name: &'a str,
    pub(crate) overview: Result<&'a Overview, &'a str>,
    /// Its line of INFO shards, from the shard itself if possible.
    line: &'a str,
}

/// A running migration.
pub(crate) struct Migration<'a> {
    /// The lines of the source and the target, in this order, as far as they report it.
    lines: Vec<&'a str>,
}

impl Shards {
    /// `survey` must not be the one that `own` was gathered with, or each use would end the workers
    /// of the other.
    pub(crate) async fn gather(own: Overview, survey: &mut impl Ask) -> Self {
        let answers = survey.answers(&other_nodes(&own.view)).await;
        Self::of(own, &answers)
    }

    pub(super) fn of(own: Overview, answers: &BTreeMap<String, Answer>) -> Self {
        let other = |line| {
            let overview = overview_of(line, answers);
            let overview = overview.map(|it| it.with_cli_options(own.cli_options.clone()));
            (part(line, "name").to_owned(), overview)
        };
        Self { others: other_lines(&own.view).map(other).collect(), own }
    }

    /// The name of the shard that was queried first; `None` if the cluster is not sharded.
    pub(crate) fn own_name(&self) -> Option<&str> {
        self.own.view.get("shard_name")
    }

    /// Sorted by name, with numbers in numerical order. Empty if the cluster is not sharded.
    pub(crate) fn listed(&self) -> Vec<Listed<'_>> {
        let own = self.own_name().map(|name| (name, Ok(&self.own)));
        let others =
            self.others.iter().map(|(name, it)| (&**name, it.as_ref().map_err(|it| &**it)));
        let listed = own.into_iter().chain(others).map(|(name, overview)| {
            let views = overview.into_iter().chain([&self.own]).map(|it| &it.view);
            let mut lines = views.flat_map(|view| view.numbered("shard"));
            let line = lines.find(|line| part(line, "name") == name).unwrap_or_default();
            Listed { name, overview, line }
        });
        let mut all: Vec<_> = listed.collect();
        all.sort_by_key(|it| (it.name.len(), it.name));
        all
    }

    /// The shards that have answered.
    pub(crate) fn overviews(&self) -> impl Iterator<Item = &Overview> {
        [&self.own].into_iter().chain(self.others.values().flatten())
    }

    pub(crate) fn keys(&self) -> u64 {
        self.overviews().map(Overview::keys).fold(0, u64::saturating_add)
    }

    /// How many members are up, and how many there are.
    pub(crate) fn members_up(&self) -> [usize; 2] {
        match self.own_name() {
            None => [self.own.members_up(), self.own.members.len()],
            Some(_) => [0, 1].map(|at| self.listed().iter().map(|it| it.members_up()[at]).sum()),
        }
    }

    /// The leader, or how many shards have one.
    pub(crate) fn leadership(&self) -> String {
        if self.own_name().is_none() {
            return self
                .own
                .leader()
                .map_or("no leader".into(), |it| format!("leader {}", it.name()));
        }
        let led = self.overviews().filter(|it| it.leader().is_some()).count();
        format!("{led} of {} shards with a leader", self.others.len() + 1)
    }

    pub(crate) fn migrations(&self) -> Vec<Migration<'_>> {
        let mut by_id: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for Overview { view, .. } in self.overviews() {
            for line in view.numbered("shard_migration") {
                let lines = by_id.entry(part(line, "id")).or_default();
                let is_source = part(line, "source") == view.text("shard_name");
                lines.insert(if is_source { 0 } else { lines.len() }, line);
            }
        }
        let mut all: Vec<_> = by_id.into_values().map(|lines| Migration { lines }).collect();
        all.sort_by_key(|it| (it.text("stage") == "queued", it.text("source"), it.text("target")));
        all
    }

    /// The warnings of all shards, most severe first. Each names its shard, unless it spans them.
    pub(crate) fn warnings(&self) -> Vec<Warning> {
        if self.own_name().is_none() {
            return self.own.warnings();
        }
        let mut all: Vec<Warning> = Vec::new();
        for shard in self.listed() {
            for warning in shard.warnings() {
                if !warning.condition.spans_shards() {
                    let text = format!("Shard {}: {}", shard.name, warning.text);
                    all.push(Warning { text, ..warning });
                } else if all.iter().all(|it| it.text != warning.text) {
                    all.push(warning);
                }
            }
        }
        all.extend(capacity_warnings(self));
        all.sort_by_key(|warning| Reverse(warning.severity));
        all
    }

    pub(crate) fn health(&self) -> Health {
        self.warnings().first().map_or(Health::Ok, |warning| warning.severity)
    }
}

impl Listed<'_> {
    fn warnings(&self) -> Vec<Warning> {
        self.overview.map_or_else(|why| vec![silent_shard(why)], Overview::warnings)
    }

    /// The name of the shard's health apart from the conditions that span shards, or `unknown`.
    pub(crate) fn health(&self) -> &'static str {
        let Ok(overview) = self.overview else { return "unknown" };
        let worst = overview.warnings().into_iter().find(|it| !it.condition.spans_shards());
        worst.map_or(Health::Ok, |warning| warning.severity).name()
    }

    pub(crate) fn phase(&self) -> Option<&str> {
        self.overview.ok()?.view.get("shard_phase")
    }

    pub(crate) fn slots(&self) -> u64 {
        part(self.line, "slots").parse().unwrap_or(0)
    }

    /// In the syntax of `shard-slots`.
    pub(crate) fn ranges(&self) -> String {
        part(self.line, "ranges").replace(' ', ",")
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = &str> {
        nodes(self.line)
    }

    /// How many members are up, and how many there are.
    pub(crate) fn members_up(&self) -> [usize; 2] {
        match self.overview {
            Ok(overview) => [overview.members_up(), overview.members.len()],
            Err(_) => [0, self.addresses().count()],
        }
    }
}

impl<'a> Migration<'a> {
    /// A part of the migration's line in INFO shards; empty if neither side reports it.
    pub(crate) fn text(&self, name: &str) -> &'a str {
        self.lines.iter().map(|line| part(line, name)).find(|it| !it.is_empty()).unwrap_or_default()
    }

    pub(crate) fn number(&self, name: &str) -> Option<u64> {
        self.text(name).parse().ok()
    }

    pub(crate) fn ranges(&self) -> String {
        self.text("ranges").replace(' ', ",")
    }
}

/// The client addresses of the other shards' nodes, as many as may be queried.
pub(crate) fn other_nodes(view: &Info) -> Vec<String> {
    let lines: Vec<&str> = other_lines(view).collect();
    let each = (NODES_MAX / lines.len().max(1)).max(1);
    lines.into_iter().flat_map(|line| nodes(line).take(each).map(str::to_owned)).collect()
}

fn other_lines(view: &Info) -> impl Iterator<Item = &str> {
    view.numbered("shard").filter(|line| part(line, "name") != view.text("shard_name"))
}

fn nodes(line: &str) -> impl Iterator<Item = &str> {
    part(line, "nodes").split_whitespace()
}

fn overview_of(line: &str, answers: &BTreeMap<String, Answer>) -> Result<Overview, String> {
    let name = part(line, "name");
    let asked = || nodes(line).filter_map(|address| Some((address, answers.get(address)?)));
    let infos = asked().filter_map(|(address, answer)| Some((address, answer.as_ref().ok()?)));
    let is_of_shard = |it: &Info| it.get("shard_name").or(it.get("shard_option")) == Some(name);
    let best = infos.filter(|(_, info)| is_of_shard(info)).min_by_key(|(_, it)| it.ignorance());
    let Some((address, first)) = best else {
        return Err(asked().next().map_or(
            "no address is known".to_owned(),
            |(address, answer)| {
                let why = answer.as_ref().err().map_or("it belongs to another cluster", |it| it);
                format!("{address}: {why}")
            },
        ));
    };
    let answer = |address: String| {
        let answer = answers.get(&address).cloned().unwrap_or_else(|| Err(NOT_ASKED.to_owned()));
        (address, answer)
    };
    let answers = member_lines(first).map(address_of).map(answer).collect();
    Ok(Overview::of(address, first.clone(), &answers))
}
