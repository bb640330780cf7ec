//! MEMORY, except USAGE: the memory of the process, as the kernel reports it.

use super::{
    Arguments, NodeView, Outcome, ReportKind, Session, help, report, subcommand, unknown_subcommand,
};
use crate::engine::command::NodeCommand;
use crate::engine::error::CommandError;
use crate::engine::reply::Reply;
use crate::node::host::process;
use crate::node::stats::report::{EngineReport, RaftReport};
use crate::sys;

pub fn run(
    argv: Arguments<'_, '_>,
    session: &mut Session,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    match subcommand(NodeCommand::Memory, argv, session)?.0 {
        "doctor" => return Ok(report(ReportKind::MemoryDoctor)),
        "stats" => return Ok(report(ReportKind::MemoryStats)),
        "help" => help(reply, "MEMORY", HELP),
        // Redis's reply for an allocator that has no statistics.
        "malloc-stats" => reply.bulk(b"Stats not supported for the current allocator"),
        "purge" => {
            sys::give_memory_back();
            reply.ok();
        }
        _ => return Err(unknown_subcommand(argv)),
    }
    Ok(Outcome::Replied)
}

/// MEMORY STATS. Fields about Redis's own allocator, buffers and tables are left out.
pub fn stats(raft: &RaftReport, engine: &EngineReport, reply: &mut Reply) {
    let memory = process::memory();
    let keys: usize = engine.databases.iter().map(|database| database.keys).sum();
    let log_bytes = raft.status.as_ref().map_or(0, |status| status.log_bytes);
    let data = memory.resident.saturating_sub(log_bytes as u64);
    let integers = [
        ("peak.allocated", memory.resident_peak),
        ("total.allocated", memory.resident),
        // The Raft log serves as the backlog from which followers catch up.
        ("replication.backlog", log_bytes as u64),
        ("keys.count", keys as u64),
        ("keys.bytes-per-key", data.checked_div(keys as u64).unwrap_or(0)),
    ];
    reply.map(integers.len() + 1);
    for (name, value) in integers {
        reply.bulk(name.as_bytes());
        reply.integer(value as i64);
    }
    reply.bulk(b"peak.percentage");
    reply.double(memory.resident as f64 * 100.0 / (memory.resident_peak.max(1)) as f64);
}

/// A process smaller than this gets no diagnosis.
const SMALL_BYTES: u64 = 64 << 20;

/// MEMORY DOCTOR
pub fn doctor(raft: &RaftReport, view: &NodeView<'_>, reply: &mut Reply) {
    let memory = process::memory();
    let log_bytes = raft.status.as_ref().map_or(0, |status| status.log_bytes) as u64;
    let findings = &view.shared.findings;
    reply.verbatim(&diagnosis(memory, log_bytes, findings));
}

fn diagnosis(memory: process::Memory, log_bytes: u64, findings: &[&'static str]) -> String {
    let mut text = String::new();
    let mut add = |line: String| text += &format!(" * {line}\n");
    if memory.resident > SMALL_BYTES {
        if memory.resident_peak > memory.resident / 2 * 3 {
            add(format!(
                "Memory use peaked at {} bytes and is now {} bytes.",
                memory.resident_peak, memory.resident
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
    "    Returns freed memory to the system.",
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

    #[test]
    fn the_doctor_reports_only_real_problems() {
        let memory =
            |resident, resident_peak| process::Memory { resident, resident_peak, system: 1 << 40 };
        let healthy = diagnosis(memory(1 << 30, 1 << 30), 1 << 20, &[]);
        assert_eq!(healthy, "No memory problems were found on this node.\n");
        assert_eq!(diagnosis(memory(1 << 20, 1 << 30), 1 << 20, &[]), healthy, "too small to tell");
        let text = diagnosis(memory(1 << 30, 1 << 32), 1 << 29 | 1, &["swap"]);
        assert_eq!(text.lines().count(), 4, "{text}");
        let full = process::Memory { resident: 1 << 30, resident_peak: 1 << 30, system: 1 << 30 };
        assert!(diagnosis(full, 0, &[]).contains("Nearly all of the machine's memory"));
    }
}
