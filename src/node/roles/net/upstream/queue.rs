//! A client's unanswered requests, in the order of their replies.
//!
//! Requests are sent in *rounds*. A cursor visits each in order and waits for its outcome. Usually
//! it stays at the front, and each reply goes straight to the client. Behind a request that has not
//! run, or a [`Merge`], replies are kept instead. Once the cursor has reached the end, the next
//! round sends what has not run, in the same order.

use std::collections::VecDeque;
use std::ops::Range;

use crate::base::limits::BATCH_BYTES_MAX;
use crate::base::resp::Header;
use crate::base::shared_bytes::{STORED_IN_PLACE_LEN_MIN, SharedBytes};
use crate::net::ring::{Connection, Ring};
use crate::shard::SLOT_COUNT;

use super::reader::split_header;
use super::topology::{ShardId, Topology};

/// An empty queue of more than this is freed.
const KEPT_BYTES_MAX: usize = 8 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// Whichever shard owns the slot.
    Slot(u16),
    Shard(ShardId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// It can be repeated if its outcome is unknown.
    Read,
    /// A read that fails rather than wait long for its shard.
    Optional,
    Write,
    /// A PUBLISH. It is sent in the first round in which only other messages precede it.
    Message,
    /// A write that its host runs in several steps, which no other node can continue.
    Stepwise,
    /// A write that may block. It is the only request in its queue.
    Blocking,
    Watch,
    /// A transaction that only the session with the watches can run.
    Watched,
    /// A LOCK that lasts as long as its session.
    Lock,
}

/// One or more commands, of which the last has the reply that counts.
pub(crate) struct Request {
    pub(crate) target: Target,
    pub(crate) kind: Kind,
    /// It is a read that its host [must log](super::reads).
    pub(crate) is_logged: bool,
    /// It is a message that the last round has skipped.
    is_held: bool,
    pub(crate) bytes: Range<usize>,
    pub(crate) commands: u32,
    pub(crate) replies: u32,
    /// Where it is in flight, and the number of its last command there.
    pub(crate) sent_to: Option<ShardId>,
    pub(crate) number: u64,
}

/// Turns the replies to several requests into the client's reply. If the client is on hold, it may
/// instead add further requests, and return no bytes.
type Merge = Box<dyn FnOnce(Replies, &mut Queue, &mut Topology) -> Vec<u8> + Send + Sync>;
type Replies = Vec<Vec<u8>>;

enum Entry {
    Request(Request),
    Reply(Vec<u8>),
    /// It takes the replies of this many following entries.
    Merge(usize, Merge),
}

#[derive(Default)]
pub(crate) struct Queue {
    entries: VecDeque<Entry>,
    pub(crate) encoded: Encoded,
    /// The commands that have been encoded for the next request: their start and their replies.
    start: usize,
    replies: u32,
    /// The numbers of entries that this round has tried to send, and that the cursor has passed.
    sent: usize,
    cursor: usize,
    reply_bytes: usize,
    /// The size of the replies that a [`Merge`] has kept from its earlier steps.
    pub(crate) retained_bytes: usize,
    /// This round may not be the last, so a new request could overtake an earlier one.
    pub(crate) is_stalled: bool,
    /// This round has offered a request that later messages must wait for.
    holds_messages: bool,
    /// One is waiting, so the replies after it are kept.
    pub(crate) has_held_message: bool,
    /// What it waits for has advanced, so the next round restarts its timeout.
    pub(crate) has_progressed: bool,
    /// The client is about to unsubscribe, and some of its messages may not have arrived.
    pub(crate) lacks_messages: bool,
}

/// Commands in RESP. Large arguments are not copied.
#[derive(Default)]
pub(crate) struct Encoded {
    pub(crate) bytes: Vec<u8>,
    /// Each is missing from `bytes` at this offset.
    shared: Vec<(usize, SharedBytes)>,
    shared_bytes: usize,
    /// The buffers of the large arguments that are about to be added.
    pub(crate) offered: Vec<SharedBytes>,
    /// The number of commands that belong to no request yet.
    commands: u32,
}

impl Entry {
    fn request(&self) -> Option<&Request> {
        if let Self::Request(request) = self { Some(request) } else { None }
    }
}

impl Kind {
    pub(crate) fn is_repeatable(self) -> bool {
        matches!(self, Self::Read | Self::Optional | Self::Watch)
    }
}

