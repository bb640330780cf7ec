//! The interface to zstd. Its contexts live in C's heap, which the allocator does not count.

use std::cell::RefCell;
use std::fmt;
use std::sync::Once;

use zstd::zstd_safe::{self, CCtx, CParameter, DCtx, DDict};

/// Level 1 encodes up to half as fast again, but indexes only a part of a dictionary, and its
/// frames are 6 to 10 % longer. Higher levels take twice the time, and gain only on some data.
const LEVEL: i32 = 3;

thread_local! {
    /// Holds no state between frames, but is too large to create for each.
    static DECODER: RefCell<Option<DCtx<'static>>> = const { RefCell::new(None) };
}

/// A dictionary that is prepared for decoding.
pub(crate) struct Decoder(Option<DDict<'static>>);

impl fmt::Debug for Decoder {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Decoder")
    }
}

impl Decoder {
    /// Returns `None` if the dictionary is damaged. It may be empty.
    pub(crate) fn new(dictionary: &[u8]) -> Option<Self> {
        match dictionary {
            [] => Some(Self(None)),
            _ => DDict::try_create(dictionary).map(Some).map(Self),
        }
    }

    /// Replaces the content of `out`. Returns whether the frame is intact and has `len` bytes.
    /// Whatever the frame claims, this allocates no more than that.
    pub(crate) fn decode(&self, frame: &[u8], len: usize, out: &mut Vec<u8>) -> bool {
        out.clear();
        out.reserve_exact(len);
        DECODER.with_borrow_mut(|kept| {
            let context = kept.get_or_insert_with(DCtx::create);
            let result = match &self.0 {
                Some(dictionary) => context.decompress_using_ddict(out, frame, dictionary),
                None => context.decompress(out, frame),
            };
            if result.is_err() {
                *kept = None;
            }
            result == Ok(len)
        })
    }

    #[cfg(test)]
    pub(crate) fn heap_bytes(&self) -> usize {
        self.0.as_ref().map_or(0, DDict::sizeof)
    }
}

/// The memory that this thread keeps for decoding.
pub(crate) fn context_bytes() -> usize {
    DECODER.with_borrow(|kept| kept.as_ref().map_or(0, DCtx::sizeof))
}

pub(crate) fn free_context() {
    DECODER.take();
}

/// The length of the frame at the start of `bytes`.
pub(crate) fn frame_len(bytes: &[u8]) -> Option<usize> {
    zstd_safe::find_frame_compressed_size(bytes).ok()
}

/// Writes frames that state neither their length nor their dictionary.
pub(crate) struct Encoder {
    context: CCtx<'static>,
    frame: Vec<u8>,
}

impl Encoder {
    pub(crate) fn new(dictionary: &[u8]) -> Option<Self> {
        let mut context = CCtx::try_create()?;
        context.set_parameter(CParameter::CompressionLevel(LEVEL)).ok()?;
        context.set_parameter(CParameter::ContentSizeFlag(false)).ok()?;
        context.set_parameter(CParameter::DictIdFlag(false)).ok()?;
        context.load_dictionary(dictionary).ok()?;
        Some(Self { context, frame: Vec::new() })
    }

    pub(crate) fn encode(&mut self, bytes: &[u8]) -> Option<&[u8]> {
        self.frame.clear();
        self.frame.reserve_exact(zstd_safe::compress_bound(bytes.len()));
        self.context.compress2(&mut self.frame, bytes).ok()?;
        Some(&self.frame)
    }
}

/// A dictionary of up to `bytes_max` bytes, unless there are too few samples.
pub(crate) fn train(samples: &[&[u8]], bytes_max: usize) -> Option<Vec<u8>> {
    static TUNED: Once = Once::new();
    TUNED.call_once(return_large_blocks);
    let lens = Vec::from_iter(samples.iter().map(|sample| sample.len()));
    let mut dictionary = vec![0; bytes_max];
    let len = zstd_safe::train_from_buffer(&mut dictionary[..], &samples.concat(), &lens).ok()?;
    dictionary.truncate(len);
    Some(dictionary)
}

/// Once glibc has freed a large block, it serves that size from the thread's heap, which it rarely
/// shrinks. Fixed thresholds turn that off, so the tables of training go back to the system.
fn return_large_blocks() {
    #[cfg(target_env = "gnu")]
    for threshold in [libc::M_MMAP_THRESHOLD, libc::M_TRIM_THRESHOLD] {
        // SAFETY: it takes no pointers, and locks the allocator.
        unsafe { libc::mallopt(threshold, 1 << 20) };
    }
}
