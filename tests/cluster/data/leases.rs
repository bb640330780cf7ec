//! Read leases: every node answers reads without a message to another, and never with stale data.
//!
//! The proxy of [`history`](crate::history) holds messages at the points where a lease holder knows
//! less than a client. Where a test needs a lease to outlast that, it raises the election timeout.

use std::thread;
use std::time::{Duration, Instant};

use crate::client::{Client, Value};
use crate::cluster::{Layout, on_both_layouts, on_one_layout};
use crate::history::fleet::{Fleet, PATIENCE};
use crate::history::proxy::Passage;
use crate::history::this_build;
use crate::wait::{self, LONG};

on_both_layouts!(
    reads_send_nothing_between_nodes,
    a_write_in_flight_holds_up_only_the_reads_of_its_key,
    no_kind_of_read_misses_an_acknowledged_write,
    a_paused_holder_serves_nothing_stale_when_it_resumes,
);

on_one_layout!(
    a_write_wakes_blocked_clients_before_their_targets_are_read,
    a_tracking_client_gets_its_invalidations_before_any_later_reply,
    a_write_that_a_follower_acknowledged_is_read_at_the_leader,
    an_expired_key_never_reappears_on_another_node,
    a_partitioned_holder_serves_nothing_stale,
    a_new_leader_waits_for_the_leases_of_its_predecessor,
    clean_restarts_and_transfers_leave_no_lease_to_wait_for,
    leases_can_be_turned_off_and_on_at_run_time,
    auto_leases_follow_the_leadership_and_the_reads,
);

/// The position of the observer, in the tests that have one.
const OBSERVER: usize = 3;

/// Election timeouts. The first is the server's default.
const DEFAULT_MS: u64 = 400;
const SLOW_MS: u64 = 4_000;
/// A lease then lasts longer than a client waits for a reply.
const ENDLESS_MS: u64 = 600_000;

/// How long a node gets to give a wrong reply, before the test lets it learn the right one. A
/// slower machine makes the test less sensitive, but does not fail it.
const WRONG_REPLY_TIME: Duration = Duration::from_millis(40);

/// Starts three voters and `observers`, without leases. Their requests outlast a held message.
fn start_without_leases(layout: Layout, observers: u16) -> Fleet {
    Fleet::start_with_observers(3, observers, layout, "--no-leader-timeout 20s", &this_build())
}

/// Starts three voters and `observers`, and waits until all hold a lease.
fn start(layout: Layout, observers: u16, election_ms: u64) -> Fleet {
    let fleet = start_without_leases(layout, observers);
    enable_leases(&fleet, &fleet.all(), election_ms);
    fleet
}

/// Sets the election timeout of all nodes, and then enables leases on `holders`.
fn enable_leases(fleet: &Fleet, holders: &[usize], election_ms: u64) {
    for node in fleet.all() {
        fleet.configure(node, "raft.election-timeout", election_ms);
    }
    for node in holders {
        fleet.configure(*node, "raft.read-leases", "yes");
    }
    fleet.await_leases(holders);
}

fn call(fleet: &Fleet, node: usize, command: &str) -> Value {
    fleet.nodes[node].client().call(command)
}

/// Sends commands, separated by `; `, whose replies are read later.
fn send(fleet: &Fleet, node: usize, commands: &str) -> Client {
    let mut client = fleet.nodes[node].client();
    commands.split("; ").for_each(|command| client.send_command(command));
    client
}

/// The reply to the last of `commands`. None of them may fail.
fn receive(client: &mut Client, commands: &str) -> Value {
    let replies = commands.split("; ").map(|command| match client.receive() {
        Ok(reply) if !matches!(reply, Value::Error(_)) => reply,
        failure => panic!("{command}: {failure:?}"),
    });
    replies.reduce(|_, later| later).unwrap()
}

fn run(fleet: &Fleet, node: usize, commands: &str) -> Value {
    receive(&mut send(fleet, node, commands), commands)
}

/// Whether a reply arrives within `time`. It stays unread.
fn is_answered(client: &Client, time: Duration) -> bool {
    client.set_timeout(time).unwrap();
    let is_answered = client.socket().peek(&mut [0]).is_ok();
    client.set_timeout(LONG).unwrap();
    is_answered
}

