//! Runs commands on behalf of a script.

use std::ops::Range;

use super::host::{Host, Stop};
use super::server_info;
use super::slots::{SlotRule, with_remedy};
use crate::base::limits::{COMMAND_GROWTH_BYTES, SCRIPT_MEMORY_MAX};
use crate::engine::base::error::CommandError;
use crate::engine::base::number::integer;
use crate::engine::base::reply::{Reply, ReplyBound};
use crate::engine::base::work::{Scope, Work, steps_of_bytes};
use crate::engine::command::batch::{Arguments, Command};
use crate::engine::command::cost;
use crate::engine::command::unsupported::missing_feature;
use crate::engine::command::{
    CommandId, CommandSpec, Flags, Handler, NodeCommand, lookup, resolve_at, spec,
};
use crate::engine::handlers::Context;
use crate::engine::handlers::context::Incident;
use crate::engine::handlers::context::budget::account::Account;
use crate::engine::handlers::context::budget::{HOOKED_BYTES_MIN, request_share, takes_job};
use crate::engine::handlers::context::database_limit;
use crate::engine::handlers::context::rollback::Failure;
use crate::engine::handlers::context::time::write_time;
use crate::engine::keyspace::database_among;
use crate::engine::state::acl::Denied;
use crate::engine::types::string::Digits;
use crate::engine::types::value::ValueRef;
use crate::level::Feature;
use crate::sys::lua::arena::Footprint;

/// Instructions charged per command, in addition to its work in the VM. This is deliberately below
/// its real cost, because scripts that delete by pattern run millions of commands.
const COMMAND_COST: u64 = 10;

/// The number of arguments included in a command's base charge, and the charge for each extra one.
const ARGS_INCLUDED: usize = 5;
const ARG_COST: u64 = 3;

/// The elements of a reply up to this size are included in a command's base charge.
const SHORT_REPLY_BYTES: usize = 256;

/// The maximum buffer capacity retained between scripts.
const BUFFER_KEPT: usize = 4096;

/// Empty buffers, reused from one script to the next.
#[derive(Default)]
pub(crate) struct Buffers {
    reply: Vec<u8>,
    recorded: Vec<u8>,
    ends: Vec<Recorded>,
}

/// A command that has run.
#[derive(Clone, Copy)]
struct Recorded {
    /// The end offset of its reply in the recorded replies.
    end: usize,
    /// Its work in steps. This cannot be recomputed, since the keys have changed.
    steps: u64,
}

/// Runs commands for one script, and records their replies in case the script must be restarted.
pub(crate) struct Caller<'a, 'b> {
    context: &'a mut Context<'b>,
    /// The database that the script has selected. This does not affect its client.
    database: u8,
    read_only: bool,
    /// Memory is over the limit or a database may be, so commands that may allocate are checked
    /// until the script has written.
    checks_growth: bool,
    /// `None` if the cluster is not sharded.
    slot_rule: Option<SlotRule>,
    reply: Reply,
    /// The replies so far and where each ends, recorded while a restart is still possible.
    recorded: Vec<u8>,
    ends: Vec<Recorded>,
    /// The number of recorded replies that have been replayed.
    replayed: usize,
    /// The range of the last reply, if it was replayed.
    replayed_reply: Option<Range<usize>>,
    records: bool,
    recorded_max: usize,
    has_checkpoint: bool,
    /// The script's share of the headroom, as of its start.
    share_bytes: usize,
    /// The longest reply in a fresh state so far, whose buffer is still allocated.
    longest_reply: usize,
    /// Why a command has aborted the script permanently.
    abort: Option<Stop>,
    /// Whether the script has received a reply that differs between nodes.
    has_own_reply: bool,
    /// What TIME has returned. As in Redis, it stands still while a script runs.
    time: Option<u64>,
    /// The work that the request had done before the script started.
    outer_work: Work,
    /// The size of the script's result so far, as counted by [`value_bytes`].
    pub(crate) result_bytes: usize,
    has_written: bool,
    /// Set if the script, or its transaction, runs again because it has run out of memory.
    pub(super) account: Option<Account>,
}

