//! Keeps the reads in a plain client's pipeline recoverable.
//!
//! Once a later write has run, another host could not repeat a read. So either the read is logged,
//! and all nodes of its shard keep the reply, or the write waits for it. The entry node alone
//! chooses, and tells the host. Reads are logged only for clients that follow them with writes.

/// After a write has followed a read, reads are logged in this many pipelines.
pub(crate) const MIXED_PIPELINES: u8 = 16;

/// Beyond this size of the expected replies, a round trip costs less than their copies on all
/// nodes, which would also displace the receipts of other sessions.
const LOGGED_BYTES_MAX: usize = 64 << 10;

#[derive(Default)]
pub(crate) struct Reads {
    /// Since its queue was last empty, it has sent a read to another shard, and one that is not
    /// logged.
    has_any: bool,
    has_unlogged: bool,
    /// In how many more pipelines its reads are logged.
    mixed_pipelines: u8,
}

impl Reads {
    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        self.has_any
    }

    /// Whether to log a light read, after which replies of `expected_bytes` are in flight. Its
    /// receipt would be older than the repeat of an earlier read that is not logged.
    #[inline]
    pub(crate) fn logs_next(&self, expected_bytes: impl FnOnce() -> usize) -> bool {
        self.mixed_pipelines > 0 && !self.has_unlogged && expected_bytes() <= LOGGED_BYTES_MAX
    }

    #[inline]
    pub(crate) fn note_sent(&mut self, is_logged: bool) {
        self.has_any = true;
        self.has_unlogged |= !is_logged;
    }

    /// Whether a write must wait for the earlier replies. `may_conflict` says whether one of them
    /// is a read of its slot.
    pub(crate) fn holds_write(&mut self, may_conflict: impl FnOnce() -> bool) -> bool {
        let follows =
            (self.has_unlogged || self.mixed_pipelines < MIXED_PIPELINES) && may_conflict();
        if follows {
            self.mixed_pipelines = MIXED_PIPELINES;
        }
        follows && self.has_unlogged
    }

    pub(crate) fn end_pipeline(&mut self) {
        *self = Self { mixed_pipelines: self.mixed_pipelines.saturating_sub(1), ..Self::default() };
    }
}

#[test]
fn a_write_follows_only_logged_reads() {
    let mut reads = Reads::default();
    // `r` is a small read and `R` a large one. `w` writes to their slot, and `o` to another.
    let mut run = |pipeline: &str| {
        let mut outcome = String::new();
        for command in pipeline.chars() {
            if let Some(bytes) = [('r', 0), ('R', 1 << 20)].iter().find(|it| it.0 == command) {
                let is_logged = reads.logs_next(|| bytes.1);
                reads.note_sent(is_logged);
                outcome.push(if is_logged { 'l' } else { 'u' });
            } else if reads.has_any() && reads.holds_write(|| command == 'w') {
                reads.end_pipeline();
                outcome.push('|');
            }
        }
        reads.end_pipeline();
        outcome
    };
    assert_eq!(["rro", "rwrw", "rwrw", "rRrwr"].map(&mut run), ["uu", "u|l", "ll", "luu|l"]);
    assert!((0..MIXED_PIPELINES).map(|_| run("r")).any(|it| it == "u"));
}
