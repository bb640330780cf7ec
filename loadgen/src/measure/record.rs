//! Records one thread's successes, errors and latencies in time buckets.
//!
//! A recorder fills one [`Sample`] per bucket and emits it when the bucket ends. The worker thread
//! thus records each reply once, and aggregation happens elsewhere.

use hdrhistogram::Histogram;

use crate::measure::batch::Batch;
use crate::workload::cache::Lookups;
use crate::workload::model::Model;

/// Latencies are clamped to this many microseconds.
pub const LATENCY_US_MAX: u64 = 60_000_000;

/// Maximum error codes counted separately; the rest share one counter. Redis has about 30.
const CODES_MAX: usize = 32;

/// Maximum length of an error code.
const CODE_BYTES_MAX: usize = 24;

pub const CODE_OTHER: &str = "other";
/// The connection closed with the request in flight, so its outcome is unknown.
pub const CODE_LOST: &str = "connection lost";

/// A histogram of microseconds with three significant digits.
pub fn new_histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, LATENCY_US_MAX, 3)
        .expect("invariant: 1 us to 60 s in three digits are valid bounds")
}

/// Latencies of successful requests.
#[derive(Clone, Debug)]
pub struct Latencies {
    /// Measured from the scheduled send time in an open loop, otherwise from the actual send time.
    pub response: Histogram<u64>,
    /// Counted from when the request was sent. `None` in a closed loop, where both are the same.
    pub service: Option<Histogram<u64>>,
}

impl Latencies {
    pub fn new(model: Model) -> Self {
        let service = match model {
            Model::Open => Some(new_histogram()),
            Model::Closed => None,
        };
        Self { response: new_histogram(), service }
    }

    pub fn add(&mut self, other: &Self) {
        let same = "invariant: all histograms have the same bounds";
        self.response.add(&other.response).expect(same);
        if let (Some(service), Some(other)) = (&mut self.service, &other.service) {
            service.add(other).expect(same);
        }
    }

    pub fn clear(&mut self) {
        self.response.reset();
        if let Some(service) = &mut self.service {
            service.reset();
        }
    }
}

/// Errors by code, in the order in which the codes were first seen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ErrorCounts(Vec<(String, u64)>);

impl ErrorCounts {
    pub fn add(&mut self, code: &str, count: u64) {
        if count == 0 {
            return;
        }
        if let Some((_, sum)) = self.0.iter_mut().find(|(known, _)| known == code) {
            *sum += count;
        } else if self.0.len() < CODES_MAX || code == CODE_OTHER {
            self.0.push((code.to_owned(), count));
        } else {
            self.add(CODE_OTHER, count);
        }
    }

    pub fn add_all(&mut self, other: &Self) {
        for (code, count) in &other.0 {
            self.add(code, *count);
        }
    }

    pub fn total(&self) -> u64 {
        self.0.iter().map(|(_, count)| count).sum()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, u64)> {
        self.0.iter().map(|(code, count)| (code.as_str(), *count))
    }
}

/// The code of an error: its first word if that looks like one of Redis's codes.
pub fn error_code(text: &[u8]) -> &str {
    let end = text.iter().position(|byte| *byte == b' ').unwrap_or(text.len());
    let code = &text[..end];
    let is_code = !code.is_empty()
        && code.len() <= CODE_BYTES_MAX
        && code.iter().all(|byte| byte.is_ascii_uppercase() || b"_-".contains(byte));
    match std::str::from_utf8(code) {
        Ok(code) if is_code => code,
        _ => CODE_OTHER,
    }
}

/// Whether an error guarantees that the request did not run.
pub fn is_refusal(text: &[u8]) -> bool {
    ["MOVED", "ASK", "UNREACHABLE", "READONLY", "LOADING", "NOAUTH", "NOPERM", "OOM", "WRONGTYPE"]
        .contains(&error_code(text))
}

/// One thread's results for one time bucket. Times are in nanoseconds since measurement began.
#[derive(Debug)]
pub struct Sample {
    /// Counted from 0.
    pub bucket: u64,
    /// Replies without an error.
    pub ok: u64,
    /// Replies among `ok` that were nil.
    pub nil: u64,
    pub lookups: Lookups,
    pub errors: ErrorCounts,
    pub connect_failures: u64,
    /// Largest number of due requests that waited for a free connection.
    pub backlog_max: u64,
    /// Times of the first and the last success.
    pub successes_ns: Option<(u64, u64)>,
    /// `None` when nothing succeeded.
    pub latencies: Option<Latencies>,
}

impl Sample {
    fn new(bucket: u64) -> Self {
        Self {
            bucket,
            ok: 0,
            nil: 0,
            lookups: Lookups::default(),
            errors: ErrorCounts::default(),
            connect_failures: 0,
            backlog_max: 0,
            successes_ns: None,
            latencies: None,
        }
    }
}

/// The results of one operation of a mix, over the whole run.
#[derive(Clone, Debug)]
pub struct OperationTotals {
    pub response: Histogram<u64>,
    pub errors: u64,
    /// Successes whose first reply was nil.
    pub nil: u64,
}

