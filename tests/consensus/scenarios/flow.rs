//! Flow control: the limits on entries in flight to a peer and on uncommitted requests forwarded to
//! the leader, and what happens at those limits.

use mayfly::raft::message::Body;
use mayfly::raft::types::{Index, MemberId, Ticket};
use mayfly::raft::{Config, GiveUpReason, ProgressState};

use crate::members::{look, peer, requests_to, settled, write, zeroes};
use crate::messages::{accepted, is_append, message, tell};
use crate::network::{HEARTBEAT, Network, T, config};

fn window(inflight_messages_max: usize) -> Config {
    Config { inflight_messages_max, ..config() }
}

/// Three requests can be in flight. Each acknowledgement makes room for more.
#[test]
fn progress_flow_control() {
    let mut raft = settled(3, Config { append_bytes_max: 2_048, ..window(3) });
    for ticket in 1..=10 {
        raft.submit(0, Ticket(ticket), zeroes(1_000));
    }
    let output = raft.take_output();
    // A request holds up to 2048 bytes of entries including headers, which is one of these entries.
    assert_eq!(requests_to(&output, 2), [(4, vec![5]), (5, vec![6]), (6, vec![7])]);
    let output = tell(&mut raft, message(2, 1, 2, accepted(5)));
    assert_eq!(requests_to(&output, 2), [(7, vec![8])]);
    let output = tell(&mut raft, message(2, 1, 2, accepted(8)));
    assert_eq!(requests_to(&output, 2), [(8, vec![9]), (9, vec![10]), (10, vec![11])]);
}

#[test]
fn msg_app_flow_control_full() {
    let mut raft = settled(3, window(3));
    for ticket in 1..=3 {
        assert_eq!(requests_to(&write(&mut raft, ticket, 8), 2).len(), 1);
    }
    for ticket in 4..=10 {
        assert_eq!(requests_to(&write(&mut raft, ticket, 8), 2).len(), 0);
    }
    assert_eq!(peer(&raft, 2).inflight_messages, 3);
}

/// An acknowledgement frees as many window slots as it covers. A stale one frees none.
#[test]
fn msg_app_flow_control_move_forward() {
    let mut raft = settled(3, window(3));
    for ticket in 1..=3 {
        write(&mut raft, ticket, 8);
    }
    // The requests end with 5, 6 and 7.
    for acknowledged in 5..=50 {
        tell(&mut raft, message(2, 1, 2, accepted(acknowledged)));
        assert_eq!(peer(&raft, 2).inflight_messages, 2);
        for late in acknowledged - 2..=acknowledged {
            tell(&mut raft, message(2, 1, 2, accepted(late)));
            assert_eq!(peer(&raft, 2).inflight_messages, 2, "{late} of {acknowledged}");
        }
        assert_eq!(requests_to(&write(&mut raft, acknowledged, 8), 2).len(), 1);
        assert_eq!(peer(&raft, 2).inflight_messages, 3);
    }
}

/// Heartbeats go out even if the window is full. The answer to one makes room only for the entries
/// that it acknowledges; in etcd it makes room for one request.
#[test]
fn msg_app_flow_control_recv_heartbeat() {
    let mut raft = settled(3, window(3));
    for ticket in 1..=5 {
        write(&mut raft, ticket, 8);
    }
    for beat in 1..=3 {
        let output = look(&mut raft, beat * HEARTBEAT);
        assert_eq!(requests_to(&output, 2), [(7, vec![])]);
        let output = tell(&mut raft, message(2, 1, 2, accepted(4)));
        assert_eq!(requests_to(&output, 2), [], "what it says is older than the window");
    }
    let output = tell(&mut raft, message(2, 1, 2, accepted(7)));
    assert_eq!(requests_to(&output, 2), [(7, vec![8, 9])]);
}

#[test]
fn replicate_pause() {
    let mut net = Network::with_config(3, &window(3));
    net.elect(1);
    net.heartbeat();
    net.lose(|m| is_append(m) && m.to.0 == 3);
    for text in ["a", "b", "c", "d", "e", "f"] {
        net.write(1, text);
    }
    assert_eq!(peer(net.raft(1), 3).inflight_messages, 3);
    let before = net.sent.len();
    net.write(1, "g");
    assert_eq!(net.said(before, 1, 3).len(), 0, "its window is full");
    // All three requests are lost. The next heartbeat is refused, and that restarts replication.
    net.heal();
    net.heartbeat();
    net.assert_applied(3, &["a", "b", "c", "d", "e", "f", "g"]);
    assert_eq!(peer(net.raft(1), 3).state, ProgressState::Replicate);
}

