//! The commands that a script runs.

use std::ops::Range;

use super::host::{Host, Stop};
use super::server_info;
use crate::engine::acl::Denied;
use crate::engine::batch::{Arguments, Command};
use crate::engine::budget::request_share;
use crate::engine::command::{
    CommandId, CommandSpec, Context, Flags, Handler, NodeCommand, cost, lookup, resolve, spec,
};
use crate::engine::error::CommandError;
use crate::engine::keyspace::database_among;
use crate::engine::number::integer;
use crate::engine::reply::{Reply, ReplyBound};
use crate::engine::rollback::Failure;
use crate::engine::run::Incident;
use crate::engine::work::{Scope, Work, steps_of_bytes};
use crate::level::Feature;
use crate::limits::SCRIPT_MEMORY_MAX;

/// The charge for a command, in instructions, beside its work in the VM. That is less than its time
/// is worth: scripts that delete by a pattern run millions of commands.
const COMMAND_COST: u64 = 10;
const COMMAND_COST_AT_FIRST: u64 = 100;

/// The words of a command that its own charge covers, and the charge for each further one.
const ARGS_INCLUDED: usize = 5;
const ARG_COST: u64 = 3;

/// The capacity that a buffer keeps.
const BUFFER_KEPT: usize = 4096;

/// Empty buffers that a script leaves to the next one.
#[derive(Default)]
pub struct Buffers {
    reply: Vec<u8>,
    recorded: Vec<u8>,
    ends: Vec<Recorded>,
}

/// A command that has run.
#[derive(Clone, Copy)]
struct Recorded {
    /// The end of its reply among the recorded ones.
    end: usize,
    /// The steps of its work. They cannot be computed again, since the keys have changed.
    steps: u64,
}

/// Runs commands for one script, and keeps their replies in case the script has to begin anew.
pub struct Caller<'a, 'b> {
    context: &'a mut Context<'b>,
    /// The database that the script has selected, for itself alone.
    database: u8,
    read_only: bool,
    /// The cluster has a level at which a command never runs twice for one call, nor after a limit
    /// has ended the run.
    runs_once: bool,
    /// Memory is above its limit: commands that may take more are refused until the script has
    /// written.
    refuses_growth: bool,
    reply: Reply,
    /// The replies so far, while the script may have to begin anew, and where each ends.
    recorded: Vec<u8>,
    ends: Vec<Recorded>,
    /// How many of these replies the script has been given again.
    replayed: usize,
    /// Where the last reply is, if it is a recorded one.
    given_again: Option<Range<usize>>,
    records: bool,
    recorded_max: usize,
    has_checkpoint: bool,
    /// The script's share of the headroom, as of its start.
    share_bytes: usize,
    /// Why a command has ended the script for good.
    abort: Option<Stop>,
    /// The script has got a reply that differs from node to node.
    has_own_reply: bool,
    /// The cluster has a level at which a script pays for the work of its commands.
    pays_for_work: bool,
    /// The work of the request before the script.
    outer_work: Work,
}

impl<'a, 'b> Caller<'a, 'b> {
    #[inline(always)]
    pub fn new(
        context: &'a mut Context<'b>,
        read_only: bool,
        may_grow: bool,
        (buffers, recorded_max): (Buffers, usize),
    ) -> Self {
        let has_checkpoint = !read_only && context.level.has(Feature::WholeScripts);
        if has_checkpoint {
            context.checkpoint();
        }
        *context.incident = None;
        let (mut reply, mut share_bytes) = (Reply::reusing(buffers.reply), usize::MAX);
        if context.level.has(Feature::Budgets) && !context.is_imported {
            share_bytes = request_share(context.keyspace);
            reply.set_bound(ReplyBound::Bytes(share_bytes.min(SCRIPT_MEMORY_MAX)));
        }
        let outer_work = std::mem::take(&mut context.work);
        context.work.scope = Scope::Script;
        Self {
            outer_work,
            pays_for_work: context.level.has(Feature::WorkLimits),
            has_checkpoint,
            share_bytes,
            abort: None,
            has_own_reply: false,
            database: context.database,
            refuses_growth: !may_grow && context.keyspace.denies_growth(),
            runs_once: context.level.has(Feature::FreeScripts),
            context,
            read_only,
            reply,
            recorded: buffers.recorded,
            ends: buffers.ends,
            replayed: 0,
            given_again: None,
            records: true,
            recorded_max,
        }
    }

