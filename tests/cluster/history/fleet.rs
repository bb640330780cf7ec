//! Nodes whose network and clocks a test can disturb.

use std::fmt::Display;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use support::scratch::Scratch;

use super::proxy::{ANNOUNCED, Network};
use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, Node};
use crate::permit;
use crate::process::run_tool;
use crate::raft_info::Info;
use crate::wait;

/// Timeout for a node to die, restart, load a snapshot and replace its predecessor, on a slow
/// machine under load.
pub const PATIENCE: Duration = Duration::from_secs(90);

/// Reply timeout: a running node answers within it, a paused one does not.
const ANSWER_TIME: Duration = Duration::from_millis(500);

/// Polling interval.
const LOOK: Duration = Duration::from_millis(20);

/// Whether a node has a process, and whether that runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Life {
    Running,
    Paused,
    Dead,
}

pub struct Fleet {
    cluster: Cluster,
    pub lives: Vec<Life>,
    pub network: Network,
    /// The nodes from this position on are observers.
    voters: usize,
    /// `clock.c` shifts the wall clock of each node by the number in its file.
    clocks: Vec<Scratch>,
    options: String,
}

impl std::ops::Deref for Fleet {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

/// The binary under test.
pub struct Build<'a> {
    pub binary: &'a str,
    /// `NAME=value` arguments; may be empty.
    pub environment: &'a str,
}

impl Fleet {
    /// Starts `count` nodes that reach each other only through the network of the test, and waits
    /// until all are voters.
    pub fn start(count: u16, layout: Layout, options: &str, build: &Build<'_>) -> Self {
        Self::start_with_observers(count, 0, layout, options, build)
    }

    /// Like [`Fleet::start`], with observers after the voters.
    pub fn start_with_observers(
        voters: u16,
        observers: u16,
        layout: Layout,
        options: &str,
        build: &Build<'_>,
    ) -> Self {
        let _permit = permit::heavy();
        let mut cluster = Cluster::plan(voters + observers, |_, _| String::new());
        let (Build { binary, environment }, library) = (build, shifted_clock().display());
        let clock = |node: &mut Node| {
            let file = Scratch::file("clock", 0i64.to_ne_bytes());
            node.program =
                format!("env LD_PRELOAD={library} CLOCK_OFFSET_FILE={file} {environment} {binary}");
            file
        };
        let mut fleet = Self {
            lives: vec![Life::Dead; cluster.len()],
            network: Network::start(&cluster.ports()),
            voters: voters.into(),
            clocks: cluster.iter_mut().map(clock).collect(),
            options: format!("--announce-address {ANNOUNCED} {} {options}", layout.option()),
            cluster,
        };
        let join = format!("--join {ANNOUNCED}:{}", fleet.nodes[0].port);
        fleet.cluster[0].bootstraps = true;
        (0..fleet.len()).for_each(|at| fleet.launch(at, if at == 0 { "" } else { &join }));
        fleet.settle();
        fleet
    }

    fn launch(&mut self, position: usize, role: &str) {
        let observer = if position < self.voters { "" } else { "--observer" };
        self.cluster[position].options = format!("{role} {observer} {}", self.options);
        self.cluster[position].spawn();
        self.lives[position] = Life::Running;
    }

    /// `None` if the node does not run or does not answer.
    pub fn info(&self, position: usize) -> Option<Info> {
        (self.lives[position] == Life::Running).then_some(())?;
        Info::of(self.cluster[position].port, ANSWER_TIME)
    }

    /// The leader of the newest term.
    pub fn try_leader(&self) -> Option<usize> {
        let leaders = self.all().into_iter().filter_map(|position| {
            let info = self.info(position).filter(Info::leads)?;
            Some((info.get("current_term").parse::<u64>().ok()?, position))
        });
        leaders.max().map(|(_, position)| position)
    }

    pub fn leader(&self) -> usize {
        wait::until("a leader", PATIENCE, || self.try_leader())
    }

    fn is_settled(&self) -> bool {
        let infos: Vec<_> = (0..self.len()).map(|position| self.info(position)).collect();
        let observers = self.len() - self.voters;
        let is_settled = |info: &Info| info.is_settled_with_observers(self.len(), observers);
        infos.iter().all(|info| info.as_ref().is_some_and(is_settled))
            && infos.iter().flatten().any(|info| info.leads() && info.is_followed(self.len()))
    }

