//! The messages that members exchange. Each is addressed to a member id (`to`), and a node never
//! answers on behalf of another id (see volatile identity in [`super`]).

use super::types::{Entry, Index, MemberId, Millis, Payload, Round, Seq, Stream, Term};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Message {
    pub from: MemberId,
    pub to: MemberId,
    /// The sender's term. In a pre-vote request, the term in which it would campaign.
    pub term: Term,
    pub body: Body,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Body {
    /// Would you vote for me in `term`? Changes no state (dissertation 9.6).
    PreVoteRequest {
        last_index: Index,
        last_term: Term,
    },
    /// The message's `term` is the requested term if granted, and the sender's own term otherwise.
    PreVoteResponse {
        granted: bool,
    },
    /// Raft 5.2, 5.4.1. `transfer` overrides the rule that candidates are ignored while the leader
    /// is alive (dissertation 3.10, 4.2.3).
    VoteRequest {
        last_index: Index,
        last_term: Term,
        transfer: bool,
    },
    VoteResponse {
        granted: bool,
    },
    /// Raft 5.3. With no entries, it serves as a heartbeat and a probe. `round` is the leader's
    /// latest read round, which the response confirms.
    AppendRequest {
        prev_index: Index,
        prev_term: Term,
        commit_index: Index,
        round: Round,
        entries: Vec<Entry>,
    },
    /// The follower's log matches the leader's up to `match_index`.
    AppendAccepted {
        match_index: Index,
        round: Round,
    },
    /// The follower has no entry at `prev_index` with `prev_term`. It suggests retrying from
    /// `hint_index`: the largest index at or before `prev_index` whose term (`hint_term`) does not
    /// exceed `prev_term`.
    ///
    /// No log conflicts at index 0. With that `prev_index`, a later hint is a committed entry, and
    /// the follower [needs a snapshot](super::Raft::discard_state) that covers it.
    AppendRejected {
        prev_index: Index,
        hint_index: Index,
        hint_term: Term,
        round: Round,
    },
    /// A batch from the sender's clients, for the leader to append.
    Forward {
        stream: Stream,
        seq: Seq,
        payload: Payload,
    },
    /// The next sequence number that the leader expects on one of the receiver's proposal queues.
    /// Sent when a forwarded batch arrives out of order.
    ForwardExpected {
        stream: Stream,
        expected: Seq,
    },
    /// A follower asks for a read index. `id` increases with each request from that follower. An
    /// id of 2^62 or more asks for a read lease or releases one.
    ReadIndexRequest {
        id: u64,
    },
    /// The reads of all requests up to `id` may run once `index` is applied. `at_ms` is the
    /// leader's clock at the time of confirmation. An id of 2^62 or more grants a read lease or
    /// recalls one.
    ReadIndexResponse {
        id: u64,
        index: Index,
        at_ms: Millis,
    },
    /// Start an election immediately (dissertation 3.10).
    TimeoutNow,
    /// The entries that the receiver needs have been compacted, so the leader is about to send a
    /// snapshot that ends at this entry.
    SnapshotOffer {
        last_index: Index,
        last_term: Term,
    },
    /// The follower has installed the snapshot that ends at `last_index`.
    SnapshotInstalled {
        last_index: Index,
    },
    /// A keepalive: the sender is running a long command and sends nothing else until it finishes.
    Busy {
        /// Whether the sender is the leader of `term`.
        leads: bool,
        /// The sender's commit index, so that the others can apply these entries without waiting
        /// for it.
        commit_index: Index,
    },
}
