//! `--load` with `--peers`: a new cluster starts with all the data of the file or not at all, and a
//! running cluster ignores the file.

use std::fs::{self, OpenOptions};
use std::io::Write;

use support::scratch::Scratch;

use crate::client::Value;
use crate::cluster::Cluster;
use crate::process::run_tool;
use crate::wait::{self, LONG};

/// An RDB file without a checksum, in which `k` is `saved`.
const BACKUP: &[u8] = b"REDIS0010\x00\x01k\x05saved\xff\0\0\0\0\0\0\0\0";

/// Three listed nodes, each with its own path for `--load`. The files do not exist yet.
struct Site {
    nodes: Cluster,
    files: [Scratch; 3],
}

impl Site {
    fn new(options: &str) -> Self {
        let path = |()| Scratch::new("restore.rdb");
        let (mut nodes, files) = (Cluster::listed(3, options), [(); 3].map(path));
        for (node, file) in nodes.iter_mut().zip(&files) {
            node.options += &format!(" --load {file}");
        }
        Self { nodes, files }
    }

    fn wait_until_waiting(&self, position: usize, reason: &str) {
        wait::until_true(reason, LONG, || {
            self.nodes[position].info("raft_waiting_for").is_some_and(|it| it.contains(reason))
        });
        assert!(matches!(self.nodes.client(position).call("GET k"), Value::Error(_)));
        assert_ne!(self.nodes.client(position).call("RAFT.WAIT_READY 50 SERVES"), Value::ok());
        assert_eq!(self.nodes[position].info("raft_serves").as_deref(), Some("no"));
    }

    fn check_value(&self, expected: &str) {
        self.nodes.wait_until_ready();
        for position in 0..3 {
            assert_eq!(self.nodes.client(position).call("GET k"), Value::bulk(expected));
        }
    }
}

#[test]
fn a_file_on_all_nodes_is_loaded_once_and_never_replaces_live_data() {
    let mut site = Site::new("");
    site.files.iter().for_each(|file| fs::write(file, BACKUP).unwrap());
    (0..3).for_each(|position| site.nodes[position].start());
    let first_reply = wait::until("a node that serves", LONG, || {
        let mut replies = (0..3).map(|position| site.nodes.client(position).call("GET k"));
        replies.find(|reply| !matches!(reply, Value::Error(_)))
    });
    assert_eq!(first_reply, Value::bulk("saved"));
    site.check_value("saved");
    assert_eq!(site.nodes.client(1).call("SET k newer"), Value::ok());
    fs::remove_file(&site.files[2]).unwrap();
    for position in [0, 2] {
        site.nodes[position].kill();
        site.nodes[position].start();
        site.check_value("newer");
    }
}

#[test]
fn a_redis_8_10_file_with_unused_modules_and_enterprise_hints_is_loaded() {
    let no_search_indexes = b"\xf7\x81\x7e\xdf\xe2\x9d\xd7\xb1\xd0\x01\x02\x01\x02\0\0";
    let (template_hash, lru_hint) = (b"\xf2\0\x01\x01f\x20\x01h\0\x01v", b"\x6b\x28");
    let file = [&b"REDIS0015"[..], no_search_indexes, template_hash, lru_hint, &BACKUP[9..]];
    let mut site = Site::new("");
    fs::write(&site.files[0], file.concat()).unwrap();
    (0..3).for_each(|position| site.nodes[position].start());
    site.check_value("saved");
    assert_eq!(site.nodes.client(2).call("HGET h f"), Value::bulk("v"));
}

#[test]
fn the_nodes_wait_until_one_has_the_file() {
    let mut site = Site::new("");
    // This node would bootstrap an empty cluster if it went by its own options.
    site.nodes[0].options = site.nodes[0].options.split(" --load").next().unwrap().to_owned();
    (0..3).for_each(|position| site.nodes[position].start());
    (0..3).for_each(|position| site.wait_until_waiting(position, "no listed node has the file"));
    let refusal = site.nodes.client(1).call("RAFT.CLUSTER INIT").text();
    assert!(refusal.starts_with("ERR the file of --load was missing"), "{refusal}");
    fs::write(&site.files[2], BACKUP).unwrap();
    site.nodes[2].stop();
    site.nodes[2].start();
    site.check_value("saved");
}

#[test]
fn a_load_that_fails_or_crashes_leaves_no_cluster_behind() {
    let mut site = Site::new("");
    let (file, (start, rest)) = (site.files[1].0.clone(), BACKUP.split_at(BACKUP.len() - 9));
    // A pipe holds the load in the middle of the file.
    assert!(run_tool("mkfifo", &file).0);
    [0, 2].into_iter().for_each(|position| site.nodes[position].start());
    let load_a_part = |site: &mut Site| {
        let mut pipe = OpenOptions::new().read(true).write(true).open(&file).unwrap();
        pipe.write_all(start).unwrap();
        site.nodes[1].start();
        site.wait_until_waiting(1, "the rest of");
        [0, 2].into_iter().for_each(|position| site.wait_until_waiting(position, "admission"));
        pipe
    };
    let mut pipe = load_a_part(&mut site);
    let mut client = site.nodes.client(1);
    pipe.write_all(b"\xc8 is no type").unwrap();
    wait::until_true("it closes the connection", LONG, || {
        let replies = client.pipeline(&vec!["DBSIZE".to_owned(); 1000]);
        let is_refusal = |reply: &Value| matches!(reply, Value::Error(_));
        assert!(replies.iter().flatten().all(is_refusal), "it has served a partial load");
        replies.is_err()
    });
    assert_eq!(site.nodes[1].wait("its exit").code(), Some(1));
    assert!(site.nodes[1].log().contains("cannot load"), "{}", site.nodes[1].log());
    drop(pipe);
    site.wait_until_waiting(0, "no answer from");

    let pipe = load_a_part(&mut site);
    site.nodes[1].kill();
    drop(pipe);
    site.wait_until_waiting(0, "no answer from");

    // A write that only the loading node has would be lost if it crashed.
    let mut pipe = load_a_part(&mut site);
    [0, 2].into_iter().for_each(|position| site.nodes[position].kill());
    pipe.write_all(rest).unwrap();
    site.wait_until_waiting(1, "another listed node");
    [0, 2].into_iter().for_each(|position| site.nodes[position].start());
    site.check_value("saved");
}

#[test]
fn with_manual_bootstrap_the_file_is_loaded_on_request() {
    let mut site = Site::new("--on-total-loss manual");
    fs::write(&site.files[1], BACKUP).unwrap();
    (0..3).for_each(|position| site.nodes[position].start());
    site.wait_until_waiting(1, "RAFT.CLUSTER INIT");
    assert!(site.nodes.client(1).call("RAFT.CLUSTER INIT").text().starts_with("OK "));
    site.check_value("saved");
}
