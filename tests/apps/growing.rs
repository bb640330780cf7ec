//! Plain clients of a cluster that grows to three shards, and then loses a leader.
//!
//! Django's cache overflows the spread database 1. Celery and BullMQ use the protected database 2,
//! which moves to the last shard. Each program counts its rounds in `rounds:<name>` and follows the
//! key `phase`: it accepts errors only after `growing`, and checks all its jobs at `done`.

use std::sync::mpsc::Receiver;

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout};
use crate::process::{Process, binary, run_tool};
use crate::scenario::{FOLDER, PASSED, next_line, node_line, python_line};
use crate::wait::{self, LONG};

const SETTINGS: &str = "plain-clients yes spread-databases 1 split-transactions yes \
                        maxmemory-policy allkeys-adaptive noeviction-databases 0,2 maxmemory 4mb";

struct Application {
    control: Client,
    programs: [(Process, Receiver<String>); 3],
}

#[test]
fn a_cache_and_job_queues_keep_running_while_their_cluster_grows() {
    let _permit = support::permit::heavy();
    let mut shards = [3, 1, 3].map(|nodes| Cluster::start_many(nodes, Layout::Folded, ""));
    shards.iter().for_each(|shard| shard[0].wait_for_level());
    assert_eq!(shards[0].client(0).call(&format!("CONFIG SET {SETTINGS}")), Value::ok());
    let [a, b, c] = shards.each_ref().map(|shard| format!("127.0.0.1:{}", shard[0].port));
    let mut application = Application::start(&shards[0]);
    for step in ["enable a".to_owned(), format!("add b={b} c={c}")] {
        let (success, printed) = run_tool(&binary(), &format!("shard {step} --address {a} --yes"));
        assert!(success, "{printed}");
        application.enter("growing");
    }
    wait::until_true("evictions on all shards", 4 * LONG, || {
        application.enter("growing");
        shards.iter().all(|shard| shard[0].number::<u64>("evicted_keys") > 0)
    });
    let mut owner = shards[2].client(0);
    owner.call("CLIENT CAPA shard");
    assert!(owner.info("db2").is_some(), "the queues have moved");

    application.enter("killing");
    let leader = shards[2].leader();
    shards[2][leader].kill();
    shards[2].leader();
    application.enter("killed");
    application.control.call("SET phase done");
    for (program, lines) in &application.programs[1..] {
        while next_line(lines).unwrap_or_else(|| panic!("{}", program.complaints())) != PASSED {}
    }
}

impl Application {
    fn start(cluster: &Cluster) -> Self {
        let (url, python) =
            (format!("redis://127.0.0.1:{}/2", cluster[1].port), support::servers::python());
        let ports = Vec::from_iter(cluster.iter().map(|node| node.port.to_string())).join(" ");
        let lines = [
            format!("{python} -B -m celery -q -A celery_app worker -c 1 --without-mingle"),
            python_line(&format!("growing.py {ports}")),
            node_line(&format!("growing.mjs {ports}")),
        ];
        let environment = format!("PYTHONPATH={FOLDER} MAYFLY_BROKER={url} MAYFLY_BACKEND={url}");
        let programs =
            lines.map(|line| Process::start_with_lines("env", &format!("{environment} {line}")));
        let mut application = Self { control: cluster.client(0), programs };
        application.enter("growing");
        application
    }

    /// Waits until each client has begun and finished a round in this phase.
    fn enter(&mut self, phase: &str) {
        let Self { control, programs } = self;
        assert_eq!(control.call(&format!("SET phase {phase}")), Value::ok());
        let mut rounds = |name| -> u64 {
            control.call(&format!("INCRBY rounds:{name} 0")).text().parse().unwrap()
        };
        for (name, before) in ["django", "celery", "bullmq"].map(|name| (name, rounds(name))) {
            wait::until_true(&format!("two rounds of {name}"), 4 * LONG, || {
                for (program, _) in &mut *programs {
                    assert!(program.is_running(), "{}", program.complaints());
                }
                rounds(name) >= before + 2
            });
        }
    }
}
