//! Keeps a node that is configured with a password from adopting users that need none.
//!
//! The check before a join cannot cover everything. A joining node replays earlier states of the
//! users, these may change right after the check, and any node of a bootstrap may seed them. Once
//! the cluster has required a password with this node as a member, an operator may remove it.

use std::sync::atomic::Ordering::Relaxed;

use crate::engine::state::acl::Acl;
use crate::node::cluster::bootstrap::conflicts::OpenCluster;
use crate::node::shared::Shared;
use crate::node::shared::lifecycle::Ending;
use crate::node::shared::settings::SharedSettings;
use crate::numbers::Index;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum PasswordGuard {
    /// The cluster has no users yet, so CONFIG SET may still change the configured ones.
    #[default]
    Undecided,
    Armed,
    /// The node is exiting.
    Tripped,
    Off,
}

impl PasswordGuard {
    /// Whether the node may adopt `users`.
    pub(crate) fn allows(
        &mut self,
        users: &Acl,
        shared: &Shared,
        settings: &SharedSettings,
    ) -> bool {
        self.decide(users, shared, settings);
        matches!(self, Self::Undecided | Self::Off) || !users.default_user().admits_anyone()
    }

    /// Stops the node if it has caught up, and may still not adopt `users`.
    #[inline]
    pub(crate) fn on_applied(
        &mut self,
        index: Index,
        users: &Acl,
        shared: &Shared,
        settings: &SharedSettings,
    ) {
        self.decide(users, shared, settings);
        // A member's id is the index of the entry that added it.
        if *self != Self::Armed || index.0 < shared.raft.member.load(Relaxed) {
            return;
        }
        *self = Self::Off;
        if users.default_user().admits_anyone() {
            *self = Self::Tripped;
            shared.lifecycle.end(Ending::NotAdmitted(OpenCluster.to_string()));
        }
    }

    #[inline]
    fn decide(&mut self, users: &Acl, shared: &Shared, settings: &SharedSettings) {
        if *self == Self::Undecided && users.is_seeded() {
            let has_password = settings.current().requires_password(&shared.clients.users.lines);
            *self = if has_password { Self::Armed } else { Self::Off };
        }
    }
}
