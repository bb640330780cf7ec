//! What `mayfly import` checks before and after a copy, and what a failed run leaves behind.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, SystemTime};

use rustix::process::Signal;
use support::client::encode;
use support::node::Node;
use support::process::{Process, binary, free_ports, run_tool};
use support::redis_cluster::RedisCluster;
use support::resp;
use support::scratch::Scratch;
use support::shards::Shards;
use support::wait::{self, LONG};

use super::importer::{LIBRARY, redis, run, send, single};

/// The first command of the comparison of a string, and of nothing else.
const COMPARING: &str = "STRLEN";

/// Puts a proxy before a server, and returns the start of the command that imports from it. Given
/// the name of a request, `rewrite` may return another, with `|` between its arguments.
fn proxy(
    server: &Node,
    rewrite: impl Fn(&str) -> Option<&'static str> + Send + Sync + 'static,
) -> String {
    let (listener, port) = (TcpListener::bind("127.0.0.1:0").unwrap(), server.port);
    let import = format!("import {} -y", listener.local_addr().unwrap());
    let relay = Arc::new(move |front: &mut BufReader<TcpStream>, mut back: &TcpStream| {
        // A replica's keepalives.
        while front.fill_buf()?.starts_with(b"\n") {
            front.consume(1);
        }
        let request = resp::read(front)?;
        let other = rewrite(&request.elements()[0].text());
        let other = other.map(|it| it.split('|').map(str::as_bytes).collect());
        back.write_all(&encode(&other.unwrap_or_else(|| request.scalars())))
    });
    thread::spawn(move || {
        for front in listener.incoming().flatten() {
            let Ok(back) = TcpStream::connect(("127.0.0.1", port)) else { return };
            let [mut from, mut to] = [&back, &front].map(|it| it.try_clone().unwrap());
            let (relay, mut front) = (Arc::clone(&relay), BufReader::new(front));
            thread::spawn(move || io::copy(&mut from, &mut to));
            thread::spawn(move || {
                while relay(&mut front, &back).is_ok() {}
                back.shutdown(Shutdown::Both)
            });
        }
    });
    import
}

#[test]
fn a_source_whose_info_has_no_key_counts_is_copied_completely_or_refused() {
    const BARE: &str = "ECHO|# Server\nredis_version:7.1";
    const KVROCKS: &str = "ECHO|# Server\nkvrocks_version:2.12.0\n# Keyspace\ndb0:keys=1";
    let ((source, _), cluster) = (redis(""), single(""));
    send(&mut source.client(), "MSET a 1 b 2;SELECT 7;SET c 3");
    for (info, (name, instead), succeeds, part) in [
        (BARE, ("", ""), true, "has 3 keys"),
        (KVROCKS, ("SELECT", "SELECT|0"), true, "has 2 keys"),
        (BARE, ("SCAN", "SCAN|0|MATCH|a"), false, "only 1 of the 2 keys"),
        (BARE, ("SCAN", "HIDDEN"), false, "cannot be scanned"),
        (BARE, ("DUMP", "DUMP|none"), false, "is missing"),
    ] {
        let import = proxy(&source, move |it| match it {
            "INFO" => Some(info),
            "PSYNC" if info == BARE => Some("HIDDEN"),
            _ => (it == name).then_some(instead),
        });
        run(&cluster, &format!("{import} --flush"), succeeds, part);
    }
}

#[test]
fn both_methods_notice_a_write_but_not_an_idle_worker() {
    let ((source, _), cluster) = (redis(""), single(""));
    send(&mut source.client(), "SET k v");
    for method in ["--scan", "--cut-over --writers-stopped"] {
        for (commands, succeeds, part) in [
            ("RPUSH q 1;BRPOP q 1", false, "took writes"),
            ("BRPOP q 0.001;LPOP q;PUBLISH c m", true, "no difference"),
        ] {
            let client = Mutex::new(source.client());
            let import = proxy(&source, move |name| {
                if name == COMPARING {
                    send(&mut client.lock().unwrap(), commands);
                }
                None
            });
            let text = run(&cluster, &format!("{import} --flush {method}"), succeeds, part);
            assert!(
                text.contains("no difference") == succeeds && !text.contains("Warning"),
                "{text}"
            );
        }
    }
}

