//! Tests the binary's command line: its error messages and version, and that a local cluster leaves
//! no process behind.

#![allow(clippy::unwrap_used, reason = "a failed call is a failed test here")]

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, TcpListener};
use std::process::{Command, Output, Stdio};
use std::sync::mpsc::Receiver;

use mayfly::level::Level;
use rustix::process::Signal;
use support::process::{Killed, Process, free_ports, is_alive};
use support::wait;

const MAYFLY: &str = env!("CARGO_BIN_EXE_mayfly");
const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Runs `mayfly` to completion.
fn mayfly(arguments: &[&str]) -> Output {
    Command::new(MAYFLY).args(arguments).stdin(Stdio::null()).output().unwrap()
}

/// Runs a shell command in which `$MAYFLY` is the binary.
fn shell(line: &str) -> Output {
    Command::new("bash").args(["-c", line]).env("MAYFLY", MAYFLY).output().unwrap()
}

/// Like [`shell`], in a process that cannot raise its hard limits even as root.
fn unprivileged(line: &str) -> Command {
    let drop = "drop=; [ $(id -u) = 0 ] && drop='setpriv --bounding-set -sys_resource \
                --inh-caps -sys_resource'; exec $drop bash -c \"$LINE\"";
    let mut command = Command::new("bash");
    command.args(["-c", drop]).env("LINE", line).env("MAYFLY", MAYFLY);
    command
}

/// The single error line of a run that must have failed, ignoring earlier log warnings.
fn refusal(output: &Output) -> String {
    let text = String::from_utf8(output.stderr.clone()).unwrap();
    assert!(!output.status.success(), "{text}");
    let why: Vec<&str> = text.lines().filter(|line| !line.contains(" warning ")).collect();
    let [line] = why[..] else { panic!("{text}") };
    assert!(line.starts_with("mayfly: "), "{text}");
    line.to_owned()
}

fn check_refused(output: &Output, expected: &[&str]) {
    let text = refusal(output);
    for part in expected {
        assert!(text.contains(part), "{text} lacks {part}");
    }
}

/// The first CPU that this process may use, which need not be the machine's first.
fn own_cpu() -> String {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:")).unwrap();
    list.trim().split([',', '-']).next().unwrap().to_owned()
}

#[test]
fn wrong_options_are_refused() {
    check_refused(&mayfly(&["node", "--prot", "5"]), &["--prot", "did you mean '--port'?"]);
    check_refused(&mayfly(&["node", "--maxclients", "0"]), &["--maxclients '0'", "between 1 and"]);
    check_refused(&mayfly(&["node", "--init", "--join", "a:1"]), &["--init and --join"]);
    check_refused(&mayfly(&["local", "--nodes", "x"]), &["--nodes"]);
    check_refused(&mayfly(&["serve"]), &["serve"]);
}

#[test]
fn wrong_shard_commands_are_refused() {
    // Each names a port of this test, in case it is not refused.
    let address = format!("127.0.0.1:{}", free_ports(1));
    let cases = [
        ("enable", "not provided: <NAME>; see 'mayfly shard enable --help'"),
        ("enable a b", "unexpected argument 'b'"),
        ("enable a/b", "letters, digits"),
        ("enable 127.0.0.1:1", "with --address"),
        ("add 127.0.0.1:1", "write NAME=127.0.0.1:1"),
        ("add b=nowhere", "expected host:port"),
        ("add b b", "named twice"),
        ("remove --all-except", "<NAME>"),
        ("rebalance --wait soon", "expected seconds"),
        ("rebalance --dryrun", "did you mean '--dry-run'?"),
        ("rebalance --config a.conf --tls", "cannot be used with"),
        ("rebalance --config /nonexistent/a.conf", "/nonexistent/a.conf"),
        ("rebalance --wait 1ms", "connection refused"),
        ("grow", "unrecognized subcommand 'grow'; see 'mayfly shard --help'"),
    ];
    for (line, expected) in cases {
        let line = format!("shard {line} --address {address}");
        check_refused(&mayfly(&line.split(' ').collect::<Vec<_>>()), &[expected]);
    }
    check_refused(&mayfly(&["shard"]), &["requires a subcommand"]);
}

#[test]
fn a_wrong_line_of_a_file_is_refused_with_its_place() {
    let path = std::env::temp_dir().join(format!("mayfly-cli-{}.conf", std::process::id()));
    fs::write(&path, "port 7000\nmaxclient 5\n").unwrap();
    let output = mayfly(&["node", path.to_str().unwrap()]);
    fs::remove_file(&path).unwrap();
    check_refused(
        &output,
        &["*** FATAL CONFIG FILE ERROR ***", ".conf:2: 'maxclient ***'", "unknown directive"],
    );
}

