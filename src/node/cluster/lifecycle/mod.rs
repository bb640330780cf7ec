//! The life of a node's process: startup checks, readiness, TLS reload and shutdown.

pub mod dry_run;
pub mod error;
pub(crate) mod final_backup;
pub(crate) mod load_watch;
mod moving;
pub mod peer_list;
pub mod ports;
pub mod preflight;
pub mod readiness;
pub mod restart;
pub mod shutdown;
pub mod systemd;
pub mod tls_reload;
