//! The snapshot section for quarantined requests. Most snapshots do not have one.

use rkyv::{Archive, Serialize};

use crate::base::limits::QUARANTINED_MAX;
use crate::engine::state::quarantine::{Quarantine, Request};

use super::format::SnapshotError;

#[derive(Archive, Serialize)]
pub(super) struct QuarantineSection {
    /// Id and summary.
    requests: Vec<(u64, String)>,
    pauses_writes: bool,
}

pub(super) fn section(quarantine: &Quarantine) -> Option<QuarantineSection> {
    quarantine.is_active().then(|| QuarantineSection {
        requests: quarantine.requests.iter().map(|it| (it.id, it.summary.clone())).collect(),
        pauses_writes: quarantine.pauses_writes,
    })
}

pub(super) fn read(section: &ArchivedQuarantineSection) -> Result<Quarantine, SnapshotError> {
    if section.requests.len() > QUARANTINED_MAX {
        return Err(SnapshotError::Value);
    }
    let requests = section.requests.iter();
    let requests = requests.map(|it| Request { id: it.0.to_native(), summary: it.1.to_string() });
    Ok(Quarantine { requests: requests.collect(), pauses_writes: section.pauses_writes })
}
