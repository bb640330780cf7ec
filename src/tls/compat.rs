//! The names that public items of `tls` had in earlier releases. New code does not use them.

pub use super::keys::SharedKeys as Locks;
