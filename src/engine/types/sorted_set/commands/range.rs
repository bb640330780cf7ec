//! ZRANGE and all other commands that read, count, store or remove a range: by rank, by score or by
//! member.

use std::ops::{Bound, Range};

use super::taken;
use crate::base::limits::COMMAND_GROWTH_BYTES;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::number::{integer, parse_float};
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::handlers::Context;
use crate::engine::handlers::context::budget::Room;
use crate::engine::keyspace::Removed;
use crate::engine::types::sorted_set::{Builder, MemberBound, SortedSet};
use crate::engine::types::value::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum By {
    Rank,
    Score,
    Member,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Forward,
    Reverse,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scores {
    Hidden,
    Shown,
}

/// The range properties implied by the command name. Those that are `None` come from the options.
#[derive(Clone, Copy, Debug)]
struct Preset {
    by: Option<By>,
    direction: Option<Direction>,
    takes_with_scores: bool,
}

/// A range, before it is applied to a set.
#[derive(Clone, Copy, Debug)]
enum Span<'a> {
    /// Both ends are included. Negative numbers count from the end.
    Rank(i64, i64),
    Score(Bound<f64>, Bound<f64>),
    Member(MemberBound<'a>, MemberBound<'a>),
}

#[derive(Clone, Copy, Debug)]
struct Request<'a> {
    span: Span<'a>,
    direction: Direction,
    scores: Scores,
    offset: i64,
    /// The maximum number of members to return, or negative for all.
    limit: i64,
}

impl Preset {
    const fn new(by: By, direction: Direction) -> Self {
        Self { by: Some(by), direction: Some(direction), takes_with_scores: true }
    }

    /// `args` holds the two ends of the range, followed by the options.
    fn parse<'a>(self, args: &[&'a [u8]]) -> Result<Request<'a>, CommandError> {
        let (mut by, mut direction) = (self.by, self.direction);
        let mut scores = Scores::Hidden;
        let (mut offset, mut limit) = (0, -1);
        let mut options = &args[2..];
        while let Some((arg, rest)) = options.split_first() {
            options = rest;
            match arg.to_ascii_lowercase().as_slice() {
                b"withscores" if self.takes_with_scores => scores = Scores::Shown,
                b"limit" if rest.len() >= 2 => {
                    (offset, limit) = (integer(rest[0])?, integer(rest[1])?);
                    options = &rest[2..];
                }
                b"rev" if direction.is_none() => direction = Some(Direction::Reverse),
                b"byscore" if by.is_none() => by = Some(By::Score),
                b"bylex" if by.is_none() => by = Some(By::Member),
                _ => return Err(CommandError::Syntax),
            }
        }
        let by = by.unwrap_or(By::Rank);
        let direction = direction.unwrap_or(Direction::Forward);
        if by == By::Rank && limit != -1 {
            return Err(CommandError::text(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or \
                 BYLEX",
            ));
        }
        if by == By::Member && scores == Scores::Shown {
            return Err(CommandError::text(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
            ));
        }
        // A reversed score or member range gives its maximum first. A reversed rank range does not.
        let (min, max) = match direction {
            Direction::Reverse if by != By::Rank => (args[1], args[0]),
            _ => (args[0], args[1]),
        };
        let span = match by {
            By::Rank => Span::Rank(integer(min)?, integer(max)?),
            By::Score => score_span(min, max)?,
            By::Member => member_span(min, max)?,
        };
        Ok(Request { span, direction, scores, offset, limit })
    }
}

impl Span<'_> {
    /// Stops an import at a write whose result depends on how the source stores the set.
    fn check_replay(&self, context: &Context<'_>, key: &[u8]) -> Result<(), CommandError> {
        if let Self::Member(min, max) = *self
            && context.request.is_imported
            && let Some(set) = context.keyspace.read::<SortedSet>(context.database, key)?
            && !set.has_defined_range(min, max)
        {
            return Err(CommandError::text(
                "ERR the source's result is unknown, because a lexicographic range is used on \
                 members with different scores",
            ));
        }
        Ok(())
    }

    /// The ranks of the range in a set. A range by rank is counted in `direction`.
    fn ranks(&self, set: &SortedSet, direction: Direction) -> Range<usize> {
        match *self {
            Self::Rank(start, stop) => {
                let ranks = clamp(start, stop, set.len());
                match direction {
                    Direction::Forward => ranks,
                    Direction::Reverse => set.len() - ranks.end..set.len() - ranks.start,
                }
            }
            Self::Score(min, max) => set.ranks_by_score(min, max),
            Self::Member(min, max) => set.ranks_by_member(min, max),
        }
    }
}

