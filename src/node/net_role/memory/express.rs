//! Lets small requests pass the queue for `credit`, in which they would wait for the links of
//! slower clients.
//!
//! They share a fixed part of the clients pool. Half of it is only for commands that have already
//! arrived in their sockets, so slow senders cannot use it up, however small their requests are.

use std::collections::HashMap;

use crate::engine::base::pools::Pool;
use crate::net::ring::{Connection, Ring};
use crate::node::memory::Stage;
use crate::node::net_role::client::waits::{Cause, Waits};
use crate::node::net_role::client::{Client, Clients};
use crate::node::net_role::env::Env;
use crate::numbers::Millis;

use super::credit::WINDOW_BYTES_MAX;

/// Their part of the pool, as a divisor.
const POOL_SHARE: usize = 4;

const REQUEST_BYTES_MAX: usize = 1 << 20;

/// A scan may take a system call for each waiting client.
const SCANNED_PER_MS: usize = 32;

#[derive(Default)]
pub(crate) struct Express {
    grants: HashMap<Connection, Grant>,
    /// The sum of the grants.
    bytes: usize,
    next_scan_ms: Millis,
}

struct Grant {
    bytes: usize,
    /// How many commands the client had run.
    commands: u64,
}

impl Express {
    /// Returns whether a client that has been denied credit may receive more all the same.
    #[cold]
    pub fn admit(&mut self, ring: &Ring, client: &Client, env: &Env) -> bool {
        let (ledger, needed) =
            (&env.shared.ledger, client.request_bytes() + client.missing_bytes());
        let granted = self.grants.get(&client.connection).map_or(0, |it| it.bytes);
        if needed <= granted {
            return true;
        }
        let size =
            ledger.pools().size(Pool::Clients) as usize / POOL_SHARE / env.mailboxes.nets.len();
        // Options may follow the argument.
        let bytes = needed + WINDOW_BYTES_MAX;
        let total = self.bytes - granted + bytes;
        let is_admitted = needed <= REQUEST_BYTES_MAX
            && ledger.stage_with(bytes as u64) < Stage::Exhausted
            && (total <= size / 2 || total <= size && has_arrived(ring, client));
        if is_admitted {
            self.grants
                .insert(client.connection, Grant { bytes, commands: client.session.commands });
            self.bytes = total;
        }
        is_admitted
    }

    /// Takes back the grants of finished requests. Returns the waiting clients that may resume.
    #[cold]
    pub fn scan(
        &mut self,
        ring: &Ring,
        clients: &Clients,
        waits: &Waits,
        env: &Env,
    ) -> Vec<(Connection, Cause)> {
        if env.now.monotonic_ms < self.next_scan_ms {
            return Vec::new();
        }
        self.grants.retain(|connection, grant| {
            clients.get(*connection).is_some_and(|it| {
                (it.session.commands == grant.commands || it.session.transaction.is_some())
                    && it.request_bytes() > 0
            })
        });
        self.bytes = self.grants.values().map(|it| it.bytes).sum();
        let queue = |cause| waits.of(cause).iter().map(move |it| (it.connection, cause));
        let mut waiting: Vec<_> = queue(Cause::Credit).chain(queue(Cause::RemoteCredit)).collect();
        self.next_scan_ms = env.now.monotonic_ms + 1 + (waiting.len() / SCANNED_PER_MS) as Millis;
        waiting.retain(|it| clients.get(it.0).is_some_and(|client| self.admit(ring, client, env)));
        waiting
    }
}

/// Whether the request is a command whose first long argument can be read without waiting.
fn has_arrived(ring: &Ring, client: &Client) -> bool {
    let is_alone = client.session.transaction.is_none() && !client.parse.has_long();
    client.parse.cut().is_some_and(|it| {
        let buffered = client.input.len() + client.backlog.len();
        is_alone
            && it.start <= WINDOW_BYTES_MAX
            && it.end <= buffered + ring.unread_bytes(client.connection)
    })
}
