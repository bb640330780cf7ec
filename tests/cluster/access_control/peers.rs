//! Peer authentication.

use std::fs;
use std::net::TcpStream;
use std::sync::{Arc, Mutex};

use support::client::{Client, Value};
use support::cluster::{Cluster, Layout, Node, check_same_digests, start_first, start_node};
use support::permit;
use support::process::{PEER_PORT_OFFSET, binary, free_ports, run_tool};
use support::wait::{self, LONG};

use crate::site::{Site, expect_logged};

const PREVIOUS: &str = "the-previous-secret";
const PRESENT: &str = "the-present-secret";

fn roll(cluster: &mut Cluster, options: &str) {
    for position in 0..cluster.nodes.len() {
        cluster.nodes[position].stop();
        cluster.restart(position, options);
        cluster.nodes[position].wait_ready();
        write_through_all(cluster);
    }
}

fn set_on_all(cluster: &Cluster, name: &str, value: &str) {
    for node in &cluster.nodes {
        let words = ["CONFIG", "SET", name, value].map(str::as_bytes);
        assert_eq!(node.client().call_argv(&words), Value::ok());
        write_through_all(cluster);
    }
}

fn write_through_all(cluster: &Cluster) {
    for node in &cluster.nodes {
        let reply = node.client().call("INCR n");
        assert!(matches!(reply, Value::Integer(_)), "{reply:?}");
    }
}

/// Starts a node that tries to join, and waits until it reports why it was rejected.
fn expect_kept_out(cluster: &Cluster, options: &str, words: &str) {
    let join = format!("--join 127.0.0.1:{} {options}", cluster.nodes[0].port);
    let outsider = start_node(free_ports(1), &join);
    expect_logged(|| outsider.complaints(), words);
    assert_eq!(cluster.nodes[0].info("raft_num_nodes").unwrap(), "3");
}

#[test]
fn a_secret_is_switched_on_and_rotated_in_a_running_cluster() {
    let mut cluster = Cluster::start(Layout::Folded);
    roll(&mut cluster, &format!("--cluster-secret {PREVIOUS} --cluster-auth optional"));
    roll(&mut cluster, &format!("--cluster-secret {PREVIOUS} --slowlog-log-slower-than 0"));
    for secrets in [&format!("{PREVIOUS} {PRESENT}"), &format!("{PRESENT} {PREVIOUS}"), PRESENT] {
        set_on_all(&cluster, "cluster-secret", secrets);
    }
    assert_eq!(cluster.client(0).call("GET n").text(), "45");
    check_same_digests(&cluster, &[0, 1, 2]);
    let node = &cluster.nodes[0];
    expect_kept_out(&cluster, "", "NOPERM only a node");
    expect_logged(|| node.log(), "did not authenticate as a node");
    expect_kept_out(
        &cluster,
        &format!("--cluster-secret {PREVIOUS}"),
        "a different cluster-secret",
    );
    expect_logged(|| node.log(), "a different cluster-secret");
    assert_eq!(node.info("cluster_proof").unwrap(), "secret");
    let mut shown =
        node.log() + &fs::read_to_string(format!("/proc/{}/cmdline", node.pid())).unwrap();
    for command in ["INFO everything", "CONFIG GET *", "SLOWLOG GET -1"] {
        shown += &crate::site::cli(&format!("-p {} {command}", node.port));
    }
    assert!(!shown.contains(PREVIOUS) && !shown.contains(PRESENT), "{shown}");
}

#[test]
fn an_authority_is_switched_on_and_rotated_in_a_running_cluster() {
    let (previous, present) = (Site::new(), Site::new());
    let mut cluster = Cluster::start(Layout::Folded);
    roll(&mut cluster, &format!("{} --tls-cluster yes --cluster-auth optional", previous.files()));
    set_on_all(&cluster, "cluster-auth", "required");
    present.shell(&format!("cat ca.crt {}/ca.crt >both.crt", previous.folder));
    let both = format!("{}/both.crt", present.folder);
    set_on_all(&cluster, "tls-ca-cert-file", &both);
    let trusting =
        |site: &Site| format!("{} --tls-cluster yes --tls-ca-cert-file {both}", site.files());
    roll(&mut cluster, &trusting(&present));
    set_on_all(&cluster, "tls-ca-cert-file", &format!("{}/ca.crt", present.folder));
    assert_eq!(cluster.client(0).call("GET n").text(), "45");
    expect_kept_out(&cluster, &trusting(&previous), "not admitted yet");
    expect_logged(|| cluster.nodes[0].log(), "unknown authority");
}

