//! Tests of the judgment with wrong clocks, slow messages and missing members.

use super::{Aim, EARLIEST_MS, Majority, STEP_DELAY_MS, VoterClocks};
use crate::numbers::{MemberId, Millis};
use crate::raft::Now;

const START_MS: Millis = EARLIEST_MS + 1_000_000_000;
const HOUR: i64 = 3_600_000;
const UNSET: i64 = -(START_MS as i64);

/// Member 1 judges a cluster clock that shows the true time.
#[derive(Default)]
struct World {
    members: [VoterClocks; 5],
    now_ms: Millis,
    correction_ms: i64,
}

impl World {
    /// Each member's monotonic clock has its own origin.
    fn now(&self, at: usize, error_ms: i64) -> Now {
        let monotonic_ms = self.now_ms + 77_000 * (at as u64 + 1);
        Now { monotonic_ms, unix_ms: (START_MS + self.now_ms).saturating_add_signed(error_ms) }
    }

    /// Exchanges reports for `for_ms`, and returns all judgments. `None` is a silent voter.
    fn run(&mut self, errors: &[Option<i64>], delay_ms: Millis, for_ms: Millis) -> Vec<Aim> {
        let id = |at: usize| MemberId(at as u64 + 1);
        let (voters, own_ms): (Vec<_>, _) =
            ((0..errors.len()).map(id).collect(), errors[0].unwrap());
        let (end_ms, mut aims) = (self.now_ms + for_ms, Vec::new());
        while self.now_ms < end_ms {
            let mut sent = Vec::new();
            for (at, error_ms) in errors.iter().enumerate().skip(1) {
                let Some(error_ms) = error_ms else { continue };
                sent.push((0, at, self.members[0].report(id(at), self.now(0, own_ms))));
                sent.push((at, 0, self.members[at].report(id(0), self.now(at, *error_ms))));
            }
            self.now_ms += delay_ms;
            for (from, to, report) in sent {
                let now_ms = self.now(to, 0).monotonic_ms;
                self.members[to].on_report(id(from), report, now_ms);
            }
            self.now_ms += 200;
            let now = self.now(0, own_ms);
            let (first, cluster_ms) = (&mut self.members[0], START_MS + self.now_ms);
            aims.push(first.judge(id(0), &voters, now, cluster_ms));
            self.correction_ms =
                first.correction_ms(id(0), &voters, now, cluster_ms, self.correction_ms);
        }
        aims
    }
}

#[test]
fn only_a_majority_moves_the_clock() {
    for (errors, expected) in [
        (&[Some(0), Some(0), Some(0)][..], Aim::OwnClock),
        (&[Some(0), Some(HOUR), Some(0)], Aim::OwnClock),
        (&[Some(HOUR), Some(0), Some(0)], Aim::Slew(0)),
        (&[Some(HOUR), Some(0), None], Aim::Slew(0)),
        (&[Some(HOUR), None, None], Aim::Slew(0)),
        (&[Some(HOUR), Some(0)], Aim::Slew(0)),
        (&[Some(HOUR), Some(-HOUR), Some(0)], Aim::Slew(0)),
        (&[Some(HOUR), Some(HOUR), Some(0), Some(0), Some(0)], Aim::Slew(0)),
        (&[Some(UNSET), Some(UNSET), Some(0)], Aim::Slew(0)),
        (&[Some(0), Some(600), Some(600)], Aim::Slew(600)),
        (&[Some(600), Some(600), Some(0)], Aim::OwnClock),
        (&[Some(-HOUR)], Aim::Step(-HOUR)),
        (&[Some(HOUR), Some(HOUR), None], Aim::Step(HOUR)),
        (&[Some(0), Some(-HOUR), Some(-HOUR)], Aim::Step(-HOUR)),
    ] {
        assert_eq!(World::default().run(errors, 0, 3000).last(), Some(&expected), "{errors:?}");
    }
}

#[test]
fn late_reports_do_not_look_like_a_step() {
    for delay_ms in [500, 5000, 60_000] {
        let aims = World::default().run(&[Some(HOUR), Some(0), Some(0)], delay_ms, 600_000);
        assert!(aims.iter().all(|aim| *aim == Aim::Slew(0)), "{delay_ms}: {aims:?}");
    }
}

#[test]
fn a_brief_majority_and_errors_at_different_times_cause_no_step() {
    let mut world = World::default();
    let mut aims = world.run(&[Some(0); 3], 0, 1000);
    aims.extend(world.run(&[Some(HOUR); 3], 0, STEP_DELAY_MS - 200));
    aims.extend(world.run(&[Some(0), Some(HOUR), Some(0)], 0, 5000));
    aims.extend(world.run(&[Some(0), None, Some(HOUR)], 0, 5000));
    assert!(!aims.iter().any(|aim| matches!(aim, Aim::Step(_))), "{aims:?}");
}

#[test]
fn a_majority_is_the_median_or_lies_between_the_middle_two() {
    let nearest = |known: &[i64], count| {
        let known: Vec<_> = known.iter().map(|it| *it..=*it).collect();
        Majority::of(&known, count).map(|it| [-99, 99].map(|ms| it.nearest(ms)))
    };
    assert_eq!(nearest(&[5, -7, 1], 3), Some([1, 1]));
    assert_eq!(nearest(&[5, -7, 1, 9], 4), Some([1, 5]));
    assert_eq!(nearest(&[5, 1], 3), Some([1, 5]));
    assert_eq!(nearest(&[5, 1], 4), None);
}

#[test]
fn a_member_remembers_that_it_was_outvoted_until_a_majority_agrees_with_it() {
    let mut world = World::default();
    for (errors, expected_ms) in [
        (&[Some(HOUR)][..], 0),
        (&[Some(HOUR), Some(0)], 0),
        (&[Some(100), Some(0), Some(0)], 0),
        (&[Some(HOUR), Some(0), Some(0)], -HOUR),
        (&[Some(HOUR), Some(0), None], -HOUR),
        (&[Some(HOUR), None, None], -HOUR),
        (&[Some(HOUR), Some(0)], -HOUR),
        (&[Some(HOUR)], -HOUR),
        (&[Some(HOUR), Some(HOUR), Some(0)], 0),
    ] {
        world.run(errors, 0, 3000);
        assert_eq!(world.correction_ms, expected_ms, "{errors:?}");
    }
}