/// All batches that were submitted in a pass go out in one request per peer.
#[test]
fn batch_msg_append() {
    let mut raft = settled(3, config());
    for ticket in 1..=5 {
        raft.submit(0, Ticket(ticket), zeroes(8));
    }
    let output = raft.take_output();
    for to in [2, 3] {
        assert_eq!(requests_to(&output, to), [(4, vec![5, 6, 7, 8, 9])]);
    }
}

#[test]
fn append_pagination() {
    const MOST: usize = 2_048;
    let mut net = Network::with_config(3, &Config { append_bytes_max: MOST, ..config() });
    net.elect(1);
    net.heartbeat();
    net.isolate(3);
    let text = "x".repeat(700);
    for _ in 0..30 {
        net.write(1, &text);
    }
    net.heal();
    let before = net.sent.len();
    net.run_until("member 3 has all of it", |net| net.last(3) == net.last(1));
    let mut requests = 0;
    for body in net.said(before, 1, 3) {
        if let Body::AppendRequest { entries, .. } = body {
            let bytes: usize = entries.iter().map(mayfly::raft::types::Entry::bytes).sum();
            assert!(bytes <= MOST, "{bytes}");
            requests += usize::from(!entries.is_empty());
        }
    }
    assert!(requests >= 15, "two of these entries go into a request: {requests}");
}

/// An entry above the size limit of requests goes alone.
#[test]
fn an_entry_larger_than_a_request() {
    let mut raft =
        settled(3, Config { append_bytes_max: 100, inflight_bytes_max: 1_000, ..config() });
    let output = write(&mut raft, 1, 5_000);
    assert_eq!(requests_to(&output, 2), [(4, vec![5])]);
    assert_eq!(requests_to(&write(&mut raft, 2, 8), 2), [], "the window is full of it");
}

/// Requests of a node's clients beyond its window wait outside the log.
#[test]
fn uncommitted_entry_limit() {
    const LIMIT: usize = 10_000;
    let mut raft = settled(3, Config { inflight_bytes_max: LIMIT, ..config() });
    for ticket in 1..=100 {
        write(&mut raft, ticket, 1_000);
    }
    let uncommitted = |raft: &mayfly::raft::Raft| {
        let indexes = raft.commit_index().0 + 1..=raft.last_log_id().index.0;
        indexes.map(|at| raft.entry(Index(at)).unwrap().bytes()).sum::<usize>()
    };
    assert!(uncommitted(&raft) <= LIMIT);
    assert!(uncommitted(&raft) > LIMIT / 2);
    // Commits make room, until the log has all batches: none is refused or lost.
    let mut tickets = Vec::new();
    while tickets.len() < 100 {
        let last = peer(&raft, 2).next_index.0 - 1;
        let output = tell(&mut raft, message(2, 1, 2, accepted(last)));
        assert!(uncommitted(&raft) <= LIMIT);
        tickets.extend(output.committed.iter().filter_map(|committed| committed.ticket));
    }
    assert!(tickets.is_sorted());
}

/// A leader without a majority steps down after an election timeout. Until then, its log grows by
/// at most one window of requests, however many its clients send.
#[test]
fn bounded_log_growth_with_partition() {
    let bounded = Config { inflight_bytes_max: 10_000, ..config() };
    let mut net = Network::with_config(3, &bounded);
    net.elect(1);
    net.heartbeat();
    net.isolate(1);
    let before = net.last(1);
    let text = "x".repeat(1_000);
    let mut tickets: Vec<Ticket> = (0..50).map(|_| net.write(1, &text)).collect();
    net.run(2 * T);
    tickets.extend((0..50).map(|_| net.write(1, &text)));
    assert!(net.leader() != Some(1));
    assert!(net.last(1) - before <= 10, "{}", net.last(1) - before);
    net.heal();
    net.run_until("all is answered", |net| {
        tickets.iter().all(|ticket| net.is_answered(1, *ticket))
    });
    net.run(2 * HEARTBEAT);
    assert_eq!(net.get(2).texts().len(), 100);
}

/// Requests in the window of a deposed leader do not count against the window of the next one, and
/// are not lost.
#[test]
fn uncommitted_entry_after_leader_election() {
    let bounded = Config { inflight_bytes_max: 5_000, ..config() };
    let mut net = Network::with_config(3, &bounded);
    net.elect(1);
    net.heartbeat();
    net.lose(|m| is_append(m) && m.from.0 == 1);
    let text = "x".repeat(1_000);
    let tickets: Vec<Ticket> = (0..20).map(|_| net.write(1, &text)).collect();
    net.elect(2);
    let own: Vec<Ticket> = (0..20).map(|_| net.write(2, &text)).collect();
    net.heal();
    net.run_until("all is answered", |net| {
        tickets.iter().all(|ticket| net.is_answered(1, *ticket))
            && own.iter().all(|ticket| net.is_answered(2, *ticket))
    });
    net.heartbeat();
    for id in 1..=3 {
        assert_eq!(net.get(id).texts().len(), 40);
    }
}

