//! The hash slots that a script may access on a shard, by the rules of Redis Cluster.

use super::ScriptFlags;
use crate::engine::base::error::CommandError;
use crate::engine::base::slot::key_slot;
use crate::engine::command::{CommandId, spec};
use crate::engine::state::sharding::{Route, Sharding, route};

const NOT_LOCAL: CommandError =
    CommandError::text("ERR Script attempted to access a non local key in a cluster node");
const OTHER_SLOT: CommandError =
    CommandError::text("ERR Script attempted to access keys that do not hash to the same slot");

#[derive(Clone, Copy)]
pub enum SlotRule {
    /// Any slot that the shard serves.
    Served,
    /// Only one: that of the declared keys, or else of the first key that the script accesses.
    Single(Option<u16>),
}

impl SlotRule {
    pub fn new(flags: ScriptFlags, declared_keys: &[&[u8]]) -> Self {
        match flags.intersects(ScriptFlags::NO_SHEBANG.union(ScriptFlags::ALLOW_CROSS_SLOT_KEYS)) {
            true => Self::Served,
            false => Self::Single(declared_keys.first().map(|key| key_slot(key))),
        }
    }

    /// Checks a command of the script. `arguments` excludes its name.
    pub fn check(
        &mut self,
        sharding: &Sharding,
        (id, database): (CommandId, u8),
        arguments: &[&[u8]],
    ) -> Result<(), CommandError> {
        let is_late_read = |slot| {
            spec(id).only_reads(arguments.first())
                && sharding.drained_job(Route::Slot(slot)).is_some()
        };
        match (route(id, arguments), self) {
            (Route::NoKeys, _) => Ok(()),
            _ if database != 0 => Err(CommandError::DatabaseOutOfRange),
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
