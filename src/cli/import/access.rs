//! Checks that the nodes can connect to the source. They have their own routes and TLS settings, so
//! this process's connection proves nothing about theirs.

use super::cluster::Cluster;
use super::options::ImportTask;
use super::source::missing_rule;
use crate::cli::job::console::Console;
use crate::cli::job::links::Node;
use crate::cli::job::{Error, Result, random_id};
use crate::client::{Reply, encode};

enum Access {
    Works,
    Fails(String),
    Unknown(String),
}

/// Fails if a shard's leader cannot connect to all `addresses`. Other members get a warning, since
/// they need the source only after a failover.
pub(crate) fn check(
    target: &mut Cluster<'_>,
    shard: usize,
    addresses: &[&str],
    task: &ImportTask,
) -> Result {
    let console = target.console;
    let ask = |node: &mut Node| {
        let info = node.info()?;
        let leads = info.get("raft_leader_id") == info.get("raft_node_id");
        Ok((leads, probe(console, node, addresses, task)?))
    };
    let own = console.persist(|| target.at(shard, ask))?;
    let nodes = target.nodes(shard)?;
    let mut all = vec![own];
    for address in &nodes[1..] {
        let outcome = target.links.connect(address).and_then(|mut node| ask(&mut node));
        console.check_signals()?;
        all.push(outcome.unwrap_or_else(|why| (false, Access::Unknown(why.to_string()))));
    }
    // If this process cannot reach the leader, the given node stands in for it.
    let leader = all.iter().position(|(leads, _)| *leads).unwrap_or(0);
    let failure = |at: usize, why| format!("node {} cannot follow the source: {why}", nodes[at]);
    if let Access::Fails(why) = &all[leader].1 {
        let advice = "or add --scan to copy the data through this command";
        return Err(Error::Failed(format!("{}, {advice}", failure(leader, why))));
    }
    for (at, (_, access)) in all.iter().enumerate() {
        match access {
            Access::Works => {}
            Access::Fails(why) => console.say(format!("Warning: {}.", failure(at, why))),
            Access::Unknown(why) => {
                console.say(format!("Warning: cannot test a node's access to the source: {why}."));
            }
        }
    }
    Ok(())
}

fn probe(
    console: &Console<'_>,
    node: &mut Node,
    addresses: &[&str],
    task: &ImportTask,
) -> Result<Access> {
    let id = (random_id()? as u32).to_string();
    let arguments = [&["RAFT.PROBE", &id, &task.user, &task.password], addresses].concat();
    let request = [encode(&Vec::from_iter(arguments.iter().map(|it| it.as_bytes())))];
    let why = loop {
        match node.pipeline(0, &request)?.remove(0) {
            Reply::Nil => console.pause()?,
            Reply::Simple(_) => return Ok(Access::Works),
            Reply::Error(why) => return Ok(Access::Unknown(format!("{}: {why}", node.address))),
            Reply::Bulk(why) => break String::from_utf8_lossy(&why).into_owned(),
            _ => return Err(node.unexpected()),
        }
    };
    Ok(Access::Fails(match (task.tls.is_some(), node.setting("tls-replication")?.as_deref()) {
        _ if let Some(rule) = missing_rule(&why) => format!("{why}; give that user {rule}"),
        (true, Some("no")) => "it connects without TLS; set tls-ca-cert-file and tls-replication \
             yes on every node"
            .to_owned(),
        (false, Some("yes")) => format!("{why}; set tls-replication no on every node"),
        (true, _) if why.contains("TLS failed") => format!(
            "{why}; check the node's tls-ca-cert-file, tls-client-cert-file and tls-client-key-file"
        ),
        _ => format!("{why}; name the source by an address that the nodes can reach"),
    }))
}
