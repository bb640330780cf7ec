//! What a member reports to another about its speed, and how that is encoded.

use crate::numbers::{Index, Millis};
use crate::raft::{Allowance, ClockReport};

/// Larger times and sizes are invalid, so that arithmetic on them cannot overflow.
const QUANTITY_MAX: u64 = 1 << 48;

/// Transit times may be negative. They are encoded with this added, and 0 means unknown.
const TRANSIT_BIAS: i64 = 1 << 58;

/// The first word. It tells vitals from zero padding.
const VERSION: u64 = 1;

/// How a member's most hindered core has spent the recent past.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    pub running_percent: u64,
    /// The share of time in which it should have run, but did not.
    pub stalled_percent: u64,
    /// The longest time between two of its passes, whatever the cause.
    pub pause_ms: Millis,
    /// The member's CPU quota as a share of one CPU, or 0 if it has none.
    pub quota_percent: u64,
}

impl Load {
    pub(crate) fn is_starved(self) -> bool {
        self.stalled_percent >= 40 && self.running_percent <= 25
    }

    /// Whether this quota allows for twice the CPU time that `other` gets.
    pub(super) fn may_outrun(self, other: Self) -> bool {
        self.quota_percent == 0 || self.quota_percent >= 2 * other.running_percent
    }

    pub(super) fn is_busy(self) -> bool {
        self.running_percent + self.stalled_percent >= 50
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Vitals {
    /// The sender's monotonic clock.
    pub(super) sent_ms: Millis,
    pub(super) applied: Index,
    /// A member with a congested link from the leader learns only this way how far the others are.
    pub(super) majority_applied: Index,
    pub(super) load: Load,
    /// Committed entries are waiting for its engine.
    pub(super) is_occupied: bool,
    /// It applies no entries for lack of memory.
    pub(super) is_holding_back: bool,
    /// The total time that it has spent on entries.
    pub(super) work_ms: Millis,
    pub(super) priority: u64,
    pub(super) may_lead: bool,
    /// Probes have shown that its links to a quorum are much faster than the leader's.
    pub(super) has_faster_links: bool,
    /// The sender's measurements of the path from the receiver.
    pub(super) transit_micros: Option<i64>,
    pub(super) received_per_second: u64,
    pub(super) passed_probe_bytes: u64,
    /// The limit on writes that a leader applies, or that a follower asks for.
    pub(super) allowance: Option<Allowance>,
    /// The caller sends this much padding ahead of these vitals, or resets it to 0.
    pub probe_bytes: u64,
    /// The caller adds it.
    pub(crate) clock: Option<ClockReport>,
}

impl Vitals {
    /// Little-endian 64-bit words. An allowance may follow the first 15, and from level 9 a clock
    /// may follow the first 18. Unknown words and flags are ignored.
    pub fn encode(&self) -> Vec<u8> {
        let words = [
            VERSION,
            self.applied.0,
            self.majority_applied.0,
            self.transit_micros.map_or(0, |it| (it + TRANSIT_BIAS) as u64),
            self.sent_ms,
            self.load.running_percent,
            self.load.stalled_percent,
            self.load.pause_ms,
            self.load.quota_percent,
            self.priority,
            u64::from(self.may_lead)
                | u64::from(self.has_faster_links) << 1
                | u64::from(self.is_occupied) << 2
                | u64::from(self.is_holding_back) << 3
                | u64::from(self.allowance.is_some()) << 4
                | u64::from(self.clock.is_some()) << 5,
            self.received_per_second,
            self.probe_bytes,
            self.work_ms,
            self.passed_probe_bytes,
        ];
        let allowance =
            self.allowance.map(|it| [it.bytes, it.small_bytes, it.bytes_max].map(|it| it as u64));
        let clock = self.clock.map(|it| [it.sent_ms, it.wall_ms, it.echo_ms]);
        let optional =
            [allowance.or(clock.and(Some([0; 3]))), clock].into_iter().flatten().flatten();
        let optional = optional.map(|word| word.min(QUANTITY_MAX - 1));
        words.into_iter().chain(optional).flat_map(u64::to_le_bytes).collect()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let sent = bytes.as_chunks().0;
        let words: [u64; 21] =
            std::array::from_fn(|at| sent.get(at).copied().map_or(0, u64::from_le_bytes));
        let [version, applied, majority_applied, transit, quantities @ ..] = words;
        let [sent_ms, running_percent, stalled_percent, pause_ms, rest @ ..] = quantities;
        let [quota_percent, priority, flags, received_per_second, probe_bytes, rest @ ..] = rest;
        let [work_ms, passed_probe_bytes, allowance @ .., read_ms, wall_ms, echo_ms] = rest;
        let [bytes, small_bytes, bytes_max] = allowance.map(|it| it as usize);
        let is_valid = version == VERSION
            && sent.len() >= 15
            && transit < 2 * TRANSIT_BIAS as u64
            && quantities.iter().all(|it| *it < QUANTITY_MAX);
        is_valid.then(|| Self {
            sent_ms,
            applied: Index(applied),
            majority_applied: Index(majority_applied),
            load: Load { running_percent, stalled_percent, pause_ms, quota_percent },
            is_occupied: flags & 4 != 0,
            is_holding_back: flags & 8 != 0,
            work_ms,
            priority,
            may_lead: flags & 1 != 0,
            has_faster_links: flags & 2 != 0,
            transit_micros: (transit > 0).then(|| transit as i64 - TRANSIT_BIAS),
            received_per_second,
            passed_probe_bytes,
            allowance: (flags & 16 != 0).then_some(Allowance { bytes, small_bytes, bytes_max }),
            probe_bytes,
            clock: (flags & 32 != 0).then_some(ClockReport { sent_ms: read_ms, wall_ms, echo_ms }),
        })
    }
}

#[test]
fn the_encoding_is_fixed_and_validated() {
    let vitals = Vitals {
        applied: Index(2),
        majority_applied: Index(3),
        transit_micros: Some(-4),
        sent_ms: 5,
        load: Load { running_percent: 6, stalled_percent: 7, pause_ms: 8, quota_percent: 9 },
        priority: 10,
        may_lead: false,
        has_faster_links: true,
        received_per_second: 12,
        probe_bytes: 13,
        is_occupied: true,
        is_holding_back: true,
        work_ms: 14,
        passed_probe_bytes: 15,
        allowance: None,
        clock: None,
    };
    let dated =
        Vitals { clock: Some(ClockReport { sent_ms: 19, wall_ms: 20, echo_ms: 21 }), ..vitals };
    assert_eq!(dated.encode()[15 * 8..], [0, 0, 0, 19, 20, 21].map(u64::to_le_bytes).concat());
    assert_eq!(Vitals::decode(&dated.encode()), Some(dated));
    let allowance = Some(Allowance { bytes: 16, small_bytes: 17, bytes_max: 18 });
    let paced = Vitals { allowance, ..vitals };
    assert_eq!(paced.encode()[15 * 8..], [16, 17, 18].map(u64::to_le_bytes).concat());
    assert_eq!(Vitals::decode(&paced.encode()), Some(paced));
    let words = [1, 2, 3, (1 << 58) - 4, 5, 6, 7, 8, 9, 10, 14, 12, 13, 14, 15];
    let mut bytes = words.map(u64::to_le_bytes).concat();
    assert_eq!(vitals.encode(), bytes);
    assert_eq!(Vitals::decode(&bytes[..15 * 8 - 1]), None);
    bytes.push(7);
    assert_eq!(Vitals::decode(&bytes), Some(vitals));
    bytes[39] = 1;
    assert_eq!(Vitals::decode(&bytes), None);
    assert_eq!(Vitals::decode(&[0; 200]), None);
}
