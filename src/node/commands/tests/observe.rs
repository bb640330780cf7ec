//! SLOWLOG, COMMANDLOG, LATENCY, MONITOR, CLIENT PAUSE, REPLY and CAPA.

use super::*;
use crate::engine::base::histogram::Histogram;
use crate::engine::command::stat_slot;
use crate::node::shared::stats::commandlog::{LogEntry, LogKind};
use crate::node::shared::stats::latency::COMMAND;

fn fixture() -> Fixture {
    let fixture = Fixture::new();
    fixture.shared.observed.set(&fixture.settings.tunables());
    fixture
}

fn log(fixture: &Fixture, kind: LogKind, line: &str) {
    fixture.shared.observed.log(kind).push(LogEntry {
        id: 0,
        seconds: 1_700_000_000,
        value: 12,
        words: line.split(' ').map(|argument| argument.as_bytes().to_vec()).collect(),
        client: "10.0.0.9:4242".to_owned(),
        client_name: b"me".to_vec(),
    });
}

#[test]
fn slow_commands_are_listed_newest_first() {
    let mut fixture = fixture();
    for number in 0..12 {
        log(&fixture, LogKind::Slow, &format!("KEYS {number}"));
    }
    let entry = |id: u32| {
        format!(
            "*6|:{id}|:1700000000|:12|*2|$4|KEYS|${}|{id}|$13|10.0.0.9:4242|$2|me|",
            id / 10 + 1
        )
    };
    assert_eq!(fixture.send("SLOWLOG GET 2"), format!("*2|{}{}", entry(11), entry(10)));
    let count = "-ERR count should be greater than or equal to -1|";
    fixture.check(&[
        ("SLOWLOG LEN", ":12|"),
        ("SLOWLOG GET -2", count),
        ("SLOWLOG GET x", count),
        ("SLOWLOG GET 0", "*0|"),
        (
            "SLOWLOG GET 1 2",
            "-ERR unknown subcommand or wrong number of arguments for 'get'. Try SLOWLOG HELP.|",
        ),
        ("SLOWLOG nope", "-ERR unknown subcommand 'nope'. Try SLOWLOG HELP.|"),
        ("SLOWLOG LEN x", "-ERR wrong number of arguments for 'slowlog|len' command|"),
    ]);
    assert!(fixture.send("SLOWLOG GET").starts_with("*10|"));
    assert!(fixture.send("SLOWLOG GET -1").starts_with("*12|"));
    assert!(fixture.send("SLOWLOG HELP").starts_with("*10|+SLOWLOG <subcommand>"));
    fixture.check(&[("SLOWLOG RESET", "+OK|"), ("SLOWLOG LEN", ":0|")]);
}

#[test]
fn each_kind_of_command_has_its_log() {
    let mut fixture = fixture();
    log(&fixture, LogKind::LargeReply, "get k");
    log(&fixture, LogKind::Slow, "keys");
    let kind = "-ERR type should be one of the following: slow, large-request, large-reply|";
    fixture.check(&[
        ("COMMANDLOG LEN large-reply", ":1|"),
        ("COMMANDLOG LEN large-request", ":0|"),
        ("COMMANDLOG LEN SLOW", ":1|"),
        (
            "COMMANDLOG GET -1 large-reply",
            "*1|*6|:0|:1700000000|:12|*2|$3|get|$1|k|$13|10.0.0.9:4242|$2|me|",
        ),
        ("COMMANDLOG GET 1 other", kind),
        ("COMMANDLOG GET -4 other", "-ERR count should be greater than or equal to -1|"),
        ("COMMANDLOG RESET other", kind),
        ("COMMANDLOG RESET slow", "+OK|"),
        ("SLOWLOG LEN", ":0|"),
        ("COMMANDLOG GET 1", "-ERR wrong number of arguments for 'commandlog|get' command|"),
    ]);
    assert!(fixture.send("COMMANDLOG HELP").starts_with("*14|+COMMANDLOG <subcommand>"));
}

#[test]
fn latency_spikes_are_reported_by_event() {
    let mut fixture = fixture();
    assert!(fixture.send("LATENCY DOCTOR").contains("CONFIG SET latency-monitor-threshold"));
    fixture.settings.set_all(&[("latency-monitor-threshold", "5")]).unwrap();
    fixture.shared.observed.set(&fixture.settings.tunables());
    assert!(fixture.send("LATENCY DOCTOR").contains("No latency spikes of 5 ms"));
    fixture.check(&[
        ("LATENCY LATEST", "*0|"),
        ("LATENCY GRAPH command", "-ERR No samples available for event 'command'|"),
        ("LATENCY HISTORY command", "*0|"),
        ("LATENCY RESET", ":0|"),
    ]);
    for (ms, seconds) in [(4, 70), (5, 80), (17, 90), (9, 91)] {
        fixture.shared.observed.note_latency(COMMAND, ms * 1_000_000, || seconds);
    }
    fixture.check(&[
        ("LATENCY LATEST", "*1|*4|$7|command|:91|:9|:17|"),
        ("LATENCY HISTORY COMMAND", "*3|*2|:80|:5|*2|:90|:17|*2|:91|:9|"),
        ("LATENCY HISTORY", "-ERR wrong number of arguments for 'latency|history' command|"),
        ("LATENCY RESET nope", ":0|"),
    ]);
    assert!(fixture.send("LATENCY GRAPH command").contains("high 17 ms, low 5 ms"));
    assert!(fixture.send("LATENCY DOCTOR").contains("SLOWLOG GET"));
    assert!(fixture.send("LATENCY HELP").starts_with("*15|+LATENCY <subcommand>"));
    fixture.check(&[("LATENCY RESET command", ":1|"), ("LATENCY LATEST", "*0|")]);
}