    /// Returns true if the script may change the state. Below level 3 every script may, since its
    /// reads draw from the entry's random numbers.
    pub fn may_write(&self) -> bool {
        !self.read_only || !self.context.level.has(Feature::WholeScripts)
    }

    /// Why a command has ended the script. Running it again in a fresh state would not help.
    pub fn abort(&self) -> Option<Stop> {
        self.abort
    }

    /// The memory that the cluster can spare for the Lua state.
    pub fn lua_bytes_max(&self) -> usize {
        self.share_bytes.saturating_add(self.share_bytes / 2)
    }

    /// Ends the script. Returns the buffers, unless they have grown large.
    #[inline(always)]
    pub fn end(self, is_stopped: bool) -> Buffers {
        fn emptied<T>(mut buffer: Vec<T>) -> Vec<T> {
            buffer.clear();
            buffer.shrink_to(BUFFER_KEPT);
            buffer
        }
        // A transaction counts only what is the same on all nodes. That excludes instructions of
        // Lua unless they reach the limit, and scripts that one node alone may end.
        if self.has_checkpoint {
            let context = &self.context;
            let steps = if is_stopped { context.work_left() } else { context.work.spent() };
            self.outer_work.add(steps);
        }
        self.context.work = self.outer_work;
        match (self.has_checkpoint, is_stopped) {
            (true, true) => self.context.roll_back(),
            (true, false) => self.context.commit(),
            (false, _) => {}
        }
        Buffers {
            reply: emptied(self.reply.buffer),
            recorded: emptied(self.recorded),
            ends: emptied(self.ends),
        }
    }

    /// Lets the script begin anew. What it has replied, behind `start`, is dropped.
    pub fn restart(&mut self, start: usize) {
        self.context.reply.truncate(start);
        self.database = self.context.database;
        self.replayed = 0;
    }

    /// Records no further replies, since the script will not begin anew again.
    pub fn stop_recording(&mut self) {
        self.records = false;
    }

