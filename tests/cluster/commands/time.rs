//! TIME, and clock skew: keys, locks and blocking commands still expire on time.

use std::io::{Read, Write};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant, UNIX_EPOCH};

use support::servers;

use crate::client::{Client, Value};
use crate::clock::WallClock;
use crate::cluster::{Cluster, Layout, Node, check_digests, check_same_digests};
use crate::data::backup::{Folder, send};
use crate::permit;
use crate::process::{binary, free_ports, run_tool};
use crate::wait::{self, LONG};

/// A node with a wall clock of its own.
struct Skewed {
    node: Node,
    clock: WallClock,
}

fn start(skews: [i64; 3]) -> Vec<Skewed> {
    start_with(skews, ["", "", ""])
}

fn start_with(skews: [i64; 3], options: [&str; 3]) -> Vec<Skewed> {
    let nodes = spawn(skews, options);
    nodes.iter().for_each(|skewed| skewed.node.wait_ready());
    nodes
}

fn spawn<const COUNT: usize>(skews: [i64; COUNT], options: [&str; COUNT]) -> Vec<Skewed> {
    let start = |((mut node, skew), options): ((Node, i64), &str)| {
        let clock = WallClock::new(skew);
        node.options += options;
        node.program = format!("env {} {}", clock.own_environment(), binary());
        node.spawn();
        Skewed { node, clock }
    };
    Cluster::listed(COUNT as u16, "").nodes.into_iter().zip(skews).zip(options).map(start).collect()
}

fn leader(nodes: &[Skewed]) -> usize {
    let leads = |it: &Skewed| it.node.info("raft_role").as_deref() == Some("leader");
    wait::until("a leader", LONG, || nodes.iter().position(leads))
}

fn jumps(node: &Node) -> u64 {
    node.number("raft_clock_jumps")
}

/// How many seconds the cluster's clock is ahead of the node's wall clock.
fn offset(node: &Node) -> i64 {
    node.number::<i64>("raft_clock_offset_ms") / 1000
}

/// Checks that a lock, a key, a field and a blocking command each expire after about one second.
/// The margins allow for a slow clock and a busy machine.
fn check_ends(client: &mut Client) {
    let since = Instant::now();
    assert_eq!(client.call("SET lock a NX PX 1000"), Value::ok());
    assert_eq!(client.call("SET key v EX 1"), Value::ok());
    client.call("HSET hash field v");
    client.call("HPEXPIRE hash 1000 FIELDS 1 field");
    assert_eq!(client.call("BLPOP nothing 1"), Value::Null);
    assert_eq!(client.call("XREAD BLOCK 100 STREAMS none $"), Value::Null);
    client.wait_for_reply("SET lock b NX PX 100", &Value::ok());
    client.call("DEL lock");
    assert_eq!(client.call("GET key"), Value::Null);
    assert_eq!(client.call("HGET hash field"), Value::Null);
    let took = since.elapsed();
    assert!(took > Duration::from_millis(800), "{took:?}");
    assert!(took < Duration::from_secs(4), "{took:?}");
}

fn number(client: &mut Client, command: &str) -> i64 {
    client.call(command).text().parse().unwrap()
}

fn true_seconds() -> i64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs() as i64
}

/// How many seconds the cluster's clock is ahead of the true time.
fn ahead(client: &mut Client) -> i64 {
    number(client, "EVAL return(redis.call('TIME')[1]) 0") - true_seconds()
}

#[test]
fn absolute_deadlines_follow_a_majority_and_ttls_keep_their_length() {
    let _permit = permit::heavy();
    let nodes = start([0; 3]);
    let first = leader(&nodes);
    nodes[first].node.wait_for_level();
    let mut client = nodes[(first + 1) % 3].node.client();
    let (end, mut token) = (true_seconds() + 7200, 0);
    assert_eq!(client.call("SET session v EX 600"), Value::ok());
    assert_eq!(client.call(&format!("SET offer v EXAT {end}")), Value::ok());
    // In turn, the leader's clock is outvoted and part of the majority.
    for (skew, outvoted) in [(3600, first), (-3600, first + 1), (0, first + 2)] {
        let majority = [1, 2].map(|next| &nodes[(outvoted + next) % 3]);
        majority.iter().for_each(|skewed| skewed.clock.set(skew));
        wait::until_true("the cluster clock steps", LONG, || (ahead(&mut client) - skew).abs() < 5);
        for Skewed { node, .. } in majority {
            wait::until_true("the offset is gone", LONG, || offset(node) == 0);
        }
        let lock = format!("SET lock ann NX EXAT {}", true_seconds() + skew + 60);
        assert_eq!([&lock, &lock].map(|it| client.call(it)), [Value::ok(), Value::Null]);
        assert!((40..=61).contains(&number(&mut client, "TTL lock")));
        client.call("DEL lock");
        check_ends(&mut client);
        assert!((500..=600).contains(&number(&mut client, "TTL session")));
        assert_eq!(number(&mut client, "EXPIRETIME offer"), end);
        assert!((7100..=7201).contains(&(number(&mut client, "TTL offer") + skew)));
        let next = number(&mut client, &format!("LOCK fence{skew} ann 1000"));
        assert!(std::mem::replace(&mut token, next) < next);
    }
}

