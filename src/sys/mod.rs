//! Safe wrappers for system calls that std lacks, and a fast path between Lua scripts and the
//! engine ([`Bridge`]).
//!
//! Only this module, the ring and the socket options use libc.

pub mod allocator;
#[cfg(test)]
pub(crate) mod counting;
pub mod lua;
pub(crate) mod page_limit;
mod prefetch;
mod streaming;
mod threads;

use std::cell::Cell;
use std::env;
use std::io;
use std::mem::{self, MaybeUninit};
use std::os::fd::{AsRawFd, BorrowedFd};
use std::path::PathBuf;
use std::ptr::NonNull;
use std::slice;
use std::sync::LazyLock;
use std::time::Duration;

use mlua::ffi::{self, lua_State};
use mlua::{Function, Lua, Value};
use smallvec::SmallVec;

pub use self::threads::{available_cpus, run_on, spawn, unpinned};
pub use prefetch::{prefetch, prefetch_all, prefetch_start};
pub use streaming::{copy_cold, to_cold_vec};

/// A resource limit of this process: the current (soft) value and the maximum (hard) value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    pub soft: u64,
    pub hard: u64,
}

#[derive(Clone, Copy, Debug)]
pub enum Resource {
    OpenFiles,
    LockedMemory,
    CoreFile,
}

#[cfg(target_env = "gnu")]
type ResourceNumber = libc::__rlimit_resource_t;
#[cfg(not(target_env = "gnu"))]
type ResourceNumber = libc::c_int;

impl Resource {
    fn number(self) -> ResourceNumber {
        match self {
            Resource::OpenFiles => libc::RLIMIT_NOFILE,
            Resource::LockedMemory => libc::RLIMIT_MEMLOCK,
            Resource::CoreFile => libc::RLIMIT_CORE,
        }
    }
}

fn result(returned: libc::c_int) -> io::Result<()> {
    if returned == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// The size of a page: 4, 16 or 64 KiB, depending on machine and kernel.
pub fn page_bytes() -> usize {
    // SAFETY: sysconf takes a number and touches no memory of ours.
    let bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    usize::try_from(bytes).expect("invariant: every system has a page size")
}

pub fn limit(resource: Resource) -> io::Result<Limit> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the pointer is to a live rlimit, which the call fills.
    result(unsafe { libc::getrlimit(resource.number(), &mut limit) })?;
    Ok(Limit { soft: limit.rlim_cur, hard: limit.rlim_max })
}

pub fn set_limit(resource: Resource, limit: Limit) -> io::Result<()> {
    let limit = libc::rlimit { rlim_cur: limit.soft, rlim_max: limit.hard };
    // SAFETY: the pointer is to a live rlimit, which the call only reads.
    result(unsafe { libc::setrlimit(resource.number(), &limit) })
}

/// Fills `bytes` with random bytes from the kernel.
pub fn fill_randomly(bytes: &mut [u8]) -> io::Result<()> {
    let mut rest = bytes;
    while !rest.is_empty() {
        // SAFETY: the pointer is valid for writes of `rest.len()` bytes.
        let filled = unsafe { libc::getrandom(rest.as_mut_ptr().cast(), rest.len(), 0) };
        match usize::try_from(filled) {
            Ok(filled) => rest = &mut rest[filled..],
            Err(_) => return Err(io::Error::last_os_error()),
        }
    }
    Ok(())
}

/// Grows the kernel's file descriptor table to hold `count` descriptors. In a multithreaded
/// process, each doubling of that table stalls the thread that opens a file for milliseconds.
pub fn reserve_files(count: u16) -> io::Result<()> {
    let last = libc::c_int::from(count.saturating_sub(1));
    // SAFETY: the call takes numbers only, and never replaces an open descriptor.
    let copy = unsafe { libc::fcntl(libc::STDERR_FILENO, libc::F_DUPFD_CLOEXEC, last) };
    if copy < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the descriptor was just created, and nothing else uses it.
    result(unsafe { libc::close(copy) })
}

/// The path for re-executing this binary. Falls back to `argv[0]` if `/proc` is not mounted.
pub fn own_program() -> PathBuf {
    let named = || env::args_os().next().map_or_else(|| "mayfly".into(), PathBuf::from);
    env::current_exe().unwrap_or_else(|_| named())
}

