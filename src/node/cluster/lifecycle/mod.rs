//! The life of a node's process: startup checks, readiness, TLS reload and shutdown.

pub(crate) mod dry_run;
pub(crate) mod error;
pub(crate) mod final_backup;
pub(crate) mod load_watch;
mod moving;
pub(crate) mod peer_list;
pub(crate) mod ports;
pub(crate) mod preflight;
pub(crate) mod readiness;
pub(crate) mod restart;
pub(crate) mod shutdown;
pub(crate) mod systemd;
pub(crate) mod tls_reload;