/// Sets all clocks, and waits until the cluster's has followed.
fn step_all(nodes: &[Skewed], skew: i64) {
    nodes.iter().for_each(|skewed| skewed.clock.set(skew));
    let mut client = nodes[0].node.client();
    wait::until_true("the cluster clock steps", LONG, || (ahead(&mut client) - skew).abs() < 5);
}

/// Gives a key, a field and a member an absolute deadline.
fn set_absolute(client: &mut Client, end: i64) {
    client.call(&format!("SET offer v EXAT {end}"));
    client.call(&format!("HSETEX offers EXAT {end} FIELDS 1 f v"));
    client.call(&format!("SADDEX codes EXAT {end} MEMBERS 1 m"));
    check_absolute(client, end);
}

#[track_caller]
fn check_absolute(client: &mut Client, end: i64) {
    assert_eq!(number(client, "EXPIRETIME offer"), end);
    for command in ["HEXPIRETIME offers FIELDS 1 f", "SEXPIRETIME codes MEMBERS 1 m"] {
        assert_eq!(client.call(command).elements(), [Value::Integer(end)], "{command}");
    }
}

#[test]
fn a_full_cache_keeps_its_deadlines_through_steps_a_failover_and_a_snapshot() {
    let _permit = permit::heavy();
    let options = " --layout split --maxmemory 2mb --maxmemory-policy volatile-ttl";
    let mut nodes = start_with([600; 3], [options; 3]);
    nodes[0].node.wait_for_level();
    let (mut client, end) = (nodes[0].node.client(), true_seconds() + 7200);
    set_absolute(&mut client, end);
    send(&mut client, &["SET session v EX 600"]);
    let fill: Vec<_> = (0..4000).map(|it| format!("SET {it} {it:01000} EX 300")).collect();
    fill.chunks(100).for_each(|commands| drop(client.pipeline(commands).unwrap()));
    assert!(client.number::<i64>("evicted_keys") > 0);
    let token = number(&mut client, "LOCK fence ann 600000");
    step_all(&nodes, 0);

    let first = leader(&nodes);
    nodes[first].node.kill();
    nodes[first].node.start();
    nodes[first].node.wait_ready();
    let mut client = nodes[first].node.client();
    assert!(ahead(&mut client).abs() < 5);
    step_all(&nodes, 3600);
    check_absolute(&mut client, end);
    for key in ["session", "fence"] {
        assert!((500..=600).contains(&number(&mut client, &format!("TTL {key}"))), "{key}");
    }
    assert!(number(&mut client, "LOCK other bob 600000") > token);
    check_digests(&nodes.iter().map(|it| it.node.port).collect::<Vec<_>>());
}

#[test]
fn a_redis_replica_gets_the_times_after_a_step() {
    let _permit = permit::light();
    let nodes = start([600; 3]);
    nodes[0].node.wait_for_level();
    let (mut client, end) = (nodes[0].node.client(), true_seconds() + 7200);
    send(&mut client, &["SET session v EX 600", &format!("SET offer v EXAT {end}")]);
    let folder = Folder::new();
    let options = format!("--dir {} --replicaof 127.0.0.1 {}", folder.0, nodes[0].node.port);
    let replica = servers::start(&servers::redis(), free_ports(1), &options);
    let mut copy = replica.client();
    copy.wait_for_reply("EXPIRETIME offer", &Value::Integer(end));
    step_all(&nodes, 0);
    copy.wait_for_reply("PEXPIRETIME session", &client.call("PEXPIRETIME session"));
    assert!((500..=600).contains(&number(&mut copy, "TTL session")));
    assert_eq!(number(&mut copy, "EXPIRETIME offer"), end);
}

