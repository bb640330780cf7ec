//! Sharded clusters, on the fixture [`support::shards::Shards`].

mod administration;
mod backup;
mod databases;
mod discovery;
mod failures;
mod import;
mod maintenance;
mod migration;
mod plain;
mod precedence;
mod protocol;
mod publish;
mod reshard;
mod routing;
mod start;
