//! Estimates from its arguments how much memory a request needs in order to run. Budgets depend on
//! the result, so a change needs a level.

use super::batch::Command;
use super::{CommandSpec, Flags, spec};
use crate::base::attachment::ATTACHED_LEN_MIN;

/// The overhead of a key with a TTL, and the usual one of an element.
const KEY_BYTES: usize = 64;
const ELEMENT_BYTES: usize = 40;

/// The undo step of a key, without its name.
const UNDO_STEP_BYTES: usize = 128;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Demand {
    /// What it adds to the data if all its keys and elements are new.
    pub(crate) growth: usize,
    /// The part of that which stays in the buffers in which it has arrived.
    pub(crate) in_place: usize,
    /// The charge for its undo steps.
    pub(crate) undo: usize,
}

impl Demand {
    pub(crate) fn of_command(spec: &CommandSpec, arguments: &[&[u8]]) -> Self {
        Self::of_simple(spec, arguments).unwrap_or_else(|| {
            let grows = spec.flags.contains(Flags::DENYOOM) || spec.runs_script();
            let bytes = KEY_BYTES + stored_bytes(arguments) + ELEMENT_BYTES * arguments.len();
            Self { growth: if grows { bytes } else { 0 }, ..Self::default() }
        })
    }

    /// For the commands that only set, expire or delete whole keys, the growth is an upper bound.
    pub(crate) fn of_simple(spec: &CommandSpec, arguments: &[&[u8]]) -> Option<Self> {
        let (keys, first_value) = match spec.name {
            "set" | "setnx" => (1, 1),
            "setex" | "psetex" => (1, 2),
            "mset" | "msetnx" => (arguments.len() / 2, 1),
            "expire" | "pexpire" | "expireat" | "pexpireat" => {
                return Some(Self { growth: size_of::<u64>(), ..Self::default() });
            }
            "del" | "unlink" => return Some(Self::default()),
            _ => return None,
        };
        let values = arguments.iter().skip(first_value).step_by(2).take(keys);
        let in_place = values.map(|it| it.len()).filter(|len| *len >= ATTACHED_LEN_MIN).sum();
        Some(Self { growth: KEY_BYTES * keys + stored_bytes(arguments), in_place, undo: 0 })
    }

    /// A transaction of [simple](Self::of_simple) commands runs without an undo log.
    pub(crate) fn of_transaction<'a>(commands: impl Iterator<Item = Command<'a>>) -> Self {
        let (mut sum, mut is_simple, mut last_key) = (Self::default(), true, None);
        for command in commands {
            let (spec, key) = (spec(command.id), command.arguments.first().copied());
            let simple = Self::of_simple(spec, &command.arguments);
            is_simple &= simple.is_some() || !spec.is_write();
            let own = simple.unwrap_or_else(|| Self::of_command(spec, &command.arguments));
            sum.growth += own.growth;
            sum.in_place += own.in_place;
            if spec.is_write() && std::mem::replace(&mut last_key, key) != key {
                sum.undo += UNDO_STEP_BYTES + 2 * key.map_or(0, <[u8]>::len);
            }
        }
        Self { undo: if is_simple { 0 } else { sum.undo }, ..sum }
    }

    /// What it allocates. Undo steps take about twice their charge.
    pub(crate) fn working_bytes(self) -> usize {
        self.growth - self.in_place + 2 * self.undo
    }
}

/// Includes the rounding of the slabs, the allocator's size classes or whole pages.
fn stored_bytes(arguments: &[&[u8]]) -> usize {
    const HANDLE_BYTES: usize = 128;
    let rounded = |len: usize| match len {
        0..=4096 => len + len / 8,
        _ => len + (len / 4).min(128 << 10) + HANDLE_BYTES,
    };
    arguments.iter().map(|argument| rounded(argument.len())).sum()
}
