//! Finds the request that crashed the lost voters, before a survivor applies it.
//!
//! The survivor cannot tell which of its unapplied entries were acknowledged, and a process killed
//! by the OOM killer cannot report why. So a forked child applies the entries first, and reports
//! each request before running it. If the child survives, nothing is skipped.
//!
//! The child shares the node's memory limit, and one OOM kill may take the whole cgroup. So it
//! exits before its new and copied pages exhaust the free memory. The running request is blamed
//! only if it has allocated most of that itself, since the node will not have to copy pages.
//! Otherwise a new child tries the remaining entries, without the effects of the earlier ones.

use std::fs;
use std::io::{self, BufReader, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use super::outbox::Outbox;
use super::state_machine::StateMachine;
use crate::base::limits::{BUSY_MS_MAX, HEADROOM_BYTES_MIN};
use crate::base::random::Random;
use crate::engine::base::reply::{Reply, ReplyBound};
use crate::engine::command::batch::{ArchivedBatch, Commands};
use crate::engine::state::quarantine::Request;
use crate::node::memory::gauge;
use crate::node::shared::mail::{DryRun, RecoveryNews};
use crate::node::shared::status::long_script;
use crate::raft::types::{Entry, EntryBody};
use crate::sys::allocator::live_bytes;
use crate::sys::{self, Forked, page_limit};

/// With less memory than this for the child, even starting it is a risk.
const CHILD_BYTES_MIN: u64 = 2 << 20;

/// The child's page tables take the resident size divided by this.
const PAGE_TABLE_SHARE: u64 = 512;

/// A progress report from the child: the position of an entry, and the words that are left of it
/// before a request. A count of the requests that have run would miss those of a skipped chain.
type Step = [u32; 2];

/// The request position for work outside of any request, such as expiry.
const NO_REQUEST: u32 = u32::MAX;

const DONE: Step = [u32::MAX; 2];

/// The child has run out of memory, and its last request is not to blame.
const INTERRUPTED: Step = [u32::MAX, 0];

/// Starts a dry run of `entries`, which follow the last applied one. The raft role gets the result.
#[cold]
pub(super) fn start(machine: &mut StateMachine, outbox: &Outbox, entries: Vec<Entry>) {
    if let Err(error) = fork_and_watch(machine, outbox, entries) {
        outbox.raft.send(RecoveryNews::DryRun(DryRun::Failed(error)));
    }
}

fn fork_and_watch(
    machine: &mut StateMachine,
    outbox: &Outbox,
    entries: Vec<Entry>,
) -> io::Result<()> {
    let (steps, reports) = UnixStream::pair()?;
    // The other members would have replaced a leader that took longer for one step.
    steps.set_read_timeout(Some(Duration::from_millis(BUSY_MS_MAX)))?;
    let used = gauge::purge_and_measure();
    let free = outbox.shared.ledger.pools().limit().saturating_sub(used + used / PAGE_TABLE_SHARE);
    // The rest is for the pages that this process writes to in the meantime.
    let bytes_max = free - (free / 2).min(outbox.shared.ledger.pools().margin());
    if bytes_max < CHILD_BYTES_MIN {
        return Err(io::Error::other("not enough free memory"));
    }
    let progress = Arc::new(Progress { reports, live_bytes: AtomicU64::new(live_bytes()) });
    let work = || {
        log::set_max_level(log::LevelFilter::Off);
        long_script::abandon();
        // Without /proc the OOM killer still prefers the child, which is the larger process.
        let _ = fs::write("/proc/self/oom_score_adj", "1000");
        let own = Arc::clone(&progress);
        if page_limit::exit_above(bytes_max, move || own.on_exhausted(bytes_max)).is_err() {
            return;
        }
        for (position, entry) in (0..).zip(&entries) {
            run(machine, entry, |request| progress.report([position, request]));
        }
        progress.report(DONE);
    };
    // SAFETY: only this thread changes the state machine. The child turns off logging and the
    // script callback, which would take locks that other threads use.
    let child = unsafe { sys::fork(work) }?;
    drop(progress);
    let (raft, shared) = (outbox.raft.clone(), Arc::clone(&outbox.shared));
    sys::spawn("dry-run", move || {
        let result = watch(child, steps, entries, &shared.apply.fatal_position);
        raft.send(RecoveryNews::DryRun(result.unwrap_or_else(DryRun::Failed)));
    })?;
    Ok(())
}

/// The child's end of the connection.
struct Progress {
    reports: UnixStream,
    /// The allocator's count at the last step.
    live_bytes: AtomicU64,
}

impl Progress {
    fn report(&self, step: Step) {
        self.live_bytes.store(live_bytes(), Relaxed);
        // If this fails, the parent is gone.
        let _ = (&self.reports).write_all(step.map(u32::to_le_bytes).as_flattened());
    }

    fn on_exhausted(&self, bytes_max: u64) {
        let allocated = live_bytes().saturating_sub(self.live_bytes.load(Relaxed));
        if allocated <= (bytes_max / 4 * 3).max(HEADROOM_BYTES_MIN as u64) {
            self.report(INTERRUPTED);
        }
    }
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
        loop {
            report(commands.remaining_words() as u32);
            let now_ms = engine.keyspace.steps.cluster_time(entry.at_ms);
            if engine.run_next(&mut commands, &mut reply, now_ms, &mut random).is_none() {
                break;
            }
            reply.truncate(0);
        }
    });
    machine.engine.take_served();
}

