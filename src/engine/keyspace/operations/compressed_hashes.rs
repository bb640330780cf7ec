//! Lets commands read and change a compressed hash like a plain one.

use std::cell::OnceCell;

use crate::base::limits::REQUEST_HEADROOM_SHARE;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::error::CommandError;
use crate::engine::keyspace::Keyspace;
use crate::engine::keyspace::table::{self, Content, Position};
use crate::engine::types::hash::Hash;
use crate::engine::types::hash::compressed::{CompressedHash, CompressedHashRef};
use crate::engine::types::value::{Readable, Value, ValueRef};

/// Hashes that cannot be evicted expand only while this share of each limit is free, as a divisor.
/// The rest is for new data.
const FREE_SHARE_MIN: usize = 8;

/// The hashes that the running command has decoded. A list can grow while its items are borrowed.
#[derive(Default)]
pub(in crate::engine::keyspace) struct Decoded(OnceCell<Box<(CompressedHash, Hash, Decoded)>>);

impl Decoded {
    fn of(&self, hash: CompressedHashRef<'_>) -> &Hash {
        let decode = || Box::new((hash.into(), hash.decode(), Self::default()));
        let (source, decoded, others) = &**self.0.get_or_init(decode);
        if source.0.view() == hash.0 { decoded } else { others.of(hash) }
    }
}

/// A compressed hash before a change.
pub(super) struct Original {
    hash: CompressedHash,
    /// See [`Keyspace::spent_on`].
    spent: usize,
}

impl Keyspace {
    /// The value, or a decoded copy if it is a compressed hash. The copy takes memory until the
    /// command ends, so a command that reads many keys must decode them itself.
    pub(in crate::engine) fn decoded<'a>(&'a self, value: ValueRef<'a>) -> ValueRef<'a> {
        let ValueRef::CompressedHash(hash) = value else { return value };
        // Taking the events drops the copies, so other commands pay nothing for that.
        self.events.note();
        ValueRef::Hash(self.decoded_hashes.of(hash))
    }

    /// Reads a value that is not stored as `K`.
    #[cold]
    pub(super) fn read_decoded<'a, K: Readable>(
        &'a self,
        value: ValueRef<'a>,
    ) -> Result<K::Ref<'a>, CommandError> {
        K::read(if K::is_type_of(value) { self.decoded(value) } else { value })
    }

    /// A copy of an entry's value, if that is a compressed hash.
    #[inline(never)]
    pub(super) fn compressed_hash(&self, database: u8, at: Position) -> Option<Original> {
        let ValueRef::CompressedHash(hash) = self.databases[database].table.value(at) else {
            return None;
        };
        Some(Original { hash: hash.into(), spent: self.spent_on(database, at) })
    }

    /// Decides the form of the open hash, which a change has expanded. It stays plain if there is
    /// room, since more changes are likely. Otherwise, and after a deletion, it takes no more than
    /// the original and the change.
    #[cold]
    pub(super) fn patch_hash(&mut self, database: u8, position: Position, original: Original) {
        self.keep_forms();
        let entry = self.databases[database].table.at(position);
        let (ValueRef::Hash(hash), old) = (entry.value, CompressedHashRef::from(&original.hash))
        else {
            return;
        };
        let is_deletion = hash.len() < ValueRef::CompressedHash(old).length();
        if !is_deletion && self.has_room_to_expand(database, 0) && self.has_budget_to_expand() {
            return;
        }
        let Some(patched) = old.patched_to(hash).map(Value::CompressedHash) else { return };
        if table::footprint(entry.key, patched.view()) < table::footprint(entry.key, entry.value) {
            let (key, content) = (SmallBytes::new(entry.key), Content::Value(patched));
            self.databases[database].table.set(&self.hasher, position, &key, content);
            self.save_patch(old.0, original.spent);
        }
    }

    /// Whether the compressed values of a database may grow by this much, at no risk of `-OOM`.
    pub(super) fn has_room_to_expand(&self, database: u8, growth: usize) -> bool {
        let fits = |bytes: usize, limit: usize| bytes + growth <= limit - limit / FREE_SHARE_MIN;
        let own_limit = self.database_rules().limit(database);
        !self.ceiling().is_any_voter_short()
            && (self.candidates(database) == self.len(database) && self.can_make_room()
                || fits(self.memory(), self.capacity())
                    && own_limit.is_none_or(|limit| fits(self.memory_in(database), limit)))
    }

    /// A script that changes many hashes must not fail for expanding them, so that may take only
    /// half of its budget.
    fn has_budget_to_expand(&self) -> bool {
        self.request_bytes() <= self.ceiling().headroom(self.memory()) / REQUEST_HEADROOM_SHARE / 2
    }
}
