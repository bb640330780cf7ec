//! Adds the writes behind a blocking command to its pass. `client::chain` describes the rules.

use smallvec::SmallVec;

use crate::base::shared_bytes::STORED_IN_PLACE_LEN_MIN;
use crate::engine::command::{lookup, spec};
use crate::level::Feature;
use crate::net::resp::{Arguments, Limits, ParseState, Parsed, parse};
use crate::net::ring::Ring;
use crate::node::roles::net::client::Client;
use crate::node::roles::net::client::verdict::Request;
use crate::node::roles::net::{NetRole, gate};
use crate::node::shared::session::ReplyMode;

impl NetRole {
    /// `input` follows the blocking command that the client has just added. It is not consumed.
    #[inline(never)]
    pub(super) fn chain_writes(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        input: &[u8],
        found: &mut Arguments,
    ) {
        if !self.may_chain(client) {
            return;
        }
        let limits = Limits::new(self.env.settings.proto_max_bulk_len, client.authentication());
        let mut end = 0;
        // A full pass is submitted at once, which ends the chain.
        while client.chain.has_room() && client.last_write == self.pass.ticket() {
            // A larger request looks incomplete, and takes the usual path.
            let next = &input[end..input.len().min(end + STORED_IN_PLACE_LEN_MIN)];
            let parsed = parse(next, &limits, &mut ParseState::default(), found);
            let Ok(Parsed::Request { consumed: bytes }) = parsed else { return };
            let mut argv = SmallVec::new();
            found.fill(next, &mut argv);
            let Some(id) = lookup(argv[0]).filter(|_| !self.stats.is_large(bytes)) else { return };
            let request = Request { id, spec: spec(id), argv: &argv, bytes };
            let Self { gate, pass, forwarding, waits, users, pool, drain, env, .. } = self;
            let context = gate::Context { ring, pass, forwarding, waits, users, pool, drain, env };
            if !gate.admits_chained(client, request, context) {
                return;
            }
            end += bytes;
            client.chain.push(id, end);
            pass.add_chained(client, request, env);
        }
    }

    /// A chained command may be skipped, so nothing else may keep a record of it.
    fn may_chain(&self, client: &Client) -> bool {
        self.env.shared.level().has(Feature::Chains)
            && self.forwarding.is_none()
            && self.env.settings.renames.is_empty()
            && !self.monitor.is_active()
            && !client.gets_pushes()
            && client.lock.is_none()
            && client.session.replies == ReplyMode::On
    }
}

#[cfg(test)]
mod tests;
