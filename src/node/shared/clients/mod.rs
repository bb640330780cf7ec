//! What the roles share about clients: ids, users, pauses, and what clients are told about members.

pub mod client_ids;
pub(crate) mod client_pressure;
pub mod pause;
pub(crate) mod profiles;
pub(crate) mod refused_clients;
pub mod sentinels;
pub mod users;
