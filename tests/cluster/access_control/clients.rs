//! TLS for clients.

use std::fs;

use mayfly::client::Reply;
use rustix::process::Signal;
use support::client::Client;
use support::cluster::start_node;
use support::permit;
use support::process::{PEER_PORT_OFFSET, Process, addresses, binary, free_ports, run_tool};
use support::wait::{self, LONG};

use crate::site::{Site, cli, expect_logged};

#[test]
fn a_cluster_with_tls_alone_serves_and_heals() {
    let (_permit, site, first) = (permit::light(), Site::new(), free_ports(6));
    let ports = [first, first + 1, first + 2];
    let peers = ports.map(|port| format!("127.0.0.1:{port}")).join(",");
    let mode = "--tls-cluster yes --cluster-enabled yes";
    let start = |position: usize| {
        let own = ["--layout folded", "--layout split", "--io epoll"][position];
        let (port, sentinel) = (ports[position], ports[position] + 3);
        site.start(port, &format!("{mode} --peers {peers} --sentinel-port {sentinel} {own}"))
    };
    let wait_ready = || ports.map(|port| site.expect(port, "RAFT.WAIT_READY 1000", "OK"));
    let mut nodes = [0, 1, 2].map(start);
    wait_ready();
    for port in ports {
        let load = format!("{} -q -t incr -n 3200 -c 10 -P 16", site.reach(port));
        assert!(run_tool("redis-benchmark", &load).0);
    }
    let python = concat!(env!("CARGO_MANIFEST_DIR"), "/target/python/bin/python3");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/access_control/redis_py.py");
    let (has_passed, text) = run_tool(python, &format!("-B {script} {} {first}", site.folder));
    assert!(has_passed, "{text}");
    let mut count: i64 = site.cli(first, "GET counter:__rand_int__").parse().unwrap();
    assert!(count >= 9600, "{count}");
    for (position, signal) in [(0, Signal::KILL), (1, Signal::KILL), (2, Signal::TERM)] {
        ports.iter().for_each(|port| drop(site.cli(*port, "RAFT.DEBUG COMPACT")));
        wait::until_true("the node leads", LONG, || {
            site.cli(ports[position], "CLUSTER FAILOVER");
            site.cli(ports[position], "INFO raft").contains("raft_role:leader")
        });
        let mut client = site.client(ports[(position + 1) % 3]);
        nodes[position].signal(signal);
        nodes[position].wait("its end");
        count += 1;
        assert_eq!(client.call(&["INCR", "counter:__rand_int__"]).unwrap(), Reply::Integer(count));
        nodes[position] = start(position);
        wait_ready();
    }
    site.expect(first, "STRLEN long", "5000000");
}

#[test]
fn unauthenticated_peers_are_logged_and_get_no_answer() {
    let (_permit, site, other, port) = (permit::light(), Site::new(), Site::new(), free_ports(2));
    let node = site.start(port, &format!("--init-now --tls-cluster yes --port {}", port + 1));
    let logged = |words| expect_logged(|| node.complaints(), words);
    site.expect(port, "PING", "PONG");
    let half_open = |port| {
        let mut caller = Client::connect(port);
        caller.send(&[22, 3, 1, 2, 0, 1]).unwrap();
        caller
    };
    let flood: Vec<_> =
        [port, port + PEER_PORT_OFFSET].repeat(200).into_iter().map(half_open).collect();
    for (arguments, words) in [
        (format!("-p {port}"), "plaintext to a TLS port"),
        (site.reach(port + 1), "TLS on a plaintext port"),
        (format!("-p {port} --tls --insecure"), "presented no certificate"),
        (other.reach(port) + " --insecure", "unknown authority"),
        (other.reach(port), "with TLS alert UnknownCA"),
        (site.reach(port + PEER_PORT_OFFSET), "did not authenticate as a node"),
    ] {
        assert_ne!(cli(&format!("{arguments} SET stranger in")), "OK");
        logged(words);
    }
    assert!(site.cli(port, "RAFT.CLUSTER STATE").starts_with("NOPERM only a node"));
    assert_eq!(cli(&format!("-p {} DBSIZE", port + 1)), "0");
    for mut caller in flood {
        assert_eq!(caller.read_to_end(), b"");
    }
    logged("handshake timed out");
    assert!(node.complaints().lines().count() < 50, "{}", node.complaints());
}

