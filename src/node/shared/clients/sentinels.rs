//! What the Sentinel port reports beyond the Raft state: the Sentinel ports of the other members,
//! and the leader before this node is a member.
//!
//! These ports are not part of the cluster configuration. A process never changes its port, so a
//! background task asks each new member once (RAFT.CLUSTER SENTINEL).

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use crate::client::Reply;
use crate::node::host::tasks::{self, Queue};
use crate::node::shared::Shared;
use crate::node::shared::contact::{Credentials, try_ask};
use crate::node::shared::settings::{Live, SharedSettings};
use crate::numbers::Boot;
use crate::raft::types::Member;

/// How long a member may take to answer.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The initial and the maximum backoff before asking a member again.
const BACKOFF: Duration = Duration::from_millis(200);
const BACKOFF_MAX: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Sentinels {
    members: Mutex<Vec<Known>>,
    /// Notified when the members change.
    news: Notify,
    join_leader: Mutex<Option<String>>,
}

#[derive(Clone, PartialEq, Eq)]
struct Known {
    boot: Boot,
    client_address: String,
    /// `None` until the member has answered; 0 if it has no Sentinel port.
    port: Option<u16>,
}

impl Sentinels {
    pub(crate) fn set_members(&self, members: &[Member]) {
        let mut known = self.lock();
        let of = |member: &Member| Known {
            boot: member.boot,
            client_address: member.client_address.clone(),
            port: known.iter().find(|it| it.boot == member.boot).and_then(|it| it.port),
        };
        *known = members.iter().map(of).collect();
        self.news.notify_waiters();
    }

    /// The other members that are known to have a Sentinel port, with that port.
    pub(crate) fn ports(&self) -> Vec<(Boot, u16)> {
        let with_port = |it: &Known| Some((it.boot, it.port.filter(|port| *port != 0)?));
        self.lock().iter().filter_map(with_port).collect()
    }

    /// The client address of the leader that last answered a request to join.
    pub(crate) fn join_leader(&self) -> Option<String> {
        self.join_leader.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Records whether the node at `address` has answered a request to join as the leader.
    pub(crate) fn note_join_answer(&self, address: &str, is_leader: bool) {
        let mut leader = self.join_leader.lock().unwrap_or_else(PoisonError::into_inner);
        if is_leader {
            *leader = Some(address.to_owned());
        } else {
            leader.take_if(|leader| leader == address);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Known>> {
        // No update can stop halfway, so a poisoned lock still guards a valid list.
        self.members.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Starts the task, if this node has a Sentinel port.
pub(crate) fn begin(shared: &Arc<Shared>, settings: &Arc<SharedSettings>) -> io::Result<()> {
    if settings.get("sentinel-port") == "0" {
        return Ok(());
    }
    let (shared, settings) = (Arc::clone(shared), Live::new(Arc::clone(settings)));
    tasks::submit(Queue::Control, async move || ask_members(&shared, settings).await)
}

async fn ask_members(shared: &Shared, mut settings: Live) {
    let sentinels = &shared.clients.sentinels;
    let mut pause = BACKOFF;
    loop {
        settings.refresh();
        let seen = sentinels.lock().clone();
        for member in seen.iter().filter(|it| it.port.is_none() && it.boot != shared.identity.boot)
        {
            let port = port_at(&member.client_address, &Credentials::of(&settings)).await;
            if let Some(known) = sentinels.lock().iter_mut().find(|it| it.boot == member.boot) {
                known.port = port;
            }
        }
        let change = tasks::wait_until(&sentinels.news, || *sentinels.lock() != seen);
        let is_same = tasks::timeout(pause, change).await.is_none();
        pause = if is_same { (pause * 2).min(BACKOFF_MAX) } else { BACKOFF };
    }
}

async fn port_at(address: &str, credentials: &Credentials) -> Option<u16> {
    match try_ask(address, credentials, TIMEOUT, &["RAFT.CLUSTER", "SENTINEL"]).await? {
        Reply::Integer(port) => port.try_into().ok(),
        _ => None,
    }
}
