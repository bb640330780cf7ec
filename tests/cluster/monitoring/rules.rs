//! Tests each alert rule, with its real durations, against synthetic series in promtool.

use std::collections::BTreeSet;

use mayfly::node::overview::Condition;
use serde_json::{Value, json};
use support::process::run_tool;
use support::scratch::Scratch;

use crate::fixtures::program;

pub const RULES: &str = include_str!("../../../tuning/monitoring/rules.yml");

/// The alert, the series that triggers it, and that series' healthy and faulty values. `a+b` starts
/// at a and grows by b each minute, and `_` is no sample.
const FAULTS: [(&str, &str, &str, &str); 20] = [
    ("BackupStale", "mayfly_backup_age_seconds", "1000", "2000"),
    ("ClusterRecreated", "mayfly_cluster_created_timestamp_seconds", "5", "9"),
    ("NodeDown", "up", "1", "0"),
    ("ClusterDown", "up", "1", "0"),
    ("TargetsMissing", "up", "1", "stale _"),
    ("NoLeader", "mayfly_has_leader", "1", "0"),
    ("QuorumLost", "mayfly_is_leader", "1", "0"),
    ("VoterGone", "mayfly_voters_gone", "0", "1"),
    ("NodeNotServing", "mayfly_serves", "1", "0"),
    ("NodeStuck", "redis_up", "1", "0"),
    ("LeaderFlapping", "mayfly_leader_changes_total", "0", "0+1"),
    ("MemberBehind", "mayfly_commit_lag_entries", "500", "20000"),
    ("SlowCommits", "mayfly_commit_duration_seconds_bucket,le='0.1'", "0+100", "0+50"),
    ("PathBroken", "mayfly_link_relayed", "0", "1"),
    ("MemoryHigh", "redis_memory_used_rss_bytes", "70", "85"),
    ("OutOfMemory", "mayfly_memory_refusing_writes", "0", "1"),
    ("DatabaseLimitNear", "mayfly_db_unevictable_bytes,db='db0'", "40", "48"),
    ("DataDiffers", "mayfly_data_differs", "0", "1"),
    ("ClockOff", "mayfly_clock_offset_seconds", "0.1", "-2"),
    ("UpgradeUnfinished", "mayfly_level", "2", "1"),
];

/// The alert for each condition of the health model.
const CONDITIONS: &[(&str, &str)] = &[
    ("backup_stale", "BackupStale"),
    ("backup_failing", "BackupFailing"),
    ("backup_missing", "BackupMissing"),
    ("snapshot_skipped", "SnapshotSkipped"),
    ("restore_doubtful", "RestoreDoubtful"),
    ("no_cluster", "NodeNotServing"),
    ("quorum_lost", "QuorumLost"),
    ("no_leader", "NoLeader"),
    ("data_differs", "DataDiffers"),
    ("data_undecided", "DataUndecided"),
    ("writes_paused", "WritesPaused"),
    ("out_of_memory", "OutOfMemory"),
    ("import_failed", "ImportFailed"),
    ("certificate_expired", "CertificateExpired"),
    ("certificate_expires", "CertificateExpires"),
    ("cluster_auth_optional", "ClusterAuthOptional"),
    ("import_disconnected", "ImportDisconnected"),
    ("import_fenced", "ImportFenced"),
    ("import_partial", "ImportPartial"),
    ("bootstraps_alone", "BootstrapsAlone"),
    ("too_few_voters", "TooFewVoters"),
    ("member_unavailable", "VoterGone"),
    ("member_behind", "MemberBehind"),
    ("member_slow", "MemberSlow"),
    ("path_broken", "PathBroken"),
    ("request_quarantined", "RequestQuarantined"),
    ("memory_high", "MemoryHigh"),
    ("maxmemory_near", "MaxmemoryNear"),
    ("cache_shrunk", "CacheShrunk"),
    ("clients_paused", "ClientsPaused"),
    ("clock_off", "ClockOff"),
    ("clients_refused", "ClientsRefused"),
    ("setting_conflict", "SettingConflict"),
    ("upgrade_unfinished", "UpgradeUnfinished"),
    ("slots_unowned", "SlotsUnowned"),
    ("shard_unreachable", "ShardUnreachable"),
    ("shard_joining", "ShardJoining"),
    ("shard_superseded", "ShardSuperseded"),
    ("slots_disputed", "SlotsDisputed"),
    ("restore_incomplete", "RestoreIncomplete"),
    ("databases_closed", "DatabasesClosed"),
    ("migration_stuck", "MigrationStuck"),
    ("migration_failed", "MigrationFailed"),
    ("shards_differ", "ShardsDiffer"),
    ("shard_option_wrong", "ShardOptionWrong"),
];

