//! Checks the types of a source's keys, and estimates their memory from a sample. Nodes and
//! `mayfly import` differ in the sample's size, and in how they decode a value.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::client::{Reply, encode};
use crate::engine::types::value::is_type_name;
use crate::node::overview::Info;

/// The highest COUNT of a SCAN.
const PAGE_KEYS: usize = 1000;

/// A connection to one primary of the source.
pub(crate) trait Sampled {
    type Error;

    /// Runs encoded requests. Error replies are returned as replies.
    fn ask(&mut self, database: u64, requests: &[Vec<u8>]) -> Result<Vec<Reply>, Self::Error>;

    fn error(problem: Problem) -> Self::Error;
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Problem {
    #[error("cannot SCAN the source: {0}")]
    NoScan(String),
    #[error(
        "key '{key}' in database {database} has the unsupported type '{name}'; delete such keys at \
         the source"
    )]
    Type { key: String, database: u64, name: String },
}

/// The memory of each key in the cluster.
pub(crate) type Sizes = BTreeMap<Vec<u8>, u64>;

type OnKeys<'a, S, T> = &'a mut dyn FnMut(&mut S, &[Vec<u8>]) -> Result<T, <S as Sampled>::Error>;

/// Visits up to `limit` keys. They come in hash order, so any number of them is a fair sample. A
/// key may come twice.
pub(crate) fn scan<S: Sampled>(
    source: &mut S,
    database: u64,
    mut limit: usize,
    visit: OnKeys<'_, S, ()>,
) -> Result<(), S::Error> {
    let (mut cursor, count) = (b"0".to_vec(), limit.min(PAGE_KEYS).to_string());
    loop {
        let request = encode(&[b"SCAN", &cursor, b"COUNT", count.as_bytes()]);
        let page = match source.ask(database, &[request])?.remove(0) {
            Reply::Array(page) => page,
            Reply::Error(why) => return Err(S::error(Problem::NoScan(why))),
            _ => Vec::new(),
        };
        let Ok([Reply::Bulk(next), Reply::Array(keys)]) = <[Reply; 2]>::try_from(page) else {
            return Err(S::error(Problem::NoScan("unexpected reply".to_owned())));
        };
        let name = |reply| match reply {
            Reply::Bulk(key) => Some(key),
            Reply::Simple(key) => Some(key.into_bytes()),
            _ => None,
        };
        let keys: Vec<_> = keys.into_iter().filter_map(name).take(limit).collect();
        visit(source, &keys)?;
        // An empty page counts too, so that a sample takes a bounded number of requests.
        (cursor, limit) = (next, limit.saturating_sub(keys.len().max(1)));
        if cursor == b"0" || limit == 0 {
            return Ok(());
        }
    }
}

pub(crate) fn check_types<S: Sampled>(
    source: &mut S,
    database: u64,
    keys: &[Vec<u8>],
) -> Result<(), S::Error> {
    let requests = Vec::from_iter(keys.iter().map(|it| encode(&[b"TYPE", it])));
    for (key, reply) in keys.iter().zip(source.ask(database, &requests)?) {
        if let Reply::Simple(name) = reply
            && name != "none"
            && !is_type_name(&name)
        {
            let key = key[..key.len().min(128)].escape_ascii().to_string();
            return Err(S::error(Problem::Type { key, database, name }));
        }
    }
    Ok(())
}

pub(crate) struct SampleSize {
    /// For each database.
    pub(crate) keys: usize,
    /// Values of these sizes are decoded, where 0 is unknown. Others count at the source's size.
    pub(crate) value_bytes: RangeInclusive<u64>,
}

/// The measured keys of one primary.
pub(crate) struct Sample {
    size: SampleSize,
    /// The memory of each key in the cluster.
    sizes: Vec<u64>,
    /// Their memory at the source, or 0 if that does not allow MEMORY USAGE.
    source_bytes: u64,
}

impl Sample {
    pub(crate) fn new(size: SampleSize) -> Self {
        Self { size, sizes: Vec::new(), source_bytes: 0 }
    }

    /// Adds some keys of a database, and returns them. `decode` may leave keys out.
    pub(crate) fn take<S: Sampled>(
        &mut self,
        source: &mut S,
        database: u64,
        decode: OnKeys<'_, S, Sizes>,
    ) -> Result<Sizes, S::Error> {
        let mut sizes = Sizes::new();
        scan(source, database, self.size.keys, &mut |source, keys| {
            check_types(source, database, keys)?;
            let requests = Vec::from_iter(keys.iter().map(|it| encode(&[b"MEMORY", b"USAGE", it])));
            let mut small = Vec::new();
            for (key, reply) in keys.iter().zip(source.ask(database, &requests)?) {
                let bytes = if let Reply::Integer(it) = reply { it.unsigned_abs() } else { 0 };
                self.source_bytes += bytes;
                sizes.insert(key.clone(), bytes);
                small.extend(self.size.value_bytes.contains(&bytes).then(|| key.clone()));
            }
            sizes.extend(decode(source, &small)?);
            Ok(())
        })?;
        self.sizes.extend(sizes.values());
        Ok(sizes)
    }

    /// Estimates the memory of the other keys. Going by their count misses the few largest, and
    /// the source's dataset size leaves out much of what small ones take, so the higher one counts.
    pub(crate) fn rest(&mut self, keys: u64, source: &Info) -> u64 {
        let others = keys.saturating_sub(self.sizes.len() as u64);
        if others == 0 {
            return 0;
        }
        self.sizes.sort_unstable();
        let by_count = self.sizes.get(self.sizes.len() / 2).map_or(0, |median| median * others);
        let dataset = source.number("used_memory_dataset");
        let dataset = dataset.or(source.number("used_memory")).unwrap_or(0);
        let bytes: u64 = self.sizes.iter().sum();
        by_count.max(match self.source_bytes {
            0 => dataset.saturating_sub(bytes),
            seen => (dataset.saturating_sub(seen) as f64 * bytes as f64 / seen as f64) as u64,
        })
    }
}
