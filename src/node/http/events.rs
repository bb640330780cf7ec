//! Tells in sentences what has happened between two looks at this node.

use std::fmt;
use std::sync::atomic::Ordering::Relaxed;

use crate::level::Level;
use crate::node::runtime::shared::Shared;
use crate::node::runtime::state::NodeState;
use crate::node::stats::report::RaftReport;
use crate::numbers::Term;
use crate::raft::types::Member;

/// One look at the node.
pub struct Observation {
    raft: RaftReport,
    state: NodeState,
    level: Level,
    clock_jumps: u64,
    is_short_of_memory: bool,
}

pub struct Event {
    /// `cluster` if every member sees the event, `node` if only this one does.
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
    pub fn at_start() -> Self {
        Self {
            raft: RaftReport::default(),
            state: NodeState::Uninitialized,
            level: Level::FIRST,
            clock_jumps: 0,
            is_short_of_memory: false,
        }
    }

    pub fn of(raft: RaftReport, shared: &Shared) -> Self {
        Self {
            raft,
            state: shared.state(),
            level: shared.level(),
            clock_jumps: shared.raft.clock_jumps.load(Relaxed),
            is_short_of_memory: shared.raft.is_short_of_memory.load(Relaxed),
        }
    }

    fn members(&self) -> &[Member] {
        self.raft.status.as_ref().map_or(&[], |status| &status.configuration.members)
    }

    fn leader(&self) -> Option<(&Member, Term)> {
        let status = self.raft.status.as_ref()?;
        Some((status.configuration.member(status.leader_id?)?, status.term))
    }
}

/// `name` is that of this node.
pub fn between(before: &Observation, now: &Observation, name: &str) -> Vec<Event> {
    let within = |scope| move |(tone, text)| Event { scope, tone, text };
    let own = of_node(before, now, name).into_iter().map(within("node"));
    own.chain(of_cluster(before, now).into_iter().map(within("cluster"))).collect()
}

fn of_cluster(before: &Observation, now: &Observation) -> Vec<(Tone, String)> {
    let mut events = Vec::new();
    // A node that catches up meets the past of its cluster, which is no news.
    if !matches!(before.state, NodeState::Uninitialized | NodeState::Joining) {
        events = of_members(before, now);
        if now.level != before.level {
            events.push((Tone::Note, format!("The cluster rose to level {}", now.level)));
        }
    }
    if now.leader() != before.leader() {
        events.push(match now.leader() {
            Some((leader, term)) => {
                (Tone::Election, format!("{} leads in term {term}", leader.slot))
            }
            None => (Tone::Trouble, "The leader is lost".to_owned()),
        });
    }
    events
}

fn of_members(before: &Observation, now: &Observation) -> Vec<(Tone, String)> {
    let mut events = Vec::new();
    let has = |seen: &Observation, id| seen.members().iter().any(|member| member.id == id);
    let misses = |seen: &Observation, id| seen.raft.voters_gone().any(|voter| voter.id == id);
    for Member { id, slot, .. } in before.members().iter().filter(|it| !has(now, it.id)) {
        events.push((Tone::Note, format!("Member {id} ({slot}) left the cluster")));
    }
    for Member { id, slot, .. } in now.members() {
        events.push(match (has(before, *id), misses(before, *id), misses(now, *id)) {
            (false, ..) => (Tone::Note, format!("{slot} joined as member {id}")),
            (true, false, true) => (Tone::Trouble, format!("The link to {slot} broke")),
            (true, true, false) => (Tone::Note, format!("{slot} is linked again")),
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
        (has.created > had.created, Tone::Note, "made a snapshot for another member"),
        (has.received > had.received, Tone::Note, "loaded a snapshot"),
        (became(NodeState::Up), Tone::Note, "began to serve"),
        (became(NodeState::Stopping), Tone::Note, "is stopping"),
        (became(NodeState::QuorumLost), Tone::Trouble, "lost the majority"),
        (became(NodeState::Removed), Tone::Trouble, "was removed"),
        (became(NodeState::Wrong), Tone::Trouble, "holds other data than the majority"),
        (now.clock_jumps > before.clock_jumps, Tone::Trouble, "saw its machine's clock jump"),
        (shortage == (false, true), Tone::Trouble, "ran short of memory"),
        (shortage == (true, false), Tone::Note, "has enough memory again"),
    ];
    let happened = cases.into_iter().filter(|(has_happened, ..)| *has_happened);
    happened.map(|(_, tone, text)| (tone, format!("{name} {text}"))).collect()
}

#[test]
fn a_change_is_told_once() {
    let mut now =
        Observation { clock_jumps: 1, is_short_of_memory: true, ..Observation::at_start() };
    now.raft.snapshots.received = 1;
    let told: Vec<_> =
        between(&Observation::at_start(), &now, "a").iter().map(Event::to_string).collect();
    let expected = [
        "node note a loaded a snapshot",
        "node trouble a saw its machine's clock jump",
        "node trouble a ran short of memory",
    ];
    assert_eq!(told, expected);
    assert!(between(&now, &now, "a").is_empty());
}