impl Encoded {
    /// Makes room for a large request with arguments of these lengths, even if it is split. Growing
    /// step by step would take up to three times its size.
    #[cold]
    pub(crate) fn reserve(&mut self, lens: impl Iterator<Item = usize>) {
        const ARGUMENT_BYTES: usize = 16;
        const PART_BYTES: usize = 64;
        let (mut bytes, mut count) = (0, 0);
        for len in lens {
            bytes += ARGUMENT_BYTES + if len < STORED_IN_PLACE_LEN_MIN { len } else { 0 };
            count += 1;
        }
        self.bytes.reserve(bytes + PART_BYTES * usize::from(SLOT_COUNT).min(count + 1));
    }

    /// Its memory, including the copies in its channels.
    #[inline]
    pub(crate) fn used_bytes(&self) -> usize {
        2 * self.bytes.len() + self.shared_bytes
    }

    #[inline]
    pub(crate) fn add(&mut self, argv: &[&[u8]]) {
        self.commands += 1;
        self.add_length(b'*', argv.len());
        for argument in argv {
            self.add_length(b'$', argument.len());
            if argument.len() >= STORED_IN_PLACE_LEN_MIN {
                self.add_large(argument);
            } else {
                self.bytes.extend_from_slice(argument);
            }
            self.bytes.extend_from_slice(b"\r\n");
        }
    }

    #[inline]
    fn add_length(&mut self, kind: u8, len: usize) {
        let digit = |number: usize| b'0' + number as u8;
        match len {
            0..10 => self.bytes.extend([kind, digit(len), b'\r', b'\n']),
            10..100 => self.bytes.extend([kind, digit(len / 10), digit(len % 10), b'\r', b'\n']),
            _ => {
                self.bytes.push(kind);
                self.bytes.extend_from_slice(itoa::Buffer::new().format(len).as_bytes());
                self.bytes.extend_from_slice(b"\r\n");
            }
        }
    }

    #[cold]
    fn add_large(&mut self, argument: &[u8]) {
        let found = self.offered.iter().find_map(|it| it.find(argument));
        // A command for all shards repeats its arguments.
        let last = || self.shared.last().map(|(_, it)| it).filter(|it| it[..] == *argument);
        let found = found.or_else(|| last().cloned());
        self.shared_bytes += argument.len();
        self.shared.push((self.bytes.len(), found.unwrap_or_else(|| argument.to_vec().into())));
    }

    /// The arguments of the last command in this range.
    fn last_command(&self, Range { start: mut at, end }: Range<usize>) -> (usize, Vec<&[u8]>) {
        let (mut start, mut argv) = (at, Vec::new());
        while at < end {
            let (line, rest) = split_header(&self.bytes[at..]);
            at += line.len();
            match (Header::parse(line), self.shared.binary_search_by_key(&at, |it| it.0)) {
                (Some(Header::Bulk(_)), Ok(shared)) => {
                    argv.push(&self.shared[shared].1[..]);
                    at += 2;
                }
                (Some(Header::Bulk(len)), Err(_)) => {
                    argv.push(&rest[..len]);
                    at += len + 2;
                }
                _ => (start, argv) = (at - line.len(), Vec::new()),
            }
        }
        (start, argv)
    }

    #[inline]
    pub(crate) fn send(
        &self,
        Range { mut start, end }: Range<usize>,
        ring: &mut Ring,
        to: Connection,
    ) {
        let first = self.shared.partition_point(|(at, _)| *at < start);
        for (at, shared) in self.shared[first..].iter().take_while(|(at, _)| *at < end) {
            ring.send_copy(to, &self.bytes[start..*at]);
            ring.send_shared(to, shared.clone());
            start = *at;
        }
        match self.bytes.len() > BATCH_BYTES_MAX {
            true => ring.send_compact(to, &self.bytes[start..end]),
            false => ring.send_copy(to, &self.bytes[start..end]),
        }
    }
}

/// Adding entries.
impl Queue {
    /// Adds a command to the next request.
    #[inline]
    pub(crate) fn add_command(&mut self, argv: &[&[u8]]) {
        self.encoded.add(argv);
        self.replies += 1;
    }

    /// Adds a request that ends with this command.
    #[inline]
    pub(crate) fn push(&mut self, target: Target, kind: Kind, argv: &[&[u8]]) {
        self.add_command(argv);
        let end = self.encoded.bytes.len();
        let bytes = std::mem::replace(&mut self.start, end)..end;
        let replies = std::mem::take(&mut self.replies);
        let commands = std::mem::take(&mut self.encoded.commands);
        let (is_logged, is_held, sent_to, number) = (false, false, None, 0);
        let request =
            Request { target, kind, is_logged, is_held, bytes, commands, replies, sent_to, number };
        self.entries.push_back(Entry::Request(request));
    }

