//! The servers that a cluster is compared with.

use crate::servers;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reference {
    /// Redis 8.8. Where the two disagree, Mayfly follows this one.
    Redis,
    /// Valkey 9.1, whose additional commands and options Mayfly also accepts.
    Valkey,
}

pub const BOTH: &[Reference] = &[Reference::Redis, Reference::Valkey];
pub const REDIS: &[Reference] = &[Reference::Redis];
pub const VALKEY: &[Reference] = &[Reference::Valkey];

impl Reference {
    /// The options that load the modules in `MAYFLY_DIFF_MODULES` into Redis.
    pub fn module_options(self) -> String {
        let paths = std::env::var("MAYFLY_DIFF_MODULES").unwrap_or_default();
        let paths = paths.split_terminator(',').filter(|_| self == Self::Redis);
        paths.map(|path| format!("--loadmodule {path}")).collect::<Vec<_>>().join(" ")
    }

    /// The path of the server's binary.
    pub fn program(self) -> String {
        match self {
            Self::Redis => servers::redis(),
            Self::Valkey => servers::valkey(),
        }
    }
}
