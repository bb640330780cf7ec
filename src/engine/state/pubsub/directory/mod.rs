//! The subscriber directory: how many subscribers each channel and pattern has in the cluster.
//!
//! It is replicated, because scripts can store the counts. Each net role reports the subscriptions
//! of its own clients through the log. It reports them all again if it cannot tell which of its
//! reports were applied, or if the leader has dropped them while the node was unreachable.
//!
//! The directory only counts: messages are delivered without it. A subscription that does not fit
//! therefore works, but other nodes and scripts do not see it.

pub(crate) mod copies;

use std::collections::{BTreeMap, BTreeSet};

use smallvec::SmallVec;

use super::{Question, Topic};
use crate::base::glob;
use crate::base::limits::{DIRECTORY_BYTES_DEFAULT, DIRECTORY_BYTES_MAX, DIRECTORY_SHARE};
use crate::engine::base::reply::Reply;
use crate::engine::keyspace::digest_of;
use crate::level::{Feature, Level};
use crate::numbers::{MemberId, Stream};

/// The memory that a row takes in addition to its name.
const ROW_BYTES: usize = 160;

/// The net role whose clients have subscribed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Owner {
    pub(crate) member: MemberId,
    pub(crate) net: Stream,
}

/// The subscribers that one net role has for one name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Row<'a> {
    pub(crate) topic: Topic,
    pub(crate) name: &'a [u8],
    pub(crate) owner: Owner,
    pub(crate) count: u32,
}

type Counts = SmallVec<[(Owner, u32); 1]>;

/// Invariant: no count is 0, and every name has a count.
#[derive(Debug, Default)]
pub(crate) struct Directory {
    /// Indexed by [`Topic`].
    names: [BTreeMap<Box<[u8]>, Counts>; 3],
    totals: Totals,
    copies: copies::Copies,
}

/// Sums over all rows.
#[derive(Debug, Default)]
struct Totals {
    rows: BTreeMap<Owner, usize>,
    bytes: usize,
    digest: u128,
}

/// The size limit of the directory in a cluster with this memory ceiling.
pub(crate) fn bytes_max(ceiling: Option<u64>) -> usize {
    let share = ceiling.map_or(DIRECTORY_BYTES_DEFAULT, |it| (it / DIRECTORY_SHARE) as usize);
    share.min(DIRECTORY_BYTES_MAX)
}

impl Directory {
    /// Adds subscribers. Returns false if they need a new row that would exceed `bytes_max`.
    pub(crate) fn add(&mut self, added: Row<'_>, bytes_max: usize) -> bool {
        let count = self.count_of(added);
        let fits = count > 0 || self.footprint() + ROW_BYTES + added.name.len() <= bytes_max;
        if fits {
            self.change(Row { count, ..added }, count.saturating_add(added.count));
        }
        fits
    }

    /// Removes subscribers, as far as they were counted.
    pub(crate) fn remove(&mut self, removed: Row<'_>) {
        let count = self.count_of(removed);
        self.change(Row { count, ..removed }, count.saturating_sub(removed.count));
    }

    /// Removes the rows of all other owners.
    pub(crate) fn retain(&mut self, keeps: impl Fn(Owner) -> bool) {
        let Self { names, totals, .. } = self;
        if totals.rows.keys().all(|owner| keeps(*owner)) {
            return;
        }
        for (topic, names) in Topic::ALL.into_iter().zip(names) {
            names.retain(|name, counts| {
                for &(owner, count) in counts.iter().filter(|(owner, _)| !keeps(*owner)) {
                    totals.subtract(Row { topic, name, owner, count });
                }
                counts.retain(|(owner, _)| keeps(*owner));
                !counts.is_empty()
            });
        }
    }

    pub(crate) fn has_member(&self, member: MemberId) -> bool {
        self.totals.rows.keys().any(|owner| owner.member == member)
    }

    pub(crate) fn footprint(&self) -> usize {
        self.totals.bytes + self.copies.bytes
    }

    /// 0 while the directory is empty.
    pub(crate) fn digest(&self) -> u128 {
        self.totals.digest.wrapping_add(self.copies.digest())
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        Topic::ALL.into_iter().zip(&self.names).flat_map(|(topic, names)| {
            names.iter().flat_map(move |(name, counts)| {
                counts.iter().map(move |&(owner, count)| Row { topic, name, owner, count })
            })
        })
    }

