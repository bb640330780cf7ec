//! The snapshot sections for memory reports, reservations and the count of caught panics.

use rkyv::{Archive, Serialize};

use super::format::SnapshotError;
use crate::base::limits::MEMBERS_MAX;
use crate::engine::Engine;
use crate::engine::base::ceiling::{Ceiling, MemoryReport};
use crate::engine::base::reservations::{ArchivedReservations, Reservations};
use crate::engine::keyspace::Keyspace;
use crate::numbers::MemberId;

#[derive(Archive, Serialize)]
pub(super) struct SafetySection {
    /// Member, limit in bytes, whether the member is short of memory, and its data cap or 0.
    reports: Vec<(u64, u64, bool, u64)>,
    panics: u64,
}

/// `None` if there is nothing to write.
pub(super) fn section(ceiling: &Ceiling, panics: u64) -> Option<SafetySection> {
    let reports = ceiling.reports().iter();
    let reports: Vec<_> = reports
        .map(|(id, it)| (id.0, it.limit_bytes, it.is_short, it.data_cap.unwrap_or(0)))
        .collect();
    (!reports.is_empty() || panics > 0).then_some(SafetySection { reports, panics })
}

pub(super) fn restore(
    engine: &mut Engine,
    section: &ArchivedSafetySection,
) -> Result<(), SnapshotError> {
    let panics = section.panics.to_native();
    if section.reports.len() > MEMBERS_MAX || i64::try_from(panics).is_err() {
        return Err(SnapshotError::Value);
    }
    let reports = section.reports.iter().map(|it| {
        let data_cap = Some(it.3.to_native()).filter(|cap| *cap > 0);
        let report = MemoryReport { limit_bytes: it.1.to_native(), is_short: it.2, data_cap };
        (MemberId(it.0.to_native()), report)
    });
    engine.keyspace.set_ceiling(Ceiling::from_reports(reports.collect()));
    engine.write_panics = panics;
    Ok(())
}

pub(super) fn reservations(keyspace: &Keyspace) -> Option<Reservations> {
    Some(keyspace.reservations().clone()).filter(|all| !all.is_empty())
}

pub(super) fn restore_reservations(
    engine: &mut Engine,
    section: &ArchivedReservations,
) -> Result<(), SnapshotError> {
    let read = rkyv::deserialize::<Reservations, rkyv::rancor::Error>(section).ok();
    let read = read.filter(Reservations::is_valid).ok_or(SnapshotError::Value)?;
    engine.keyspace.change_reservations(|all| *all = read);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::testing::{check, engine};
    use crate::numbers::Index;
    use crate::snapshot::{Reader, write};

    #[test]
    fn the_ceiling_and_the_count_of_panics_survive_a_snapshot() {
        let mut engine = engine();
        let before = engine.digest();
        engine.begin_batch(MemberId(2));
        check(&mut engine, "RAFT.SETTING MEMORY 1000000000 1 5000", "+OK\r\n");
        check(&mut engine, "RAFT.SETTING ROOM 1 2 3 4 5", "+OK\r\n");
        engine.write_panics = 2;
        let mut reader = Reader::default();
        for chunk in write(&mut engine, Index(1)) {
            reader.read(chunk.as_slice()).unwrap();
        }
        let mut joined = Engine::new(0);
        joined.replace_state(reader.finish().unwrap().engine);
        assert_eq!(joined.keyspace.ceiling(), engine.keyspace.ceiling());
        assert_eq!(joined.keyspace.reservations().bytes(), 2 + 5);
        assert!(joined.digest() == engine.digest() && joined.digest() != before);
    }
}