#[test]
fn certificates_are_exchanged_under_open_connections() {
    let (_permit, site, port) = (permit::light(), Site::new(), free_ports(1));
    let node = site.start(port, "--init-now");
    site.expect(port, "PING", "PONG");
    let mut client = site.client(port);
    let mut set = |name, value: &str| client.call(&["CONFIG", "SET", name, value]).unwrap();
    let ok = Reply::Simple("OK".to_owned());
    let refused = format!("{:?}", set("tls-key-file", &format!("{}/ca.key", site.folder)));
    assert!(refused.contains("Unable to update TLS configuration"), "{refused}");
    assert!(format!("{:?}", set("tls-port", "1")).contains("immutable"));
    let next = [Site::new(), Site::new(), Site::new()];
    let install = |next: &Site| next.shell(&format!("cp ca.crt node.* {}", site.folder));
    install(&next[0]);
    node.signal(Signal::HUP);
    next[0].expect(port, "PING", "PONG");
    install(&next[1]);
    assert_eq!(set("tls-cert-file", &format!("{}/node.crt", site.folder)), ok);
    assert_eq!(next[1].cli(port, "PING"), "PONG");
    assert_eq!(set("tls-auto-reload-interval", "1"), ok);
    install(&next[2]);
    next[2].expect(port, "PING", "PONG");
    assert_ne!(next[1].cli(port, "--insecure PING"), "PONG");
    assert_eq!(set("tls-ciphersuites", "TLS_CHACHA20_POLY1305_SHA256"), ok);
    assert_ne!(next[2].cli(port, "--tls-ciphersuites TLS_AES_128_GCM_SHA256 PING"), "PONG");
    assert_eq!(set("tls-protocols", "TLSv1.2"), ok);
    assert_eq!(next[2].cli(port, "--tls-ciphersuites TLS_AES_128_GCM_SHA256 PING"), "PONG");
}

#[test]
fn a_certificate_names_the_user() {
    let (_permit, site, port) = (permit::light(), Site::new(), free_ports(1));
    let _node = site.start(port, "--init-now --requirepass word --tls-auth-clients-user CN");
    for (rules, reply) in
        [("other on +@all", "NOAUTH"), ("client on +@all", "client"), ("client off", "NOAUTH")]
    {
        site.expect(port, &format!("-a word --no-auth-warning ACL SETUSER {rules}"), "OK");
        wait::until_true(rules, LONG, || site.cli(port, "ACL WHOAMI").starts_with(reply));
    }
}

/// Password-protected RSA keys, X.509 v1 certificates without names, and a self-signed certificate.
#[test]
fn the_certificates_of_usual_guides_work() {
    let (_permit, site, other, port) = (permit::light(), Site::new(), Site::new(), free_ports(4));
    let guide = "openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.crt -subj /CN=ca
        openssl req -newkey rsa:2048 -passout pass:sesame -keyout node.key -subj /CN=node |
            openssl x509 -req -CA ca.crt -CAkey ca.key -set_serial 2 -out node.crt
        openssl rsa -in node.key -passin pass:sesame -traditional -out client.key
        cp node.crt client.crt; mkdir trusted; cp ca.crt trusted";
    site.shell(guide);
    other.shell(guide);
    let without_password = format!("node --port 0 --tls-port {port} {}", site.files());
    let (_, text) = run_tool(&binary(), &without_password);
    assert!(text.contains("node.key: the key's password is missing or wrong"), "{text}");
    let first = site.start(port, "--tls-cluster yes --tls-key-file-pass sesame");
    site.bootstrap(port, "");
    let own = "--tls-cert-file @/ca.crt --tls-key-file @/ca.key --tls-ca-cert-dir @/trusted"
        .replace('@', &site.folder);
    let join = format!("--tls-port {} --tls-cluster yes --join 127.0.0.1:{port}", port + 1);
    let _second = start_node(0, &format!("{own} {join} --tls-protocols TLSv1.2"));
    site.expect(port + 1, "SET k v", "OK");
    assert_ne!(other.cli(port, "--insecure GET k"), "v");
    expect_logged(|| first.complaints(), "unknown authority");
    let listed = fs::read_to_string(format!("/proc/{}/cmdline", first.pid())).unwrap();
    assert!(listed.contains("--tls-key-file-pass\0******\0"), "{listed}");

    let options = format!("--port 0 --bind 127.0.0.1 --save '' --tls-port {}", port + 2);
    let options = format!("{options} {} --tls-key-file-pass sesame", site.files());
    let _redis = Process::start("redis-server", &options);
    site.expect(port + 2, "PING", "PONG");
    assert_eq!(site.cli(port, &format!("MIGRATE 127.0.0.1 {} k 0 20000", port + 2)), "OK");
    assert_eq!(site.cli(port + 2, "GET k"), "v");
}