/// The other series that the rules need.
const STEADY: [(&str, &str); 11] = [
    ("mayfly_backup_interval_seconds", "900"),
    ("mayfly_cluster_age_seconds", "60"),
    ("mayfly_term", "1"),
    ("mayfly_is_leader", "1"),
    ("mayfly_quorum_lost", "1"),
    ("mayfly_link_up", "1"),
    ("mayfly_level_max", "2"),
    ("mayfly_memory_limit_bytes", "100"),
    ("mayfly_db_limit_bytes,db='db0'", "50"),
    ("mayfly_commit_duration_seconds_bucket,le='1'", "0+100"),
    ("mayfly_commit_duration_seconds_bucket,le='+Inf'", "0+100"),
];

/// Healthy until minute 19, faulty until minute 84, and healthy again until minute 104.
fn series(series: &str, good: &str, bad: &str) -> Value {
    let (name, labels) = series.split_once(',').unwrap_or((series, ""));
    let values = format!("{good}x19 {bad}x64 {good}x19");
    json!({"series": format!("{name}{{job='a',instance='b',{labels}}}"), "values": values})
}

/// Checks how many alerts with these labels are firing at a time.
fn firing(labels: &str, time: &str, count: u32) -> Value {
    let expression = format!("count(ALERTS{{alertstate='firing',{labels}}}) or vector(0)");
    let samples = json!([{"labels": "{}", "value": count}]);
    json!({"expr": expression, "eval_time": time, "exp_samples": samples})
}

fn test(input: &[Value], checks: &[Value]) -> Value {
    json!({"interval": "1m", "input_series": input, "promql_expr_test": checks})
}

/// A test that an alert with these labels fires only while the series `name` is faulty.
fn fault(labels: &str, name: &str, good: &str, bad: &str) -> Value {
    let steady = STEADY.iter().filter(|it| it.0 != name).map(|it| series(it.0, it.1, it.1));
    let input: Vec<Value> = steady.chain([series(name, good, bad)]).collect();
    let times = [("19m", 0), ("84m", 1), ("104m", 0)];
    test(&input, &times.map(|(time, count)| firing(labels, time, count)))
}

fn run(name: &str, tests: &[Value]) {
    let folder = Scratch::folder(name);
    let rules = folder.write("rules.yml", RULES);
    let plan = json!({"rule_files": [rules], "evaluation_interval": "4m", "tests": tests});
    let plan = folder.write("plan.yml", &plan.to_string());
    let (success, output) = run_tool(&program("promtool"), &format!("test rules {plan}"));
    assert!(success, "{output}");
}

#[test]
fn each_rule_fires_at_its_fault_and_clears_afterwards() {
    let mut tests = Vec::new();
    let mut alerts = BTreeSet::new();
    for (alert, name, good, bad) in FAULTS {
        tests.push(fault(&format!("alertname='Mayfly{alert}'"), name, good, bad));
        alerts.insert(alert);
    }
    for Condition { name, severity, .. } in Condition::ALL {
        let (_, alert) = CONDITIONS.iter().find(|it| it.0 == *name).expect(name);
        if RULES.contains(&format!("condition=\"{name}\"")) {
            let labels = format!("alertname='Mayfly{alert}',severity='{}'", severity.name());
            let series = format!("mayfly_health_condition,condition='{name}'");
            tests.push(fault(&labels, &series, "0", "1"));
            alerts.insert(alert);
        }
        assert!(alerts.contains(alert), "no alert for {name}");
    }
    // MayflyShardDown needs two shards, and has its own test.
    assert_eq!(RULES.matches("- alert: ").count(), alerts.len() + 1);
    run("rules", &tests);
}

