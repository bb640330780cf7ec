//! Runs all scenarios on several threads, until a given number of steps or seeds is reached.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Instant;

use crate::core::Core;
use crate::scenario::{ALL, Length, run};
use crate::stats::Stats;
use crate::{SimMachine, number};

/// The default number of runs: one of each scenario.
const DEFAULT_RUNS: u64 = ALL.len() as u64;

/// A full run has more steps than this. If runs are shorter, the test fails rather than running
/// forever.
const STEPS_PER_RUN_MIN: u64 = 5_000;

/// More than any campaign uses.
const SEEDS_PER_SCENARIO: u64 = 10_000_000;

/// The goal and the progress of a campaign.
struct Campaign {
    length: Length,
    runs: u64,
    /// The campaign ends early after this many steps.
    steps: u64,
    next: AtomicU64,
    failed: AtomicBool,
    /// Statistics by scenario.
    totals: Mutex<Vec<Stats>>,
    made: AtomicU64,
}

impl Campaign {
    fn asked() -> Self {
        let steps = number("MAYFLY_SIM_STEPS");
        let seeds = number("MAYFLY_SIM_SEEDS");
        let (length, runs) = match (steps, seeds) {
            (_, Some(seeds)) => (Length::Short, seeds),
            (Some(steps), None) => (Length::Full, steps / STEPS_PER_RUN_MIN),
            (None, None) => (Length::Short, DEFAULT_RUNS),
        };
        Self {
            length,
            runs,
            steps: steps.filter(|_| seeds.is_none()).unwrap_or(u64::MAX),
            next: AtomicU64::new(0),
            failed: AtomicBool::new(false),
            totals: Mutex::new(vec![Stats::default(); ALL.len()]),
            made: AtomicU64::new(0),
        }
    }

    /// The work of one thread.
    fn work(&self) {
        struct Failure<'a>(&'a AtomicBool);
        impl Drop for Failure<'_> {
            fn drop(&mut self) {
                if thread::panicking() {
                    self.0.store(true, Ordering::Relaxed);
                }
            }
        }
        let _failure = Failure(&self.failed);
        while !self.failed.load(Ordering::Relaxed) && self.made.load(Ordering::Relaxed) < self.steps
        {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            if number >= self.runs {
                break;
            }
            let at = (number % ALL.len() as u64) as usize;
            // Seeds are unique across all runs, including those of the single-scenario tests.
            let seed = SEEDS_PER_SCENARIO * (at as u64 + 1) + number / ALL.len() as u64;
            let stats = run::<Core, SimMachine>(&ALL[at], seed, self.length);
            self.made.fetch_add(stats.steps, Ordering::Relaxed);
            self.totals.lock().unwrap()[at].add(&stats);
        }
    }
}

#[test]
fn all_scenarios() {
    if number("MAYFLY_SIM_SEED").is_some() {
        return;
    }
    let campaign = Campaign::asked();
    let processors = thread::available_parallelism().map_or(1, |count| count.get() as u64);
    let threads = number("MAYFLY_SIM_THREADS").unwrap_or(processors);
    let began = Instant::now();
    thread::scope(|scope| {
        let spawn = |_| scope.spawn(|| campaign.work());
        let workers: Vec<_> = (0..threads).map(spawn).collect();
        for worker in workers {
            if let Err(panic) = worker.join() {
                std::panic::resume_unwind(panic);
            }
        }
    });
    let totals = campaign.totals.into_inner().unwrap();
    let mut total = Stats::default();
    for (scenario, stats) in ALL.iter().zip(&totals) {
        println!("{}: {}", scenario.name, stats.line());
        total.add(stats);
    }
    let took = began.elapsed();
    println!("all scenarios: {} in {took:?} on {threads} threads", total.line());
    if campaign.steps < u64::MAX {
        assert!(
            total.steps >= campaign.steps,
            "{} steps, promised {}",
            total.steps,
            campaign.steps
        );
    } else {
        assert_eq!(total.runs, campaign.runs);
    }
}
