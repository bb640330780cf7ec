//! Compares the cluster clocks of shards, on which deadlines and fencing tokens depend.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::Local;
use super::link::{LinkError, ShardLink, Target};
use crate::client::Reply;
use crate::engine::base::skew::Skew;
use crate::level::{Feature, Level};
use crate::node::host::tasks::{Queue, Task, timeout};
use crate::shard::{Record, View};

/// Equal clocks can seem this far apart, since each is rounded to milliseconds.
const ROUNDING_MS: i64 = 2;

/// A comparison that finds no skew within this margin is not repeated.
const PRECISE_MS: i64 = 10;

/// How long a starting shard waits for the clock of another, which may be down too.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(2);

struct Reading {
    now_ms: i64,
    last_token: i64,
}

/// Also raises the shard's fencing tokens above `token`.
async fn read(link: &mut ShardLink, token: i64) -> Result<Reading, LinkError> {
    match link.call(&[b"RAFT.SHARD", b"CLOCK", token.to_string().as_bytes()]).await? {
        Reply::Array(items)
            if let [Reply::Integer(now_ms @ 0..), Reply::Integer(last_token)] = items[..] =>
        {
            Ok(Reading { now_ms, last_token })
        }
        _ => Err(link.fail_unexpected()),
    }
}

/// The bounds on how far the clock of `other` is ahead.
pub(super) async fn compare(
    own: &mut ShardLink,
    other: &mut ShardLink,
) -> Result<RangeInclusive<i64>, LinkError> {
    let mut samples = Vec::new();
    let mut before = read(own, 0).await?;
    // A busy leader can stamp an entry with an outdated time, so the median counts.
    for _ in 0..3 {
        let (theirs, after) = (read(other, 0).await?, read(own, 0).await?);
        let bounds = theirs.now_ms - after.now_ms..=theirs.now_ms - before.now_ms;
        if skew_within(&bounds) == Skew(0) && after.now_ms - before.now_ms <= PRECISE_MS {
            return Ok(bounds);
        }
        samples.push(bounds);
        before = after;
    }
    samples.sort_by_key(|bounds| *bounds.end());
    Ok(samples.swap_remove(1))
}

/// Deadlines stay as they are if the clocks may be equal. Otherwise, they err on the late side.
pub(super) fn skew_within(bounds: &RangeInclusive<i64>) -> Skew {
    match *bounds.start() > ROUNDING_MS || *bounds.end() < -ROUNDING_MS {
        true => Skew(bounds.end().saturating_add(ROUNDING_MS)),
        false => Skew(0),
    }
}

/// Whether a shard tells absolute deadlines from TTLs.
pub(super) async fn can_step(link: &mut ShardLink) -> Result<bool, LinkError> {
    let text = match link.call(&[b"INFO", b"raft"]).await {
        Ok(Reply::Bulk(text)) => text,
        Ok(_) => return Err(link.fail_unexpected()),
        Err(LinkError::Refused(_)) => return Ok(false),
        Err(error) => return Err(error),
    };
    let text = String::from_utf8_lossy(&text);
    let level = text.lines().find_map(|line| line.strip_prefix("raft_level:")?.parse().ok());
    Ok(level.is_some_and(|level| Level::from_hello(level).has(Feature::ClockSteps)))
}

/// Makes a new incarnation issue higher fencing tokens than its predecessor, which may have
/// received its last one from a shard whose clock is ahead.
pub(super) async fn adopt_tokens(local: &Local, view: &View) -> Result<(), LinkError> {
    let ask = |record: &Record| {
        let mut link = local.link(Target::Shard(record.name.clone()));
        Task::start(Queue::Control, async move { timeout(TOKEN_TIMEOUT, read(&mut link, 0)).await })
    };
    for asked in view.others().map(ask).collect::<Vec<_>>() {
        if let Some(Ok(theirs)) = asked.join().await
            && theirs.last_token > 0
        {
            read(&mut local.own(), theirs.last_token.max(theirs.now_ms.saturating_mul(1000)))
                .await?;
        }
    }
    Ok(())
}

#[test]
fn only_a_proven_skew_changes_deadlines() {
    let skews = [-40..=60, 1..=2, 3..=5, -900..=-800].map(|bounds| skew_within(&bounds).0);
    assert_eq!(skews, [0, 0, 7, -798]);
}
