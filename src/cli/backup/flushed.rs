//! Finds and downloads the data that nodes keep after a flush.

use std::collections::BTreeMap;
use std::io::Write;

use super::Result;
use super::source::{call, receive};
use crate::client::{Client, Reply};
use crate::engine::state::flushes::FlushKind;
use crate::node::host::signals::Signals;
use crate::node::overview::{Info, part};
use crate::numbers::Millis;

/// What one node has kept of the databases that one log entry has flushed. That may be only the
/// record.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeptFlush {
    pub(crate) address: String,
    pub(crate) index: u64,
    pub(crate) time_ms: Millis,
    /// The number of keys in each database.
    pub(crate) keys: BTreeMap<u64, u64>,
    bytes: u64,
    /// The databases that had keys, including those that the node has freed.
    tables: u64,
    pub(crate) kind: FlushKind,
    pub(crate) has_data: bool,
}

impl KeptFlush {
    pub(crate) fn all_in(address: &str, info: &Info) -> Vec<Self> {
        let mut all: BTreeMap<(u64, bool), Self> = BTreeMap::new();
        let tables = info.numbered("flushed_data").map(|line| (line, true));
        for (line, has_data) in tables.chain(info.numbered("health_flush").map(|it| (it, false))) {
            let number = |name| part(line, name).parse::<u64>().unwrap_or(0);
            let flush = all.entry((number("index"), has_data)).or_insert_with(|| Self {
                address: address.to_owned(),
                index: number("index"),
                time_ms: number("time"),
                tables: number("tables"),
                kind: FlushKind::parse(part(line, "kind")).unwrap_or_default(),
                has_data,
                ..Self::default()
            });
            flush.keys.insert(number("db"), number("keys"));
            flush.bytes = flush.bytes.saturating_add(number("bytes"));
        }
        all.into_values().collect()
    }

    /// Newest first. Among the copies of one flush, the most complete comes first.
    pub(crate) fn sort(all: &mut [Self]) {
        let rank = |it: &Self| (it.index, it.has_data, it.key_count());
        all.sort_by_key(|it| std::cmp::Reverse(rank(it)));
    }

    pub(crate) fn key_count(&self) -> u64 {
        self.keys.values().fold(0, |sum, keys| sum.saturating_add(*keys))
    }

    pub(crate) fn name(&self) -> String {
        let numbers = Vec::from_iter(self.keys.keys().map(u64::to_string)).join(", ");
        match (self.kind, self.keys.len()) {
            (FlushKind::Restoring, _) => "the FLUSHALL of a restore".to_owned(),
            (FlushKind::All, _) => "the FLUSHALL".to_owned(),
            (FlushKind::Database, 1) => format!("the flush of database {numbers}"),
            (FlushKind::Database, _) => format!("the flush of databases {numbers}"),
        }
    }

    /// A warning, if the node has freed some of the databases.
    pub(crate) fn omission(&self) -> Option<String> {
        let numbers = Vec::from_iter(self.keys.keys().map(|it| format!("db{it}"))).join(", ");
        (self.tables > self.keys.len() as u64).then(|| {
            let name = self.name();
            format!("only {numbers} of {name} is left; restore the other databases from a backup")
        })
    }

    /// Writes an RDB file to `out`, and returns its size. With `includes_others`, it also has the
    /// current keys of the databases that were not flushed.
    pub(crate) fn download(
        &self,
        mut client: Client,
        includes_others: bool,
        out: &mut impl Write,
        signals: &Signals,
    ) -> Result<u64> {
        let option = if includes_others { "before-flush" } else { "flushed-only" };
        call(&mut client, &["REPLCONF", "capa", "eof", option, &self.index.to_string()])?;
        receive(client, out, self.bytes, signals)
    }
}

/// The INFO of each node that answers, unless it is in another cluster than the first.
pub(crate) fn survey(
    addresses: &[String],
    connect: &dyn Fn(&str) -> Option<Client>,
) -> Vec<(String, Info)> {
    let ask = |address: &String| {
        let reply = call(&mut connect(address)?, &["INFO", "persistence", "raft", "health"]);
        let Ok(Reply::Bulk(text)) = reply else { return None };
        Some((address.clone(), Info::parse(&String::from_utf8_lossy(&text))))
    };
    let mut all = Vec::from_iter(addresses.iter().filter_map(ask));
    let id = all.first().map(|(_, info)| info.text("raft_dbid").to_owned());
    all.retain(|(_, info)| info.get("raft_dbid") == id.as_deref());
    all
}
