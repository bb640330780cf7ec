//! Starts the servers of a comparison, and lists the targets to load.

use std::cell::Cell;

use crate::client::Client;
use crate::cluster::{Cluster, await_highest_level};
use crate::error::Result;
use crate::floor::Floor;
use crate::peers::Peer;
use crate::replicated::{Replicated, await_replicas};
use crate::server::{Endpoint, RedisServer, mayfly_binary, room_for, words};
use crate::tls::Certificates;
use crate::work::Work;

use super::{Against, Leases, Options, leases};

/// The servers of one comparison. Dropping it stops those that it started.
#[derive(Default)]
pub struct Servers {
    /// All targets but those of the cluster.
    fixed: Vec<Target>,
    alone: Vec<RedisServer>,
    replicated: Vec<Replicated>,
    floor: Option<Floor>,
    cluster: Option<Cluster>,
    /// The workloads that are also measured with leases; `None` if there are none.
    leases: Option<Leases>,
    are_leases_on: Cell<bool>,
    pub certificates: Option<Certificates>,
}

/// An endpoint to send the load to.
#[derive(Clone, Debug)]
pub struct Target {
    pub name: String,
    pub endpoint: Endpoint,
    /// All processes of the server, including the one at the endpoint.
    pub pids: Vec<u32>,
    pub kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Rival(Against),
    Node {
        has_leases: bool,
    },
    /// A server given with `--target`.
    Running,
}

impl Servers {
    /// `clients` is the most connections that a workload opens.
    pub fn start(options: &Options, rivals: &[Peer], clients: u32) -> Result<Self> {
        let certificates = options.tls.then(Certificates::new).transpose()?;
        let mut servers = Self { certificates, ..Self::default() };
        let room = room_for(clients);
        servers.start_rivals(rivals, &room, options)?;
        for (name, port) in &options.target {
            let endpoint = Endpoint::of_running(*port)?;
            let (name, pids) = (name.clone(), vec![endpoint.pid]);
            servers.fixed.push(Target { name, endpoint, pids, kind: Kind::Running });
        }
        if options.target.is_empty() {
            let arguments = [room, words(&options.io_option())].concat();
            let links = options.tls_cluster;
            servers.cluster = Some(match &servers.certificates {
                Some(tls) => Cluster::start_with_tls(options.nodes, &arguments, tls, links)?,
                None => Cluster::local(&mayfly_binary()?, options.nodes, &arguments)?,
            });
            let ports = servers.node_ports();
            await_highest_level(&ports)?;
            if options.leases != Leases::None && leases::are_supported(ports[0])? {
                servers.leases = Some(options.leases);
            }
        }
        Ok(servers)
    }

    fn start_rivals(
        &mut self,
        rivals: &[Peer],
        arguments: &[String],
        options: &Options,
    ) -> Result<()> {
        let is_wanted = |against| options.against().contains(&against);
        let mut add = |against, name: String, endpoint, pids| {
            if is_wanted(against) {
                self.fixed.push(Target { name, endpoint, pids, kind: Kind::Rival(against) });
            }
        };
        let tls = self.certificates.as_ref();
        if is_wanted(Against::Alone) {
            for Peer { name, program } in rivals {
                let server = RedisServer::start_rival(program, arguments, tls)?;
                add(Against::Alone, name.clone(), server.endpoint, vec![server.endpoint.pid]);
                self.alone.push(server);
            }
        }
        if is_wanted(Against::Replicas) || is_wanted(Against::Wait) {
            // Of the default peers, only Redis runs with replicas.
            for Peer { name, program } in rivals.iter().take(options.server.len().max(1)) {
                let group = Replicated::start(program, arguments, tls)?;
                let (master, name) = (group.master.endpoint, format!("{name}, 2 replicas"));
                add(Against::Replicas, name.clone(), master, group.pids());
                add(Against::Wait, name + ", WAIT 1", master, group.pids());
                self.replicated.push(group);
            }
        }
        if is_wanted(Against::Floor) {
            let floor = Floor::start()?;
            add(Against::Floor, "floor".to_owned(), floor.leader, floor.pids());
            self.floor = Some(floor);
        }
        Ok(())
    }

