//! A shard's import. Its slots may belong to several primaries of the source, so it follows each of
//! them in a session of its own. The import's session supervises those, and ends them when it ends.

use rkyv::{Archive, Deserialize, Serialize};

use super::{Import, Phase, Reached};
use crate::base::limits::{SHARD_NODES_MAX, SHARD_TEXT_BYTES_MAX, SHARDS_MAX};
use crate::numbers::Millis;
use crate::shard::SlotSet;

/// The slots that a shard imports from one primary.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Origin {
    pub(crate) slots: SlotSet,
    /// The addresses of that primary and its replicas at the start. Any of them may take over.
    pub(crate) nodes: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Upstream {
    pub(crate) origin: Origin,
    /// The session that may propose units, or 0 for none.
    pub(crate) session: u64,
    pub(crate) units: u64,
    pub(crate) reached: Reached,
    pub(crate) is_linked: bool,
}

impl Origin {
    pub(crate) fn is_valid(&self) -> bool {
        self.slots.is_valid()
            && !self.slots.is_empty()
            && self.nodes.len() <= SHARD_NODES_MAX
            && self.nodes.iter().all(|it| it.len() <= SHARD_TEXT_BYTES_MAX)
    }

    /// Whether each of `slots`, and no other, has exactly one of these origins.
    pub(crate) fn partition(origins: &[Self], slots: &SlotSet) -> bool {
        origins.len() <= SHARDS_MAX
            && origins.iter().all(Self::is_valid)
            && origins.iter().map(|it| it.slots.len()).sum::<usize>() == slots.len()
            && origins.iter().flat_map(|it| it.slots.ranges()).collect::<SlotSet>() == *slots
    }
}

impl Upstream {
    /// Counts each address at its greatest length, because every entry asks for this.
    pub(in crate::engine) fn footprint(&self) -> usize {
        const OWN_BYTES: usize = 256;
        const STRING_BYTES: usize = 24;
        OWN_BYTES + self.origin.nodes.len() * (STRING_BYTES + SHARD_TEXT_BYTES_MAX)
    }

    /// The state in one word, for INFO.
    pub(crate) fn state(&self) -> &'static str {
        if self.is_linked { self.reached.phase.name() } else { "connecting" }
    }

    pub(super) fn detach(&mut self) {
        (self.session, self.is_linked) = (0, false);
    }
}

impl Import {
    /// Empty unless the cluster is a shard, and its leader has reached the source.
    pub(crate) fn upstreams(&self) -> &[Upstream] {
        &self.upstreams
    }

    /// Whether the shard has all its data, and only waits for the other shards to cut over.
    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete
    }

    pub(crate) fn with_upstreams(self, upstreams: Vec<Upstream>, is_complete: bool) -> Self {
        Self { upstreams, is_complete, ..self }
    }

    /// Records where the slots come from, unless that is known already.
    pub(in crate::engine) fn divide(&mut self, session: u64, origins: Vec<Origin>, now_ms: Millis) {
        if self.is_of(session) && self.upstreams.is_empty() {
            let new = |origin| Upstream {
                origin,
                session: 0,
                units: 0,
                reached: Reached::default(),
                is_linked: false,
            };
            self.upstreams = origins.into_iter().map(new).collect();
            self.summarize(now_ms);
        }
    }

    /// Accepts the units of an upstream from `session`, if `supervisor` is the import's session.
    pub(in crate::engine) fn attach_upstream(
        &mut self,
        (session, supervisor): (u64, u64),
        position: usize,
        now_ms: Millis,
    ) {
        if self.is_of(supervisor)
            && let Some(upstream) = self.upstreams.get_mut(position)
        {
            (upstream.session, upstream.is_linked) = (session, false);
            if upstream.reached.phase == Phase::Loading {
                upstream.reached = Reached::default();
            }
            self.summarize(now_ms);
        }
    }

    /// Stops following for good, but keeps refusing writes.
    pub(in crate::engine) fn complete(&mut self, now_ms: Millis) {
        if self.is_active() {
            self.is_complete = true;
            self.end_sessions(now_ms);
        }
    }

    pub(super) fn upstream_of(&self, session: u64) -> Option<usize> {
        self.upstreams.iter().position(|it| session != 0 && it.session == session)
    }

    /// Derives the position and the link state of the whole import from those of its upstreams.
    pub(super) fn summarize(&mut self, now_ms: Millis) {
        let all_are = |phase| self.upstreams.iter().all(|it| it.reached.phase == phase);
        let common = [Phase::Following, Phase::Empty].into_iter().find(|phase| all_are(*phase));
        let offsets = self.upstreams.iter().map(|it| it.reached.offset);
        self.reached = Reached {
            phase: common.unwrap_or(Phase::Loading),
            offset: offsets.fold(0, u64::saturating_add),
            ..Reached::default()
        };
        self.set_linked(self.upstreams.iter().all(|it| it.is_linked), now_ms);
    }
}
