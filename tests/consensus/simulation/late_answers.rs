//! Late responses for an earlier read must not confirm a later read on a leader that has since been
//! deposed (dissertation 6.4). The same schedule runs against Mayfly's Raft and the reference.
//!
//! The reference confirms a read by a context that its caller chooses. If a context is used twice,
//! answers to its first use confirm the second one. The core numbers its rounds itself and never
//! uses a number twice in a term, so its callers cannot make that mistake.

use mayfly::raft::types::{Index, MemberId, Ticket};
use mayfly::raft::{Config, FreshNode, Now, ReadReady};

use crate::bootstrap::fresh_node;
use crate::consensus::{Consensus, Effects, Joining};
use crate::core::Core;
use crate::fixtures::{self, ELECTION_TIMEOUT_MS, HEARTBEAT_MS};
use crate::reference::Reference;

/// The leader that is deposed, and the member whose answers are late.
const DEPOSED: usize = 0;
const LATE: usize = 2;

struct Trio<C: Consensus> {
    members: Vec<C>,
    clocks_ms: [u64; 3],
    /// Messages in flight, with their senders.
    in_flight: Vec<(usize, C::Message)>,
    reads: Vec<ReadReady>,
}

impl<C: Consensus> Trio<C> {
    fn new() -> Self {
        let founders: Vec<FreshNode> = (0..3).map(|at| fresh_node(at, at as u128 + 1)).collect();
        let start = |id: u64| {
            let config =
                Config { no_leader_timeout_ms: 1 << 30, seed: 20 * id, ..fixtures::config() };
            let joining = Joining::Founder { cluster: 1, id: MemberId(id), founders: &founders };
            C::start(config, joining, Now::default())
        };
        let members = (1..=3).map(start).collect();
        Self { members, clocks_ms: [0; 3], in_flight: Vec::new(), reads: Vec::new() }
    }

    fn pass_time(&mut self, at: usize, ms: u64) {
        self.clocks_ms[at] += ms;
        let now = Now { monotonic_ms: self.clocks_ms[at], unix_ms: self.clocks_ms[at] };
        self.members[at].set_now(now);
        self.members[at].tick();
    }

    fn listen(&mut self) {
        let mut effects = Effects::default();
        for (at, member) in self.members.iter_mut().enumerate() {
            while member.take_effects(&mut effects) {
                self.in_flight.extend(effects.messages.drain(..).map(|message| (at, message)));
                self.reads.append(&mut effects.reads);
            }
        }
    }

    /// Delivers the messages between members that satisfy `may`, until there are none left.
    fn exchange(&mut self, may: impl Fn(usize, usize) -> bool) {
        loop {
            self.listen();
            let receiver = |message: &C::Message| C::receiver(message).0 as usize - 1;
            let is_due = |(from, message): &(usize, C::Message)| may(*from, receiver(message));
            let (due, held) = std::mem::take(&mut self.in_flight).into_iter().partition(is_due);
            self.in_flight = held;
            let due: Vec<(usize, C::Message)> = due;
            if due.is_empty() {
                return;
            }
            for (_, message) in due {
                self.members[receiver(&message)].step(message);
            }
        }
    }

    fn leads(&self, at: usize) -> bool {
        self.members[at].view().is_leader
    }
}

/// Returns the read indexes that the first leader grants to a second read once the late responses
/// for its first read arrive, and the commit index at that time.
fn second_read<C: Consensus>(is_deposed: bool, prepare: impl Fn(&mut C)) -> (Vec<Index>, Index) {
    let mut trio = Trio::<C>::new();
    trio.members.iter_mut().for_each(prepare);
    trio.exchange(|_, _| true);
    trio.pass_time(DEPOSED, 2 * ELECTION_TIMEOUT_MS);
    trio.exchange(|_, _| true);
    assert!(trio.leads(DEPOSED), "nobody else has campaigned");
    trio.pass_time(DEPOSED, HEARTBEAT_MS);
    trio.exchange(|_, _| true);

    trio.members[DEPOSED].submit_read(0, Ticket(1));
    trio.listen();
    trio.pass_time(DEPOSED, HEARTBEAT_MS);
    trio.exchange(|from, _| from != LATE);
    assert_eq!(trio.reads.len(), 1, "confirmed by the other one");
    let late = std::mem::take(&mut trio.in_flight);
    assert!(!late.is_empty(), "it has answered, too");

    if is_deposed {
        for _ in 0..40 * ELECTION_TIMEOUT_MS {
            trio.pass_time(1, 1);
            trio.pass_time(LATE, 1);
            trio.exchange(|from, to| from != DEPOSED && to != DEPOSED);
            trio.in_flight.clear();
        }
        let next = if trio.leads(1) { 1 } else { LATE };
        assert!(trio.leads(next) && trio.leads(DEPOSED), "the old leader knows nothing");
        trio.members[next].submit(0, Ticket(7), fixtures::payload(&[1]));
        trio.exchange(|from, to| from != DEPOSED && to != DEPOSED);
        trio.in_flight.clear();
    }
    let committed = trio.members.iter().map(|member| member.view().commit_index).max();

    trio.reads.clear();
    trio.members[DEPOSED].submit_read(0, Ticket(2));
    trio.listen();
    // The heartbeat asks all members, including the one whose responses are late.
    trio.pass_time(DEPOSED, HEARTBEAT_MS);
    trio.listen();
    if !is_deposed {
        trio.exchange(|_, _| true);
    }
    for (_, message) in late {
        trio.members[DEPOSED].step(message);
    }
    trio.listen();
    let indexes = trio.reads.iter().map(|read| read.index).collect();
    (indexes, committed.expect("three members"))
}

fn late_answers_confirm_nothing<C: Consensus>() {
    let (indexes, committed) = second_read::<C>(false, |_| {});
    assert_eq!(indexes, [committed], "answers to it confirm a second read");
    let (indexes, _) = second_read::<C>(true, |_| {});
    assert_eq!(indexes, [], "answers to another read do not");
}

#[test]
fn late_answers_confirm_no_later_read_of_the_core() {
    late_answers_confirm_nothing::<Core>();
}

#[test]
fn late_answers_confirm_no_later_read_of_the_reference_with_another_context() {
    late_answers_confirm_nothing::<Reference>();
}

/// This test documents a defect of the reference crate, but does not fail without it.
#[test]
fn context_used_again_is_shown_to_mislead_the_reference() {
    let (indexes, committed) = second_read::<Reference>(true, Reference::repeat_contexts);
    let stale = indexes.iter().any(|index| *index < committed);
    println!("a repeated context: read at {indexes:?}, committed {committed}, stale: {stale}");
}