#[test]
fn a_member_with_a_revoked_secret_is_cut_off_and_does_not_bootstrap() {
    let mut cluster = Cluster::start_with(Layout::Folded, &format!("--cluster-secret {PREVIOUS}"));
    for position in [1, 2] {
        let set = format!("CONFIG SET cluster-secret {PRESENT}");
        assert_eq!(cluster.client(position).call(&set), Value::ok());
    }
    expect_logged(|| cluster.nodes[0].log(), "a different cluster-secret");
    assert_eq!(cluster.client(1).call("SET k v"), Value::ok());
    assert_eq!(cluster.client(0).call("RAFT.DEBUG EXEC GET k"), Value::Null);
    cluster.nodes[0].kill();
    let again = start_node(cluster.nodes[0].port, "--init");
    expect_logged(|| again.complaints(), "lists this node as a member");
}

/// A machine is reused: a node of a new cluster takes the address of a member of an old one.
#[test]
fn the_cluster_port_does_not_reveal_its_ids() {
    let mut old = Cluster::start(Layout::Folded);
    old[2].kill();
    // Otherwise the new process would hear of their cluster, and rejoin it.
    old[..2].iter().for_each(|node| node.pause());
    old[2].options = "--init-now --requirepass a-long-password".to_owned();
    old[2].start();
    let mut client = old.client(2);
    assert_eq!(client.call("AUTH a-long-password"), Value::ok());
    client.wait_for("raft_state", "up");
    let id = client.info("raft_dbid").unwrap();
    old[..2].iter().for_each(|node| node.resume());
    for node in &old[..2] {
        node.wait_for_log("refused this node: the two nodes belong to different clusters");
        assert!(!node.log().contains(&id));
    }
    assert!(!old[2].log().contains(&old[0].cluster_id()));
}

#[test]
fn only_an_admission_contains_the_cluster_key() {
    let cluster =
        Cluster::start_with(Layout::Folded, "--loglevel debug --slowlog-log-slower-than 0");
    let leader = &cluster[cluster.leader()];
    leader.wait_for_level();
    let (address, boot) = (format!("127.0.0.1:{}", free_ports(1)), "7".repeat(32));
    let add = format!("RAFT.NODE ADD 0 {address} SLOT absent BOOT {boot} PEER {address} LEVEL 99");
    let mut client = leader.client();
    let admission = client.call(&add);
    let key = admission.elements()[3].elements();
    assert_eq!(key.len(), 3);

    let site = Site::new();
    site.shell(&format!("redis-cli -p {} --rdb dump.rdb", leader.port));
    let mut shown = fs::read(format!("{}/dump.rdb", site.folder)).unwrap();
    for node in cluster.iter() {
        shown.extend(node.log().bytes());
        for command in ["INFO everything", "CONFIG GET *", "SLOWLOG GET -1", "RAFT.CLUSTER STATE"] {
            shown.extend(crate::site::cli(&format!("-p {} {command}", node.port)).bytes());
        }
    }
    for part in key.iter().map(|part| part.text().parse::<u64>().unwrap()) {
        let texts = [format!("{part}"), format!("{part:x}")].map(String::into_bytes);
        for form in texts.into_iter().chain([part.to_le_bytes(), part.to_be_bytes()].map(Vec::from))
        {
            assert!(!shown.windows(form.len()).any(|window| window == form));
        }
    }
    assert_eq!(client.call("ACL SETUSER app on >secret ~* &* +@all -@admin"), Value::ok());
    assert_eq!(client.call("AUTH app secret"), Value::ok());
    assert!(client.call(&add).text().starts_with("NOPERM"));
    let script = format!("return redis.call('{}')", add.replace(' ', "', '"));
    assert!(matches!(client.call_argv(&[b"EVAL", script.as_bytes(), b"0"]), Value::Error(_)));
}

