//! Runs commands from RedisRaft's docs and tests and from Prez's page, with this server's name
//! substituted. Each works as written, or the node says what is unsupported.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};

use rustix::process::Signal;
use support::scratch::Scratch;

use crate::client::{Client, Value};
use crate::cluster::{Node, start_node};
use crate::permit;
use crate::process::{PEER_PORT_OFFSET, Process, binary, free_ports};
use crate::wait::{self, LONG};

/// The name and value pairs of a reply.
fn pairs(reply: Value) -> Vec<(String, String)> {
    let Value::Array(items) = reply else { panic!("{reply:?}") };
    items.chunks(2).map(|pair| (pair[0].text(), pair[1].text())).collect()
}

/// The warnings in a log, and the lines among them that list settings without effect.
fn remarks(log: &str) -> (Vec<&str>, Vec<&str>) {
    let warnings =
        log.lines().filter(|line| line.contains(" warning ") && line.contains(" is ignored: "));
    let summaries = log.lines().filter(|line| line.contains("have no effect in Mayfly: "));
    (warnings.collect(), summaries.collect())
}

/// Forms a cluster of the three nodes as on RedisRaft's pages, and checks the replies that they
/// show.
fn form(ports: [u16; 3]) -> [Client; 3] {
    let mut clients = ports.map(Client::wait_for_port);
    let created = clients[0].call("RAFT.CLUSTER INIT").text();
    assert!(created.starts_with("OK ") && created.len() == 35, "{created}");
    for client in &mut clients[1..] {
        let joined = client.call(&format!("RAFT.CLUSTER JOIN localhost:{}", ports[0]));
        assert_eq!(joined, Value::ok());
    }
    for client in &mut clients {
        assert_eq!(client.call("RAFT.WAIT_READY 25000"), Value::ok());
    }
    let told = clients[1].call("RAFT.INFO").text();
    for field in ["\nstate:up\r", "\nrole:follower\r", "\nis_voting:yes\r", "\nnum_nodes:3\r"] {
        assert!(told.contains(field), "{field}: {told}");
    }
    let first = clients[1].info("raft_node1").unwrap();
    assert!(first.contains(&format!(",port={},", ports[0])), "the port of clients: {first}");
    assert_eq!(clients[2].call("SET key value"), Value::ok());
    assert_eq!(clients[0].call("GET key"), Value::bulk("value"));
    clients
}

#[test]
fn redisrafts_deployment_guide_forms_a_cluster() {
    let _permit = permit::light();
    let first = free_ports(3);
    let ports = [first, first + 1, first + 2];
    // An older edition of the page has the settings after the module, the newer one has them as
    // options.
    let settings = |port: u16| match port - first {
        0 => format!("raft-log-filename=raftlog1.db addr=127.0.0.1:{port}"),
        1 => format!("raft-log-filename raftlog2.db addr 127.0.0.1:{port}"),
        _ => format!("--raft.log-filename raftlog3.db --raft.addr 127.0.0.1:{port}"),
    };
    let nodes = ports.map(|port| {
        let module = format!("--loadmodule /opt/redisraft.so {}", settings(port));
        start_node(port, &format!("--bind 127.0.0.1 --dbfilename raft1.rdb {module}"))
    });
    form(ports);
    for node in &nodes {
        let log = node.complaints();
        let (warnings, summaries) = remarks(&log);
        assert_eq!(warnings, [""; 0]);
        let [summary] = summaries[..] else { panic!("{log}") };
        assert!(summary.ends_with(": dbfilename, raft.log-filename"), "{summary}");
    }
}

#[test]
fn redisrafts_parameters_are_known_by_their_old_names() {
    let _permit = permit::light();
    let port = free_ports(1);
    let _node = start_node(port, "--init");
    let mut client = Client::wait_for_port(port);
    for (name, value) in [
        ("id", "0"),
        ("raft-log-filename", "redisraft.db"),
        ("raft-interval", "100"),
        ("raft-log-max-file-size", "128000000"),
        ("raft-log-fsync", "no"),
        ("quorum-reads", "yes"),
        ("raftize-all-commands", "yes"),
    ] {
        let reported = pairs(client.call(&format!("RAFT.CONFIG GET {name}")));
        assert_eq!(reported, [(name.to_owned(), value.to_owned())]);
    }
    for (line, answer) in [
        ("raft-interval 50", "OK"),
        ("raft-log-max-file-size 64000000", "OK"),
        ("raft-log-fsync no", "OK"),
        ("raftize-all-commands yes", "OK"),
        ("raft-log-filename x.db", "ERR 'raft-log-filename' only supported at load time"),
        (
            "raft-log-fsync yes",
            "ERR invalid 'raft-log-fsync' value: only the value 'no' is supported",
        ),
        ("request-timeout 250", "ERR invalid 'request-timeout' value: raft.election-timeout must"),
        ("election-timeout 500", "OK"),
        ("request-timeout 250", "OK"),
    ] {
        let reported = client.call(&format!("RAFT.CONFIG SET {line}")).text();
        assert!(reported.starts_with(answer), "{line}: {reported}");
    }
    assert_eq!(client.call("RAFT.WAIT_READY 10000").text(), "OK");
    for (id, refusal) in [("x", "ERR invalid target node id"), ("4711", "ERR invalid node id")] {
        assert_eq!(client.call(&format!("RAFT.TRANSFER_LEADER {id}")).text(), refusal);
    }
}