#[test]
fn new_pods_count_as_a_new_cluster_but_an_upgrade_does_not() {
    let (created, age) = ("cluster_created_timestamp", "cluster_age");
    let input = [
        ("lost", 0, created, "5x10 stale"),
        ("lost", 1, created, "_x20 1200x80"),
        ("lost", 1, age, "_x20 0+60x80"),
        ("lost", 1, "backup_age", "_x20 -1x80"),
        ("lost", 1, "backup_interval", "_x20 900x80"),
        ("upgraded", 0, created, "-1x19 1200x80"),
        ("upgraded", 0, age, "-1x19 0+60x80"),
        ("upgraded", 0, "backup_interval", "0x100"),
    ];
    let input = input.map(|(job, instance, name, values)| {
        let series = format!("mayfly_{name}_seconds{{job='{job}',instance='{instance}'}}");
        json!({"series": series, "values": values})
    });
    let checks = [("ClusterRecreated", "32m"), ("BackupStale", "96m")].map(|(alert, time)| {
        [firing("", time, 1), firing(&format!("alertname='Mayfly{alert}',job='lost'"), time, 1)]
    });
    run("recreated", &[test(&input, checks.as_flattened())]);
}

#[test]
fn only_a_cluster_that_has_lost_all_its_targets_is_missing() {
    let (stays, leaves) = ("1x40", "1x10 stale");
    let targets = [
        ("namespace='a',job='lost',instance='0'", leaves),
        ("namespace='a',job='lost',instance='1'", leaves),
        ("namespace='b',job='lost',instance='0'", stays),
        ("namespace='a',job='shrunk',instance='0'", stays),
        ("namespace='a',job='shrunk',instance='1'", leaves),
        ("job='bare',instance='0'", leaves),
    ];
    let mut input = vec![json!({"series": "up{job='not mayfly'}", "values": leaves})];
    for (labels, values) in targets {
        let series = |name| json!({"series": format!("{name}{{{labels}}}"), "values": values});
        input.extend(["up", "mayfly_term"].map(series));
    }
    let checks = [("", 2), ("namespace='a',job='lost'", 1), ("job='bare'", 1)];
    run("missing", &[test(&input, &checks.map(|(labels, count)| firing(labels, "32m", count)))]);
}

#[test]
fn a_healthy_shard_does_not_hide_the_faults_of_another() {
    let (good, bad, stale) = ("1x40", "1x10 0x30", "1x10 stale");
    let mut input = Vec::new();
    for (shard, up, term, leads, is_lost) in [
        ("healthy", good, good, good, "0x40"),
        ("leaderless", good, good, bad, "0x10 1x30"),
        ("down", bad, stale, stale, "0x10 stale"),
        ("removed", stale, stale, stale, "0x10 stale"),
    ] {
        let series = |name: &str, label: &str, values| {
            let series = format!("{name}{{job='a',instance='{shard}',{label}}}");
            json!({"series": series, "values": values})
        };
        let label = format!("shard='{shard}'");
        input.extend([
            series("up", "", up),
            // The node was not always part of a shard.
            series("mayfly_term", "", "1 stale"),
            series("mayfly_term", &label, term),
            series("mayfly_has_leader", &label, leads),
            series("mayfly_is_leader", &label, leads),
            series("mayfly_quorum_lost", &label, is_lost),
        ]);
    }
    let alerts = [
        "alertname='MayflyNoLeader',shard='leaderless'",
        "alertname='MayflyQuorumLost',shard='leaderless'",
        "alertname='MayflyShardDown',shard='down'",
        "alertname='MayflyNodeDown',instance='down'",
    ];
    let mut checks = alerts.map(|labels| firing(labels, "32m", 1)).to_vec();
    checks.extend([firing("", "8m", 0), firing("", "32m", 4)]);
    run("shards", &[test(&input, &checks)]);
}
