//! The Rust side of our additions to Lua's C code (`src/build`): metering of work other than VM
//! instructions, object ids that replace addresses, string hashes, panic handling in callbacks, and
//! the allocator of fresh states.
//!
//! The C code keeps its context in a thread-local variable, so a thread runs one script at a time.

pub(crate) mod arena;
mod bridge;
pub(crate) mod frame;

use std::any::Any;
use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::hash::{BuildHasher, RandomState};
use std::panic::{self, AssertUnwindSafe};
use std::sync::LazyLock;
use std::{ptr, slice};

use mlua::ffi::{self, lua_State};
use mlua::{Function, Lua, Value};
use rapidhash::v3::{RapidSecrets, rapidhash_v3, rapidhash_v3_inline};

pub(crate) use bridge::{Bridge, End, Service, Token};

/// `struct mayfly_context` in `mayfly.h`.
#[repr(C)]
struct Context {
    /// The remaining work budget. Once it is negative, the C code unwinds the script without
    /// calling anything.
    left: Cell<i64>,
    /// The undo log of the frozen objects that the script has changed.
    undo: Cell<*mut c_void>,
    /// Ids up to this one were assigned while the Lua state was being set up.
    permanent_ids: Cell<u32>,
    /// Ids above `permanent_ids` and up to this one were assigned by earlier scripts, and count as
    /// unassigned.
    stale_ids: Cell<u32>,
    last_id: Cell<u32>,
    /// Whether accesses that miss a simulated processor cache count as work.
    models_cache: Cell<bool>,
}

// SAFETY: the signatures are those in `src/build`.
unsafe extern "C-unwind" {
    safe fn mayfly_context() -> *const Context;
    /// Turns on `Context::models_cache` for the rest of a script.
    #[link_name = "mayfly_model_cache"]
    pub(crate) safe fn model_cache();
    fn mayfly_recycle_ids(state: *mut lua_State);
    fn mayfly_restore_frozen(state: *mut lua_State);
    fn mayfly_collect_young(state: *mut lua_State);
    fn mayfly_builtins(state: *mut lua_State) -> c_int;
    /// Raises an error if the script has exhausted its work budget.
    fn mayfly_check(state: *mut lua_State);
}

fn with_context<T>(access: impl FnOnce(&Context) -> T) -> T {
    // SAFETY: the context is thread-local, so it lives as long as this thread and no other thread
    // uses it.
    access(unsafe { &*mayfly_context() })
}

thread_local! {
    /// The value of `Context::left` after the last grant.
    static GRANTED: Cell<i64> = const { Cell::new(i64::MAX) };
    /// A caught panic, held here while Lua's C frames unwind.
    static PANIC: Cell<Option<Box<dyn Any + Send>>> = const { Cell::new(None) };
}

/// Ids are recycled once they exceed this. Recycling scans every object in the Lua state.
const STALE_IDS_MAX: u32 = 1 << 16;

/// The part of the context that belongs to a Lua state and outlives a script.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    permanent_ids: u32,
    last_id: u32,
}

impl Meter {
    /// Starts the setup or a script. Work is unlimited until the first [`grant`].
    pub(crate) fn begin(&self) {
        GRANTED.set(i64::MAX);
        with_context(|context| {
            // A second panic may have prevented `end` from taking the first one.
            if context.left.replace(i64::MAX) < 0 {
                PANIC.take();
            }
            // After a panic, the log may belong to a state that no longer exists.
            context.undo.set(ptr::null_mut());
            context.permanent_ids.set(self.permanent_ids);
            context.stale_ids.set(self.last_id);
            context.last_id.set(self.last_id);
            context.models_cache.set(false);
        });
    }

    /// Finishes setting up the Lua state. The ids assigned so far stay valid for all scripts.
    pub(crate) fn end_setup(&mut self) {
        self.suspend();
        self.permanent_ids = self.last_id;
    }

