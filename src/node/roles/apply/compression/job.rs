//! The worker's part of compression: it turns copies of values into a RAFT.COMPRESS.

use std::sync::Arc;

use crate::engine::command::batch::Batch;
use crate::engine::command::lookup;
use crate::engine::keyspace::{Gathered, LENGTH_CLASSES, length_class};
use crate::engine::types::string::Digits;
use crate::engine::types::string::compression::{
    Dictionary, TRAINING_BYTES, encode, measure, train, worthwhile_len,
};
use crate::sys::codec::Encoder;

/// With fewer bytes than this in a database, a dictionary would take more than it saves.
const TRAINED_BYTES_MIN: usize = 256 << 10;

/// To replace another, a dictionary must shrink the values that it affects, and all values, by
/// these shares, as divisors.
const GAIN_SHARE_MIN: usize = 16;
const TOTAL_GAIN_SHARE_MIN: usize = 64;

/// The keys that are named to show that the sampled database still exists.
const NAMED_KEYS: usize = 16;

/// zstd's contexts for encoding and decoding.
const CONTEXT_BYTES: usize = 1 << 20;

pub(super) struct Job {
    pub(crate) database: u8,
    pub(crate) task: Task,
    pub(crate) values: Gathered,
}

pub(super) enum Task {
    Compress(Arc<Dictionary>),
    /// Finds a better dictionary than the current one. The sample was taken after entry `index`.
    Train {
        current: Option<Arc<Dictionary>>,
        index: u64,
    },
}

#[derive(Default)]
pub(super) struct Outcome {
    pub(crate) command: Option<Batch>,
    pub(crate) tried: Box<TriedByClass>,
}

/// The plain values that were compressed, and what that saves.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tried {
    pub(crate) values: usize,
    pub(crate) bytes: usize,
    pub(crate) saved_bytes: usize,
}

pub(super) type TriedByClass = [Tried; LENGTH_CLASSES];

pub(super) fn command(arguments: &[&[u8]]) -> Batch {
    let mut batch = Batch::default();
    batch.push(lookup(b"raft.compress").expect("invariant: it is in the table"), 0, arguments);
    batch
}

impl Job {
    /// An upper estimate of its memory while it runs.
    pub(crate) fn bytes(&self) -> usize {
        let of_training = if matches!(self.task, Task::Train { .. }) { TRAINING_BYTES } else { 0 };
        3 * self.values.bytes + CONTEXT_BYTES + of_training
    }

    pub(crate) fn run(self) -> Outcome {
        match &self.task {
            Task::Compress(dictionary) => self.compress(dictionary).unwrap_or_default(),
            Task::Train { current, index } => {
                Outcome { command: self.train(current.as_deref(), *index), ..Outcome::default() }
            }
        }
    }

    fn compress(&self, dictionary: &Dictionary) -> Option<Outcome> {
        let mut encoder = Encoder::new(dictionary.bytes())?;
        let (mut digits, mut frames) = (Digits::default(), Vec::new());
        let mut tried = Box::<TriedByClass>::default();
        for value in &self.values.values {
            let (plain, len) = (value.plain.as_bytes(&mut digits), value.plain.len());
            let encoded = encode(&mut encoder, plain, self.values.block_len)?;
            let stored_len = worthwhile_len(encoded.len(), len);
            if value.frames_len_max.map_or(stored_len.is_some(), |max| encoded.len() <= max) {
                frames.push((&value.key, encoded));
            }
            let tried = &mut tried[length_class(len)];
            tried.values += 1;
            tried.bytes += len;
            tried.saved_bytes += len - stored_len.unwrap_or(len);
        }
        let (database, id) = (self.database.to_string(), dictionary.id().to_string());
        let mut arguments = vec![b"VALUES", database.as_bytes(), id.as_bytes()];
        arguments.extend(frames.iter().flat_map(|(key, frame)| [key.as_slice(), &frame[..]]));
        Some(Outcome { command: (!frames.is_empty()).then(|| command(&arguments)), tried })
    }

    fn train(&self, current: Option<&Dictionary>, index: u64) -> Option<Batch> {
        let better = self.better_than(current.map_or(&[], Dictionary::bytes));
        let bytes = better.or_else(|| current.is_none().then(Vec::new))?;
        let (database, index) = (self.database.to_string(), index.to_string());
        let mut arguments = vec![b"DICTIONARY", database.as_bytes(), index.as_bytes(), &bytes];
        arguments.extend(self.values.values.iter().take(NAMED_KEYS).map(|it| it.key.as_slice()));
        Some(command(&arguments))
    }

    /// Compares on values that the new dictionary has not seen.
    fn better_than(&self, current: &[u8]) -> Option<Vec<u8>> {
        if self.values.bytes < TRAINED_BYTES_MIN {
            return None;
        }
        let plain = Vec::from_iter(self.values.values.iter().map(|it| it.plain.to_vec()));
        let plain = Vec::from_iter(plain.iter().map(Vec::as_slice));
        let (unseen, seen) = plain.split_at(plain.len() / 4);
        let trained = train(seen);
        let [old, new] = [current, &trained].map(|it| measure(it, unseen));
        let total: usize = old.iter().sum();
        // Images and the like would hide what the other values gain.
        let changed = old.iter().zip(&new).filter(|(old, new)| old != new);
        let (old, new) = changed.fold((0, 0), |sums, it| (sums.0 + it.0, sums.1 + it.1));
        let gain_min = (old / GAIN_SHARE_MIN).max(total / TOTAL_GAIN_SHARE_MIN);
        (new + gain_min < old).then_some(trained)
    }
}
