//! Unions, intersections and differences of sorted sets and sets. Members of a plain set have the
//! score 1.

use std::cell::OnceCell;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::rc::Rc;

use indexmap::{IndexMap, IndexSet};
use smallvec::SmallVec;

use super::range::{Scores, collect, store, write_members};
use crate::base::hashing::SecretState;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::{integer, parse_float, parse_integer};
use crate::engine::base::work::{Work, steps_of_bytes};
use crate::engine::handlers::Context;
use crate::engine::handlers::context::budget::Room;
use crate::engine::handlers::cost::is_merged;
use crate::engine::keyspace::Keyspace;
use crate::engine::types::set::{Member, View};
use crate::engine::types::sorted_set::SortedSet;
use crate::engine::types::value::ValueRef;
use crate::numbers::Millis;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    Union,
    Intersection,
    Difference,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Aggregate {
    Sum,
    Min,
    Max,
}

/// The value of an input.
#[derive(Clone)]
enum Source<'a> {
    /// There is no such key.
    Nothing,
    SortedSet(&'a SortedSet),
    /// A set and its members as strings, which an intset does not store. The list is built lazily,
    /// and shared if a key is repeated.
    Set(View<'a>, Rc<OnceCell<Vec<Member<'a>>>>),
}

/// One input, and the weight by which its scores are multiplied.
struct Input<'a> {
    source: Source<'a>,
    /// An earlier input, other than the first, has the same key.
    is_repeated: bool,
    weight: f64,
    /// AGGREGATE COUNT: each member counts as 1, regardless of its score.
    ignores_scores: bool,
}

type Inputs<'a> = SmallVec<[Input<'a>; 4]>;

/// Members and their scores, in sorted set order.
type Combined<'a> = Vec<(&'a [u8], f64)>;

impl Aggregate {
    /// Aggregates two scores. If `right` is NaN, SUM gives 0, and MIN and MAX give `left`.
    fn join(self, left: f64, right: f64) -> f64 {
        match self {
            Self::Sum => number_or_zero(left + right),
            // `f64::min` may return either of 0 and -0, depending on the processor.
            Self::Min if right < left => right,
            Self::Max if right > left => right,
            Self::Min | Self::Max => left,
        }
    }
}

impl Input<'_> {
    /// The number of members, including expired ones that have not been removed yet.
    fn len(&self) -> usize {
        match &self.source {
            Source::Nothing => 0,
            Source::SortedSet(set) => set.len(),
            Source::Set(set, _) => set.stored().len(),
        }
    }

    /// The weighted score of a member, for aggregation. Zero times infinity gives NaN.
    fn score(&self, member: &[u8]) -> Option<f64> {
        let score = match &self.source {
            Source::Nothing => None,
            Source::SortedSet(set) => set.score(member),
            Source::Set(set, _) => set.contains(member).then_some(1.0),
        };
        score.map(|score| self.weigh(score))
    }

    fn weigh(&self, score: f64) -> f64 {
        if self.ignores_scores { self.weight } else { score * self.weight }
    }

    /// The members with their weighted scores, for a union or the first input of an intersection.
    fn members(&self) -> impl Iterator<Item = (&[u8], f64)> {
        let (scored, plain) = match &self.source {
            Source::Nothing => (None, None),
            Source::SortedSet(set) => (Some(set.iter()), None),
            Source::Set(set, members) => (None, Some(members.get_or_init(|| set.iter().collect()))),
        };
        let plain = plain.into_iter().flatten().map(|member| (&**member, 1.0));
        let scored = scored.into_iter().flatten();
        scored.chain(plain).map(|(member, score)| (member, number_or_zero(self.weigh(score))))
    }
}

/// Replaces NaN with 0. NaN arises from adding opposite infinities, and from zero times infinity in
/// [`Input::members`].
fn number_or_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

fn source<'a>(
    value: ValueRef<'a>,
    clock_ms: Millis,
    room: &mut Room,
) -> Result<Source<'a>, CommandError> {
    match value {
        ValueRef::SortedSet(set) => Ok(Source::SortedSet(set)),
        ValueRef::Set(set) => {
            room.take(set.len() * size_of::<Member<'_>>())?;
            Ok(Source::Set(set.at_time(clock_ms), Rc::default()))
        }
        _ => Err(CommandError::WrongType),
    }
}

