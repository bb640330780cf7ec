//! XREAD and XREADGROUP, which read the entries after an id, or those not yet delivered to a group.

use super::caps::{Caps, entry_bytes};
use super::{
    Result, claim, drain, millis_since, no_group, notify_group, parse_id, write_entries,
    write_entry, write_id, write_parts,
};
use crate::base::limits::COMMAND_GROWTH_BYTES;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::number::integer;
use crate::engine::base::reply::{Deferred, Protocol, Reply};
use crate::engine::base::work::Work;
use crate::engine::command::Need;
use crate::engine::handlers::Context;
use crate::engine::handlers::blocking::deadline_of_millis;
use crate::engine::keyspace::digest_of;
use crate::engine::state::blocked::{UNTIL, end_of_wait};
use crate::engine::types::stream::PENDING_BYTES;
use crate::engine::types::stream::{Delivery, Entry, Group, Name, Stream, StreamId, StreamLog};
use crate::engine::types::value::Readable;
use crate::level::Feature;
use crate::numbers::Millis;

/// What a new pending entry allocates with its indexes. Its undo step takes as much again.
const PENDING_HEAP_BYTES: usize = 144;

/// The arguments of both commands.
struct Request<'a, 'b> {
    /// The group and the consumer in it, for XREADGROUP.
    reader: Option<(&'b [u8], &'b [u8])>,
    /// The maximum number of entries per stream.
    count: usize,
    caps: Caps,
    /// Entries are delivered without becoming pending.
    noack: bool,
    /// Entries that have been pending for this long are delivered before new ones.
    claim_ms: Option<Millis>,
    /// The timeout argument of BLOCK, if given.
    block: Option<&'b [u8]>,
    keys: &'a [&'b [u8]],
    ids: &'a [&'b [u8]],
}

/// Where to start reading a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    /// After this id. For a group, this reads only the consumer's pending entries.
    After(StreamId),
    /// `>`: after the last entry delivered to the group.
    Undelivered,
    /// `+`: at the last entry.
    Last,
}

