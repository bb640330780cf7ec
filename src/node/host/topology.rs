//! The CPUs that a process may use, and the order in which roles should take them. It does no I/O:
//! [`super::cpu`] reads the machine.

use std::cmp::Reverse;

use glommio::CpuLocation;

/// The allowed CPUs with their physical cores, packages and NUMA nodes, and the CPU quota.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Topology {
    /// Sorted by NUMA node, package and CPU number. No core is empty.
    cores: Vec<PhysicalCore>,
    quota: Option<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct PhysicalCore {
    numa_node: usize,
    package: usize,
    /// Its allowed SMT siblings, in ascending order.
    cpus: Vec<usize>,
}

impl Topology {
    /// `allowed` is the affinity mask in ascending order, and `quota` the number of whole CPUs that
    /// the cgroup's quota covers. Unless `online` describes every allowed CPU, each counts as a
    /// physical core of the same NUMA node.
    pub(crate) fn new(online: &[CpuLocation], allowed: &[usize], quota: Option<usize>) -> Self {
        let known = allowed.iter().map(|cpu| online.iter().find(|it| it.cpu == *cpu).cloned());
        let alone =
            |&cpu| CpuLocation { cpu, core: cpu, package: 0, numa_node: 0, cache_domain: 0 };
        let mut locations: Vec<CpuLocation> =
            known.collect::<Option<_>>().unwrap_or_else(|| allowed.iter().map(alone).collect());
        // Core numbers can repeat in each package.
        let core_of = |it: &CpuLocation| (it.numa_node, it.package, it.core);
        locations.sort_by_key(core_of);
        let mut cores: Vec<PhysicalCore> = locations
            .chunk_by(|one, next| core_of(one) == core_of(next))
            .map(|siblings| PhysicalCore {
                numa_node: siblings[0].numa_node,
                package: siblings[0].package,
                cpus: siblings.iter().map(|it| it.cpu).collect(),
            })
            .collect();
        cores.sort_by_key(|core| (core.numa_node, core.package, core.cpus[0]));
        Self { cores, quota: quota.filter(|quota| *quota < allowed.len()) }
    }

    /// The allowed CPUs, in ascending order.
    pub(crate) fn cpus(&self) -> Vec<usize> {
        let mut cpus: Vec<usize> = self.cores.iter().flat_map(|it| &it.cpus).copied().collect();
        cpus.sort();
        cpus
    }

    /// The quota, if it covers fewer CPUs than are allowed. The process then shares those CPUs with
    /// others, which would all choose the same ones to pin their threads to.
    pub(crate) fn quota(&self) -> Option<usize> {
        self.quota
    }

    /// The number of CPUs in the NUMA node with which `by_preference(&[])` starts.
    pub(crate) fn local_cpu_count(&self) -> usize {
        self.home(&[]).iter().map(|core| core.cpus.len()).sum()
    }

    /// All CPUs, best first: one NUMA node after the other, and within each, one CPU of every
    /// physical core before any SMT sibling. The CPUs in `taken` already have roles, so their NUMA
    /// node comes first, and their siblings count as siblings whatever their numbers.
    pub(crate) fn by_preference(&self, taken: &[usize]) -> Vec<usize> {
        let Some(home) = self.home(taken).first() else { return Vec::new() };
        let mut ranked = Vec::new();
        for cores in self.numa_nodes() {
            let PhysicalCore { numa_node, package, .. } = cores[0];
            let distance = (numa_node != home.numa_node, package != home.package, numa_node);
            for (position, core) in cores.iter().enumerate() {
                let mut siblings = core.cpus.clone();
                siblings.sort_by_key(|cpu| !taken.contains(cpu));
                for (rank, cpu) in siblings.into_iter().enumerate() {
                    // The first two cores get the raft and apply roles, of which there is only one
                    // each. They share their core last, and apply, the busier one, last of all.
                    let is_reserved = rank > 0 && position < 2;
                    ranked.push(((distance, rank, is_reserved, position), cpu));
                }
            }
        }
        ranked.sort();
        ranked.into_iter().map(|(_, cpu)| cpu).collect()
    }

    /// Divides the physical cores into `parts` equal shares of at least `cpus_min` CPUs, each
    /// within one NUMA node if possible. `None` if there are too few. The shares have no quota.
    pub(crate) fn divide(&self, parts: usize, cpus_min: usize) -> Option<Vec<Self>> {
        let largest_within = |groups: Vec<&[PhysicalCore]>| {
            (1..=self.cores.len() / parts).rev().find_map(|size| {
                let shares: Vec<Self> = (groups.iter().flat_map(|it| it.chunks_exact(size)))
                    .map(|cores| Self { cores: cores.to_vec(), quota: None })
                    .filter(|share| share.cpus().len() >= cpus_min)
                    .take(parts)
                    .collect();
                (shares.len() == parts).then_some(shares)
            })
        };
        largest_within(self.numa_nodes().collect()).or_else(|| largest_within(vec![&self.cores]))
    }

    fn numa_nodes(&self) -> impl Iterator<Item = &[PhysicalCore]> {
        self.cores.chunk_by(|one, next| one.numa_node == next.numa_node)
    }

