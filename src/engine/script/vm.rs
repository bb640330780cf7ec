//! A Lua state: its setup, script execution, and limit enforcement.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use mlua::{
    ChunkMode, Error, Function, HookTriggers, Lua, LuaOptions, StdLib, Table, Value, VmState,
};

use super::call::Caller;
use super::collector::{Collector, check_memory};
use super::convert::Writer;
use super::direct::{self, Direct, Exchange};
use super::errors::{cause_of, is_about_depth, is_memory};
use super::evaluator::{Program, Scratch};
use super::host::{Host, Running, Stop};
use super::host_api::host_api;
use super::{Job, LibraryFunction, Limits, ScriptFlags, Sha, lib};
use crate::base::limits::{
    LIBRARY_WORK_PER_STEP, SCRIPT_COMPILE_WORK_MAX, SCRIPT_WORK_PER_STEP, SCRIPTS_COMPILED_MAX,
    SHORTCUT_ALLOTMENT_MIN, SHORTCUT_LIBRARY_BYTES_MAX, SHORTCUT_SOURCE_BYTES_MAX,
};
use crate::engine::base::settings::SettingKey;
use crate::engine::state::scripts::shebang;
use crate::sys::lua::arena::{self, Footprint};
use crate::sys::{self, lua::Meter};

/// Sets up a state, with [`LIBRARY`]. A fresh state's limits count their bytes and instructions,
/// and errors show their line numbers, so even deleting an unused line needs a new level.
const PRELUDE: &str = concat!(
    include_str!("prelude.lua"),
    include_str!("direct.lua"),
    include_str!("redis8.lua"),
    include_str!("builtins.lua"),
    include_str!("exports.lua")
);

/// Runs after the prelude, and implements loading and calling function libraries.
const LIBRARY: &str = concat!(
    include_str!("library.lua"),
    include_str!("redis8_library.lua"),
    include_str!("frozen_library.lua")
);

/// Script errors are never attributed to chunks with this name.
pub(crate) const PRELUDE_NAME: &str = "=prelude";

/// The kinds of Lua state. A script has the same outcome in each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Reused between scripts, and limited to the allotments.
    Kept,
    /// Used for a single run, with the real limits.
    Fresh,
}

impl Kind {
    /// Instructions between limit checks. In a fresh state, some checks also collect garbage.
    fn check_every(self) -> u32 {
        match self {
            Self::Kept => 1000,
            Self::Fresh => 250,
        }
    }

    /// Scales a fresh state's work allowance to this kind. The kept state gets less, since its
    /// counts depend slightly on earlier scripts.
    fn share_of(self, work: u64) -> u64 {
        if self == Self::Kept { work * 2 / 5 } else { work }
    }
}

/// A call depth that every Lua state supports. Beyond 16,384, the limit depends on earlier scripts.
const DEPTH_SURE: usize = 12_000;

/// New objects are collected between scripts once they take this much, while they are still in the
/// CPU caches.
const YOUNG_BYTES: usize = 64 << 10;

/// A full collection follows once a state holds this much more than twice its size after the last.
const GARBAGE_KEPT: usize = 1 << 20;

/// What a compiled function takes outside Lua.
const COMPILED_BYTES: usize = 128;

pub(crate) struct Vm {
    lua: Lua,
    meter: Meter,
    host: Host,
    /// The library settings that a script can change.
    settings: Arc<lib::Settings>,
    kind: Kind,
    limits: Limits,
    /// The limits of the current run.
    current: Limits,
    /// Runs scripts and functions.
    direct: Direct,
    /// Only takes a slot on mlua's stack of references, whose size is part of level 8.
    _start: Function,
    /// Runs a function library.
    load_library: Function,
    library_environment: Table,
    /// Returns the keys of a table in the order in which scripts see them.
    keys_of: Function,
    environment: Table,
    compiled: BTreeMap<Sha, Function>,
    /// Runs a library and freezes its objects, if this state can.
    freeze: Option<Function>,
    /// The compiled libraries that have been called. `None` if one must run again for each call.
    frozen: BTreeMap<Sha, Option<Frozen>>,
    /// The evaluator's program for each compiled script that is short enough.
    programs: BTreeMap<Sha, Program>,
    scratch: Scratch,
    /// Bytes held after the last full collection.
    kept: usize,
    /// Bytes held after the last collection of either kind.
    old: usize,
    /// Bytes held after the last run or collection.
    held: usize,
    /// The size of `programs`.
    program_bytes: usize,
    /// The most that compiling one of the cached functions has allocated.
    compile_bytes: usize,
}