#[test]
fn a_newer_append_only_file_stops_the_import_of_a_dump() {
    let folder = Scratch::folder("data");
    let options = format!("--dir {folder} --appendonly yes --appendfsync always");
    let ((source, _), cluster) = (redis(&options), single(""));
    let (there, import) = (&mut source.client(), format!("import {folder} -y --flush"));
    send(there, "SET a 1;SAVE");
    run(&cluster, &import, true, "s ago, at 20");
    send(there, "SET b 2");
    run(&cluster, &import, false, "incr.aof may have newer data");
    run(&cluster, &format!("{import} --partial"), true, "Imported 1 key");

    // The layout before Redis 7, in a copy that has given the dump the later time.
    fs::remove_dir_all(folder.join("appendonlydir")).unwrap();
    folder.write("appendonly.aof", "*1");
    for (name, seconds) in [("appendonly.aof", 10), ("dump.rdb", 20)] {
        let time = SystemTime::now() + Duration::from_secs(seconds);
        File::open(folder.join(name)).unwrap().set_modified(time).unwrap();
    }
    run(&cluster, &import, false, "appendonly.aof may have newer data");
}

#[test]
fn a_dry_run_names_what_is_wrong_with_tls_here_and_on_the_nodes() {
    let (port, [own, foreign]) = (free_ports(1), ["own", "foreign"].map(Scratch::new));
    for folder in [&own, &foreign] {
        assert!(run_tool(&binary(), &format!("certificates --out {folder}")).0);
    }
    let (source, _) = redis(&format!(
        "--tls-port {port} --tls-cert-file {own}/node.crt --tls-key-file {own}/node.key \
         --tls-ca-cert-file {own}/ca.crt"
    ));
    send(&mut source.client(), "SET k v");
    let (cluster, import) = (single(""), format!("import localhost:{port} -y --source-cacert"));
    run(&cluster, &format!("{import} {foreign}/ca.crt"), false, "unknown authority");
    run(&cluster, &format!("{import} {own}/ca.crt"), false, "CertificateRequired");
    let import =
        format!("{import} {own}/ca.crt --source-cert {own}/node.crt --source-key {own}/node.key");
    for (why, remedy) in [
        ("tls-replication yes", format!("tls-ca-cert-file {foreign}/ca.crt tls-replication yes")),
        ("unknown authority", format!("tls-ca-cert-file {own}/ca.crt")),
        (
            "CertificateRequired",
            format!("tls-client-cert-file {own}/node.crt tls-client-key-file {own}/node.key"),
        ),
    ] {
        run(&cluster, &format!("{import} --dry-run"), false, why);
        run(&cluster, &import, false, why);
        send(&mut cluster.client(0), &format!("DEL writable;CONFIG SET {remedy}"));
    }
    run(&cluster, &format!("{import} --cut-over"), true, "have 1 key");
}

#[test]
fn the_documented_permissions_are_enough_and_a_missing_one_is_named() {
    let (source, import) = redis("--user u on >pw ~* +@read +@connection");
    let (cluster, there) = (single(""), &mut source.client());
    let import = format!("{import} --flush --source-user u --source-pass pw");
    run(&cluster, &import, false, "+info");
    send(there, "ACL SETUSER u +info;SET k v;SELECT 3;XADD x * f v");
    assert!(!run(&cluster, &import, true, "has 2 keys").contains("Warning"));
    there.call_argv(&[b"FUNCTION", b"LOAD", LIBRARY]);
    run(&cluster, &format!("{import} --partial"), true, "not copied");
    for (rule, more) in [
        ("+config|get", ""),
        ("+config|get +config|set", ""),
        ("+function|list", " +psync"),
        ("+replconf", ""),
    ] {
        run(&cluster, &format!("{import} --cut-over --dry-run"), false, rule);
        send(there, &format!("DEL writable;ACL SETUSER u {rule}{more}"));
    }
    run(&cluster, &format!("{import} --cut-over"), true, "have 2 keys");
}

