//! Takes one job through its stages.

use std::cell::Cell;
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use futures_lite::future::zip;

use super::scripts::Scripts;
use super::units::Units;
use super::{LEADER_CHANGED, Node, POLL_INTERVAL, STOPPING};
use crate::base::limits::{
    MIGRATION_BUSY_MS, MIGRATION_CATCH_UP_MS, MIGRATION_FROZEN_MS, MIGRATION_SILENCE_MS,
    MIGRATION_WINDOW_BYTES,
};
use crate::engine::base::skew::{Skew, TargetClock};
use crate::node::host::tasks::{sleep, timeout_at};
use crate::node::sharding::clocks;
use crate::node::sharding::link::{LinkError, ShardLink, Target};
use crate::node::shared::shards::shard_backlog::Cursor;
use crate::shard::{self, Health, JobId, Outgoing, Refusal, Request, View};

/// How long a source waits for the writes that its nodes have in flight, before it freezes the
/// slots. Together with [`MIGRATION_FROZEN_MS`], it is below [`SLOT_HOLD_MS_MAX`].
const MIGRATION_DRAIN_MS: u64 = 500;

/// How long frozen slots wait for the source's messages and last scripts to reach other shards.
const MESSAGES_TIME: Duration = Duration::from_millis(500);

/// The slots are frozen once the target is at most this far behind, which takes it about a
/// millisecond to make up.
const LAG_BYTES: usize = 256 << 10;

/// If a long round trip keeps more than that in flight, the limit is raised after this time.
const STRICT_LAG_TIME: Duration = Duration::from_millis(500);

/// How often the progress is appended to the source's log.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// How long the copy waits for data before it checks whether that entry has been applied.
const PROGRESS_POLL: Duration = Duration::from_millis(1);

/// The job is aborted if the target's clock gains more than this during the copy.
const DRIFT_MS_MAX: i64 = 100;

/// Log clocks slew by at most 10 % each, so a shorter copy needs no check.
const DRIFT_TIME: Duration = Duration::from_millis(5 * DRIFT_MS_MAX as u64);

/// The reason for aborting.
pub(super) type Result<T = ()> = std::result::Result<T, String>;

pub(super) const ENDED: &str = "the migration was cancelled or aborted";

pub(super) fn at_source(error: LinkError) -> String {
    match error {
        LinkError::Refused(text) if text == Refusal::NoSuchMigration.to_string() => {
            ENDED.to_owned()
        }
        error => format!("the source shard cannot commit: {error}"),
    }
}

pub(super) fn at_target(error: LinkError) -> String {
    match error {
        LinkError::Refused(text) if text == Refusal::NoSuchMigration.to_string() => {
            "the target shard has discarded its copy".to_owned()
        }
        LinkError::Refused(text) => match text.strip_prefix("ERR ").unwrap_or(&text) {
            text if text.contains("target shard") => text.to_owned(),
            text => format!("the target shard refused: {text}"),
        },
        LinkError::Failed(text) => format!("lost the connection to the target shard: {text}"),
    }
}

