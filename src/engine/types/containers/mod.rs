//! The containers that several data types are built from.

pub(crate) mod capacity;
pub(crate) mod chunk;
pub(crate) mod chunked_bytes;
pub(crate) mod chunked_map;
pub(crate) mod column;
pub(crate) mod draft;
pub(crate) mod indexed;
pub(crate) mod lookup;
pub(crate) mod packed;
pub(crate) mod page;
pub(crate) mod positions;
pub(crate) mod undo_log;
