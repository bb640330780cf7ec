//! Batches: the commands that a net role collects in one pass of its event loop.
//!
//! The writes of a pass form one [`Batch`], which is serialized with rkyv. The archive is the
//! payload of a log entry: it is sent to every peer and applied in place on every node. Reads are
//! batched in the same layout but never archived. [`Commands`] iterates over either kind without
//! decoding it. Building the archive in place would save a copy, but gains less than 5 %.
//!
//! `shape` is a sequence of 32-bit words. For each command it holds `command | database << 16 |
//! marks << 24`, then `argc`, the `argc` argument lengths, and any extra words that the marks
//! require. `blob` holds the concatenated arguments. The command name is not an argument.
//!
//! Marks are per-command flags, and few commands have any. A command that creates session state
//! carries the session number (2 words, low word first). EXEC carries the number of following
//! commands that form its transaction (1 word); they are in the same batch and thus in the same
//! entry. Three marks need no extra words: the command must not update LRU/LFU data; the last
//! argument names the user of a script, a blocking command or a flush; and the command name was
//! sent in upper case, which only affects how it is displayed.
//!
//! A *chained* command was pipelined behind a blocking one. If the command before it blocks or is
//! skipped, it is skipped too, and its node submits it again later.
//!
//! An argument may be an [`Attachment`]. In that case the command is marked, the length has the
//! `ATTACHED` bit set, and `blob` holds the attachment's id instead of its bytes.
//!
//! `shape` is a single column, rather than one per field, because it is read once from front to
//! back. Several commands then share a cache line.

mod preamble;
mod preview;

use std::borrow::Cow;

use rkyv::rend::u32_le;
use rkyv::util::AlignedVec;
use rkyv::with::Skip;
use rkyv::{Archive, Serialize};
use smallvec::SmallVec;

use super::{CommandId, command_count, spec};
use crate::base::attachment::{Attachment, AttachmentId};
use crate::engine::base::reply::Protocol;
pub(crate) use preview::{Preview, Previews};

#[derive(Archive, Serialize, Clone, Debug, Default)]
pub struct Batch {
    shape: Vec<u32_le>,
    blob: Vec<u8>,
    /// The attachments of all commands, in argument order.
    #[rkyv(with = Skip)]
    attached: Vec<Attachment>,
    #[rkyv(with = Skip)]
    attached_bytes: usize,
    /// Buffers whose contents can be attached instead of copied. See [`Batch::offer`].
    #[rkyv(with = Skip)]
    offered: Vec<Attachment>,
}

/// The client's session number follows. The client uses RESP2 unless [`MARK_RESP3`] is also set.
const MARK_SESSION: u32 = 1 << 24;
const MARK_RESP3: u32 = 1 << 25;
/// A transaction follows.
const MARK_GROUP: u32 = 1 << 26;
/// The command does not update the LRU/LFU data of its keys.
const MARK_HIDES_USAGE: u32 = 1 << 27;
/// The last argument is the name of the user.
const MARK_USER: u32 = 1 << 28;
/// The command name was sent in upper case.
const MARK_CAPITALS: u32 = 1 << 29;
/// Some arguments are attachments.
const MARK_ATTACHED: u32 = 1 << 30;
/// The command is chained to the one before it.
const MARK_CHAINED: u32 = 1 << 31;
/// The marks that change how a command is run.
const MARKS_READ: u32 = (u32::MAX << 24) & !(MARK_CAPITALS | MARK_CHAINED);

/// Set in an argument's length if the argument is an attachment.
const ATTACHED: u32 = 1 << 31;

/// A command with this many arguments reserves its room up front.
const RESERVED_ARGUMENTS_MIN: usize = 64;

/// The words of a command other than the lengths of its arguments.
const FIXED_WORDS_MAX: usize = 5;

const ID_BYTES: usize = size_of::<AttachmentId>();

/// Size of an archive excluding the contents of its vectors: their headers, plus padding.
const ARCHIVE_OVERHEAD_BYTES: usize = size_of::<ArchivedBatch>() + align_of::<ArchivedBatch>();

/// Identifies the client of a command that creates session state, such as WATCH or BLPOP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The session number, unique for the lifetime of the node's process.
    pub session: u64,
    pub protocol: Protocol,
}