/// A library whose main function need not run again.
struct Frozen {
    /// Calls one of its functions.
    enter: Function,
    /// What the main function has used of the allotments.
    steps: u64,
    bytes: usize,
    /// The evaluator's program for each function that has been called, if it is short enough.
    programs: BTreeMap<Box<str>, Option<Program>>,
}

/// The outcome of one run.
pub(crate) enum Attempt {
    Done(Outcome),
    /// The run exceeded this state's limits.
    Exceeded(Stop),
}

pub(crate) enum Outcome {
    Replied,
    /// The functions that a library has registered.
    Loaded(Vec<LibraryFunction>),
    /// The text of the error to reply with.
    Failed(String),
}

/// The chunk names of scripts and libraries, as shown in errors.
const SCRIPT_NAME: &str = "@user_script";
const LIBRARY_NAME: &str = "@user_function";

const CREATED: &str = "invariant: a state without limits can be set up";

impl Vm {
    pub(crate) fn new(kind: Kind, limits: Limits) -> Self {
        let meter = Meter::default();
        meter.begin();
        let mut vm = Self::create(kind, limits, meter).expect(CREATED);
        if kind == Kind::Fresh {
            arena::install(&vm.lua, vm.host.add_footprint(limits.footprint));
        }
        vm.meter.end_setup();
        vm
    }

    /// Whatever this allocates in Lua counts towards the limits of a fresh state.
    fn create(kind: Kind, limits: Limits, meter: Meter) -> mlua::Result<Self> {
        let libraries = StdLib::TABLE | StdLib::STRING | StdLib::MATH;
        let lua = Lua::new_with(libraries, LuaOptions::new().catch_rust_panics(false))?;
        lua.gc_stop();
        let host = Host::new();
        host.begin(u64::MAX, 0, 0);
        lua.set_app_data(host.clone());
        lua.set_app_data(Lines::default());
        let settings = lib::open(&lua)?;
        let api = host_api(&lua, &host)?;
        if kind == Kind::Kept {
            host.defer_to_fresh();
            direct::prepare(&lua, &host)?;
        }
        api.set("builtins", sys::lua::builtins(&lua)?)?;
        let prelude: Table = lua.load(PRELUDE).set_name(PRELUDE_NAME).call(&api)?;
        lua.set_app_data(Environment(prelude.get("environment")?));
        lib::set_array_metatable(&lua, api.get("array_metatable")?)?;
        let keys_of = prelude.get("keys_of")?;
        lua.set_app_data(Collector::new(&prelude, &limits)?);
        let library: Table = lua.load(LIBRARY).set_name(PRELUDE_NAME).call((&api, &prelude))?;
        let direct = Direct::new(&lua, &api, &prelude, &library)?;
        let freeze = if kind == Kind::Kept { library.get("freeze")? } else { None };
        let mut vm = Self {
            lua,
            meter,
            host,
            settings,
            kind,
            limits,
            current: limits,
            direct,
            _start: prelude.get("start")?,
            load_library: library.get("load")?,
            library_environment: library.get("environment")?,
            keys_of,
            environment: prelude.get("environment")?,
            compiled: BTreeMap::new(),
            programs: BTreeMap::new(),
            scratch: Scratch::default(),
            freeze,
            frozen: BTreeMap::new(),
            kept: 0,
            old: 0,
            held: 0,
            program_bytes: 0,
            compile_bytes: 0,
        };
        vm.collect()?;
        vm.collect()?;
        vm.watch()?;
        Ok(vm)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.lua.used_memory()
    }

    /// The real memory between runs. The allocator's rounding adds about an eighth.
    #[inline]
    pub(crate) fn footprint(&self) -> usize {
        let functions = self.compiled.len() + 2 * self.frozen.len();
        self.held + self.held / 8 + self.program_bytes + COMPILED_BYTES * functions
    }

