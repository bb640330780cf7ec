//! Decides where each command of a plain client runs.

use crate::engine::base::error::CommandError;
use crate::engine::base::slot::Layout;
use crate::engine::command::{CommandSpec, Forward, Handler, NodeCommand, Split};
use crate::engine::state::sharding::Route;
use crate::engine::state::sharding::routing::cross_slot;
use crate::node::host::clock::nanoseconds;
use crate::node::roles::net::client::verdict::Request;
use crate::node::roles::net::env::Env;
use crate::node::roles::net::upstream::isolation::ShardSet;
use crate::node::roles::net::upstream::queue::Target;
use crate::node::roles::net::upstream::topology::Topology;
use crate::node::shared::session::{Session, is_never_queued};

use super::{home, keyspace, server, split, transactions};

#[derive(Clone, Copy)]
pub(crate) enum Plan {
    /// The entry node runs it like the command of any client.
    Local,
    Slot(u16),
    /// A message, and the slot of its database.
    Publish(u16),
    /// A message on a spread database that follows forwarded requests. This node's shard publishes
    /// it once they are answered, and later requests need not wait for that.
    PublishLater,
    Split,
    CrossSlot,
    Keyspace(keyspace::Operation),
    Server(server::Operation),
    Multi,
    /// It joins the client's transaction, which stays on the entry node until EXEC.
    Queue,
    /// An EXEC that is forwarded, and the slots of its commands.
    Exec(Route),
}

impl Plan {
    #[inline]
    pub(crate) fn of(
        request: Request<'_>,
        route: Route,
        session: &Session,
        layout: Layout,
        env: &Env,
    ) -> Self {
        let Request { spec, argv, .. } = request;
        let plan = match route {
            Route::Slot(slot) if !matches!(spec.handler, Handler::Node(NodeCommand::Delmatch)) => {
                Self::Slot(slot)
            }
            Route::CrossSlot if split::stride(spec, argv).is_some() => Self::Split,
            Route::CrossSlot => Self::CrossSlot,
            _ => Self::of_keyless(spec, argv, session, layout, env),
        };
        match plan {
            Self::Multi | Self::Exec(_) => plan,
            _ if session.transaction.is_some() && is_never_queued(spec) => Self::Local,
            // The diagnostics of a node that is cut off must not depend on other shards.
            Self::Server(it) if !it.needs_all_shards() && !env.is_serving() => Self::Local,
            _ => plan,
        }
    }

    /// The plan for a client whose forwarded requests are still in flight.
    #[inline]
    pub(crate) fn while_busy(self, spec: &CommandSpec, session: &Session) -> Self {
        match self {
            Self::Local if spec.forward == Forward::Message && session.transaction.is_none() => {
                Self::PublishLater
            }
            plan => plan,
        }
    }

    /// Whether it is an SPUBLISH, which must not overtake an earlier PUBLISH.
    pub(super) fn is_sharded_message(self, spec: &CommandSpec) -> bool {
        matches!(self, Self::Slot(_)) && spec.forward == Forward::Message
    }

    fn of_keyless(
        spec: &'static CommandSpec,
        argv: &[&[u8]],
        session: &Session,
        layout: Layout,
        env: &Env,
    ) -> Self {
        use keyspace::Operation::{Delmatch, Flush, Keys, RandomKey, Scan, Size};
        match spec.forward {
            Forward::Multi => Self::Multi,
            Forward::Exec if let Some(queued) = &session.transaction => {
                match transactions::route(queued, layout) {
                    Route::NoKeys if !session.watches => {
                        home::slot_of_all(&queued.commands, layout)
                            .map_or(Self::Local, |slot| Self::Exec(Route::Slot(slot)))
                    }
                    route => Self::Exec(route),
                }
            }
            Forward::Keys => Self::Keyspace(Keys),
            Forward::Size => Self::Keyspace(Size),
            Forward::RandomKey => Self::Keyspace(RandomKey((nanoseconds() >> 10) as usize)),
            Forward::Flush => Self::Keyspace(Flush),
            Forward::Delmatch => Self::Keyspace(Delmatch(layout.whole_slot(session.database))),
            Forward::Scan => Self::Keyspace(Scan),
            _ if let Some(slot) = home::slot(spec, session.next_database(), layout) => {
                if spec.runs_script() { Self::Slot(slot) } else { Self::Publish(slot) }
            }
            _ => server::Operation::of(spec, argv, env).map_or(Self::Local, Self::Server),
        }
    }

    /// At least the memory that splitting the request adds.
    #[inline]
    pub(crate) fn added_bytes(
        self,
        request: Request<'_>,
        session: &Session,
        layout: Layout,
    ) -> usize {
        match (self, &session.transaction) {
            (Self::Split, None) => split::added_bytes(request.spec, request.argv),
            (Self::Exec(Route::CrossSlot), Some(it)) => transactions::added_bytes(it, layout),
            _ => 0,
        }
    }

    /// Whether its reply is merged from parts that can be of any size.
    pub(super) fn may_merge_much(self, spec: &CommandSpec) -> bool {
        use keyspace::Operation::{Keys, Scan};
        match self {
            Self::Split => spec.forward == Forward::Split(Split::Values),
            _ => matches!(self, Self::Exec(Route::CrossSlot) | Self::Keyspace(Keys | Scan)),
        }
    }

    /// The shards that it may send requests to.
    #[cold]
    pub(super) fn shards(
        self,
        request: Request<'_>,
        session: &Session,
        topology: &Topology,
    ) -> ShardSet {
        let slots = match (self, &session.transaction) {
            (Self::Slot(slot) | Self::Publish(slot) | Self::Exec(Route::Slot(slot)), _) => {
                vec![slot]
            }
            (Self::Split, _) => split::slots(request.spec, request.argv),
            (Self::Exec(_), Some(it)) => transactions::slots(it, topology.layout).collect(),
            _ => return ShardSet::ALL,
        };
        slots.into_iter().map(|slot| topology.resolve(Target::Slot(slot))).collect()
    }

    /// The error for a command that cannot be part of a transaction.
    pub(crate) fn check_queued(self, layout: Layout) -> Result<(), CommandError> {
        const ALL_SHARDS: CommandError =
            CommandError::text("ERR this command runs on all shards; send it outside MULTI");
        match self {
            Self::CrossSlot => Err(cross_slot(layout)),
            Self::Keyspace(_) => Err(ALL_SHARDS),
            Self::Server(operation) if operation.needs_all_shards() => Err(ALL_SHARDS),
            _ => Ok(()),
        }
    }
}
