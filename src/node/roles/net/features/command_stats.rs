//! Statistics on the commands that this role runs or rejects itself, and the entries that its
//! clients cause in SLOWLOG and COMMANDLOG.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::engine::command::{CommandId, Flags, brief, spec, stat_slot};
use crate::engine::state::timing::{ALONE_NANOS_MIN, Notable, Thresholds, excerpt};
use crate::net::ring::Connection;
use crate::node::host::clock::{nanoseconds, unix_seconds};
use crate::node::roles::net::client::Clients;
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::proposals::RAFT_PREFIX;
use crate::node::shared::mail::{Pending, Wants};
use crate::node::shared::session::Session;
use crate::node::shared::stats::commandlog::{LogEntry, LogKind};
use crate::node::shared::stats::counts::NetCounts;
use crate::node::shared::stats::latency::{self, RAFT_COMMIT};
use crate::node::shared::stats::rates::{SAMPLE_MS, Sums};
use crate::node::shared::stats::redaction::shown;
use crate::numbers::Millis;

pub(crate) struct CommandStats {
    counts: Arc<NetCounts>,
    /// The duration and reply size from which a command is logged.
    thresholds: Thresholds,
    /// The request size from which a command is logged.
    large_request_bytes: usize,
    /// When to sample INFO's instantaneous rates next, on the monotonic clock.
    next_sample_ms: Millis,
}

/// A local command that is running.
pub(crate) struct Call {
    id: CommandId,
    stat_slot: u16,
    /// The number of calls that this sample represents; 0 if the call is not timed.
    weight: u64,
    start_nanos: u64,
}

impl CommandStats {
    pub(crate) fn new(env: &Env) -> Self {
        let mut stats = Self {
            counts: env.shared.observed.new_counts(),
            thresholds: Thresholds::NONE,
            large_request_bytes: usize::MAX,
            next_sample_ms: 0,
        };
        stats.on_settings_changed(env);
        stats
    }

    pub(crate) fn on_settings_changed(&mut self, env: &Env) {
        env.shared.observed.set(&env.settings);
        self.thresholds = env.shared.observed.thresholds();
        let large = usize::try_from(env.settings.log_request_larger_than);
        self.large_request_bytes = large.unwrap_or(usize::MAX);
    }

    #[inline]
    pub(crate) fn counts(&self) -> &NetCounts {
        &self.counts
    }

    /// Counts a call without timing it.
    #[inline]
    pub(crate) fn count_call(&self, id: CommandId) {
        self.counts.call(stat_slot(id, None), true);
    }

    #[inline]
    pub(crate) fn begin_call(&self, id: CommandId, argv: &[&[u8]]) -> Call {
        let stat_slot = stat_slot(id, argv.get(1));
        let is_sampled = brief(id) && self.thresholds.nanos >= ALONE_NANOS_MIN;
        let weight = self.counts.call(stat_slot, is_sampled);
        let start_nanos = if weight > 0 { nanoseconds() } else { 0 };
        Call { id, stat_slot, weight, start_nanos }
    }

    #[inline]
    pub(crate) fn end_call(
        &self,
        call: &Call,
        session: &Session,
        argv: &[&[u8]],
        reply: &[u8],
        env: &Env,
    ) {
        if let [b'-', text @ ..] = reply {
            let line = text.split(|byte| *byte == b'\r').next().unwrap_or_default();
            self.counts.fail(call.stat_slot, &String::from_utf8_lossy(line));
        }
        if call.weight == 0 {
            return;
        }
        let nanos = nanoseconds().saturating_sub(call.start_nanos);
        self.counts.time(call.stat_slot, nanos, call.weight, self.thresholds.tracks);
        if nanos >= self.thresholds.nanos {
            let is_fast = spec(call.id).flags.contains(Flags::FAST);
            let event = if is_fast { latency::FAST_COMMAND } else { latency::COMMAND };
            env.shared.observed.note_latency(event, nanos, unix_seconds);
            if env.shared.observed.is_slow(nanos) {
                log_command(LogKind::Slow, nanos / 1000, session, argv, env);
            }
        }
    }

    #[inline]
    pub(crate) fn log_if_large(
        &self,
        request_bytes: usize,
        session: &Session,
        argv: &[&[u8]],
        env: &Env,
    ) {
        if self.is_large(request_bytes) {
            log_command(LogKind::LargeRequest, request_bytes as u64, session, argv, env);
        }
    }

    pub(crate) fn is_large(&self, request_bytes: usize) -> bool {
        request_bytes >= self.large_request_bytes
    }

    /// Logs the commands of this role's clients that were slow in the engine or had large replies.
    pub(crate) fn log_notable(
        &self,
        notable: Vec<(Connection, Notable)>,
        clients: &Clients,
        env: &Env,
    ) {
        for (connection, Notable { words, nanos, reply_bytes, .. }) in notable {
            // The node runs internal commands on a client's behalf; the client did not send them.
            if words[0].starts_with(RAFT_PREFIX.as_bytes()) {
                continue;
            }
            let argv: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            let argv: Vec<Vec<u8>> = shown(&argv).into_iter().map(Cow::into_owned).collect();
            let session = clients.get(connection).map(|client| &client.session);
            if reply_bytes >= self.thresholds.reply_bytes {
                push_entry(LogKind::LargeReply, reply_bytes as u64, argv.clone(), session, env);
            }
            if env.shared.observed.is_slow(nanos) {
                push_entry(LogKind::Slow, nanos / 1000, argv, session, env);
            }
        }
    }

    /// Periodically samples INFO's instantaneous rates for the whole node.
    #[inline]
    pub(crate) fn sample_rates(&mut self, env: &Env) {
        let now_ms = env.now.monotonic_ms;
        if !env.is_first() || now_ms < self.next_sample_ms {
            return;
        }
        self.next_sample_ms = now_ms + SAMPLE_MS;
        let clients = &env.shared.clients.counters;
        let sums = Sums {
            commands: clients.commands.load(Relaxed),
            input_bytes: clients.input_bytes.load(Relaxed),
            output_bytes: clients.output_bytes.load(Relaxed),
        };
        env.shared.observed.rates().sample(now_ms, sums);
    }
}

/// Records the time from submitting a pass until now, if the pass was timed.
#[inline]
pub(crate) fn record_pass_latency(pass: &Pending, env: &Env) {
    if pass.submitted == 0 {
        return;
    }
    let (observed, nanos) = (&env.shared.observed, nanoseconds().saturating_sub(pass.submitted));
    if pass.wants == Wants::Commit {
        observed.note_latency(RAFT_COMMIT, nanos, unix_seconds);
        observed.sampling.commits.record(nanos);
    } else {
        observed.sampling.reads.record(nanos);
    }
}

#[cold]
fn log_command(kind: LogKind, value: u64, session: &Session, argv: &[&[u8]], env: &Env) {
    let redacted = shown(argv);
    let truncated = excerpt(redacted.iter().map(|argument| &**argument), argv.len());
    push_entry(kind, value, truncated, Some(session), env);
}

/// `session` is `None` if the client has disconnected.
fn push_entry(kind: LogKind, value: u64, argv: Vec<Vec<u8>>, session: Option<&Session>, env: &Env) {
    env.shared.observed.log(kind).push(LogEntry {
        id: 0,
        seconds: unix_seconds(),
        value,
        words: argv,
        client: session.map_or("?:0".to_owned(), |session| session.shown(session.peer)),
        client_name: session.map_or(Vec::new(), |session| session.logged_name().to_vec()),
    });
}
