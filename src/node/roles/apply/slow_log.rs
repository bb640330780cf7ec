//! Reports commands for SLOWLOG, COMMANDLOG and LATENCY.

use super::outbox::Outbox;
use crate::engine::state::blocked::WaitEnd;
use crate::engine::state::timing::Notable;
use crate::net::ring::Connection;
use crate::node::host::clock::unix_seconds;
use crate::node::shared::mail::{ClientHandle, Observation};
use crate::node::shared::stats::latency::{COMMAND, FAST_COMMAND};

/// Sends slow commands and those with large replies to the net role, which knows their clients and
/// keeps the logs.
#[cold]
pub(super) fn send_notable(outbox: &Outbox, net: usize, notable: Vec<(Connection, Notable)>) {
    for (_, Notable { nanos, is_fast, .. }) in &notable {
        let event = if *is_fast { FAST_COMMAND } else { COMMAND };
        outbox.shared.observed.note_latency(event, *nanos, unix_seconds);
    }
    outbox.nets[net].send(Observation::Notable(notable));
}

/// Reports a command that was blocked, if it has completed and exceeds a threshold.
pub(super) fn report_unblocked(
    outbox: &Outbox,
    client: ClientHandle,
    mut command: Notable,
    end: &WaitEnd,
) {
    let (WaitEnd::Reply(reply) | WaitEnd::Elements { reply, .. }) = end else { return };
    command.reply_bytes += reply.len();
    let thresholds = outbox.shared.observed.thresholds();
    if command.nanos >= thresholds.nanos || command.reply_bytes >= thresholds.reply_bytes {
        send_notable(outbox, usize::from(client.stream), vec![(client.connection, command)]);
    }
}
