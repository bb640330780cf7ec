//! Applies the units of a migration at its target. Their payloads are untrusted.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use rkyv::rend::u32_le;

use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::deadline::StoredDeadline;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::unsigned;
use crate::engine::base::records::{Malformed, Words};
use crate::engine::base::reply::{Reply, ReplyBound};
use crate::engine::base::work::Work;
use crate::engine::command::batch::Command;
use crate::engine::command::{keys_of, lookup, spec};
use crate::engine::export::effects::Effects;
use crate::engine::export::records::{CONTINUES, FIRST, Head, Kind, Partial};
use crate::engine::export::stored::Stored;
use crate::engine::export::transfer::LACKS_MEMORY;
use crate::engine::export::transfer::payload::{
    self, DATE, GRANT, MARK, RECORDS, REPLAY, STORED, TOKEN,
};
use crate::engine::handlers::Context;
use crate::engine::keyspace::{Deadline, Keyspace, Place, Unusable};
use crate::engine::state::locks::is_owned;
use crate::engine::types::expiring::Expiring;
use crate::engine::types::hash::Hash;
use crate::engine::types::json::dialect::Dialect;
use crate::engine::types::set::Set;
use crate::engine::types::value::{Value, ValueRef};
use crate::level::{Feature, Level};
use crate::numbers::Millis;
use crate::shard::{self, JobId, Progress, Refusal, Request};

/// The progress is published to the node at this interval.
const PROGRESS_INTERVAL_MS: Millis = 200;

/// The data that a word of a record's shape typically adds, and at most.
const BYTES_PER_WORD: usize = 16;
const BYTES_PER_WORD_MAX: usize = 64;

/// Above any time or token of a real source. It leaves room to add to them.
pub(super) const NUMBER_MAX: u64 = 1 << 62;

/// Why the copy must be discarded.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("the target shard received a malformed unit")]
    Malformed,
    #[error("{LACKS_MEMORY} for the rest of the keys")]
    Memory,
    #[error("a change has another result at the target shard: {0}")]
    Diverged(String),
    #[error("the target shard has no database {0}; all shards need the same 'databases'")]
    NoDatabase(u8),
    #[error("the target shard has dropped a compression dictionary of the source; try again")]
    NoDictionary,
}

impl From<Malformed> for Failure {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

type Result<T = ()> = std::result::Result<T, Failure>;

/// The state of one unit.
struct Unit {
    /// The target's time.
    now_ms: Millis,
    expires_until_ms: Millis,
    progress: Progress,
    /// The last key is incomplete.
    is_open: bool,
}

impl Context<'_> {
    /// Applies a unit if it is the next of the incoming job. If it fails, the copy is discarded.
    pub(in crate::engine) fn receive_unit(
        &mut self,
        (id, number): (JobId, u64),
        payload: &[u8],
    ) -> std::result::Result<(), CommandError> {
        let shard = self.replicated.sharding.shard_mut().ok_or(Refusal::NotSharded)?;
        let status = *shard.status(id).ok_or(Refusal::NoSuchMigration)?;
        shard.admit_unit(id, number)?;
        let (now_ms, expires_until_ms) = (self.now_ms, status.expires_until_ms);
        let mut unit = Unit { now_ms, expires_until_ms, progress: status.progress, is_open: false };
        unit.progress.bytes += payload.len() as u64;

        let for_clients = self.keyspace.begin_unit();
        let result = catch_unwind(AssertUnwindSafe(|| self.run_operations(&mut unit, payload)));
        self.keyspace.end_unit(for_clients);
        self.now_ms = now_ms;

        match result {
            Ok(Ok(())) => {
                self.note_unit(id, &unit);
                Ok(())
            }
            Ok(Err(failure)) => {
                self.discard(id, failure.to_string());
                Err(CommandError::Text(format!("ERR {failure}").into()))
            }
            Err(panic) => {
                self.discard(id, CommandError::Panic.to_string());
                resume_unwind(panic)
            }
        }
    }

    fn discard(&mut self, id: JobId, reason: String) {
        let discarded = self
            .change_shard(|it| shard::apply_ignoring_layout(it, &Request::Discard { id, reason }));
        debug_assert!(discarded.is_ok(), "the unit was admitted");
    }