fn field(fleet: &Fleet, node: usize, name: &str) -> String {
    wait::until("INFO raft", LONG, || fleet.info(node)).get(name).to_owned()
}

fn number(fleet: &Fleet, node: usize, name: &str) -> u64 {
    field(fleet, node, name).parse().unwrap()
}

/// The leader, and the two other voters.
fn roles(fleet: &Fleet) -> [usize; 3] {
    let leader = fleet.leader();
    [leader, (leader + 1) % 3, (leader + 2) % 3]
}

/// Waits until every node has applied the whole log, and returns its last index.
fn await_applied(fleet: &Fleet) -> u64 {
    wait::until("all entries applied", LONG, || {
        let last = number(fleet, fleet.leader(), "current_index");
        let is_applied = |node| number(fleet, node, "last_applied_index") == last;
        fleet.all().into_iter().all(is_applied).then_some(last)
    })
}

fn await_entry_after(fleet: &Fleet, node: usize, index: u64) {
    wait::until_true("a new entry", LONG, || number(fleet, node, "current_index") > index);
}

/// Runs `write` at the leader so that it is acknowledged while `holder` has its entry, but does not
/// know that it is committed. Nothing reaches `holder` until the network is healed.
fn write_behind(fleet: &Fleet, holder: usize, write: &str) {
    let (leader, all) = (fleet.leader(), fleet.all());
    let mut delivered = await_applied(fleet);
    fleet.network.set(&all, &[holder], Passage::Stalled);
    thread::scope(|scope| {
        let writer = scope.spawn(|| run(fleet, leader, write));
        // A write may take several entries, and the leader appends some of its own.
        wait::until_true(write, LONG, || {
            let last = number(fleet, leader, "current_index");
            if last > delivered && !writer.is_finished() {
                deliver_without_commit(fleet, holder, last);
                delivered = last;
            }
            writer.is_finished()
        });
    });
}

/// Lets `holder` receive the entries up to `last`, and cuts it off before it acknowledges them.
fn deliver_without_commit(fleet: &Fleet, holder: usize, last: u64) {
    let (network, all) = (&fleet.network, fleet.all());
    network.set(&[holder], &all, Passage::Stalled);
    network.set(&all, &[holder], Passage::Open);
    await_entry_after(fleet, holder, last - 1);
    network.set(&all, &[holder], Passage::Stalled);
    network.set(&[holder], &all, Passage::Open);
}

/// Sends `read` to a node that is cut off, heals the network a moment later, and returns the reply.
fn read_and_heal(fleet: &Fleet, node: usize, read: &str) -> Value {
    let mut reader = send(fleet, node, read);
    is_answered(&reader, WRONG_REPLY_TIME);
    fleet.network.heal();
    receive(&mut reader, read)
}

/// Writes until acknowledged. A slow machine may be without a leader for a while.
fn set(fleet: &Fleet, node: usize, value: &str) {
    let command = format!("SET k {value}");
    wait::until_true(&command, PATIENCE, || call(fleet, node, &command) == Value::ok());
}

/// Checks the reply to a GET at a node that may have lost its leader.
#[track_caller]
fn check_not_stale(reader: &mut Client, value: &str) {
    match reader.receive().unwrap() {
        Value::Error(text) if text.starts_with("TIMEOUT") || text.starts_with("CLUSTERDOWN") => {}
        reply => assert_eq!(reply.text(), value, "{reader:?}"),
    }
}

fn reads_send_nothing_between_nodes(layout: Layout) {
    const READS: u64 = 500;
    /// Well above the rate of heartbeats, their replies and pings.
    const IDLE_MESSAGES_PER_SECOND: f64 = 400.0;
    let fleet = start(layout, 1, ENDLESS_MS);
    set(&fleet, 0, "v");
    await_applied(&fleet);
    for node in fleet.all() {
        let mut client = fleet.nodes[node].client();
        let served = fleet.lease_reads(node);
        let (began, forwarded) = (Instant::now(), fleet.network.forwarded());
        for _ in 0..READS {
            assert_eq!(client.call("GET k"), Value::bulk("v"));
        }
        let messages = fleet.network.forwarded() - forwarded;
        let idle = (began.elapsed().as_secs_f64() * IDLE_MESSAGES_PER_SECOND) as u64;
        assert!(messages <= idle + READS / 10, "{messages} messages for reads at node {node}");
        let served = fleet.lease_reads(node) - served;
        assert!(served >= READS - READS / 100, "{served} reads from the lease at node {node}");
    }
    fleet.network.set(&fleet.all(), &fleet.all(), Passage::Stalled);
    for node in fleet.all() {
        assert_eq!(call(&fleet, node, "GET k"), Value::bulk("v"), "without a network");
    }
}