    /// Gives the kept state these memory limits. Returns false if it holds too much for them, and
    /// must be dropped.
    #[inline]
    pub(crate) fn adapt_to(&mut self, limits: &Limits) -> bool {
        self.limits.allotted_memory = limits.allotted_memory;
        self.limits.spare_memory = limits.spare_memory;
        self.limits.stops_at_long_text = limits.stops_at_long_text;
        if self.footprint() > limits.kept_memory() {
            self.collect().expect(CREATED);
            // Without room for garbage, every script would cause a collection.
            if self.footprint() > limits.kept_memory() / 4 * 3 {
                return false;
            }
        }
        // A node that has to compile a cached function might not be able to.
        self.compile_bytes <= limits.allotted_memory
    }

    /// Runs a script once.
    pub(crate) fn attempt(
        &mut self,
        job: &Job<'_>,
        caller: &mut Caller<'_, '_>,
        seed: u64,
    ) -> Attempt {
        let now_ms = caller.context().now_ms;
        self.current = match job {
            Job::Library { .. } => self.limits.of_library(),
            _ => self.limits,
        };
        let instructions = match self.kind {
            // A script that fits the allotments must also fit the cluster's limit, which includes
            // memory: a fresh state charges for every 16 bytes.
            Kind::Kept => {
                let max = caller.context().settings.amount(SettingKey::ScriptMaxInstructions);
                let bytes = usize::try_from(max).unwrap_or(usize::MAX);
                self.current.allotted_memory = self.current.allotted_memory.min(bytes);
                self.current.allotted_instructions.min(max / 4)
            }
            Kind::Fresh => self.current.instructions,
        };
        self.host.begin(instructions, seed, now_ms);
        if self.try_evaluator(job, caller) {
            return Attempt::Done(Outcome::Replied);
        }
        // Discard any charges made before the evaluator bailed out.
        self.host.begin(instructions, seed, now_ms);
        // A compiled script or a loaded library stays in the state.
        let loads = matches!(job, Job::Compile { .. } | Job::Library { .. });
        let may_write = loads || caller.may_write();
        self.host.set_running(Running { is_of_library: job.is_of_library(), may_write });
        self.host.set_spare_memory(self.current.spare_memory, self.current.stops_at_long_text);
        self.host.footprint().inspect(|it| caller.lend_to(it, 0));
        self.settings.reset();
        self.meter.begin();
        let result = self.run(job, caller);
        self.lua.set_memory_limit(0).expect(CREATED);
        if sys::lua::is_exhausted() {
            self.host.stop(Stop::Instructions);
        }
        self.meter.end(&self.lua);
        let left = self.host.footprint().and_then(Footprint::left);
        let attempt = match (self.host.stopped(), result) {
            (Some(stop), _) => Attempt::Exceeded(stop),
            (None, Ok(Outcome::Replied)) if left.is_some_and(|it| !caller.can_reply_in(it)) => {
                Attempt::Exceeded(Stop::Budget)
            }
            (None, Ok(outcome)) => Attempt::Done(outcome),
            (None, Err(error)) if is_memory(&error) => Attempt::Exceeded(Stop::Memory),
            (None, Err(error)) => {
                let text = cause_of(&error);
                let line = text.lines().next().unwrap_or_default();
                Attempt::Done(Outcome::Failed(format!("ERR {line}")))
            }
        };
        if self.host.take_logged() {
            self.log(matches!(attempt, Attempt::Done(_)));
        }
        if let (Job::Function { sha, name, source, .. }, Attempt::Done(outcome)) = (job, &attempt)
            && self.freeze.is_some()
        {
            if !self.frozen.contains_key(sha) {
                let frozen = self.freeze(sha, instructions);
                self.frozen.insert(*sha, frozen);
            } else if matches!(outcome, Outcome::Replied)
                && self.limits.uses_evaluator
                && source.len() <= SHORTCUT_LIBRARY_BYTES_MAX
            {
                self.decode_last_called(sha, name, instructions);
            }
        }
        if self.kind == Kind::Kept {
            self.collect_if_due();
        }
        attempt
    }