/// Overwrites the command line that `ps` shows. Both strings must have the same length, with NUL
/// bytes between arguments. Does nothing unless `before` matches the current command line.
///
/// Precondition: this is the only thread.
pub fn overwrite_command_line(before: &[u8], after: &[u8]) {
    // SAFETY: glibc and musl both define this symbol and point it at `argv[0]` before `main` runs.
    unsafe extern "C" {
        static program_invocation_name: *mut u8;
    }
    let words: Vec<_> = env::args_os().map(std::ffi::OsString::into_encoded_bytes).collect();
    if words.join(&0) != before {
        return;
    }
    // SAFETY: the kernel stores the arguments contiguously in writable memory, so this many bytes
    // are valid starting at `argv[0]`. No other thread reads them.
    let shown = unsafe { std::slice::from_raw_parts_mut(program_invocation_name, before.len()) };
    if shown == before {
        shown.copy_from_slice(after);
    }
}

/// Whether the peer has closed the connection, or at least its sending side.
pub fn has_hung_up(socket: BorrowedFd<'_>) -> bool {
    let mut polled = libc::pollfd { fd: socket.as_raw_fd(), events: libc::POLLRDHUP, revents: 0 };
    // SAFETY: `polled` is one valid entry, and the call does not block.
    unsafe { libc::poll(&mut polled, 1, 0) > 0 }
}

/// Registers this process for expedited membarriers. This is instant while the process is
/// single-threaded. If it were left to glommio's first executor, with other threads running, it
/// would take tens of milliseconds.
pub fn register_membarrier() -> io::Result<()> {
    const REGISTER_PRIVATE_EXPEDITED: libc::c_int = 1 << 4;
    // SAFETY: membarrier takes numbers only and touches no memory of ours.
    let returned = unsafe { libc::syscall(libc::SYS_membarrier, REGISTER_PRIVATE_EXPEDITED, 0, 0) };
    result(returned as libc::c_int)
}

/// The time since boot. It includes the time that the machine was suspended, unless a sandbox
/// provides only the monotonic clock.
pub fn since_boot() -> Duration {
    match clock(libc::CLOCK_BOOTTIME) {
        Duration::ZERO => clock(libc::CLOCK_MONOTONIC),
        time => time,
    }
}

/// The total time that the machine has been suspended since boot, which the monotonic clock does
/// not count. 0 if unknown.
pub fn suspended() -> Duration {
    // Read in this order, a delay between the two calls underestimates the result, and the next
    // call corrects it.
    let (since_boot, awake) = (clock(libc::CLOCK_BOOTTIME), clock(libc::CLOCK_MONOTONIC));
    since_boot.saturating_sub(awake)
}

/// A thread's CPU-time clock, which other threads can read.
#[derive(Clone, Copy, Debug)]
pub struct CpuClock(libc::clockid_t);

impl CpuClock {
    /// The calling thread's clock.
    pub fn of_this_thread() -> io::Result<Self> {
        let mut id = 0;
        // SAFETY: the thread is the calling one, and the pointer is to a live number.
        match unsafe { libc::pthread_getcpuclockid(libc::pthread_self(), &mut id) } {
            0 if !clock(id).is_zero() => Ok(Self(id)),
            0 => Err(io::ErrorKind::Unsupported.into()),
            error => Err(io::Error::from_raw_os_error(error)),
        }
    }

    /// The CPU time used so far, or 0 once the thread has exited.
    pub fn now(self) -> Duration {
        clock(self.0)
    }
}

fn clock(id: libc::clockid_t) -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is to a live timespec, which the call fills. On failure it stays zero.
    unsafe { libc::clock_gettime(id, &mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Makes the kernel kill this process when the thread that started it ends.
pub fn die_with_parent() -> io::Result<()> {
    // SAFETY: PR_SET_PDEATHSIG takes a signal number and touches no memory of ours.
    result(unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL as libc::c_ulong, 0, 0, 0) })
}

/// A forked child process. Dropping it kills and reaps the child.
pub struct Forked(libc::pid_t);