    pub fn context(&mut self) -> &mut Context<'b> {
        self.context
    }

    /// The command of this name, if the cluster is at its level. Nodes of a former release do not
    /// know the others, and a script must get the same answers on all nodes.
    pub fn find(&self, name: &[u8]) -> Option<CommandId> {
        lookup(name).filter(|id| spec(*id).level <= self.context.level)
    }

    /// Whether the client that runs the script may run this command itself.
    pub fn is_permitted(&self, id: CommandId, words: &[&[u8]]) -> bool {
        let user = &self.context.user;
        user.as_ref().is_none_or(|user| user.check(id, words).is_ok())
    }

    /// The reply to the last command.
    pub fn reply(&self) -> &[u8] {
        match &self.given_again {
            Some(place) => &self.recorded[place.clone()],
            None => &self.reply.buffer,
        }
    }

    /// Answers the script without running a command.
    pub fn answer_with(&mut self, write: impl FnOnce(&mut Reply)) {
        self.given_again = None;
        self.reply.buffer.clear();
        write(&mut self.reply);
    }

    /// Runs a command, or gives its recorded reply again: see [`Caller::reply`].
    pub fn run(&mut self, host: &Host, words: &[&[u8]]) -> mlua::Result<()> {
        if let Some(stop) = self.abort {
            return Err(host.stop(stop));
        }
        // The script's handler of errors runs even then. In the fresh state there may be no error,
        // and the reply to a command of the handler would go to another one.
        if self.records
            && self.runs_once
            && let Some(stop) = host.stopped()
        {
            return Err(host.stop(stop));
        }
        host.charge(if self.runs_once { COMMAND_COST } else { COMMAND_COST_AT_FIRST })?;
        if self.pays_for_work {
            host.charge(cost_of_args(words))?;
        }
        self.given_again = None;
        if let Some(&Recorded { end, steps }) = self.ends.get(self.replayed) {
            let start = self.replayed.checked_sub(1).map_or(0, |last| self.ends[last].end);
            self.replayed += 1;
            self.given_again = Some(start..end);
            host.charge(steps)?;
            return self.repeat(host, words);
        }
        let admitted = self.admit(words);
        let estimated = match admitted {
            Ok((id, _)) if self.pays_for_work => self.estimate(id, &words[1..]),
            _ => 0,
        };
        // If the kept state cannot pay, the command has not run, and a fresh state runs it.
        host.charge(estimated)?;
        self.context.work.add(estimated);
        let spent = self.context.work.spent();
        self.reply.buffer.clear();
        self.reply.protocol = host.protocol();
        if let Err(error) = admitted.and_then(|command| self.execute(command, words)) {
            self.reply.buffer.clear();
            self.reply.error(&error);
        }
        if let Some(stop) = self.abort.or_else(|| self.find_abort()) {
            self.abort = Some(stop);
            return Err(host.stop(stop));
        }
        let metered = if self.pays_for_work { self.context.work.spent() - spent } else { 0 };
        let reply_cost = cost_of(&self.reply.buffer);
        if !self.runs_once {
            host.charge(reply_cost)?;
        }
        // Recorded before a limit can end the run: the command must not run again.
        if self.records {
            self.recorded.extend_from_slice(&self.reply.buffer);
            self.ends.push(Recorded { end: self.recorded.len(), steps: estimated + metered });
            self.replayed += 1;
        }
        if self.runs_once {
            host.charge(reply_cost + metered)?;
        }
        if self.records && self.recorded.len() > self.recorded_max {
            return Err(host.stop(Stop::Memory));
        }
        Ok(())
    }

    /// Why the last command ends the script, if it does.
    #[inline]
    fn find_abort(&mut self) -> Option<Stop> {
        let failure = self.context.checkpoints.failure().filter(|_| self.has_checkpoint);
        match (self.context.incident.take(), failure) {
            (None, None) => self.reply.has_overflowed().then_some(Stop::Budget),
            (Some(Incident::Panic), None) if self.has_checkpoint => {
                // The panic was in a read, but it undoes the writes of the script.
                self.context.count_panic_in_write();
                Some(Stop::Panic)
            }
            (Some(Incident::Panic), _) | (_, Some(Failure::Panic)) => Some(Stop::Panic),
            _ => Some(Stop::Budget),
        }
    }

    /// Repeats what a command did to the run itself: its charge, and the choice of a database.
    /// Nodes differ in how many replies they give again, so a script must not notice.
    fn repeat(&mut self, host: &Host, words: &[&[u8]]) -> mlua::Result<()> {
        let is_exact = self.context.level.has(Feature::WholeScripts);
        let was_refused = is_exact && self.reply().starts_with(b"-");
        if words[0].eq_ignore_ascii_case(b"SELECT") && !was_refused {
            let _ = self.select(words);
        }
        host.charge(if is_exact { cost_of(self.reply()) } else { 0 })
    }

    fn estimate(&mut self, id: CommandId, arguments: &[&[u8]]) -> u64 {
        let outer = std::mem::replace(&mut self.context.database, self.database);
        let steps = cost(id).due_before(self.context, arguments);
        self.context.database = outer;
        steps
    }

    /// Finds the command, and checks that the script may run it.
    #[inline]
    fn admit(
        &mut self,
        words: &[&[u8]],
    ) -> Result<(CommandId, &'static CommandSpec), CommandError> {
        let id = self.find(words[0]).ok_or(UNKNOWN)?;
        let (resolved, _) = resolve(spec(id), &words[1..]).map_err(|error| match error {
            CommandError::Arity(_) => ARITY,
            _ => UNKNOWN,
        })?;
        check_call(self.context, (id, resolved), words, self.read_only)?;
        if self.has_own_reply && resolved.flags.intersects(CHANGES) {
            return Err(AFTER_OWN_REPLY);
        }
        // One Lua string can be passed thousands of times.
        if words.iter().map(|word| word.len()).sum::<usize>() > self.share_bytes {
            self.abort = Some(Stop::Budget);
            return Err(CommandError::OverBudget);
        }
        if self.refuses_growth {
            self.check_growth(resolved)?;
        }
        Ok((id, resolved))
    }

    fn execute(
        &mut self,
        (id, resolved): (CommandId, &CommandSpec),
        words: &[&[u8]],
    ) -> Result<(), CommandError> {
        match resolved.handler {
            Handler::Engine(_) => {
                let mut command = Command::new(id, self.database, Arguments::new());
                words[1..].iter().for_each(|word| command.arguments.push(word));
                let Self { context, reply, .. } = self;
                if self.has_checkpoint {
                    let parts = (resolved, self.database, &words[1..]);
                    context.run_undoable(parts, |context| context.call(&command, reply));
                } else {
                    context.call(&command, reply);
                }
                // From here on a limit may end the script on some nodes only.
                if self.has_checkpoint && matches!(resolved.name, "idletime" | "freq") {
                    (self.has_own_reply, self.has_checkpoint) = (true, false);
                    context.commit();
                }
                // The number of subscribers differs from node to node.
                if resolved.flags.contains(Flags::PUBSUB) && self.reply.buffer.starts_with(b":") {
                    self.reply.buffer.clear();
                    self.reply.integer(0);
                }
            }
            Handler::Node(command) => self.answer(command, resolved.name, words)?,
            Handler::Session(_) => return Err(NOT_ALLOWED),
        }
        if !resolved.flags.intersects(Flags::SKIP_MONITOR.union(Flags::ADMIN)) {
            self.context.witness.note_call(self.database, words);
        }
        Ok(())
    }

    /// A script that has written goes on: to stop it half-way would be worse.
    fn check_growth(&mut self, spec: &CommandSpec) -> Result<(), CommandError> {
        if spec.flags.contains(Flags::DENYOOM) {
            return Err(CommandError::OutOfMemory);
        }
        self.refuses_growth = !spec.flags.contains(Flags::WRITE);
        Ok(())
    }

    /// Answers commands about connections, as far as the answer is the same on every node.
    fn answer(
        &mut self,
        command: NodeCommand,
        name: &str,
        words: &[&[u8]],
    ) -> Result<(), CommandError> {
        match (command, words) {
            (NodeCommand::Ping, [_]) => self.reply.simple("PONG"),
            (NodeCommand::Ping | NodeCommand::Echo, [_, text]) => self.reply.bulk(text),
            (NodeCommand::Ping, _) => return Err(ARITY),
            (NodeCommand::Time, _) => {
                let now_ms = self.context.now_ms;
                self.reply.array(2);
                self.reply.bulk((now_ms / 1000).to_string().as_bytes());
                self.reply.bulk((now_ms % 1000 * 1000).to_string().as_bytes());
            }
            (NodeCommand::Select, _) => {
                self.select(words)?;
                self.reply.ok();
            }
            _ if self.context.level.has(Feature::FreeScripts) => {
                return server_info::answer(self.context, command, name, words, &mut self.reply);
            }
            _ => return Err(NOT_ALLOWED),
        }
        Ok(())
    }

    fn select(&mut self, words: &[&[u8]]) -> Result<(), CommandError> {
        let index = integer(words.get(1).ok_or(ARITY)?)?;
        let index = database_among(index, self.context.settings.databases());
        self.database = index.ok_or(CommandError::DatabaseOutOfRange)?;
        Ok(())
    }
}