    /// Runs a library once more, to keep its objects for later calls. No outcome depends on whether
    /// this succeeds.
    fn freeze(&mut self, sha: &Sha, instructions: u64) -> Option<Frozen> {
        let (freeze, main) = (self.freeze.as_ref()?, self.compiled.get(sha)?);
        // A state that holds too much is dropped, which costs more than running a library. The
        // garbage of earlier libraries counts too, since their objects can keep its pages in use.
        let pinned = self.frozen.values().flatten().map(|it| it.bytes).sum();
        let room = (self.limits.kept_memory() / 2).checked_sub(self.kept.max(pinned))?;
        // Otherwise this run would find the strings of the last one, and seem to allocate none.
        sys::lua::collect_young(&self.lua);
        let before = self.bytes();
        self.host.begin(instructions, 0, 0);
        self.host.set_running(Running { is_of_library: true, may_write: true });
        self.meter.begin();
        self.host.grant(self.kind.share_of(SCRIPT_WORK_PER_STEP));
        self.lua.set_memory_limit(self.memory_limit().min(before + room)).expect(CREATED);
        let enter = freeze.call::<Option<Function>>(main);
        self.lua.set_memory_limit(0).expect(CREATED);
        let enter = self.host.settle().and(enter);
        self.meter.end(&self.lua);
        Some(Frozen {
            enter: enter.ok()??,
            steps: instructions - self.host.left() + u64::from(self.kind.check_every()),
            bytes: self.bytes().saturating_sub(before),
            programs: BTreeMap::new(),
        })
    }

    /// Prepares the function that has just returned for the evaluator, if its library is frozen.
    fn decode_last_called(&mut self, sha: &Sha, name: &str, instructions: u64) {
        let frozen = self.frozen.get_mut(sha).and_then(Option::as_mut);
        let Some(frozen) = frozen.filter(|it| !it.programs.contains_key(name)) else { return };
        self.host.begin(instructions, 0, 0);
        self.meter.begin();
        let called = self.direct.last_called().ok().flatten();
        // A library can also register a built-in function, which has other globals.
        let called =
            called.filter(|it| it.environment().as_ref() == Some(&self.library_environment));
        let program = called.and_then(|it| Program::of_callback(&it));
        self.meter.end(&self.lua);
        self.program_bytes +=
            COMPILED_BYTES + name.len() + program.as_ref().map_or(0, Program::footprint);
        frozen.programs.insert(name.into(), program);
    }

    fn collect_if_due(&mut self) {
        let mut bytes = self.bytes();
        if bytes > self.old + YOUNG_BYTES {
            sys::lua::collect_young(&self.lua);
            bytes = self.bytes();
            self.old = bytes;
        }
        self.held = bytes + self.host.error_bytes();
        if self.held > 2 * self.kept + GARBAGE_KEPT {
            self.collect().expect(CREATED);
        }
    }

    /// Returns whether the evaluator ran the script and wrote its reply.
    fn try_evaluator(&mut self, job: &Job<'_>, caller: &mut Caller<'_, '_>) -> bool {
        let (program, [keys, arguments], (steps, bytes)) = match *job {
            Job::Script { sha, keys, arguments, .. } => {
                (self.programs.get_mut(&sha), [keys, arguments], (0, 0))
            }
            Job::Function { sha, name, keys, arguments, .. } => {
                let Some(Some(frozen)) = self.frozen.get_mut(&sha) else { return false };
                let program = frozen.programs.get_mut(name).and_then(Option::as_mut);
                (program, [keys, arguments], (frozen.steps, frozen.bytes))
            }
            Job::Compile { .. } | Job::Library { .. } => return false,
        };
        let Some(program) = program else { return false };
        // A fresh state also pays for a library's main function.
        let memory = self.current.allotted_memory.saturating_sub(bytes);
        let allotment = self.host.left().saturating_sub(steps).min(memory as u64);
        if allotment < SHORTCUT_ALLOTMENT_MIN || steps > 0 && self.host.charge(steps).is_err() {
            return false;
        }
        let start = caller.context().reply.buffer.len();
        let mut exchange = Exchange::new(&self.host, caller);
        let is_done = program.run(&mut self.scratch, [keys, arguments], &mut exchange);
        if !is_done {
            caller.restart(start);
        }
        is_done
    }

    #[cfg(test)]
    pub(crate) fn program(&self, sha: &Sha) -> Option<&Program> {
        self.programs.get(sha)
    }

