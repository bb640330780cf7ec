//! Network namespaces that act as separate machines, each with its own address and ports. A bridge
//! in one more namespace connects them. They are isolated from the host's network.

use std::fs::File;
use std::io::Write;
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::process::{Command, Stdio};
use std::thread;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::client::Client;
use crate::process::unique_name;
use crate::skip;

pub struct Namespaces {
    name: String,
    /// The address of the first machine. Those of the others follow.
    first: Ipv4Addr,
    count: usize,
}

fn ip(arguments: &str) -> bool {
    let mut ip = Command::new("ip");
    let run = ip.args(arguments.split(' ')).stdout(Stdio::null()).stderr(Stdio::null());
    run.status().is_ok_and(|status| status.success())
}

impl Namespaces {
    /// Returns `None`, and reports a skip, if network namespaces are not available.
    pub fn new(first: Ipv4Addr, count: usize) -> Option<Self> {
        let places = Self { name: unique_name("mayfly"), first, count };
        let hub = places.hub();
        if !ip(&format!("netns add {hub}")) {
            skip::report("network namespaces need root and iproute2");
            return None;
        }
        for command in ["link set lo up", "link add br0 type bridge", "link set br0 up"] {
            assert!(ip(&format!("-n {hub} {command}")), "{command}");
        }
        assert!(ip(&format!("-n {hub} address add {}/24 dev br0", places.hub_address())));
        (0..count).for_each(|place| places.add(place));
        Some(places)
    }

    /// The namespace of the bridge, from which all machines can be reached.
    pub fn hub(&self) -> String {
        format!("{}-hub", self.name)
    }

    pub fn hub_address(&self) -> String {
        let [a, b, c, _] = self.first.octets();
        Ipv4Addr::new(a, b, c, 254).to_string()
    }

    pub fn name(&self, place: usize) -> String {
        format!("{}-{place}", self.name)
    }

    pub fn address(&self, place: usize) -> String {
        let [a, b, c, d] = self.first.octets();
        Ipv4Addr::new(a, b, c, d + place as u8).to_string()
    }

    fn add(&self, place: usize) {
        let (hub, name, address) = (self.hub(), self.name(place), self.address(place));
        for command in [
            format!("netns add {name}"),
            format!("-n {name} link set lo up"),
            format!("-n {hub} link add v{place} type veth peer name eth0 netns {name}"),
            format!("-n {hub} link set v{place} master br0 up"),
            // Disable segmentation offload, or a large write would arrive as one packet, unlike on
            // a real network.
            format!("-n {name} link set eth0 gso_max_segs 1"),
            format!("-n {name} address add {address}/24 dev eth0"),
            format!("-n {name} link set eth0 up"),
        ] {
            assert!(ip(&command), "ip {command}");
        }
    }

    /// Moves the calling thread into the hub, with the threads and processes that it starts later.
    pub fn enter_hub(&self) {
        let hub = File::open(format!("/run/netns/{}", self.hub())).unwrap();
        move_into_link_name_space(hub.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
    }

    /// Connects from the hub.
    pub fn try_client(&self, place: usize, port: u16) -> Option<Client> {
        let connect = || {
            self.enter_hub();
            Client::try_connect_to((self.address(place), port)).ok()
        };
        // The namespace changes for the calling thread only, so this needs a thread of its own.
        thread::scope(|scope| scope.spawn(connect).join().unwrap())
    }

    /// Limits the bandwidth to a machine, for example to `2mbit`.
    pub fn limit_inbound(&self, place: usize, rate: &str) {
        let tc =
            format!("tc qdisc replace dev v{place} root tbf rate {rate} burst 64kb limit 64kb");
        assert!(ip(&format!("netns exec {} {tc}", self.hub())), "{tc}");
    }

    /// Loads nftables rules on a machine.
    pub fn filter(&self, place: usize, rules: &str) {
        let mut nft = Command::new("ip");
        nft.args(["netns", "exec", &self.name(place), "nft", "-f", "-"]).stdin(Stdio::piped());
        let mut nft = nft.spawn().unwrap();
        nft.stdin.take().unwrap().write_all(rules.as_bytes()).unwrap();
        assert!(nft.wait().unwrap().success(), "{rules}");
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        (0..self.count).for_each(|place| _ = ip(&format!("netns del {}", self.name(place))));
        ip(&format!("netns del {}", self.hub()));
    }
}
