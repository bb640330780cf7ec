//! The snapshot sections for ACL users, stored as rules, and for the users of blocked clients.

use rkyv::{Archive, Serialize};

use super::format::{CHUNK_BYTES, SnapshotError};
use crate::engine::state::acl::{Acl, Seed};
use crate::engine::state::blocked::BlockedClients;

#[derive(Archive, Serialize)]
pub(super) struct UsersRecord {
    requirepass: Vec<u8>,
    all_channels: bool,
    is_seeded: bool,
    next_number: u64,
    users: Vec<UserRecord>,
}

#[derive(Archive, Serialize)]
pub(super) struct UserRecord {
    name: Vec<u8>,
    number: u64,
    rules: Vec<Vec<u8>>,
}

impl UsersRecord {
    pub(crate) fn of(acl: &Acl) -> Self {
        let Seed { requirepass, all_channels, users } = acl.to_seed();
        let users = users.into_iter().zip(acl.numbers());
        let record = |((name, rules), number)| UserRecord { name, number, rules };
        Self {
            requirepass,
            all_channels,
            is_seeded: acl.is_seeded(),
            next_number: acl.next_number(),
            users: users.map(record).collect(),
        }
    }
}

impl ArchivedUsersRecord {
    pub(crate) fn restore(&self) -> Result<Acl, SnapshotError> {
        let user = |record: &ArchivedUserRecord| {
            let rules = record.rules.iter().map(|rule| rule.to_vec()).collect();
            (record.name.to_vec(), rules)
        };
        let seed = Seed {
            requirepass: self.requirepass.to_vec(),
            all_channels: self.all_channels,
            users: self.users.iter().map(user).collect(),
        };
        let numbers: Vec<u64> = self.users.iter().map(|record| record.number.to_native()).collect();
        let next_number = self.next_number.to_native();
        Acl::restore(&seed, &numbers, next_number, self.is_seeded).ok_or(SnapshotError::Value)
    }
}

#[derive(Archive, Serialize)]
pub(super) struct BlockedUsersSection {
    /// The number of a blocked client, and the name of its user.
    users: Vec<(u64, Vec<u8>)>,
}

impl BlockedUsersSection {
    /// The sections for a snapshot.
    pub(crate) fn all(blocked: &BlockedClients) -> Vec<Self> {
        let (mut sections, mut users, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (number, name) in blocked.users() {
            users.push((*number, name.to_vec()));
            bytes += 2 * size_of::<u64>() + name.len();
            if bytes >= CHUNK_BYTES {
                bytes = 0;
                sections.push(Self { users: std::mem::take(&mut users) });
            }
        }
        sections.extend((!users.is_empty()).then_some(Self { users }));
        sections
    }
}

impl ArchivedBlockedUsersSection {
    pub(crate) fn restore(&self, blocked: &mut BlockedClients) -> Result<(), SnapshotError> {
        let is_valid = self.users.iter().all(|it| blocked.restore_user(it.0.to_native(), &it.1));
        if is_valid { Ok(()) } else { Err(SnapshotError::Value) }
    }
}

#[cfg(test)]
mod tests {
    use crate::engine::Engine;
    use crate::engine::base::reply::{Protocol, ReplyBound};
    use crate::engine::command::batch::{Batch, Caller};
    use crate::engine::command::lookup;
    use crate::engine::state::blocked::{Served, WaitEnd};
    use crate::engine::testing::{advance, engine, exec, run_batch, run_line};
    use crate::level::Level;
    use crate::numbers::Index;
    use crate::raft::types::Payload;
    use crate::snapshot::{Reader, SnapshotError, write};

    fn loaded(chunks: &[Payload]) -> Result<Engine, SnapshotError> {
        let mut reader = Reader::default();
        for chunk in chunks {
            reader.read(chunk.as_slice())?;
        }
        Ok(reader.finish()?.engine)
    }

    fn list(engine: &mut Engine) -> String {
        let reply = run_line(engine, Protocol::Resp2, "ACL LIST");
        reply.escape_ascii().to_string()
    }

