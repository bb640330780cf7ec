//! Scripts: Lua 5.1 that runs commands as a part of one log entry, with the same outcome on every
//! node.
//!
//! [`Scripts`] is the replicated state: the sources that are known by their SHA1, and the libraries
//! of functions. [`Runtime`] is the node's own: states of Lua with compiled functions, which may be
//! thrown away at any time.
//!
//! # Why the outcome is the same everywhere
//! - **Time and chance** come with the entry: TIME and `os.clock` stand still while a script runs,
//!   `math.random` is seeded by the entry.
//! - **Addresses** are never seen. Our build of Lua (`src/build`) prints none and hashes objects by
//!   ids, and `tostring` numbers objects in the order in which they are shown. `pairs` sorts keys,
//!   and refuses a table with several tables or functions as keys. From level 4, `next` sorts only
//!   small tables, and takes others in the order of their slots.
//! - **Work** inside Lua's VM and libraries is metered from level 4 ([`crate::sys::lua`]): hash
//!   collisions, copied and compared bytes, compiling, errors, and in long scripts cache misses. It
//!   counts towards the same limit as instructions.
//! - **Nothing is left** for the next script: globals and libraries are sealed, and `reset` renews
//!   what a script may set.
//! - **Garbage** is not seen. While a script runs none is collected, or (see below) what weak
//!   tables hold is kept; there are no finalizers.
//! - **Limits.** How much memory a state holds depends on what ran in it before, which differs from
//!   node to node. So a script runs first with small allotments of memory and instructions, in a
//!   state that is kept. Within them its outcome is the one that it has without any limit. If it
//!   exceeds them that run counts for nothing: the script begins anew in a fresh state with the
//!   true limits, and is handed the replies of the commands that it has run already instead of
//!   running them twice. A fresh state has no history, so all nodes that come that far see the same
//!   end; and a script that fits the allotments fits the limits, which are several times as large.
//! - **Two ways to the commands.** The kept state calls them through [`crate::sys::Bridge`], which
//!   takes a third of the time. In a cluster with nodes of the first release, a fresh state does
//!   what theirs does, to the instruction and the byte. Where a script could tell the two apart
//!   (the depth of the stack, functions of the host as bodies of coroutines), the kept state leaves
//!   it to a fresh one.
//! - **Short scripts** run without a state of Lua, as far as that gives the same result
//!   (`evaluator`).
//! - **Users** are those of the entry. The name of a user who may not do everything comes with the
//!   script, and every command is checked for that user; one who is gone may run none.
//! - **Mathematics** is done by a library of our own instead of the machine's. For `^` the program
//!   has a `pow` of its own, which Lua is linked to. The C code is built without fused
//!   multiply-add, and converts numbers that are out of range as x86-64 does.
//!
//! # What differs from Redis
//! PUBLISH within a script replies 0: the number of receivers differs from node to node. Commands
//! that tell of the server tell what is the same on all nodes (`told.rs`); those that tell of a
//! connection are refused. The read-only forms put no script into the cache, since they run on one
//! node. What a script has done stays if it raises an error, and is taken back if a limit ends it
//! (`engine::rollback`). SCRIPT KILL ends only a script that is declared not to write: each node
//! runs at its own speed, so another one may have finished the script already.
//!
//! The node of the client that runs a script notes the commands that it was denied for its user,
//! for ACL LOG, and, while a client monitors, those that it has run
//! ([`crate::engine::script_log`]).

mod cache;
mod call;
mod convert;
mod direct;
mod errors;
mod evaluator;
mod function;
mod host;
mod host_api;
mod lib;
mod library;
mod server_info;
mod shebang;
mod vm;

use std::ops::RangeInclusive;

use mlua::Lua;

pub use cache::{Script, ScriptOrigin, Scripts, Sha};
pub use function::{RestorePolicy, fcall, load_library, payload_of, restore};
pub use host::{Look, Running};
pub use library::{Libraries, Library, LibraryError, LibraryFunction};
pub use shebang::{NAMES as FLAG_NAMES, ScriptFlags, says_it_only_reads};

use super::command::Context;
use super::error::CommandError;
use super::number::parse_integer;
use super::random::Random;
use super::settings::SettingId;
use crate::level::{Feature, Level};
use crate::limits::{
    LIBRARY_INSTRUCTIONS_MAX, LIBRARY_MEMORY_ALLOTTED, SCRIPT_INSTRUCTIONS_ALLOTTED,
    SCRIPT_INSTRUCTIONS_MAX_AT_FIRST, SCRIPT_INSTRUCTIONS_PER_STEP, SCRIPT_MEMORY_ALLOTTED,
    SCRIPT_MEMORY_MAX,
};
use call::{Buffers, Caller};
use host::{Host, Stop};
use vm::{Attempt, Kind, Outcome, Vm};

