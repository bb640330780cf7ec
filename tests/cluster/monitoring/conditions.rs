//! Brings about each condition that leaves all nodes up, and checks that the status command, the
//! live page's data, INFO, the metrics and the probes agree on it.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::process::Signal;
use support::client::Value;
use support::cluster::{Cluster, Node};
use support::process::{addresses, free_ports};
use support::scratch::Scratch;
use support::{permit, servers};

use crate::fixtures::start;
use crate::http::{self, poll_until};
use crate::status::await_status;

/// A node and its HTTP port.
#[derive(Clone, Copy)]
struct Watched<'a>(&'a Node, u16);

impl Watched<'_> {
    fn await_body(self, path: &str, status: u16, phrase: &str) {
        poll_until(&format!("{phrase} in {path}"), || {
            http::await_status(self.1, path, status).contains(phrase).then_some(())
        });
    }

    /// Waits until every output reports the condition, and checks that the node still serves.
    fn await_condition(self, name: &str, code: i32, phrase: &str) {
        await_status(&format!("127.0.0.1:{}", self.0.port), code, &[phrase]);
        let severity = if code == 1 { "warning" } else { "critical" };
        self.await_body(
            "/status",
            200,
            &format!(r#""condition":"{name}","severity":"{severity}""#),
        );
        let sample = format!(r#"{{condition="{name}",severity="{severity}"}} 1"#);
        self.await_body("/metrics", 200, &sample);
        self.await_info("health_conditions", name);
        self.await_info("health_status", severity);
        self.await_body("/livez", 200, "ok");
        self.await_body("/readyz", 200, "ok");
    }

    fn await_info(self, field: &str, value: &str) {
        let is_set = || self.0.info(field).as_deref() == Some(value);
        poll_until(&format!("{field}:{value}"), || is_set().then_some(()));
    }

    fn await_open_gate(self) {
        self.await_body("/rollz", 200, "ok");
        self.0.wait_ready();
    }

    fn await_closed_gate(self, why: &str) {
        let no = format!("no ({why})");
        await_status(&format!("127.0.0.1:{}", self.0.port), 2, &[&no]);
        self.await_info("health_may_restart", &no);
        self.await_info("raft_is_ready", "no");
        self.await_body("/rollz", 503, why);
        let reply = self.0.client().call("RAFT.WAIT_READY 1");
        assert_eq!(reply.text(), format!("TIMEOUT not ready: {why}"));
        assert_eq!(self.0.client().call("RAFT.WAIT_READY 30000 SERVES"), Value::ok());
    }

    fn await_healthy(self) {
        await_status(&format!("127.0.0.1:{}", self.0.port), 0, &["OK: "]);
        self.await_info("health_status", "ok");
        self.await_open_gate();
    }
}

fn leave(node: &mut Node) {
    let mut client = node.client();
    client.send_command("SHUTDOWN LEAVE");
    node.wait("the end of the node that leaves");
}

/// Writes a self-signed certificate and its key to one file, and returns its path.
fn certificate(folder: &Scratch, name: &str, seconds_left: u64) -> String {
    let now =
        rcgen::date_time_ymd(1970, 1, 1) + SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let mut parameters = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    parameters.not_before = now - Duration::from_secs(365 * 86_400);
    parameters.not_after = now + Duration::from_secs(seconds_left);
    let key = rcgen::KeyPair::generate().unwrap();
    folder.write(name, &(parameters.self_signed(&key).unwrap().pem() + &key.serialize_pem()))
}

#[test]
fn a_certificate_warns_days_ahead_and_forbids_restarts_once_it_has_expired() {
    let _permit = permit::heavy();
    let (folder, http, tls) = (Scratch::folder("expiry"), free_ports(3), free_ports(3));
    let file = |at| certificate(&folder, &format!("{at}.pem"), 90 * 86_400);
    let cluster = Cluster::start_each(3, |at| {
        let ports = format!("--http-port {} --tls-port {}", http + at, tls + at);
        format!("{ports} --tls-auth-clients no --tls-cert-file {}", file(at))
    });
    let node = Watched(&cluster.nodes[2], http + 2);
    node.await_healthy();
    // On a slow machine, the certificate can expire before the node has read it.
    let install = |seconds_left| {
        poll_until("the new certificate", || {
            let path = certificate(&folder, "2.pem", seconds_left);
            let reply = cluster.client(2).call(&format!("CONFIG SET tls-cert-file {path}"));
            (reply == Value::ok()).then_some(())
        });
    };
    install(6 * 86_400 - 60);
    node.await_condition("certificate_expires", 1, "expires in 5d");
    node.await_open_gate();
    install(2);
    node.await_condition("certificate_expired", 2, "2.pem on 127.0.0.1:");
    node.await_closed_gate("a certificate has expired");
    file(2);
    cluster.nodes[2].signal(Signal::HUP);
    node.await_healthy();
}

#[test]
fn an_import_that_is_stuck_or_has_failed_is_reported_with_its_cause() {
    let (cluster, ports) = start(1, "");
    let (node, port) = (Watched(&cluster.nodes[0], ports[0]), free_ports(1));
    let folder = Scratch::folder("import");
    let _redis =
        servers::start(&servers::redis(), port, &format!("--dir {folder} --requirepass word"));
    let mut client = cluster.client(0);
    assert_eq!(client.call(&format!("REPLICAOF 127.0.0.1 {port}")), Value::ok());
    node.await_condition("import_disconnected", 1, "rejecting writes: the source replied to PSYNC");

    client.call("CONFIG SET masterauth word");
    client.call(&format!("REPLICAOF 127.0.0.1 {port}"));
    node.await_info("import_state", "following");
    node.await_healthy();
    let mut source = support::client::Client::connect(port);
    source.call("AUTH word");
    source.call("VADD vectors VALUES 2 1 0 element");
    node.await_condition("import_failed", 2, "has failed, and the cluster is rejecting writes: ");
    node.await_open_gate();
    client.call("REPLICAOF NO ONE");
    node.await_healthy();
}

#[test]
fn optional_peer_authentication_warns_but_lets_the_rollout_continue() {
    let (cluster, ports) = start(2, "--cluster-secret 0123456789abcdef --cluster-auth optional");
    let node = Watched(&cluster.nodes[1], ports[1]);
    node.await_condition("cluster_auth_optional", 1, "set cluster-auth required");
    node.await_open_gate();
    cluster.client(1).call("CONFIG SET cluster-auth required");
    let other = format!("127.0.0.1:{} accepts unauthenticated", cluster.nodes[0].port);
    await_status(&format!("127.0.0.1:{}", cluster.nodes[1].port), 1, &[&other]);
    cluster.client(0).call("CONFIG SET cluster-auth required");
    node.await_healthy();
}

#[test]
fn a_missing_voter_warns_until_it_is_taken_out_of_the_peer_list() {
    let (_permit, folder) = (permit::heavy(), Scratch::folder("voters"));
    let (nodes, http) = (support::process::ports(4), free_ports(4));
    let list =
        |count| folder.write("mayfly.conf", &format!("peers {}\n", addresses(&nodes[..count])));
    let file = list(4);
    let options = |at, _: &_| format!("{file} --http-port {}", http + at as u16);
    let mut cluster = Cluster::plan_at(&nodes, options).spawned();
    cluster.wait_until_complete();
    Watched(&cluster.nodes[0], http).await_healthy();
    leave(&mut cluster.nodes[3]);
    let node = Watched(&cluster.nodes[0], http);
    node.await_condition("too_few_voters", 1, "only 3 of the 4 voters");
    node.await_open_gate();
    list(3);
    node.await_healthy();
}

/// Of two voters that differ, neither has a majority.
#[test]
fn voters_that_differ_with_no_majority_stop_a_rollout_until_one_copy_is_chosen() {
    let (mut cluster, ports) = start(2, "--enable-debug-command yes");
    assert_eq!(cluster.client(1).call("RAFT.DEBUG DIVERGE SET key wrong"), Value::ok());
    // Checks run only while there are writes.
    poll_until("a consistency check", || {
        cluster.client(0).call("INCR written");
        cluster.nodes[0].info("raft_wrong_members").filter(|it| it == "undecided")
    });
    let node = Watched(&cluster.nodes[0], ports[0]);
    node.await_condition("data_undecided", 2, "no majority agrees");
    node.await_closed_gate("the voters' data differs, with no majority");
    leave(&mut cluster.nodes[1]);
    Watched(&cluster.nodes[0], ports[0]).await_healthy();
}
