//! How a node ends. It serves on while the cluster could not go on without it, announces its end to
//! the other voters, hands leadership over, answers the commands that it has accepted, ends the
//! sessions of its clients, and leaves the cluster if it is to.
//!
//! The leader decides whether a node may go ([`Permission`]), so that of several that are stopped
//! at once only as many go as the cluster can spare. This runs on the main thread, since it blocks.
//!
//! The wait lasts at most `shutdown-timeout`. The announcement lets the others give this member's
//! place to a replacement immediately. With `leave-on-terminate` or SHUTDOWN LEAVE, the member is
//! removed instead.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use crate::client::Reply;
use crate::limits::{FAREWELL_TIMEOUT, HANDOVER_TIMEOUT, LEAVE_TIMEOUT};
use crate::node::runtime::payloads::membership::{Permission, Standing};
use crate::numbers::MemberId;
use crate::signals::Signals;

use crate::node::runtime::contact::{Credentials, try_contact};
use crate::node::runtime::mailbox::{Mailbox, ToNet, ToRaft};
use crate::node::runtime::refusal::NodeRefusal;
use crate::node::runtime::settings::Live;
use crate::node::runtime::shared::Shared;
use crate::node::runtime::state::{NodeEvent, NodeState};

/// The pause between two questions whether this node may go.
const PAUSE: Duration = Duration::from_millis(100);

/// The leader takes up to this long to see which of the others live.
const LOOK: Duration = Duration::from_millis(500);

/// Limit of a connection attempt to another node, and of each request.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// Limit for the answer of the raft role. If it takes longer it is busy or stuck.
const STANDING_TIMEOUT: Duration = Duration::from_secs(2);

/// After this time without a leader, a node that stops does not wait for one any more if too many
/// voters have ended.
const LEADERLESS: Duration = Duration::from_secs(2);

struct Ending {
    raft: Mailbox<ToRaft>,
    credentials: Credentials,
    shared: Arc<Shared>,
}

/// Stops the node in good order. Each stage has a limit: `shutdown-timeout` for the permission to
/// go, or no wait at all after SIGINT, a second signal or SHUTDOWN NOW; [`HANDOVER_TIMEOUT`];
/// [`FAREWELL_TIMEOUT`], after which clients that do not read their replies are closed with the
/// process; [`LEAVE_TIMEOUT`].
pub(in crate::node) fn stop(
    shared: &Arc<Shared>,
    settings: Live,
    raft: Mailbox<ToRaft>,
    nets: &[Mailbox<ToNet>],
    signals: &Signals,
) {
    log::warn!("stopping");
    let credentials = Credentials::of(&settings);
    let ending = Ending { raft, credentials, shared: Arc::clone(shared) };
    let is_urgent = || signals.is_urgent() || shared.exit.stop_now.load(Ordering::Relaxed);
    let must_leave = ending.await_permission(settings.shutdown_timeout, &is_urgent);
    // SHUTDOWN LEAVE: nobody is to expect another process at this address.
    let is_for_good = shared.exit.stop_leaves.load(Ordering::Relaxed);
    if !is_for_good {
        ending.announce();
    }
    ending.raft.send(ToRaft::Stop);
    let leads = || shared.raft.leads.load(Ordering::Relaxed);
    wait(HANDOVER_TIMEOUT, &|| match shared.state() {
        NodeState::Wrong => !leads(),
        state => state == NodeState::Stopped,
    });
    shared.report(NodeEvent::HandoverEnded);
    for mailbox in nets {
        mailbox.send(ToNet::Stop);
    }
    wait(FAREWELL_TIMEOUT, &|| shared.net.drained_nets.load(Ordering::Acquire) == nets.len());
    // Only after the farewell: the cluster accepts nothing from a member that has left.
    if must_leave || is_for_good || settings.leave_on_terminate {
        ending.leave(is_urgent());
    }
}

/// An operator who asks not to wait for the others knows the price, so that is no warning.
fn log_level(is_urgent: bool) -> log::Level {
    if is_urgent { log::Level::Info } else { log::Level::Warn }
}

