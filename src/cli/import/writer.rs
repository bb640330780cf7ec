//! Writes keys to the cluster, each one atomically.
//!
//! Small keys are pipelined with RESTORE, which is safe to repeat. The shards run one batch while
//! the next is read.
//!
//! A key in several parts is built under a temporary name and then renamed. Appending a part is not
//! safe to repeat, so if the outcome is unknown, that key is read and built again under a new name.

use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use super::cluster::{Cluster, Sent};
use super::dictionaries::Carriers;
use super::files::{Visit, has_expiring_elements};
use super::options::Existing;
use super::store::{BATCH_KEYS, KeySet, Request, Store, quote};
use crate::base::limits::ATTACHMENT_KEPT_MS;
use crate::cli::job::{Error, Result, count, random_id};
use crate::client::{self, Reply};
use crate::engine::base::rdb::OVERSIZED_BYTES;
use crate::engine::base::slot::key_slot;
use crate::engine::export::rdb::file::{PART_BYTES, Part};
use crate::engine::export::stored::NO_DICTIONARY;
use crate::numbers::Millis;
use crate::shard::SLOT_COUNT;

pub(crate) const TEMPORARY_PREFIX: &str = "mayfly-partial-key:";

/// How often a key in several parts is started.
const ATTEMPTS: usize = 5;

/// How long OOM errors are retried. Deleted keys are freed in the background, and followers keep
/// a huge part for a while.
const OOM_TIMEOUT: Duration = Duration::from_millis(2 * ATTACHMENT_KEPT_MS);

/// RAFT.EXTEND applies its deadline only to a key that it has to create. This one, in the year
/// 3084, therefore shows that the earlier parts were evicted or flushed.
const RECREATED_MS: Millis = 1 << 45;

/// PEXPIRETIME's reply for a key that does not exist.
const MISSING: Reply = Reply::Integer(-2);

/// A hash tag for each slot.
static TAGS: LazyLock<Vec<u32>> = LazyLock::new(|| {
    let mut tags = vec![0; SLOT_COUNT.into()];
    (0..1 << 17).for_each(|tag: u32| tags[usize::from(key_slot(tag.to_string().as_bytes()))] = tag);
    tags
});

pub(crate) struct Writer<'t, 'a> {
    pub(crate) target: &'t mut Cluster<'a>,
    replaces: bool,
    /// There may be no room for two versions of a large key, so the old one is deleted first.
    pub(crate) deletes_first: bool,
    /// The key that was deleted for that, until it is written.
    deleted: Option<Vec<u8>>,
    /// The database of `batch`, `in_flight` and `temporary`.
    database: u64,
    batch: Vec<Request>,
    batch_bytes: usize,
    /// The batch before it. `target` cannot be used until that is [settled](Self::settle).
    in_flight: Option<(Vec<Request>, Sent)>,
    temporary: Option<Temporary>,
    /// The databases that have no temporary keys of earlier runs.
    swept: BTreeSet<u64>,
    carriers: Carriers,
    expected: u64,
    pub(crate) written: u64,
    /// The keys that were left alone because they exist, or are held locks.
    pub(crate) kept: KeySet,
}

struct Temporary {
    name: Vec<u8>,
    /// The reply to PEXPIRETIME after the last part.
    deadline: Reply,
}

impl<'t, 'a> Writer<'t, 'a> {
    pub(crate) fn begin(
        target: &'t mut Cluster<'a>,
        existing: Existing,
        expected: u64,
    ) -> Result<Self> {
        if existing == Existing::Flush {
            target.call_all(&[b"FLUSHALL"])?;
        }
        Ok(Self {
            carriers: Carriers::of(target)?,
            target,
            replaces: existing != Existing::Keep,
            deletes_first: false,
            deleted: None,
            database: 0,
            batch: Vec::new(),
            batch_bytes: 0,
            in_flight: None,
            temporary: None,
            swept: BTreeSet::new(),
            expected,
            written: 0,
            kept: KeySet::default(),
        })
    }

    pub(crate) fn load_library(&mut self, code: &[u8]) -> Result {
        let options: &[&[u8]] = if self.replaces { &[b"REPLACE", code] } else { &[code] };
        for shard in 0..self.target.shards().len() {
            match self.target.call(shard, &[&[&b"FUNCTION"[..], b"LOAD"], options].concat()) {
                Err(Error::Failed(why)) if !self.replaces && why.contains("already exists") => {}
                outcome => drop(outcome?),
            }
        }
        Ok(())
    }

