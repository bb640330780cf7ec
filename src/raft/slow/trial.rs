//! The test that a member which has lost the leadership must pass before its priority counts again.
//!
//! A follower sends little, so one with a narrow uplink looks healthy. It therefore sends the
//! leader probes, which end at twice the rate that it would need as the leader. They start small
//! and grow only while they arrive in time, so that a failed trial does not clog the link.

use super::handover::{PROBE_BYTES_MAX, RETRY_UNITS};
use super::path::PROBE_SHARE;
use super::timers::Time;
use crate::numbers::Millis;

const FIRST_BYTES: u64 = 16 << 10;
const GROWTH: u64 = 4;

/// A probe has failed if the leader has not confirmed it within this many units.
const CONFIRMATION_UNITS: Millis = 2;

#[derive(Debug, Default)]
pub(super) struct Trial {
    /// The size of the last probe, and when it was sent.
    sent: Option<(u64, Millis)>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    Wait,
    Probe(u64),
    Passed,
}

impl Trial {
    /// `per_second` is what the leader sends to all members, and `confirmed` is the size of the
    /// last probe if that has reached it in time.
    pub(crate) fn advance(&mut self, per_second: u64, confirmed: u64, time: Time) -> Step {
        let goal = (per_second.saturating_mul(2 * time.unit_ms / PROBE_SHARE) / 1000)
            .clamp(1, PROBE_BYTES_MAX);
        let bytes = match self
            .sent
            .map(|(bytes, at_ms)| (bytes, (time.now_ms - at_ms) / time.unit_ms))
        {
            // The traffic may have grown a little since the last probe was sized.
            Some((bytes, ..CONFIRMATION_UNITS)) if bytes == confirmed && bytes >= goal * 3 / 4 => {
                return Step::Passed;
            }
            Some((bytes, ..CONFIRMATION_UNITS)) if bytes == confirmed => goal.min(GROWTH * bytes),
            Some((_, units)) if units < RETRY_UNITS.0 => return Step::Wait,
            _ => goal.min(FIRST_BYTES),
        };
        // Its confirmation must differ from that of an earlier probe.
        let bytes = bytes + u64::from(bytes == confirmed);
        self.sent = Some((bytes, time.now_ms));
        Step::Probe(bytes)
    }
}

#[test]
fn probes_grow_only_while_they_are_confirmed() {
    let (mut trial, mut time) = (Trial::default(), Time::default());
    let mut after = |units, confirmed_kib: u64| {
        (0..units).for_each(|_| time.advance(time.now_ms + 400, 400));
        trial.advance(1000 << 10, confirmed_kib << 10, time)
    };
    assert_eq!(after(1, 0), Step::Probe(16 << 10));
    assert_eq!(after(1, 16), Step::Probe(64 << 10));
    assert_eq!([after(1, 16), after(10, 0)], [Step::Wait, Step::Wait]);
    assert_eq!(after(1, 0), Step::Probe(16 << 10));
    assert_eq!(after(1, 16), Step::Probe(64 << 10));
    assert_eq!(after(1, 64), Step::Probe(200 << 10));
    assert_eq!(after(1, 200), Step::Passed);
}
