//! Histories of three shards whose slots move all the time, while nodes are killed, paused and
//! partitioned. Each client stays with one node, so every shard is also asked for slots that it
//! does not own, which it redirects or forwards. `MAYFLY_HISTORY_SECONDS` runs more rounds.

mod faults;
mod mover;
mod queues;

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;
use std::time::{Duration, Instant};

use mayfly::base::limits::SLOT_HOLD_MS_MAX;

use super::fleet::{Fleet, PATIENCE};
use super::locks;
use super::record::{Names, Outcome};
use super::transactions::Status;
use super::workload::Window;
use super::{OPTIONS, this_build, verify, verify_transactions};
use crate::client::Value;
use crate::cluster::{Layout, check_digests};
use crate::process::variable;
use crate::random::Random;
use crate::wait;
use crate::writers::SetOnDrop;
use faults::{FAULTS, Fault, STEADY_NODES};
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

const WHOLE: &str = "--plain-clients yes";
const SPREAD: &str = "--plain-clients yes --spread-databases 0";

/// The first shard starts with all slots.
fn start(layout: Layout, options: &str) -> Vec<Fleet> {
    let start = |name: usize, how: &str| {
        Fleet::start(NODES, layout, &format!("{options} --shard {name} {how}"), &this_build())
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
        for node in 0..window.ports.len() {
            let [one, two, three, four] = [(); 4].map(|()| fork());
            scope.spawn(move || window.run_client(node as u32, node, one));
            // One node of each shard, and not always the first.
            if node.is_multiple_of(usize::from(NODES) + 1)
                || node < STEADY_NODES && queues.is_strict
            {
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

/// Runs each of `faults` at least once. Maintenance alone must cause no error.
fn run(name: &str, layout: Layout, mode: &str, faults: &[Fault]) {
    let seed = variable::<u64>("MAYFLY_HISTORY_SEED").unwrap_or(1);
    println!("history: {name} MAYFLY_HISTORY_SEED={seed}");
    let is_strict = faults == [Fault::Maintenance];
    // A node that falls behind a short log loses the replies to its writes.
    let options = if is_strict { "--no-leader-timeout 30s --shutdown-timeout 30" } else { OPTIONS };
    let mut fleets = start(layout, &format!("{options} {mode}"));
    fleets.iter().flat_map(|fleet| fleet.iter()).for_each(|node| node.wait_ready());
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
        window.transactions.declares_keys = mode == SPREAD;
        let mut queues = Queues::new(number, ports(&fleets));
        if is_strict {
            window.ports.truncate(STEADY_NODES);
            (window.answer_time, window.transactions.answer_time) = (PATIENCE, PATIENCE);
            queues.is_strict = true;
        }
        let moved = disturb(&mut fleets, faults, (&window, &queues), &mut random);
        println!("history: {}: slots moved {moved} times", window.name());
        let owner = random.below(SHARDS);
        gather(&fleets, owner);
        window.ports = fleets[owner].ports();
        let history = window.finish(0);
        if is_strict {
            assert_eq!(history.iter().find(|it| !matches!(it.outcome, Outcome::Ok(_))), None);
            let transactions = window.transactions.history();
            assert_eq!(transactions.iter().find(|it| it.status != Status::Answered), None);
        }
        verify(window.name(), &history);
        verify_transactions(&window);
        assert_eq!(queues.violation(window.ports[0]), None);
        fleets.iter().for_each(|fleet| check_digests(&fleet.ports()));
    }
}

/// Moves all slots to one shard. The others must end up without jobs, garbage and keys.
fn gather(fleets: &[Fleet], owner: usize) {
    Mover::new(&ports(fleets)).gather(&owner.to_string());
    for (_, fleet) in fleets.iter().enumerate().filter(|(name, _)| *name != owner) {
        let mut client = fleet.client(0);
        client.call("CLIENT CAPA shard");
        wait::until_true("an empty shard", PATIENCE, || {
            let keyspace = client.call("INFO keyspace");
            matches!(keyspace, Value::Bulk(_)) && !keyspace.text().contains("db0:")
        });
    }
}

#[test]
fn slots_move_while_nodes_fail() {
    run("shards-nodes", Layout::Split, "", &FAULTS[..FAULTS_A_WINDOW]);
}

#[test]
fn slots_move_while_shards_are_partitioned() {
    run("shards-network", Layout::Folded, "", &FAULTS[FAULTS_A_WINDOW..]);
}

#[test]
fn plain_clients_see_no_error_during_maintenance() {
    run("plain-maintenance", Layout::Split, SPREAD, &[Fault::Maintenance]);
}

#[test]
fn plain_clients_of_a_whole_database_survive_crashes_and_broken_links() {
    let faults = [Fault::KillLeader, Fault::BreakLinks, Fault::KillFollower, Fault::LoseReplies];
    run("plain-crashes", Layout::Folded, WHOLE, &faults);
}
