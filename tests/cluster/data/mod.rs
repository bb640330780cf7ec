//! How data gets to other nodes, to files, and to and from Redis.

pub mod backup;
mod cold_start;
mod import;
mod import_checks;
mod import_failover;
mod importer;
mod leases;
mod migrate;
mod periodic_snapshots;
mod redis_migration;
mod replication;
mod restore;
mod schedule;
pub mod snapshot;
