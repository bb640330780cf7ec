//! RAFT.WAIT_READY: decides whether this node is ready, and tracks the clients that wait for that.
//!
//! A voter or observer is ready to serve if it knows a leader and has applied everything that was
//! committed when the client asked. A read index proves this, so it covers every write that any
//! node had acknowledged by then.
//!
//! For a rolling restart to continue, the configuration must also be committed and not joint, and
//! this node must stay connected to a majority of the voters if one more stops. With three voters,
//! all must be connected; with five, one may be down. And whichever voter stops, the remaining ones
//! must not have depended on it as a relay (`missing_link`), nor be behind
//! (`redundant_index`).

use std::cmp::Reverse;

use smallvec::SmallVec;
use thiserror::Error;

use crate::base::limits::READY_WAITERS_MAX;
use crate::net::peer::PeerReport;
use crate::node::shared::mail::payloads::membership::Ready;
use crate::numbers::{Index, MemberId, Millis, Stream, Ticket};
use crate::raft::slow::Assessment;
use crate::raft::types::Configuration;
use crate::raft::{GivenUp, ReadReady, Status};

use crate::node::shared::mail::admin::{Admin, Answers};
use crate::node::shared::stats::report::RaftReport;
use crate::node::shared::status::state::NodeState;

/// The queue number of the reads that [`Readiness`] submits. No net role has this number.
pub(crate) const READY_STREAM: Stream = Stream::MAX;

/// The other voters report their progress within this time. A shorter wait cannot insist on that.
const REPORT_MS_MAX: Millis = 400;

const VOTER_BEHIND: &str = "a voter is too far behind to replace another";

/// Why a node is not ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum Obstacle {
    #[error("the node belongs to no cluster")]
    NoCluster,
    #[error("the node is not a voter")]
    NotVoter,
    #[error("a configuration change is in progress")]
    ChangeInProgress,
    #[error("the node knows no leader")]
    NoLeader,
    #[error("voter {0} is not connected")]
    Disconnected(MemberId),
    #[error("voters {0} and {1} have no direct link")]
    Unlinked(MemberId, MemberId),
    #[error("the node has not applied all committed entries")]
    Behind,
    /// A condition of the health model.
    #[error("{0}")]
    Unhealthy(&'static str),
}

impl Obstacle {
    /// A node keeps serving whatever the health model finds, so this applies only to a restart.
    pub(crate) fn of_health(goal: Ready, restart_blocker: Option<&'static str>) -> Option<Self> {
        restart_blocker.filter(|_| goal == Ready::Roll).map(Self::Unhealthy)
    }
}

/// Why a member is not ready, as far as it can tell without asking the leader.
pub(crate) fn obstacle(goal: Ready, status: &Status, links: &[PeerReport]) -> Option<Obstacle> {
    let configuration = &status.configuration;
    let is_observer = configuration.member(status.id).is_some_and(|member| member.observer);
    if !configuration.is_voter(status.id) && !is_observer {
        return Some(Obstacle::NotVoter);
    }
    let is_changing = configuration.is_joint() || status.configuration_index > status.commit_index;
    match (goal, status.leader_id) {
        (Ready::Roll, _) if is_changing => Some(Obstacle::ChangeInProgress),
        (_, None) => Some(Obstacle::NoLeader),
        (Ready::Serves, Some(_)) => None,
        (Ready::Roll, Some(_)) => {
            let without = |id| missing_link(status.id, configuration, links, |it| it == id);
            let unlinked = || configuration.voters.iter().copied().find_map(without);
            critical_voter(status, links).map(Obstacle::Disconnected).or_else(unlinked)
        }
    }
}

/// Like [`obstacle`], but as text and for a node in any state.
pub(crate) fn obstacle_of_node(goal: Ready, state: NodeState, raft: &RaftReport) -> Option<String> {
    match (&raft.status, state) {
        (None, _) => Some(Obstacle::NoCluster.to_string()),
        (Some(_), NodeState::Up) if raft.is_stale => Some(Obstacle::Behind.to_string()),
        (Some(status), NodeState::Up) => {
            let unhealthy = Obstacle::of_health(goal, raft.restart_blocker);
            let obstacle = unhealthy.or_else(|| obstacle(goal, status, &raft.links));
            obstacle.or(raft.shard_obstacle.map(Obstacle::Unhealthy)).map(|it| it.to_string())
        }
        (Some(_), NodeState::QuorumLost) => Some("the majority is lost".to_owned()),
        (Some(_), state) => Some(format!("the node is {}", state.name())),
    }
}