/// Splits `numkeys key [key ...]` from the options that follow, and looks up the keys.
fn inputs<'a, 'b, 'c>(
    keyspace: &'a Keyspace,
    database: u8,
    args: &'b [&'c [u8]],
    command: &'static str,
    room: &mut Room,
) -> Result<(Inputs<'a>, &'b [&'c [u8]]), CommandError> {
    let key_count = integer(args[0])?;
    if key_count < 1 {
        let text = format!("ERR at least 1 input key is needed for '{command}' command");
        return Err(CommandError::Text(text.into()));
    }
    let args = &args[1..];
    let key_count = usize::try_from(key_count).unwrap_or(usize::MAX);
    if key_count > args.len() {
        return Err(CommandError::Syntax);
    }
    let (keys, options) = args.split_at(key_count);
    let mut known = BTreeMap::new();
    let inputs = keys
        .iter()
        .map(|key| {
            let value = keyspace.get(database, key);
            let (source, count) = match known.entry(key) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => {
                    let source =
                        value.map(|it| source(it, keyspace.clock_ms(), room)).transpose()?;
                    new.insert((source.unwrap_or(Source::Nothing), 0))
                }
            };
            *count += 1;
            let (source, is_repeated) = (source.clone(), *count > 1 + usize::from(*key == keys[0]));
            Ok(Input { source, is_repeated, weight: 1.0, ignores_scores: false })
        })
        .collect::<Result<Inputs<'a>, CommandError>>()?;
    Ok((inputs, options))
}

/// Determines which options may follow the keys.
#[derive(Clone, Copy, Debug)]
struct Options {
    operation: Operation,
    takes_with_scores: bool,
}

impl Options {
    fn parse(
        self,
        inputs: &mut Inputs<'_>,
        args: &[&[u8]],
    ) -> Result<(Aggregate, Scores), CommandError> {
        let takes_weights = self.operation != Operation::Difference;
        let (mut aggregate, mut scores) = (Aggregate::Sum, Scores::Hidden);
        let mut counts = false;
        let mut rest = args;
        while let Some((arg, after)) = rest.split_first() {
            rest = after;
            match arg.to_ascii_lowercase().as_slice() {
                b"weights" if takes_weights && after.len() >= inputs.len() => {
                    let (weights, after) = after.split_at(inputs.len());
                    rest = after;
                    for (input, weight) in inputs.iter_mut().zip(weights) {
                        input.weight = parse_float(weight)
                            .ok_or(CommandError::text("ERR weight value is not a float"))?;
                    }
                }
                b"aggregate" if takes_weights && !after.is_empty() => {
                    rest = &after[1..];
                    counts = false;
                    aggregate = match after[0].to_ascii_lowercase().as_slice() {
                        b"sum" => Aggregate::Sum,
                        b"min" => Aggregate::Min,
                        b"max" => Aggregate::Max,
                        b"count" => {
                            counts = true;
                            continue;
                        }
                        _ => return Err(CommandError::Syntax),
                    };
                }
                b"withscores" if self.takes_with_scores => scores = Scores::Shown,
                _ => return Err(CommandError::Syntax),
            }
        }
        if counts {
            aggregate = Aggregate::Sum;
            inputs.iter_mut().for_each(|input| input.ignores_scores = true);
        }
        Ok((aggregate, scores))
    }
}

/// Combines the inputs, reordering them if the operation allows it.
fn combine<'a>(
    inputs: &'a mut Inputs<'_>,
    operation: Operation,
    aggregate: Aggregate,
    room: &mut Room,
    work: &Work,
) -> Result<Combined<'a>, CommandError> {
    if operation != Operation::Difference {
        // Smallest first, as in Redis, because floating-point sums depend on the order.
        inputs.sort_by_key(Input::len);
    }
    let mut combined = match operation {
        Operation::Union => union(inputs, aggregate, *room)?,
        Operation::Intersection => room.collect(intersection(inputs, aggregate, work))?,
        Operation::Difference => room.collect(difference(inputs, *room)?)?,
    };
    room.take(size_of_val(&combined[..]))?;
    work.add_result(combined.len(), 0);
    combined.sort_unstable_by(|(left, left_score), (right, right_score)| {
        left_score.partial_cmp(right_score).unwrap_or(Ordering::Equal).then_with(|| left.cmp(right))
    });
    Ok(combined)
}

fn union<'a>(
    inputs: &'a [Input<'_>],
    aggregate: Aggregate,
    room: Room,
) -> Result<Combined<'a>, CommandError> {
    /// A member with its score, its hash and its slot in the table.
    const MEMBER_BYTES: usize = 48;
    let largest = inputs.iter().map(Input::len).max().unwrap_or(0);
    room.check_growing(largest * MEMBER_BYTES)?;
    let mut scores: IndexMap<&[u8], f64, SecretState> = IndexMap::default();
    scores.reserve(largest);
    for (member, score) in inputs.iter().flat_map(|input| input.members()) {
        scores.entry(member).and_modify(|sum| *sum = aggregate.join(*sum, score)).or_insert(score);
        room.check_growing(scores.len() * MEMBER_BYTES)?;
    }
    Ok(scores.into_iter().collect())
}

