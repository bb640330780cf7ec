//! Loads the source's snapshot, which replaces the cluster's data.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use rkyv::util::AlignedVec;
use smallvec::SmallVec;

use super::POLL_INTERVAL;
use super::link::Link;
use super::preflight::{check_database, check_spread};
use super::propose::{Commands, Periodic, Proposer, id_of};
use super::session::SessionError;
use crate::base::attachment::{Attachment, AttachmentId};
use crate::base::limits::FRAME_BYTES_MAX;
use crate::engine::base::rdb::OVERSIZED_BYTES;
use crate::engine::base::slot::Layout;
use crate::engine::command::CommandId;
use crate::engine::export::rdb::file::{Feed, FileError, FileReader, Item, Part, SPREAD_DATABASES};
use crate::engine::export::stored::{Carrier, Form};
use crate::engine::keyspace::database_among;
use crate::engine::state::import::{Phase, Reached};
use crate::level::Feature;
use crate::node::memory::gauge;
use crate::node::shared::random_id;
use crate::shard::SlotSet;

/// Length of the mark that ends a snapshot whose size the source does not know in advance.
const MARK_BYTES: usize = 40;

/// How long the log may take to release an oversized part.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(3);

/// How the end of the snapshot is recognised.
enum End {
    Length(u64),
    Mark(Vec<u8>),
}

/// The part of a source's data that is imported.
pub(crate) struct Scope {
    /// `None` stands for all keys.
    pub(crate) slots: Option<SlotSet>,
    pub(crate) has_functions: bool,
    /// That of this cluster.
    pub(crate) layout: Layout,
    /// The source has only some hash slots.
    pub(crate) is_divided: bool,
}

impl Scope {
    pub(crate) const EVERYTHING: Self =
        Self { slots: None, has_functions: true, layout: Layout::CLUSTER, is_divided: false };

    pub(crate) fn has_key(&self, database: u64, key: &[u8]) -> bool {
        self.has_key_in(self.layout, database, key)
    }

    fn has_key_in(&self, layout: Layout, database: u64, key: &[u8]) -> bool {
        self.slots.as_ref().is_none_or(|slots| slots.contains(layout.imported_slot(database, key)))
    }

    /// Fails if the shard that needs the keys of this database may not be following their primary.
    pub(crate) fn check_database(&self, database: u64) -> Result<(), SessionError> {
        match self.is_divided {
            true => check_spread(database, self.layout).map_err(SessionError::Failed),
            false => Ok(()),
        }
    }

    fn check(&self, item: &Item) -> Result<(), SessionError> {
        match item {
            Item::Part(part) => self.check_database(part.database),
            Item::Aux { name, .. } if self.is_divided && name == SPREAD_DATABASES => {
                let why = "the source is a shard with plain-clients; use 'mayfly backup' and \
                           'mayfly restore'";
                Err(SessionError::Failed(why.to_owned()))
            }
            _ => Ok(()),
        }
    }

    /// Adds the command that deletes these keys.
    pub(crate) fn flush_keys(&self, commands: &mut Commands) {
        match self.slots.as_ref().map(SlotSet::to_string) {
            Some(slots) => commands.push(id_of("raft.import"), 0, &[b"CLEAR", slots.as_bytes()]),
            None => commands.push(id_of("flushall"), 0, &[]),
        }
    }
}

/// Loads the snapshot taken at the given replication position; returns the position once all of it
/// is applied.
pub(crate) fn run(
    proposer: &mut Proposer,
    link: &mut Link,
    (replid, offset): (Vec<u8>, u64),
    scope: &Scope,
) -> Result<Reached, SessionError> {
    let line = link.line(&mut || proposer.check().map(drop))?;
    let end = end_of(&line).ok_or_else(|| {
        SessionError::Lost(format!("expected a snapshot, but the source sent {line}"))
    })?;
    if let End::Length(length) = &end {
        proposer.shared.jobs.importing.transfer.total_bytes.fetch_add(*length, Ordering::Relaxed);
    }
    let mut loader = Loader::replacing(proposer, scope);
    loader.read(link, scope, |item, _| scope.check(item))?;
    let (database, read) = (loader.database, link.snapshot_bytes);
    match end {
        End::Length(length) if length != read => {
            let why = format!("the snapshot has {read} bytes instead of the announced {length}");
            return Err(SessionError::Lost(why));
        }
        End::Length(_) => {}
        End::Mark(mark) => {
            let mut found = vec![0; MARK_BYTES];
            link.fill(&mut found)?;
            if found != mark {
                return Err(SessionError::Lost(
                    "the snapshot does not end with its EOF mark".into(),
                ));
            }
        }
    }
    let reached = Reached { phase: Phase::Following, replid, offset, database };
    proposer.propose(reached.clone(), &Commands::default(), link)?;
    proposer.settle(link)?;
    link.acknowledges = true;
    link.asked_at = Some(0);
    log::info!("import: applied a snapshot of {read} bytes");
    Ok(reached)
}

