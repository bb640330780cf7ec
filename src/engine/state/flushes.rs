//! The record of FLUSHDB and FLUSHALL. Key counts cannot tell a flush from expiry, and an
//! application soon hides one by writing new keys.

use rkyv::{Archive, Deserialize, Serialize};

use crate::engine::keyspace::{KeyCounts, digest_of};
use crate::numbers::Millis;

/// The records of one database.
const RECORDS_MAX: usize = 4;

const USER_BYTES_MAX: usize = 64;

/// A flush that nobody has undone for this long is taken to be intended.
const RECENT_MS: Millis = 7 * 86_400_000;

/// The command that has flushed.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum FlushKind {
    #[default]
    Database,
    All,
    /// The FLUSHALL with which `restore --snapshot --flush` begins. Repeating that command must
    /// undo the same mistake again, not this flush.
    Restoring,
}

impl FlushKind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Database => "flushdb",
            Self::All => "flushall",
            Self::Restoring => "restoring",
        }
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        [Self::Database, Self::All, Self::Restoring].into_iter().find(|it| it.name() == name)
    }
}

/// The flush of a database that had keys. Snapshots hold this type, so changing its layout needs a
/// level.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Flush {
    pub(crate) database: u8,
    pub(crate) kind: FlushKind,
    /// Comparable with the times of backups.
    pub(crate) time_ms: Millis,
    pub(crate) index: u64,
    pub(crate) keys: u64,
    /// Those of `keys` that had a TTL.
    pub(crate) volatile: u64,
    /// All its keys could be evicted, while another database was protected.
    pub(crate) is_cache: bool,
    /// The database has had [enough keys](Self::is_refilled_by) again. Unlike a comparison with
    /// its current size, this stays true when keys expire.
    pub(crate) is_refilled: bool,
    /// Empty if an unrestricted user's script or an import has sent the command.
    pub(crate) user: String,
}

impl Flush {
    /// Replaces the characters that INFO, a manifest or a terminal would misread.
    pub(crate) fn user_name(name: &[u8]) -> String {
        let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.:@".contains(byte);
        let shown = name.iter().take(USER_BYTES_MAX);
        shown.map(|byte| if is_plain(byte) { char::from(*byte) } else { '?' }).collect()
    }

    /// Whether a database of this size has at least half of the flushed keys, and half of those
    /// that had no TTL.
    pub(crate) fn is_refilled_by(&self, keys: u64, volatile: u64) -> bool {
        let persistent = keys.saturating_sub(volatile);
        keys >= self.keys.div_ceil(2) && persistent >= self.persistent().div_ceil(2)
    }

    pub(crate) fn is_recent(&self, now_ms: Millis) -> bool {
        now_ms.saturating_sub(self.time_ms) < RECENT_MS
    }

    /// Whether it may be a mistake that nobody has undone.
    pub(crate) fn is_open(&self, now_ms: Millis) -> bool {
        self.is_recent(now_ms) && !self.is_refilled && !self.is_cache
    }

    /// The positions of those flushes of one database that an operator is most likely to undo: the
    /// one with the most keys, and the one with the most keys without a TTL. Flushing what was
    /// written or cached since a mistake therefore does not displace that mistake.
    pub(crate) fn largest<'a>(
        all: impl Iterator<Item = (usize, &'a Self)> + Clone,
        now_ms: Millis,
    ) -> [Option<usize>; 2] {
        [false, true].map(|is_of_persistent| {
            let weight = |(_, it): &(usize, &Self)| {
                let keys = if is_of_persistent { it.persistent() } else { it.keys };
                let is_mistake = it.kind != FlushKind::Restoring;
                (it.is_recent(now_ms), is_mistake, it.is_open(now_ms), keys, it.keys, it.time_ms)
            };
            all.clone().max_by_key(weight).map(|it| it.0)
        })
    }

    fn persistent(&self) -> u64 {
        self.keys.saturating_sub(self.volatile)
    }

    fn encode(&self) -> String {
        let Self { database, time_ms, index, keys, volatile, user, .. } = self;
        let [cache, refilled] = [self.is_cache, self.is_refilled].map(u8::from);
        let kind = self.kind.name();
        format!("{database}/{kind}/{time_ms}/{index}/{keys}/{volatile}/{cache}/{refilled}/{user}")
    }

    fn decode(text: &str) -> Option<Self> {
        let mut parts = text.split('/');
        Some(Self {
            database: parts.next()?.parse().ok()?,
            kind: FlushKind::parse(parts.next()?)?,
            time_ms: parts.next()?.parse().ok()?,
            index: parts.next()?.parse().ok()?,
            keys: parts.next()?.parse().ok()?,
            volatile: parts.next()?.parse().ok()?,
            is_cache: parts.next()? == "1",
            is_refilled: parts.next()? == "1",
            user: Self::user_name(parts.next()?.as_bytes()),
        })
    }
}

/// Oldest first. It always has the last flush of each database, so it shows exactly whether a
/// database was flushed after a given time. It is empty after a cold start.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Flushes(Vec<Flush>);

