//! The sections of INFO, as typed values. INFO renders them as text; `/metrics` and `/info` read
//! them directly.
//!
//! Sections and fields follow Redis's order. Fields that mean nothing here are omitted: those about
//! jemalloc (`allocator_*`), the compiler, read and write calls, replication traffic, partial
//! resynchronisation, and time spent over `maxmemory`. Forks and saves are reported as never having
//! happened, because tools expect those fields.

pub(crate) mod activity;
mod health;
mod members;
mod memory;
pub(crate) mod mode;
pub(crate) mod prefixes;
mod raft;
mod recovery;
mod replication;
mod server;
mod shards;
pub(crate) mod statistics;
mod value;
mod view;

use std::cell::OnceCell;

pub(crate) use self::members::replicas;
pub(crate) use self::members::run_id;
pub(crate) use self::memory::{Usage, human};
pub(crate) use self::raft::{has_quorum, raft_info};
pub(crate) use self::statistics::counted;
pub(crate) use self::value::{Fields, Name, Value};
pub(crate) use self::view::NodeView;
pub(crate) use crate::base::address::host_and_port;
use crate::node::overview::{FIELD_BYTES, Info};
use crate::node::shared::stats::counts::Counted;
use crate::node::shared::stats::report::{EngineReport, RaftReport};

pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The data from which sections are built.
struct Sources<'a> {
    raft: &'a RaftReport,
    engine: &'a EngineReport,
    view: &'a NodeView<'a>,
    totals: Counted,
    counted: OnceCell<Counted>,
}

impl Sources<'_> {
    fn counted(&self) -> &Counted {
        self.counted.get_or_init(|| counted(self.engine, self.view))
    }
}

/// When a section is shown. Asking for it by name always works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shown {
    ByDefault,
    WithAll,
    ByName,
}

type Build = fn(&Sources<'_>) -> Fields;

/// A section's name is its title in lower case.
static SECTIONS: &[(&str, Shown, Build)] = &[
    ("Server", Shown::ByDefault, server::fields),
    ("Clients", Shown::ByDefault, server::clients),
    ("Memory", Shown::ByDefault, memory::fields),
    ("Persistence", Shown::ByDefault, server::persistence),
    ("Stats", Shown::ByDefault, statistics::fields),
    ("Replication", Shown::ByDefault, replication::fields),
    ("CPU", Shown::ByDefault, server::cpu),
    ("Modules", Shown::ByDefault, server::modules),
    ("Commandstats", Shown::WithAll, statistics::commands),
    ("Errorstats", Shown::ByDefault, statistics::errors),
    ("Latencystats", Shown::WithAll, statistics::latencies),
    ("Cluster", Shown::ByDefault, server::cluster),
    ("Keyspace", Shown::ByDefault, statistics::keyspace),
    ("Databases", Shown::ByDefault, statistics::databases),
    ("Raft", Shown::ByDefault, raft::fields),
    ("Shards", Shown::ByDefault, shards::fields),
    ("Health", Shown::ByDefault, health::fields),
    ("Timeline", Shown::ByName, health::timeline),
];

/// The titles of the sections that these arguments of INFO select.
fn requested(names: &[impl AsRef<str>]) -> impl Iterator<Item = &'static str> {
    let asks_for =
        move |name: &str| names.iter().any(|asked| asked.as_ref().eq_ignore_ascii_case(name));
    let default = names.is_empty() || asks_for("default");
    let all = asks_for("all") || asks_for("everything");
    SECTIONS.iter().filter_map(move |&(title, shown, _)| {
        let by_default = default && shown == Shown::ByDefault;
        let with_all = all && shown != Shown::ByName;
        (by_default || with_all || asks_for(title)).then_some(title)
    })
}

/// Whether these arguments of INFO select the statistics of each command.
pub(crate) fn shows_commands(names: &[impl AsRef<str>]) -> bool {
    requested(names).any(|title| matches!(title, "Commandstats" | "Latencystats"))
}

