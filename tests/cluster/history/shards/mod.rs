//! Histories of three shards whose slots move all the time, while nodes are killed, paused and
//! partitioned. Each client stays with one node, so every shard is also asked for slots that it
//! does not own. `MAYFLY_HISTORY_SECONDS` runs more rounds of faults.

mod faults;
mod mover;
mod queues;

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;
use std::time::{Duration, Instant};

use mayfly::limits::SLOT_HOLD_MS_MAX;

use super::fleet::{Fleet, PATIENCE};
use super::locks;
use super::record::Names;
use super::workload::Window;
use super::{OPTIONS, this_build, verify, verify_transactions};
use crate::chaos::random::Random;
use crate::client::Value;
use crate::cluster::{Layout, check_digests};
use crate::process::variable;
use crate::wait;
use crate::writers::SetOnDrop;
use faults::{FAULTS, Fault};
use mover::Mover;
use queues::Queues;

const SHARDS: usize = 3;
const NODES: u16 = 3;
const FAULTS_A_WINDOW: usize = 4;

/// Longer than a command waits for a frozen slot. Otherwise so many outcomes would be unknown that
/// the checkers could take minutes.
const ANSWER_TIME: Duration = Duration::from_millis(SLOT_HOLD_MS_MAX + 1000);

/// Nine nodes share the machine, so the clients must not keep them busy.
const LOCK_PAUSE: Duration = Duration::from_millis(200);

/// The first shard starts with all slots.
fn start(layout: Layout) -> Vec<Fleet> {
    let start = |name: usize, how: &str| {
        Fleet::start(NODES, layout, &format!("{OPTIONS} --shard {name} {how}"), &this_build())
    };
    let mut fleets = vec![start(0, "--shard-slots 0-16383")];
    let seeds = format!("--shard-seeds 127.0.0.1:{}", fleets[0].nodes[0].port);
    fleets.extend((1..SHARDS).map(|name| start(name, &seeds)));
    fleets
}

fn ports(fleets: &[Fleet]) -> Vec<u16> {
    fleets.iter().flat_map(|fleet| fleet.ports()).collect()
}

/// Runs the clients during the faults. Slots must go on moving after each.
fn disturb(
    fleets: &mut [Fleet],
    faults: &[Fault],
    (window, queues): (&Window<'_>, &Queues),
    random: &mut Random,
) -> usize {
    let ports = ports(fleets);
    let mover = Mover::new(&ports);
    let stop: &AtomicBool = &window.stop;
    let mut fork = || Random::new(random.below(1 << 30) as u64);
    thread::scope(|scope| {
        let _guard = SetOnDrop(stop);
        for node in 0..ports.len() {
            let [one, two, three, four] = [(); 4].map(|()| fork());
            scope.spawn(move || window.run_client(node as u32, node, one));
            // One node of each shard, and not always the first.
            if node.is_multiple_of(usize::from(NODES) + 1) {
                scope.spawn(move || window.run_transactions(node, false, two));
            }
            scope.spawn(move || queues.produce(node, three, stop));
            scope.spawn(move || queues.consume(node, four, stop));
        }
        let (mover, moves, mut random) = (&mover, fork(), fork());
        scope.spawn(move || mover.run(moves, stop));
        let holds = locks::contend(&ports, random.below(1 << 30) as u64, LOCK_PAUSE, |held| {
            for fault in faults {
                fault.strike(fleets, &mut random);
                let goal = (mover.moved() + 3, held.load(SeqCst) + 3);
                wait::until_true("slots that move", PATIENCE, || mover.moved() >= goal.0);
                wait::until_true("locks that change hands", PATIENCE, || {
                    held.load(SeqCst) >= goal.1
                });
                window.check();
            }
        });
        println!("history: {}: {} locks were held", window.name(), holds.len());
        assert_eq!(locks::violation(holds), None);
    });
    window.check();
    mover.moved()
}

/// Runs each of `faults` at least once.
fn run(name: &str, layout: Layout, faults: &[Fault]) {
    let seed = variable::<u64>("MAYFLY_HISTORY_SEED").unwrap_or(1);
    println!("history: {name} MAYFLY_HISTORY_SEED={seed}");
    let mut fleets = start(layout);
    let end = Instant::now()
        + Duration::from_secs(variable::<u64>("MAYFLY_HISTORY_SECONDS").unwrap_or(0));
    let (names, mut random) = (Names::default(), Random::new(seed));
    let rounds = faults.chunks(FAULTS_A_WINDOW);
    let least = rounds.len();
    for (number, faults) in rounds.cycle().enumerate() {
        if number >= least && Instant::now() >= end {
            break;
        }
        let mut window = Window::new(&format!("{name}-{seed}"), number, 8, ports(&fleets), &names);
        window.answer_time = ANSWER_TIME;
        let queues = Queues::new(number, ports(&fleets));
        let moved = disturb(&mut fleets, faults, (&window, &queues), &mut random);
        println!("history: {}: slots moved {moved} times", window.name());
        let owner = random.below(SHARDS);
        gather(&fleets, owner);
        window.ports = fleets[owner].ports();
        verify(window.name(), &window.finish(0));
        verify_transactions(&window);
        assert_eq!(queues.violation(window.ports[0]), None);
        fleets.iter().for_each(|fleet| check_digests(&fleet.ports()));
    }
}

/// Moves all slots to one shard. The others must end up without jobs, garbage and keys.
fn gather(fleets: &[Fleet], owner: usize) {
    Mover::new(&ports(fleets)).gather(&owner.to_string());
    for (_, fleet) in fleets.iter().enumerate().filter(|(name, _)| *name != owner) {
        wait::until_true("an empty shard", PATIENCE, || {
            fleet.ask(0, "DBSIZE") == Some(Value::Integer(0))
        });
    }
}

#[test]
fn slots_move_while_nodes_fail() {
    run("shards-nodes", Layout::Split, &FAULTS[..FAULTS_A_WINDOW]);
}

#[test]
fn slots_move_while_shards_are_partitioned() {
    run("shards-network", Layout::Folded, &FAULTS[FAULTS_A_WINDOW..]);
}