#[test]
fn a_port_of_the_wrong_kind_is_named() {
    let (_permit, site, port) = (permit::light(), Site::new(), free_ports(4));
    let _node = site.start(port, &format!("--init-now --port {}", port + 1));
    site.expect(port, "PING", "PONG");
    for (arguments, words) in [
        (format!("{port}"), "it accepts only TLS on this port; try --tls"),
        (format!("{port} -a word"), "it accepts only TLS on this port; try --tls"),
        (format!("{} --insecure", port + 1), "it does not use TLS on this port; try without"),
    ] {
        let (_, text) = run_tool(&binary(), &format!("status -t 60 127.0.0.1:{arguments}"));
        assert!(text.contains(words), "{text}");
    }
    let plain = start_node(port + 2, &format!("--join 127.0.0.1:{port}"));
    let secure = site.start(port + 3, &format!("--join 127.0.0.1:{}", port + 1));
    expect_logged(|| plain.complaints(), "it accepts only TLS on this port; give this node");
    expect_logged(|| secure.complaints(), "it does not use TLS on this port; give this node");
}

#[test]
fn certificates_that_need_attention_are_logged() {
    let (_permit, site, other, port) = (permit::light(), Site::new(), Site::new(), free_ports(1));
    site.shell(&format!("mkdir trusted; cp {}/ca.crt trusted/other.crt.old", other.folder));
    let node = site.start(port, &format!("--init-now --tls-ca-cert-dir {}/trusted", site.folder));
    let logged = |words| wait::until_true(words, LONG, || node.complaints().contains(words));
    logged("other.crt.old: tls-ca-cert-dir ignores this file");
    assert!(!node.complaints().contains("expire"), "{}", node.complaints());
    site.shell("openssl x509 -in ca.crt -signkey ca.key -days -1 -out ca.crt");
    node.signal(Signal::HUP);
    logged("ca.crt: a certificate expired on");
    assert_eq!(node.complaints().matches("ignores this file").count(), 1);
}

#[test]
fn cluster_clients_get_the_ports_of_their_own_kind_and_all_zones() {
    let (site, _permit) = (Site::new(), permit::light());
    for (is_sharded, tls_cluster) in [(true, "no"), (true, "yes"), (false, "no")] {
        let first = free_ports(4);
        let (plain, tls) = ([first, first + 1], [first + 2, first + 3]);
        let all = addresses(if tls_cluster == "yes" { &tls } else { &plain });
        let _nodes = [0, 1].map(|at| {
            let start = match is_sharded {
                true => format!("--init --shard {at} --initial-shards 0,1 --shard-seeds {all}"),
                false => format!("--peers {all} --cluster-enabled yes"),
            };
            let own = format!("--tls-port {} --availability-zone zone{at}", tls[at]);
            start_node(
                plain[at],
                &format!("{start} {own} --tls-cluster {tls_cluster} {}", site.files()),
            )
        });
        wait::until_true("all zones", LONG, || {
            let slots = site.cli(tls[0], "CLUSTER SLOTS");
            slots.contains("zone0") && slots.contains("zone1")
        });
        for (ports, reach) in [(plain, format!("-p {first}")), (tls, site.reach(tls[0]))] {
            let call = |command| cli(&format!("{reach} {command}"));
            for port in ports {
                assert!(call("CLUSTER SLOTS").contains(&format!("127.0.0.1\n{port}\n")));
                assert!(call("CLUSTER NODES").contains(&format!("127.0.0.1:{port}@")));
            }
            let both = format!("port\n{}\ntls-port\n{}\n", plain[1], tls[1]);
            assert!(call("CLUSTER SHARDS").contains(&both));
            let moved = format!("MOVED 15495 127.0.0.1:{}", ports[1]);
            wait::until_true(&moved, LONG, || {
                call("SET a 1") == if is_sharded { &moved } else { "OK" }
            });
        }
    }
}