#[test]
fn a_backup_is_loaded_at_the_time_of_the_majority_and_its_deadlines_are_absolute() {
    let _permit = permit::heavy();
    let folders = [(); 3].map(|()| Folder::new());
    let options = folders.each_ref().map(|it| format!(" --load {}", it.0));
    let mut nodes = start_with([0; 3], options.each_ref().map(String::as_str));
    nodes[0].node.wait_for_level();
    let (mut client, end) = (nodes[0].node.client(), true_seconds() + 600);
    set_absolute(&mut client, end);
    folders[0].save(nodes[0].node.port, "");
    // Only the machine with the backup has a wrong clock.
    for skew in [3600, -3600] {
        let lost_token = number(&mut nodes[1].node.client(), "LOCK fence ann 1000");
        nodes.iter_mut().for_each(|it| it.node.kill());
        nodes[0].clock.set(skew);
        nodes.iter_mut().for_each(|it| it.node.spawn());
        nodes.iter().for_each(|it| it.node.wait_ready());
        let mut client = nodes[1].node.client();
        check_absolute(&mut client, end);
        let token = number(&mut client, "LOCK other bob 1000");
        assert!(token > lost_token && (token / 1_000_000 - true_seconds()).abs() < 30, "{token}");
        assert!(nodes.iter().all(|it| !it.node.log().contains("stepping the cluster clock")));
    }
    step_all(&nodes, -600);
    check_absolute(&mut nodes[0].node.client(), end);
}

#[test]
fn a_restored_lease_keeps_its_length() {
    let _permit = permit::light();
    let folder = Folder::new();
    let option = format!(" --load {}", folder.0);
    let mut nodes = start_with([0; 3], [option.as_str(); 3]);
    nodes[0].node.wait_for_level();
    let mut client = nodes[0].node.client();
    let end = true_seconds() + 30_000;
    set_absolute(&mut client, end);
    send(&mut client, &["SET session v EX 3000"]);
    number(&mut client, "LOCK fence ann 3000000");
    let check = |nodes: &[Skewed]| {
        let mut client = nodes[0].node.client();
        step_all(nodes, 3600);
        assert_eq!(client.call("LOCK fence bob 1000"), Value::Null);
        for key in ["fence", "session"] {
            assert!((2800..=3000).contains(&number(&mut client, &format!("TTL {key}"))), "{key}");
        }
        check_absolute(&mut client, end);
    };
    // The second backup has a lock that its owner has not renewed since the first was loaded.
    for _ in 0..2 {
        folder.save(nodes[0].node.port, "");
        nodes.iter_mut().for_each(|it| it.node.kill());
        nodes.iter_mut().for_each(|it| it.node.spawn());
        nodes.iter().for_each(|it| it.node.wait_ready());
    }
    check(&nodes);

    for source in [&folder.0.0, "--snapshot"] {
        step_all(&nodes, 0);
        send(&mut nodes[0].node.client(), &["FLUSHALL"]);
        let line = format!("restore {source} --yes -p {}", nodes[0].node.port);
        let (success, output) = run_tool(&binary(), &line);
        assert!(success, "{output}");
        check(&nodes);
    }
}

#[test]
fn backups_from_the_future_do_not_outrank_those_of_a_later_cluster() {
    let _permit = permit::light();
    let folder = Folder::new();
    let wrong_time = std::time::SystemTime::now() + Duration::from_secs(3600);
    // The second cluster starts empty, after the clocks have been corrected.
    let files = [(3600, "old"), (0, "new")].map(|(skew, value)| {
        let [Skewed { node, .. }] = &spawn([skew], [""])[..] else { unreachable!() };
        node.wait_ready();
        node.wait_for_level();
        send(&mut node.client(), &[&format!("SET history {value}")]);
        let before = folder.files().len();
        (0..3).for_each(|_| _ = folder.run(node.port, "--keep 2", true));
        assert_eq!(folder.files().len(), before + 2);
        // The machine that saves them has the same wrong clock.
        for path in folder.files().iter().filter(|_| skew > 0) {
            std::fs::File::open(path).unwrap().set_modified(wrong_time).unwrap();
        }
        folder.files()
    });
    // The order shows in the modification times, also after the wrong dates have passed.
    let modified = |path: &String| std::fs::metadata(path).unwrap().modified().unwrap();
    let first_new =
        files[1].iter().filter(|it| !files[0].contains(it)).map(modified).min().unwrap();
    assert!(files[0].iter().all(|it| modified(it) < first_new));
    let nodes = Cluster::listed(2, &format!("--load {}", folder.0)).spawned();
    let waits = |it: &Node| it.info("raft_waiting_for").is_some_and(|it| it.contains("gone back"));
    wait::until_true("the reason", LONG, || nodes.iter().any(waits));
    let run = |line: &str| run_tool(&binary(), &format!("{line} -p {}", nodes[0].port));
    let (success, output) = run(&format!("restore {} --yes", folder.0));
    assert!(!success && output.contains("gone back"), "{output}");
    assert!(run("status").1.contains("Move the backups that you do not want away"));

    files[0].iter().for_each(|it| std::fs::remove_file(it).unwrap());
    wait::until_true("the cold start", LONG, || run("cold-start").0);
    nodes.wait_until_ready();
    assert_eq!(nodes.client(0).call("GET history"), Value::bulk("new"));
}

