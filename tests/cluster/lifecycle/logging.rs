//! The log: an output that nobody reads stalls nothing, a rotated file is reopened, and routine
//! operations cause no warnings.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;

use rustix::process::{Pid, Signal, kill_process};

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Node, start_node};
use crate::permit;
use crate::process::{Process, binary, free_ports, run_tool, unique_name, wait_for_log};
use crate::wait::{self, LONG};

/// The two ends of an output that is full, like the pipe to a log driver that hangs.
fn full_output() -> (OwnedFd, UnixStream) {
    let (mut output, input) = UnixStream::pair().unwrap();
    output.set_nonblocking(true).unwrap();
    while !output.write(b"\n").is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {}
    output.set_nonblocking(false).unwrap();
    input.set_read_timeout(Some(LONG)).unwrap();
    (output.into(), input)
}

fn start_stalled(arguments: &str) -> (Process, UnixStream) {
    let (output, input) = full_output();
    (Process::start_with_output(&binary(), arguments, &output), input)
}

fn stalled_node() -> (Node, UnixStream) {
    let port = free_ports(1);
    let (process, input) =
        start_stalled(&format!("node --port {port} --init-now --enable-debug-command local"));
    (ready(port, process), input)
}

fn node_with(options: &str) -> Node {
    let port = free_ports(1);
    ready(port, start_node(port, &format!("--init-now {options}")))
}

fn ready(port: u16, process: Process) -> Node {
    let node = Node::new(port, process);
    node.wait_ready();
    node.wait_for_level();
    node
}

fn log(client: &mut Client, text: &str) {
    assert_eq!(client.call(&format!("EVAL redis.log(3,ARGV[1]) 0 {text}")), Value::Null);
}

fn cause_caught_panic(client: &mut Client) {
    let reply = client.call("DEBUG CRASH-IN-APPLY panic");
    assert!(reply.text().starts_with("ERR internal error"), "{reply:?}");
}

fn temporary_path() -> PathBuf {
    PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(unique_name("logfile"))
}

#[test]
fn a_node_serves_while_nobody_reads_its_log_and_reports_the_dropped_lines() {
    let _permit = permit::light();
    let (node, input) = stalled_node();
    let mut client = node.client();
    let dropped = (0..1000).find_map(|_| {
        for _ in 0..50 {
            log(&mut client, &"x".repeat(1000));
        }
        client.info("log_lines_dropped").filter(|count| count != "0")
    });
    let dropped = dropped.expect("50 MB do not fit into the log's queue");
    assert_eq!(client.call("SET k v"), Value::ok());
    let mut lines = BufReader::new(input).lines().map(Result::unwrap);
    let report = lines.find(|line| line.contains(" warning dropped ")).unwrap();
    let reported: u64 = report.split(' ').nth(4).unwrap().parse().unwrap();
    assert!(reported >= dropped.parse().unwrap(), "{report}");
    log(&mut client, "afterwards");
    assert!(lines.any(|line| line.ends_with("afterwards")));
}

#[test]
fn a_stalled_log_delays_neither_a_caught_panic_nor_a_stop_nor_a_crash_for_long() {
    let _permit = permit::light();
    let [(mut stopped, _unread), (mut crashed, _also_unread)] = [(); 2].map(|()| stalled_node());
    cause_caught_panic(&mut stopped.client());
    stopped.signal(Signal::INT);
    assert!(crashed.client().pipeline(&["DEBUG CRASH-IN-APPLY segv".to_owned()]).is_err());
    assert!(stopped.wait("the node exits").success());
    assert!(crashed.wait("the node crashes").signal().is_some());
}

#[test]
fn a_failed_start_exits_although_nobody_reads_the_error() {
    let (mut process, _unread) = start_stalled("node --port nonsense");
    assert_eq!(process.wait("the process exits").code(), Some(1));
}

#[test]
fn a_local_cluster_respawns_and_stops_while_nobody_reads_its_output() {
    let _permit = permit::light();
    let port = free_ports(3);
    let (mut local, _unread) = start_stalled(&format!("local --port {port} --respawn --io epoll"));
    let info = |name| Client::try_connect(port + 2).ok()?.info(name);
    // The supervisor fails if a node exits before it has seen the cluster ready. Its first line
    // on stderr follows that, and starts a second writer.
    wait::until_true("a ready cluster", LONG, || {
        fs::read_dir(format!("/proc/{}/task", local.pid())).unwrap().count() == 3
            && info("raft_is_voting").as_deref() == Some("yes")
    });
    let first = info("process_id").unwrap();
    kill_process(Pid::from_raw(first.parse().unwrap()).unwrap(), Signal::KILL).unwrap();
    wait::until_true("a new process", LONG, || info("process_id").is_some_and(|pid| pid != first));
    local.stop();
}