/// A disconnected voter, if stopping one more voter would leave no majority.
fn critical_voter(status: &Status, links: &[PeerReport]) -> Option<MemberId> {
    let voters = &status.configuration.voters;
    let is_missing = |id: &&MemberId| **id != status.id && !is_linked(**id, links);
    let missing = voters.iter().filter(is_missing).count();
    let is_majority_left = voters.len() - missing > voters.len() / 2 + 1;
    if is_majority_left { None } else { disconnected_voter(status, links) }
}

/// The highest index that a majority would still have applied if any one voter stopped. Voters of
/// versions that do not report their progress are assumed to have everything.
pub(in crate::node) fn redundant_index(
    status: &Status,
    links: &[PeerReport],
    assessments: &[Assessment],
) -> Index {
    let pivotal = pivotal_voter(status, links, assessments);
    pivotal.map_or(Index(u64::MAX), |voter| voter.applied)
}

/// Why lag forbids a restart, if it does.
pub(in crate::node) fn lag_blocker(
    status: &Status,
    links: &[PeerReport],
    assessments: &[Assessment],
) -> Option<&'static str> {
    pivotal_voter(status, links, assessments)?.is_behind.then_some(VOTER_BEHIND)
}

/// The voter that commits would wait for if the most advanced one stopped.
fn pivotal_voter<'a>(
    status: &Status,
    links: &[PeerReport],
    assessments: &'a [Assessment],
) -> Option<&'a Assessment> {
    let voters = &status.configuration.voters;
    let linked = voters.iter().filter(|id| **id == status.id || is_linked(**id, links));
    let mut known: SmallVec<[_; 9]> =
        linked.map(|id| assessments.iter().find(|it| it.id == *id)).collect();
    known.sort_by_key(|voter| voter.map(|it| Reverse(it.applied)));
    *known.get(voters.len() / 2 + 1)?
}

fn is_linked(id: MemberId, links: &[PeerReport]) -> bool {
    links.iter().any(|link| link.id == id && link.state == "connected" && !link.is_silent)
}

/// Names two voters that need a direct link before the members for which `exits` holds may exit:
/// enough voters would remain for a majority, but none of them has direct links to one. `links` are
/// those of the member `own`.
pub(in crate::node) fn missing_link(
    own: MemberId,
    configuration: &Configuration,
    links: &[PeerReport],
    exits: impl Fn(MemberId) -> bool,
) -> Option<Obstacle> {
    let is_relayed = |id| links.iter().any(|link| link.id == id && link.via.is_some());
    let remains =
        |id: &MemberId| !exits(*id) && (*id == own || is_linked(*id, links) || is_relayed(*id));
    [&configuration.voters, &configuration.voters_outgoing].into_iter().find_map(|voters| {
        let remaining: Vec<MemberId> = voters.iter().copied().filter(remains).collect();
        let is_near = |a: MemberId, b: MemberId| a == b || are_linked(own, links, a, b);
        let could_lead =
            |a: &MemberId| remaining.iter().filter(|b| is_near(*a, **b)).count() > voters.len() / 2;
        if remaining.iter().any(could_lead) || remaining.len() <= voters.len() / 2 {
            return None;
        }
        let (first, others) = remaining.split_first()?;
        others.iter().find(|it| !is_near(*first, **it)).map(|it| Obstacle::Unlinked(*first, *it))
    })
}

/// Whether two members have a direct link, as far as the member `own` can tell from their pings.
fn are_linked(own: MemberId, links: &[PeerReport], a: MemberId, b: MemberId) -> bool {
    if a == own || b == own {
        return is_linked(if a == own { b } else { a }, links);
    }
    let report = |id| links.iter().find(|link| link.id == id).filter(|_| is_linked(id, links));
    match (report(a), report(b)) {
        (None, None) => false,
        (of_a, of_b) => {
            of_a.is_none_or(|it| it.reaches.contains(&b))
                && of_b.is_none_or(|it| it.reaches.contains(&a))
        }
    }
}

