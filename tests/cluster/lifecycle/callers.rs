//! Whom a node without a cluster trusts with its password. Needs root and `ip`.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};

use mayfly::level::Level;
use mayfly::net::frame::{Hello, Purpose, encode_hello, encode_proof};

use crate::client::{Client, Value};
use crate::namespaces::Namespaces;
use crate::permit;
use crate::process::{PEER_PORT_OFFSET, Process, binary};
use crate::wait::{self, LONG};

const PORT: u16 = 21_000;

fn start(places: &Namespaces, place: usize, options: &str) -> (Process, Client) {
    let address = places.address(place);
    let node = format!("node --layout folded --bind {address} --port {PORT} --requirepass pw");
    let command = format!("netns exec {} {} {node} {options}", places.name(place), binary());
    let process = Process::start("ip", command.trim());
    let mut client = wait::until("the node", LONG, || places.try_client(place, PORT));
    assert_eq!(client.call("AUTH pw"), Value::ok());
    (process, client)
}

#[test]
fn a_node_without_a_list_rejoins_members_that_know_its_password() {
    let _permit = permit::light();
    let Some(places) = Namespaces::new(Ipv4Addr::new(10, 92, 0, 1), 3) else { return };
    let (mut first, mut client) = start(&places, 0, "");
    assert!(client.call("RAFT.CLUSTER INIT NOW").text().starts_with("OK"));
    let join = format!("--join {}:{PORT}", places.address(0));
    let _others = [1, 2].map(|place| start(&places, place, &join));
    client.wait_for("raft_num_voting_nodes", "3");
    assert_eq!(client.call("RAFT.WAIT_READY 25000"), Value::ok());
    assert_eq!(client.call("SET k v"), Value::ok());
    first.stop();
    let (_first, mut client) = start(&places, 0, "");
    client.wait_for_reply("GET k", &Value::bulk("v"));
}

#[test]
fn the_sender_of_a_hello_is_not_given_the_password() {
    let _permit = permit::light();
    let Some(places) = Namespaces::new(Ipv4Addr::new(10, 92, 0, 1), 2) else { return };
    places.enter_hub();
    for (place, level) in [(0, Level::LOWEST), (1, Level::HIGHEST)] {
        let (node, _client) = start(&places, place, "");
        let listener = TcpListener::bind((places.hub_address(), 0)).unwrap();
        let slot = listener.local_addr().unwrap().to_string();
        let (purpose, commands) = (Purpose::Consensus, 1);
        let hello = Hello { purpose, commands, cluster: 7, slot, boot: 3, member: 2, to: 1 };
        let mut link =
            TcpStream::connect((places.address(place), PORT + PEER_PORT_OFFSET)).unwrap();
        link.write_all(&encode_hello(&hello, level).head).unwrap();
        let is_challenged = link.read(&mut [0]).unwrap() > 0;
        assert_eq!(is_challenged, level == Level::HIGHEST);
        if is_challenged {
            link.write_all(&encode_proof(Some([0; 32])).head).unwrap();
        }
        wait::until_true("the reason", LONG, || node.complaints().contains("has not proved"));
        let mut received = Vec::new();
        listener.accept().unwrap().0.read_to_end(&mut received).unwrap();
        assert_eq!(received, b"");
    }
}