impl Caller {
    /// The session of an EXEC without WATCH, which names a caller for its protocol.
    pub(crate) const NO_SESSION: u64 = u64::MAX;
}

/// Client properties that affect how a command runs. Most clients have none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sender<'a> {
    /// CLIENT NO-TOUCH is on: the client's commands do not update LRU/LFU data.
    pub hides_usage: bool,
    /// The ACL user name, if the command may block, is a flush, or is a restricted user's script.
    pub user: Option<&'a [u8]>,
}

/// A command id together with the letter case in which the client sent the name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Called {
    pub id: CommandId,
    /// Whether the name was sent in upper case, judging by its first letter. A mixed-case name is
    /// therefore displayed in a single case.
    pub(crate) in_capitals: bool,
}

impl Called {
    /// Precondition: `name` is the name of command `id`, ignoring case.
    #[inline]
    pub fn by(name: &[u8], id: CommandId) -> Self {
        Self { id, in_capitals: name.first().is_some_and(u8::is_ascii_uppercase) }
    }
}

impl From<CommandId> for Called {
    fn from(id: CommandId) -> Self {
        Self { id, in_capitals: false }
    }
}

/// The arguments of one command, without its name. Most commands have at most 4.
pub type Arguments<'a> = SmallVec<[&'a [u8]; 8]>;

impl Batch {
    pub fn push(&mut self, command: CommandId, database: u8, arguments: &[&[u8]]) {
        self.push_marked(0, command, database, arguments);
    }

    /// Adds a command that does not update the LRU/LFU data of its keys.
    pub fn push_unnoticed(&mut self, command: CommandId, database: u8, arguments: &[&[u8]]) {
        self.push_marked(MARK_HIDES_USAGE, command, database, arguments);
    }

    /// Adds a command with the properties of the client that sent it.
    #[inline(always)]
    pub fn push_of(
        &mut self,
        sender: Sender<'_>,
        command: impl Into<Called>,
        database: u8,
        arguments: &[&[u8]],
    ) {
        let command = command.into();
        match sender.user {
            None => {
                let marks = if sender.hides_usage { MARK_HIDES_USAGE } else { 0 };
                self.push_marked(marks | mark_of(command), command.id, database, arguments);
            }
            Some(user) => self.push_checked(sender, user, command, database, arguments),
        }
    }

    #[cold]
    fn push_checked(
        &mut self,
        sender: Sender<'_>,
        user: &[u8],
        command: Called,
        database: u8,
        arguments: &[&[u8]],
    ) {
        let hides = if sender.hides_usage { MARK_HIDES_USAGE } else { 0 };
        let args: Arguments<'_> = arguments.iter().copied().chain([user]).collect();
        self.push_marked(MARK_USER | hides | mark_of(command), command.id, database, &args);
    }

    /// Adds a command tagged with its client's session.
    pub fn push_for(
        &mut self,
        caller: Caller,
        command: impl Into<Called>,
        database: u8,
        arguments: &[&[u8]],
    ) {
        let command = command.into();
        let marks = marks_of(caller) | mark_of(command);
        self.push_marked(marks, command.id, database, arguments);
        self.push_session(caller.session);
    }

    /// Like [`Batch::push_for`], for a blocking command that is checked against the permissions of
    /// `user` each time it runs.
    pub fn push_blocking(
        &mut self,
        (caller, user): (Caller, &[u8]),
        command: Called,
        database: u8,
        arguments: &[&[u8]],
    ) {
        let args: Arguments<'_> = arguments.iter().copied().chain([user]).collect();
        let marks = MARK_USER | marks_of(caller) | mark_of(command);
        self.push_marked(marks, command.id, database, &args);
        self.push_session(caller.session);
    }

    /// Adds a transaction: EXEC, followed by the `count` commands in `queued`. EXEC checks the keys
    /// watched by `caller`'s session.
    pub fn push_transaction(
        &mut self,
        caller: Option<Caller>,
        exec: CommandId,
        queued: &Batch,
        count: u32,
    ) {
        self.push_marked(MARK_GROUP | caller.map_or(0, marks_of), exec, 0, &[]);
        if let Some(caller) = caller {
            self.push_session(caller.session);
        }
        self.shape.push(count.into());
        self.append(queued);
    }

