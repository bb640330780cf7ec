//! Runs EVALSHA and FCALL as reads if their script declares `no-writes`.
//!
//! A function may be replaced by one that writes before its call runs. Such an FCALL is therefore
//! always [deferrable](super::pipeline): only reads follow it, and the apply role can return it
//! together with those. It is then resubmitted as a write.

use std::sync::atomic::Ordering::Acquire;

use crate::engine::command::CommandSpec;
use crate::engine::command::batch::Batch;
use crate::engine::script::next_function;
use crate::engine::state::scripts::read_only::ReadOnlyScripts;
use crate::net::ring::Connection;
use crate::node::runtime::mailbox::{Source, Step};

use super::clients::Client;
use super::env::Env;
use super::pause::SHUTTING_DOWN;
use super::{NetRole, pipeline};

#[derive(Default)]
pub(super) struct ScriptReads {
    known: ReadOnlyScripts,
    version: u64,
    /// The clients whose returned FCALL waits for the end of CLIENT PAUSE.
    paused: Vec<Connection>,
}

impl ScriptReads {
    /// Precondition: no command is being dispatched, since all its checks must agree on its kind.
    #[inline]
    pub fn refresh(&mut self, env: &Env) {
        let version = env.shared.apply.read_only_scripts_version.load(Acquire);
        if version != self.version {
            (self.version, self.known) = (version, env.shared.apply.read_only_scripts().clone());
        }
    }

    /// Whether this command runs as a read, although its row says that it is logged.
    #[inline]
    pub fn covers(&self, client: &Client, spec: &CommandSpec, argv: &[&[u8]], env: &Env) -> bool {
        let is_known = match (spec.name, argv) {
            ("evalsha", [_, sha, ..]) => self.known.has_script(sha),
            ("fcall", [_, name, ..]) => {
                self.known.has_function(name) && client.window.allows_function_reads()
            }
            _ => false,
        };
        // Without quorum reads, only the log keeps the call linearizable. Large arguments have been
        // prepared as attachments of an entry.
        is_known
            && env.settings.quorum_reads
            && client.session.transaction.is_none()
            && !client.parse.has_long()
    }
}

impl NetRole {
    /// Adds a client's deferred commands to the pass, the first as a write if it needs the log.
    #[cold]
    pub(super) fn resubmit_deferred(&mut self, connection: Connection) {
        let Self { clients, script_reads, pass, env, .. } = self;
        let Some(client) = clients.get_mut(connection) else { return };
        script_reads.refresh(env);
        let function = client.window.deferred_reads().and_then(|it| next_function(&it.commands()));
        if function.is_some_and(|name| !script_reads.known.has_function(name)) {
            if env.shared.pause.refuses_writes() {
                pipeline::take_first_deferred(client, &mut Batch::default());
                pass.add_canned(client, format!("-{SHUTTING_DOWN}\r\n").as_bytes());
            } else if self.pause.is_active() {
                if !script_reads.paused.contains(&connection) {
                    script_reads.paused.push(connection);
                }
                return;
            } else {
                let Step { protocol, tracks, .. } =
                    pipeline::take_first_deferred(client, &mut pass.writes);
                client.outstanding +=
                    pass.pending.add_step(connection, protocol, Source::Entry, 1, tracks);
                client.last_write = pass.ticket();
            }
        }
        pipeline::resubmit_deferred(client, pass, env);
    }

    #[inline]
    pub(super) fn resume_paused_functions(&mut self) {
        while let Some(connection) = self
            .script_reads
            .paused
            .pop_if(|_| !self.pause.is_active() || self.env.shared.pause.refuses_writes())
        {
            self.resubmit_deferred(connection);
        }
    }
}
