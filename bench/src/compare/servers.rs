//! Starts the servers of a comparison, and lists the targets to load.

use std::path::Path;

use mayfly::net::ring::Io;

use crate::client::Client;
use crate::replicated::{Replicated, await_replicas};
use crate::server::{
    Endpoint, Links, LocalCluster, RedisServer, leader_among, mayfly_binary, room_for, words,
};
use crate::tls::Certificates;

use super::{Against, CompareError, Options};

/// The servers of one comparison. Dropping it stops those that it started.
#[derive(Default)]
pub struct Servers {
    /// All targets but those of the cluster.
    fixed: Vec<Target>,
    alone: Vec<RedisServer>,
    replicated: Vec<Replicated>,
    cluster: Option<LocalCluster>,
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
    Node,
    /// A server given with `--target`.
    Running,
}

impl Target {
    /// Waits for replicas to catch up, so that their work is charged to this target and does not
    /// slow down the next one.
    pub fn settle(&self) -> Result<(), CompareError> {
        if let Kind::Rival(Against::Replicas | Against::Wait) = self.kind {
            await_replicas(self.endpoint.port)?;
        }
        Ok(())
    }
}

impl Servers {
    pub fn start(options: &Options) -> Result<Self, CompareError> {
        let certificates = options.tls.then(Certificates::new).transpose()?;
        let mut servers = Self { certificates, ..Self::default() };
        let room = room_for(options.clients.iter().copied().max().unwrap_or_default());
        for program in &options.server {
            servers.start_rivals(program, &room, options)?;
        }
        for (name, port) in &options.target {
            let endpoint = Endpoint::of_running(*port)?;
            let (name, pids) = (name.clone(), vec![endpoint.pid]);
            servers.fixed.push(Target { name, endpoint, pids, kind: Kind::Running });
        }
        if options.target.is_empty() {
            let mut arguments = room;
            // Older servers do not know the option.
            if options.io != Io::Auto.name() {
                arguments.extend(words(&format!("--io {}", options.io)));
            }
            let links = if options.tls_cluster { Links::Tls } else { Links::Plain };
            servers.cluster = Some(match &servers.certificates {
                Some(tls) => LocalCluster::start_with_tls(options.nodes, &arguments, tls, links)?,
                None => LocalCluster::start_program(&mayfly_binary()?, options.nodes, &arguments)?,
            });
        }
        Ok(servers)
    }

    fn start_rivals(
        &mut self,
        program: &str,
        arguments: &[String],
        options: &Options,
    ) -> Result<(), CompareError> {
        let file = Path::new(program).file_name().unwrap_or_default();
        let namesakes = options.server.iter().filter(|it| Path::new(it).ends_with(file)).count();
        let name = if namesakes > 1 { program.into() } else { file.to_string_lossy() };
        let mut add = |against, suffix: &str, endpoint, pids| {
            if options.against.contains(&against) {
                let name = format!("{name}{suffix}");
                self.fixed.push(Target { name, endpoint, pids, kind: Kind::Rival(against) });
            }
        };
        if options.against.contains(&Against::Alone) {
            let server = RedisServer::start_rival(program, arguments, self.certificates.as_ref())?;
            add(Against::Alone, "", server.endpoint, vec![server.endpoint.pid]);
            self.alone.push(server);
        }
        if options.against.iter().any(|against| *against != Against::Alone) {
            let group = Replicated::start(program, arguments, self.certificates.as_ref())?;
            add(Against::Replicas, ", 2 replicas", group.master.endpoint, group.pids());
            add(Against::Wait, ", 2 replicas, WAIT 1", group.master.endpoint, group.pids());
            self.replicated.push(group);
        }
        Ok(())
    }

    /// The targets, with the other servers first. Call this every round, since the leader can
    /// change.
    pub fn targets(&self) -> Result<Vec<Target>, CompareError> {
        let mut targets = self.fixed.clone();
        let Some(cluster) = &self.cluster else { return Ok(targets) };
        let pids: Vec<u32> = cluster.nodes.iter().map(|node| node.pid).collect();
        let ports: Vec<u16> = cluster.nodes.iter().map(|node| node.port).collect();
        let leader = leader_among(&ports)?;
        let find = |name: &str, wanted: &dyn Fn(u16) -> bool| {
            let endpoint = cluster.nodes.iter().find(|node| wanted(node.port))?;
            Some(Target {
                name: name.to_owned(),
                endpoint: *endpoint,
                pids: pids.clone(),
                kind: Kind::Node,
            })
        };
        targets.extend(find("mayfly, leader", &|port| port == leader));
        targets.extend(find("mayfly, follower", &|port| port != leader));
        Ok(targets)
    }

    /// The line of INFO that names the layout of the nodes.
    pub fn layout(&self) -> Result<Option<String>, CompareError> {
        let Some(cluster) = &self.cluster else { return Ok(None) };
        let info = Client::connect(cluster.nodes[0].port)?.info("everything")?;
        Ok(info.line_naming("layout").map(str::to_owned))
    }

    /// One version line for each target.
    pub fn versions(&self) -> Result<Vec<String>, CompareError> {
        let mut versions = Vec::new();
        for target in self.targets()? {
            let info = Client::connect(target.endpoint.port)?.info("server")?;
            let field = |name: &str| info.field(name).map(|version| format!("{name}:{version}"));
            let version =
                ["mayfly_version", "valkey_version", "redis_version"].into_iter().find_map(field);
            versions.push(format!("{} {}", target.name, version.unwrap_or_default()));
        }
        Ok(versions)
    }
}
