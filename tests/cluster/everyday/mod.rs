//! Random everyday operations under write load. Operators start, stop, kill, add and remove nodes,
//! restart them at the same or a new address, change clocks, suspend machines and mix up command
//! lines. No acknowledged write is lost, a node that cannot serve says why, and all nodes end up
//! with the same data. Each cluster also goes through [`crashes`], with three nodes and with five.
//!
//! `MAYFLY_EVERYDAY_OPERATIONS=1000 cargo test --test cluster everyday -- --nocapture` runs more
//! operations, and `MAYFLY_EVERYDAY_SEED=7` picks different ones. The printed commands can be
//! pasted into bash.

mod clients;
mod crashes;
mod fleet;
mod load;
mod operations;
mod prefill;
mod respawn;
mod settled;

use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use crate::cluster::{Layout, on_both_layouts};
use crate::random::Random;
use crate::writers::SetOnDrop;
use clients::Clients;
use crashes::{CRASHES, Crash};
use fleet::{Fleet, rest, say};
use operations::{NODES_MAX, Operator};
use settled::Watch;
use support::process::{addresses, variable};

const CLIENTS: usize = 3;

/// Operations per cluster, before a new one is bootstrapped.
const LIFE: usize = 20;

/// A log far smaller than the data, which is compacted every second or two, and enough time for an
/// election on a busy machine.
const UNDER_LOAD: &str = "--raft.log-max-cache-size 1mb --raft.append-req-max-size 256kb \
                          --no-leader-timeout 20s";

/// The way in which an operator starts the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Style {
    /// The first node bootstraps the cluster, and the others join it.
    ByHand,
    /// All nodes have the list of all nodes.
    Listed,
    /// Like `ByHand`, with a stable name for each node.
    Named,
    /// Like `ByHand`, with a new address at each start.
    Pods,
}

on_both_layouts!(operations_and_crashes_lose_nothing);

fn operations_and_crashes_lose_nothing(layout: Layout) {
    let count = variable::<usize>("MAYFLY_EVERYDAY_OPERATIONS").unwrap_or(15);
    let seed = variable::<usize>("MAYFLY_EVERYDAY_SEED").unwrap_or(1);
    say(&format!("# MAYFLY_EVERYDAY_SEED={seed} MAYFLY_EVERYDAY_OPERATIONS={count}"));
    // The layouts start with different styles, and share the crashes between them.
    let seed = seed * 2 + layout as usize;
    let mut random = Random::new(seed as u64);
    // A test cannot wait a minute for each dead voter.
    let mut fleet =
        Fleet::new(format!("{} {UNDER_LOAD} --silent-voter-timeout 5s", layout.option()));
    fleet.introduce();
    let styles = [Style::Named, Style::Pods, Style::ByHand, Style::Listed];
    for (first, style) in (0..count).step_by(LIFE).zip(styles.iter().cycle().skip(seed % 4)) {
        let operations = first..(first + LIFE).min(count);
        say(&format!("# {style:?}"));
        found(&mut fleet, *style, &mut random);
        let clients = Clients::new(fleet.served.clone(), CLIENTS);
        let mut watch = Watch::new(&clients);
        thread::scope(|scope| {
            let end = SetOnDrop(&clients.done);
            let mut operator = Operator::new(&mut fleet, *style, &mut random, &mut watch);
            operator.settle();
            prefill::write(operator.fleet.ports()[0]);
            for number in 0..CLIENTS {
                let (clients, random) = (&clients, Random::new((seed + first + number) as u64));
                scope.spawn(move || clients.work(number, random));
            }
            operator.crash(CRASHES.into_iter().skip(seed % 2).step_by(2));
            for number in operations {
                operator.operate(number + 1);
            }
            operator.grow(NODES_MAX);
            operator.crash([Crash::Minority, Crash::LeaderDuringJoin]);
            drop(end);
        });
        assert!(clients.done.load(Ordering::SeqCst));
        clients.check();
        watch.check_all(&fleet);
        fleet.ports().into_iter().for_each(prefill::check);
        fleet.end_all();
    }
}

/// Starts three nodes in any order.
fn found(fleet: &mut Fleet, style: Style, random: &mut Random) {
    while fleet.len() > 3 {
        fleet.abandon(fleet.len() - 1);
    }
    while fleet.len() < 3 {
        fleet.add();
    }
    let ports = fleet.ports();
    let list = addresses(&ports);
    for (position, machine) in fleet.machines.iter_mut().enumerate() {
        let role = match position {
            _ if style == Style::Listed => format!("--peers {list}"),
            0 => String::new(),
            _ => format!("--join 127.0.0.1:{}", ports[0]),
        };
        machine.node.options = format!("{role} {}", options(style, machine.name));
        machine.node.bootstraps = role.is_empty();
        machine.set_clock(0);
    }
    let first = random.below(3);
    for position in [first, (first + 1) % 3, (first + 2) % 3] {
        fleet.machines[position].start();
        rest(Duration::from_millis(random.pick(&[0, 0, 100, 1500])));
    }
}

/// The options common to all of a node's command lines.
fn options(style: Style, name: usize) -> String {
    match style {
        Style::ByHand | Style::Listed => String::new(),
        Style::Named => format!("--name node-{name}"),
        Style::Pods => "--leave-on-terminate yes".to_owned(),
    }
}
