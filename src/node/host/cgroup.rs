//! Finds the cgroups that limit this process.

use std::fs;
use std::path::{Path, PathBuf};

/// The directories in which a controller may keep limits for this process: those of its cgroups and
/// their ancestors, in both versions. `root` is `/` except in tests.
///
/// A container may see the host's path while only its own cgroup is mounted, as the root. So the
/// root is always included, and some of the directories may not exist.
pub(crate) fn directories(root: &Path, controller: &str) -> Vec<PathBuf> {
    let lines = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let mut found = Vec::new();
    // Each line is `id:controllers:path`.
    for (controllers, path) in lines.lines().filter_map(|it| it.split_once(':')?.1.split_once(':'))
    {
        let mounts: &[&str] = match controllers {
            "" => &["", "unified"],
            _ if controllers.split(',').any(|name| name == controller) => &[controller],
            _ => &[],
        };
        for group in Path::new(path.trim_start_matches('/')).ancestors() {
            found.extend(mounts.iter().map(|it| root.join("sys/fs/cgroup").join(it).join(group)));
        }
    }
    found
}

/// The lowest CPU quota, as a share of one CPU.
pub(crate) fn cpu_quota_percent(root: &Path) -> Option<u64> {
    let quota_in = |directory: PathBuf| {
        let read = |file| fs::read_to_string(directory.join(file)).ok();
        let of_v1 = || Some(read("cpu.cfs_quota_us")? + &read("cpu.cfs_period_us")?);
        let text = read("cpu.max").or_else(of_v1)?;
        let mut numbers = text.split_whitespace().map(|it| it.parse::<u64>().ok());
        let (quota, period) = (numbers.next()??, numbers.next()??);
        Some(quota.saturating_mul(100).checked_div(period)?.max(1))
    };
    directories(root, "cpu").into_iter().filter_map(quota_in).min()
}

#[test]
fn the_lowest_cpu_quota_of_either_version_counts() {
    let root = std::env::temp_dir().join(format!("cpu-quota-{}", std::process::id()));
    for (path, text, expected) in [
        ("proc/self/cgroup", "5:cpu,cpuacct:/x\n0::/a/b\n", None),
        ("sys/fs/cgroup/a/b/cpu.max", "max 100000\n", None),
        ("sys/fs/cgroup/a/cpu.max", "150000 100000\n", Some(150)),
        ("sys/fs/cgroup/cpu/x/cpu.cfs_period_us", "50000\n", Some(150)),
        ("sys/fs/cgroup/cpu/x/cpu.cfs_quota_us", "-1\n", Some(150)),
        ("sys/fs/cgroup/cpu/x/cpu.cfs_quota_us", "5000\n", Some(10)),
    ] {
        let path = root.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
        assert_eq!(cpu_quota_percent(&root), expected, "{text}");
    }
    fs::remove_dir_all(root).unwrap();
}