    /// Has the reads among the entries from `first` on [logged](super::reads).
    #[inline]
    pub(crate) fn log_reads_from(&mut self, first: usize) {
        for entry in self.entries.range_mut(first..) {
            if let Entry::Request(request) = entry {
                request.is_logged = request.kind == Kind::Read;
            }
        }
    }

    pub(crate) fn push_reply(&mut self, reply: Vec<u8>) {
        self.reply_bytes += reply.len();
        self.entries.push_back(Entry::Reply(reply));
    }

    /// Sends the replies to the last `count` requests to `merge`.
    pub(crate) fn merge_last(
        &mut self,
        count: usize,
        merge: impl FnOnce(Replies, &mut Self, &mut Topology) -> Vec<u8> + Send + Sync + 'static,
    ) {
        self.entries.insert(self.entries.len() - count, Entry::Merge(count, Box::new(merge)));
    }

    /// Frees the commands of a [`Merge`]'s earlier steps, of which there may be any number.
    pub(crate) fn forget_answered(&mut self) {
        if self.is_empty() {
            (self.encoded, self.start) = Default::default();
        }
    }

    /// Leaves the requests that have just been added to the next round.
    pub(crate) fn postpone(&mut self) {
        (self.sent, self.is_stalled) = (self.entries.len(), true);
    }

    /// Repeats the client's CLIENT CACHING ahead of the next request.
    #[inline]
    pub(crate) fn add_caching(&mut self, caching: Option<bool>) {
        if let Some(is_yes) = caching {
            self.add_command(&[b"CLIENT", b"CACHING", if is_yes { b"YES" } else { b"NO" }]);
        }
    }
}

/// Sending and answering them.
impl Queue {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The memory that its entries take, including the copies in their channels.
    #[inline]
    pub(crate) fn used_bytes(&self) -> usize {
        self.encoded.used_bytes() + self.reply_bytes()
    }

    #[inline]
    pub(crate) fn reply_bytes(&self) -> usize {
        self.reply_bytes + self.retained_bytes
    }

    #[inline]
    pub(crate) fn spare_bytes(&self) -> usize {
        let bytes = &self.encoded.bytes;
        bytes.capacity() - bytes.len() + self.entries.capacity() * size_of::<Entry>()
    }

    /// Whether no request is in flight.
    #[inline]
    pub(crate) fn is_waiting_for_nothing(&self) -> bool {
        !self.entries.iter().any(|it| matches!(it, Entry::Request(it) if it.sent_to.is_some()))
    }

    pub(crate) fn has_unsent(&self) -> bool {
        self.sent < self.entries.len()
    }

    /// Offers each new request to `send`, which sets `sent_to`, returns a reply, or does neither.
    #[inline]
    pub(crate) fn send_each(
        &mut self,
        mut send: impl FnMut(&mut Request, &Encoded) -> Option<Vec<u8>>,
    ) {
        while let Some(entry) = self.entries.get_mut(self.sent) {
            self.sent += 1;
            let Entry::Request(request) = entry else { continue };
            let is_message = request.kind == Kind::Message;
            request.is_held = is_message && self.holds_messages;
            if request.is_held {
                self.has_held_message = true;
                continue;
            }
            // The queue must drain now, since each further round would follow a longer pause.
            self.is_stalled |= is_message;
            match send(request, &self.encoded) {
                None => {
                    self.is_stalled |= request.sent_to.is_none();
                    self.holds_messages |= !is_message || request.sent_to.is_none();
                }
                Some(reply) => {
                    self.reply_bytes += reply.len();
                    *entry = Entry::Reply(reply);
                }
            }
        }
    }

    /// Writes the replies whose turn has come, and moves the cursor to the next request in flight.
    #[inline]
    pub(crate) fn advance(&mut self, output: &mut Vec<u8>, topology: &mut Topology) {
        while self.cursor < self.sent && self.current().is_none() {
            self.cursor += 1;
        }
        while self.cursor > 0 {
            let is_reply = |entry: &Entry| matches!(entry, Entry::Reply(_));
            let is_ready = match self.entries[0] {
                Entry::Merge(count, _) => {
                    count < self.cursor && self.entries.range(1..count + 1).all(is_reply)
                }
                ref entry => is_reply(entry),
            };
            let reply = match is_ready.then(|| self.pop()) {
                Some(Entry::Merge(count, merge)) => {
                    merge((0..count).filter_map(|_| self.pop_reply()).collect(), self, topology)
                }
                Some(Entry::Reply(reply)) => reply,
                _ => return,
            };
            match output.is_empty() && reply.len() > output.capacity() {
                true => *output = reply,
                false => output.extend_from_slice(&reply),
            }
        }
    }

