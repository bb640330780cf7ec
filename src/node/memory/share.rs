//! Divides a machine's memory among the nodes on it.

use crate::engine::base::pools::Pools;

/// The smallest supported limit.
const SHARE_BYTES_MIN: u64 = 128 << 20;

/// A limit that follows the data moves in this many steps, since each takes a log entry.
const STEPS: u64 = 64;

/// The smallest quota of a kind of metadata, as a divisor of the limit.
const QUOTA_SHARE: u64 = 64;

pub(crate) fn even_share(machine: u64, nodes: usize) -> u64 {
    (machine / nodes as u64).max(SHARE_BYTES_MIN).min(machine)
}

/// What a node holds, and what its operator has allowed it to.
#[derive(Clone, Copy)]
pub(crate) struct Demand {
    pub(crate) data: u64,
    pub(crate) metadata: u64,
    /// 0 if unset.
    pub(crate) maxmemory: u64,
}

impl Demand {
    /// The limit to plan for, after `previous`. It falls towards an even share only as far as the
    /// data fits, so neither an upgrade nor a new neighbour evicts keys or makes writes fail. It
    /// does not rise with the data, or it would limit nothing.
    pub(crate) fn limit(self, machine: u64, nodes: usize, previous: u64) -> u64 {
        let fitting = |bytes: u64| {
            let mut limits = (0..STEPS).map(|step| machine / STEPS * step);
            limits.find(|limit| Pools::of(*limit).cache() >= bytes).unwrap_or(machine)
        };
        let lowest = even_share(machine, nodes).max(fitting(self.maxmemory));
        // A full cache hovers just below its bound, which must not count as shrinking.
        let of_data = fitting(self.data + self.data / 8 + self.metadata);
        let of_quotas = (self.metadata * QUOTA_SHARE).next_multiple_of(machine.div_ceil(STEPS));
        of_data.max(of_quotas).min(previous).max(lowest)
    }
}

#[test]
fn a_limit_falls_to_an_even_share_but_never_below_the_data() {
    let mut limit = 64 << 30;
    for (nodes, data, maxmemory, expected) in [
        (1, 0, 0, 64),
        (4, 42, 0, 64),
        (4, 20, 0, 34),
        (4, 22, 0, 34),
        (4, 1, 0, 16),
        (4, 10, 0, 16),
        (4, 10, 19, 29),
        (2, 10, 0, 32),
    ] {
        let demand = Demand { data: data << 30, metadata: 0, maxmemory: maxmemory << 30 };
        limit = demand.limit(64 << 30, nodes, limit);
        assert_eq!(limit >> 30, expected, "{nodes} nodes, {data} GiB");
    }
    assert_eq!([100, 300].map(|machine| even_share(machine << 20, 3) >> 20), [100, 128]);
}
