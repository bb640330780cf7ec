//! Parses the INFO text of another node. That node may run any release, so any field may be
//! missing.

use memchr::memchr_iter;

use crate::backup::cold_start::Inventory;
use crate::engine::keyspace::DatabaseStats;

/// More than the average field takes.
pub(crate) const FIELD_BYTES: usize = 40;

/// The names and values share one buffer, because a node builds this for each INFO that it answers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Info {
    text: String,
    /// Where each field's name starts, where its value starts, and where that ends.
    fields: Vec<[usize; 3]>,
    /// The [`tag`] of each field's name. A search compares only the names that have the right one.
    tags: Vec<u8>,
    /// Each title in lower case, with the number of its fields.
    sections: Vec<(String, usize)>,
}

/// The tag of all names that end in a digit.
const NUMBERED: u8 = 0;

#[inline]
fn tag(name: &str) -> u8 {
    match name.as_bytes() {
        [] | [.., b'0'..=b'9'] => NUMBERED,
        bytes @ [.., last] => {
            (bytes.len() * 37 + usize::from(*last) * 11 + usize::from(bytes[bytes.len() / 2])) as u8
        }
    }
}

impl Info {
    pub(crate) fn parse(text: &str) -> Self {
        let mut info = Self::default();
        for line in text.lines() {
            if let Some(title) = line.strip_prefix("# ") {
                info.begin_section(title);
            } else if let Some((name, value)) = line.split_once(':') {
                info.push(name, value);
            }
        }
        info
    }

    pub(crate) fn with_capacity(fields: usize) -> Self {
        Self {
            text: String::with_capacity(fields * FIELD_BYTES),
            fields: Vec::with_capacity(fields),
            tags: Vec::with_capacity(fields),
            sections: Vec::new(),
        }
    }

    pub(crate) fn begin_section(&mut self, title: &str) {
        self.sections.push((title.to_lowercase(), 0));
    }

    /// Adds a field to the last section, if there is one.
    pub(crate) fn push(&mut self, name: &str, value: &str) {
        // Values may be printed to a terminal, so they must not contain escape sequences.
        self.push_printable(name, |text| match is_printable_ascii(value) {
            true => text.push_str(value),
            false => text.push_str(&value.replace(char::is_control, " ")),
        });
    }

    /// Like [`Self::push`]. Precondition: `write_value` appends no control character.
    #[inline]
    pub(crate) fn push_printable(&mut self, name: &str, write_value: impl FnOnce(&mut String)) {
        let Some((_, count)) = self.sections.last_mut() else { return };
        *count += 1;
        let (start, middle) = (self.text.len(), self.text.len() + name.len());
        self.text.push_str(name);
        write_value(&mut self.text);
        self.fields.push([start, middle, self.text.len()]);
        self.tags.push(tag(name));
    }

    /// The name and the value.
    #[inline]
    fn field(&self, index: usize) -> (&str, &str) {
        let [start, middle, end] = self.fields[index];
        (&self.text[start..middle], &self.text[middle..end])
    }

    fn all(&self) -> impl Iterator<Item = (&str, &str)> {
        (0..self.fields.len()).map(|index| self.field(index))
    }

    fn with_tag(&self, tag: u8) -> impl Iterator<Item = (&str, &str)> {
        memchr_iter(tag, &self.tags).map(|index| self.field(index))
    }

    /// The fields named `prefix` followed by a number: that number, and the value.
    fn with_numbers(&self, prefix: &'static str) -> impl Iterator<Item = (u64, &str)> {
        let number = move |name: &str| name.strip_prefix(prefix)?.parse::<u32>().ok();
        self.with_tag(NUMBERED).filter_map(move |(name, value)| Some((number(name)?.into(), value)))
    }

    /// `None` if the field is missing or empty.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let (_, value) = self.with_tag(tag(name)).find(|(other, _)| *other == name)?;
        Some(value).filter(|value| !value.is_empty())
    }

    pub(crate) fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default()
    }

    pub(crate) fn number(&self, name: &str) -> Option<u64> {
        self.get(name)?.parse().ok()
    }

    /// The values of the fields named `prefix` followed by a number.
    pub(crate) fn numbered(&self, prefix: &'static str) -> impl Iterator<Item = &str> {
        self.with_numbers(prefix).map(|(_, value)| value)
    }

    /// The number and the keyspace line of each database.
    pub(crate) fn databases(&self) -> impl Iterator<Item = (u64, &str)> {
        self.with_numbers("db")
    }

    /// The section `Databases`.
    pub(crate) fn database_stats(&self) -> impl Iterator<Item = (u64, DatabaseStats)> {
        self.with_numbers("database").map(|(database, line)| {
            let mut stats = DatabaseStats::default();
            for (name, value) in line.split(',').filter_map(|pair| pair.split_once('=')) {
                let number = value.parse::<u64>().unwrap_or(0);
                match name {
                    "bytes" => stats.bytes = number as usize,
                    "maxmemory" => stats.limit = Some(number as usize).filter(|bytes| *bytes > 0),
                    "protected" => stats.is_protected = value == "yes",
                    "full" => stats.is_full = value == "yes",
                    "hits" => stats.hits = number,
                    "misses" => stats.misses = number,
                    "evicted_keys" => stats.evicted = number,
                    "unevictable" => stats.unevictable_bytes = number as usize,
                    _ => {}
                }
            }
            // Version 0.8 does not report it.
            if stats.is_protected {
                stats.unevictable_bytes = stats.bytes;
            }
            (database, stats)
        })
    }

    /// How many compression dictionaries each database can adopt. Version 0.8 adopts none.
    pub(crate) fn spare_dictionaries(&self) -> usize {
        self.number("compression_spare_dictionaries").unwrap_or(0) as usize
    }

    /// The name and the statistics of each command that has been called.
    pub(crate) fn commands(&self) -> impl Iterator<Item = (&str, &str)> {
        self.all().filter_map(|(name, value)| Some((name.strip_prefix("cmdstat_")?, value)))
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
}

/// Does not stop early, so that the loop can use vector instructions.
#[inline]
fn is_printable_ascii(text: &str) -> bool {
    text.bytes().fold(true, |all, byte| all & (b' '..=b'~').contains(&byte))
}

/// One part of a value of the form `a=1,b=2`; empty if it is missing.
pub(crate) fn part<'a>(value: &'a str, name: &str) -> &'a str {
    let found = value.split(',').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    found.unwrap_or_default()
}
