//! An import whose source restarts or is replaced. The tests publish the Sentinel's hellos.

use support::cluster::{Cluster, Layout};
use support::node::Node;
use support::scratch::Scratch;
use support::servers;
use support::shards::Shards;
use support::wait::{self, LONG};

use super::importer::{redis, run, send, single};

const QUICK: &str = "--repl-diskless-sync-delay 0";

/// A primary with one key and a replica, and two clusters that follow it. One is a shard.
struct Setup {
    old: Node,
    replica: Node,
    cluster: Cluster,
    shards: Shards,
    _folder: Scratch,
}

impl Setup {
    fn new(replica_options: &str) -> Self {
        let ((old, import), folder) = (redis(QUICK), Scratch::folder("replica"));
        let options = format!("{QUICK} --dir {folder} --replicaof 127.0.0.1 {}", old.port);
        let (replica, _) = redis(&format!("{options} {replica_options}"));
        replica.client().wait_for("master_link_status", "up");
        send(&mut old.client(), "SET early 1;WAIT 1 30000");
        let (cluster, shards) = (single(""), Shards::start(1, 1));
        shards.shards[0].nodes[0].wait_for_level();
        let setup = Self { old, replica, cluster, shards, _folder: folder };
        setup.followers().iter().for_each(|it| _ = run(it, &import, true, "have caught up"));
        setup
    }

    fn followers(&self) -> [&Cluster; 2] {
        [&self.cluster, &self.shards.shards[0]]
    }

    /// The clusters never find it unreachable.
    fn restart_empty(&mut self) {
        self.followers().iter().for_each(|it| it.nodes[0].pause());
        self.old.kill();
        self.old = servers::start(&servers::redis(), self.old.port, QUICK);
        self.followers().iter().for_each(|it| it.nodes[0].resume());
    }

    fn promote(&self) {
        send(&mut self.replica.client(), "REPLICAOF NO ONE;SET late 1");
    }

    /// Announces the replica on `server` until both clusters meet a condition. Their key must stay.
    fn announce_until(&self, server: &Node, condition: impl Fn(&Cluster) -> bool) {
        let hello = format!("::1,1,id,1,name,127.0.0.1,{},1", self.replica.port);
        wait::until_true("both clusters", LONG, || {
            send(&mut server.client(), &format!("PUBLISH __sentinel__:hello {hello}"));
            self.followers().iter().for_each(|it| assert_eq!(get(it, "early"), "1"));
            self.followers().into_iter().all(&condition)
        });
    }
}

fn get(cluster: &Cluster, key: &str) -> String {
    send(&mut cluster.client(0), &format!("GET {key}"))
}

fn reports(cluster: &Cluster, text: &str) -> bool {
    cluster.nodes[0].info("import_link_error").is_some_and(|it| it.contains(text))
}

#[test]
fn a_deposed_primary_that_returns_empty_is_not_copied() {
    let mut setup = Setup::new("--replica-announce-ip localhost");
    setup.promote();
    setup.restart_empty();
    // The failover is still in progress.
    setup.announce_until(&setup.old, |it| reports(it, "still has the old one"));
    setup.announce_until(&setup.replica, |it| get(it, "late") == "1");
}

#[test]
fn a_primary_that_hangs_is_left_after_the_timeout() {
    let setup = Setup::new("");
    send(&mut setup.old.client(), "CONFIG SET repl-ping-replica-period 1");
    for follower in setup.followers() {
        send(&mut follower.client(0), "CONFIG SET repl-timeout 3");
    }
    // The timeout applies from the next connection on.
    send(&mut setup.old.client(), "CLIENT KILL TYPE replica");
    setup.old.client().wait_for("connected_slaves", "3");
    setup.old.pause();
    setup.promote();
    setup.announce_until(&setup.replica, |it| get(it, "late") == "1");
}

