//! The parts in which a large stream is imported, so that it is never in memory twice.
//!
//! The first part is an empty stream. Each continuation has the RDB type, and then items of the
//! [RDB encoding](super::rdb), with a [`tag`] before each instead of a count before each list. It
//! starts by repeating the group and consumer, or the producer, whose list it continues.
//!
//! RDB lists a group's pending entries before their consumers. Until then they belong to nobody,
//! so the stream is valid after every item.

use std::borrow::Cow;

use super::log::Builder;
use super::rdb::{self, GROUP_BYTES, RECORD_BYTES, id_of_raw};
use super::{Counts, Delivery, Group, Limits, Name, Stream};
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::rdb::{Bytes, Input, RdbError, Result, new_only};

pub(in crate::engine) mod tag {
    pub(crate) const LISTPACK: u8 = 0;
    pub(crate) const COUNTERS: u8 = 1;
    pub(crate) const GROUP: u8 = 2;
    pub(crate) const PENDING: u8 = 3;
    pub(crate) const CONSUMER: u8 = 4;
    /// The id of an entry that is pending for the current consumer.
    pub(crate) const OWNED: u8 = 5;
    pub(crate) const RELEASED: u8 = 6;
    pub(crate) const GROUP_END: u8 = 7;
    pub(crate) const PRODUCER_LIMITS: u8 = 8;
    pub(crate) const PRODUCER: u8 = 9;
    pub(crate) const SENT: u8 = 10;
    pub(crate) const PRODUCER_COUNTS: u8 = 11;
}

pub(super) fn read(stream: &mut Stream, input: &mut Input<'_>) -> Result<()> {
    let (kind, old_bytes) = (input.byte()?, stream.log.bytes());
    let mut producer = None;
    while !input.is_empty() {
        match input.byte()? {
            tag::LISTPACK => {
                rdb::read_listpack(&mut Builder::new(&mut stream.log), old_bytes, input)?
            }
            tag::COUNTERS => rdb::read_counters(&mut stream.log, input, kind)?,
            tag::GROUP => {
                input.allocate(GROUP_BYTES)?;
                let name = input.string()?;
                let group = rdb::read_position(&stream.log, input, kind)?;
                stream.groups.insert(SmallBytes::new(&name), group);
                let group = stream.groups.get_mut(&name).expect("invariant: added if missing");
                read_group(group, input, kind)?;
            }
            other => read_of_producers(stream, &mut producer, other, input)?,
        }
    }
    Ok(())
}

/// Reads up to the end of the group or of the part.
fn read_group(group: &mut Group, input: &mut Input<'_>, kind: u8) -> Result<()> {
    let mut consumer: Option<Name> = None;
    while !input.is_empty() {
        input.allocate(RECORD_BYTES)?;
        match input.byte()? {
            tag::PENDING => {
                let id = id_of_raw(input.array()?);
                let (at_ms, count) = (u64::from_le_bytes(input.array()?), input.length()?);
                new_only(group.delivery(id).is_none())?;
                group.deliver_to_nobody(id, at_ms, count);
            }
            tag::CONSUMER => {
                let name = input.string()?;
                let (seen_ms, active_ms) = rdb::read_times(input, kind)?;
                let name = consumer.insert(group.see_consumer(&name, seen_ms).0);
                active_ms.into_iter().for_each(|at_ms| group.set_active(name, at_ms));
            }
            tag::OWNED => {
                let id = id_of_raw(input.array()?);
                let consumer = consumer.clone().ok_or(RdbError::Format)?;
                let delivery = group.delivery(id).ok_or(RdbError::Format)?;
                group.deliver(id, Delivery { consumer, ..*delivery });
            }
            tag::RELEASED => {
                let id = id_of_raw(input.array()?);
                group.release(id, group.delivery(id).ok_or(RdbError::Format)?.count);
            }
            tag::GROUP_END => {
                group.remove_unused_nobody();
                break;
            }
            _ => return Err(RdbError::Format),
        }
    }
    Ok(())
}

/// Default limits and counts do not make the stream allocate its producers.
fn read_of_producers<'a>(
    stream: &mut Stream,
    producer: &mut Option<Cow<'a, [u8]>>,
    item: u8,
    input: &mut Input<'a>,
) -> Result<()> {
    match item {
        tag::PRODUCER_LIMITS => {
            let limits = Limits { seconds: input.length()?, names: input.length()? };
            if limits != Limits::default() {
                new_only(limits.are_sound())?;
                stream.producers_mut().set_limits(limits);
            }
        }
        tag::PRODUCER => *producer = Some(input.string()?),
        tag::SENT => {
            input.allocate(GROUP_BYTES)?;
            let (name, id) = (input.string()?, rdb::read_id(input)?);
            let producer = producer.as_ref().ok_or(RdbError::Format)?;
            if id <= stream.log.last_id() {
                // No time is stored, so use the one in the id.
                stream.producers_mut().restore_unordered(id, producer, &name, id.ms);
            }
        }
        tag::PRODUCER_COUNTS => {
            let counts = Counts { added: input.length()?, duplicates: input.length()? };
            i64::try_from(counts.added.max(counts.duplicates)).map_err(|_| RdbError::Format)?;
            if counts != Counts::default() {
                stream.producers_mut().set_counts(counts);
            }
        }
        _ => return Err(RdbError::Format),
    }
    Ok(())
}