    fn note_unit(&mut self, id: JobId, unit: &Unit) {
        let Some(status) = self.replicated.sharding.shard_mut().and_then(|it| it.status_mut(id))
        else {
            return;
        };
        // If its first fields expired, an incomplete key would be gone when its next part arrives.
        status.expires_until_ms = if unit.is_open { 0 } else { unit.expires_until_ms };
        status.progress = unit.progress;
        self.keyspace.note_unit(status.expires_until_ms);
        if unit.now_ms >= status.updated_ms.saturating_add(PROGRESS_INTERVAL_MS) {
            status.updated_ms = unit.now_ms;
            self.local.changed.shard = true;
        }
    }

    fn run_operations(&mut self, unit: &mut Unit, mut rest: &[u8]) -> Result {
        let mut argv = Vec::new();
        while !rest.is_empty() {
            let count = payload::read_count(&mut rest).ok_or(Failure::Malformed)?;
            // The arguments are collected here, for the command, and to find its keys.
            if count > self.keyspace.ceiling().headroom(self.keyspace.memory()) / BYTES_PER_WORD_MAX
            {
                return Err(Failure::Memory);
            }
            argv.clear();
            for _ in 0..count {
                argv.push(payload::read_argument(&mut rest).ok_or(Failure::Malformed)?);
            }
            let before = self.keyspace.memory();
            self.run_operation(unit, &argv)?;
            self.review_incoming_locks();
            if self.keyspace.memory() > before && self.keyspace.room_for_incoming() == 0 {
                return Err(Failure::Memory);
            }
        }
        Ok(())
    }

    fn run_operation(&mut self, unit: &mut Unit, argv: &[&[u8]]) -> Result {
        let (database, argv) = match *argv {
            [Effects::IN, database, ref argv @ ..] if self.keyspace.layout().is_plain() => {
                (u8::try_from(number(database)?).or(Err(Failure::Malformed))?, argv)
            }
            _ => (0, argv),
        };
        check_database(self.keyspace, database)?;
        match *argv {
            [RECORDS, shape, blob] => {
                let stored = store_records(self.keyspace, self.level, shape, blob);
                self.keyspace.settle();
                unit.is_open = stored?;
            }
            [STORED, key, deadline, payload] if self.level.has(Feature::StoredPayloads) => {
                store_compressed(self.keyspace, (database, key), deadline, payload)?;
                unit.is_open = false;
            }
            [MARK, expires_until, keys, keys_total] => {
                unit.expires_until_ms = unsigned(expires_until).ok_or(Failure::Malformed)?;
                (unit.progress.keys, unit.progress.keys_total) =
                    (number(keys)?, number(keys_total)?);
            }
            [TOKEN, token] => self
                .replicated
                .locks
                .set_last_token(self.replicated.locks.last_token().max(number(token)?)),
            [DATE, date] if self.level.has(Feature::ClockSteps) => {
                self.date_backups_after(number(date)?);
            }
            [GRANT, key, owner, token, lease] => {
                let lease_ms = unsigned(lease).ok_or(Failure::Malformed)?;
                let end_ms = unit.now_ms.saturating_add(lease_ms).min(i64::MAX as u64);
                self.adopt_lock((database, SmallBytes::new(key)), owner, number(token)?, end_ms)?;
            }
            [Effects::ABSOLUTE, key, ref field @ ..] if self.level.has(Feature::ClockSteps) => {
                self.mark_absolute(database, key, field)?;
            }
            [REPLAY, time, has_failed, ref argv @ ..] => {
                self.run_effect(database, argv, number(time)?, number(has_failed)? != 0)?;
            }
            // Effects do not depend on the time, except that a past deadline would delete a key.
            _ => self.run_effect(database, argv, 0, false)?,
        }
        Ok(())
    }

    /// A slot is restored from the latest file that has it, so this shard's backups must outrank
    /// those of the source, whatever the two clocks have done.
    fn date_backups_after(&mut self, date_ms: Millis) {
        let own_ms = self.keyspace.backup_clock_ms();
        let lag_ms = date_ms.saturating_sub(self.replicated.history.backup_time(own_ms));
        if lag_ms > 0 {
            let log_ms = self.keyspace.log_clock_ms();
            self.keyspace.steps.set_backup_clock(own_ms + lag_ms + 1, log_ms);
        }
    }

