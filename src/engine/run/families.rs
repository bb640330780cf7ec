//! The list of command families, from which the command table is built.

use crate::engine::command::{CommandSpec, Family};
use crate::engine::{handlers, script, types};

/// In any order.
pub(in crate::engine) static FAMILIES: &[Family] = &[
    types::bitmap::commands::FAMILY,
    types::bloom::commands::FAMILY,
    types::geo::commands::FAMILY,
    types::hash::commands::FAMILY,
    types::hyperloglog::commands::FAMILY,
    types::json::commands::FAMILY,
    types::list::commands::FAMILY,
    types::set::commands::FAMILY,
    types::sorted_set::commands::FAMILY,
    types::stream::commands::FAMILY,
    types::string::commands::FAMILY,
    Family::new(FOR_ANY_TYPE, &[]),
    Family::new(OTHERS, &["SET k 1"]),
];

static FOR_ANY_TYPE: &[&[CommandSpec]] = &[
    handlers::delmatch::COMMANDS,
    handlers::dump::COMMANDS,
    handlers::import::COMMANDS,
    handlers::key::COMMANDS,
    handlers::memory::COMMANDS,
    handlers::migrate::COMMANDS,
    handlers::object::COMMANDS,
    handlers::requeue::COMMANDS,
    handlers::server::COMMANDS,
];

static OTHERS: &[&[CommandSpec]] = &[
    handlers::acl::COMMANDS,
    handlers::administration::COMMANDS,
    handlers::clients::COMMANDS,
    handlers::cluster::COMMANDS,
    handlers::compress::COMMANDS,
    handlers::connection::COMMANDS,
    handlers::debug::COMMANDS,
    handlers::diagnostics::COMMANDS,
    handlers::hotkeys::COMMANDS,
    handlers::lock::COMMANDS,
    handlers::lolwut::COMMANDS,
    handlers::pubsub::COMMANDS,
    handlers::quarantine::COMMANDS,
    handlers::raft::COMMANDS,
    handlers::shard::COMMANDS,
    handlers::sort::COMMANDS,
    handlers::transaction::COMMANDS,
    script::commands::COMMANDS,
    script::commands::function::COMMANDS,
];
