//! The hash slots that a script may access on a shard, by the rules of Redis Cluster.

use super::ScriptFlags;
use crate::engine::base::error::CommandError;
use crate::engine::base::slot::{Layout, key_slot};
use crate::engine::command::{CommandId, spec};
use crate::engine::state::sharding::routing::{covers_database, route_in};
use crate::engine::state::sharding::{Route, Sharding};

const NOT_LOCAL: CommandError =
    CommandError::text("ERR Script attempted to access a non local key in a cluster node");
const OTHER_SLOT: CommandError =
    CommandError::text("ERR Script attempted to access keys that do not hash to the same slot");
const ALL_SHARDS: CommandError = CommandError::text(
    "ERR Script attempted to access the keys of all shards; send the command outside a script, or \
     use one whole database (see spread-databases)",
);

#[derive(Clone, Copy)]
pub(crate) enum SlotRule {
    /// Any slot that the shard serves.
    Served,
    /// Only one: that of the declared keys, or else of the first key that the script accesses.
    Single(Option<u16>),
}

impl SlotRule {
    /// With `plain-clients`, a script must ask for the keys that merely happen to share its shard,
    /// since it would break at the next rebalancing.
    pub(crate) fn new(
        flags: ScriptFlags,
        layout: Layout,
        database: u8,
        declared_keys: &[&[u8]],
    ) -> Self {
        if flags.contains(ScriptFlags::ALLOW_CROSS_SLOT_KEYS)
            || flags.contains(ScriptFlags::NO_SHEBANG) && !layout.is_plain()
        {
            return Self::Served;
        }
        Self::Single(
            layout.whole_slot(database).or_else(|| declared_keys.first().map(|key| key_slot(key))),
        )
    }

    /// Checks a command of the script. `arguments` excludes its name.
    pub(crate) fn check(
        &mut self,
        sharding: &Sharding,
        (id, database): (CommandId, u8),
        arguments: &[&[u8]],
    ) -> Result<(), CommandError> {
        let is_late_read = |slot| {
            spec(id).only_reads(arguments.first())
                && sharding.drained_job(Route::Slot(slot)).is_some()
        };
        let layout = sharding.layout;
        let needs_all_shards = || covers_database(spec(id)) || spec(id).name == "flushall";
        match (route_in(layout, database, id, arguments), self) {
            (Route::NoKeys, _) if layout.is_plain() && needs_all_shards() => Err(ALL_SHARDS),
            (Route::NoKeys, _) => Ok(()),
            _ if !layout.has(database) => Err(CommandError::DatabaseOutOfRange),
            _ if !sharding.open.contains(database) => Err(NOT_LOCAL),
            (Route::Slot(slot), Self::Single(Some(own))) if layout.is_plain() && *own != slot => {
                Err(OTHER_SLOT)
            }
            (Route::CrossSlot, _) => {
                let name = spec(id).name;
                let text = format!(
                    "ERR Command '{name}' in script attempted to access keys that don't hash to \
                     the same slot"
                );
                Err(CommandError::Text(text.into()))
            }
            (Route::Slot(slot), _) if !sharding.serves(slot) && !is_late_read(slot) => {
                Err(NOT_LOCAL)
            }
            (Route::Slot(slot), Self::Single(own)) => {
                if *own.get_or_insert(slot) == slot {
                    Ok(())
                } else {
                    Err(OTHER_SLOT)
                }
            }
            (Route::Slot(_), Self::Served) => Ok(()),
        }
    }
}

/// Extends an error of [`SlotRule::check`] for plain clients, who know nothing of slots.
#[cold]
pub(super) fn with_remedy(error: CommandError, layout: Layout) -> CommandError {
    const REMEDY: &str = "Pass the keys in KEYS and give them one hash tag, or keep them in one \
                          whole database (see spread-databases)";
    let is_about_slots = error != ALL_SHARDS && error != CommandError::DatabaseOutOfRange;
    match is_about_slots && layout.is_plain() {
        true => CommandError::Text(format!("{error}. {REMEDY}").into()),
        false => error,
    }
}
