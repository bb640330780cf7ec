//! String comparisons: the conditions of SET and DELEX, and DIGEST, which returns a short hash to
//! compare instead of a long string.

use xxhash_rust::xxh3::Xxh3Default;

use super::cost;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::command::Cost::Linear;
use crate::engine::command::Effect::Journaled;
use crate::engine::command::{CommandSpec, Docs, Flags, Keys, access};
use crate::engine::handlers::Context;
use crate::engine::types::string::{Digits, StringRef, StringValue};
use crate::engine::types::value::{Readable, ValueRef};

type Result<T = ()> = std::result::Result<T, CommandError>;

/// A condition on a key's string value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Comparison<'a> {
    with: &'a [u8],
    /// Whether `with` is a digest rather than the string itself.
    is_of_digest: bool,
    wants_equal: bool,
}

impl<'a> Comparison<'a> {
    pub(crate) fn parse(arg: &[u8], with: &'a [u8]) -> Option<Self> {
        let (is_of_digest, wants_equal) = match () {
            () if is_word(arg, "IFEQ") => (false, true),
            () if is_word(arg, "IFNE") => (false, false),
            () if is_word(arg, "IFDEQ") => (true, true),
            () if is_word(arg, "IFDNE") => (true, false),
            () => return None,
        };
        Some(Self { with, is_of_digest, wants_equal })
    }

    /// Whether both come from the same option.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        (self.is_of_digest, self.wants_equal) == (other.is_of_digest, other.wants_equal)
    }

    /// Whether the condition holds. A missing key is unequal to any string.
    pub(crate) fn holds(&self, value: Option<ValueRef<'_>>) -> Result<bool> {
        let Some(value) = value else { return Ok(!self.wants_equal) };
        let string = StringValue::read(value)?;
        let is_equal = if self.is_of_digest {
            if self.with.len() != DIGEST_LEN {
                return Err(CommandError::text("ERR must be exactly 16 hexadecimal characters"));
            }
            self.with.eq_ignore_ascii_case(digest_of(string).as_bytes())
        } else {
            string.equals(self.with)
        };
        Ok(is_equal == self.wants_equal)
    }
}

const DIGEST_LEN: usize = 16;

fn digest_of(string: StringRef<'_>) -> String {
    let mut hasher = Xxh3Default::new();
    string.pieces(0..string.len(), &mut Digits::default()).for_each(|piece| hasher.update(&piece));
    format!("{:016x}", hasher.digest())
}

fn digest(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    match context.keyspace.read::<StringValue>(context.database, arguments[0])? {
        Some(value) => context.reply.bulk(digest_of(value).as_bytes()),
        None => context.reply.null(),
    }
    Ok(())
}

/// Deletes a key if the condition holds. Without a condition, the key may be of any type.
fn delex(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let key = arguments[0];
    let applies = match arguments[1..] {
        [] => true,
        [condition, with] => match context.keyspace.get(context.database, key) {
            None => false,
            Some(value @ ValueRef::String(_)) => {
                let comparison = Comparison::parse(condition, with).ok_or(CommandError::text(
                    "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE",
                ))?;
                comparison.holds(Some(value))?
            }
            Some(_) => {
                return Err(CommandError::text(
                    "ERR Key should be of string type if conditions are specified",
                ));
            }
        },
        _ => return Err(CommandError::Arity("delex".into())),
    };
    let is_removed = applies && context.keyspace.remove(context.database, key);
    if is_removed {
        context.notify(EventClasses::GENERIC, "del", key);
    }
    context.reply.integer(is_removed.into());
    Ok(())
}

const PER_BYTE: &str = "O(N) where N is the length of the string, for digests; else O(1).";

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("delex", -2, Flags::of(&[Flags::WRITE, Flags::FAST]), Keys::FIRST, delex,
        Docs::new("string", "8.4.0", PER_BYTE,
            "Deletes a key if its string value meets a condition."))
        .takes("key:key#0 condition:oneof?(ifeq-value:string='IFEQ' ifne-value:string='IFNE' \
            ifdeq-digest:string='IFDEQ' ifdne-digest:string='IFDNE')")
        .uses(access::READ_REMOVE).notifies(&["del"]).misses()
        .costs(Linear(cost::comparison)).sends(Journaled).samples(&["k", "k IFEQ 1"]),
    CommandSpec::engine("digest", 2, Flags::of(&[Flags::READONLY, Flags::FAST]), Keys::FIRST,
        digest,
        Docs::new("string", "8.4.0", "O(N) where N is the length of the string.",
            "Returns the XXH3 hash of a string, for conditional updates."))
        .takes("key:key#0")
        .costs(Linear(|it, args| cost::read(it, args[0]))).samples(&["k"]),
];

#[cfg(test)]
mod tests;
