//! Asks a running cluster whether this node's configuration conflicts with it.
//!
//! The check precedes every RAFT.NODE ADD, and is part of `--dry-run`. It changes nothing, and must
//! work with the last release. To add a check, give it a file and a [`Conflict`].

mod certificate;
mod cluster_mode;
pub(crate) mod edited_users;
pub(crate) mod old_cluster;
mod password;

use std::sync::Arc;
use std::time::Duration;

use self::cluster_mode::ClusterUse;
use self::edited_users::{Configured, Edit};
use self::old_cluster::OldCluster;
pub(crate) use self::password::OpenCluster;
use crate::config::acl_file::UserLines;
use crate::config::{Settings, UNMARKED_CERTIFICATE};
use crate::node::shared::contact::{Credentials, Unreachable, contact};

/// The parts of a node's configuration that can conflict with a cluster.
#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    requires_password: bool,
    /// Protected mode would refuse remote clients, and nobody has asked for that.
    is_protected_by_default: bool,
    /// `None` if the node leaves the users to the cluster.
    users: Option<Arc<Configured>>,
    /// `cluster-enabled` is set, to either value.
    has_mode: bool,
}

/// Why a node must not join a cluster. The text says what to do, on one line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Conflict {
    #[error(transparent)]
    Level(OldCluster),
    #[error("{OpenCluster}")]
    Password,
    #[error(
        "the cluster serves other machines without a password, and this node would refuse them, \
         because protected-mode is on by default. Give the clients a password first. Then run \
         'CONFIG SET requirepass PASSWORD' on a running node (on shards: 'mayfly shard apply \
         CONFIG SET requirepass PASSWORD'), and add '--requirepass PASSWORD' to all nodes. On a \
         trusted network, add '--protected-mode no' instead"
    )]
    ProtectedMode,
    #[error("{UNMARKED_CERTIFICATE}")]
    Certificate,
    #[error(transparent)]
    Users(Edit),
    #[error(transparent)]
    Mode(ClusterUse),
}

impl Candidate {
    pub(crate) fn new(settings: &Settings, users: &UserLines) -> Self {
        Self {
            requires_password: settings.requires_password(users),
            is_protected_by_default: settings.configured("protected-mode").is_none()
                && settings.refuses_remote_clients(users),
            users: Configured::new(settings, users).map(Arc::new),
            has_mode: settings.configured("cluster-enabled").is_some(),
        }
    }

    /// Whether joining an unknown cluster would reveal a password, or drop the need for one.
    pub(crate) fn has_password(&self, credentials: &Credentials) -> bool {
        self.requires_password || !credentials.password.is_empty()
    }

    /// Asks the node at `address`. One that has no cluster or rejects the credentials shows no
    /// conflict, and does not admit this node either. `own` is this node's address.
    pub(crate) fn find_conflict(
        &self,
        address: &str,
        own: &str,
        credentials: &Credentials,
        timeout: Duration,
    ) -> Result<Option<Conflict>, Unreachable> {
        let connect = || contact(address, credentials, timeout);
        if let Some(old) = old_cluster::find(address, credentials, timeout)? {
            return Ok(Some(Conflict::Level(old)));
        }
        if self.would_lose_password(address, credentials, timeout)? {
            return Ok(Some(Conflict::Password));
        }
        if self.is_protected_by_default && password::serves_anyone(connect)? {
            return Ok(Some(Conflict::ProtectedMode));
        }
        if credentials.locks.keys().has_unmarked_certificate()
            && certificate::is_only_login(&mut connect()?, credentials)
        {
            return Ok(Some(Conflict::Certificate));
        }
        if let Some(users) = &self.users
            && let Some(edit) =
                users.ignored_edit(address, own, |it| contact(it, credentials, timeout))?
        {
            return Ok(Some(Conflict::Users(edit)));
        }
        if !self.has_mode
            && let Some(usage) = cluster_mode::find_use(address, credentials, timeout)?
        {
            return Ok(Some(Conflict::Mode(usage)));
        }
        Ok(None)
    }

    /// This check also applies to other shards, since a new shard copies their users.
    pub(crate) fn would_lose_password(
        &self,
        address: &str,
        credentials: &Credentials,
        timeout: Duration,
    ) -> Result<bool, Unreachable> {
        let connect = || contact(address, credentials, timeout);
        Ok(self.requires_password && password::would_be_ignored(connect)?)
    }
}
