//! CLUSTER MIGRATESLOTS between real shards. The engine's tests cover the data in depth.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use mayfly::shard::{self, Request, Shard};
use support::client::{Client, Value, encode, encode_line};
use support::cluster::{Node, check_same_digests};
use support::process::binary;
use support::shards::{Router, Shards, slot_of};
use support::wait::{self, LONG};

use crate::clock::WallClock;

/// The first shard starts with the slots of the tag `{b}`, and the second with those of `{a}`.
const FIRST_HALF: &str = "0 8191";

type Job = HashMap<String, Value>;

fn client_of(shards: &Shards, shard: usize) -> Client {
    shards.shards[shard].client(0)
}

/// The newest job first.
fn jobs(client: &mut Client) -> Vec<Job> {
    let Value::Array(jobs) = client.call("CLUSTER GETSLOTMIGRATIONS") else { return Vec::new() };
    let job = |job: Value| {
        let Value::Array(fields) = job else { panic!("{job:?}") };
        fields.chunks(2).map(|pair| (pair[0].text(), pair[1].clone())).collect()
    };
    jobs.into_iter().map(job).collect()
}

/// Waits until the newest job is in one of these states.
fn wait_for(client: &mut Client, states: &[&str]) -> Job {
    wait::until(&format!("a migration in one of {states:?}"), LONG, || {
        jobs(client).into_iter().next().filter(|job| states.contains(&&*job["state"].text()))
    })
}

fn outcome(client: &mut Client) -> (String, String) {
    let job = wait_for(client, &["success", "failed", "cancelled"]);
    (job["state"].text(), job["message"].text())
}

fn id_of(node: &Node) -> String {
    node.info("run_id").unwrap()
}

fn begin(source: &mut Client, ranges: &str, target: &str) {
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {ranges} NODE {target}");
    assert_eq!(source.call(&command), Value::ok());
}

/// Repeats the migration if it fails, as an unplanned election makes it.
fn migrate(source: &mut Client, ranges: &str, target: &str) {
    for _ in 0..5 {
        begin(source, ranges, target);
        match outcome(source) {
            (state, _) if state == "success" => return,
            (_, message) => eprintln!("retrying after: {message}"),
        }
    }
    panic!("the migration keeps failing");
}

fn populate(router: &mut Router, count: usize, bytes: usize) {
    let script = "for i=1,ARGV[1]+0 do redis.call('SET',KEYS[1]..i,('v'):rep(ARGV[2]+0)) end";
    let (count, bytes) = (count.to_string(), bytes.to_string());
    let words = ["EVAL", script, "1", "{b}", &count, &bytes].map(str::as_bytes);
    assert!(!matches!(router.call_argv(&words), Value::Error(_)));
}

fn wait_for_keys(client: &mut Client, count: i64) {
    client.wait_for_reply("DBSIZE", &Value::Integer(count));
}

#[test]
fn keys_and_locks_move_and_every_node_shows_the_job() {
    let shards = Shards::start(2, 3);
    let mut router = shards.client();
    populate(&mut router, 3000, 100);
    for command in [
        "SET {b}volatile v PXAT 99999999999999",
        "SETRANGE {b}large 3000000 x",
        "HSETEX {b}hash PXAT 9999999999999 FIELDS 1 f v",
        "XADD {b}stream 1-1 f v",
        "XGROUP CREATE {b}stream group 0",
        "XREADGROUP GROUP group ann STREAMS {b}stream >",
    ] {
        assert!(!matches!(router.call(command), Value::Error(_)), "{command}");
    }
    let token = router.call("LOCK {b}lock ann 600000");
    let reads = [
        "GET {b}3000",
        "PEXPIRETIME {b}volatile",
        "BITCOUNT {b}large",
        "HPEXPIRETIME {b}hash FIELDS 1 f",
        "XINFO STREAM {b}stream FULL",
    ];
    let before = reads.map(|read| router.call(read));

    let follower = |shard: usize| &shards.shards[shard].nodes[shards.shards[shard].followers()[0]];
    let (mut source, mut target) = (follower(0).client(), follower(1).client());
    migrate(&mut source, "0 99 200 8191", &id_of(follower(1)));

    assert!(source.call("GET {b}1").text().starts_with(&format!("MOVED {} ", slot_of("b"))));
    assert_eq!(reads.map(|read| target.call(read)), before);
    assert_eq!(target.call("LOCK {b}lock bob 1000"), Value::Null);
    assert_eq!(target.call("LOCK {b}lock ann 600000"), token);
    for (client, operation) in [(&mut source, "EXPORT"), (&mut target, "IMPORT")] {
        let job = wait_for(client, &["success"]);
        let shown = ["operation", "slot_ranges", "target_shard"].map(|name| job[name].text());
        assert_eq!(shown, [operation, "0-99 200-8191", "2"]);
        assert_eq!([&job["keys_copied"], &job["keys_total"]], [&Value::Integer(3005); 2]);
    }
    wait_for_keys(&mut source, 0);
    shards.shards.iter().for_each(|shard| check_same_digests(shard, &[0, 1, 2]));
}

