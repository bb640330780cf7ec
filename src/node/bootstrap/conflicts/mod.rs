//! Asks a running cluster whether this node's configuration conflicts with it.
//!
//! The check precedes every RAFT.NODE ADD, and is part of `--dry-run`. It changes nothing, and uses
//! only commands that the last release has. To add a check, give it a file and a [`Conflict`].

mod password;

use std::time::Duration;

pub(crate) use self::password::OpenCluster;
use crate::config::Settings;
use crate::config::acl_file::UserLines;
use crate::node::runtime::contact::{Credentials, Unreachable, contact};

/// The parts of a node's configuration that can conflict with a cluster.
#[derive(Clone, Debug)]
pub struct Candidate {
    requires_password: bool,
}

/// Why a node must not join a cluster. The text says what to do, on one line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Conflict {
    #[error("{OpenCluster}")]
    Password,
}

impl Candidate {
    pub fn new(settings: &Settings, users: &UserLines) -> Self {
        Self { requires_password: settings.requires_password(users) }
    }

    /// Asks the node at `address`. One that has no cluster or rejects the credentials shows no
    /// conflict, and does not admit this node either.
    pub fn find_conflict(
        &self,
        address: &str,
        credentials: &Credentials,
        timeout: Duration,
    ) -> Result<Option<Conflict>, Unreachable> {
        if self.would_lose_password(address, credentials, timeout)? {
            return Ok(Some(Conflict::Password));
        }
        Ok(None)
    }

    /// The only check that also applies to other shards, since a new shard copies their users.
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