impl<'a, 'b> Request<'a, 'b> {
    fn parse(args: &'a [&'b [u8]], of_group: bool) -> Result<Self> {
        let mut request = Self {
            reader: None,
            count: 0,
            caps: Caps::NONE,
            noack: false,
            claim_ms: None,
            block: None,
            keys: &[],
            ids: &[],
        };
        let mut rest = args;
        while let Some((arg, tail)) = rest.split_first() {
            rest = match tail {
                [millis, tail @ ..] if is_word(arg, "BLOCK") => {
                    deadline_of_millis(millis, 0)?;
                    request.block = Some(millis);
                    tail
                }
                [count, tail @ ..] if is_word(arg, "COUNT") => {
                    request.count = usize::try_from(integer(count)?).unwrap_or(0);
                    tail
                }
                [_, ..] if is_word(arg, "STREAMS") => {
                    if !tail.len().is_multiple_of(2) {
                        return Err(unbalanced(of_group));
                    }
                    (request.keys, request.ids) = tail.split_at(tail.len() / 2);
                    break;
                }
                [group, consumer, tail @ ..] if is_word(arg, "GROUP") => {
                    require_group("GROUP", of_group)?;
                    request.reader = Some((group, consumer));
                    tail
                }
                _ if is_word(arg, "NOACK") => {
                    require_group("NOACK", of_group)?;
                    request.noack = true;
                    tail
                }
                [idle, tail @ ..] if is_word(arg, "CLAIM") => {
                    request.claim_ms = Some(claim::idle_of_reader(idle, of_group)?);
                    tail
                }
                [count, tail @ ..] if is_word(arg, "MAXCOUNT") => {
                    request.caps.set_count(count)?;
                    tail
                }
                [size, tail @ ..] if is_word(arg, "MAXSIZE") => {
                    request.caps.set_size(size)?;
                    tail
                }
                _ => return Err(CommandError::Syntax),
            };
        }
        if request.keys.is_empty() {
            return Err(CommandError::Syntax);
        }
        if of_group && request.reader.is_none() {
            return Err(CommandError::text("ERR Missing GROUP option for XREADGROUP"));
        }
        request.count = request.caps.per_stream(request.count)?;
        Ok(request)
    }

    /// The keys, each with its start position.
    fn streams(&self, context: &Context<'_>) -> Result<Vec<(&'b [u8], Start)>> {
        let pairs = self.keys.iter().zip(self.ids);
        pairs.map(|(key, id)| Ok((*key, self.start(context, key, id)?))).collect()
    }

    fn start(&self, context: &Context<'_>, key: &[u8], id: &[u8]) -> Result<Start> {
        let stream = context.keyspace.read::<Stream>(context.database, key)?;
        if let Some((group, _)) = self.reader
            && stream.is_none_or(|stream| !stream.groups.contains_key(group))
        {
            return Err(no_group(key, group, " in XREADGROUP with GROUP option"));
        }
        match (id, self.reader) {
            (b"$", Some(_)) => Err(meaningless_id('$')),
            (b"+", Some(_)) => Err(meaningless_id('+')),
            (b"+", None) => Ok(Start::Last),
            (b"$", None) => {
                Ok(Start::After(stream.map_or(StreamId::MIN, |stream| stream.log.last_id())))
            }
            (b">", Some(_)) => Ok(Start::Undelivered),
            (b">", None) => Err(CommandError::text(
                "ERR The > ID can be specified only when calling XREADGROUP using the GROUP \
                 <group> <consumer> option.",
            )),
            _ => match parse_id(id, 0)? {
                // Redis treats the maximum id like `>`.
                StreamId::MAX if self.reader.is_some() => Ok(Start::Undelivered),
                id => Ok(Start::After(id)),
            },
        }
    }

    /// Checks that the consumer and its new pending entries fit into memory, in all streams.
    /// Returns the size of their undo steps, unless they are few.
    fn check_room(&self, context: &Context<'_>, streams: &[(&[u8], Start)]) -> Result<usize> {
        let Some((group, consumer)) = self.reader else { return Ok(0) };
        let (mut room, mut undo_bytes) = (context.room(), 0);
        let (each, each_step) = match context.level.has(Feature::ExactCharges) {
            true => (PENDING_HEAP_BYTES, PENDING_HEAP_BYTES),
            false => (PENDING_BYTES, 0),
        };
        for &(key, start) in streams {
            room.take(consumer.len())?;
            let entry = context.keyspace.peek(context.database, key);
            let stream = entry.and_then(|entry| Stream::read(entry.value).ok());
            let stream = stream.filter(|_| start == Start::Undelivered && !self.noack);
            let Some((stream, group)) = stream.and_then(|it| Some((it, it.groups.get(group)?)))
            else {
                continue;
            };
            let mut count = self.count.min(stream.log.len());
            if count * each > COMMAND_GROWTH_BYTES {
                let first = group.last_id().next().unwrap_or(StreamId::MAX);
                count = stream.log.range(first, StreamId::MAX).take(count).count();
                undo_bytes += count * each_step;
            }
            room.take(count * each)?;
        }
        Ok(undo_bytes)
    }

    /// The size of the undelivered entries that a group is about to get.
    fn undelivered_bytes(&self, context: &Context<'_>, streams: &[(&[u8], Start)]) -> usize {
        let (mut caps, mut bytes) = (self.caps, 0);
        for (key, _) in streams.iter().filter(|(_, start)| *start == Start::Undelivered) {
            let entry = context.keyspace.peek(context.database, key);
            let Some(stream) = entry.and_then(|it| Stream::read(it.value).ok()) else { continue };
            let group = self.reader.and_then(|(group, _)| stream.groups.get(group));
            let first = group.and_then(|it| it.last_id().next()).unwrap_or(StreamId::MAX);
            let entries = stream.log.range(first, StreamId::MAX).take(self.count);
            let entries = entries.take_while(|it| caps.admit(it.id, Some(it)));
            bytes += entries.map(|it| entry_bytes(it.id, Some(&it))).sum::<usize>();
        }
        bytes
    }

    /// Whether the stream appears in the reply. A consumer's history always does, even if it is
    /// empty.
    fn serves(&self, stream: &Stream, start: Start) -> bool {
        let last = stream.log.last_entry_id();
        match (start, self.reader) {
            (Start::After(_), Some(_)) => true,
            (Start::After(id), None) => last > Some(id),
            (Start::Undelivered, Some((group, _))) => {
                let group = stream.groups.get(group);
                group.is_some_and(|group| last > Some(group.last_id()))
            }
            (Start::Undelivered, None) => false,
            (Start::Last, _) => last.is_some(),
        }
    }

    /// The ids to claim: the oldest entries that have been pending long enough.
    fn claimable(
        &self,
        log: &StreamLog,
        group: &mut Group,
        start: Start,
        now_ms: Millis,
        work: &Work,
    ) -> Vec<StreamId> {
        let Some(idle_ms) = self.claim_ms.filter(|_| start == Start::Undelivered) else {
            return Vec::new();
        };
        let ids = group.pending_since(now_ms.saturating_sub(idle_ms)).inspect(|_| work.add(1));
        ids.filter(|id| log.get(*id).is_some()).take(self.count).collect()
    }

    /// The time at which the next pending entry can be claimed.
    fn next_claim(
        &self,
        context: &mut Context<'_>,
        streams: &[(&[u8], Start)],
    ) -> Result<Option<Millis>> {
        let Some((idle_ms, (group, _))) = self.claim_ms.zip(self.reader) else { return Ok(None) };
        let mut next_ms = None;
        for (key, _) in streams.iter().filter(|(_, start)| *start == Start::Undelivered) {
            let stream = context.keyspace.change_quietly::<Stream>(context.database, key)?;
            let group = stream.and_then(|stream| stream.groups.get_mut(group));
            let since_ms = context.now_ms.saturating_sub(idle_ms);
            let delivered_ms = group.and_then(|group| group.next_delivery(since_ms));
            let claimed_ms = delivered_ms.map(|at_ms| at_ms.saturating_add(idle_ms));
            next_ms = [next_ms, claimed_ms].into_iter().flatten().min();
        }
        Ok(next_ms)
    }

    /// Blocks the client, if it asked to and blocking is allowed. For the retry, `$` is replaced
    /// with the id that it resolves to now. `until_ms` is the timeout deadline of a CLAIM reader
    /// that is already blocked.
    fn wait(
        &self,
        context: &mut Context<'_>,
        args: &[&[u8]],
        streams: &[(&[u8], Start)],
        until_ms: Option<Millis>,
    ) -> Result<bool> {
        let Some(millis) = self.block else { return Ok(false) };
        let end_ms = match until_ms {
            Some(until_ms) => until_ms,
            None => deadline_of_millis(millis, context.now_ms)?,
        };
        let next_try_ms = self.next_claim(context, streams)?.unwrap_or(end_ms).min(end_ms);
        if context.request.is_retry {
            context.request.next_try_ms = self.claim_ms.map(|_| next_try_ms);
        }
        let ids = streams.iter().map(|(_, start)| match start {
            Start::After(id) => format!("{}-{}", id.ms, id.seq).into_bytes(),
            Start::Undelivered => b">".to_vec(),
            Start::Last => b"+".to_vec(),
        });
        let ids: Vec<Vec<u8>> = ids.collect();
        let options = &args[..args.len() - ids.len()];
        let args = options.iter().copied().chain(ids.iter().map(Vec::as_slice));
        let end = end_ms.to_string();
        let until = self.claim_ms.map(|_| [UNTIL, end.as_bytes()]);
        let args: Vec<&[u8]> = until.into_iter().flatten().chain(args).collect();
        context.wait_for(self.keys, next_try_ms, &args)
    }
}

