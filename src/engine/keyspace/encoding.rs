//! Enforces the configured limits for compact encodings, when they are lower than the built-in
//! ones.
//!
//! A modified value that exceeds a limit is converted from its compact encoding at the end of the
//! command. Its entry is still open at that point, so the snapshot iterator cannot have seen it in
//! between. While such limits are configured, nothing else may leave an entry open. Otherwise a
//! read, which runs on one node only, would convert the value on that node alone.

use super::Keyspace;
use crate::engine::base::settings::Settings;
use crate::engine::types::encoding_limits::EncodingLimits;

impl Keyspace {
    /// Sets the limits for values modified from now on.
    pub(super) fn configure_encodings(&mut self, settings: &Settings) {
        self.settle();
        self.encoding_limits = EncodingLimits::of(settings);
        self.set_encoding_checks(self.encoding_limits.is_tight);
    }

    /// Converts the last modified value from its compact encoding if it exceeds a limit. Must be
    /// called after each command for which [`Keyspace::has_news`] is true.
    pub fn keep_forms(&mut self) {
        if self.encoding_limits.is_tight {
            let encoding_limits = self.encoding_limits;
            if let Some(value) = self.open_value() {
                value.limit_encoding(&encoding_limits);
            }
            self.settle();
        }
    }
}