    /// Ends a script, restores frozen objects, and resumes a callback's panic if there was one.
    pub(crate) fn end(&mut self, lua: &Lua) {
        let may_have_panicked = is_exhausted();
        if with_context(|context| !context.undo.get().is_null()) {
            // SAFETY: the state is locked and alive. It has written the log since `begin`, and a
            // state with frozen objects collects no garbage during a script.
            lua.exec_raw_lua(|raw| unsafe { mayfly_restore_frozen(raw.state()) });
        }
        if with_context(|context| context.last_id.get()) > STALE_IDS_MAX {
            // SAFETY: the state is locked and alive, and the call only changes ids.
            lua.exec_raw_lua(|raw| unsafe { mayfly_recycle_ids(raw.state()) });
        }
        self.suspend();
        if may_have_panicked && let Some(payload) = PANIC.take() {
            panic::resume_unwind(payload);
        }
    }

    fn suspend(&mut self) {
        with_context(|context| {
            self.last_id = context.last_id.get();
            context.left.set(i64::MAX);
            context.models_cache.set(false);
        });
    }
}

/// Sets a script's remaining work budget, unless it is already exhausted.
pub(crate) fn grant(units: u64) {
    with_context(|context| {
        if context.left.get() >= 0 {
            context.left.set(i64::try_from(units).unwrap_or(i64::MAX));
            GRANTED.set(context.left.get());
        }
    });
}

/// The work that a script has done since the last [`grant`].
pub(crate) fn spent() -> u64 {
    with_context(|context| GRANTED.get().abs_diff(context.left.get()))
}

/// Charges host work to the running script, in units of one VM instruction.
pub(crate) fn count(units: usize) {
    with_context(|context| context.left.set(context.left.get() - units as i64));
}

/// Like [`count`], but fails once the budget is exhausted, for use in loops. The caller must
/// propagate the error.
pub(crate) fn spend(units: usize) -> mlua::Result<()> {
    count(units);
    if is_exhausted() { Err(mlua::Error::MemoryError(String::new())) } else { Ok(()) }
}

pub(crate) fn is_exhausted() -> bool {
    with_context(|context| context.left.get() < 0)
}

/// Unwinds a script without running any of its error handlers. Returns whether its budget was
/// already exhausted.
pub(crate) fn interrupt() -> bool {
    with_context(|context| context.left.replace(-1) < 0)
}

/// Runs a callback from Lua and catches any panic. A panic interrupts the script at every level,
/// and [`Meter::end`] resumes it once no C frames are left on the stack.
#[inline(always)]
pub(crate) fn contain<T>(callback: impl FnOnce() -> T) -> Option<T> {
    let keep = |payload| {
        PANIC.set(PANIC.take().or(Some(payload)));
        with_context(|context| context.left.set(-1));
    };
    panic::catch_unwind(AssertUnwindSafe(callback)).map_err(keep).ok()
}

/// Creates an error handler. mlua resumes a panic when it converts one to a value, and Lua would
/// replace that second error with "error in error handling".
pub(crate) fn error_handler<R: mlua::IntoLua>(
    lua: &Lua,
    handle: impl Fn(&Lua, Value) -> mlua::Result<R> + Send + 'static,
) -> mlua::Result<Function> {
    lua.create_function(move |lua, (): ()| {
        let handled = contain(|| {
            // SAFETY: Lua calls a handler with the error on top of the stack, and room above it.
            let error = lua.exec_raw_lua(|raw| unsafe {
                ffi::lua_pushvalue(raw.state(), -1);
                raw.pop_value()
            });
            handle(lua, error)
        });
        handled.transpose()
    })
}

/// Frees the garbage among the objects created since the last collection, without visiting older
/// ones. Preconditions: Lua's own collector has been stopped after a full collection, no script is
/// running, and there is no memory limit.
pub(crate) fn collect_young(lua: &Lua) {
    // SAFETY: the state is locked and alive. Without a memory limit, neither the collector nor
    // mlua's finalizers raise an error.
    lua.exec_raw_lua(|raw| unsafe { mayfly_collect_young(raw.state()) });
}

/// The function that creates those of `builtins.c`.
pub(crate) fn builtins(lua: &Lua) -> mlua::Result<Function> {
    // SAFETY: the function follows Lua's calling convention.
    unsafe { lua.create_c_function(mayfly_builtins) }
}