/// The group and the keys of XREADGROUP, if its arguments are valid.
pub(super) fn group_and_keys<'a, 'b>(args: &'a [&'b [u8]]) -> Option<(&'b [u8], &'a [&'b [u8]])> {
    let request = Request::parse(args, true).ok()?;
    Some((request.reader?.0, request.keys))
}

pub(super) fn timeout<'a>(args: &[&'a [u8]]) -> Option<&'a [u8]> {
    Request::parse(args, false).ok()?.block
}

pub(super) fn group_timeout<'a>(args: &[&'a [u8]]) -> Option<&'a [u8]> {
    Request::parse(args, true).ok()?.block
}

/// Readers get the same outcome if they wait for the same ids in the same streams.
pub(super) fn need<'a>(args: &[&'a [u8]]) -> Option<Need<'a>> {
    let Request { keys, ids, .. } = Request::parse(args, false).ok()?;
    Some(Need::Alike(digest_of(&(keys, ids)) as u64))
}

/// Any change may bring the next claim forward, which only a retry can tell.
pub(super) fn group_need<'a>(args: &[&'a [u8]]) -> Option<Need<'a>> {
    let request = Request::parse(args, true).ok()?;
    let group = request.reader?.0;
    match request.claim_ms {
        None => Some(Need::Undelivered(group)),
        Some(idle_ms) => Some(Need::Alike(digest_of(&(group, idle_ms)) as u64)),
    }
}