#[test]
fn an_import_that_fails_before_any_data_arrives_is_cancelled() {
    let ((source, _), cluster) = (redis(""), single(""));
    let import = proxy(&source, |name| (name == "PSYNC").then_some("PSYNC"));
    send(&mut cluster.client(0), "SET old 1");
    run(&cluster, &format!("{import} --flush --wait 1"), false, "is cancelled");
    assert_eq!(send(&mut cluster.client(0), "INCR old"), "2");
}

#[test]
fn the_fence_of_a_killed_cut_over_is_shown_and_then_lifted_or_finished() {
    let ((source, other), shards) = (redis("--min-replicas-max-lag 7"), Shards::start(2, 1));
    let (first, there) = (&shards.shards[0], &mut source.client());
    let level = mayfly::level::Level::HIGHEST.to_string();
    shards.shards.iter().for_each(|it| it.nodes[0].wait_for("raft_level", &level));
    send(there, "MSET a 1 b 2");
    let gate = Arc::new(Mutex::new(()));
    let held = Arc::clone(&gate);
    let import = proxy(&source, move |name| {
        drop((name == COMPARING).then(|| held.lock()));
        None
    });
    let is_open = || {
        let [lag, reply] =
            ["CONFIG GET min-replicas-max-lag", "SET a 1"].map(|it| source.client().call(it));
        assert_eq!(first.nodes[0].info("import_fence1").is_none(), reply.text() == "OK");
        reply.text() == "OK" && lag.elements()[1].text() == "7"
    };
    let mut interrupt = |hangup: &str, options: &str, signal| {
        let (closed, port) = (gate.lock().unwrap(), first.nodes[0].port);
        let line = format!("--{hangup}-signal=HUP {} {import} {options} -t 30 -p {port}", binary());
        let mut tool = Process::start("env", &line);
        wait::until_true("the fence", LONG, || {
            there.call("CONFIG GET min-replicas-max-lag").elements()[1].text() == "10"
        });
        tool.signal(signal);
        drop(closed);
        tool.wait("the import").code()
    };
    interrupt("default", "--cut-over --scan", Signal::KILL);
    run(&shards.shards[1], "status", false, "cut-over is unfinished");
    run(first, &other, false, "with that source first");
    assert_eq!(shards.client().call("SET mine 1").text(), "OK");
    run(first, &format!("{import} --cut-over"), false, "the source stays fenced");
    run(first, &format!("{import} --flush --dry-run"), true, "still refuses writes");
    assert!(!is_open());
    run(first, &format!("{import} --flush"), true, "Lifted the fence");
    assert!(is_open());

    assert_eq!(interrupt("default", "--cut-over", Signal::HUP), Some(130));
    assert!(is_open());
    interrupt("default", "--cut-over", Signal::KILL);
    run(first, &format!("{import} --cut-over --scan"), false, "Lifted the fence");
    assert!(is_open());
    interrupt("default", "--cut-over", Signal::KILL);
    run(first, &format!("{import} --cut-over"), true, "have 2 keys");
    assert_eq!(first.nodes[0].info("import_fence1"), None);
    assert!(source.client().call("SET a 1").text().starts_with("NOREPLICAS"));

    send(&mut source.client(), "CONFIG SET min-replicas-to-write 0 min-replicas-max-lag 7");
    assert_eq!(interrupt("ignore", "--cut-over --flush", Signal::HUP), Some(0));
}

