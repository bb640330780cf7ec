//! Several shards, each a [`Cluster`], and a client that follows their redirects.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::io;

use crate::client::{Client, Value, encode};
use crate::cluster::{Cluster, Node};
use crate::process::{addresses, ports};
use crate::wait::{self, LONG};

const SLOT_COUNT: usize = 16384;

/// A node is always started with the same command line: `--peers`, and the initial shards as seeds.
pub struct Shards {
    /// The shard at each position is named [`Shards::name`].
    pub shards: Vec<Cluster>,
    /// The options of nodes that are started from now on. With `--requirepass` among them, the
    /// fixture's clients log in with that password.
    pub options: String,
    /// Their seeds: by default, all nodes of the initial shards.
    pub seeds: Vec<u16>,
    /// The ports of each initial shard.
    initial: Vec<Vec<u16>>,
}

impl Shards {
    /// Starts shards that divide the slots evenly, and waits until they are ready.
    pub fn start(shards: usize, nodes: u16) -> Self {
        Self::start_with(shards, nodes, "")
    }

    pub fn start_with(shards: usize, nodes: u16, options: &str) -> Self {
        let mut all = Self::plan(shards, nodes, options);
        (0..shards).for_each(|_| all.start_next());
        all.wait_until_ready();
        all
    }

    /// Reserves the ports of the initial shards, which [`Shards::start_next`] starts.
    pub fn plan(shards: usize, nodes: u16, options: &str) -> Self {
        let initial: Vec<_> = (0..shards).map(|_| ports(nodes)).collect();
        Self { shards: Vec::new(), options: options.to_owned(), seeds: initial.concat(), initial }
    }

    pub fn start_next(&mut self) {
        let position = self.shards.len();
        self.shards.push(self.start_shard(position, &self.initial[position]));
    }

    pub fn name(position: usize) -> String {
        (position + 1).to_string()
    }

    /// Starts a shard without slots, waits until all know it, and returns its position.
    pub fn add(&mut self, nodes: u16) -> usize {
        let position = self.shards.len();
        self.shards.push(self.start_shard(position, &ports(nodes)));
        self.wait_until_ready();
        position
    }

    /// Kills a node if it is running, and starts it again. Does not wait for it.
    pub fn restart(&mut self, shard: usize, node: usize) {
        self.shards[shard].nodes[node].kill();
        self.shards[shard][node].options = self.node_options(shard, &self.ports(shard));
        self.shards[shard][node].spawn();
    }

    /// Sends SHUTDOWN, and waits until the node closes its connections.
    pub fn stop(&self, shard: usize, node: usize) {
        let mut client = self.direct(self.ports(shard)[node]);
        client.send_command("SHUTDOWN");
        client.read_to_end();
    }

    pub fn kill_shard(&mut self, shard: usize) {
        self.shards[shard].nodes.iter_mut().for_each(Node::kill);
    }

    /// Kills a shard if it is running, and starts it again without its data. Does not wait for it.
    pub fn restart_shard(&mut self, shard: usize) {
        self.kill_shard(shard);
        self.shards[shard] = self.start_shard(shard, &self.ports(shard));
    }

    /// Starts a cluster with the name and options of the shard at `position`.
    pub fn start_shard(&self, position: usize, ports: &[u16]) -> Cluster {
        Cluster::plan_at(ports, |_, ports| self.node_options(position, ports)).spawned()
    }

    fn node_options(&self, shard: usize, peers: &[u16]) -> String {
        let names: Vec<_> = (0..self.initial.len()).map(Self::name).collect();
        let layout = if self.options.contains("--layout") { "" } else { "--layout folded" };
        format!(
            "{layout} --peers {} --shard {} --shard-seeds {} --initial-shards {} {}",
            addresses(peers),
            Self::name(shard),
            addresses(&self.seeds),
            names.join(","),
            self.options
        )
    }

    pub fn ports(&self, shard: usize) -> Vec<u16> {
        self.shards[shard].ports()
    }

    /// Waits until every node is ready, knows the current process of every node, and can redirect
    /// to every initial shard. Precondition: all nodes are running.
    pub fn wait_until_ready(&self) {
        let ports: Vec<_> = (0..self.shards.len()).flat_map(|shard| self.ports(shard)).collect();
        let ready = |port: &u16| {
            let mut client = self.direct(*port);
            assert_eq!(client.call("RAFT.WAIT_READY 25000"), Value::ok(), "node at {port}");
            (client.info("run_id").unwrap(), client)
        };
        let (ids, mut clients): (Vec<_>, Vec<_>) = ports.iter().map(ready).unzip();
        let keys: Vec<_> = (0..self.initial.len()).map(|shard| self.key_in(shard)).collect();
        for client in &mut clients {
            wait::until_true("a node that knows all shards", LONG, || {
                let state = client.call("RAFT.SHARD STATE").text();
                let is_routed = |key| !is_temporary(&client.call(&format!("EXISTS {key}")));
                ids.iter().all(|id| state.contains(id)) && keys.iter().all(is_routed)
            });
        }
    }

