//! What a cluster loads when all of its nodes start without data.
//!
//! This module is PURE. Each node describes its `--load` in an [`Inventory`], and [`plan()`]
//! decides from those of all nodes. Startup and RAFT.CLUSTER INIT carry the plan out, the
//! [`forecast`] compares it with the running cluster, and [`rotation`] keeps the files it needs.
//! [`mistakes`] finds the flushes between them.
//!
//! An automatic start uses inventories that are fixed for the life of each process, so all nodes
//! choose the same loader, and a folder that an operator is still filling is not loaded. The
//! lineage in each manifest decides whether a start waits, and which backups continue which.

pub(crate) mod forecast;
mod inventory;
pub(crate) mod loss;
pub(crate) mod mistakes;
mod placement;
mod plan;
pub(crate) mod rotation;
#[cfg(test)]
mod tests;

pub(crate) use self::inventory::{File, Inventory, SKEW_MS_MAX, Source, State};
pub(crate) use self::placement::{Placement, Starter};
pub(crate) use self::plan::{Choice, Load, Obstacle, Plan, Site, plan};
