//! Three secured nodes behind a real HAProxy, as the page on deployment sets them up.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::page::Page;
use super::shell::Shells;
use crate::client::{Client, Value};
use crate::process::Process;
use crate::wait::{self, LONG};

const PAGE: &str = "src/manual/deploy.md";
const BALANCER_PORT: u16 = 6379;
/// Two rounds at the longest default timeout. Any node can fail its probe for that long.
const ELECTION: Duration = Duration::from_millis(1600);

/// Returns `None`, and reports a skip, without HAProxy or namespaces.
fn open() -> Option<Shells> {
    let shells = Shells::open()?;
    if !shells.run(0, "haproxy -v").starts_with("HAProxy") {
        support::skip::report("haproxy is not installed");
        return None;
    }
    shells.run(0, &format!("ln -s '{}/tuning'", env!("CARGO_MANIFEST_DIR")));
    Some(shells)
}

fn start_node(shells: &Shells, page: &Page, settings: &str, place: usize) -> Process {
    let file = format!("{place}.conf");
    let bind = format!("bind {}", shells.places.address(place));
    let own = settings.replace("bind 10.0.0.1", &bind).replace("PASSWORD", "long-password");
    shells.write(&file, &own);
    shells.start(place, &page.command("mayfly node").replace("mayfly.conf", &file)).0
}

/// Starts a node on each machine, and then HAProxy on the first.
fn deploy(shells: &Shells, page: &Page) -> Vec<Process> {
    assert_eq!(shells.run(0, page.command("(umask")), "");
    let start = |place| start_node(shells, page, page.file("bind "), place);
    let mut processes: Vec<_> = (0..3).map(start).collect();
    wait::until_true("a healthy cluster", LONG, || {
        let status = shells.run(0, page.command("mayfly status"));
        status.starts_with("OK") && status.contains("3 of 3")
    });
    let (haproxy, log) = shells.start(0, page.command("haproxy"));
    // Until a node has passed a check, a single failure marks it as down.
    let mut passed = 0;
    wait::until_true("a check of each node", LONG, || {
        passed += log.try_iter().filter(|line| line.contains("succeeded")).count();
        passed >= 3
    });
    processes.push(haproxy);
    processes
}

/// Logs in through HAProxy.
fn connect(shells: &Shells) -> Option<Client> {
    let mut client = shells.places.try_client(0, BALANCER_PORT)?;
    (client.try_call("AUTH long-password").ok()? == Value::ok()).then_some(client)
}

/// Connects through HAProxy until there is a client on each machine. They are in that order.
fn connect_to_all(shells: &Shells) -> Vec<Client> {
    let mut clients = BTreeMap::new();
    wait::until_true("a client on each node", LONG, || {
        let named = connect(shells).and_then(|mut it| Some((it.info("health_address")?, it)));
        clients.extend(named);
        clients.len() == 3
    });
    clients.into_values().collect()
}

fn survive_a_frozen_leader(shells: &Shells, nodes: &[Process]) {
    let mut clients = connect_to_all(shells);
    let leader = wait::until("a leader", LONG, || {
        clients.iter_mut().position(|it| it.info("raft_role").as_deref() == Some("leader"))
    });
    let frozen = Instant::now();
    nodes[leader].signal(Signal::STOP);
    let mut stranded = clients.remove(leader);
    stranded.set_timeout(LONG).unwrap();
    // The signal takes a moment to stop all threads.
    let error = wait::until("a disconnect", LONG, || stranded.try_call("PING").err());
    assert!(![ErrorKind::WouldBlock, ErrorKind::TimedOut].contains(&error.kind()), "it hangs");
    assert!(frozen.elapsed() > ELECTION, "the checks would not outlast an election");
    // By now, HAProxy has probed every node throughout the election.
    for survivor in &mut clients {
        wait::until_true("a write", LONG, || {
            survivor.try_call("SET key value").expect("the connection is kept") == Value::ok()
        });
    }
    nodes[leader].signal(Signal::CONT);
}

fn skip_a_dead_node(shells: &Shells, nodes: &mut [Process]) {
    let clients = connect_to_all(shells);
    nodes[2].kill();
    // io_uring can keep the listening socket open for a moment after the exit.
    wait::until_true("a closed port", LONG, || shells.places.try_client(2, 5001).is_none());
    // HAProxy has not noticed yet, and prefers the node with the fewest connections.
    let added: Option<Vec<_>> = clients.iter().map(|_| connect(shells)).collect();
    assert!(added.is_some(), "a connection has failed");
}

#[test]
fn haproxy_drops_only_the_clients_of_a_failed_node() {
    let Some(shells) = open() else { return };
    let page = Page::read_part(PAGE, "".."TLS for clients");
    shells.with_password(|| {
        let mut processes = deploy(&shells, &page);
        shells.run_until(0, page.command("redis-cli"), "PONG");
        survive_a_frozen_leader(&shells, &processes);
        skip_a_dead_node(&shells, &mut processes);
    });
    page.check_complete(&[]);
}

#[test]
fn a_rolling_restart_turns_on_tls_behind_haproxy() {
    let Some(shells) = open() else { return };
    let page = Page::read_part(PAGE, "".."TLS for clients");
    let tls = Page::read_part(PAGE, "TLS for clients".."Secure the cluster");
    shells.run(0, tls.command("mayfly certificates"));
    shells.with_password(|| {
        let mut processes = deploy(&shells, &page);
        shells.run_until(0, "redis-cli -p 6379 SET kept safe", "OK");
        let settings = [page.file("bind "), tls.file("port 0")].concat();
        let client = tls.command("redis-cli").strip_suffix(" PING").unwrap();
        let ready = format!("{} RAFT.WAIT_READY 1000", client.replace("6379", "5001"));
        for (place, node) in processes.iter_mut().enumerate().take(3) {
            node.stop();
            *node = start_node(&shells, &page, &settings, place);
            shells.run_until(place, &ready, "OK");
        }
        shells.run_until(0, tls.command("redis-cli"), "PONG");
        shells.run_until(0, &format!("{client} GET kept"), "safe");
        assert_ne!(shells.run(0, page.command("redis-cli")), "PONG");
    });
    tls.check_complete(&[]);
}