/// A voter to which this member has no link.
pub(crate) fn disconnected_voter(status: &Status, links: &[PeerReport]) -> Option<MemberId> {
    let mut voters = status.configuration.voters.iter().copied();
    voters.find(|id| *id != status.id && !is_linked(*id, links))
}

/// The clients that wait for the node to be ready.
#[derive(Default)]
pub(crate) struct Readiness {
    /// At most [`READY_WAITERS_MAX`].
    waiters: Vec<Waiter>,
    last_ticket: Ticket,
    /// The number of reads that consensus has yet to confirm or abort.
    pending: usize,
    /// The latest [`redundant_index`].
    pub(in crate::node) redundant: Option<Index>,
}

struct Waiter {
    admin: Admin,
    goal: Ready,
    deadline_ms: Millis,
    /// The read that was submitted once there was no obstacle.
    ticket: Option<Ticket>,
    asked_ms: Millis,
    /// The read index, which must be applied.
    index: Option<Index>,
}

impl Readiness {
    pub(crate) fn is_awaited(&self) -> bool {
        !self.waiters.is_empty()
    }

    pub(crate) fn await_ready(
        &mut self,
        admin: Admin,
        goal: Ready,
        deadline_ms: Millis,
        answers: &Answers,
    ) {
        if self.waiters.len() >= READY_WAITERS_MAX {
            return answers
                .error(admin, "ERR too many clients are waiting for this node to be ready");
        }
        self.waiters.push(Waiter {
            admin,
            goal,
            deadline_ms,
            ticket: None,
            asked_ms: 0,
            index: None,
        });
    }

    /// Answers the clients whose wait is over; returns the reads to submit.
    pub(crate) fn advance(
        &mut self,
        obstacle: impl Fn(Ready) -> Option<Obstacle>,
        applied_index: Index,
        now_ms: Millis,
        answers: &Answers,
    ) -> Vec<Ticket> {
        let Self { waiters, last_ticket, pending, redundant } = self;
        let mut reads = Vec::new();
        waiters.retain_mut(|waiter| {
            let obstacle = obstacle(waiter.goal);
            let is_applied = waiter.index.is_some_and(|index| index <= applied_index);
            if obstacle.is_none() {
                let is_redundant = waiter.goal == Ready::Serves
                    || redundant.is_none_or(|index| waiter.index <= Some(index))
                    || (waiter.deadline_ms..waiter.asked_ms + REPORT_MS_MAX).contains(&now_ms);
                if is_applied && is_redundant {
                    answers.ok(waiter.admin);
                    return false;
                }
                if waiter.ticket.is_none() {
                    *last_ticket = last_ticket.next();
                    *pending += 1;
                    (waiter.ticket, waiter.asked_ms) = (Some(*last_ticket), now_ms);
                    reads.push(*last_ticket);
                }
            }
            if now_ms < waiter.deadline_ms {
                return true;
            }
            let lag = if is_applied { Obstacle::Unhealthy(VOTER_BEHIND) } else { Obstacle::Behind };
            let reason = obstacle.unwrap_or(lag);
            answers.error(waiter.admin, &format!("TIMEOUT not ready: {reason}"));
            false
        });
        reads
    }

    /// Removes the results of this component's reads from the output of consensus.
    pub(crate) fn take_reads(&mut self, reads: &mut Vec<ReadReady>, given_up: &mut Vec<GivenUp>) {
        if self.pending == 0 {
            return;
        }
        let Self { waiters, pending, .. } = self;
        reads.retain(|read| {
            if read.stream != READY_STREAM {
                return true;
            }
            *pending -= 1;
            if let Some(waiter) = waiters.iter_mut().find(|it| it.ticket == Some(read.ticket)) {
                waiter.index = Some(read.index);
            }
            false
        });
        given_up.retain(|given_up| {
            if given_up.stream != READY_STREAM {
                return true;
            }
            *pending -= 1;
            if let Some(waiter) = waiters.iter_mut().find(|it| it.ticket == Some(given_up.ticket)) {
                waiter.ticket = None;
            }
            false
        });
    }

