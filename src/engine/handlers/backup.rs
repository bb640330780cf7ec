//! Records backups and restores in the replicated history.

use super::Context;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::unsigned;

/// Leaves room for more fencing tokens below the largest integer reply.
const ARGUMENT_MAX: u64 = 1 << 62;

/// RAFT.SETTING BACKUP, with `STARTED`, `EVERY milliseconds`, `SAVED` or `RESTORED time token`.
pub(super) fn record(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    let number =
        |text| unsigned(text).filter(|it| *it < ARGUMENT_MAX).ok_or(CommandError::NotInteger);
    match *arguments {
        [b"EVERY", interval] => context.replicated.history.interval_ms = number(interval)?,
        // The entry advances the clock of an idle cluster, which dates the backup.
        [b"STARTED"] => {}
        [b"SAVED"] => {
            context.replicated.history.saved_ms = context.now_ms;
            context.replicated.history.saves += 1;
        }
        [b"RESTORED", time, token] => {
            let (time_ms, token) = (number(time)?, number(token)?);
            context.replicated.history.restored_ms =
                if time_ms == 0 { context.now_ms } else { time_ms };
            context
                .replicated
                .locks
                .set_last_token(context.replicated.locks.last_token().max(token));
        }
        _ => return Err(CommandError::Syntax),
    }
    context.reply.ok();
    Ok(())
}
