//! Partial digests of the replicated state, for consistency checks.

use crate::engine::Engine;
use crate::engine::keyspace::{Part, digest_of};

impl Engine {
    /// The digest of one part of the state, equal on nodes that have applied the same entries.
    /// Besides the keyspace it covers settings, counters and one ACL user per round, so that all
    /// parts take about the same time.
    pub fn digest_of_part(&self, part: Part) -> u64 {
        let of_rest = self.digest_of_rest(part).wrapping_add(self.digest_of_safety() as u64);
        let of_rest =
            of_rest.wrapping_add(self.last_script_time).wrapping_add(self.history.digest() as u64);
        let of_rest = of_rest.wrapping_add(self.lineage.digest() as u64);
        let of_rest = of_rest.wrapping_add(self.flushes.digest() as u64);
        let of_rest = of_rest.wrapping_add(self.keyspace.digest_of_compression() as u64);
        let of_shard = self.sharding.digest() as u64;
        self.keyspace.digest_of_part(part).wrapping_add(of_rest).wrapping_add(of_shard)
    }

    fn digest_of_rest(&self, part: Part) -> u64 {
        let acl = self.acl();
        let position = part.number() as usize % acl.users().count().max(1);
        let user = acl.users().nth(position).map(|user| (&user.name, user.rules()));
        let (keyspace, waiting, libraries) =
            (&self.keyspace, self.waiting(), &self.scripts.libraries);
        digest_of(&(
            (keyspace.clock_ms(), keyspace.hash_seed(), keyspace.has_active_expire()),
            (keyspace.watching().len(), waiting.waiters().len(), waiting.next_number()),
            (self.settings(), self.import(), self.register().len()),
            (user, acl.next_number(), acl.is_seeded()),
            (self.scripts.len(), libraries.len(), libraries.function_count()),
        )) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::testing::{check, engine};

    #[test]
    fn a_rule_that_was_split_shows() {
        let [whole, split] = ["\"+select|0 +get\"", "+select|0 +get"].map(|rules| {
            let mut engine = engine();
            check(&mut engine, &format!("ACL SETUSER a {rules}"), "+OK\r\n");
            engine.digest_of_part(Part::after(0, 0))
        });
        assert_ne!(whole, split);
    }

    #[test]
    fn a_difference_of_any_kind_shows() {
        let part = Part::after(0, 0);
        let mut digests = vec![engine().digest_of_part(part)];
        assert_eq!(digests[0], engine().digest_of_part(part));
        for line in ["SET k v", "SET k w", "SET l v", "ACL SETUSER a on", "RAFT.WRITE x"] {
            let mut engine = engine();
            check(&mut engine, line, "+OK\r\n");
            digests.push(engine.digest_of_part(part));
        }
        digests.sort_unstable();
        digests.dedup();
        assert_eq!(digests.len(), 6);
    }
}
