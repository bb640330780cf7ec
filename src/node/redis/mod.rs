//! Replication from Redis and to Redis, and the loading of backups.

pub(crate) mod export;
pub(crate) mod import;
