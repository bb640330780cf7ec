//! Commands on a node that was given `rename-command`.
//!
//! A script runs on all nodes, whose names for commands may differ. So it knows no new name, and
//! its entry lists the commands that it must not call by their own.

use std::sync::Arc;

use crate::engine::command::{Flags, lookup};
use crate::level::Feature;
use crate::net::ring::Ring;

use super::parsing::Dispatched;
use super::{Client, NetRole};
use crate::node::commands;
use crate::node::session::Session;

impl NetRole {
    #[inline(never)]
    pub(super) fn dispatch_renamed(
        &mut self,
        ring: &mut Ring,
        client: &mut Client,
        words: &[&[u8]],
        bytes: usize,
    ) -> Dispatched {
        let Some(spec) = self.settings.renames.find(words[0]) else {
            return match lookup(words[0]) {
                Some(_) => self.refuse_unknown(ring, client, &commands::unknown_command(words)),
                None => self.dispatch_unknown(ring, client, words, bytes),
            };
        };
        let session = &mut client.session;
        session.script_user = spec.runs_script().then(|| self.script_user(session)).flatten();
        if let Some(transaction) = &mut session.transaction {
            transaction.script_user.clone_from(&session.script_user);
        }
        let name = spec.name.as_bytes();
        let renamed =
            (!name.eq_ignore_ascii_case(words[0])).then(|| [&[name], &words[1..]].concat());
        self.dispatch_by_name(ring, client, renamed.as_deref().unwrap_or(words), bytes)
    }

    /// The name of the user and those of the hidden commands, if a script could call any of them.
    fn script_user(&self, session: &Session) -> Option<Arc<[u8]>> {
        let mut words = vec![session.user.name.as_slice()];
        let hidden = self.settings.renames.commands();
        words.extend(
            hidden.filter(|it| !it.flags.contains(Flags::NOSCRIPT)).map(|it| it.name.as_bytes()),
        );
        let is_needed = words.len() > 1 && self.shared.level().has(Feature::HiddenCommands);
        is_needed.then(|| words.join(&b' ').into())
    }
}
