//! Prometheus scrapes three nodes while `mayfly-loadgen failover` runs.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use rustix::process::Signal;
use serde_json::{Value, json};
use support::client::Client;
use support::cluster::start_node;
use support::permit;
use support::process::{Process, binary, free_ports};
use support::scratch::Scratch;

use crate::fixtures::program;
use crate::http::{await_status, get, poll_until};
use crate::rules::RULES;

pub const DASHBOARD: &str = include_str!("../../../tuning/monitoring/dashboard.json");

struct Prometheus {
    port: u16,
    _process: Process,
}

impl Prometheus {
    /// Shortens `for: 1m` in the rules to one second, unless `MAYFLY_SLOW` is set.
    fn start(folder: &Scratch, targets: [u16; 3]) -> Self {
        let wait = if std::env::var_os("MAYFLY_SLOW").is_some() { "for: 1m" } else { "for: 1s" };
        let config = json!({
            "global": {"scrape_interval": "1s", "evaluation_interval": "500ms"},
            "rule_files": [folder.write("rules.yml", &RULES.replace("for: 1m", wait))],
            "scrape_configs": [{
                "job_name": "cache",
                "authorization": {"credentials": "word"},
                "static_configs": [{"targets": targets.map(|port| format!("127.0.0.1:{port}"))}],
            }],
        });
        let (config, port) = (folder.write("prometheus.yml", &config.to_string()), free_ports(1));
        let arguments = format!(
            "--config.file={config} --storage.tsdb.path={}/data \
             --web.listen-address=127.0.0.1:{port}",
            folder.0
        );
        let process = Process::start(&program("prometheus"), &arguments);
        await_status(port, "/-/ready", 200);
        Self { port, _process: process }
    }

    /// Waits until a query has a result; returns the labels of its first series.
    fn await_series(&self, query: &str) -> Value {
        let encoded: Vec<String> = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
        poll_until(query, || {
            let path = format!("/api/v1/query?query={}", encoded.concat());
            let answer: Value = serde_json::from_str(&get(self.port, &path, &[])?.body).unwrap();
            assert_eq!(answer["status"], "success", "{query}: {answer}");
            Some(answer["data"]["result"].get(0)?["metric"].clone())
        })
    }

    /// Skips the panels about shards, which are inside a collapsed row.
    fn check_dashboard(&self) {
        let dashboard: Value = serde_json::from_str(DASHBOARD).unwrap();
        let panels = dashboard["panels"].as_array().unwrap();
        for panel in panels.iter().filter(|panel| panel["type"] != "row") {
            for target in panel["targets"].as_array().unwrap() {
                let query = target["expr"].as_str().unwrap().replace("$job", "cache");
                self.await_series(
                    &query
                        .replace("$shard", ".*")
                        .replace("$instance", ".*")
                        .replace("$__rate_interval", "5m"),
                );
            }
        }
    }

    fn check_metric_names_in_rules(&self) {
        let words = RULES.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
        let names = words.filter(|word| word.starts_with("mayfly_") || word.starts_with("redis_"));
        for name in names {
            self.await_series(name);
        }
    }
}

/// Returns the load generator, and the client addresses of its nodes.
fn start_failover(folder: &Scratch, http: u16) -> (Process, Vec<String>) {
    let server = binary();
    let script = format!(
        "#!/bin/sh\nexec setpriv --pdeathsig KILL {server} \"$@\" --http-port {http} \
         --http-password word\n"
    );
    let script = folder.write("server", &script);
    fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();
    let arguments = format!(
        "failover --bin {script} --rate 100 -c 6 --at 5s --duration 300s --bucket 1s --html \
         {}/failover.html",
        folder.0
    );
    let load = Process::start(&format!("{server}-loadgen"), &arguments);
    let addresses = poll_until("the nodes of the load generator", || {
        let stderr = load.complaints();
        let nodes = stderr.lines().filter_map(|it| it.strip_prefix("node ")?.split_once(" at "));
        let nodes = nodes.filter_map(|(_, rest)| Some(rest.split_once(": ")?.0.to_owned()));
        Some(nodes.take(3).collect::<Vec<_>>()).filter(|nodes| nodes.len() == 3)
    });
    (load, addresses)
}

#[test]
fn alerts_fire_at_a_failover_and_clear_and_every_panel_has_data() {
    let _permit = permit::heavy();
    let (folder, first) = (Scratch::folder("prometheus"), free_ports(3));
    let ports = [first, first + 1, first + 2];
    let prometheus = Prometheus::start(&folder, ports);
    let (mut load, addresses) = start_failover(&folder, first);
    let is_dead = |port: &u16| get(*port, "/livez", &[]).is_none();
    let dead = poll_until("the end of the leader", || ports.iter().position(is_dead));
    let (http, survivor) = (ports[dead], &addresses[(dead + 1) % 3]);
    Client::try_connect_to(survivor).unwrap().call("NO-SUCH-COMMAND");
    let firing = "ALERTS{alertstate='firing',alertname=";
    prometheus.await_series(&format!("{firing}'MayflyNodeDown',instance='127.0.0.1:{http}'}}"));
    prometheus.await_series(&format!("{firing}'MayflyVoterGone'}}"));
    prometheus.await_series("mayfly_leader_changes_total > 0 and mayfly_may_restart == 0");

    let port = addresses[dead].rsplit_once(':').unwrap().1.parse().unwrap();
    let _successor = start_node(port, &format!("--join {survivor} --http-port {http}"));
    prometheus.await_series("sum(mayfly_may_restart) == 3");
    // On an overloaded machine the leader really can flap, so that alert is ignored.
    prometheus
        .await_series("absent(ALERTS{alertstate='firing',alertname!='MayflyLeaderFlapping'})");
    prometheus.check_dashboard();
    prometheus.check_metric_names_in_rules();
    load.signal(Signal::INT);
    load.wait("the end of the load");
}
