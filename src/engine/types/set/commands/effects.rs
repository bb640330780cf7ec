//! Effects of commands that modify part of a set.

use crate::engine::command::Edit;
use crate::engine::keyspace::effects::CommandWriter;
use crate::engine::types::set::Set;

pub(super) fn popped(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    writer.write_many("SREM", edit.replied());
    Some(())
}

pub(super) fn moved(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    write_members(writer, edit, &edit.arguments[2..], true)
}

pub(super) fn added(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    write_members(writer, edit, edit.listed("MEMBERS", 1)?, true)
}

pub(super) fn listed(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    write_members(writer, edit, edit.listed("MEMBERS", 1)?, false)
}

/// Writes the current state of each member.
fn write_members(
    writer: &mut CommandWriter<'_>,
    edit: &Edit<'_>,
    members: &[&[u8]],
    may_be_new: bool,
) -> Option<()> {
    let set = edit.value::<Set>()?;
    let present = || members.iter().filter(|member| set.contains(member));
    if may_be_new {
        writer.write_many("SADD", present());
    }
    writer.write_many("SREM", members.iter().filter(|member| !set.contains(member)));
    if set.as_fields().is_some() {
        for member in present() {
            writer.write_member_deadline(member, set.stored_deadline(member));
        }
    }
    Some(())
}
