//! The commands that look up items and describe filters.

use std::ops::Range;

use super::options::arity;
use super::{NOT_FOUND, Result, peek};
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::parse_integer;
use crate::engine::base::reply::Protocol;
use crate::engine::base::work::steps_of_bytes;
use crate::engine::handlers::Context;
use crate::engine::keyspace::Keyspace;
use crate::engine::types::bloom::{Bloom, Filter};

/// The most that one BF.SCANDUMP returns, as in Redis.
const DUMPED_BYTES_MAX: usize = 16 << 20;

/// What Redis's BF.INFO adds to the bits for a filter, and for each of its layers.
const REPORTED_FILTER_BYTES: usize = 32;
const REPORTED_LAYER_BYTES: usize = 64;

fn existing<'a>(keyspace: &'a Keyspace, database: u8, key: &[u8]) -> Result<&'a Filter> {
    Ok(&keyspace.read::<Bloom>(database, key)?.ok_or(NOT_FOUND)?.0)
}

/// As in Redis, a key of another type has no items.
pub(super) fn exists(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let filter = existing(context.keyspace, context.database, arguments[0]).ok();
    for item in &arguments[1..] {
        context.reply.boolean(filter.is_some_and(|filter| filter.contains(item)));
    }
    Ok(())
}

pub(super) fn mexists(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    context.reply.array(arguments.len() - 1);
    exists(context, arguments)
}

pub(super) fn card(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let bloom = context.keyspace.read::<Bloom>(context.database, arguments[0])?;
    context.reply.integer(bloom.map_or(0, |bloom| bloom.0.items() as i64));
    Ok(())
}

pub(super) fn info(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    if arguments.len() > 2 {
        return Err(arity("info"));
    }
    let filter = existing(context.keyspace, context.database, arguments[0])?;
    let Filter { layers, bits, scaling, .. } = filter;
    let size = REPORTED_FILTER_BYTES + layers.len() * REPORTED_LAYER_BYTES + bits.len();
    let all = [
        ("CAPACITY", "Capacity", Some(layers.iter().map(|layer| layer.capacity).sum())),
        ("SIZE", "Size", Some(size as u64)),
        ("FILTERS", "Number of filters", Some(layers.len() as u64)),
        ("ITEMS", "Number of items inserted", Some(filter.items())),
        ("EXPANSION", "Expansion rate", (!scaling.is_fixed).then_some(scaling.expansion.into())),
    ];
    let shown = match arguments.get(1) {
        None => &all[..],
        Some(wanted) => {
            let found = all.iter().find(|(option, ..)| is_word(wanted, option));
            std::slice::from_ref(found.ok_or(CommandError::text("Invalid information value"))?)
        }
    };
    let reply = &mut *context.reply;
    let has_names = shown.len() > 1 || reply.protocol == Protocol::Resp3;
    if has_names {
        reply.map(shown.len())
    } else {
        reply.array(1)
    }
    for (_, name, number) in shown {
        if has_names {
            reply.simple(name);
        }
        match number {
            Some(number) => reply.integer(*number as i64),
            None => reply.null(),
        }
    }
    Ok(())
}

pub(super) fn debug(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let filter = existing(context.keyspace, context.database, arguments[0])?;
    context.reply.array(1 + filter.layers.len());
    context.reply.bulk(format!("size:{}", filter.items()).as_bytes());
    for layer in &filter.layers {
        let (bytes, ratio) = (layer.bytes(), six_digits(layer.error_rate));
        let (bits, hashes, capacity, size) = (8 * bytes, layer.hashes, layer.capacity, layer.items);
        let line = format!(
            "bytes:{bytes} bits:{bits} hashes:{hashes} hashwidth:64 capacity:{capacity} \
             size:{size} ratio:{ratio}"
        );
        context.reply.bulk(line.as_bytes());
    }
    Ok(())
}

/// C's `%g`, for a number between 0 and 1.
fn six_digits(number: f64) -> String {
    let trimmed = |digits: &str| digits.trim_end_matches('0').trim_end_matches('.').to_owned();
    let scientific = format!("{number:.5e}");
    match scientific.split_once("e-").map(|(digits, zeros)| (digits, zeros.parse::<usize>())) {
        Some((digits, Ok(zeros @ 5..))) => format!("{}e-{zeros:02}", trimmed(digits)),
        Some((_, Ok(zeros))) => trimmed(&format!("{number:.*}", 5 + zeros)),
        _ => "1".to_owned(),
    }
}

/// The bytes that BF.SCANDUMP returns for a cursor, which is one more than their offset.
fn dumped(filter: &Filter, cursor: i64) -> Option<Range<usize>> {
    let rest = filter.rest_of_layer(usize::try_from(cursor).ok()?.checked_sub(1)?)?;
    Some(rest.start..rest.end.min(rest.start + DUMPED_BYTES_MAX))
}

pub(super) fn scan_dump(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let filter = existing(context.keyspace, context.database, arguments[0])?;
    let cursor =
        parse_integer(arguments[1]).ok_or(CommandError::text("Second argument must be numeric"))?;
    let (next, data) = match dumped(filter, cursor) {
        Some(range) => {
            context.room().check(range.len())?;
            (range.end + 1, filter.bits.copy(range))
        }
        None if cursor == 0 => (1, filter.header()),
        None => (0, Vec::new()),
    };
    context.reply.array(2);
    context.reply.count(next);
    context.reply.bulk(&data);
    Ok(())
}

fn steps(context: &Context<'_>, key: &[u8], of_filter: impl FnOnce(&Filter) -> u64) -> u64 {
    peek(context, key).ok().flatten().map_or(0, of_filter)
}

pub(super) fn exists_steps(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    let probes = |filter: &Filter| filter.scaling.outlook(&filter.layers, 0).probes;
    super::probe_steps(arguments.len() - 1, steps(context, arguments[0], probes))
}

/// For a command that adds up the layers.
pub(super) fn sum_steps(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    steps(context, arguments[0], |filter| filter.layers.len() as u64 / 16)
}

pub(super) fn debug_steps(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    steps(context, arguments[0], |filter| 16 * filter.layers.len() as u64)
}

pub(super) fn scan_dump_steps(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    steps(context, arguments[0], |filter| {
        let range = parse_integer(arguments[1]).and_then(|cursor| dumped(filter, cursor));
        filter.layers.len() as u64 + steps_of_bytes(range.map_or(0, |range| range.len()))
    })
}
