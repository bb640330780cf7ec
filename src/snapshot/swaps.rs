//! The snapshot section that says when each database was last swapped.

use rkyv::{Archive, Serialize};

use super::format::SnapshotError;
use crate::engine::Engine;
use crate::engine::state::replicated::Swaps;

#[derive(Archive, Serialize)]
pub(super) struct SwapsSection {
    /// Database and log index.
    swaps: Vec<(u8, u64)>,
}

/// `None` if there is nothing to write.
pub(super) fn section(swaps: &Swaps) -> Option<SwapsSection> {
    (!swaps.is_empty()).then(|| SwapsSection { swaps: swaps.clone().into_iter().collect() })
}

pub(super) fn restore(
    engine: &mut Engine,
    section: &ArchivedSwapsSection,
) -> Result<(), SnapshotError> {
    engine.swaps = section.swaps.iter().map(|it| (it.0, it.1.to_native())).collect();
    if engine.swaps.len() == section.swaps.len() { Ok(()) } else { Err(SnapshotError::Value) }
}

#[cfg(test)]
mod tests {
    use crate::engine::testing::{advance, check, engine};
    use crate::level::Level;
    use crate::numbers::Index;
    use crate::snapshot::{Reader, write};

    #[test]
    fn a_swap_also_stops_delmatch_on_a_node_that_loaded_a_snapshot() {
        let mut engine = engine();
        advance(&mut engine, 1);
        let before = engine.digest();
        check(&mut engine, "SWAPDB 0 1", "+OK\r\n");
        let mut reader = Reader::default();
        for chunk in write(&mut engine, Index(2)) {
            reader.read(chunk.as_slice()).unwrap();
        }
        let mut joined = reader.finish().unwrap().engine;
        joined.set_level(Level::HIGHEST);
        assert!(joined.digest() == engine.digest() && joined.digest() != before);
        check(&mut joined, "RAFT.DELMATCH * 2 7", "-ERR the database was swapped by SWAPDB\r\n");
    }
}
