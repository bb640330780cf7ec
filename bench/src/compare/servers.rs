//! Starts the servers of a comparison, and lists the targets to load.

use std::cell::Cell;
use std::thread;

use crate::client::{Client, SECRET};
use crate::cluster::{Cluster, await_highest_level};
use crate::error::Result;
use crate::floor::Floor;
use crate::peers::Peer;
use crate::replicated::{Replicated, await_replicas};
use crate::server::{Endpoint, RedisServer, mayfly_binary, room_for, words};
use crate::tls::Certificates;
use crate::work::Work;

use super::leases::Mode;
use super::redisraft::RedisRaft;
use super::{Against, Leases, Options, bullmq, leases};

/// The servers of one comparison. Dropping it stops those that it started.
#[derive(Default)]
pub struct Servers {
    /// All targets but those of the cluster.
    fixed: Vec<Target>,
    alone: Vec<RedisServer>,
    replicated: Vec<Replicated>,
    floor: Option<Floor>,
    redisraft: Option<RedisRaft>,
    cluster: Option<Cluster>,
    /// A second cluster with the split layout, unless the first has it.
    split: Option<Cluster>,
    modes: Vec<Mode>,
    /// Leases on all nodes are also measured for workloads that mostly write.
    always_leases: bool,
    mode: Cell<Mode>,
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
    RedisRaft,
    Node(Mode),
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
        if let Some(module) = &options.redisraft {
            let program = &rivals[0].program;
            let group = servers.redisraft.insert(RedisRaft::start(program, module, &room)?);
            let (name, endpoint, pids) = ("redisraft".to_owned(), group.leader(), group.pids());
            servers.fixed.push(Target { name, endpoint, pids, kind: Kind::RedisRaft });
        }
        for (name, port) in &options.target {
            let endpoint = Endpoint::of_running(*port)?;
            let (name, pids) = (name.clone(), vec![endpoint.pid]);
            servers.fixed.push(Target { name, endpoint, pids, kind: Kind::Running });
        }
        if options.target.is_empty() {
            let mut arguments = [room, words(&options.io_option())].concat();
            if options.secure {
                arguments
                    .extend(words(&format!("--requirepass {SECRET} --cluster-secret {SECRET}")));
            }
            let links = options.tls_cluster;
            servers.cluster = Some(match &servers.certificates {
                Some(tls) => Cluster::start_with_tls(options.nodes, &arguments, tls, links)?,
                None => Cluster::local(&mayfly_binary()?, options.nodes, &arguments)?,
            });
            let ports = servers.node_ports();
            await_highest_level(&ports)?;
            servers.modes = leases::modes(ports[0], options.leases)?;
            servers.always_leases = options.leases == Leases::All;
            let is_folded = servers.layout()?.is_some_and(|cores| !cores.contains(", "));
            if options.against().contains(&Against::Split) && is_folded && !options.tls {
                let arguments = [arguments, words("--layout split")].concat();
                let split = Cluster::local(&mayfly_binary()?, options.nodes, &arguments)?;
                await_highest_level(&servers.split.insert(split).ports())?;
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
            // The load generator needs the other half of the CPUs.
            let threads = (thread::available_parallelism().map_or(1, usize::from) / 2).min(8);
            let valkey = rivals.iter().find(|it| it.name.starts_with("valkey") && threads >= 2);
            if let Some(Peer { name, program }) = valkey {
                let arguments = [arguments, &words(&format!("--io-threads {threads}"))].concat();
                let server = RedisServer::start_rival(program, &arguments, tls)?;
                let name = format!("{name}, {threads} I/O threads");
                add(Against::Alone, name, server.endpoint, vec![server.endpoint.pid]);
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
        if is_wanted(Against::Floor) && !options.secure {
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
        // RedisRaft has no streams, which BullMQ needs.
        targets.retain(|target| target.kind != Kind::RedisRaft || work.test() != bullmq::TEST);
        if let Some(split) = &self.split {
            targets.push(Target {
                name: Mode::No.name("leader, split"),
                endpoint: split.roles()?.0,
                pids: split.endpoints().iter().map(|node| node.pid).collect(),
                kind: Kind::Rival(Against::Split),
            });
        }
        let Some(cluster) = &self.cluster else { return Ok(targets) };
        let leader = cluster.roles()?.0.port;
        let with_leases = self.always_leases || work.mostly_reads();
        for &mode in self.modes.iter().filter(|it| with_leases || **it != Mode::Yes) {
            for (role, is_leader) in [("leader", true), ("follower", false)] {
                let node = self.nodes().into_iter().find(|node| (node.port == leader) == is_leader);
                targets.extend(node.map(|endpoint| Target {
                    name: mode.name(role),
                    endpoint,
                    pids: self.nodes().iter().map(|node| node.pid).collect(),
                    kind: Kind::Node(mode),
                }));
            }
        }
        Ok(targets)
    }

    /// Switches to the leases with which `target` is measured.
    pub fn select(&self, target: &Target) -> Result<()> {
        match target.kind {
            Kind::Node(mode) if self.mode.replace(mode) != mode => {
                leases::switch(&self.node_ports(), mode)
            }
            _ => Ok(()),
        }
    }

    /// Waits for replicas and followers to catch up, so that their work is charged to this target
    /// and does not slow down the next one.
    pub fn settle(&self, target: &Target) -> Result<()> {
        match target.kind {
            Kind::Rival(Against::Replicas | Against::Wait) => await_replicas(target.endpoint.port)?,
            Kind::Node(_) | Kind::Rival(Against::Split) => {
                // A linearizable read waits until its node has applied all completed writes.
                for port in self.cluster.iter().chain(&self.split).flat_map(Cluster::ports) {
                    Client::connect(port)?.call(&["DBSIZE"])?;
                }
            }
            Kind::RedisRaft => self.redisraft.iter().try_for_each(RedisRaft::settle)?,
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

/// The product and version of the server at `port`, such as `valkey 9.1.0`.
pub fn version(port: u16) -> Result<String> {
    let info = Client::connect(port)?.info("server")?;
    let of = |name| Some(format!("{name} {}", info.field(&format!("{name}_version"))?));
    Ok(["mayfly", "valkey", "redis"].into_iter().find_map(of).unwrap_or_default())
}
