//! Graceful shutdown. It blocks, so it runs on the main thread. The node:
//!
//! 1. keeps serving until the cluster can do without it, or its [`Deadline`] has passed,
//! 2. announces its exit to the other voters, so that they admit a replacement immediately, and has
//!    its permission confirmed; without one, or as the only voter, it waits for a final backup,
//! 3. transfers leadership,
//! 4. stops listening, and lets clients with maintenance notifications reconnect elsewhere,
//! 5. replies to the commands that it has accepted, and ends its clients' sessions,
//! 6. leaves the cluster, with `leave-on-terminate` or SHUTDOWN LEAVE, or if the others need that
//!    to keep a quorum.
//!
//! The leader grants the [`Permission`] to exit. If several nodes are stopped at once, only as many
//! exit as the cluster can spare, and the others follow as replacements become voters. A new leader
//! knows of its predecessor's permissions only from the announcements, hence the confirmation: of
//! two nodes that got permission from different leaders, the later one to confirm has to wait.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use super::final_backup::{self, Stop};
use super::moving::move_clients;
use super::systemd;
use crate::base::limits::{DRAIN_TIMEOUT, HANDOVER_TIMEOUT, LEAVE_TIMEOUT};
use crate::client::Reply;
use crate::node::host::signals::Signals;
use crate::node::shared::mail::payloads::membership::{Permission, Standing};
use crate::numbers::MemberId;

use crate::node::host::tasks::{self, Queue};
use crate::node::shared::Shared;
use crate::node::shared::contact::{Credentials, try_ask, try_contact};
use crate::node::shared::mail::{ConnectionOrder, Mailbox, ShutdownStep, ToNet, ToRaft};
use crate::node::shared::settings::Live;
use crate::node::shared::status::state::{NodeEvent, NodeState};

/// The pause between two requests for permission to exit.
const PAUSE: Duration = Duration::from_millis(100);

/// The leader needs up to this long to see which voters are alive, so a shorter wait is not logged.
const LIVENESS_CHECK: Duration = Duration::from_millis(500);

/// Timeout for connecting to another node, and for each request.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// Timeout for the raft role's answer. If it takes longer, the role is busy or stuck.
const STANDING_TIMEOUT: Duration = Duration::from_secs(2);

/// Without `shutdown-timeout`, how long a node that the cluster needs waits for a replacement to
/// appear. Every full stop takes this long, and Docker kills a container after 10 s.
pub(crate) const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(8);

/// How long that node waits after a replacement's latest progress. This is no full stop then, so
/// there is time for the next node to exit, free its memory and start again.
const REPLACEMENT_STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// More than the stages after the final backup can take together.
const LAST_STAGES: Duration = Duration::from_secs(20);

/// When a node stops waiting for permission to exit.
struct Deadline {
    at: Instant,
    /// `shutdown-timeout` is set. A supervisor may kill the node soon after it, so it must hold.
    is_fixed: bool,
    backup_timeout: Duration,
    /// When the progress of a replacement or a client was last acted on.
    extended: Option<Instant>,
}

impl Deadline {
    fn new(timeout: Option<Duration>, backup_timeout: Duration) -> Self {
        let at = Instant::now() + timeout.unwrap_or(REPLACEMENT_TIMEOUT);
        Self { at, is_fixed: timeout.is_some(), backup_timeout, extended: None }
    }

    fn time_left(&self) -> Duration {
        self.at.saturating_duration_since(Instant::now())
    }

    fn on_progress(&mut self) {
        if self.extended.is_some_and(|it| it.elapsed() < systemd::EXTENSION_INTERVAL) {
            return;
        }
        self.extended = Some(Instant::now());
        if !self.is_fixed {
            self.at = Instant::now() + REPLACEMENT_STALL_TIMEOUT;
        }
        systemd::extend_stop_timeout(self.time_left() + self.backup_timeout + LAST_STAGES);
    }

