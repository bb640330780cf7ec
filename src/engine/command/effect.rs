//! [`Effect`]: how a command's changes reach Redis replicas and the target of a slot migration.

use super::Context;
use crate::engine::base::bytes::is_word;
use crate::engine::base::number::parse_integer;
use crate::engine::keyspace::effects::CommandWriter;
use crate::engine::keyspace::{Note, Removed};
use crate::engine::types::value::{Readable, ValueRef};

/// Writes deterministic Redis 7.0 commands that reproduce an edit. To have the whole value sent
/// instead, it writes nothing and returns `None`.
type WriteEdit = fn(&mut CommandWriter<'_>, &Edit<'_>) -> Option<()>;

/// With any variant, the keyspace journal covers keys that are created, replaced, renamed or
/// deleted, and their TTLs. The variants differ in what is sent for a value modified in place.
#[derive(Clone, Copy)]
pub(in crate::engine) enum Effect {
    /// The command changes only state that is not sent.
    Nothing,
    /// The journal suffices: the command stores only small values or its own arguments, or it runs
    /// other commands.
    Journaled,
    /// The command computes a value, which is sent in full however large it is.
    Whole,
    /// The command itself is sent. Its only key is the first argument, and it has the same result
    /// on any Redis at any time.
    Verbatim,
    /// The function writes the modified part of each value.
    Parts(WriteEdit),
    /// Like `Parts`, but the function also writes a key that the command has created.
    Builds(WriteEdit),
    /// The arguments and the reply do not show the change, so the handler calls
    /// `Keyspace::send_change`.
    ByHandler,
    /// The command changes no key. If it succeeds, the function gets its arguments, including any
    /// subcommand, and calls `Keyspace::send_to_replicas`.
    Keyless(fn(&mut Context<'_>, &[&[u8]])),
}

/// What a command has done to one key. It has succeeded, so its arguments are well formed.
pub(in crate::engine) struct Edit<'a> {
    /// Including any subcommand.
    pub(crate) arguments: &'a [&'a [u8]],
    pub(crate) reply: &'a [u8],
    pub(crate) before: &'a Note,
    pub(crate) after: ValueRef<'a>,
    pub(crate) removed: &'a Removed,
}

impl<'a> Edit<'a> {
    pub(crate) fn value<T: Readable>(&self) -> Option<T::Ref<'a>> {
        T::read(self.after).ok()
    }

    /// By how many elements the value has shrunk.
    pub(crate) fn popped(&self) -> usize {
        self.before.len.saturating_sub(self.after.element_count())
    }

    pub(crate) fn has_keyword(&self, position: usize, keyword: &str) -> bool {
        self.arguments.get(position).is_some_and(|argument| is_word(argument, keyword))
    }

    /// The position after `numkeys key [key ...]`, which starts at `position`.
    pub(crate) fn after_keys(&self, position: usize) -> Option<usize> {
        Some(position + 1 + number(self.arguments[position])?)
    }

    /// The items of `KEYWORD count item [item ...]`, each of which has `width` arguments.
    pub(crate) fn listed(&self, keyword: &str, width: usize) -> Option<&'a [&'a [u8]]> {
        let at = (1..self.arguments.len()).find(|at| self.has_keyword(*at, keyword))?;
        self.arguments[at + 2..].get(..number(self.arguments[at + 1])? * width)
    }

    /// The bulk strings in the reply, at any nesting depth.
    pub(crate) fn replied(&self) -> impl Iterator<Item = &'a [u8]> {
        let mut rest = self.reply;
        std::iter::from_fn(move || {
            loop {
                let (line, after) = rest.split_at(memchr::memchr(b'\n', rest)? + 1);
                rest = after;
                let len = line.trim_ascii_end().strip_prefix(b"$").and_then(number);
                if let Some(len) = len {
                    rest = after.get(len + 2..)?;
                    return Some(&after[..len]);
                }
            }
        })
    }
}

fn number(digits: &[u8]) -> Option<usize> {
    parse_integer(digits).and_then(|number| usize::try_from(number).ok())
}
