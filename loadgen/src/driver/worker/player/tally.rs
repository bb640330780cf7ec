//! Accounts for each request of a replay, from when it is due until it has a result.

use std::collections::HashMap;

use crate::driver::worker::text_of;
use crate::measure::finish::Finish;
use crate::measure::record::{self, OperationTotals, Recorder, error_code};
use crate::workload::replay::Summary;
use crate::workload::replay::filter::{Kind, WITHOUT_SETUP, is_about_missing_setup};
use crate::workload::replay::reader::Request;

/// The commands that are reported separately, each with a histogram of 140 KB.
const NAMES_MAX: usize = 256;
const OTHERS: &str = "all others";

/// A request that is due.
pub struct Pending {
    pub request: Request,
    pub due_ns: u64,
    pub sent_ns: u64,
}

pub struct Tally {
    pub recorder: Recorder,
    pub summary: Summary,
    /// The memory of all [`Pending`] requests.
    pub bytes: usize,
    pub unsent: u64,
    /// When a request last got a result, or none was waiting for the server.
    pub progress_ns: u64,
    commands: HashMap<String, OperationTotals>,
    first_error: Option<String>,
}

impl Tally {
    pub fn new(recorder: Recorder) -> Self {
        let (summary, commands, first_error) = Default::default();
        Self { recorder, summary, bytes: 0, unsent: 0, progress_ns: 0, commands, first_error }
    }

    pub fn on_skipped(&mut self, name: String) {
        let skipped = &mut self.summary.skipped;
        let fits = skipped.len() < NAMES_MAX || skipped.contains_key(&name);
        *skipped.entry(if fits { name } else { OTHERS.to_owned() }).or_default() += 1;
    }

    pub fn on_due(&mut self, request: &Request) {
        self.bytes += request.footprint();
        self.unsent += 1;
    }

    pub fn on_ok(&mut self, pending: Pending, is_nil: bool, now: u64) {
        let Pending { request, due_ns, sent_ns } = pending;
        match request.kind {
            // Its latency is mostly the wait for another client.
            Kind::Blocking => self.recorder.on_untimed_ok(now),
            _ => self.recorder.on_ok(now, due_ns, sent_ns, 1),
        }
        if is_nil {
            self.recorder.on_nil(now);
        }
        if let Some(name) = self.end(request, now) {
            record::record(&mut self.commands.entry(name).or_default().response, now - due_ns, 1);
        }
    }

    /// Without a `reply`, the connection was lost.
    pub fn on_error(&mut self, pending: Pending, reply: Option<&[u8]>, now: u64) {
        if reply.is_some_and(is_about_missing_setup) {
            if let Some(name) = self.end(pending.request, now) {
                self.on_skipped(format!("{name} {WITHOUT_SETUP}"));
            }
            return;
        }
        self.recorder.on_error(now, reply.map_or(record::CODE_LOST, error_code), 1);
        let Some(name) = self.end(pending.request, now) else { return };
        if let Some(text) = reply.filter(|_| !self.summary.first_errors.contains_key(&name)) {
            self.first_error.get_or_insert_with(|| text_of(text));
            self.summary.first_errors.insert(name.clone(), text_of(text));
        }
        self.commands.entry(name).or_default().errors += 1;
    }

    pub fn on_cancelled(&mut self, pending: Pending, now: u64) {
        self.summary.cancelled += u64::from(self.end(pending.request, now).is_some());
    }

    /// Returns the name under which to report the request, or `None` during the warm-up.
    fn end(&mut self, request: Request, now: u64) -> Option<String> {
        self.bytes -= request.footprint();
        self.progress_ns = now;
        let fits = self.commands.len() < NAMES_MAX || self.commands.contains_key(&request.name);
        self.recorder.measures(now).then(|| if fits { request.name } else { OTHERS.to_owned() })
    }

    /// Puts the most frequent commands first.
    pub fn finish(self) -> (Finish, Summary) {
        let mut all = Vec::from_iter(self.commands);
        let count = |totals: &OperationTotals| totals.response.len() + totals.errors;
        all.sort_by(|a, b| count(&b.1).cmp(&count(&a.1)).then(a.0.cmp(&b.0)));
        let (commands, operations) = all.into_iter().unzip();
        let (traffic, first_error, unsent) = (self.recorder.traffic, self.first_error, self.unsent);
        let finish = Finish { traffic, first_error, unsent, operations, ..Finish::default() };
        (finish, Summary { commands, ..self.summary })
    }
}
