//! The snapshot section for the cluster-wide settings.

use rkyv::{Archive, Serialize};

use crate::engine::base::settings::{SettingKey, Settings};

use super::format::SnapshotError;

#[derive(Archive, Serialize)]
pub(super) struct SettingsRecord {
    pub(crate) founded: bool,
    /// Name and value of each setting.
    pub(crate) values: Vec<(String, String)>,
}

pub(super) fn write(settings: &Settings) -> SettingsRecord {
    let values = settings.all_values().map(|value| (value.key().setting().name, value.to_string()));
    let values = values.chain(settings.database_rules.texts());
    let values = values.map(|(name, text)| (name.to_owned(), text));
    SettingsRecord { founded: settings.is_founded(), values: values.collect() }
}

/// Reads the settings. The record must contain each setting exactly once, with a valid value. Those
/// for databases are present only if they are set.
pub(super) fn read(record: &ArchivedSettingsRecord) -> Result<Settings, SnapshotError> {
    let mut settings = Settings::default();
    let values = record.values.iter().map(|value| (value.0.as_str(), value.1.as_str()));
    settings.set_all(values).map_err(|_| SnapshotError::Value)?;
    // No snapshot below level 8 has all rows of the table.
    if record.values.len() != SettingKey::ALL.len() + settings.database_rules.texts().count() {
        return Err(SnapshotError::TooOld);
    }
    if record.founded {
        settings.found();
    }
    Ok(settings)
}

#[test]
fn the_settings_of_a_snapshot_below_level_8_are_refused() {
    let mut record = write(&Settings::default());
    record.values.retain(|(name, _)| !["evict-by-size", "compress-values"].contains(&&**name));
    let bytes = rkyv::to_bytes::<rkyv::rancor::Error>(&record).unwrap();
    let archived = rkyv::access::<_, rkyv::rancor::Error>(&bytes).unwrap();
    assert_eq!(read(archived), Err(SnapshotError::TooOld));
}
