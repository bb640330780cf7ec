//! Finds the request that has crashed the lost voters, before a survivor applies it.
//!
//! The survivor cannot tell which of its unapplied entries were acknowledged, and a process that
//! the OOM killer ends leaves no last words. So a forked copy of the process applies them first,
//! and reports each request before it runs it. If the copy survives, nothing is skipped.

use std::fs;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::thread;
use std::time::{Duration, Instant};

use super::ApplyRole;
use crate::attachment::Attachment;
use crate::engine::Engine;
use crate::engine::batch::{ArchivedBatch, Commands};
use crate::engine::quarantine::Request;
use crate::engine::random::Random;
use crate::engine::reply::{Reply, ReplyBound};
use crate::level::{LEVELS, Level};
use crate::limits::{BUSY_MS_MAX, EXPIRE_PER_ENTRY_MAX};
use crate::node::runtime::long_script;
use crate::node::runtime::mailbox::{DryRun, ToRaft};
use crate::raft::types::{Entry, EntryBody};
use crate::sys::{self, Forked};

/// How often the memory of the copy is measured. It grows by a few megabytes in this time at most.
const MEASURE_EVERY: Duration = Duration::from_millis(2);

/// The copy may grow by this much even if the node is at its memory limit.
const GROWTH_BYTES_MIN: u64 = 16 << 20;

/// A report of the copy: the position of an entry, and that of a request in it.
type Step = [u32; 2];

/// In place of a request: the work that precedes the requests of an entry, such as expiry.
const NO_REQUEST: u32 = u32::MAX;

const DONE: Step = [u32::MAX; 2];

impl ApplyRole {
    /// Tries `entries`, which follow the last applied one, and sends the raft role the result.
    #[cold]
    pub(super) fn begin_dry_run(&mut self, entries: Vec<Entry>) {
        if let Err(error) = self.fork_and_watch(entries) {
            self.raft.send(ToRaft::DryRun(DryRun::Failed(error)));
        }
    }

    fn fork_and_watch(&mut self, entries: Vec<Entry>) -> io::Result<()> {
        let (steps, mut reports) = UnixStream::pair()?;
        steps.set_read_timeout(Some(MEASURE_EVERY))?;
        // The copy shares the memory limit with this process, which the OOM killer must not end.
        let taken = anonymous_bytes("self").unwrap_or(0);
        let free = self.shared.memory.limit.bytes.saturating_sub(taken);
        let bytes_max = taken + (free / 4 * 3).max(GROWTH_BYTES_MIN);
        let engine = &mut self.engine;
        let copy = sys::fork(|| {
            log::set_max_level(log::LevelFilter::Off);
            long_script::abandon();
            // Without /proc the OOM killer still prefers the copy, which is the larger process.
            let _ = fs::write("/proc/self/oom_score_adj", "1000");
            // If a report fails, the parent is gone.
            let mut report =
                |step: Step| _ = reports.write_all(step.map(u32::to_le_bytes).as_flattened());
            for (position, entry) in (0..).zip(&entries) {
                run(engine, entry, |request| report([position, request]));
            }
            report(DONE);
        })?;
        drop(reports);
        let raft = self.raft.clone();
        thread::Builder::new().name("dry-run".to_owned()).spawn(move || {
            let last_step = watch(copy, steps, bytes_max);
            let result = last_step.map_or_else(DryRun::Failed, |step| judge(&entries, step));
            raft.send(ToRaft::DryRun(result));
        })?;
        Ok(())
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

/// Does to the engine what [`ApplyRole::apply`] does, without a message to another role.
fn run(engine: &mut Engine, entry: &Entry, mut report: impl FnMut(u32)) {
    report(NO_REQUEST);
    engine.begin_entry(entry.index.0, entry.at_ms);
    engine.expire_due(EXPIRE_PER_ENTRY_MAX);
    match &entry.body {
        EntryBody::Batch { origin, stream: LEVELS, seq, .. } if origin.is_none() => {
            engine.set_level(Level::announced(*seq));
        }
        EntryBody::Batch { origin, payload, .. } => {
            engine.begin_batch(*origin);
            let attached = payload.attached().iter().map(Attachment::bytes);
            engine.keyspace.set_sources(attached.chain([payload.shared()]).collect());
        }
        EntryBody::Configuration(configuration) => super::set_members(engine, configuration),
        EntryBody::Noop | EntryBody::Tick => {}
    }
    let (mut commands, mut random) = (commands_of(entry), Random::new(entry.seed));
    let mut reply = Reply::default();
    reply.set_bound(ReplyBound::Discard);
    for request in 0.. {
        report(request);
        if engine.run_next(&mut commands, &mut reply, entry.at_ms, &mut random).is_none() {
            break;
        }
        reply.truncate(0);
    }
    engine.take_served();
}

/// Returns the last step of the copy. Ends the copy if it takes too much memory, or if one step
/// takes so long that the other members would have replaced a leader.
fn watch(copy: Forked, mut steps: UnixStream, bytes_max: u64) -> io::Result<Step> {
    let (mut last, mut unread, mut buffer) = (None, Vec::new(), [0; 4096]);
    let (mut stepped, mut measured) = (Instant::now(), Instant::now());
    let mut copy = Some(copy);
    loop {
        match steps.read(&mut buffer) {
            Ok(0) => return last.ok_or_else(|| io::Error::other("the copy did not start")),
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
            // Its remaining reports are still read.
            copy.take_if(|it| {
                is_stuck || anonymous_bytes(it.pid()).is_some_and(|it| it > bytes_max)
            });
        }
    }
}

/// The resident memory of a process that no file backs.
fn anonymous_bytes(pid: impl std::fmt::Display) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let field = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    Some(field.trim().strip_suffix(" kB")?.parse::<u64>().ok()? << 10)
}

fn judge(entries: &[Entry], [position, request]: Step) -> DryRun {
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
    fn a_copy_that_outgrows_its_memory_is_ended_at_its_last_step() {
        let (steps, mut reports) = UnixStream::pair().unwrap();
        steps.set_read_timeout(Some(MEASURE_EVERY)).unwrap();
        reports.write_all(&[1, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0, 4, 0, 0, 0]).unwrap();
        // The copy waits for an answer that never comes.
        let copy = sys::fork(|| _ = reports.read(&mut [0])).unwrap();
        drop(reports);
        let pid = copy.pid();
        assert!(anonymous_bytes(pid).is_some_and(|bytes| bytes > 4096));
        assert_eq!(watch(copy, steps, 4096).unwrap(), [3, 4]);
        assert_eq!(anonymous_bytes(pid), None);
    }
}
