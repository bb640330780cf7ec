//! The state shared between Lua and the host for the running script: its limits, random numbers and
//! clock.

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use crate::engine::base::reply::Protocol;
use crate::numbers::Millis;
use crate::sys::{self, lua::arena::Footprint};

/// Why a script was stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Stop {
    #[error("ERR Script was stopped: it has run for too many instructions")]
    Instructions,
    #[error("ERR Script was stopped: it needs too much memory")]
    Memory,
    #[error("ERR Script killed by user with SCRIPT KILL...")]
    Killed,
    #[error("OOM Script was stopped and rolled back: it exceeds its memory budget")]
    Budget,
    #[error("ERR Script was stopped and rolled back: a command panicked, see the server log")]
    Panic,
}

/// The running script.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Running {
    pub(crate) is_of_library: bool,
    /// A single node may kill a script only if it cannot change replicated state.
    pub(crate) may_write: bool,
}

/// Called periodically while a script runs, and with `None` afterwards. Returns whether to kill the
/// script.
pub(crate) type Look = fn(Option<Running>) -> bool;

/// A handle to the shared state. Clones refer to the same state.
#[derive(Clone, Debug)]
pub(crate) struct Host(Arc<State>);

/// Only one thread uses this at a time, so the atomics need no ordering.
#[derive(Debug, Default)]
struct State {
    /// The remaining instruction budget.
    left: AtomicU64,
    has_read_clock: AtomicBool,
    /// The budget at the first call of `os.clock`, less the charges for memory since.
    clock_start: AtomicU64,
    /// Units of metered work per instruction.
    work_per_step: AtomicU64,
    stopped: AtomicU8,
    /// The state of `math.random`: 48 bits.
    random: AtomicU64,
    now_ms: AtomicU64,
    /// The protocol selected by `redis.setresp`.
    is_resp3: AtomicBool,
    /// Whether a script that hits the stack depth limit is retried in a fresh state.
    defers_to_fresh: AtomicBool,
    /// The script has logged something.
    has_logged: AtomicBool,
    is_of_library: AtomicBool,
    may_write: AtomicBool,
    /// The size of the errors raised by the host since the last garbage collection.
    error_bytes: AtomicUsize,
    /// See [`Host::spare_memory`].
    spare_memory: AtomicUsize,
    stops_at_long_text: AtomicBool,
    /// Set in a fresh state, which has an arena.
    footprint: OnceLock<Arc<Footprint>>,
}

/// At this rate, the default limit allows 200 MB of errors.
const WORK_PER_ERROR_BYTE: usize = 5;

/// How far `os.clock` advances per step.
const SECONDS_PER_STEP: f64 = 1e-7;

/// Source: POSIX, `lrand48`.
const MULTIPLIER: u64 = 0x5_deec_e66d;
const INCREMENT: u64 = 0xb;
const MASK: u64 = (1 << 48) - 1;
const SEED_LOW: u64 = 0x330e;

impl Host {
    pub(crate) fn new() -> Self {
        Self(Arc::new(State { spare_memory: usize::MAX.into(), ..State::default() }))
    }

    /// The amount from which the limits on allocations outside Lua are derived. It is the same in
    /// the kept state and in a fresh one, until that begins to borrow.
    pub(crate) fn spare_memory(&self) -> usize {
        let left = self.footprint().and_then(Footprint::left);
        self.0.spare_memory.load(Ordering::Relaxed).min(left.unwrap_or(usize::MAX))
    }

    #[inline]
    pub(crate) fn footprint(&self) -> Option<&Footprint> {
        self.0.footprint.get().map(Arc::as_ref)
    }

    /// Starts to track the footprint of a state that may take `own` bytes without borrowing.
    pub(crate) fn add_footprint(&self, own: usize) -> Arc<Footprint> {
        Arc::clone(self.0.footprint.get_or_init(|| Arc::new(Footprint::new(own))))
    }