#[test]
fn a_node_starts_before_the_fifo_that_it_logs_to_has_a_reader() {
    let _permit = permit::light();
    let path = temporary_path();
    assert!(run_tool("mkfifo", path.to_str().unwrap()).0);
    let node = node_with(&format!("--logfile {}", path.display()));
    assert_eq!(node.client().call("SET k v"), Value::ok());
    let mut lines = BufReader::new(File::open(&path).unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains("notice layout: ")));
    fs::remove_file(path).unwrap();
}

#[test]
fn a_rotated_log_file_is_reopened_and_gets_the_last_lines() {
    let _permit = permit::light();
    let (path, rotated) = (temporary_path(), temporary_path());
    let mut node = node_with(&format!("--enable-debug-command local --logfile {}", path.display()));
    let mut client = node.client();
    log(&mut client, "before-rotation");
    wait_for_log(node.pid());
    fs::rename(&path, &rotated).unwrap();
    log(&mut client, "after-rotation");
    cause_caught_panic(&mut client);
    let script = b"for i = 1, 100 do redis.log(3, 'line' .. i) end";
    assert_eq!(client.call_argv(&[b"EVAL", script, b"0"]), Value::Null);
    assert!(client.pipeline(&["DEBUG CRASH-IN-APPLY kill".to_owned()]).is_err());
    node.wait("the node crashes");
    let [new, old] = [&path, &rotated].map(|path| fs::read_to_string(path).unwrap());
    assert!(old.contains("before-rotation") && !old.contains("after-rotation"), "{old}");
    for expected in ["after-rotation", "panicked at", "line100\n"] {
        assert!(new.contains(expected), "{expected}: {new}");
    }
    for path in [path, rotated] {
        fs::remove_file(path).unwrap();
    }
}

#[test]
fn a_log_file_that_cannot_be_opened_prevents_the_start() {
    let mut node = start_node(free_ports(1), "--logfile /nonexistent/mayfly.log");
    assert_eq!(node.wait("the node exits").code(), Some(1));
    assert!(node.complaints().contains("cannot log to /nonexistent/mayfly.log: No such file"));
}

#[test]
fn an_empty_acl_file_is_warned_about_at_startup_and_refused_by_acl_load() {
    let _permit = permit::light();
    let path = temporary_path();
    fs::write(&path, "# no users\n").unwrap();
    let node = node_with(&format!("--aclfile {}", path.display()));
    let warning = format!("warning the ACL file {} is empty", path.display());
    assert_eq!(node.log().matches(&warning).count(), 1);
    let mut client = node.client();
    assert_eq!(client.call("ACL SETUSER app on"), Value::ok());
    assert!(client.call("ACL LOAD").text().ends_with("is empty; the current users are unchanged"));
    assert_ne!(client.call("ACL GETUSER app"), Value::Null);
    fs::remove_file(path).unwrap();
}

/// The options keep the machine's own settings out of the log. The last two need a level that a
/// new cluster has yet to reach.
const HEALTHY: &str = "--system-check off --maxclients 100 --memory-limit 4Gi --layout folded \
                       --maxmemory-policy allkeys-adaptive --databases 4";

/// Starts the nodes and restarts each one. Returns the logs of all processes.
fn logs_of_rolling_restart(mut nodes: Cluster) -> String {
    let mut logs = String::new();
    nodes.start_all();
    for position in 0..3 {
        nodes[position].stop();
        logs += &nodes[position].log();
        nodes[position].start();
        nodes.wait_until_ready();
    }
    logs + &[0, 1, 2].map(|position| nodes[position].log()).concat()
}

fn check_quiet(nodes: Cluster) {
    let logs = logs_of_rolling_restart(nodes);
    assert_eq!(logs.matches("notice shutting down\n").count(), 3, "{logs}");
    for debug_form in ["Some(", "None", "Id(", " { "] {
        assert!(!logs.contains(debug_form), "{debug_form}: {logs}");
    }
    // Another test may have used the ports.
    let is_warning = |line: &str| line.contains(" warning ") && !line.contains("in use recently");
    assert!(!logs.lines().any(is_warning), "{logs}");
}

permit::exclusive!(
    a_bootstrap_and_a_rolling_restart_with_a_peer_list_log_no_warnings,
    a_bootstrap_and_a_rolling_restart_with_join_log_no_warnings,
);

fn a_bootstrap_and_a_rolling_restart_with_a_peer_list_log_no_warnings() {
    check_quiet(Cluster::listed(3, &format!("{HEALTHY} --cluster-secret 0123456789abcdef")));
}

fn a_bootstrap_and_a_rolling_restart_with_join_log_no_warnings() {
    check_quiet(Cluster::manual(HEALTHY));
}