fn require_group(option: &str, of_group: bool) -> Result {
    if of_group {
        return Ok(());
    }
    let text = format!(
        "ERR The {option} option is only supported by XREADGROUP. You called XREAD instead."
    );
    Err(CommandError::Text(text.into()))
}

fn unbalanced(of_group: bool) -> CommandError {
    CommandError::text(if of_group {
        "ERR Unbalanced 'xreadgroup' list of streams: for each stream key an ID or '>' must be \
         specified."
    } else {
        "ERR Unbalanced 'xread' list of streams: for each stream key an ID, '+', or '$' must be \
         specified."
    })
}

fn meaningless_id(id: char) -> CommandError {
    let text = format!(
        "ERR The {id} ID is meaningless in the context of XREADGROUP: you want to read the history \
         of this consumer by specifying a proper ID, or use the > ID to get new messages. The {id} \
         ID would just return an empty result set."
    );
    CommandError::Text(text.into())
}

fn begin_stream(reply: &mut Reply, key: &[u8], caps: &mut Caps) {
    caps.begin_stream(key);
    if reply.protocol == Protocol::Resp2 {
        reply.array(2);
    }
    reply.bulk(key);
}

/// Fills in the reply header: an array of pairs in RESP2, a map in RESP3, or a null if no stream
/// had entries.
fn end_streams(reply: &mut Reply, header: Deferred, served: usize) {
    match (served, reply.protocol) {
        (0, _) => reply.null_array(),
        (_, Protocol::Resp2) => reply.fill_array(header, served),
        (_, Protocol::Resp3) => reply.fill_map(header, served),
    }
}

pub(super) fn xread(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let request = Request::parse(arguments, false)?;
    let streams = request.streams(context)?;
    let header = context.reply.defer();
    let (mut served, mut caps) = (0, request.caps);
    for &(key, start) in &streams {
        if caps.are_reached() {
            break;
        }
        let stream = context.keyspace.read::<Stream>(context.database, key)?;
        let stream = stream.filter(|stream| request.serves(stream, start));
        let Some(stream) = stream else { continue };
        let first = match start {
            Start::After(id) => id.next(),
            Start::Last | Start::Undelivered => stream.log.last_entry_id(),
        };
        let Some(first) = first else { continue };
        begin_stream(context.reply, key, &mut caps);
        let entries = stream.log.range(first, StreamId::MAX);
        let entries = entries.take_while(|entry| caps.admit(entry.id, Some(entry)));
        write_entries(context.reply, entries, request.count);
        served += 1;
    }
    if served > 0 || !request.wait(context, arguments, &streams, None)? {
        end_streams(context.reply, header, served);
    }
    Ok(())
}

pub(super) fn xreadgroup(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (until_ms, arguments) = match arguments {
        [word, end, rest @ ..] if context.request.is_retry && *word == UNTIL => {
            (end_of_wait(end), rest)
        }
        _ => (None, arguments),
    };
    let mut request = Request::parse(arguments, true)?;
    let Some((group_name, consumer)) = request.reader else { return Err(CommandError::Syntax) };
    let streams = request.streams(context)?;
    for &(key, start) in &streams {
        let (names, noack) = ([key, group_name, consumer], request.noack);
        // Claimed entries may fill the whole reply, and then nothing new becomes pending.
        if start != Start::Undelivered || request.claim_ms.is_some() {
            drain::admit(context, names, 0, noack)?;
        }
        if start == Start::Undelivered {
            request.count = drain::admit(context, names, request.count, noack)?;
        }
    }
    let undo_bytes = request.check_room(context, &streams)?;
    if let Some(bytes) =
        context.taken_bytes_max().filter(|_| request.count > 1 || streams.len() > 1)
    {
        request.caps.limit_size(bytes);
    }
    context.expect_reply(|| request.undelivered_bytes(context, &streams))?;
    context.keyspace.charge_undo(undo_bytes);
    let header = context.reply.defer();
    let (mut served, mut caps) = (0, request.caps);
    for &(key, start) in &streams {
        if caps.are_reached() {
            break;
        }
        let stream = context.keyspace.change_quietly::<Stream>(context.database, key)?;
        let Some(stream) = stream else { continue };
        let is_served = request.serves(stream, start);
        let Stream { log, groups, .. } = stream;
        let Some(group) = groups.get_mut(group_name) else { continue };
        let claimed = request.claimable(log, group, start, context.now_ms, &context.request.work);
        let (consumer, is_new) = group.see_consumer(consumer, context.now_ms);
        if !is_served && claimed.is_empty() {
            if is_new {
                notify_group(context, "xgroup-createconsumer", key);
            }
            continue;
        }
        begin_stream(context.reply, key, &mut caps);
        let now_ms = context.now_ms;
        let reader = Reader { log, group, consumer, now_ms, caps: &mut caps };
        match start {
            Start::After(id) => reader.read_history(context.reply, id, request.count),
            Start::Undelivered | Start::Last => reader.read_new(context.reply, &request, &claimed),
        }
        context.keyspace.tell_trackers(key);
        if is_new {
            context.notify(EventClasses::STREAM, "xgroup-createconsumer", key);
        }
        served += 1;
    }
    if served > 0 || !request.wait(context, arguments, &streams, until_ms)? {
        end_streams(context.reply, header, served);
    }
    Ok(())
}

