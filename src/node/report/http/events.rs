//! Derives the timeline's events by comparing two observations of this node.

use std::fmt;
use std::sync::atomic::Ordering::Relaxed;

use crate::level::Level;
use crate::node::shared::Shared;
use crate::node::shared::stats::report::RaftReport;
use crate::node::shared::status::state::NodeState;
use crate::numbers::Term;
use crate::raft::types::Member;

/// The node's state at one moment.
pub(crate) struct Observation {
    raft: RaftReport,
    state: NodeState,
    level: Level,
    clock_jumps: u64,
    is_short_of_memory: bool,
}

pub(crate) struct Event {
    /// `cluster` if the event concerns other members too, and otherwise `node`.
    scope: &'static str,
    tone: Tone,
    text: String,
}

#[derive(Clone, Copy)]
enum Tone {
    Election,
    Note,
    Trouble,
}

impl fmt::Display for Event {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tone = match self.tone {
            Tone::Election => "election",
            Tone::Note => "note",
            Tone::Trouble => "trouble",
        };
        write!(out, "{} {tone} {}", self.scope, self.text)
    }
}

impl Observation {
    pub(crate) fn at_start() -> Self {
        Self {
            raft: RaftReport::default(),
            state: NodeState::Uninitialized,
            level: Level::LOWEST,
            clock_jumps: 0,
            is_short_of_memory: false,
        }
    }

    pub(crate) fn of(raft: RaftReport, shared: &Shared) -> Self {
        Self {
            raft,
            state: shared.lifecycle.state(),
            level: shared.level(),
            clock_jumps: shared.raft.clock_jumps.load(Relaxed),
            is_short_of_memory: shared.raft.is_short_of_memory.load(Relaxed),
        }
    }

    /// The client addresses of the members that joined before this node, which ids tell.
    pub(crate) fn older_members(&self) -> Vec<String> {
        let older = self.members().iter().filter(|it| it.id < self.raft.member);
        older.map(|it| it.client_address.clone()).collect()
    }

    fn members(&self) -> &[Member] {
        self.raft.status.as_ref().map_or(&[], |status| &status.configuration.members)
    }

    fn leader(&self) -> Option<(&Member, Term)> {
        let status = self.raft.status.as_ref()?;
        Some((status.configuration.member(status.leader_id?)?, status.term))
    }
}

/// `name` is this node's name.
pub(crate) fn between(before: &Observation, now: &Observation, name: &str) -> Vec<Event> {
    let with_scope = |scope| move |(tone, text)| Event { scope, tone, text };
    let own = of_node(before, now, name).into_iter().map(with_scope("node"));
    own.chain(of_cluster(before, now, name).into_iter().map(with_scope("cluster"))).collect()
}

/// A node that is cut off must not speak for the cluster, so it names itself in what it has lost.
fn of_cluster(before: &Observation, now: &Observation, name: &str) -> Vec<(Tone, String)> {
    let mut events = Vec::new();
    // A joining node replays the cluster's history, which must not be reported as new events.
    if !matches!(before.state, NodeState::Uninitialized | NodeState::Joining) {
        events = of_members(before, now, name);
        if now.level != before.level {
            events.push((Tone::Note, format!("The cluster was upgraded to level {}", now.level)));
        }
    }
    if now.leader() != before.leader() {
        events.push(match now.leader() {
            Some((leader, term)) => {
                (Tone::Election, format!("{} was elected leader for term {term}", leader.slot))
            }
            None => (Tone::Trouble, format!("{name} has no leader")),
        });
    }
    events
}

fn of_members(before: &Observation, now: &Observation, name: &str) -> Vec<(Tone, String)> {
    let mut events = Vec::new();
    let has = |seen: &Observation, id| seen.members().iter().any(|member| member.id == id);
    let cannot_reach = |seen: &Observation, id| seen.raft.voters_gone().any(|voter| voter.id == id);
    for Member { id, slot, .. } in before.members().iter().filter(|it| !has(now, it.id)) {
        events.push((Tone::Note, format!("Member {id} ({slot}) left the cluster")));
    }
    for Member { id, slot, .. } in now.members() {
        events.push(match (has(before, *id), cannot_reach(before, *id), cannot_reach(now, *id)) {
            (false, ..) => (Tone::Note, format!("{slot} joined as member {id}")),
            (true, false, true) => (Tone::Trouble, format!("{name} lost the connection to {slot}")),
            (true, true, false) => (Tone::Note, format!("{name} reconnected to {slot}")),
            _ => continue,
        });
    }
    events
}

fn of_node(before: &Observation, now: &Observation, name: &str) -> Vec<(Tone, String)> {
    let (had, has) = (before.raft.snapshots, now.raft.snapshots);
    let became = |state| now.state == state && before.state != state;
    let shortage = (before.is_short_of_memory, now.is_short_of_memory);
    let cases = [
        (has.created > had.created, Tone::Note, "created a snapshot for another member"),
        (has.received > had.received, Tone::Note, "loaded a snapshot"),
        (became(NodeState::Up), Tone::Note, "started serving requests"),
        (became(NodeState::Stopping), Tone::Note, "is shutting down"),
        (became(NodeState::QuorumLost), Tone::Trouble, "lost quorum"),
        (became(NodeState::Removed), Tone::Trouble, "was removed from the cluster"),
        (became(NodeState::Wrong), Tone::Trouble, "has data that differs from the majority's"),
        (now.clock_jumps > before.clock_jumps, Tone::Trouble, "detected a system clock jump"),
        (shortage == (false, true), Tone::Trouble, "is low on memory"),
        (shortage == (true, false), Tone::Note, "is no longer low on memory"),
    ];
    let happened = cases.into_iter().filter(|(has_happened, ..)| *has_happened);
    happened.map(|(_, tone, text)| (tone, format!("{name} {text}"))).collect()
}

#[test]
fn a_change_is_reported_once() {
    let mut now =
        Observation { clock_jumps: 1, is_short_of_memory: true, ..Observation::at_start() };
    now.raft.snapshots.received = 1;
    let reported: Vec<_> =
        between(&Observation::at_start(), &now, "a").iter().map(Event::to_string).collect();
    let expected = [
        "node note a loaded a snapshot",
        "node trouble a detected a system clock jump",
        "node trouble a is low on memory",
    ];
    assert_eq!(reported, expected);
    assert!(between(&now, &now, "a").is_empty());
}
