//! The time at which a new cluster starts.
//!
//! Its first leader grants locks and loads a backup before it has heard the clocks of the other
//! voters. So each node that may become that leader asks the listed nodes beforehand.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::client::Reply;
use crate::node::host::clock::unix_micros;
use crate::node::shared::contact::{self, Credentials};
use crate::raft::Majority;

/// Clocks that are this close to each other agree.
const AGREEMENT_MS: i64 = 5000;

/// The reason to wait, if no majority of the nodes, which are this one and `others`, agrees on the
/// time. Only clocks that are known to differ delay a bootstrap.
pub(super) fn disagreement<'a>(
    others: impl Iterator<Item = &'a str>,
    credentials: &Credentials,
    timeout: Duration,
) -> Option<String> {
    let others: BTreeSet<_> = others.collect();
    let clocks = others.iter().map(|address| ahead_ms(address, credentials, timeout));
    let clocks: Vec<_> = clocks.chain([Some(0..=0)]).collect();
    (!may_agree(&clocks)).then(|| {
        format!(
            "no majority of the listed nodes has clocks within {} s of each other; set the clocks \
             of the machines, or run RAFT.CLUSTER INIT on a node whose clock is right",
            AGREEMENT_MS / 1000
        )
    })
}

fn may_agree(clocks: &[Option<RangeInclusive<i64>>]) -> bool {
    clocks.iter().flatten().any(|latest| {
        let is_near = |it: &RangeInclusive<i64>| {
            (*it.start()..=it.end() + AGREEMENT_MS).contains(latest.start())
        };
        clocks.iter().filter(|it| it.as_ref().is_none_or(is_near)).count() > clocks.len() / 2
    })
}

/// How far a majority of the nodes, which are this one and `others`, is ahead of this machine.
pub(super) fn correction_ms<'a>(
    others: impl Iterator<Item = &'a str>,
    credentials: &Credentials,
    timeout: Duration,
) -> i64 {
    let others: BTreeSet<_> = others.collect();
    let known = others.iter().filter_map(|address| {
        let bounds = ahead_ms(address, credentials, timeout);
        if bounds.is_none() {
            log::warn!(
                "cannot read the clock of {address} with TIME; it has no say in the cluster's time"
            );
        }
        bounds
    });
    let known: Vec<_> = known.chain([0..=0]).collect();
    let correction_ms = Majority::of(&known, others.len() + 1).map_or(0, |it| it.nearest(0));
    if correction_ms.abs() >= 1000 {
        log::warn!(
            "the clock of this machine differs from those of most listed nodes by {:+.1} s; \
             starting the cluster at their time",
            -correction_ms as f64 / 1000.0
        );
    }
    correction_ms
}

fn ahead_ms(
    address: &str,
    credentials: &Credentials,
    timeout: Duration,
) -> Option<RangeInclusive<i64>> {
    let own_ms = || (unix_micros() / 1000) as i64;
    let before_ms = own_ms();
    let Ok(Reply::Array(parts)) = contact::ask(address, credentials, timeout, &["TIME"]) else {
        return None;
    };
    let number = |at: usize| match parts.get(at)? {
        Reply::Bulk(digits) => str::from_utf8(digits).ok()?.parse::<u32>().ok().map(i64::from),
        _ => None,
    };
    let (theirs_ms, after_ms) = (number(0)? * 1000 + number(1)? / 1000, own_ms());
    Some(theirs_ms - after_ms.max(before_ms)..=theirs_ms - before_ms)
}

#[test]
fn only_clocks_that_are_known_to_differ_disagree() {
    let at = |seconds: i64| Some(seconds * 1000..=seconds * 1000);
    for (clocks, expected) in [
        (&[at(0)][..], true),
        (&[at(0), at(-5)], true),
        (&[at(0), at(6)], false),
        (&[at(0), None], true),
        (&[at(0), Some(-1000..=60_000)], true),
        (&[at(0), at(600), at(603)], true),
        (&[at(0), at(600), at(-600)], false),
        (&[at(0), at(0), at(600), at(600)], false),
    ] {
        assert_eq!(may_agree(clocks), expected, "{clocks:?}");
    }
}