    #[cfg(test)]
    pub(crate) fn program_of_function(&self, sha: &Sha, name: &str) -> Option<&Program> {
        self.frozen.get(sha)?.as_ref()?.programs.get(name)?.as_ref()
    }

    /// Writes the script's log lines to the server log, unless this run is being discarded.
    fn log(&self, counts: bool) {
        let Some(mut lines) = self.lua.app_data_mut::<Lines>() else { return };
        for (level, line) in lines.0.drain(..).filter(|_| counts) {
            match level {
                0 => log::debug!("script: {line}"),
                1 | 2 => log::info!("script: {line}"),
                _ => log::warn!("script: {line}"),
            }
        }
    }

    /// Collects garbage and leaves the collector stopped. Host objects take two cycles: one to
    /// finalize them and one to free them.
    fn collect(&mut self) -> mlua::Result<()> {
        self.lua.gc_collect()?;
        self.lua.gc_stop();
        self.kept = self.bytes();
        (self.held, self.old) = (self.kept, self.kept);
        self.host.forget_errors();
        Ok(())
    }

    fn memory_limit(&self) -> usize {
        match self.kind {
            Kind::Kept => self.bytes() + self.current.allotted_memory,
            Kind::Fresh => self.current.memory,
        }
    }

    fn run(&mut self, job: &Job<'_>, caller: &mut Caller<'_, '_>) -> mlua::Result<Outcome> {
        sys::lua::grant(self.kind.share_of(SCRIPT_COMPILE_WORK_MAX));
        match self.compile(job, caller) {
            Ok(()) => {}
            Err(Error::SyntaxError { message, .. }) => {
                let what = if job.is_of_library() { "function" } else { "script (new function)" };
                return Ok(Outcome::Failed(format!("ERR Error compiling {what}: {message}")));
            }
            Err(error) => return Err(error),
        };
        if matches!(job, Job::Compile { .. }) {
            return Ok(Outcome::Replied);
        }
        let is_load = matches!(job, Job::Library { .. });
        let work = if is_load { LIBRARY_WORK_PER_STEP } else { SCRIPT_WORK_PER_STEP };
        self.host.grant(self.kind.share_of(work));
        let chunk = self.compiled.get(&job.sha()).expect("invariant: just compiled");
        let end = match job {
            Job::Script { keys, arguments, .. } | Job::Function { keys, arguments, .. } => {
                self.call(job, chunk, caller, [keys, arguments])?
            }
            _ => Some(self.register_functions(chunk, caller)?),
        };
        match end {
            Some(end) => self.finish(job, caller, &end),
            None => Ok(Outcome::Replied),
        }
    }

    /// Compiles the job's source unless it is already cached.
    fn compile(&mut self, job: &Job<'_>, caller: &mut Caller<'_, '_>) -> mlua::Result<()> {
        // Scripts and libraries share the map: their sources differ in the first line.
        let (sha, source) = (job.sha(), job.source());
        if self.compiled.contains_key(&sha) {
            return Ok(());
        }
        if self.compiled.len() >= SCRIPTS_COMPILED_MAX {
            self.compiled.clear();
            self.programs.clear();
            self.frozen.clear();
            (self.program_bytes, self.compile_bytes) = (0, 0);
        }
        let before = self.bytes();
        self.lua.set_memory_limit(self.memory_limit())?;
        let (body, name, environment) = if job.is_of_library() {
            let body = shebang::of_library(source).map_or(source, |head| head.body);
            (body, LIBRARY_NAME, &self.library_environment)
        } else {
            let body = shebang::of_script(source).map_or(source, |shebang| shebang.body);
            (body, SCRIPT_NAME, &self.environment)
        };
        let announce = &mut |bytes| caller.make_room(&self.host, bytes);
        let function =
            arena::announcing(&self.lua, announce, || load(&self.lua, body, name, environment));
        self.lua.set_memory_limit(0)?;
        let function = function?;
        // The lexer's buffer has been freed, but may have held most of the source.
        let needed = self.bytes().saturating_sub(before).max(source.len());
        self.compile_bytes = self.compile_bytes.max(needed.min(self.current.allotted_memory));
        let is_short = !job.is_of_library() && source.len() <= SHORTCUT_SOURCE_BYTES_MAX;
        if is_short
            && self.kind == Kind::Kept
            && self.limits.uses_evaluator
            && let Some(program) = Program::of(&function)
        {
            self.program_bytes += program.footprint();
            self.programs.insert(sha, program);
        }
        self.compiled.insert(sha, function);
        Ok(())
    }