    /// For the log.
    fn describe(&self) -> String {
        let seconds = self.time_left().as_secs_f64().ceil();
        match self.is_fixed {
            true => format!("for up to {seconds} s (shutdown-timeout)"),
            false => format!("for {seconds} s, or as long as a replacement makes progress"),
        }
    }
}

struct Shutdown {
    raft: Mailbox<ToRaft>,
    credentials: Credentials,
    shared: Arc<Shared>,
}

/// How a node's wait for permission to exit has ended.
#[derive(Default)]
struct Turn {
    /// It must first leave the cluster, so that the remaining voters keep a quorum.
    must_leave: bool,
    /// The cluster may not outlive it.
    is_needed: bool,
}

/// Shuts the node down. Each stage has a timeout:
///
/// - the permission: the [`Deadline`], or no wait after SIGINT, a second signal or SHUTDOWN NOW;
/// - the final backup: `shutdown-backup-timeout`, with the same exceptions;
/// - the transfer: [`HANDOVER_TIMEOUT`];
/// - moving clients: `maint-notifications-timeout`, within what is left of the first timeout;
/// - the other clients: [`DRAIN_TIMEOUT`], after which unread replies are lost with the process;
/// - clients that are still reading what they have popped: the [`Deadline`] again;
/// - leaving: [`LEAVE_TIMEOUT`].
pub(in crate::node) fn stop(
    shared: &Arc<Shared>,
    settings: Live,
    raft: Mailbox<ToRaft>,
    nets: &[Mailbox<ToNet>],
    signals: &Signals,
) -> Stop {
    log::info!("shutting down");
    let credentials = Credentials::of(&settings);
    let shutdown = Shutdown { raft, credentials, shared: Arc::clone(shared) };
    // A removed shard has no data to protect, and no replacements to wait for.
    let is_removed = shared.shards.own.get().is_some_and(|shard| shard.view().own().is_removed);
    let is_urgent = || {
        is_removed || signals.is_urgent() || shared.lifecycle.exit.stop_now.load(Ordering::Relaxed)
    };
    let seconds = settings.shared().get("shutdown-backup-timeout").parse().unwrap_or(0);
    let mut deadline = Deadline::new(settings.shutdown_timeout, Duration::from_secs(seconds));
    shared.jobs.backups.lock().is_stopping = true;
    let Turn { must_leave, is_needed } = shutdown.await_turn(&mut deadline, &is_urgent);
    let stop = match is_needed {
        true => final_backup::wait(shared, deadline.backup_timeout, &is_urgent),
        false => Stop::Clean,
    };
    let time_left = deadline.time_left();
    // A stopping node serves its clients, so one that is busy with `--load` stays in its state.
    let has_file = shared.jobs.importing.is_loading() || shared.jobs.importing.has_loaded();
    if !has_file || shared.lifecycle.state() != NodeState::Joining {
        shutdown.hand_over();
    }
    let moved_by = Instant::now() + settings.moving_timeout.min(time_left);
    let staying = || if is_urgent() { Vec::new() } else { shutdown.standing().staying };
    move_clients(shared, &settings.moving_endpoint, nets, moved_by, &staying);
    for mailbox in nets {
        mailbox.send(ConnectionOrder::Stop);
    }
    drain(shared, nets.len(), &mut deadline, &is_urgent);
    // This comes last, because the cluster accepts nothing from a member that has left.
    if must_leave || shutdown.is_permanent() || settings.leave_on_terminate {
        shutdown.leave(is_urgent());
    }
    stop
}

/// Waits for the net roles to close their clients. A reply may be the only copy of popped data.
fn drain(shared: &Shared, nets: usize, deadline: &mut Deadline, is_urgent: &dyn Fn() -> bool) {
    let is_drained = || shared.net.drained_nets.load(Ordering::Acquire) == nets;
    wait(DRAIN_TIMEOUT, &is_drained);
    let is_over = || is_drained() || is_urgent();
    while !is_over()
        && let bytes @ 1.. = shared.net.pressure.delivering_bytes.load(Ordering::Relaxed)
    {
        deadline.on_progress();
        if deadline.time_left().is_zero() {
            return log::warn!(
                "shutdown-timeout has passed; dropping {bytes} bytes of popped data"
            );
        }
        log::info!("waiting for clients to read {bytes} bytes of popped data");
        wait(DRAIN_TIMEOUT.min(deadline.time_left()), &is_over);
    }
}