    /// Adds an import unit: commands that run atomically if the conditions in `args` hold.
    pub fn push_unit(&mut self, head: CommandId, args: &[&[u8]], commands: &Batch, count: u32) {
        self.push_marked(MARK_GROUP, head, 0, args);
        self.shape.push(count.into());
        self.append(commands);
    }

    /// Chains the one command that `push` adds to the last one. Precondition: the cluster has
    /// `Feature::Chains`.
    pub fn push_chained(&mut self, push: impl FnOnce(&mut Self)) {
        let at = self.shape.len();
        push(self);
        self.shape[at] |= MARK_CHAINED;
    }

    /// Appends all commands of another batch.
    pub fn append(&mut self, other: &Batch) {
        self.shape.extend_from_slice(&other.shape);
        self.blob.extend_from_slice(&other.blob);
        self.attach(&other.attached);
    }

    #[inline]
    fn attach(&mut self, attachments: &[Attachment]) {
        for attachment in attachments {
            self.attached_bytes += attachment.buffer.len();
            self.attached.push(attachment.clone());
        }
    }

    /// Offers buffers that may contain long arguments of subsequent commands. Such arguments become
    /// attachments instead of being copied. The offer lasts until the next call.
    pub fn offer(&mut self, attachments: Vec<Attachment>) {
        self.offered = attachments;
    }

    pub(crate) fn attached(&self) -> &[Attachment] {
        &self.attached
    }

    /// Takes the attachments that belong to the archive.
    pub(crate) fn take_attached(&mut self) -> Vec<Attachment> {
        self.attached_bytes = 0;
        std::mem::take(&mut self.attached)
    }

    fn push_session(&mut self, session: u64) {
        self.shape.push((session as u32).into());
        self.shape.push(((session >> 32) as u32).into());
    }

    #[inline(always)]
    fn push_marked(&mut self, marks: u32, command: CommandId, database: u8, arguments: &[&[u8]]) {
        let count = u32::try_from(arguments.len()).expect("invariant: the parser bounds argc");
        if !self.offered.is_empty() {
            return self.push_attached(marks, command, database, arguments);
        }
        if arguments.len() >= RESERVED_ARGUMENTS_MIN {
            self.reserve(arguments);
        }
        let head = u32::from(command.0) | u32::from(database) << 16 | marks;
        self.shape.extend_from_slice(&[head.into(), count.into()]);
        for argument in arguments {
            let len = u32::try_from(argument.len()).expect("invariant: the parser bounds lengths");
            self.shape.push(len.into());
            self.blob.extend_from_slice(argument);
        }
    }

    /// Growing step by step would take up to three times the size of the arguments.
    #[cold]
    fn reserve(&mut self, arguments: &[&[u8]]) {
        self.shape.reserve(arguments.len() + FIXED_WORDS_MAX);
        self.blob.reserve(arguments.iter().map(|it| it.len()).sum());
    }

    #[cold]
    fn push_attached(&mut self, marks: u32, command: CommandId, database: u8, args: &[&[u8]]) {
        let offered = std::mem::take(&mut self.offered);
        let at = self.shape.len();
        let before = self.attached.len();
        self.push_marked(marks, command, database, &[]);
        let shortest = offered.iter().map(|it| it.buffer.len()).min();
        for arg in args {
            let candidates = if Some(arg.len()) < shortest { &[] } else { &offered[..] };
            let mut len = u32::try_from(arg.len()).expect("invariant: the parser bounds lengths");
            if let Some(attachment) = candidates.iter().find(|it| it.is(arg)) {
                len |= ATTACHED;
                self.blob.extend_from_slice(&attachment.id.0.to_le_bytes());
                self.attach(std::slice::from_ref(attachment));
            } else {
                self.blob.extend_from_slice(arg);
            }
            self.shape.push(len.into());
        }
        if self.attached.len() > before {
            self.shape[at] = (self.shape[at].to_native() | MARK_ATTACHED).into();
        }
        self.shape[at + 1] = (args.len() as u32).into();
        self.offered = offered;
    }

