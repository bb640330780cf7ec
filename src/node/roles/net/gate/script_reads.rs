//! Runs EVALSHA and FCALL as reads if their script declares `no-writes`.
//!
//! A function may be replaced by one that writes before its call runs. Such an FCALL is therefore
//! always [deferrable](pipeline): only reads follow it, and the apply role can return it
//! together with those. It is then resubmitted as a write.
//!
//! An entry node takes every EVALSHA and FCALL for a write, and assumes that it leaves a receipt.
//! Its host therefore logs nothing after such a read until the entry node has the reply.

use std::sync::atomic::Ordering::Acquire;

use crate::engine::command::CommandSpec;
use crate::engine::command::batch::Batch;
use crate::engine::script::next_function;
use crate::engine::state::scripts::read_only::ReadOnlyScripts;
use crate::net::ring::Connection;
use crate::node::roles::net::client::verdict::{Halt, Refusal, Request, Verdict};
use crate::node::roles::net::client::{Client, pipeline};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::Pass;
use crate::node::roles::net::upstream::reads::MIXED_PIPELINES;
use crate::node::shared::mail::{Source, Step};

use super::pause::{ClientPause, SHUTTING_DOWN};

#[derive(Default)]
pub(crate) struct ScriptReads {
    known: ReadOnlyScripts,
    version: u64,
    /// The clients whose returned FCALL waits for the end of CLIENT PAUSE.
    paused: Vec<Connection>,
}

impl ScriptReads {
    /// Precondition: no command is being dispatched, since all its checks must agree on its kind.
    #[inline]
    pub(crate) fn refresh(&mut self, env: &Env) {
        let version = env.shared.apply.read_only_scripts_version.load(Acquire);
        if version != self.version {
            (self.version, self.known) = (version, env.shared.apply.read_only_scripts().clone());
        }
    }

    /// Whether this command runs as a read, although its row says that it is logged.
    #[inline]
    pub(crate) fn covers(
        &self,
        client: &Client,
        spec: &CommandSpec,
        argv: &[&[u8]],
        env: &Env,
    ) -> bool {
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
            && client.numbering.as_ref().is_none_or(|it| it.mixed_pipelines == 0)
    }

    /// Decides on a remote session's request that follows an unacknowledged script read. If it may
    /// be logged, the entry node has to send it again, and the next scripts are logged too.
    #[inline(never)]
    pub(crate) fn check_successor(
        &self,
        client: &mut Client,
        request: Request<'_>,
        env: &Env,
    ) -> Verdict {
        let Request { spec, argv, .. } = request;
        let is_read = spec.only_reads(argv.get(1)) && !spec.changes(argv) && !client.logs_reads();
        if is_read || self.covers(client, spec, argv, env) {
            return Ok(());
        }
        client.numbering.iter_mut().for_each(|it| it.mixed_pipelines = MIXED_PIPELINES);
        Err(Halt::Refuse(Refusal::Round))
    }

    /// Adds a client's deferred commands to the pass, the first as a write if it needs the log.
    #[cold]
    pub(crate) fn resubmit_deferred(
        &mut self,
        client: &mut Client,
        pause: &ClientPause,
        pass: &mut Pass,
        env: &Env,
    ) {
        let connection = client.connection;
        self.refresh(env);
        let function = client.window.deferred_reads().and_then(|it| next_function(&it.commands()));
        if function.is_some_and(|name| !self.known.has_function(name)) {
            if pause.fails_writes(env) {
                pipeline::take_first_deferred(client, &mut Batch::default());
                pass.add_canned(client, format!("-{SHUTTING_DOWN}\r\n").as_bytes());
            } else if pause.is_active() {
                if !self.paused.contains(&connection) {
                    self.paused.push(connection);
                }
                return;
            } else {
                let Step { protocol, tracks, .. } =
                    pipeline::take_first_deferred(client, &mut pass.writes);
                pass.number(client, false);
                client.outstanding +=
                    pass.pending.add_step(connection, protocol, Source::Entry, 1, tracks);
                client.last_write = pass.ticket();
            }
        }
        pass.add_deferred(client, env);
    }

    /// The next client whose deferred commands no longer wait for CLIENT PAUSE.
    #[inline]
    pub(crate) fn pop_unpaused(&mut self, pause: &ClientPause, env: &Env) -> Option<Connection> {
        self.paused.pop_if(|_| !pause.is_active() || pause.fails_writes(env))
    }
}
