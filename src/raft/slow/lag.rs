//! Lag, measured in time: how long ago a majority had applied the first entry that a member has
//! not. Unlike a count of entries, that does not depend on their size or cost.

use std::collections::VecDeque;

use super::timers::Time;
use super::{BEHIND_UNITS, Monitor, SUSTAINED_UNITS};
use crate::numbers::{Index, Millis};
use crate::raft::Raft;

/// A longer lag than these samples cover is reported as the age of the oldest.
const SAMPLES_MAX: usize = 1024;

const SAMPLES_PER_UNIT: Millis = 4;

/// When this member learned that a majority had applied each index. Both increase.
#[derive(Debug, Default)]
pub(super) struct History(VecDeque<(Index, Millis)>);

impl History {
    fn record(&mut self, index: Index, time: Time) {
        match self.0.back_mut() {
            Some((last, _)) if *last >= index => {}
            Some((last, at_ms)) if time.now_ms < *at_ms + time.unit_ms / SAMPLES_PER_UNIT => {
                *last = index;
            }
            _ => {
                if self.0.len() == SAMPLES_MAX {
                    self.0.pop_front();
                }
                self.0.push_back((index, time.now_ms));
            }
        }
    }

    fn lag_ms(&self, applied: Index, time: Time) -> Millis {
        let first_missing = self.0.get(self.0.partition_point(|it| it.0 <= applied));
        first_missing.map_or(0, |(_, at_ms)| time.now_ms - at_ms)
    }
}

impl Monitor {
    pub(super) fn measure_lag(&mut self, raft: &Raft) {
        let time = self.time;
        let reports = self.members.iter().filter_map(|it| it.fresh_vitals(time));
        let majority = reports.map(|it| it.majority_applied).max().unwrap_or_default();
        self.history.record(majority, time);
        for member in &mut self.members {
            // A member that is cut off has an outage rather than lag. But one that is far behind
            // stays so while congestion keeps the reports away.
            let trailing = member.vitals.filter(|it| it.applied < majority || self.is_too_stale);
            member.lag_ms = trailing.map_or(0, |it| self.history.lag_ms(it.applied, time));
            let units = if member.is_behind { 1 } else { BEHIND_UNITS };
            member.is_behind = member.lag_ms >= units * time.unit_ms;
        }
        let own = self.member(raft.id).filter(|_| !raft.is_leader());
        self.is_too_stale = own.is_some_and(|own| match self.is_too_stale {
            true => own.lag_ms >= BEHIND_UNITS * time.unit_ms,
            false => own.lag_ms >= SUSTAINED_UNITS * time.unit_ms && !own.occupation.is_busy,
        });
    }
}