    pub fn is_empty(&self) -> bool {
        self.shape.is_empty()
    }

    /// Whether it consists of one command, without a session or a transaction.
    #[inline]
    pub(crate) fn has_one_plain_command(&self) -> bool {
        self.shape.get(1).is_some_and(|argc| self.shape.len() == 2 + argc.to_native() as usize)
    }

    /// Size in bytes, as counted against queue limits.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.archived_bytes() + self.attached_bytes()
    }

    #[inline]
    pub(crate) fn attached_bytes(&self) -> usize {
        self.attached_bytes
    }

    #[inline]
    fn archived_bytes(&self) -> usize {
        self.shape.len() * 4 + self.blob.len()
    }

    /// The memory of its own buffers, without attachments.
    pub(crate) fn capacity_bytes(&self) -> usize {
        self.shape.capacity() * 4 + self.blob.capacity()
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.shape.shrink_to_fit();
        self.blob.shrink_to_fit();
    }

    /// About how much it copies to take this command. Unused capacity is not resident.
    pub(crate) fn growth_bytes(&self, argv: &[&[u8]]) -> usize {
        let bytes: usize = argv.iter().map(|argument| argument.len()).sum();
        let growth = |needed, capacity| if needed > capacity { capacity } else { 0 };
        growth(self.blob.len() + bytes, self.blob.capacity())
            + 4 * growth(self.shape.len() + argv.len() + 2, self.shape.capacity())
    }

    pub fn clear(&mut self) {
        self.shape.clear();
        self.blob.clear();
        self.attached.clear();
        self.attached_bytes = 0;
    }

    /// Serializes the batch into the payload of a log entry.
    pub fn to_archive(&self) -> AlignedVec {
        // Preallocate: each doubling would cost a copy, plus fresh pages that the kernel must zero.
        let room = AlignedVec::with_capacity(self.archived_bytes() + ARCHIVE_OVERHEAD_BYTES);
        rkyv::api::high::to_bytes_in::<_, rkyv::rancor::Error>(self, room)
            .expect("invariant: plain vectors always archive")
    }

    pub fn commands(&self) -> Commands<'_> {
        Commands { shape: &self.shape, blob: &self.blob, attached: &self.attached }
    }
}

fn marks_of(caller: Caller) -> u32 {
    match caller.protocol {
        Protocol::Resp2 => MARK_SESSION,
        Protocol::Resp3 => MARK_SESSION | MARK_RESP3,
    }
}

#[inline]
fn mark_of(command: Called) -> u32 {
    if command.in_capitals { MARK_CAPITALS } else { 0 }
}

/// The number of extra `shape` words that a command's marks require.
#[inline]
fn marked_arguments(head: u32) -> usize {
    (head & MARK_SESSION != 0) as usize * 2 + (head & MARK_GROUP != 0) as usize
}

/// Why an entry's payload is not a valid batch.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum BatchError {
    #[error("the archive is damaged")]
    Archive,
    #[error("the lengths of a batch do not add up")]
    Shape,
    #[error("command id {0} is not in the command table")]
    UnknownCommand(u16),
    #[error("a command has attachments, which are not here")]
    Attached,
}

impl ArchivedBatch {
    /// Checks everything that [`Commands`] relies on. Call it once on bytes received from a peer.
    pub fn validate(bytes: &[u8]) -> Result<(), BatchError> {
        if Self::read_names(bytes)?.is_empty() { Ok(()) } else { Err(BatchError::Attached) }
    }

    /// Validates the archive, and returns the ids and lengths of its attachments in order.
    pub(crate) fn read_names(bytes: &[u8]) -> Result<Vec<(AttachmentId, usize)>, BatchError> {
        let batch = rkyv::access::<ArchivedBatch, rkyv::rancor::Failure>(bytes)
            .map_err(|_| BatchError::Archive)?;
        batch.validate_shape()
    }

