//! `/metrics` and `/info` reflect the commands that a node has run.

use std::fs::File;
use std::process::Command;

use serde_json::Value;
use support::scratch::Scratch;

use crate::fixtures::{program, start};
use crate::http::{await_status, poll_until};

pub fn scrape(port: u16) -> String {
    let is_fresh =
        |text: &String| text.lines().any(|it| it.starts_with("redis_up") && it.ends_with(" 1"));
    poll_until("fresh metrics", || Some(await_status(port, "/metrics", 200)).filter(is_fresh))
}

fn value(text: &str, series: &str) -> f64 {
    let found = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    found.unwrap_or_else(|| panic!("no {series} in {text}")).parse().unwrap()
}

pub fn check_with_promtool(text: &str) {
    let folder = Scratch::folder("metrics");
    let file = File::open(folder.write("metrics", text)).unwrap();
    let check = Command::new(program("promtool")).args(["check", "metrics"]).stdin(file).output();
    assert!(check.as_ref().unwrap().status.success(), "{check:?}");
}

#[test]
fn metrics_count_what_clients_did_and_pass_promtool() {
    let (cluster, ports) = start(2, "");
    let before = scrape(ports[1]);
    let mut client = cluster.client(1);
    for command in ["SET a 1", "SET b 2 EX 1000", "GET a", "GET c", "LPUSH a 1"] {
        client.call(command);
    }
    client.call_argv(&[b"EVAL", br#"return {err='A"\\B x'}"#, b"0"]);
    let text = scrape(ports[1]);
    for (series, expected) in [
        (r#"redis_db_keys{db="db0"}"#, 2.0),
        (r#"mayfly_db_evicted_keys_total{db="db0"}"#, 0.0),
        (r#"redis_db_keys_expiring{db="db0"}"#, 1.0),
        (r#"redis_commands_total{cmd="set"}"#, 2.0),
        (r#"redis_commands_failed_calls_total{cmd="lpush"}"#, 1.0),
        (r#"redis_commands_latencies_usec_bucket{cmd="get",le="+Inf"}"#, 2.0),
        (r#"redis_errors_total{err="A\"\\B"}"#, 1.0),
        ("redis_keyspace_misses_total", 1.0),
        ("mayfly_read_duration_seconds_count", 2.0),
        ("mayfly_voters", 2.0),
    ] {
        assert_eq!(value(&text, series), expected, "{series}");
    }
    for series in ["mayfly_commit_duration_seconds_count", "mayfly_apply_duration_seconds_count"] {
        assert!(value(&text, series) >= value(&before, series) + 4.0, "{series}");
    }
    check_with_promtool(&text);
    check_with_promtool(&scrape(ports[0]));
    assert!(!text.contains("mayfly_shard") && !text.contains("shard=\""), "{text}");
    let info: Value = serde_json::from_str(&await_status(ports[1], "/info", 200)).unwrap();
    assert_eq!(info["keyspace"]["db0"]["keys"], 2);
    assert_eq!(info["server"]["server_name"], "mayfly");
    assert_eq!(info["raft"]["raft_level_max"].as_f64(), Some(value(&text, "mayfly_level_max")));
    assert_eq!(client.call("CONFIG RESETSTAT").text(), "OK");
    let after = scrape(ports[1]);
    assert!(!after.contains(r#"cmd="set""#), "a reused report keeps no stale counts");
    assert!(!scrape(ports[1]).contains(r#"cmd="info""#), "a scrape does not count as a command");
}
