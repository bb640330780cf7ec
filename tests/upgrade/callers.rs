//! A node with a password and no list of peers, among members that cannot prove that they know it.

use std::net::Ipv4Addr;

use support::namespaces::Namespaces;

use crate::client::{Client, Value};
use crate::process::{Process, binary, run_tool};
use crate::wait::{self, LONG};
use crate::{permit, releases};

const PORT: u16 = 21_000;
const LAST_WITHOUT_PROOF: usize = 8;

#[test]
fn a_node_with_init_rejoins_once_another_member_is_upgraded() {
    let _permit = permit::light();
    let Some(old) = releases::of_level(LAST_WITHOUT_PROOF) else { return };
    let Some(places) = Namespaces::new(Ipv4Addr::new(10, 93, 0, 1), 3) else { return };
    let command = |program: &str, place: usize| {
        let join = format!("--join {}:{PORT}", places.address(0));
        format!(
            "netns exec {} {program} node --layout folded --bind {} --port {PORT} \
             --requirepass pw {}",
            places.name(place),
            places.address(place),
            if place == 0 { "--init" } else { &join },
        )
    };
    let start = |program: &str, place: usize| -> (Process, Client) {
        let process = Process::start("ip", &command(program, place));
        let mut client = wait::until("the node", LONG, || places.try_client(place, PORT));
        assert_eq!(client.call("AUTH pw"), Value::ok());
        client.wait_for_reply("RAFT.WAIT_READY 1000", &Value::ok());
        (process, client)
    };
    let dry_run = || run_tool("ip", &format!("{} --dry-run", command(&binary(), 0)));
    let mut nodes = [0, 1, 2].map(|place| start(&old, place));
    assert_eq!(nodes[0].1.call("SET k v"), Value::ok());

    let (success, text) = dry_run();
    assert!(!success && text.contains("Upgrade another node first"), "{text}");
    nodes[1].0.stop();
    nodes[1] = start(&binary(), 1);
    let (success, text) = dry_run();
    assert!(success, "{text}");
    nodes[0].0.stop();
    nodes[0] = start(&binary(), 0);
    assert_eq!(nodes[0].1.call("GET k"), Value::bulk("v"));
}
