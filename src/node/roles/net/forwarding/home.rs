//! Commands without keys whose outcome would depend on the shard that runs them. They run on the
//! owner of their database's *home slot*, whichever node their client uses.

use crate::engine::base::slot::Layout;
use crate::engine::command::batch::Batch;
use crate::engine::command::{CommandSpec, Forward, spec};
use crate::engine::state::sharding::Route;
use crate::node::shared::session::Session;

/// The slot for a command without keys, or `None` if any shard will do. A script may use keys that
/// it has not declared, and a message must keep its place among the writes to a whole database.
pub(crate) fn slot(spec: &CommandSpec, database: u8, layout: Layout) -> Option<u16> {
    match spec.forward {
        Forward::Message => layout.whole_slot(database),
        _ => (spec.runs_script() && layout.is_plain()).then(|| Layout::home_slot(database)),
    }
}

/// The same for a transaction without keys.
pub(super) fn slot_of_all(commands: &Batch, layout: Layout) -> Option<u16> {
    commands.commands().find_map(|it| slot(spec(it.id), it.database, layout))
}

/// The route by which the entry node has sent a remote session's request, whose keys have `route`.
pub(crate) fn remote_route(
    route: Route,
    spec: &CommandSpec,
    session: &Session,
    layout: Layout,
) -> Route {
    let home = match &session.transaction {
        _ if route != Route::NoKeys || session.forwarded_for.is_none() => None,
        None => slot(spec, session.database, layout),
        Some(it)
            if spec.forward == Forward::Exec && it.route == Route::NoKeys && !session.watches =>
        {
            slot_of_all(&it.commands, layout)
        }
        Some(_) => None,
    };
    home.map_or(route, Route::Slot)
}