#[test]
fn histograms_combine_engine_and_local_commands() {
    let mut fixture = fixture();
    let slot = |line: &str| {
        let argv: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        stat_slot(lookup(argv[0]).unwrap(), argv.get(1))
    };
    let mut histograms = vec![None; usize::from(slot("get")) + 1];
    let get: &mut Box<Histogram> = histograms[usize::from(slot("get"))].get_or_insert_default();
    get.record(900, 4);
    get.record(3000, 1);
    let engine = EngineReport { histograms, ..EngineReport::default() };
    let counts = fixture.shared.observed.new_counts();
    counts.time(slot("config get"), 20_000, 2, true);
    let of_get = "$3|get|*4|$5|calls|:5|$14|histogram_usec|*4|:1|:4|:4|:5|";
    let of_config = "$10|config|get|*4|$5|calls|:2|$14|histogram_usec|*2|:33|:2|";
    let raft = RaftReport::default();
    let cases = [
        ("LATENCY HISTOGRAM get", format!("*2|{of_get}")),
        ("LATENCY HISTOGRAM GET nope CONFIG", format!("*4|{of_get}{of_config}")),
        ("LATENCY HISTOGRAM config|get", format!("*2|{of_config}")),
        ("LATENCY HISTOGRAM set", "*0|".to_owned()),
    ];
    for (line, expected) in cases {
        assert_eq!(fixture.report(line, &raft, &engine), expected, "{line}");
    }
    fixture.session.protocol = Protocol::Resp3;
    let text = fixture.report("LATENCY HISTOGRAM get", &raft, &engine);
    assert_eq!(text, "%1|$3|get|%2|$5|calls|:5|$14|histogram_usec|%2|:1|:4|:4|:5|");
    let text = fixture.report("INFO latencystats", &raft, &engine);
    let of_config = "|latency_percentiles_usec_config|get:p50=20.479,p99=20.479,p99.9=20.479|";
    assert!(text.contains(of_config), "{text}");
}

#[test]
fn a_session_monitors_until_it_is_reset() {
    let mut fixture = fixture();
    let monitoring = |fixture: &Fixture| fixture.shared.observed.monitoring.has_monitors();
    fixture.check(&[("MONITOR", "+OK|"), ("MONITOR", "+OK|")]);
    assert!(monitoring(&fixture) && fixture.session.monitors);
    fixture.check(&[("RESET", "+RESET|")]);
    assert!(!monitoring(&fixture) && !fixture.session.monitors);
}

#[test]
fn client_pause_and_reply_errors_match_redis() {
    let mut fixture = fixture();
    fixture.check(&[
        ("CLIENT PAUSE", "-ERR wrong number of arguments for 'client|pause' command|"),
        ("CLIENT PAUSE -1", "-ERR timeout is negative|"),
        ("CLIENT PAUSE 9223372036854775807", "-ERR timeout is out of range|"),
        ("CLIENT PAUSE x", "-ERR timeout is not an integer or out of range|"),
        ("CLIENT PAUSE 1 foo", "-ERR CLIENT PAUSE mode must be WRITE or ALL|"),
        ("CLIENT PAUSE 1 ALL ALL", "-ERR syntax error|"),
        ("CLIENT REPLY maybe", "-ERR syntax error|"),
    ]);
    let cases = [
        ("CLIENT REPLY SKIP", "", ReplyMode::SkipNext),
        ("CLIENT REPLY ON", "+OK|", ReplyMode::On),
        ("CLIENT REPLY OFF", "", ReplyMode::Off),
        ("CLIENT REPLY SKIP", "", ReplyMode::Off),
        ("CLIENT REPLY ON", "+OK|", ReplyMode::On),
        ("CLIENT REPLY OFF", "", ReplyMode::Off),
        ("RESET", "+RESET|", ReplyMode::On),
    ];
    for (line, reply, mode) in cases {
        assert_eq!(
            (fixture.send(line), fixture.session.replies),
            (reply.to_owned(), mode),
            "{line}"
        );
    }
    fixture.check(&[("CLIENT CAPA nothing", "+OK|")]);
    assert!(!fixture.session.redirects);
    fixture.check(&[("CLIENT CAPA x Redirect", "+OK|")]);
    assert!(fixture.session.redirects);
}