#[test]
fn a_port_in_use_is_refused() {
    let port = free_ports(2);
    let address = |port| (Ipv4Addr::LOCALHOST, port);
    let client = TcpListener::bind(address(port)).unwrap();
    check_refused(
        &mayfly(&["node", "--port", &port.to_string()]),
        &[&format!("port {port} is in use; choose another with --port")],
    );
    drop(client);
    let _peer = TcpListener::bind(address(port + 10_000)).unwrap();
    check_refused(
        &mayfly(&["node", "--port", &port.to_string()]),
        &[&format!("cluster port {} is in use; choose another with --cluster-port", port + 10_000)],
    );
}

#[test]
fn cpus_that_are_not_there_are_refused() {
    let own = own_cpu();
    check_refused(
        &shell(&format!("taskset -c {own} $MAYFLY node --raft-core {own} --apply-core 1000")),
        &["--apply-core names CPU 1000", &format!("CPUs {own} only")],
    );
    check_refused(
        &shell(&format!("taskset -c {own} $MAYFLY node --cores 2")),
        &["--cores 2 is more than there is", &format!("1 CPUs ({own})")],
    );
}

#[test]
fn too_few_files_for_any_client_are_refused() {
    check_refused(
        &unprivileged("ulimit -n 100; exec $MAYFLY node").output().unwrap(),
        &["only 100 open files are allowed", "allow at least"],
    );
}

#[test]
fn a_node_logs_its_configuration_and_stops_on_sigterm() {
    let port = free_ports(1);
    // With epoll, the log does not depend on whether this machine allows io_uring.
    let line = format!(
        "ulimit -n 600; exec $MAYFLY node --port {port} --cores 1 --name left --system-check off \
         --io epoll"
    );
    let mut node = Killed(unprivileged(&line).stderr(Stdio::piped()).spawn().unwrap());
    let node = &mut node.0;
    let mut lines = BufReader::new(node.stderr.take().unwrap()).lines().map(Result::unwrap);
    let expected = [
        "warning maxclients is lowered from 10000 to 88".to_owned(),
        format!("as left, clients at 127.0.0.1:{port}, peers at 127.0.0.1:{}", port + 10_000),
        "notice layout: ".to_owned(),
    ];
    for expected in expected {
        let line = lines.next().unwrap();
        assert!(line.contains(&expected), "{line} lacks {expected}");
        assert!(line.starts_with(&format!("{}:N ", node.id())), "{line}");
    }
    assert!(shell(&format!("kill {}", node.id())).status.success());
    assert!(node.wait().unwrap().success());
}

#[test]
fn an_io_uring_that_was_asked_for_and_is_blocked_is_refused() {
    if support::skip::without_program("python3") {
        return;
    }
    // The limits of a container.
    let confine = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/confine");
    let blocked = |error: &str| {
        let refuse = format!("io_uring={error}");
        let arguments = ["--refuse", &refuse, MAYFLY, "node", "--io", "uring"];
        Command::new(confine).args(arguments).output().unwrap()
    };
    check_refused(&blocked("EPERM"), &["io_uring is blocked", "io_uring_disabled", "seccomp"]);
    check_refused(&blocked("ENOSYS"), &["this kernel is too old", "Linux 6.1 or newer"]);
}

#[test]
fn a_node_whose_supervisor_is_gone_does_not_start() {
    // Process 1 is not the node's parent.
    check_refused(&mayfly(&["node", "--supervisor", "1"]), &["that started this node is gone"]);
}

#[test]
fn version_and_help_are_printed() {
    let version = mayfly(&["--version"]);
    assert!(version.status.success());
    let printed = String::from_utf8(version.stdout).unwrap();
    assert_eq!(printed, format!("mayfly {}\n", mayfly::VERSION));
    let suffix =
        printed.strip_prefix(concat!("mayfly ", env!("CARGO_PKG_VERSION"))).unwrap().trim();
    let commit = suffix.strip_prefix('(').and_then(|text| text.strip_suffix(')'));
    let is_commit = |text: &str| {
        let digits = text.strip_suffix("-dirty").unwrap_or(text);
        digits.len() >= 9 && digits.chars().all(|c| c.is_ascii_hexdigit())
    };
    // A source tree without git history has no commit.
    assert!(suffix.is_empty() || commit.is_some_and(is_commit), "{printed}");
    assert!(mayfly(&["node", "--help"]).status.success());
}