    /// Drops the records of released locks now, because later in the unit their keys may come back,
    /// and after it they may seem expired although an extension is in flight.
    fn review_incoming_locks(&mut self) {
        if !self.keyspace.has_ready() {
            return;
        }
        for place in self.keyspace.take_ready() {
            match self.keyspace.is_incoming(place.0, &place.1) {
                true => self.replicated.locks.review(self.keyspace, &place),
                false => self.keyspace.tell_waiters(place.0, &place.1),
            }
        }
    }

    /// The session that held the lock stays behind, so the lock lasts until its lease ends.
    fn adopt_lock(&mut self, place: Place, owner: &[u8], token: u64, end_ms: Millis) -> Result {
        let (database, key) = (place.0, &*place.1);
        if !self.keyspace.is_incoming(database, key) || !is_owned(self.keyspace, &place, owner) {
            return Err(Failure::Malformed);
        }
        if self.keyspace.peek(database, key).is_some_and(|it| (1..end_ms).contains(&it.deadline_ms))
        {
            self.keyspace.set_deadline(database, key, Deadline::At(end_ms));
            self.keyspace.settle();
        }
        self.admit_lock(&place, owner).map_err(|error| Failure::Diverged(error.to_string()))?;
        let adopted = self.replicated.locks.adopt(self.keyspace, place, owner, token);
        adopted.map_err(|error| Failure::Diverged(error.to_string()))
    }

    fn mark_absolute(&mut self, database: u8, key: &[u8], field: &[&[u8]]) -> Result {
        if !self.keyspace.is_incoming(database, key) {
            return Err(Failure::Malformed);
        }
        let Some(entry) = self.keyspace.peek(database, key) else { return Ok(()) };
        match (field, entry.value, entry.deadline_ms) {
            ([], _, 0) => {}
            ([], _, at_ms) => {
                _ = self.keyspace.set_deadline(database, key, Deadline::Absolute(at_ms))
            }
            ([field], ValueRef::Hash(_) | ValueRef::CompressedHash(_), _) => {
                mark_field::<Hash>(self.keyspace, database, key, field)
            }
            ([field], ValueRef::Set(_), _) => {
                mark_field::<Set>(self.keyspace, database, key, field)
            }
            _ => return Err(Failure::Malformed),
        }
        self.keyspace.settle();
        Ok(())
    }

    fn run_effect(
        &mut self,
        database: u8,
        argv: &[&[u8]],
        now_ms: Millis,
        must_fail: bool,
    ) -> Result {
        let id = argv.first().and_then(|name| lookup(name)).ok_or(Failure::Malformed)?;
        // MOVE itself checks that the key stays in its slot.
        let is_move = spec(id).name == "move" && self.keyspace.layout().is_plain();
        let keys = (is_move || spec(id).is_allowed_in_migration()).then(|| keys_of(spec(id), argv));
        let is_incoming = |at: &usize| self.keyspace.is_incoming(database, argv[*at]);
        if !keys.is_some_and(|keys| !keys.is_empty() && keys.iter().all(is_incoming)) {
            return Err(Failure::Malformed);
        }
        let mut reply = Reply::default();
        // Errors are written regardless.
        reply.set_bound(ReplyBound::Discard);
        (self.now_ms, self.request.work) = (now_ms, Work::default());
        (self.request.json_dialect, self.request.is_migrated) = (Some(Dialect::Mayfly), true);
        self.call(&Command::new(id, database, argv[1..].iter().copied().collect()), &mut reply);
        (self.request.json_dialect, self.request.is_migrated) = (None, false);
        let error = reply.buffer.strip_prefix(b"-").map(String::from_utf8_lossy);
        match error {
            _ if error.is_some() == must_fail => Ok(()),
            Some(error) if error.starts_with("OOM") => Err(Failure::Memory),
            error => {
                let result = error.as_deref().map_or("OK", str::trim_end);
                Err(Failure::Diverged(format!("{}: {result}", spec(id).name)))
            }
        }
    }
}

fn mark_field<K: Expiring>(keyspace: &mut Keyspace, database: u8, key: &[u8], field: &[u8]) {
    _ = keyspace.change_expiring(database, key, |value: &mut K| {
        value
            .deadline(field)
            .map(|at_ms| value.store_deadline(field, StoredDeadline::new(at_ms, true)))
    });
}

