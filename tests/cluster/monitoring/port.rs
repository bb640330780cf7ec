//! The HTTP port: probes, access control and invalid requests.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};

use support::client::Value;
use support::cluster::start_node;
use support::permit;
use support::process::{Process, binary, free_ports, run_tool};
use support::scratch::Scratch;
use support::wait::{self, LONG};

use crate::fixtures::start;
use crate::http::{await_status, get, poll_until, send};

const GUARDED: [&str; 5] = ["/", "/metrics", "/info", "/status", "/activity"];

fn await_line(port: u16, path: &str, line: &str) {
    poll_until(line, || (await_status(port, path, 503) == format!("{line}\n")).then_some(()));
}

#[test]
fn probes_follow_the_loss_of_one_node_and_of_the_majority() {
    let (mut cluster, ports) = start(3, "--layout split --no-leader-timeout 1000");
    let id = cluster.nodes[0].id();
    cluster.nodes[0].kill();
    await_line(ports[2], "/rollz", &format!("voter {id} is not connected"));
    assert_eq!(await_status(ports[2], "/readyz", 200), "ok\n");
    cluster.restart(0, &format!("--http-port {}", ports[0]));
    await_status(ports[0], "/rollz", 200);
    await_status(ports[2], "/rollz", 200);
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    await_line(ports[2], "/readyz", "the majority is lost");
    assert_eq!(get(ports[2], "/livez", &[]).unwrap().status, 200, "it holds the last copy");
}

#[test]
fn a_suspended_voter_makes_a_restart_unsafe() {
    let (cluster, ports) = start(3, "");
    let frozen = &cluster.nodes[2];
    let (id, port) = (frozen.id(), frozen.port);
    frozen.pause();
    for (node, http) in cluster.nodes.iter().zip(&ports).take(2) {
        await_line(*http, "/rollz", &format!("voter {id} is not connected"));
        assert_ne!(node.client().call("RAFT.WAIT_READY 200"), Value::ok());
        let gone = Some(format!("{id}=127.0.0.1:{port}"));
        poll_until("the voter in INFO", || (node.info("health_voters_gone") == gone).then_some(()));
    }
    frozen.resume();
    await_status(ports[0], "/rollz", 200);
}

#[test]
fn a_node_without_a_cluster_is_alive_but_not_ready() {
    let _permit = permit::heavy();
    let (port, http) = (free_ports(1), free_ports(1));
    let _node = start_node(port, &format!("--http-port {http}"));
    await_status(http, "/livez", 200);
    await_line(http, "/readyz", "the node belongs to no cluster");
    assert!(await_status(http, "/metrics", 200).contains("\nmayfly_serves 0\n"));
    assert!(await_status(http, "/status", 200).contains("does not belong to a cluster"));
}

/// With `MAYFLY_SLOW=1`, also waits the minute that it takes for the liveness probe to fail.
#[test]
fn the_port_responds_while_the_core_is_blocked() {
    let (cluster, ports) = start(1, "--layout folded --enable-debug-command yes");
    let mut sleeper = cluster.client(0);
    sleeper.send_command("DEBUG SLEEP 200");
    await_line(ports[0], "/readyz", "the node is busy");
    assert!(await_status(ports[0], "/metrics", 200).contains("\nredis_up 0\n"));
    assert_eq!(get(ports[0], "/livez", &[]).unwrap().status, 200);
    if std::env::var_os("MAYFLY_SLOW").is_some() {
        wait::rest(LONG);
        assert!(await_status(ports[0], "/livez", 503).contains("has been unresponsive"));
    }
}

fn check_guarded(port: u16, headers: &[&str], status: u16) {
    for path in GUARDED {
        // Retry on 503, which a node returns if it has been starved of CPU for seconds.
        let response = poll_until(path, || get(port, path, headers).filter(|it| it.status != 503));
        assert_eq!(response.status, status, "{path} {headers:?}");
        assert_eq!(response.head.contains("www-authenticate: Basic"), status == 401);
    }
    assert_eq!(get(port, "/livez", headers).unwrap().status, 200);
}

#[test]
fn a_password_guards_all_but_the_probes() {
    let folder = Scratch::folder("password");
    let file = folder.write("password", "secret  \n \n");
    let (_cluster, ports) = start(1, &format!("--http-password-file {file}"));
    let right = "Authorization: Bearer secret";
    for (headers, status) in [
        (&[][..], 401),
        (&["Authorization: Bearer secre"], 401),
        (&["Authorization: Basic ???"], 401),
        (&["Authorization: Basic YW55OnNlY3JldA=="], 200),
        (&[right, "Host: node.example"], 200),
        (&[right, "Host: node.example", "Origin: http://other.example"], 403),
    ] {
        check_guarded(ports[0], headers, status);
    }
}

