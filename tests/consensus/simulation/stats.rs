//! Event counts, summed over the runs of a scenario.

use std::hash::Hasher;

use crate::rng::Fold;

macro_rules! stats {
    ($($(#[$doc:meta])* $name:ident),+ $(,)?) => {
        /// Counts of events.
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct Stats {
            $($(#[$doc])* pub $name: u64,)+
            /// A hash of every event of every run, in order.
            pub trace: Fold,
        }

        impl Stats {
            pub fn add(&mut self, other: &Self) {
                $(self.$name += other.$name;)+
                self.trace.add(other.trace.finish());
            }

            /// One line with all counts that are not zero.
            pub fn line(&self) -> String {
                let mut line = String::new();
                $(if self.$name > 0 {
                    line += &format!("{} {}, ", stringify!($name).replace('_', " "), self.$name);
                })+
                line + &format!("trace {:016x}", self.trace.finish())
            }
        }
    };
}

stats! {
    runs,
    /// Delivered events, and passes with something to do. Each of them is checked.
    steps,
    messages,
    elections,
    committed,
    answered_batches,
    answered_reads,
    /// Reads that ran under a lease. They count as answered reads too.
    lease_reads,
    /// Entries that a follower committed before its leader.
    early_commits,
    outcomes_unknown,
    never_sent,
    crashes,
    pauses,
    /// Pauses in the middle of a pass.
    suspensions,
    /// How often a process was made busy.
    occupied,
    clock_jumps,
    partitions,
    /// Relayed frames.
    relayed,
    /// Frames that reached a later incarnation of their addressee.
    misdirected,
    /// Frames of one cluster that reached a process of another.
    foreign,
    snapshots_begun,
    snapshots_installed,
    states_discarded,
    snapshots_failed,
    promotions,
    configurations,
    transfers,
    removals,
    founded,
    recovered,
}