/// The flags in the first line of a script; `None` if that line is invalid.
pub fn flags_of(source: &[u8]) -> Option<ScriptFlags> {
    shebang::of_script(source).ok().map(|shebang| shebang.flags)
}

/// The states of Lua of a node.
#[derive(Default)]
pub struct Runtime {
    /// Kept from script to script.
    warm: Option<Box<Vm>>,
    /// Reused by each script.
    buffers: Buffers,
    pub(crate) limits: Limits,
}

/// The limits of scripts, the same on all nodes: see [`crate::limits`]. Tests have smaller ones.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub instructions: u64,
    /// The same once the cluster has [`Feature::FreeScripts`], besides its setting.
    pub long_instructions: u64,
    pub memory: usize,
    /// In the state that is kept.
    pub allotted_instructions: u64,
    pub allotted_memory: usize,
    /// Instructions of the VM that count as one.
    pub instructions_per_step: u32,
    pub look: Look,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            instructions: SCRIPT_INSTRUCTIONS_MAX_AT_FIRST,
            long_instructions: u64::MAX,
            memory: SCRIPT_MEMORY_MAX,
            allotted_instructions: SCRIPT_INSTRUCTIONS_ALLOTTED,
            allotted_memory: SCRIPT_MEMORY_ALLOTTED,
            instructions_per_step: 1,
            look: |_| false,
        }
    }
}

impl Limits {
    /// The limits of a library while it is loaded.
    fn of_library(self) -> Self {
        let instructions = LIBRARY_INSTRUCTIONS_MAX.min(self.instructions);
        Self {
            instructions,
            long_instructions: instructions,
            allotted_instructions: self.allotted_instructions.min(instructions / 4),
            allotted_memory: self.allotted_memory.min(LIBRARY_MEMORY_ALLOTTED),
            ..self
        }
    }
}

impl Runtime {
    /// Precondition: no script has run yet.
    pub fn show_scripts_to(&mut self, look: Look) {
        self.limits.look = look;
    }

    /// Bytes that the kept state holds.
    pub fn bytes(&self) -> usize {
        self.warm.as_ref().map_or(0, |vm| vm.bytes())
    }

    /// Drops the kept state with all compiled functions.
    pub fn clear(&mut self) {
        self.warm = None;
    }

    /// Tells the node that no script runs any more.
    pub(in crate::engine) fn end_script(&self) {
        (self.limits.look)(None);
    }

    fn warm(&mut self, level: Level) -> &mut Vm {
        let limits = self.limits;
        self.warm.take_if(|vm| !vm.is_for(level));
        self.warm.get_or_insert_with(|| Box::new(Vm::new(Kind::Kept, limits, level)))
    }
}

/// Charges for work of a library that the VM does not see, one instruction for each element or some
/// bytes. Needed where a script can make something grow beyond what it holds, such as the text of a
/// table whose parts are shared. The error ends the script and must be handed on.
pub(in crate::engine::script) fn charge(lua: &Lua, instructions: u64) -> mlua::Result<()> {
    let Some(host) = lua.app_data_ref::<Host>() else { return Ok(()) };
    host.charge(instructions)
}

/// The version of Redis whose commands scripts find.
const VERSION: &str = "7.2.4";
const VERSION_NUMBER: u32 = 0x0007_0204;

/// A job for a state of Lua.
pub(in crate::engine::script) enum Job<'a> {
    Script {
        sha: Sha,
        source: &'a [u8],
        keys: &'a [&'a [u8]],
        arguments: &'a [&'a [u8]],
    },
    /// Compiles a script without running it.
    Compile {
        sha: Sha,
        source: &'a [u8],
    },
    /// Runs a library to find the functions that it registers.
    Library {
        sha: Sha,
        source: &'a [u8],
    },
    /// Calls a function of the library of this source.
    Function {
        sha: Sha,
        source: &'a [u8],
        name: &'a str,
        keys: &'a [&'a [u8]],
        arguments: &'a [&'a [u8]],
    },
}

