//! XCLAIM and XAUTOCLAIM, which transfer pending entries from one consumer to another.

use super::{Result, drain, millis_since, no_group, parse_id, parse_start, write_entry, write_id};
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::number::integer;
use crate::engine::base::reply::Reply;
use crate::engine::handlers::Context;
use crate::engine::types::stream::{DELIVERIES_MAX, Delivery, Entry, Name, Stream, StreamId};
use crate::numbers::Millis;

/// The options of XCLAIM.
struct Options<'a, 'b> {
    min_idle_ms: i64,
    ids: &'a [&'b [u8]],
    /// The delivery time to set, or `None` for now.
    at_ms: Option<i64>,
    /// The delivery count to set.
    retry_count: Option<u64>,
    force: bool,
    just_id: bool,
    last_id: StreamId,
}

impl<'a, 'b> Options<'a, 'b> {
    /// `args` starts with the minimum idle time.
    fn parse(args: &'a [&'b [u8]], now_ms: Millis) -> Result<Self> {
        let min_idle_ms = number(args[0], "ERR Invalid min-idle-time argument for XCLAIM")?;
        let args = &args[1..];
        let id_count = args.iter().take_while(|arg| parse_id(arg, 0).is_ok()).count();
        let (ids, mut rest) = args.split_at(id_count);
        let mut options = Self {
            min_idle_ms,
            ids,
            at_ms: None,
            retry_count: None,
            force: false,
            just_id: false,
            last_id: StreamId::MIN,
        };
        while let Some((arg, tail)) = rest.split_first() {
            rest = tail;
            if is_word(arg, "FORCE") {
                options.force = true;
            } else if is_word(arg, "JUSTID") {
                options.just_id = true;
            } else if let Some((value, tail)) = tail.split_first() {
                options.set(arg, value, now_ms)?;
                rest = tail;
            } else {
                return Err(unrecognized(arg));
            }
        }
        Ok(options)
    }

    /// Sets an option that has a value.
    fn set(&mut self, arg: &[u8], value: &[u8], now_ms: Millis) -> Result {
        if is_word(arg, "IDLE") {
            let idle = number(value, "ERR Invalid IDLE option argument for XCLAIM")?;
            self.at_ms = Some((now_ms as i64).saturating_sub(idle));
        } else if is_word(arg, "TIME") {
            self.at_ms = Some(number(value, "ERR Invalid TIME option argument for XCLAIM")?);
        } else if is_word(arg, "RETRYCOUNT") {
            let count = number(value, "ERR Invalid RETRYCOUNT option argument for XCLAIM")?;
            self.retry_count = u64::try_from(count).ok();
        } else if is_word(arg, "LASTID") {
            self.last_id = parse_id(value, 0)?;
        } else {
            return Err(unrecognized(arg));
        }
        Ok(())
    }

    /// The delivery time to set. Clients may derive it from their own clocks, so a future or
    /// negative time means now.
    fn delivered_ms(&self, now_ms: Millis) -> Millis {
        let at_ms = self.at_ms.and_then(|at_ms| Millis::try_from(at_ms).ok());
        at_ms.filter(|at_ms| *at_ms <= now_ms).unwrap_or(now_ms)
    }
}

/// Parses an integer, failing with `error`.
fn number(arg: &[u8], error: &'static str) -> Result<i64> {
    integer(arg).map_err(|_| CommandError::text(error))
}

/// Parses the argument of CLAIM, the minimum idle time.
pub(super) fn idle_of_reader(arg: &[u8], of_group: bool) -> Result<Millis> {
    if !of_group {
        return Err(CommandError::text(
            "ERR The CLAIM option is only supported by XREADGROUP. You called XREAD instead.",
        ));
    }
    let idle_ms = number(arg, "ERR min-idle-time is not an integer or out of range")?;
    let error = CommandError::text("ERR min-idle-time must be a positive integer");
    Millis::try_from(idle_ms).map_err(|_| error)
}

fn unrecognized(arg: &[u8]) -> CommandError {
    let text = format!("ERR Unrecognized XCLAIM option '{}'", String::from_utf8_lossy(arg));
    CommandError::Text(text.into())
}

fn is_idle(delivery: &Delivery, min_idle_ms: i64, now_ms: Millis) -> bool {
    millis_since(delivery.at_ms, now_ms) >= min_idle_ms
}

/// Increments a delivery count. It saturates at the value that XNACK FATAL sets.
pub(super) fn one_more(count: u64) -> u64 {
    count.saturating_add(1).min(DELIVERIES_MAX)
}

fn write_claimed(reply: &mut Reply, entry: &Entry<'_>, just_id: bool) {
    if just_id {
        write_id(reply, entry.id);
    } else {
        write_entry(reply, entry);
    }
}

