//! Effects of commands that modify part of a sorted set.

use crate::engine::command::Edit;
use crate::engine::keyspace::Removed;
use crate::engine::keyspace::effects::CommandWriter;
use crate::engine::types::sorted_set::SortedSet;
use crate::engine::types::sorted_set::data_type::zadd_arguments;

/// For a command that ends with groups of `WIDTH` arguments, the last of each being a member.
/// Mistaking an option for a member is harmless: that member is just set to its current score.
pub(in crate::engine) fn scores<const WIDTH: usize>(
    writer: &mut CommandWriter<'_>,
    edit: &Edit<'_>,
) -> Option<()> {
    let sorted_set = edit.value::<SortedSet>()?;
    let members = edit.arguments[1..].iter().rev().step_by(WIDTH);
    let scores = members.filter_map(|it| Some((*it, sorted_set.score(it)?)));
    writer.write_many("ZADD", zadd_arguments(scores));
    Some(())
}

pub(super) fn pop_min(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    writer.write_pop("ZPOPMIN", edit.popped());
    Some(())
}

pub(super) fn pop_max(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    writer.write_pop("ZPOPMAX", edit.popped());
    Some(())
}

/// ZMPOP and BZMPOP, which have the number of keys at position `AT`.
pub(super) fn pop_after_keys<const AT: usize>(
    writer: &mut CommandWriter<'_>,
    edit: &Edit<'_>,
) -> Option<()> {
    let pop = if edit.has_keyword(edit.after_keys(AT)?, "MIN") { pop_min } else { pop_max };
    pop(writer, edit)
}

pub(super) fn ranks(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    if let Removed::Ranks(ranks) = edit.removed {
        let (first, last) = (ranks.start.to_string(), (ranks.end - 1).to_string());
        writer.write("ZREMRANGEBYRANK", &[first.as_bytes(), last.as_bytes()]);
    }
    Some(())
}

/// For the commands that reply with the members that they have moved, each with its score.
pub(super) fn moved(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    // The reply ends with a score, which is a bulk string only in RESP2.
    let last_line = edit.reply.trim_ascii_end().rsplit(|byte| *byte == b'\n').next()?;
    let members = edit.replied().step_by(if last_line.starts_with(b",") { 1 } else { 2 });
    if writer.key == edit.arguments[0] {
        writer.write_many("ZREM", members);
    } else {
        let target = edit.value::<SortedSet>()?;
        let scores = members.filter_map(|it| Some((it, target.score(it)?)));
        writer.write_many("ZADD", zadd_arguments(scores));
    }
    Some(())
}
