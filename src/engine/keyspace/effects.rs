//! Encodes effects as a replication stream.

use std::mem;
use std::ops::Range;

use crate::engine::base::deadline::StoredDeadline;
use crate::engine::base::reply::Reply;
use crate::engine::base::skew::TargetClock;
use crate::engine::base::slot::SlotFilter;
use crate::engine::types::hash::FIELD_DEADLINE_MAX_MS;
use crate::engine::types::modules::Modules;
use crate::numbers::Millis;

const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";

/// Arguments after the key in one multi-element command. Even, so that pairs stay together.
const ARGS_PER_COMMAND: usize = 1024;

/// The limit when the key is very long: half the arguments that a request may have.
const ARGS_PER_COMMAND_MAX: usize = 512 * ARGS_PER_COMMAND;

/// The minimum RESP framing overhead per argument.
const ARG_OVERHEAD_BYTES: usize = 6;

/// Buffered effects that have not been taken yet.
#[derive(Default)]
pub(crate) struct Effects {
    out: Reply,
    optional: Vec<(Ttl, Range<usize>)>,
    /// The modules that a replica needs for the effects.
    pub(in crate::engine) modules: Modules,
    /// The database currently selected on all replicas, if known.
    database: Option<u8>,
    /// The start offset and command count of the open group.
    group: Option<(usize, usize)>,
    bytes_max: usize,
    is_lost: bool,
    /// For a migration: its slots.
    slots: Option<Box<SlotFilter>>,
    clock: TargetClock,
}

/// A rollback point within the open group.
pub(crate) struct EffectsMark {
    len: usize,
    group: Option<(usize, usize)>,
    is_lost: bool,
    modules: Modules,
}

/// Complete groups of effects.
pub(crate) struct Recorded {
    pub(in crate::engine) bytes: Vec<u8>,
    /// The byte ranges of the commands that only some replicas support.
    pub(in crate::engine) optional: Vec<(Ttl, Range<usize>)>,
    /// The modules that a replica needs for them.
    pub(crate) modules: Modules,
}

/// What an optional command sets or clears.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::engine) enum Ttl {
    OfField,
    /// A field's deadline beyond Redis's maximum, which only Valkey accepts.
    Distant,
    OfMember,
}

/// For the target of a slot migration, which needs neither SELECT nor transactions.
impl Effects {
    /// Precedes the number of any database but 0. A SELECT would not reach into the next unit.
    pub(in crate::engine) const IN: &[u8] = b"IN";

    /// Marks a deadline that has just been sent as absolute.
    pub(in crate::engine) const ABSOLUTE: &[u8] = b"ABSOLUTE";

    pub(in crate::engine) fn for_migration(
        slots: Box<SlotFilter>,
        clock: TargetClock,
        bytes_max: usize,
    ) -> Self {
        Self { slots: Some(slots), clock, bytes_max, ..Self::default() }
    }

    pub(in crate::engine) fn clock(&self) -> TargetClock {
        self.clock
    }

    pub(in crate::engine) fn is_for_migration(&self) -> bool {
        self.slots.is_some()
    }

    /// Whether the changes to this key are wanted.
    pub(in crate::engine) fn covers(&self, database: u8, key: &[u8]) -> bool {
        self.slots.as_ref().is_none_or(|slots| slots.covers(database, key))
    }

    pub(in crate::engine) fn excludes(&self, database: u8) -> bool {
        self.slots.as_ref().is_some_and(|slots| slots.excludes(database))
    }

    /// Lets `write` append about `bytes` of encoded operations. It gets the buffer and its limit,
    /// and returns whether everything fitted.
    pub(in crate::engine) fn write_encoded(
        &mut self,
        bytes: usize,
        write: impl FnOnce(&mut Reply, usize) -> bool,
    ) {
        self.is_lost = self.is_lost
            || self.len() + bytes > self.bytes_max
            || !write(&mut self.out, self.bytes_max);
    }

    pub(in crate::engine) fn len(&self) -> usize {
        self.out.buffer.len()
    }

    pub(in crate::engine) fn is_lost(&self) -> bool {
        self.is_lost
    }

    pub(in crate::engine) fn take_operations(&mut self) -> Vec<u8> {
        self.group = None;
        self.optional.clear();
        mem::take(&mut self.out.buffer)
    }
}

