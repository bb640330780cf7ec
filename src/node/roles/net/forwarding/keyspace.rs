//! Commands about all keys of a database, which must miss none while slots move.
//!
//! A read runs between two [`STAMP`]s, which show the slots that the shard had throughout. It
//! is complete once the stamps of all shards match one slot map. Until then, it is repeated on the
//! shards whose slots have changed. Writes are a [`Deletion`].

use std::collections::BTreeMap;

use crate::engine::handlers::collection::{SCAN_COUNT, parse_cursor};
use crate::engine::keyspace::{SHORT_CURSOR_BASE, digest_of};
use crate::node::roles::net::upstream::no_owner;
use crate::node::roles::net::upstream::protocol::{COMMAND, STAMP, Stamp};
use crate::node::roles::net::upstream::queue::{Kind, Queue, Target};
use crate::node::roles::net::upstream::reader::{
    build, elements_of, is_error, split_header, string_of,
};
use crate::node::roles::net::upstream::topology::{ShardId, Topology};
use crate::node::shared::session::is_keyword;

use super::deletion::Deletion;
use super::remote::parse;
use super::split::{Combine, failure};

/// A cursor has a shard's own position in its low 32 bits. The next 20 bits identify that shard and
/// the slot map. This bit sets it apart from a shard's cursor, and it still fits a double.
const CURSOR_MARK: u64 = 1 << 52;
const CURSOR_PLACES: u64 = 1 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Keys,
    Size,
    /// With a random number.
    RandomKey(usize),
    Flush,
    /// With the slot of a whole database.
    Delmatch(Option<u16>),
    Scan,
}

/// A read in progress.
struct Cover {
    operation: Operation,
    argv: Vec<Vec<u8>>,
    /// The reply of each shard, and the fingerprint of the slots that it covers.
    replies: BTreeMap<ShardId, (u64, Vec<u8>)>,
}

pub(super) fn start(operation: Operation, argv: &[&[u8]], queue: &mut Queue, topology: &Topology) {
    let argv = argv.iter().map(|argument| argument.to_vec()).collect();
    let reply = match operation {
        Operation::Scan => Scan::start(argv, queue, topology),
        Operation::Flush => Deletion::new(argv, false, None).step(queue, topology),
        Operation::Delmatch(slot) => Deletion::new(argv, true, slot).step(queue, topology),
        _ => Cover { operation, argv, replies: BTreeMap::new() }.step(queue, topology),
    };
    queue.push_reply(reply);
}

fn push_stamped(shard: ShardId, argv: &[Vec<u8>], queue: &mut Queue) {
    let target = Target::Shard(shard);
    queue.push(target, Kind::Read, &[COMMAND, STAMP]);
    queue.push(target, Kind::Read, &Vec::from_iter(argv.iter().map(Vec::as_slice)));
    queue.push(target, Kind::Read, &[COMMAND, STAMP]);
}

impl Cover {
    /// Returns the reply, or asks the shards that are not covered yet.
    fn step(mut self, queue: &mut Queue, topology: &Topology) -> Vec<u8> {
        let mut shards = topology.owners();
        if shards.is_empty() {
            return no_owner();
        }
        self.replies.retain(|shard, (slots, _)| *slots == topology.fingerprint(*shard));
        shards.retain(|shard| !self.replies.contains_key(shard));
        if shards.is_empty() {
            return self.finish();
        }
        queue.retained_bytes = self.replies.values().map(|(_, reply)| reply.len()).sum();
        shards.iter().for_each(|shard| push_stamped(*shard, &self.argv, queue));
        queue.merge_last(3 * shards.len(), move |replies, queue, topology| {
            let failed = self.add(&shards, replies, topology);
            let reply = failed.unwrap_or_else(|| self.step(queue, topology));
            queue.postpone();
            reply
        });
        Vec::new()
    }

    /// Returns the error with which the command fails, if any.
    fn add(
        &mut self,
        shards: &[ShardId],
        mut replies: Vec<Vec<u8>>,
        topology: &Topology,
    ) -> Option<Vec<u8>> {
        let mut errors = Vec::new();
        for (shard, [before, reply, after]) in shards.iter().zip(replies.as_chunks_mut().0) {
            let reply = std::mem::take(reply);
            if reply.starts_with(b"-TRYAGAIN ") {
                continue;
            }
            if is_error(&reply) {
                errors.extend(topology.record(*shard).map(|_| reply));
            } else if let Some(slots) = Stamp::steady(before, after) {
                self.replies.insert(*shard, (slots, reply));
            }
        }
        failure(&errors, false)
    }

