//! Finds the memory limit of this process: that of its cgroups, capped by the machine's memory.

use std::fs;
use std::path::Path;

use super::headroom::field;
use crate::node::host::cgroup;

/// Where the limit comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Setting,
    ControlGroup,
    Machine,
}

impl Source {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Setting => "memory-limit",
            Self::ControlGroup => "cgroup",
            Self::Machine => "machine",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemoryLimit {
    pub(crate) bytes: u64,
    pub(crate) source: Source,
}

/// The files that hold a cgroup's limit. Above `memory.high` the kernel throttles so heavily that
/// it counts as a limit too.
const FILES: [&str; 3] = ["memory.max", "memory.high", "memory.limit_in_bytes"];

/// The lowest of the cgroup limits and the machine's memory. `root` is `/` except in tests.
pub(crate) fn find(root: &Path) -> MemoryLimit {
    let machine = memory_of_machine(root);
    let groups = cgroup::directories(root, "memory");
    match groups.iter().filter_map(|it| of_group(it)).min().filter(|limit| *limit < machine) {
        Some(bytes) => MemoryLimit { bytes, source: Source::ControlGroup },
        None => MemoryLimit { bytes: machine, source: Source::Machine },
    }
}

pub(super) fn of_group(group: &Path) -> Option<u64> {
    let read = |file: &str| fs::read_to_string(group.join(file)).ok();
    let own = FILES.iter().filter_map(|it| read(it)?.trim().parse().ok()).min()?;
    // Version 1 has the limits of the ancestors here, which a container cannot see otherwise.
    let stat = group.join(FILES[2]).exists().then(|| read("memory.stat")).flatten();
    Some(stat.and_then(|it| field(&it, "hierarchical_memory_limit")).map_or(own, |it| it.min(own)))
}

/// The memory of the machine; `u64::MAX` if it is unknown.
fn memory_of_machine(root: &Path) -> u64 {
    let text = fs::read_to_string(root.join("proc/meminfo")).unwrap_or_default();
    field(&text, "MemTotal:").map_or(u64::MAX, |kilobytes| kilobytes * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    /// The limit of a process that finds these files on a machine of 16 GiB.
    fn limit(files: &[(&str, &str)]) -> (u64, Source) {
        let name = format!("limit-{}-{:?}", std::process::id(), std::thread::current().id());
        let root = std::env::temp_dir().join(name);
        let machine = ("proc/meminfo", "MemTotal:       16777216 kB\nMemFree:  1 kB\n");
        for (path, text) in files.iter().chain([&machine]) {
            let path = root.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let MemoryLimit { bytes, source } = find(&root);
        fs::remove_dir_all(root).unwrap();
        (bytes, source)
    }

    #[test]
    fn the_least_limit_of_all_groups_around_the_process_counts() {
        let v2 = ("proc/self/cgroup", "0::/a/b\n");
        let v1 = ("proc/self/cgroup", "5:cpu,cpuacct:/x\n4:memory:/a/b\n0::/\n");
        let cases: [(&[(&str, &str)], _); 11] = [
            (&[], (16 * GIB, Source::Machine)),
            (&[v2], (16 * GIB, Source::Machine)),
            (&[v2, ("sys/fs/cgroup/a/b/memory.max", "max\n")], (16 * GIB, Source::Machine)),
            (&[v2, ("sys/fs/cgroup/a/b/memory.max", "1073741824\n")], (GIB, Source::ControlGroup)),
            (
                &[
                    v2,
                    ("sys/fs/cgroup/a/b/memory.max", "max\n"),
                    ("sys/fs/cgroup/a/memory.max", "2147483648\n"),
                    ("sys/fs/cgroup/a/memory.high", "1073741824\n"),
                ],
                (GIB, Source::ControlGroup),
            ),
            // A limit above the memory of the machine.
            (&[v2, ("sys/fs/cgroup/a/memory.max", "99999999999\n")], (16 * GIB, Source::Machine)),
            (
                &[v1, ("sys/fs/cgroup/memory/a/b/memory.limit_in_bytes", "1073741824\n")],
                (GIB, Source::ControlGroup),
            ),
            (
                &[v1, ("sys/fs/cgroup/memory/a/memory.limit_in_bytes", "1073741824\n")],
                (GIB, Source::ControlGroup),
            ),
            // A parent that is hidden from the container.
            (
                &[
                    v1,
                    ("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n"),
                    ("sys/fs/cgroup/memory/memory.stat", "hierarchical_memory_limit 1073741824\n"),
                ],
                (GIB, Source::ControlGroup),
            ),
            // A container that sees the path of its host, and its own group as the root.
            (
                &[v1, ("sys/fs/cgroup/memory/memory.limit_in_bytes", "1073741824\n")],
                (GIB, Source::ControlGroup),
            ),
            (
                &[v1, ("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n")],
                (16 * GIB, Source::Machine),
            ),
        ];
        for (files, expected) in cases {
            assert_eq!(limit(files), expected, "{files:?}");
        }
    }

    #[test]
    fn the_memory_of_this_machine_is_detected() {
        let found = find(Path::new("/"));
        assert!(found.bytes > 1 << 24 && found.bytes < 1 << 50, "{found:?}");
    }
}
