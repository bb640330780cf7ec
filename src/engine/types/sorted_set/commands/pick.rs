//! Commands that pick members by rank, at random, or one page at a time.

use super::range::{Scores, write_members};
use super::taken;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::{format_double, parse_integer};
use crate::engine::base::reply::Protocol;
use crate::engine::handlers::Context;
use crate::engine::handlers::blocking::deadline_of_seconds;
use crate::engine::handlers::collection::{Matches, Picks, ScanOptions, begin_scan, parse_cursor};
use crate::engine::handlers::cursor::CursorTag;
use crate::engine::state::handover::Elements;
use crate::engine::types::sorted_set::SortedSet;
use crate::engine::types::value::ValueRef;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Min,
    Max,
}

/// How popped members are laid out in the reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Layout {
    Flat,
    Pairs,
    /// Like [`Layout::Flat`], but the caller has already written the array header.
    Bare,
}

pub(super) fn zpopmin(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    pop_command(context, arguments, End::Min)
}

pub(super) fn zpopmax(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    pop_command(context, arguments, End::Max)
}

fn pop_command(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    end: End,
) -> Result<(), CommandError> {
    let (count, layout) = match &arguments[1..] {
        [] => (1, Layout::Flat),
        [count] => {
            let count = parse_integer(count).and_then(|count| usize::try_from(count).ok());
            let layout = match context.reply.protocol {
                Protocol::Resp2 => Layout::Flat,
                Protocol::Resp3 => Layout::Pairs,
            };
            (count.ok_or(CommandError::MustBePositive)?, layout)
        }
        _ => return Err(CommandError::Syntax),
    };
    let key = arguments[0];
    if context.keyspace.read::<SortedSet>(context.database, key)?.is_none() || count == 0 {
        context.reply.array(0);
        return Ok(());
    }
    pop(context, key, end, count, layout)
}

/// Precondition: the set has `count` members.
fn ranks_at(set: &SortedSet, end: End, count: usize) -> std::ops::Range<usize> {
    match end {
        End::Min => 0..count,
        End::Max => set.len() - count..set.len(),
    }
}

/// The next `count` members at one end of a sorted set.
fn members_at(set: &SortedSet, end: End, count: usize) -> Elements {
    let scored = |(member, score): (&[u8], f64)| (SmallBytes::new(member), score.to_bits());
    let count = count.min(set.len());
    Elements::Scored(match end {
        End::Min => set.range(0..count).map(scored).collect(),
        End::Max => set.range(set.len() - count..set.len()).rev().map(scored).collect(),
    })
}

/// Pops up to `count` members and replies with them. Precondition: the key holds a sorted set.
fn pop(
    context: &mut Context<'_>,
    key: &[u8],
    end: End,
    count: usize,
    layout: Layout,
) -> Result<(), CommandError> {
    context.check_pop(key, count, |value| {
        const SCORE_BYTES: usize = 32;
        let ValueRef::SortedSet(set) = value else { return None };
        let ranks = ranks_at(set, end, count.min(set.len()));
        Some((ranks.len(), set.range(ranks).map(|(member, _)| member.len() + SCORE_BYTES).sum()))
    })?;
    context.note_taken(key, |set| members_at(set, end, count));
    let set = context
        .keyspace
        .change_quietly::<SortedSet>(context.database, key)?
        .expect("invariant: the caller has seen the set");
    let count = count.min(set.len());
    let ranks = ranks_at(set, end, count);
    match layout {
        Layout::Flat => context.reply.array(count * 2),
        Layout::Pairs => context.reply.array(count),
        Layout::Bare => {}
    }
    let mut write = |(member, score): (&[u8], f64)| {
        if layout == Layout::Pairs {
            context.reply.array(2);
        }
        context.reply.bulk(member);
        context.reply.double(score);
    };
    match end {
        End::Min => set.range(ranks.clone()).for_each(&mut write),
        End::Max => set.range(ranks.clone()).rev().for_each(&mut write),
    }
    let is_empty = count == set.len();
    set.remove_range(ranks);
    let event = match end {
        End::Min => "zpopmin",
        End::Max => "zpopmax",
    };
    taken(context, event, key, is_empty);
    Ok(())
}

/// The arguments of ZMPOP, or of BZMPOP after the timeout.
struct MultiPop<'a, 'b> {
    keys: &'a [&'b [u8]],
    end: End,
    count: usize,
}

