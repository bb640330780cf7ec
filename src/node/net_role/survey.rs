//! Requests that concern all clients of the node, on every core: CLIENT LIST, CLIENT KILL, and the
//! search for the client to which CLIENT TRACKING redirects.

use std::sync::Arc;

use crate::engine::pubsub::Subscriber;
use crate::net::ring::{Connection, Ring};
use crate::numbers::Stream;

use super::{Block, Ending, NetRole};
use crate::node::commands;
use crate::node::runtime::mailbox::{Survey, ToNet};

/// A request that waits for the answers of other net roles.
pub(super) struct Surveying {
    id: u64,
    connection: Connection,
    survey: Arc<Survey>,
    missing: usize,
    lines: Vec<u8>,
    matched: usize,
    found: Option<Subscriber>,
}

impl NetRole {
    /// Asks all net roles about their clients.
    pub(super) fn start_survey(&mut self, connection: Connection, survey: &Survey) {
        let id = self.next_survey;
        self.next_survey += 1;
        let survey = Arc::new(survey.clone());
        self.surveys.push(Surveying {
            id,
            connection,
            survey: Arc::clone(&survey),
            missing: self.mailboxes.nets.len(),
            lines: Vec::new(),
            matched: 0,
            found: None,
        });
        for net in &self.mailboxes.nets {
            net.send(ToNet::Survey { from: self.stream, id, survey: Arc::clone(&survey) });
        }
    }

    /// Carries out a request for the clients of this role, and answers the role that asks.
    pub(super) fn survey(&mut self, ring: &mut Ring, from: Stream, id: u64, survey: &Survey) {
        let (mut lines, mut matched) = (Vec::new(), 0);
        let mut leaving = Vec::new();
        let mut found = None;
        for client in self.clients.iter().flatten() {
            let session = &client.session;
            match survey {
                Survey::List { ids, class }
                    if (ids.is_empty() || ids.contains(&session.id))
                        && class.is_none_or(|class| class == commands::class_of(session)) =>
                {
                    let buffers = commands::Buffers {
                        input: client.held_input(),
                        input_free: client.input.capacity() - client.input.len(),
                        output: ring.queued_bytes(client.connection),
                    };
                    commands::describe(session, &buffers, self.now.monotonic_ms, &mut lines);
                    matched += 1;
                }
                Survey::Kill(filter) if filter.fits(session, self.now.monotonic_ms) => {
                    leaving.push(client.connection);
                    matched += 1;
                }
                Survey::Find { id } if *id == session.id => {
                    let connection = client.connection.to_bits();
                    found = Some(Subscriber { stream: self.stream, connection });
                }
                _ => {}
            }
        }
        for connection in leaving {
            let client = self.clients[connection.index()].as_mut();
            let client = client.expect("invariant: just seen");
            if matches!(client.block, Block::Suspended(_)) {
                // It has killed itself, and still gets its reply.
                client.ending = Ending::Now;
            } else {
                ring.close(connection);
            }
        }
        self.mailboxes.nets[usize::from(from)].send(ToNet::Surveyed { id, lines, matched, found });
    }

    pub(super) fn surveyed(
        &mut self,
        ring: &mut Ring,
        id: u64,
        lines: &[u8],
        matched: usize,
        found: Option<Subscriber>,
    ) {
        let position = self.surveys.iter().position(|surveying| surveying.id == id);
        let Some(position) = position else { return };
        let surveying = &mut self.surveys[position];
        surveying.lines.extend_from_slice(lines);
        surveying.matched += matched;
        surveying.found = surveying.found.or(found);
        surveying.missing -= 1;
        if surveying.missing == 0 {
            let done = self.surveys.swap_remove(position);
            if let Survey::Find { .. } = *done.survey {
                return self.finish_redirect(ring, done.connection, done.found);
            }
            self.finish_wait(ring, done.connection, |_, _, _, reply| {
                commands::finish_survey(&done.survey, &done.lines, done.matched, reply);
            });
        }
    }
}