impl Flushes {
    pub(crate) fn all(&self) -> &[Flush] {
        &self.0
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn add(&mut self, flush: Flush) {
        for old in self.0.iter_mut().filter(|it| it.database == flush.database) {
            old.is_refilled |= old.is_refilled_by(flush.keys, flush.volatile);
        }
        let earlier = self.0.iter().enumerate().filter(|it| it.1.database == flush.database);
        let largest = Flush::largest(earlier.clone(), flush.time_ms);
        let oldest = earlier.clone().map(|it| it.0).find(|at| !largest.contains(&Some(*at)));
        if let Some(at) = oldest.filter(|_| earlier.count() >= RECORDS_MAX) {
            self.0.remove(at);
        }
        self.0.push(flush);
    }

    /// Notes which databases have been refilled, given the size of each.
    pub(crate) fn note_sizes(&mut self, size: impl Fn(u8) -> KeyCounts) {
        for flush in self.0.iter_mut().filter(|it| !it.is_refilled) {
            let KeyCounts { keys, volatile } = size(flush.database);
            flush.is_refilled = flush.is_refilled_by(keys as u64, volatile as u64);
        }
    }

    pub(crate) fn retain(&mut self, is_kept: impl FnMut(&Flush) -> bool) {
        self.0.retain(is_kept);
    }

    /// Whether [`Self::add`] can have built it.
    pub(crate) fn is_valid(&self) -> bool {
        let mut counts = [0; 1 << u8::BITS];
        self.0.iter().all(|it| {
            let count = &mut counts[usize::from(it.database)];
            *count += 1;
            *count <= RECORDS_MAX && it.user == Flush::user_name(it.user.as_bytes())
        })
    }

    pub(crate) fn digest(&self) -> u128 {
        if self.is_empty() { 0 } else { digest_of(self) }
    }

    /// The text has no comma or equals sign, so INFO carries it unchanged.
    pub(crate) fn encode(&self) -> String {
        Vec::from_iter(self.0.iter().map(Flush::encode)).join(" ")
    }

    pub(crate) fn decode(text: &str) -> Option<Self> {
        text.split_whitespace().map(Flush::decode).collect::<Option<_>>().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Engine;
    use crate::engine::base::reply::ReplyBound;
    use crate::engine::command::batch::{Batch, Sender};
    use crate::engine::command::lookup;
    use crate::engine::testing::{START_MS, advance, check, engine, flat, run_batch};
    use crate::numbers::Index;
    use crate::snapshot::{Reader, write};

    fn sizes(engine: &Engine) -> Vec<(u8, u64)> {
        engine.flushes.all().iter().map(|it| (it.database, it.keys)).collect()
    }

    #[test]
    fn a_flush_of_keys_is_recorded_with_its_user_and_reaches_a_joining_node() {
        let (mut engine, mut batch) = (engine(), Batch::default());
        for line in ["FLUSHALL", "SET a 1", "SET b 1 EX 9", "COPY a a DB 3"] {
            flat(&mut engine, line);
        }
        let sender = Sender { hides_usage: false, user: Some(b"ann,x=\x1b") };
        batch.push_of(sender, lookup(b"flushall").unwrap(), 0, &[]);
        assert_eq!(run_batch(&mut engine, &batch, ReplyBound::None), "+OK\r\n");
        let time = engine.history.backup_time(START_MS);
        let text =
            format!("0/flushall/{time}/1/2/1/0/0/ann?x?? 3/flushall/{time}/1/1/0/0/0/ann?x??");
        assert_eq!(engine.flushes.encode(), text);
        assert_eq!(Flushes::decode(&text).as_ref(), Some(&engine.flushes));

        let mut reader = Reader::default();
        for chunk in write(&mut engine, Index(1)) {
            reader.read(chunk.as_slice()).unwrap();
        }
        let joined = reader.finish().unwrap().engine;
        assert!(joined.flushes == engine.flushes && joined.digest() == engine.digest());
        engine.flushes = Flushes::default();
        assert_ne!(joined.digest(), engine.digest());
    }

    #[test]
    fn nothing_is_recorded_by_a_script_that_is_rolled_back() {
        let mut engine = engine();
        check(&mut engine, "SET a 1", "+OK\r\n");
        check(&mut engine, "RAFT.SETTING SET script-max-instructions 1000000", "+OK\r\n");
        flat(&mut engine, "EVAL \"redis.call('FLUSHDB') while true do end\" 0");
        check(&mut engine, "DBSIZE", ":1\r\n");
        assert_eq!(sizes(&engine), []);
    }

    #[test]
    fn a_flush_by_an_import_has_the_time_of_its_entry() {
        let mut engine = engine();
        flat(&mut engine, "SET a 1");
        let for_clients = engine.keyspace.begin_unit();
        flat(&mut engine, "FLUSHALL");
        engine.keyspace.end_unit(for_clients);
        assert_eq!(engine.flushes.all()[0].time_ms, engine.history.backup_time(START_MS));
    }

    #[test]
    fn repeated_flushes_displace_neither_a_mistake_nor_another_database() {
        let mut engine = engine();
        for line in ["MSET a 1 b 1 c 1", "COPY a a DB 1", "FLUSHALL"] {
            flat(&mut engine, line);
        }
        for _ in 0..20 {
            advance(&mut engine, 1);
            check(&mut engine, "SET a 1", "+OK\r\n");
            check(&mut engine, "FLUSHDB", "+OK\r\n");
        }
        assert_eq!(sizes(&engine), [(0, 3), (1, 1), (0, 1), (0, 1), (0, 1)]);
        assert_eq!(engine.flushes.all()[4].index, engine.keyspace.entry_index());
    }

    #[test]
    fn only_keys_like_the_flushed_ones_refill_a_database_and_that_is_final() {
        let mut engine = engine();
        flat(&mut engine, "MSET a 1 b 1");
        for (line, is_open) in
            [("FLUSHDB", true), ("SET t 1 EX 9", true), ("SET a 1", false), ("DEL a t", false)]
        {
            flat(&mut engine, line);
            engine.note_refills(START_MS + 1000);
            assert_eq!(engine.flushes.all()[0].is_open(START_MS), is_open, "{line}");
        }
    }
}
