//! Estimates what `compress-values` will save of the data that is about to be loaded.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use crate::engine::base::rdb::kind;
use crate::engine::export::rdb::{self, Loaded};
use crate::engine::types::string::compression::{LENGTHS, SAMPLE_BYTES, estimate};

/// What a table takes for a key with a TTL, besides its name and its string.
const KEY_OVERHEAD_BYTES: u64 = 34;

/// Takes an evenly spaced sample of bounded size from any number of keys.
#[derive(Default)]
pub(crate) struct Savings {
    /// The memory of each database's strings, without and with a TTL.
    bytes: BTreeMap<u64, [u64; 2]>,
    count: u64,
    /// Every `1 << shift`th string is sampled.
    shift: u32,
    samples: Vec<Sample>,
    sampled_bytes: usize,
    stored_lens: OnceCell<Vec<usize>>,
}

struct Sample {
    number: u64,
    database: u64,
    key_len: usize,
    bytes: u64,
    string: Vec<u8>,
}

/// A key that comes in one part.
pub(crate) struct Key<'a> {
    pub(crate) database: u64,
    pub(crate) name: &'a [u8],
    pub(crate) payload: &'a [u8],
    pub(crate) has_ttl: bool,
    /// Its memory while it is plain.
    pub(crate) bytes: u64,
}

impl Savings {
    pub(crate) fn add(&mut self, Key { database, name, payload, has_ttl, bytes }: Key<'_>) {
        let may_suit = payload.first() == Some(&kind::STRING)
            && LENGTHS.contains(&(bytes as usize).saturating_sub(name.len()));
        if !may_suit {
            return;
        }
        self.bytes.entry(database).or_default()[usize::from(has_ttl)] += bytes;
        let number = self.count;
        self.count += 1;
        if number.trailing_zeros() >= self.shift
            && let Ok(Loaded::String(string)) = rdb::load_in_place(payload)
        {
            self.sampled_bytes += string.len();
            let (key_len, string) = (name.len(), string.into_owned());
            self.samples.push(Sample { number, database, key_len, bytes, string });
            self.stored_lens.take();
        }
        while self.sampled_bytes > 2 * SAMPLE_BYTES {
            self.shift += 1;
            self.samples.retain(|it| it.number.trailing_zeros() >= self.shift);
            self.sampled_bytes = self.samples.iter().map(|it| it.string.len()).sum();
        }
    }

    /// The memory that the added keys of a database save, if it is not protected.
    pub(crate) fn of(&self, database: u64, is_policy_volatile: bool) -> u64 {
        let Some([persistent, volatile]) = self.bytes.get(&database) else { return 0 };
        let strings = || Vec::from_iter(self.samples.iter().map(|it| &it.string));
        let stored_lens = self.stored_lens.get_or_init(|| estimate(&strings()));
        let has_samples = self.samples.iter().any(|it| it.database == database);
        let (mut before, mut after) = (0, 0);
        for (sample, stored_len) in self.samples.iter().zip(stored_lens) {
            if sample.database == database || !has_samples {
                let record = (sample.key_len + stored_len) as u64;
                before += sample.bytes;
                after += match *stored_len < sample.string.len() {
                    // A record is rounded up by about this much.
                    true => sample.bytes.min(KEY_OVERHEAD_BYTES + record + record / 32),
                    false => sample.bytes,
                };
            }
        }
        let bytes = volatile + if is_policy_volatile { 0 } else { *persistent };
        (bytes as f64 * (before - after) as f64 / before.max(1) as f64) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::testing::engine;
    use crate::engine::types::string::compression::tests::{compress_all, noise, session};
    use crate::engine::types::value::Value;

    #[test]
    fn the_estimate_is_close_and_leaves_out_what_stays_plain() {
        let (mut engine, mut savings) = (engine(), Savings::default());
        for number in 0..12_000 {
            let (database, name) = (number as u64 % 3, format!("key:{number}").into_bytes());
            let value =
                Value::string(&if database == 2 { noise(number, 300) } else { session(number) });
            let payload = &rdb::dump(&value);
            engine.keyspace.insert(database as u8, &name, value);
            let bytes = engine.keyspace.peek(database as u8, &name).unwrap().footprint() as u64;
            savings.add(Key { database, name: &name, payload, has_ttl: database == 1, bytes });
        }
        assert!(savings.shift > 0 && savings.sampled_bytes <= 2 * SAMPLE_BYTES);
        let before = engine.keyspace.memory();
        compress_all(&mut engine, 0);
        let saved = before - engine.keyspace.memory()
            + engine.keyspace.compression_stats().dictionary_bytes;
        let error = savings.of(0, false).abs_diff(saved as u64);
        assert!(error < saved as u64 / 10, "{error} of {saved}");
        assert!(savings.of(1, true) > saved as u64 / 2);
        assert_eq!([savings.of(0, true), savings.of(2, false), savings.of(3, false)], [0; 3]);
    }
}
