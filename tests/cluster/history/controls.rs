//! Negative controls: builds with one safety rule removed. Under a schedule that exercises the
//! rule, the checks must reject the patched build and accept the real one.
//!
//! The patches of `controls.txt` are applied to a copy of the sources in `target/controls`, which
//! is built once. An environment variable that only the copy reads chooses the patch. Only
//! the long tier runs the tests of that copy, which are in [`patched`].

use std::path::Path;
use std::time::{Duration, Instant};

use support::mutants::patch;

use super::fleet::{Build, Fleet};
use super::nemesis::{Fault, Plan, Who};
use super::proxy::{Passage, Traffic};
use super::record::{Names, Op, Outcome};
use super::stage::{DEFAULT_MS, NEVER_MS, Schedule, Stage, play};
use super::transactions::check::Anomaly;
use super::transactions::request::{Connection, Form, Request};
use super::transactions::{self, Step};
use super::workload::Window;
use super::{CLIENTS_MAX, check, disturb, this_build};
use crate::cluster::Layout;
use crate::permit;
use crate::random::Random;
use crate::wait;

/// Attempts to detect a control's bug. One is enough unless the machine stalls.
const ROUNDS_MAX: usize = 4;

/// Code added to the copy that selects a patch by its index.
const SWITCH: &str = "
pub mod control {
    pub fn is_on(number: usize) -> bool {
        static ON: std::sync::OnceLock<Option<usize>> = std::sync::OnceLock::new();
        let read = || std::env::var(\"CONTROL\").ok()?.parse().ok();
        *ON.get_or_init(read) == Some(number)
    }
}
";

fn patches() -> Vec<patch::Patch> {
    patch::parse(include_str!("controls.txt")).unwrap()
}

/// Builds the patched copy once, and returns its binary.
fn patched_binary() -> &'static str {
    static BINARY: std::sync::OnceLock<String> = std::sync::OnceLock::new();
    BINARY.get_or_init(|| {
        // The build takes all CPU time, so no cluster may run meanwhile.
        let _permit = permit::whole_machine();
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let folder = root.join("target/controls");
        // The manifest names all of these.
        let packages = ["src", "bench", "loadgen", "tests/apps", "tests/support", "tests/tidy"];
        let kept = [&["Cargo.toml", "Cargo.lock", "tuning"][..], &packages].concat();
        let mut sources = patch::read_sources(root, &kept).unwrap();
        patch::apply_switchable(&mut sources, &patches(), "crate::control::is_on").unwrap();
        sources.get_mut("src/lib.rs").unwrap().push_str(SWITCH);
        // Building a test, even an empty one, selects the features that are compiled already.
        sources.insert("tests/cluster/main.rs".to_owned(), String::new());
        patch::write_sources(&folder.join("copy"), &sources).unwrap();
        let began = Instant::now();
        let built = support::builds::cargo(&folder.join("copy"), &folder, "codegen-units=17")
            .args(["--config", "profile.dev.package.support.opt-level=0"])
            .args(["build", "--quiet", "--locked", "--workspace", "--bin", "mayfly"])
            .args(["--test", "cluster"])
            .output()
            .unwrap();
        let printed = String::from_utf8_lossy(&built.stderr);
        assert!(built.status.success(), "the patched copy does not build:\n{printed}");
        println!("history: the controls were built in {:?}", began.elapsed());
        folder.join("debug/mayfly").to_str().unwrap().to_owned()
    })
}

/// The patched copy with one patch enabled.
struct Control {
    environment: String,
}

fn control(name: &str) -> Control {
    let number = patches().iter().position(|patch| patch.name == name).unwrap();
    Control { environment: format!("CONTROL={number}") }
}

impl Control {
    fn build(&self) -> Build<'_> {
        Build { binary: patched_binary(), environment: &self.environment }
    }
}

/// Runs `schedule` on the patched build until a violation is detected.
fn check_control(name: &str, schedule: Schedule) {
    let control = control(name);
    let build = control.build();
    let detected = (1..=ROUNDS_MAX).find_map(|round| {
        let violation = play(name, schedule, &build).err()?;
        println!("history: {name} is detected in round {round}: {violation:?}");
        Some(violation)
    });
    assert!(detected.is_some(), "{name} is not detected in {ROUNDS_MAX} rounds");
}

