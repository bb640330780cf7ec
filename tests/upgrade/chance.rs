//! Sends the differential test's random commands to all nodes of a cluster.

use crate::client::{Client, encode};
use crate::generate::{CONNECTIONS, Generator, SUBSCRIBERS, Step, is_resp3};
use crate::grammar::{self, Family};

/// Commands that are sent before their replies are read.
const BATCH_MAX: usize = 200;

/// Every family, with the commands of all versions of Redis.
pub fn families() -> Vec<Family> {
    grammar::read(grammar::TEXT).unwrap()
}

/// Sends a sequence, each connection to one of `ports`. Replies may be errors, since only the
/// effect of the commands counts.
pub fn run(ports: &[u16], generator: &Generator<'_>, seed: u64, count: usize) {
    let mut clients: Vec<Client> =
        (0..CONNECTIONS).map(|at| Client::connect(ports[at % ports.len()])).collect();
    for (at, client) in clients.iter_mut().enumerate().filter(|(at, _)| is_resp3(*at)) {
        client.try_call("HELLO 3").unwrap_or_else(|error| panic!("client {at}: {error}"));
    }
    // Skip commands that block or have no reply of their own.
    let is_answered = |step: &Step| !step.blocks && !SUBSCRIBERS.contains(&step.connection);
    let steps: Vec<Step> =
        generator.sequence(seed, count).into_iter().filter(is_answered).collect();
    let is_same = |one: &Step, next: &Step| one.connection == next.connection;
    for batch in steps.chunk_by(is_same).flat_map(|steps| steps.chunks(BATCH_MAX)) {
        let client = &mut clients[batch[0].connection];
        let bytes = batch
            .iter()
            .flat_map(|step| encode(&step.words.iter().map(Vec::as_slice).collect::<Vec<_>>()));
        client.send(&bytes.collect::<Vec<_>>()).unwrap();
        for step in batch {
            let reply = client.receive();
            reply.unwrap_or_else(|error| panic!("seed {seed}: {error} after {:?}", step.name()));
        }
    }
}
