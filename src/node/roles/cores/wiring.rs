//! The mailboxes between the roles, and the construction of the roles that a core runs.

use std::sync::Arc;

use socket2::Socket;

use super::Plan;
use super::event_loop::Core;
use super::schedule::Schedule;
use crate::net::ring::{Doorbell, HandshakeWorkers, OwnedRing};
use crate::node::cluster::lifecycle::preflight::Listeners;
use crate::node::host::placement::{CorePlan, Layout, Roles};
use crate::node::host::stalls::StallMeter;
use crate::node::roles::apply::ApplyRole;
use crate::node::roles::net::{Mailboxes, NetRole};
use crate::node::roles::raft::RaftRole;
use crate::node::shared::mail::sender::ReadyFlag;
use crate::node::shared::mail::{Mailbox, ToApply, ToNet, ToRaft};
use crate::node::shared::settings::Live;

struct Channel<T> {
    sender: flume::Sender<T>,
    receiver: flume::Receiver<T>,
    ready: ReadyFlag,
}

impl<T> Channel<T> {
    fn new() -> Self {
        let (sender, receiver) = flume::unbounded();
        Self { sender, receiver, ready: ReadyFlag::default() }
    }
}

/// Both ends of every role's channel.
pub(crate) struct Channels {
    raft: Channel<ToRaft>,
    apply: Channel<ToApply>,
    /// Indexed by net role.
    nets: Vec<Channel<ToNet>>,
    /// Indexed by core.
    doorbells: Vec<Doorbell>,
    layout: Arc<Layout>,
}

/// What a core receives once all cores are ready.
pub(super) struct Wiring {
    channels: Arc<Channels>,
    listeners: Listeners,
    handshake_workers: HandshakeWorkers,
}

impl Wiring {
    /// Takes the listeners of these roles from those of the node.
    pub(crate) fn new(
        roles: Roles,
        channels: &Arc<Channels>,
        all: &mut Listeners,
        workers: &HandshakeWorkers,
    ) -> Self {
        let mut listeners = Listeners::default();
        if roles.net == Some(0) {
            listeners.clients = std::mem::take(&mut all.clients);
            listeners.sentinels = std::mem::take(&mut all.sentinels);
        }
        if roles.raft {
            listeners.peers = std::mem::take(&mut all.peers);
        }
        Self { channels: Arc::clone(channels), listeners, handshake_workers: workers.clone() }
    }
}

impl Channels {
    pub(super) fn new(layout: Arc<Layout>, doorbells: Vec<Doorbell>) -> Self {
        Self {
            raft: Channel::new(),
            apply: Channel::new(),
            nets: (0..layout.net_count()).map(|_| Channel::new()).collect(),
            doorbells,
            layout,
        }
    }

    /// The mailboxes of all roles, for a sender on the core `from` or on another thread.
    pub(crate) fn mailboxes(&self, from: Option<usize>) -> Mailboxes {
        let nets = self.nets.iter().enumerate().map(|(number, channel)| {
            self.mailbox(channel, from, |roles| roles.net.map(usize::from) == Some(number))
        });
        Mailboxes {
            raft: self.mailbox(&self.raft, from, |roles| roles.raft),
            apply: self.mailbox(&self.apply, from, |roles| roles.apply),
            nets: nets.collect(),
        }
    }

    /// The doorbells of the cores that run the raft and apply roles.
    pub(crate) fn reporting_doorbells(&self) -> Vec<Doorbell> {
        let cores = self.layout.cores.iter().zip(&self.doorbells);
        let reporting = cores.filter(|(core, _)| core.roles.raft || core.roles.apply);
        reporting.map(|(_, doorbell)| doorbell.clone()).collect()
    }

    #[cfg(test)]
    pub(super) fn has_mail_for_apply(&self) -> bool {
        !self.apply.receiver.is_empty()
    }

    fn schedule(&self, roles: Roles) -> Schedule {
        let flags = [
            roles.net.map(|stream| &self.nets[usize::from(stream)].ready),
            roles.raft.then_some(&self.raft.ready),
            roles.apply.then_some(&self.apply.ready),
        ];
        Schedule::new(flags.map(|flag| flag.cloned().unwrap_or_default()))
    }

    fn mailbox<T>(
        &self,
        channel: &Channel<T>,
        from: Option<usize>,
        has_role: impl Fn(&Roles) -> bool,
    ) -> Mailbox<T> {
        let core = self.layout.cores.iter().position(|core| has_role(&core.roles));
        let core = core.expect("invariant: every role is placed");
        let doorbell = (from != Some(core)).then(|| self.doorbells[core].clone());
        Mailbox::new(channel.sender.clone(), doorbell).with_flag(channel.ready.clone())
    }
}

/// Builds the roles of a core.
pub(super) fn assemble(
    number: usize,
    core: CorePlan,
    plan: Plan,
    mut ring: OwnedRing,
    wiring: Wiring,
) -> (Core, Option<ApplyRole>) {
    let Wiring { channels, listeners, handshake_workers } = wiring;
    let Plan { shared, settings, clock, layout, .. } = plan;
    ring.shake_on(handshake_workers);
    let Mailboxes { raft: to_raft, apply: to_apply, nets: to_nets } =
        channels.mailboxes(Some(number));
    let net = core.roles.net.map(|stream| {
        NetRole::new(
            stream,
            channels.nets[usize::from(stream)].receiver.clone(),
            Mailboxes { raft: to_raft.clone(), apply: to_apply.clone(), nets: to_nets.clone() },
            Arc::clone(&shared),
            Live::new(Arc::clone(&settings)),
            clock.now(),
        )
    });
    let raft = core.roles.raft.then(|| {
        RaftRole::new(
            Live::new(Arc::clone(&settings)),
            channels.raft.receiver.clone(),
            channels.mailboxes(None).raft,
            to_apply.clone(),
            to_nets.clone(),
            Arc::clone(&shared),
            clock.now(),
        )
    });
    let apply = core.roles.apply.then(|| {
        shared.jobs.importing.set_net(channels.mailboxes(None).nets.swap_remove(0));
        let inbox = channels.apply.receiver.clone();
        let mut role = ApplyRole::new(inbox, to_nets, to_raft, Arc::clone(&shared), settings);
        role.set_own_mailbox(channels.mailboxes(None).apply);
        role
    });
    let listen = |sockets: Vec<Socket>| -> Vec<_> {
        sockets.into_iter().map(|socket| ring.listen(socket)).collect()
    };
    let [client_listeners, sentinel_listeners, peer_listeners] =
        [listeners.clients, listeners.sentinels, listeners.peers].map(listen);
    let core = Core {
        ring,
        now: clock.now(),
        stalls: StallMeter::new(&shared.core_loads, clock.now().monotonic_ms),
        schedule: channels.schedule(core.roles),
        looks_around: core.cpu.is_some() && layout.cores.len() > 1,
        clock,
        shared,
        net,
        raft,
        memory_returns: 0,
        client_listeners,
        sentinel_listeners,
        peer_listeners,
    };
    (core, apply)
}