/// Runs a tool, and steps the clocks while it waits for its confirmation.
fn run_across_step(nodes: &[Skewed], line: &str, skew: i64) {
    let line = format!("{} {line} -t 30 -p {}", binary(), nodes[0].node.port);
    let mut tool = Command::new("script");
    tool.args(["-qec", &line, "/dev/null"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut tool = tool.spawn().unwrap();
    let (mut stdout, mut output) = (tool.stdout.take().unwrap(), Vec::new());
    while !output.ends_with(b"Continue?") {
        let mut byte = [0];
        assert!(stdout.read_exact(&mut byte).is_ok(), "{}", output.escape_ascii());
        output.extend(byte);
    }
    step_all(nodes, skew);
    let mut stdin = tool.stdin.take().unwrap();
    stdin.write_all(b"y\n").unwrap();
    stdout.read_to_end(&mut output).unwrap();
    assert!(tool.wait().unwrap().success(), "{}", output.escape_ascii());
}

#[test]
fn a_restore_and_an_import_judge_expiry_by_the_time_of_their_writes() {
    let _permit = permit::light();
    let (folder, nodes) = (Folder::new(), spawn([0], [""]));
    let node = &nodes[0].node;
    node.wait_ready();
    node.wait_for_level();
    let (mut client, end) = (node.client(), true_seconds() + 1800);
    // The large key takes several parts.
    for (key, value) in [("small", "v".to_owned()), ("large", "v".repeat(4 << 20))] {
        send(&mut client, &[&format!("SET {key} {value} EXAT {end}")]);
    }
    send(&mut client, &["SET lasting v"]);
    let file = folder.save(node.port, "");

    send(&mut client, &["MSET small newer large newer"]);
    run_across_step(&nodes, &format!("restore {file}"), 3600);
    assert_eq!(client.call("MGET small large").elements(), ["newer"; 2].map(Value::bulk));

    run_across_step(&nodes, &format!("import {file} --flush"), 0);
    for key in ["small", "large"] {
        assert_eq!(number(&mut client, &format!("EXPIRETIME {key}")), end, "{key}");
    }

    send(&mut client, &["FLUSHALL", "ACL SETUSER default -@scripting"]);
    let (success, output) = run_tool(&binary(), &format!("restore {file} -p {}", node.port));
    assert!(success && output.contains("Restored 3 keys"), "{output}");
}

#[test]
fn one_wrong_clock_changes_nothing() {
    let _permit = permit::light();
    let nodes = start([0; 3]);
    let Skewed { node, clock } = &nodes[leader(&nodes)];
    let mut client = node.client();
    for (skew, seen) in [(3600, 1), (-3600, 2)] {
        clock.set(skew);
        wait::until_true("the jump is reported", LONG, || jumps(node) == seen);
        assert!(node.log().contains("the clock of this machine has jumped by"));
        // In this time, a step would have come, or slewing would add up to 400 ms.
        (0..4).for_each(|_| check_ends(&mut client));
        let error_ms = node.number::<i64>("raft_clock_offset_ms") + skew * 1000;
        assert!(error_ms.abs() < 200, "{error_ms} at {skew}");
    }
    assert!(nodes.iter().all(|it| !it.node.log().contains("stepping the cluster clock")));
}

#[test]
fn a_new_cluster_starts_at_the_time_of_its_majority() {
    let _permit = permit::light();
    // Each node has a wrong clock at least once.
    for skews in [[-600, 0, 0], [0, 600, 0], [0, 0, -600]] {
        let nodes = start(skews);
        let token = number(&mut nodes[0].node.client(), "LOCK fence ann 1000");
        assert!((token / 1_000_000 - true_seconds()).abs() < 30, "{token} with {skews:?}");
        for Skewed { node, clock } in &nodes {
            assert_eq!(node.log().contains("at their time"), clock.seconds_ahead() != 0);
            assert!(!node.log().contains("stepping the cluster clock"));
        }
    }
}

#[test]
fn listed_nodes_wait_until_a_majority_agrees_on_the_time() {
    let _permit = permit::light();
    for is_forced in [false, true] {
        let nodes = spawn([600, 0], [""; 2]);
        let waits = |it: &Skewed| {
            it.node.info("raft_waiting_for").is_some_and(|why| why.contains("set the clocks"))
        };
        wait::until_true("a node waits for the clocks", LONG, || nodes.iter().any(waits));
        match is_forced {
            true => {
                assert!(!nodes[1].node.client().call("RAFT.CLUSTER INIT").text().contains("ERR"))
            }
            false => nodes[0].clock.set(0),
        }
        nodes.iter().for_each(|it| it.node.wait_ready());
        assert!(ahead(&mut nodes[0].node.client()).abs() < 5);
    }
}

#[test]
fn an_outvoted_clock_stays_outvoted_on_the_only_voter_until_it_jumps() {
    let _permit = permit::light();
    for is_recovered in [true, false] {
        let mut nodes = start([0; 3]);
        let Skewed { node, clock } = nodes.remove((leader(&nodes) + 1) % 3);
        node.wait_for_level();
        let (mut client, end) = (node.client(), true_seconds() + 7200);
        set_absolute(&mut client, end);
        clock.set(86_400);
        wait::until_true("the jump is reported", LONG, || jumps(&node) == 1);
        check_ends(&mut client);
        if is_recovered {
            nodes.iter_mut().for_each(|it| it.node.kill());
            wait::until_true("the recovery is accepted", LONG, || {
                let [id, last] =
                    ["raft_dbid", "raft_last_log_id"].map(|it| node.info(it).unwrap_or_default());
                let recover = format!("RAFT.CLUSTER FORCE-RECOVER {id} {last} ACCEPT-DATA-LOSS");
                !matches!(node.client().call(&recover), Value::Error(_))
            });
        } else {
            for (other, voters) in nodes.iter().zip([2, 1]) {
                other.node.client().send_command("SHUTDOWN LEAVE");
                let has_left = || node.voters() == voters;
                wait::until_true("a voter leaves", LONG, has_left);
            }
        }
        node.wait_ready();
        let mut client = node.client();
        // In this time, a step would have come.
        (0..3).for_each(|_| check_ends(&mut client));
        assert!(ahead(&mut client).abs() < 5);
        check_absolute(&mut client, end);
        clock.set(600);
        wait::until_true("the cluster clock steps", LONG, || (ahead(&mut client) - 600).abs() < 5);
    }
}

#[test]
fn a_successor_goes_on_from_the_time_of_the_last_leader() {
    let _permit = permit::light();
    let mut nodes = start([0; 3]);
    nodes[1].clock.set(600);
    nodes[2].clock.set(-600);
    wait::until_true("the jumps are seen", LONG, || {
        nodes.iter().all(|it| (offset(&it.node) + it.clock.seconds_ahead()).abs() < 5)
    });
    let offsets = |nodes: &[Skewed]| {
        let known =
            nodes.iter().map(|it| offset(&it.node) + it.clock.seconds_ahead()).collect::<Vec<_>>();
        assert!(known.iter().all(|offset| offset.abs_diff(known[0]) < 5), "{known:?}");
        known[0]
    };
    let before = offsets(&nodes);
    let mut client = nodes[0].node.client();
    assert_eq!(client.call("SET session v EX 300"), Value::ok());
    let first = leader(&nodes);
    nodes[first].node.kill();
    let gone = nodes.remove(first);
    drop(gone);
    let second = leader(&nodes);
    let mut client = nodes[second].node.client();
    check_ends(&mut client);
    let left = client.call("TTL session").text().parse::<i64>().unwrap();
    assert!((250..=300).contains(&left), "{left}");
    let after = offsets(&nodes);
    assert!(after.abs_diff(before) < 10, "{before}, {after}");
}

fn micros(time: &Value) -> u64 {
    let Value::Array(parts) = time else { panic!("{time:?}") };
    parts.iter().fold(0, |sum, part| sum * 1_000_000 + part.text().parse::<u64>().unwrap())
}

#[test]
fn time_increases_in_pipelines_and_transactions() {
    let cluster = Cluster::start(Layout::Folded);
    let mut client = cluster.client(cluster.followers()[0]);
    for command in
        ["TIME", "EVAL return(redis.call('TIME')) 0", "EVAL_RO return(redis.call('TIME')) 0"]
    {
        let commands = vec![command.to_owned(); 1100];
        let mut times = client.pipeline(&commands).unwrap();
        client.call("MULTI");
        client.pipeline(&commands[..10]).unwrap();
        let Value::Array(queued) = client.call("EXEC") else { panic!("EXEC failed") };
        times.extend(queued);
        assert!(times.iter().map(micros).is_sorted_by(|a, b| a < b), "{command}: {times:?}");
    }
    check_same_digests(&cluster, &[0, 1, 2]);
}
