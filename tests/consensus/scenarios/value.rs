//! Properties of the consensus core that its checks depend on: it is a value that can be copied,
//! compared, hashed and printed.

use std::collections::hash_map::DefaultHasher;
use std::fmt::Debug;
use std::hash::{Hash, Hasher};

use mayfly::raft::message::{Body, Message};
use mayfly::raft::types::{
    Applicant, Configuration, Entry, EntryBody, Index, Member, MemberId, Payload, Round, Seq, Term,
    Ticket,
};
use mayfly::raft::{
    Committed, Config, FreshNode, GiveUpReason, GivenUp, LogId, Now, Output, PeerStatus,
    ProgressState, Raft, ReadReady, RoleKind, SnapshotState, Status, TransferError, Watermark,
};

use crate::fixtures;

/// Compiles only for plain value types.
const fn value<T: Clone + Debug + Eq + Hash + Send + Sync + 'static>() {}

const _: () = {
    value::<Raft>();
    value::<Config>();
    value::<Now>();
    value::<Message>();
    value::<Body>();
    value::<Output>();
    value::<Committed>();
    value::<ReadReady>();
    value::<GivenUp>();
    value::<GiveUpReason>();
    value::<TransferError>();
    value::<Status>();
    value::<PeerStatus>();
    value::<ProgressState>();
    value::<RoleKind>();
    value::<SnapshotState>();
    value::<Watermark>();
    value::<LogId>();
    value::<FreshNode>();
    value::<Entry>();
    value::<EntryBody>();
    value::<Configuration>();
    value::<Member>();
    value::<Applicant>();
    value::<Payload>();
    value::<(Index, Term, MemberId, Seq, Ticket, Round)>();
};

fn member(seed: u64) -> Raft {
    Raft::bootstrap(
        Config { seed, ..fixtures::config() },
        fixtures::applicant("slot", 1).admitted(MemberId(1)),
        Now::default(),
    )
}

fn hash(raft: &Raft) -> u64 {
    let mut hasher = DefaultHasher::new();
    raft.hash(&mut hasher);
    hasher.finish()
}

/// A member's behaviour depends only on its input: members with the same input are equal.
#[test]
fn members_with_the_same_inputs_are_equal() {
    let (mut one, mut two) = (member(7), member(7));
    for ms in 0..300 {
        for raft in [&mut one, &mut two] {
            raft.set_now(Now { monotonic_ms: ms, unix_ms: 1_000 + ms });
            raft.tick();
            raft.submit(0, Ticket(ms), Payload::empty());
            raft.submit_read(1, Ticket(ms));
        }
        assert_eq!(one.take_output(), two.take_output());
        assert_eq!((&one, hash(&one)), (&two, hash(&two)));
    }
    let before = one.clone();
    one.tick_entry();
    assert_ne!((&one, hash(&one)), (&before, hash(&before)));
    assert_ne!(member(8), member(7), "chance is a part of the value");
}
