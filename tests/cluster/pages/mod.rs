//! Runs the commands in the README and the manual, and checks that they do what the pages say. A
//! shell runs them verbatim in network namespaces, so the pages can use fixed addresses and ports.
//! Placeholders are filled in.

mod deploy;
mod examples;
mod import;
mod page;
mod power_cut;
mod sharding;
mod shell;

use mayfly::level::Level;
use rustix::process::Signal;

use crate::process::Process;
use crate::wait::{self, LONG};
use page::Page;
use shell::Shells;

/// The redis-cli command line that sends `command` to `address`.
fn ask(address: &str, command: &str) -> String {
    let (host, port) = address.split_once(':').unwrap();
    format!("redis-cli -h {host} -p {port} {command}")
}

/// Runs the first machine's command line on all three, each with its own address.
fn start_three(shells: &Shells, line: &str) -> Vec<Process> {
    let start = |place| shells.start(place, &on_machine(shells, line, place)).0;
    (0..3).map(start).collect()
}

fn on_machine(shells: &Shells, line: &str, place: usize) -> String {
    assert!(line.contains("--bind 10.0.0.1 "), "{line}");
    line.replace("--bind 10.0.0.1 ", &format!("--bind {} ", shells.places.address(place)))
}

fn stop(mut process: Process) {
    process.stop();
}

/// Migrates the data of a redis-server at 10.0.0.3:6379 into the cluster at `address`.
fn move_in(shells: &Shells, line: &str, address: &str) {
    let options = "--port 6379 --save '' --protected-mode no";
    let (redis, _lines) = shells.start(2, &format!("redis-server {options}"));
    shells.run_until(0, &ask("10.0.0.3:6379", "SET moved in"), "OK");
    shells.run(0, line);
    shells.run_until(0, &ask(address, "GET moved"), "in");
    shells.run_until(0, &ask(address, "REPLICAOF NO ONE"), "OK");
    shells.run_until(0, &ask(address, "SET moved on"), "OK");
    stop(redis);
}

/// Starts a local cluster and waits until it is ready.
fn start_local(shells: &Shells, line: &str) -> Process {
    let (local, lines) = shells.start(0, line);
    wait::until_true("ready", LONG, || lines.try_recv().is_ok_and(|line| line.ends_with("ready")));
    local
}

#[test]
fn the_readme_can_be_typed() {
    let _permit = crate::permit::heavy();
    let Some(shells) = Shells::open() else { return };
    let page = Page::read("README.md");
    let local = start_local(&shells, page.command("mayfly local"));
    shells.run_until(0, page.command("redis-cli -p 5002 set"), "OK");
    shells.run_until(0, page.command("redis-cli -p 5003 get"), "hello");
    let status = page.command("mayfly status");
    wait::until_true("the state of all nodes", LONG, || shells.run(0, status).contains(":5003"));
    let rates = shells.run(0, page.command("redis-benchmark"));
    assert_eq!(rates.matches("requests per second").count(), 2, "{rates}");
    println!("{}", shells.run(0, page.command("cargo run")));
    assert!(shells.read("latency.hgrm").contains("Percentile"));
    stop(local);
    stop(start_local(&shells, page.command("mayfly local --memory-limit")));
    shells.with_password(|| run_on_several_machines(&shells, &page));
    page.check_complete(&[
        ("cargo install", "it builds for minutes"),
        ("tests/run", "it runs this test"),
    ]);
}

fn run_on_several_machines(shells: &Shells, page: &Page) {
    let line = page.command("mayfly node --bind");
    let mut nodes = start_three(shells, line);
    let ready = page.command("redis-cli -h 10.0.0.1");
    let ready = |place| ready.replace("10.0.0.1", &shells.places.address(place).to_string());
    (0..3).for_each(|place| shells.run_until(place, &ready(place), "OK"));
    shells.run_until(0, &ask("10.0.0.2:5001", "SET kept safe"), "OK");
    // Two rolling restarts, so that no process that saw the write is left.
    for place in [0, 1, 2, 0, 1, 2] {
        stop(nodes.remove(0));
        nodes.push(shells.start(place, &on_machine(shells, line, place)).0);
        shells.run_until(place, &ready(place), "OK");
    }
    shells.run_until(2, &ask("10.0.0.1:5001", "GET kept"), "safe");
}