    /// Moves the slot of `key` to another shard.
    pub fn migrate(&self, key: &str, source: usize, target: usize) {
        let [mut from, mut to] = [source, target].map(|shard| self.direct(self.ports(shard)[0]));
        let (id, slot) = (to.call("CLUSTER MYID").text(), slot_of(key));
        wait::until_true("the migration", LONG, || {
            // It is refused while it is running, and must be repeated if it fails.
            from.call(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}"));
            matches!(to.call(&format!("EXISTS {key}")), Value::Integer(_))
        });
    }

    /// Waits for a node's port, and logs in.
    pub fn connect(&self, port: u16) -> Client {
        wait::until("a node", LONG, || connect(port, self.password()).ok())
    }

    /// Like [`Shards::connect`], but the node does not forward to other shards.
    pub fn direct(&self, port: u16) -> Client {
        let mut client = self.connect(port);
        client.call("CLIENT CAPA shard");
        client
    }

    pub fn client(&self) -> Router {
        let ports = (0..self.shards.len()).flat_map(|shard| self.ports(shard)).collect();
        Router::new(ports, self.password())
    }

    fn password(&self) -> Option<&str> {
        self.options.split(' ').skip_while(|word| *word != "--requirepass").nth(1)
    }

    /// A key of the slots with which an initial shard starts.
    pub fn key_in(&self, shard: usize) -> String {
        let bound = |position: usize| (2 * position * SLOT_COUNT / self.initial.len()).div_ceil(2);
        let slots = bound(shard)..bound(shard + 1);
        let mut keys = (0..).map(|number| format!("key{number}"));
        keys.find(|key| slots.contains(&slot_of(key).into())).unwrap()
    }
}

/// A client of all shards. It asks the node that answered last, and follows its redirects.
pub struct Router {
    ports: Vec<u16>,
    password: Option<String>,
    /// The position in `ports` of the node to ask.
    current: usize,
    connections: HashMap<u16, Client>,
}

impl Router {
    pub fn new(ports: Vec<u16>, password: Option<&str>) -> Self {
        Self {
            ports,
            password: password.map(str::to_owned),
            current: 0,
            connections: HashMap::new(),
        }
    }

    /// Sends one command, split at spaces, until a node runs it. A command is repeated if its node
    /// dies, so it may then run twice.
    pub fn call(&mut self, command: &str) -> Value {
        self.call_argv(&command.split(' ').map(str::as_bytes).collect::<Vec<_>>())
    }

    pub fn call_argv(&mut self, words: &[&[u8]]) -> Value {
        let request = encode(words);
        wait::until("a shard that serves the command", LONG, || {
            // One redirect is usual, and needs no pause.
            self.attempt(&request).or_else(|| self.attempt(&request))
        })
    }

    fn attempt(&mut self, request: &[u8]) -> Option<Value> {
        match self.exchange(request) {
            Ok(Value::Error(text)) if text.starts_with("MOVED ") => {
                let port = text.rsplit(':').next().unwrap().parse().unwrap();
                self.current = self.ports.iter().position(|it| *it == port).unwrap_or_else(|| {
                    self.ports.push(port);
                    self.ports.len() - 1
                });
            }
            Ok(reply) if !is_temporary(&reply) => return Some(reply),
            _ => {
                self.connections.remove(&self.ports[self.current]);
                self.current = (self.current + 1) % self.ports.len();
            }
        }
        None
    }

    fn exchange(&mut self, request: &[u8]) -> io::Result<Value> {
        let port = self.ports[self.current];
        let client = match self.connections.entry(port) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(vacant) => vacant.insert(connect(port, self.password.as_deref())?),
        };
        client.send(request)?;
        client.receive()
    }
}

fn is_temporary(reply: &Value) -> bool {
    let codes = ["CLUSTERDOWN", "LOADING", "TRYAGAIN"];
    matches!(reply, Value::Error(text) if codes.iter().any(|code| text.starts_with(code)))
}

fn connect(port: u16, password: Option<&str>) -> io::Result<Client> {
    let mut client = Client::try_connect(port)?;
    if let Some(password) = password {
        client.try_call(&format!("AUTH {password}"))?;
    }
    Ok(client)
}

/// The hash slot of a key.
pub fn slot_of(key: &str) -> u16 {
    let tag = key.split_once('{').and_then(|(_, rest)| rest.split_once('}')).map(|(tag, _)| tag);
    let shift = |crc: u16, _| if crc >> 15 == 0 { crc << 1 } else { crc << 1 ^ 0x1021 };
    let bytes = tag.filter(|tag| !tag.is_empty()).unwrap_or(key).bytes();
    bytes.fold(0, |crc, byte| (0..8).fold(crc ^ u16::from(byte) << 8, shift)) % SLOT_COUNT as u16
}
