//! Takes a backup with a release's own binary.

use std::fs;

use support::scratch::Scratch;
use support::shards::Router;

use super::contents::Contents;
use super::{BACKUP_COMMAND_LEVEL, RDB_LEVEL, payloads};
use crate::client::Value;
use crate::cluster::Node;
use crate::process::{addresses, ports, run_tool};
use crate::releases;
use crate::wait::{self, LONG};

pub fn record(contents: Contents, folder: &str) {
    let program = releases::of_level(contents.level).expect("the release's binary");
    let ports = ports(if contents.is_sharded { 2 } else { 1 });
    let nodes = start(&program, &ports);
    let mut client = Router::new(ports.clone(), None);
    contents.write(&mut client);
    contents.check(&mut client);
    if contents.level < RDB_LEVEL {
        return payloads::save(&mut nodes[0].client(), folder);
    }

    let saved = Scratch::folder("backup");
    let run = |program: &str, arguments: String| {
        let (success, text) = run_tool(program, &arguments);
        assert!(success, "{contents:?}: {text}");
    };
    if contents.level >= BACKUP_COMMAND_LEVEL {
        run(&program, format!("backup {} --address 127.0.0.1:{}", saved.0, ports[0]));
    } else {
        for (number, port) in (1..).zip(&ports) {
            run("redis-cli", format!("-p {port} --rdb {}/dump-{number}.rdb", saved.0));
        }
    }
    super::copy_backups(&saved.0, folder);
    assert_eq!(fs::read_dir(folder).unwrap().count(), ports.len());
}

/// Starts a single node, or a shard on each of several ports.
fn start(program: &str, ports: &[u16]) -> Vec<Node> {
    let launch = |(port, name): (&u16, &str)| {
        let mut node = Node::plan(*port, "--layout folded --init");
        if ports.len() > 1 {
            let seeds = addresses(ports);
            node.options += &format!(" --shard {name} --initial-shards a,b --shard-seeds {seeds}");
        }
        program.clone_into(&mut node.program);
        node.start();
        node
    };
    let nodes: Vec<_> = ports.iter().zip(["a", "b"]).map(launch).collect();
    for node in &nodes {
        node.client().wait_for_reply("PING", &Value::Simple("PONG".to_owned()));
        let is_raised = || node.info("raft_level") == node.info("raft_level_max");
        wait::until_true("the release's level", LONG, is_raised);
    }
    nodes
}
