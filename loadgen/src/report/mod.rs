//! Writes the results of a run in each format. It only reads what was measured.

pub mod csv;
pub mod hgrm;
mod hit_rate;
pub mod hlog;
pub mod html;
pub mod json;
pub(crate) mod replay;
pub mod text;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::driver::environment::{Cost, Environment};
use crate::driver::run::Measured;
use crate::driver::subscribers::Deliveries;
use crate::measure::finish::Redirections;
use crate::measure::outage::{
    Blame, Mark, MarkKind, Outage, outage_after, outage_ns_min, outages, series,
};
use crate::measure::record::OperationTotals;
use crate::measure::sweep::Searched;
use crate::measure::verify::Verified;
use crate::workload::load::Load;

/// An outage that starts more than this long after a fault is not attributed to it. Most faults
/// take effect at once, but a shell command may be slow on a busy machine.
const FAULT_REACH_NS: u64 = 1_000_000_000;

/// One test of a run.
pub struct Outcome {
    pub title: String,
    pub load: Arc<Load>,
    pub measured: Measured,
    pub cost: Cost,
    pub warnings: Vec<String>,
    /// `save` and `appendonly` of the first server.
    pub persistence: Option<[String; 2]>,
    /// Only if counters were verified.
    pub verified: Option<Verified>,
    /// Only if there were subscribers.
    pub deliveries: Option<Deliveries>,
    /// Only in a search for the highest rate.
    pub searched: Option<Searched>,
}

impl Outcome {
    /// The name and the results of each operation of a mix.
    pub fn operations(&self) -> Vec<(&str, OperationTotals)> {
        let names = self.load.operation_names().iter();
        let mut sums: Vec<_> = names.map(|name| (&name[..], OperationTotals::default())).collect();
        for finish in &self.measured.totals.finishes {
            sums.iter_mut().zip(&finish.operations).for_each(|((_, sum), part)| sum.add(part));
        }
        sums
    }

    /// Only with `--cluster`.
    pub fn redirections(&self) -> Option<Redirections> {
        let parts = || self.measured.totals.finishes.iter().map(|finish| finish.redirections);
        self.load.topology.as_ref().map(|_| Redirections {
            moved: parts().map(|part| part.moved).sum(),
            ask: parts().map(|part| part.ask).sum(),
        })
    }

    pub fn outages(&self) -> Vec<Outage> {
        let totals = &self.measured.totals;
        let mut gaps = outages(&totals.timeline, totals.bucket_ns, self.measured.elapsed_ns);
        gaps.retain(|gap| self.load.replay().is_none() || replay::is_outage(gap, totals));
        gaps
    }

    /// The indexes in [`Self::outages`] of `first` and of the outages soon after it.
    pub fn series(&self, first: Outage) -> Range<usize> {
        // At least the margin that the page plots after an outage, so that no outage is cut off.
        let length_ns = first.len_ns(self.measured.elapsed_ns);
        let margin_ns = (10 * self.measured.totals.bucket_ns).max(2 * length_ns);
        series(&self.outages(), first, margin_ns.max(FAULT_REACH_NS))
    }

    /// Each mark, and the outage that followed it if it was a fault.
    pub fn marks(&self) -> Vec<(&Mark, Option<Outage>)> {
        let outages = self.outages();
        let marks = &self.measured.marks;
        let totals = &self.measured.totals;
        let slack_ns = outage_ns_min(&totals.timeline, totals.bucket_ns);
        let faults: Vec<u64> = marks
            .iter()
            .filter(|mark| mark.kind == MarkKind::Fault)
            .map(|mark| mark.at_ns)
            .collect();
        let after = |mark: &Mark| match mark.kind {
            MarkKind::Fault => {
                let (at_ns, reach_ns) = (mark.at_ns, FAULT_REACH_NS);
                let next_ns = faults.iter().copied().find(|at| *at > at_ns);
                outage_after(&outages, Blame { at_ns, next_ns, slack_ns, reach_ns })
            }
            MarkKind::Note => None,
        };
        marks.iter().map(|mark| (mark, after(mark))).collect()
    }
}

/// The tests of a run, and the environment that they share.
pub struct Run<'a> {
    pub environment: &'a Environment,
    pub outcomes: &'a [Outcome],
}

/// The file for a part of the results: `out.hgrm` becomes `out.SET.hgrm`.
pub fn part_path(path: &Path, part: &str) -> PathBuf {
    let clean: String =
        part.chars().map(|c| if c.is_ascii_alphanumeric() || c == '_' { c } else { '-' }).collect();
    let clean = clean.trim_matches('-');
    match path.extension().and_then(|extension| extension.to_str()) {
        Some(extension) => path.with_extension(format!("{clean}.{extension}")),
        None => path.with_extension(clean),
    }
}

/// Converts microseconds to milliseconds.
fn ms(us: u64) -> f64 {
    us as f64 / 1e3
}

#[test]
fn parts_have_files_of_their_own() {
    let path = part_path(Path::new("a/out.hgrm"), "LRANGE_100 (first 100 elements)");
    assert_eq!(path, Path::new("a/out.LRANGE_100--first-100-elements.hgrm"));
    assert_eq!(part_path(Path::new("out"), "SET"), Path::new("out.SET"));
}
