//! What a shard's leader does to work with the other shards. [`crate::shard`] has the rules.
//!
//! Its tasks are clients of the other shards, and of their own node ([`link`]). A node starts
//! them when it first leads a shard:
//!
//! - The `coordinator` enrolls a new cluster (`survey`, `enrollment`), and describes its nodes.
//! - One `peer` task for each other shard gossips with it and sends it `messages`, so a shard that
//!   is down delays no other. A change is pushed at once by the shard that made it. Otherwise each
//!   pair compares a digest every second, and an idle cluster appends no entries.
//! - `fetch` gets the messages of a shard whose leader cannot reach this one.
//! - `content` copies users, functions and settings to a shard that is new or has missed a change.
//! - `subscribers` copies the other shards' subscriber counts.
//! - `seeds` looks for shards that are unknown or unreachable.
//! - `placement` restores the slot map of the backups in a cold start.
//! - `rivals` confronts shards that serve slots of this one.
//! - [`migration`] moves slots, while there are jobs.
//! - `clocks` keeps the skew between shards from changing TTLs and fencing tokens.
//! - [`strays`] puts back undelivered elements whose slot has moved.

mod clocks;
mod content;
mod coordinator;
mod enrollment;
mod fetch;
pub(crate) mod link;
mod messages;
pub(crate) mod migration;
mod peer;
mod placement;
pub(crate) mod profiles;
pub(crate) mod restore;
mod rivals;
mod seeds;
pub(crate) mod strays;
mod subscribers;
mod survey;

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::{AcqRel, Release};

use self::link::{LinkError, ShardLink, Target};
use crate::node::host::tasks::{self, Queue};
use crate::node::shared::Shared;
use crate::node::shared::mail::admin::Admin;
use crate::node::shared::mail::{Mailbox, ToNet};
use crate::node::shared::settings::SharedSettings;
use crate::numbers::ClusterId;
use crate::shard::{Refusal, Shard};

/// A Raft cluster's id as an argument of RAFT.SHARD.
fn hex(cluster: ClusterId) -> String {
    format!("{cluster:032x}")
}

/// This node, as its sharding tasks see it.
#[derive(Clone)]
pub(crate) struct Local {
    pub(crate) shared: Arc<Shared>,
    pub(crate) settings: Arc<SharedSettings>,
}

impl Local {
    /// Starts the coordinator, which idles whenever this node does not lead.
    pub(crate) fn start_coordinator(self) -> io::Result<()> {
        self.spawn(async |local| coordinator::run(&local).await)
    }

    /// RAFT.SHARDGROUP LINK: introduces this shard to the one at `address`, and answers the client.
    pub(crate) fn link_shard(self, address: String, admin: Admin, net: &Mailbox<ToNet>) {
        let shared = &self.shared;
        if shared.shards.bus.is_linking.swap(true, AcqRel) {
            return admin.answer(net, |it| it.error_text("TRYAGAIN another link is in progress"));
        }
        let mailbox = net.clone();
        let started = self.spawn(async move |local| {
            let outcome = seeds::introduce(&local, &address, true).await;
            local.shared.shards.bus.is_linking.store(false, Release);
            admin.answer(&mailbox, |reply| match outcome {
                Ok(true) => reply.ok(),
                Ok(false) => reply.error_text("ERR that node belongs to this shard"),
                Err(LinkError::Refused(error)) => reply.error_text(&error),
                Err(LinkError::Failed(error)) => {
                    log::warn!("RAFT.SHARDGROUP LINK failed: {error}");
                    reply
                        .error_text("ERR failed to connect to cluster for link, please check logs");
                }
            });
        });
        if let Err(error) = started {
            shared.shards.bus.is_linking.store(false, Release);
            admin.answer(net, |it| it.error_text(&format!("ERR cannot start a thread: {error}")));
        }
    }

    /// Starts a task from any thread.
    fn spawn(&self, task: impl AsyncFnOnce(Self) + Send + 'static) -> io::Result<()> {
        let local = self.clone();
        tasks::use_task_queues(self.shared.identity.interface);
        tasks::submit(Queue::Control, async move || task(local).await)
    }

    fn shard(&self) -> Result<Arc<Shard>, LinkError> {
        self.shared
            .shards
            .own
            .get()
            .ok_or_else(|| LinkError::Refused(Refusal::NotSharded.to_string()))
    }

    fn own(&self) -> ShardLink {
        ShardLink::new(&self.shared, &self.settings, Target::Own)
    }

    fn link(&self, target: Target) -> ShardLink {
        let mut link = ShardLink::new(&self.shared, &self.settings, target);
        link.count_in(|bus| &bus.gossip);
        link
    }

    fn link_to(&self, address: &str) -> ShardLink {
        self.link(Target::Address(address.to_owned()))
    }

    /// Shows a problem in INFO, and logs it unless it is already shown.
    fn report(&self, subject: &str, level: log::Level, problem: &str) {
        if self.shared.shards.bus.set_problem(subject, Some(problem)) {
            log::log!(level, "{problem}");
        }
    }
}
