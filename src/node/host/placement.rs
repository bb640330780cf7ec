//! Decides which role runs on which CPU. A pure function from the [`Topology`] and the options to
//! a [`Layout`].
//!
//! A node has one raft role, one apply role and one or more net roles. A core is a thread that runs
//! one or more of them. With three or more CPUs, each role gets its own core. With fewer, all roles
//! share one, because waking another core costs more than the work that it would take over. Cores
//! are pinned if the options name their CPUs, or if no quota shows that those are shared.
//!
//! No timing is measured, because a node often starts on a busy machine, and keeps its layout.

use std::fmt;

use super::topology::Topology;
use crate::config::{LayoutStyle, PlacementRequest};
use crate::numbers::Stream;

use crate::base::limits::NET_CORES_MAX;

/// The most net roles unless `--cores` asks for more. A few are enough to saturate the apply role.
const NET_CORES_DEFAULT_MAX: usize = 8;

/// With at least this many CPUs, each role gets its own.
const SPLIT_CORES_MIN: usize = 3;

/// The cores of a node.
///
/// Invariants: the raft and apply roles are each on exactly one core; net roles are numbered from 0
/// without gaps; no two cores share a CPU; every core has a role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Layout {
    pub(crate) cores: Vec<CorePlan>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CorePlan {
    /// `None`: the scheduler chooses.
    pub(crate) cpu: Option<usize>,
    pub(crate) roles: Roles,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Roles {
    /// The number of the net role that runs here.
    pub(crate) net: Option<Stream>,
    pub(crate) raft: bool,
    pub(crate) apply: bool,
}

/// Why the requested placement is impossible on the available CPUs.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PlacementError {
    #[error("{option} names CPU {cpu}, but this process may run on CPUs {} only", Cpus(.available))]
    NotAvailable { option: &'static str, cpu: usize, available: Vec<usize> },
    #[error(
        "--cores {asked} is more than there is: this process may run on {} CPUs ({})",
        .available.len(),
        Cpus(.available)
    )]
    TooFew { asked: usize, available: Vec<usize> },
    #[error("--layout split needs at least three cores, but --cores is {0}")]
    SplitNeedsThree(usize),
    #[error(
        "--cores and --layout cannot be combined with --raft-core, --apply-core or --net-cores"
    )]
    TwoWays,
    #[error("this process has no CPU in its affinity mask")]
    NoCpu,
}

/// Why all roles share one thread. Its text also says how to change that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FoldReason {
    FewCpus,
    SameCpu,
    Setting,
    Cores,
    Quota,
}

/// Displays CPU numbers in the syntax of the options.
struct Cpus<'a>(&'a [usize]);

pub(crate) fn choose(
    topology: &Topology,
    request: &PlacementRequest,
) -> Result<Layout, PlacementError> {
    if topology.cpus().is_empty() {
        return Err(PlacementError::NoCpu);
    }
    let by_name = request.raft_core.is_some()
        || request.apply_core.is_some()
        || !request.net_cores.is_empty();
    let layout = if by_name { named(topology, request)? } else { counted(topology, request)? };
    layout.check();
    Ok(layout)
}

/// Places each role on the CPU that was named for it. Other roles take free CPUs, or share one.
fn named(topology: &Topology, request: &PlacementRequest) -> Result<Layout, PlacementError> {
    if request.cores_max.is_some() || request.style != LayoutStyle::Auto {
        return Err(PlacementError::TwoWays);
    }
    let choices = (request.raft_core.iter().map(|cpu| ("--raft-core", *cpu)))
        .chain(request.apply_core.iter().map(|cpu| ("--apply-core", *cpu)))
        .chain(request.net_cores.iter().map(|cpu| ("--net-cores", *cpu)));
    let (available, mut taken) = (topology.cpus(), Vec::new());
    for (option, cpu) in choices {
        if !available.contains(&cpu) {
            return Err(PlacementError::NotAvailable { option, cpu, available });
        }
        taken.push(cpu);
    }
    // Invariant: at least one role is named, so a role that finds no free CPU has one to share.
    let shared = taken[0];
    let mut free = topology.by_preference(&taken).into_iter().filter(|cpu| !taken.contains(cpu));
    let raft = request.raft_core.or_else(|| free.next()).unwrap_or(shared);
    let apply = request.apply_core.or_else(|| free.next()).unwrap_or(shared);
    let nets = match request.net_cores.as_slice() {
        [] => match free.take(NET_CORES_DEFAULT_MAX).collect::<Vec<_>>() {
            free if free.is_empty() => vec![shared],
            free => free,
        },
        named => named.to_vec(),
    };
    Ok(pinned(raft, apply, &nets))
}

