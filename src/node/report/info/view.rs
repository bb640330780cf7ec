//! The read-only view of a node that INFO and the other commands work from.

use super::Value;
use crate::engine::state::acl::Acl;
use crate::node::shared::Shared;
use crate::node::shared::settings::SharedSettings;
use crate::numbers::Millis;

/// What a command can read besides its session.
pub(crate) struct NodeView<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) settings: &'a SharedSettings,
    /// The ACL users that commands are currently checked against.
    pub(crate) users: &'a Acl,
    /// Milliseconds on the monotonic clock.
    pub(crate) now_ms: Millis,
    pub(crate) unix_ms: Millis,
}

impl NodeView<'_> {
    /// The value of a numeric setting.
    pub(super) fn number(&self, setting: &str) -> u64 {
        self.settings.amount_of(setting)
    }

    /// The options that redis-cli needs for the advertised address, as far as the node knows them.
    pub(crate) fn cli_options(&self) -> Vec<String> {
        let is_tls = self.number("tls-port") == u64::from(self.shared.identity.port);
        is_tls.then(|| "--tls".to_owned()).into_iter().collect()
    }

    /// Seconds since a time on the monotonic clock, or -1 if there is none.
    pub(super) fn seconds_since(&self, then_ms: Option<Millis>) -> Value {
        Value::optional(then_ms.map(|ms| self.now_ms.saturating_sub(ms) / 1000))
    }
}
