//! ZMOVE, BZMOVE and ZMOVEMEMBER, which move members with their scores to another sorted set.

use std::collections::BTreeSet;
use std::ops::Bound;

use super::range::score_bound;
use super::taken;
use crate::engine::base::bytes::{SmallBytes, is_word};
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::number::parse_integer;
use crate::engine::handlers::Context;
use crate::engine::handlers::blocking::deadline_of_seconds;
use crate::engine::types::sorted_set::SortedSet;

type Result<T = ()> = std::result::Result<T, CommandError>;

/// About what a sorted set or its undo log takes for a member, in addition to its bytes.
const MEMBER_BYTES: usize = 96;

/// The work of one removal and one insertion.
const MEMBER_STEPS: usize = 10;

/// Which members move.
enum Selection<'a> {
    Lowest(usize),
    Highest(usize),
    ByScore(Bound<f64>, Bound<f64>, usize),
    /// `in_target` says whether the target must have a member (XX), or must not (NX).
    Named {
        members: &'a [&'a [u8]],
        in_target: Option<bool>,
    },
}

impl<'a> Selection<'a> {
    fn of_end(argument: &[u8]) -> Result<fn(usize) -> Self> {
        match argument {
            _ if is_word(argument, "MIN") => Ok(Self::Lowest),
            _ if is_word(argument, "MAX") => Ok(Self::Highest),
            _ => Err(CommandError::Syntax),
        }
    }

    /// Parses what follows the keys of ZMOVEMEMBER, in any order.
    fn of_names(mut rest: &'a [&'a [u8]]) -> Result<Self> {
        let (mut members, mut has_nx, mut has_xx) = (None, false, false);
        while let Some(option) = rest.split_off_first() {
            if is_word(option, "NX") {
                has_nx = true;
            } else if is_word(option, "XX") {
                has_xx = true;
            } else if is_word(option, "MEMBERS")
                && members.is_none()
                && let Some(count) = rest.split_off_first()
            {
                let count = positive(count, "ERR Number of members must be a positive integer")?;
                members = Some(rest.split_off(..count).ok_or(CommandError::text(
                    "ERR The `num-members` parameter must match the number of arguments",
                ))?);
            } else {
                return Err(CommandError::Syntax);
            }
        }
        match members {
            None => Err(CommandError::text("ERR Mandatory argument MEMBERS is missing")),
            Some(_) if has_nx && has_xx => {
                Err(CommandError::text("ERR XX and NX options at the same time are not compatible"))
            }
            Some(members) => {
                Ok(Self::Named { members, in_target: (has_nx || has_xx).then_some(has_xx) })
            }
        }
    }

    /// The event of the source.
    fn event(&self) -> &'static str {
        match self {
            Self::Lowest(_) => "zpopmin",
            Self::Highest(_) => "zpopmax",
            Self::ByScore(..) => "zremrangebyscore",
            Self::Named { .. } => "zrem",
        }
    }

    /// Visits the members in the order of the reply.
    fn visit(
        &self,
        source: &SortedSet,
        target: Option<&SortedSet>,
        mut visit: impl FnMut((&[u8], f64)),
    ) {
        match *self {
            Self::Lowest(count) => source.iter().take(count).for_each(visit),
            Self::Highest(count) => source.iter().rev().take(count).for_each(visit),
            Self::ByScore(min, max, count) => {
                source.range(source.ranks_by_score(min, max)).take(count).for_each(visit);
            }
            Self::Named { members, in_target } => {
                let mut seen = BTreeSet::new();
                for &member in members {
                    let is_in_target = || target.is_some_and(|it| it.score(member).is_some());
                    if let Some(score) = source.score(member)
                        && in_target.is_none_or(|wanted| wanted == is_in_target())
                        && seen.insert(member)
                    {
                        visit((member, score));
                    }
                }
            }
        }
    }

    /// Moves the members and replies with them. If there are none, returns false without replying.
    fn run(&self, context: &mut Context<'_>, source: &[u8], target: &[u8]) -> Result<bool> {
        let from = context.keyspace.read::<SortedSet>(context.database, source)?;
        let Some(from) = from.filter(|_| source != target) else { return Ok(false) };
        let to = context.keyspace.read::<SortedSet>(context.database, target)?;
        let (room, mut moved, mut count, mut bytes) = (context.room(), Vec::new(), 0, 0);
        self.visit(from, to, |(member, score)| {
            (count, bytes) = (count + 1, bytes + MEMBER_BYTES + member.len());
            // Otherwise the move is about to be refused.
            if bytes <= room.bytes() / 2 {
                moved.push((SmallBytes::new(member), score));
            }
        });
        if count == 0 {
            return Ok(false);
        }
        let takes_all = count == from.len();
        context.admit_move(MEMBER_STEPS * count, bytes)?;

        let to =
            context.keyspace.change_or_create_quietly::<SortedSet>(context.database, target)?;
        let mut is_changed = false;
        context.reply.array(count);
        for (member, score) in &moved {
            is_changed |= to.insert(member, *score) != Some(*score);
            context.reply.array(2);
            context.reply.bulk(member);
            context.reply.double(*score);
        }
        if !takes_all {
            let from = context.keyspace.change_quietly::<SortedSet>(context.database, source)?;
            let from = from.expect("invariant: just read");
            moved.iter().for_each(|(member, _)| _ = from.remove(member));
        }
        taken(context, self.event(), source, takes_all);
        if is_changed {
            context.keyspace.tell(context.database, target);
            context.notify(EventClasses::SORTED_SET, "zadd", target);
        }
        Ok(true)
    }
}

fn positive(argument: &[u8], error: &'static str) -> Result<usize> {
    let number = parse_integer(argument).and_then(|number| usize::try_from(number).ok());
    number.filter(|number| *number > 0).ok_or(CommandError::text(error))
}

/// Parses `[COUNT count]`.
fn count_or(default: usize, options: &[&[u8]]) -> Result<usize> {
    match options {
        [] => Ok(default),
        [name, count] if is_word(name, "COUNT") => {
            positive(count, "ERR count should be greater than 0")
        }
        _ => Err(CommandError::Syntax),
    }
}

pub(super) fn zmove(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let selection = match &arguments[3..] {
        [min, max, options @ ..] if is_word(arguments[2], "BYSCORE") => {
            Selection::ByScore(score_bound(min)?, score_bound(max)?, count_or(usize::MAX, options)?)
        }
        options => Selection::of_end(arguments[2])?(count_or(1, options)?),
    };
    if !selection.run(context, arguments[0], arguments[1])? {
        context.reply.null_array();
    }
    Ok(())
}

pub(super) fn bzmove(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (source, target, at_end) = (arguments[0], arguments[1], Selection::of_end(arguments[2])?);
    let deadline_ms = deadline_of_seconds(arguments[3], context.now_ms)?;
    let moved = at_end(count_or(1, &arguments[4..])?).run(context, source, target)?;
    // Nothing can ever move within one key.
    if !moved && (source == target || !context.wait_for(&[source], deadline_ms, arguments)?) {
        context.reply.null_array();
    }
    Ok(())
}

pub(super) fn zmovemember(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    if !Selection::of_names(&arguments[2..])?.run(context, arguments[0], arguments[1])? {
        context.reply.null_array();
    }
    Ok(())
}
