//! Starts one thread per core, each with its own ring and the roles that the layout gives it.

pub(crate) mod event_loop;
mod schedule;
mod spin;
#[cfg(test)]
mod tests;
mod wiring;

use std::sync::Arc;
use std::thread;
use std::time::Instant;

use self::wiring::{Channels, Wiring, assemble};
use crate::base::limits::{CORE_STACK_BYTES, RING_DEPTH};
use crate::config::{NodeConfig, Start};
use crate::net::ring::{BufferShape, Doorbell, HandshakeWorkers, Interface, Ring};
use crate::node::cluster::bootstrap::Startup;
use crate::node::cluster::lifecycle::error::NodeError;
use crate::node::cluster::lifecycle::preflight::Listeners;
use crate::node::cluster::lifecycle::restart::{self, is_restarted};
use crate::node::host::clock::Clock;
use crate::node::host::cpu;
use crate::node::host::placement::{CorePlan, FoldReason, Layout};
use crate::node::host::tasks::pin_with_glommio;
use crate::node::memory::{Limits, Memory};
use crate::node::shared::clients::users::OwnUsers;
use crate::node::shared::identity::{Identity, unix_ms};
use crate::node::shared::settings::SharedSettings;
use crate::node::shared::status::state::NodeEvent;
use crate::node::shared::{Shared, random_id};
use crate::sys;

/// Locked memory that is enough for a core's ring and a glommio executor.
const AMPLE_LOCKED_BYTES: u64 = 2 << 20;

/// Everything that a core is built from.
#[derive(Clone)]
pub(crate) struct Plan {
    pub(crate) shared: Arc<Shared>,
    pub(crate) settings: Arc<SharedSettings>,
    pub(crate) clock: Clock,
    start: Start,
    layout: Arc<Layout>,
}

impl Plan {
    pub(crate) fn new(
        config: &NodeConfig,
        layout: Layout,
        interface: Interface,
        findings: Vec<&'static str>,
        may_succeed: bool,
    ) -> Self {
        let fold_reason = layout.fold_reason(&cpu::topology(), &config.placement);
        let fold_reason = fold_reason.filter(|it| *it != FoldReason::FewCpus);
        let mut shared = Shared::new(Identity {
            slot: config.slot_name.clone(),
            boot: random_id(),
            observer: config.observer,
            may_succeed: may_succeed || is_restarted(),
            client_address: config.client_address.clone(),
            peer_address: config.peer_address.clone(),
            port: config.port,
            seeds: config.seeds.iter().map(ToString::to_string).collect(),
            layout: layout.to_string(),
            fold_reason: fold_reason.map(|it| it.to_string()),
            interface,
            findings,
            started: Instant::now(),
            started_unix_ms: unix_ms(),
            memory: Memory::find(&config.settings, &layout),
        });
        shared.ledger.set_limits(Limits::of(shared.identity.memory.limit));
        shared.clients.users = OwnUsers::new(config.users.clone(), config.acl_file.clone());
        shared.shards.bus.options.clone_from(&config.shard);
        // Clients may connect before the raft role has started looking for a cluster.
        if !matches!(config.start, Start::Uninitialised) {
            shared.lifecycle.report(NodeEvent::Joins);
        }
        Self {
            shared: Arc::new(shared),
            settings: Arc::new(SharedSettings::new(
                config.settings.clone(),
                config.config_file.clone(),
            )),
            start: restart::start(&config.start),
            clock: Clock::start(),
            layout: Arc::new(layout),
        }
    }
}

/// Cores whose threads have their rings and are waiting for their roles.
pub(crate) struct Cores {
    layout: Arc<Layout>,
    starting: Vec<Starting>,
    doorbells: Vec<Doorbell>,
}

/// The channels to a core's thread during startup.
struct Starting {
    doorbell: flume::Receiver<Result<Doorbell, NodeError>>,
    wiring: flume::Sender<Wiring>,
}

impl Cores {
    /// Starts the threads of all cores and waits until each has its ring. If one fails, all exit.
    pub(crate) fn start(plan: &Plan) -> Result<Self, NodeError> {
        let mut starting = Vec::new();
        for (number, core) in plan.layout.cores.iter().enumerate() {
            starting.push(start_core(number, *core, plan.clone())?);
        }
        let mut doorbells = Vec::new();
        for core in &starting {
            doorbells.push(core.doorbell.recv().map_err(|_| NodeError::CoreEnded)??);
        }
        Ok(Self { layout: Arc::clone(&plan.layout), starting, doorbells })
    }

    /// Hands each core its mailboxes and listeners, which starts its event loop.
    pub(crate) fn run(self, mut listeners: Listeners) -> Result<Arc<Channels>, NodeError> {
        let channels = Arc::new(Channels::new(Arc::clone(&self.layout), self.doorbells));
        let handshake_workers = HandshakeWorkers::start().map_err(NodeError::Thread)?;
        for (core, starting) in self.layout.cores.iter().zip(self.starting) {
            let wiring = Wiring::new(core.roles, &channels, &mut listeners, &handshake_workers);
            starting.wiring.send(wiring).map_err(|_| NodeError::CoreEnded)?;
        }
        Ok(channels)
    }
}

/// Pins the calling thread. glommio needs io_uring and sysfs for that, and briefly takes locked
/// memory, which the cores' rings must be able to spare.
fn pin(cpu: usize, plan: &Plan) -> std::io::Result<()> {
    let needed = AMPLE_LOCKED_BYTES * plan.layout.cores.len() as u64;
    let is_pinned = plan.shared.identity.interface == Interface::Uring
        && sys::limit(sys::Resource::Memlock).is_ok_and(|limit| limit.soft >= needed)
        && pin_with_glommio(cpu);
    if is_pinned { Ok(()) } else { sys::run_on(&[cpu]) }
}

/// Starts a core's thread, which creates its ring and then, once all cores are ready, its roles.
fn start_core(number: usize, core: CorePlan, plan: Plan) -> Result<Starting, NodeError> {
    let (doorbell_sender, doorbell) = flume::bounded(1);
    let (wiring, wiring_receiver) = flume::bounded(1);
    let interface = plan.shared.identity.interface;
    let body = move || {
        if let Some(cpu) = core.cpu
            && let Err(error) = pin(cpu, &plan)
        {
            log::warn!("core {number} cannot be pinned to CPU {cpu}: {error}");
        }
        let ring = match Ring::through(interface, RING_DEPTH, BufferShape::default()) {
            Ok(ring) => ring,
            Err(error) => {
                // The main thread is waiting for this, so the send cannot fail.
                let _ = doorbell_sender.send(Err(error.into()));
                return;
            }
        };
        // The receiver waits for this before anything else can happen.
        let _ = doorbell_sender.send(Ok(ring.doorbell()));
        // The channel is closed if another core has failed to start.
        let Ok(wiring) = wiring_receiver.recv() else { return };
        let (mut core, apply) = assemble(number, core, plan.clone(), ring, wiring);
        if let Some(raft) = &mut core.raft {
            raft.start(Startup::of(&plan.start, &plan.settings));
        }
        core.run(apply);
    };
    let builder = thread::Builder::new();
    let builder = builder.name(format!("core-{number}")).stack_size(CORE_STACK_BYTES);
    builder.spawn(body).map_err(NodeError::Thread)?;
    Ok(Starting { doorbell, wiring })
}
