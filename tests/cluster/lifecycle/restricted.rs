//! Nodes start and serve in restricted environments: under container seccomp filters, on old
//! kernels, unprivileged, and with parts of the file system hidden. A missing feature costs only
//! speed.
//!
//! `tests/confine` applies the restrictions. A test is skipped if this machine cannot apply them.

use crate::client::{Client, Value};
use crate::cluster::{CONFINE, Cluster, NODES};
use crate::lifecycle::local;
use crate::permit;
use crate::process::run_tool;
use crate::skip;
use crate::wait::{self, LONG};

/// All restrictions at once: an unprivileged user, one CPU, no locked memory, hidden kernel file
/// systems, no writable paths, and every optional system call denied.
const EVERYTHING: &str = "--cpus 1 --locked-kib 0 --read-only --hide /proc --hide /sys \
                          --hide /dev/shm --user 65534 --refuse io_uring=ENOSYS \
                          --refuse rlimit=EPERM --refuse prctl=EPERM --refuse membarrier=ENOSYS \
                          --refuse sched_setaffinity=EPERM --refuse sched_getaffinity=EPERM \
                          --refuse getrandom=ENOSYS";

/// Whether this machine allows `confinement`.
fn can_confine(confinement: &str) -> bool {
    if skip::without_program("python3") {
        return false;
    }
    let (success, printed) = run_tool(CONFINE, &format!("{confinement} true"));
    if !success {
        skip::report(&format!("{confinement}: {}", printed.trim()));
    }
    success
}

/// Under `confinement`, bootstraps a cluster, kills its leader and replaces it. Each node must use
/// one of `interfaces`, and log each phrase in `reported` exactly once.
fn check(confinement: &str, options: &str, interfaces: &[&str], reported: &[&str]) {
    if !can_confine(confinement) {
        return;
    }
    let mut cluster = Cluster::start_confined(confinement, NODES, |_| options.to_owned());
    for node in &cluster.nodes {
        let interface = node.info("multiplexing_api").unwrap();
        assert!(interfaces.contains(&&*interface), "{interface}: {}", node.log());
        for words in reported {
            // Without prctl the log's thread has no name, so `log` cannot wait for it.
            node.wait_for_log(words);
            let log = node.log();
            assert_eq!(log.matches(words).count(), 1, "'{words}' once in: {log}");
        }
    }
    let leader = cluster.leader();
    let survivor = cluster.followers()[0];
    assert_eq!(cluster.client(leader).call("INCR counter"), Value::Integer(1));
    cluster.nodes[leader].kill();
    assert_eq!(cluster.client(survivor).call("INCR counter"), Value::Integer(2));
    cluster.restart(leader, options);
    let newcomer = &cluster.nodes[leader];
    newcomer.wait_ready();
    wait::until_true("the new node votes in the place of the old", LONG, || {
        newcomer.info("raft_is_voting").as_deref() == Some("yes") && newcomer.voters() == 3
    });
    assert_eq!(newcomer.client().call("INCR counter"), Value::Integer(3));
    cluster.check_alive();
}

#[test]
fn under_a_filter_that_forbids_io_uring() {
    check("--refuse io_uring=EPERM", "", &["epoll"], &["io_uring is blocked"]);
}

#[test]
fn under_a_sandbox_that_lacks_io_uring() {
    check("--refuse io_uring=ENOSYS", "", &["epoll"], &["kernel is too old"]);
}

#[test]
fn on_linux_5_4() {
    check("--linux-5-4", "", &["epoll"], &["kernel is too old"]);
}

#[test]
fn without_memory_that_may_be_locked() {
    // The locked memory limit is per user, so only some nodes may get enough for a ring.
    check("--locked-kib 64 --user 65534", "", &["io_uring", "epoll"], &[]);
}

#[test]
fn on_one_cpu_and_a_read_only_file_system() {
    // All processes of a user share the locked memory that io_uring needs.
    let _permit = permit::whole_machine();
    check("--cpus 1 --read-only --user 65534", "", &["io_uring"], &[]);
}

#[test]
fn without_the_calls_that_only_make_it_faster() {
    let confinement = "--refuse membarrier=ENOSYS --refuse sched_setaffinity=EPERM \
                       --refuse sched_getaffinity=EPERM --refuse prctl=EPERM \
                       --refuse setrlimit=EPERM";
    check(confinement, "--cores 1", &["io_uring"], &["cannot set the CPU affinity"]);
}

#[test]
fn with_next_to_nothing() {
    check(EVERYTHING, "", &["epoll"], &[]);
}

#[test]
fn a_local_cluster_with_next_to_nothing_is_ready_and_leaves_nothing() {
    if !can_confine(EVERYTHING) {
        return;
    }
    let _permit = permit::light();
    let mut local = local::start_confined(EVERYTHING, 3, "");
    assert_eq!(Client::connect(local.ports[1]).call("SET k v"), Value::ok());
    // The nodes must detect the supervisor's death themselves, since the kernel refuses to notify
    // them.
    local.kill_supervisor();
}