fn a_write_in_flight_holds_up_only_the_reads_of_its_key(layout: Layout) {
    let fleet = start(layout, 0, ENDLESS_MS);
    let [leader, follower, lagging] = roles(&fleet);
    run(&fleet, leader, "MSET k old other v");
    let last = await_applied(&fleet);
    fleet.network.set(&fleet.all(), &[lagging], Passage::Stalled);
    let mut writer = send(&fleet, follower, "SET k new");
    await_entry_after(&fleet, follower, last);
    for node in fleet.all() {
        assert_eq!(call(&fleet, node, "GET other"), Value::bulk("v"), "at node {node}");
    }
    // A majority has the write. But one holder still serves the old value, so nobody may see it.
    let mut readers = [leader, follower].map(|node| send(&fleet, node, "GET k"));
    for reader in readers.iter_mut().filter(|reader| is_answered(reader, WRONG_REPLY_TIME)) {
        assert_eq!(reader.receive().unwrap(), Value::bulk("old"));
    }
    assert!(!is_answered(&writer, WRONG_REPLY_TIME), "a holder lacks an acknowledged write");
    assert_eq!(call(&fleet, lagging, "GET k"), Value::bulk("old"));
    fleet.network.heal();
    assert_eq!(writer.receive().unwrap(), Value::ok());

    write_behind(&fleet, follower, "SET k newer");
    assert_eq!(call(&fleet, follower, "GET other"), Value::bulk("v"));
    assert_eq!(read_and_heal(&fleet, follower, "GET k"), Value::bulk("newer"));
}

/// The data before each of [`WRITES_AND_READS`].
const DATA: &str = "FLUSHALL; SCRIPT FLUSH; FUNCTION FLUSH; SET k old; RPUSH list k; SADD set k; \
                    SELECT 1; SET elsewhere v";

/// A write, and a read whose reply it changes.
const WRITES_AND_READS: [(&str, &str); 32] = [
    ("SET k new", "MGET unrelated k"),
    ("MSET unrelated v k new", "GET k"),
    ("PEXPIREAT k 99999999999999", "PEXPIRETIME k"),
    ("PEXPIREAT k 1", "EXISTS k"),
    ("MULTI; SET unrelated v; SET k new; EXEC", "GET k"),
    ("SET k new", "MULTI; GET unrelated; GET k; EXEC"),
    ("LOCK fresh owner 600000", "EXISTS fresh"),
    // Reads without keys.
    ("SET fresh v", "DBSIZE"),
    ("SET fresh v", "SCAN 0 MATCH fresh COUNT 1000"),
    ("SET fresh v", "KEYS fresh*"),
    ("DEL k list set", "RANDOMKEY"),
    ("SCRIPT LOAD return(1)", "SCRIPT EXISTS 930269f31393d0be681588b6ab08dccee7d6bb67"),
    // Reads of keys that are not in the usual place, or not named.
    ("XADD stream 1-1 f v", "XREAD STREAMS stream 0"),
    ("SADD set more", "SINTERCARD 1 set"),
    ("SET k 1", "OBJECT ENCODING k"),
    ("SET of:k v", "SORT_RO list BY nosort GET of:*"),
    ("SET k new", "EVAL_RO return(redis.call('GET','k')) 0"),
    ("SET k new", "EVAL_RO return(redis.call('GET','k')) 1 unrelated"),
    // Writes without keys.
    ("FLUSHALL", "GET k"),
    ("FLUSHDB ASYNC", "GET k"),
    ("SWAPDB 0 1", "GET elsewhere"),
    ("MULTI; SWAPDB 0 1; EXEC", "GET k"),
    ("DELMATCH k*", "GET k"),
    // Writes to keys that are not in the usual place, or not named.
    ("RENAME k fresh", "GET fresh"),
    ("MOVE k 1", "SELECT 1; GET k"),
    ("COPY k fresh DB 1", "SELECT 1; GET fresh"),
    ("SORT list ALPHA STORE fresh", "LLEN fresh"),
    ("LMPOP 1 list LEFT", "LLEN list"),
    ("ZUNIONSTORE fresh 1 set", "ZCARD fresh"),
    ("EVAL redis.call('SET','k','new') 0", "GET k"),
    ("EVAL redis.call('SET','k','new') 1 unrelated", "GET k"),
    ("MULTI; EVAL redis.call('FLUSHALL') 1 unrelated; EXEC", "GET k"),
];

