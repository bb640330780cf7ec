//! The fields of INFO replication about the source of an import, and about Redis replicas.

use std::sync::atomic::Ordering::Relaxed;

use super::{Fields, NodeView};
use crate::engine::import::Phase;

/// The fields of INFO about the source, with Redis's names where it has them. Tools wait for the
/// end of an import by `master_link_status:up`, and compare `slave_repl_offset` with the offset of
/// the source. The role remains that of a master on all nodes, for clients that look for one.
pub fn fields(view: &NodeView<'_>) -> Fields {
    let import = view.shared.importing.state();
    let Some(source) = import.source() else { return Fields::new() };
    let (reached, progress) = (import.reached(), import.progress());
    let transfer = &view.shared.importing.transfer;
    let leads = view.shared.raft.leads.load(Relaxed);
    // Only the leader has the connection.
    let idle = transfer.idle_seconds(view.shared.started).filter(|_| leads && progress.is_linked);
    let is_loading = progress.is_linked && reached.phase == Phase::Loading;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).replace(['\r', '\n'], " ");
    let is_up = progress.is_linked && reached.phase == Phase::Following;
    let mut all = vec![
        ("master_host", text(&source.host)),
        ("master_port", source.port.to_string()),
        ("master_link_status", if is_up { "up" } else { "down" }.to_owned()),
        ("master_last_io_seconds_ago", idle.map_or("-1".to_owned(), |idle| idle.to_string())),
        ("master_sync_in_progress", u8::from(is_loading).to_string()),
        ("slave_read_repl_offset", reached.offset.to_string()),
        ("slave_repl_offset", reached.offset.to_string()),
    ];
    if is_loading && leads {
        let (read, total) = (transfer.read_bytes.load(Relaxed), transfer.total_bytes.load(Relaxed));
        all.push(("master_sync_total_bytes", total.to_string()));
        all.push(("master_sync_read_bytes", read.to_string()));
    }
    if !is_up {
        let since = view.unix_ms.saturating_sub(progress.link_changed_ms) / 1000;
        all.push(("master_link_down_since_seconds", since.to_string()));
    }
    all.extend([
        ("slave_read_only", u8::from(view.shared.importing.refuses_writes()).to_string()),
        ("import_state", import.state().to_owned()),
        ("import_replid", text(&reached.replid)),
        ("import_commands", progress.commands.to_string()),
        ("import_errors", progress.errors.to_string()),
        ("import_last_error", text(&progress.last_error)),
        ("import_failure", text(&progress.failure)),
    ]);
    all.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// The fields of INFO about these replicas. They are not among the `slave` fields, where a tool
/// would take them for members that can lead.
pub fn exports(replicas: &[String]) -> Fields {
    let lines = replicas.iter().enumerate();
    lines.map(|(number, line)| (format!("export{number}"), line.clone())).collect()
}
