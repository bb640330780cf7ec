use socket2::{Domain, Socket, Type};

use super::*;
use crate::engine::base::reply::Protocol;
use crate::net::ring::Ring;
use crate::node::shared::identity::Identity;
use crate::node::shared::mail::ClientHandle;
use crate::raft::OnTotalLoss;

const OWN_BOOT: Boot = 7;
const IDLE: Goal = Goal::Alone(Alone::Waits);
const LISTED: Goal =
    Goal::Listed { others: Vec::new(), policy: OnTotalLoss::Manual, file: LoadFile::NotConfigured };

fn admin() -> Admin {
    let (socket, _) = Socket::pair(Domain::UNIX, Type::STREAM, None).unwrap();
    let connection = Ring::new(8).unwrap().adopt(socket);
    Admin { client: ClientHandle { stream: 0, connection }, protocol: Protocol::Resp2 }
}

fn machine() -> Bootstrap {
    Bootstrap::new(&Shared::new(Identity { boot: OWN_BOOT, ..Identity::for_test() }))
}

/// A machine in the state `Searching`, and what its search receives.
fn searching(goal: Goal) -> (Bootstrap, flume::Receiver<News>) {
    let mut machine = machine();
    let Some(Decision::Search { news, .. }) = machine.on(Event::Start(Startup::Search(goal))).pop()
    else {
        panic!("no search")
    };
    (machine, news)
}

#[test]
fn init_now_listens_first_only_if_the_node_may_be_a_successor() {
    for may_succeed in [false, true] {
        let mut machine = Bootstrap { may_succeed, ..machine() };
        match machine.on(Event::Start(Startup::Create(1))).pop() {
            Some(Decision::Search { goal: Goal::Alone(Alone::Founds), .. }) => assert!(may_succeed),
            Some(Decision::Create { .. }) => assert!(!may_succeed),
            other => panic!("{other:?}"),
        }
    }
}

fn agreed(cluster: ClusterId, boots: &[Boot]) -> Event {
    let node = |boot: &Boot| FreshNode {
        slot: boot.to_string(),
        boot: *boot,
        client_address: String::new(),
        peer_address: String::new(),
    };
    Event::Agreed { cluster, nodes: boots.iter().map(node).collect() }
}

fn init(cluster: Option<ClusterId>) -> Event {
    Event::Init { admin: admin(), cluster, at_once: false }
}

fn init_now() -> Event {
    Event::Init { admin: admin(), cluster: Some(9), at_once: true }
}

fn join() -> Event {
    Event::Join { admin: admin(), addresses: Vec::new() }
}

fn admitted() -> Event {
    Event::Joined(Ok(Admission { cluster: 5, member: MemberId(4), peers: Vec::new(), key: None }))
}

fn sees_cluster() -> Event {
    Event::Polled(Listed { sees_cluster: true, is_looking: true, ..Listed::default() })
}

/// The decisions on an event, as one line.
fn decide(machine: &mut Bootstrap, event: Event) -> String {
    let describe = |decision| match decision {
        Decision::Publish { event, waits_for_others: false } => format!("{event:?}"),
        Decision::Publish { event, waits_for_others: true } => format!("{event:?} and waits"),
        Decision::Search { .. } => "search".to_owned(),
        Decision::Join { .. } => "join".to_owned(),
        Decision::EndJoin(Ok(())) => "joined".to_owned(),
        Decision::EndJoin(Err(_)) => "not joined".to_owned(),
        Decision::Refuse(_, error) => error.to_owned(),
        Decision::Create { cluster, admins } => format!("create {cluster} for {}", admins.len()),
        Decision::Restore(cluster) => format!("restore {cluster}"),
        Decision::CreateTogether { cluster, id, .. } => format!("create {cluster} as {id}"),
        Decision::Enter(admission) => format!("enter {}", admission.cluster),
        Decision::Exit(_) => "exit".to_owned(),
    };
    machine.on(event).into_iter().map(describe).collect::<Vec<_>>().join(", ")
}

#[test]
fn a_process_enters_one_cluster_in_its_life_and_only_one_that_names_it() {
    let (mut machine, news) = searching(LISTED);
    assert_eq!(decide(&mut machine, agreed(1, &[6, 66, 8])), "", "another process is meant");
    assert_eq!(decide(&mut machine, agreed(2, &[6, OWN_BOOT, 8])), "Joins, create 2 as 2");
    assert!(news.is_disconnected(), "the search ends");
    assert_eq!(decide(&mut machine, agreed(3, &[66, OWN_BOOT, 8])), "");
    assert_eq!(decide(&mut machine, admitted()), "not joined");
    assert_eq!(decide(&mut machine, Event::Stop), "");
    assert_eq!(decide(&mut machine, admitted()), "not joined");
    assert_eq!(decide(&mut machine, Event::Start(Startup::Create(4))), "");
    for command in [init(None), init_now(), join()] {
        assert_eq!(decide(&mut machine, command), ALREADY_MEMBER);
    }
}

