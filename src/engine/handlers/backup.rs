//! Records backups, restores and flushes in the replicated history.

use super::Context;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::unsigned;
use crate::engine::export::rdb::facts::Database;
use crate::engine::state::flushes::{Flush, FlushKind};
use crate::engine::state::history::Lineage;
use crate::shard::SlotSet;

/// Leaves room for more fencing tokens below the largest integer reply.
const ARGUMENT_MAX: u64 = 1 << 62;

/// Enough for any set of slots.
const LINEAGE_BYTES_MAX: usize = 128 << 10;

/// RAFT.SETTING BACKUP, with `STARTED`, `EVERY milliseconds`, `SAVED`, `RESTORED time token`,
/// `LINEAGE text` or `ACCEPTED`.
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
        [b"LINEAGE", text] => {
            let text = str::from_utf8(text).ok().filter(|it| it.len() <= LINEAGE_BYTES_MAX);
            *context.replicated.lineage =
                text.and_then(Lineage::decode).ok_or(CommandError::Syntax)?;
        }
        [b"ACCEPTED"] => {
            context.replicated.lineage.missing = SlotSet::default();
        }
        _ => return Err(CommandError::Syntax),
    }
    context.local.changed.history = true;
    context.reply.ok();
    Ok(())
}

impl Context<'_> {
    /// Records that a database is about to be flushed, unless it is empty.
    pub(super) fn record_flush(&mut self, database: u8, kind: FlushKind) {
        let Some(flushed) = Database::of(self.keyspace, self.settings, database) else { return };
        let user = self.request.user.as_ref().map(|it| Flush::user_name(&it.name));
        self.replicated.flushes.add(Flush {
            database,
            kind,
            time_ms: self.replicated.history.backup_time(self.keyspace.backup_clock_ms()),
            index: self.keyspace.entry_index(),
            keys: flushed.keys,
            volatile: flushed.volatile,
            is_cache: flushed.is_cache,
            is_refilled: false,
            user: user.unwrap_or_default(),
        });
    }
}