fn end_of(line: &str) -> Option<End> {
    let quoted = line.strip_prefix('$')?;
    match quoted.strip_prefix("EOF:") {
        Some(mark) => {
            Some(End::Mark(mark.as_bytes().to_vec())).filter(|_| mark.len() == MARK_BYTES)
        }
        None => quoted.parse().ok().map(End::Length),
    }
}

/// Turns the items of the snapshot into units.
pub(crate) struct Loader<'a> {
    pub(crate) proposer: &'a mut Proposer,
    commands: Commands,
    restore: CommandId,
    extend: CommandId,
    /// The database that is selected for the first command after the snapshot.
    database: u8,
    pub(crate) databases: usize,
    /// That of the scope, until a file's settings replace it.
    pub(crate) layout: Layout,
    /// Only a cold start takes stored payloads.
    pub(crate) carrier: Option<Carrier>,
}

impl<'a> Loader<'a> {
    /// The old data is deleted together with the first keys, so a snapshot that is rejected earlier
    /// deletes nothing.
    pub(crate) fn replacing(proposer: &'a mut Proposer, scope: &Scope) -> Self {
        let mut loader = Self {
            databases: proposer.databases(),
            layout: scope.layout,
            carrier: None,
            proposer,
            commands: Commands::default(),
            restore: id_of("restore"),
            extend: id_of("raft.extend"),
            database: 0,
        };
        scope.flush_keys(&mut loader.commands);
        if scope.has_functions {
            loader.push("function", 0, &[b"FLUSH"]);
        }
        loader
    }

    /// Proposes the content of a snapshot. `inspect` also sees the items outside the scope.
    pub(crate) fn read(
        &mut self,
        feed: &mut (impl Feed<Error = SessionError> + Periodic),
        scope: &Scope,
        mut inspect: impl FnMut(&Item, &mut Self) -> Result<(), SessionError>,
    ) -> Result<(), SessionError> {
        let mut reader = FileReader::new(feed);
        if self.carrier.is_some() {
            reader = reader.with_stored_payloads();
        }
        reader.limit_templates(self.proposer.shared.ledger.pools().templates());
        loop {
            reader.limit_parts(self.part_bytes_max());
            let item = reader.next_item().map_err(|error| match error {
                FileError::Feed(error) => error,
                // A snapshot that was corrupted in transit may arrive intact next time.
                FileError::Checksum | FileError::Damaged => SessionError::Lost(error.to_string()),
                error => SessionError::Failed(error.to_string()),
            })?;
            inspect(&item, self)?;
            match item {
                Item::End => return self.flush(*reader.feed_mut()),
                Item::Part(part) if !scope.has_key_in(self.layout, part.database, &part.key) => {
                    continue;
                }
                Item::Library(_) if !scope.has_functions => continue,
                item => self.take(item)?,
            }
            // A huge element is decompressed first, and then copied into the value.
            let copies = if reader.expansion() < OVERSIZED_BYTES { 1 } else { 2 };
            self.commands.expansion += copies * reader.expansion();
            if self.commands.fill_a_unit() {
                self.flush(*reader.feed_mut())?;
            }
        }
    }

    pub(crate) fn push(&mut self, name: &str, database: u8, arguments: &[&[u8]]) {
        self.commands.push(id_of(name), database, arguments);
    }

    fn flush(&mut self, periodic: &mut impl Periodic) -> Result<(), SessionError> {
        if !self.commands.is_empty() {
            let reached = Reached { phase: Phase::Loading, ..Reached::default() };
            self.proposer.propose(reached, &self.commands, periodic)?;
            let attached = self.commands.batch.attached().first();
            let attached = attached.map(|it| Arc::downgrade(&it.buffer));
            self.commands.clear();
            if let Some(buffer) = attached {
                self.await_release(&buffer, periodic)?;
            }
        }
        Ok(())
    }