#[test]
fn init_waits_for_the_search_and_the_first_named_id_counts() {
    let (mut machine, news) = searching(IDLE);
    for cluster in [None, Some(3), Some(4)] {
        assert_eq!(decide(&mut machine, init(cluster)), "");
        assert!(matches!(news.try_recv(), Ok(News::Found)));
    }
    assert_eq!(decide(&mut machine, agreed(1, &[OWN_BOOT])), "Joins, create 3 for 3");
}

#[test]
fn only_init_now_creates_a_cluster_when_another_is_seen() {
    for (goal, error) in [(LISTED, LISTED_NODE_IS_MEMBER), (IDLE, CLAIMED)] {
        let (mut machine, _news) = searching(goal);
        assert_eq!(decide(&mut machine, init(Some(3))), "");
        assert_eq!(decide(&mut machine, sees_cluster()), format!("Joins, {error}"));
        assert_eq!(decide(&mut machine, init(None)), error);
        assert_eq!(decide(&mut machine, init_now()), "Joins, create 9 for 1");
    }
    let (mut observer, _news) = searching(IDLE);
    observer.is_observer = true;
    assert_eq!(decide(&mut observer, init_now()), OBSERVER);
}

#[test]
fn a_pending_init_is_refused_when_the_node_enters_another_cluster() {
    for (event, expected) in
        [(admitted(), "enter 5, joined"), (agreed(2, &[OWN_BOOT, 8]), "create 2 as 1")]
    {
        let (mut machine, _news) = searching(LISTED);
        machine.on(init(None));
        assert_eq!(decide(&mut machine, event), format!("Joins, {expected}, {ALREADY_MEMBER}"));
    }
}

#[test]
fn join_cancels_the_search_which_resumes_if_the_join_fails() {
    let (mut machine, news) = searching(IDLE);
    assert_eq!(decide(&mut machine, join()), "Joins, join");
    assert!(news.is_disconnected() && machine.last_round().is_none());
    for late in [sees_cluster(), agreed(1, &[OWN_BOOT])] {
        assert_eq!(decide(&mut machine, late), "");
    }
    for command in [init(None), init_now(), join()] {
        assert_eq!(decide(&mut machine, command), ALREADY_MEMBER);
    }
    let failed = Event::Joined(Err(JoinError::Unreachable));
    assert_eq!(decide(&mut machine, failed), "not joined, AwaitsOperator, search");
}

#[test]
fn a_node_exits_when_its_join_attempts_are_used_up() {
    let mut machine = machine();
    let startup = Startup::Join(Vec::new(), JoinPlan::UntilAdmitted { rounds_max: 1 });
    assert_eq!(decide(&mut machine, Event::Start(startup)), "Joins, join");
    let error = JoinError::NotAdmitted { rounds: 1, reason: String::new() };
    assert_eq!(decide(&mut machine, Event::Joined(Err(error))), "exit");
}

#[test]
fn a_node_that_waits_for_others_is_distinguished_from_one_that_may_have_lost_its_data() {
    let (mut machine, _news) = searching(IDLE);
    let waits = || Event::Polled(Listed { waits_for_others: true, ..Listed::default() });
    assert_eq!(decide(&mut machine, waits()), "AwaitsOperator and waits");
    assert_eq!(decide(&mut machine, sees_cluster()), "Joins");
    machine.on(agreed(1, &[6, OWN_BOOT, 8]));
    assert_eq!(decide(&mut machine, waits()), "", "its cluster may have data by now");
}

#[test]
fn an_unauthenticated_peer_holds_back_only_a_node_without_a_list() {
    for (goal, expected) in [(IDLE, 1), (LISTED, 0)] {
        let (mut machine, news) = searching(goal);
        machine.on(Event::PeerRejected(IpAddr::from([127, 0, 0, 1])));
        assert_eq!(news.len(), expected);
    }
}

#[test]
fn a_stopping_node_searches_no_more_but_accepts_a_late_admission() {
    let (mut machine, news) = searching(IDLE);
    machine.on(Event::Stop);
    assert!(news.is_disconnected() && machine.last_round().is_some());
    assert_eq!(decide(&mut machine, agreed(1, &[OWN_BOOT])), "");
    assert_eq!(decide(&mut machine, Event::Joined(Err(JoinError::Unreachable))), "not joined");
    assert_eq!(decide(&mut machine, admitted()), "Joins, enter 5, joined");
}
