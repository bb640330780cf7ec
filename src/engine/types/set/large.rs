//! A set whose members are the fields of a hash: one in the `hashtable` encoding, or one that has
//! had a member TTL. Only the latter has the accounted size and the undo steps of its hash.

use super::{Form, Member, Set};
use crate::engine::base::bytes::{INLINE_MAX, SmallBytes};
use crate::engine::base::heap::allocated;
use crate::engine::types::containers::chunk::Sharing;
use crate::engine::types::containers::undo_log::UndoLog;
use crate::engine::types::data_type::DataType;
use crate::engine::types::hash::{self, Hash, HashEncoding, RowsDraft};
use crate::engine::types::level_four;

/// The accounted size of a member, including up to [`INLINE_MAX`] bytes of it.
const MEMBER_OVERHEAD_BYTES: usize = 40;

const BOX_BYTES: usize = 64;
const _: () = assert!(size_of::<Large>() <= BOX_BYTES);

#[derive(Clone, Default)]
pub(super) struct Large {
    pub(crate) fields: Hash,
    /// Whether the set has had a member TTL. The sizes below are then unused, and stay as they are.
    pub(crate) is_expiring: bool,
    /// The total length of the members above [`INLINE_MAX`] bytes.
    payload: usize,
    /// The same, each rounded to its size class.
    rounded_payload: usize,
    footprint: usize,
    pub(crate) undo_log: UndoLog<Set>,
}

impl Large {
    pub(crate) fn new(encoding: HashEncoding) -> Self {
        let mut large = Self { fields: Hash::with_encoding(encoding), ..Self::default() };
        large.recount();
        large
    }

    #[inline]
    pub(crate) fn logical_bytes(&self) -> usize {
        match self.is_expiring {
            true => self.fields.bytes(),
            false => self.payload + self.fields.len() * MEMBER_OVERHEAD_BYTES,
        }
    }

    #[inline]
    pub(crate) fn footprint(&self) -> usize {
        if self.is_expiring { BOX_BYTES + self.fields.footprint() } else { self.footprint }
    }

    fn recount(&mut self) {
        let cap = level_four::SET_BYTES + level_four::set(self.fields.len()) + self.rounded_payload;
        self.footprint = cap.min(BOX_BYTES + self.fields.footprint());
    }

    pub(crate) fn members<'a>(&self, pairs: hash::Iter<'a>) -> super::Iter<'a> {
        if self.is_expiring {
            super::Iter::Expiring(pairs)
        } else {
            super::Iter::Table(Iter(pairs))
        }
    }

    pub(crate) fn add(&mut self, member: &[u8]) -> bool {
        if self.is_expiring {
            return !self.fields.contains(member) && self.fields.set(member, b"");
        }
        if !self.fields.set(member, b"") {
            return false;
        }
        if member.len() > INLINE_MAX {
            self.payload += member.len();
            self.rounded_payload += allocated(member.len());
        }
        self.recount();
        self.undo_log.note(0, |set| set.remove_at(set.len() - 1));
        true
    }

    /// Precondition: `index < len`.
    pub(crate) fn remove_at(&mut self, index: usize) {
        if self.is_expiring {
            return self.fields.remove_at(index);
        }
        let (member, _) = self.fields.at(index).expect("invariant: index < len");
        if member.len() > INLINE_MAX {
            self.payload -= member.len();
            self.rounded_payload -= allocated(member.len());
        }
        if self.undo_log.is_on() {
            let member = SmallBytes::new(member);
            self.undo_log.note(member.len(), move |set| put_back(set, index, &member));
        }
        self.fields.remove_at(index);
        self.recount();
    }

    pub(crate) fn make_expiring(&mut self) {
        if !self.is_expiring && self.undo_log.is_on() {
            if self.fields.begin_undo_log() {
                self.undo_log.note(0, |set| {
                    if let Form::Large(large) = &mut set.form {
                        large.is_expiring = false;
                    }
                });
            } else {
                // A small hash records no steps, so this one also undoes all later changes.
                let old = Box::new(self.clone());
                self.undo_log.note(old.logical_bytes(), move |set| set.form = Form::Large(old));
            }
        }
        self.is_expiring = true;
    }

    pub(crate) fn share(&mut self, sharing: &mut Sharing<'_>) -> Option<Box<Self>> {
        let fields = self.fields.share(sharing)?;
        sharing.copied(BOX_BYTES);
        Some(Box::new(Self { fields, undo_log: UndoLog::default(), ..*self }))
    }
}

/// A large set that is being built, until it needs an index.
pub(super) struct LargeDraft {
    rows: Box<RowsDraft>,
    len: usize,
    payload: usize,
    rounded_payload: usize,
}

impl LargeDraft {
    /// `None` if the members do not fit.
    pub(crate) fn of<'a>(mut members: impl Iterator<Item = Member<'a>>) -> Option<Self> {
        let mut draft = Self { rows: RowsDraft::new(), len: 0, payload: 0, rounded_payload: 0 };
        members.all(|member| draft.try_add(&member).is_some()).then_some(draft)
    }

    #[inline]
    pub(crate) fn logical_bytes(&self) -> usize {
        self.payload + self.len * MEMBER_OVERHEAD_BYTES
    }

    /// Returns whether the member is new, or `None` if it might not fit.
    pub(crate) fn try_add(&mut self, member: &[u8]) -> Option<bool> {
        let is_new = self.rows.try_push(member, b"")?;
        self.len += usize::from(is_new);
        if is_new && member.len() > INLINE_MAX {
            self.payload += member.len();
            self.rounded_payload += allocated(member.len());
        }
        Some(is_new)
    }

    pub(crate) fn finish(self) -> Box<Large> {
        let Self { rows, payload, rounded_payload, .. } = self;
        let fields = Hash::of_draft(&rows);
        let mut large = Box::new(Large { fields, payload, rounded_payload, ..Large::default() });
        large.recount();
        large
    }
}

/// Undoes the removal of the member at `index`.
fn put_back(set: &mut Set, index: usize, member: &[u8]) {
    let moved = set.at(index).map(|moved| SmallBytes::new(&moved));
    set.add(member);
    if let Some(moved) = moved {
        // This puts the member at `index`, and takes out the one that had been moved there.
        set.remove_at(index);
        set.add(&moved);
    }
}

/// Members in order.
#[derive(Clone, Debug)]
pub struct Iter<'a>(hash::Iter<'a>);

impl<'a> Iterator for Iter<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        self.0.next().map(|(member, _)| member)
    }
}
