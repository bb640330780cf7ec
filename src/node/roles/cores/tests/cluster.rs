//! Three nodes in the split layout, whose real cores and roles run on virtual time.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::super::Plan;
use super::super::event_loop::Core;
use super::super::wiring::{Channels, Wiring, assemble};
use crate::base::limits::CORE_STACK_BYTES;
use crate::config::{Settings, Start};
use crate::level::Level;
use crate::net::ring::{BufferShape, HandshakeWorkers, Interface, OwnedRing, Ring};
use crate::net::socket::listen_socket;
use crate::node::cluster::bootstrap::Decision;
use crate::node::cluster::lifecycle::preflight::Listeners;
use crate::node::host::clock::Clock;
use crate::node::host::placement::{CorePlan, Layout, Roles};
use crate::node::host::virtual_time::{self, Membership, Pause, Timeline};
use crate::node::shared::Shared;
use crate::node::shared::identity::Identity;
use crate::node::shared::settings::SharedSettings;
use crate::node::shared::status::state::{NodeEvent, NodeState};
use crate::numbers::MemberId;
use crate::raft::FreshNode;

/// An idle core polls at this mean interval, in place of sleeping.
const POLL: Duration = Duration::from_millis(2);

/// The mean microseconds per step on each core of a node.
#[derive(Clone, Debug)]
pub(crate) struct Speeds {
    pub(crate) raft: u64,
    pub(crate) apply: u64,
    pub(crate) nets: Vec<u64>,
}

impl Speeds {
    fn cores(&self) -> Vec<(Roles, u64)> {
        let none = Roles::default();
        let nets = (0..).zip(&self.nets).map(|(net, it)| (Roles { net: Some(net), ..none }, *it));
        let others = [
            (Roles { raft: true, ..none }, self.raft),
            (Roles { apply: true, ..none }, self.apply),
        ];
        nets.chain(others).collect()
    }
}

pub(crate) struct Node {
    pub(crate) address: SocketAddr,
    pub(crate) shared: Arc<Shared>,
    pub(crate) channels: Arc<Channels>,
    /// The numbers of its cores on the timeline: the net roles, then raft and apply.
    pub(crate) threads: Range<usize>,
}

/// The calling thread is on its timeline too. The first node leads.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    timeline: Arc<Timeline>,
    membership: Option<Membership>,
    threads: Vec<JoinHandle<()>>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.membership = None;
        let panics = self.threads.drain(..).filter_map(|it| it.join().err()).count();
        assert!(panics == 0 || thread::panicking(), "a core has panicked");
    }
}

fn ring() -> OwnedRing {
    Ring::through(Interface::Epoll, 8, BufferShape::default()).unwrap()
}

fn listen(number: u8) -> (FreshNode, Listeners) {
    let sockets = [(); 2].map(|()| listen_socket(([127, 0, 0, 1], 0).into(), 1024).unwrap());
    let [client_address, peer_address] =
        sockets.each_ref().map(|it| it.local_addr().unwrap().as_socket().unwrap().to_string());
    let [clients, peers] = sockets.map(|it| vec![it]);
    let node =
        FreshNode { slot: number.to_string(), boot: number.into(), client_address, peer_address };
    (node, Listeners { clients, peers, sentinels: Vec::new() })
}

fn plan(node: &FreshNode, speeds: &Speeds, options: &[(&str, &str)]) -> Plan {
    let mut settings = Settings::default();
    options.iter().for_each(|(name, value)| settings.set(name, value).unwrap());
    settings.set("leader-priority", if node.boot == 1 { "1" } else { "0" }).unwrap();
    let FreshNode { slot, boot, client_address, peer_address } = node.clone();
    let cores = speeds.cores().into_iter().map(|(roles, _)| CorePlan { cpu: None, roles });
    Plan {
        shared: Arc::new(Shared::new(Identity {
            slot,
            boot,
            client_address,
            peer_address,
            ..Identity::for_test()
        })),
        settings: Arc::new(SharedSettings::new(settings, None)),
        clock: Clock::start(),
        start: Start::Uninitialised,
        layout: Arc::new(Layout { cores: cores.collect() }),
    }
}