    pub(crate) fn set_spare_memory(&self, bytes: Option<usize>, stops_at_long_text: bool) {
        self.0.spare_memory.store(bytes.unwrap_or(usize::MAX), Ordering::Relaxed);
        self.0.stops_at_long_text.store(stops_at_long_text, Ordering::Relaxed);
    }

    /// Redis would have built this result. An ordinary error would keep the script's changes, and
    /// lose what it has popped.
    pub(crate) fn note_long_text(&self) {
        if self.0.stops_at_long_text.load(Ordering::Relaxed) {
            self.stop(Stop::Memory);
        }
    }

    /// Resets the state for a new script.
    pub(crate) fn begin(&self, instructions: u64, seed: u64, now_ms: Millis) {
        self.0.left.store(instructions, Ordering::Relaxed);
        self.0.has_read_clock.store(false, Ordering::Relaxed);
        self.0.stopped.store(0, Ordering::Relaxed);
        self.0.random.store(seed & MASK, Ordering::Relaxed);
        self.0.now_ms.store(now_ms, Ordering::Relaxed);
        self.set_protocol(Protocol::Resp2);
    }

    pub(crate) fn set_running(&self, running: Running) {
        self.0.is_of_library.store(running.is_of_library, Ordering::Relaxed);
        self.0.may_write.store(running.may_write, Ordering::Relaxed);
    }

    /// Reports the running script to the node, which may kill it.
    pub(crate) fn show(&self, look: Look) -> mlua::Result<()> {
        let is_of_library = self.0.is_of_library.load(Ordering::Relaxed);
        let may_write = self.0.may_write.load(Ordering::Relaxed);
        let is_killed = look(Some(Running { is_of_library, may_write })) && !may_write;
        if is_killed { Err(self.stop(Stop::Killed)) } else { Ok(()) }
    }

    /// The protocol of the replies that the script receives.
    pub(crate) fn protocol(&self) -> Protocol {
        match self.0.is_resp3.load(Ordering::Relaxed) {
            true => Protocol::Resp3,
            false => Protocol::Resp2,
        }
    }

    pub(crate) fn set_protocol(&self, protocol: Protocol) {
        self.0.is_resp3.store(protocol == Protocol::Resp3, Ordering::Relaxed);
    }

    /// From now on, retry a script in a fresh state instead of failing it, whenever the point of
    /// failure might differ there.
    pub(crate) fn defer_to_fresh(&self) {
        self.0.defers_to_fresh.store(true, Ordering::Relaxed);
    }

    pub(crate) fn defers_to_fresh(&self) -> bool {
        self.0.defers_to_fresh.load(Ordering::Relaxed)
    }

    pub(crate) fn note_logged(&self) {
        self.0.has_logged.store(true, Ordering::Relaxed);
    }

    /// Whether anything was logged since the last call.
    pub(crate) fn take_logged(&self) -> bool {
        let has_logged = self.0.has_logged.load(Ordering::Relaxed);
        self.0.has_logged.store(false, Ordering::Relaxed);
        has_logged
    }

    /// Implements `os.clock`: the time of the log entry in seconds, plus the steps since the
    /// script's first call. Only a fresh state counts those exactly alike on all nodes.
    pub(crate) fn clock(&self) -> mlua::Result<f64> {
        let start = self.0.now_ms.load(Ordering::Relaxed) as f64 / 1000.0;
        if !self.0.has_read_clock.swap(true, Ordering::Relaxed) {
            self.0.clock_start.store(self.left(), Ordering::Relaxed);
            return Ok(start);
        }
        if self.defers_to_fresh() {
            return Err(self.stop(Stop::Memory));
        }
        let steps = self.0.clock_start.load(Ordering::Relaxed).saturating_sub(self.left());
        Ok(start + steps as f64 * SECONDS_PER_STEP)
    }

    /// The remaining instruction budget.
    pub(crate) fn left(&self) -> u64 {
        self.0.left.load(Ordering::Relaxed)
    }

