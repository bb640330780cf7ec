//! The settings of active defragmentation. They have Redis's names and meanings, but defaults that
//! keep a cache close to `maxmemory`.

use super::directives::Section::Limits;
use super::directives::{Directive as D, bytes, number};
use super::settings::Settings;
use super::value::Kind;

pub(super) static DEFRAG: &[D] = &[
    D::at_run_time(
        Limits,
        "activedefrag",
        "yes",
        Kind::YesNo,
        "Move data out of sparsely used memory pages in the background, so that they can be \
         returned to the operating system. A request that needs that memory gets it either way",
    ),
    D::at_run_time(
        Limits,
        "active-defrag-ignore-bytes",
        "4mb",
        bytes(0),
        "Do not defragment unless that could free at least this much memory",
    ),
    D::at_run_time(
        Limits,
        "active-defrag-threshold-lower",
        "5",
        number(0, 1000),
        "Do not defragment unless that could free at least this percentage of used_memory",
    ),
    D::at_run_time(
        Limits,
        "active-defrag-threshold-upper",
        "25",
        number(0, 1000),
        "Defragment with the maximum effort if that could free this percentage of used_memory",
    ),
    D::at_run_time(
        Limits,
        "active-defrag-cycle-min",
        "5",
        number(1, 99),
        "Use this percentage of one CPU for defragmentation at the lower threshold",
    ),
    D::at_run_time(
        Limits,
        "active-defrag-cycle-max",
        "25",
        number(1, 99),
        "Use this percentage of one CPU for defragmentation at the upper threshold",
    ),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DefragSettings {
    pub(crate) is_enabled: bool,
    pub(crate) ignore_bytes: usize,
    /// Reclaimable memory as a percentage of the data, at the lower and upper threshold.
    pub(crate) thresholds: [usize; 2],
    /// The percentage of CPU time at each of the thresholds.
    pub(crate) efforts: [usize; 2],
}

impl Settings {
    pub(super) fn defrag(&self) -> DefragSettings {
        let size = |name| self.number(name) as usize;
        DefragSettings {
            is_enabled: self.boolean("activedefrag"),
            ignore_bytes: size("active-defrag-ignore-bytes"),
            thresholds: ["active-defrag-threshold-lower", "active-defrag-threshold-upper"]
                .map(size),
            efforts: ["active-defrag-cycle-min", "active-defrag-cycle-max"].map(size),
        }
    }
}
