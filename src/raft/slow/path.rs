//! The quality of the network path to another member.
//!
//! A message's transit time is the receiver's clock at its arrival minus the sender's at its
//! departure. It includes the offset between the clocks, which cancels out in the sum of both
//! directions. Only the part of that round trip above its usual minimum counts as delay, so a
//! distant member is not a slow one.

use super::timers::Time;
use super::{Load, Vitals};
use crate::numbers::Millis;

/// A path is delayed if its round trip is longer than usual by this fraction of a unit.
const DELAY_SHARE: Millis = 8;

/// This fraction of such a delay shows a queue.
const QUEUE_SHARE: Millis = 4;

/// A probe that arrives within this fraction of a unit proves a path fast, for some units.
pub(super) const PROBE_SHARE: Millis = 4;
const PROOF_UNITS: Millis = 25;

#[derive(Debug, Default)]
pub(super) struct Path {
    /// The moving average of the transit time from the member.
    pub(crate) transit_micros: Option<i64>,
    pub(crate) received_per_second: u64,
    pub(crate) is_delayed: bool,
    /// It has at least a slight delay, as when it shares a bottleneck with a busier path.
    pub(crate) has_queue: bool,
    /// The size of the last probe from the member, or 0 if that was late.
    pub(crate) passed_probe_bytes: u64,
    round_trip_micros: u64,
    /// The shortest round trip. It rises by a millisecond in ten seconds, since routes change.
    usual_micros: Option<u64>,
    /// When the rate was last computed, and the bytes received by then.
    counted: (Millis, u64),
    proven_until_ms: Millis,
}

impl Path {
    pub(crate) fn on_vitals(
        &mut self,
        vitals: &Vitals,
        arrived_ms: Millis,
        bytes: u64,
        time: Time,
    ) {
        let transit = (arrived_ms as i64 - vitals.sent_ms as i64) * 1000;
        let average = self.transit_micros.get_or_insert(transit);
        if vitals.probe_bytes == 0 {
            *average += (transit - *average) / 4;
        } else if (transit - *average) / 1000 <= (time.unit_ms / PROBE_SHARE) as i64 {
            self.proven_until_ms = time.now_ms + PROOF_UNITS * time.unit_ms;
            self.passed_probe_bytes = vitals.probe_bytes;
        } else {
            self.passed_probe_bytes = 0;
        }
        if let Some(back) = vitals.transit_micros {
            let round_trip = (*average + back).max(0) as u64;
            self.round_trip_micros = round_trip;
            self.usual_micros = Some(self.usual_micros.map_or(round_trip, |it| it.min(round_trip)));
        }
        let passed_ms = arrived_ms.saturating_sub(self.counted.0);
        if passed_ms > time.unit_ms {
            self.received_per_second = bytes.saturating_sub(self.counted.1) * 1000 / passed_ms;
            self.counted = (arrived_ms, bytes);
        }
    }

    /// Delay that the load at either end can explain is not the path's.
    pub(crate) fn tick(&mut self, theirs: Option<&Vitals>, own: Load, time: Time) {
        self.usual_micros = self.usual_micros.map(|it| it + time.step_ms / 10);
        let delay_ms = self.delay_ms();
        let idle = theirs.map(|it| it.load).filter(|it| !it.is_busy() && !own.is_busy());
        let limit_ms = idle.map_or(Millis::MAX, |load| {
            (2 * own.pause_ms.max(load.pause_ms)).max(time.unit_ms / DELAY_SHARE)
        });
        (self.is_delayed, self.has_queue) =
            (delay_ms > limit_ms, delay_ms > limit_ms / QUEUE_SHARE);
    }

    pub(crate) fn usual_ms(&self) -> Millis {
        self.usual_micros.unwrap_or(0) / 1000
    }

    fn delay_ms(&self) -> Millis {
        (self.round_trip_micros / 1000).saturating_sub(self.usual_ms())
    }

    /// A probe tests one direction. A queue shows that its sender has the bottleneck in the other.
    pub(crate) fn is_proven(&self, time: Time) -> bool {
        time.now_ms < self.proven_until_ms
            && self.delay_ms() <= time.unit_ms / DELAY_SHARE / QUEUE_SHARE
    }
}
