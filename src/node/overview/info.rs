//! Parses the INFO text of another node. That node may run any release, so any field may be
//! missing.

use std::fmt::{Display, Write};

use super::json::Json;
use crate::backup::cold_start::Inventory;
use crate::engine::base::bytes::are_same;
use crate::engine::keyspace::DatabaseStats;

/// Fields that stay strings in JSON even if they look like a number or a record.
const TEXT_FIELDS: [&str; 3] = ["slot_name", "config_file", "raft_wrong_members"];

/// The names and values share one buffer, because a node builds this for each INFO that it answers.
#[derive(Clone, Debug, Default)]
pub struct Info {
    text: String,
    /// Where each field's name starts, where its value starts, and where that ends.
    fields: Vec<[usize; 3]>,
    /// Each title in lower case, with the number of its fields.
    sections: Vec<(String, usize)>,
}

impl Info {
    pub fn parse(text: &str) -> Self {
        let mut info = Self::default();
        for line in text.lines() {
            if let Some(title) = line.strip_prefix("# ") {
                info.sections.push((title.to_lowercase(), 0));
            } else if let Some((name, value)) = line.split_once(':') {
                info.push(name, value);
            }
        }
        info
    }

    /// The INFO of this node, so that an overview can treat it like that of any other member.
    pub(crate) fn from_sections(sections: &[(&str, Vec<(String, impl Display)>)]) -> Self {
        let mut info = Self::default();
        for (title, fields) in sections {
            info.sections.push((title.to_lowercase(), 0));
            fields.iter().for_each(|(name, value)| info.push(name, value));
        }
        info
    }

    /// Adds a field to the last section, if there is one.
    fn push(&mut self, name: &str, value: impl Display) {
        let Some((_, count)) = self.sections.last_mut() else { return };
        *count += 1;
        let (start, middle) = (self.text.len(), self.text.len() + name.len());
        self.text.push_str(name);
        write!(self.text, "{value}").expect("invariant: a string accepts any text");
        // Values may be printed to a terminal, so they must not contain escape sequences.
        if !is_printable_ascii(&self.text[middle..]) {
            let value = self.text.split_off(middle);
            self.text.push_str(&value.replace(char::is_control, " "));
        }
        self.fields.push([start, middle, self.text.len()]);
    }

    /// The fields whose names start with `prefix`: the rest of each name, and the value.
    fn with_prefix(&self, prefix: &'static str) -> impl Iterator<Item = (&str, &str)> {
        self.fields.iter().filter_map(move |&[start, middle, end]| {
            let head = self.text.as_bytes()[start..middle].get(..prefix.len())?;
            are_same(head, prefix.as_bytes())
                .then(|| (&self.text[start + prefix.len()..middle], &self.text[middle..end]))
        })
    }

    /// `None` if the field is missing or empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        let (text, name) = (self.text.as_bytes(), name.as_bytes());
        let &[_, middle, end] = self.fields.iter().find(|&&[start, middle, _]| {
            middle - start == name.len() && are_same(&text[start..middle], name)
        })?;
        Some(&self.text[middle..end]).filter(|value| !value.is_empty())
    }

    pub fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default()
    }

    pub fn number(&self, name: &str) -> Option<u64> {
        self.get(name)?.parse().ok()
    }

    /// The values of the fields named `prefix` followed by a number.
    pub fn numbered(&self, prefix: &'static str) -> impl Iterator<Item = &str> {
        self.with_prefix(prefix).filter_map(|(rest, value)| rest.parse::<u32>().ok().map(|_| value))
    }

    /// The number and the keyspace line of each database.
    pub(crate) fn databases(&self) -> impl Iterator<Item = (u64, &str)> {
        self.with_prefix("db").filter_map(|(rest, line)| Some((rest.parse().ok()?, line)))
    }

    /// The section `Databases`.
    pub(crate) fn database_stats(&self) -> impl Iterator<Item = (u64, DatabaseStats)> {
        self.with_prefix("database").filter_map(|(rest, line)| {
            let database = rest.parse().ok()?;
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
        self.with_prefix("cmdstat_")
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
        let mut fields = self.with_prefix("").map(|(name, value)| (name, infer_type(name, value)));
        Json::object(
            self.sections
                .iter()
                .map(|(title, count)| (title.as_str(), Json::object(fields.by_ref().take(*count)))),
        )
    }
}

/// Does not stop early, so that the loop can use vector instructions.
#[inline]
pub(crate) fn is_printable_ascii(text: &str) -> bool {
    text.bytes().fold(true, |all, byte| all & (b' '..=b'~').contains(&byte))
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