impl<'a, 'b> Caller<'a, 'b> {
    #[inline(always)]
    pub(crate) fn new(
        context: &'a mut Context<'b>,
        read_only: bool,
        may_grow: bool,
        (buffers, recorded_max): (Buffers, usize),
    ) -> Self {
        let has_checkpoint = !read_only;
        if has_checkpoint {
            context.checkpoint();
        }
        context.entry.incident = None;
        let (mut reply, mut share_bytes) = (Reply::reusing(buffers.reply), usize::MAX);
        reply.before_growth = context.local.memory.hooks.before_allocation;
        if !context.request.is_imported {
            share_bytes = request_share(context.keyspace);
            reply.set_bound(ReplyBound::Bytes(share_bytes.min(SCRIPT_MEMORY_MAX)));
        }
        let outer_work = std::mem::take(&mut context.request.work);
        context.request.work.scope = Scope::Script;
        Self {
            outer_work,
            result_bytes: 0,
            has_written: false,
            account: context.entry.checkpoints.account.filter(|_| has_checkpoint),
            has_checkpoint,
            share_bytes,
            longest_reply: 0,
            slot_rule: None,
            abort: None,
            has_own_reply: false,
            time: None,
            database: context.database,
            checks_growth: !may_grow
                && (context.keyspace.denies_growth() || context.keyspace.has_database_limits()),
            context,
            read_only,
            reply,
            recorded: buffers.recorded,
            ends: buffers.ends,
            replayed: 0,
            replayed_reply: None,
            records: true,
            recorded_max,
        }
    }

    pub(crate) fn limit_slots(&mut self, rule: SlotRule) {
        self.slot_rule = Some(rule);
    }

    /// Lowers the limit for the reply to each command.
    #[cold]
    pub(crate) fn limit_replies(&mut self, bytes: usize) {
        let bytes = bytes.min(self.share_bytes).min(SCRIPT_MEMORY_MAX);
        self.reply.set_bound(ReplyBound::Bytes(bytes));
    }

    /// Whether the script may change replicated state.
    pub(crate) fn may_write(&self) -> bool {
        !self.read_only
    }

    /// Why a command has aborted the script. Retrying in a fresh state would not help.
    pub(crate) fn abort(&self) -> Option<Stop> {
        self.abort
    }

    /// Whether the script may keep its writes, given that its client must get the result.
    #[inline]
    pub(crate) fn can_reply(&mut self, arguments: &[&[u8]]) -> bool {
        if self.result_bytes > COMMAND_GROWTH_BYTES && self.must_reply() {
            self.context.charge_arguments(arguments);
        }
        !self.must_reply() || self.context.charge_result(self.result_bytes)
    }

    #[inline]
    fn must_reply(&self) -> bool {
        self.has_checkpoint && (self.has_written || self.outer_work.scope == Scope::Transaction)
    }

    pub(super) fn can_roll_back(&self) -> bool {
        self.has_checkpoint
    }

    /// With an account: limits the next command to what Lua has left of it.
    pub(crate) fn limit_command(&mut self, arguments: usize, lua_bytes: usize) {
        let Some(account) = &mut self.account else { return };
        self.share_bytes = account.begin_command(self.context, arguments, lua_bytes);
        self.reply.buffer.clear();
        self.reply.buffer.shrink_to(BUFFER_KEPT);
        self.reply.set_bound(ReplyBound::Bytes(self.share_bytes));
    }

