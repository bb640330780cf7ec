//! The ways in which a cluster can be configured.

use rustix::thread::{CpuSet, sched_getaffinity};
use support::rng::Rng;

use super::applications::{SCANNED, STORED};
use crate::skip;

/// Defines [`Setup`], so that no value can be missing from random runs or from the coverage test.
macro_rules! dimensions {
    ($($field:ident: $kind:ident { $($(#[$doc:meta])* $value:ident,)+ })+) => {
        $(
            #[derive(Clone, Copy, Debug, PartialEq)]
            pub enum $kind { $($(#[$doc])* $value),+ }
        )+

        #[derive(Clone, Copy, Debug)]
        pub struct Setup { $(pub $field: $kind),+ }

        impl Setup {
            pub fn random(rng: &mut Rng) -> Self {
                Self { $($field: *rng.pick(&[$($kind::$value),+]).unwrap()),+ }
            }

            pub fn names(self) -> Vec<String> {
                vec![$(format!("{} {:?}", stringify!($field), self.$field)),+]
            }

            pub fn all_names() -> Vec<String> {
                vec![$($(format!("{} {:?}", stringify!($field), $kind::$value)),+),+]
            }
        }
    };
}

dimensions! {
    threads: Threads {
        Folded,
        Split,
        SeveralNetRoles,
    }
    leases: Leases {
        No,
        Auto,
        Yes,
    }
    memory: Memory {
        /// Evicts at the size that it chooses itself, except from the protected databases.
        FullCache,
        /// Never evicts, and holds as much as the manual recommends for its memory limit.
        FullStore,
    }
    values: Values {
        Plain,
        /// A cache compresses them, once it has the level for that.
        Compressed,
    }
    security: Security {
        Open,
        /// Follows the manual's production checklist.
        Hardened,
    }
}

impl Setup {
    /// Reports a skip if it does not.
    pub fn fits_this_machine(self) -> bool {
        let fits = self.threads != Threads::SeveralNetRoles || allowed_cpus().len() > 1;
        if !fits {
            skip::report("several net roles need two CPUs");
        }
        fits
    }

    /// The lines for a node's configuration file. `folder` has the certificates and secrets.
    pub fn configuration(self, port: u16, folder: &str) -> String {
        let threads = match self.threads {
            Threads::Folded => "layout folded".to_owned(),
            Threads::Split => "layout split".to_owned(),
            Threads::SeveralNetRoles => {
                // With fewer than four CPUs, the net roles share cores with the other two.
                let cpus = allowed_cpus();
                let [raft, apply, first, second] = std::array::from_fn(|at| cpus[at % cpus.len()]);
                format!("raft-core {raft}\napply-core {apply}\nnet-cores {first},{second}")
            }
        };
        let leases = format!("raft.read-leases {:?}", self.leases).to_lowercase();
        let memory = match self.memory {
            Memory::FullCache => format!(
                "maxmemory-policy allkeys-adaptive
                noeviction-databases {STORED},{SCANNED}"
            ),
            Memory::FullStore => "maxmemory-policy noeviction".to_owned(),
        };
        let security = match self.security {
            Security::Open => format!("port {port}"),
            Security::Hardened => format!(
                "port 0
                tls-port {port}
                tls-cluster yes
                tls-cluster-name localhost
                tls-cert-file {folder}/node.crt
                tls-key-file {folder}/node.key
                tls-ca-cert-file {folder}/ca.crt
                user default off
                http-port {}
                http-password-file {folder}/http-password",
                port + 20_000
            ),
        };
        [threads, leases, memory, security].join("\n")
    }
}

fn allowed_cpus() -> Vec<usize> {
    let allowed = sched_getaffinity(None).unwrap();
    (0..CpuSet::MAX_CPU).filter(|cpu| allowed.is_set(*cpu)).collect()
}