impl Job<'_> {
    /// A call like `return f()` takes the place of its caller, so the VM does not know the line any
    /// more. Finds it by the text, among these lines, of which the first is 1; `None` if several
    /// fit.
    fn line_of_tail_call(&self, among: RangeInclusive<usize>) -> Option<usize> {
        let lines = || {
            let lines = (1..).zip(self.source().split(|byte| *byte == b'\n'));
            lines.filter(|(number, _)| among.contains(number))
        };
        let calls = |line: &[u8]| memchr::memmem::find(line, b"return redis.call(").is_some();
        let mut found = lines().filter(|(_, line)| calls(line)).map(|(number, _)| number);
        match (found.next(), found.next()) {
            (Some(number), None) => Some(number),
            // A single line needs no search.
            _ => lines().next().filter(|_| lines().count() == 1).map(|(number, _)| number),
        }
    }

    /// The name of the job in errors.
    fn name(&self) -> String {
        match self {
            Self::Function { name, .. } => (*name).to_owned(),
            other => other.sha().to_string(),
        }
    }

    fn sha(&self) -> Sha {
        match self {
            Self::Script { sha, .. }
            | Self::Compile { sha, .. }
            | Self::Library { sha, .. }
            | Self::Function { sha, .. } => *sha,
        }
    }

    fn source(&self) -> &[u8] {
        match self {
            Self::Script { source, .. }
            | Self::Compile { source, .. }
            | Self::Library { source, .. }
            | Self::Function { source, .. } => source,
        }
    }

    /// Whether the job is about a library.
    fn is_of_library(&self) -> bool {
        matches!(self, Self::Library { .. } | Self::Function { .. })
    }

    /// The error of a job that has exceeded a limit.
    fn stopped(&self, stop: Stop) -> String {
        match (self, stop) {
            (Self::Library { .. }, Stop::Instructions) => {
                "ERR Error registering functions: ERR FUNCTION LOAD timeout".to_owned()
            }
            (Self::Library { .. }, Stop::Memory) => {
                format!("ERR Error registering functions: {stop}")
            }
            _ => format!("{stop} script: {}", self.name()),
        }
    }
}

const NO_SCRIPT: CommandError = CommandError::text("NOSCRIPT No matching script. Please use EVAL.");
const WRITES: CommandError =
    CommandError::text("ERR Can not execute a script with write flag using *_ro command.");

const NO_GROWTH: CommandError = CommandError::text(
    "OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'",
);

/// EVAL and EVAL_RO.
pub fn eval(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    read_only: bool,
) -> Result<(), CommandError> {
    let source = arguments[0];
    let (keys, rest) = keys_and_arguments(&arguments[1..])?;
    let sha = Sha::of(source);
    let flags = match context.scripts.touch(&sha, !read_only) {
        Some(script) => script.flags,
        None => {
            let flags = check(context, sha, source)?;
            if !read_only {
                context.scripts.insert(sha, source, flags, ScriptOrigin::Eval);
            }
            flags
        }
    };
    run_script(context, sha, source, flags, (keys, rest), read_only)
}

/// EVALSHA and EVALSHA_RO.
pub fn evalsha(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    read_only: bool,
) -> Result<(), CommandError> {
    let sha = arguments[0];
    if sha.len() != Sha::DIGITS {
        return Err(NO_SCRIPT);
    }
    let (keys, rest) = keys_and_arguments(&arguments[1..])?;
    let sha = Sha::parse(sha).ok_or(NO_SCRIPT)?;
    let script = context.scripts.touch(&sha, !read_only).ok_or(NO_SCRIPT)?;
    let (source, flags) = (script.source.clone(), script.flags);
    run_script(context, sha, &source, flags, (keys, rest), read_only)
}

/// SCRIPT LOAD.
pub fn load(context: &mut Context<'_>, source: &[u8]) -> Result<(), CommandError> {
    let sha = Sha::of(source);
    if !context.scripts.keep(&sha) {
        let flags = check(context, sha, source)?;
        if !context.scripts.insert(sha, source, flags, ScriptOrigin::Load) {
            return Err(CommandError::text("ERR The script cache is full"));
        }
    }
    context.reply.bulk(sha.to_string().as_bytes());
    Ok(())
}

type Arguments<'a, 'b> = &'a [&'b [u8]];

#[inline(always)]
fn keys_and_arguments<'a, 'b>(
    words: Arguments<'a, 'b>,
) -> Result<(Arguments<'a, 'b>, Arguments<'a, 'b>), CommandError> {
    let count = parse_integer(words[0]).ok_or(CommandError::NotInteger)?;
    if count < 0 {
        return Err(CommandError::text("ERR Number of keys can't be negative"));
    }
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    words[1..]
        .split_at_checked(count)
        .ok_or(CommandError::text("ERR Number of keys can't be greater than number of args"))
}