    /// With an account: the size to which Lua may grow after the last command. Aborts the script if
    /// Lua is larger already.
    pub(crate) fn lua_bytes_max(&mut self, lua_bytes: usize) -> usize {
        let (keyspace, reply_bytes) = (&*self.context.keyspace, self.reply.buffer.len());
        let bytes_max = self.account.map_or(0, |it| it.lua_bytes_max(keyspace, reply_bytes));
        if lua_bytes > bytes_max {
            self.abort.get_or_insert(Stop::Memory);
        }
        bytes_max.max(lua_bytes)
    }

    /// With an account: whether the script may keep its writes.
    pub(crate) fn may_commit(&self, lua_bytes: usize) -> bool {
        let may_commit =
            |it: Account| it.may_commit(self.context.keyspace, lua_bytes, self.result_bytes);
        !self.has_checkpoint || self.account.is_some_and(may_commit)
    }

    /// Limits the next command to the memory that Lua has left, in equal parts for its arguments,
    /// changes and reply. Returns the usual limits.
    #[cold]
    pub(crate) fn narrow_command(&mut self, left: usize) -> (usize, ReplyBound) {
        let (room, usual) = ((left / 3).max(COMMAND_GROWTH_BYTES), self.share_bytes);
        (self.context.request.room_max, self.share_bytes) = (Some(room), usual.min(room));
        let bound = self.reply.set_bound(ReplyBound::None);
        let usual_reply = if let ReplyBound::Bytes(bytes) = bound { bytes } else { usize::MAX };
        self.reply.set_bound(ReplyBound::Bytes(usual_reply.min(room)));
        (usual, bound)
    }

    pub(crate) fn restore_command_limits(&mut self, (share_bytes, bound): (usize, ReplyBound)) {
        (self.context.request.room_max, self.share_bytes) = (None, share_bytes);
        self.reply.set_bound(bound);
    }

    /// Lets Lua borrow the memory that the commands so far and a reply of this size have left.
    /// Aborts the script if it has borrowed more already.
    pub(crate) fn lend_to(&mut self, footprint: &Footprint, reply_bytes: usize) {
        self.longest_reply = self.longest_reply.max(reply_bytes);
        footprint.set_available(match self.account {
            Some(account) => account.footprint_max(self.context.keyspace, reply_bytes),
            None => self.context.unspent_bytes().saturating_sub(self.longest_reply),
        });
        if footprint.bytes() > footprint.bytes_max() {
            self.abort.get_or_insert(Stop::Memory);
        }
    }

    /// Precedes an allocation by Lua. The reply to a command or the script's result may follow.
    pub(crate) fn make_room(&mut self, host: &Host, bytes: usize) {
        let left = host.footprint().and_then(Footprint::left).unwrap_or(SCRIPT_MEMORY_MAX);
        self.context.make_room(bytes, self.share_bytes.min(left));
    }

    /// Like [`Self::can_reply`], for the memory that Lua has left.
    pub(crate) fn can_reply_in(&self, left: usize) -> bool {
        !self.must_reply() || self.result_bytes <= (left / 2).max(COMMAND_GROWTH_BYTES)
    }

    /// Makes the next script see a later TIME. A script that is rolled back leaves no trace.
    #[inline]
    pub(crate) fn advance_time(&mut self, is_stopped: bool) {
        self.context.advance_script_time(self.time.filter(|_| !is_stopped), !self.has_checkpoint);
    }

    /// Ends the script. Returns the buffers, unless they have grown large.
    #[inline(always)]
    pub(crate) fn end(self, is_stopped: bool) -> Buffers {
        fn emptied<T>(mut buffer: Vec<T>) -> Vec<T> {
            buffer.clear();
            buffer.shrink_to(BUFFER_KEPT);
            buffer
        }
        // A transaction is charged only for work that is the same on all nodes. That excludes Lua
        // instructions unless they hit the limit, and scripts that a single node may kill.
        if self.has_checkpoint {
            let context = &self.context;
            let steps = if is_stopped { context.work_left() } else { context.request.work.spent() };
            self.outer_work.add(steps);
        }
        self.context.request.work = self.outer_work;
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

    /// Prepares to restart the script, dropping any reply it has written after `start`.
    pub(crate) fn restart(&mut self, start: usize) {
        self.context.reply.truncate(start);
        self.database = self.context.database;
        (self.replayed, self.result_bytes) = (0, 0);
    }

    /// Stops recording replies, since the script will not be restarted again.
    pub(crate) fn stop_recording(&mut self) {
        self.records = false;
        // The budget covers one copy of a long reply, and that is now the recorded one.
        self.reply.buffer.clear();
        self.reply.buffer.shrink_to(BUFFER_KEPT);
    }

    pub(crate) fn context(&mut self) -> &mut Context<'b> {
        self.context
    }

