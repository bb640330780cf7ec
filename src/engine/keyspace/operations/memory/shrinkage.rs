//! Finds the voter because of which a cache is smaller than it could be, for monitoring.

use crate::engine::base::ceiling::{Ceiling, MemoryReport};
use crate::engine::keyspace::Keyspace;
use crate::numbers::MemberId;

/// Machines of one size report slightly different limits, so a loss of less than this share of the
/// cache is ignored, as a divisor.
const LOST_SHARE_MIN: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shrinkage {
    pub(crate) member: MemberId,
    /// `limit` if it has less memory than most voters, or `pressure` if it needs memory for
    /// something other than the data.
    pub(crate) cause: &'static str,
    /// The bound that the cache would otherwise have.
    pub(crate) usual_bound: usize,
    /// The voter's memory limit, and about the limit that it needs for that bound.
    pub(crate) limit_bytes: u64,
    pub(crate) needed_bytes: u64,
}

impl Keyspace {
    /// `None` unless the cache has lost a noticeable part of its bound, and needs it.
    pub(crate) fn shrinkage(&self) -> Option<Shrinkage> {
        let (planned, bound, ceiling) = (self.planned_bound()?, self.bound()?, self.ceiling());
        if self.memory() < bound - bound / LOST_SHARE_MIN {
            return None;
        }
        let is_noticeable = |usual: usize| bound < usual - usual / LOST_SHARE_MIN;
        let reports = || ceiling.reports().iter().map(|(id, report)| (*id, *report));
        let (member, cause, usual_bound, limit_bytes, needed_bytes) = if is_noticeable(planned) {
            let (id, it) = reports().find(|it| it.1.data_cap == Some(bound as u64))?;
            (id, "pressure", planned, it.limit_bytes, it.limit_bytes + (planned - bound) as u64)
        } else {
            let mut all = Vec::from_iter(reports());
            all.sort_by_key(|it| it.1.limit_bytes);
            let (&(id, smallest), &(_, median)) = (all.first()?, all.get(all.len() / 2)?);
            let enlarged = MemoryReport { limit_bytes: median.limit_bytes, ..smallest };
            let enlarged = Ceiling::from_reports([(id, enlarged)].into());
            let usual = enlarged.cache_bytes(ceiling.deduction, self.maxmemory(), true);
            (id, "limit", usual, smallest.limit_bytes, median.limit_bytes)
        };
        let shrinkage = Shrinkage { member, cause, usual_bound, limit_bytes, needed_bytes };
        is_noticeable(usual_bound).then_some(shrinkage)
    }
}

#[test]
fn only_a_voter_that_costs_a_full_cache_its_room_is_named() {
    use crate::engine::testing::{check, engine};
    let mut engine = engine();
    check(&mut engine, "RAFT.SETTING SET maxmemory-policy allkeys-lru", "+OK\r\n");
    check(&mut engine, "SETRANGE large 19999999 x", ":20000000\r\n");
    for (megabytes, cap, is_short, expected) in [
        ([512, 512, 64], None, false, Some(("limit", 512))),
        ([512, 64, 64], None, false, None),
        ([512, 512, 256], None, false, None),
        ([512, 512, 512], Some(16 << 20), true, Some(("pressure", 0))),
        ([512, 512, 512], Some(16 << 20), false, Some(("pressure", 0))),
        ([512, 512, 512], Some(100 << 20), false, None),
    ] {
        let report = |(id, megabytes): (u64, u64)| {
            let (limit_bytes, data_cap) = (megabytes << 20, cap.filter(|_| id == 3));
            (MemberId(id), MemoryReport { limit_bytes, is_short: is_short && id == 3, data_cap })
        };
        let reports = (1..).zip(megabytes).map(report).collect();
        engine.keyspace.set_ceiling(Ceiling::from_reports(reports));
        let found = engine.keyspace.shrinkage();
        assert_eq!(found.map(|it| it.cause), expected.map(|it| it.0), "{megabytes:?} {cap:?}");
        if let Some((it, (_, needed))) = found.zip(expected) {
            assert!(it.member == MemberId(3) && it.needed_bytes > it.limit_bytes);
            assert!(needed == 0 || it.needed_bytes == needed << 20);
        }
    }
}
