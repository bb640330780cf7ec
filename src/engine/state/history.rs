//! When the cluster was created, restored and backed up. This is replicated, so that it outlives
//! every process and all nodes report the same.

use rkyv::{Archive, Deserialize, Serialize};

use crate::engine::base::error::CommandError;
use crate::engine::base::number::unsigned;
use crate::engine::handlers::Context;
use crate::engine::keyspace::digest_of;
use crate::numbers::Millis;

/// Leaves room for more fencing tokens below the largest integer reply.
const ARGUMENT_MAX: u64 = 1 << 62;

/// Times are Unix times, or 0 for never. Everything is 0 below level 5. Snapshots hold this type,
/// so changing its layout needs a level.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct History {
    /// When the cluster reached level 5, which a new one does at once.
    pub created_ms: Millis,
    /// The time of the file that the cluster started from.
    pub restored_ms: Millis,
    /// When the last backup was safely on disk.
    pub saved_ms: Millis,
    pub saves: u64,
    /// The interval of scheduled backups, or 0 without a schedule.
    pub interval_ms: Millis,
}

impl History {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub fn digest(&self) -> u128 {
        if self.is_empty() { 0 } else { digest_of(self) }
    }

    /// The time to record in a backup. It is later than that of the file which the cluster started
    /// from, even if a power cut has set the clocks back.
    pub fn backup_time(&self, clock_ms: Millis) -> Millis {
        clock_ms + (self.restored_ms + 1).saturating_sub(self.created_ms)
    }
}

/// RAFT.SETTING BACKUP, with `STARTED`, `EVERY milliseconds`, `SAVED` or `RESTORED time token`.
pub(in crate::engine) fn record(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    let number =
        |text| unsigned(text).filter(|it| *it < ARGUMENT_MAX).ok_or(CommandError::NotInteger);
    match *arguments {
        [b"EVERY", interval] => context.history.interval_ms = number(interval)?,
        // The entry advances the clock of an idle cluster, which dates the backup.
        [b"STARTED"] => {}
        [b"SAVED"] => {
            context.history.saved_ms = context.now_ms;
            context.history.saves += 1;
        }
        [b"RESTORED", time, token] => {
            let (time_ms, token) = (number(time)?, number(token)?);
            context.history.restored_ms = if time_ms == 0 { context.now_ms } else { time_ms };
            context.locks.set_last_token(context.locks.last_token().max(token));
        }
        _ => return Err(CommandError::Syntax),
    }
    context.reply.ok();
    Ok(())
}
