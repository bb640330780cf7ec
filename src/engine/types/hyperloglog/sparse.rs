//! The sparse encoding: run-length encoded registers, used while most are 0.
//!
//! A run takes one or two bytes. `00llllll` is 1 to 64 zeros, `01llllll llllllll` is 1 to 16384
//! zeros, and `1vvvvvll` is 1 to 4 registers with a value from 1 to 32. Each number is stored minus
//! one.

use smallvec::SmallVec;

use super::{Corrupted, HEADER_BYTES, REGISTERS};

/// The maximum size of a sparse HyperLogLog, including the header. This is Redis's default
/// `hll-sparse-max-bytes`.
const BYTES_MAX: usize = 3000;

const VALUE_MAX: u8 = 32;
const VALUE_RUN_MAX: usize = 4;
const SHORT_ZEROS_MAX: usize = 64;

/// How many runs are checked for merging after a change. The resulting bytes depend on this, so it
/// matches Redis.
const JOIN_STEPS: usize = 5;

/// The number of runs that a search skips at once.
const STRIDE: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    value: u8,
    /// In registers.
    len: usize,
    /// In bytes.
    size: usize,
}

/// Where a run begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    /// Position in the whole string.
    at: usize,
    /// The first register of the run.
    first: usize,
}

impl Place {
    pub(crate) const START: Self = Self { at: HEADER_BYTES, first: 0 };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Raised {
    Changed,
    /// The register already had this value or a greater one.
    Same,
    /// The value or the resulting string is too large for the sparse encoding. Nothing was changed.
    NoRoom,
}

/// Whether a run that starts with this byte has a second one.
#[inline(always)]
fn is_wide(byte: u8) -> bool {
    byte >> 6 == 1
}

/// The length of a run of one byte.
#[inline(always)]
const fn narrow_len(byte: u8) -> u8 {
    (byte & if byte < 0x80 { 0x3f } else { 3 }) + 1
}

/// The value and length of each run of one byte. A branch on its kind would often be mispredicted.
static NARROW_RUNS: [(u8, u8); 256] = {
    let (mut runs, mut at) = ([(0, 0); 256], 0);
    while at < runs.len() {
        let byte = at as u8;
        runs[at] = (if byte < 0x80 { 0 } else { (byte >> 2 & 0x1f) + 1 }, narrow_len(byte));
        at += 1;
    }
    runs
};

/// The run at a position, or `None` at the end or if its second byte is missing.
#[inline(always)]
fn run_at(bytes: &[u8], at: usize) -> Option<Run> {
    let byte = *bytes.get(at)?;
    if is_wide(byte) {
        let len = usize::from(byte & 0x3f) << 8 | usize::from(*bytes.get(at + 1)?);
        return Some(Run { value: 0, len: len + 1, size: 2 });
    }
    let (value, len) = NARROW_RUNS[usize::from(byte)];
    Some(Run { value, len: len.into(), size: 1 })
}

/// Appends a run to `bytes`, unless its length is 0. Precondition: the run is encodable.
pub(crate) fn push_run(bytes: &mut impl Extend<u8>, value: u8, len: usize) {
    let Some(len_less_one) = len.checked_sub(1) else { return };
    if value > 0 {
        bytes.extend([value_run(value, len)]);
    } else if len <= SHORT_ZEROS_MAX {
        bytes.extend([len_less_one as u8]);
    } else {
        bytes.extend([0x40 | (len_less_one >> 8) as u8, len_less_one as u8]);
    }
}

fn value_run(value: u8, len: usize) -> u8 {
    0x80 | (value - 1) << 2 | (len - 1) as u8
}

/// Calls `visit` with each run's first register, value and length.
pub(crate) fn for_each_run(
    runs: &[u8],
    mut visit: impl FnMut(usize, u8, usize),
) -> Result<(), Corrupted> {
    let (mut at, mut first) = (0, 0);
    while at < runs.len() {
        let run = run_at(runs, at).ok_or(Corrupted)?;
        if first + run.len > REGISTERS {
            return Err(Corrupted);
        }
        visit(first, run.value, run.len);
        at += run.size;
        first += run.len;
    }
    if first == REGISTERS { Ok(()) } else { Err(Corrupted) }
}

/// Raises a register to at least `value`. Precondition: `place` is a run at or before the register.
/// It is updated to the run before the register's, or to the register's own run if that is the
/// first.
pub(crate) fn raise(
    bytes: &mut Vec<u8>,
    register: usize,
    value: u8,
    place: &mut Place,
) -> Result<Raised, Corrupted> {
    if value > VALUE_MAX {
        return Ok(Raised::NoRoom);
    }
    let (previous, here, run) = match find(bytes, register, *place)? {
        // The preceding run is needed for merging, but the search started too late to find it.
        (_, here, _) if here == *place && here != Place::START => {
            find(bytes, register, Place::START)?
        }
        found => found,
    };
    *place = previous;
    if run.value >= value {
        return Ok(Raised::Same);
    }
    let mut parts: SmallVec<[u8; 8]> = SmallVec::new();
    push_run(&mut parts, run.value, register - here.first);
    push_run(&mut parts, value, 1);
    push_run(&mut parts, run.value, here.first + run.len - 1 - register);
    let len = bytes.len() - run.size + parts.len();
    if len > bytes.len() && len > BYTES_MAX {
        return Ok(Raised::NoRoom);
    }
    bytes.splice(here.at..here.at + run.size, parts);
    join_equal(bytes, previous.at);
    Ok(Raised::Changed)
}

/// Finds a register's run, its start, and the start of the preceding run (or its own start again if
/// the search began there).
fn find(bytes: &[u8], register: usize, from: Place) -> Result<(Place, Place, Run), Corrupted> {
    let (mut previous, mut here) = (from, from);
    loop {
        for _ in 0..STRIDE {
            let run = run_at(bytes, here.at).ok_or(Corrupted)?;
            if register < here.first + run.len {
                return Ok((previous, here, run));
            }
            previous = here;
            here = Place { at: here.at + run.size, first: here.first + run.len };
        }
        while let Some(runs @ [.., last]) = bytes[here.at..].first_chunk::<STRIDE>()
            && let Some(len) = total_len(runs).filter(|len| here.first + len <= register)
        {
            here = Place { at: here.at + STRIDE, first: here.first + len };
            previous =
                Place { at: here.at - 1, first: here.first - usize::from(narrow_len(*last)) };
        }
    }
}

/// `None` unless each byte is a run. Neither loop stops early, so both can use vector instructions.
#[inline(always)]
fn total_len(runs: &[u8; STRIDE]) -> Option<usize> {
    let len: u32 = runs.iter().map(|byte| u32::from(narrow_len(*byte))).sum();
    runs.iter().fold(true, |all, byte| all & !is_wide(*byte)).then_some(len as usize)
}

/// Merges adjacent runs of equal values, starting at `at`.
fn join_equal(bytes: &mut Vec<u8>, mut at: usize) {
    for _ in 0..JOIN_STEPS {
        let Some(run) = run_at(bytes, at) else { return };
        let next = run_at(bytes, at + run.size);
        match next {
            Some(next)
                if run.value > 0
                    && next.value == run.value
                    && run.len + next.len <= VALUE_RUN_MAX =>
            {
                bytes[at] = value_run(run.value, run.len + next.len);
                bytes.remove(at + 1);
            }
            _ => at += run.size,
        }
    }
}

#[test]
fn a_search_finds_each_run_and_the_one_before() {
    for count in [0, 30, 500, 1500_u32] {
        let mut bytes = super::empty();
        (0..count).for_each(|element| _ = super::add(&mut bytes, &element.to_le_bytes()));
        let (mut previous, mut here) = (Place::START, Place::START);
        while let Some(run) = run_at(&bytes, here.at) {
            for register in [here.first, here.first + run.len - 1] {
                assert_eq!(find(&bytes, register, Place::START), Ok((previous, here, run)));
            }
            assert_eq!(find(&bytes[..here.at], here.first, Place::START), Err(Corrupted));
            (previous, here) =
                (here, Place { at: here.at + run.size, first: here.first + run.len });
        }
        assert_eq!(here.first, REGISTERS);
    }
}
