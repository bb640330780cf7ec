//! Garbage collection during a script, which happens only in a fresh Lua state.

use std::sync::atomic::{AtomicUsize, Ordering};

use mlua::{Function, Lua, Table};

use super::Limits;
use super::host::Host;
use crate::sys::lua::arena;

/// A fresh state collects garbage once it reaches both its memory limit divided by this, and twice
/// its size after the last collection.
const GARBAGE_SHARE: usize = 5;

/// Schedules garbage collection while a script runs.
pub(crate) struct Collector {
    strengthen: Function,
    weaken: Function,
    /// Memory in use at the last check, and the threshold for the next collection.
    held: AtomicUsize,
    due: AtomicUsize,
    first: usize,
    /// Bytes that a script may allocate before the first collection. A collection affects which
    /// slot a reinserted key gets, so a script that fits in the kept state must never trigger one.
    grace: usize,
    /// The memory limit, near which collections become more frequent.
    limit: AtomicUsize,
    /// Memory in use after the last collection.
    live: AtomicUsize,
}

impl Collector {
    pub(crate) fn new(prelude: &Table, limits: &Limits) -> mlua::Result<Self> {
        Ok(Self {
            strengthen: prelude.get("strengthen")?,
            weaken: prelude.get("weaken")?,
            held: AtomicUsize::new(0),
            due: AtomicUsize::new(limits.memory / GARBAGE_SHARE),
            limit: limits.memory.into(),
            live: AtomicUsize::new(0),
            first: limits.memory / GARBAGE_SHARE,
            grace: 2 * limits.allotted_memory
                + limits.spare_memory.map_or(0, |_| limits.kept_memory()),
        })
    }

    /// The threshold after a collection that has left `held` bytes. Near the limit, it is half of
    /// the way there, but far enough to keep the time for collections in proportion.
    fn due_after(&self, held: usize) -> usize {
        let room = self.limit.load(Ordering::Relaxed).saturating_sub(held);
        self.first.max(held + (room / 2).clamp(held / 8, held))
    }
}

/// Changes the memory limit of the running script, and reschedules the next collection.
pub(crate) fn set_limit(lua: &Lua, bytes: usize) {
    lua.set_memory_limit(bytes).expect("invariant: the state uses our allocator");
    if let Some(collector) = lua.app_data_ref::<Collector>() {
        collector.limit.store(bytes, Ordering::Relaxed);
        let due = collector.due_after(collector.live.load(Ordering::Relaxed));
        collector.due.store(due, Ordering::Relaxed);
    }
}

/// Charges for the memory allocated since the last check, and collects garbage when it is time.
pub(crate) fn check_memory(lua: &Lua, host: &Host) -> mlua::Result<()> {
    let Some(collector) = lua.app_data_ref::<Collector>() else { return Ok(()) };
    let held = lua.used_memory();
    let before = collector.held.swap(held, Ordering::Relaxed);
    host.charge_memory(held.saturating_sub(before))?;
    if before == 0 {
        collector.due.fetch_max(held + collector.grace, Ordering::Relaxed);
    }
    if held >= collector.due.load(Ordering::Relaxed) {
        let limit = lua.set_memory_limit(0)?;
        collector.strengthen.call::<()>(())?;
        lua.gc_collect()?;
        lua.gc_stop();
        collector.weaken.call::<()>(())?;
        lua.set_memory_limit(limit)?;
        arena::tidy(lua);
        let held = lua.used_memory();
        collector.held.store(held, Ordering::Relaxed);
        collector.live.store(held, Ordering::Relaxed);
        collector.due.store(collector.due_after(held), Ordering::Relaxed);
    }
    Ok(())
}
