//! Surveys: requests that concern the clients of all net roles, on one node or on all.
//!
//! These types are part of [`NodeMessage`](super::node_message::NodeMessage), so changing them
//! needs a level.

use rkyv::{Archive, Deserialize, Serialize};

use crate::engine::state::pause::Paused;
use crate::engine::state::pubsub::Subscriber;
use crate::numbers::{MemberId, Millis};

/// The nodes whose clients a command covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Node,
    Cluster,
}

/// What each net role does with its clients.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Survey {
    /// CLIENT LIST
    List(ClientFilter),
    /// CLIENT KILL
    Kill(ClientFilter, KillReply),
    /// Find the client with this id, for CLIENT TRACKING's REDIRECT.
    Find { id: u64 },
    /// CLIENT PAUSE
    Pause { timeout_ms: Millis, paused: Paused },
    /// CLIENT UNPAUSE
    Unpause,
    /// Send MONITOR's lines to the node that asks, for a limited time.
    Monitor,
}

/// Selects the clients that meet all its conditions. No two conditions are of the same kind.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClientFilter {
    pub(crate) conditions: Vec<Condition>,
    /// SKIPME: the id of a client that is never selected.
    pub(crate) except: Option<u64>,
}

#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Condition {
    pub(crate) is_negated: bool,
    pub(crate) property: Property,
}

/// Something that is true of some clients.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Property {
    /// Has one of these ids, which are sorted.
    Id(Vec<u64>),
    /// `None` is the type `master`. No client has it, because the link to an import source is not a
    /// client connection.
    Class(Option<ClientClass>),
    Address(Vec<u8>),
    LocalAddress(Vec<u8>),
    Ip(Vec<u8>),
    User(Vec<u8>),
    Name(Vec<u8>),
    LibraryName(Vec<u8>),
    LibraryVersion(Vec<u8>),
    /// Has all of these flags of CLIENT LIST.
    Flags(Vec<u8>),
    /// Has sent CLIENT CAPA redirect.
    Redirects,
    /// Is connected to the discovery port.
    Discovers,
    Database(u8),
    /// Has been connected for at least this many seconds.
    Age(u64),
    /// Has been idle for at least this many seconds.
    Idle(u64),
}

/// The client classes of Redis that exist in Mayfly.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClientClass {
    Normal,
    /// Subscribed to something.
    Pubsub,
    /// Has sent SYNC or PSYNC.
    Replica,
}

/// How CLIENT KILL is answered.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum KillReply {
    /// The number of matching clients.
    #[default]
    Count,
    /// The old form, with one address: OK, or an error if no client matches.
    OkOrError,
}

/// What one net role has found.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Response {
    /// The lines of CLIENT LIST.
    pub(crate) lines: Vec<u8>,
    /// There were too many lines to send to another node.
    pub(crate) is_too_long: bool,
    pub(crate) matched: u64,
    pub(crate) found: Option<Subscriber>,
}

/// The sum of the responses to a survey.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(crate) sum: Response,
    /// The member that has the client `sum.found`, unless that is this node.
    pub(crate) found_at: Option<MemberId>,
    /// The members that did not respond in time, except those that are known to be down.
    pub(crate) missing: Vec<MemberId>,
}

impl ClientFilter {
    /// The ids to which the filter is restricted, if any.
    pub(crate) fn ids(&self) -> Option<&[u64]> {
        self.conditions.iter().find_map(|condition| match &condition.property {
            Property::Id(ids) if !condition.is_negated => Some(&ids[..]),
            _ => None,
        })
    }
}

impl Findings {
    /// Adds a response from another member, or from this node.
    pub(crate) fn add(&mut self, member: Option<MemberId>, mut response: Response) {
        self.sum.lines.append(&mut response.lines);
        self.sum.is_too_long |= response.is_too_long;
        self.sum.matched = self.sum.matched.saturating_add(response.matched);
        if response.found.is_some() {
            (self.sum.found, self.found_at) = (response.found, member);
        }
    }
}
