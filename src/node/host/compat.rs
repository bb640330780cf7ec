//! Released items that the node does not use.

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use super::placement::{Layout, PlacementError, choose};
use super::topology::Topology;
use crate::cold_sort::ColdSort;
use crate::config::{LayoutStyle, PlacementRequest};
use crate::sys;

/// A request crosses cores four times, so slower wake-ups would add a millisecond on an idle node.
const WAKE_MAX: Duration = Duration::from_micros(250);

const ROUNDS: usize = 21;

/// Long enough for a CPU to enter an idle state.
const REST: Duration = Duration::from_micros(200);

/// Like the node's own placement, but an automatic layout is folded if `is_slow` says that one CPU
/// is slow to wake another.
pub fn place(
    topology: &Topology,
    request: &PlacementRequest,
    is_slow: impl FnOnce([usize; 2]) -> bool,
) -> Result<Layout, PlacementError> {
    let (layout, cpus) = (choose(topology, request)?, topology.by_preference(&[]));
    let is_automatic = request.style == LayoutStyle::Auto
        && request.cores_max.or(request.raft_core).or(request.apply_core).is_none()
        && request.net_cores.is_empty();
    if is_automatic && layout.cores.len() > 1 && is_slow([cpus[0], cpus[1]]) {
        return choose(
            topology,
            &PlacementRequest { style: LayoutStyle::Folded, ..request.clone() },
        );
    }
    Ok(layout)
}

/// Whether a wake-up between the two CPUs takes longer than `WAKE_MAX`; false if it cannot be
/// measured.
pub fn is_slow(cpus: [usize; 2]) -> bool {
    let Ok(wake) = time_of_a_wake(cpus) else { return false };
    log::info!("cross-core wake-up latency is {} µs", wake.as_micros());
    wake > WAKE_MAX
}

/// The median time that it takes a message to reach a sleeping thread.
fn time_of_a_wake([from, to]: [usize; 2]) -> io::Result<Duration> {
    let (sender, receiver) = flume::bounded(ROUNDS);
    let waking = sys::spawn("wake-probe", move || {
        sys::run_on(&[from])?;
        for _ in 0..ROUNDS {
            thread::sleep(REST);
            sender.send(Instant::now()).map_err(io::Error::other)?;
        }
        io::Result::Ok(())
    })?;
    let woken = sys::spawn("wake-probe", move || {
        sys::run_on(&[to]).map(|()| Vec::from_iter(receiver.iter().map(|sent| sent.elapsed())))
    })?;
    waking.join().expect("invariant: a panic aborts")?;
    let mut times = woken.join().expect("invariant: a panic aborts")?;
    times.cold_sort_by(Ord::cmp);
    Ok(times[ROUNDS / 2])
}