fn check_real_build(name: &str, schedule: Schedule) {
    if let Err(violation) = play(name, schedule, &this_build()) {
        panic!("the real build fails the schedule of {name}: {violation:?}");
    }
}

/// Reads a newer value from a deposed leader that does not know about its successor.
fn ask_a_deposed_leader(stage: &mut Stage<'_>) {
    let previous = stage.fleet.leader();
    let others = stage.fleet.others(&[previous]);
    // The long timeout keeps it from stepping down.
    stage.set_election_timeout(previous, NEVER_MS);
    stage.acknowledged(previous, "register:0:0", Op::Set(1));
    stage.fleet.network.set_between(&[previous], &others, Passage::Stalled);
    let leader = stage.leader_among(&others);
    stage.acknowledged(leader, "register:0:0", Op::Set(2));
    stage.perform(previous, "register:0:0", Op::Get);
}

/// A follower misses the commit of its command, and resends it.
fn send_a_command_again(stage: &mut Stage<'_>) {
    let leader = stage.fleet.leader();
    let follower = stage.fleet.others(&[leader])[0];
    // The follower just heard from the leader, so the new timeout keeps it from starting an
    // election.
    stage.set_election_timeout(follower, NEVER_MS);
    stage.acknowledged(follower, "counter:0:0", Op::Increment);
    wait::rest(Duration::from_millis(300));
    stage.fleet.network.set(&[leader], &[follower], Passage::Stalled);
    stage.perform(follower, "counter:0:0", Op::Increment);
    // A command without progress for an election timeout is sent again.
    stage.set_election_timeout(follower, DEFAULT_MS);
    wait::rest(Duration::from_millis(3 * DEFAULT_MS));
    stage.fleet.settle();
    stage.acknowledged(leader, "counter:0:0", Op::Get);
}

/// A voter acknowledges a write, dies, and restarts without it. The voter that never had the write
/// then asks for its vote, while both are cut off from the leader, which has it.
fn vote_after_amnesia(stage: &mut Stage<'_>) {
    let leader = stage.fleet.leader();
    let [witness, outsider] = stage.fleet.others(&[leader])[..] else { unreachable!("of three") };
    // The long timeout keeps it from stepping down, so it still answers join requests.
    stage.set_election_timeout(leader, NEVER_MS);
    stage.fleet.network.set_between(&[outsider], &[leader, witness], Passage::Stalled);
    stage.acknowledged(leader, "register:0:0", Op::Set(1));
    stage.fleet.kill(witness);
    let network = &stage.fleet.network;
    network.set_for(Traffic::Links, &[leader], &[witness], Passage::Refused);
    network.set_for(Traffic::Links, &[witness], &[leader], Passage::Refused);
    network.set_between(&[outsider], &[witness], Passage::Open);
    stage.fleet.restart(witness);
    let end = Instant::now() + Duration::from_secs(6);
    while Instant::now() < end {
        if let Outcome::Ok(_) = stage.perform(outsider, "register:0:0", Op::Get) {
            return;
        }
        wait::rest(Duration::from_millis(100));
    }
    // The new process has not been admitted, and by now retries only rarely.
    stage.fleet.kill(witness);
}

/// Reads from an isolated lease holder as soon as a write that it lacks is acknowledged.
fn ask_an_isolated_lease_holder(stage: &mut Stage<'_>) {
    let leader = stage.fleet.leader();
    let holder = stage.fleet.others(&[leader])[0];
    // A lease then lasts two seconds, so that a write that does not wait for it ends well before.
    stage.set_election_timeout(leader, 4_000);
    // The long timeout keeps it from giving up on its leader, which would also end the lease.
    stage.set_election_timeout(holder, NEVER_MS);
    stage.acknowledged(leader, "register:0:0", Op::Set(1));
    stage.fleet.configure(holder, "raft.read-leases", "yes");
    stage.fleet.await_leases(&[holder]);
    stage.fleet.network.set_between(&[holder], &stage.fleet.all(), Passage::Stalled);
    stage.acknowledged(leader, "register:0:0", Op::Set(2));
    stage.perform(holder, "register:0:0", Op::Get);
}

#[test]
fn an_isolated_lease_holder_serves_no_stale_read() {
    check_real_build("isolated-holder", ask_an_isolated_lease_holder);
}

