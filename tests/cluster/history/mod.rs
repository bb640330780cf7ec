//! Checks that a running cluster is linearizable. Clients on all nodes record their requests and
//! replies while processes are killed, paused and partitioned. Third-party checkers must then find
//! a valid order for the history of each key, and [`transactions`] one across keys that also keeps
//! the order of pipelines.
//!
//! `MAYFLY_HISTORY_SECONDS=600 MAYFLY_HISTORY_SEED=7 cargo test --test cluster history --
//! --nocapture` runs each history for ten minutes with a different seed. By default each runs for
//! 15 seconds, or until it has covered a quarter of all faults. The seed selects the faults and
//! their targets; timing depends on the machine. A non-linearizable history is written to
//! `target/histories/` as EDN (see [`edn`]). If `MAYFLY_HISTORY_DIR` is set, all histories are
//! written there.

mod check;
mod clients;
mod controls;
mod directed;
mod edn;
pub mod fleet;
mod leases;
mod locks;
mod nemesis;
pub mod proxy;
mod qualification;
mod record;
mod shards;
mod spec;
mod stage;
mod transactions;
mod workload;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};

use crate::cluster::{Layout, check_digests};
use crate::process::{binary, variable};
use crate::random::Random;
use crate::wait;
use crate::writers::SetOnDrop;
use edn::Model;
use fleet::{Build, Fleet};
use nemesis::{FAULTS, Fault, Nemesis, Plan};
use record::{History, Names, Operation, Outcome};
use transactions::Status;
use workload::Window;

/// A log that is compacted continuously, and enough time for an election.
const OPTIONS: &str = "--raft.log-max-entries 300 --raft.log-max-cache-size 1mb \
                       --raft.append-req-max-size 64kb --no-leader-timeout 3s";

const CLIENTS_MAX: usize = 10;

/// Faults in one window of keys.
const FAULTS_A_WINDOW: usize = 3;

#[test]
fn three_folded_nodes_are_linearizable_under_faults() {
    run("three-folded", Fleet::start(3, Layout::Folded, OPTIONS, &this_build()), &FAULTS, 0);
}

#[test]
fn three_split_nodes_are_linearizable_under_faults() {
    run("three-split", Fleet::start(3, Layout::Split, OPTIONS, &this_build()), &FAULTS, 1);
}

#[test]
fn five_folded_nodes_are_linearizable_under_faults() {
    run("five-folded", Fleet::start(5, Layout::Folded, OPTIONS, &this_build()), &FAULTS, 2);
}

#[test]
fn five_split_nodes_are_linearizable_under_faults() {
    run("five-split", Fleet::start(5, Layout::Split, OPTIONS, &this_build()), &FAULTS, 3);
}

/// Runs and checks a history of several windows, starting at the given quarter of `faults`. In
/// odd quarters, the strings are compressed. Returns how many read batches each node has served
/// from a lease, at least, during the faults.
fn run(name: &str, mut fleet: Fleet, faults: &[Fault], quarter: usize) -> Vec<u64> {
    let seed = variable::<u64>("MAYFLY_HISTORY_SEED").unwrap_or(1);
    let seconds = variable::<u64>("MAYFLY_HISTORY_SECONDS").unwrap_or(15);
    println!("history: {name} MAYFLY_HISTORY_SEED={seed} MAYFLY_HISTORY_SECONDS={seconds}");
    let names = Names::default();
    let mut random = Random::new(seed ^ (quarter as u64) << 32);
    let first = seed.wrapping_sub(1) as usize % faults.len() + quarter * faults.len() / 4;
    let mut plan = Plan { faults, next: first };
    let mut lease_reads = vec![0; fleet.len()];
    let end = Instant::now() + Duration::from_secs(seconds);
    let mut windows: Vec<(Window<'_>, History)> = Vec::new();
    // Together the four quarters cover every fault, even on a slow machine.
    while plan.next - first < faults.len() / 4 || Instant::now() < end {
        let number = windows.len();
        let mut window = Window::new(&format!("{name}-{seed}"), number, 5, fleet.ports(), &names);
        window.compresses = quarter % 2 == 1;
        let before: Vec<u64> = (0..fleet.len()).map(|node| fleet.lease_reads(node)).collect();
        disturb(&window, &mut fleet, &mut random, &mut plan, end);
        for (node, total) in lease_reads.iter_mut().enumerate() {
            // The counter starts again with each process.
            let after = fleet.lease_reads(node);
            *total += after.checked_sub(before[node]).unwrap_or(after);
        }
        let history = window.finish(CLIENTS_MAX as u32);
        verify(window.name(), &history);
        verify_transactions(&window);
        check_digests(&fleet.ports());
        windows.push((window, history));
    }
    let has_compressed = windows.iter().any(|it| it.0.compressed.load(Relaxed) > 0);
    assert_eq!(has_compressed, quarter % 2 == 1);
    read_again(&mut windows);
    check_digests(&fleet.ports());
    let operations: usize = windows.iter().map(|(_, history)| history.len()).sum();
    println!("history: {name}: {operations} operations in {} windows", windows.len());
    lease_reads
}

pub fn this_build() -> Build<'static> {
    static BINARY: std::sync::OnceLock<String> = std::sync::OnceLock::new();
    Build { binary: BINARY.get_or_init(binary), environment: "" }
}