    #[test]
    fn users_are_the_same_after_a_load() {
        let mut written = engine();
        for line in [
            "ACL SETUSER a on >p ~k* %R~r* &c +@all -@dangerous +config|get (~x -@all +get)",
            "ACL SETUSER b +select|0 skip-sanitize-payload nopass",
            "ACL DELUSER b",
            "RAFT.ACL set requirepass secret",
            "RAFT.ACL set acl-pubsub-default allchannels",
            "ACL SETUSER c (+get) %W~*",
            "ACL SETUSER e db=3,1 +select|0 (resetdbs +get) (db=2 +set)",
        ] {
            let reply = run_line(&mut written, Protocol::Resp2, line);
            assert!(!reply.starts_with(b"-"), "{line}: {}", reply.escape_ascii());
        }
        let chunks = write(&mut written, Index(1));
        let mut read = loaded(&chunks).unwrap();
        assert_eq!(read.acl(), written.acl());
        assert_eq!(read.digest(), written.digest());
        // Both engines must behave identically from here on.
        for engine in [&mut written, &mut read] {
            advance(engine, 1);
            run_line(engine, Protocol::Resp2, "ACL SETUSER d on");
        }
        assert_eq!(list(&mut read), list(&mut written));
        assert_eq!(read.digest(), written.digest());
        assert_ne!(read.digest(), engine().digest());
    }

    #[test]
    fn a_blocked_client_is_still_checked_after_a_load() {
        let mut written = engine();
        run_line(&mut written, Protocol::Resp2, "ACL SETUSER u +@all ~*");
        let (mut batch, blpop) = (Batch::default(), lookup(b"blpop").unwrap());
        for (session, user) in [(1, &b"u"[..]), (2, b"default")] {
            let caller = Caller { session, protocol: Protocol::Resp2 };
            batch.push_blocking((caller, user), blpop.into(), 0, &[b"k", b"0"]);
        }
        assert_eq!(run_batch(&mut written, &batch, ReplyBound::None), "");
        let mut read = loaded(&write(&mut written, Index(1))).unwrap();
        read.set_level(Level::HIGHEST);
        assert_eq!(read.digest(), written.digest());
        for engine in [&mut written, &mut read] {
            advance(engine, 1);
            exec(engine, &["ACL SETUSER u resetkeys", "RPUSH k a"]);
            let served = engine.take_served();
            let ends: Vec<_> = served.iter().map(|Served { end, .. }| end).collect();
            assert!(
                matches!(ends[..], [WaitEnd::Denied { .. }, WaitEnd::Elements { .. }]),
                "{ends:?}"
            );
        }
        assert_eq!(read.digest(), written.digest());
    }

    /// An allowed first argument is the only part of a rule that may contain spaces.
    const SPACED: [&str; 6] = ["0 1", " 0", "0  ", "0 +@all", "0 (~* +get)", "0 allkeys +nothing"];

    fn with_first_argument(argument: &str) -> Engine {
        let mut engine = engine();
        let line = format!("ACL SETUSER a on ~k +get \"+select|{argument}\" -set +echo|x (+del)");
        assert_eq!(run_line(&mut engine, Protocol::Resp2, &line), b"+OK\r\n", "{argument}");
        engine
    }

    #[test]
    fn a_rule_with_spaces_stays_one_rule() {
        for argument in SPACED.into_iter().chain(["0 +set", "0 -get", "\\0\\t\\xff"]) {
            let mut written = with_first_argument(argument);
            let read = loaded(&write(&mut written, Index(1))).unwrap();
            assert_eq!(read.acl(), written.acl(), "{argument}");
        }
    }

    #[test]
    fn invalid_users_are_rejected_and_corruption_never_panics() {
        let mut written = engine();
        run_line(&mut written, Protocol::Resp2, "ACL SETUSER abcdefgh on ~k* +@all -@admin (+get)");
        let chunks = write(&mut written, Index(1));
        let head = chunks[0].as_slice();
        for (good, bad) in [("+@all", "+@alx"), ("abcdefgh", "abcd fgh"), ("default", "defaulx")] {
            let at = head.windows(good.len()).position(|it| it == good.as_bytes()).unwrap();
            let mut bytes = rkyv::util::AlignedVec::new();
            bytes.extend_from_slice(head);
            bytes[at..at + bad.len()].copy_from_slice(bad.as_bytes());
            let mut damaged = chunks.clone();
            damaged[0] = Payload::new(bytes);
            assert_eq!(loaded(&damaged).err(), Some(SnapshotError::Value), "{bad}");
        }
        for at in 0..head.len() {
            for bit in [0, 3, 7] {
                let mut bytes = rkyv::util::AlignedVec::new();
                bytes.extend_from_slice(head);
                bytes[at] ^= 1 << bit;
                let mut damaged = chunks.clone();
                damaged[0] = Payload::new(bytes);
                if let Ok(engine) = loaded(&damaged) {
                    engine.digest();
                }
            }
        }
    }
}