    /// Looks up a command, if it exists at the cluster's level. Older nodes do not know later
    /// commands, and a script must get the same answers on all nodes.
    pub(crate) fn find(&self, name: &[u8]) -> Option<CommandId> {
        lookup(name).filter(|id| spec(*id).level <= self.context.level)
    }

    /// Like [`Self::find`], but also checks the subcommand and the number of arguments.
    pub(crate) fn find_valid(&self, args: &[&[u8]]) -> Option<CommandId> {
        let is_valid = |id: &_| resolve_at(spec(*id), &args[1..], self.context.level).is_ok();
        self.find(args[0]).filter(is_valid)
    }

    /// Whether the client that runs the script may run this command itself.
    pub(crate) fn is_permitted(&self, id: CommandId, args: &[&[u8]]) -> bool {
        let user = &self.context.request.user;
        let site = self.context.call_site(self.database);
        user.as_ref().is_none_or(|user| user.check_at(site, id, args).is_ok())
    }

    /// The reply to the last command.
    pub(crate) fn reply(&self) -> &[u8] {
        match &self.replayed_reply {
            Some(place) => &self.recorded[place.clone()],
            None => &self.reply.buffer,
        }
    }

    /// Answers the script without running a command.
    pub(crate) fn answer_with(&mut self, write: impl FnOnce(&mut Reply)) {
        self.replayed_reply = None;
        self.reply.buffer.clear();
        write(&mut self.reply);
    }

    /// Runs a command or replays its recorded reply. [`Caller::reply`] returns the result.
    pub(crate) fn run(&mut self, host: &Host, args: &[&[u8]]) -> mlua::Result<()> {
        if let Some(stop) = self.abort {
            return Err(host.stop(stop));
        }
        // A script's error handler still runs after a limit has stopped it. The retry in a fresh
        // state may not fail, and would then replay the handler's replies to the wrong commands.
        if self.records
            && let Some(stop) = host.stopped()
        {
            return Err(host.stop(stop));
        }
        host.charge(COMMAND_COST + cost_of_args(args))?;
        self.replayed_reply = None;
        if let Some(&Recorded { end, steps }) = self.ends.get(self.replayed) {
            let start = self.replayed.checked_sub(1).map_or(0, |last| self.ends[last].end);
            self.replayed += 1;
            self.replayed_reply = Some(start..end);
            host.charge(steps)?;
            return self.repeat(host, args);
        }
        if !self.records && self.recorded.capacity() > BUFFER_KEPT {
            self.recorded = Vec::new();
        }
        let admitted = self.admit(args);
        let estimated = admitted.as_ref().map_or(0, |(id, _)| self.estimate(*id, &args[1..]));
        // If the kept state cannot afford this, the command is not run until the retry in a fresh
        // state.
        host.charge(estimated)?;
        self.context.request.work.add(estimated);
        let spent = self.context.request.work.spent();
        self.reply.buffer.clear();
        self.reply.protocol = host.protocol();
        if let Err(error) = admitted.and_then(|command| self.execute(command, args)) {
            self.reply.buffer.clear();
            self.reply.error(&error);
        }
        if let Some(stop) = self.abort.or_else(|| self.find_abort()) {
            self.abort = Some(stop);
            return Err(host.stop(stop));
        }
        let metered = self.context.request.work.spent() - spent;
        // Record the reply before a limit can stop the run, so that the command is not run twice.
        if self.records {
            self.recorded.extend_from_slice(&self.reply.buffer);
            self.ends.push(Recorded { end: self.recorded.len(), steps: estimated + metered });
            self.replayed += 1;
        }
        host.charge(cost_of(&self.reply.buffer) + metered)?;
        if self.records && self.recorded.len() > self.recorded_max {
            return Err(host.stop(Stop::Memory));
        }
        Ok(())
    }