/// A pass delivers all committed entries, however many there are, in order and exactly once.
#[test]
fn commit_pagination() {
    let mut raft = settled(3, config());
    for ticket in 1..=500 {
        raft.submit(0, Ticket(ticket), zeroes(1_000));
    }
    raft.take_output();
    let output = tell(&mut raft, message(2, 1, 2, accepted(504)));
    let tickets: Vec<u64> = output.committed.iter().filter_map(|c| c.ticket).map(|t| t.0).collect();
    assert_eq!(tickets, (1..=500).collect::<Vec<_>>());
    assert!(tell(&mut raft, message(3, 1, 2, accepted(504))).committed.is_empty());
}

/// A broken connection empties the window. Entries are sent again from the last acknowledged one,
/// and a late acknowledgement of the old connection does no harm.
#[test]
fn window_across_reconnect() {
    let mut raft = settled(3, window(2));
    for ticket in 1..=4 {
        write(&mut raft, ticket, 8);
    }
    assert_eq!(peer(&raft, 2).inflight_messages, 2);
    raft.peer_unreachable(MemberId(2));
    raft.peer_connected(MemberId(2));
    let output = raft.take_output();
    assert_eq!(requests_to(&output, 2), [(4, vec![5, 6, 7, 8])]);
    assert_eq!(peer(&raft, 2).inflight_messages, 0, "it probes");
    // This acknowledgement is from the broken connection, but is still valid.
    tell(&mut raft, message(2, 1, 2, accepted(6)));
    let now = peer(&raft, 2);
    assert_eq!((now.state, now.match_index), (ProgressState::Replicate, Index(6)));
    let output = tell(&mut raft, message(2, 1, 2, accepted(8)));
    assert_eq!(requests_to(&output, 2), []);
    assert_eq!((peer(&raft, 2).inflight_messages, peer(&raft, 2).next_index), (0, Index(9)));
}

/// After reconnecting to the leader, a node immediately resends what the old connection may have
/// lost: batches and the read index request.
#[test]
fn pending_requests_across_reconnect() {
    let mut net = Network::led(3);
    net.lose(|m| m.from.0 == 2);
    let write = net.write(2, "a");
    let read = net.ask_read(2);
    net.deliver_all();
    net.heal();
    net.connect(1, 2);
    net.deliver_all();
    assert!(net.is_answered(2, write));
    assert!(net.read_index(2, read).is_some());
}

/// An aborted batch that the leader may have received keeps its number, so that no other batch is
/// mistaken for it. A batch that was never sent frees its number.
#[test]
fn numbers_of_aborted_proposals() {
    let mut net = Network::led(3);
    net.lose(|m| matches!(m.body, Body::Forward { .. }));
    net.write(2, "a");
    net.isolate(2);
    net.break_link(1, 2);
    net.write(2, "b");
    net.run(10 * T);
    let reasons: Vec<GiveUpReason> = net.get(2).given_up.iter().map(|g| g.reason).collect();
    assert_eq!(reasons, [GiveUpReason::OutcomeUnknown, GiveUpReason::NeverSent]);
    net.heal();
    let before = net.sent.len();
    let ticket = net.write(2, "c");
    net.run_until("it is answered", |net| net.is_answered(2, ticket));
    let numbers = net.said(before, 2, 1).into_iter().filter_map(|body| match body {
        Body::Forward { seq, payload, .. } => Some((seq.0, payload.len())),
        _ => None,
    });
    let mut numbers: Vec<(u64, usize)> = numbers.collect();
    numbers.dedup();
    assert_eq!(numbers, [(1, 0), (2, 1)], "an empty batch in the place of the first");
}

/// A connection that breaks repeatedly never makes a window grow or an entry appear twice.
#[test]
fn many_reconnects() {
    let mut net = Network::with_config(3, &window(2));
    net.elect(1);
    net.heartbeat();
    let mut expected = Vec::new();
    for round in 0..20 {
        let text = format!("{round}");
        net.submit(1 + round % 3, &text);
        net.break_link(1, 2);
        net.submit(2, "again");
        net.connect(1, 2);
        assert!(peer(net.raft(1), 2).inflight_messages <= 2);
        net.deliver_all();
        expected.push(text);
        expected.push("again".into());
    }
    net.run(4 * T);
    let leader = net.leader().unwrap();
    let mut found = net.get(leader).texts();
    assert_eq!(found.len(), expected.len());
    found.sort_unstable();
    expected.sort_unstable();
    assert_eq!(found, expected);
}