/// Uses as many cores as are useful, allowed and available.
fn counted(topology: &Topology, request: &PlacementRequest) -> Result<Layout, PlacementError> {
    let cpus = topology.by_preference(&[]);
    let count = match request.cores_max {
        Some(asked) if asked > cpus.len() => {
            return Err(PlacementError::TooFew { asked, available: topology.cpus() });
        }
        Some(asked) => asked,
        // Exceeding the quota would throttle all cores for the rest of the period.
        None => topology.quota().unwrap_or(cpus.len()),
    };
    let is_enough = count >= SPLIT_CORES_MIN;
    let is_split = match (request.style, request.cores_max) {
        (LayoutStyle::Folded, _) => false,
        (LayoutStyle::Auto, _) => is_enough,
        (LayoutStyle::Split, Some(asked)) if !is_enough => {
            return Err(PlacementError::SplitNeedsThree(asked));
        }
        (LayoutStyle::Split, _) => true,
    };
    let mut layout = match is_split {
        false => folded(request.cores_max.map(|_| cpus[0])),
        true if !is_enough => split_unpinned(),
        true => {
            let nets = &cpus[2..count];
            pinned(cpus[0], cpus[1], &nets[..nets.len().min(nets_max(topology, request))])
        }
    };
    if topology.quota().is_some() {
        layout.unpin();
    }
    Ok(layout)
}

/// Unless the options ask for more net roles, pinned roles stay within one NUMA node if that has a
/// CPU for each kind.
fn nets_max(topology: &Topology, request: &PlacementRequest) -> usize {
    let local = topology.local_cpu_count();
    match (request.nets_max, request.cores_max) {
        (Some(asked), _) => asked.min(NET_CORES_MAX),
        (None, Some(_)) => NET_CORES_MAX,
        _ if local < SPLIT_CORES_MIN || topology.quota().is_some() => NET_CORES_DEFAULT_MAX,
        _ => NET_CORES_DEFAULT_MAX.min(local - 2),
    }
}

fn folded(cpu: Option<usize>) -> Layout {
    let roles = Roles { net: Some(0), raft: true, apply: true };
    Layout { cores: vec![CorePlan { cpu, roles }] }
}

fn split_unpinned() -> Layout {
    let mut layout = pinned(0, 1, &[2]);
    layout.unpin();
    layout
}

/// Places each role on its CPU. Roles on the same CPU share a core.
fn pinned(raft: usize, apply: usize, nets: &[usize]) -> Layout {
    let mut cores: Vec<CorePlan> = Vec::new();
    let mut on = |cpu: usize, add: &dyn Fn(&mut Roles)| {
        let position = cores.iter().position(|core| core.cpu == Some(cpu)).unwrap_or_else(|| {
            cores.push(CorePlan { cpu: Some(cpu), roles: Roles::default() });
            cores.len() - 1
        });
        add(&mut cores[position].roles);
    };
    on(raft, &|roles| roles.raft = true);
    on(apply, &|roles| roles.apply = true);
    for (stream, cpu) in nets.iter().enumerate() {
        let stream = Stream::try_from(stream).expect("invariant: NET_CORES_MAX fits a stream");
        on(*cpu, &|roles| roles.net = Some(stream));
    }
    Layout { cores }
}

impl Layout {
    /// The number of net roles, which are numbered from 0.
    pub(crate) fn net_count(&self) -> usize {
        self.cores.iter().filter(|core| core.roles.net.is_some()).count()
    }

    /// Leaves the choice of CPUs to the scheduler.
    pub(crate) fn unpin(&mut self) {
        self.cores.iter_mut().for_each(|core| core.cpu = None);
    }

