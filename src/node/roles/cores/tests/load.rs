//! Clients that each repeat one request. All requests return the length of one string, to which
//! each write appends a byte, so the replies show whether the history is linearizable.

use std::collections::BTreeSet;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::Ordering::Relaxed;

use super::cluster::Cluster;

pub(crate) const WRITE: &str = "APPEND n x";
pub(crate) const READ: &str = "STRLEN n";

/// A script that takes at least this many steps of the apply role.
pub(crate) fn script(writes: bool, steps: u64) -> String {
    let (command, call) =
        if writes { ("EVAL", "'APPEND', 'n', 'x'") } else { ("EVAL_RO", "'STRLEN', 'n'") };
    format!("{command} \"for i = 1, {steps}000 do end return redis.call({call})\" 0")
}

/// What happened on one node.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    pub(crate) replies: u64,
    /// The error codes.
    pub(crate) errors: BTreeSet<String>,
    pub(crate) latency_ms: u64,
    /// The longest time for which the apply role's mailbox was never empty.
    pub(crate) saturated_ms: u64,
    /// The longest time for which the published applied index stood still.
    pub(crate) standstill_ms: u64,
}

struct Client {
    node: usize,
    socket: TcpStream,
    request: String,
    /// When the request was sent, and the greatest length that any client had seen by then.
    sent: Option<(u64, u64)>,
    input: String,
}

#[derive(Default)]
struct History {
    greatest: u64,
    written: BTreeSet<u64>,
    seen: [Seen; 3],
}

impl Client {
    fn connect(cluster: &Cluster, node: usize, request: &str) -> Self {
        let socket = TcpStream::connect(cluster.nodes[node].address).unwrap();
        socket.set_nodelay(true).and(socket.set_nonblocking(true)).unwrap();
        Self { node, socket, request: format!("{request}\r\n"), sent: None, input: String::new() }
    }

    fn send(&mut self, history: &History, now_ms: u64) {
        self.socket.write_all(self.request.as_bytes()).unwrap();
        self.sent = Some((now_ms, history.greatest));
    }

    fn receive(&mut self, history: &mut History, now_ms: u64) {
        let end = self.socket.read_to_string(&mut self.input).expect_err("disconnected");
        assert_eq!(end.kind(), ErrorKind::WouldBlock);
        let Some((sent_ms, least)) = self.sent.take_if(|_| self.input.ends_with('\n')) else {
            return;
        };
        let (reply, seen) = (std::mem::take(&mut self.input), &mut history.seen[self.node]);
        seen.latency_ms = seen.latency_ms.max(now_ms - sent_ms);
        let word = reply[1..].split_whitespace().next().unwrap();
        let Ok(len) = word.parse() else { return seen.errors.extend([word.to_owned()]) };
        assert!(len >= least, "{} returned {len} after {least}", self.request);
        assert!(!self.request.contains("APPEND") || history.written.insert(len));
        seen.replies += 1;
        history.greatest = history.greatest.max(len);
    }
}

/// Runs groups of clients, each given as its node, its size and its request. Checks that exactly
/// the acknowledged writes have run, and that the leader has stayed.
pub(crate) fn run(cluster: &Cluster, groups: &[(usize, usize, &str)], ms: u64) -> [Seen; 3] {
    let each = groups.iter().flat_map(|(node, count, request)| vec![(*node, *request); *count]);
    let mut clients: Vec<_> = each.map(|it| Client::connect(cluster, it.0, it.1)).collect();
    let (mut history, terms, began_ms) = (History::default(), cluster.terms(), cluster.wait());
    let (mut empty_ms, mut applied) = ([began_ms; 3], [(0, began_ms); 3]);
    while let now_ms = cluster.wait()
        && now_ms < began_ms + ms
    {
        clients.iter_mut().for_each(|it| it.receive(&mut history, now_ms));
        // Clients that all sent at once would share one batch, and then leave the mailbox empty.
        let first = now_ms as usize % clients.len();
        clients.rotate_left(first);
        let idle = clients.iter_mut().filter(|it| it.sent.is_none());
        idle.take(2).for_each(|it| it.send(&history, now_ms));
        for (at, (node, seen)) in cluster.nodes.iter().zip(&mut history.seen).enumerate() {
            let index = node.shared.apply.applied_index.load(Relaxed);
            if index != applied[at].0 {
                applied[at] = (index, now_ms);
            }
            if !node.channels.has_mail_for_apply() {
                empty_ms[at] = now_ms;
            }
            seen.saturated_ms = seen.saturated_ms.max(now_ms - empty_ms[at]);
            seen.standstill_ms = seen.standstill_ms.max(now_ms - applied[at].1);
        }
    }
    finish(cluster, &mut clients, &mut history);
    let mut last = Client::connect(cluster, 0, READ);
    last.send(&history, cluster.wait());
    finish(cluster, &mut [last], &mut history);
    println!("{:?}", history.seen);
    assert_eq!(history.written.len() as u64, history.greatest, "writes without their replies");
    assert_eq!(cluster.terms(), terms);
    history.seen
}

fn finish(cluster: &Cluster, clients: &mut [Client], history: &mut History) {
    while clients.iter().any(|it| it.sent.is_some()) {
        let now_ms = cluster.wait();
        clients.iter_mut().for_each(|it| it.receive(history, now_ms));
    }
}