    fn nodes(&self) -> Vec<Endpoint> {
        self.cluster.iter().flat_map(Cluster::endpoints).collect()
    }

    fn node_ports(&self) -> Vec<u16> {
        self.nodes().iter().map(|node| node.port).collect()
    }

    /// The targets that can run `work`, with the other servers first. Call this every round, since
    /// the leader can change.
    pub fn targets(&self, work: &Work) -> Result<Vec<Target>> {
        let mut targets = self.fixed.clone();
        if work.is_tls || work.load.test.as_deref() != Some("set") {
            targets.retain(|target| target.kind != Kind::Rival(Against::Floor));
        }
        let Some(cluster) = &self.cluster else { return Ok(targets) };
        let leader = cluster.roles()?.0.port;
        let with_leases = self.leases.is_some_and(|it| it == Leases::All || work.mostly_reads());
        for &has_leases in if with_leases { &[false, true][..] } else { &[false] } {
            for (role, is_leader) in [("leader", true), ("follower", false)] {
                let node = self.nodes().into_iter().find(|node| (node.port == leader) == is_leader);
                targets.extend(node.map(|endpoint| Target {
                    name: node_name(role, has_leases),
                    endpoint,
                    pids: self.nodes().iter().map(|node| node.pid).collect(),
                    kind: Kind::Node { has_leases },
                }));
            }
        }
        Ok(targets)
    }

    /// Switches leases on if `target` is measured with them, and off otherwise.
    pub fn select(&self, target: &Target) -> Result<()> {
        let is_on = target.kind == Kind::Node { has_leases: true };
        if self.are_leases_on.replace(is_on) != is_on {
            leases::switch(&self.node_ports(), is_on)?;
        }
        Ok(())
    }

    /// Waits for replicas and followers to catch up, so that their work is charged to this target
    /// and does not slow down the next one.
    pub fn settle(&self, target: &Target) -> Result<()> {
        match target.kind {
            Kind::Rival(Against::Replicas | Against::Wait) => await_replicas(target.endpoint.port)?,
            Kind::Node { .. } => {
                // A linearizable read waits until its node has applied all completed writes.
                for port in self.node_ports() {
                    Client::connect(port)?.call(&["DBSIZE"])?;
                }
            }
            Kind::Rival(Against::Alone | Against::Floor) | Kind::Running => {}
        }
        Ok(())
    }

    /// The line of INFO that names the layout of the nodes.
    pub fn layout(&self) -> Result<Option<String>> {
        let Some(cluster) = &self.cluster else { return Ok(None) };
        let info = Client::connect(cluster.ports()[0])?.info("everything")?;
        Ok(info.line_naming("layout").map(str::to_owned))
    }

    /// The distinct versions of the servers.
    pub fn versions(&self) -> Result<Vec<String>> {
        let stores = self.fixed.iter().filter(|it| it.kind != Kind::Rival(Against::Floor));
        let mut versions = Vec::new();
        for endpoint in stores.map(|target| target.endpoint).chain(self.nodes()) {
            let version = version(endpoint.port)?;
            if !versions.contains(&version) {
                versions.push(version);
            }
        }
        Ok(versions)
    }
}

pub fn node_name(role: &str, has_leases: bool) -> String {
    format!("mayfly, {role}{}", if has_leases { ", leases" } else { "" })
}

/// The product and version of the server at `port`, such as `valkey 9.1.0`.
pub fn version(port: u16) -> Result<String> {
    let info = Client::connect(port)?.info("server")?;
    let of = |name| Some(format!("{name} {}", info.field(&format!("{name}_version"))?));
    Ok(["mayfly", "valkey", "redis"].into_iter().find_map(of).unwrap_or_default())
}
