//! Selects the recorded effects that a replica supports.

use crate::engine::export::rdb::FieldDeadlines;
use crate::engine::keyspace::effects::{Recorded, Ttl};

impl Recorded {
    pub(crate) fn has_field_deadlines(&self) -> bool {
        self.optional.iter().any(|(ttl, _)| *ttl == Ttl::OfField)
    }

    pub(crate) fn has_member_deadlines(&self) -> bool {
        self.optional.iter().any(|(ttl, _)| *ttl == Ttl::OfMember)
    }

    /// The encoded bytes in order, with or without the commands that set field TTLs, and without
    /// those for member TTLs.
    #[cfg(test)]
    pub(crate) fn parts(&self, with_field_deadlines: bool) -> impl Iterator<Item = &[u8]> {
        self.parts_with(with_field_deadlines, false)
    }

    /// Like [`Recorded::parts`], with the choice for each kind of TTL.
    #[cfg(test)]
    pub(crate) fn parts_with(
        &self,
        of_fields: bool,
        of_members: bool,
    ) -> impl Iterator<Item = &[u8]> {
        let form = if of_fields { FieldDeadlines::Redis } else { FieldDeadlines::LeftOut };
        self.parts_for(form, of_members)
    }

    /// Like [`Recorded::parts_with`], for a replica with this support for field TTLs.
    pub(crate) fn parts_for(
        &self,
        form: FieldDeadlines,
        of_members: bool,
    ) -> impl Iterator<Item = &[u8]> {
        let gaps = self.optional.iter().filter(move |(ttl, _)| match ttl {
            Ttl::OfField => form == FieldDeadlines::LeftOut,
            Ttl::Distant => form != FieldDeadlines::Valkey,
            Ttl::OfMember => !of_members,
        });
        let starts = std::iter::once(0).chain(gaps.clone().map(|(_, gap)| gap.end));
        let ends = gaps.map(|(_, gap)| gap.start).chain([self.bytes.len()]);
        starts.zip(ends).map(|(start, end)| &self.bytes[start..end])
    }
}
