//! Released public items that have since been replaced.

use super::Settings;
use crate::engine::base::settings::{self, SettingId, SettingValue};
use crate::level::Level;

impl Settings {
    /// Adopts the cluster-wide settings, and returns the changes of those with a [`SettingId`].
    pub fn adopt(
        &mut self,
        cluster: &settings::Settings,
        level: Level,
    ) -> Vec<(&'static str, SettingValue, SettingValue)> {
        let mut changes = self.adopt_all(cluster, level);
        changes.retain(|(_, old, _)| SettingId::of(old.key()).is_some());
        changes
    }
}