    /// Heals the network, resumes paused nodes, restarts dead ones, and waits until every node has
    /// caught up, and is a voter unless it is an observer.
    pub fn settle(&mut self) {
        self.network.heal();
        for position in 0..self.cluster.len() {
            match self.lives[position] {
                Life::Running => {}
                Life::Paused => self.resume(position),
                Life::Dead => self.restart(position),
            }
        }
        wait::until_true("a settled cluster", PATIENCE, || {
            for (position, node) in self.cluster.iter_mut().enumerate() {
                assert!(node.is_running(), "node {position} has ended by itself");
            }
            wait::rest(LOOK);
            self.replace_removed();
            self.is_settled()
        });
    }

    /// Restarts nodes that were removed by an earlier command: they come back as new members.
    fn replace_removed(&mut self) {
        for position in self.all() {
            if self.info(position).is_some_and(|info| info.get("state") == "removed") {
                println!("history: node {position} was removed");
                self.kill(position);
                self.restart(position);
            }
        }
    }

    pub fn kill(&mut self, position: usize) {
        self.cluster[position].kill();
        self.lives[position] = Life::Dead;
    }

    pub fn terminate(&mut self, position: usize) {
        self.cluster[position].stop();
        self.lives[position] = Life::Dead;
    }

    pub fn pause(&mut self, position: usize) {
        self.cluster[position].pause();
        self.lives[position] = Life::Paused;
    }

    pub fn resume(&mut self, position: usize) {
        self.cluster[position].resume();
        self.lives[position] = Life::Running;
    }

    /// Starts the node again with the same command line. It joins through any other node.
    pub fn restart(&mut self, position: usize) {
        let address = |other: usize| format!("{ANNOUNCED}:{}", self.cluster[other].port);
        let others: Vec<String> = self.others(&[position]).into_iter().map(address).collect();
        self.launch(position, &format!("--join {}", others.join(",")));
    }

    /// Sends a command; `None` if there is no reply in time.
    pub fn ask(&self, position: usize, command: &str) -> Option<Value> {
        let mut client = Client::try_connect(self.cluster[position].port).ok()?;
        client.set_timeout(ANSWER_TIME).ok()?;
        client.try_call(command).ok()
    }

    /// Changes a setting of a running node.
    pub fn configure(&self, position: usize, name: &str, value: impl Display) {
        let reply = self.cluster[position].client().call(&format!("CONFIG SET {name} {value}"));
        assert_eq!(reply, Value::ok(), "{name} at node {position}");
    }

    /// The number of read batches that the process of a running node has served from a lease.
    pub fn lease_reads(&self, position: usize) -> u64 {
        self.cluster[position].number("raft_lease_reads")
    }

    /// Waits until each of `holders` serves a read from its lease.
    pub fn await_leases(&self, holders: &[usize]) {
        for &holder in holders {
            wait::until_true(&format!("a lease at node {holder}"), PATIENCE, || {
                let before = self.lease_reads(holder);
                self.cluster[holder].client().call("GET unrelated");
                let info = self.info(holder);
                self.lease_reads(holder) > before
                    && info.is_some_and(|info| info.get("read_lease") == "held")
            });
        }
    }

    /// Sets the wall clock of a node this far ahead of the true time.
    pub fn set_clock(&self, position: usize, seconds: i64) {
        // The node has mapped the file, so it must not be truncated.
        let file = File::options().write(true).open(&self.clocks[position]).unwrap();
        file.write_all_at(&seconds.to_ne_bytes(), 0).unwrap();
    }
}

/// The library that is preloaded, built once in a run.
fn shifted_clock() -> &'static PathBuf {
    static LIBRARY: OnceLock<PathBuf> = OnceLock::new();
    LIBRARY.get_or_init(|| {
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/history/clock.c");
        let folder = PathBuf::from(env!("CARGO_TARGET_TMPDIR"));
        let library = folder.join("clock.so");
        // Build under a unique name, since another run may be using the library.
        let fresh = folder.join(format!("clock-{}.so", std::process::id()));
        let arguments = format!("-shared -fPIC -O1 -o {} {source}", fresh.display());
        let (built, printed) = run_tool("cc", &arguments);
        assert!(built, "{printed}");
        fs::rename(&fresh, &library).unwrap();
        library
    })
}