    /// Why the last command aborts the script, if it does.
    #[inline]
    fn find_abort(&mut self) -> Option<Stop> {
        let failure = self.context.entry.checkpoints.failure().filter(|_| self.has_checkpoint);
        match (self.context.entry.incident.take(), failure) {
            (None, None) => self.reply.has_overflowed().then_some(Stop::Budget),
            (Some(Incident::Panic), None) if self.has_checkpoint => {
                // The panic occurred in a read, but it rolls back the script's writes.
                self.context.count_panic_in_write();
                Some(Stop::Panic)
            }
            (Some(Incident::Panic), _) | (_, Some(Failure::Panic)) => Some(Stop::Panic),
            (Some(Incident::OverBudget(lack)), None) => self.has_checkpoint.then(|| {
                self.context.entry.checkpoints.lack = lack;
                Stop::Budget
            }),
            _ => Some(Stop::Budget),
        }
    }

    /// Replays a command's effects on the script itself: its charge and any SELECT. Nodes differ in
    /// how many replies they replay, so this must be invisible to the script.
    fn repeat(&mut self, host: &Host, args: &[&[u8]]) -> mlua::Result<()> {
        let was_refused = self.reply().starts_with(b"-");
        if args[0].eq_ignore_ascii_case(b"SELECT") && !was_refused {
            let _ = self.select(args);
        }
        host.charge(cost_of(self.reply()))
    }

    fn estimate(&mut self, id: CommandId, arguments: &[&[u8]]) -> u64 {
        let outer = std::mem::replace(&mut self.context.database, self.database);
        let mut steps = cost(id).due_before(self.context, arguments);
        if self.context.keyspace.may_use_compression() {
            steps = steps.saturating_add(self.context.decoding_steps(id, arguments));
        }
        self.context.database = outer;
        steps
    }

    /// Finds the command, and checks that the script may run it.
    #[inline]
    fn admit(&mut self, args: &[&[u8]]) -> Result<(CommandId, &'static CommandSpec), CommandError> {
        let id = self.find(args[0]).ok_or_else(|| unknown(args[0]))?;
        let resolved = resolve_at(spec(id), &args[1..], self.context.level);
        let (resolved, _) = resolved.map_err(|error| match error {
            CommandError::Arity(_) => ARITY,
            _ => UNKNOWN,
        })?;
        check_call(self.context, (id, resolved), (self.database, args), self.read_only)?;
        if self.has_own_reply && resolved.flags.intersects(CHANGES) {
            return Err(AFTER_OWN_REPLY);
        }
        // One Lua string can be passed thousands of times.
        let bytes = args.iter().map(|arg| arg.len()).sum::<usize>();
        if bytes > self.share_bytes {
            self.abort = Some(Stop::Budget);
            if self.has_checkpoint {
                let lack = self.context.lack_of(self.share_bytes, bytes - self.share_bytes);
                self.context.entry.checkpoints.lack = lack;
            }
            return Err(CommandError::OverBudget);
        }
        if self.checks_growth | self.slot_rule.is_some() {
            self.check_restrictions((id, resolved), &args[1..])?;
        }
        // No command announces the copies of its arguments.
        if bytes >= HOOKED_BYTES_MIN && resolved.is_write() {
            self.context.make_room(bytes, 0);
        }
        Ok((id, resolved))
    }

