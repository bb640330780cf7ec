//! Makes a pipeline of slow requests take turns with other clients.
//!
//! A log entry cannot be interrupted, so its cost has to be predicted. A client may have as many
//! potentially slow requests in flight as ran within [`CLIENT_SLICE_NANOS`] in its last *round*,
//! which ends when all its commands are answered. That says nothing about another *kind* of request
//! (another command or script), so only one request of an untried kind runs in a round.
//!
//! Beyond its slice, a write waits for the next round. A read becomes
//! [deferrable](super::pipeline), and the apply role stops it by the clock.
//!
//! Nodes cannot cut an entry short because they agree neither on time nor on the instruction count
//! of a short script. If one runs long anyway, the engine's hooks run the core's other roles, which
//! refuse new commands and take SCRIPT KILL.

use rapidhash::v3::rapidhash_v3;

use crate::base::limits::CLIENT_SLICE_NANOS;
use crate::engine::command::{CommandId, CommandSpec, Handler, SessionCommand};
use crate::node::shared::mail::Pending;
use crate::numbers::Ticket;

use super::verdict::Request;
use super::waits::{Hold, Reason};
use super::{Client, pipeline};

/// How many untried kinds may run in one round.
const UNTRIED_MAX: u32 = 4;

/// The limit grows to at most this many times the requests of a round.
const GROWTH: u32 = 16;

/// Kinds whose requests take less than this on average are remembered beyond the next round.
const CHEAP_NANOS: u64 = 250_000;

/// After a round that took this long, the pipeline pauses for `1 / PAUSE_SHARE` of that time. Other
/// clients then get more than one request each, and slower followers catch up.
const OVERRUN_NANOS: u64 = 2 * CLIENT_SLICE_NANOS;
const PAUSE_SHARE: u64 = 4;

/// A set of kinds, as a Bloom filter. A client whose cheap scripts are all different fills it, and
/// then gets full batches too.
type Kinds = u128;

#[derive(Default)]
pub(crate) struct TimeSlice {
    round: Round,
    /// `None` until a round has been measured.
    requests_max: Option<u32>,
    cheap: Kinds,
    /// The kinds for which `requests_max` holds: the cheap ones, and those of the last round.
    tried: Kinds,
}

#[derive(Default)]
struct Round {
    kinds: Kinds,
    requests: u32,
    untried: u32,
    nanos: u64,
    has_excess_reads: bool,
}

impl TimeSlice {
    #[inline]
    fn has_room(&self, kinds: Kinds) -> bool {
        let untried = kinds & !self.tried;
        self.round.requests < self.requests_max.unwrap_or(UNTRIED_MAX)
            && (untried == 0
                || untried & !self.round.kinds != 0 && self.round.untried < UNTRIED_MAX)
    }

    #[inline]
    fn add(&mut self, kinds: Kinds) {
        self.round.requests += 1;
        self.round.untried += u32::from(kinds & !self.tried != 0);
        self.round.kinds |= kinds;
    }

    pub(crate) fn add_time(&mut self, nanos: u64) {
        self.round.nanos += if self.round.requests > 0 { nanos } else { 0 };
    }

    pub(crate) fn has_requests(&self) -> bool {
        self.round.requests > 0
    }

    /// How long the rest of the pipeline pauses after this round. Deferred reads have already taken
    /// turns.
    pub(super) fn pause_nanos(&self) -> Option<u64> {
        let Round { nanos, has_excess_reads, .. } = self.round;
        (nanos > OVERRUN_NANOS && !has_excess_reads).then_some(nanos / PAUSE_SHARE)
    }

    pub(crate) fn end_round(&mut self) {
        let Round { kinds, requests, nanos, .. } = std::mem::take(&mut self.round);
        // Requests that were aborted have taken no time, which does not make them cheap.
        let mean @ 1.. = nanos.div_ceil(requests.max(1).into()) else { return };
        let grown = self.requests_max.unwrap_or(0).max(requests * GROWTH);
        self.requests_max = Some(((CLIENT_SLICE_NANOS / mean) as u32).clamp(1, grown));
        let fits = nanos <= OVERRUN_NANOS;
        match fits && mean < CHEAP_NANOS {
            true => self.cheap |= kinds,
            false => self.cheap &= !kinds,
        }
        self.tried = if fits { self.cheap | kinds } else { self.cheap };
    }
}

