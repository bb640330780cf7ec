//! What nodes and tools both need to know about backups. `cli::backup` takes them.

pub(crate) mod cold_start;
pub(crate) mod folder;
pub(crate) mod stamp;