    /// `None` if the roles have several threads. The arguments are those of [`choose`].
    pub(crate) fn fold_reason(
        &self,
        topology: &Topology,
        request: &PlacementRequest,
    ) -> Option<FoldReason> {
        (self.cores.len() == 1).then(|| match (request.cores_max, topology.quota()) {
            _ if topology.cpus().len() < SPLIT_CORES_MIN => FoldReason::FewCpus,
            _ if request.style == LayoutStyle::Folded => FoldReason::Setting,
            (Some(_), _) => FoldReason::Cores,
            (None, Some(_)) if request.net_cores.is_empty() => FoldReason::Quota,
            (None, _) => FoldReason::SameCpu,
        })
    }

    fn check(&self) {
        let count =
            |has: fn(&Roles) -> bool| self.cores.iter().filter(|core| has(&core.roles)).count();
        assert!(count(|roles| roles.raft) == 1);
        assert!(count(|roles| roles.apply) == 1);
        assert!(self.net_count() >= 1);
        assert!(count(|roles| *roles == Roles::default()) == 0);
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, core) in self.cores.iter().enumerate() {
            if position > 0 {
                f.write_str(", ")?;
            }
            core.fmt(f)?;
        }
        Ok(())
    }
}

impl fmt::Display for FoldReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (cause, fix) = match self {
            Self::FewCpus => ("fewer than three CPUs are available", "layout auto and more CPUs"),
            Self::SameCpu => ("raft-core, apply-core and net-cores are the same", "different CPUs"),
            Self::Setting => ("layout is folded", "layout auto and three CPUs for each node"),
            Self::Cores => ("cores is below 3", "a higher value"),
            Self::Quota => ("the CPU quota is below three CPUs", "a higher quota"),
        };
        write!(f, "{cause}; for a thread per role, restart with {fix}")
    }
}

impl fmt::Display for CorePlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.cpu {
            Some(cpu) => write!(f, "cpu {cpu}:")?,
            None => f.write_str("any cpu:")?,
        }
        if let Some(stream) = self.roles.net {
            write!(f, " net{stream}")?;
        }
        if self.roles.raft {
            f.write_str(" raft")?;
        }
        if self.roles.apply {
            f.write_str(" apply")?;
        }
        Ok(())
    }
}