#[test]
fn without_a_password_the_port_shows_no_more_than_the_client_port() {
    let (cluster, ports) = start(1, "");
    for (headers, status) in [
        (&["Host: localhost:1", "Origin: http://localhost:1"][..], 200),
        (&["Host: localhost.example"], 403),
        (&["Host: localhost:1", "Origin: null"], 403),
        (&["Sec-Fetch-Site: cross-site", "Sec-Fetch-Dest: script"], 403),
        (&["Sec-Fetch-Site: cross-site", "Sec-Fetch-Dest: document"], 200),
    ] {
        check_guarded(ports[0], headers, status);
    }
    let mut client = cluster.client(0);
    client.call("SET secret v");
    poll_until("the key", || await_status(ports[0], "/keys", 200).find("\"secret\""));
    assert_eq!(client.call("ACL SETUSER default -scan"), Value::ok());
    await_status(ports[0], "/keys", 403);
    assert_eq!(client.call("ACL SETUSER default -info"), Value::ok());
    await_status(ports[0], "/metrics", 401);
    assert_eq!(client.call("ACL SETUSER default +info >word"), Value::ok());
    await_status(ports[0], "/info", 401);
    check_guarded(ports[0], &["Authorization: Bearer other"], 401);
    check_guarded(ports[0], &["Authorization: Bearer word"], 200);
}

#[test]
fn bad_requests_and_idle_connections_do_not_block_probes() {
    let (_cluster, ports) = start(1, "");
    let port = ports[0];
    for (request, status) in [
        ("POST /livez HTTP/1.0\r\n\r\n", 405),
        ("GET /nothing HTTP/1.0\r\n\r\n", 404),
        ("GET /livez?verbose HTTP/1.0\r\n\r\n", 200),
        ("*1\r\n$4\r\nPING\r\n", 400),
    ] {
        assert_eq!(send(port, request).unwrap().status, status, "{request}");
    }
    assert_eq!(send(port, "HEAD /metrics HTTP/1.0\r\n\r\n").unwrap().body, "");
    // Closing with unread input resets the connection, which can discard the response.
    let long = get(port, "/livez", &[&format!("Cookie: {}", "x".repeat(200_000))]);
    assert!(long.is_none_or(|response| response.status == 431));
    let connect = |_| TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    let mut idle: Vec<TcpStream> = (0..100).map(connect).collect();
    idle[99].write_all(b"GET /met").unwrap();
    assert_eq!(get(port, "/livez", &[]).unwrap().status, 200);
    idle[0].set_read_timeout(Some(LONG)).unwrap();
    assert_eq!(idle[0].read(&mut [0]).unwrap(), 0, "the oldest connection was closed");
}

#[test]
fn errors_for_invalid_options_name_the_option() {
    let port = free_ports(1);
    for (options, phrase) in [
        (format!("--http-port {port}").as_str(), "is also used by another listener"),
        ("--http-password a --http-password-file b", "cannot be combined"),
        ("--http-password-file /dev/null", "must contain the password on one line"),
        ("--http-password-file /no/such/file", "--http-password-file /no/such/file: "),
    ] {
        let (success, output) = run_tool(&binary(), &format!("node --port {port} {options}"));
        assert!(!success && output.contains(phrase), "{options}: {output}");
    }
}

#[test]
fn a_local_cluster_prints_its_page_urls_even_if_a_port_is_taken() {
    let _permit = permit::heavy();
    let port = free_ports(2);
    // If the bind fails, another process has the port, which serves the test equally well.
    let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, port + 20_000));
    let arguments = format!("local --nodes 2 --port {port}");
    let (local, lines) = Process::start_with_lines(&binary(), &arguments);
    let lines: Vec<_> = (0..3).map(|_| lines.recv_timeout(LONG).unwrap()).collect();
    assert_eq!(lines[2], "ready");
    let output = local.complaints();
    let pages = output.split("http://127.0.0.1:").skip(1).map(|it| it.split_once('/').unwrap().0);
    let pages: Vec<u16> = pages.map(|port| port.parse().unwrap()).collect();
    assert_eq!(pages.len(), 2, "{output}");
    assert!(taken.is_err() || pages[1] != port + 20_000);
    for page in pages {
        assert!(await_status(page, "/", 200).contains("<title>Mayfly</title>"));
    }
}

#[test]
fn each_activity_list_needs_its_permissions_on_both_ports_and_has_no_values() {
    let (cluster, ports) = start(1, "--slowlog-log-slower-than 0");
    let mut client = cluster.client(0);
    client.call("CLIENT SETNAME shop");
    for (rules, expected) in [
        ("+@all", [true, true, true]),
        ("-slowlog", [true, true, false]),
        ("+@all -client|list", [true, false, true]),
        ("+@all resetkeys ~cart", [false, true, false]),
        ("-client", [false, false, false]),
    ] {
        assert_eq!(client.call(&format!("ACL SETUSER default {rules}")), Value::ok());
        poll_until(rules, || {
            client.call("SET cart precious");
            let info = client.call("INFO activity").text();
            let body = await_status(ports[0], "/activity", 200);
            assert!(!info.contains("precious") && !body.contains("precious"));
            let in_info = [" 0 cart", " default shop", " set cart"].map(|it| info.contains(it));
            let rows = [r#""name":"cart""#, r#""name":"shop""#, r#""key":"cart""#];
            (in_info == expected && rows.map(|it| body.contains(it)) == expected).then_some(())
        });
        assert!(!client.call("INFO everything").text().contains("activity_"));
    }
}