    /// Runs the main function of a library that is being loaded.
    fn register_functions(
        &self,
        main: &Function,
        caller: &mut Caller<'_, '_>,
    ) -> mlua::Result<End> {
        let lua = &self.lua;
        // Nothing uses these objects, but at level 8 they count towards the library's limits.
        let _lists = (lua.create_table()?, lua.create_table()?);
        let limit = self.memory_limit();
        let _callback = lua.create_function(|_, (): ()| Ok(()))?;
        lua.set_memory_limit(limit)?;
        let announce = &mut |bytes| caller.make_room(&self.host, bytes);
        let end = arena::announcing(lua, announce, || self.load_library.call(main));
        lua.set_memory_limit(0)?;
        end
    }

    /// Calls the script or library function. Returns `None` if its reply has already been written.
    fn call(
        &self,
        job: &Job<'_>,
        chunk: &Function,
        caller: &mut Caller<'_, '_>,
        lists: [&[&[u8]]; 2],
    ) -> mlua::Result<Option<End>> {
        let name = match job {
            Job::Function { name, .. } => Some(name.to_ascii_lowercase()),
            _ => None,
        };
        let frozen = name.as_ref().and_then(|_| self.frozen.get(&job.sha())?.as_ref());
        let frozen = frozen.filter(|it| it.bytes < self.current.allotted_memory);
        if let Some(frozen) = frozen {
            // A fresh state pays for the main function, and must afford whatever succeeds here.
            self.host.charge(frozen.steps)?;
            self.host.settle()?;
        }
        let function = (frozen.map(|it| &it.enter), chunk, name.as_ref().map(String::as_bytes));
        let allotment = match self.kind {
            Kind::Kept => self.current.allotted_memory - frozen.map_or(0, |it| it.bytes),
            Kind::Fresh => self.current.memory.saturating_sub(self.bytes()),
        };
        let caller = (&self.host, caller);
        Ok(match self.direct.run(&self.lua, caller, function, lists, allotment)? {
            sys::lua::End::Taken => None,
            sys::lua::End::Returned(result) => Some((true, result, None)),
            sys::lua::End::Raised(failure) => {
                let called = if name.is_some() { self.direct.last_called()? } else { None };
                Some((false, failure, called))
            }
        })
    }

    /// Installs the hook that checks the limits, starting with the next instruction.
    fn watch(&self) -> mlua::Result<()> {
        let every = self.kind.check_every();
        let triggers = HookTriggers::new().every_nth_instruction(every);
        let (host, is_fresh) = (self.host.clone(), self.kind != Kind::Kept);
        let Limits { instructions_per_step, look, allotted_instructions, .. } = self.limits;
        let progress = AtomicU64::new(0);
        self.lua.set_global_hook(triggers, move |lua, _| {
            host.charge((every / instructions_per_step).into())?;
            let work = sys::lua::spent();
            host.settle()?;
            host.show(look)?;
            if is_fresh {
                // The kept state does not model cache misses, so a fresh state starts doing so only
                // once the script is well past the kept state's allotment.
                let made = u64::from(every) + work / Kind::Kept.share_of(SCRIPT_WORK_PER_STEP);
                if progress.fetch_add(made, Ordering::Relaxed)
                    > allotted_instructions.saturating_mul(9) / 8
                {
                    sys::lua::model_cache();
                }
                check_memory(lua, &host)?;
            } else if lua.inspect_stack(DEPTH_SURE, |_| ()).is_some() {
                return Err(host.stop(Stop::Memory));
            }
            Ok(VmState::Continue)
        })
    }

