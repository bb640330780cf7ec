//! Finds the hash slot of a request, and redirects it if the slot is not served here.

use std::iter::Take;

use super::Sharding;
use crate::engine::base::error::CommandError;
use crate::engine::base::slot::{Layout, key_slot};
use crate::engine::command::batch::{Arguments, Command, Commands};
use crate::engine::command::{Begin, CommandId, CommandSpec, KeyLayout, keys_of, traits};
use crate::shard::{Health, JobId, Shard, SlotSet, Stage};

pub(crate) const CROSS_SLOT: CommandError =
    CommandError::text("CROSSSLOT Keys in request don't hash to the same slot");
const PLAIN_CROSS_SLOT: CommandError = CommandError::text(
    "CROSSSLOT Keys in request don't hash to the same slot. Give them one hash tag, as in \
     {user1}:cart, keep them in one whole database (see spread-databases), or for a MULTI without \
     WATCH, set split-transactions yes",
);
/// The command has not run. Its slot may be another when it is repeated.
pub(crate) const LAYOUT_CHANGING: CommandError = CommandError::text(
    "TRYAGAIN the layout of this database is changing, and not all shards have confirmed that yet",
);
const DOWN: CommandError = CommandError::text("CLUSTERDOWN The cluster is down");
const NOT_SERVED: CommandError = CommandError::text("CLUSTERDOWN Hash slot not served");

/// The slots of the keys, or shard channels, of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    NoKeys,
    Slot(u16),
    CrossSlot,
}

impl Route {
    /// The route of a request that has the keys of both.
    #[inline]
    pub(crate) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::NoKeys, route) | (route, Self::NoKeys) => route,
            _ if self == other => self,
            _ => Self::CrossSlot,
        }
    }

    pub(crate) fn of_keys<'a>(keys: impl IntoIterator<Item = &'a [u8]>) -> Self {
        keys.into_iter().fold(Self::NoKeys, |route, key| route.and(Self::Slot(key_slot(key))))
    }
}

/// The route of a command. `arguments` excludes its name.
#[inline]
pub fn route(id: CommandId, arguments: &[&[u8]]) -> Route {
    let traits = traits(id);
    match (traits.key_layout, arguments) {
        (KeyLayout::First, [key, ..]) => Route::Slot(key_slot(key)),
        (KeyLayout::Other, _) => route_by_specs(traits.spec, arguments),
        _ => Route::NoKeys,
    }
}

/// The route of a command that runs in `database`.
#[inline]
pub(crate) fn route_in(layout: Layout, database: u8, id: CommandId, arguments: &[&[u8]]) -> Route {
    if !layout.is_plain() {
        return route(id, arguments);
    }
    let (traits, whole) = (traits(id), layout.whole_slot(database));
    if matches!(traits.spec.name, "spublish" | "ssubscribe" | "sunsubscribe") {
        return Route::NoKeys;
    }
    let Some(slot) = whole else { return route(id, arguments) };
    let uses_database = traits.key_layout == KeyLayout::First
        || traits.spec.runs_script()
        || covers_database(traits.spec)
        || route(id, arguments) != Route::NoKeys;
    if uses_database { Route::Slot(slot) } else { Route::NoKeys }
}

/// Whether a command acts on all keys of its database.
pub(crate) fn covers_database(spec: &CommandSpec) -> bool {
    matches!(spec.name, "keys" | "scan" | "dbsize" | "randomkey" | "flushdb")
}

/// The error for [`Route::CrossSlot`].
pub(crate) fn cross_slot(layout: Layout) -> CommandError {
    if layout.is_plain() { PLAIN_CROSS_SLOT } else { CROSS_SLOT }
}

fn route_by_specs(outer: &CommandSpec, arguments: &[&[u8]]) -> Route {
    let spec = arguments.first().and_then(|name| outer.subcommand(name)).unwrap_or(outer);
    let mut route = Route::NoKeys;
    let is_found = spec.for_each_key_spec(|it| {
        let Begin::Index(_) = it.begin else { return false };
        let keys = it.positions(arguments).into_iter().flatten().map(|at| arguments[at - 1]);
        route = route.and(Route::of_keys(keys));
        true
    });
    if is_found {
        return route;
    }
    let argv: Arguments<'_> = [outer.name.as_bytes()].iter().chain(arguments).copied().collect();
    Route::of_keys(keys_of(outer, &argv).into_iter().map(|at| argv[at]))
}

