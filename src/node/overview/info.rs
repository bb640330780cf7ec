//! Parses the INFO text of another node. That node may run any release, so any field may be
//! missing.

use super::json::Json;
use crate::cold_start::Inventory;
use crate::engine::keyspace::DatabaseStats;

/// Fields that stay strings in JSON even if they look like a number or a record.
const TEXT_FIELDS: [&str; 3] = ["slot_name", "config_file", "raft_wrong_members"];

#[derive(Clone, Debug, Default)]
pub struct Info {
    /// Each title in lower case, with its fields.
    sections: Vec<(String, Vec<(String, String)>)>,
}

impl Info {
    pub fn parse(text: &str) -> Self {
        let mut sections: Vec<(String, Vec<_>)> = Vec::new();
        for line in text.lines() {
            if let Some(title) = line.strip_prefix("# ") {
                sections.push((title.to_lowercase(), Vec::new()));
            } else if let Some((name, value)) = line.split_once(':')
                && let Some((_, fields)) = sections.last_mut()
            {
                fields.push((name.to_owned(), printable(value)));
            }
        }
        Self { sections }
    }

    /// The INFO of this node, so that an overview can treat it like that of any other member.
    pub(crate) fn from_sections(sections: &[(&str, Vec<(String, impl ToString)>)]) -> Self {
        let sections = sections.iter().map(|(title, fields)| {
            let fields = fields.iter().map(|(name, it)| (name.clone(), printable(&it.to_string())));
            (title.to_lowercase(), fields.collect())
        });
        Self { sections: sections.collect() }
    }

    fn fields(&self) -> impl Iterator<Item = &(String, String)> {
        self.sections.iter().flat_map(|(_, fields)| fields)
    }

    /// `None` if the field is missing or empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        let (_, value) = self.fields().find(|(field, _)| field == name)?;
        Some(value.as_str()).filter(|value| !value.is_empty())
    }

    pub fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default()
    }

    pub fn number(&self, name: &str) -> Option<u64> {
        self.get(name)?.parse().ok()
    }

    /// The values of the fields named `prefix` followed by a number.
    pub fn numbered(&self, prefix: &'static str) -> impl Iterator<Item = &str> {
        self.fields().filter_map(move |(name, value)| {
            name.strip_prefix(prefix)?.parse::<u32>().ok().map(|_| value.as_str())
        })
    }

    /// The number and the keyspace line of each database.
    pub(crate) fn databases(&self) -> impl Iterator<Item = (u64, &str)> {
        self.fields().filter_map(|(name, it)| Some((name.strip_prefix("db")?.parse().ok()?, &**it)))
    }

    /// The section `Databases`.
    pub(crate) fn database_stats(&self) -> impl Iterator<Item = (u64, DatabaseStats)> {
        self.fields().filter_map(|(name, line)| {
            let database = name.strip_prefix("database")?.parse().ok()?;
            let number = |name| part(line, name).parse::<u64>().unwrap_or(0);
            let stats = DatabaseStats {
                bytes: number("bytes") as usize,
                limit: Some(number("maxmemory") as usize).filter(|bytes| *bytes > 0),
                is_protected: part(line, "protected") == "yes",
                is_full: part(line, "full") == "yes",
                hits: number("hits"),
                misses: number("misses"),
                evicted: number("evicted_keys"),
            };
            Some((database, stats))
        })
    }

    /// The name and the statistics of each command that has been called.
    pub(crate) fn commands(&self) -> impl Iterator<Item = (&str, &str)> {
        self.fields().filter_map(|(name, it)| Some((name.strip_prefix("cmdstat_")?, &**it)))
    }

    /// What the node's `--load` offers.
    pub(crate) fn inventory(&self) -> Option<Inventory> {
        Inventory::from_values(
            self.get("health_load").into_iter().chain(self.numbered("health_load_file")),
        )
    }

    /// Lower for a node that knows more about its cluster: one that serves, or a surviving voter,
    /// knows more than one that has just started.
    pub(crate) fn ignorance(&self) -> impl Ord + use<> {
        let is_outside = self.get("shard_phase").is_some_and(|phase| phase != "member");
        (self.text("raft_state") != "up", self.text("raft_is_voting") != "yes", is_outside)
    }

    /// One object for each section, with types inferred from the text. Values of the form `a=1,b=2`
    /// become nested objects.
    pub fn to_json(&self) -> Json {
        Json::object(self.sections.iter().map(|(title, fields)| {
            let fields =
                fields.iter().map(|(name, value)| (name.as_str(), infer_type(name, value)));
            (title.as_str(), Json::object(fields))
        }))
    }
}

/// Values may be printed to a terminal, so they must not contain escape sequences.
fn printable(value: &str) -> String {
    value.replace(char::is_control, " ")
}

fn infer_type(name: &str, value: &str) -> Json {
    let pairs: Option<Vec<_>> = value.split(',').map(|pair| pair.split_once('=')).collect();
    match pairs {
        _ if TEXT_FIELDS.contains(&name) => value.into(),
        Some(pairs) => Json::object(pairs.iter().map(|it| (it.0, Json::number_or_text(it.1)))),
        None => Json::number_or_text(value),
    }
}

/// One part of a value of the form `a=1,b=2`; empty if it is missing.
pub fn part<'a>(value: &'a str, name: &str) -> &'a str {
    let found = value.split(',').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    found.unwrap_or_default()
}
