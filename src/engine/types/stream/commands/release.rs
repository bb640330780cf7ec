//! XNACK: a consumer releases pending entries for others to claim.

use super::{Result, drain, no_group, parse_id, split_ids};
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::integer;
use crate::engine::handlers::Context;
use crate::engine::types::stream::{DELIVERIES_MAX, Stream, StreamId};

/// Why the entries are released.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// The consumer did not process them, so the delivery is not counted.
    Silent,
    /// The consumer failed to process them.
    Fail,
    /// No consumer can process them.
    Fatal,
}

struct Request {
    mode: Mode,
    ids: Vec<StreamId>,
    /// The delivery count to set, overriding the mode.
    retry_count: Option<u64>,
    /// Also add entries that are not pending.
    force: bool,
}

impl Request {
    /// `args` starts with the mode.
    fn parse(args: &[&[u8]]) -> Result<Self> {
        let mode = match args[0] {
            arg if is_word(arg, "SILENT") => Mode::Silent,
            arg if is_word(arg, "FAIL") => Mode::Fail,
            arg if is_word(arg, "FATAL") => Mode::Fatal,
            _ => return Err(CommandError::text("ERR mode must be SILENT, FAIL, or FATAL")),
        };
        let (mut ids, mut retry_count, mut force) = (None, None, false);
        let mut rest = &args[1..];
        while let Some((arg, tail)) = rest.split_first() {
            rest = match tail {
                [count, tail @ ..] if is_word(arg, "IDS") => {
                    let errors = [
                        "ERR numids must be a positive integer",
                        "ERR number of IDs doesn't match numids",
                    ];
                    let (these, tail) = split_ids(count, tail, errors)?;
                    ids = Some(these);
                    tail
                }
                [count, tail @ ..] if is_word(arg, "RETRYCOUNT") => {
                    let count = u64::try_from(integer(count)?);
                    retry_count = Some(count.map_err(|_| {
                        CommandError::text("ERR Invalid RETRYCOUNT value, must be >= 0")
                    })?);
                    tail
                }
                _ if is_word(arg, "FORCE") => {
                    force = true;
                    tail
                }
                _ => {
                    let shown = String::from_utf8_lossy(arg);
                    let text = format!("ERR Unrecognized XNACK option '{shown}'");
                    return Err(CommandError::Text(text.into()));
                }
            };
        }
        let ids = ids.ok_or(CommandError::text("ERR syntax error, expected IDS keyword"))?;
        let ids = ids.iter().map(|id| parse_id(id, 0)).collect::<Result<_>>()?;
        Ok(Self { mode, ids, retry_count, force })
    }

    /// The new delivery count for an entry that has been delivered `count` times.
    fn count_after(&self, count: u64) -> u64 {
        self.retry_count.unwrap_or(match self.mode {
            Mode::Silent => count.saturating_sub(1),
            Mode::Fail => count,
            Mode::Fatal => DELIVERIES_MAX,
        })
    }
}

pub(super) fn xnack(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, name) = (arguments[0], arguments[1]);
    drain::admit_forced(context, [key, name], || {
        Request::parse(&arguments[2..]).ok().filter(|it| it.force).map(|it| it.ids)
    })?;
    let stream = context.keyspace.change_quietly::<Stream>(context.database, key)?;
    let found = stream.and_then(|Stream { log, groups, .. }| Some((log, groups.get_mut(name)?)));
    let Some((log, group)) = found else { return Err(no_group(key, name, "")) };
    let request = Request::parse(&arguments[2..])?;
    let mut released = 0;
    for id in &request.ids {
        let count = match group.delivery(*id) {
            Some(delivery) => delivery.count,
            None if request.force && log.get(*id).is_some() => 0,
            None => continue,
        };
        group.release(*id, request.count_after(count));
        released += 1;
    }
    if released > 0 {
        context.keyspace.tell_waiters(context.database, key);
        context.keyspace.tell_trackers(key);
    }
    context.reply.count(released);
    Ok(())
}
