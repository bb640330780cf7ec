//! Finds the request that crashed the lost voters, before a survivor applies it.
//!
//! The survivor cannot tell which of its unapplied entries were acknowledged, and a process killed
//! by the OOM killer cannot report why. So a forked child applies the entries first, and reports
//! each request before running it. If the child survives, nothing is skipped.

use std::fs;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use super::outbox::Outbox;
use super::state_machine::StateMachine;
use crate::engine::batch::{ArchivedBatch, Commands};
use crate::engine::quarantine::Request;
use crate::engine::random::Random;
use crate::engine::reply::{Reply, ReplyBound};
use crate::limits::BUSY_MS_MAX;
use crate::node::memory::ResidentMemory;
use crate::node::runtime::long_script;
use crate::node::runtime::mailbox::{DryRun, ToRaft};
use crate::raft::types::{Entry, EntryBody};
use crate::sys::{self, Forked};

/// How often the child's memory is measured. It can grow by only a few megabytes in this time.
const MEASURE_EVERY: Duration = Duration::from_millis(2);

/// The child may grow by this much even if the node is at its memory limit.
const GROWTH_BYTES_MIN: u64 = 16 << 20;

/// A progress report from the child: the position of an entry, and of a request within it.
type Step = [u32; 2];

/// The request position for work outside of any request, such as expiry.
const NO_REQUEST: u32 = u32::MAX;

const DONE: Step = [u32::MAX; 2];

/// Starts a dry run of `entries`, which follow the last applied one. The raft role gets the result.
#[cold]
pub(super) fn start(machine: &mut StateMachine, outbox: &Outbox, entries: Vec<Entry>) {
    if let Err(error) = fork_and_watch(machine, outbox, entries) {
        outbox.raft.send(ToRaft::DryRun(DryRun::Failed(error)));
    }
}

fn fork_and_watch(
    machine: &mut StateMachine,
    outbox: &Outbox,
    entries: Vec<Entry>,
) -> io::Result<()> {
    let (steps, mut reports) = UnixStream::pair()?;
    steps.set_read_timeout(Some(MEASURE_EVERY))?;
    // The child shares the memory limit with this process, which must not be OOM-killed.
    let used = ResidentMemory::of_this_process().bytes().unwrap_or(0);
    let free = outbox.shared.memory.limit.bytes.saturating_sub(used);
    let bytes_max = used + (free / 4 * 3).max(GROWTH_BYTES_MIN);
    let child = sys::fork(|| {
        log::set_max_level(log::LevelFilter::Off);
        long_script::abandon();
        // Without /proc the OOM killer still prefers the child, which is the larger process.
        let _ = fs::write("/proc/self/oom_score_adj", "1000");
        // If a report fails, the parent is gone.
        let mut report =
            |step: Step| _ = reports.write_all(step.map(u32::to_le_bytes).as_flattened());
        for (position, entry) in (0..).zip(&entries) {
            run(machine, entry, |request| report([position, request]));
        }
        report(DONE);
    })?;
    drop(reports);
    let raft = outbox.raft.clone();
    sys::spawn("dry-run", move || {
        let last_step = watch(child, steps, bytes_max);
        let result = last_step.map_or_else(DryRun::Failed, |step| result_of(&entries, step));
        raft.send(ToRaft::DryRun(result));
    })?;
    Ok(())
}

fn commands_of(entry: &Entry) -> Commands<'_> {
    match &entry.body {
        EntryBody::Batch { payload, .. } if !payload.is_empty() => {
            ArchivedBatch::commands_with(payload.as_slice(), payload.attached())
        }
        _ => Commands::default(),
    }
}

/// Applies an entry, and reports the position of each request before running it.
fn run(machine: &mut StateMachine, entry: &Entry, mut report: impl FnMut(u32)) {
    report(NO_REQUEST);
    machine.apply(entry, |engine, mut commands| {
        let (mut reply, mut random) = (Reply::default(), Random::new(entry.seed));
        reply.set_bound(ReplyBound::Discard);
        for request in 0.. {
            report(request);
            if engine.run_next(&mut commands, &mut reply, entry.at_ms, &mut random).is_none() {
                break;
            }
            reply.truncate(0);
        }
    });
    machine.engine.take_served();
}

/// Returns the child's last step. Kills the child if it uses too much memory, or if one step takes
/// so long that the other members would have replaced a leader.
fn watch(child: Forked, mut steps: UnixStream, bytes_max: u64) -> io::Result<Step> {
    let (mut last, mut unread, mut buffer) = (None, Vec::new(), [0; 4096]);
    let (mut stepped, mut measured) = (Instant::now(), Instant::now());
    let memory = ResidentMemory::of(child.pid());
    let mut child = Some(child);
    loop {
        match steps.read(&mut buffer) {
            Ok(0) => {
                return last.ok_or_else(|| io::Error::other("the dry run process did not start"));
            }
            Ok(len) => {
                unread.extend_from_slice(&buffer[..len]);
                let whole = unread.len() - unread.len() % size_of::<Step>();
                if let [.., entry, request] = unread[..whole].as_chunks().0 {
                    last = Some([*entry, *request].map(u32::from_le_bytes));
                }
                unread.drain(..whole);
                stepped = Instant::now();
            }
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            Err(error) => return Err(error),
        }
        if measured.elapsed() >= MEASURE_EVERY {
            measured = Instant::now();
            let is_stuck = stepped.elapsed() > Duration::from_millis(BUSY_MS_MAX);
            // Dropping the child kills it. Its remaining reports are still read.
            child.take_if(|_| is_stuck || memory.bytes().is_some_and(|it| it > bytes_max));
        }
    }
}

fn result_of(entries: &[Entry], [position, request]: Step) -> DryRun {
    let Some(entry) = entries.get(position as usize) else { return DryRun::Survived };
    let mut commands = commands_of(entry);
    if request == NO_REQUEST {
        return DryRun::Crashed(entry.index, None);
    }
    (0..request).for_each(|_| commands.skip_next());
    DryRun::Crashed(entry.index, commands.next().map(|command| Request::of(&command, &commands)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_child_that_outgrows_its_memory_is_killed_at_its_last_step() {
        let (steps, mut reports) = UnixStream::pair().unwrap();
        steps.set_read_timeout(Some(MEASURE_EVERY)).unwrap();
        reports.write_all(&[1, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0, 4, 0, 0, 0]).unwrap();
        // The child waits for an answer that never comes.
        let child = sys::fork(|| _ = reports.read(&mut [0])).unwrap();
        drop(reports);
        let pid = child.pid();
        assert!(ResidentMemory::of(pid).bytes().is_some_and(|bytes| bytes > 4096));
        assert_eq!(watch(child, steps, 4096).unwrap(), [3, 4]);
        assert_eq!(ResidentMemory::of(pid).bytes(), None);
    }
}