    #[inline]
    fn pop(&mut self) -> Entry {
        (self.sent, self.cursor) = (self.sent - 1, self.cursor - 1);
        let entry = self.entries.pop_front().expect("invariant: the cursor has passed it");
        if let Entry::Reply(reply) = &entry {
            self.reply_bytes -= reply.len();
        }
        entry
    }

    fn pop_reply(&mut self) -> Option<Vec<u8>> {
        if let Entry::Reply(reply) = self.pop() { Some(reply) } else { None }
    }

    /// The request in flight that the cursor waits for, and its shard.
    #[inline]
    pub(crate) fn current(&self) -> Option<(&Request, ShardId)> {
        match self.entries.get(self.cursor)? {
            Entry::Request(request) => Some((request, request.sent_to?)),
            _ => None,
        }
    }

    /// The request that the cursor waits for, or else the first that is unanswered.
    pub(crate) fn awaited(&self) -> Option<&Request> {
        let mut entries = self.entries.get(self.cursor).into_iter().chain(&self.entries);
        entries.find_map(Entry::request)
    }

    /// Whether the reply to the current request is the next that the client gets.
    #[inline]
    pub(crate) fn is_at_front(&self) -> bool {
        self.cursor == 0
    }

    /// The requests after the current one that have this target.
    pub(crate) fn later_for(&self, target: Target) -> impl Iterator<Item = &Request> {
        self.entries.range(self.cursor + 1..).filter_map(move |entry| match entry {
            Entry::Request(it) if it.target == target => Some(it),
            _ => None,
        })
    }

    /// Whether a read for this target may be unanswered. Only a short queue is searched.
    pub(crate) fn may_read(&self, target: Target) -> bool {
        self.entries.len() > 64
            || self.entries.iter().any(|entry| {
                matches!(entry, Entry::Request(it) if it.target == target && it.kind == Kind::Read)
            })
    }

    /// Answers the current request.
    #[inline]
    pub(crate) fn answer(&mut self, reply: &[u8], output: &mut Vec<u8>) {
        self.cursor += 1;
        if self.cursor == 1 {
            output.extend_from_slice(reply);
            self.pop();
        } else {
            self.reply_bytes += reply.len();
            self.entries[self.cursor - 1] = Entry::Reply(reply.to_vec());
        }
    }

    /// Leaves the current request to the next round.
    pub(crate) fn retry(&mut self) {
        if let Entry::Request(request) = &mut self.entries[self.cursor] {
            (request.sent_to, self.is_stalled) = (None, true);
        }
    }

    /// Replaces arguments, by position, in the last command of its only request. Precondition: that
    /// is not in flight.
    pub(crate) fn replace_arguments(
        &mut self,
        change: impl FnOnce(&[&[u8]]) -> Vec<(usize, Vec<u8>)>,
    ) {
        let Some(Entry::Request(request)) = self.entries.front_mut() else { return };
        let old = std::mem::take(&mut self.encoded);
        let (start, mut argv) = old.last_command(request.bytes.clone());
        let changes = change(&argv);
        changes.iter().for_each(|(at, argument)| argv[*at] = argument);
        let new = &mut self.encoded;
        new.bytes.extend_from_slice(&old.bytes[request.bytes.start..start]);
        new.offered.extend(old.shared.iter().map(|(_, it)| it.clone()));
        new.add(&argv);
        (new.offered, new.commands) = Default::default();
        (request.bytes, self.start) = (0..new.bytes.len(), new.bytes.len());
    }

    /// Precondition: no request is in flight.
    pub(crate) fn begin_round(&mut self) {
        (self.sent, self.cursor, self.is_stalled) = (0, 0, false);
        // The time that a message has waited for other requests does not count towards its timeout.
        let first = self.entries.iter().find_map(Entry::request);
        self.has_progressed |= first.is_some_and(|it| it.is_held);
        (self.holds_messages, self.has_held_message) = (false, false);
    }

    /// Precondition: it is empty.
    pub(crate) fn reset(&mut self) {
        self.encoded.bytes.clear();
        self.encoded.shared.clear();
        self.encoded.shared_bytes = 0;
        (self.start, self.retained_bytes, self.is_stalled) = (0, 0, false);
        self.holds_messages = false;
        if self.spare_bytes() > KEPT_BYTES_MAX {
            *self = Self::default();
        }
    }
}