fn check_database(keyspace: &Keyspace, database: u8) -> Result {
    match (keyspace.layout().has(database), keyspace.has_database(database)) {
        (false, _) => Err(Failure::Malformed),
        (true, false) => Err(Failure::NoDatabase(database)),
        (true, true) => Ok(()),
    }
}

fn number(digits: &[u8]) -> Result<u64> {
    unsigned(digits).filter(|number| *number <= NUMBER_MAX).ok_or(Failure::Malformed)
}

fn store_compressed(
    keyspace: &mut Keyspace,
    (database, key): (u8, &[u8]),
    deadline: &[u8],
    payload: &[u8],
) -> Result {
    let deadline = u64::from_le_bytes(deadline.try_into().or(Err(Failure::Malformed))?);
    let stored = Stored::decode(payload).filter(|_| keyspace.is_incoming(database, key));
    let (stored, room) = (stored.ok_or(Failure::Malformed)?, keyspace.room_for_incoming());
    let headroom = keyspace.ceiling().headroom(keyspace.memory());
    if payload.len() > room || 2 * payload.len() > headroom {
        return Err(Failure::Memory);
    }
    let value = keyspace.adopt(database, stored, room.min(headroom)).map_err(|it| match it {
        Unusable::NoDictionary => Failure::NoDictionary,
        Unusable::Invalid => Failure::Malformed,
        Unusable::TooLarge => Failure::Memory,
    })?;
    keyspace.store(database, key, value, StoredDeadline::from_bits(deadline).into());
    keyspace.settle();
    Ok(())
}

/// Returns whether the last key continues in a later record.
fn store_records(keyspace: &mut Keyspace, level: Level, shape: &[u8], blob: &[u8]) -> Result<bool> {
    let (shape, []) = shape.as_chunks() else { return Err(Failure::Malformed) };
    let headroom = keyspace.ceiling().headroom(keyspace.memory());
    // Checking in advance keeps a cache from evicting keys for a copy that is then discarded.
    if blob.len() + shape.len() * BYTES_PER_WORD > keyspace.room_for_incoming()
        || 2 * blob.len() + shape.len() * BYTES_PER_WORD_MAX > headroom
    {
        return Err(Failure::Memory);
    }
    let shape: Vec<u32_le> = shape.iter().map(|arg| u32::from_le_bytes(*arg).into()).collect();
    let (mut args, mut is_open) = (Words { shape: &shape, blob }, false);
    while !args.shape.is_empty() {
        let head = Head::read(&mut args)?;
        is_open = head.flags & CONTINUES != 0;
        store_record(keyspace, level, head, &mut args, headroom)?;
    }
    if args.blob.is_empty() { Ok(is_open) } else { Err(Failure::Malformed) }
}

#[inline]
fn store_record(
    keyspace: &mut Keyspace,
    level: Level,
    Head { kind, database, flags }: Head,
    words: &mut Words<'_>,
    headroom: usize,
) -> Result {
    let (key, deadline, _version) = (words.bytes()?, words.number()?, words.number()?);
    check_database(keyspace, database)?;
    let is_known = deadline <= i64::MAX as u64 || level.has(Feature::ClockSteps);
    if !keyspace.is_incoming(database, key) || !is_known {
        return Err(Failure::Malformed);
    }
    let deadline = StoredDeadline::from_bits(deadline).into();
    let (mut partial, items) = (Partial::begin(kind, words)?, words.word()?);
    if (kind, flags, items) == (Kind::STRING, FIRST, 1) {
        keyspace.store_string(database, key, words.bytes()?, deadline);
        return Ok(());
    }
    if flags & FIRST == 0 {
        let value = keyspace.take_incomplete(database, key).ok_or(Failure::Malformed)?;
        // A string is copied when its buffer grows, and when it is complete.
        if matches!(&value, Value::String(string) if string.len() > headroom) {
            return Err(Failure::Memory);
        }
        partial.resume(value)?;
    }
    partial.read_items(items, words)?;
    let value = partial.end(flags & CONTINUES == 0)?;
    keyspace.store(database, key, value, deadline);
    Ok(())
}