/// Runs `work` in a forked child, which has only the calling thread and exits when `work` returns.
/// The child may run on all CPUs of this process.
///
/// `work` must not take any lock that other threads use, since that lock may be held forever in the
/// child. Allocating is safe because the allocator uses thread-local pages.
pub fn fork(work: impl FnOnce()) -> io::Result<Forked> {
    // In the child, the main thread is the copy of the calling one.
    let cpus = available_cpus();
    // SAFETY: the child has a private copy of the memory. It never returns from this function, so
    // it neither runs the event loop nor drops anything that the parent owns in the kernel.
    match unsafe { libc::fork() } {
        -1 => Err(io::Error::last_os_error()),
        0 => {
            // These are best effort. The child is expected to crash, so it needs no core dump.
            let _ = cpus.and_then(|cpus| run_on(&cpus));
            let _ = die_with_parent();
            let _ = set_limit(Resource::CoreFile, Limit { soft: 0, hard: 0 });
            let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
            // SAFETY: _exit takes a number, and runs none of the parent's exit handlers.
            unsafe { libc::_exit(i32::from(ended.is_err())) }
        }
        pid => Ok(Forked(pid)),
    }
}

impl Drop for Forked {
    fn drop(&mut self) {
        // SAFETY: both calls take integers, plus a null pointer that waitpid allows. The child has
        // not been reaped, so its pid cannot have been reused.
        unsafe {
            libc::kill(self.0, libc::SIGKILL);
            libc::waitpid(self.0, std::ptr::null_mut(), 0);
        }
    }
}

/// Sends SIGINT to a process.
///
/// Precondition: `pid` is a child of this process that has not been reaped, so the pid cannot have
/// been reused.
pub fn interrupt(pid: u32) -> io::Result<()> {
    let pid = libc::pid_t::try_from(pid).expect("invariant: process ids are positive integers");
    assert!(pid > 0);
    // SAFETY: kill takes numbers only.
    result(unsafe { libc::kill(pid, libc::SIGINT) })
}

/// The id of mimalloc's purge delay option, which its crate does not export.
const MI_OPTION_PURGE_DELAY: libmimalloc_sys::mi_option_t = 15;

/// How long the allocator keeps freed memory, in milliseconds.
const FREED_MEMORY_KEPT_MS: libc::c_long = 10_000;

/// Makes the allocator keep freed memory for longer than its default of one second. A log that is
/// constantly filled and compacted would soon need that memory again, and the kernel would have to
/// zero it each time. [`give_memory_back`] ignores this delay.
pub fn keep_freed_memory() {
    // SAFETY: mi_option_set stores a number, and may be called at any time by any thread.
    unsafe { libmimalloc_sys::mi_option_set(MI_OPTION_PURGE_DELAY, FREED_MEMORY_KEPT_MS) }
}

/// Makes the allocator return free memory to the system. This walks over the pages of the calling
/// thread, which takes some milliseconds for gigabytes of small allocations.
pub fn give_memory_back() {
    // SAFETY: mi_collect may be called at any time by any thread; it moves nothing that is in use.
    unsafe { libmimalloc_sys::mi_collect(true) }
}

/// Allows or forbids new transparent huge pages in this process, unless they were already off
/// before the first call. The kernel's own setting applies as well.
pub fn allow_huge_pages(is_allowed: bool) {
    static WERE_OFF: LazyLock<bool> = LazyLock::new(are_huge_pages_off);
    if !*WERE_OFF && are_huge_pages_off() == is_allowed {
        let (is_off, none) = (libc::c_ulong::from(!is_allowed), 0 as libc::c_ulong);
        // SAFETY: this operation takes numbers only. If it fails, nothing changes.
        unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, is_off, none, none, none) };
    }
}

fn are_huge_pages_off() -> bool {
    let none: libc::c_ulong = 0;
    // SAFETY: this operation takes numbers only.
    unsafe { libc::prctl(libc::PR_GET_THP_DISABLE, none, none, none, none) != 0 }
}

/// A Lua value passed to or from the engine. A table's token is followed by the tokens of its
/// contents.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Token<'a> {
    Nil,
    Boolean(bool),
    Number(f64),
    Text(&'a [u8]),
    /// An array with this many elements, indexed from 1.
    List(usize),
    /// A table with this many pairs. Each key, which is never nil or NaN, is followed by its value.
    Pairs(usize),
    /// A table with this many keys, each mapped to `true`.
    Set(usize),
    /// A table, function, thread or userdata coming from Lua.
    Other,
}

