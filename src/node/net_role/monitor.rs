//! MONITOR. Each net role formats the commands of its own clients and broadcasts the lines to all
//! net roles, which deliver them to their monitoring clients.
//!
//! An empty batch of lines means that lines were lost. Monitoring clients are then disconnected, so
//! that the gap does not go unnoticed.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::engine::command::{CommandSpec, Flags, resolve, spec};
use crate::limits::PUBLISHED_BYTES_MAX;
use crate::net::ring::Ring;
use crate::node::runtime::mailbox::ToNet;
use crate::node::session::{LocalWork, Session, Transaction};
use crate::node::stats::monitor::{Lines, write_line};

use super::clients::Clients;
use super::env::Env;
use super::proposals::command_id;

#[derive(Default)]
pub(super) struct Monitor {
    /// Whether any client of the node is monitoring.
    is_active: bool,
    /// Lines recorded since the last broadcast.
    lines: Vec<u8>,
    has_lost_lines: bool,
}

impl Monitor {
    #[inline]
    pub fn refresh(&mut self, env: &Env) {
        self.is_active = env.shared.observed.monitoring.has_monitors();
    }

    #[inline]
    pub fn is_active(&self) -> bool {
        self.is_active
    }

    /// Records a command, unless it is an administrative one.
    #[cold]
    pub fn record(&mut self, session: &Session, spec: &'static CommandSpec, argv: &[&[u8]]) {
        self.record_in(session.database, session, spec, argv);
    }

    /// Records the commands that a transaction is about to run.
    #[cold]
    pub fn record_transaction(&mut self, session: &Session, transaction: &Transaction) {
        let mut locals = transaction.asides.iter().peekable();
        let mut commands = transaction.commands.commands();
        for position in 0..transaction.queued_count() as u32 {
            if let Some(local) = locals.next_if(|local| local.place == position) {
                // Denied commands do not run.
                let LocalWork::Run { words, .. } = &local.work else { continue };
                let argv: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
                self.record(session, spec(command_id(argv[0])), &argv);
            } else if let Some(command) = commands.next() {
                let name = command.name();
                let name = std::iter::once(&*name);
                let argv: Vec<&[u8]> = name.chain(command.arguments.iter().copied()).collect();
                self.record_in(command.database, session, spec(command.id), &argv);
            }
        }
    }

    /// Records the commands that scripts of this role's clients have run.
    pub fn record_script_lines(&mut self, lines: &[u8]) {
        self.has_lost_lines |= lines.is_empty();
        self.lines.extend_from_slice(lines);
    }

    /// Sends the recorded lines to all net roles.
    #[inline]
    pub fn broadcast(&mut self, env: &Env) {
        let has_lost_lines = std::mem::take(&mut self.has_lost_lines);
        if self.lines.is_empty() && !has_lost_lines {
            return;
        }
        let monitoring = &env.shared.observed.monitoring;
        let lines: Arc<[u8]> = match monitoring.queued_bytes() {
            _ if has_lost_lines => Arc::from([]),
            queued if queued + self.lines.len() > PUBLISHED_BYTES_MAX => Arc::from([]),
            _ => Arc::from(&self.lines[..]),
        };
        self.lines.clear();
        for net in &env.mailboxes.nets {
            net.send(ToNet::Monitored(monitoring.hand_over(Arc::clone(&lines))));
        }
    }

    fn record_in(
        &mut self,
        database: u8,
        session: &Session,
        spec: &'static CommandSpec,
        argv: &[&[u8]],
    ) {
        let resolved = resolve(spec, &argv[1..]).map_or(spec, |(resolved, _)| resolved);
        let is_hidden = resolved.flags.intersects(Flags::SKIP_MONITOR.union(Flags::ADMIN));
        // Redis flags EVAL and FCALL as `skip_monitor`, but still shows them when they start.
        if !is_hidden || resolved.runs_script() {
            write_line(argv, database, &session.peer, &mut self.lines);
        }
    }
}

/// Sends broadcast lines to the monitoring clients of this role.
pub(super) fn deliver(ring: &mut Ring, lines: &Lines, clients: &mut Clients, env: &Env) {
    let limit = env.settings.client_output_buffer_limit.pubsub;
    for client in clients.iter_mut().filter(|client| client.session.monitors) {
        let Some(queued) = client.push(ring, &lines.lines) else { continue };
        env.count_output(lines.lines.len());
        let is_over = limit.hard > 0 && queued as u64 > limit.hard;
        if lines.lines.is_empty() || is_over {
            let id = client.session.id;
            log::warn!("closing client {id}: it cannot keep up with the output of MONITOR");
            env.shared.clients.output_limit_closed.fetch_add(1, Relaxed);
            ring.close(client.connection);
        }
    }
}
