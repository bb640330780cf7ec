//! Makes room before a request allocates much: for its arguments, the references to them, or its
//! copies. If there is none, a complete request gets `-OOM`. A client that is still sending cannot
//! be answered, and is disconnected.

use std::ops::ControlFlow;

use crate::engine::base::error::CommandError;
use crate::engine::command::{Handler, NodeCommand, lookup, spec};
use crate::net::resp::{Limits, Parsed, arguments_max, scan};
use crate::net::ring::Ring;
use crate::node::commands;
use crate::node::roles::net::client::Client;
use crate::node::roles::net::client::waits::Reason;
use crate::node::roles::net::memory::pool::ADMITTED_BYTES_MIN;
use crate::node::roles::net::{NetRole, gate};
use crate::node::shared::session::Subscriptions;

/// Parsing takes two references to each argument, and running a request as many again.
const REFERENCE_BYTES: usize = 2 * size_of::<&[u8]>();

impl NetRole {
    /// Makes room for an incomplete request. Returns false if its client was disconnected instead.
    #[inline]
    pub(super) fn admit_bytes(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        bytes: usize,
    ) -> bool {
        bytes < ADMITTED_BYTES_MIN || self.memory().admit(ring, client, bytes)
    }

    /// Makes room for a complete request.
    #[inline]
    pub(super) fn admit_request(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        bytes: usize,
    ) -> Result<(), CommandError> {
        if bytes < ADMITTED_BYTES_MIN {
            return Ok(());
        }
        let admitted = self.memory().admit_request(ring, client, bytes);
        if admitted.is_err()
            && let Some(forwarding) = self.forwarding.as_mut().filter(|_| client.is_plain())
        {
            // The gate may have reserved memory for merging its replies.
            forwarding.recount(ring, client, &self.env);
        }
        admitted
    }

    /// Makes room for parsing the request at the start of `input`. If it must not be parsed, breaks
    /// with the number of bytes consumed, or with `None` if it is incomplete.
    #[cold]
    pub(super) fn admit_references(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        input: &[u8],
        limits: &Limits,
    ) -> Result<ControlFlow<Option<usize>>, Reason> {
        let bytes = REFERENCE_BYTES * arguments_max(input);
        if bytes < ADMITTED_BYTES_MIN {
            return Ok(ControlFlow::Continue(()));
        }
        let consumed = match scan(input, limits, &mut client.parse) {
            Ok(Parsed::Request { consumed } | Parsed::Empty { consumed }) => consumed,
            Ok(Parsed::Incomplete) => return Ok(ControlFlow::Break(None)),
            Err(error) => {
                self.reject_malformed(ring, client, error);
                return Ok(ControlFlow::Break(Some(input.len())));
            }
        };
        let Err(error) = self.admit_request(ring, client, bytes) else {
            return Ok(ControlFlow::Continue(()));
        };
        gate::advance_reply_mode(client)?;
        self.reject(ring, client, &error.to_string());
        client.parse.drop_long();
        client.requests += 1;
        Ok(ControlFlow::Break(Some(consumed)))
    }

    /// Makes room for the copies of a large request: in the batch, and in its archive. Neither
    /// copies the attachments.
    #[cold]
    pub(super) fn admit_copies(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        argv: &[&[u8]],
        bytes: usize,
    ) -> Result<(), CommandError> {
        // Each argument may become a subscription or a tracked prefix.
        let is_indexed = lookup(argv[0]).is_some_and(|id| match spec(id).handler {
            Handler::Node(it) => it == NodeCommand::Client || commands::is_subscription(it),
            _ => false,
        });
        let indexed = argv.iter().filter(|_| is_indexed).map(|name| Subscriptions::bytes_of(name));
        let copies = 2 * (bytes - client.parse.long_bytes()) + REFERENCE_BYTES * argv.len();
        self.admit_request(ring, client, copies + indexed.sum::<usize>())
    }
}
