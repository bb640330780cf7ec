//! A node that the cluster needs stays while its replacement copies the data, and no longer.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use support::proxy;

use crate::client::Value;
use crate::cluster::{Cluster, Layout, on_both_layouts};
use crate::process::{PEER_PORT_OFFSET, free_ports, unique_name};
use crate::wait::{self, LONG};

on_both_layouts!(the_last_nodes_stay_while_a_replacement_copies_the_data);

/// How long a node waits by default if no replacement comes.
const DEFAULT_WAIT: Duration = Duration::from_secs(8);

const KEYS: i64 = 200;
const VALUE_BYTES: usize = 100_000;

/// Three nodes with data, whose links take 40 s for a copy while `is_narrow` is set.
struct Site {
    nodes: Cluster,
    is_narrow: Arc<AtomicBool>,
    /// Where the nodes notify systemd.
    manager: UnixDatagram,
}

impl Site {
    fn start(options: &str) -> Self {
        let (mut nodes, proxies) = (Cluster::listed(3, options), free_ports(3));
        let (is_narrow, name) = (Arc::new(AtomicBool::new(false)), unique_name("manager"));
        let manager = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap());
        for (node, proxy) in nodes.iter_mut().zip(proxies..) {
            let is_narrow = Arc::clone(&is_narrow);
            proxy::forward(proxy, node.port + PEER_PORT_OFFSET, move |bytes| {
                if is_narrow.load(Relaxed) {
                    wait::rest(Duration::from_micros(2 * bytes.len() as u64));
                }
            });
            node.options += &format!(" --announce-address 127.0.0.1:{}@{proxy}", node.port);
            node.program = format!("env NOTIFY_SOCKET=@{name} {}", node.program);
        }
        nodes.start_all();
        let mut client = nodes.client(0);
        for key in 0..KEYS {
            let value = "v".repeat(VALUE_BYTES);
            assert_eq!(client.call(&format!("SET {key} {value}")), Value::ok());
        }
        nodes.wait_until_ready();
        for node in nodes.iter() {
            assert_eq!(node.client().call("RAFT.DEBUG COMPACT"), Value::ok());
        }
        let manager = manager.unwrap();
        manager.set_nonblocking(true).unwrap();
        Self { nodes, is_narrow, manager }
    }

    /// Replaces a follower over the narrow links, and stops the others once its copy has begun.
    fn stop_during_copy(&mut self) -> Vec<usize> {
        let first = self.nodes.followers()[0];
        self.nodes[first].stop();
        self.is_narrow.store(true, Relaxed);
        self.nodes[first].start();
        self.nodes[first].wait_for_log("receiving a snapshot");
        let others = self.nodes.others(&[first]);
        others.iter().for_each(|position| self.nodes[*position].signal(Signal::TERM));
        others
    }

    /// The number of new requests to extend the stop timeout.
    fn extensions(&self) -> usize {
        let mut notice = [0; 256];
        let next = || {
            let len = self.manager.recv(&mut notice).ok()?;
            Some(String::from_utf8_lossy(&notice[..len]).contains("EXTEND_TIMEOUT_USEC="))
        };
        std::iter::from_fn(next).filter(|it| *it).count()
    }
}

fn the_last_nodes_stay_while_a_replacement_copies_the_data(layout: Layout) {
    let mut site = Site::start(layout.option());
    let (mut old, began, mut extensions) = (site.stop_during_copy(), Instant::now(), 0);
    wait::until_true("the end of the usual wait", LONG, || {
        extensions += site.extensions();
        assert!(old.iter().all(|it| site.nodes[*it].is_running()), "a needed node has exited");
        began.elapsed() > DEFAULT_WAIT + Duration::from_secs(4)
    });
    assert!(extensions > 2, "{extensions}");
    site.is_narrow.store(false, Relaxed);
    while !old.is_empty() {
        let has_exited = || {
            site.extensions();
            old.iter().position(|it| !site.nodes[*it].is_running())
        };
        let exited = wait::until("the next exit", LONG, has_exited);
        let node = &mut site.nodes[old.remove(exited)];
        assert!(node.wait("its status").success());
        assert!(!node.log().contains("shutting down although"), "{}", node.log());
        node.start();
    }
    site.nodes.wait_until_ready();
    assert_eq!(site.nodes.client(0).call("DBSIZE"), Value::Integer(KEYS));
}

#[test]
fn a_configured_timeout_ends_the_wait_during_a_copy() {
    let mut site = Site::start("--layout folded --shutdown-timeout 3");
    let (old, began) = (site.stop_during_copy(), Instant::now());
    site.nodes[old[0]].wait_for_log("shutting down although");
    assert!(began.elapsed() < DEFAULT_WAIT, "{}", site.nodes[old[0]].log());
}

#[test]
fn writes_do_not_prolong_a_full_stop() {
    let mut nodes = Cluster::start(Layout::Folded);
    let (leader, followers) = (nodes.leader(), nodes.followers());
    let [first, second] = followers[..] else { panic!("{followers:?}") };
    nodes[first].stop();
    let (mut client, began) = (nodes.client(leader), Instant::now());
    nodes[second].signal(Signal::TERM);
    wait::until_true("the end of the wait", LONG, || {
        client.call("INCR n");
        nodes[second].log().contains("shutting down although")
    });
    let took = began.elapsed();
    assert!((DEFAULT_WAIT..2 * DEFAULT_WAIT).contains(&took), "{took:?}");
}