/// An operator who asks not to wait knows the risk, so the consequences are not warnings.
fn log_level(is_urgent: bool) -> log::Level {
    if is_urgent { log::Level::Info } else { log::Level::Warn }
}

/// Warns that the cluster may not survive the stop of one more node.
fn warn_of_missing(missing: &[MemberId]) {
    if !missing.is_empty() {
        let names: Vec<String> = missing.iter().map(ToString::to_string).collect();
        log::warn!(
            "exiting while voters {} are unreachable; do not stop another node until they are \
             back, replaced, or removed with RAFT.NODE REMOVE",
            names.join(" ")
        );
    }
}

fn wait(longest: Duration, done: &dyn Fn() -> bool) {
    let deadline = Instant::now() + longest;
    while !done() && Instant::now() < deadline {
        thread::sleep(Duration::from_millis(2));
    }
}

impl Shutdown {
    fn standing(&self) -> Standing {
        let (sender, receiver) = flume::bounded(1);
        self.raft.send(ShutdownStep::Standing(sender));
        // There is nothing to wait for if the raft role is stuck.
        receiver.recv_timeout(STANDING_TIMEOUT).unwrap_or_default()
    }

    /// After SHUTDOWN LEAVE, the others must not expect a replacement at this address.
    fn is_permanent(&self) -> bool {
        self.shared.lifecycle.exit.stop_leaves.load(Ordering::Relaxed)
    }

    /// Waits until this node may exit, and announces that it will.
    fn await_turn(&self, deadline: &mut Deadline, is_urgent: &dyn Fn() -> bool) -> Turn {
        let (began, mut is_announced, mut is_logged) = (Instant::now(), false, false);
        loop {
            let standing = self.standing();
            // A busy core answers later. Until then, this node may hold data that others lack.
            if standing.id.is_none() && !self.shared.keepalive.is_busy.load(Ordering::Relaxed) {
                return Turn::default();
            }
            let permission = self.ask(&standing).unwrap_or(Permission::Wait);
            if permission == Permission::Progress {
                deadline.on_progress();
            }
            let is_over = deadline.time_left().is_zero() || is_urgent();
            let may_exit = permission.may_exit();
            let must_announce = !is_announced && !self.is_permanent();
            if must_announce && (may_exit || is_over) {
                is_announced = self.announce(&standing);
            }
            if may_exit && (is_over || !must_announce) {
                warn_of_missing(&standing.missing);
                return Turn {
                    must_leave: permission == Permission::Leave,
                    is_needed: standing.others.is_empty(),
                };
            }
            if may_exit && is_announced {
                continue;
            }
            let reason = match &standing.missing_link {
                Some(link) => format!("this node is the only relay: {link}"),
                None if may_exit => "a voter does not answer on its client port".to_owned(),
                None => "too few other voters have the data".to_owned(),
            };
            if is_over {
                log::log!(log_level(is_urgent()), "shutting down although {reason}");
                return Turn { must_leave: standing.missing_link.is_none(), is_needed: true };
            }
            if began.elapsed() >= LIVENESS_CHECK && !std::mem::replace(&mut is_logged, true) {
                log::warn!(
                    "delaying shutdown {}: {reason}; to stop at once, send SHUTDOWN NOW or a \
                     second signal",
                    deadline.describe()
                );
            }
            thread::sleep(PAUSE);
        }
    }

    /// Asks the leader; `None` if none is known or it does not answer.
    fn ask(&self, standing: &Standing) -> Option<Permission> {
        if standing.own_permission.is_some() {
            return standing.own_permission;
        }
        if standing.missing_link.is_some() {
            return Some(Permission::Wait);
        }
        let (id, boot) = (standing.id.to_string(), format!("{:032x}", standing.boot));
        let command = ["RAFT.NODE", "ENDS", &id, &boot, "ASK"];
        match self.call(standing.leader.as_ref()?, &command)? {
            Reply::Simple(word) => Permission::ALL.into_iter().find(|it| it.word() == word),
            _ => None,
        }
    }

