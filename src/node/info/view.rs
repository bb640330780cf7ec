//! The read-only view of a node that INFO and the other commands work from.

use crate::engine::acl::Acl;
use crate::node::runtime::settings::SharedSettings;
use crate::node::runtime::shared::Shared;
use crate::numbers::Millis;

/// What the commands can read besides their session.
pub struct NodeView<'a> {
    pub shared: &'a Shared,
    pub settings: &'a SharedSettings,
    /// The users by which commands are checked now.
    pub users: &'a Acl,
    /// Milliseconds on the monotonic clock.
    pub now_ms: Millis,
    pub unix_ms: Millis,
}