impl<'a> Token<'a> {
    pub fn text(&self) -> Option<&'a [u8]> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }
}

/// The call depth that counts as deep. Lua allows 200 nested calls through host functions.
const DEEP: libc::c_int = 150;

/// The host side of a script: provides the functions that it calls and consumes its result.
pub trait Service {
    /// Runs the function with this number, after which [`Service::next`] yields the tokens of its
    /// result. Returns whether to raise the result as an error. `is_deep` is true if the running
    /// coroutine's call stack is deeper than [`DEEP`].
    fn call(&mut self, function: u8, arguments: &[Token<'_>], is_deep: bool) -> bool;

    fn next(&mut self) -> Token<'_>;

    /// Consumes the next token of a script's result. Returns whether to continue.
    fn take(&mut self, token: Token<'_>) -> bool;
}

/// How a script finished.
#[derive(Debug)]
pub enum End {
    /// The service consumed the whole result.
    Taken,
    /// The result as a Lua value, because the service rejected it, it is neither a scalar nor an
    /// array, or it is nested too deeply.
    Returned(Value),
    /// The error handler's return value, or Lua's own message if the handler could not run.
    Raised(Value),
}

/// Connects a Lua state to a [`Service`] that is borrowed for the duration of one script.
///
/// Whenever values cross the boundary, [`mlua`] creates a function and a reference-counted handle
/// per value, which takes several times as long as a small script. The bridge reads values directly
/// from the Lua stack instead.
#[derive(Debug)]
pub struct Bridge(Function);

/// The running script's service. It is stored in a userdata that the bridge's functions have as an
/// upvalue.
type Link = Cell<Option<NonNull<dyn Service>>>;

/// Results nested deeper than this are returned as Lua values.
const TAKEN_DEPTH_MAX: u32 = 8;

impl Bridge {
    /// Installs the bridge in a Lua state and returns it along with its functions `0..COUNT`.
    pub fn new<const COUNT: usize>(lua: &Lua) -> mlua::Result<(Self, [Function; COUNT])> {
        // SAFETY: the closure leaves exactly one value, a function, on the stack. It can raise only
        // memory errors, and owns nothing when it does. The userdata is initialized before it is
        // read, has no destructor, and lives as long as the functions do.
        let first: Function = unsafe {
            lua.exec_raw((), |state| {
                let link: *mut Link = ffi::lua_newuserdata(state, size_of::<Link>()).cast();
                link.write(Cell::new(None));
                ffi::lua_pushinteger(state, 0);
                ffi::lua_pushcclosure(state, enter, 2);
            })
        }?;
        let mut functions = Vec::with_capacity(COUNT);
        for number in 0..COUNT {
            // SAFETY: as above. The argument is the first function, whose first upvalue is the
            // userdata.
            functions.push(unsafe {
                lua.exec_raw(&first, |state| {
                    ffi::lua_getupvalue(state, 1, 1);
                    ffi::lua_pushinteger(state, number as ffi::lua_Integer);
                    ffi::lua_pushcclosure(state, enter, 2);
                    ffi::lua_replace(state, 1);
                })
            }?);
        }
        Ok((Self(first), functions.try_into().expect("invariant: that many were made")))
    }

    /// Calls `start` with `script` and the lists, routing the bridge's functions to `service`. Lua
    /// may allocate up to `allotment` bytes during the call, and errors go to `handler`.
    pub fn run(
        &self,
        lua: &Lua,
        service: &mut dyn Service,
        (start, script, handler): (&Function, &Function, &Function),
        lists: &[&[&[u8]]],
        allotment: usize,
    ) -> mlua::Result<End> {
        lua.exec_raw_lua(|raw| {
            let state = raw.state();
            // SAFETY: the state is locked and alive. Stack space is checked here, and in `take` for
            // each table. With no memory limit in effect, nothing raises an error outside the
            // protected call. The service outlives that call, and the link is cleared right after
            // it. The stack is left as it was found.
            unsafe {
                if ffi::lua_checkstack(state, 16 + lists.len() as libc::c_int) == 0 {
                    return Err(mlua::Error::StackError);
                }
                let top = ffi::lua_gettop(state);
                let end = (|| {
                    raw.push(&self.0)?;
                    ffi::lua_getupvalue(state, -1, 1);
                    let link = &*ffi::lua_touserdata(state, -1).cast::<Link>();
                    ffi::lua_settop(state, top);
                    raw.push(handler)?;
                    raw.push(start)?;
                    raw.push(script)?;
                    for list in lists.iter().copied() {
                        push_list(state, list);
                    }
                    lua.set_memory_limit(lua.used_memory() + allotment)?;
                    let service: *mut (dyn Service + '_) = service;
                    let lent: *mut (dyn Service + 'static) = mem::transmute(service);
                    link.set(NonNull::new(lent));
                    let count = 1 + lists.len() as libc::c_int;
                    let status = ffi::lua_pcall(state, count, 1, top + 1);
                    link.set(None);
                    lua.set_memory_limit(0)?;
                    Ok(match status {
                        ffi::LUA_OK if take(state, &mut *service, 0) => End::Taken,
                        ffi::LUA_OK => End::Returned(raw.pop_value()),
                        _ => End::Raised(raw.pop_value()),
                    })
                })();
                ffi::lua_settop(state, top);
                end
            }
        })
    }
}

/// The C function behind each of the bridge's Lua functions.
///
/// # Safety
///
/// Must be called only by Lua, with a [`Link`] and a number as upvalues.
unsafe extern "C-unwind" fn enter(state: *mut lua_State) -> libc::c_int {
    // SAFETY: the upvalues are as documented. The arguments stay on the stack, and thus alive,
    // until the service returns, and the garbage collector never moves objects. The service is
    // taken out of the link while it runs, so it is never borrowed twice. Lua raises errors only
    // while this function and `push` own nothing that needs dropping.
    unsafe {
        let link = &*ffi::lua_touserdata(state, ffi::lua_upvalueindex(1)).cast::<Link>();
        let Some(service) = link.take() else {
            ffi::lua_pushlstring(state, c"no script runs".as_ptr(), 14);
            ffi::lua_error(state);
        };
        let raises = {
            let number = ffi::lua_tonumber(state, ffi::lua_upvalueindex(2)) as u8;
            let count = ffi::lua_gettop(state);
            let mut arguments = SmallVec::<[Token<'_>; 8]>::new();
            (0..count).for_each(|at| arguments.push(token_at(state, at + 1)));
            let mut called = MaybeUninit::uninit();
            let is_deep = ffi::lua_getstack(state, DEEP, called.as_mut_ptr()) != 0;
            lua::contain(|| (*service.as_ptr()).call(number, &arguments, is_deep))
        };
        link.set(Some(service));
        // Thousands of arguments may have left no room for the result.
        ffi::lua_settop(state, 0);
        let Some(raises) = raises else {
            ffi::lua_pushnil(state);
            ffi::lua_error(state);
        };
        push(state, &mut *service.as_ptr());
        if raises {
            ffi::lua_error(state);
        }
        1
    }
}

/// # Safety
///
/// There must be a value at `at`, and it must stay on the stack while the token is in use.
unsafe fn token_at<'a>(state: *mut lua_State, at: libc::c_int) -> Token<'a> {
    // SAFETY: each read matches the value's type, and a string has `len` bytes.
    unsafe {
        match ffi::lua_type(state, at) {
            ffi::LUA_TSTRING => {
                let mut len = 0;
                let text = ffi::lua_tolstring(state, at, &mut len);
                Token::Text(slice::from_raw_parts(text.cast(), len))
            }
            ffi::LUA_TNUMBER => Token::Number(ffi::lua_tonumber(state, at)),
            ffi::LUA_TBOOLEAN => Token::Boolean(ffi::lua_toboolean(state, at) != 0),
            ffi::LUA_TNIL => Token::Nil,
            _ => Token::Other,
        }
    }
}

/// # Safety
///
/// There must be room for two values on the stack.
unsafe fn push_list(state: *mut lua_State, list: &[&[u8]]) {
    // SAFETY: the table is below the value that is moved into it.
    unsafe {
        ffi::lua_createtable(state, list.len() as libc::c_int, 0);
        for (at, text) in (1..).zip(list) {
            ffi::lua_pushlstring(state, text.as_ptr().cast(), text.len());
            ffi::lua_rawseti_(state, -2, at);
        }
    }
}

/// Builds a Lua value from the service's next tokens and pushes it.
///
/// # Safety
///
/// Lua may raise an error here, so no caller may own anything that has to be dropped.
unsafe fn push(state: *mut lua_State, service: &mut dyn Service) {
    // SAFETY: stack space is reserved before use, and the table is below the values that are moved
    // into it.
    unsafe {
        let token = lua::contain(|| service.next()).unwrap_or(Token::Nil);
        // A reply may have millions of keys that collide.
        lua::mayfly_check(state);
        if matches!(token, Token::List(_) | Token::Pairs(_) | Token::Set(_)) {
            ffi::luaL_checkstack(state, 4, c"reply".as_ptr());
        }
        match token {
            Token::Nil | Token::Other => ffi::lua_pushnil(state),
            Token::Boolean(value) => ffi::lua_pushboolean(state, value.into()),
            Token::Number(number) => ffi::lua_pushnumber(state, number),
            Token::Text(text) => {
                ffi::lua_pushlstring(state, text.as_ptr().cast(), text.len());
            }
            Token::List(count) => {
                ffi::lua_createtable(state, count as libc::c_int, 0);
                for at in 1..=count {
                    push(state, service);
                    ffi::lua_rawseti_(state, -2, at as libc::c_int);
                }
            }
            Token::Pairs(count) => {
                ffi::lua_createtable(state, 0, count as libc::c_int);
                for _ in 0..count {
                    push(state, service);
                    push(state, service);
                    ffi::lua_rawset(state, -3);
                }
            }
            Token::Set(count) => {
                ffi::lua_createtable(state, 0, count as libc::c_int);
                for _ in 0..count {
                    push(state, service);
                    ffi::lua_pushboolean(state, 1);
                    ffi::lua_rawset(state, -3);
                }
            }
        }
    }
}

/// Passes the value on top of the stack to the service, without popping it. Returns false if the
/// service did not consume all of it.
///
/// # Safety
///
/// The stack must not be empty, and no memory limit may be in effect.
unsafe fn take(state: *mut lua_State, service: &mut dyn Service, depth: u32) -> bool {
    // SAFETY: stack space is reserved before use. `lua_next` traverses an unmodified table starting
    // from nil, and pushes either a key and a value or nothing.
    unsafe {
        if ffi::lua_type(state, -1) != ffi::LUA_TTABLE {
            return service.take(token_at(state, -1));
        }
        let count = ffi::lua_objlen(state, -1);
        if depth == TAKEN_DEPTH_MAX
            || ffi::lua_checkstack(state, 3) == 0
            || !service.take(Token::List(count))
        {
            return false;
        }
        ffi::lua_pushnil(state);
        let mut taken = 0;
        while ffi::lua_next(state, -2) != 0 {
            taken += 1;
            // An array with no holes or named keys yields its values in order.
            let is_next = ffi::lua_type(state, -2) == ffi::LUA_TNUMBER
                && ffi::lua_tonumber(state, -2) == taken as f64;
            if !is_next || !take(state, service, depth + 1) {
                ffi::lua_settop(state, -3);
                return false;
            }
            ffi::lua_settop(state, -2);
        }
        taken == count
    }
}

#[test]
fn a_threads_cpu_clock_advances_while_it_runs() {
    let (sender, receiver) = std::sync::mpsc::channel();
    let worker = std::thread::spawn(move || {
        let clock = CpuClock::of_this_thread().unwrap();
        sender.send(clock).unwrap();
        while clock.now() < Duration::from_millis(5) {}
    });
    let clock = receiver.recv().unwrap();
    worker.join().unwrap();
    assert_eq!(clock.now(), Duration::ZERO, "it has ended");
}

#[test]
fn the_allocator_takes_the_setting() {
    keep_freed_memory();
    // SAFETY: mi_option_get returns a number, and may be called at any time by any thread.
    let kept = unsafe { libmimalloc_sys::mi_option_get(MI_OPTION_PURGE_DELAY) };
    assert_eq!(kept, FREED_MEMORY_KEPT_MS);
    // SAFETY: as above. The next option has a different default, which confirms that our id is
    // right.
    let numa_nodes =
        unsafe { libmimalloc_sys::mi_option_get(libmimalloc_sys::mi_option_use_numa_nodes) };
    assert_eq!(
        (numa_nodes, MI_OPTION_PURGE_DELAY + 1),
        (0, libmimalloc_sys::mi_option_use_numa_nodes)
    );
}