/// Runs a queued job. After an error, the caller must abort it.
pub(super) async fn run(node: &Node, own: &mut ShardLink, queued: &Outgoing) -> Result {
    let (id, began) = (queued.id, Instant::now());
    let view = own.apply(&Request::Start { id }).await.map_err(at_source)?;
    let job = started(node, id)?;
    log::info!("migrating slots {} to shard {}", job.slots, job.target);
    let timeout = Duration::from_millis(MIGRATION_SILENCE_MS);
    let link = || node.link(Target::Shard(job.target.clone())).with_timeout(timeout);
    let mut target = link();
    offer(node, &mut target, &job, view).await?;
    let skew = clocks::skew_within(&compare_clocks(own, &mut target).await?);
    warn_of_skew(&job.target, skew);
    let has_only_ttls = !clocks::can_step(&mut target).await.map_err(at_target)?;
    node.shared.shards.own.set_target_clock(TargetClock { skew, has_only_ttls });

    let mut units = Units::begin(node, &mut target, id).await?;
    copy(node, own, &mut units, id).await?;
    let mut scripts = Scripts::of(node, &job, link());
    if let Some(scripts) = &mut scripts {
        while_copying(&mut units, scripts.copy(own)).await?;
        copy(node, own, &mut units, id).await?;
    }
    if began.elapsed() > DRIFT_TIME {
        let bounds = while_copying(&mut units, compare_clocks(own, &mut link())).await?;
        if bounds.start().saturating_sub(skew.0) > DRIFT_MS_MAX {
            return Err(
                "the shards' clocks are drifting apart, which would shorten TTLs".to_owned()
            );
        }
        copy(node, own, &mut units, id).await?;
    }

    let paused = Instant::now();
    while_copying(&mut units, drain(node, own, id)).await?;
    if skew.0 < -DRIFT_MS_MAX && !has_only_ttls && node.shared.apply.is_expiry_behind.load(Relaxed)
    {
        return Err("the target shard's clock is behind, and would revive expired keys".to_owned());
    }
    let frozen = Instant::now();
    own.apply(&Request::Freeze { id }).await.map_err(at_source)?;
    let published = node.shared.shards.bus.backlog.end();
    let sealed = units.seal(frozen + Duration::from_millis(MIGRATION_FROZEN_MS)).await?;
    let progress = units.progress();
    drop(units);
    if let Some(scripts) = &mut scripts {
        // An application that generates its scripts must not prolong the pause.
        timeout_at(frozen + MESSAGES_TIME, scripts.copy(&mut node.link(Target::Own))).await;
    }
    timeout_at(frozen + MESSAGES_TIME, deliver_messages(node, published)).await;
    let view = own.apply(&Request::Learn { view: sealed, to: None }).await.map_err(at_source)?;
    if view.map.slots_of(&view.name).overlaps(&job.slots) {
        return Err(ENDED.to_owned());
    }
    // Gossip would do the rest too, but the clients are waiting.
    let served = target.apply(&Request::Learn { view, to: Some(job.incarnation.cluster) }).await;
    log::info!(
        "migrated slots {} to shard {}: {} keys and {} bytes in {} ms, with a pause of {} ms",
        job.slots,
        job.target,
        progress.keys,
        progress.bytes,
        began.elapsed().as_millis(),
        paused.elapsed().as_millis()
    );
    if let Ok(view) = served {
        let _ = own.apply(&Request::Learn { view, to: None }).await;
    }
    Ok(())
}

fn warn_of_skew(target: &str, Skew(ms): Skew) {
    if ms != 0 {
        log::warn!("the clock of shard {target} differs by {ms:+} ms; adjusting relative TTLs");
    }
}

/// Plain clients are about to publish on the target, which must not overtake their messages here.
async fn deliver_messages(node: &Node, end: Cursor) {
    let Some(shard) = node.shared.shards.own.get().filter(|it| it.layout().is_plain()) else {
        return;
    };
    for other in shard.view().others().filter(|it| shard.is_reachable(&it.name)) {
        node.shared.shards.bus.backlog.until_sent(&other.name, end).await;
    }
}

async fn compare_clocks(
    own: &mut ShardLink,
    target: &mut ShardLink,
) -> Result<RangeInclusive<i64>> {
    let bounds = clocks::compare(own, target).await;
    bounds.map_err(|error| format!("cannot compare the clocks of the shards: {error}"))
}

/// Has the nodes hold new commands for the slots, and waits for their earlier writes. It is safe to
/// stop waiting, since a write that arrives after the freeze aborts the job.
async fn drain(node: &Node, own: &mut ShardLink, id: JobId) -> Result {
    own.call(&[b"RAFT.SHARD", b"DRAIN", &shard::encode(&id)]).await.map_err(at_source)?;
    let deadline = Instant::now() + Duration::from_millis(MIGRATION_DRAIN_MS);
    let sharding = &node.shared.shards.own;
    loop {
        let (seen, shard) = (sharding.changes(), sharding.get().ok_or(ENDED)?);
        let (_, drained) = shard.draining().ok_or(ENDED)?;
        let nodes = shard.view().own().details.nodes.iter();
        if drained >= nodes.filter(|node| node.health == Health::Online).count()
            || timeout_at(deadline, sharding.changed(seen)).await.is_none()
        {
            return Ok(());
        }
    }
}