impl<'a, 'b> MultiPop<'a, 'b> {
    /// `args` starts with the key count.
    fn parse(args: &'a [&'b [u8]]) -> Result<Self, CommandError> {
        let positive = |text: &[u8], error: &'static str| {
            parse_integer(text)
                .and_then(|number| usize::try_from(number).ok())
                .filter(|&number| number > 0)
                .ok_or(CommandError::text(error))
        };
        let key_count = positive(args[0], "ERR numkeys should be greater than 0")?;
        let args = &args[1..];
        if key_count >= args.len() {
            return Err(CommandError::Syntax);
        }
        let (keys, args) = args.split_at(key_count);
        let end = match args[0].to_ascii_lowercase().as_slice() {
            b"min" => End::Min,
            b"max" => End::Max,
            _ => return Err(CommandError::Syntax),
        };
        let count = match &args[1..] {
            [] => 1,
            [word, count, rest @ ..] if word.eq_ignore_ascii_case(b"count") => {
                let count = positive(count, "ERR count should be greater than 0")?;
                if !rest.is_empty() {
                    return Err(CommandError::Syntax);
                }
                count
            }
            _ => return Err(CommandError::Syntax),
        };
        Ok(Self { keys, end, count })
    }

    /// Pops from the first key that holds a sorted set and replies with the result. If there is
    /// none, returns false without replying.
    fn run(&self, context: &mut Context<'_>) -> Result<bool, CommandError> {
        for key in self.keys {
            if context.keyspace.read::<SortedSet>(context.database, key)?.is_some() {
                context.reply.array(2);
                context.reply.bulk(key);
                pop(context, key, self.end, self.count, Layout::Pairs)?;
                return Ok(true);
            }
        }
        Ok(false)
    }
}

pub(super) fn zmpop(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    if !MultiPop::parse(arguments)?.run(context)? {
        context.reply.null_array();
    }
    Ok(())
}

pub(super) fn bzmpop(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    let pop = MultiPop::parse(&arguments[1..])?;
    let deadline_ms = deadline_of_seconds(arguments[0], context.now_ms)?;
    if !pop.run(context)? && !context.wait_for(pop.keys, deadline_ms, arguments)? {
        context.reply.null_array();
    }
    Ok(())
}

pub(super) fn bzpopmin(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    pop_blocking(context, arguments, End::Min)
}

pub(super) fn bzpopmax(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    pop_blocking(context, arguments, End::Max)
}

/// `arguments` holds the keys and the timeout.
fn pop_blocking(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    end: End,
) -> Result<(), CommandError> {
    let (timeout, keys) = arguments.split_last().expect("invariant: the arity");
    let deadline_ms = deadline_of_seconds(timeout, context.now_ms)?;
    for key in keys {
        if context.keyspace.read::<SortedSet>(context.database, key)?.is_some() {
            context.reply.array(3);
            context.reply.bulk(key);
            return pop(context, key, end, 1, Layout::Bare);
        }
    }
    if !context.wait_for(keys, deadline_ms, arguments)? {
        context.reply.null_array();
    }
    Ok(())
}

pub(super) fn zrandmember(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    let key = arguments[0];
    let Some(count) = arguments.get(1) else {
        match context.keyspace.read::<SortedSet>(context.database, key)? {
            Some(set) => context.reply.bulk(set.at(context.random.below(set.len())).0),
            None => context.reply.null(),
        }
        return Ok(());
    };
    let mut picks = Picks::parse(count)?;
    let scores = match &arguments[2..] {
        [] => Scores::Hidden,
        [word] if is_word(word, "WITHSCORES") => {
            picks = Picks::parse_pairs(count)?;
            Scores::Shown
        }
        _ => return Err(CommandError::Syntax),
    };
    let Some(set) = context.keyspace.read::<SortedSet>(context.database, key)? else {
        context.reply.array(0);
        return Ok(());
    };
    let positions = picks.draw(context.random, set.len());
    if positions.len() >= set.len() {
        // Seeking to each pick would cost more than listing all members.
        let entries: Vec<_> = set.entries().collect();
        let picked = positions.map(|position| entries[position]);
        write_members(context.reply, picked, scores);
    } else {
        let picked = positions.map(|position| set.at(position));
        write_members(context.reply, picked, scores);
    }
    Ok(())
}

pub(super) fn zscan(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    let tag = CursorTag::of_key(context, arguments[0]);
    let cursor = tag.resume(parse_cursor(arguments[1])?);
    let Some(set) = context.keyspace.read::<SortedSet>(context.database, arguments[0])? else {
        begin_scan(context.reply, 0, 0);
        return Ok(());
    };
    let options = ScanOptions::parse(&arguments[2..], Some("NOSCORES"))?;
    let (mut matcher, mut matches) = (context.matcher(options.pattern), Matches::default());
    let next = set.scan(cursor, options.count, |member, _| matches.push(matcher.matches(member)));
    matcher.finish(&context.request.work)?;
    let width = if options.names_only { 1 } else { 2 };
    begin_scan(context.reply, tag.attach(next), width * matches.count());
    let (mut is_match, mut text) = (matches.into_filter(), Vec::new());
    set.scan(cursor, options.count, |member, score| {
        if !is_match() {
            return;
        }
        context.reply.bulk(member);
        if !options.names_only {
            // ZSCAN returns scores as strings even in RESP3.
            text.clear();
            format_double(&mut text, score);
            context.reply.bulk(&text);
        }
    });
    Ok(())
}
