//! Asks the kernel how much more memory the process can get: the least of the machine's available
//! memory and what each enclosing cgroup has left. Reclaimable caches count as free.

use std::fs;
use std::path::Path;

use super::limit;
use crate::node::host::cgroup;

/// `None` if the kernel does not say. `root` is `/` except in tests.
pub(super) fn read(root: &Path) -> Option<u64> {
    let meminfo = fs::read_to_string(root.join("proc/meminfo")).unwrap_or_default();
    let [total, available] =
        ["MemTotal:", "MemAvailable:"].map(|it| Some(field(&meminfo, it)? << 10));
    let left_in = |group: &Path| {
        let limit = limit::of_group(group).filter(|it| total.is_none_or(|total| *it < total))?;
        Some(limit.saturating_sub(unreclaimable(group)?))
    };
    cgroup::directories(root, "memory").iter().filter_map(|it| left_in(it)).chain(available).min()
}

fn unreclaimable(group: &Path) -> Option<u64> {
    let stat = fs::read_to_string(group.join("memory.stat")).ok()?;
    let sum = |names: &[&str]| names.iter().filter_map(|name| field(&stat, name)).sum::<u64>();
    if field(&stat, "anon").is_none() {
        // Version 1 does not say how much of its kernel memory is cache.
        return Some(sum(&["total_rss", "total_shmem"]));
    }
    // The total exists since Linux 5.18, and includes more than its listed parts, such as rings.
    let total = sum(&["kernel"]).saturating_sub(sum(&["slab_reclaimable"]));
    let parts = sum(&["kernel_stack", "pagetables", "slab_unreclaimable", "zswap"]);
    Some(sum(&["anon", "shmem", "sock"]) + total.max(parts))
}

/// The number on the line that starts with the word `name`.
pub(super) fn field(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
    rest.split_whitespace().next()?.parse().ok()
}

#[test]
fn the_tightest_scope_counts_and_caches_do_not() {
    let root = std::env::temp_dir().join(format!("headroom-{}", std::process::id()));
    for (path, text, expected) in [
        ("proc/self/cgroup", "4:memory:/old\n0::/pod/node\n", None),
        ("proc/meminfo", "MemTotal:  16 kB\nMemFree:  1 kB\nMemAvailable:  8 kB\n", Some(8192)),
        (
            "sys/fs/cgroup/pod/node/memory.stat",
            "anon_thp 9\nanon 100\nfile 900\nsock 20\n",
            Some(8192),
        ),
        ("sys/fs/cgroup/pod/node/memory.max", "1000\n", Some(880)),
        ("sys/fs/cgroup/pod/memory.high", "2000\n", Some(880)),
        ("sys/fs/cgroup/pod/memory.stat", "anon 1000\nzswap 200\n", Some(800)),
        (
            "sys/fs/cgroup/pod/memory.stat",
            "anon 1000\nkernel 400\nzswap 200\nslab_reclaimable 100\n",
            Some(700),
        ),
        ("sys/fs/cgroup/pod/memory.stat", "anon 1000\nshmem 500\n", Some(500)),
        (
            "sys/fs/cgroup/memory/old/memory.stat",
            "shmem 5\ntotal_rss 95\ntotal_shmem 5\n",
            Some(500),
        ),
        ("sys/fs/cgroup/memory/old/memory.limit_in_bytes", "400\n", Some(300)),
        ("sys/fs/cgroup/pod/node/memory.max", "50\n", Some(0)),
    ] {
        let path = root.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
        assert_eq!(read(&root), expected, "{text}");
    }
    fs::remove_dir_all(root).unwrap();
}