    /// Deducts `instructions` from the budget.
    pub(crate) fn charge(&self, instructions: u64) -> mlua::Result<()> {
        let left = self.0.left.load(Ordering::Relaxed);
        self.0.left.store(left.saturating_sub(instructions), Ordering::Relaxed);
        if left < instructions {
            return Err(self.stop(Stop::Instructions));
        }
        Ok(())
    }

    /// Charges for newly allocated bytes, which do not advance the clock.
    pub(crate) fn charge_memory(&self, bytes: usize) -> mlua::Result<()> {
        let steps = bytes as u64 / 16;
        self.charge(steps)?;
        self.0.clock_start.fetch_sub(steps, Ordering::Relaxed);
        Ok(())
    }

    /// Charges the work that the meter has counted, and grants the meter the remaining budget.
    pub(crate) fn settle(&self) -> mlua::Result<()> {
        if sys::lua::is_exhausted() {
            return Err(self.stop(Stop::Instructions));
        }
        let work_per_step = self.0.work_per_step.load(Ordering::Relaxed).max(1);
        self.charge(sys::lua::spent() / work_per_step)?;
        self.grant(work_per_step);
        Ok(())
    }

    /// Grants the meter the remaining budget, converted at this rate.
    pub(crate) fn grant(&self, work_per_step: u64) {
        self.0.work_per_step.store(work_per_step, Ordering::Relaxed);
        sys::lua::grant(self.left().saturating_mul(work_per_step));
    }

    /// Records the size of an error raised by the host. The error stays allocated, outside Lua's
    /// memory limit, until the next garbage collection.
    pub(crate) fn note_error(&self, bytes: usize) {
        sys::lua::count(bytes * WORK_PER_ERROR_BYTE);
        self.0.error_bytes.fetch_add(bytes, Ordering::Relaxed);
        // The kept state also counts the errors of earlier scripts, so only a fresh one decides.
        if self.error_bytes() > self.spare_memory() / if self.defers_to_fresh() { 8 } else { 2 } {
            self.stop(Stop::Memory);
        }
    }

    pub(crate) fn error_bytes(&self) -> usize {
        self.0.error_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn forget_errors(&self) {
        self.0.error_bytes.store(0, Ordering::Relaxed);
    }

    /// Stops the script with the returned error, which the script cannot catch.
    pub(crate) fn stop(&self, stop: Stop) -> mlua::Error {
        // Keep the first reason: any failure while a script unwinds is a consequence of it.
        let stop = match sys::lua::interrupt() {
            true => self.stopped().unwrap_or(Stop::Instructions),
            false => stop,
        };
        let code = match stop {
            Stop::Instructions => 1,
            Stop::Memory => 2,
            Stop::Killed => 3,
            Stop::Budget => 4,
            Stop::Panic => 5,
        };
        self.0.stopped.store(code, Ordering::Relaxed);
        mlua::Error::external(stop)
    }

    pub(crate) fn stopped(&self) -> Option<Stop> {
        match self.0.stopped.load(Ordering::Relaxed) {
            0 => None,
            1 => Some(Stop::Instructions),
            2 => Some(Stop::Memory),
            3 => Some(Stop::Killed),
            4 => Some(Stop::Budget),
            _ => Some(Stop::Panic),
        }
    }

    /// The next 31-bit random number.
    pub(crate) fn draw(&self) -> u32 {
        let last = self.0.random.load(Ordering::Relaxed);
        let next = last.wrapping_mul(MULTIPLIER).wrapping_add(INCREMENT) & MASK;
        self.0.random.store(next, Ordering::Relaxed);
        (next >> 17) as u32
    }

    /// Seeds the generator like `srand48`.
    pub(crate) fn seed(&self, seed: u32) {
        self.0.random.store(u64::from(seed) << 16 | SEED_LOW, Ordering::Relaxed);
    }
}
