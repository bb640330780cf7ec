//! Lua 5.1 scripting. A script runs within one log entry, with the same outcome on every node.
//!
//! `Scripts` is the replicated state: script sources by SHA1, and function libraries. [`Runtime`]
//! is node-local: Lua states with compiled functions, which can be discarded at any time.
//!
//! # Why the outcome is the same everywhere
//! - **Time and randomness** come from the log entry. TIME is frozen while a script runs, and
//!   `math.random` is seeded from the entry. `os.clock` advances with the script's steps, so a
//!   script that calls it twice runs in a fresh state (see below).
//! - **Addresses** are never exposed. Our Lua build (`src/build`) prints none and hashes objects by
//!   id, and `tostring` numbers objects in the order in which they are printed. `pairs` sorts keys.
//!   `next` sorts only small tables, and iterates over larger ones in slot order.
//! - **Work** inside Lua's VM and libraries is metered (`crate::sys::lua`): hash collisions,
//!   bytes copied and compared, compilation, errors and, in long scripts, cache misses. It counts
//!   towards the same limit as instructions.
//! - **Nothing carries over** to the next script. Globals and libraries are read-only, and `reset`
//!   restores anything that a script can set.
//! - **Function libraries** behave as if they ran again for each call, as they do in a fresh state.
//!   The kept state instead *freezes* a library's objects and undoes each call's writes to them.
//!   It deducts the cost of the skipped run from the allotments.
//! - **Garbage collection** is unobservable. Either none happens while a script runs or, in a fresh
//!   state (see below), the contents of weak tables are retained. There are no finalizers.
//! - **Limits.** A Lua state's memory use depends on what it ran before, which differs between
//!   nodes. A script therefore first runs in the *kept* state, which is reused, with small
//!   allotments of memory and instructions. Within those, its outcome is the same as without
//!   limits. If it exceeds them, the run is discarded and the script restarts in a *fresh* state
//!   with the real limits. Commands that already ran are not repeated; their replies are replayed.
//!   A fresh state has no history, so all nodes that reach it get the same outcome. The real limits
//!   are several times the allotments, so a script that fits the allotments also fits the limits.
//!   Both shrink with the cluster's free memory. So does the size of the kept state, since a script
//!   does not pay there for code and strings that the state already holds. A fresh state also
//!   limits the holes that its garbage leaves (`fresh`).
//! - **Retries.** A script that runs out of memory is rolled back, and may run again in a fresh
//!   state with all of the voters' free memory (`budget::retry`). All nodes fail a run alike, so
//!   all make the next.
//! - **Stack depth.** Lua's limits on nesting depend on earlier scripts, so the kept state defers
//!   to a fresh one wherever a script could observe them.
//! - **Short scripts and functions** run in a bytecode evaluator (`evaluator`) instead of Lua,
//!   whenever that gives the same result. `script-evaluator no` turns it off on one node.
//! - **ACLs** are checked as of the log entry. If the client's user is restricted, its name is sent
//!   with the script and every command is checked against it. A deleted user can run no commands.
//! - **Math** uses a bundled library instead of the system's, and Lua's `^` is patched to call its
//!   `pow`. The C code is built without fused multiply-add, and converts out-of-range numbers as
//!   x86-64 does.
//!
//! # What differs from Redis
//! PUBLISH and PUBSUB take their counts from the replicated subscriber directory. Server
//! information commands report only what is the same on all nodes (`server_info`), and commands
//! that describe a connection are rejected. The read-only variants do not add scripts to the cache,
//! since they run on one node.
//!
//! A script's writes are kept if it raises an error, and rolled back if a limit stops it
//! (`context::rollback`). SCRIPT KILL only kills scripts declared as non-writing: nodes run at
//! different speeds, so another node may already have finished the script.
//!
//! The client's node records the commands that a script was denied, for ACL LOG, and while MONITOR
//! is active, the commands that it ran ([`crate::engine::state::script_log`]).

