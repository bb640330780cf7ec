//! The snapshot section with the session of HOTKEYS. The counts are node-local and not included.

use rkyv::{Archive, Serialize};

use super::format::SnapshotError;
use crate::engine::state::hotkeys::Session;

#[derive(Archive, Serialize)]
pub(super) struct HotkeysSection {
    id: u64,
    start_ms: u64,
    end_ms: u64,
    sample_ratio: u64,
    slots: Vec<u16>,
    metrics: [bool; 2],
    count: u8,
}

pub(super) fn section(session: &Session) -> HotkeysSection {
    let &Session { id, start_ms, end_ms, metrics, count, sample_ratio, ref slots } = session;
    let (slots, count) = (slots.iter().copied().collect(), count as u8);
    HotkeysSection { id, start_ms, end_ms, sample_ratio, slots, metrics, count }
}

pub(super) fn read(section: &ArchivedHotkeysSection) -> Result<Session, SnapshotError> {
    let session = Session {
        id: section.id.to_native(),
        start_ms: section.start_ms.to_native(),
        end_ms: section.end_ms.to_native(),
        metrics: section.metrics,
        count: section.count.into(),
        sample_ratio: section.sample_ratio.to_native(),
        slots: section.slots.iter().map(|slot| slot.to_native()).collect(),
    };
    if session.sample_ratio > 0 { Ok(session) } else { Err(SnapshotError::Value) }
}

#[cfg(test)]
mod tests {
    use crate::engine::testing::{check, engine};
    use crate::numbers::Index;
    use crate::snapshot::{Reader, write};

    #[test]
    fn the_session_is_in_the_snapshot_and_in_the_digest() {
        let mut engine = engine();
        let before = engine.digest();
        check(&mut engine, "HOTKEYS START METRICS 1 NET COUNT 3 DURATION 9 SLOTS 1 7", "+OK\r\n");
        let mut reader = Reader::default();
        for chunk in write(&mut engine, Index(2)) {
            reader.read(chunk.as_slice()).unwrap();
        }
        let mut joined = reader.finish().unwrap().engine;
        assert_eq!(joined.hotkeys().0, engine.hotkeys().0);
        assert!(joined.digest() == engine.digest() && joined.digest() != before);
    }
}
