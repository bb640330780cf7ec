//! INFO health: one line for each question that an operator asks before acting. And INFO timeline,
//! from which the live page of any node draws the last minutes of this one.

use super::{Fields, NodeView, host_and_port};
use crate::node::lifecycle::readiness::{self};
use crate::node::runtime::payloads::membership::Ready;
use crate::node::runtime::state::NodeState;
use crate::node::stats::report::{EngineReport, RaftReport};
use crate::raft::types::Member;

pub fn fields(raft: &RaftReport, engine: &EngineReport, view: &NodeView<'_>) -> Fields {
    let (host, port) = host_and_port(&view.shared.client_address);
    let obstacle = restart_obstacle(raft, view.shared.state());
    let is_tls = view.settings.get("tls-port") == view.shared.port.to_string();
    let tls = if is_tls { " --tls" } else { "" };
    let fields = [
        ("version", crate::VERSION.to_owned()),
        ("address", view.shared.client_address.clone()),
        ("http_port", view.settings.get("http-port")),
        ("memory_needed", memory_needed(engine, view)),
        ("may_restart", obstacle.map_or("yes".to_owned(), |why| format!("no ({why})"))),
        ("entries_behind", entries_behind(raft, engine)),
        ("voters_gone", voters_gone(raft)),
        ("backup", format!("redis-cli -h {host} -p {port}{tls} --rdb dump.rdb")),
    ];
    fields.into_iter().map(|(name, value)| (format!("health_{name}"), value)).collect()
}

/// The memory for the present data, if the log is full and a snapshot is being sent.
fn memory_needed(engine: &EngineReport, view: &NodeView<'_>) -> String {
    let reach = view.shared.memory.reach(|name| match name {
        // 0 would stand for no limit.
        "maxmemory" => engine.memory.max(1) as u64,
        // Only a client that sends values of this size takes so much.
        "client-query-buffer-limit" => 0,
        name => view.settings.get(name).parse().unwrap_or(0),
    });
    let buffers = reach.sum().saturating_sub(reach.data).saturating_sub(reach.log);
    format!("total={},data={},log={},buffers={buffers}", reach.sum(), reach.data, reach.log)
}

fn restart_obstacle(raft: &RaftReport, state: NodeState) -> Option<String> {
    let is_alone = raft.status.as_ref().is_some_and(|it| it.configuration.voters.len() == 1);
    let alone = || is_alone.then(|| "the data ends with the only voter".to_owned());
    readiness::obstacle_of_node(Ready::Roll, state, raft).or_else(alone)
}

/// The entries that this node has yet to apply and, on a leader, that the others have yet to get.
fn entries_behind(raft: &RaftReport, engine: &EngineReport) -> String {
    let Some(status) = &raft.status else { return String::new() };
    let own = (status.id, raft.committed().0.saturating_sub(engine.applied_index.0));
    let others = status.peers.iter();
    let others = others.map(|it| (it.id, status.last_index.0.saturating_sub(it.match_index.0)));
    let all = std::iter::once(own).chain(others);
    all.map(|(id, entries)| format!("{id}={entries}")).collect::<Vec<_>>().join(",")
}

fn voters_gone(raft: &RaftReport) -> String {
    let named = |voter: &Member| format!("{}={}", voter.id, voter.client_address);
    raft.voters_gone().map(named).collect::<Vec<_>>().join(",")
}

pub fn timeline(view: &NodeView<'_>) -> Fields {
    let mut fields = vec![("timeline_now_ms".to_owned(), view.now_ms.to_string())];
    fields.extend_from_slice(&view.shared.observed.sampling.timeline());
    fields
}