fn run_core(number: usize, plan: Plan, wiring: Wiring, start: Decision, timeline: &Timeline) {
    let (mut core, mut apply) = assemble(number, plan.layout.cores[number], plan, ring(), wiring);
    if let Some(raft) = &mut core.raft {
        core.shared.lifecycle.report(NodeEvent::Joins);
        raft.carry_out(start);
    }
    let core = core.share_with(apply.as_ref());
    while !timeline.has_ended() {
        match Core::iterate(&core, apply.as_mut()) {
            true => _ = virtual_time::step(),
            false => virtual_time::idle(POLL),
        }
    }
}

impl Cluster {
    pub(crate) fn start(seed: u64, speeds: &[Speeds; 3], options: &[(&str, &str)]) -> Self {
        println!("seed {seed}: {speeds:?} {options:?}");
        let timeline = Timeline::new(1 + speeds.iter().map(|it| it.cores().len()).sum::<usize>());
        let membership = Some(timeline.join(0, seed, Duration::ZERO));
        let mut cluster = Self { nodes: Vec::new(), timeline, membership, threads: Vec::new() };
        let (members, listeners): (Vec<_>, Vec<_>) = (1..=3).map(listen).unzip();
        for ((member, listeners), speeds) in members.iter().zip(listeners).zip(speeds) {
            cluster.add(seed, (plan(member, speeds, options), listeners), speeds, &members);
        }
        let is_up = |it: &Node| {
            it.shared.lifecycle.state() == NodeState::Up && it.shared.level() == Level::HIGHEST
        };
        while !(cluster.nodes.iter().all(is_up) && cluster.nodes[0].shared.raft.leads.load(Relaxed))
        {
            cluster.wait();
        }
        cluster
    }

    fn add(
        &mut self,
        seed: u64,
        (plan, mut listeners): (Plan, Listeners),
        speeds: &Speeds,
        members: &[FreshNode],
    ) {
        let doorbells = vec![ring().doorbell(); plan.layout.cores.len()];
        let channels = Arc::new(Channels::new(Arc::clone(&plan.layout), doorbells));
        let (id, workers) =
            (MemberId(self.nodes.len() as u64 + 1), HandshakeWorkers::start().unwrap());
        for (number, (roles, micros)) in speeds.cores().into_iter().enumerate() {
            let wiring = Wiring::new(roles, &channels, &mut listeners, &workers);
            let start = Decision::CreateTogether { cluster: 1, id, nodes: members.to_vec() };
            let (plan, timeline, actor) =
                (plan.clone(), Arc::clone(&self.timeline), self.threads.len() + 1);
            let body = move || {
                let _membership = timeline.join(actor, seed, Duration::from_micros(micros));
                run_core(number, plan, wiring, start, &timeline);
            };
            self.threads
                .push(thread::Builder::new().stack_size(CORE_STACK_BYTES).spawn(body).unwrap());
        }
        let address = plan.shared.identity.client_address.parse().unwrap();
        let end = self.threads.len() + 1;
        let threads = end - speeds.cores().len()..end;
        self.nodes.push(Node { address, shared: plan.shared, channels, threads });
    }

    pub(crate) fn schedule(&self, pause: Pause) {
        self.timeline.schedule(pause);
    }

    /// Lets the cores run for a moment, and returns the time in milliseconds.
    pub(crate) fn wait(&self) -> u64 {
        virtual_time::idle(POLL);
        let now = virtual_time::now().unwrap();
        assert!(!self.timeline.has_ended(), "a core has panicked");
        assert!(now.as_secs() < 200, "the cluster hangs");
        now.as_millis() as u64
    }

    pub(crate) fn terms(&self) -> Vec<u64> {
        self.nodes.iter().map(|it| it.shared.raft.led_term.load(Relaxed)).collect()
    }
}