    fn call(&self, address: &str, command: &[&str]) -> Option<Reply> {
        let mut client = try_contact(address, &self.credentials, ANSWER_TIMEOUT)?;
        client
            .call(command)
            .inspect_err(|error| log::debug!("no answer from {address}: {error}"))
            .ok()
    }

    /// Announces the exit to all other voters. The next leader then frees this node's name as soon
    /// as the process is gone, and all members dial its replacement. An unreachable voter delays
    /// this by at most [`ANSWER_TIMEOUT`]. Returns whether all that stay have answered.
    fn announce(&self, standing: &Standing) -> bool {
        let (done, answered) = flume::unbounded();
        for address in standing.others.iter().cloned() {
            let (done, credentials) = (done.clone(), self.credentials.clone());
            let (id, boot) = (standing.id.to_string(), format!("{:032x}", standing.boot));
            let notify = async move || {
                let request = ["RAFT.NODE", "ENDS", &id, &boot];
                if try_ask(&address, &credentials, ANSWER_TIMEOUT, &request).await.is_some() {
                    // The receiver is gone after the timeout.
                    let _ = done.send(address);
                }
            };
            if let Err(error) = tasks::submit(Queue::Control, notify) {
                log::warn!("cannot announce the shutdown: {error}");
            }
        }
        drop(done);
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        let informed: Vec<String> =
            std::iter::from_fn(|| answered.recv_deadline(deadline).ok()).collect();
        standing.staying.iter().all(|address| informed.contains(address))
    }

    /// Stops the raft role, and waits until it has transferred leadership.
    fn hand_over(&self) {
        self.raft.send(ShutdownStep::Stop);
        wait(HANDOVER_TIMEOUT, &|| match self.shared.lifecycle.state() {
            NodeState::Wrong => !self.shared.raft.leads.load(Ordering::Relaxed),
            state => state == NodeState::Stopped,
        });
        self.shared.lifecycle.report(NodeEvent::HandoverEnded);
    }

    /// Asks the leader to remove this node from the cluster.
    fn leave(&self, is_urgent: bool) {
        let deadline = Instant::now() + LEAVE_TIMEOUT;
        let mut reason = "no leader is known".to_owned();
        while Instant::now() < deadline {
            let standing = self.standing();
            if standing.id.is_none() || standing.own_permission.is_some() {
                let level = log_level(is_urgent);
                return log::log!(
                    level,
                    "exiting without leaving the cluster: no other voter took over as leader"
                );
            }
            let id = standing.id.to_string();
            let leader = standing.leader.as_ref();
            match leader.and_then(|leader| self.call(leader, &["RAFT.NODE", "REMOVE", &id])) {
                Some(Reply::Simple(_)) => return log::info!("this node has left the cluster"),
                Some(Reply::Error(text)) => reason = text,
                _ => {}
            }
            thread::sleep(PAUSE / 2);
        }
        log::log!(log_level(is_urgent), "exiting without leaving the cluster: {reason}");
    }
}

#[test]
fn a_busy_core_does_not_count_as_permission_to_exit() {
    let shared = Arc::new(Shared::new(crate::node::shared::identity::Identity::for_test()));
    // Nobody answers.
    let raft = Mailbox::new(flume::unbounded().0, None);
    let shutdown = Shutdown { raft, credentials: Credentials::default(), shared };
    let must_leave = |timeout| {
        shutdown.await_turn(&mut Deadline::new(timeout, Duration::ZERO), &|| false).must_leave
    };
    assert!(!must_leave(None), "a stuck node exits at once");
    shutdown.shared.keepalive.is_busy.store(true, Ordering::Relaxed);
    assert!(must_leave(Some(Duration::ZERO)), "the wait timed out");
}