#[test]
fn no_write_is_lost_or_repeated_while_slots_move_back_and_forth() {
    let shards = Shards::start(2, 1);
    populate(&mut shards.client(), 5000, 200);
    let is_over = AtomicBool::new(false);
    let write = |mut router: Router, name: &str| {
        let deadline = std::time::Instant::now() + 4 * LONG;
        for count in (1..).take_while(|_| std::time::Instant::now() < deadline) {
            let expected = Value::Integer(count);
            assert_eq!(router.call(&format!("INCR {{b}}count:{name}")), expected);
            assert_eq!(router.call(&format!("RPUSH {{b}}list:{name} {count}")), expected);
            if is_over.load(Relaxed) {
                return;
            }
        }
    };
    std::thread::scope(|scope| {
        for name in ["one", "two"] {
            let router = shards.client();
            scope.spawn(move || write(router, name));
        }
        for round in 0..6 {
            let target = id_of(&shards.shards[(round + 1) % 2].nodes[0]);
            migrate(&mut client_of(&shards, round % 2), FIRST_HALF, &target);
        }
        is_over.store(true, Relaxed);
    });
    wait_for_keys(&mut client_of(&shards, 0), 5004);
    wait_for_keys(&mut client_of(&shards, 1), 0);
}

#[test]
fn a_cancelled_migration_leaves_the_slots_where_they_were() {
    let shards = Shards::start(2, 1);
    populate(&mut shards.client(), 100, 10);
    let (mut source, target) = (client_of(&shards, 0), &shards.shards[1].nodes[0]);
    let id = id_of(target);
    target.pause();
    begin(&mut source, "0 4000", &id);
    begin(&mut source, "4001 8191", &id);
    assert_eq!(source.call("CLUSTER CANCELSLOTMIGRATIONS"), Value::ok());
    target.resume();
    let states: Vec<_> = jobs(&mut source).iter().map(|job| job["state"].text()).collect();
    assert_eq!(states, ["cancelled"; 2]);
    assert_eq!(source.call("CLUSTER CANCELSLOTMIGRATIONS").text(), "ERR No migrations ongoing");
    assert_eq!(source.call("EXISTS {b}1 {b}100"), Value::Integer(2));
    migrate(&mut source, FIRST_HALF, &id);
    wait_for_keys(&mut target.client(), 100);
}

#[test]
fn a_pipeline_has_no_gap_when_a_frozen_migration_is_aborted() {
    let mut shards = Shards::start(1, 3);
    let target = shards.add(1);
    let (source, target) = (&shards.shards[0], &shards.shards[target].nodes[0]);
    let (mut admin, id) = (source.client(source.leader()), id_of(target));
    // The real job waits for its target, while the test takes it through the stages.
    target.pause();
    begin(&mut admin, FIRST_HALF, &id);
    let name = wait_for(&mut admin, &["snapshotting"])["name"].text();
    let id = u128::from_str_radix(&name, 16).unwrap();
    let (job, freeze) = (shard::encode(&id), shard::encode(&Request::Freeze { id }));
    let mut writer = source.client(source.followers()[0]);
    let pushes = encode_line("RPUSH b v").repeat(500);
    let steps: [&[&[u8]]; 3] = [
        &[b"RAFT.SHARD", b"DRAIN", &job],
        &[b"RAFT.SHARD", b"APPLY", &freeze],
        &[b"CLUSTER", b"CANCELSLOTMIGRATIONS"],
    ];
    writer.send(&pushes).unwrap();
    // Without a wait for the drain, some writes usually arrive after the freeze.
    admin.send(&[encode(steps[0]), encode(steps[1])].concat()).unwrap();
    writer.send(&pushes).unwrap();
    assert_eq!(admin.receive().unwrap(), Value::ok());
    assert!(matches!(admin.receive().unwrap(), Value::Bulk(_)));
    writer.send(&pushes).unwrap();
    admin.call_argv(steps[2]);
    (1..=1500).for_each(|length| assert_eq!(writer.receive().unwrap(), Value::Integer(length)));
    target.resume();
}