pub(super) fn xclaim(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, name, now_ms) = (arguments[0], arguments[1], context.now_ms);
    drain::admit(context, [key, name, arguments[2]], 0, false)?;
    drain::admit_forced(context, [key, name], || {
        let options = Options::parse(&arguments[3..], now_ms).ok().filter(|it| it.force)?;
        options.ids.iter().map(|arg| parse_id(arg, 0).ok()).collect()
    })?;
    let stream = context.keyspace.change_quietly::<Stream>(context.database, key)?;
    let found = stream.and_then(|Stream { log, groups, .. }| Some((log, groups.get_mut(name)?)));
    let Some((log, group)) = found else {
        context.keyspace.peek_or_miss(context.database, key);
        return Err(no_group(key, name, ""));
    };
    let options = Options::parse(&arguments[3..], now_ms)?;
    group.skip_to(options.last_id);
    let (consumer, is_new) = group.see_consumer(arguments[2], now_ms);
    let header = context.reply.defer();
    let mut written = 0;
    for id in options.ids.iter().map_while(|arg| parse_id(arg, 0).ok()) {
        let Some(entry) = log.get(id) else {
            group.acknowledge(id);
            continue;
        };
        let count = match group.delivery(id) {
            Some(delivery) if is_idle(delivery, options.min_idle_ms, now_ms) => delivery.count,
            None if options.force => 1,
            _ => continue,
        };
        let count = if options.just_id { count } else { one_more(count) };
        let count = options.retry_count.unwrap_or(count);
        let at_ms = options.delivered_ms(now_ms);
        group.deliver(id, Delivery { consumer: Name::clone(&consumer), at_ms, count });
        write_claimed(context.reply, &entry, options.just_id);
        written += 1;
    }
    if written > 0 {
        group.set_active(&consumer, now_ms);
    }
    context.reply.fill_array(header, written);
    if options.at_ms.is_some() || options.force {
        // Blocked clients may be able to claim entries that are now older or newly pending.
        context.keyspace.tell_waiters(context.database, key);
    }
    context.keyspace.tell_trackers(key);
    if is_new {
        context.notify(EventClasses::STREAM, "xgroup-createconsumer", key);
    }
    Ok(())
}

/// The arguments of XAUTOCLAIM.
struct Search {
    min_idle_ms: i64,
    start: StreamId,
    count: usize,
    just_id: bool,
}

/// XAUTOCLAIM's default COUNT.
const AUTOCLAIM_COUNT_DEFAULT: usize = 100;

/// Pending entries to examine per requested entry. This keeps a call short even if few are idle.
const AUTOCLAIM_ATTEMPTS_PER_COUNT: usize = 10;

/// The maximum COUNT, as in Redis.
const AUTOCLAIM_COUNT_MAX: i64 = i64::MAX / 16;

impl Search {
    fn parse(args: &[&[u8]]) -> Result<Self> {
        let min_idle_ms = number(args[0], "ERR Invalid min-idle-time argument for XAUTOCLAIM")?;
        let start = parse_start(args[1])?;
        let mut search =
            Self { min_idle_ms, start, count: AUTOCLAIM_COUNT_DEFAULT, just_id: false };
        let mut rest = &args[2..];
        while let Some((arg, tail)) = rest.split_first() {
            rest = match tail {
                [count, tail @ ..] if is_word(arg, "COUNT") => {
                    let count = number(count, "ERR COUNT must be > 0")?;
                    if !(1..=AUTOCLAIM_COUNT_MAX).contains(&count) {
                        return Err(CommandError::text("ERR COUNT must be > 0"));
                    }
                    search.count = usize::try_from(count).unwrap_or(usize::MAX);
                    tail
                }
                _ if is_word(arg, "JUSTID") => {
                    search.just_id = true;
                    tail
                }
                _ => return Err(CommandError::Syntax),
            };
        }
        Ok(search)
    }
}

pub(super) fn xautoclaim(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, name, now_ms) = (arguments[0], arguments[1], context.now_ms);
    let search = Search::parse(&arguments[3..])?;
    drain::admit(context, [key, name, arguments[2]], 0, false)?;
    let stream = context.keyspace.change_quietly::<Stream>(context.database, key)?;
    let found = stream.and_then(|Stream { log, groups, .. }| Some((log, groups.get_mut(name)?)));
    let Some((log, group)) = found else {
        context.keyspace.peek_or_miss(context.database, key);
        return Err(no_group(key, name, ""));
    };
    let (consumer, is_new) = group.see_consumer(arguments[2], now_ms);
    let attempts = search.count.saturating_mul(AUTOCLAIM_ATTEMPTS_PER_COUNT);
    let (mut claimed, mut deleted) = (Vec::new(), Vec::new());
    let mut next = None;
    for (tried, (id, delivery)) in group.pending(search.start..=StreamId::MAX).enumerate() {
        if tried == attempts || claimed.len() + deleted.len() == search.count {
            next = Some(id);
            break;
        }
        context.request.work.add(2);
        match log.get(id) {
            None => deleted.push(id),
            Some(entry) if is_idle(delivery, search.min_idle_ms, now_ms) => {
                claimed.push((entry, delivery.count));
            }
            Some(_) => {}
        }
    }
    context.reply.array(3);
    write_id(context.reply, next.unwrap_or(StreamId::MIN));
    context.reply.array(claimed.len());
    if !claimed.is_empty() {
        group.set_active(&consumer, now_ms);
    }
    for (entry, count) in claimed {
        let count = if search.just_id { count } else { one_more(count) };
        let consumer = Name::clone(&consumer);
        group.deliver(entry.id, Delivery { consumer, at_ms: now_ms, count });
        write_claimed(context.reply, &entry, search.just_id);
    }
    context.reply.array(deleted.len());
    for id in deleted {
        group.acknowledge(id);
        write_id(context.reply, id);
    }
    context.keyspace.tell_trackers(key);
    if is_new {
        context.notify(EventClasses::STREAM, "xgroup-createconsumer", key);
    }
    Ok(())
}
