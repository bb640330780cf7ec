//! Estimates of the real memory that is free, which are the same on all nodes.

use super::{HOOKED_BYTES_MIN, request_share};
use crate::engine::base::pools::{Pool, Pools};
use crate::engine::handlers::Context;
use crate::engine::keyspace::Keyspace;
use crate::level::Feature;

/// The log and Lua each hold a script's arguments, and none of its limits covers those copies.
const SCRIPT_INPUT_COPIES: usize = 2;

/// The size of one copy of these arguments, with their lengths, references and headers.
#[inline]
pub(in crate::engine) fn input_bytes(arguments: &[&[u8]]) -> usize {
    const OVERHEAD_BYTES: usize = 48;
    arguments.iter().map(|it| it.len() + OVERHEAD_BYTES).sum()
}

/// The memory that every voter should have free with this much data.
pub(super) fn free_bytes(keyspace: &Keyspace, pools: Pools, data_bytes: usize) -> usize {
    free_beside(keyspace, pools, data_bytes, data_bytes / 16)
}

/// The part of that which the holes in a script's memory may take. They take all of it for real, so
/// this leaves the data its whole allowance for fragmentation.
pub(super) fn lendable_bytes(keyspace: &Keyspace, pools: Pools, data_bytes: usize) -> usize {
    let allowance = match keyspace.can_make_room() {
        true => pools.dense(keyspace.is_dense()).size(Pool::State) as usize,
        false => usize::MAX,
    };
    let overhead = allowance.saturating_sub(data_bytes).clamp(data_bytes / 16, data_bytes / 4);
    free_beside(keyspace, pools, data_bytes, overhead)
}

/// What a read outside the log may take. It keeps nothing, and the other half is for its reply.
pub(super) fn read_bytes(keyspace: &Keyspace) -> usize {
    let pools = keyspace.pools().filter(|_| !keyspace.ceiling().is_any_voter_leaking());
    pools.map_or(0, |it| lendable_bytes(keyspace, it, keyspace.memory()) / 2)
}

fn free_beside(keyspace: &Keyspace, pools: Pools, data_bytes: usize, overhead: usize) -> usize {
    let (ceiling, margin) =
        (keyspace.ceiling(), pools.dense(keyspace.is_dense()).margin() as usize);
    // A store stops growing when one margin is left, except for the writes in flight.
    let when_full = margin / 4 * 3;
    let usable = ceiling.store_bytes() + margin / 2;
    match ceiling.is_any_voter_short() {
        false => usable.saturating_sub(data_bytes + overhead).max(when_full),
        true if data_bytes + when_full >= ceiling.store_bytes() => when_full,
        // Something other than the data has taken the memory, and may not have stopped there.
        true => margin / 2,
    }
}

impl Context<'_> {
    /// What a script's long arguments and its changes leave free for Lua and for the replies to its
    /// commands. The log also holds the rest of its transaction. `None` if all that is too short to
    /// matter.
    #[inline]
    pub(in crate::engine) fn free_beside_input(&self, input_bytes: usize) -> Option<usize> {
        let keyspace = &*self.keyspace;
        let rest = self.entry.checkpoints.input_bytes.saturating_sub(input_bytes);
        let counts = input_bytes + rest >= HOOKED_BYTES_MIN
            && self.level.has(Feature::ExactCharges)
            && !self.request.is_imported;
        let free = free_bytes(keyspace, counts.then(|| keyspace.pools())??, keyspace.memory());
        Some(
            free.saturating_sub(SCRIPT_INPUT_COPIES * input_bytes + rest + request_share(keyspace)),
        )
    }

    /// The lendable memory that the running request has not used for its changes or its reply.
    pub(in crate::engine) fn unspent_bytes(&self) -> usize {
        let (keyspace, checkpoints) = (&*self.keyspace, &self.entry.checkpoints);
        let pools = keyspace.pools().filter(|_| !keyspace.ceiling().is_any_voter_leaking());
        let Some(pools) = pools else { return 0 };
        let bytes = keyspace.memory();
        let start_bytes = checkpoints.budget().map_or(bytes, |it| it.start_bytes);
        // Undo steps take about twice their charge.
        let undo_bytes = (bytes + keyspace.undo_bytes()).saturating_sub(bytes.max(start_bytes));
        let spent = bytes.saturating_sub(start_bytes) + 2 * undo_bytes + checkpoints.result_bytes;
        lendable_bytes(keyspace, pools, start_bytes).saturating_sub(spent)
    }
}
