//! What the roles share about clients: ids, users, pauses, and what clients are told about members.

pub(crate) mod client_ids;
pub(crate) mod client_pressure;
pub(crate) mod pause;
pub(crate) mod profiles;
pub(crate) mod refused_clients;
pub(crate) mod sentinels;
pub(crate) mod users;

use self::pause::Pause;
use self::profiles::Profiles;
use self::sentinels::Sentinels;
use self::users::OwnUsers;
use super::mail::node_message::OtherMembers;
use super::status::ClientCounters;

/// What applies to the clients of all net roles.
#[derive(Default)]
pub(crate) struct AllClients {
    pub(crate) counters: ClientCounters,
    pub(crate) users: OwnUsers,
    pub(crate) pause: Pause,
    pub(crate) other_members: OtherMembers,
    pub(crate) sentinels: Sentinels,
    pub(crate) profiles: Profiles,
}
