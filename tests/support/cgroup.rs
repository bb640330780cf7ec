//! A memory cgroup, of version 1 or 2.

use std::fs;
use std::path::{Path, PathBuf};

use crate::process::unique_name;

pub struct Cgroup(PathBuf);

impl Cgroup {
    pub fn new(parent: &Path, megabytes: u64) -> Self {
        Self::try_new(parent, megabytes).expect("a child cgroup with the memory controller")
    }

    /// A child of this process's cgroup, if that may have children with memory limits.
    pub fn below_own(megabytes: u64) -> Option<Self> {
        fs::read_to_string("/proc/self/cgroup").ok()?.lines().find_map(|line| {
            let (controller, path) = line.split_once(':')?.1.split_once(':')?;
            let parent = PathBuf::from(format!("/sys/fs/cgroup/{controller}{path}"));
            parent.join("memory.stat").exists().then(|| Self::try_new(&parent, megabytes))?
        })
    }

    fn try_new(parent: &Path, megabytes: u64) -> Option<Self> {
        let group = Self(parent.join(unique_name("mayfly")));
        fs::create_dir(&group.0).ok()?;
        let files = ["memory.max", "memory.limit_in_bytes"].map(|name| group.0.join(name));
        fs::write(files.iter().find(|file| file.exists())?, format!("{megabytes}M")).ok()?;
        Some(group)
    }

    /// The command with which a shell moves itself into the cgroup.
    pub fn entry_command(&self) -> String {
        format!("echo $$ >'{}/cgroup.procs'", self.0.display())
    }

    pub fn add(&self, pid: u32) {
        fs::write(self.0.join("cgroup.procs"), pid.to_string()).unwrap();
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}