/// Warns that the cluster may not survive the stop of one more node.
fn warn_of(missing: &[MemberId]) {
    if !missing.is_empty() {
        let names: Vec<String> = missing.iter().map(ToString::to_string).collect();
        log::warn!(
            "stopping while voters {} are not reached: stop no other node before they are back, \
             replaced, or removed by RAFT.NODE REMOVE",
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

impl Ending {
    fn standing(&self) -> Standing {
        let (sender, receiver) = flume::bounded(1);
        self.raft.send(ToRaft::Standing(sender));
        // There is nothing to wait for if the raft role is stuck.
        receiver.recv_timeout(STANDING_TIMEOUT).unwrap_or_default()
    }

    /// Waits until this node may go; returns whether it must leave the cluster so that the cluster
    /// can go on.
    fn await_permission(&self, patience: Duration, is_urgent: &dyn Fn() -> bool) -> bool {
        let (began, mut leader_seen) = (Instant::now(), Instant::now());
        let mut is_told = false;
        loop {
            let standing = self.standing();
            // A busy core answers later. Until then, this node may hold data that others lack.
            let is_busy =
                standing.id.is_none() && self.shared.keepalive.is_busy.load(Ordering::Relaxed);
            if standing.id.is_none() && !is_busy {
                return false;
            }
            if is_busy || standing.own_permission.is_some() || standing.leader.is_some() {
                leader_seen = Instant::now();
            }
            match self.ask(&standing) {
                Some(Permission::Go) => {
                    warn_of(&standing.missing);
                    return false;
                }
                Some(Permission::Leave) => return true,
                Some(Permission::Wait) => {}
                None if standing.may_have_leader_again => {}
                None if leader_seen.elapsed() >= LEADERLESS => return false,
                None => {}
            }
            if began.elapsed() >= patience || is_urgent() {
                log::log!(
                    log_level(is_urgent()),
                    "stopping although too few of the other voters hold the data: this node leaves \
                     the cluster, if that can go on so"
                );
                return true;
            }
            if began.elapsed() >= LOOK && !std::mem::replace(&mut is_told, true) {
                log::warn!(
                    "too few of the other voters hold the data: this node serves on until they do, \
                     {} s at most",
                    patience.as_secs()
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
        let (id, boot) = (standing.id.to_string(), format!("{:032x}", standing.boot));
        let words = ["RAFT.NODE", "ENDS", &id, &boot, "ASK"];
        match self.call(standing.leader.as_ref()?, &words)? {
            Reply::Simple(word) => Permission::ALL.into_iter().find(|it| it.word() == word),
            // A leader of the first release does not know this question.
            Reply::Error(text) if NodeRefusal::parse(&text) == NodeRefusal::UnknownSubcommand => {
                Some(if standing.is_dispensable { Permission::Go } else { Permission::Wait })
            }
            _ => None,
        }
    }

    fn call(&self, address: &str, words: &[&str]) -> Option<Reply> {
        let mut client = try_contact(address, &self.credentials, ANSWER_TIMEOUT)?;
        client
            .call(words)
            .inspect_err(|error| log::debug!("no answer from {address}: {error}"))
            .ok()
    }

    /// Tells all other voters that this process ends, so that the next leader frees its slot as
    /// soon as it is gone, and all members look for its successor. An unreachable voter delays this
    /// by [`ANSWER_TIMEOUT`] at most.
    fn announce(&self) {
        let Standing { id, boot, others, .. } = self.standing();
        let (done, answered) = flume::unbounded();
        let count = others.len();
        for address in others {
            let (done, credentials) = (done.clone(), self.credentials.clone());
            let (id, boot) = (id.to_string(), format!("{boot:032x}"));
            let tell = move || {
                let told = try_contact(&address, &credentials, ANSWER_TIMEOUT)
                    .and_then(|mut client| client.call(&["RAFT.NODE", "ENDS", &id, &boot]).ok());
                if told.is_none() {
                    log::debug!("{address} is not told that this node ends");
                }
                // After the limit the receiver is gone.
                let _ = done.send(());
            };
            if let Err(error) = thread::Builder::new().name("farewell".to_owned()).spawn(tell) {
                log::warn!("cannot start a thread to tell the others: {error}");
            }
        }
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        for _ in 0..count {
            if answered.recv_deadline(deadline).is_err() {
                return;
            }
        }
    }

    /// Asks the leader to remove this node from the cluster.
    fn leave(&self, is_urgent: bool) {
        let deadline = Instant::now() + LEAVE_TIMEOUT;
        let mut reason = "no leader is known".to_owned();
        while Instant::now() < deadline {
            let standing = self.standing();
            if standing.id.is_none() || standing.own_permission.is_some() {
                let level = log_level(is_urgent);
                return log::log!(level, "this node ends as the leader: nobody has taken over");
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
        log::log!(log_level(is_urgent), "this node ends as a member of the cluster: {reason}");
    }
}

#[test]
fn a_core_that_is_busy_is_no_permission_to_go() {
    let text = String::new;
    let shared = Arc::new(Shared::new(text(), 1, text(), text(), 1, text()));
    // Nobody answers.
    let raft = Mailbox::new(flume::unbounded().0, None);
    let ending = Ending { raft, credentials: Credentials::default(), shared };
    assert!(!ending.await_permission(Duration::MAX, &|| false), "it is stuck: it goes at once");
    ending.shared.keepalive.is_busy.store(true, Ordering::Relaxed);
    assert!(ending.await_permission(Duration::ZERO, &|| false), "it has waited in vain");
}