impl Default for OperationTotals {
    fn default() -> Self {
        Self { response: new_histogram(), errors: 0, nil: 0 }
    }
}

impl OperationTotals {
    pub fn add(&mut self, other: &Self) {
        self.response.add(&other.response).expect("invariant: all histograms have the same bounds");
        self.errors += other.errors;
        self.nil += other.nil;
    }
}

/// Bytes of requests and replies, without the overhead of TCP and TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// A redirected request counts once.
    pub sent: u64,
    pub received: u64,
}

pub struct Recorder {
    model: Model,
    bucket_ns: u64,
    /// When the measuring begins, in nanoseconds since the run began.
    start_ns: u64,
    current: Sample,
    /// Cleared histograms, for reuse.
    spare: Vec<Latencies>,
    operations: Vec<OperationTotals>,
    pub(crate) traffic: Traffic,
}

impl Recorder {
    pub fn new(model: Model, start_ns: u64, bucket_ns: u64) -> Self {
        Self {
            model,
            bucket_ns,
            start_ns,
            current: Sample::new(0),
            spare: Vec::new(),
            operations: Vec::new(),
            traffic: Traffic::default(),
        }
    }

    /// Also keeps the results of each of `count` operations.
    pub fn with_operations(mut self, count: usize) -> Self {
        self.operations.resize_with(count, OperationTotals::default);
        self
    }

    pub fn take_operations(&mut self) -> Vec<OperationTotals> {
        std::mem::take(&mut self.operations)
    }

    /// Records `count` successes of a batch, in the bucket and for their operation.
    #[inline]
    pub fn on_batch_ok(&mut self, now_ns: u64, batch: &Batch, count: u64) {
        self.on_ok(now_ns, batch.due_ns, batch.sent_ns, count);
        if let Some(totals) = self.operation(now_ns, batch).filter(|_| count > 0) {
            record(&mut totals.response, now_ns - batch.due_ns, count);
        }
    }

    /// Attributes errors that [`Self::on_error`] has counted to the operation of their batch.
    pub fn attribute_errors(&mut self, now_ns: u64, batch: &Batch, count: u64) {
        if let Some(totals) = self.operation(now_ns, batch) {
            totals.errors += count;
        }
    }

    #[inline]
    fn operation(&mut self, now_ns: u64, batch: &Batch) -> Option<&mut OperationTotals> {
        let measures = self.measures(now_ns);
        self.operations.get_mut(usize::from(batch.operation)).filter(|_| measures)
    }

    /// Emits every bucket that has ended by `now_ns`. Warm-up results are discarded.
    pub fn roll(&mut self, now_ns: u64, mut hand_over: impl FnMut(Sample)) {
        while now_ns >= self.bucket_end_ns() {
            let next = Sample::new(self.current.bucket + 1);
            hand_over(std::mem::replace(&mut self.current, next));
        }
    }

    /// Returns the last, partial bucket. Nothing is recorded after it.
    pub fn finish(&mut self) -> Sample {
        let next = Sample::new(self.current.bucket + 1);
        std::mem::replace(&mut self.current, next)
    }

    pub fn bucket_end_ns(&self) -> u64 {
        self.start_ns + (self.current.bucket + 1) * self.bucket_ns
    }

    /// Recycles the histograms of an emitted sample.
    pub fn reuse(&mut self, mut latencies: Latencies) {
        latencies.clear();
        self.spare.push(latencies);
    }

    pub(crate) fn measures(&self, now_ns: u64) -> bool {
        now_ns >= self.start_ns
    }

    /// Records `count` successes at `now_ns`, of requests that were due and sent at these times.
    #[inline]
    pub fn on_ok(&mut self, now_ns: u64, due_ns: u64, sent_ns: u64, count: u64) {
        if count == 0 || !self.measures(now_ns) {
            return;
        }
        let at = now_ns - self.start_ns;
        let current = &mut self.current;
        current.ok += count;
        current.successes_ns = Some((current.successes_ns.map_or(at, |(first, _)| first), at));
        let latencies = current
            .latencies
            .get_or_insert_with(|| self.spare.pop().unwrap_or_else(|| Latencies::new(self.model)));
        record(&mut latencies.response, now_ns - due_ns, count);
        if let Some(service) = &mut latencies.service {
            record(service, now_ns - sent_ns, count);
        }
    }

    /// Records a success without its latency.
    pub(crate) fn on_untimed_ok(&mut self, now_ns: u64) {
        if let Some(at) = now_ns.checked_sub(self.start_ns) {
            self.current.ok += 1;
            self.current.successes_ns.get_or_insert((at, at)).1 = at;
        }
    }

    pub fn on_nil(&mut self, now_ns: u64) {
        if self.measures(now_ns) {
            self.current.nil += 1;
        }
    }