    fn finish(self) -> Vec<u8> {
        let replies = Vec::from_iter(self.replies.into_values().map(|(_, reply)| reply));
        match self.operation {
            Operation::Keys => {
                let count = replies.iter().map(|keys| elements_of(keys).count()).sum();
                concatenate(build(|reply| reply.array(count)), replies)
            }
            Operation::Size => Combine::Sum.apply(&replies, false),
            Operation::RandomKey(random) => {
                let keys = Vec::from_iter(replies.iter().filter(|it| string_of(it).is_some()));
                random.checked_rem(keys.len()).map_or(&replies[0], |at| keys[at]).clone()
            }
            Operation::Flush | Operation::Delmatch(_) | Operation::Scan => {
                unreachable!("invariant: these are not a `Cover`")
            }
        }
    }
}

/// The first cursor for the current slot map, and the distance of `cursor` from it. That is 0 for a
/// cursor of another map.
fn locate(cursor: u64, owners: &[ShardId], topology: &Topology) -> (u64, u64) {
    let count = owners.len() as u64;
    let slots = owners.iter().fold(0u64, |all, it| all.rotate_left(7) ^ topology.fingerprint(*it));
    // A shard that takes over all slots of another one orders the same keys differently.
    let records = owners.iter().filter_map(|it| topology.record(*it));
    let map = records.fold(slots, |all, it| digest_of(&(all, it.incarnation)) as u64);
    let first = CURSOR_MARK + ((map % (CURSOR_PLACES / count) * count) << 32);
    let distance = cursor.wrapping_sub(first);
    (first, if distance >> 32 < count { distance } else { 0 })
}

/// A SCAN in progress. It visits one shard after the other, until one has more keys than the rest
/// of its COUNT. It starts over if slots have moved since its last step.
struct Scan {
    argv: Vec<Vec<u8>>,
    cursor: u64,
    /// The array of keys from each shard so far, and the number of those keys.
    pages: Vec<Vec<u8>>,
    found: usize,
}

impl Scan {
    fn start(argv: Vec<Vec<u8>>, queue: &mut Queue, topology: &Topology) -> Vec<u8> {
        match parse_cursor(&argv[1]) {
            Ok(cursor) => Self { argv, cursor, pages: Vec::new(), found: 0 }.step(queue, topology),
            Err(error) => build(|reply| reply.error(&error)),
        }
    }

    /// The rest of its COUNT. Precondition: a shard has accepted its options.
    fn remaining(&self) -> usize {
        let option = self.argv[2..].as_chunks().0.iter().rfind(|[it, _]| is_keyword(it, "COUNT"));
        option.and_then(|[_, count]| parse(count)).unwrap_or(SCAN_COUNT).saturating_sub(self.found)
    }

    fn step(mut self, queue: &mut Queue, topology: &Topology) -> Vec<u8> {
        let owners = topology.owners();
        let count @ 1.. = owners.len() as u64 else { return no_owner() };
        let (first, offset) = locate(self.cursor, &owners, topology);
        if offset == 0 {
            (self.pages, self.found) = (Vec::new(), 0);
        }
        let (place, position) = (offset >> 32, offset % (1 << 32));
        let (shard, mut argv) = (owners[place as usize], self.argv.clone());
        let own_cursor = if position == 0 { 0 } else { SHORT_CURSOR_BASE + position };
        argv[1] = own_cursor.to_string().into_bytes();
        if self.found > 0 {
            argv.extend([b"COUNT".to_vec(), self.remaining().to_string().into_bytes()]);
        }
        queue.forget_answered();
        queue.retained_bytes = self.pages.iter().map(Vec::len).sum();
        push_stamped(shard, &argv, queue);
        let slots = topology.fingerprint(shard);
        queue.merge_last(3, move |mut replies, queue, topology| {
            if is_error(&replies[1]) && topology.record(shard).is_some() {
                return replies.swap_remove(1);
            }
            let is_covered = Stamp::steady(&replies[0], &replies[2]) == Some(slots);
            let mut page = elements_of(&replies[1]).filter(|_| is_covered);
            let next = page.next().and_then(string_of).map(parse_cursor);
            let (Some(Ok(next)), Some(keys)) = (next, page.next()) else {
                let reply = self.step(queue, topology);
                queue.postpone();
                return reply;
            };
            self.found += elements_of(keys).count();
            self.pages.push(keys.to_vec());
            drop(page);
            drop(replies);
            self.cursor = match next {
                0 if place + 1 == count => 0,
                0 => first + ((place + 1) << 32),
                _ => first + (place << 32) + next % (1 << 32),
            };
            let continues = next == 0 && self.cursor != 0 && self.remaining() > 0;
            if continues { self.step(queue, topology) } else { self.finish() }
        });
        Vec::new()
    }

    fn finish(self) -> Vec<u8> {
        let header = build(|reply| {
            reply.array(2);
            reply.bulk(self.cursor.to_string().as_bytes());
            reply.array(self.found);
        });
        concatenate(header, self.pages)
    }
}

/// Appends the elements of these arrays to a header.
fn concatenate(mut all: Vec<u8>, arrays: Vec<Vec<u8>>) -> Vec<u8> {
    all.reserve_exact(arrays.iter().map(Vec::len).sum());
    arrays.into_iter().for_each(|keys| all.extend_from_slice(split_header(&keys).1));
    all
}
