//! Only the threads that run roles are pinned.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;

use crate::client::Value;
use crate::cluster::Cluster;
use crate::skip;
use crate::wait::{self, LONG};

/// The CPUs that a process or thread may run on, such as `0-3`.
pub fn allowed(folder: &Path) -> Option<String> {
    let status = fs::read_to_string(folder.join("status")).ok()?;
    let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"))?;
    Some(list.trim().to_owned())
}

/// The name and the allowed CPUs of each thread.
fn threads(pid: u32) -> Vec<(String, String)> {
    let describe = |task: fs::DirEntry| {
        let name = fs::read_to_string(task.path().join("comm")).ok()?;
        Some((name.trim().to_owned(), allowed(&task.path())?))
    };
    fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten().filter_map(describe).collect()
}

#[test]
fn helper_threads_do_not_inherit_the_cpu_of_a_core() {
    let all = allowed(Path::new("/proc/self")).unwrap();
    let Some((cpu, _)) = all.split_once([',', '-']) else {
        return skip::report("this process may run on one CPU only");
    };
    let options = format!("--raft-core {cpu} --apply-core {cpu} --net-cores {cpu}");
    let cluster = Cluster::start_each(1, |_| options.clone());
    // The source never answers, so the import thread, which the apply role starts, keeps running.
    let source = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = source.local_addr().unwrap().port();
    assert_eq!(cluster.client(0).call(&format!("REPLICAOF 127.0.0.1 {port}")), Value::ok());
    wait::until_true("the import thread runs, and only the core is pinned", LONG, || {
        let mut threads = threads(cluster.nodes[0].pid());
        let is_importing = threads.iter().any(|(name, _)| name == "import");
        // The kernel places its io_uring workers itself.
        threads.retain(|(name, cpus)| *cpus != all && !name.starts_with("iou-"));
        is_importing && threads == [("core-0".to_owned(), cpu.to_owned())]
    });
}