fn no_kind_of_read_misses_an_acknowledged_write(layout: Layout) {
    let fleet = start(layout, 0, ENDLESS_MS);
    let [leader, holder, _] = roles(&fleet);
    for (write, read) in WRITES_AND_READS {
        run(&fleet, leader, DATA);
        let before = run(&fleet, holder, read);
        write_behind(&fleet, holder, write);
        let after = read_and_heal(&fleet, holder, read);
        assert_ne!(after, before, "{read} after {write}");
        assert_eq!(after, run(&fleet, leader, read), "{read} after {write}");
    }
    // A large argument is replicated apart from its entry.
    let key = "k".repeat(1 << 20);
    write_behind(&fleet, holder, &format!("MSET {key} {key} last v"));
    assert_eq!(read_and_heal(&fleet, holder, &format!("EXISTS {key}")), Value::Integer(1));
    assert_eq!(field(&fleet, holder, "read_lease"), "held");
}

fn a_write_wakes_blocked_clients_before_their_targets_are_read(layout: Layout) {
    let fleet = start(layout, 0, ENDLESS_MS);
    let [leader, holder, other] = roles(&fleet);
    let moves = ["BLMOVE first second LEFT LEFT 0", "BLMOVE second third LEFT LEFT 0"];
    let blocked = moves.map(|command| {
        let last = await_applied(&fleet);
        let client = send(&fleet, other, command);
        await_entry_after(&fleet, leader, last);
        client
    });
    write_behind(&fleet, holder, "RPUSH first job");
    assert_eq!(read_and_heal(&fleet, holder, "LINDEX third 0"), Value::bulk("job"));
    for mut client in blocked {
        assert_eq!(client.receive().unwrap(), Value::bulk("job"));
    }
}

fn a_tracking_client_gets_its_invalidations_before_any_later_reply(layout: Layout) {
    let fleet = start(layout, 0, ENDLESS_MS);
    let [_, holder, _] = roles(&fleet);
    let track = "HELLO 3; CLIENT TRACKING ON; GET k";
    let mut client = send(&fleet, holder, track);
    assert_eq!(receive(&mut client, track), Value::Null);
    write_behind(&fleet, holder, "SET k v");
    client.send_command("EXISTS unrelated");
    is_answered(&client, WRONG_REPLY_TIME);
    fleet.network.heal();
    let keys = Value::Array(vec![Value::bulk("k")]);
    assert_eq!(client.receive().unwrap(), Value::Array(vec![Value::bulk("invalidate"), keys]));
    assert_eq!(client.receive().unwrap(), Value::Integer(0));
}

/// A follower may know that its write is committed before the leader does.
fn a_write_that_a_follower_acknowledged_is_read_at_the_leader(layout: Layout) {
    let fleet = start_without_leases(layout, 0);
    let [leader, follower, _] = roles(&fleet);
    enable_leases(&fleet, &[leader], ENDLESS_MS);
    set(&fleet, leader, "old");
    let (network, all, last) = (&fleet.network, fleet.all(), await_applied(&fleet));
    network.set(&[leader], &all, Passage::Stalled);
    let mut writer = send(&fleet, follower, "SET k new");
    await_entry_after(&fleet, leader, last);
    network.set(&all, &[leader], Passage::Stalled);
    network.set(&[leader], &all, Passage::Open);
    await_entry_after(&fleet, follower, last);
    if !is_answered(&writer, WRONG_REPLY_TIME * 5) {
        network.heal();
    }
    assert_eq!(writer.receive().unwrap(), Value::ok());
    assert_eq!(read_and_heal(&fleet, leader, "GET k"), Value::bulk("new"));
}

