//! Commands without keys whose outcome would depend on the shard that runs them. They run on the
//! owner of their database's *home slot*, whichever node their client uses.

use crate::engine::base::slot::Layout;
use crate::engine::command::batch::Batch;
use crate::engine::command::{CommandSpec, spec};

/// The slot for a command without keys, or `None` if any shard will do. A script may use keys that
/// it has not declared.
pub(crate) fn slot(spec: &CommandSpec, database: u8, layout: Layout) -> Option<u16> {
    (spec.runs_script() && layout.is_plain()).then(|| Layout::home_slot(database))
}

/// The same for a transaction without keys.
pub(super) fn slot_of_all(commands: &Batch, layout: Layout) -> Option<u16> {
    commands.commands().find_map(|it| slot(spec(it.id), it.database, layout))
}
