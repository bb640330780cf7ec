//! What the roles share about clients: ids, users, pauses, and what clients are told about members.

pub(crate) mod client_ids;
pub(crate) mod client_pressure;
pub(crate) mod pause;
pub(crate) mod profiles;
pub(crate) mod refused_clients;
pub(crate) mod sentinels;
pub(crate) mod users;