mod call;
mod collector;
pub(crate) mod commands;
mod convert;
mod direct;
mod errors;
mod evaluator;
mod fresh;
mod function;
mod host;
mod host_api;
mod lib;
mod server_info;
mod slots;
mod vm;

use std::ops::RangeInclusive;

pub use crate::engine::state::scripts::cache::Sha;
pub(crate) use crate::engine::state::scripts::cache::{Script, ScriptOrigin};
pub(crate) use crate::engine::state::scripts::library::{Libraries, Library, LibraryFunction};
pub(crate) use crate::engine::state::scripts::shebang::{
    NAMES as FLAG_NAMES, ScriptFlags, says_it_only_reads,
};
pub(crate) use commands::NOT_BUSY;
pub(crate) use function::next_function;
pub(crate) use function::{RestorePolicy, fcall, load_library, payload_of, restore};
pub(crate) use host::{Look, Running};

use crate::base::limits::{
    LIBRARY_INSTRUCTIONS_MAX, LIBRARY_MEMORY_ALLOTTED, SCRIPT_INSTRUCTIONS_ALLOTTED,
    SCRIPT_INSTRUCTIONS_PER_STEP, SCRIPT_MEMORY_ALLOTTED, SCRIPT_MEMORY_MAX,
};
use crate::base::random::Random;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::parse_integer;
use crate::engine::base::pools::{self, LUA_BYTES_MIN};
use crate::engine::base::settings::SettingKey;
use crate::engine::handlers::Context;
use crate::engine::handlers::context::budget::account::Account;
use crate::engine::handlers::context::budget::retry::Retry;
use crate::engine::handlers::context::budget::{input_bytes, request_share, unused_bytes};
use crate::engine::handlers::context::database_limit;
use crate::engine::state::scripts::shebang;
use crate::level::Feature;
use call::{Buffers, Caller};
use host::Stop;
use slots::SlotRule;
use vm::{Attempt, Kind, Outcome, Vm};

/// The flags in a script's shebang line, or `None` if that line is invalid.
pub(crate) fn flags_of(source: &[u8]) -> Option<ScriptFlags> {
    shebang::of_script(source).ok().map(|shebang| shebang.flags)
}

/// The memory limit must stay far above the allotment, see the module documentation.
const ALLOTMENTS_PER_LIMIT: usize = 8;

/// A node's Lua states.
#[derive(Default)]
pub(crate) struct Runtime {
    /// The kept state, which is reused between scripts.
    warm: Option<Box<Vm>>,
    /// Reused by each script.
    buffers: Buffers,
    pub(crate) limits: Limits,
}

/// Script limits, which are the same on all nodes; see [`crate::base::limits`]. Tests use smaller
/// ones.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The instruction limit, unless `script-max-instructions` is lower.
    pub(crate) instructions: u64,
    pub(crate) memory: usize,
    /// What the objects and holes of a fresh state may take without borrowing; see `fresh`.
    pub(crate) footprint: usize,
    /// The allotments for the kept state.
    pub(crate) allotted_instructions: u64,
    pub(crate) allotted_memory: usize,
    /// The memory that the cluster can spare for this script, if that limits it.
    pub(crate) spare_memory: Option<usize>,
    /// A library's result that exceeds it stops the script, instead of being an ordinary error.
    pub(crate) stops_at_long_text: bool,
    /// The number of VM instructions charged as one.
    pub(crate) instructions_per_step: u32,
    pub(crate) look: Look,
    /// The `script-evaluator` setting. It may differ between nodes: see `evaluator`.
    pub(crate) uses_evaluator: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            instructions: u64::MAX,
            memory: SCRIPT_MEMORY_MAX,
            footprint: usize::MAX,
            allotted_instructions: SCRIPT_INSTRUCTIONS_ALLOTTED,
            allotted_memory: SCRIPT_MEMORY_ALLOTTED,
            spare_memory: None,
            stops_at_long_text: false,
            instructions_per_step: 1,
            look: |_| false,
            uses_evaluator: true,
        }
    }
}