    /// Fails all waits, because a node that is shutting down will not become ready.
    pub(crate) fn stop(&mut self, answers: &Answers) {
        for waiter in self.waiters.drain(..) {
            answers.error(waiter.admin, "ERR the node is shutting down");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use socket2::{Domain, Type};

    use super::*;
    use crate::engine::base::reply::Protocol;
    use crate::level::Level;
    use crate::net::ring::{Connection, Ring};
    use crate::node::shared::mail::{ClientHandle, Completion, Mailbox, ToNet};
    use crate::numbers::Term;
    use crate::raft::{GiveUpReason, RoleKind};

    fn status() -> Status {
        let configuration = Configuration {
            voters: vec![MemberId(1), MemberId(2), MemberId(3)],
            voters_outgoing: Vec::new(),
            learners: vec![MemberId(4)],
            members: Vec::new(),
        };
        Status {
            id: MemberId(2),
            role: RoleKind::Follower,
            term: Term(5),
            leader_id: Some(MemberId(1)),
            voted_for: None,
            commit_index: Index(90),
            handed_out_index: Index(90),
            first_index: Index(11),
            last_index: Index(100),
            log_bytes: 4096,
            configuration: Arc::new(configuration),
            configuration_index: Index(60),
            peers: Vec::new(),
            transfer_target: None,
            pending_reads: 0,
            unconfirmed_requests: 0,
            outstanding_batches: 0,
        }
    }

    fn link(id: u64, state: &'static str) -> PeerReport {
        let id = MemberId(id);
        PeerReport {
            id,
            state,
            connections: 1,
            errors: 0,
            connected_at_ms: None,
            level: None,
            via: None,
            is_silent: false,
            reaches: (1..=9).map(MemberId).collect(),
        }
    }

    fn links() -> Vec<PeerReport> {
        vec![link(1, "connected"), link(3, "connected"), link(4, "disconnected")]
    }

    #[test]
    fn a_linked_voter_of_a_settled_configuration_has_no_obstacle() {
        let roll = |status: &Status, links: &[PeerReport]| obstacle(Ready::Roll, status, links);
        assert_eq!(roll(&status(), &links()), None, "learners are not needed");
        let with = |change: fn(&mut Status, &mut Configuration)| {
            let mut status = status();
            let mut configuration = Configuration::clone(&status.configuration);
            change(&mut status, &mut configuration);
            status.configuration = Arc::new(configuration);
            roll(&status, &links())
        };
        let learner = with(|status, _| status.id = MemberId(4));
        assert_eq!(learner, Some(Obstacle::NotVoter));
        let joint = with(|_, configuration| configuration.voters_outgoing = vec![MemberId(1)]);
        assert_eq!(joint, Some(Obstacle::ChangeInProgress));
        let uncommitted = with(|status, _| status.configuration_index = Index(91));
        assert_eq!(uncommitted, Some(Obstacle::ChangeInProgress));
        let leaderless = with(|status, _| status.leader_id = None);
        assert_eq!(leaderless, Some(Obstacle::NoLeader));
        let lonely = roll(&status(), &[link(1, "connected"), link(3, "connecting")]);
        assert_eq!(lonely, Some(Obstacle::Disconnected(MemberId(3))));
    }

    /// A cluster of `voters` voters, of which this node is the first and the last `missing` are not
    /// linked.
    fn with_missing(voters: u64, missing: u64) -> (Status, Vec<PeerReport>) {
        let ids = (1..=voters).map(MemberId).collect();
        let configuration = Configuration { voters: ids, ..Configuration::default() };
        let status = Status { id: MemberId(1), configuration: Arc::new(configuration), ..status() };
        (status, (2..=voters - missing).map(|id| link(id, "connected")).collect())
    }

    #[test]
    fn another_voter_may_be_stopped_if_a_majority_remains() {
        for (voters, missing_max) in [(1, 0), (2, 0), (3, 0), (4, 0), (5, 1), (7, 2), (9, 3)] {
            let (status, links) = with_missing(voters, missing_max);
            assert_eq!(obstacle(Ready::Roll, &status, &links), None, "{voters}");
            if voters > 1 {
                let (status, links) = with_missing(voters, missing_max + 1);
                let missing = Obstacle::Disconnected(MemberId(voters - missing_max));
                assert_eq!(obstacle(Ready::Roll, &status, &links), Some(missing), "{voters}");
                assert_eq!(obstacle(Ready::Serves, &status, &links), None, "it has a leader");
            }
        }
        let leaderless = Status { leader_id: None, ..status() };
        let obstacle = obstacle(Ready::Serves, &leaderless, &links());
        assert_eq!(obstacle, Some(Obstacle::NoLeader));
    }

    /// Like [`with_missing`], where only the paths in `broken` are down.
    fn with_broken(voters: u64, broken: &[(u64, u64)]) -> (Status, Vec<PeerReport>) {
        let works = |a, b| a != b && !broken.contains(&(a, b)) && !broken.contains(&(b, a));
        let report = |id| match works(1, id) {
            true => PeerReport {
                level: Some(Level::HIGHEST),
                reaches: (1..=voters).filter(|it| works(id, *it)).map(MemberId).collect(),
                ..link(id, "connected")
            },
            false => PeerReport { via: Some(MemberId(2)), ..link(id, "connecting") },
        };
        (with_missing(voters, 0).0, (2..=voters).map(report).collect())
    }

    #[test]
    fn no_voter_may_be_stopped_while_the_others_need_one_as_their_relay() {
        let unlinked = |a, b| Some(Obstacle::Unlinked(MemberId(a), MemberId(b)));
        let star = [(2, 3), (2, 4), (2, 5), (3, 4), (3, 5), (4, 5)];
        for (voters, broken, expected) in [
            (2, &[][..], None),
            (3, &[], None),
            (3, &[(2, 3)], unlinked(2, 3)),
            (4, &[(2, 3)], None),
            (5, &star[..3], None),
            (5, &star[1..5], unlinked(2, 4)),
            (5, &star, unlinked(2, 3)),
        ] {
            let (status, links) = with_broken(voters, broken);
            assert_eq!(obstacle(Ready::Roll, &status, &links), expected, "{voters} {broken:?}");
            assert_eq!(obstacle(Ready::Serves, &status, &links), None);
        }
    }

    #[test]
    fn only_the_relay_is_needed() {
        let needed = |(status, links): &(Status, Vec<PeerReport>)| -> Vec<u64> {
            let without =
                |id| missing_link(status.id, &status.configuration, links, |it| it.0 == id);
            (1..=3).filter(|id| without(*id).is_some()).collect()
        };
        assert_eq!(needed(&with_broken(3, &[(1, 3)])), [2]);
        assert_eq!(needed(&with_broken(3, &[(2, 3)])), [1]);
    }

    struct Bench {
        readiness: Readiness,
        answers: Answers,
        replies: flume::Receiver<ToNet>,
        connection: Connection,
    }

    impl Bench {
        fn new() -> Self {
            let (sender, replies) = flume::unbounded();
            let answers = Answers::new(vec![Mailbox::new(sender, None)]);
            let (socket, _) = socket2::Socket::pair(Domain::UNIX, Type::STREAM, None).unwrap();
            let connection = Ring::new(8).unwrap().adopt(socket);
            Self { readiness: Readiness::default(), answers, replies, connection }
        }

        fn wait(&mut self, deadline_ms: Millis) {
            let client = ClientHandle { stream: 0, connection: self.connection };
            let admin = Admin { client, protocol: Protocol::Resp2 };
            self.readiness.await_ready(admin, Ready::Roll, deadline_ms, &self.answers);
        }

        fn advance(
            &mut self,
            obstacle: Option<Obstacle>,
            applied: u64,
            now: Millis,
        ) -> Vec<Ticket> {
            self.readiness.advance(|_| obstacle, Index(applied), now, &self.answers)
        }

        fn confirm(&mut self, ticket: Ticket, index: u64) {
            let other = ReadReady { stream: 0, ticket, index: Index(index), at_ms: 0 };
            let mut reads = vec![other, ReadReady { stream: READY_STREAM, ..other }];
            self.readiness.take_reads(&mut reads, &mut Vec::new());
            assert_eq!(reads, [other], "the reads of clients stay in the output");
        }

        fn replies(&self) -> Vec<String> {
            let text = |message| match message {
                ToNet::Completion(Completion::Answer { reply, .. }) => {
                    String::from_utf8(reply).unwrap()
                }
                _ => panic!("not an answer"),
            };
            self.replies.try_iter().map(text).collect()
        }
    }

    #[test]
    fn a_waiter_is_answered_when_the_read_index_is_applied() {
        let mut bench = Bench::new();
        bench.wait(1000);
        assert!(bench.advance(Some(Obstacle::NotVoter), 50, 10).is_empty(), "too early to ask");
        let asked = bench.advance(None, 50, 20);
        assert_eq!(asked, [Ticket(1)]);
        assert!(bench.advance(None, 50, 30).is_empty(), "asked once");
        bench.confirm(asked[0], 60);
        bench.advance(None, 59, 40);
        assert!(bench.replies().is_empty());
        bench.advance(None, 60, 50);
        assert_eq!(bench.replies(), ["+OK\r\n"]);
        assert!(!bench.readiness.is_awaited());
    }

    #[test]
    fn a_wait_that_is_long_enough_also_needs_the_other_voters_progress() {
        let timeout = format!("-TIMEOUT not ready: {VOTER_BEHIND}\r\n");
        for (deadline_ms, redundant, reply) in
            [(1000, 59, &*timeout), (1000, 60, "+OK\r\n"), (100, 59, "+OK\r\n")]
        {
            let mut bench = Bench::new();
            bench.readiness.redundant = Some(Index(redundant));
            bench.wait(deadline_ms);
            let ticket = bench.advance(None, 60, 10)[0];
            bench.confirm(ticket, 60);
            bench.advance(None, 60, deadline_ms);
            assert_eq!(bench.replies(), [reply]);
        }
    }

    #[test]
    fn lag_forbids_a_restart_only_if_a_majority_would_need_that_voter() {
        for (voters, missing, behind, blocks) in
            [(3, 0, 0, false), (3, 0, 1, true), (5, 0, 1, false), (5, 1, 1, true), (5, 0, 2, true)]
        {
            let (status, links) = with_missing(voters, missing);
            let assess = |id| Assessment {
                id: MemberId(id),
                applied: Index(id),
                lag_ms: 0,
                is_behind: id <= behind,
                lacks: None,
            };
            let all: Vec<_> = (1..=voters).map(assess).collect();
            assert_eq!(lag_blocker(&status, &links, &all).is_some(), blocks, "{voters} {behind}");
        }
    }

    #[test]
    fn an_aborted_read_is_resubmitted() {
        let mut bench = Bench::new();
        bench.wait(1000);
        let ticket = bench.advance(None, 50, 20)[0];
        let reason = GiveUpReason::NeverSent;
        let mut given_up = vec![GivenUp { stream: READY_STREAM, ticket, reason }];
        bench.readiness.take_reads(&mut Vec::new(), &mut given_up);
        assert!(given_up.is_empty());
        assert_eq!(bench.advance(None, 50, 30), [Ticket(2)]);
    }

    #[test]
    fn a_timed_out_wait_reports_why_and_its_read_is_discarded() {
        let mut bench = Bench::new();
        bench.wait(100);
        let ticket = bench.advance(None, 50, 20)[0];
        bench.advance(Some(Obstacle::Disconnected(MemberId(3))), 50, 99);
        assert!(bench.replies().is_empty());
        bench.advance(Some(Obstacle::Disconnected(MemberId(3))), 50, 100);
        assert_eq!(bench.replies(), ["-TIMEOUT not ready: voter 3 is not connected\r\n"]);
        bench.confirm(ticket, 60);
        assert_eq!(bench.readiness.pending, 0);
    }

    #[test]
    fn waiters_are_bounded_and_a_stop_answers_them() {
        let mut bench = Bench::new();
        for _ in 0..=READY_WAITERS_MAX {
            bench.wait(100);
        }
        let full = "-ERR too many clients are waiting for this node to be ready\r\n";
        assert_eq!(bench.replies(), [full]);
        bench.readiness.stop(&bench.answers);
        assert_eq!(bench.replies(), vec!["-ERR the node is shutting down\r\n"; READY_WAITERS_MAX]);
    }
}
