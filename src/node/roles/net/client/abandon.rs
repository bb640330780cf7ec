//! Takes back the memory of a request that does not fit, and keeps its client connected.

use crate::net::resp::{Parsed, scan, skip};
use crate::node::roles::net::env::Env;

use super::Client;
use super::waits::Hold;

impl Client {
    /// Drops what has arrived of its transaction, and of a request that is incomplete or waits with
    /// large arguments. Each is refused once the client has sent its end.
    #[cold]
    pub(crate) fn abandon_request(&mut self, env: &Env) {
        if let Some(transaction) = &mut self.session.transaction {
            transaction.abort();
            transaction.is_oversized = true;
        }
        let limits = self.request_limits(env);
        if self.parse.abandon() {
            // The parser reports a protocol error when it gets there.
            let mut pass_over = |bytes: &[u8]| match skip(bytes, &limits, &mut self.parse) {
                Ok(Parsed::Empty { consumed }) => consumed,
                _ => 0,
            };
            self.input = self.input[pass_over(&self.input)..].to_vec();
            if let Some(partial) = self.partial_argument.take() {
                pass_over(&partial.buffer);
                pass_over(partial.received_crlf());
            }
        } else if self.parse.has_long()
            && *self.hold() != Hold::None
            && let Ok(Parsed::Request { consumed }) = scan(&self.input, &limits, &mut self.parse)
        {
            self.parse.abandon_complete();
            self.input = self.input[consumed - 1..].to_vec();
        }
        self.recount();
    }
}
