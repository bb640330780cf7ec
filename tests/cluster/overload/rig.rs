//! The nodes that these tests overload, and the checks of their memory.

use std::env;

use support::cgroup::Cgroup;

use crate::client::encode;
use crate::cluster::{Cluster, Layout, Node, check_same_digests};
use crate::process::{peak_anonymous_memory, raise_open_files, variable};

pub struct Rig {
    pub cluster: Cluster,
    pub megabytes: usize,
    options: String,
    /// One for each node, or none.
    cgroups: Vec<Cgroup>,
}

impl Rig {
    pub fn start(layout: Layout, nodes: u16, policy: &str) -> Self {
        raise_open_files();
        let megabytes = variable("MAYFLY_OVERLOAD_MEGABYTES").unwrap_or(256);
        let options =
            format!("{} --memory-limit {megabytes}mb --maxmemory-policy {policy}", layout.option());
        let cluster = Cluster::start_each(nodes, |_| options.clone());
        cluster.iter().for_each(Node::wait_for_level);
        let confine = |node: &Node| {
            let parent = env::var_os("MAYFLY_OVERLOAD_CGROUP")?;
            let cgroup = Cgroup::new(parent.as_ref(), megabytes as u64);
            cgroup.add(node.pid());
            Some(cgroup)
        };
        Self { cgroups: cluster.iter().filter_map(confine).collect(), cluster, megabytes, options }
    }

    /// Kills a node and starts it again, without waiting for it.
    pub fn replace(&mut self, position: usize) {
        self.check_peaks();
        self.cluster[position].kill();
        self.cluster.restart(position, &self.options);
        if let Some(cgroup) = self.cgroups.get(position) {
            cgroup.add(self.cluster[position].pid());
        }
    }

    /// Writes a tenth more than the cache has room for.
    pub fn fill_cache(&self) {
        let (mut client, value) = (self.cluster.client(0), vec![b'v'; 4000]);
        let mut field = |name| client.number::<usize>(name);
        let (bound, prefix) =
            (field("mem_bound").min(self.megabytes << 20), field("raft_commit_index"));
        for batch in 0..(bound + bound / 10).saturating_sub(field("used_memory")) / 400_000 {
            for key in 0..100 {
                let key = format!("cache:{prefix}:{batch}:{key}");
                client.send(&encode(&[b"SETEX", key.as_bytes(), b"3600", &value])).unwrap();
            }
            (0..100).for_each(|_| drop(client.receive().unwrap()));
        }
    }

    pub fn check_peaks(&self) {
        for node in self.cluster.iter() {
            let peak = peak_anonymous_memory(node.pid()) as usize >> 20;
            assert!(peak < self.megabytes, "{peak} MB: {}", node.log());
        }
    }

    pub fn check(&self) {
        check_same_digests(&self.cluster, &self.cluster.all());
        self.check_peaks();
    }
}