    fn execute(
        &mut self,
        (id, resolved): (CommandId, &CommandSpec),
        args: &[&[u8]],
    ) -> Result<(), CommandError> {
        match resolved.handler {
            Handler::Engine(_) => {
                let mut command = Command::new(id, self.database, Arguments::new());
                args[1..].iter().for_each(|arg| command.arguments.push(arg));
                let Self { context, reply, .. } = self;
                if self.has_checkpoint {
                    self.has_written |= resolved.is_write();
                    let parts = (resolved, self.database, &args[1..]);
                    context.run_undoable(parts, |context| context.call(&command, reply));
                } else {
                    context.call(&command, reply);
                }
                // From here on, a limit might stop the script on some nodes but not on others.
                if self.has_checkpoint && matches!(resolved.name, "idletime" | "freq") {
                    (self.has_own_reply, self.has_checkpoint) = (true, false);
                    context.commit();
                }
            }
            Handler::Node(command) => self.answer(command, resolved.name, args)?,
            Handler::Session(_) => return Err(NOT_ALLOWED),
        }
        if !resolved.flags.intersects(Flags::SKIP_MONITOR.union(Flags::ADMIN)) {
            self.context.local.script_log.note_call(self.database, args);
        }
        Ok(())
    }

    #[inline(never)]
    fn check_restrictions(
        &mut self,
        (id, resolved): (CommandId, &CommandSpec),
        arguments: &[&[u8]],
    ) -> Result<(), CommandError> {
        if let Some(rule) = &mut self.slot_rule {
            let sharding = &*self.context.replicated.sharding;
            rule.check(sharding, (id, self.database), arguments)
                .map_err(|error| with_remedy(error, sharding.layout))?;
        }
        if self.checks_growth { self.check_growth(resolved, arguments) } else { Ok(()) }
    }

    /// A script that has already written may continue, since stopping it halfway would be worse.
    fn check_growth(
        &mut self,
        spec: &CommandSpec,
        arguments: &[&[u8]],
    ) -> Result<(), CommandError> {
        let keyspace = &*self.context.keyspace;
        let is_over_maxmemory = || !keyspace.has_database_limits() || keyspace.denies_growth();
        let verdict = match spec.flags.contains(Flags::DENYOOM) && is_over_maxmemory() {
            true => Err(CommandError::OutOfMemory),
            false => database_limit::check(keyspace, (spec, self.database, arguments)),
        };
        if verdict.is_err() && !takes_job(spec, self.context.level) {
            // A renewal adds nothing, so the next write decides.
            return if self.renews_lock(spec, arguments) { Ok(()) } else { verdict };
        }
        self.checks_growth = !spec.flags.contains(Flags::WRITE);
        Ok(())
    }

    /// Whether the command sets a key with a TTL to the value that it has. A worker that could not
    /// do that would lose every job that outlasts its lock.
    #[cold]
    fn renews_lock(&self, spec: &CommandSpec, arguments: &[&[u8]]) -> bool {
        let ("set", [key, new, ..]) = (spec.name, arguments) else { return false };
        let entry = self.context.keyspace.peek(self.database, key);
        let Some(ValueRef::String(old)) = entry.filter(|it| it.deadline_ms != 0).map(|it| it.value)
        else {
            return false;
        };
        self.context.level.has(Feature::Draining)
            && !old.is_compressed()
            && old.len() == new.len()
            && old.as_bytes(&mut Digits::default()) == *new
    }

    /// Answers connection commands whose reply is the same on every node.
    fn answer(
        &mut self,
        command: NodeCommand,
        name: &str,
        args: &[&[u8]],
    ) -> Result<(), CommandError> {
        match (command, args) {
            (NodeCommand::Ping, [_]) => self.reply.simple("PONG"),
            (NodeCommand::Ping | NodeCommand::Echo, [_, text]) => self.reply.bulk(text),
            (NodeCommand::Ping, _) => return Err(ARITY),
            (NodeCommand::Time, _) => {
                let time = *self.time.get_or_insert_with(|| self.context.script_time());
                write_time(&mut self.reply, time);
            }
            (NodeCommand::Select, _) => {
                self.select(args)?;
                self.reply.ok();
            }
            _ => return server_info::answer(self.context, command, name, args, &mut self.reply),
        }
        Ok(())
    }