impl Sharding {
    /// The route and the database of a command, or of the transaction that it starts. `rest` has
    /// the commands that follow it.
    #[inline(always)]
    pub(in crate::engine) fn route_of_request(
        &self,
        command: &Command<'_>,
        rest: &Commands<'_>,
    ) -> (Route, u8) {
        match command.group {
            None => (self.route_of(command), command.database),
            Some(count) => self.route_of_transaction(rest.clone().take(count as usize)),
        }
    }

    #[inline(always)]
    fn route_of(&self, command: &Command<'_>) -> Route {
        route_in(self.layout, command.database, command.id, &command.arguments)
    }

    /// Of several databases, it returns one that is not open, if there is any.
    #[inline(never)]
    fn route_of_transaction(&self, queued: Take<Commands<'_>>) -> (Route, u8) {
        let (mut all, mut database) = (Route::NoKeys, None);
        for command in queued {
            let route = self.route_of(&command);
            if route != Route::NoKeys {
                all = all.and(route);
                database =
                    database.filter(|it| !self.open.contains(*it)).or(Some(command.database));
            }
        }
        (all, database.unwrap_or(0))
    }

    /// Whether this is a shard that runs commands for this slot.
    #[inline]
    pub(in crate::engine) fn serves(&self, slot: u16) -> bool {
        self.served.contains(slot)
    }

    /// Whether the command has one key, which this shard serves. It is the usual case, and cheaper
    /// to check than [`Self::route_of_request`].
    #[inline(always)]
    pub(in crate::engine) fn serves_single_key(&self, command: &Command<'_>) -> bool {
        let is_simple = command.group.is_none() && self.open.contains(command.database);
        is_simple
            && traits(command.id).key_layout == KeyLayout::First
            && command
                .arguments
                .first()
                .is_some_and(|key| self.serves(self.layout.slot(command.database, key)))
    }

    /// Whether commands run for this key.
    pub(in crate::engine) fn serves_key(&self, database: u8, key: &[u8]) -> bool {
        self.shard.is_none()
            || self.open.contains(database) && self.serves(self.layout.slot(database, key))
    }

    /// Whether a request may run although it spans slots. Plain clients have such requests in
    /// flight when their cluster becomes the first shard. Their nodes split or refuse later ones.
    pub(in crate::engine) fn tolerates(&self, route: Route) -> bool {
        route == Route::CrossSlot
            && self.layout.is_plain()
            && self.slots.served == SlotSet::all()
            && self.shard.as_ref().is_some_and(|shard| !shard.view().knows_others())
    }

    /// The job that has drained and frozen the slot of a request. The shard still has the only
    /// copy that counts, so it need not redirect the request.
    pub(in crate::engine) fn drained_job(&self, route: Route) -> Option<JobId> {
        let Route::Slot(slot) = route else { return None };
        let (job, _) = self.shard.as_ref()?.draining()?;
        (job.stage == Stage::Frozen && job.slots.contains(slot)).then_some(job.id)
    }

    /// The error for a request that cannot run here. A client may have selected another database
    /// before the cluster became a shard.
    #[inline(always)]
    pub(in crate::engine) fn refusal(&self, route: Route, database: u8) -> Option<CommandError> {
        let shard = self.shard.as_ref()?;
        match route {
            Route::NoKeys => None,
            _ if !self.layout.has(database) => Some(CommandError::DatabaseOutOfRange),
            _ if !self.open.contains(database) => Some(LAYOUT_CHANGING),
            Route::Slot(slot) if self.serves(slot) => None,
            Route::Slot(slot) => Some(redirection(shard, slot)),
            Route::CrossSlot => Some(cross_slot(self.layout)),
        }
    }
}

/// The error for a slot that the shard does not serve: MOVED, or CLUSTERDOWN if there is no node to
/// redirect to.
#[cold]
pub(crate) fn redirection(shard: &Shard, slot: u16) -> CommandError {
    let view = shard.view();
    if !view.has_joined {
        return DOWN;
    }
    let frozen = shard.sending().filter(|it| it.stage == Stage::Frozen && it.slots.contains(slot));
    let owner = frozen.map(|job| &job.target).or(view.map.claim_on(slot).map(|it| &it.owner));
    let Some(owner) = owner.filter(|owner| **owner != view.name) else { return NOT_SERVED };
    let record = view.shard(owner).filter(|_| shard.is_reachable(owner));
    let mut nodes = record.into_iter().flat_map(|record| &record.details.nodes);
    let Some(node) = nodes.find(|node| node.health == Health::Online) else { return DOWN };
    moved(slot, &node.address)
}

pub(crate) fn moved(slot: u16, address: &str) -> CommandError {
    // Redis writes IPv6 addresses without brackets.
    CommandError::Text(format!("MOVED {slot} {}", address.replace(['[', ']'], "")).into())
}