fn an_expired_key_never_reappears_on_another_node(layout: Layout) {
    let fleet = start(layout, 0, SLOW_MS);
    let [leader, ahead, behind] = roles(&fleet);
    fleet.set_clock(ahead, 3600);
    fleet.set_clock(behind, -3600);
    let mut clients = [leader, ahead, behind].map(|node| fleet.nodes[node].client());
    run(&fleet, leader, "SET lasting v EX 600");
    for round in 0..30 {
        assert_eq!(clients[round % 3].call("SET k v PX 20"), Value::ok());
        let deadline = Instant::now() + LONG;
        let mut nodes = (0..3).cycle().skip(round);
        while clients[nodes.next().unwrap()].call("GET k") != Value::Null {
            assert!(Instant::now() < deadline, "the key does not expire");
        }
        for node in nodes.take(3) {
            assert_eq!(clients[node].call("GET k"), Value::Null, "in round {round}");
        }
    }
    for client in &mut clients {
        assert_eq!(client.call("GET lasting"), Value::bulk("v"));
    }
    // A holder that hears nothing more must not keep the key alive.
    run(&fleet, leader, "SET k v PX 200");
    await_applied(&fleet);
    fleet.network.set(&fleet.all(), &[behind], Passage::Stalled);
    wait::until_true("the key expires", LONG, || call(&fleet, leader, "GET k") == Value::Null);
    assert_eq!(read_and_heal(&fleet, behind, "GET k"), Value::Null);
}

/// Disturbs the holder at each position in turn: a follower, the observer and the leader. `disturb`
/// gets the victim and a node that must accept a write meanwhile, and returns a client that has
/// sent `GET k` to the victim after that write of `new`.
fn check_each_holder(fleet: &mut Fleet, disturb: impl Fn(&mut Fleet, usize, usize) -> Client) {
    for position in 0..3 {
        set(fleet, 0, "old");
        fleet.await_leases(&fleet.all());
        let [leader, follower, other] = roles(fleet);
        let mut reader = disturb(fleet, [follower, OBSERVER, leader][position], other);
        is_answered(&reader, WRONG_REPLY_TIME);
        fleet.settle();
        check_not_stale(&mut reader, "new");
    }
}

fn a_paused_holder_serves_nothing_stale_when_it_resumes(layout: Layout) {
    check_each_holder(&mut start(layout, 1, DEFAULT_MS), |fleet, victim, writer| {
        // The read arrives on a connection that the victim has already accepted.
        let mut reader = fleet.nodes[victim].client();
        reader.call("PING");
        fleet.pause(victim);
        // When it resumes, only its own clock tells it that time has passed.
        fleet.network.set_between(&[victim], &fleet.all(), Passage::Stalled);
        set(fleet, writer, "new");
        reader.send_command("GET k");
        fleet.resume(victim);
        reader
    });
}

fn a_partitioned_holder_serves_nothing_stale(layout: Layout) {
    let mut fleet = start(layout, 1, DEFAULT_MS);
    for (inbound, outbound) in [
        (Passage::Refused, Passage::Refused),
        (Passage::Stalled, Passage::Open),
        (Passage::Open, Passage::Lost),
    ] {
        check_each_holder(&mut fleet, |fleet, victim, writer| {
            // A lease must not depend on the wall clock.
            fleet.set_clock(victim, -3600);
            fleet.network.set(&fleet.all(), &[victim], inbound);
            fleet.network.set(&[victim], &fleet.all(), outbound);
            set(fleet, writer, "new");
            let reader = send(fleet, victim, "GET k");
            is_answered(&reader, WRONG_REPLY_TIME);
            fleet.set_clock(victim, 0);
            reader
        });
    }
}

/// Only the old leader has a long election timeout, so its leases outlast the election.
fn a_new_leader_waits_for_the_leases_of_its_predecessor(layout: Layout) {
    let mut fleet = start_without_leases(layout, 1);
    set(&fleet, 0, "old");
    let [leader, follower, other] = roles(&fleet);
    fleet.configure(leader, "raft.election-timeout", SLOW_MS);
    let holders = [leader, OBSERVER];
    holders.iter().for_each(|node| fleet.configure(*node, "raft.read-leases", "yes"));
    fleet.await_leases(&holders);
    fleet.network.set_between(&holders, &[follower, other], Passage::Stalled);
    set(&fleet, follower, "new");
    let mut readers = holders.map(|node| send(&fleet, node, "GET k"));
    is_answered(&readers[0], WRONG_REPLY_TIME);
    fleet.settle();
    readers.iter_mut().for_each(|reader| check_not_stale(reader, "new"));
}

