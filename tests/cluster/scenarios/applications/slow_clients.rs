//! Clients on slow links, whose transfers together exceed a node's memory for clients. They keep
//! their connections, and only they wait.
//!
//! That is checked by order: the links stay slow until a fast client has been served by every node,
//! which must happen before the first slow transfer ends.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread;
use std::time::{Duration, Instant};

use super::{Clients, Surge, value};
use crate::client::{encode, encode_line};
use crate::scenarios::connection::Connection;
use crate::scenarios::verdict::{Failure, Outcome, promise, worst};
use crate::wait;
use crate::writers::SetOnDrop;

const CLIENTS: usize = 30;

/// A slow link carries 1 Mbit/s, so a whole transfer would take half a minute.
const TRANSFER_BYTES: usize = 4_000_000;
const STEP_BYTES: usize = 16 << 10;
const STEP: Duration = Duration::from_millis(125);

/// How long the links stay slow for an event that is still going on.
const LINGER_STEPS: usize = 32;

#[derive(Default)]
struct Links {
    are_fast: AtomicBool,
    /// The transfers that have ended at the slow rate.
    finished: AtomicUsize,
}

impl Links {
    /// Transfers bytes for as long as the links are slow, and returns the rest.
    fn trickle<'a>(
        &self,
        mut bytes: &'a [u8],
        mut transfer: impl FnMut(&[u8]) -> Outcome,
    ) -> Outcome<&'a [u8]> {
        while !self.are_fast.load(SeqCst) {
            let Some(step) = bytes.split_off(..STEP_BYTES) else {
                self.finished.fetch_add(1, SeqCst);
                break;
            };
            transfer(step)?;
            wait::rest(STEP);
        }
        Ok(bytes)
    }
}

pub fn read(clients: &mut Clients, surge: &Surge<'_>) -> Outcome {
    let items: Vec<_> = (0..TRANSFER_BYTES as u64 / 1000).map(|it| value(it, 1000)).collect();
    if surge.number == 0 {
        for part in items.chunks(500) {
            clients.home()?.call(&format!("RPUSH catalog {}", part.join(" ")))?;
        }
    }
    let reply = encode(&items.iter().map(String::as_bytes).collect::<Vec<_>>());
    overtake(clients, surge, |_, mut reader, links| {
        reader.send("LRANGE catalog 0 -1")?;
        let rest = links.trickle(&reply, |step| reader.expect_bytes(step))?;
        reader.expect_bytes(rest)
    })
}

pub fn upload(clients: &mut Clients, surge: &Surge<'_>) -> Outcome {
    let content = value(surge.number, TRANSFER_BYTES);
    let request = encode_line(&format!("SET report {content}"));
    overtake(clients, surge, |position, mut uploader, links| {
        let rest = links.trickle(&request, |step| uploader.send_bytes(step))?;
        // Most cancel their uploads, which must free the memory for the others.
        if position % 10 == 9 {
            uploader.send_bytes(rest)?;
            uploader.expect_bytes(b"+OK\r\n")?;
        }
        Ok(())
    })?;
    let stored = clients.any()?.call("GET report")?;
    promise!(stored.is_null() || stored.is_text(&content), "the upload is stored as {stored:?}");
    Ok(())
}

fn overtake(
    clients: &mut Clients,
    surge: &Surge<'_>,
    transfer: impl Fn(usize, Connection, &Links) -> Outcome + Sync,
) -> Outcome {
    let (slow, links, transfer) = (clients.crowd(CLIENTS, 1)?, &Links::default(), &transfer);
    let endpoints = clients.endpoints.clone();
    let mark = endpoints.flood.mark();
    let excuse = |failure: Failure| failure.displaced_if(endpoints.flood.was_active_since(mark));
    thread::scope(|scope| {
        let speed_up = SetOnDrop(&links.are_fast);
        let start = |(position, it)| scope.spawn(move || transfer(position, it, links));
        let threads: Vec<_> = slow.into_iter().flatten().enumerate().map(start).collect();
        (surge.begin)();
        let served = serve_fast_client(clients, surge, links);
        // This is bounded, because the event may be waiting for the memory that these clients hold.
        (0..LINGER_STEPS).take_while(|_| !(surge.is_event_over)()).for_each(|_| wait::rest(STEP));
        drop(speed_up);
        // If the fast client hangs, the links stay slow, and the others time out as a result.
        let others = threads.into_iter().map(|it| it.join().unwrap().map_err(excuse));
        worst([served].into_iter().chain(others))
    })
}

fn serve_fast_client(clients: &mut Clients, surge: &Surge<'_>, links: &Links) -> Outcome {
    // Some surges outlast the time after which a node disconnects a client that has stalled.
    let steps = if surge.number.is_multiple_of(4) { 18 } else { 6 };
    let content = value(0, 60_000);
    let (echo, data) =
        ([format!("ECHO {content}")], [format!("SET fast {content}"), "GET fast".into()]);
    let (endpoints, began) = (clients.endpoints.clone(), Instant::now());
    let mark = endpoints.narrow_join.mark();
    for _ in 0..2 {
        wait::rest(steps * STEP);
        for node in endpoints.healthy() {
            for commands in [&echo[..], &data] {
                let sent = began.elapsed();
                clients.at(node)?.pipeline(commands)?;
                let is_first = links.finished.load(SeqCst) == 0;
                // A paced bulk load delays its node's data commands, if necessary until the join
                // ends. ECHO needs as much memory, but never waits for the log.
                if !is_first && commands == data && endpoints.narrow_join.was_active_since(mark) {
                    return Ok(());
                }
                let name = &commands[0][..4];
                promise!(
                    is_first,
                    "{name} on node {node} has waited for slow clients since {sent:.1?}"
                );
            }
        }
    }
    Ok(())
}
