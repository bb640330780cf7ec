//! MEMORY, except USAGE: the memory of this node.

use std::sync::atomic::Ordering::Relaxed;

use super::{
    Arguments, NodeView, Outcome, ReportKind, Session, help, report, subcommand, unknown_subcommand,
};
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;
use crate::engine::command::NodeCommand;
use crate::node::memory::gauge;
use crate::node::report::info::Usage;
use crate::node::shared::stats::report::{EngineReport, RaftReport};
use crate::sys;

pub(crate) fn run(
    argv: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    match subcommand(NodeCommand::Memory, argv, session)?.0 {
        "doctor" => return Ok(report(ReportKind::MemoryDoctor)),
        "stats" => return Ok(report(ReportKind::MemoryStats)),
        "help" => help(reply, "MEMORY", HELP),
        // Redis's reply for an allocator that has no statistics.
        "malloc-stats" => reply.bulk(b"Stats not supported for the current allocator"),
        "purge" => {
            view.shared.ledger.flushed.release_all();
            sys::give_memory_back();
            // The other cores purge their own heaps in their next pass.
            view.shared.raft.memory_returns.fetch_add(1, Relaxed);
            reply.ok();
        }
        _ => return Err(unknown_subcommand(argv)),
    }
    Ok(Outcome::Replied)
}

/// MEMORY STATS. Fields about Redis's own allocator, buffers and tables are left out.
pub(crate) fn stats(
    raft: &RaftReport,
    engine: &EngineReport,
    view: &NodeView<'_>,
    reply: &mut Reply,
) {
    let usage = Usage::of(engine, view);
    let keys: usize = engine.databases.iter().map(|database| database.keys).sum();
    let log_bytes = raft.status.as_ref().map_or(0, |status| status.log_bytes);
    let integers = [
        ("peak.allocated", usage.used_peak as i64),
        ("total.allocated", usage.used as i64),
        // The Raft log serves as the backlog from which followers catch up.
        ("replication.backlog", log_bytes as i64),
        ("keys.count", keys as i64),
        ("keys.bytes-per-key", usage.used.checked_div(keys as u64).unwrap_or(0) as i64),
        ("dataset.bytes", usage.used as i64),
        ("allocator.resident", usage.process.resident as i64),
        ("fragmentation.bytes", usage.fragmentation_bytes()),
    ];
    reply.map(integers.len() + 2);
    for (name, value) in integers {
        reply.bulk(name.as_bytes());
        reply.integer(value);
    }
    reply.bulk(b"peak.percentage");
    reply.double(usage.used as f64 * 100.0 / usage.used_peak.max(1) as f64);
    reply.bulk(b"fragmentation");
    reply.double(usage.fragmentation_ratio());
}

/// A process smaller than this gets no diagnosis.
const SMALL_BYTES: u64 = 64 << 20;

/// MEMORY DOCTOR
pub(crate) fn doctor(
    raft: &RaftReport,
    engine: &EngineReport,
    view: &NodeView<'_>,
    reply: &mut Reply,
) {
    let log_bytes = raft.status.as_ref().map_or(0, |status| status.log_bytes) as u64;
    let defragments = view.settings.get("activedefrag") == "yes";
    let usage = Usage::of(engine, view);
    let (ledger, findings) = (&view.shared.ledger, &view.shared.identity.findings);
    let text = diagnosis(usage, log_bytes, defragments, findings);
    reply.verbatim(&format!("{text}Pools: {ledger}.\n"));
}

fn diagnosis(usage: Usage, log_bytes: u64, defragments: bool, findings: &[&'static str]) -> String {
    let Usage { used, process: memory, .. } = usage;
    let mut text = String::new();
    let mut add = |line: String| text += &format!(" * {line}\n");
    if memory.resident > SMALL_BYTES {
        if memory.resident_peak > memory.resident / 2 * 3 {
            add(format!(
                "Resident memory peaked at {} bytes and is now {} bytes.",
                memory.resident_peak, memory.resident
            ));
        }
        if memory.resident > used + used / 4 + log_bytes + gauge::spare_bytes() + SMALL_BYTES {
            let advice = match defragments {
                true => "If that lasts, check client buffers, replicas and snapshot transfers.",
                false => "Set activedefrag to yes to return fragmented memory.",
            };
            add(format!(
                "{} bytes are resident for {used} bytes of data. {advice}",
                memory.resident
            ));
        }
        if log_bytes > memory.resident / 2 {
            add(format!(
                "The Raft log uses {log_bytes} bytes, more than the data. Lower \
                 raft.log-max-cache-size to reduce it."
            ));
        }
        if memory.system > 0 && memory.resident > memory.system / 10 * 9 {
            add("Nearly all of the machine's memory is in use.".to_owned());
        }
    }
    for finding in findings {
        add(format!("A system check failed: {finding}."));
    }
    match text.is_empty() {
        true => "No memory problems were found on this node.\n".to_owned(),
        false => format!("Memory problems on this node:\n{text}"),
    }
}

const HELP: &[&str] = &[
    "DOCTOR",
    "    Reports memory problems on this node.",
    "MALLOC-STATS",
    "    Returns a fixed message: allocator statistics are not available.",
    "PURGE",
    "    Frees flushed data, and returns freed memory to the system.",
    "STATS",
    "    Shows this node's memory usage.",
    "USAGE <key> [SAMPLES <count>]",
    "    Returns the approximate size of <key> and its value, in bytes.",
    "HELP",
    "    Prints this help.",
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::host::process::Memory;

    const MB: u64 = 1 << 20;
    const GB: u64 = 1 << 30;
    const TB: u64 = 1 << 40;

    #[test]
    fn the_doctor_reports_only_real_problems() {
        let usage = |used, resident, resident_peak, system| Usage {
            used,
            used_peak: used,
            process: Memory { resident, resident_peak, system },
        };
        let healthy = diagnosis(usage(GB, GB, GB, TB), MB, false, &[]);
        assert_eq!(healthy, "No memory problems were found on this node.\n");
        assert_eq!(diagnosis(usage(0, MB, GB, TB), MB, true, &[]), healthy, "too small to tell");
        let text = diagnosis(usage(GB / 2, GB, 4 * GB, TB), GB / 2 + 1, true, &["swap"]);
        assert_eq!(text.lines().count(), 4, "{text}");
        let text = diagnosis(usage(GB, GB, GB, GB), 0, true, &[]);
        assert!(text.contains("Nearly all of the machine's memory"), "{text}");
        for defragments in [false, true] {
            let text = diagnosis(usage(GB / 2, GB, GB, TB), 0, defragments, &[]);
            assert!(text.contains("resident for 536870912 bytes of data"), "{text}");
            assert_eq!(text.contains("activedefrag"), !defragments, "{text}");
        }
    }
}