    fn finish(
        &self,
        job: &Job<'_>,
        caller: &mut Caller<'_, '_>,
        (done, result, called): &End,
    ) -> mlua::Result<Outcome> {
        let text = match (done, result) {
            (true, Value::Table(functions)) if matches!(job, Job::Library { .. }) => {
                return functions_of(functions, &self.host).map(Outcome::Loaded);
            }
            (true, _) => match Writer::error_of(result)? {
                Some(text) => text,
                None => {
                    let reply = &mut *caller.context().reply;
                    let (host, keys_of) = (&self.host, &self.keys_of);
                    let mut writer = Writer { reply, host, keys_of, bytes: 0 };
                    writer.write(result)?;
                    caller.result_bytes = writer.bytes;
                    return Ok(Outcome::Replied);
                }
            },
            (false, Value::Table(failure)) => text_of(job, failure, called.as_ref())?,
            // The error handler always returns a table, unless an allocation fails.
            (false, _) => return Err(self.host.stop(Stop::Memory)),
        };
        Ok(Outcome::Failed(String::from_utf8_lossy(&text).into_owned()))
    }
}

/// Whether the script completed, its result or error, and the function that was called.
type End = (bool, Value, Option<Function>);

/// The text of the error that ended a script.
fn text_of(job: &Job<'_>, failure: &Table, called: Option<&Function>) -> mlua::Result<Vec<u8>> {
    let text = failure.raw_get::<mlua::String>("err")?.as_bytes().to_vec();
    if matches!(job, Job::Library { .. }) {
        return Ok([b"ERR Error registering functions: ", &*text].concat());
    }
    let trace = match failure.raw_get::<Option<mlua::String>>("trace")? {
        Some(trace) => trace.to_string_lossy(),
        None => {
            let info = called.map(Function::info);
            let lines = info.and_then(|info| info.line_defined.zip(info.last_line_defined));
            let (first, last) = lines.unwrap_or((1, usize::MAX));
            let name = if job.is_of_library() { LIBRARY_NAME } else { SCRIPT_NAME };
            let line = job.line_of_tail_call(first..=last);
            line.map(|line| format!(", on {name}:{line}.")).unwrap_or_default()
        }
    };
    Ok([&*text, format!(" script: {}{trace}", job.name()).as_bytes()].concat())
}

/// The functions that a library has registered, as recorded by `library.lua`.
fn functions_of(registered: &Table, host: &Host) -> mlua::Result<Vec<LibraryFunction>> {
    let mut copied = 0;
    let of = |function: mlua::Result<Table>| {
        let function = function?;
        let description: Option<mlua::String> = function.raw_get("description")?;
        // Thousands of functions can share one long description.
        copied += description.as_ref().map_or(0, |text| text.as_bytes().len());
        if copied > host.spare_memory() / 2 {
            return Err(host.stop(Stop::Memory));
        }
        Ok(LibraryFunction {
            name: function.raw_get("name")?,
            flags: ScriptFlags::from_bits_truncate(function.raw_get("flags")?),
            description: description.map(|text| text.as_bytes().to_vec()),
        })
    };
    registered.sequence_values().map(of).collect()
}

/// The lines that the script has logged, with their levels.
#[derive(Default)]
pub(crate) struct Lines(pub(crate) Vec<(i64, String)>);

/// The environment of scripts.
struct Environment(Table);

fn load(lua: &Lua, body: &[u8], name: &str, environment: &Table) -> mlua::Result<Function> {
    let environment = environment.clone();
    let chunk = lua.load(body).set_name(name).set_mode(ChunkMode::Text);
    chunk.set_environment(environment).into_function()
}

/// Implements `loadstring`: returns the function, or nil and an error message.
pub(crate) fn compile(
    lua: &Lua,
    (source, name): (mlua::String, mlua::String),
) -> mlua::Result<(Option<Function>, Option<String>)> {
    let environment = {
        let environment = lua.app_data_ref::<Environment>();
        environment.expect("invariant: set before any script runs").0.clone()
    };
    sys::lua::spend(name.as_bytes().len() / 4)?;
    let name = name.to_string_lossy();
    let name = name.split('\0').next().unwrap_or_default();
    let source = source.as_bytes();
    match load(lua, &source, name, &environment) {
        Ok(function) => Ok((Some(function), None)),
        Err(Error::SyntaxError { message, .. }) => {
            if let Some(host) = lua.app_data_ref::<Host>()
                && host.defers_to_fresh()
                && is_about_depth(message.as_bytes())
            {
                return Err(host.stop(Stop::Memory));
            }
            Ok((None, Some(message)))
        }
        Err(error) => Err(error),
    }
}
