//! The snapshot section for handovers: elements that were popped for blocked clients and may still
//! have to be put back. Its chunks follow those of the libraries.

use std::mem;

use rkyv::{Archive, Serialize};

use crate::engine::Engine;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::state::handover::{Elements, Handover, Handovers, Taken};

use super::format::{CHUNK_BYTES, SnapshotError, WaitRecord};
use super::reader::waiter_of;
use super::writer::wait_record;

/// Some of the handovers, in order.
#[derive(Archive, Serialize)]
pub(super) struct HandoversSection {
    handovers: Vec<HandoverRecord>,
}

#[derive(Archive, Serialize)]
struct HandoverRecord {
    index: u64,
    at_ms: u64,
    /// `None` if the elements have been put back.
    waiter: Option<WaitRecord>,
    database: u8,
    key: Vec<u8>,
    origin: Origin,
    elements: Vec<Vec<u8>>,
    /// For a sorted set, the members' scores as raw bits.
    scores: Vec<u64>,
}

/// Where in the value the elements were taken from.
#[derive(Archive, Serialize)]
enum Origin {
    First,
    Last,
    Scored,
    Lock,
}

fn record_of(handover: &Handover) -> HandoverRecord {
    let copy = |elements: &[SmallBytes]| elements.iter().map(|it| it.to_vec()).collect();
    let (origin, elements, scores) = match &handover.taken.elements {
        Elements::First(elements) => (Origin::First, copy(elements), Vec::new()),
        Elements::Last(elements) => (Origin::Last, copy(elements), Vec::new()),
        Elements::Scored(members) => {
            let (members, scores) =
                members.iter().map(|(member, score)| (member.to_vec(), *score)).unzip();
            (Origin::Scored, members, scores)
        }
        Elements::Lock => (Origin::Lock, Vec::new(), Vec::new()),
    };
    let (database, key) = &handover.taken.place;
    HandoverRecord {
        index: handover.index,
        at_ms: handover.at_ms,
        waiter: handover.waiter.as_ref().map(|waiter| wait_record((&0, waiter))),
        database: *database,
        key: key.to_vec(),
        origin,
        elements,
        scores,
    }
}

/// The handover sections for a snapshot. Empty if there are no handovers.
pub(super) fn sections(handovers: &Handovers) -> Vec<HandoversSection> {
    let (mut sections, mut records, mut bytes) = (Vec::new(), Vec::new(), 0);
    for handover in handovers.all() {
        bytes += handover.bytes();
        records.push(record_of(handover));
        if bytes >= CHUNK_BYTES {
            bytes = 0;
            sections.push(HandoversSection { handovers: mem::take(&mut records) });
        }
    }
    if !records.is_empty() {
        sections.push(HandoversSection { handovers: records });
    }
    sections
}

pub(super) fn restore(
    engine: &mut Engine,
    section: &ArchivedHandoversSection,
) -> Result<(), SnapshotError> {
    let (waiting, keyspace) = engine.waiting_mut();
    for record in section.handovers.iter() {
        let elements = record.elements.iter().map(|element| SmallBytes::new(element));
        let elements = match record.origin {
            ArchivedOrigin::First => Elements::First(elements.collect()),
            ArchivedOrigin::Last => Elements::Last(elements.collect()),
            ArchivedOrigin::Scored => {
                let scores = record.scores.iter().map(|score| score.to_native());
                Elements::Scored(elements.zip(scores).collect())
            }
            ArchivedOrigin::Lock => Elements::Lock,
        };
        let is_valid = match &elements {
            Elements::First(elements) | Elements::Last(elements) => {
                !elements.is_empty() && record.scores.is_empty()
            }
            Elements::Scored(members) => {
                let are_numbers = members.iter().all(|(_, bits)| !f64::from_bits(*bits).is_nan());
                !members.is_empty() && are_numbers && record.scores.len() == record.elements.len()
            }
            Elements::Lock => record.elements.is_empty() && record.scores.is_empty(),
        };
        if !is_valid || !keyspace.has_database(record.database) {
            return Err(SnapshotError::Value);
        }
        let taken = Taken { place: (record.database, SmallBytes::new(&record.key)), elements };
        let waiter = record.waiter.as_ref().map(|it| waiter_of(it, keyspace)).transpose()?;
        let (index, at_ms) = (record.index.to_native(), record.at_ms.to_native());
        waiting.handovers.add(Handover { index, at_ms, waiter, taken });
    }
    Ok(())
}
