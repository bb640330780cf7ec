//! The section of the cluster's settings.

use rkyv::{Archive, Serialize};

use crate::engine::settings::{SettingId, Settings};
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
    let values = settings.values().filter(|value| value.id().level() <= level);
    let values = values.map(|value| (value.id().setting().name.to_owned(), value.to_string()));
    SettingsRecord { founded: settings.is_founded(), values: values.collect() }
}

/// Reads the settings. Every setting of a level must be there once, with a valid value. The loaded
/// state does not know its level, so any will do; later settings have their defaults.
pub(super) fn read(record: &ArchivedSettingsRecord) -> Result<Settings, SnapshotError> {
    let mut settings = Settings::default();
    let values = record.values.iter().map(|value| (value.0.as_str(), value.1.as_str()));
    settings.set_all(values).map_err(|_| SnapshotError::Value)?;
    let count = |level| SettingId::ALL.iter().filter(|id| id.level() <= level).count();
    if !Level::all().any(|level| count(level) == record.values.len()) {
        return Err(SnapshotError::Value);
    }
    if record.founded {
        settings.found();
    }
    Ok(settings)
}