/// Follows the child until it exits or is stuck. Returning kills it, and so frees its memory.
fn watch(
    _child: Forked,
    steps: UnixStream,
    mut entries: Vec<Entry>,
    fatal_position: &AtomicU32,
) -> io::Result<DryRun> {
    let (mut steps, mut last, mut bytes) = (BufReader::new(steps), None, [[0; 4]; 2]);
    let is_interrupted = loop {
        match steps.read_exact(bytes.as_flattened_mut()).map(|()| bytes.map(u32::from_le_bytes)) {
            Ok(DONE) => return Ok(DryRun::Survived),
            Ok(INTERRUPTED) => break true,
            Ok(step) => last = Some(step),
            Err(it) if matches!(it.kind(), ErrorKind::UnexpectedEof | ErrorKind::WouldBlock) => {
                break false;
            }
            Err(error) => return Err(error),
        }
    };
    let last = last.ok_or_else(|| io::Error::other("the dry run process did not start"))?;
    if !is_interrupted {
        return Ok(result_of(&entries, last, fatal_position));
    }
    // A later entry gets another try, with all of the memory.
    if last[0] == 0 {
        let index = entries[0].index;
        log::warn!("not enough memory to finish the dry run of entry {index}; it will be applied");
    }
    Ok(DryRun::Interrupted(entries.split_off(last[0].max(1) as usize)))
}

/// Also stores how many requests of its entry precede the fatal one.
fn result_of(entries: &[Entry], [position, request]: Step, fatal_position: &AtomicU32) -> DryRun {
    let entry = &entries[position as usize];
    let mut commands = commands_of(entry);
    if request == NO_REQUEST {
        return DryRun::Crashed(entry.index, None);
    }
    let mut earlier = 0;
    while commands.remaining_words() > request as usize {
        commands.skip_next();
        earlier += 1;
    }
    fatal_position.store(earlier, Relaxed);
    DryRun::Crashed(entry.index, commands.next().map(|command| Request::of(&command, &commands)))
}

#[test]
fn copied_pages_count_towards_the_limit_but_not_against_the_request() {
    const BYTES_MAX: u64 = 8 << 20;
    let mut shared_pages = vec![1_u8; 8 * BYTES_MAX as usize];
    let (mut steps, reports) = UnixStream::pair().unwrap();
    let progress = Arc::new(Progress { reports, live_bytes: AtomicU64::new(u64::MAX) });
    let work = || {
        let own = Arc::clone(&progress);
        page_limit::exit_above(BYTES_MAX, move || own.on_exhausted(BYTES_MAX)).unwrap();
        std::hint::black_box(&mut shared_pages).fill(2);
        progress.report(DONE);
    };
    // SAFETY: the child uses only the data of this test.
    let _child = unsafe { sys::fork(work) }.unwrap();
    drop(progress);
    let mut step = [[0; 4]; 2];
    steps.read_exact(step.as_flattened_mut()).unwrap();
    assert_eq!(step.map(u32::from_le_bytes), INTERRUPTED);
}