fn intersection<'a>(
    inputs: &'a [Input<'_>],
    aggregate: Aggregate,
    work: &Work,
) -> impl Iterator<Item = (&'a [u8], f64)> {
    let (first, others) = inputs.split_first().expect("invariant: at least one key was given");
    // A plain set's members are collected into a list up front.
    if let Source::Set(set, _) = &first.source {
        let len = set.stored().len() as u64;
        work.add(if set.hides_some() { 2 * len } else { len / 8 });
    }
    first.members().filter_map(move |(member, score)| {
        let joined = others.iter().try_fold(score, |joined, other| {
            work.add(1 + steps_of_bytes(member.len()));
            Some(aggregate.join(joined, other.score(member)?))
        });
        work.add(u64::from(others.is_empty()));
        joined.map(|score| (member, score))
    })
}

fn difference<'a>(
    inputs: &'a [Input<'_>],
    room: Room,
) -> Result<impl Iterator<Item = (&'a [u8], f64)>, CommandError> {
    /// A member with its hash and its slot in the table.
    const MEMBER_BYTES: usize = 40;
    let (first, others) = inputs.split_first().expect("invariant: at least one key was given");
    let others = others.iter().filter(|other| !other.is_repeated);
    let (small, large): (Vec<_>, Vec<_>) =
        others.partition(|other| is_merged(other.len(), first.len()));
    let mut merged = IndexSet::with_hasher(SecretState);
    for (member, _) in small.into_iter().flat_map(|other| other.members()) {
        merged.insert(member);
        room.check_growing(merged.len() * MEMBER_BYTES)?;
    }
    Ok(first.members().filter(move |(member, _)| {
        !merged.contains(member) && large.iter().all(|other| other.score(member).is_none())
    }))
}

fn answer(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    operation: Operation,
    command: &'static str,
) -> Result<(), CommandError> {
    let room = &mut context.room();
    let (mut inputs, args) = inputs(context.keyspace, context.database, arguments, command, room)?;
    let options = Options { operation, takes_with_scores: true };
    let (aggregate, scores) = options.parse(&mut inputs, args)?;
    let combined = combine(&mut inputs, operation, aggregate, room, &context.request.work)?;
    write_members(context.reply, combined.into_iter(), scores);
    Ok(())
}

fn answer_store(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    operation: Operation,
    command: &'static str,
) -> Result<(), CommandError> {
    let (target, args) = (arguments[0], &arguments[1..]);
    let room = &mut context.room();
    let (mut inputs, args) = inputs(context.keyspace, context.database, args, command, room)?;
    let options = Options { operation, takes_with_scores: false };
    let (aggregate, _) = options.parse(&mut inputs, args)?;
    let combined = combine(&mut inputs, operation, aggregate, room, &context.request.work)?;
    let stored = collect(combined.into_iter(), *room)?;
    drop(inputs);
    store(context, target, stored, command);
    Ok(())
}

pub(super) fn zunion(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    answer(context, arguments, Operation::Union, "zunion")
}

pub(super) fn zinter(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    answer(context, arguments, Operation::Intersection, "zinter")
}

pub(super) fn zdiff(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    answer(context, arguments, Operation::Difference, "zdiff")
}

pub(super) fn zunionstore(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    answer_store(context, arguments, Operation::Union, "zunionstore")
}

pub(super) fn zinterstore(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    answer_store(context, arguments, Operation::Intersection, "zinterstore")
}

pub(super) fn zdiffstore(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    answer_store(context, arguments, Operation::Difference, "zdiffstore")
}

pub(super) fn zintercard(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    let room = &mut context.room();
    let (mut inputs, args) =
        inputs(context.keyspace, context.database, arguments, "zintercard", room)?;
    let mut limit = usize::MAX;
    let mut pairs = args.chunks_exact(2);
    for pair in &mut pairs {
        if !pair[0].eq_ignore_ascii_case(b"limit") {
            return Err(CommandError::Syntax);
        }
        limit = match parse_integer(pair[1]).and_then(|limit| usize::try_from(limit).ok()) {
            Some(0) => usize::MAX,
            Some(limit) => limit,
            None => return Err(CommandError::text("ERR LIMIT can't be negative")),
        };
    }
    if !pairs.remainder().is_empty() {
        return Err(CommandError::Syntax);
    }
    inputs.sort_by_key(Input::len);
    let work = &context.request.work;
    let count = match &inputs[..] {
        [Input { source: Source::SortedSet(set), .. }] => {
            // All releases must charge the same: a step for each member.
            work.add(set.len().min(limit) as u64);
            set.len().min(limit)
        }
        _ => intersection(&inputs, Aggregate::Sum, work).take(limit).count(),
    };
    context.reply.count(count);
    Ok(())
}