#[test]
fn a_deposed_leader_serves_no_stale_read() {
    check_real_build("deposed-leader", ask_a_deposed_leader);
}

#[test]
fn a_resent_command_runs_once() {
    check_real_build("resent-command", send_a_command_again);
}

#[test]
fn a_restarted_voter_loses_no_write() {
    check_real_build("restarted-voter", vote_after_amnesia);
}

/// Runs the regular clients and `fault` until the check of each key and the check across keys have
/// both detected a violation.
fn convict_by_the_ordinary_history(build: &Build<'_>, options: &str, fault: Fault) {
    let options = format!("{} {options}", super::OPTIONS);
    let mut fleet = Fleet::start(3, Layout::Folded, &options, build);
    let names = Names::default();
    let mut random = Random::new(1);
    let (mut by_key, mut across_keys) = (false, false);
    let detected = (0..ROUNDS_MAX).any(|round| {
        let window = Window::new("detected", round, 5, fleet.ports(), &names);
        let mut plan = Plan { faults: &[fault], next: 0 };
        let end = Instant::now();
        disturb(&window, &mut fleet, &mut random, &mut plan, end);
        let verdict = check::check(&window.finish(CLIENTS_MAX as u32));
        println!("history: {verdict:?}");
        by_key |= verdict.is_err();
        let verdict = transactions::check::check(&window.transactions.history());
        if let Err(anomaly @ Anomaly::AcrossKeys(_)) = verdict {
            println!("history: {anomaly}");
            across_keys = true;
        }
        by_key && across_keys
    });
    assert!(detected, "stale reads went unnoticed: by key {by_key}, across keys {across_keys}");
}

/// A server option allows these stale reads.
#[test]
fn reads_without_a_quorum_are_detected_by_the_ordinary_history() {
    let fault = Fault::Isolate(Who::Leader);
    convict_by_the_ordinary_history(&this_build(), "--raft.quorum-reads no", fault);
}

/// The bug is in the client here. Like a careless connection pool, it spreads a pipeline over two
/// nodes, so that a read overtakes the write before it.
#[test]
fn a_pipeline_that_is_spread_over_two_nodes_is_detected_of_reordering() {
    let fleet = Fleet::start(3, Layout::Folded, "", &this_build());
    let leader = fleet.leader();
    let [mut writer, mut reader] = [fleet.others(&[leader])[0], leader].map(|node| Connection {
        client: fleet.nodes[node].client(),
        number: 0,
        node,
    });
    let single = |step| vec![Request { form: Form::Single, steps: vec![step] }];
    let key = || "text".to_owned();
    fleet.network.set(&[writer.node], &fleet.all(), Passage::Stalled);
    let write = writer.send(single(Step::Append { key: key(), value: 1 }), None);
    let read = reader.send(single(Step::Read { key: key(), values: Vec::new() }), None);
    let read = reader.receive(read).unwrap();
    fleet.network.heal();
    let verdict = transactions::check::check(&[writer.receive(write).unwrap(), read].concat());
    assert!(matches!(verdict, Err(Anomaly::PipelineOrder(_))), "{verdict:?}");
}

mod patched {
    use super::{
        Fault, ask_a_deposed_leader, ask_an_isolated_lease_holder, check_control, control,
        convict_by_the_ordinary_history, send_a_command_again, vote_after_amnesia,
    };

    #[test]
    fn commits_without_lease_holders_are_detected_as_stale_reads() {
        check_control("commit-without-holders", ask_an_isolated_lease_holder);
    }

    #[test]
    fn leases_that_never_expire_are_detected_as_stale_reads() {
        check_control("lease-without-end", ask_an_isolated_lease_holder);
    }

    #[test]
    fn reads_without_a_heartbeat_round_are_detected_as_stale() {
        check_control("read-without-round", ask_a_deposed_leader);
    }

    #[test]
    fn a_forwarded_command_that_is_applied_twice_is_detected() {
        check_control("forward-taken-twice", send_a_command_again);
    }

    #[test]
    fn identities_that_survive_a_restart_are_detected_as_lost_writes() {
        check_control("same-identity-after-restart", vote_after_amnesia);
    }

    #[test]
    fn reads_without_a_round_are_detected_by_the_ordinary_history() {
        let build = control("read-without-round");
        convict_by_the_ordinary_history(&build.build(), "", Fault::Stubborn);
    }
}
