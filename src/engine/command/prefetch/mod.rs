//! Prefetches the data of a batch's upcoming commands into the CPU cache: their first keys, and
//! then the fields and members that they name.
//!
//! It only reads, and passes nothing on to a command but a `Hint`. If an earlier command changes
//! a key, the worst that happens is a slower lookup.

use smallvec::SmallVec;

use super::batch::{Batch, Commands, Preview, Previews};
use super::{Members, spec};
use crate::engine::base::bytes::are_same;
use crate::engine::keyspace::{Hint, Keyspace, WARM_RUN};
use crate::engine::types::containers::lookup::MemberProbes;

/// The most arguments of one command that are searched for members. With more, a run of such
/// commands would evict its first members from the L2 cache.
const ARGUMENTS_MAX: usize = 128;

/// The commands of a batch, prefetched up to [`WARM_RUN`] at a time.
pub(crate) struct Prefetched<'a> {
    pub(in crate::engine) commands: Commands<'a>,
    /// The [`Commands::remaining_words`] at the first command that has not been prefetched.
    cold_arguments: usize,
    /// One for each command of the current run. They go out of step if commands are skipped or form
    /// a transaction, until the next run.
    hints: [Hint; WARM_RUN],
    next_hint: usize,
}

impl<'a> Prefetched<'a> {
    pub(crate) fn new(commands: Commands<'a>) -> Self {
        Self { cold_arguments: usize::MAX, ..Self::never(commands) }
    }

    /// Commands that are not prefetched.
    pub(in crate::engine) fn never(commands: Commands<'a>) -> Self {
        Self { commands, cold_arguments: 0, hints: Default::default(), next_hint: 0 }
    }

    /// See [`Commands::skip_next`].
    pub(crate) fn skip_next(&mut self) {
        self.commands.skip_next();
    }

    /// See [`Commands::move_next`].
    pub(crate) fn move_next(&mut self, count: usize, to: &mut Batch) {
        self.commands.move_next(count, to);
    }

    /// Call before each command, once the keyspace is settled.
    #[inline(always)]
    pub(in crate::engine) fn look_ahead(&mut self, keyspace: &Keyspace) {
        if self.commands.remaining_words() <= self.cold_arguments {
            (self.hints, self.next_hint) = Default::default();
            self.cold_arguments = match self.commands.may_be_several() && !keyspace.fits_cache() {
                true => prefetch_run(keyspace, self.commands.previews(), &mut self.hints),
                false => 0,
            };
        }
        keyspace.set_hint(self.hints.get(self.next_hint).copied().unwrap_or_default());
        self.next_hint += 1;
    }
}

/// Prefetches for the next [`WARM_RUN`] commands. Returns the position after them.
#[inline(never)]
fn prefetch_run(
    keyspace: &Keyspace,
    mut previews: Previews<'_>,
    hints: &mut [Hint; WARM_RUN],
) -> usize {
    let (mut keys, mut len) = ([(0, &[][..]); WARM_RUN], 0);
    // The commands that name members, each with the position of its key in `keys`.
    let mut naming: SmallVec<[(usize, Members, Preview<'_>); WARM_RUN]> = SmallVec::new();
    let mut key_of_command = [None; WARM_RUN];
    for (its_key, command) in key_of_command.iter_mut().zip(&mut previews) {
        let spec = spec(command.id);
        let key = match spec.keys.first {
            1 => command.arguments().next(),
            // The script and the number of keys come first.
            _ if spec.runs_script() => command.arguments().nth(2),
            _ => None,
        };
        let Some(key) = key else { continue };
        let is_same = |last: &(u8, &[u8])| last.0 == command.database && are_same(last.1, key);
        if !keys[..len].last().is_some_and(is_same) {
            keys[len] = (command.database, key);
            len += 1;
        }
        *its_key = Some(len as u8 - 1);
        if let Some(members) = spec.members {
            naming.push((len - 1, members, command));
        }
    }
    let warmed = keyspace.warm_entries(keys[..len].iter().copied());
    *hints = key_of_command
        .map(|key| key.map_or_else(Hint::default, |key| warmed[usize::from(key)].hint));
    let mut probes = MemberProbes::default();
    for (key, members, command) in &naming {
        let Some(index) = warmed[*key].object.and_then(|object| object.member_index()) else {
            continue;
        };
        let arguments = command.arguments();
        let last = arguments.len() - 1;
        for (at, argument) in arguments.take(ARGUMENTS_MAX).enumerate() {
            if at > 0 && members.includes(last - at) {
                probes.add(index, argument);
            }
        }
    }
    probes.flush();
    previews.remaining_words()
}

#[cfg(test)]
mod tests;