impl Effects {
    pub(in crate::engine) fn set_bytes_max(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
    }

    /// Marks the effects as incomplete, so that none of them is sent.
    pub(in crate::engine) fn lose(&mut self) {
        self.is_lost = true;
    }

    /// Forces a SELECT before the next effect, for a replica that starts at this point.
    pub(crate) fn select_anew(&mut self) {
        self.database = None;
    }

    pub(in crate::engine) fn mark(&self) -> EffectsMark {
        let Self { group, is_lost, modules, .. } = *self;
        EffectsMark { len: self.out.buffer.len(), group, is_lost, modules }
    }

    /// Drops the effects written after `mark`.
    pub(in crate::engine) fn rewind(&mut self, mark: EffectsMark) {
        self.out.buffer.truncate(mark.len);
        self.optional.retain(|(_, command)| command.start < mark.len);
        (self.group, self.is_lost, self.modules) = (mark.group, mark.is_lost, mark.modules);
        self.select_anew();
    }

    /// Wraps the effects since the last call in one transaction.
    pub(crate) fn end_group(&mut self) {
        let Some((start, 2..)) = self.group.take() else { return };
        self.out.buffer.splice(start..start, MULTI.iter().copied());
        self.out.buffer.extend_from_slice(EXEC);
        for (_, moved) in self.optional.iter_mut().rev().take_while(|(_, it)| it.start >= start) {
            *moved = moved.start + MULTI.len()..moved.end + MULTI.len();
        }
    }

    /// Ends the group and takes all effects. Returns `None` if the buffer overflowed.
    pub(crate) fn take(&mut self) -> Option<Recorded> {
        self.end_group();
        let bytes = mem::take(&mut self.out.buffer);
        let (optional, modules) = (mem::take(&mut self.optional), mem::take(&mut self.modules));
        (!mem::take(&mut self.is_lost)).then_some(Recorded { bytes, optional, modules })
    }

    pub(in crate::engine) fn on<'a>(
        &'a mut self,
        database: u8,
        key: &'a [u8],
    ) -> CommandWriter<'a> {
        CommandWriter { effects: self, database, key }
    }

    pub(in crate::engine) fn write_flush(&mut self, database: u8) {
        self.select(database);
        self.write(&[b"FLUSHDB", b"ASYNC"], &[]);
    }

    pub(in crate::engine) fn write_swap(&mut self, first: u8, second: u8) {
        self.write(&[b"SWAPDB"], &[first.to_string().as_bytes(), second.to_string().as_bytes()]);
    }

    /// Writes the command made of `head` followed by `tail`.
    pub(in crate::engine) fn write(&mut self, head: &[&[u8]], tail: &[&[u8]]) {
        self.group.get_or_insert((self.out.buffer.len(), 0)).1 += 1;
        match self.database {
            Some(database @ 1..) if self.is_for_migration() => {
                self.encode(&[&[Self::IN, database.to_string().as_bytes()], head].concat(), tail);
            }
            _ => self.encode(head, tail),
        }
    }

    pub(in crate::engine) fn select(&mut self, database: u8) {
        if self.database.replace(database) != Some(database) && !self.is_for_migration() {
            self.encode(&[b"SELECT"], &[database.to_string().as_bytes()]);
        }
    }

    fn encode(&mut self, head: &[&[u8]], tail: &[&[u8]]) {
        let bytes: usize = head.iter().chain(tail).map(|word| word.len()).sum();
        self.is_lost |= self.out.buffer.len() + bytes > self.bytes_max;
        if !self.is_lost {
            self.out.array(head.len() + tail.len());
            head.iter().chain(tail).for_each(|word| self.out.bulk(word));
        }
    }
}

/// Writes the effects for one key.
pub(in crate::engine) struct CommandWriter<'a> {
    effects: &'a mut Effects,
    database: u8,
    pub(crate) key: &'a [u8],
}