impl Request<'_> {
    fn ranks(&self, set: &SortedSet) -> Range<usize> {
        let ranks = self.span.ranks(set, self.direction);
        // A negative offset skips everything.
        let skip = usize::try_from(self.offset).unwrap_or(usize::MAX).min(ranks.len());
        let take = usize::try_from(self.limit).unwrap_or(usize::MAX).min(ranks.len() - skip);
        match self.direction {
            Direction::Forward => ranks.start + skip..ranks.start + skip + take,
            Direction::Reverse => ranks.end - skip - take..ranks.end - skip,
        }
    }
}

/// Ranks from `start` to `stop` inclusive, negative ones counted from the end.
fn clamp(start: i64, stop: i64, len: usize) -> Range<usize> {
    let from_end = |rank: i64| if rank < 0 { rank.saturating_add(len as i64) } else { rank };
    let start = from_end(start).clamp(0, len as i64) as usize;
    let end = from_end(stop).saturating_add(1).clamp(0, len as i64) as usize;
    start..end.max(start)
}

const NOT_A_BOUND: CommandError = CommandError::text("ERR min or max is not a float");

fn score_span<'a>(min: &[u8], max: &[u8]) -> Result<Span<'a>, CommandError> {
    Ok(Span::Score(score_bound(min)?, score_bound(max)?))
}

pub(super) fn score_bound(text: &[u8]) -> Result<Bound<f64>, CommandError> {
    let (exclusive, number) = match text.split_first() {
        Some((b'(', rest)) => (true, rest),
        _ => (false, text),
    };
    let number = number.trim_ascii_start();
    // Unlike a score, a bound may be empty (meaning 0) or overflow a double.
    let score = if number.is_empty() { Some(0.0) } else { parse_float(number) };
    let score = score.or_else(|| std::str::from_utf8(number).ok()?.parse().ok());
    match score {
        Some(score) if score.is_nan() => Err(NOT_A_BOUND),
        Some(score) if exclusive => Ok(Bound::Excluded(score)),
        Some(score) => Ok(Bound::Included(score)),
        None => Err(NOT_A_BOUND),
    }
}

fn member_span<'a>(min: &'a [u8], max: &'a [u8]) -> Result<Span<'a>, CommandError> {
    let bound = |text: &'a [u8]| match text {
        b"-" => Ok(MemberBound::Least),
        b"+" => Ok(MemberBound::Greatest),
        [b'[', member @ ..] => Ok(MemberBound::Included(member)),
        [b'(', member @ ..] => Ok(MemberBound::Excluded(member)),
        _ => Err(CommandError::text("ERR min or max not valid string range item")),
    };
    Ok(Span::Member(bound(min)?, bound(max)?))
}

/// Writes members, with their scores if requested: flat in RESP2, as pairs in RESP3.
pub(super) fn write_members<'a>(
    reply: &mut Reply,
    members: impl ExactSizeIterator<Item = (&'a [u8], f64)>,
    scores: Scores,
) {
    let paired = scores == Scores::Shown && reply.protocol == Protocol::Resp3;
    let flat = scores == Scores::Shown && !paired;
    reply.array(if flat { members.len() * 2 } else { members.len() });
    for (member, score) in members {
        if paired {
            reply.array(2);
        }
        reply.bulk(member);
        if scores == Scores::Shown {
            reply.double(score);
        }
    }
}

fn read_range(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    preset: Preset,
) -> Result<(), CommandError> {
    let request = preset.parse(&arguments[1..])?;
    let set = context.keyspace.read::<SortedSet>(context.database, arguments[0])?;
    let Some(set) = set else {
        context.reply.array(0);
        return Ok(());
    };
    let members = set.range(request.ranks(set));
    match request.direction {
        Direction::Forward => write_members(context.reply, members, request.scores),
        Direction::Reverse => write_members(context.reply, members.rev(), request.scores),
    }
    Ok(())
}

pub(super) fn zrange(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    read_range(context, arguments, Preset { by: None, direction: None, takes_with_scores: true })
}

pub(super) fn zrevrange(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    read_range(context, arguments, Preset::new(By::Rank, Direction::Reverse))
}