#[test]
fn the_binary_the_chart_and_the_package_have_the_version_of_the_highest_level() {
    let shell = |line: &str| String::from_utf8(shell(line).stdout).unwrap().trim().to_owned();
    let read = |path: &str| fs::read_to_string(format!("{ROOT}/{path}")).unwrap();
    let version = shell("$MAYFLY --version | cut -d' ' -f2");
    assert!(version.starts_with(&format!("0.{}.", Level::HIGHEST)), "{version}");
    // The image tag defaults to appVersion.
    let chart = read("tuning/kubernetes/Chart.yaml");
    for key in ["version", "appVersion"] {
        assert!(chart.lines().any(|line| line == format!("{key}: {version}")), "{chart}");
    }
    let script = read("tuning/debian/build");
    let assignment = script.lines().find(|line| line.starts_with("version=")).unwrap();
    let package = shell(&format!("programs=$(dirname $MAYFLY); {assignment}; echo $version"));
    assert_eq!(package, version.replace('-', "~"));
}

/// A running `mayfly local`, killed when dropped.
struct Local {
    process: Process,
    lines: Receiver<String>,
}

impl Local {
    fn start(arguments: &[&str]) -> Self {
        let (process, lines) =
            Process::start_with_lines(MAYFLY, &format!("local {}", arguments.join(" ")));
        Self { process, lines }
    }

    /// The printed process id of node `number` on `port`.
    fn pid(&self, number: usize, port: u16) -> u32 {
        let line = self.lines.recv_timeout(wait::LONG).unwrap();
        let words: Vec<_> = line.split(' ').collect();
        let [node, printed, "pid", pid, "port", printed_port] = words[..] else { panic!("{line}") };
        assert_eq!((node, printed), ("node", number.to_string().as_str()));
        assert_eq!(printed_port, port.to_string());
        pid.parse().unwrap()
    }
}

#[test]
fn a_signal_stops_all_nodes_of_a_local_cluster() {
    for signal in [Signal::TERM, Signal::INT] {
        let port = free_ports(3);
        let mut local = Local::start(&["--port", &port.to_string()]);
        let pids: Vec<_> =
            (1..=3).map(|number| local.pid(number, port + number as u16 - 1)).collect();
        assert!(pids.iter().all(|pid| is_alive(*pid)));
        local.process.signal(signal);
        assert!(local.process.wait("its exit").success());
        assert!(!pids.iter().any(|pid| is_alive(*pid)));
    }
}

#[test]
fn no_node_outlives_a_killed_parent() {
    let port = free_ports(2);
    let mut local = Local::start(&["--nodes", "2", "--port", &port.to_string()]);
    let pids = [local.pid(1, port), local.pid(2, port + 1)];
    // Once the nodes listen, they are set up to die with their parent.
    wait::until_true("the nodes listen", wait::LONG, || {
        (port..port + 2)
            .all(|port| std::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok())
    });
    local.process.kill();
    wait::until_true("the nodes are gone", wait::LONG, || !pids.iter().any(|pid| is_alive(*pid)));
}

#[test]
fn a_node_that_cannot_start_ends_the_local_cluster() {
    let port = free_ports(3);
    let _taken = TcpListener::bind((Ipv4Addr::LOCALHOST, port + 1)).unwrap();
    let mut local = Local::start(&["--port", &port.to_string()]);
    let pids: Vec<_> = (1..=3).map(|number| local.pid(number, port + number as u16 - 1)).collect();
    assert!(!local.process.wait("its exit").success());
    assert!(!pids.iter().any(|pid| is_alive(*pid)));
    let printed = local.process.complaints();
    assert!(printed.contains(&format!("mayfly: port {} is in use", port + 1)), "{printed}");
    assert!(printed.contains("mayfly: node 2 (port"), "{printed}");
    assert!(printed.contains("ended before the cluster was ready: exit status: 1"), "{printed}");
}

#[test]
fn a_second_local_cluster_is_refused_and_leaves_the_first_untouched() {
    let port = free_ports(3);
    let first = Local::start(&["--nodes", "1", "--port", &port.to_string()]);
    assert!(first.lines.iter().any(|line| line == "ready"));
    // Two of its three ports are free.
    let second = mayfly(&["local", "--port", &port.to_string()]);
    let errors = String::from_utf8(second.stderr).unwrap();
    assert!(errors.contains(&format!("port {port} is in use")), "{errors}");
    assert_eq!((second.status.code(), second.stdout), (Some(1), Vec::new()));
    let mut client = support::client::Client::connect(port);
    assert_eq!(client.info("raft_num_nodes").as_deref(), Some("1"));
    assert_eq!(client.info("keyspace_misses").as_deref(), Some("0"));
}
