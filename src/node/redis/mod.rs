//! Replication from Redis and to Redis, and the loading of backups.

pub mod export;
pub mod import;
