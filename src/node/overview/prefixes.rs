//! The table by key prefix of a whole cluster, from the INFO of one node in each shard.
//!
//! A search costs its node some time, so the same node is asked for as long as it can answer. If it
//! cannot, for example because it runs an earlier release, the next poll asks another.

use std::collections::BTreeMap;

use super::{Answer, Info, Json, Overview, Shards, part};
use crate::engine::keyspace::skip_reason::SkipReason;
use crate::node::shared::stats::prefixes::{Family, PrefixTable, Row, Totals};

pub(crate) const PREFIX_SECTIONS: &[&str] = &["raft", "prefixes"];

/// The nodes that can be asked, for each shard.
#[derive(Clone, Default)]
pub(crate) struct PrefixSources(Vec<Source>);

#[derive(Clone)]
struct Source {
    /// `None` if the cluster is not sharded.
    shard: Option<String>,
    cluster: String,
    /// In order of preference.
    addresses: Vec<String>,
}

#[derive(Default)]
pub(crate) struct PrefixPoll(BTreeMap<Option<String>, Attempts>);

#[derive(Default)]
struct Attempts {
    /// The nodes that have failed since the last time that all had.
    failed: Vec<String>,
    /// Set from when all nodes have failed until one answers.
    problem: Option<String>,
}

pub(crate) struct Prefixes {
    pub(crate) table: PrefixTable,
    /// The age of the oldest shard's result.
    pub(crate) age_ms: Option<u64>,
    /// Whether the table lacks a shard that may yet answer.
    pub(crate) is_searching: bool,
    /// For each shard that cannot answer, why.
    pub(crate) problems: Vec<String>,
}

impl Shards {
    pub(crate) fn prefix_sources(&self) -> PrefixSources {
        let source = |shard: Option<&str>, overview: Option<&Overview>| Source {
            shard: shard.map(str::to_owned),
            cluster: overview.map_or("", |it| it.view.text("raft_dbid")).to_owned(),
            addresses: overview.map(Overview::serving_addresses).unwrap_or_default(),
        };
        PrefixSources(match self.own_name() {
            Some(_) => {
                self.listed().iter().map(|it| source(Some(it.name), it.overview.ok())).collect()
            }
            None => vec![source(None, Some(&self.own))],
        })
    }
}

impl PrefixPoll {
    /// The nodes to ask for [`PREFIX_SECTIONS`] now.
    pub(crate) fn addresses(&self, sources: &PrefixSources) -> Vec<String> {
        sources.0.iter().filter_map(|source| self.choice(source)).cloned().collect()
    }

    fn choice<'a>(&self, source: &'a Source) -> Option<&'a String> {
        let failed = self.0.get(&source.shard).map_or(&[][..], |it| &it.failed);
        source.addresses.iter().find(|it| !failed.contains(it))
    }

    /// `answers` are those of [`Self::addresses`].
    pub(crate) fn read(
        &mut self,
        sources: &PrefixSources,
        answers: &BTreeMap<String, Answer>,
    ) -> Prefixes {
        self.0.retain(|shard, _| sources.0.iter().any(|it| it.shard == *shard));
        let (mut results, mut problems) = (Vec::new(), Vec::new());
        for source in &sources.0 {
            let asked = self.choice(source).and_then(|address| answers.get_key_value(address));
            let attempts = self.0.entry(source.shard.clone()).or_default();
            let failure = match asked.map(|(address, it)| (address, result_of(it, source))) {
                Some((_, Ok(result))) => {
                    results.extend(result);
                    attempts.problem = None;
                    continue;
                }
                Some((address, Err(why))) => {
                    attempts.failed.push(address.clone());
                    format!("{address}: {why}")
                }
                None => "no node is serving requests".to_owned(),
            };
            if source.addresses.iter().all(|it| attempts.failed.contains(it)) {
                *attempts = Attempts { failed: Vec::new(), problem: Some(failure) };
            }
            let shard = source.shard.as_ref().map_or(String::new(), |it| format!("shard {it}: "));
            problems.extend(attempts.problem.iter().map(|why| format!("{shard}{why}")));
        }
        Prefixes {
            table: PrefixTable::merged(&Vec::from_iter(results.iter().map(|(table, _)| table))),
            age_ms: results.iter().map(|(_, age_ms)| *age_ms).max(),
            is_searching: results.len() + problems.len() < sources.0.len(),
            problems,
        }
    }
}

