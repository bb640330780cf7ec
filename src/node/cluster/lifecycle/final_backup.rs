//! The backup that ends an orderly stop.
//!
//! A node that exits although the cluster needs it refuses further writes, and waits until each
//! schedule has saved a copy that includes all writes which this node has acknowledged. Every copy
//! is a prefix of the same log, so the newest one has those of all nodes, in whatever order they
//! stop and whether or not they still have a quorum.
//!
//! The schedules retry until the timeout. If none succeeds, the node exits with an error.
//!
//! This follows the wait for a replacement instead of sharing its time, so that a rolling restart
//! never refuses writes.

use std::thread;
use std::time::{Duration, Instant};

use crate::backup::cold_start::{Inventory, Source};
use crate::node::shared::Shared;
use crate::node::shared::shards::sharding::Sharding;
use crate::node::shared::status::backups::Known;
use crate::node::shared::status::state::NodeState;

const PAUSE: Duration = Duration::from_millis(20);

const NO_SCHEDULE: &str = "'mayfly backup --every' is no longer running; if that is intended, send \
                           REPLCONF backup-every 0 before the next stop";

/// How long a schedule gets to find a node that has only just started.
const FIRST_POLL_TIMEOUT: Duration = Duration::from_secs(5);

/// A migration takes milliseconds to end, unless one of its shards has no leader.
const MIGRATION_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether a node has stopped as its operator expects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    Clean,
    /// Writes may be lost. The reason has been logged.
    WithoutFinalBackup,
}

pub(super) fn wait(shared: &Shared, timeout: Duration, is_urgent: &dyn Fn() -> bool) -> Stop {
    let is_skipped = || is_urgent() || shared.jobs.backups.lock().skips_final;
    let has_data = matches!(shared.lifecycle.state(), NodeState::Up | NodeState::QuorumLost);
    if timeout.is_zero() || !has_data || shared.lifecycle.is_ending() || is_skipped() {
        return Stop::Clean;
    }
    let began = Instant::now();
    let is_unpolled = || shared.jobs.backups.lock().last_poll.is_none();
    while is_unpolled()
        && expects_schedule(shared)
        && began.elapsed() < FIRST_POLL_TIMEOUT.min(timeout / 4)
        && !is_skipped()
    {
        thread::sleep(PAUSE);
    }
    if shared.jobs.backups.lock().schedules().next().is_none() {
        let Inventory { source, path, files, .. } = shared.jobs.backups.lock().inventory();
        if source == Source::Folder && files.is_empty() {
            log::warn!("{path} has no backup, and no schedule has reached this node to save one");
        }
        return if expects_schedule(shared) && !is_skipped() {
            fail(NO_SCHEDULE)
        } else {
            Stop::Clean
        };
    }
    log::info!(
        "refusing writes, and waiting up to {} s for a final backup (shutdown-backup-timeout)",
        timeout.as_secs()
    );
    shared.clients.pause.refuse_writes();
    // A net role notices that at the start of its next pass.
    thread::sleep(PAUSE);
    // Migrations are now aborted. One that is past its handover needs both shards to finish.
    let aborted = Instant::now();
    while are_slots_moving(&shared.shards.own) && !is_skipped() {
        if aborted.elapsed() > MIGRATION_TIMEOUT.min(timeout / 4) {
            log::warn!("a slot migration has not ended; the final backups may lack its slots");
            break;
        }
        thread::sleep(PAUSE);
    }
    shared.jobs.backups.lock().awaits_final = true;
    while is_pending(&shared.jobs.backups.lock()) && began.elapsed() < timeout && !is_skipped() {
        thread::sleep(PAUSE);
    }
    let (is_skipped, is_expected) = (is_skipped(), expects_schedule(shared));
    let known = shared.jobs.backups.lock();
    match known.failure() {
        _ if known.has_final => log::info!("the final backup is saved"),
        Some(why) => return fail(&why),
        None if is_skipped => log::warn!("exiting without a final backup, as requested"),
        None if is_pending(&known) => return fail("shutdown-backup-timeout has passed"),
        None if is_expected => return fail(NO_SCHEDULE),
        None => log::info!("exiting without a final backup: the schedule has been ended"),
    }
    Stop::Clean
}

/// One copy is enough, so a failing schedule is awaited only until another has succeeded.
fn is_pending(known: &Known) -> bool {
    known.schedules().any(|it| !it.has_final && (it.failure.is_empty() || !known.has_final))
}

/// A cluster inherits that from the backup that it has loaded.
fn expects_schedule(shared: &Shared) -> bool {
    let has_slots = shared.shards.own.get().is_none_or(|it| !it.served().is_empty());
    has_slots && shared.jobs.backups.lock().history.interval_ms > 0
}

fn fail(why: &str) -> Stop {
    log::error!("exiting without a final backup, so writes since the last one may be lost: {why}");
    Stop::WithoutFinalBackup
}

fn are_slots_moving(sharding: &Sharding) -> bool {
    sharding.get().is_some_and(|it| !it.outgoing().is_empty() || it.incoming().is_some())
}