#[test]
fn a_node_whose_credentials_are_rejected_names_the_cause_and_the_fix() {
    let (_permit, member) = (permit::light(), free_ports(2));
    let (secret, open) = (format!("--cluster-secret {PRESENT}"), member + 1);
    let _member = start_first(member, &format!("{secret} --requirepass word"));
    let _open = start_first(open, "--requirepass word");
    let (other, same) = (format!("--cluster-secret {PREVIOUS}"), "the same cluster-secret");
    let optional = format!("--masterauth word {other} --cluster-auth optional");
    let cases = [
        (member, format!("--masterauth word {other}"), "a different cluster-secret", same),
        (member, "--masterauth word".into(), "requires peer authentication", "cluster-secret, or"),
        (member, optional, "rejected this node's cluster-secret", "the same one"),
        (open, secret.clone(), "may lack TLS or a cluster-secret", same),
        (open, String::new(), "requires a password", "the cluster's requirepass"),
        (open, "--masterauth x".into(), "rejected this node's password", "masterauth"),
    ];
    for (target, options, cause, fix) in cases {
        let first = free_ports(2);
        let roles = [
            (first, format!("--join 127.0.0.1:{target}")),
            (first + 1, format!("--peers 127.0.0.1:{target},127.0.0.1:{}", first + 1)),
        ];
        let nodes =
            roles.map(|(port, role)| (port, start_node(port, &format!("{role} {options}"))));
        for (port, node) in nodes {
            let info = || Some(Client::try_connect(port).ok()?.call("INFO raft").text());
            let status = || Some(run_tool(&binary(), &format!("status 127.0.0.1:{port}")).1);
            let log = || Some(node.complaints());
            for text in [&info as &dyn Fn() -> Option<String>, &status, &log] {
                wait::until_true(&format!("'{cause}' and '{fix}' with {options}"), LONG, || {
                    text().is_some_and(|text| text.contains(cause) && text.contains(fix))
                });
            }
        }
    }
    // The secret alone is enough.
    let port = free_ports(1);
    let joiner = start_node(port, &format!("--join 127.0.0.1:{member} {secret}"));
    Node::new(port, joiner).wait_for_log("state is now up");
}

#[test]
fn a_node_joins_through_tls_and_a_password_while_the_cluster_is_at_maxclients() {
    let (_permit, site) = (permit::light(), Site::new());
    for proof in ["", "--tls-cluster yes"] {
        let first = free_ports(2);
        let _founder = site.start(first, &format!("--requirepass word {proof}"));
        site.bootstrap(first, "--no-auth-warning -a word");
        site.expect(first, "--no-auth-warning -a word SET k v", "OK");
        let mut admin = site.client(first);
        admin.call(&["AUTH", "word"]).unwrap();
        admin.call(&["CONFIG", "SET", "maxclients", "1"]).unwrap();
        // These never begin their handshakes.
        let connect = |_| TcpStream::connect(("127.0.0.1", first)).unwrap();
        let _silent: Vec<_> = (0..100).map(connect).collect();
        let join = format!("--join 127.0.0.1:{first} --requirepass word {proof}");
        let _second = site.start(first + 1, &join);
        site.expect(first + 1, "--no-auth-warning -a word GET k", "v");
        let tls = site.reach(first).replace(&format!("-p {first}"), "");
        let status = format!("status 127.0.0.1:{first} -a word{tls}");
        wait::until_true("mayfly status", LONG, || {
            run_tool(&binary(), &status).1.contains("leader")
        });
        wait::until_true("the error for an ordinary client", LONG, || {
            site.cli(first, "PING").contains("ERR max number of clients reached")
        });
    }
}

#[test]
fn nothing_crosses_the_network_in_the_clear() {
    let (_permit, site) = (permit::light(), Site::new());
    site.shell(&format!("echo {PRESENT} >secret"));
    let secret = format!("--cluster-secret-file {}/secret", site.folder);
    // Without a secret or TLS everything is visible, which shows that the taps work.
    for lock in ["", &secret, &format!("{} --tls-cluster yes", site.files())] {
        let (first, seen) = (free_ports(4), Arc::<Mutex<Vec<u8>>>::default());
        let start = |port: u16, role: &str| {
            let [client, peer] = [port, port + PEER_PORT_OFFSET].map(|port| {
                let seen = Arc::clone(&seen);
                support::proxy::forward(port + 2, port, move |it| seen.lock().unwrap().extend(it));
                port + 2
            });
            let options = format!("{role} --announce-address 127.0.0.1:{client}@{peer} {lock}");
            let node = if role.is_empty() {
                start_first(port, &options)
            } else {
                Node::launch(port, &options)
            };
            node.wait_for("raft_state", "up");
            node
        };
        let first_node = start(first, "");
        first_node.client().call("SET early in-a-snapshot");
        first_node.client().call("RAFT.DEBUG COMPACT");
        let second = start(first + 1, &format!("--join 127.0.0.1:{}", first + 2));
        assert_eq!(second.client().call("SET early in-the-log GET").text(), "in-a-snapshot");
        let seen = String::from_utf8_lossy(&seen.lock().unwrap()).into_owned();
        for text in ["early", "in-a-snapshot", "in-the-log", "RAFT.NODE"] {
            assert_eq!(seen.contains(text), lock.is_empty(), "{text} with '{lock}'");
        }
        assert!(!seen.contains(PRESENT));
    }
}