    /// The NUMA node of the first taken CPU, or else the first of those with the most cores.
    fn home(&self, taken: &[usize]) -> &[PhysicalCore] {
        let has_first =
            |core: &PhysicalCore| taken.first().is_some_and(|it| core.cpus.contains(it));
        let merit = |cores: &&[PhysicalCore]| Reverse((cores.iter().any(has_first), cores.len()));
        self.numa_nodes().min_by_key(merit).unwrap_or_default()
    }
}

/// Invented machines, for the tests of placement.
#[cfg(test)]
pub(crate) mod machines {
    use super::{CpuLocation, Topology};

    /// `count` CPUs, all allowed. `locate` gives the core, package and NUMA node of each.
    pub(crate) fn machine(count: usize, locate: impl Fn(usize) -> [usize; 3]) -> Topology {
        part_of(count, locate, &Vec::from_iter(0..count))
    }

    pub(crate) fn part_of(
        count: usize,
        locate: impl Fn(usize) -> [usize; 3],
        allowed: &[usize],
    ) -> Topology {
        let location = |cpu| {
            let [core, package, numa_node] = locate(cpu);
            CpuLocation { cpu, core, package, numa_node, cache_domain: package }
        };
        Topology::new(&Vec::from_iter((0..count).map(location)), allowed, None)
    }

    pub(crate) fn flat(count: usize, quota: Option<usize>) -> Topology {
        Topology::new(&[], &Vec::from_iter(0..count), quota)
    }

    /// CPUs 0 and 1 are siblings.
    pub(crate) fn adjacent(cpu: usize) -> [usize; 3] {
        [cpu / 2, 0, 0]
    }

    /// 16 CPUs: 0-3 and their siblings 8-11 are on the first socket.
    pub(crate) fn two_sockets(cpu: usize) -> [usize; 3] {
        [cpu % 4, cpu / 4 % 2, cpu / 4 % 2]
    }
}

#[cfg(test)]
mod tests {
    use super::machines::*;
    use super::*;

    #[test]
    fn physical_cores_come_before_siblings_in_either_numbering() {
        assert_eq!(machine(8, adjacent).by_preference(&[]), [0, 2, 4, 6, 5, 7, 1, 3]);
        assert_eq!(machine(8, |cpu| [cpu % 4, 0, 0]).by_preference(&[]), [0, 1, 2, 3, 6, 7, 4, 5]);
    }

    #[test]
    fn a_numa_node_is_used_up_before_the_next() {
        let expected = [0, 1, 2, 3, 10, 11, 8, 9, 4, 5, 6, 7, 14, 15, 12, 13];
        assert_eq!(machine(16, two_sockets).by_preference(&[]), expected);
        let interleaved = machine(6, |cpu| [cpu / 2, cpu % 2, cpu % 2]);
        assert_eq!(interleaved.by_preference(&[]), [0, 2, 4, 1, 3, 5]);
        assert_eq!(interleaved.local_cpu_count(), 3);
    }

    #[test]
    fn the_next_numa_node_is_in_the_same_package() {
        let four_nodes = machine(8, |cpu| [cpu, cpu / 4, cpu / 2]);
        assert_eq!(four_nodes.by_preference(&[6]), [6, 7, 4, 5, 0, 1, 2, 3]);
    }

    #[test]
    fn equal_core_numbers_in_different_packages_are_not_siblings() {
        let socket_per_core = machine(6, |cpu| [0, cpu / 2, 0]);
        assert_eq!(socket_per_core.by_preference(&[]), [0, 2, 4, 5, 1, 3]);
    }

    #[test]
    fn only_allowed_cpus_count() {
        let holes = part_of(16, two_sockets, &[0, 1, 5, 8, 9, 14, 15]);
        assert_eq!(holes.by_preference(&[]), [5, 14, 15, 0, 1, 8, 9]);
        assert_eq!(holes.cpus(), [0, 1, 5, 8, 9, 14, 15]);
    }

    #[test]
    fn without_a_complete_description_cpus_are_taken_in_order() {
        assert_eq!(part_of(4, adjacent, &[0, 1, 2, 9]).by_preference(&[]), [0, 1, 2, 9]);
        assert_eq!(flat(0, None).by_preference(&[]), [0; 0]);
    }

    #[test]
    fn shares_are_whole_cores_within_one_numa_node_if_they_fit() {
        let shares = |topology: Topology, parts| {
            Some(topology.divide(parts, 3)?.iter().map(Topology::cpus).collect::<Vec<_>>())
        };
        let sockets = || machine(16, two_sockets);
        assert_eq!(shares(sockets(), 3).unwrap(), [[0, 1, 8, 9], [2, 3, 10, 11], [4, 5, 12, 13]]);
        assert_eq!(shares(sockets(), 1).unwrap(), [[0, 1, 2, 3, 8, 9, 10, 11]]);
        assert_eq!(shares(sockets(), 5), None);
        assert_eq!(shares(machine(10, adjacent), 3), None);
        let small_nodes = machine(10, |cpu| [cpu, cpu / 5, cpu / 5]);
        assert_eq!(shares(small_nodes, 3).unwrap(), [[0, 1, 2], [3, 4, 5], [6, 7, 8]]);
    }
}