#[test]
fn the_page_on_tls_can_be_typed() {
    let Some(shells) = Shells::open() else { return };
    let page = Page::read_part("src/manual/deploy.md", "Secure the cluster".."Kubernetes");
    shells.run(0, page.command("mayfly certificates --out"));
    shells.run(0, page.command("mayfly certificates --renew"));
    let local = start_local(&shells, page.command("mayfly local"));
    shells.run_until(0, page.command("redis-cli"), "OK");
    let client = page.command("redis-cli").strip_suffix("set greeting hello").unwrap();
    let quoted = page.command("ACL SETUSER").split(' ').map(|word| format!(" '{word}'"));
    shells.run_until(0, &quoted.fold(client.to_owned(), |line, word| line + &word), "OK");
    stop(local);
    page.check_complete(&[]);
}

#[test]
fn the_page_on_upgrades_can_be_typed() {
    let Some(shells) = Shells::open() else { return };
    let page = Page::read_part("src/manual/operations.md", "".."Restart a node");
    shells.write("mayfly.conf", "peers 127.0.0.1:5001\nraft.upgrade hold\n");
    let (node, _lines) = shells.start(0, "mayfly node mayfly.conf");
    shells.run_until(0, page.command("redis-cli -p 5001 RAFT.WAIT_READY"), "OK");
    let dry_run = shells.run(0, &format!("{} && echo passed", page.command("mayfly node")));
    assert!(dry_run.ends_with("passed"), "{dry_run}");
    let levels = || shells.run(0, page.command("redis-cli -p 5001 INFO"));
    assert!(levels().contains(&format!("raft_level:{}\r", Level::LOWEST)), "{}", levels());
    shells.run_until(0, page.command("redis-cli -p 5001 CONFIG SET"), "OK");
    let raised = format!("raft_level:{0}\r\nraft_level_max:{0}\r", Level::HIGHEST);
    wait::until_true("the highest level", LONG, || levels().contains(&raised));
    stop(node);
    page.check_complete(&[]);
}

#[test]
fn the_page_on_backups_can_be_typed() {
    let Some(shells) = Shells::open() else { return };
    let start = Page::read_part("src/manual/backup.md", "".."Undo a FLUSHALL");
    let page = Page::read_part("src/manual/backup.md", "Come back after a power cut".."");
    let node = |command: &str| ask("127.0.0.1:5001", command);
    let (original, _lines) = shells.start(0, "mayfly node --init-now");
    shells.run_until(0, &node("SET kept safe"), "OK");
    assert!(shells.run(0, start.command("mayfly backup")).starts_with("Saved "));
    start.check_complete(&[]);
    shells.run(0, "sh -c 'cp backups/*.rdb dump.rdb'");
    assert!(shells.run(0, "mayfly status").contains("would start empty"));
    stop(original);
    let (restored, _lines) = shells.start(0, page.command("mayfly node --init --load"));
    shells.run_until(0, &node("GET kept"), "safe");
    shells.run_until(0, page.command("mayfly call REPLCONF"), "OK");
    stop(restored);
    shells.with_password(|| {
        restore_and_stop_three(&shells, &page);
        power_cut::come_back(&shells, &page);
    });
    page.check_complete(&[("mayfly cold-start", "tests/cluster/data/cold_start.rs runs it")]);
}

#[test]
fn the_page_on_replicas_can_be_typed() {
    let Some(shells) = Shells::open() else { return };
    let page = Page::read_part("src/manual/import.md", "Keep a Redis replica".."");
    let node = |command: &str| ask("127.0.0.1:5001", command);
    let (source, _lines) = shells.start(0, "mayfly node --init-now");
    shells.run_until(0, &node("SET kept safe"), "OK");

    let replica = |command: &str| ask("127.0.0.1:6380", command);
    let (redis, _lines) = shells.start(0, page.command("redis-server"));
    shells.run_until(0, &node("SET later too"), "OK");
    shells.run_until(0, &replica("GET later"), "too");
    wait::until_true("the replica has caught up", LONG, || {
        let info = shells.run(0, &node(page.command("INFO replication")));
        info.contains("port=6380,state=online") && info.contains("behind=0")
    });
    let listed = shells.run(0, &node(page.command("CLIENT LIST TYPE replica")));
    assert!(listed.starts_with("id=") && listed.lines().count() == 1, "{listed}");
    shells.run_until(0, &replica(page.command("REPLICAOF NO ONE")), "OK");
    shells.run_until(0, &replica("GET kept"), "safe");
    // Redis refuses to exit while it writes its first append-only file.
    wait::until_true("the copy is on disk", LONG, || {
        let info = shells.run(0, &replica("INFO persistence"));
        info.contains("aof_rewrite_in_progress:0") && info.contains("aof_rewrite_scheduled:0")
    });
    stop(redis);

    let (watcher, changes) = shells.start(0, page.command("redis-cli -p 5001 --replica"));
    wait::until_true("a change in the stream", LONG, || {
        shells.run(0, &node("INCR counter"));
        changes.try_iter().any(|line| line.starts_with("\"SET\",\"counter\""))
    });
    drop(watcher);
    stop(source);
    page.check_complete(&[]);
}