    /// The next part may be as large as this one, and there may be no room for both.
    fn await_release(
        &mut self,
        buffer: &Weak<AlignedVec>,
        periodic: &mut impl Periodic,
    ) -> Result<(), SessionError> {
        self.proposer.settle(periodic)?;
        let (began, pools) = (Instant::now(), self.proposer.shared.ledger.pools());
        let is_in_the_way =
            |len: u64| len > pools.log() && gauge::in_use() + 3 * len > pools.load_below();
        while buffer.upgrade().is_some_and(|it| is_in_the_way(it.len() as u64))
            && began.elapsed() < RELEASE_TIMEOUT
        {
            thread::sleep(POLL_INTERVAL);
            self.proposer.settle(periodic)?;
        }
        Ok(())
    }

    /// A part is in memory twice before the proposer can check whether it fits.
    fn part_bytes_max(&self) -> usize {
        let shared = &self.proposer.shared;
        let data = shared.apply.footprint.load(Ordering::Relaxed);
        let free = (shared.ledger.pools().decode_below() as usize).saturating_sub(data);
        OVERSIZED_BYTES.max(free / 2)
    }

    /// Spares an oversized argument the copies in the unit, the pass and the log entry.
    fn attach(&self, payload: &[u8]) -> Option<Attachment> {
        let is_oversized = (OVERSIZED_BYTES..=FRAME_BYTES_MAX).contains(&payload.len());
        is_oversized.then(|| {
            let mut buffer = AlignedVec::with_capacity(payload.len());
            buffer.extend_from_slice(payload);
            Attachment { id: AttachmentId(random_id()), buffer: buffer.into() }
        })
    }

    fn take(&mut self, item: Item) -> Result<(), SessionError> {
        match item {
            Item::Library(code) => self.push("function", 0, &[b"LOAD", &code]),
            // Redis before 7.0 sends its replicas the scripts it knows.
            Item::Aux { name, value } if name == b"lua" => {
                self.push("script", 0, &[b"LOAD", &value]);
            }
            Item::Aux { name, value } if name == b"repl-stream-db" => {
                let database = std::str::from_utf8(&value).ok().and_then(|text| text.parse().ok());
                self.database =
                    database.and_then(|it: u64| database_among(it, self.databases)).unwrap_or(0);
            }
            Item::Aux { .. } | Item::End => {}
            Item::Part(part) => {
                let converted = self.form(&part).and_then(|form| part.in_form(form));
                self.put(converted.as_ref().unwrap_or(&part))?;
            }
        }
        Ok(())
    }

    /// The form in which a compressed value is proposed, or `None` for any other part.
    fn form(&mut self, part: &Part) -> Option<Form> {
        let form = self.carrier.as_mut()?.form(part.database, part.dictionary.as_ref()?);
        if form == Form::Plain {
            self.proposer.shared.jobs.importing.needs_compression.store(true, Ordering::Relaxed);
        }
        Some(form)
    }

    fn put(&mut self, part: &Part) -> Result<(), SessionError> {
        let database =
            check_database(part.database, self.databases).map_err(SessionError::Failed)?;
        let mut digits = itoa::Buffer::new();
        let at_ms = digits.format(part.deadline_ms.unwrap_or(0));
        let attached = self.attach(&part.payload);
        let payload = attached.as_ref().map_or(&part.payload[..], |it| &it.buffer[..]);
        let idle = part.idle_seconds.map(|seconds| seconds.to_string());
        let used = part.use_counter.map(|count| count.to_string());
        let first: [&[u8]; 5] = [&part.key, at_ms.as_bytes(), payload, b"REPLACE", b"ABSTTL"];
        let mut arguments = SmallVec::<[&[u8]; 8]>::from_slice(&first);
        if part.is_relative && self.proposer.level().has(Feature::ClockSteps) {
            arguments.push(b"LEASE");
        }
        if part.goes_on {
            arguments.truncate(3);
        } else if let Some(seconds) = &idle {
            arguments.extend([&b"IDLETIME"[..], seconds.as_bytes()]);
        } else if let Some(count) = &used {
            arguments.extend([&b"FREQ"[..], count.as_bytes()]);
        }
        let command = if part.goes_on { self.extend } else { self.restore };
        self.commands.batch.offer(Vec::from_iter(attached.clone()));
        self.commands.push(command, database, &arguments);
        self.commands.batch.offer(Vec::new());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_delimited_by_its_length_or_by_a_mark() {
        assert!(matches!(end_of("$12"), Some(End::Length(12))));
        let mark = "x".repeat(MARK_BYTES);
        assert!(
            matches!(end_of(&format!("$EOF:{mark}")), Some(End::Mark(it)) if it == mark.as_bytes())
        );
        for line in ["", "12", "$", "$x", "$-1", "$EOF:", "$EOF:x", "+OK"] {
            assert!(end_of(line).is_none(), "{line}");
        }
    }
}
