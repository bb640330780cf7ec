//! Memory accounting, limits and eviction.

mod backstop;
pub mod budgets;
mod bystanders;
pub mod client_memory;
mod compression;
mod databases;
mod defrag;
mod eviction;
mod full_store;
mod large_writes;
mod node_audit;
mod node_limit;
mod oversized;
mod pacing;
mod reclaim;
mod remote_output;
mod replication_pool;
mod room;
mod shared_usage;
pub mod slow_output;
mod sockets;
