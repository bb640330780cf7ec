//! Runs each application on threads of its own, and tracks its progress.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, RwLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use support::rng::Rng;

use super::applications::{APPLICATIONS, Application, Clients, Kind, Surge};
use super::chosen;
use super::endpoints::Endpoints;
use super::verdict::{Failure, Outcome};
use crate::wait;

/// The rest between two rounds of a steady application.
const PAUSE: Duration = Duration::from_millis(60);

/// The rest while no node serves. Constant TLS handshakes would starve the final backup of CPU.
const RECONNECT_PAUSE: Duration = Duration::from_secs(3);

#[derive(Default)]
struct Control {
    is_over: AtomicBool,
    /// Locked for reading during each round.
    running: RwLock<()>,
    surges_requested: AtomicU64,
    is_event_over: AtomicBool,
    is_brisk: AtomicBool,
}

#[derive(Default)]
struct Progress {
    begun: AtomicU64,
    ended: AtomicU64,
}

pub struct Workload {
    endpoints: Arc<Endpoints>,
    control: Arc<Control>,
    steady: Vec<Arc<Progress>>,
    surges: Vec<Arc<Progress>>,
    threads: Vec<JoinHandle<()>>,
}

struct Worker {
    name: &'static str,
    clients: Clients,
    control: Arc<Control>,
    progress: Arc<Progress>,
}

impl Workload {
    pub fn start(endpoints: &Arc<Endpoints>, seed: u64) -> Self {
        let names = chosen("MAYFLY_SCENARIO_APPLICATIONS", APPLICATIONS.iter().map(|it| it.0));
        let (control, mut rng) = (Arc::<Control>::default(), Rng::new(seed));
        let (mut steady, mut surges, mut threads) = (Vec::new(), Vec::new(), Vec::new());
        for &(name, database, kind) in APPLICATIONS {
            // An application makes the same choices whichever others run.
            let mut rng = Rng::new(rng.next());
            let mut worker = |home, all: &mut Vec<Arc<Progress>>| {
                let clients = Clients::new(endpoints, home, database, rng.next());
                let progress = Arc::default();
                all.push(Arc::clone(&progress));
                Worker { name, clients, control: Arc::clone(&control), progress }
            };
            match kind {
                _ if !names.contains(&name) => {}
                Kind::Steady(create) => threads.extend((0..endpoints.ports.len()).map(|home| {
                    let (mut worker, mut application) = (worker(home, &mut steady), create());
                    application.prepare(&mut worker.clients).expect(name);
                    thread::spawn(move || worker.run_steady(&mut *application))
                })),
                Kind::Surge(run) => {
                    let worker = worker(0, &mut surges);
                    threads.push(thread::spawn(move || worker.run_surges(run)));
                }
            }
        }
        Self { endpoints: Arc::clone(endpoints), control, steady, surges, threads }
    }

    pub fn start_surges(&self) {
        self.control.is_brisk.store(true, SeqCst);
        self.control.is_event_over.store(false, SeqCst);
        self.control.surges_requested.fetch_add(1, SeqCst);
    }

    pub fn end_event(&self) {
        self.control.is_event_over.store(true, SeqCst);
    }

    pub fn have_surges_begun(&self) -> bool {
        let requested = self.control.surges_requested.load(SeqCst);
        self.surges.iter().all(|it| it.begun.load(SeqCst) == requested)
    }

    pub fn have_surges_ended(&self) -> bool {
        let requested = self.control.surges_requested.load(SeqCst);
        self.surges.iter().all(|it| it.ended.load(SeqCst) == requested)
    }

    pub fn rounds(&self) -> Vec<u64> {
        self.steady.iter().map(|it| it.ended.load(SeqCst)).collect()
    }

    /// Whether each steady application has both begun and ended a round, on every node.
    pub fn has_advanced_since(&self, rounds: &[u64]) -> bool {
        self.rounds().iter().zip(rounds).all(|(now, before)| *now >= before + 2)
    }

    pub fn while_paused(&self, action: impl FnOnce()) {
        let _paused = self.control.running.write().unwrap();
        action();
    }

    /// Lets the applications make their final checks, and fails if there has been any deviation.
    pub fn finish(mut self) {
        self.endpoints.verdict.begin("audit");
        self.control.is_over.store(true, SeqCst);
        self.threads.drain(..).for_each(|thread| thread.join().unwrap());
        let deviations = self.endpoints.verdict.deviations();
        assert!(deviations.is_empty(), "deviations:\n{}", deviations.join("\n"));
    }
}

impl Drop for Workload {
    fn drop(&mut self) {
        self.endpoints.verdict.report_excused();
        // After a failure, the nodes are about to be killed, which clients need not report.
        self.endpoints.outages.iter().for_each(|outage| outage.begin());
        self.control.is_over.store(true, SeqCst);
    }
}

impl Worker {
    fn goes_on(&self) -> bool {
        // Until the first surge, the nodes may be those of an unoptimised release.
        let is_gentle = !self.control.is_brisk.load(SeqCst);
        wait::rest(match is_gentle {
            _ if self.clients.endpoints.full_stop.is_active() => RECONNECT_PAUSE,
            true => 5 * PAUSE,
            false => PAUSE,
        });
        !self.control.is_over.load(SeqCst)
    }

    fn record(&mut self, outcome: Outcome) {
        // After a failure, replies may still be in flight.
        self.clients.disconnect(|it| outcome.is_err() || it.is_outdated());
        self.clients.endpoints.verdict.record(self.name, outcome);
    }

    fn run_steady(mut self, application: &mut dyn Application) {
        while self.goes_on() {
            let outcome = {
                let _running = self.control.running.read();
                application.round(&mut self.clients)
            };
            let is_interrupted = matches!(outcome, Err(Failure::Interrupted));
            self.record(outcome);
            self.progress.ended.fetch_add(u64::from(!is_interrupted), SeqCst);
        }
        let outcome = application.audit(&mut self.clients);
        self.record(outcome);
    }

    fn run_surges(mut self, run: fn(&mut Clients, &Surge<'_>) -> Outcome) {
        while self.goes_on() {
            let number = self.progress.ended.load(SeqCst);
            if number == self.control.surges_requested.load(SeqCst) {
                continue;
            }
            self.clients.move_home();
            let began = Instant::now();
            let begin = || self.progress.begun.store(number + 1, SeqCst);
            let is_event_over = &|| self.control.is_event_over.load(SeqCst);
            let outcome = run(&mut self.clients, &Surge { number, begin: &begin, is_event_over });
            begin();
            println!(
                "scenario: {} on node {}: {:.1?}",
                self.name,
                self.clients.home,
                began.elapsed()
            );
            self.record(outcome);
            self.progress.ended.store(number + 1, SeqCst);
        }
    }
}
