//! Leadership transfer through Redis's commands: FAILOVER on any member, or CLUSTER FAILOVER on the
//! member that should take over. Both reply when the transfer is complete, whereas Redis replies
//! when it starts.

use super::{Arguments, Outcome, admin, is_keyword};
use crate::engine::base::error::CommandError;
use crate::engine::base::number::integer;
use crate::node::shared::mail::{AdminCommand, FailoverTarget};
use crate::numbers::Millis;

/// FAILOVER `[TO host port [FORCE]] [ABORT] [TIMEOUT milliseconds]`
///
/// In Redis, FORCE discards the writes that the target still lacks at the timeout. Here it has no
/// effect, because a member that lacks committed entries cannot be elected.
pub(crate) fn failover(arguments: Arguments<'_, '_>) -> Result<Outcome, CommandError> {
    let (mut target, mut timeout_ms) = (None, None);
    let (mut force, mut abort) = (false, false);
    let mut remaining = arguments;
    while let [argument, rest @ ..] = remaining {
        remaining = match rest {
            [milliseconds, rest @ ..]
                if is_keyword(argument, "TIMEOUT") && timeout_ms.is_none() =>
            {
                timeout_ms = Some(timeout(milliseconds)?);
                rest
            }
            [host, port, rest @ ..] if is_keyword(argument, "TO") && target.is_none() => {
                let host = String::from_utf8_lossy(host).into_owned();
                target = Some(FailoverTarget { host, port: integer(port)? });
                rest
            }
            _ if is_keyword(argument, "FORCE") && !force => {
                force = true;
                rest
            }
            _ if is_keyword(argument, "ABORT") && !abort && arguments.len() == 1 => {
                abort = true;
                rest
            }
            _ => return Err(CommandError::Syntax),
        };
    }
    if abort {
        return Ok(admin(AdminCommand::AbortFailover));
    }
    if force && (target.is_none() || timeout_ms.is_none()) {
        return Err(CommandError::text(
            "ERR FAILOVER with force option requires both a timeout and target HOST and IP.",
        ));
    }
    Ok(admin(AdminCommand::Failover { target, timeout_ms }))
}

fn timeout(argument: &[u8]) -> Result<Millis, CommandError> {
    let refusal = CommandError::text("ERR FAILOVER timeout must be greater than 0");
    u64::try_from(integer(argument)?).ok().filter(|timeout| *timeout > 0).ok_or(refusal)
}

/// CLUSTER FAILOVER `[FORCE | TAKEOVER]`
///
/// Without an option, the leader transfers leadership once this node has caught up. With either
/// option, this node starts an election immediately and skips pre-vote, since the leader may be
/// down.
pub(crate) fn cluster_failover(arguments: Arguments<'_, '_>) -> Result<Outcome, CommandError> {
    let force = match arguments {
        [] => false,
        [argument] if is_keyword(argument, "FORCE") || is_keyword(argument, "TAKEOVER") => true,
        _ => return Err(CommandError::Syntax),
    };
    Ok(admin(AdminCommand::TakeOver { force }))
}
