//! The snapshot section for the cluster-wide settings.

use rkyv::{Archive, Serialize};

use crate::engine::base::settings::{SettingKey, Settings};
use crate::level::Level;

use super::format::SnapshotError;

#[derive(Archive, Serialize)]
pub(super) struct SettingsRecord {
    pub founded: bool,
    /// Name and value of each setting.
    pub values: Vec<(String, String)>,
}

/// Writes the settings that a cluster of this level has.
pub(super) fn write(settings: &Settings, level: Level) -> SettingsRecord {
    let values = settings.all_values().filter(|value| value.key().level() <= level);
    let values = values.map(|value| (value.key().setting().name, value.to_string()));
    let values = values.chain(settings.database_rules.texts());
    let values = values.map(|(name, text)| (name.to_owned(), text));
    SettingsRecord { founded: settings.is_founded(), values: values.collect() }
}

/// Reads the settings. The record must contain each setting of some level exactly once, with a
/// valid value. Any level is accepted, because the level is not known yet while loading. Settings
/// from later levels keep their defaults. Those for databases are present only if they are set.
pub(super) fn read(record: &ArchivedSettingsRecord) -> Result<Settings, SnapshotError> {
    let mut settings = Settings::default();
    let values = record.values.iter().map(|value| (value.0.as_str(), value.1.as_str()));
    settings.set_all(values).map_err(|_| SnapshotError::Value)?;
    let count = |level| SettingKey::ALL.iter().filter(|id| id.level() <= level).count();
    let lists = settings.database_rules.texts().count();
    if !Level::all().any(|level| count(level) + lists == record.values.len()) {
        return Err(SnapshotError::Value);
    }
    if record.founded {
        settings.found();
    }
    Ok(settings)
}