    /// Records a nil reply, in the bucket and for the operation of its batch.
    pub(crate) fn on_batch_nil(&mut self, now_ns: u64, batch: &Batch) {
        self.on_nil(now_ns);
        if let Some(totals) = self.operation(now_ns, batch) {
            totals.nil += 1;
        }
    }

    /// Calls `encode`, and counts what it appends to `output` as sent.
    #[inline]
    pub(crate) fn count_sent<T>(
        &mut self,
        now_ns: u64,
        output: &mut Vec<u8>,
        encode: impl FnOnce(&mut Vec<u8>) -> T,
    ) -> T {
        let before = output.len();
        let result = encode(output);
        if self.measures(now_ns) {
            self.traffic.sent += (output.len() - before) as u64;
        }
        result
    }

    #[inline]
    pub(crate) fn on_received(&mut self, now_ns: u64, bytes: usize) {
        if self.measures(now_ns) {
            self.traffic.received += bytes as u64;
        }
    }

    pub fn on_lookup(&mut self, now_ns: u64, is_hit: bool) {
        if self.measures(now_ns) {
            self.current.lookups += Lookups { hits: is_hit.into(), misses: (!is_hit).into() };
        }
    }

    pub fn on_error(&mut self, now_ns: u64, code: &str, count: u64) {
        if self.measures(now_ns) {
            self.current.errors.add(code, count);
        }
    }

    pub fn on_connect_failure(&mut self, now_ns: u64) {
        if self.measures(now_ns) {
            self.current.connect_failures += 1;
        }
    }

    pub fn on_backlog(&mut self, now_ns: u64, waiting: u64) {
        if self.measures(now_ns) {
            self.current.backlog_max = self.current.backlog_max.max(waiting);
        }
    }
}

#[inline]
pub(crate) fn record(histogram: &mut Histogram<u64>, latency_ns: u64, count: u64) {
    let us = ((latency_ns + 500) / 1000).clamp(1, LATENCY_US_MAX);
    histogram.saturating_record_n(us, count);
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    #[test]
    fn merged_histograms_are_the_histogram_of_all() {
        let mut rng = fastrand::Rng::with_seed(1);
        let (mut whole, mut merged) = (Latencies::new(Model::Open), Latencies::new(Model::Open));
        for _ in 0..10 {
            let mut part = Latencies::new(Model::Open);
            for _ in 0..1000 {
                let ns = rng.u64(1..70_000_000_000);
                for latencies in [&mut part, &mut whole] {
                    record(&mut latencies.response, ns, 1);
                    record(latencies.service.as_mut().unwrap(), ns / 2, 3);
                }
            }
            merged.add(&part);
        }
        assert_eq!(merged.response, whole.response);
        assert_eq!(merged.service, whole.service);
        assert_eq!(merged.response.len(), 10_000);
        assert_eq!(merged.response.max(), merged.response.highest_equivalent(LATENCY_US_MAX));
        merged.clear();
        assert_eq!(merged.response.len() + merged.service.unwrap().len(), 0);
    }

    #[test]
    fn a_success_belongs_to_the_bucket_that_runs_when_it_comes() {
        let mut recorder = Recorder::new(Model::Closed, 100 * MS, 10 * MS);
        let mut samples = Vec::new();
        recorder.on_ok(99 * MS, 98 * MS, 98 * MS, 7);
        recorder.on_error(99 * MS, "ERR", 1);
        recorder.on_ok(100 * MS, 90 * MS, 90 * MS, 2);
        recorder.on_ok(108 * MS, 107 * MS, 107 * MS, 1);
        recorder.roll(125 * MS, |sample| samples.push(sample));
        recorder.on_ok(126 * MS, 125 * MS, 125 * MS, 4);
        samples.push(recorder.finish());
        let seen: Vec<_> =
            samples.iter().map(|sample| (sample.bucket, sample.ok, sample.successes_ns)).collect();
        let expected = [(0, 3, Some((0, 8 * MS))), (1, 0, None), (2, 4, Some((26 * MS, 26 * MS)))];
        assert_eq!(seen, expected);
        assert_eq!(samples[0].errors.total(), 0, "errors of the warm-up are dropped too");
        let latencies = &samples[0].latencies.as_ref().unwrap().response;
        assert_eq!((latencies.len(), latencies.count_between(9_900, 10_100)), (3, 2));
        assert!(samples[1].latencies.is_none());
    }

    #[test]
    fn codes_are_bounded_in_number_and_shape() {
        let cases: [(&[u8], &str); 5] = [
            (b"CLUSTERDOWN No raft leader", "CLUSTERDOWN"),
            (b"ERR", "ERR"),
            (b"something else", CODE_OTHER),
            (b"", CODE_OTHER),
            (b"AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA", CODE_OTHER),
        ];
        for (text, code) in cases {
            assert_eq!(error_code(text), code);
        }
        let mut counts = ErrorCounts::default();
        for number in 0..1000 {
            counts.add(&format!("E{number}"), 1);
        }
        assert_eq!(counts.total(), 1000);
        assert_eq!(counts.iter().count(), CODES_MAX + 1);
    }
}
