//! Building blocks that know nothing of values, keys or commands.

pub(crate) mod bytes;
pub(crate) mod ceiling;
pub(crate) mod deadline;
pub(crate) mod defrag;
pub(crate) mod error;
pub(crate) mod event;
pub(crate) mod heap;
pub(crate) mod histogram;
pub(crate) mod long_double;
pub(crate) mod number;
pub(crate) mod pools;
pub(crate) mod rdb;
pub(crate) mod records;
pub mod reply;
pub(crate) mod reservations;
pub(crate) mod settings;
pub(crate) mod skew;
pub mod slot;
pub(crate) mod steps;
pub(crate) mod work;