#[test]
fn a_deposed_primary_is_not_copied_even_if_its_successor_is_out_of_reach() {
    let mut setup = Setup::new("");
    setup.replica.kill();
    setup.restart_empty();
    setup.announce_until(&setup.old, |it| reports(it, "Sentinel names 127.0.0.1"));
}

#[test]
fn a_restarted_primary_that_has_not_been_replaced_is_copied_again() {
    let mut setup = Setup::new("");
    setup.restart_empty();
    send(&mut setup.old.client(), "SET new 1");
    let hello = format!("::1,1,id,1,name,localhost,{},1", setup.old.port);
    for follower in setup.followers() {
        wait::until_true("the new history", LONG, || {
            send(&mut setup.old.client(), &format!("PUBLISH __sentinel__:hello {hello}"));
            follower.client(0).call("GET new").text() == "1"
        });
        assert_eq!(get(follower, "early"), "nil");
    }
}

#[test]
fn a_new_leader_that_knows_no_replicas_keeps_the_data() {
    let ((mut old, import), cluster) = (redis(QUICK), Cluster::start(Layout::Folded));
    cluster.nodes[0].wait_for_level();
    send(&mut old.client(), "SET early 1");
    cluster.make_leader(1);
    run(&cluster, &import, true, "have caught up");
    old.kill();
    cluster.make_leader(0);
    let _empty = servers::start(&servers::redis(), old.port, QUICK);
    wait::until_true("the advice", LONG, || reports(&cluster, "whether a former replica"));
    assert!(reports(&cluster, "--flush"));
    assert_eq!(get(&cluster, "early"), "1");

    let (other, _) = redis(QUICK);
    send(&mut other.client(), "SET new 1");
    send(&mut cluster.client(0), &format!("REPLICAOF 127.0.0.1 {}", other.port));
    wait::until_true("the named source", LONG, || cluster.client(0).call("GET new").text() == "1");
}

/// Such a primary changes its replication id when the import connects.
#[test]
fn a_restarted_primary_without_replicas_is_copied_again() {
    let ((mut old, import), cluster) = (redis(QUICK), single(""));
    run(&cluster, &import, true, "have caught up");
    old.kill();
    let new = servers::start(&servers::redis(), old.port, QUICK);
    send(&mut new.client(), "SET new 1");
    wait::until_true("the new history", LONG, || cluster.client(0).call("GET new").text() == "1");
}

#[test]
fn without_info_only_the_same_history_is_copied_again() {
    let user = "--user copy on >pw +psync +replconf +ping";
    let (mut old, _) = redis(&format!("{QUICK} {user}"));
    let cluster = single("--masteruser copy --masterauth pw");
    let has = |key: &str| cluster.client(0).call(&format!("GET {key}")).text() == "1";
    send(&mut old.client(), "SET early 1");
    send(&mut cluster.client(0), &format!("REPLICAOF 127.0.0.1 {}", old.port));
    wait::until_true("the first copy", LONG, || has("early"));

    cluster.nodes[0].pause();
    let overflow = "CONFIG SET repl-backlog-size 16384;CLIENT KILL TYPE replica";
    send(&mut old.client(), &format!("{overflow};SET filler {};SET late 1", "x".repeat(500_000)));
    old.client().wait_for("connected_slaves", "0");
    wait::until_true("a gap", LONG, || {
        old.client().number::<u64>("repl_backlog_first_byte_offset") > 1000
    });
    cluster.nodes[0].resume();
    wait::until_true("the second copy", LONG, || has("late"));
    assert_eq!(old.client().number::<u64>("sync_full"), 2);

    old.kill();
    let _empty = servers::start(&servers::redis(), old.port, &format!("{QUICK} {user}"));
    wait::until_true("the advice", LONG, || reports(&cluster, "+info"));
    assert!(has("early"));

    let (other, _) = redis(&format!("{QUICK} {user}"));
    send(&mut other.client(), "SET new 1");
    send(&mut cluster.client(0), &format!("REPLICAOF 127.0.0.1 {}", other.port));
    wait::until_true("the named source", LONG, || has("new"));
}
