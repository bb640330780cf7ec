//! The *stored payload*, in which a compressed value travels as it is kept in memory. It takes the
//! same room at its target under any settings, which compressing it again would not guarantee.
//!
//! ```text
//! type 98, dictionary id (8 bytes), its length + 1 or 0 (4), dictionary, stored bytes, footer
//! ```
//!
//! RESTORE and slot migrations accept it. The first payload that needs a dictionary includes it,
//! and the target's table adopts it. Later ones only name it. A table has few slots, so a
//! [`Carrier`] falls back to plain values when they are taken.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::rdb::{self, body_of};
use crate::engine::base::rdb::{FOOTER_BYTES, VERSION, close, kind};
pub(in crate::engine) use crate::engine::keyspace::Stored;
use crate::engine::types::string::compression::Dictionary;
use crate::engine::types::value::Value;

/// The reply to a payload that names a dictionary which the database lacks. Tools match on it.
pub(crate) const NO_DICTIONARY: &str = "ERR the payload needs a compression dictionary";

impl<'a> Stored<'a> {
    pub(crate) fn is_type_of(payload: &[u8]) -> bool {
        payload.first() == Some(&kind::STORED)
    }

    pub(crate) fn decode(payload: &'a [u8]) -> Option<Self> {
        let rest = body_of(payload).ok()?.0.strip_prefix(&[kind::STORED])?;
        let (id, rest) = rest.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let length = (u32::from_le_bytes(*length) as usize).checked_sub(1);
        let (dictionary, bytes) = rest.split_at_checked(length.unwrap_or(0))?;
        Some(Self { id: u64::from_le_bytes(*id), dictionary: length.map(|_| dictionary), bytes })
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        let dictionary = self.dictionary.unwrap_or_default();
        let length = self.dictionary.map_or(0, |it| it.len() as u32 + 1).to_le_bytes();
        let parts = [&[kind::STORED], &self.id.to_le_bytes()[..], &length, dictionary, self.bytes];
        let mut body =
            Vec::with_capacity(parts.map(<[u8]>::len).iter().sum::<usize>() + FOOTER_BYTES);
        parts.iter().for_each(|part| body.extend_from_slice(part));
        close(body, VERSION)
    }
}

/// How a compressed value is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Stored,
    WithDictionary,
    Plain,
}

impl Form {
    /// Converts a payload of the form [`Form::Stored`]. An invalid one is left to its receiver.
    pub(crate) fn convert(self, payload: &[u8], dictionary: &Arc<Dictionary>) -> Option<Vec<u8>> {
        let stored = || Stored::decode(payload);
        match self {
            Self::Stored => None,
            Self::WithDictionary => {
                Some(Stored { dictionary: Some(dictionary.bytes()), ..stored()? }.encode())
            }
            Self::Plain => Some(rdb::dump(&Value::of_foreign(stored()?.bytes, (0, dictionary))?)),
        }
    }
}

/// Remembers which dictionaries have been sent to one keyspace.
#[derive(Clone, Default)]
pub(crate) struct Carrier {
    /// How many each database can adopt.
    spare: usize,
    sent: BTreeMap<u64, BTreeSet<u64>>,
}

impl Carrier {
    pub(crate) fn new(spare: usize) -> Self {
        Self { spare, sent: BTreeMap::new() }
    }

    /// The form of the next value, which must then be sent.
    pub(crate) fn form(&mut self, database: u64, dictionary: &Dictionary) -> Form {
        let sent = self.sent.entry(database).or_default();
        if sent.contains(&dictionary.id()) {
            Form::Stored
        } else if sent.len() < self.spare {
            sent.insert(dictionary.id());
            Form::WithDictionary
        } else {
            Form::Plain
        }
    }
}