#[test]
fn a_clock_that_is_ahead_shortens_no_ttl_and_lowers_no_token() {
    let (mut shards, clock) = (Shards::start(2, 1), WallClock::new(3600));
    shards.shards[1][0].program = format!("env {} {}", clock.own_environment(), binary());
    shards.restart(1, 0);
    shards.wait_until_ready();
    let mut router = shards.client();
    assert_eq!(router.call("SET b v EX 1000"), Value::ok());
    shards.shards.iter().for_each(|shard| shard[0].wait_for_level());
    assert_eq!(router.call("SET {b}offer v EXAT 4000000000"), Value::ok());
    let mut number = |command: &str| match router.call(command) {
        Value::Integer(number) => number,
        reply => panic!("{command}: {reply:?}"),
    };
    let mut tokens = Vec::new();
    for (source, target) in [(0, 1), (1, 0)] {
        shards.migrate("b", source, target);
        assert!((800..1100).contains(&number("TTL b")));
        assert_eq!(number("PEXPIRETIME {b}offer"), 4_000_000_000_000);
        tokens.push(number(&format!("LOCK {{b}}{target} ann 1")));
    }
    shards.restart_shard(0);
    shards.wait_until_ready();
    tokens.push(number("LOCK {b}0 bob 1"));
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

#[test]
fn a_target_without_room_refuses_and_evicts_nothing() {
    let shards = Shards::start(2, 1);
    populate(&mut shards.client(), 4000, 1000);
    let (mut source, mut target) = (client_of(&shards, 0), client_of(&shards, 1));
    assert_eq!(target.call("CONFIG SET maxmemory 3mb maxmemory-policy allkeys-lru"), Value::ok());
    assert_eq!(target.call("SET {a}own v"), Value::ok());
    let id = id_of(&shards.shards[1].nodes[0]);
    begin(&mut source, FIRST_HALF, &id);
    let (state, message) = outcome(&mut source);
    assert_eq!(state, "failed");
    assert!(message.starts_with("the target shard lacks the memory: the slots hold"), "{message}");
    // Slots with less data fit, although the source as a whole does not.
    migrate(&mut source, "0 100", &id);
    assert_eq!(target.call("EXISTS {a}own"), Value::Integer(1));
    assert_eq!(source.call("DBSIZE"), Value::Integer(4000));
}

#[test]
fn several_sources_take_turns_at_one_target() {
    let shards = Shards::start(3, 1);
    let mut router = shards.client();
    populate(&mut router, 3000, 1000);
    assert_eq!(router.call("SETRANGE {c} 3000000 x"), Value::Integer(3_000_001));
    let id = id_of(&shards.shards[2].nodes[0]);
    let (mut first, mut second) = (client_of(&shards, 0), client_of(&shards, 1));
    std::thread::scope(|scope| {
        scope.spawn(|| migrate(&mut first, "0 5460", &id));
        migrate(&mut second, "5461 10922", &id);
    });
    wait_for_keys(&mut client_of(&shards, 2), 3001);
}

#[test]
fn a_new_leader_aborts_the_job_of_its_predecessor() {
    let mut shards = Shards::start(1, 3);
    let target = shards.add(1);
    let id = id_of(&shards.shards[target].nodes[0]);
    shards.shards[target].nodes[0].pause();
    let leader = shards.shards[0].leader();
    let mut source = shards.shards[0].client((leader + 1) % 3);
    begin(&mut source, FIRST_HALF, &id);
    wait_for(&mut source, &["snapshotting", "failed"]);
    shards.shards[0].nodes[leader].kill();
    assert_eq!(outcome(&mut source).0, "failed");
    shards.shards[target].nodes[0].resume();
    migrate(&mut source, FIRST_HALF, &id);
}

#[test]
fn a_target_discards_the_copy_of_a_silent_source() {
    let shards = Shards::start(2, 1);
    let view_of = |shard| {
        let Value::Bulk(state) = client_of(&shards, shard).call("RAFT.SHARD STATE") else {
            panic!()
        };
        shard::decode::<Option<Shard>>(&state).unwrap().unwrap().view().clone()
    };
    let (view, to) = (view_of(0), view_of(1).own().incarnation.cluster);
    let (slots, epoch) = ("0-99".parse().unwrap(), view.map.highest_epoch() + 1);
    let accept = shard::encode(&Request::Accept { id: 1, slots, epoch, view, to });
    let mut target = client_of(&shards, 1);
    assert!(matches!(target.call_argv(&[b"RAFT.SHARD", b"APPLY", &accept]), Value::Bulk(_)));
    assert_eq!(outcome(&mut target).1, "the source shard has sent nothing for 5 seconds");
}

/// Kills the leader of one side once the target has accepted the job. Whether or not that is in
/// time to abort it, one shard must end up with all keys.
fn survives_the_death_of_a_leader(side: usize) {
    let mut shards = Shards::start(2, 3);
    populate(&mut shards.client(), 8000, 1000);
    let survivor = |shard: usize| &shards.shards[shard].nodes[shards.shards[shard].followers()[0]];
    let (source_node, target_node) = (survivor(0), survivor(1));
    let (mut source, mut target, id) =
        (source_node.client(), target_node.client(), id_of(target_node));
    let ports = [source_node.port, target_node.port];
    let leader = shards.shards[side].leader();
    let nodes = &mut shards.shards[side].nodes;
    let victim = if ports.contains(&nodes[leader].port) { (leader + 1) % 3 } else { leader };
    begin(&mut source, FIRST_HALF, &id);
    wait::until_true("an answer to the job", LONG, || {
        !jobs(&mut target).is_empty() || jobs(&mut source)[0]["state"].text() == "failed"
    });
    nodes[victim].kill();
    if outcome(&mut source).0 != "success" {
        wait_for_keys(&mut source, 8000);
        migrate(&mut source, FIRST_HALF, &id);
    }
    wait_for_keys(&mut target, 8000);
    wait_for_keys(&mut source, 0);
}

#[test]
fn the_leader_of_the_source_dies() {
    survives_the_death_of_a_leader(0);
}

#[test]
fn the_leader_of_the_target_dies() {
    survives_the_death_of_a_leader(1);
}