    /// The number of receivers of a message. Pattern matching draws on `budget`, as in
    /// [`glob::match_within`], and no more patterns are counted once that is used up.
    pub(crate) fn receivers(
        &self,
        (topic, channel): (Topic, &[u8]),
        level: Level,
        budget: &mut u64,
    ) -> usize {
        let patterns = &self.names[Topic::Pattern as usize];
        let mut count = |pattern: &[u8], counts| match matches(pattern, channel, budget) {
            true => total(counts),
            false => 0,
        };
        let by_pattern = match topic {
            Topic::Pattern | Topic::Shard => 0,
            Topic::Channel if level.has(Feature::SkippedPatterns) => {
                glob::candidates(patterns, channel).map(|it| count(it.0, it.1)).sum()
            }
            Topic::Channel => patterns.iter().map(|it| count(it.0, it.1)).sum(),
        };
        self.subscribers(topic, channel) + by_pattern
    }

    /// Answers PUBSUB. The reply is incomplete if it uses up `budget`.
    pub(crate) fn answer(&self, question: &Question, budget: &mut u64, reply: &mut Reply) {
        Self::answer_for(&[self], question, budget, reply);
    }

    /// The same for the directories of several shards. A pattern counts once for each.
    pub(crate) fn answer_for(
        all: &[&Self],
        question: &Question,
        budget: &mut u64,
        reply: &mut Reply,
    ) {
        match question {
            Question::Channels { topic, pattern } => {
                let pattern = pattern.as_deref();
                let names = all.iter().flat_map(|it| it.names[*topic as usize].keys());
                let fits = |name: &&[u8]| pattern.is_none_or(|it| matches(it, name, budget));
                let found: BTreeSet<_> = names.map(|name| &**name).filter(fits).collect();
                reply.array(found.len());
                found.iter().for_each(|name| reply.bulk(name));
            }
            Question::Counts { topic, channels } => {
                reply.array(channels.len() * 2);
                for channel in channels {
                    reply.bulk(channel);
                    reply.count(all.iter().map(|it| it.subscribers(*topic, channel)).sum());
                }
            }
            Question::Patterns => {
                reply.count(all.iter().map(|it| it.names[Topic::Pattern as usize].len()).sum())
            }
        }
    }

    fn subscribers(&self, topic: Topic, name: &[u8]) -> usize {
        self.names[topic as usize].get(name).map_or(0, total)
    }

    fn count_of(&self, Row { topic, name, owner, .. }: Row<'_>) -> u32 {
        let mut counts = self.names[topic as usize].get(name).into_iter().flatten();
        counts.find(|it| it.0 == owner).map_or(0, |it| it.1)
    }

    /// Gives a row a new count. A row with a count of 0 does not exist.
    fn change(&mut self, old: Row<'_>, count: u32) {
        let names = &mut self.names[old.topic as usize];
        let counts = names.entry(old.name.into()).or_default();
        if old.count > 0 {
            counts.retain(|it| it.0 != old.owner);
            self.totals.subtract(old);
        }
        if count > 0 {
            counts.push((old.owner, count));
            self.totals.add(Row { count, ..old });
        }
        if counts.is_empty() {
            names.remove(old.name);
        }
    }
}

impl Totals {
    fn add(&mut self, row: Row<'_>) {
        *self.rows.entry(row.owner).or_default() += 1;
        self.bytes += ROW_BYTES + row.name.len();
        self.digest = self.digest.wrapping_add(digest_of(&row));
    }

    fn subtract(&mut self, row: Row<'_>) {
        match self.rows.get_mut(&row.owner) {
            Some(rows @ 2..) => *rows -= 1,
            _ => drop(self.rows.remove(&row.owner)),
        }
        self.bytes -= ROW_BYTES + row.name.len();
        self.digest = self.digest.wrapping_sub(digest_of(&row));
    }
}

fn total(counts: &Counts) -> usize {
    counts.iter().map(|(_, count)| *count as usize).sum()
}

/// Even a comparison that ends at the first byte costs a visit to the name.
fn matches(pattern: &[u8], name: &[u8], budget: &mut u64) -> bool {
    const VISIT: u64 = 8;
    *budget = budget.saturating_sub(VISIT);
    *budget > 0 && glob::match_within(pattern, name, budget)
}