/// Covers "Restore from a file" with a peer list, and "Stop the whole cluster".
fn restore_and_stop_three(shells: &Shells, page: &Page) {
    let mut nodes = start_three(shells, page.command_with("mayfly node --bind", "dump.rdb"));
    let at = |place, command: &str| ask(&format!("{}:5001", shells.places.address(place)), command);
    (0..3).for_each(|place| shells.run_until(place, &at(place, "GET kept"), "safe"));
    shells.run_until(2, &at(2, page.command("CONFIG SET shutdown-timeout")), "OK");
    nodes[2].signal(Signal::TERM);
    (0..2).for_each(|place| _ = shells.run(place, &at(place, page.command("SHUTDOWN NOW"))));
    assert!(nodes.iter_mut().all(|node| node.wait("it exits").success()));
}

#[test]
fn the_page_on_operations_can_be_typed() {
    let Some(shells) = Shells::open() else { return };
    let page = Page::read_part("src/manual/operations.md", "Restart a node".."");
    start_by_hand(&shells, &page);
    shells.with_password(|| lose_a_majority(&shells, &page));
    use_a_file(&shells, &page);
    let local = start_local(&shells, page.command("mayfly local --respawn"));
    assert_eq!(shells.run(0, &ask("127.0.0.1:5001", page.command("RAFT.QUARANTINE LIST"))), "");
    let digest = shells.run(0, &ask("127.0.0.1:5001", page.command("RAFT.DEBUG DIGEST")));
    assert_eq!(digest.lines().count(), 2, "{digest}");
    let status = shells.run(0, &format!("{} 127.0.0.1:5001", page.command("mayfly status")));
    assert!(status.contains("leader"), "{status}");
    let clear = page.command("RAFT.QUARANTINE CLEAR").replace("<id>", "1");
    shells.run_until(0, &ask("127.0.0.1:5001", &clear), "0");
    shells.run_until(0, &ask("127.0.0.1:5001", page.command("RAFT.QUARANTINE RESUME")), "OK");
    stop(local);
    page.check_complete(&[
        ("DEBUG CRASH-IN-APPLY segv", "tests/cluster/faults/crashes.rs sends it"),
        ("CLIENT MAINT_NOTIFICATIONS ON", "client libraries send it"),
    ]);
}

/// Covers "Restart a node", "Start a cluster" and "Add and remove nodes".
fn start_by_hand(shells: &Shells, page: &Page) {
    let at = |port: u16, command: &str| ask(&format!("127.0.0.1:{port}"), command);
    let start = |line| shells.start(0, page.command(line)).0;
    let first = start("mayfly node --port 5001");
    wait::until_true("a cluster", LONG, || {
        shells.run(0, page.command("redis-cli -p 5001 RAFT.CLUSTER INIT")).starts_with("OK ")
    });
    let second = start("mayfly node --port 5002 --join");
    let bare = page.command("mayfly node --port 5003");
    let third = shells.start(0, bare).0;
    let (_, join) = bare.split_once("# waits for ").expect("what it waits for");
    shells.run_until(0, &at(5003, join), "OK");
    let observer = start("mayfly node --port 5004 --join");
    let serves = page.command("RAFT.WAIT_READY 1000 SERVES");
    let ready = page.command("RAFT.WAIT_READY 30000");
    for port in [5001, 5002, 5003, 5004] {
        shells.run_until(0, &at(port, "PING"), "PONG");
        shells.run_until(0, &at(port, serves), "OK");
        shells.run_until(0, &at(port, ready), "OK");
    }
    shells.run_until(0, &at(5004, "SET greeting hello"), "OK");
    // The page says that these commands are safe to reuse for a restart.
    stop(first);
    let first = start("mayfly node --port 5001");
    shells.run_until(0, &at(5001, "GET greeting"), "hello");
    shells.run_until(0, &at(5001, ready), "OK");
    let field = |port, name: &str| field(shells, page, &format!("127.0.0.1:{port}"), name);
    let failover = page.command("FAILOVER [TO").replace(" [TO host port]", "");
    shells.run_until(0, &at(5003, &failover), "OK");
    let transfer = page.command("RAFT.TRANSFER_LEADER [id]");
    let transfer = transfer.replace("[id]", &field(5002, "raft_node_id"));
    wait::until_true("the second node leads", LONG, || {
        // This is refused if it leads already.
        shells.run(0, &at(5003, &transfer));
        field(5002, "raft_role") == "leader"
    });
    let mut third = third;
    shells.run(0, &at(5003, page.command("SHUTDOWN LEAVE")));
    assert!(third.wait("it leaves").success());
    let remove = page.command("RAFT.NODE REMOVE id");
    let remove = remove.replace("id", &field(5004, "raft_node_id"));
    drop(observer);
    shells.run_until(0, &at(5001, &remove), "OK");
    assert_eq!(field(5001, "raft_num_nodes"), "2");
    let mut second = second;
    shells.run(0, &at(5002, page.command("SHUTDOWN NOW")));
    assert!(second.wait("it ends at once").success());
    drop(first);
    for found in ["RAFT.CLUSTER INIT NOW", "RAFT.CLUSTER INIT"] {
        let alone = shells.start(0, bare).0;
        wait::until_true("another cluster", LONG, || {
            shells.run(0, &at(5003, page.command(found))).starts_with("OK ")
        });
        stop(alone);
    }
}

