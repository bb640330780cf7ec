//! The sources of scripts and function libraries. [`crate::engine::script`] runs them.

pub(crate) mod cache;
pub(crate) mod library;
pub(crate) mod portable;
pub(crate) mod read_only;
pub(crate) mod shebang;