/// Waiting for any of these leases would take longer than the client's timeout.
fn clean_restarts_and_transfers_leave_no_lease_to_wait_for(layout: Layout) {
    let mut fleet = start(layout, 1, ENDLESS_MS);
    let check_write = |fleet: &Fleet, nodes: &[usize], value: &str| {
        run(fleet, nodes[0], &format!("SET k {value}"));
        for node in nodes {
            assert_eq!(call(fleet, *node, "GET k"), Value::bulk(value), "at node {node}");
        }
    };
    let previous = fleet.leader();
    run(&fleet, previous, "RAFT.TRANSFER_LEADER");
    check_write(&fleet, &fleet.all(), "transferred");
    let [leader, follower, _] = roles(&fleet);
    assert_ne!(leader, previous);
    for victim in [follower, OBSERVER, leader] {
        enable_leases(&fleet, &fleet.all(), ENDLESS_MS);
        fleet.terminate(victim);
        check_write(&fleet, &fleet.others(&[victim]), "stopped");
        // The leader frees a node name only after a few election timeouts.
        fleet.configure(fleet.leader(), "raft.election-timeout", DEFAULT_MS);
        fleet.settle();
        check_write(&fleet, &fleet.all(), "restarted");
    }
}

fn leases_can_be_turned_off_and_on_at_run_time(layout: Layout) {
    let mut fleet = start_without_leases(layout, 0);
    let [leader, follower, other] = roles(&fleet);
    set(&fleet, leader, "old");
    for node in fleet.all() {
        assert_eq!(call(&fleet, node, "GET k"), Value::bulk("old"));
        assert_eq!((field(&fleet, node, "read_lease"), fleet.lease_reads(node)), ("off".into(), 0));
    }
    enable_leases(&fleet, &fleet.all(), ENDLESS_MS);
    let holders = number(&fleet, leader, "lease_holders");
    fleet.configure(follower, "raft.read-leases", "no");
    wait::until_true("the lease is given back", LONG, || {
        field(&fleet, follower, "read_lease") == "off"
            && number(&fleet, leader, "lease_holders") == holders - 1
    });
    let served = fleet.lease_reads(follower);
    // Writes no longer wait for this node, and its reads ask the leader again.
    fleet.network.set(&fleet.all(), &[follower], Passage::Stalled);
    run(&fleet, other, "SET k new");
    assert_eq!(read_and_heal(&fleet, follower, "GET k"), Value::bulk("new"));
    assert_eq!(fleet.lease_reads(follower), served);
    fleet.settle();
    enable_leases(&fleet, &[follower], ENDLESS_MS);
    assert_eq!(number(&fleet, leader, "lease_holders"), holders);
}

fn auto_leases_follow_the_leadership_and_the_reads(layout: Layout) {
    let fleet = start_without_leases(layout, 0);
    let [leader, follower, other] = roles(&fleet);
    fleet.all().into_iter().for_each(|node| fleet.configure(node, "raft.read-leases", "auto"));
    fleet.await_leases(&[leader]);
    let [mut reader, mut writer] = [leader, follower].map(|node| fleet.nodes[node].client());
    for count in 1..=500 {
        assert_eq!(writer.call("INCR n"), Value::Integer(count));
        assert_eq!(reader.call("GET n").text(), count.to_string());
        assert_eq!(writer.call("GET n").text(), count.to_string());
    }
    assert_eq!((fleet.lease_reads(leader) > 0, fleet.lease_reads(follower)), (true, 0));
    wait::until_true("a lease for the reading follower", LONG, || {
        (0..200).for_each(|_| _ = writer.call("GET n"));
        fleet.lease_reads(follower) > 0
    });
    wait::until_true("its return", LONG, || field(&fleet, follower, "read_lease") == "off");
    fleet.configure(other, "leader-priority", 1);
    fleet.await_leases(&[other]);
}