    fn validate_shape(&self) -> Result<Vec<(AttachmentId, usize)>, BatchError> {
        let mut names = Vec::new();
        let mut args = self.shape.iter().map(|arg| arg.to_native());
        let mut blob_len = 0usize;
        // Commands still expected in the current transaction.
        let mut missing = 0;
        while let Some(head) = args.next() {
            let command = head as u16;
            if usize::from(command) >= command_count() {
                return Err(BatchError::UnknownCommand(command));
            }
            let argc = args.next().ok_or(BatchError::Shape)?;
            if head & MARK_USER != 0 && argc == 0 {
                return Err(BatchError::Shape);
            }
            for _ in 0..argc {
                let len = args.next().ok_or(BatchError::Shape)?;
                if head & MARK_ATTACHED != 0 && len & ATTACHED != 0 {
                    let id = self.blob.get(blob_len..).and_then(|rest| rest.first_chunk());
                    let id = u128::from_le_bytes(*id.ok_or(BatchError::Shape)?);
                    names.push((AttachmentId(id), (len & !ATTACHED) as usize));
                    blob_len += ID_BYTES;
                } else {
                    blob_len += len as usize;
                }
            }
            let mut last = 0;
            for _ in 0..marked_arguments(head) {
                last = args.next().ok_or(BatchError::Shape)?;
            }
            match (head & MARK_GROUP != 0, missing) {
                (true, 0) => missing = last,
                (true, _) => return Err(BatchError::Shape),
                (false, _) => missing = missing.saturating_sub(1),
            }
        }
        let is_whole = blob_len == self.blob.len() && missing == 0;
        if is_whole { Ok(names) } else { Err(BatchError::Shape) }
    }

    /// Iterates over a batch that was validated on arrival or created by this node.
    ///
    /// Precondition: the batch has no attachments.
    pub fn commands(bytes: &[u8]) -> Commands<'_> {
        Self::commands_with(bytes, &[])
    }

    /// Like [`Self::commands`], for a batch with attachments. `attached` must hold all of them.
    pub(crate) fn commands_with<'a>(bytes: &'a [u8], attached: &'a [Attachment]) -> Commands<'a> {
        Self::parts(bytes, attached).1
    }
}

/// Iterates over the commands of a batch.
#[derive(Clone, Default)]
pub struct Commands<'a> {
    shape: &'a [u32_le],
    blob: &'a [u8],
    attached: &'a [Attachment],
}

/// One command of a batch.
#[derive(Debug, PartialEq, Eq)]
pub struct Command<'a> {
    pub id: CommandId,
    pub database: u8,
    pub arguments: Arguments<'a>,
    /// The client that sent the command, if the command creates session state.
    pub caller: Option<Caller>,
    /// If the command starts a transaction, the number of following commands that belong to it.
    pub(crate) group: Option<u32>,
    /// Client properties that affect how the command runs.
    pub(crate) sender: Sender<'a>,
    /// Whether the command name was sent in upper case.
    pub(crate) in_capitals: bool,
}

impl<'a> Command<'a> {
    /// A command without marks.
    #[inline(always)]
    pub fn new(id: CommandId, database: u8, arguments: Arguments<'a>) -> Self {
        let sender = Sender::default();
        Self { id, database, arguments, caller: None, group: None, sender, in_capitals: false }
    }

    /// An empty command for [`Commands::read_into`] to fill.
    #[inline(always)]
    pub(crate) fn blank() -> Self {
        Self::new(CommandId(0), 0, Arguments::new())
    }

    /// The command name, in the letter case that the client used.
    pub fn name(&self) -> Cow<'static, [u8]> {
        let name = spec(self.id).name.as_bytes();
        if self.in_capitals { name.to_ascii_uppercase().into() } else { name.into() }
    }

    pub(crate) fn called(&self) -> Called {
        Called { id: self.id, in_capitals: self.in_capitals }
    }
}

