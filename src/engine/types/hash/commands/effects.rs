//! Effects of commands that modify part of a hash.

use crate::engine::command::Edit;
use crate::engine::keyspace::effects::CommandWriter;
use crate::engine::types::hash::Hash;

pub(super) fn pairs(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    write_fields(writer, edit, &edit.arguments[1..], 2)
}

pub(super) fn listed(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    write_fields(writer, edit, edit.listed("FIELDS", 1)?, 1)
}

pub(super) fn listed_pairs(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    write_fields(writer, edit, edit.listed("FIELDS", 2)?, 2)
}

/// Writes the current state of the field in every `step`th argument.
fn write_fields(
    writer: &mut CommandWriter<'_>,
    edit: &Edit<'_>,
    arguments: &[&[u8]],
    step: usize,
) -> Option<()> {
    let hash = edit.value::<Hash>()?;
    let fields = || arguments.iter().copied().step_by(step);
    // HSET also clears a field's TTL.
    writer.write_many("HSET", fields().filter_map(|it| Some([it, hash.get(it)?])).flatten());
    writer.write_many("HDEL", fields().filter(|field| !hash.contains(field)));
    for (field, deadline) in
        fields().filter_map(|field| Some((field, hash.stored_deadline(field)?)))
    {
        writer.write_field_deadline(field, deadline);
    }
    Some(())
}
