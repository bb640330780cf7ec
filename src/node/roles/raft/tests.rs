use std::sync::atomic::AtomicU64;
use std::time::Duration;

use rkyv::util::AlignedVec;

use super::*;
use crate::config::Settings;
use crate::node::cluster::bootstrap::Startup;
use crate::node::host::virtual_time::{self, Timeline};
use crate::node::memory::Ledger;
use crate::node::shared::identity::Identity;
use crate::node::shared::settings::SharedSettings;
use crate::numbers::Ticket;
use crate::raft::types::Payload;

/// The raft role of a node that has just created a cluster.
fn role() -> RaftRole {
    let address = || "127.0.0.1:1".to_owned();
    let shared = Shared::new(Identity {
        slot: "b".to_owned(),
        boot: 7,
        client_address: address(),
        peer_address: address(),
        layout: "one core".to_owned(),
        ..Identity::for_test()
    });
    let (to_raft, inbox) = flume::unbounded();
    let mut role = RaftRole::new(
        Live::new(Arc::new(SharedSettings::new(Settings::default(), None))),
        inbox,
        Mailbox::new(to_raft, None),
        Mailbox::new(flume::unbounded().0, None),
        vec![Mailbox::new(flume::unbounded().0, None)],
        Arc::new(shared),
        Now::default(),
    );
    role.start(Startup::Create(1));
    role
}

#[test]
fn a_node_that_has_lost_its_quorum_learns_of_its_removal() {
    let mut role = role();
    assert!(role.shared.lifecycle.report(NodeEvent::LostQuorum));
    role.on_configuration(Index(9), &Configuration::default());
    assert_eq!(role.shared.lifecycle.state(), NodeState::Removed);
}

#[test]
fn a_stopping_node_ignores_its_removal() {
    let mut role = role();
    role.stop();
    role.on_configuration(Index(9), &Configuration::default());
    assert_eq!(role.shared.lifecycle.state(), NodeState::Stopping);
}

#[test]
fn expired_keys_get_entries_of_their_own_while_the_apply_role_is_behind() {
    let _membership = Timeline::new(1).join(0, 1, Duration::ZERO);
    let (mut role, mut ring) = (role(), Ring::new(8).unwrap());
    (0..9).for_each(|_| role.member.as_mut().unwrap().raft.tick_entry());
    role.turn(&mut ring, Now::default());
    role.shared.apply.next_deadline_ms.store(0, Ordering::Relaxed);
    let cases = [(1, false, 0), (2, true, 1), (2, true, 0), (3, true, 1), (4, false, 0)];
    for (ms, (applied, is_expiry_behind, appended)) in (1..).zip(cases) {
        role.shared.apply.applied_index.store(applied, Ordering::Relaxed);
        role.shared.apply.is_expiry_behind.store(is_expiry_behind, Ordering::Relaxed);
        let before = role.member.as_ref().unwrap().raft.commit_index();
        virtual_time::idle(Duration::from_secs(1));
        role.turn(&mut ring, Now { monotonic_ms: ms, unix_ms: ms });
        let after = role.member.as_ref().unwrap().raft.commit_index();
        assert_eq!(after.0 - before.0, appended, "at {ms} ms");
    }
}

#[test]
fn a_backlog_stops_between_ticks_and_before_it_makes_a_store_short() {
    const MB: u64 = 1 << 20;
    static IN_USE: AtomicU64 = AtomicU64::new(0);
    for (others_mb, backlog_mb) in [(100, 108), (200, 24), (214, 18)] {
        let ledger = Ledger::with_gauge(256 * MB, || IN_USE.load(Ordering::Relaxed));
        let (mut pool, mut raft) = (ReplicationPool::new(&ledger), role().member.unwrap().raft);
        let mut value = AlignedVec::new();
        value.resize(MB as usize, 0);
        let payload = Payload::new(value);
        let taken = (1..=256).take_while(|&ticket| {
            IN_USE.store(others_mb * MB + raft.log_bytes() as u64, Ordering::Relaxed);
            let is_accepted = pool.accepts_entries(&raft, &ledger);
            raft.submit(0, Ticket(ticket), payload.clone());
            raft.take_output();
            is_accepted
        });
        assert_eq!(taken.count(), backlog_mb, "with {others_mb} MB");
    }
}
