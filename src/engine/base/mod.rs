//! Building blocks that know nothing of values, keys or commands.

pub mod bytes;
pub mod ceiling;
pub mod deadline;
pub mod defrag;
pub mod error;
pub(crate) mod event;
pub(crate) mod heap;
pub mod histogram;
pub(crate) mod long_double;
pub mod number;
pub(crate) mod pools;
pub(crate) mod rdb;
pub(crate) mod records;
pub mod reply;
pub(crate) mod reservations;
pub mod settings;
pub(crate) mod skew;
pub mod slot;
pub(crate) mod steps;
pub(crate) mod work;
