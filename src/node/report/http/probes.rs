//! `/livez`, `/readyz` and `/rollz`. They need no authentication, so failure reasons must not
//! contain addresses.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::source::Source;
use crate::base::limits::{BUSY_MS_MAX, TICK_MS};
use crate::node::cluster::lifecycle::readiness::{self, Obstacle};
use crate::node::host::tasks::{sleep, timeout_at};
use crate::node::shared::mail::payloads::membership::Ready;

/// Just under the kubelet's default probe timeout of one second.
const TIMEOUT: Duration = Duration::from_millis(800);

/// Fails only if a role has been stuck for longer than the other members tolerate a busy node. A
/// failed liveness probe kills the node and its data, so neither a long command nor a lost quorum
/// may fail it.
pub(crate) fn is_alive(source: &Source) -> Result<(), String> {
    let sampling = source.sampling();
    let net = source.shared.observed.net_silence();
    for (role, age) in
        [("raft", sampling.raft.age()), ("apply", sampling.engine.age()), ("net", net)]
    {
        if age > Duration::from_millis(BUSY_MS_MAX) {
            return Err(format!("the {role} role has been unresponsive for {} s", age.as_secs()));
        }
    }
    Ok(())
}

pub(crate) async fn is_ready(source: &Source, goal: Ready) -> Result<(), String> {
    let deadline = Instant::now() + TIMEOUT;
    let raft = timeout_at(deadline, source.raft()).await.ok_or("the node is busy")?;
    if let Some(obstacle) =
        readiness::obstacle_of_node(goal, source.shared.lifecycle.state(), &raft)
    {
        return Err(obstacle);
    }
    // Taking a busy node out of service would only add to the load of the others.
    if goal == Ready::Serves && source.shared.raft.is_busy.load(Ordering::Relaxed) {
        return Ok(());
    }
    // Under load the apply role always lags a little, so wait only for the commit index as of the
    // request.
    while source.shared.apply.applied_index.load(Ordering::Acquire) < raft.committed().0 {
        if Instant::now() >= deadline {
            return Err(Obstacle::Behind.to_string());
        }
        sleep(Duration::from_millis(TICK_MS)).await;
    }
    Ok(())
}
