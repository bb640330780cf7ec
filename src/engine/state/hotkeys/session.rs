//! The options of HOTKEYS START, and the lifetime of its session.

use std::collections::BTreeSet;

use super::PerMetric;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::parse_integer;
use crate::engine::base::slot::SLOT_COUNT;
use crate::numbers::Millis;

type Result<T> = std::result::Result<T, CommandError>;

const COUNT_DEFAULT: usize = 10;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Session {
    /// The index of the entry that started it.
    pub(crate) id: u64,
    pub(crate) start_ms: Millis,
    /// When it was stopped, or else when its DURATION is over.
    pub(crate) end_ms: Millis,
    pub(crate) metrics: PerMetric<bool>,
    /// The number of keys that GET shows.
    pub(crate) count: usize,
    /// One in this many commands is sampled. Positive.
    pub(crate) sample_ratio: u64,
    /// Empty selects all.
    pub(crate) slots: BTreeSet<u16>,
}

impl Session {
    /// Parses the arguments of START. The errors are those of Redis.
    pub(crate) fn parse(arguments: &[&[u8]], id: u64, start_ms: Millis) -> Result<Self> {
        let (metrics, mut rest) = match arguments {
            [name, count, rest @ ..] if name.eq_ignore_ascii_case(b"METRICS") => {
                parse_metrics(count, rest)?
            }
            _ => return Err(CommandError::text("ERR METRICS parameter is required")),
        };
        let (end_ms, count, slots) = (Millis::MAX, COUNT_DEFAULT, BTreeSet::new());
        let mut session = Self { id, start_ms, end_ms, metrics, count, sample_ratio: 1, slots };
        while let [name, value, after @ ..] = rest {
            rest = after;
            match &name.to_ascii_uppercase()[..] {
                b"COUNT" => {
                    session.count =
                        up_to(value, 64, "ERR COUNT must be between 1 and 64")? as usize;
                }
                b"DURATION" => {
                    let error = "ERR DURATION must be between 1 and 1000000";
                    session.end_ms = start_ms + 1000 * up_to(value, 1_000_000, error)?;
                }
                b"SAMPLE" => {
                    let error = "ERR SAMPLE ratio must be positive";
                    session.sample_ratio = up_to(value, i32::MAX.into(), error)?;
                }
                b"SLOTS" => rest = session.parse_slots(value, rest)?,
                _ => return Err(CommandError::Syntax),
            }
        }
        if rest.is_empty() { Ok(session) } else { Err(CommandError::Syntax) }
    }

    /// Returns the arguments after the slots.
    fn parse_slots<'a, 'b>(
        &mut self,
        count: &[u8],
        rest: &'a [&'b [u8]],
    ) -> Result<&'a [&'b [u8]]> {
        if !self.slots.is_empty() {
            return Err(CommandError::text("ERR SLOTS parameter already specified"));
        }
        let count = up_to(count, SLOT_COUNT.into(), "ERR SLOTS count must be between 1 and 16384")?;
        let (slots, rest) = rest
            .split_at_checked(count as usize)
            .ok_or(CommandError::text("ERR not enough slot numbers provided"))?;
        for slot in slots {
            let slot = parse_integer(slot).filter(|slot| (0..SLOT_COUNT.into()).contains(slot));
            let slot = slot.ok_or(CommandError::text("ERR Invalid or out of range slot"))?;
            if !self.slots.insert(slot as u16) {
                return Err(CommandError::text("ERR duplicate slot number"));
            }
        }
        Ok(rest)
    }

    #[inline]
    pub(crate) fn is_active(&self, now_ms: Millis) -> bool {
        now_ms < self.end_ms
    }

    pub(super) fn selects(&self, slot: u16) -> bool {
        self.slots.is_empty() || self.slots.contains(&slot)
    }
}

/// Returns the metrics, and the arguments after them. As in Redis, an unknown name is ignored.
fn parse_metrics<'a, 'b>(
    count: &[u8],
    rest: &'a [&'b [u8]],
) -> Result<(PerMetric<bool>, &'a [&'b [u8]])> {
    const MISMATCH: &str = "ERR METRICS count does not match number of metric types provided";
    let count = up_to(count, 2, "ERR METRICS count must be > 0 and <= 2")?;
    let (names, rest) =
        rest.split_at_checked(count as usize).ok_or(CommandError::text(MISMATCH))?;
    let times = |metric: &[u8]| names.iter().filter(|it| it.eq_ignore_ascii_case(metric)).count();
    let error = match [times(b"CPU"), times(b"NET")] {
        [2, _] => "ERR METRICS CPU defined more than once!",
        [_, 2] => "ERR METRICS NET defined more than once!",
        [0, 0] => "ERR METRICS no valid metrics passed. Supported: CPU|NET",
        times => return Ok((times.map(|times| times > 0), rest)),
    };
    Err(CommandError::text(error))
}

/// Parses a number from 1 to `max`.
fn up_to(argument: &[u8], max: i64, error: &'static str) -> Result<u64> {
    let number = parse_integer(argument).filter(|number| (1..=max).contains(number));
    number.map(i64::unsigned_abs).ok_or(CommandError::text(error))
}