/// A node's table and its age, or `None` while it searches.
fn result_of(answer: &Answer, source: &Source) -> Result<Option<(PrefixTable, u64)>, String> {
    let info = answer.as_ref().map_err(String::clone)?;
    let why = match info.get("prefixes_state") {
        _ if info.text("raft_state") != "up" || info.text("raft_dbid") != source.cluster => {
            "the node is not serving requests"
        }
        None => "key prefixes need Mayfly 0.8 or later",
        Some("hidden") => {
            "key names are hidden: the user must be allowed to run SCAN and SELECT and read all \
             keys, and neither command may be renamed"
        }
        Some(_) => return Ok(info.number("prefixes_age_ms").map(|age| (table_of(info), age))),
    };
    Err(why.to_owned())
}

fn table_of(info: &Info) -> PrefixTable {
    let totals = |line| Totals::from_parts(|name| part(line, name).parse().ok());
    let row = |line| {
        let (database, pattern) = (part(line, "database").parse().ok()?, part(line, "pattern"));
        Some(Row { database, pattern: pattern.to_owned(), totals: totals(line)? })
    };
    PrefixTable {
        rows: info.numbered("prefix").filter_map(row).collect(),
        other: totals(info.text("prefixes_other")),
        is_estimate: info.text("prefixes_estimated") == "yes",
    }
}

fn parts(totals: Totals) -> impl Iterator<Item = (&'static str, Json)> {
    let reason = ("skip_reason", totals.skip_reason().map(SkipReason::name).into());
    totals.parts().map(|(name, number)| (name, number.into())).into_iter().chain([reason])
}

fn family(Family { row, parts: nested }: &Family) -> Json {
    let name = [
        ("pattern", row.pattern.as_str().into()),
        ("label", row.label().into()),
        ("database", u64::from(row.database).into()),
    ];
    let nested = ("parts", Json::array(nested.iter().map(family)));
    Json::object(name.into_iter().chain(parts(row.totals)).chain([nested]))
}

impl Prefixes {
    /// The legend of the table.
    pub(crate) fn notes(&self) -> Vec<String> {
        let general = [
            "* stands for any text. Indented rows are the largest parts of the row above.",
            "Idle: unused for an hour, or while an adaptive policy replaced a fifth of the cache.",
            "Saved: what compress-values saves now. Savable: what more it could save.",
        ];
        let is_shown = |it: &SkipReason| {
            self.table.rows.iter().any(|row| row.totals.skip_reason() == Some(*it))
        };
        let reasons = SkipReason::ALL.into_iter().filter(is_shown);
        let reasons = reasons.map(|it| format!("Skipped as {}: {}.", it.name(), it.explanation()));
        general.map(str::to_owned).into_iter().chain(reasons).collect()
    }

    pub(crate) fn to_json(&self) -> Json {
        let (families, other) = self.table.families();
        Json::object([
            ("age_ms", self.age_ms.into()),
            ("is_searching", self.is_searching.into()),
            ("is_estimate", self.table.is_estimate.into()),
            ("rows", Json::array(families.iter().map(family))),
            ("other", other.map(|it| Json::object(parts(it))).into()),
            ("total", self.table.total().map(|it| Json::object(parts(it))).into()),
            ("notes", Json::array(self.notes().iter().map(|it| it.as_str().into()))),
            ("problems", Json::array(self.problems.iter().map(|it| it.as_str().into()))),
        ])
    }
}