/// Checks a script that is not known yet, and returns its flags.
fn check(context: &mut Context<'_>, sha: Sha, source: &[u8]) -> Result<ScriptFlags, CommandError> {
    let flags = shebang::of_script(source)?.flags;
    run(context, &Job::Compile { sha, source }, ScriptFlags::NO_WRITES, true)?;
    Ok(flags)
}

#[inline(always)]
fn run_script(
    context: &mut Context<'_>,
    sha: Sha,
    source: &[u8],
    flags: ScriptFlags,
    (keys, arguments): (Arguments<'_, '_>, Arguments<'_, '_>),
    is_ro: bool,
) -> Result<(), CommandError> {
    permit(context, flags, is_ro)?;
    run(context, &Job::Script { sha, source, keys, arguments }, flags, is_ro).map(drop)
}

/// Whether a script with these flags may be run now.
fn permit(context: &Context<'_>, flags: ScriptFlags, is_ro: bool) -> Result<(), CommandError> {
    // A script without a line of flags may be run either way.
    if flags.contains(ScriptFlags::NO_SHEBANG) {
        return Ok(());
    }
    if is_ro && !flags.contains(ScriptFlags::NO_WRITES) {
        return Err(WRITES);
    }
    if !flags.contains(ScriptFlags::NO_WRITES) && context.keyspace.is_read_only() {
        return Err(CommandError::ReadOnly);
    }
    let may_grow = ScriptFlags::ALLOW_OOM.union(ScriptFlags::NO_WRITES);
    if !flags.intersects(may_grow) && context.keyspace.denies_growth() {
        return Err(NO_GROWTH);
    }
    Ok(())
}

/// Runs a job in the state that is kept, and again in a fresh one if it exceeds the limits there.
/// Returns the functions that a library has registered.
fn run(
    context: &mut Context<'_>,
    job: &Job<'_>,
    flags: ScriptFlags,
    is_ro: bool,
) -> Result<Vec<LibraryFunction>, CommandError> {
    let mut runtime = std::mem::take(context.runtime);
    // A panic drops the Lua state, but must not lose the limits.
    context.runtime.limits = runtime.limits;
    let level = context.level;
    context.tracking.begin_script();
    let seed = context.random.next();
    let start = context.reply.buffer.len();
    let read_only = is_ro || flags.contains(ScriptFlags::NO_WRITES);
    let may_grow = flags.contains(ScriptFlags::ALLOW_OOM);
    let buffers = std::mem::take(&mut runtime.buffers);
    let recorded_max = runtime.limits.allotted_memory;
    let is_whole = context.level.has(Feature::WholeScripts);
    // Later commands must draw the same numbers on a node that kills the script.
    let outer_random = is_whole.then(|| std::mem::replace(context.random, Random::new(seed)));
    let mut caller = Caller::new(context, read_only, may_grow, (buffers, recorded_max));
    let mut attempt = runtime.warm(level).attempt(job, &mut caller, seed);
    let is_exceeded = matches!(attempt, Attempt::Exceeded(Stop::Instructions | Stop::Memory));
    if is_exceeded && caller.abort().is_none() {
        caller.restart(start);
        caller.stop_recording();
        let (mut kind, mut limits) = (Kind::FreshAtFirst, runtime.limits);
        if caller.context().level.has(Feature::FreeScripts) {
            let max = caller.context().settings.unsigned(SettingId::ScriptMaxInstructions);
            limits.instructions = limits.long_instructions.min(max);
            kind = Kind::Fresh;
        }
        if is_whole && !matches!(job, Job::Library { .. }) {
            limits.instructions_per_step = SCRIPT_INSTRUCTIONS_PER_STEP;
        }
        // The limit must stay far above the allotment, see the module documentation.
        limits.memory = limits.memory.min(caller.lua_bytes_max().max(8 * limits.allotted_memory));
        attempt = Vm::new(kind, limits, level).attempt(job, &mut caller, seed);
    }
    if let Some(stop) = caller.abort() {
        attempt = Attempt::Exceeded(stop);
    }
    runtime.buffers = caller.end(matches!(attempt, Attempt::Exceeded(_)));
    runtime.end_script();
    if let Some(random) = outer_random {
        *context.random = random;
    }
    *context.runtime = runtime;
    match attempt {
        Attempt::Done(Outcome::Replied) => Ok(Vec::new()),
        Attempt::Done(Outcome::Loaded(functions)) => Ok(functions),
        Attempt::Done(Outcome::Failed(text)) => {
            context.reply.truncate(start);
            Err(CommandError::Text(text.into()))
        }
        Attempt::Exceeded(stop) => {
            context.reply.truncate(start);
            Err(CommandError::Text(job.stopped(stop).into()))
        }
    }
}
