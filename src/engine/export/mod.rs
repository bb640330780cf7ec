//! The formats in which data leaves and enters the engine: RDB files, snapshot records, commands
//! for Redis replicas, and slot migrations.

pub(crate) mod effects;
pub mod rdb;
pub(crate) mod records;
pub(crate) mod stored;
pub(crate) mod transfer;
