//! Seeded rounds of [`offenders`] against a full cache, with stalls and restarts. No node exceeds
//! its memory limit, all hold the same data, and a well-behaved client is served after each round.
//! tests/README.md lists the variables for longer runs.

mod offenders;

use std::time::{Duration, Instant};
use std::{env, thread};

use support::rng::Rng;

use self::offenders::{CLEANUP, OFFENDERS, Run};
use crate::client::{Client, Value, encode};
use crate::cluster::{Cluster, Layout, check_same_digests, on_both_layouts};
use crate::memory::cgroup::Cgroup;
use crate::permit;
use crate::process::peak_anonymous_memory;
use crate::wait::{self, LONG};

on_both_layouts!(no_application_gets_a_node_killed,);

fn number(name: &str, default: u64) -> u64 {
    env::var(format!("MAYFLY_OVERLOAD_{name}")).map_or(default, |text| text.parse().unwrap())
}

fn no_application_gets_a_node_killed(layout: Layout) {
    let _permit = permit::heavy();
    let (seconds, megabytes) = (number("SECONDS", 12), number("MEGABYTES", 256));
    let mut rng = Rng::new(number("SEED", 1) * 2 + layout as u64);
    let cgroups = env::var_os("MAYFLY_OVERLOAD_CGROUP")
        .map(|parent| [(); 3].map(|()| Cgroup::new(parent.as_ref(), megabytes)));
    let confine = |cluster: &Cluster, position: usize| {
        cgroups.iter().for_each(|it| it[position].add(cluster.nodes[position].pid()));
    };
    let options =
        format!("{} --memory-limit {megabytes}mb --maxmemory-policy volatile-lru", layout.option());
    let mut cluster = Cluster::start_each(3, |_| options.clone());
    (0..3).for_each(|position| confine(&cluster, position));
    assert_eq!(cluster.client(0).call("SET round 0"), Value::ok());
    let end = Instant::now() + Duration::from_secs(seconds);
    for round in (1..).take_while(|_| Instant::now() < end) {
        fill_cache(&cluster, round, megabytes);
        let half = Duration::from_millis(1000 + rng.below((seconds * 50).min(megabytes * 20)));
        thread::scope(|scope| {
            for id in 0..=rng.below(4) {
                let offender = rng.pick(OFFENDERS).unwrap();
                let port = rng.pick(&cluster.nodes).unwrap().port;
                let value_bytes = 1 << (4 + 4 * rng.below(5));
                println!("overload: {round}: {} at {port}, {value_bytes} bytes", offender.repeated);
                let run =
                    Run { port, id: round * 4 + id, value_bytes, end: Instant::now() + 2 * half };
                scope.spawn(move || offender.run(&run));
            }
            wait::rest(half);
            let (fault, position) = (rng.below(3), rng.below(3) as usize);
            let node = &mut cluster.nodes[position];
            if fault == 0 {
                println!("overload: {round}: stalling {}", node.port);
                node.pause();
                wait::rest(half * 3 / 4);
                node.resume();
            } else if fault == 1 {
                println!("overload: {round}: restarting {}", node.port);
                assert!(node.is_running() && peak_anonymous_memory(node.pid()) <= megabytes << 20);
                node.kill();
                cluster.restart(position, &options);
                confine(&cluster, position);
            }
        });
        check_recovery(&mut cluster, round);
        check_same_digests(&cluster, &[0, 1, 2]);
        let peaks = [0, 1, 2].map(|it| peak_anonymous_memory(cluster.nodes[it].pid()) >> 20);
        println!("overload: {round}: peaks of {peaks:?} MB");
        assert!(peaks.iter().all(|peak| *peak < megabytes), "{peaks:?}");
    }
}

fn fill_cache(cluster: &Cluster, round: u64, megabytes: u64) {
    let (mut client, value) = (cluster.client(0), vec![b'v'; 4000]);
    let mut field = |name| client.number::<u64>(name);
    let missing = field("mem_bound").min(megabytes << 20).saturating_sub(field("used_memory"));
    for batch in 0..missing / 400_000 {
        for key in 0..100 {
            let key = format!("cache:{round}:{batch}:{key}");
            client.send(&encode(&[b"SETEX", key.as_bytes(), b"3600", &value])).unwrap();
        }
        (0..100).for_each(|_| drop(client.receive().unwrap()));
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