/// Runs the nemesis and clients on all nodes for a few faults, stopping early once `end` has
/// passed.
fn disturb(
    window: &Window<'_>,
    fleet: &mut Fleet,
    random: &mut Random,
    plan: &mut Plan<'_>,
    end: Instant,
) {
    let nodes = fleet.len();
    thread::scope(|scope| {
        let guard = SetOnDrop(&window.stop);
        let mut clients: Vec<_> = (0..CLIENTS_MAX.min(3 * nodes))
            .map(|client| {
                let random = Random::new(random.below(1 << 30) as u64);
                scope.spawn(move || window.run_client(client as u32, client % nodes, random))
            })
            .collect();
        clients.extend((0..2 * nodes).map(|client| {
            let random = Random::new(random.below(1 << 30) as u64);
            scope.spawn(move || window.run_transactions(client / 2, client % 2 == 1, random))
        }));
        if window.compresses {
            let random = Random::new(random.below(1 << 30) as u64);
            clients.push(scope.spawn(move || window.run_compressor(random)));
        }
        let seed = random.below(1 << 30) as u64;
        let mut nemesis = Nemesis { fleet, window, random: Random::new(seed) };
        for fault in 0..FAULTS_A_WINDOW {
            if fault > 0 && Instant::now() >= end {
                break;
            }
            nemesis.strike(plan);
            window.check();
        }
        // The time after the faults belongs to the history, too.
        wait::rest(Duration::from_millis(300));
        drop(guard);
        clients.into_iter().for_each(|client| client.join().unwrap());
    });
    window.check();
}

/// Fails the test if `history` is not linearizable.
fn verify(name: &str, history: &[Operation]) {
    let began = Instant::now();
    let verdict = check::check(history);
    println!("history: {} ({:?})", summary(name, history), began.elapsed());
    keep(name, history, verdict.is_err());
    let again = edn::read(&edn::write(history)).unwrap();
    assert!(again == history, "{name} is another history after it was written as EDN");
    if let Err(violation) = verdict {
        panic!("{name}: {}: {}", violation.key, violation.reason);
    }
}

/// Fails the test if the window's transactions have no valid order. No clients may run.
fn verify_transactions(window: &Window<'_>) {
    let name = window.name();
    window.transactions.read_all(&window.ports);
    let history = window.transactions.history();
    let began = Instant::now();
    let verdict = transactions::check::check(&history);
    let [answered, refused, unknown] = [Status::Answered, Status::Refused, Status::Unknown]
        .map(|status| history.iter().filter(|one| one.status == status).count());
    println!(
        "history: {name}: transactions: {answered} answered, {refused} refused, {unknown} unknown \
         ({:?})",
        began.elapsed()
    );
    if let Err(anomaly) = verdict {
        let path = failures_folder().join(format!("{name}-transactions.txt"));
        let lines: Vec<String> = history.iter().map(ToString::to_string).collect();
        fs::create_dir_all(failures_folder()).unwrap();
        fs::write(&path, lines.join("\n")).unwrap();
        panic!("{name}, kept in {path:?}: {anomaly}");
    }
}

fn failures_folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("target/histories")
}

/// Writes a history if it is wrong, or if all histories are wanted.
fn keep(name: &str, history: &[Operation], is_wrong: bool) {
    if let Ok(folder) = std::env::var("MAYFLY_HISTORY_DIR") {
        export(Path::new(&folder), name, history);
    }
    if is_wrong {
        println!("history: {name} is kept: {:?}", export(&failures_folder(), name, history));
    }
}

fn summary(name: &str, history: &[Operation]) -> String {
    let count = |wanted: fn(&Outcome) -> bool| {
        history.iter().filter(|operation| wanted(&operation.outcome)).count()
    };
    let ok = count(|outcome| matches!(outcome, Outcome::Ok(_)));
    let failed = count(|outcome| matches!(outcome, Outcome::Fail(_)));
    let unknown = count(|outcome| matches!(outcome, Outcome::Unknown(_)));
    format!("{name}: {ok} answered, {failed} refused, {unknown} unknown")
}

/// Writes a file for each model.
fn export(folder: &Path, name: &str, history: &[Operation]) -> Vec<PathBuf> {
    fs::create_dir_all(folder).unwrap();
    let write = |model: Model| {
        let of_model = history.iter().filter(|operation| Model::of(&operation.key) == model);
        let path = folder.join(format!("{name}-{}.edn", model.name()));
        fs::write(&path, edn::write(&of_model.cloned().collect::<Vec<_>>())).unwrap();
        path
    };
    Model::ALL.map(write).into()
}

/// Checks that every key of all windows still has its value, or the value of a write of unknown
/// outcome.
fn read_again(windows: &mut [(Window<'_>, History)]) {
    for (window, history) in windows {
        // These reads come last in the order of time: there were no requests since.
        history.extend(window.read_all(CLIENTS_MAX as u32 + 1));
        verify(&format!("{}-again", window.name()), history);
    }
}