/// A field of INFO.
fn field(shells: &Shells, page: &Page, address: &str, name: &str) -> String {
    let text = shells.run(0, &ask(address, page.command("INFO raft")));
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap_or_else(|| panic!("no {name}: {text}")).trim_end().to_owned()
}

/// Covers "Recover from a lost majority".
fn lose_a_majority(shells: &Shells, page: &Page) {
    let line = page.command("mayfly node --bind");
    let mut nodes = start_three(shells, line);
    let ready = page.command("RAFT.WAIT_READY 30000");
    for place in 0..3 {
        let address = format!("{}:5001", shells.places.address(place));
        shells.run_until(place, &ask(&address, ready), "OK");
    }
    shells.run_until(0, &ask("10.0.0.1:5001", "SET kept safe"), "OK");
    shells.run_until(0, &ask("10.0.0.1:5001", "WAIT 2 1000"), "2");
    for place in [1, 2] {
        nodes[place].kill();
        nodes[place] = shells.start(place, &on_machine(shells, line, place)).0;
    }
    let field = |name| field(shells, page, "10.0.0.1:5001", name);
    wait::until_true("a lost quorum", LONG, || field("raft_state") == "quorum_lost");
    let recover = page.command("RAFT.CLUSTER FORCE-RECOVER");
    let recover = recover
        .replace("<raft_dbid>", &field("raft_dbid"))
        .replace("<raft_last_log_id>", &field("raft_last_log_id"));
    let recovered = shells.run(0, &ask("10.0.0.1:5001", &recover));
    assert!(recovered.starts_with("OK "), "{recovered}");
    for place in 0..3 {
        let address = format!("{}:5001", shells.places.address(place));
        shells.run_until(place, &ask(&address, ready), "OK");
        shells.run_until(place, &ask(&address, "GET kept"), "safe");
    }
}

/// Covers "Change settings".
fn use_a_file(shells: &Shells, page: &Page) {
    let help = shells.run(0, page.command("mayfly node --help"));
    assert!(help.contains("--peers"), "{help}");
    shells.write("mayfly.conf", "port 5001\ninit yes\n");
    let (node, _lines) = shells.start(0, "mayfly node mayfly.conf");
    let set = format!("{} maxmemory 100mb", page.command("CONFIG SET"));
    shells.run_until(0, &ask("127.0.0.1:5001", &set), "OK");
    shells.run_until(0, &ask("127.0.0.1:5001", page.command("CONFIG REWRITE")), "OK");
    let text = shells.read("mayfly.conf");
    assert!(text.contains("maxmemory 100mb") || text.contains("maxmemory 104857600"), "{text}");
    stop(node);
    shells.write("redis.conf", "port 5001\nappendonly yes\nsave 900 1\n");
    let (node, _lines) = shells.start(0, page.command("mayfly node redis.conf --init"));
    shells.run_until(0, &ask("127.0.0.1:5001", "SET k v"), "OK");
    stop(node);
}
