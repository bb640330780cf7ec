//! Compares our consensus core with the `raft` crate (raft-rs): the time that one replicated entry
//! takes.
//!
//! Three replicas of each run on one thread and pass messages directly: no codec, network, disk or
//! engine. A round proposes one pass's entries, then replicates and commits them until no message
//! is left. Both implementations get the same payload by reference, the same message and window
//! limits, pre-vote and check-quorum, and the same compaction and clock. Their runs are
//! interleaved, so noise affects both.

pub mod own;
mod reference;

use std::time::Duration;

use clap::Args;

use crate::error::Result;
use crate::machine;
use crate::repeat::{in_turns, nanoseconds_each};
use crate::stats::Summary;
use crate::table::Table;

#[derive(Args)]
pub struct Options {
    /// Repetitions of each measurement
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Duration of one repetition in milliseconds
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u64).range(1..))]
    millis: u64,
}

/// Entries per round, and the payload size of each.
const SHAPES: [(u64, usize); 5] = [(1, 64), (16, 64), (256, 64), (1024, 64), (1, 64 << 10)];

/// Rounds per millisecond of the replicas' clock, which advances so slowly that heartbeats are
/// negligible.
const ROUNDS_PER_MILLISECOND: u64 = 200;

/// Entries that stay in the logs when they are compacted.
const LOG_ENTRIES: u64 = 10_000;

pub fn run(options: &Options) -> Result<()> {
    println!("{}, {}", machine::describe(), machine::date());
    println!("3 replicas on one thread, ns per entry, medians of {} turns", options.rounds);
    let mut table =
        Table::new(&["entries per round", "mayfly", "min-max", "raft 0.7", "min-max", "ratio"]);
    for (entries, bytes) in SHAPES {
        let [own, reference] = measure(options, entries, bytes)?;
        table.push(row(&name(entries, bytes), own, reference));
    }
    print!("{}", table.to_text());
    Ok(())
}

fn measure(options: &Options, entries: u64, bytes: usize) -> Result<[Summary; 2]> {
    let length = Duration::from_millis(options.millis);
    let mut own = own::Trio::new(bytes);
    let mut reference = reference::Trio::new(bytes);
    let summaries = {
        let mut own = || nanoseconds_each(length, entries, &mut || own.round(entries));
        let mut reference = || nanoseconds_each(length, entries, &mut || reference.round(entries));
        in_turns(options.rounds, [&mut own, &mut reference])?
    };
    own.check();
    reference.check();
    Ok(summaries)
}

fn name(entries: u64, bytes: usize) -> String {
    match bytes {
        ..1024 => format!("{entries} of {bytes} B"),
        _ => format!("{entries} of {} KiB", bytes >> 10),
    }
}

/// The last cell is the `raft` crate's time divided by ours.
fn row(name: &str, own: Summary, reference: Summary) -> Vec<String> {
    let spread = |summary: Summary| format!("{:.0}-{:.0}", summary.min, summary.max);
    vec![
        name.to_owned(),
        format!("{:.0}", own.median),
        spread(own),
        format!("{:.0}", reference.median),
        spread(reference),
        format!("{:.1}", reference.median / own.median),
    ]
}

#[test]
fn a_row_shows_medians_spreads_and_the_ratio() {
    let own = Summary { median: 200.0, min: 190.4, max: 260.0 };
    let reference = Summary { median: 1300.0, min: 1299.6, max: 1400.0 };
    let row = row(&name(1, 64 << 10), own, reference);
    assert_eq!(row, ["1 of 64 KiB", "200", "190-260", "1300", "1300-1400", "6.5"]);
    assert_eq!(name(256, 64), "256 of 64 B");
}

/// `check` asserts that all three replicas of each side have applied every entry.
#[test]
fn both_sides_replicate_every_entry_to_everybody() {
    for (entries, bytes) in SHAPES {
        let (mut own, mut reference) = (own::Trio::new(bytes), reference::Trio::new(bytes));
        for _ in 0..3 * LOG_ENTRIES / entries.max(100) {
            own.round(entries);
            reference.round(entries);
        }
        own.check();
        reference.check();
    }
}
