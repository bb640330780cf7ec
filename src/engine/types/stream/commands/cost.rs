//! Work estimates for stream commands.

use std::collections::BTreeSet;

use super::delete::References;
use super::{Addition, Trim};
use crate::engine::base::bytes::is_word;
use crate::engine::base::work::steps_of_bytes;
use crate::engine::handlers::Context;
use crate::engine::handlers::cost::value;
use crate::engine::types::stream::Stream;
use crate::engine::types::value::Readable;

fn stream<'a>(context: &'a Context<'_>, key: &[u8]) -> Option<&'a Stream> {
    Stream::read(value(context, key)?).ok()
}

/// Whether the command may have to look up each entry in all groups.
#[inline]
fn follows_references(args: &[&[u8]]) -> bool {
    args.iter().any(|arg| References::parse(arg).is_some_and(|it| it != References::Kept))
}

fn steps_per_entry(stream: &Stream) -> u64 {
    1 + stream.groups.len() as u64 / 2
}

/// XADD and XTRIM with DELREF or ACKED. The estimate runs the same search as the command, up to the
/// work limit.
pub(crate) fn trim(context: &Context<'_>, args: &[&[u8]]) -> u64 {
    let (key, options) = (args[0], &args[1..]);
    if !follows_references(options) {
        return 0;
    }
    let trim = match Addition::parse(options, context.request.is_imported) {
        Ok(addition) => addition.trim,
        Err(_) => Trim::parse(options).ok(),
    };
    let trim = trim.filter(|trim| trim.references != References::Kept);
    let Some((trim, stream)) = trim.zip(stream(context, key)) else { return 0 };
    // XADD adds an entry first, so it may trim one more than could be trimmed now.
    let (per_entry, mut wanted) = (steps_per_entry(stream), trim.count_max(stream.log.len() + 1));
    let (left, mut steps) = (context.work_left(), per_entry);
    if trim.references == References::Removed {
        let count = trim.candidates(stream).take(wanted).count() as u64;
        return per_entry.saturating_mul(count + 1);
    }
    for id in trim.candidates(stream) {
        if wanted == 0 || steps > left {
            break;
        }
        steps += 2 * per_entry;
        wanted -= usize::from(!stream.is_needed(id));
    }
    steps
}

/// XDELEX and XACKDEL. The latter looks up its group again for each id.
pub(crate) fn delete(context: &Context<'_>, args: &[&[u8]]) -> u64 {
    let stream = follows_references(&args[1..]).then(|| stream(context, args[0])).flatten();
    let per_id = stream.map_or(0, steps_per_entry) + steps_of_bytes(args[1].len()) / 8;
    per_id.saturating_mul(args.len() as u64 - 3)
}

/// XREADGROUP with CLAIM may rescan all pending entries for each occurrence of a key.
pub(crate) fn claim(context: &Context<'_>, args: &[&[u8]]) -> u64 {
    if !args.iter().any(|arg| is_word(arg, "CLAIM")) {
        return 0;
    }
    let Some((name, keys)) = super::read::group_and_keys(args) else { return 0 };
    let mut seen = BTreeSet::new();
    let repeated = keys.iter().filter(|key| !seen.insert(**key));
    let groups = repeated.filter_map(|key| stream(context, key)?.groups.get(name));
    groups.map(|group| group.pending_len() as u64).sum()
}

/// XINFO counts the producers of a stream, and the consumers of its groups.
pub(crate) fn info(context: &Context<'_>, args: &[&[u8]]) -> u64 {
    let Some(stream) = args.get(1).and_then(|key| stream(context, key)) else { return 0 };
    if is_word(args[0], "GROUPS") {
        return stream.groups.values().map(|group| group.all_consumers().len() as u64 / 8).sum();
    }
    let producers = stream.producers.as_ref().filter(|_| is_word(args[0], "STREAM"));
    producers.map_or(0, |producers| steps_of_bytes(producers.bytes()))
}
