//! The same histories with a second recorder: redis-py, in a process of its own, on the same keys
//! as the clients of this suite.

use std::io::Read;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use super::fleet::Fleet;
use super::nemesis::{FAULTS, Plan};
use super::record::{History, Names};
use super::workload::Window;
use super::{CLIENTS_MAX, OPTIONS, disturb, edn, summary, this_build, verify, verify_transactions};
use crate::cluster::{Layout, check_digests};
use crate::process::{Killed, variable};
use crate::random::Random;

/// The `record.py` process. It exits when its stdin closes, and is killed on drop.
struct Recorder(Killed);

impl Recorder {
    fn start(seed: u64, window: &Window<'_>) -> Self {
        let python = support::servers::python();
        let ports: Vec<String> = window.ports.iter().map(u16::to_string).collect();
        let child = Command::new("setpriv")
            .args(["--pdeathsig", "KILL", "--", &python])
            .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/history/record.py"))
            .args([seed.to_string(), ports.join(",")])
            .args(window.keys.iter().map(|key| &key.name))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        Self(Killed(child))
    }

    /// Stops the recorder and returns its history.
    fn finish(mut self) -> History {
        let Killed(child) = &mut self.0;
        drop(child.stdin.take());
        let mut text = String::new();
        child.stdout.take().unwrap().read_to_string(&mut text).unwrap();
        assert!(child.wait().unwrap().success(), "record.py failed");
        edn::read(&text).unwrap()
    }
}

#[test]
fn redis_py_records_a_linearizable_history_beside_other_clients() {
    let seed = variable::<u64>("MAYFLY_HISTORY_SEED").unwrap_or(1);
    println!("history: redis-py MAYFLY_HISTORY_SEED={seed}");
    let mut fleet = Fleet::start(3, Layout::Folded, OPTIONS, &this_build());
    let names = Names::default();
    let mut random = Random::new(seed);
    let window = Window::new(&format!("redis-py-{seed}"), 0, 5, fleet.ports(), &names);
    let recorder = Recorder::start(seed, &window);
    let end = Instant::now() + Duration::from_secs(60);
    let mut plan = Plan { faults: &FAULTS, next: seed as usize + 4 };
    disturb(&window, &mut fleet, &mut random, &mut plan, end);
    let theirs = recorder.finish();
    let answered = summary("redis-py", &theirs);
    println!("history: {answered}");
    assert!(theirs.len() > 50, "{answered}");
    let mut history = [window.finish(CLIENTS_MAX as u32), theirs].concat();
    history.sort_by_key(|operation| (operation.invoked_ns, operation.process));
    verify(window.name(), &history);
    verify_transactions(&window);
    check_digests(&fleet.ports());
}