#[test]
fn the_dry_run_refuses_a_database_that_the_shards_could_not_follow() {
    let source = RedisCluster::start(&support::servers::redis(), 0);
    let shards = Shards::start_with(2, 1, "--plain-clients yes");
    let (first, import) = (&shards.shards[0], format!("import {} -y", source.address(0)));
    assert_eq!(source.client().call("SET k v").text(), "OK");
    for line in [format!("{import} --dry-run"), import.clone()] {
        assert!(run(first, &line, false, "but whole here").contains("--cluster-enabled yes"));
        assert_eq!(first.nodes[0].info("import_state"), None);
    }
    run(first, &format!("{import} --scan"), true, "has 1 key");
}

#[test]
fn the_options_that_the_dry_run_lists_remove_the_differences() {
    let settings = "--maxmemory-policy allkeys-lru --notify-keyspace-events Ex";
    let (source, import) = redis(&format!("{settings} --user app on >pw ~app:* +@read"));
    let dry_run = format!("{import} --dry-run");
    let text = run(&single("--cluster-enabled yes"), &dry_run, true, "These settings differ");
    let users = source.client().call("ACL LIST");
    let users = Vec::from_iter(users.elements().iter().map(|it| it.text())).join("\n");
    let file = Scratch::file("users.acl", &users);
    let options = text.lines().filter_map(|it| it.split_once("  --")?.1.split(',').next());
    let options = Vec::from_iter(options.map(|it| format!("--{it}").replace("FILE", &file.0)));
    assert_eq!(options.len(), 4, "{text}");
    let text = run(&single(&options.join(" ")), &dry_run, true, "nothing was changed");
    assert!(!text.contains("differ") && !text.contains("Not compared"), "{text}");
}

#[test]
fn an_import_follows_a_promotion_that_a_sentinel_or_the_operator_confirms() {
    let (mut old, import) = redis("--repl-ping-replica-period 3600 --repl-diskless-sync-delay 0");
    let folder = Scratch::folder("replica");
    let (new, from_new) = redis(&format!("--dir {folder} --replicaof 127.0.0.1 {}", old.port));
    new.client().wait_for("master_link_status", "up");
    let (by_hand, cluster, shards) = (single(""), single(""), Shards::start(1, 1));
    let all = [&by_hand, &cluster, &shards.shards[0]];
    shards.shards[0].nodes[0].wait_for_level();
    send(&mut old.client(), "SET early 1;WAIT 1 30000");
    all.iter().for_each(|it| _ = run(it, &import, true, "have caught up"));
    let status = run(&cluster, "status", true, "read-only until the cut-over");
    assert!(status.contains(&format!("following 127.0.0.1:{}", old.port)), "{status}");
    assert!(run(&shards.shards[0], "status --json", true, "imports").contains("following"));

    old.kill();
    let there = &mut new.client();
    send(there, "REPLICAOF NO ONE;SET late 1");
    let hello = |port| format!("PUBLISH __sentinel__:hello ::1,1,id,1,name,127.0.0.1,{port},1");
    // One of the three has listened in vain to a Sentinel that has not failed over.
    wait::until_true("a second search", LONG, || {
        send(there, &hello(old.port));
        let calls = there.call("INFO commandstats").text();
        let calls = calls.split("cmdstat_subscribe:calls=").nth(1).unwrap_or("0");
        calls.split(',').next().unwrap().parse::<u32>().unwrap() > 3
    });
    run(&by_hand, &format!("{from_new} --cut-over --writers-stopped"), true, "have 2 keys");
    for waiting in &all[1..] {
        assert_eq!(waiting.nodes[0].info("master_port"), Some(old.port.to_string()));
    }
    for follower in &all[1..] {
        wait::until_true("the late write", LONG, || {
            send(there, &hello(new.port));
            send(&mut follower.client(0), "GET late") == "1"
        });
        assert_eq!(follower.nodes[0].info("master_port"), Some(new.port.to_string()));
    }
    assert_eq!(there.info("sync_full").unwrap(), "0");
    let (_unrelated, import) = redis("");
    run(&cluster, &import, false, "add --flush to start over");
}