/// Writes an entry with its idle time and delivery count.
fn write_delivered(reply: &mut Reply, entry: &Entry<'_>, idle_ms: i64, count: u64) {
    reply.array(4);
    write_parts(reply, entry);
    reply.integer(idle_ms);
    reply.integer(count.cast_signed());
}

/// A consumer that reads a stream for its group.
struct Reader<'a> {
    log: &'a StreamLog,
    group: &'a mut Group,
    consumer: Name,
    now_ms: Millis,
    caps: &'a mut Caps,
}

impl Reader<'_> {
    /// Delivers the claimed entries, then new ones.
    fn read_new(mut self, reply: &mut Reply, request: &Request<'_, '_>, claimed: &[StreamId]) {
        let header = reply.defer();
        let mut written = self.claim(reply, claimed);
        let Self { log, group, consumer, now_ms, caps, .. } = self;
        let first = group.last_id().next().unwrap_or(StreamId::MAX);
        for entry in log.range(first, StreamId::MAX).take(request.count - claimed.len()) {
            if !caps.admit(entry.id, Some(&entry)) {
                break;
            }
            group.advance(log, entry.id);
            match request.claim_ms {
                Some(_) => write_delivered(reply, &entry, 0, 0),
                None => write_entry(reply, &entry),
            }
            written += 1;
            if !request.noack {
                let consumer = Name::clone(&consumer);
                group.deliver(entry.id, Delivery { consumer, at_ms: now_ms, count: 1 });
            }
        }
        if !request.noack || !claimed.is_empty() {
            group.set_active(&consumer, now_ms);
        }
        reply.fill_array(header, written);
    }

    /// Delivers pending entries of any consumer, and counts them. They stay pending even with
    /// NOACK.
    fn claim(&mut self, reply: &mut Reply, claimed: &[StreamId]) -> usize {
        let mut written = 0;
        for id in claimed {
            let Some((entry, delivery)) = self.log.get(*id).zip(self.group.delivery(*id)) else {
                continue;
            };
            if !self.caps.admit(*id, Some(&entry)) {
                break;
            }
            written += 1;
            let count = delivery.count;
            write_delivered(reply, &entry, millis_since(delivery.at_ms, self.now_ms), count);
            let count = claim::one_more(count);
            let consumer = Name::clone(&self.consumer);
            self.group.deliver(*id, Delivery { consumer, at_ms: self.now_ms, count });
        }
        written
    }

    /// Redelivers the consumer's pending entries. For a deleted entry, only the id is returned.
    fn read_history(self, reply: &mut Reply, after: StreamId, count: usize) {
        let Self { log, group, consumer, now_ms, caps } = self;
        let known = group.consumer(&consumer).map(|(_, known)| known);
        let first = after.next().unwrap_or(StreamId::MAX);
        let pending = known.map(|known| known.pending(first..=StreamId::MAX).take(count));
        let ids: Vec<StreamId> = pending.into_iter().flatten().collect();
        let (header, mut written) = (reply.defer(), 0);
        for id in ids {
            let entry = log.get(id);
            if !caps.admit(id, entry.as_ref()) {
                break;
            }
            written += 1;
            let Some(entry) = entry else {
                reply.array(2);
                write_id(reply, id);
                reply.null_array();
                continue;
            };
            write_entry(reply, &entry);
            let delivered = group.delivery(id).map_or(0, |delivery| delivery.count);
            let consumer = Name::clone(&consumer);
            let count = claim::one_more(delivered);
            group.deliver(id, Delivery { consumer, at_ms: now_ms, count });
        }
        reply.fill_array(header, written);
    }
}