/// # Safety
///
/// Unless `len` is 0, `text` must point to `len` bytes that outlive the result.
unsafe fn bytes<'a>(text: *const u8, len: usize) -> &'a [u8] {
    // SAFETY: see above.
    if len == 0 { &[] } else { unsafe { slice::from_raw_parts(text, len) } }
}

/// The hash by which Lua interns strings.
///
/// # Safety
///
/// As for [`bytes`].
#[unsafe(no_mangle)]
unsafe extern "C" fn mayfly_secret_hash(text: *const u8, len: usize) -> u32 {
    static SECRETS: LazyLock<RapidSecrets> =
        LazyLock::new(|| RapidSecrets::seed(RandomState::new().hash_one(0)));
    // SAFETY: see above.
    rapidhash_v3_inline::<true, false, true>(unsafe { bytes(text, len) }, &SECRETS) as u32
}

/// The hash of long table keys, which is the same on all platforms.
///
/// # Safety
///
/// As for [`bytes`].
#[unsafe(no_mangle)]
unsafe extern "C" fn mayfly_stable_hash(text: *const u8, len: usize) -> u32 {
    // SAFETY: see above.
    rapidhash_v3(unsafe { bytes(text, len) }) as u32
}

/// Lua's `^`, at run time and in constant folding. The `pow` of C libraries can differ in the last
/// digit, which would make nodes diverge on the same script.
// SAFETY: the prefix keeps the name from clashing with any other symbol.
#[unsafe(no_mangle)]
extern "C" fn mayfly_pow(base: f64, exponent: f64) -> f64 {
    libm::pow(base, exponent)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Panics in the method of this name, and counts its calls.
    struct Panicking(&'static str, u32);

    impl Service for Panicking {
        fn call(&mut self, _: u8, _: &[Token<'_>], _: bool) -> bool {
            self.1 += 1;
            assert_ne!(self.0, "call");
            false
        }

        fn next(&mut self) -> Token<'_> {
            assert_ne!(self.0, "next");
            Token::Nil
        }

        fn take(&mut self, _: Token<'_>) -> bool {
            true
        }
    }

    #[test]
    fn references_can_be_taken_at_the_memory_limit() {
        let lua = Lua::new();
        lua.gc_stop();
        let holder = lua.create_sequence_from([lua.globals()]).unwrap();
        let limit = lua.used_memory();
        lua.set_memory_limit(limit).unwrap();
        let _held = Vec::from_iter((0..7000).map(|_| holder.raw_get::<mlua::Table>(1).unwrap()));
        assert!((limit + 1..limit + (1 << 20)).contains(&lua.used_memory()));
        assert!(matches!(lua.create_table(), Err(mlua::Error::MemoryError(_))));
    }

    #[test]
    fn a_panic_ends_the_script_and_resumes_outside_of_lua() {
        let cases = [
            ("call", "pcall(command) command()"),
            ("next", "pcall(command) command()"),
            ("call", "xpcall(command, function() command() end) command()"),
            ("call", "coroutine.resume(coroutine.create(function() command() end)) command()"),
            ("", "command() pcall(callback) command()"),
            ("", "command() xpcall(callback, function() command() end) command()"),
        ];
        for (method, source) in cases {
            let options = mlua::LuaOptions::new().catch_rust_panics(false);
            let lua = Lua::new_with(mlua::StdLib::NONE, options).unwrap();
            let (bridge, [command]) = Bridge::new::<1>(&lua).unwrap();
            let callback = lua.create_function(|_, (): ()| -> mlua::Result<()> { panic!("bug") });
            lua.globals().set("callback", callback.unwrap()).unwrap();
            lua.globals().set("command", command).unwrap();
            let script = lua.load(source).into_function().unwrap();
            let handler = error_handler(&lua, |_, error| Ok(error)).unwrap();
            let (mut meter, mut service) = (Meter::default(), Panicking(method, 0));
            meter.begin();
            bridge.run(&lua, &mut service, (&script, &script, &handler), &[], 1 << 20).unwrap();
            assert!(panic::catch_unwind(AssertUnwindSafe(|| meter.end(&lua))).is_err(), "{source}");
            assert_eq!(service.1, 1, "{source}");
        }
    }
}