impl Limits {
    /// The limits for a script that starts now.
    #[inline]
    fn of_request(self, context: &Context<'_>) -> Self {
        if context.request.is_imported {
            return self;
        }
        let share = request_share(context.keyspace);
        let spare = share.saturating_add(share / 2);
        let least = self.allotted_memory.saturating_mul(ALLOTMENTS_PER_LIMIT);
        let Some(pools) = context.keyspace.pools() else {
            return Self { memory: self.memory.min(spare.max(least)), ..self };
        };
        let is_raised = spare < least && !context.keyspace.ceiling().is_any_voter_leaking();
        let spare = if is_raised { spare.max(pools.lua_min()).min(least) } else { spare };
        let borrowed = unused_bytes(context.keyspace, context.keyspace.memory()) / 2;
        let memory = self.memory.min(spare.max(borrowed));
        Self {
            memory,
            // An ordinary script's garbage leaves holes, which its large objects cannot fill.
            footprint: memory + memory / 2,
            allotted_memory: self.allotted_memory.min(spare / ALLOTMENTS_PER_LIMIT),
            spare_memory: Some(spare),
            stops_at_long_text: context.level.has(Feature::Retries),
            ..self
        }
    }

    /// Lowers the limits to `bytes` of Lua memory, which does not include the arguments.
    #[cold]
    fn within(self, bytes: usize, input_bytes: usize) -> Self {
        Self {
            memory: self.memory.min(bytes),
            footprint: self.footprint.min(bytes + bytes / 2 + input_bytes),
            allotted_memory: self.allotted_memory.min(bytes / ALLOTMENTS_PER_LIMIT),
            spare_memory: self.spare_memory.map(|it| it.min(bytes)),
            ..self
        }
    }

    /// The limits for a fresh state.
    fn of_fresh_state(mut self, context: &Context<'_>, job: &Job<'_>) -> Self {
        if !matches!(job, Job::Library { .. }) {
            self.instructions_per_step = SCRIPT_INSTRUCTIONS_PER_STEP;
        }
        let max = context.settings.amount(SettingKey::ScriptMaxInstructions);
        Self { instructions: self.instructions.min(max), ..self }
    }

    /// The most that the kept state may hold between scripts.
    fn kept_memory(&self) -> usize {
        let unborrowed = self.memory.min(self.spare_memory.unwrap_or(usize::MAX));
        (unborrowed / 4).min(2 * SCRIPT_MEMORY_ALLOTTED)
    }

    /// The limits for loading a library.
    fn of_library(self) -> Self {
        let instructions = LIBRARY_INSTRUCTIONS_MAX.min(self.instructions);
        Self {
            instructions,
            allotted_instructions: self.allotted_instructions.min(instructions / 4),
            allotted_memory: self.allotted_memory.min(LIBRARY_MEMORY_ALLOTTED),
            ..self
        }
    }
}

impl Runtime {
    /// Precondition: no script has run yet.
    pub(crate) fn show_scripts_to(&mut self, look: Look) {
        self.limits.look = look;
    }

    /// Turns the bytecode evaluator on or off. Cheap if nothing changes.
    #[inline]
    pub(crate) fn set_evaluator(&mut self, is_enabled: bool) {
        if self.limits.uses_evaluator != is_enabled {
            self.limits.uses_evaluator = is_enabled;
            // The kept state prepares a script for the evaluator when it compiles it.
            self.clear();
        }
    }

    /// The memory used by the kept state.
    pub(crate) fn bytes(&self) -> usize {
        self.warm.as_ref().map_or(0, |vm| vm.bytes())
    }

    /// Like [`Runtime::bytes`], with the allocator's rounding and what is kept outside Lua.
    pub(crate) fn footprint(&self) -> usize {
        self.warm.as_ref().map_or(0, |vm| vm.footprint())
    }

