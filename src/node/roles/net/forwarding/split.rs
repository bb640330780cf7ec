//! Splits MGET, MSET, DEL and the like into one command for each hash slot.
//!
//! A command for each shard would be cheaper, but could not be repeated as it is after some of its
//! slots have moved.

use indexmap::IndexMap;
use smallvec::SmallVec;

use crate::engine::base::slot::key_slot;
use crate::engine::command::{CommandSpec, Forward, Split, keys_of};
use crate::node::roles::net::upstream::reader::{
    build, elements_of, error, integer_of, is_error, split_header, text_of,
};
use crate::node::shared::session::is_keyword;
use crate::shard::SLOT_COUNT;

/// About what a part takes besides its arguments.
pub(super) const PART_BYTES: usize = 128;

type Positions = SmallVec<[usize; 2]>;

/// How the replies to the parts of a command become one.
pub(super) enum Combine {
    /// They are all the same.
    First,
    Sum,
    /// Each is an array. This has the part of each element of the result.
    Interleave(Vec<u16>),
}

/// The number of arguments for each key, if the command means the same when it is split.
pub(super) fn stride(spec: &CommandSpec, argv: &[&[u8]]) -> Option<usize> {
    let Forward::Split(split) = spec.forward else { return None };
    match split {
        Split::Values | Split::Count => Some(1),
        Split::Pairs => (argv.len() % 2 == 1).then_some(2),
        Split::CountedPairs => {
            let options = argv.get(keys_of(spec, argv).last()? + 2..)?;
            (!options.iter().any(|it| is_keyword(it, "NX") || is_keyword(it, "XX"))).then_some(2)
        }
    }
}

/// The slot of each key.
pub(super) fn slots(spec: &CommandSpec, argv: &[&[u8]]) -> Vec<u16> {
    keys_of(spec, argv).into_iter().map(|at| key_slot(argv[at])).collect()
}

/// At least the memory that splitting adds to a command, since each part repeats its options.
pub(super) fn added_bytes(spec: &CommandSpec, argv: &[&[u8]]) -> usize {
    const FRAMING_BYTES: usize = 8;
    let keys = keys_of(spec, argv);
    let Some((last, stride)) = keys.last().zip(stride(spec, argv)) else { return 0 };
    let options: usize = argv[last + stride..].iter().map(|it| FRAMING_BYTES + it.len()).sum();
    keys.len().min(SLOT_COUNT.into()) * (PART_BYTES + 2 * options)
}

/// Calls `add` with each part and its slot. Precondition: the command has keys and a [`stride`].
pub(super) fn split(
    spec: &CommandSpec,
    argv: &[&[u8]],
    mut add: impl FnMut(u16, &[&[u8]]),
) -> Combine {
    let stride = stride(spec, argv).expect("invariant: the caller has checked it");
    let keys = keys_of(spec, argv);
    let options = &argv[keys[keys.len() - 1] + stride..];
    let mut slots: IndexMap<u16, Positions, ahash::RandomState> = IndexMap::default();
    let mut part_of = |at: &usize| {
        let entry = slots.entry(key_slot(argv[*at]));
        let part = entry.index() as u16;
        entry.or_default().push(*at);
        part
    };
    let parts = keys.iter().map(&mut part_of).collect();
    let has_count = spec.forward == Forward::Split(Split::CountedPairs);
    for (slot, keys) in slots {
        let mut count = itoa::Buffer::new();
        let mut part: SmallVec<[&[u8]; 8]> = SmallVec::from_slice(&argv[..1]);
        part.extend(has_count.then_some(count.format(keys.len()).as_bytes()));
        part.extend(keys.iter().flat_map(|at| &argv[*at..at + stride]).chain(options).copied());
        add(slot, &part);
    }
    match spec.forward {
        Forward::Split(Split::Values) => Combine::Interleave(parts),
        Forward::Split(Split::Count) => Combine::Sum,
        _ => Combine::First,
    }
}

impl Combine {
    /// Precondition: there is a reply.
    pub(crate) fn apply(&self, replies: &[impl AsRef<[u8]>], is_write: bool) -> Vec<u8> {
        let mut output = Vec::new();
        self.append(replies, is_write, &mut output);
        output
    }

    pub(crate) fn append(
        &self,
        replies: &[impl AsRef<[u8]>],
        is_write: bool,
        output: &mut Vec<u8>,
    ) {
        let all = replies.iter().map(AsRef::as_ref);
        match self {
            _ if let Some(error) = failure(replies, is_write) => output.extend(error),
            Self::First => output.extend_from_slice(replies[0].as_ref()),
            Self::Sum => output.extend(build(|reply| reply.integer(all.map(integer_of).sum()))),
            Self::Interleave(parts) => {
                output.extend(build(|reply| reply.array(parts.len())));
                output.reserve(all.clone().map(|it| split_header(it).1.len()).sum());
                let mut arrays: Vec<_> = all.map(elements_of).collect();
                for part in parts {
                    let element = arrays[usize::from(*part)].next();
                    output.extend_from_slice(element.unwrap_or(b"$-1\r\n"));
                }
            }
        }
    }
}

/// The error for a request of which any part has failed. Most errors imply that nothing has
/// changed, so a write of which other parts have or may have run gets a code of its own.
pub(super) fn failure(replies: &[impl AsRef<[u8]>], is_write: bool) -> Option<Vec<u8>> {
    let all = || replies.iter().map(AsRef::as_ref);
    let unknown = all().find(|reply| reply.starts_with(b"-TIMEOUT "));
    let failed = unknown.or_else(|| all().find(|reply| is_error(reply)))?;
    Some(match is_write && unknown.is_none() && !all().all(is_error) {
        true => error(&format!("PARTIAL the request has run only in part: {}", text_of(failed))),
        false => failed.to_vec(),
    })
}

#[test]
fn an_error_says_whether_other_parts_of_a_write_have_run() {
    let code = |replies: &[&str], is_write| text_of(&Combine::Sum.apply(replies, is_write));
    assert_eq!(code(&[":1\r\n", ":2\r\n"], true), "3");
    assert_eq!(code(&[":1\r\n", "-OOM a\r\n"], false), "OOM a");
    assert_eq!(code(&["-OOM a\r\n", "-OOM b\r\n"], true), "OOM a");
    assert_eq!(code(&["-OOM a\r\n", "-TIMEOUT b\r\n"], true), "TIMEOUT b");
    assert!(code(&[":1\r\n", "-OOM a\r\n"], true).starts_with("PARTIAL "));
}
