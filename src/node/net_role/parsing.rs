//! Parses requests, and decides where each command goes.

use smallvec::SmallVec;

use crate::engine::command::{Handler, NodeCommand, lookup, spec};
use crate::engine::error::CommandError;
use crate::limits::CLIENT_INPUT_KEPT_BYTES;
use crate::net::resp::{Limits, Parsed, parse};
use crate::net::ring::Ring;

use super::checks::abort;
use super::guard::is_http;
use super::replies::end_if_done;
use super::{Block, Client, Ending, NetRole};
use crate::node::commands;
use crate::node::session::{Face, ReplyMode};
use crate::node::stats::commandlog::LogKind;

/// The outcome of [`NetRole::dispatch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dispatched {
    Done,
    /// The command must wait for earlier ones of its client, and is parsed again then.
    NotYet,
}

impl NetRole {
    pub(super) fn parse_input(&mut self, ring: &mut Ring, client: &mut Client) {
        if client.input.is_empty() || !client.is_parsed() {
            return;
        }
        let input = std::mem::take(&mut client.input);
        let consumed = self.parse(ring, client, &input);
        client.input = input;
        client.input.drain(..consumed);
        if client.input.is_empty() && client.input.capacity() > CLIENT_INPUT_KEPT_BYTES {
            client.input = Vec::new();
        }
    }

    /// Runs the commands at the front of `input`; returns how many bytes they took.
    pub(super) fn parse(&mut self, ring: &mut Ring, client: &mut Client, input: &[u8]) -> usize {
        let mut found = std::mem::take(&mut self.words);
        let mut consumed = 0;
        while client.is_parsed() && consumed < input.len() {
            if client.ahead.is_held(self.next_ticket, client.session.commands)
                && self.await_answers(ring, client)
            {
                break;
            }
            if self.outstanding_bytes > self.settings.uncommitted_bytes_max {
                self.block(ring, client, Block::Stalled);
                self.stalled.push(client.connection);
                break;
            }
            let limits = Limits::new(self.settings.proto_max_bulk_len, client.authentication());
            let rest = &input[consumed..];
            match parse(rest, &limits, &mut client.parse, &mut found) {
                Ok(Parsed::Request { consumed: taken }) => {
                    let replies = client.session.replies;
                    if replies != ReplyMode::On && self.settle_replies(ring, client) {
                        break;
                    }
                    let mut words = SmallVec::new();
                    found.fill(rest, &mut words);
                    let has_long = client.parse.has_long();
                    let dispatched = match has_long {
                        true => self.dispatch_long(ring, client, &words, taken),
                        false => self.dispatch(ring, client, &words, taken),
                    };
                    if dispatched == Dispatched::NotYet {
                        if replies == ReplyMode::SkipNext {
                            // The command comes again, and its reply is still the one to skip.
                            client.session.replies = replies;
                        }
                        break;
                    }
                    if client.session.tracking.is_some() {
                        client.session.end_caching(words[0]);
                    }
                    consumed += taken;
                    if has_long {
                        client.parse.drop_long();
                    }
                }
                Ok(Parsed::Empty { consumed: taken }) => consumed += taken,
                Ok(Parsed::Incomplete) => break,
                Err(error) => {
                    self.reply(ring, client, |reply| reply.error_text(&format!("ERR {error}")));
                    client.ending = Ending::Now;
                    end_if_done(ring, client);
                    consumed = input.len();
                }
            }
        }
        found.drop_long();
        self.words = found;
        consumed
    }

    /// Precondition: `words` holds at least the name of the command.
    pub(super) fn dispatch(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        words: &[&[u8]],
        bytes: usize,
    ) -> Dispatched {
        if client.session.face == Face::Discovery {
            return self.dispatch_discovery(ring, client, words);
        }
        if !self.settings.renames.is_empty() {
            return self.dispatch_renamed(ring, client, words, bytes);
        }
        self.dispatch_by_name(ring, client, words, bytes)
    }

    /// Dispatches a command by the name that it has in the table.
    #[inline(always)]
    pub(super) fn dispatch_by_name(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        words: &[&[u8]],
        bytes: usize,
    ) -> Dispatched {
        let Some(id) = lookup(words[0]) else {
            return self.dispatch_unknown(ring, client, words, bytes);
        };
        let spec = spec(id);
        if self.paused.is_some() && self.hold_back(ring, client, spec, words) {
            return Dispatched::NotYet;
        }
        if client.ahead.is_full() && self.is_too_far_ahead(ring, client, spec, words) {
            return Dispatched::NotYet;
        }
        if !self.admit(ring, client, (id, spec), words) {
            return Dispatched::Done;
        }
        let is_queued = self.queue(ring, client, id, spec, words);
        match spec.handler {
            _ if is_queued => {}
            Handler::Engine(_) => {
                self.gather(client, id, spec, words);
            }
            Handler::Node(command) if spec.is_of_engine(words.get(1)) => {
                self.gather(client, id, spec, words);
                if command == NodeCommand::Acl && spec.writes(words.get(1)) {
                    self.wait_for_users(ring, client);
                }
            }
            Handler::Session(command) => {
                let dispatched = self.run_session(ring, client, (id, command), words);
                if dispatched == Dispatched::NotYet {
                    return dispatched;
                }
            }
            Handler::Node(command) => {
                if commands::needs_order(command, words) && client.outstanding > 0 {
                    self.block(ring, client, Block::Barrier);
                    return Dispatched::NotYet;
                }
                self.run_here(ring, client, (id, command), words);
            }
        }
        if self.is_monitored && !is_queued {
            self.show(&client.session, spec, words);
        }
        if bytes >= self.large_request_bytes {
            self.log_command(LogKind::LargeRequest, bytes as u64, &client.session, words);
        }
        client.session.last_command = Some(id);
        client.session.commands += 1;
        self.gathering.commands += 1;
        Dispatched::Done
    }

    /// Handles a name that is in no table. `RAFT command` asks for a guarantee that every command
    /// has anyway, so the command is simply run. Other names are errors.
    #[cold]
    pub(super) fn dispatch_unknown(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        words: &[&[u8]],
        bytes: usize,
    ) -> Dispatched {
        if is_http(words[0]) {
            self.drop_browser(ring, client);
            return Dispatched::Done;
        }
        let is_explicit = |word: &[u8]| word.eq_ignore_ascii_case(b"raft");
        let text = match words {
            [name, command, ..] if is_explicit(name) && !is_explicit(command) => {
                return self.dispatch(ring, client, &words[1..], bytes);
            }
            [name] if is_explicit(name) => CommandError::Arity("raft".into()).to_string(),
            _ => commands::unknown_command(words),
        };
        self.refuse_unknown(ring, client, &text)
    }

    pub(super) fn refuse_unknown(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        text: &str,
    ) -> Dispatched {
        self.counts().error(text);
        abort(client);
        self.reply(ring, client, |reply| reply.error_text(text));
        Dispatched::Done
    }
}
