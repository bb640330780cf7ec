//! Nodes that announce host names are replaced at new addresses, and DNS never finds out.
//!
//! Needs root and `ip`; without them the test is skipped.

use std::net::Ipv4Addr;

use support::scratch::Scratch;

use crate::client::{Client, Value};
use crate::namespaces::Namespaces;
use crate::permit;
use crate::process::{Process, binary, run_tool};
use crate::wait::{self, LONG};

const PORT: u16 = 21_000;

const NAMES: [&str; 3] = ["a.test", "b.test", "c.test"];

/// Three nodes. Their names always resolve to the first three of six machines.
struct Pods {
    /// The machine and the process of each node.
    nodes: Vec<(usize, Process)>,
    places: Namespaces,
    /// Runs a command with the test's own `/etc/hosts`.
    folder: Scratch,
}

impl Pods {
    fn start() -> Option<Self> {
        let places = Namespaces::new(Ipv4Addr::new(10, 91, 0, 1), 2 * NAMES.len())?;
        let folder = Scratch::folder("stale-dns");
        let line = |node: usize| format!("{} {}\n", places.address(node), NAMES[node]);
        let hosts = folder.write("hosts", &[0, 1, 2].map(line).concat());
        // `ip netns exec` gives the command a mount namespace of its own.
        let text = format!("mount --bind {hosts} /etc/hosts && exec \"$@\"\n");
        folder.write("run", &text);
        let mut pods = Self { nodes: Vec::new(), places, folder };
        pods.nodes = (0..3).map(|node| (node, pods.spawn(node, node, ""))).collect();
        pods.wait_until_linked();
        Some(pods)
    }

    fn spawn(&self, node: usize, place: usize, options: &str) -> Process {
        let line = format!(
            "netns exec {} sh {}/run {} node --bind 0.0.0.0 --port {PORT} --announce-address {} \
             --peers {} --cluster-secret 0123456789abcdef --requirepass word {options}",
            self.places.name(place),
            self.folder,
            binary(),
            NAMES[node],
            NAMES.map(|name| format!("{name}:{PORT}")).join(","),
        );
        Process::start("ip", line.trim())
    }

    /// Stops a node and starts it on a new machine. Its old address drops all packets.
    fn replace(&mut self, node: usize, options: &str) {
        for node in 0..3 {
            // The new node needs a snapshot, over a link that the leader dials.
            assert_eq!(self.client(node).call("RAFT.DEBUG COMPACT"), Value::ok());
        }
        let (place, process) = &mut self.nodes[node];
        process.stop();
        assert!(run_tool("ip", &format!("-n {} link set eth0 down", self.places.name(*place))).0);
        self.nodes[node] = (node + 3, self.spawn(node, node + 3, options));
        self.wait_until_linked();
    }

    fn client(&self, node: usize) -> Client {
        let connect = || self.places.try_client(self.nodes[node].0, PORT);
        let mut client = wait::until("a node", LONG, connect);
        assert_eq!(client.call("AUTH word"), Value::ok());
        client
    }

    fn wait_until_linked(&self) {
        for (node, name) in NAMES.iter().enumerate() {
            let mut client = self.client(node);
            assert_eq!(client.call("RAFT.WAIT_READY 25000"), Value::ok(), "{name}");
            wait::until_true("direct links to both other voters", LONG, || {
                let info = client.call("INFO raft").text();
                info.contains("raft_num_nodes:3") && info.matches("state=connected").count() == 2
            });
        }
    }

    fn make_leader(&self, node: usize) {
        let mut client = self.client(node);
        let transfer = format!("RAFT.TRANSFER_LEADER {}", client.info("raft_node_id").unwrap());
        wait::until_true("the new leader", LONG, || {
            client.call(&transfer);
            client.info("raft_role").as_deref() == Some("leader")
        });
    }
}

#[test]
fn replaced_nodes_join_and_link_up_although_their_names_are_stale() {
    let _permit = permit::light();
    let Some(mut pods) = Pods::start() else { return };
    assert_eq!(pods.client(0).call("SET k v"), Value::ok());
    pods.replace(0, "");
    // The next node finds the leader's name stale, and only the last name correct.
    pods.make_leader(0);
    pods.replace(1, "");
    // The last node finds all names stale.
    let seed = pods.places.address(pods.nodes[1].0);
    pods.replace(2, &format!("--seeds {seed}:{PORT}"));
    for node in 0..3 {
        assert_eq!(pods.client(node).call("GET k"), Value::bulk("v"));
        // A follower forwards the command to the leader's client port.
        pods.make_leader(node);
    }
}