/// The charge for the arguments of a command, in instructions.
#[inline]
fn cost_of_args(words: &[&[u8]]) -> u64 {
    let bytes = words.iter().map(|word| word.len()).sum();
    ARG_COST * words.len().saturating_sub(ARGS_INCLUDED) as u64 + steps_of_bytes(bytes)
}

/// The charge for a reply, in instructions.
fn cost_of(reply: &[u8]) -> u64 {
    reply.len() as u64 / 16
}

/// Whether a script may run a command at all: every command of every script passes here.
pub fn check_call(
    context: &mut Context<'_>,
    (id, spec): (CommandId, &CommandSpec),
    words: &[&[u8]],
    read_only: bool,
) -> Result<(), CommandError> {
    if spec.flags.contains(Flags::NOSCRIPT) {
        return Err(NOT_ALLOWED);
    }
    let user = context.user.as_deref();
    if let Some(user) = user
        && let Err(denial) = user.check(id, words)
    {
        let denied = Denied::new(&denial, "lua", &user.name);
        let text = format!("ERR ACL failure in script: {}", denial.text(&user.name));
        context.witness.note_denial(denied, context.command);
        return Err(CommandError::Text(text.into()));
    }
    if read_only && spec.flags.intersects(CHANGES) {
        return Err(READ_ONLY);
    }
    if spec.is_write() && context.keyspace.is_read_only() {
        return Err(CommandError::ReadOnly);
    }
    user.map_or(Ok(()), |user| user.check_sort(id, words))
}

const CHANGES: Flags = Flags::WRITE.union(Flags::MAY_REPLICATE);

const AFTER_OWN_REPLY: CommandError = CommandError::text(
    "ERR Write commands not allowed after non deterministic commands: each node has its own \
     OBJECT IDLETIME and FREQ",
);
const UNKNOWN: CommandError = CommandError::text("ERR Unknown Redis command called from script");
const ARITY: CommandError =
    CommandError::text("ERR Wrong number of args calling Redis command from script");
pub const NOT_ALLOWED: CommandError =
    CommandError::text("ERR This Redis command is not allowed from script");
const READ_ONLY: CommandError =
    CommandError::text("ERR Write commands are not allowed from read-only scripts.");
