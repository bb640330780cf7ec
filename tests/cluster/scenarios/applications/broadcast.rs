//! A burst of small messages whose copies exceed a node's free memory. All subscribers keep
//! reading, so all get every message.

use std::net::Shutdown;
use std::thread;

use super::{Clients, Surge, value};
use crate::client::encode_line;
use crate::scenarios::connection::Connection;
use crate::scenarios::verdict::{Outcome, worst};

/// Each group of subscribers is read by one thread.
const GROUPS: usize = 10;

const MESSAGES: u64 = 1000;
const MESSAGE_BYTES: usize = 300;
const PIPELINE: usize = 250;

/// How much a subscriber reads before it is the next one's turn.
const TURN_BYTES: usize = 32 << 10;

pub fn run(clients: &mut Clients, surge: &Surge<'_>) -> Outcome {
    // Messages alternate between channels, since a node can share one buffer for a run on one.
    let channels = ["news", "sport"].map(|name| format!("{name}:{}", surge.number));
    let message = |at: u64| format!("{} {}", channels[at as usize % 2], value(at, MESSAGE_BYTES));
    let messages = || (0..MESSAGES).map(message);
    let commands: Vec<_> = messages().map(|it| format!("PUBLISH {it}")).collect();
    let expected =
        Vec::from_iter(messages().map(|it| encode_line(&format!("message {it}")))).concat();
    // Only the first surge has the full size, which takes seconds.
    let subscribers = if surge.number == 0 { 1000 } else { 100 };
    // TLS handshakes are slow in an unoptimised test.
    let subscribers = subscribers / if clients.endpoints.tls.is_some() { 4 } else { 1 };
    let mut groups = clients.crowd(GROUPS, subscribers / GROUPS)?;
    let subscribe = format!("SUBSCRIBE {}", channels.join(" "));
    groups.iter_mut().flatten().try_for_each(|it| it.send(&subscribe))?;
    for _ in &channels {
        groups.iter_mut().flatten().try_for_each(|it| it.receive().map(drop))?;
    }
    let sockets: Vec<_> =
        groups.iter().flatten().map(|it| it.socket().try_clone().unwrap()).collect();
    // On the subscribers' node, their output alone would slow it down.
    let publisher = clients.at((clients.home + 1) % clients.endpoints.ports.len())?;
    (surge.begin)();
    thread::scope(|scope| {
        let readers =
            Vec::from_iter(groups.iter_mut().map(|it| scope.spawn(|| read(it, &expected))));
        let published =
            commands.chunks(PIPELINE).try_for_each(|it| publisher.pipeline(it).map(drop));
        if published.is_err() {
            // The subscribers would wait for the rest.
            sockets.iter().for_each(|socket| _ = socket.shutdown(Shutdown::Both));
        }
        published.and(worst(readers.into_iter().map(|it| it.join().unwrap())))
    })
}

fn read(group: &mut [Connection], expected: &[u8]) -> Outcome {
    let mut parts = expected.chunks(TURN_BYTES);
    parts.try_for_each(|part| group.iter_mut().try_for_each(|it| it.expect_bytes(part)))
}