    /// Writes the keys that `read` yields. It must yield the same ones each time it is called.
    pub(crate) fn write(&mut self, read: &dyn Fn(Visit<'_>) -> Result) -> Result {
        let (mut done, mut attempts) = (0, 0);
        loop {
            let mut position = 0u64;
            let outcome = read(&mut |part, is_last| {
                if position == done {
                    self.put(&part, is_last)?;
                    if is_last {
                        (done, attempts) = (done + 1, 0);
                    }
                }
                position += u64::from(is_last);
                Ok(())
            });
            let outcome = outcome.and_then(|()| self.send_batch()).and(self.settle());
            let discarded = self.discard();
            attempts += 1;
            match outcome.and(discarded) {
                Err(Error::Pending(_)) if attempts < ATTEMPTS => self.target.read_slots()?,
                Err(Error::Pending(why) | Error::Failed(why)) => {
                    let mut done = format!("writing {}", count(self.written, "key"));
                    if let Some(key) = &self.deleted {
                        done += &format!(" and deleting the old version of {}", quote(key));
                    }
                    return Err(Error::Failed(format!("stopped after {done}: {why}")));
                }
                outcome => return outcome,
            }
        }
    }

    fn put(&mut self, part: &Part, is_last: bool) -> Result {
        self.target.console.check_signals()?;
        if part.goes_on {
            return self.build(part, is_last);
        }
        let is_full = self.batch.len() >= BATCH_KEYS || self.batch_bytes >= PART_BYTES;
        if is_full || part.database != self.database {
            self.send_batch()?;
        }
        let needs_room = self.deletes_first && part.payload.len() >= OVERSIZED_BYTES;
        if part.database != self.database || !is_last || needs_room {
            self.settle()?;
            self.database = part.database;
        }
        if !is_last {
            return self.prepare(part).and_then(|()| self.build(part, false));
        }
        if needs_room && !self.make_way(part)? {
            return Ok(());
        }
        let converted = self.carriers.form(self.target, part).and_then(|it| part.in_form(it));
        let part = converted.as_ref().unwrap_or(part);
        let deadline_ms = part.deadline_ms.unwrap_or(0);
        let request = Request::store(part, &part.key, deadline_ms, self.replaces);
        self.batch.push(request.keeping_lock().keeping_relative(part, self.target.level).sized());
        self.batch_bytes += part.key.len() + part.payload.len();
        Ok(())
    }

    fn send_batch(&mut self) -> Result {
        self.settle()?;
        // RESTORE of an expired key would delete a newer key of that name.
        let deadlines = self.batch.iter().map(|it| (it.key(), it.deadline_ms));
        let mut expired = self.target.have_passed(self.database, deadlines)?.into_iter();
        self.batch.retain(|_| expired.next() == Some(false));
        let sent = self.target.send(self.database, &self.batch);
        (self.in_flight, self.batch_bytes) = (Some((std::mem::take(&mut self.batch), sent)), 0);
        Ok(())
    }

    /// Waits for the batch in flight, and repeats the requests that have not succeeded.
    fn settle(&mut self) -> Result {
        let Some((mut batch, sent)) = self.in_flight.take() else { return Ok(()) };
        let mut received = match self.target.receive(sent) {
            Err(Error::Pending(_)) => None,
            replies => Some(replies?),
        };
        let since = Instant::now();
        while !batch.is_empty() {
            let replies =
                received.take().map_or_else(|| self.target.run(self.database, &batch), Ok)?;
            let (mut refusal, mut resent) = (None, BTreeSet::new());
            for (mut request, reply) in std::mem::take(&mut batch).into_iter().zip(replies) {
                match reply {
                    Reply::Error(why) if why.starts_with("BUSYKEY") => {
                        self.kept.insert(self.database, request.key());
                    }
                    // The key that brought it was skipped, or is gone.
                    Reply::Error(why)
                        if why == NO_DICTIONARY
                            && let Some(id) = request.dictionary.as_ref().map(|it| it.id()) =>
                    {
                        if resent.insert(id) {
                            request.add_dictionary();
                        }
                        batch.push(request);
                    }
                    Reply::Error(why) => {
                        if !request.allow_overshoot(&why) {
                            refusal.get_or_insert(why);
                        }
                        batch.push(request);
                    }
                    _ => self.written += 1,
                }
            }
            refusal.map_or(Ok(()), |why| self.wait_for_memory(batch[0].key(), &why, since))?;
        }
        self.deleted = None;
        self.show_progress();
        Ok(())
    }

    fn show_progress(&self) {
        let (done, all) = (self.written + self.kept.count(), self.expected.max(1));
        self.target.console.show_progress(done.min(all), all, &format!("{done} of {all} keys"));
    }

    /// Fails unless a refused write is worth another attempt.
    fn wait_for_memory(&self, key: &[u8], why: &str, since: Instant) -> Result {
        match why.starts_with("OOM") {
            true if since.elapsed() < OOM_TIMEOUT => self.target.console.pause(),
            true => Err(Error::Failed(format!("the data does not fit into memory: {why}"))),
            false => Err(Error::Failed(format!("cannot write key {}: {why}", quote(key)))),
        }
    }

    /// Runs a request at most once. Errors name `key`.
    fn send(&mut self, key: &[u8], request: Request) -> Result<Reply> {
        let (since, mut requests) = (Instant::now(), [request]);
        loop {
            match self.target.run_once(self.database, &requests)?.remove(0) {
                Reply::Error(why) if why.ends_with("no such key") => return Err(vanished(key)),
                Reply::Error(why) if requests[0].allow_overshoot(&why) => {}
                Reply::Error(why) => self.wait_for_memory(key, &why, since)?,
                reply => return Ok(reply),
            }
        }
    }

    /// Chooses a temporary name, if the key is to be written.
    fn prepare(&mut self, part: &Part) -> Result {
        self.sweep()?;
        if self.make_way(part)? {
            self.temporary =
                Some(Temporary { name: temporary_name(&part.key)?, deadline: MISSING });
        }
        Ok(())
    }

    /// Deletes the old version of a large key if there is no room for both. Returns false instead
    /// if the key has expired or is to be left alone.
    fn make_way(&mut self, Part { key, deadline_ms, .. }: &Part) -> Result<bool> {
        if self.target.have_passed(self.database, [(&key[..], *deadline_ms)])? == [true] {
            return Ok(false);
        }
        let is_lock = self.replaces && self.is_lock(key)?;
        let mut call = |command| self.target.each(self.database, command, &[key.to_vec()]);
        if is_lock || !self.replaces && call("EXISTS")? == [Reply::Integer(1)] {
            self.kept.insert(self.database, key);
            return Ok(false);
        }
        if self.replaces && self.deletes_first && call("UNLINK")? == [Reply::Integer(1)] {
            self.deleted = Some(key.clone());
        }
        Ok(true)
    }

    /// RENAME has no KEEPLOCK. RESTORE checks that before it rejects this empty payload.
    fn is_lock(&mut self, key: &[u8]) -> Result<bool> {
        let probe = Request::new("RAFT.RESTORE", key, &[b"0", b"", b"REPLACE", b"KEEPLOCK"]);
        let replies = self.target.run(self.database, &[probe])?;
        Ok(matches!(&replies[..], [Reply::Error(why)] if why.starts_with("BUSYKEY")))
    }

    /// Deletes what a killed run has left behind, if DELMATCH is allowed.
    fn sweep(&mut self) -> Result {
        let (database, target) = (self.database, &mut *self.target);
        if self.swept.insert(database) {
            let pattern = format!("{TEMPORARY_PREFIX}*");
            let request = [client::encode(&[b"DELMATCH", pattern.as_bytes()])];
            for at in 0..target.shards().len() {
                target.console.persist(|| target.at(at, |it| it.pipeline(database, &request)))?;
            }
        }
        Ok(())
    }

    fn build(&mut self, part: &Part, is_last: bool) -> Result {
        let Some(Temporary { name, deadline }) = &self.temporary else { return Ok(()) };
        let (key, name, before) = (&part.key, name.clone(), deadline.clone());
        let deadline_ms = if part.goes_on { RECREATED_MS } else { 0 };
        self.send(key, Request::store(part, &name, deadline_ms, true).sized())?;
        let deadline = self.send(key, Request::new("PEXPIRETIME", &name, &[]))?;
        let is_intact = match deadline {
            MISSING => has_expiring_elements(part),
            _ => before == MISSING || before == deadline,
        };
        if !is_intact {
            return Err(vanished(key));
        }
        if is_last && deadline != MISSING {
            self.publish(part, &name)?;
        }
        self.temporary = (!is_last).then_some(Temporary { name, deadline });
        self.show_progress();
        Ok(())
    }

    fn publish(&mut self, Part { key, deadline_ms, .. }: &Part, name: &[u8]) -> Result {
        let expiry = match deadline_ms {
            Some(at_ms) => Request::new("PEXPIREAT", name, &[at_ms.to_string().as_bytes()]),
            None => Request::new("PERSIST", name, &[]),
        };
        self.send(key, expiry)?;
        let rename = if self.replaces { "RENAME" } else { "RENAMENX" };
        if self.send(key, Request::new(rename, name, &[key]))? == Reply::Integer(0) {
            self.kept.insert(self.database, key);
            return self.discard();
        }
        (self.written, self.deleted) = (self.written + 1, None);
        Ok(())
    }

    fn discard(&mut self) -> Result {
        let Some(Temporary { name, .. }) = self.temporary.take() else { return Ok(()) };
        self.target.each(self.database, "UNLINK", &[name]).map(drop)
    }
}

impl Drop for Writer<'_, '_> {
    fn drop(&mut self) {
        self.target.console.end_progress();
    }
}

/// A new name in the slot of `key`.
pub(super) fn temporary_name(key: &[u8]) -> Result<Vec<u8>> {
    let (id, tag) = (random_id()?, TAGS[usize::from(key_slot(key))]);
    Ok(format!("{TEMPORARY_PREFIX}{id:032x}{{{tag}}}").into_bytes())
}

fn vanished(key: &[u8]) -> Error {
    Error::Pending(format!("key {} was evicted or deleted while it was being written", quote(key)))
}

#[test]
fn every_slot_has_a_tag() {
    assert!(TAGS.iter().map(|tag| key_slot(tag.to_string().as_bytes())).eq(0..SLOT_COUNT));
}
