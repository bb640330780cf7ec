//! A cluster of level 3 is upgraded, and becomes the first of two shards with its data.

use rustix::process::Signal;

use crate::client::Value;
use crate::cluster::{Cluster, Layout};
use crate::fleet::Fleet;
use crate::process::{binary, run_tool};
use crate::{data, released};

#[test]
fn an_upgraded_cluster_becomes_the_first_shard() {
    let Some(program) = released::third() else { return };
    let mut fleet = Fleet::start(program, 3);
    data::write(&mut fleet.cluster.client(0));
    let mut client = fleet.cluster.client(0);
    assert_eq!([client.call("SELECT 3"), client.call("FLUSHDB")], [Value::ok(), Value::ok()]);
    let before = data::read_database_0(&mut fleet.cluster.client(0));
    let port = fleet.cluster.nodes[0].port;
    let tool = |line: &str| {
        run_tool(&binary(), &format!("shard {line} --yes --timeout 10 --address 127.0.0.1:{port}"))
    };

    for position in fleet.all() {
        let (success, text) = tool("enable first --wait 0.1");
        assert!(!success && text.contains("sharding needs level 4"), "{text}");
        fleet.end_and_start(position, Signal::TERM, &binary());
        fleet.cluster.nodes[position].wait_ready();
        fleet.cluster.wait_until_complete();
    }
    let (success, text) = tool("enable first");
    assert!(success, "{text}");
    assert_eq!(data::read_database_0(&mut fleet.cluster.client(1)), before);

    let second = Cluster::start_many(1, Layout::Folded, "");
    let (success, text) = tool(&format!("add second=127.0.0.1:{}", second.nodes[0].port));
    assert!(success, "{text}");
    data::check_shards([fleet.cluster.client(2), second.client(0)], &before);
}
