//! The node-local parts of access control: the users from the configuration, and the ACL log.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::{Mutex, PoisonError};

use crate::config::raw;
use crate::engine::base::reply::Reply;
use crate::engine::state::acl::{Acl, DEFAULT_USER, Denied, Seed, hash_of};
use crate::node::shared::settings::SharedSettings;
use crate::numbers::Millis;

use crate::config::acl_file::UserLines;

/// Identical denials within this interval share one entry.
const ENTRY_AGE_MAX_MS: Millis = 60_000;

/// Longer names and client descriptions are truncated.
const TEXT_BYTES_MAX: usize = 2048;

/// The users of the configuration, and this node's log and counters of denials.
#[derive(Default)]
pub(crate) struct OwnUsers {
    /// The user lines of the configuration, or of the ACL file.
    pub(crate) lines: UserLines,
    /// The file that ACL LOAD reads; empty without one.
    pub(crate) file: PathBuf,
    pub(crate) log: AclLog,
    pub(crate) denied: DenialCounters,
}

/// Counters for INFO.
#[derive(Default)]
pub(crate) struct DenialCounters {
    pub(crate) auth: AtomicU64,
    pub(crate) command: AtomicU64,
    pub(crate) key: AtomicU64,
    pub(crate) channel: AtomicU64,
    pub(crate) database: AtomicU64,
}

impl OwnUsers {
    pub(crate) fn new(lines: UserLines, file: PathBuf) -> Self {
        Self { lines, file, ..Self::default() }
    }

    /// The users that this node proposes to a cluster that has none yet.
    pub(crate) fn seed(&self, requirepass: &str, all_channels: bool) -> Seed {
        Seed { requirepass: raw::bytes(requirepass), all_channels, users: self.lines.clone() }
    }
}

/// Adds the default user with `requirepass` to the lines of an ACL file that lacks that user, as a
/// start does. Otherwise ACL LOAD would remove the password.
pub(crate) fn with_default_user(
    mut lines: UserLines,
    current: &Acl,
    settings: &SharedSettings,
) -> UserLines {
    // After a rotation, one of the two is revoked, and must stay so.
    let known = [settings.configured("requirepass"), Some(settings.get("requirepass"))];
    let known = known.iter().flatten().filter(|it| !it.is_empty()).map(|it| raw::bytes(it));
    if let Some(password) = known.min_by_key(|it| !current.default_user().admits(it))
        && lines.iter().all(|(name, _)| name != DEFAULT_USER)
    {
        // Nodes learn their login only from the plain form, but a line is split at whitespace.
        let rule = match password.iter().any(u8::is_ascii_whitespace) {
            true => [b"#", &hash_of(&password)[..]].concat(),
            false => [b">", &password[..]].concat(),
        };
        let rules = [&b"on"[..], &rule, b"~*", b"&*", b"+@all"];
        lines.push((DEFAULT_USER.to_vec(), rules.map(<[u8]>::to_vec).into()));
    }
    lines
}

/// The denied commands and logins of this node's clients, newest first.
#[derive(Default)]
pub(crate) struct AclLog(Mutex<Log>);

#[derive(Default)]
struct Log {
    entries: VecDeque<Entry>,
    next_id: u64,
}

struct Entry {
    denied: Denied,
    count: u64,
    id: u64,
    created_ms: Millis,
    updated_ms: Millis,
    /// The last client that was denied, as CLIENT INFO describes it.
    client: Vec<u8>,
}

impl AclLog {
    /// Records `count` identical denials at the Unix time `now_ms`, keeping the newest `len_max`
    /// entries.
    pub(crate) fn note(
        &self,
        mut denied: Denied,
        count: u64,
        mut client: Vec<u8>,
        now_ms: Millis,
        len_max: usize,
    ) {
        if len_max == 0 {
            return;
        }
        for text in [&mut denied.object, &mut denied.user, &mut client] {
            text.truncate(TEXT_BYTES_MAX);
            text.shrink_to_fit();
        }
        let mut log = self.lock();
        let is_alike = |entry: &Entry| {
            entry.denied == denied && now_ms.saturating_sub(entry.updated_ms) <= ENTRY_AGE_MAX_MS
        };
        let known = log.entries.iter().position(is_alike).and_then(|at| log.entries.remove(at));
        let entry = match known {
            Some(known) => {
                Entry { count: known.count + count, updated_ms: now_ms, client, ..known }
            }
            None => {
                let id = log.next_id;
                log.next_id += 1;
                Entry { denied, count, id, created_ms: now_ms, updated_ms: now_ms, client }
            }
        };
        log.entries.push_front(entry);
        log.entries.truncate(len_max);
    }

    pub(crate) fn clear(&self) {
        self.lock().entries.clear();
    }

    /// Replies with the latest `count` entries.
    pub(crate) fn tell(&self, count: usize, now_ms: Millis, reply: &mut Reply) {
        let log = self.lock();
        reply.array(count.min(log.entries.len()));
        for entry in log.entries.iter().take(count) {
            entry.tell(now_ms, reply);
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Log> {
        // No update can stop halfway, so a poisoned lock still guards a valid log.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Entry {
    fn tell(&self, now_ms: Millis, reply: &mut Reply) {
        let integer = |number: Millis| i64::try_from(number).unwrap_or(i64::MAX);
        reply.map(10);
        reply.bulk(b"count");
        reply.integer(integer(self.count));
        let words: [(&str, &[u8]); 4] = [
            ("reason", self.denied.reason.as_bytes()),
            ("context", self.denied.context.as_bytes()),
            ("object", &self.denied.object),
            ("username", &self.denied.user),
        ];
        for (name, word) in words {
            reply.bulk(name.as_bytes());
            reply.bulk(word);
        }
        reply.bulk(b"age-seconds");
        reply.double(now_ms.saturating_sub(self.updated_ms) as f64 / 1000.0);
        reply.bulk(b"client-info");
        reply.bulk(self.client.trim_ascii_end());
        reply.bulk(b"entry-id");
        reply.integer(integer(self.id));
        reply.bulk(b"timestamp-created");
        reply.integer(integer(self.created_ms));
        reply.bulk(b"timestamp-last-updated");
        reply.integer(integer(self.updated_ms));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::state::acl::Denial;

    fn denied(object: &str) -> Denied {
        Denied::new(&Denial::Key(object.as_bytes()), "toplevel", b"u")
    }

    fn told(log: &AclLog, count: usize) -> String {
        let mut reply = Reply::default();
        log.tell(count, 100_000, &mut reply);
        String::from_utf8(reply.buffer).unwrap().replace("\r\n", " ")
    }

    #[test]
    fn similar_denials_are_merged_and_the_oldest_are_dropped() {
        let log = AclLog::default();
        for (object, now_ms) in [("a", 1000), ("b", 2000), ("a", 61_000), ("b", 62_001)] {
            log.note(denied(object), 1, b"id=1\n".to_vec(), now_ms, 2);
        }
        let text = told(&log, 10);
        // The second denial of `b` came too late to be counted with the first.
        assert!(text.starts_with("*2 *20 $5 count :1 "), "{text}");
        assert!(text.contains("$5 count :2 $6 reason $3 key "), "{text}");
        assert!(text.contains("$11 client-info $4 id=1 $8 entry-id :2 "), "{text}");
        assert!(text.contains("$17 timestamp-created :1000 "), "{text}");
        assert!(told(&log, 1).starts_with("*1 "));
        log.note(denied("c"), 1, Vec::new(), 1, 0);
        assert_eq!(told(&log, 10), text);
        log.clear();
        assert_eq!(told(&log, 10), "*0 ");
    }
}
