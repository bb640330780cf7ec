//! Checks the memory accounts against the allocator, for every command that the engine runs.
//!
//! Each sample is repeated with fresh names in each argument position.

use super::samples::{self, COMPACT, Sample};
use crate::engine::Engine;
use crate::engine::command::Flags;
use crate::engine::script::Runtime;
use crate::engine::testing::{apply, engine, send, transaction, words};
use crate::sys::counting::{heap_bytes, take_largest};

const LIMIT_BYTES: usize = 128 << 20;

/// The repetitions of a first measurement. Tables and slabs grow in steps, so a suspicious result
/// is measured again with more.
const FEW: usize = 24;
const MANY: usize = 1500;

/// A session whose WATCH is refused is still remembered, so that its transaction fails.
const SESSIONS: usize = 2500;

/// Repetitions after which a consumer group of a full store has stopped growing.
const SETTLED: usize = 130;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Alone,
    Transaction,
    Script,
    Sessions,
}

struct Trial<'a> {
    engine: Engine,
    sample: &'a Sample,
    mode: Mode,
    /// The argument that is replaced with fresh names.
    position: Option<usize>,
    name_bytes: usize,
    round: usize,
}

impl<'a> Trial<'a> {
    fn new(sample: &'a Sample, mode: Mode, position: Option<usize>, runtime: Runtime) -> Self {
        let mut engine = engine();
        engine.runtime = runtime;
        send(&mut engine, 0, &words(&format!("RAFT.SETTING MEMORY {LIMIT_BYTES} 0")));
        samples::run_lines(&mut engine, sample.fixtures[0], COMPACT).unwrap();
        samples::run_lines(&mut engine, sample.setup, SETTLED + FEW).unwrap();
        // Long names reveal uncounted copies, and short ones uncounted overhead.
        let name_bytes = if mode == Mode::Alone { 500 } else { 30 };
        Self { engine, sample, mode, position, name_bytes, round: 0 }
    }

    fn step(&mut self) -> String {
        self.round += 1;
        let mut command = samples::expand(&self.sample.line, self.round);
        if let Some(position) = self.position {
            command[position] =
                format!("{}{}", "n".repeat(self.name_bytes), self.round).into_bytes();
        }
        match self.mode {
            Mode::Alone => send(&mut self.engine, 1, &command),
            Mode::Sessions => send(&mut self.engine, self.round % SESSIONS, &command),
            Mode::Transaction => apply(&mut self.engine, &transaction(&[command])),
            Mode::Script => {
                let script = words("EVAL \"return redis.pcall(unpack(ARGV))\" 0");
                send(&mut self.engine, 1, &[script, command].concat())
            }
        }
    }

    /// How much these sizes grow during some repetitions.
    fn growth<const N: usize>(
        &mut self,
        rounds: usize,
        sizes: fn(&Engine) -> [usize; N],
    ) -> [isize; N] {
        let before = sizes(&self.engine);
        (0..rounds).for_each(|_| drop(self.step()));
        // The apply role takes these after each entry.
        drop(self.engine.added_passwords().take());
        let after = sizes(&self.engine);
        std::array::from_fn(|at| after[at].wrapping_sub(before[at]).cast_signed())
    }

    fn compare(&mut self, rounds: usize, tolerance: isize) -> Result<(), String> {
        let [live, counted] =
            self.growth(rounds, |it| [heap_bytes(), it.state_bytes() + it.scratch_bytes()]);
        match live <= counted + counted.abs() / 3 + tolerance {
            true => Ok(()),
            false => Err(format!("allocated {live} bytes, but counted {counted}")),
        }
    }

    fn check_counted(&mut self) -> Result<(), String> {
        take_largest();
        self.step();
        self.compare(FEW, 512).or_else(|_| self.compare(MANY, 72 << 10))?;
        let counted = self.engine.state_bytes() + self.engine.scratch_bytes();
        let largest = take_largest();
        if largest > (256 << 10) + counted / 2 {
            return Err(format!("allocated {largest} of {counted} bytes at once"));
        }
        if self.mode == Mode::Sessions {
            // A reused buffer must not stay as large as its largest content.
            self.name_bytes = 100_000;
            self.compare(1, 72 << 10)?;
        }
        Ok(())
    }

    fn check_bounded(&mut self) -> Result<(), String> {
        send(&mut self.engine, 0, &words(&format!("RAFT.SETTING MEMORY {LIMIT_BYTES} 1")));
        let sizes = |it: &Engine| [it.keyspace.memory(), it.metadata_bytes()];
        if self.growth(FEW, sizes) == [0, 0] {
            return Ok(());
        }
        self.growth(SETTLED - FEW, sizes);
        loop {
            match self.growth(FEW, sizes) {
                [data @ (1..), _] => return Err(format!("the data grew by {data} bytes")),
                [_, ..=0] => return Ok(()),
                _ if is_within_quotas(&self.engine) => {}
                _ => return Err("the metadata keeps growing".to_owned()),
            }
        }
    }
}

/// A full store allows a quarter of each quota, and that of blocked clients is the largest.
fn is_within_quotas(engine: &Engine) -> bool {
    let blocked = engine.waiting.footprint();
    blocked <= LIMIT_BYTES / 24 && engine.metadata_bytes() < blocked + LIMIT_BYTES / 100
}

fn audit(samples: &[Sample], check: fn(&mut Trial<'_>) -> Result<(), String>) {
    let (mut failures, mut runtime) = (Vec::new(), Runtime::default());
    for sample in samples {
        for mode in [Mode::Alone, Mode::Transaction, Mode::Script, Mode::Sessions] {
            for position in (sample.name_len..words(&sample.line).len()).map(Some).chain([None]) {
                let mut trial = Trial::new(sample, mode, position, runtime);
                if let Err(why) = check(&mut trial) {
                    failures.push(format!("{} ({mode:?}, {position:?}): {why}", sample.line));
                }
                // Setting up a Lua state takes longer than most trials.
                runtime = trial.engine.runtime;
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn whatever_a_command_keeps_is_counted() {
    audit(&samples::all(), |trial| trial.check_counted());
}

#[test]
fn no_command_keeps_growing_a_full_store() {
    let mut samples = samples::all();
    samples.retain(|sample| !sample.spec.flags.contains(Flags::READONLY));
    audit(&samples, |trial| trial.check_bounded());
}