impl CommandWriter<'_> {
    /// Writes the command `name`, with the key followed by `words` as its arguments.
    pub(crate) fn write(&mut self, name: &str, words: &[&[u8]]) {
        self.effects.select(self.database);
        self.effects.write(&[name.as_bytes(), self.key], words);
    }

    /// Writes a command that pops `count` elements, if there are any.
    pub(crate) fn write_pop(&mut self, name: &str, count: usize) {
        if count > 0 {
            self.write(name, &[count.to_string().as_bytes()]);
        }
    }

    /// Writes `XGROUP subcommand key`, followed by `words`.
    pub(crate) fn write_xgroup(&mut self, subcommand: &str, words: &[&[u8]]) {
        self.effects.select(self.database);
        self.effects.write(&[b"XGROUP", subcommand.as_bytes(), self.key], words);
    }

    /// Splits the arguments over as many commands as needed. Writes nothing if there are none.
    pub(crate) fn write_many<W: AsRef<[u8]>>(
        &mut self,
        name: &str,
        words: impl Iterator<Item = W>,
    ) {
        let mut words = words.peekable();
        while words.peek().is_some() && !self.effects.is_lost {
            // Each command repeats the key, so make its other arguments at least as large as the
            // key.
            let (mut some, mut bytes) = (Vec::new(), 0);
            while some.is_empty() || bytes < self.key.len() && words.peek().is_some() {
                for word in words.by_ref().take(ARGS_PER_COMMAND) {
                    bytes += word.as_ref().len() + ARG_OVERHEAD_BYTES;
                    some.push(word);
                }
                if some.len() >= ARGS_PER_COMMAND_MAX {
                    break;
                }
            }
            self.write(name, &some.iter().map(W::as_ref).collect::<Vec<_>>());
        }
    }

    /// Whether about `bytes` more may be written. If not, the effects are marked as lost before the
    /// caller allocates anything for them.
    pub(crate) fn reserve(&mut self, bytes: usize) -> bool {
        let effects = &mut *self.effects;
        effects.is_lost |= effects.out.buffer.len() + bytes > effects.bytes_max;
        !effects.is_lost
    }

    /// Skips a change that a later effect will cover. That aborts a migration, which could
    /// otherwise hand the key over first.
    pub(crate) fn defer(&mut self) {
        self.effects.is_lost |= self.effects.is_for_migration();
    }

    pub(crate) fn write_deadline(&mut self, deadline: StoredDeadline) {
        let deadline = self.effects.clock.deadline(deadline);
        match deadline.ms() {
            0 => self.write("PERSIST", &[]),
            at_ms => self.write("PEXPIREAT", &[at_ms.to_string().as_bytes()]),
        }
        self.mark_if_absolute(deadline, None);
    }

    /// Follows the deadline of the key, or of one of its fields or members.
    fn mark_if_absolute(&mut self, deadline: StoredDeadline, field: Option<&[u8]>) {
        if self.effects.is_for_migration() && deadline.is_absolute() {
            self.effects.write(&[Effects::ABSOLUTE, self.key], field.as_slice());
        }
    }

    pub(crate) fn write_field_deadline(&mut self, field: &[u8], deadline: StoredDeadline) {
        let deadline = self.effects.clock.deadline(deadline);
        let at_ms = deadline.ms();
        let mut write = |ttl, at_ms: Millis| {
            let time = at_ms.to_string();
            self.write_optional(ttl, "HPEXPIREAT", &[time.as_bytes(), b"FIELDS", b"1", field]);
        };
        write(Ttl::OfField, at_ms.min(FIELD_DEADLINE_MAX_MS));
        if at_ms > FIELD_DEADLINE_MAX_MS {
            write(Ttl::Distant, at_ms);
        }
        self.mark_if_absolute(deadline, Some(field));
    }

    pub(crate) fn write_member_deadline(
        &mut self,
        member: &[u8],
        deadline: Option<StoredDeadline>,
    ) {
        let Some(deadline) = deadline.map(|it| self.effects.clock.deadline(it)) else {
            return self.write_optional(Ttl::OfMember, "SPERSIST", &[b"MEMBERS", b"1", member]);
        };
        let time = deadline.ms().to_string();
        let words = [time.as_bytes(), b"MEMBERS", b"1", member];
        self.write_optional(Ttl::OfMember, "SPEXPIREAT", &words);
        self.mark_if_absolute(deadline, Some(member));
    }

    fn write_optional(&mut self, ttl: Ttl, name: &str, words: &[&[u8]]) {
        self.effects.select(self.database);
        let start = self.effects.out.buffer.len();
        self.write(name, words);
        if !self.effects.is_lost {
            self.effects.optional.push((ttl, start..self.effects.out.buffer.len()));
        }
    }
}
