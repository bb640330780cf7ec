//! The command line of `bench`. No server is started.

use std::process::{Command, Output};

fn bench(line: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_bench"));
    command.args(line.split_whitespace()).env("MAYFLY_BIN", "/nonexistent/mayfly");
    command.output().unwrap()
}

#[test]
fn bad_arguments_are_refused_by_name() {
    let cases = [
        ("join --keys 0", "--keys"),
        ("join --keys 4294967296", "--keys"),
        ("join --rounds 0", "--rounds"),
        ("join --window=-1", "--window"),
        ("join --window 0", "at least 0.1"),
        ("join --limit soon", "not a number of seconds"),
        ("replace --mbit 0", "--mbit"),
        ("replace --sizes 4000,0", "--sizes"),
        ("join --rate 0", "--rate"),
        ("join --clients 0", "--clients"),
        ("failover --kills 0", "--kills"),
        ("failover --slowdowns 0", "--slowdowns"),
        ("failover --events kill-leader,shout", "shout"),
        ("failover --nodes 2", "--nodes"),
        ("failover --after NaN", "--after"),
        ("core --rounds 0", "--rounds"),
        ("core --millis 0", "--millis"),
        ("generator --pipeline 0", "--pipeline"),
        ("generator --requests 0", "--requests"),
        ("generator --rounds 0", "--rounds"),
        ("stalls --only", "--only"),
        ("uses --clients 0", "--clients"),
        ("uses --uses lock,shout", "shout"),
        ("compare --against nobody", "replicas"),
        ("compare --redisraft module.so --tls", "--redisraft <PATH>"),
        ("compare --tests mget", "mget_10"),
        ("compare --clients 10,0", "--clients"),
        ("compare --sizes 0", "--sizes"),
        ("compare -P 0", "--pipeline"),
        ("compare --rows sets", "set-64k"),
        ("compare --rows set --sizes 9", "--rows"),
        ("compare --delay 1", "1ms"),
        ("compare --delay 1s", "at most"),
        ("compare --delay 1ms --tests get", "--delay"),
        ("compare --delay 1ms --csv x", "--delay"),
        ("compare --server a --valkey b", "--valkey"),
        ("compare --seconds NaN", "--seconds"),
        ("instructions mayfly --rows sets", "set-1k"),
        ("instructions mayfly --rows set --rewrite", "--rewrite"),
        ("commands --sizes 10,0", "--sizes"),
        ("commands --calls 0", "--calls"),
        ("sync --megabytes 0", "--megabytes"),
        ("guard", "BASE"),
        ("guard HEAD --rounds 0", "--rounds"),
        ("compare --tls-cluster", "--tls"),
        ("handshakes --clients 0", "--clients"),
        ("memory --sets string", "string-30"),
        ("cache --patterns zipf:0", "exponent"),
        ("cache --policies fifo", "adaptive"),
        ("soak --seconds 0", "--seconds"),
        ("shards --only speed", "scaling"),
        ("shards --shards 1", "--shards"),
        ("commands --all --worst 3", "--worst"),
        ("fly", "fly"),
    ];
    for (line, named) in cases {
        let output = bench(line);
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{line}: {said}");
        assert!(said.contains(named), "{line}: {said}");
    }
}

#[test]
fn help_names_every_command_and_event() {
    let cases = [
        ("--help", ["compare", "join", "failover", "core"]),
        ("stalls --help", ["--only", "--alone", "large", "redis-server"]),
        ("generator --help", ["--rounds", "--requests", "--pipeline", "--keyspace"]),
        ("--help", ["micro", "consensus core", "`raft` crate", "ns per entry"]),
        ("core --help", ["--rounds", "--millis", "Repetitions", "milliseconds"]),
        (
            "failover --help",
            ["kill-leader", "pause-leader", "pause-and-kill-leader", "terminate-leader"],
        ),
        ("uses --help", ["--uses", "--clients", "--seconds", "limiter"]),
        ("join --help", ["--keys", "--rounds", "--window", "--limit"]),
    ];
    for (line, names) in cases {
        let output = bench(line);
        let said = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{line}");
        for name in names {
            assert!(said.contains(name), "{line}: {name} is missing: {said}");
        }
    }
}

#[test]
fn a_missing_peer_is_reported_with_its_option() {
    for command in ["memory", "compare", "compare --delay 1ms", "join", "uses"] {
        let output = bench(&format!("{command} --redis /nonexistent/redis-server"));
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{command}: {said}");
        assert!(said.contains("--redis /nonexistent/redis-server"), "{command}: {said}");
    }
}

#[test]
fn a_node_that_does_not_start_ends_the_run() {
    let output = bench("failover --kills 1");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.contains("exited unexpectedly"), "{said}");
}

#[test]
fn figures_replace_their_section_unless_the_benchmark_fails() {
    let page = format!("{}/figures-{}.md", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    let failing = "<!-- bench failover --kills 0 -->\nkept\n<!-- end -->\n";
    let before = format!("{failing}text\n<!-- bench --version -->\nold\n<!-- end -->\n");
    std::fs::write(&page, before).unwrap();
    let program = env!("CARGO_BIN_EXE_bench");
    let mut command = Command::new(program);
    let output = command.args(["figures", "--page", &page]).env("MAYFLY_BIN", program).output();
    let (output, after) = (output.unwrap(), std::fs::read_to_string(&page).unwrap());
    std::fs::remove_file(page).unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.contains("unchanged: failover --kills 0\n"), "{said}");
    let version = concat!("bench ", env!("CARGO_PKG_VERSION"));
    let start =
        format!("{failing}text\n<!-- bench --version -->\n`bench --version`, with {version}");
    assert!(after.starts_with(&start) && after.contains(" cores, Linux "), "{after}");
    assert!(after.ends_with(&format!("UTC:\n\n{version}\n\n<!-- end -->\n")), "{after}");
}