impl<'a> Commands<'a> {
    /// Reads the next command into a blank one. `Command` is large: returning it by value would
    /// cost about as much as reading it.
    #[inline(always)]
    pub(crate) fn read_into(&mut self, command: &mut Command<'a>) -> Option<()> {
        let (head, rest) = self.shape.split_first()?;
        let (argc, rest) = rest.split_first().expect("invariant: validated shape");
        let (lens, rest) = rest.split_at(argc.to_native() as usize);
        self.shape = rest;
        let head = head.to_native();
        if head & MARK_ATTACHED != 0 {
            command.arguments = self.read_attached(lens);
        } else {
            if lens.len() > command.arguments.inline_size() {
                command.arguments.grow(lens.len());
            }
            let mut blob = self.blob;
            for len in lens {
                let (argument, rest) = blob.split_at(len.to_native() as usize);
                command.arguments.push(argument);
                blob = rest;
            }
            self.blob = blob;
        }
        (command.id, command.database) = (CommandId(head as u16), (head >> 16) as u8);
        command.in_capitals = head & MARK_CAPITALS != 0;
        if head & MARKS_READ != 0 {
            self.read_marks(head, command);
        }
        Some(())
    }

    #[cold]
    fn read_attached(&mut self, lens: &[u32_le]) -> Arguments<'a> {
        let mut arguments = Arguments::new();
        for len in lens.iter().map(|len| len.to_native()) {
            let is_attached = len & ATTACHED != 0;
            let place = if is_attached { ID_BYTES } else { len as usize };
            let (argument, blob) = self.blob.split_at(place);
            self.blob = blob;
            arguments.push(argument);
            if is_attached {
                let (first, rest) =
                    self.attached.split_first().expect("invariant: a batch has its attachments");
                self.attached = rest;
                *arguments.last_mut().expect("it was just pushed") = &first.buffer;
            }
        }
        arguments
    }

    #[cold]
    fn read_marks(&mut self, head: u32, command: &mut Command<'a>) {
        let (args, rest) = self.shape.split_at(marked_arguments(head));
        self.shape = rest;
        let mut args = args.iter().map(|arg| arg.to_native());
        let mut next = || args.next().expect("invariant: validated shape");
        if head & MARK_SESSION != 0 {
            let session = u64::from(next()) | u64::from(next()) << 32;
            let is_resp3 = head & MARK_RESP3 != 0;
            let protocol = if is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 };
            command.caller = Some(Caller { session, protocol });
        }
        if head & MARK_GROUP != 0 {
            command.group = Some(next());
        }
        command.sender.hides_usage = head & MARK_HIDES_USAGE != 0;
        if head & MARK_USER != 0 {
            command.sender.user = command.arguments.pop();
        }
    }

    /// Skips the next command, including its transaction if it starts one.
    pub(crate) fn skip_next(&mut self) {
        if let Some(Command { group: Some(count), .. }) = self.next() {
            self.take(count as usize).for_each(drop);
        }
    }

    /// Skips the commands that are chained to the last one, and returns their number.
    #[cold]
    pub(crate) fn skip_chained(&mut self) -> u32 {
        let mut count = 0;
        while self.shape.first().is_some_and(|head| head.to_native() & MARK_CHAINED != 0) {
            self.skip_next();
            count += 1;
        }
        count
    }

    /// Moves the next `count` commands, including their transactions, to the end of `to`.
    pub(crate) fn move_next(&mut self, count: usize, to: &mut Batch) {
        let Self { shape, blob, attached } = *self;
        (0..count).for_each(|_| self.skip_next());
        to.shape.extend_from_slice(&shape[..shape.len() - self.shape.len()]);
        to.blob.extend_from_slice(&blob[..blob.len() - self.blob.len()]);
        to.attach(&attached[..attached.len() - self.attached.len()]);
    }

    /// A cheap guess at whether several commands remain: true if `shape` is long enough for two
    /// commands with two arguments each.
    #[inline]
    pub(crate) fn may_be_several(&self) -> bool {
        self.shape.len() >= 8
    }

    /// A position in the batch, counted from its end.
    #[inline]
    pub(crate) fn remaining_words(&self) -> usize {
        self.shape.len()
    }

    /// Skims the remaining commands, including those of transactions.
    #[inline]
    pub(crate) fn previews(&self) -> Previews<'a> {
        Previews { shape: self.shape, blob: self.blob }
    }
}

impl<'a> Iterator for Commands<'a> {
    type Item = Command<'a>;

    #[inline]
    fn next(&mut self) -> Option<Command<'a>> {
        let mut command = Command::blank();
        self.read_into(&mut command).map(|()| command)
    }
}

#[cfg(test)]
mod tests;