/// The job, provided that this node should go on with it.
fn started(node: &Node, id: JobId) -> Result<Outgoing> {
    if node.is_stopping() {
        return Err(STOPPING.to_owned());
    }
    let shard = node.shared.shards.own.get().filter(|_| node.leads()).ok_or(LEADER_CHANGED)?;
    Ok(shard.sending().filter(|job| job.id == id).ok_or(ENDED)?.clone())
}

/// Waits until the target accepts the job. The request can safely be repeated.
async fn offer(node: &Node, target: &mut ShardLink, job: &Outgoing, view: View) -> Result {
    let Outgoing { id, epoch, incarnation, .. } = *job;
    let slots = job.slots.clone();
    let accept = Request::Accept { id, slots, epoch, view, to: incarnation.cluster };
    let (began, mut answered) = (Instant::now(), Instant::now());
    let mut pause = Duration::from_millis(2);
    loop {
        let Err(error) = target.apply(&accept).await else { return Ok(()) };
        let is_hopeless = match &error {
            LinkError::Refused(text) if *text == Refusal::Busy.to_string() => {
                answered = Instant::now();
                began.elapsed() > Duration::from_millis(MIGRATION_BUSY_MS)
            }
            LinkError::Refused(_) => true,
            LinkError::Failed(_) => {
                answered.elapsed() > Duration::from_millis(MIGRATION_SILENCE_MS)
            }
        };
        if is_hopeless {
            return Err(at_target(error));
        }
        sleep(pause).await;
        pause = (2 * pause).min(2 * POLL_INTERVAL);
        started(node, id)?;
    }
}

/// Sends the keys and their changes, until the target has nearly caught up.
async fn copy(node: &Node, own: &mut ShardLink, units: &mut Units<'_>, id: JobId) -> Result {
    let mut reported = Instant::now();
    loop {
        units.step(POLL_INTERVAL).await?;
        let following = units.copied_at().map(|at| at.elapsed());
        let lag_max =
            |time| if time < STRICT_LAG_TIME { LAG_BYTES } else { MIGRATION_WINDOW_BYTES };
        let is_near = following.is_some_and(|time| units.lag_bytes() <= lag_max(time));
        if is_near || reported.elapsed() >= PROGRESS_INTERVAL {
            started(node, id)?;
            report_progress(own, units, id).await?;
            reported = Instant::now();
        }
        if is_near {
            return Ok(());
        }
        if following.is_some_and(|time| time > Duration::from_millis(MIGRATION_CATCH_UP_MS)) {
            return Err("the target shard cannot keep up with the writes to the slots".to_owned());
        }
    }
}

async fn report_progress(own: &mut ShardLink, units: &mut Units<'_>, id: JobId) -> Result {
    let (id, progress) = (shard::encode(&id), shard::encode(&units.progress()));
    let argv: [&[u8]; 4] = [b"RAFT.SHARD", b"PROGRESS", &id, &progress];
    while_copying(units, async { own.call(&argv).await.map(drop).map_err(at_source) }).await
}

/// Continues the copy during `work`, whose entries may be queued behind writes that the copy paces.
async fn while_copying<T>(
    units: &mut Units<'_>,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let is_done = Cell::new(false);
    let work = async {
        let result = work.await;
        is_done.set(true);
        result
    };
    let copy = async {
        while !is_done.get() {
            units.step(PROGRESS_POLL).await?;
        }
        Ok(())
    };
    let (result, copied) = zip(work, copy).await;
    result.and_then(|value| copied.map(|()| value))
}
