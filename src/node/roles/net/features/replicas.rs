//! Clients that are [Redis replicas](crate::node::redis::export) of this node. The apply role
//! decides what to send them; this module writes it and reports their progress back.

use crate::base::shared_bytes::SHARED_LEN_MIN;
use crate::engine::export::rdb::backup::Mark;
use crate::net::ring::{Connection, Ring};
use crate::node::redis::export::refusal;
use crate::node::roles::net::client::{Client, Clients};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::Pass;
use crate::node::roles::net::pass::proposals::command_id;
use crate::node::shared::mail::payloads::transfer::{FromReplica, Request, ToReplica};
use crate::node::shared::mail::{ClientChange, Source};
use crate::node::shared::session::ReplyMode;

/// Runs a dummy read, so that this node has applied all acknowledged writes before the snapshot
/// starts.
///
/// An RDB download follows `quorum-reads`, so it can be taken from a node that has no quorum. A
/// replica discards its own data to load the snapshot, so its read always goes through the log.
pub(crate) fn catch_up(client: &mut Client, request: &Request, pass: &mut Pass, env: &Env) {
    let (batch, source) = match request.only_snapshot {
        true => (&mut pass.pending.reads, Source::Reads),
        false => (&mut pass.writes, Source::Entry),
    };
    // In a whole database, DBSIZE would work on only one shard.
    match env.shared.shards.own.get().is_some_and(|shard| shard.layout().is_plain()) {
        true => batch.push(command_id(b"raft.shard"), 0, &[b"STATE"]),
        false => batch.push(command_id(b"dbsize"), 0, &[]),
    }
    pass.assign_untracked(client, source);
}

/// Starts replication, unless `reply` shows that the read failed. Returns the reply to SYNC or
/// PSYNC: an error, or nothing.
pub(crate) fn on_caught_up(
    client: &mut Client,
    request: Box<Request>,
    reply: &[u8],
    env: &Env,
) -> Vec<u8> {
    if let Some(error) = reply.strip_prefix(b"-") {
        return format!("-{}", refusal(&String::from_utf8_lossy(error))).into_bytes();
    }
    start(client, request, env);
    Vec::new()
}

/// Whether the request is for this node's data as it is, which needs no quorum.
pub(crate) fn takes_local_state(request: &Request) -> bool {
    request.only_snapshot && matches!(request.backup, Some(Mark::Final | Mark::LastCopy))
}

pub(crate) fn start(client: &mut Client, request: Box<Request>, env: &Env) {
    // A reply would corrupt the replication stream.
    client.session.replies = ReplyMode::Off;
    client.session.replica.get_or_insert_default().is_fed = true;
    report(client, FromReplica::Asks(request), env);
}

pub(crate) fn feed(
    ring: &mut Ring,
    connection: Connection,
    message: ToReplica,
    clients: &mut Clients,
    env: &Env,
) {
    let client = clients.get_mut(connection);
    let Some(replica) = client.and_then(|it| it.session.replica.as_mut()) else { return };
    match message {
        ToReplica::Send(bytes) => {
            ring.stop_metering(connection);
            replica.queued_bytes += bytes.len();
            env.count_output(bytes.len());
            if bytes.len() >= SHARED_LEN_MIN {
                ring.send_shared(connection, bytes);
            } else if let Some(output) = ring.output(connection) {
                output.extend_from_slice(&bytes);
                ring.flush(connection);
            }
        }
        ToReplica::Finish => ring.close_after_flush(connection),
        ToReplica::Close => ring.close(connection),
    }
}

#[inline]
pub(crate) fn on_drained(client: &mut Client, env: &Env) {
    if let Some(replica) = &mut client.session.replica {
        let bytes = std::mem::take(&mut replica.queued_bytes);
        report(client, FromReplica::Drained(bytes), env);
    }
}

/// Forwards the offset if the client's last command was REPLCONF ACK.
#[inline]
pub(crate) fn report_ack(client: &mut Client, env: &Env) {
    if let Some(offset) = client.session.replica.as_mut().and_then(|it| it.reached.take()) {
        report(client, FromReplica::Reached(offset), env);
    }
}

pub(crate) fn on_closed(client: &Client, env: &Env) {
    if client.session.is_replica() {
        report(client, FromReplica::Closed, env);
    }
}

fn report(client: &Client, message: FromReplica, env: &Env) {
    env.mailboxes.apply.send(ClientChange::Replica(env.handle(client.connection), message));
}