    /// Drops the kept state with all compiled functions.
    pub(crate) fn clear(&mut self) {
        self.warm = None;
    }

    /// Notifies the node that no script is running any more.
    pub(in crate::engine) fn end_script(&self) {
        (self.limits.look)(None);
    }

    fn warm(&mut self, limits: Limits) -> &mut Vm {
        self.warm.take_if(|vm| !vm.adapt_to(&limits));
        self.warm.get_or_insert_with(|| Box::new(Vm::new(Kind::Kept, limits)))
    }
}

/// A job for a Lua state.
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
    /// Calls a function in the library with this source.
    Function {
        sha: Sha,
        source: &'a [u8],
        name: &'a str,
        keys: &'a [&'a [u8]],
        arguments: &'a [&'a [u8]],
    },
}

impl Job<'_> {
    /// A tail call such as `return f()` replaces its caller's frame, so the VM loses the line
    /// number. This recovers it by searching the source lines in `among` (counted from 1). Returns
    /// `None` if several lines match.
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

    fn arguments(&self) -> &[&[u8]] {
        match self {
            Self::Script { arguments, .. } | Self::Function { arguments, .. } => arguments,
            Self::Compile { .. } | Self::Library { .. } => &[],
        }
    }

    #[inline]
    fn input_bytes(&self) -> usize {
        input_bytes(self.keys()) + input_bytes(self.arguments())
    }

    fn source(&self) -> &[u8] {
        match self {
            Self::Script { source, .. }
            | Self::Compile { source, .. }
            | Self::Library { source, .. }
            | Self::Function { source, .. } => source,
        }
    }

    fn keys(&self) -> &[&[u8]] {
        match self {
            Self::Script { keys, .. } | Self::Function { keys, .. } => keys,
            Self::Compile { .. } | Self::Library { .. } => &[],
        }
    }

    #[cold]
    fn retry(&self, context: &Context<'_>) -> Box<Retry> {
        Box::new(match self {
            Self::Script { keys, arguments, .. } | Self::Function { keys, arguments, .. } => {
                Retry::of_script(context, keys, arguments)
            }
            Self::Compile { .. } | Self::Library { .. } => Retry::default(),
        })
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
const NO_CLUSTER: CommandError =
    CommandError::text("ERR Can not run script on cluster, 'no-cluster' flag is set.");

const NO_GROWTH: CommandError = CommandError::text(
    "OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'",
);

/// EVAL and EVAL_RO.
pub(crate) fn eval(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    read_only: bool,
) -> Result<(), CommandError> {
    context.local.script_log.note_script();
    let source = arguments[0];
    let (keys, rest) = keys_and_arguments(&arguments[1..])?;
    let sha = Sha::of(source);
    let flags = match context.replicated.scripts.touch(&sha, !read_only) {
        Some(script) => script.flags,
        None => {
            let flags = check(context, sha, source)?;
            if !read_only && make_room(context, source) {
                context.replicated.scripts.insert(sha, source, flags, ScriptOrigin::Eval);
                context.local.read_only_scripts.note_evaluated(sha, flags);
            }
            flags
        }
    };
    run_script(context, sha, source, flags, (keys, rest), read_only)
}

/// EVALSHA and EVALSHA_RO.
pub(crate) fn evalsha(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    read_only: bool,
) -> Result<(), CommandError> {
    context.local.script_log.note_script();
    let sha = arguments[0];
    if sha.len() != Sha::DIGITS {
        return Err(NO_SCRIPT);
    }
    let (keys, rest) = keys_and_arguments(&arguments[1..])?;
    let sha = Sha::parse(sha).ok_or(NO_SCRIPT)?;
    let read_only = read_only || context.keyspace.are_reads_local();
    let script = context.replicated.scripts.touch(&sha, !read_only).ok_or(NO_SCRIPT)?;
    let (source, flags) = (script.source.clone(), script.flags);
    if !read_only {
        context.local.read_only_scripts.note_script(sha, flags, script.origin);
    }
    run_script(context, sha, &source, flags, (keys, rest), read_only)
}

/// SCRIPT LOAD.
pub(crate) fn load(context: &mut Context<'_>, source: &[u8]) -> Result<(), CommandError> {
    let sha = Sha::of(source);
    if !context.replicated.scripts.keep(&sha) {
        let flags = check(context, sha, source)?;
        if !make_room(context, source) {
            return Err(pools::Kind::Scripts.refusal());
        }
        if !context.replicated.scripts.insert(sha, source, flags, ScriptOrigin::Load) {
            return Err(CommandError::text("ERR The script cache is full"));
        }
        context.local.read_only_scripts.note_script(sha, flags, ScriptOrigin::Load);
    }
    context.reply.bulk(sha.to_string().as_bytes());
    Ok(())
}

fn make_room(context: &mut Context<'_>, source: &[u8]) -> bool {
    context
        .replicated
        .scripts
        .make_room(source, context.keyspace.usable_quota(pools::Kind::Scripts))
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

/// Validates a script that is not cached yet, and returns its flags.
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
    // A script without a shebang may be run by both the read-only and the normal commands.
    if flags.contains(ScriptFlags::NO_SHEBANG) {
        return Ok(());
    }
    if flags.contains(ScriptFlags::NO_CLUSTER)
        && context.replicated.sharding.spreads(context.database)
    {
        return Err(NO_CLUSTER);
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
    if !flags.intersects(may_grow) && context.keyspace.is_database_full(context.database) {
        return Err(database_limit::refusal(context.database));
    }
    Ok(())
}

/// Runs a job, several times if it needs more memory. Returns the functions that a library has
/// registered.
fn run(
    context: &mut Context<'_>,
    job: &Job<'_>,
    flags: ScriptFlags,
    is_ro: bool,
) -> Result<Vec<LibraryFunction>, CommandError> {
    let mut runtime = std::mem::take(context.local.runtime);
    // A panic drops the Lua state, but must not lose the limits.
    context.local.runtime.limits = runtime.limits;
    let seed = context.random.next();
    let start = context.reply.buffer.len();
    let buffers = std::mem::take(&mut runtime.buffers);
    let (mut limits, input_bytes) = (runtime.limits.of_request(context), job.input_bytes());
    // A third is for the replies to its commands.
    let third = context.free_beside_input(input_bytes).map(|it| it / 3);
    if let Some(third) = third {
        limits = limits.within(LUA_BYTES_MIN.max(2 * third), input_bytes);
    }
    let recorded_max = limits.allotted_memory;
    // Give the script its own generator, so that later commands draw the same numbers even on a
    // node that kills it.
    let outer_random = std::mem::replace(context.random, Random::new(seed));
    let mut caller = caller_of(context, job, (flags, is_ro), (buffers, recorded_max));
    third.inspect(|bytes| caller.limit_replies(*bytes));
    let mut attempt = match caller.account {
        None if third.is_some_and(|it| 2 * it < LUA_BYTES_MIN) => Attempt::Exceeded(Stop::Budget),
        None => run_first(&mut runtime, &mut caller, job, (limits, seed), start),
        Some(account) => run_again(&mut caller, job, (limits, seed), account)
            .unwrap_or(Attempt::Exceeded(Stop::Budget)),
    };
    let mut retry = None;
    while let Attempt::Exceeded(stop @ (Stop::Memory | Stop::Budget)) = attempt
        && caller.can_roll_back()
        && let retry = retry.get_or_insert_with(|| job.retry(caller.context()))
        && retry.note_failure(caller.context(), stop == Stop::Memory)
    {
        let buffers = caller.end(true);
        context.reply.truncate(start);
        let account = retry.next_account(context, limits.memory);
        if account.is_some() {
            runtime.clear();
        }
        caller = caller_of(context, job, (flags, is_ro), (buffers, 0));
        match account.and_then(|it| run_again(&mut caller, job, (limits, seed), it)) {
            Some(next) => attempt = next,
            // It has left too little for its result, which eviction can change.
            None if account.is_some() && caller.context().retries_writes() => {
                attempt = Attempt::Exceeded(Stop::Budget);
            }
            None => break,
        }
    }
    if matches!(attempt, Attempt::Done(Outcome::Replied)) && !caller.can_reply(job.arguments()) {
        attempt = Attempt::Exceeded(Stop::Budget);
    }
    let is_stopped = matches!(attempt, Attempt::Exceeded(_));
    if matches!(job, Job::Script { .. } | Job::Function { .. }) {
        caller.advance_time(is_stopped);
    }
    runtime.buffers = caller.end(is_stopped);
    runtime.end_script();
    *context.random = outer_random;
    *context.local.runtime = runtime;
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

#[inline(always)]
fn caller_of<'a, 'b>(
    context: &'a mut Context<'b>,
    job: &Job<'_>,
    (flags, is_ro): (ScriptFlags, bool),
    recording: (Buffers, usize),
) -> Caller<'a, 'b> {
    let read_only = is_ro || flags.contains(ScriptFlags::NO_WRITES);
    let mut caller =
        Caller::new(context, read_only, flags.contains(ScriptFlags::ALLOW_OOM), recording);
    if caller.context().replicated.sharding.shard().is_some() {
        let (layout, database) = (caller.context().keyspace.layout(), caller.context().database);
        caller.limit_slots(SlotRule::new(flags, layout, database, job.keys()));
    }
    caller
}

/// Runs a job in the kept state, and restarts it in a fresh one if it exceeds the allotments.
#[inline(always)]
fn run_first(
    runtime: &mut Runtime,
    caller: &mut Caller<'_, '_>,
    job: &Job<'_>,
    (limits, seed): (Limits, u64),
    reply_start: usize,
) -> Attempt {
    let mut attempt = runtime.warm(limits).attempt(job, caller, seed);
    runtime.warm.take_if(|vm| !vm.adapt_to(&limits));
    let is_exceeded = matches!(attempt, Attempt::Exceeded(Stop::Instructions | Stop::Memory));
    if is_exceeded && caller.abort().is_none() {
        caller.restart(reply_start);
        caller.stop_recording();
        let limits = limits.of_fresh_state(caller.context(), job);
        attempt = Vm::new(Kind::Fresh, limits).attempt(job, caller, seed);
    }
    if let Some(stop) = caller.abort() {
        attempt = Attempt::Exceeded(stop);
    }
    attempt
}

/// Runs a job in a fresh state, on an account. Returns `None` if it ends but may not commit.
#[cold]
fn run_again(
    caller: &mut Caller<'_, '_>,
    job: &Job<'_>,
    (limits, seed): (Limits, u64),
    account: Account,
) -> Option<Attempt> {
    caller.account = Some(account);
    caller.stop_recording();
    let context = caller.context();
    *context.random = Random::new(seed);
    let mut limits = limits.of_fresh_state(context, job);
    // The account covers Lua's copy of the arguments, which this limit does not.
    let input_bytes = if context.level.has(Feature::Retries) { job.input_bytes() } else { 0 };
    limits.memory = account.lua_bytes_max(context.keyspace, 0).saturating_sub(input_bytes);
    if limits.memory == 0 {
        return Some(Attempt::Exceeded(Stop::Budget));
    }
    limits.footprint = 0;
    // The account does not see what the libraries allocate outside Lua. They take half of this.
    limits.spare_memory = Some(account.bytes / if limits.stops_at_long_text { 3 } else { 16 });
    let mut vm = Vm::new(Kind::Fresh, limits);
    match (vm.attempt(job, caller, seed), caller.abort()) {
        (_, Some(stop)) | (Attempt::Exceeded(stop), _) => Some(Attempt::Exceeded(stop)),
        (done, None) => caller.may_commit(vm.bytes()).then_some(done),
    }
}
