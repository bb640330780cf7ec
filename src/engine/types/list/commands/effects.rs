//! Effects of commands that modify part of a list.

use super::parse_end;
use crate::engine::command::Edit;
use crate::engine::keyspace::effects::CommandWriter;
use crate::engine::types::list::{End, List};

pub(super) fn lpop(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    writer.write_pop("LPOP", edit.popped());
    Some(())
}

pub(super) fn rpop(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    writer.write_pop("RPOP", edit.popped());
    Some(())
}

/// LMPOP and BLMPOP, which have the number of keys at position `AT`.
pub(super) fn pop_after_keys<const AT: usize>(
    writer: &mut CommandWriter<'_>,
    edit: &Edit<'_>,
) -> Option<()> {
    let pop = if edit.has_keyword(edit.after_keys(AT)?, "LEFT") { lpop } else { rpop };
    pop(writer, edit)
}

pub(super) fn lmove(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    moved(writer, edit, parse_end(edit.arguments[2]).ok()?, parse_end(edit.arguments[3]).ok()?)
}

pub(super) fn rpoplpush(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    moved(writer, edit, End::Right, End::Left)
}

fn moved(writer: &mut CommandWriter<'_>, edit: &Edit<'_>, from: End, to: End) -> Option<()> {
    // Push first, so that a rotated list does not become empty and lose its TTL.
    if writer.key == edit.arguments[1] {
        let name = if to == End::Left { "LPUSH" } else { "RPUSH" };
        writer.write(name, &[edit.value::<List>()?.peek(to)?]);
    }
    if writer.key == edit.arguments[0] {
        writer.write_pop(if from == End::Left { "LPOP" } else { "RPOP" }, 1);
    }
    Some(())
}

/// LMOVEM and BLMOVEM, whose reply has the moved elements.
pub(super) fn lmovem(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    let (list, count) = (edit.value::<List>()?, edit.replied().count());
    if writer.key == edit.arguments[0] {
        // Popping all of a list that gets its elements back would lose its TTL.
        if count == edit.before.len {
            return None;
        }
        writer.write_pop(if edit.has_keyword(2, "LEFT") { "LPOP" } else { "RPOP" }, count);
    }
    if writer.key == edit.arguments[1] {
        match parse_end(edit.arguments[3]).ok()? {
            End::Left => {
                let head: Vec<_> = list.range(0, count).collect();
                writer.write_many("LPUSH", head.into_iter().rev());
            }
            End::Right => writer.write_many("RPUSH", list.range(list.len() - count, count)),
        }
    }
    Some(())
}
