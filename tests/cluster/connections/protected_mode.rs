//! Protected mode: remote clients while no password is set. Needs root and `ip`.

use std::net::Ipv4Addr;

use support::scratch::Scratch;

use crate::namespaces::Namespaces;
use crate::permit;
use crate::process::{Process, binary, run_tool};
use crate::wait::{self, LONG};

const PORT: u16 = 21_000;
const DENIED: &str = "DENIED Redis is running in protected mode";

/// The arguments of `ip` that run a node at `place`.
fn node(places: &Namespaces, place: usize, options: &str) -> String {
    let listen = format!("--layout folded --bind {} --port {PORT}", places.address(place));
    let command = format!("netns exec {} {} node {listen}", places.name(place), binary());
    format!("{command} {options}").trim().to_owned()
}

fn expect(places: &Namespaces, place: usize, port: u16, reply: &str) {
    wait::until_true(reply, LONG, || {
        let reported = places.try_client(place, port).and_then(|mut it| it.try_call("PING").ok());
        reported.is_some_and(|reported| reported.text().starts_with(reply))
    });
}

#[test]
fn remote_clients_need_a_password_unless_protected_mode_is_off() {
    let _permit = permit::light();
    let Some(places) = Namespaces::new(Ipv4Addr::new(10, 91, 0, 1), 3) else { return };
    let warning = "no password is set: anyone who can reach";
    for (place, options, reply, warns) in [
        (0, "--protected-mode no", "PONG", true),
        (1, "", DENIED, false),
        (2, "--requirepass pw", "NOAUTH Authentication required.", false),
    ] {
        let options = format!("--init-now --sentinel-port {} {options}", PORT + 1);
        let node = Process::start("ip", &node(&places, place, &options));
        expect(&places, place, PORT, reply);
        expect(&places, place, PORT + 1, reply);
        assert_eq!(node.complaints().contains(warning), warns, "{options}");
    }
}

#[test]
fn a_node_that_would_refuse_the_peers_or_clients_of_its_cluster_exits() {
    let _permit = permit::light();
    let Some(places) = Namespaces::new(Ipv4Addr::new(10, 91, 0, 1), 2) else { return };
    let secret = "--cluster-secret 0123456789abcdef";
    let open = format!("--init-now --protected-mode no {secret}");
    let _first = Process::start("ip", &node(&places, 0, &open));
    expect(&places, 0, PORT, "PONG");
    for options in ["", "--dry-run", secret, &format!("{secret} --dry-run")] {
        let join = format!("--join {}:{PORT} {options}", places.address(0));
        let (is_ok, text) = run_tool("timeout", &format!("60 ip {}", node(&places, 1, &join)));
        assert!(!is_ok && text.contains("add '--protected-mode no'"), "{options}: {text}");
        assert!(text.contains("the clients"), "{options}: {text}");
    }
}

#[test]
fn other_machines_report_the_denial_and_the_nodes_own_can_set_a_password_again() {
    let _permit = permit::light();
    let Some(places) = Namespaces::new(Ipv4Addr::new(10, 91, 0, 1), 2) else { return };
    let (folder, first) = (Scratch::new("denied"), places.address(0));
    let peers = format!("--peers {first}:{PORT},{}:{PORT}", places.address(1));
    let options = format!("{peers} --requirepass pw");
    let [_first, second] = [0, 1].map(|it| Process::start("ip", &node(&places, it, &options)));
    let tool = |place, name: &str, rest: &str| {
        let command = format!("{} {name} -h {first} -p {PORT} -a pw {rest}", binary());
        run_tool("ip", &format!("netns exec {} {command}", places.name(place))).1
    };
    let dry_run = |it: &str| run_tool("ip", &node(&places, 1, &format!("{it} --dry-run"))).1;
    wait::until_true("a write", LONG, || tool(1, "call", "SET k v").trim() == "OK");
    // The last argument is empty.
    assert_eq!(tool(1, "call", "CONFIG SET requirepass ").trim(), "OK");
    for text in [tool(1, "call", "PING"), tool(1, "backup", &format!("{folder}/saved"))] {
        assert!(text.contains(DENIED), "{text}");
    }
    let text = dry_run(&format!("{peers} --masterauth pw"));
    assert!(text.contains("protected mode refuses"), "{text}");

    assert!(tool(0, "call", "CONFIG SET requirepass pw").contains("OK"));
    assert_eq!(tool(1, "call", "GET k").trim(), "v");

    assert_eq!(tool(1, "call", "CONFIG SET requirepass ").trim(), "OK");
    drop(second);
    let text = dry_run(&options);
    assert!(text.contains("protected mode refuses") && !text.contains("secret"), "{text}");
    let second = Process::start("ip", &node(&places, 1, &options));
    wait::until_true("the cause", LONG, || second.complaints().contains("protected mode refuses"));
}

#[test]
fn peers_with_a_secret_and_clients_with_a_certificate_pass() {
    let _permit = permit::light();
    let Some(places) = Namespaces::new(Ipv4Addr::new(10, 91, 0, 1), 2) else { return };
    let (folder, first) = (Scratch::new("protected-mode"), places.address(0));
    assert!(run_tool(&binary(), &format!("certificates --out {folder} --host {first}")).0);
    let common = format!(
        "--peers {first}:{PORT},{}:{PORT} --cluster-secret 0123456789abcdef --tls-port 21001 \
         --tls-cert-file {folder}/node.crt --tls-key-file {folder}/node.key \
         --tls-ca-cert-file {folder}/ca.crt --tls-auth-clients optional",
        places.address(1)
    );
    let _nodes = [0, 1].map(|place| Process::start("ip", &node(&places, place, &common)));
    let set = |options: &str| {
        let call = format!("call -h {first} -p 21001 --cacert {folder}/ca.crt{options} SET k v");
        run_tool("ip", &format!("netns exec {} {} {call}", places.name(1), binary())).1
    };
    let certificate = format!(" --cert {folder}/client.crt --key {folder}/client.key");
    wait::until_true("a write", LONG, || set(&certificate).trim() == "OK");
    assert!(set("").contains("protected mode"), "{}", set(""));
    expect(&places, 0, PORT, DENIED);
}

#[test]
fn a_local_cluster_that_listens_for_other_machines_generates_a_password() {
    let _permit = permit::light();
    let Some(places) = Namespaces::new(Ipv4Addr::new(10, 91, 0, 1), 1) else { return };
    let options = format!("local --nodes 2 --bind 0.0.0.0 --port {PORT} --http-port 0");
    let local =
        Process::start("ip", &format!("netns exec {} {} {options}", places.name(0), binary()));
    let password = wait::until("the password", LONG, || {
        Some(local.complaints().split_once("the password is ")?.1.split_once(';')?.0.to_owned())
    });
    expect(&places, 0, PORT + 1, "NOAUTH");
    let mut client = places.try_client(0, PORT + 1).unwrap();
    assert_eq!(client.call(&format!("AUTH {password}")).text(), "OK");
}
