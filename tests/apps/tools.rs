//! Operational tools for Redis: an exporter, a proxy, and redis-cli's modes.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use crate::client::{Client, Value};
use crate::cluster::Layout;
use crate::process::{Process, free_ports, run_tool};
use crate::scenario::{Stage, existing};
use crate::wait::{self, LONG};

const UNPACKED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/services/usr");
const FOLDER: &str = env!("CARGO_TARGET_TMPDIR");

#[test]
fn redis_exporter_scrapes_a_follower() {
    let stage = Stage::start(Layout::Folded);
    let (node, port) = (stage.ports()[1], free_ports(1));
    let mut client = Client::connect(node);
    for line in ["RPUSH queue a b c", "XADD events * a b", "XGROUP CREATE events readers 0"] {
        client.call(line);
    }
    let options = format!(
        "-redis.addr 127.0.0.1:{node} -web.listen-address 127.0.0.1:{port} -check-keys queue \
         -check-streams events -export-client-list"
    );
    let program = format!("{UNPACKED}/bin/prometheus-redis-exporter");
    let exporter = Process::start(existing(&program), &options);
    let mut http =
        wait::until("the exporter", LONG, || TcpStream::connect(("127.0.0.1", port)).ok());
    http.set_read_timeout(Some(LONG)).unwrap();
    http.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    let mut page = String::new();
    http.read_to_string(&mut page).unwrap();
    for start in [
        "redis_up 1",
        r#"redis_exporter_last_scrape_error{err=""} 0"#,
        r#"redis_db_keys{db="db0"} 2"#,
        r#"redis_key_size{db="db0",key="queue"} 3"#,
        r#"redis_stream_groups{db="db0",stream="events"} 1"#,
        r#"redis_commands_total{cmd="rpush"} 1"#,
        "redis_memory_used_bytes ",
        "redis_connected_client",
    ] {
        assert!(page.lines().any(|line| line.starts_with(start)), "{start}: {page}");
    }
    assert!(!exporter.complaints().contains("level=error"), "{}", exporter.complaints());
}

#[test]
fn twemproxy_spreads_keys_over_nodes() {
    let mut stage = Stage::start(Layout::Folded);
    let (nodes, port) = (stage.ports(), free_ports(2));
    let file = format!("{FOLDER}/twemproxy-{port}.yml");
    let servers = format!("  - 127.0.0.1:{}:1 a\n  - 127.0.0.1:{}:1 b\n", nodes[1], nodes[2]);
    let pool = format!("pool:\n listen: 127.0.0.1:{port}\n redis: true\n hash: md5\n servers:\n");
    fs::write(&file, pool + &servers).unwrap();
    // The default log file is in a folder that only the installed package creates.
    let options = format!("-c {file} -o {file}.log -a 127.0.0.1 -s {}", port + 1);
    let _proxy = Process::start(existing(&format!("{UNPACKED}/sbin/nutcracker")), &options);
    let mut client = Client::wait_for_port(port);
    let keys: Vec<String> = (0..40).map(|number| format!("key:{number}")).collect();
    let increments: Vec<String> = keys.iter().map(|key| format!("INCR {key}")).collect();
    assert_eq!(client.pipeline(&increments).unwrap(), vec![Value::Integer(1); 40]);
    stage.replace_leader();
    assert_eq!(client.pipeline(&increments).unwrap(), vec![Value::Integer(2); 40]);
    let keys = keys.join(" ");
    assert_eq!(client.call(&format!("MGET {keys}")), Value::Array(vec![Value::bulk("2"); 40]));
    assert_eq!(client.call(&format!("DEL {keys}")), Value::Integer(40));
    fs::remove_file(format!("{file}.log")).unwrap();
    fs::remove_file(file).unwrap();
    stage.finish();
}

#[test]
fn redis_cli_fills_and_surveys_a_cluster() {
    let stage = Stage::start(Layout::Folded);
    let port = stage.ports()[1].to_string();
    let file = format!("{FOLDER}/pipe-{port}.txt");
    let lines = (0..400).map(|number| format!("SET key:{number} v\r\nRPUSH long {number}\r\n"));
    fs::write(&file, lines.collect::<String>()).unwrap();
    let input = File::open(&file).unwrap();
    let piped = Command::new("redis-cli").args(["-p", &port, "--pipe"]).stdin(input).output();
    assert!(piped.as_ref().unwrap().stdout.ends_with(b"errors: 0, replies: 800\n"), "{piped:?}");
    for (mode, expected) in [
        ("--bigkeys", "has 400 items"),
        ("--memkeys", "400 strings with"),
        ("--scan --pattern key:39?", "key:399\n"),
    ] {
        let (success, printed) = run_tool("redis-cli", &format!("-p {port} {mode}"));
        assert!(success && printed.contains(expected), "{mode}: {printed}");
    }
    let (_stat, lines) =
        Process::start_with_lines("stdbuf", &format!("-oL redis-cli -p {port} --stat"));
    let [_, _, row] = [(); 3].map(|()| lines.recv_timeout(LONG).unwrap());
    assert!(row.starts_with("401 "), "{row}");
    fs::remove_file(file).unwrap();
}