    fn select(&mut self, args: &[&[u8]]) -> Result<(), CommandError> {
        let index = integer(args.get(1).ok_or(ARITY)?)?;
        if index != 0 {
            self.context.refuse_in_cluster_mode("SELECT")?;
        }
        let index = database_among(index, self.context.settings.databases());
        self.database = index.ok_or(CommandError::DatabaseOutOfRange)?;
        Ok(())
    }
}

/// About the size of a value in a reply, whatever the protocol, if it has a text of `len` bytes.
#[inline]
pub(crate) const fn value_bytes(len: usize) -> usize {
    8 + len
}

/// The charge for the arguments of a command, in instructions.
#[inline]
fn cost_of_args(args: &[&[u8]]) -> u64 {
    let bytes = args.iter().map(|arg| arg.len()).sum();
    ARG_COST * args.len().saturating_sub(ARGS_INCLUDED) as u64 + steps_of_bytes(bytes)
}

/// The charge for a reply, in instructions. Each element of a long one becomes a Lua value, which
/// takes about as long whatever its size.
#[inline]
fn cost_of(reply: &[u8]) -> u64 {
    let is_long = reply.len() > SHORT_REPLY_BYTES && reply[0] != b'$';
    let lines = if is_long { memchr::memchr_iter(b'\n', reply).count() } else { 0 };
    (reply.len() / 16 + lines) as u64
}

/// Checks whether a script may run a command at all. Every command of every script passes through
/// here.
pub(crate) fn check_call(
    context: &mut Context<'_>,
    (id, spec): (CommandId, &CommandSpec),
    (database, words): (u8, &[&[u8]]),
    read_only: bool,
) -> Result<(), CommandError> {
    if !spec.is_scriptable() {
        return Err(NOT_ALLOWED);
    }
    let user = context.request.user.as_deref();
    if let Some(user) = user
        && let Err(denial) = user.check_at(context.call_site(database), id, words)
    {
        let denied = Denied::new(&denial, "lua", &user.name);
        let text = format!("ERR ACL failure in script: {}", denial.text(&user.name));
        context.local.script_log.note_denial(denied, context.request.command);
        return Err(CommandError::Text(text.into()));
    }
    if read_only && spec.flags.intersects(CHANGES) {
        return Err(READ_ONLY);
    }
    if spec.is_write() && context.keyspace.is_read_only() {
        return Err(CommandError::ReadOnly);
    }
    user.map_or(Ok(()), |user| user.check_sort(context.call_site(database), id, words))
}

#[cold]
fn unknown(name: &[u8]) -> CommandError {
    match missing_feature(name) {
        Some(it) => CommandError::Text(format!("{UNKNOWN}: Mayfly does not support {it}").into()),
        None => UNKNOWN,
    }
}

const CHANGES: Flags = Flags::WRITE.union(Flags::MAY_REPLICATE);

const AFTER_OWN_REPLY: CommandError = CommandError::text(
    "ERR Write commands not allowed after non deterministic commands: each node has its own \
     OBJECT IDLETIME and FREQ",
);
const UNKNOWN: CommandError = CommandError::text("ERR Unknown Redis command called from script");
const ARITY: CommandError =
    CommandError::text("ERR Wrong number of args calling Redis command from script");
pub(crate) const NOT_ALLOWED: CommandError =
    CommandError::text("ERR This Redis command is not allowed from script");
const READ_ONLY: CommandError =
    CommandError::text("ERR Write commands are not allowed from read-only scripts.");
