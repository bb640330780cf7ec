//! A Redis or Valkey Cluster with three primaries.

use std::path::Path;

use crate::client::Value;
use crate::node::Node;
use crate::process::{ports, run_tool};
use crate::scratch::Scratch;
use crate::servers;
use crate::shards::Router;
use crate::wait::{self, LONG};

/// The slots of each primary at the start.
const SLOTS: [&str; 3] = ["0 5460", "5461 10922", "10923 16383"];

pub struct RedisCluster {
    /// The primaries, and then the replicas.
    pub nodes: Vec<Node>,
    program: String,
    _folder: Scratch,
}

impl RedisCluster {
    /// Starts the primaries, and a replica for each of the first `replicas` of them.
    pub fn start(program: &str, replicas: u16) -> Self {
        let folder = Scratch::folder("redis-cluster");
        let start = |port| {
            let options = format!(
                "--dir {folder} --dbfilename {port}.rdb --cluster-enabled yes \
                 --cluster-config-file {port}.conf --cluster-node-timeout 60000 \
                 --enable-debug-command yes"
            );
            servers::start(program, port, &options)
        };
        let nodes: Vec<_> = ports(3 + replicas).into_iter().map(start).collect();
        let send = |node: &Node, command: String| {
            assert_eq!(node.client().call(&command), Value::ok(), "{command}");
        };
        for (position, node) in nodes.iter().enumerate() {
            send(node, format!("CLUSTER SET-CONFIG-EPOCH {}", position + 1));
            if let Some(slots) = SLOTS.get(position) {
                send(node, format!("CLUSTER ADDSLOTSRANGE {slots}"));
            }
            for other in &nodes[..position] {
                send(node, format!("CLUSTER MEET 127.0.0.1 {}", other.port));
            }
        }
        let cluster = Self { nodes, program: program.to_owned(), _folder: folder };
        for (primary, replica) in cluster.nodes[3..].iter().enumerate() {
            let command = format!("CLUSTER REPLICATE {}", cluster.id(primary));
            replica.client().wait_for_reply(&command, &Value::ok());
            replica.wait_for("master_link_status", "up");
        }
        for node in &cluster.nodes {
            wait::until_true("a complete Redis Cluster", LONG, || {
                node.client().call("CLUSTER INFO").text().contains("cluster_state:ok")
                    && node.client().call("CLUSTER NODES").text().matches("slave").count()
                        == usize::from(replicas)
            });
        }
        cluster
    }

    pub fn id(&self, position: usize) -> String {
        self.nodes[position].client().call("CLUSTER MYID").text()
    }

    pub fn address(&self, position: usize) -> String {
        format!("127.0.0.1:{}", self.nodes[position].port)
    }

    pub fn client(&self) -> Router {
        Router::new(self.nodes.iter().map(|node| node.port).collect(), None)
    }

    /// Runs the server's own redis-cli or valkey-cli, which must succeed.
    pub fn cli(&self, arguments: &str) {
        let server = Path::new(&self.program);
        let name = server.file_name().unwrap().to_str().unwrap().replace("server", "cli");
        let (success, output) = run_tool(server.with_file_name(name).to_str().unwrap(), arguments);
        assert!(success, "{output}");
    }
}
