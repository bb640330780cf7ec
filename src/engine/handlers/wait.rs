//! The arguments of WAIT and WAITAOF, which both clients and scripts can call.

use crate::engine::base::error::CommandError;
use crate::engine::base::number::{integer, parse_integer};
use crate::engine::base::reply::Reply;
use crate::numbers::Millis;

/// Parses the arguments of WAIT: the number of replicas and the timeout.
pub(crate) fn parse(arguments: &[&[u8]]) -> Result<(usize, Millis), CommandError> {
    let wanted = usize::try_from(integer(arguments[0])?).unwrap_or(0);
    Ok((wanted, timeout(arguments[1])?))
}

/// WAITAOF: no node has an append-only file.
pub(crate) fn wait_aof(arguments: &[&[u8]], reply: &mut Reply) -> Result<(), CommandError> {
    let local @ 0..=1 = integer(arguments[0])? else {
        return Err(CommandError::text("ERR value is out of range, value must between 0 and 1"));
    };
    if parse_integer(arguments[1]).is_none_or(|replicas| replicas < 0) {
        return Err(CommandError::MustBePositive);
    }
    timeout(arguments[2])?;
    if local > 0 {
        return Err(CommandError::text(
            "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.",
        ));
    }
    reply.array(2);
    reply.integer(0);
    reply.integer(0);
    Ok(())
}

fn timeout(argument: &[u8]) -> Result<Millis, CommandError> {
    let timeout_ms = parse_integer(argument)
        .ok_or(CommandError::text("ERR timeout is not an integer or out of range"))?;
    Millis::try_from(timeout_ms).map_err(|_| CommandError::text("ERR timeout is negative"))
}
