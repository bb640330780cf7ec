//! The backup that ends an orderly stop.
//!
//! A node that exits although the cluster needs it refuses further writes, and waits until each
//! schedule has saved a copy that includes all writes which this node has acknowledged. Every copy
//! is a prefix of the same log, so the newest one has those of all nodes, in whatever order they
//! stop and whether or not they still have a quorum.

use std::thread;
use std::time::{Duration, Instant};

use crate::node::runtime::shared::Shared;
use crate::node::runtime::state::NodeState;

const PAUSE: Duration = Duration::from_millis(20);

/// A migration takes milliseconds to end, unless one of its shards has no leader.
const MIGRATION_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn wait(shared: &Shared, timeout: Duration, is_urgent: &dyn Fn() -> bool) {
    let any = |outcome| shared.backups.lock().schedules().any(|it| it.has_final == outcome);
    let is_skipped = || is_urgent() || shared.backups.lock().skips_final;
    let has_data = matches!(shared.state(), NodeState::Up | NodeState::QuorumLost);
    if timeout.is_zero() || !has_data || shared.is_ending() || is_skipped() {
        return;
    }
    if !any(None) {
        if shared.backups.lock().last_poll.is_some() {
            log::warn!("exiting without a final backup: 'mayfly backup' is no longer running");
        }
        return;
    }
    log::info!(
        "refusing writes, and waiting up to {} s for a final backup (shutdown-backup-timeout)",
        timeout.as_secs()
    );
    shared.pause.refuse_writes();
    // A net role notices that at the start of its next pass.
    thread::sleep(PAUSE);
    let began = Instant::now();
    // Migrations are now aborted. One that is past its handover needs both shards to finish.
    while are_slots_moving(shared) && !is_skipped() {
        if began.elapsed() > MIGRATION_TIMEOUT.min(timeout / 4) {
            log::warn!("a slot migration has not ended; the final backups may lack its slots");
            break;
        }
        thread::sleep(PAUSE);
    }
    shared.backups.lock().awaits_final = true;
    while any(None) && began.elapsed() < timeout && !is_skipped() {
        thread::sleep(PAUSE);
    }
    if any(Some(true)) {
        log::info!("the final backup is saved");
    } else {
        log::error!("exiting without a final backup; see the log of 'mayfly backup'");
    }
}

fn are_slots_moving(shared: &Shared) -> bool {
    shared.sharding.get().is_some_and(|it| !it.outgoing().is_empty() || it.incoming().is_some())
}
