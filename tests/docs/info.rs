//! The INFO section of the command reference: `info.txt`, checked against a running cluster.

use support::cluster::{Cluster, Layout};

use crate::source::SOURCE;
use crate::table::{self, Entry};

fn entries() -> Vec<Entry> {
    table::parse(include_str!("info.txt"))
}

fn names(entry: &Entry) -> impl Iterator<Item = &'static str> {
    entry.keys.iter().flat_map(|line| line.split(' '))
}

pub fn tables() -> String {
    let shown = |entry: &Entry| names(entry).map(|name| name.replace('?', "")).collect();
    table::sections(&entries(), ["Field", "Meaning"], shown)
}

/// A `*` after an underscore matches any suffix. Any other `*` matches a number.
fn matches(name: &str, field: &str) -> bool {
    let name = name.trim_end_matches('?');
    let Some(start) = name.strip_suffix('*') else { return name == field };
    field.strip_prefix(start).is_some_and(|end| start.ends_with('_') || end.parse::<u32>().is_ok())
}

/// The section and name of each field that the leader of a cluster reports.
fn reported() -> Vec<(String, String)> {
    let cluster = Cluster::start(Layout::Folded);
    let mut client = cluster.nodes[cluster.leader()].client();
    // These fill the sections on keys, commands and errors.
    client.call("SET key value");
    client.call("INCR key");
    let text = client.call("INFO everything timeline activity prefixes").text();
    let mut section = "";
    let mut fields = Vec::new();
    for line in text.lines() {
        if let Some(title) = line.strip_prefix("# ") {
            section = title;
        } else if let Some((field, _)) = line.split_once(':') {
            fields.push((section.to_owned(), field.to_owned()));
        }
    }
    fields
}

#[test]
fn the_described_fields_are_those_that_info_reports() {
    let (entries, reported) = (entries(), reported());
    let described = || entries.iter().flat_map(|it| names(it).map(|name| (it.section, name)));
    let is_same = |(section, name): (&str, &str), (title, field): &(String, String)| {
        section == title && matches(name, field)
    };
    let missing: Vec<_> =
        reported.iter().filter(|field| !described().any(|name| is_same(name, field))).collect();
    assert!(missing.is_empty(), "add {missing:?} to info.txt");
    let exists = |&(section, name): &(&str, &str)| match name.strip_suffix('?') {
        // A healthy cluster does not report these, so look for the name in the source.
        Some(name) => SOURCE.contains(name.trim_start_matches("raft_").trim_end_matches('*')),
        None => reported.iter().any(|field| is_same((section, name), field)),
    };
    let stale: Vec<_> = described().filter(|name| !exists(name)).collect();
    assert!(stale.is_empty(), "INFO does not report {stale:?}: update info.txt");
}