#[test]
fn redisrafts_tests_start_a_node() {
    let _permit = permit::light();
    let first = free_ports(2);
    let node = |port: u16| {
        let id = port - first + 1;
        start_node(
            port,
            &format!(
                "--bind 127.0.0.1 --dir /nowhere/1 --dbfilename redis{id}.rdb --loglevel debug \
                 --requirepass foo --maxmemory 1gb --loadmodule /opt/redisraft.so \
                 --raft.response-timeout 5000 --raft.cluster-password foo --raft.id {id} \
                 --raft.addr localhost:{port} --raft.log-filename redis{id}.db \
                 --raft.log-fsync no --raft.loglevel notice --raft.trace off --raft.tls-enabled no"
            ),
        )
    };
    let nodes = [node(first), node(first + 1)];
    let mut clients = [first, first + 1].map(Client::wait_for_port);
    for client in &mut clients {
        assert_eq!(client.call("AUTH foo"), Value::ok());
    }
    assert!(clients[0].call("RAFT.CLUSTER init").text().starts_with("OK "));
    assert_eq!(clients[1].call(&format!("RAFT.CLUSTER join localhost:{first}")), Value::ok());
    assert_eq!(clients[1].call("RAFT.WAIT_READY 25000"), Value::ok());
    let log = nodes[0].complaints();
    let (warnings, summaries) = remarks(&log);
    assert_eq!(summaries.len(), 1, "{log}");
    let [warning] = warnings[..] else { panic!("{log}") };
    assert!(warning.contains("raft.id is ignored: the cluster"), "{warning}");
}

#[test]
fn prezs_page_forms_a_cluster() {
    let _permit = permit::light();
    let folder = Scratch::folder("prez");
    // As on the page, the cluster ports lie above the client ports, here by 5.
    let first = free_ports(10);
    let ports = first..first + 5;
    let list: String =
        ports.clone().map(|it| format!("node-{it} 127.0.0.1:{}\n", it + 5)).collect();
    let nodes: Vec<Process> = ports
        .clone()
        .map(|port| {
            let own = folder.join(port.to_string());
            fs::create_dir_all(&own).unwrap();
            fs::write(own.join("nodes.conf"), &list).unwrap();
            let text = format!(
                "name node-{port}\nport {port}\ncluster-port {}\ncluster-config-file nodes.conf\n\
                 cluster-node-timeout 5000\nloglevel debug\n",
                port + 5
            );
            fs::write(own.join("prez.conf"), text).unwrap();
            let line = format!("--chdir={} {} node ./prez.conf", own.display(), binary());
            Process::start("env", &line)
        })
        .collect();
    let mut clients: Vec<Client> = ports.map(Client::wait_for_port).collect();
    for client in &mut clients {
        client.wait_for_reply("SET key value", &Value::ok());
        assert_eq!(client.call("GET key"), Value::bulk("value"));
    }
    let log = nodes[0].complaints();
    assert!(log.contains("have no effect in Mayfly: cluster-node-timeout"), "{log}");
}

#[test]
fn nodes_are_reached_by_published_ports() {
    let _permit = permit::light();
    // Each node's bound port, followed by the ports that it announces to clients and peers.
    let first = free_ports(9);
    let bound = [first, first + 3, first + 6];
    let list = bound.map(|port| format!("127.0.0.1:{}", port + 1)).join(",");
    let announced = |port: u16| match port == first {
        // One node gets the same settings under Redis's names.
        true => format!(
            "--cluster-announce-ip 127.0.0.1 --cluster-announce-port {} \
             --cluster-announce-bus-port {}",
            port + 1,
            port + 2
        ),
        false => format!("--announce-address 127.0.0.1:{}@{}", port + 1, port + 2),
    };
    for port in bound {
        support::proxy::forward(port + 1, port, |_| {});
        support::proxy::forward(port + 2, port + PEER_PORT_OFFSET, |_| {});
    }
    let _nodes = bound.map(|port| {
        start_node(port, &format!("{} --peers {list} --cluster-enabled yes", announced(port)))
    });
    for port in bound {
        // Until the node listens, the published port closes the connections that it has accepted.
        let mut client = wait::until("a cluster", LONG, || {
            let mut client = Client::try_connect(port + 1).ok()?;
            (client.try_call("SET key value").ok()? == Value::ok()).then_some(client)
        });
        let nodes = client.call("CLUSTER NODES").text();
        for port in bound {
            let place = format!(" 127.0.0.1:{}@{} ", port + 1, port + 2);
            assert!(nodes.contains(&place), "{place}: {nodes}");
        }
    }
}

#[test]
fn a_port_that_is_taken_for_a_moment_is_waited_for() {
    let _permit = permit::light();
    let port = free_ports(1);
    for taken in [port, port + PEER_PORT_OFFSET] {
        // The kernel frees the previous node's ports shortly after it exits.
        let bind = || TcpListener::bind((Ipv4Addr::LOCALHOST, taken)).ok();
        let listener = wait::until("a free port", LONG, bind);
        let node = Node::new(port, start_node(port, "--init"));
        node.wait_for_log(&format!("port {taken} is in use; trying again"));
        drop(listener);
        // Until then, a connection may reach a listener that is about to close: that of a failed
        // attempt, or a copy of ours in a process that another test is spawning.
        node.wait_for_log("state is now joining");
        node.client().wait_for_reply("SET k v", &Value::ok());
    }
}

#[test]
fn a_stop_ends_the_wait_for_a_port() {
    let _permit = permit::light();
    let port = free_ports(1);
    let _taken = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
    let mut node = start_node(port, "--init");
    wait::until_true("it waits", LONG, || node.complaints().contains("trying again"));
    node.signal(Signal::TERM);
    node.wait("the node ends");
    assert!(!node.complaints().contains("choose another"), "{}", node.complaints());
}