impl fmt::Display for Cpus<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest = self.0;
        while let Some(&first) = rest.first() {
            let run = rest.iter().zip(first..).take_while(|(cpu, next)| **cpu == *next).count();
            match run {
                1 => write!(f, "{first}")?,
                _ => write!(f, "{first}-{}", first + run - 1)?,
            }
            rest = &rest[run..];
            if !rest.is_empty() {
                f.write_str(",")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::topology::machines::{adjacent, flat, machine, part_of, two_sockets};
    use super::*;

    fn plan(available: &[usize], request: &PlacementRequest) -> Result<Layout, PlacementError> {
        choose(&Topology::new(&[], available, None), request)
    }

    /// The CPUs of the raft, apply and net roles.
    fn chosen(topology: &Topology, request: &PlacementRequest) -> Vec<Option<usize>> {
        choose(topology, request).unwrap().cores.iter().map(|core| core.cpu).collect()
    }

    fn cpus(count: usize) -> Vec<usize> {
        (0..count).collect()
    }

    fn check(available: &[usize], request: &PlacementRequest, expected: &str) {
        let shown = match plan(available, request) {
            Ok(layout) => layout.to_string(),
            Err(error) => error.to_string(),
        };
        assert_eq!(shown, expected, "{request:?} on {available:?}");
    }

    fn by_name(raft: Option<usize>, apply: Option<usize>, nets: &[usize]) -> PlacementRequest {
        PlacementRequest {
            raft_core: raft,
            apply_core: apply,
            net_cores: nets.to_vec(),
            ..PlacementRequest::default()
        }
    }

    fn by_count(cores_max: Option<usize>, style: LayoutStyle) -> PlacementRequest {
        PlacementRequest { cores_max, style, ..PlacementRequest::default() }
    }

    #[test]
    fn roles_share_a_core_until_there_are_three_cpus() {
        let auto = PlacementRequest::default();
        check(&cpus(1), &auto, "any cpu: net0 raft apply");
        check(&cpus(2), &auto, "any cpu: net0 raft apply");
        check(&cpus(3), &auto, "cpu 0: raft, cpu 1: apply, cpu 2: net0");
        check(&[4, 6, 9, 11], &auto, "cpu 4: raft, cpu 6: apply, cpu 9: net0, cpu 11: net1");
    }

    #[test]
    fn net_roles_are_capped_unless_cores_asks_for_more() {
        let layout = plan(&cpus(64), &PlacementRequest::default()).unwrap();
        assert_eq!(layout.net_count(), NET_CORES_DEFAULT_MAX);
        let layout = plan(&cpus(64), &by_count(Some(20), LayoutStyle::Auto)).unwrap();
        assert_eq!(layout.net_count(), 18);
    }

    #[test]
    fn cores_limits_and_pins() {
        let auto = LayoutStyle::Auto;
        check(&cpus(8), &by_count(Some(1), auto), "cpu 0: net0 raft apply");
        check(&cpus(8), &by_count(Some(2), auto), "cpu 0: net0 raft apply");
        check(&cpus(8), &by_count(Some(3), auto), "cpu 0: raft, cpu 1: apply, cpu 2: net0");
        check(
            &cpus(2),
            &by_count(Some(8), auto),
            "--cores 8 is more than there is: this process may run on 2 CPUs (0-1)",
        );
    }

    #[test]
    fn layout_overrides_what_the_number_of_cpus_suggests() {
        let split = LayoutStyle::Split;
        check(&cpus(8), &by_count(None, LayoutStyle::Folded), "any cpu: net0 raft apply");
        check(&cpus(2), &by_count(None, split), "any cpu: raft, any cpu: apply, any cpu: net0");
        check(&cpus(3), &by_count(None, split), "cpu 0: raft, cpu 1: apply, cpu 2: net0");
        check(
            &cpus(8),
            &by_count(Some(2), split),
            "--layout split needs at least three cores, but --cores is 2",
        );
    }

    #[test]
    fn named_cpus_are_taken_and_the_same_name_shares_a_core() {
        check(
            &cpus(4),
            &by_name(Some(2), Some(3), &[0, 1]),
            "cpu 2: raft, cpu 3: apply, cpu 0: net0, cpu 1: net1",
        );
        check(&cpus(2), &by_name(Some(0), Some(1), &[0, 1]), "cpu 0: net0 raft, cpu 1: net1 apply");
        check(&cpus(2), &by_name(Some(1), Some(1), &[1]), "cpu 1: net0 raft apply");
    }

    #[test]
    fn roles_without_a_name_take_free_cpus_and_fold_when_there_is_none() {
        check(
            &cpus(5),
            &by_name(Some(2), None, &[]),
            "cpu 2: raft, cpu 0: apply, cpu 1: net0, cpu 3: net1, cpu 4: net2",
        );
        check(&cpus(2), &by_name(Some(1), None, &[]), "cpu 1: net0 raft, cpu 0: apply");
        check(&cpus(1), &by_name(None, None, &[0]), "cpu 0: net0 raft apply");
    }

    #[test]
    fn a_cpu_that_is_not_ours_is_refused_with_those_that_are() {
        check(
            &[0, 1, 2, 5],
            &by_name(Some(1), Some(3), &[0]),
            "--apply-core names CPU 3, but this process may run on CPUs 0-2,5 only",
        );
        check(
            &cpus(1),
            &by_name(None, None, &[0, 1]),
            "--net-cores names CPU 1, but this process may run on CPUs 0 only",
        );
    }

    #[test]
    fn roles_take_distinct_physical_cores_of_one_numa_node() {
        let (auto, cores) = (PlacementRequest::default(), |n| by_count(Some(n), LayoutStyle::Auto));
        assert_eq!(chosen(&machine(8, adjacent), &cores(4)), [0, 2, 4, 6].map(Some));
        assert_eq!(chosen(&machine(4, adjacent), &auto), [0, 2, 1, 3].map(Some));
        let sockets = machine(16, two_sockets);
        assert_eq!(chosen(&sockets, &auto), [0, 1, 2, 3, 10, 11, 8, 9].map(Some));
        assert_eq!(chosen(&sockets, &cores(9))[8], Some(4));
        let threads = PlacementRequest { nets_max: Some(7), ..PlacementRequest::default() };
        assert_eq!(chosen(&sockets, &threads)[8], Some(4));
        assert_eq!(chosen(&part_of(16, two_sockets, &[3, 4, 6, 15]), &auto), [4, 6, 15].map(Some));
        assert_eq!(chosen(&part_of(16, two_sockets, &[0, 1, 4]), &auto), [0, 1, 4].map(Some));
    }

    #[test]
    fn roles_without_a_name_stay_near_a_named_one_and_off_its_core() {
        let request = by_name(Some(12), None, &[5]);
        assert_eq!(chosen(&machine(16, two_sockets), &request), [12, 6, 5].map(Some));
    }

    #[test]
    fn under_a_quota_only_named_cpus_are_pinned() {
        let (auto, split) = (LayoutStyle::Auto, LayoutStyle::Split);
        let cases = [
            (1, by_count(None, auto), 1),
            (2, by_count(None, auto), 1),
            (4, by_count(None, auto), 4),
            (40, by_count(None, auto), 2 + NET_CORES_DEFAULT_MAX),
            (2, by_count(None, split), 3),
            (5, by_count(None, split), 5),
            (4, by_count(Some(1), auto), 1),
            (4, by_count(Some(6), auto), 6),
        ];
        for (quota, request, threads) in cases {
            assert_eq!(
                chosen(&flat(64, Some(quota)), &request),
                vec![None; threads],
                "{request:?}"
            );
        }
        let request = by_name(Some(7), Some(8), &[9]);
        assert_eq!(chosen(&flat(64, Some(4)), &request), [7, 8, 9].map(Some));
    }

    #[test]
    fn a_quota_that_covers_the_cpuset_changes_nothing() {
        let exclusive = Topology::new(&[], &[8, 9, 10], Some(3));
        assert_eq!(chosen(&exclusive, &PlacementRequest::default()), [8, 9, 10].map(Some));
    }

    #[test]
    fn only_a_folded_layout_has_a_reason() {
        let (auto, folded) = (LayoutStyle::Auto, LayoutStyle::Folded);
        for (topology, request, expected) in [
            (flat(8, None), by_count(None, auto), None),
            (flat(8, Some(3)), by_count(None, auto), None),
            (flat(2, None), by_count(None, LayoutStyle::Split), None),
            (flat(2, None), by_count(None, folded), Some(FoldReason::FewCpus)),
            (flat(8, None), by_count(None, folded), Some(FoldReason::Setting)),
            (flat(8, Some(4)), by_count(Some(2), auto), Some(FoldReason::Cores)),
            (flat(8, Some(2)), by_count(None, auto), Some(FoldReason::Quota)),
            (flat(8, Some(2)), by_name(Some(1), Some(1), &[1]), Some(FoldReason::SameCpu)),
        ] {
            let layout = choose(&topology, &request).unwrap();
            assert_eq!(layout.fold_reason(&topology, &request), expected, "{request:?}");
        }
    }

    #[test]
    fn io_threads_bound_the_net_roles() {
        for (count, asked, expected) in [(16, 1, 1), (16, 12, 12), (4, 8, 2), (2, 4, 1)] {
            let request = PlacementRequest { nets_max: Some(asked), ..PlacementRequest::default() };
            assert_eq!(plan(&cpus(count), &request).unwrap().net_count(), expected);
        }
    }

    #[test]
    fn counting_and_naming_cpus_exclude_each_other() {
        let request = PlacementRequest { cores_max: Some(1), ..by_name(Some(0), None, &[]) };
        assert_eq!(plan(&cpus(4), &request), Err(PlacementError::TwoWays));
        let request = PlacementRequest { style: LayoutStyle::Split, ..by_name(Some(0), None, &[]) };
        assert_eq!(plan(&cpus(4), &request), Err(PlacementError::TwoWays));
    }

    #[test]
    fn every_request_gives_a_layout_that_keeps_the_invariants() {
        for count in 1..80 {
            for cores_max in [None, Some(1), Some(2), Some(3), Some(count)] {
                for style in [LayoutStyle::Auto, LayoutStyle::Folded, LayoutStyle::Split] {
                    let Ok(layout) = plan(&cpus(count), &by_count(cores_max, style)) else {
                        continue;
                    };
                    let mut streams: Vec<_> =
                        layout.cores.iter().filter_map(|core| core.roles.net).collect();
                    streams.sort_unstable();
                    assert_eq!(streams, (0..layout.net_count() as Stream).collect::<Vec<_>>());
                    let mut used: Vec<_> =
                        layout.cores.iter().filter_map(|core| core.cpu).collect();
                    let named = used.len();
                    used.sort_unstable();
                    used.dedup();
                    assert_eq!(used.len(), named);
                }
            }
        }
    }
}