/// The title and fields of each requested section.
pub(crate) struct Sections(pub(crate) Vec<(&'static str, Fields)>);

impl Sections {
    /// `names` are the arguments of INFO, in lower case.
    pub(crate) fn of(
        names: &[impl AsRef<str>],
        raft: &RaftReport,
        engine: &EngineReport,
        view: &NodeView<'_>,
    ) -> Self {
        let requested: Vec<&str> = requested(names).collect();
        let evidence: &[&str] = if requested.contains(&"Health") { &health::EVIDENCE } else { &[] };
        let needed =
            SECTIONS.iter().filter(|it| requested.contains(&it.0) || evidence.contains(&it.0));
        let totals = statistics::totals(engine, view);
        let sources = Sources { raft, engine, view, totals, counted: OnceCell::new() };
        let mut built: Vec<_> = needed.map(|(title, _, build)| (*title, build(&sources))).collect();
        if let Some(at) = built.iter().position(|(title, _)| *title == "Health") {
            let conclusions = health::conclusions(&built, view);
            built[at].1.extend(conclusions);
        }
        built.retain(|(title, fields)| {
            requested.contains(title)
                && !(matches!(*title, "Shards" | "Databases") && fields.is_empty())
        });
        Self(built)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        let mut fields = self.0.iter().flat_map(|(_, fields)| fields);
        fields.find(|(field, _)| field == name).map(|(_, value)| value)
    }

    /// The values of the fields named `prefix` followed by a number.
    pub(crate) fn numbered(&self, prefix: &str) -> impl Iterator<Item = &Value> {
        self.0.iter().flat_map(|(_, fields)| fields).filter_map(move |(name, value)| {
            name.strip_prefix(prefix)?.parse::<u32>().ok().map(|_| value)
        })
    }

    pub(crate) fn to_text(&self) -> String {
        // One check of the whole text is much cheaper than one for each field.
        let text = self.render(|_, _| {});
        let lines = self.0.iter().map(|(_, fields)| 2 + fields.len()).sum::<usize>();
        let is_plain = count_unprintable(&text) == "\r\n".len() * lines.saturating_sub(1);
        if is_plain { text } else { self.render(escape_from) }
    }

    /// Calls `finish_field` with the start of each field's line.
    fn render(&self, finish_field: impl Fn(&mut String, usize)) -> String {
        let mut text =
            String::with_capacity(self.0.iter().map(|it| FIELD_BYTES * it.1.len()).sum());
        for (title, fields) in &self.0 {
            if !text.is_empty() {
                text.push_str("\r\n");
            }
            text.extend(["# ", title, "\r\n"]);
            for (name, value) in fields {
                let start = text.len();
                text.push_str(name);
                text.push(':');
                value.append_to(&mut text);
                finish_field(&mut text, start);
                text.push_str("\r\n");
            }
        }
        text
    }
}

/// The INFO of this node, so that an overview can treat it like that of any other member.
pub(crate) fn as_answer<'a>(
    sections: impl IntoIterator<Item = &'a (&'a str, Fields)> + Clone,
) -> Info {
    let mut info = Info::with_capacity(sections.clone().into_iter().map(|it| it.1.len()).sum());
    let mut record = String::with_capacity(4 * FIELD_BYTES);
    for (title, fields) in sections {
        info.begin_section(title);
        for (name, value) in fields {
            match value {
                Value::Text(text) => info.push(name, text),
                Value::Record(_) => {
                    record.clear();
                    value.append_to(&mut record);
                    info.push(name, &record);
                }
                _ => info.push_printable(name, |text| value.append_to(text)),
            }
        }
    }
    info
}

/// Counts the bytes that are not printable ASCII. Sums of one byte suit vector instructions.
fn count_unprintable(text: &str) -> usize {
    let count =
        |chunk: &[u8]| chunk.iter().map(|byte| u8::from(!matches!(byte, b' '..=b'~'))).sum::<u8>();
    text.as_bytes().chunks(128).map(count).map(usize::from).sum()
}

/// Escapes the control characters from `start` on. User-supplied text could otherwise forge a
/// field, or control a terminal.
fn escape_from(text: &mut String, start: usize) {
    if count_unprintable(&text[start..]) == 0 {
        return;
    }
    for c in text.split_off(start).chars() {
        match c {
            '\r' | '\n' => text.push(' '),
            _ if c.is_control() => text.push_str(&format!("\\x{:02x}", u32::from(c))),
            _ => text.push(c),
        }
    }
}

#[test]
fn no_control_character_of_a_field_reaches_the_text() {
    let fields = value::fields![("a\x07", "key 'é\x1b[2J\0\u{9b}'\r\nb:1")];
    let text = Sections(vec![("Title", fields)]).to_text();
    assert_eq!(text, "# Title\r\na\\x07:key 'é\\x1b[2J\\x00\\x9b'  b:1\r\n");
    let sections = Sections(vec![("A", Fields::new()), ("B", value::fields![("a", "\r\nb:1")])]);
    assert_eq!(sections.to_text(), "# A\r\n\r\n# B\r\na:  b:1\r\n");
}

#[test]
fn only_two_sections_need_the_statistics_of_each_command() {
    for name in ["all", "everything", "commandstats", "latencystats"] {
        assert!(shows_commands(&["server", name]));
    }
    assert!(!shows_commands(&["default", "errorstats", "timeline"]) && !shows_commands(&[""; 0]));
}
