//! What the roles of a node have in common: mailboxes, settings and shared status. Imports no role
//! and no feature that runs on one.

pub mod addresses;
pub mod admin;
pub(crate) mod backups;
pub mod bus;
pub mod client_ids;
pub(crate) mod client_pressure;
pub mod contact;
pub mod defrag_status;
pub(crate) mod full_reports;
pub mod importing;
pub mod keepalive;
pub(crate) mod kept_snapshot;
pub(crate) mod login;
pub mod long_script;
pub mod mailbox;
pub mod node_message;
pub mod panics;
pub mod pause;
pub mod payloads;
pub(crate) mod profiles;
pub mod refusal;
pub(crate) mod refused_clients;
pub mod rejection_log;
pub(crate) mod room_status;
pub(crate) mod sender;
pub mod sentinels;
pub mod settings;
pub mod shard_backlog;
pub mod sharding;
pub mod shared;
pub mod state;
pub mod status;
pub mod survey;
pub(crate) mod transfers;
pub mod users;
