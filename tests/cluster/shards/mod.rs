//! Sharded clusters, on the fixture [`support::shards::Shards`].

mod administration;
mod discovery;
mod failures;
mod maintenance;
mod migration;
mod protocol;
mod publish;
mod reshard;
mod routing;
mod start;
