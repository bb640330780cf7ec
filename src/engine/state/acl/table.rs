//! The user table: sorted by name, and stored in blocks that are shared between clones.
//!
//! Net roles read a published clone while the apply role modifies the table. A change copies only
//! one block and the block list, however many users there are.

use std::sync::Arc;

use super::user::User;

/// A full block is split. Copying one costs about as much as copying the block list for 60,000
/// users.
const BLOCK_LEN_MAX: usize = 256;

/// Invariant: no block is empty, and names ascend within and across blocks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    blocks: Vec<Arc<Vec<Arc<User>>>>,
    /// The sum of [`User::bytes`].
    bytes: usize,
    /// The sum of [`User::footprint`].
    footprint: usize,
}

impl Table {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<User>> {
        self.blocks.iter().flat_map(|block| block.iter())
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn footprint(&self) -> usize {
        self.footprint
    }

    /// The block that holds or would hold this name, and the position within it.
    fn find(&self, name: &[u8]) -> (usize, Result<usize, usize>) {
        let ends_before = |block: &Arc<Vec<Arc<User>>>| {
            block.last().is_some_and(|last| last.name.as_slice() < name)
        };
        let at = self.blocks.partition_point(ends_before);
        // A name that sorts after all others goes at the end of the last block.
        let at = at.min(self.blocks.len().saturating_sub(1));
        let place = self
            .blocks
            .get(at)
            .map_or(Err(0), |block| block.binary_search_by(|user| user.name.as_slice().cmp(name)));
        (at, place)
    }

    pub(crate) fn get(&self, name: &[u8]) -> Option<&Arc<User>> {
        let (at, Ok(place)) = self.find(name) else { return None };
        Some(&self.blocks[at][place])
    }

    /// Adds or replaces a user. Returns whether the name is new.
    pub(crate) fn insert(&mut self, user: Arc<User>) -> bool {
        let (at, place) = self.find(&user.name);
        if self.blocks.is_empty() {
            self.blocks.push(Arc::default());
        }
        let block = Arc::make_mut(&mut self.blocks[at]);
        self.bytes += user.bytes();
        self.footprint += user.footprint();
        match place {
            Ok(place) => {
                let old = std::mem::replace(&mut block[place], user);
                self.bytes -= old.bytes();
                self.footprint -= old.footprint();
            }
            Err(place) => block.insert(place, user),
        }
        if block.len() > BLOCK_LEN_MAX {
            let rest = block.split_off(BLOCK_LEN_MAX / 2);
            self.blocks.insert(at + 1, Arc::new(rest));
        }
        place.is_err()
    }

    /// Removes a user and returns whether it existed.
    pub(crate) fn remove(&mut self, name: &[u8]) -> bool {
        let (at, Ok(place)) = self.find(name) else { return false };
        let block = Arc::make_mut(&mut self.blocks[at]);
        let old = block.remove(place);
        self.bytes -= old.bytes();
        self.footprint -= old.footprint();
        if block.is_empty() {
            self.blocks.remove(at);
        }
        true
    }
}

/// Equal tables can be split into different blocks. Leading blocks that both share are skipped.
impl PartialEq for Table {
    fn eq(&self, other: &Self) -> bool {
        let pairs = self.blocks.iter().zip(&other.blocks);
        let shared = pairs.take_while(|(own, theirs)| Arc::ptr_eq(own, theirs)).count();
        self.blocks[shared..]
            .iter()
            .flat_map(|block| block.iter())
            .eq(other.blocks[shared..].iter().flat_map(|block| block.iter()))
    }
}

impl Eq for Table {}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    use crate::base::random::Random;

    #[test]
    fn it_holds_what_a_map_holds_and_shares_what_did_not_change() {
        let mut random = Random::new(5);
        let (mut table, mut map) = (Table::default(), BTreeMap::new());
        for round in 0..20_000_u64 {
            let name = format!("u{}", random.below(3000)).into_bytes();
            let published = table.clone();
            if random.below(3) == 0 {
                assert_eq!(table.remove(&name), map.remove(&name).is_some());
            } else {
                let user = Arc::new(User::new(&name, round, false));
                assert_eq!(
                    table.insert(Arc::clone(&user)),
                    map.insert(name.clone(), user).is_none()
                );
                assert!(published != table);
            }
            assert_eq!(table.get(&name), map.get(&name));
            let is_shared = |block| published.blocks.iter().any(|it| Arc::ptr_eq(it, block));
            let copied = table.blocks.iter().filter(|block| !is_shared(block)).count();
            assert!(copied <= 2, "{copied} blocks were copied");
        }
        assert!(table.iter().eq(map.values()));
        assert!(table.blocks.len() > 5);
        let mut other = Table::default();
        map.values().for_each(|user| assert!(other.insert(Arc::clone(user))));
        assert_eq!((&table, table.bytes()), (&other, other.bytes()));
        assert!(map.keys().all(|name| table.remove(name)));
        assert!(table.blocks.is_empty() && table.get(b"u1").is_none());
    }
}
