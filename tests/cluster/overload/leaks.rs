//! Seeded rounds of [`OFFENDERS`] against a full cache, with stalls and restarts. A well-behaved
//! client is served after each round.

use std::thread;
use std::time::{Duration, Instant};

use support::rng::Rng;

use super::offenders::{CLEANUP, OFFENDERS, Run};
use super::rig::Rig;
use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, on_both_layouts};
use crate::permit;
use crate::process::variable;
use crate::wait::{self, LONG};

on_both_layouts!(no_application_gets_a_node_killed);

fn no_application_gets_a_node_killed(layout: Layout) {
    let _permit = permit::heavy();
    let seconds = variable("MAYFLY_OVERLOAD_SECONDS").unwrap_or(12);
    let mut rng = Rng::new(variable("MAYFLY_OVERLOAD_SEED").unwrap_or(1) * 2 + layout as u64);
    let mut rig = Rig::start(layout, 3, "volatile-lru");
    let megabytes = rig.megabytes as u64;
    assert_eq!(rig.cluster.client(0).call("SET round 0"), Value::ok());
    let end = Instant::now() + Duration::from_secs(seconds);
    for round in (1..).take_while(|_| Instant::now() < end) {
        rig.fill_cache();
        let half = Duration::from_millis(1000 + rng.below((seconds * 50).min(megabytes * 20)));
        thread::scope(|scope| {
            for id in 0..=rng.below(4) {
                let offender = rng.pick(OFFENDERS).unwrap();
                let port = rng.pick(&rig.cluster).unwrap().port;
                let value_bytes = 1 << (4 + 4 * rng.below(5));
                println!("overload: {round}: {} at {port}, {value_bytes} bytes", offender.repeated);
                let run =
                    Run { port, id: round * 4 + id, value_bytes, end: Instant::now() + 2 * half };
                scope.spawn(move || offender.run(&run));
            }
            wait::rest(half);
            let (fault, position) = (rng.below(3), rng.below(3) as usize);
            let node = &mut rig.cluster[position];
            if fault == 0 {
                println!("overload: {round}: stalling {}", node.port);
                node.pause();
                wait::rest(half * 3 / 4);
                node.resume();
            } else if fault == 1 {
                println!("overload: {round}: restarting {}", node.port);
                assert!(node.is_running());
                rig.replace(position);
            }
        });
        check_recovery(&mut rig.cluster, round);
        rig.check();
    }
}

/// Waits until every node takes a write, and checks that the last round's write has survived.
fn check_recovery(cluster: &mut Cluster, round: u64) {
    let known = [round - 1, round].map(|it| Value::bulk(&it.to_string()));
    for node in &mut cluster.nodes {
        let previous = wait::until("a node that takes writes", 4 * LONG, || {
            assert!(node.is_running(), "the node at {} has exited", node.port);
            let mut client = Client::try_connect(node.port).ok()?;
            client.pipeline(&CLEANUP.map(str::to_owned)).ok()?;
            let reply = client.try_call(&format!("SET round {round} GET")).ok()?;
            (!matches!(reply, Value::Error(_))).then_some(reply)
        });
        assert!(known.contains(&previous), "{previous:?}");
    }
    cluster.wait_until_complete();
}
