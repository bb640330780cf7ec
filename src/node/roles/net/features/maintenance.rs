//! Sends MOVING notifications while the node is stopping.
//! [`crate::node::shared::session::maintenance`] describes the protocol, and decides which clients
//! get one.

use std::time::Instant;

use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::command::spec;
use crate::net::ring::Ring;
use crate::node::roles::net::client::{Client, Clients, redirects};
use crate::node::roles::net::env::Env;
use crate::node::shared::mail::Move;
use crate::node::shared::session::maintenance::Notice;
use crate::numbers::Millis;

/// The seconds in a notification without an endpoint. Clients wait for half of them, and some round
/// down.
const SECONDS_WITHOUT_ENDPOINT: u64 = 2;

/// A pooled connection that has been idle for this long does not delay the shutdown. Its pool
/// notices that it is closed, and opens another.
const IDLE_MS: Millis = 1000;

/// Holds the request while clients are being told to reconnect elsewhere.
#[derive(Default)]
pub(crate) struct MaintenanceNotices(Option<Box<Move>>);

impl MaintenanceNotices {
    /// Notifies the clients that can be notified now, and reports how many have yet to leave.
    #[cold]
    pub(crate) fn notify_all(
        &mut self,
        ring: &mut Ring,
        request: Box<Move>,
        clients: &mut Clients,
        env: &Env,
    ) {
        let mut remaining = 0;
        for client in clients.iter_mut() {
            let session = &client.session;
            let is_reading = !session.reads_on_demand() || session.is_blocked;
            let is_idle = env.now.monotonic_ms.saturating_sub(session.active_at_ms) >= IDLE_MS;
            // Input that is not parsed yet may start a transaction.
            if is_reading && client.input_bytes() == 0 {
                send_if_due(ring, client, &request, env);
            }
            let is_notified = client.session.maintenance.as_ref().is_some_and(|it| it.is_notified);
            let is_awaited = match notice(client, &request, env) {
                Notice::Never => !is_idle && awaits_redirect(client, env),
                Notice::Later => true,
                Notice::Moving(_) => is_reading || !is_idle,
            };
            remaining += usize::from(is_notified || is_awaited);
        }
        // The main thread may have timed out.
        let _ = request.remaining.send(remaining);
        self.0 = Some(request);
    }

    /// Notifies a pooled connection whose request has just arrived, ahead of the reply. Other
    /// clients would move at once, although that request may start a transaction.
    #[inline]
    pub(crate) fn on_request(&self, ring: &mut Ring, client: &mut Client, env: &Env) {
        if let Some(request) = &self.0
            && client.session.reads_on_demand()
        {
            send_if_due(ring, client, request, env);
        }
    }

    pub(crate) fn end(&mut self) {
        self.0 = None;
    }
}

/// Whether the client's next command is likely to get its first MOVED to the leader.
fn awaits_redirect(client: &Client, env: &Env) -> bool {
    let session = &client.session;
    let has_keys = |id| !spec(id).key_specs().is_empty() || spec(id).name == "exec";
    !client.is_redirected
        && !session.is_blocked
        && session.last_command.is_some_and(has_keys)
        && redirects::leader_for(session, env).is_some()
}

fn notice<'a>(client: &Client, request: &'a Move, env: &Env) -> Notice<'a> {
    match env.settings.moving_libraries.contains(&client.session.library_name) {
        true => client.session.notice(&request.destination),
        false => Notice::Never,
    }
}

/// Precondition: the client is going to read.
#[cold]
fn send_if_due(ring: &mut Ring, client: &mut Client, request: &Move, env: &Env) {
    let Notice::Moving(endpoint) = notice(client, request, env) else { return };
    match &mut client.session.maintenance {
        Some(maintenance) if !maintenance.is_notified => maintenance.is_notified = true,
        _ => return,
    }
    let mut reply = Reply::new(Protocol::Resp3);
    reply.push(4);
    reply.bulk(b"MOVING");
    reply.integer(request.id as i64);
    match endpoint {
        Some(endpoint) => {
            let left = request.deadline.saturating_duration_since(Instant::now());
            reply.integer(left.as_secs() as i64 + 1);
            reply.bulk(endpoint.to_string().as_bytes());
        }
        None => {
            reply.integer(SECONDS_WITHOUT_ENDPOINT as i64);
            reply.null();
        }
    }
    client.push(ring, &reply.buffer);
    env.count_output(reply.buffer.len());
}
