//! A memory cgroup, of version 1 or 2.

use std::fs;
use std::path::{Path, PathBuf};

use crate::process::unique_name;

pub struct Cgroup(PathBuf);

impl Cgroup {
    pub fn new(parent: &Path, megabytes: u64) -> Self {
        let path = parent.join(unique_name("mayfly"));
        fs::create_dir(&path).unwrap();
        let files = ["memory.max", "memory.limit_in_bytes"].map(|name| path.join(name));
        let limit = files.iter().find(|file| file.exists()).expect("the memory controller");
        fs::write(limit, format!("{megabytes}M")).unwrap();
        Self(path)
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