/// Precondition: the command's arity has been checked.
#[inline]
fn kind_of(id: CommandId, spec: &CommandSpec, argv: &[&[u8]]) -> Kinds {
    let hash = match spec.runs_script() {
        // The usual case, the 40 digits of a SHA1, needs little mixing.
        true if let (words @ [_, _, _, _, _], []) = argv[1].as_chunks() => {
            words.iter().fold(0, |hash, word| hash ^ u64::from_le_bytes(*word))
        }
        true => rapidhash_v3(argv[1]),
        false => id.0.into(),
    };
    let hash = hash.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    Kinds::from(1u64 << (hash >> 58)) << 64 | Kinds::from(1u64 << (hash >> 52 & 63))
}

/// Counts a request that may be slow, unless it must wait for the next round.
#[inline]
pub(crate) fn check(
    client: &mut Client,
    request: Request<'_>,
    is_script_read: bool,
    ticket: Ticket,
    pass: &mut Pending,
) -> Result<(), Reason> {
    let Request { id, spec, argv, .. } = request;
    let kinds = match (spec.handler, &mut client.session.transaction) {
        (Handler::Engine(_), None) => kind_of(id, spec, argv),
        (Handler::Engine(_), Some(queued)) => {
            queued.slow_kinds |= kind_of(id, spec, argv);
            return Ok(());
        }
        (Handler::Session(SessionCommand::Exec), Some(queued)) if queued.slow_kinds != 0 => {
            queued.slow_kinds
        }
        (Handler::Session(SessionCommand::Exec), _) => {
            pass.may_be_slow = true;
            return Ok(());
        }
        _ => return Ok(()),
    };
    // A blocking command ends the round by itself, unless it is chained to another.
    let ends_round = || spec.may_block(argv) && *client.hold() != Hold::Blocking;
    if !client.window.slice.has_room(kinds) && !ends_round() {
        if is_script_read || client.session.transaction.is_none() && !spec.changes(argv) {
            client.window.slice.round.has_excess_reads = true;
            client.window.defer_reads(ticket);
        } else {
            pipeline::next_round(client)?;
        }
    }
    client.window.slice.add(kinds);
    pass.may_be_slow = true;
    pass.is_monitored |= client.is_monitored_remotely();
    Ok(())
}

/// Whether the rest of a pipeline must pause, because the round that has just ended was too long.
#[inline]
pub(crate) fn has_overrun(client: &Client) -> bool {
    matches!(client.hold(), Hold::Barrier) && client.window.slice.pause_nanos().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAST: (Kinds, u64) = (1, 2_000);
    const MEDIUM: (Kinds, u64) = (2, CLIENT_SLICE_NANOS / 5);
    const SLOW: (Kinds, u64) = (4, 10 * CLIENT_SLICE_NANOS);

    /// How many of 256 pipelined requests run in each round.
    fn sizes<const N: usize>(rounds: [(Kinds, u64); N]) -> [u32; N] {
        let mut slice = TimeSlice::default();
        rounds.map(|(kind, nanos)| {
            while slice.has_room(kind) && slice.round.requests < 256 {
                slice.add(kind);
                slice.add_time(nanos);
            }
            let requests = slice.round.requests;
            slice.end_round();
            requests
        })
    }

    #[test]
    fn a_round_holds_what_fits_into_a_slice() {
        assert_eq!(sizes([FAST; 4]), [1, 16, 256, 256]);
        assert_eq!(sizes([(FAST.0, 1); 3]), [1, 16, 256]);
        assert_eq!(sizes([MEDIUM; 3]), [1, 5, 5]);
        assert_eq!(sizes([SLOW; 3]), [1, 1, 1]);
    }

    #[test]
    fn cheap_requests_do_not_vouch_for_other_kinds() {
        assert_eq!(sizes([SLOW, FAST, FAST, SLOW]), [1, 1, 16, 1]);
        assert_eq!(sizes([MEDIUM, FAST, FAST, MEDIUM]), [1, 1, 16, 1]);
    }

    #[test]
    fn a_wrong_prediction_lasts_one_round_and_aborted_rounds_do_not_count() {
        let turned_slow = (FAST.0, SLOW.1);
        assert_eq!(sizes([FAST, turned_slow, turned_slow]), [1, 16, 1]);
        assert_eq!(sizes([(SLOW.0, 0), SLOW]), [1, 1]);
    }
}
