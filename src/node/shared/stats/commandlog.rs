//! The logs of slow commands, large requests and large replies: SLOWLOG and COMMANDLOG.

use std::collections::VecDeque;

/// Why a command is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogKind {
    Slow,
    LargeRequest,
    LargeReply,
}

impl LogKind {
    pub(crate) const ALL: [Self; 3] = [Self::Slow, Self::LargeRequest, Self::LargeReply];

    /// The name in COMMANDLOG.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Slow => "slow",
            Self::LargeRequest => "large-request",
            Self::LargeReply => "large-reply",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogEntry {
    pub(crate) id: u64,
    /// Seconds since the Unix epoch.
    pub(crate) seconds: u64,
    /// Microseconds for a slow command, bytes for a large request or reply.
    pub(crate) value: u64,
    /// The command's arguments, truncated by [`crate::engine::state::timing::excerpt`].
    pub(crate) words: Vec<Vec<u8>>,
    pub(crate) client: String,
    pub(crate) client_name: Vec<u8>,
}

/// A bounded log that keeps the newest entries.
#[derive(Debug, Default)]
pub(crate) struct CommandLog {
    /// Newest first.
    entries: VecDeque<LogEntry>,
    next_id: u64,
    len_max: usize,
}

impl CommandLog {
    pub(crate) fn set_len_max(&mut self, len_max: usize) {
        self.len_max = len_max;
        self.entries.truncate(len_max);
    }

    /// Adds an entry and assigns its `id`. If the log is full, the oldest entry is dropped.
    pub(crate) fn push(&mut self, entry: LogEntry) {
        let id = self.next_id;
        self.next_id += 1;
        self.entries.push_front(LogEntry { id, ..entry });
        self.entries.truncate(self.len_max);
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Newest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &LogEntry> {
        self.entries.iter()
    }

    /// Drops all entries. Ids are not reset.
    pub(crate) fn clear(&mut self) {
        self.entries.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(value: u64) -> LogEntry {
        let (words, client, client_name) = (Vec::new(), String::new(), Vec::new());
        LogEntry { id: 0, seconds: 1, value, words, client, client_name }
    }

    #[test]
    fn the_newest_entries_are_kept_and_ids_are_not_reused() {
        let mut log = CommandLog::default();
        log.push(entry(1));
        assert!(log.is_empty(), "the default maximum length is 0");
        log.set_len_max(2);
        for value in 2..5 {
            log.push(entry(value));
        }
        let kept: Vec<_> = log.iter().map(|entry| (entry.id, entry.value)).collect();
        assert_eq!(kept, [(3, 4), (2, 3)]);
        log.set_len_max(1);
        assert_eq!(log.len(), 1);
        log.clear();
        log.push(entry(9));
        assert_eq!(log.iter().next().unwrap().id, 4);
    }
}