pub(super) fn zrangebyscore(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    read_range(context, arguments, Preset::new(By::Score, Direction::Forward))
}

pub(super) fn zrevrangebyscore(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    read_range(context, arguments, Preset::new(By::Score, Direction::Reverse))
}

pub(super) fn zrangebylex(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    read_range(context, arguments, Preset::new(By::Member, Direction::Forward))
}

pub(super) fn zrevrangebylex(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    read_range(context, arguments, Preset::new(By::Member, Direction::Reverse))
}

pub(super) fn zrangestore(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    let (target, source) = (arguments[0], arguments[1]);
    let preset = Preset { by: None, direction: None, takes_with_scores: false };
    let request = preset.parse(&arguments[2..])?;
    request.span.check_replay(context, source)?;
    let set = context.keyspace.read::<SortedSet>(context.database, source)?;
    let members = set.into_iter().flat_map(|set| set.range(request.ranks(set)));
    let stored = collect(members, context.room())?;
    store(context, target, stored, "zrangestore");
    Ok(())
}

/// Builds a result that is to be stored.
pub(crate) fn collect<'a>(
    members: impl Iterator<Item = (&'a [u8], f64)>,
    room: Room,
) -> Result<SortedSet, CommandError> {
    let mut set = SortedSet::default();
    let mut builder = Builder::new(&mut set);
    for (len, (member, score)) in members.enumerate() {
        room.check_members(len, builder.bytes() + member.len())?;
        builder.insert(member, score);
    }
    drop(builder);
    Ok(set)
}

/// Stores a result at `target` and replies with its length. An empty result deletes the key
/// instead.
pub(crate) fn store(context: &mut Context<'_>, target: &[u8], set: SortedSet, event: &'static str) {
    context.request.work.add_result(2 * set.len(), set.bytes());
    context.reply.count(set.len());
    if !set.is_empty() {
        context.keyspace.insert(context.database, target, Value::SortedSet(set));
        context.notify(EventClasses::SORTED_SET, event, target);
    } else if context.keyspace.remove(context.database, target) {
        context.notify(EventClasses::GENERIC, "del", target);
    }
}

fn count(context: &mut Context<'_>, key: &[u8], span: Span<'_>) -> Result<(), CommandError> {
    let set = context.keyspace.read::<SortedSet>(context.database, key)?;
    context.reply.count(set.map_or(0, |set| span.ranks(set, Direction::Forward).len()));
    Ok(())
}

pub(super) fn zcount(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    count(context, arguments[0], score_span(arguments[1], arguments[2])?)
}

pub(super) fn zlexcount(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    count(context, arguments[0], member_span(arguments[1], arguments[2])?)
}

fn remove(
    context: &mut Context<'_>,
    key: &[u8],
    span: Span<'_>,
    event: &'static str,
) -> Result<(), CommandError> {
    /// A removed member in the undo log, apart from a long name.
    const SAVED_BYTES: usize = 48;
    let Some(mut set) = context.keyspace.change_quietly::<SortedSet>(context.database, key)? else {
        context.reply.integer(0);
        return Ok(());
    };
    let ranks = span.ranks(set, Direction::Forward);
    if ranks.len() * SAVED_BYTES > COMMAND_GROWTH_BYTES {
        context.check_undo_of_removal(ranks.len() * SAVED_BYTES)?;
        let again = context.keyspace.change_quietly(context.database, key)?;
        set = again.expect("invariant: it has just been found");
    }
    context.reply.count(ranks.len());
    let is_empty = ranks.len() == set.len();
    if !ranks.is_empty() {
        set.remove_range(ranks.clone());
        context.keyspace.note_removed(Removed::Ranks(ranks));
        taken(context, event, key, is_empty);
    }
    Ok(())
}

pub(super) fn zremrangebyrank(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    let span = Span::Rank(integer(arguments[1])?, integer(arguments[2])?);
    remove(context, arguments[0], span, "zremrangebyrank")
}

pub(super) fn zremrangebyscore(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    let span = score_span(arguments[1], arguments[2])?;
    remove(context, arguments[0], span, "zremrangebyscore")
}

pub(super) fn zremrangebylex(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    let span = member_span(arguments[1], arguments[2])?;
    span.check_replay(context, arguments[0])?;
    remove(context, arguments[0], span, "zremrangebylex")
}
