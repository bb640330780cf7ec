//! The time at which a new cluster starts.
//!
//! Its first leader grants locks and loads a backup before it has heard the clocks of the other
//! voters. So each node that may become that leader asks the listed nodes beforehand.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::client::Reply;
use crate::node::host::clock::unix_micros;
use crate::node::runtime::contact::{self, Credentials};
use crate::raft::Majority;

/// How far a majority of the nodes, which are this one and `others`, is ahead of this machine.
pub(super) fn correction_ms<'a>(
    others: impl Iterator<Item = &'a str>,
    credentials: &Credentials,
    timeout: Duration,
) -> i64 {
    let others: BTreeSet<_> = others.collect();
    let known = others.iter().filter_map(|address| ahead_ms(address, credentials, timeout));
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
        log::warn!(
            "cannot read the clock of {address} with TIME; it has no say in the cluster's time"
        );
        return None;
    };
    let number = |at: usize| match parts.get(at)? {
        Reply::Bulk(digits) => str::from_utf8(digits).ok()?.parse::<u32>().ok().map(i64::from),
        _ => None,
    };
    let (theirs_ms, after_ms) = (number(0)? * 1000 + number(1)? / 1000, own_ms());
    Some(theirs_ms - after_ms.max(before_ms)..=theirs_ms - before_ms)
}
