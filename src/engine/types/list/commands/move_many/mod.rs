//! LMOVEM and BLMOVEM, which move several elements between lists.

use super::{
    GROW, PER_POPPED, Result, TWO_KEYS, docs, effects, notify_taken, parse_count, parse_end,
    popped, pushed,
};
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::command::Cost::Metered;
use crate::engine::command::Effect::Parts;
use crate::engine::command::{Awaited, CommandSpec, KeySpec, Need, Timeout, access};
use crate::engine::handlers::Context;
use crate::engine::handlers::blocking::deadline_of_seconds;
use crate::engine::types::list::{End, List};

/// More than a list takes for an element, in addition to its bytes.
const ELEMENT_BYTES: usize = 16;

struct Move {
    from: End,
    to: End,
    count: usize,
    /// Nothing moves unless the source has this many elements.
    needed: usize,
    /// The elements end up in the opposite order.
    reverses: bool,
}

impl Move {
    fn parse(from: End, to: End, options: &[&[u8]]) -> Result<Self> {
        let [selector, count, order] = *options else {
            let one = Self { from, to, count: 1, needed: 1, reverses: false };
            return options.is_empty().then_some(one).ok_or(CommandError::Syntax);
        };
        let is_exact = is_first_of(selector, ["EXACTLY", "COUNT"])?;
        let count = parse_count(count, 1, "ERR count should be greater than 0")?;
        let reverses = is_first_of(order, ["OBO", "BULK"])? && from == to;
        Ok(Self { from, to, count, needed: if is_exact { count } else { 1 }, reverses })
    }

    /// Moves the elements and replies with them in their new order. If there are too few, returns
    /// false without replying.
    fn run(&self, context: &mut Context<'_>, source: &[u8], target: &[u8]) -> Result<bool> {
        let list = context.keyspace.read::<List>(context.database, source)?;
        let Some(list) = list.filter(|list| list.len() >= self.needed) else { return Ok(false) };
        context.keyspace.read::<List>(context.database, target)?;
        let count = self.count.min(list.len());
        let start = if self.from == End::Left { 0 } else { list.len() - count };
        let bytes = list.range(start, count).map(|it| ELEMENT_BYTES + it.len()).sum();
        context.admit_move(count, bytes)?;

        // All elements are popped before the first is pushed, which matters within one list.
        let list = context.keyspace.change::<List>(context.database, source)?;
        let (list, mut moved) = (list.expect("invariant: just read"), List::default());
        let end = if self.reverses { End::Left } else { End::Right };
        list.range(start, count).for_each(|element| moved.push(end, element));
        list.discard(count, self.from);
        let list = context.keyspace.change_or_create::<List>(context.database, target)?;
        match self.to {
            End::Left => moved.iter().rev().for_each(|element| list.push(End::Left, element)),
            End::Right => moved.iter().for_each(|element| list.push(End::Right, element)),
        }
        context.notify(EventClasses::LIST, pushed(self.to), target);
        notify_taken(context, popped(self.from), source);
        context.reply.array(count);
        moved.iter().for_each(|element| context.reply.bulk(element));
        Ok(true)
    }
}

/// Which of two keywords an argument is.
fn is_first_of(argument: &[u8], keywords: [&str; 2]) -> Result<bool> {
    let position = keywords.iter().position(|keyword| is_word(argument, keyword));
    position.map(|at| at == 0).ok_or(CommandError::Syntax)
}

fn lmovem(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (from, to) = (parse_end(arguments[2])?, parse_end(arguments[3])?);
    if !Move::parse(from, to, &arguments[4..])?.run(context, arguments[0], arguments[1])? {
        context.reply.null_array();
    }
    Ok(())
}

fn blmovem(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (from, to) = (parse_end(arguments[2])?, parse_end(arguments[3])?);
    let deadline_ms = deadline_of_seconds(arguments[4], context.now_ms)?;
    let moved = Move::parse(from, to, &arguments[5..])?.run(context, arguments[0], arguments[1])?;
    if !moved && !context.wait_for(&arguments[..1], deadline_ms, arguments)? {
        context.reply.null_array();
    }
    Ok(())
}

fn need<'a>(arguments: &[&'a [u8]]) -> Option<Need<'a>> {
    Some(Need::Elements(Move::parse(End::Left, End::Left, arguments.get(5..)?).ok()?.needed))
}

const KEYS: &[KeySpec] = &[KeySpec::at(1, access::TAKE), KeySpec::at(2, access::INSERT)];
const EVENTS: &[&str] = &["lpush", "rpush", "lpop", "rpop", "del"];

#[rustfmt::skip]
pub(super) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("blmovem", -6, GROW, TWO_KEYS, blmovem,
        docs("8.10.0", PER_POPPED,
            "Moves several elements between lists, blocking until there are enough."))
        .takes("source:key#0 destination:key#1 wherefrom:oneof(left:token='LEFT' \
            right:token='RIGHT') whereto:oneof(left:token='LEFT' right:token='RIGHT') \
            timeout:double how-many:block?(selector:oneof(count:integer='COUNT' \
            exactly:integer='EXACTLY') ordering:oneof(obo:token='OBO' bulk:token='BULK'))")
        .keys_at(KEYS).awaits(Awaited::List, Timeout::At(5)).needs(need)
        .notifies(EVENTS)
        .amplifies().costs(Metered).sends(Parts(effects::lmovem))
        .samples(&["k new RIGHT RIGHT 1 EXACTLY 2 BULK"]),
    CommandSpec::engine("lmovem", -5, GROW, TWO_KEYS, lmovem,
        docs("8.10.0", PER_POPPED, "Moves several elements between lists."))
        .returns_data()
        .takes("source:key#0 destination:key#1 wherefrom:oneof(left:token='LEFT' \
            right:token='RIGHT') whereto:oneof(left:token='LEFT' right:token='RIGHT') \
            how-many:block?(selector:oneof(count:integer='COUNT' exactly:integer='EXACTLY') \
            ordering:oneof(obo:token='OBO' bulk:token='BULK'))")
        .keys_at(KEYS).notifies(EVENTS)
        .amplifies().costs(Metered).sends(Parts(effects::lmovem))
        .samples(&["k k LEFT LEFT COUNT 3 OBO", "k l RIGHT LEFT COUNT 2 BULK | RPUSH l 1"]),
];

#[cfg(test)]
mod tests;
