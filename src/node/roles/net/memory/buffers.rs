//! Limits on each client's output: backpressure and `client-output-buffer-limit`. The periodic
//! sweep that enforces the soft limit also closes idle clients.

use std::sync::atomic::Ordering::Relaxed;

use crate::base::limits::{CLIENT_OUTPUT_SOFT_BYTES, SWEEP_MS};
use crate::config::OutputLimit;
use crate::net::ring::Ring;
use crate::node::roles::net::client::waits::Hold;
use crate::node::roles::net::client::{Client, Clients, Closing};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::features::pubsub;
use crate::node::shared::stats::counts::{BufferSizes, NetCounts};
use crate::numbers::Millis;

/// A connection that is being closed is no longer read, so a client that sends its whole pipeline
/// first would never get to its last replies. They are dropped after this long without progress.
const FLUSH_TIMEOUT_MS: Millis = 30_000;

pub(crate) struct BufferLimits {
    /// No limit applies to a client with at most this much queued output.
    unchecked_output_bytes: usize,
    /// When the next sweep is due, on the monotonic clock.
    next_sweep_ms: Millis,
}

impl BufferLimits {
    pub(crate) fn new(env: &Env) -> Self {
        let mut limits = Self { unchecked_output_bytes: 0, next_sweep_ms: 0 };
        limits.on_settings_changed(env);
        limits
    }

    pub(crate) fn on_settings_changed(&mut self, env: &Env) {
        let hard = env.settings.client_output_buffer_limit.least_hard();
        let hard = hard.and_then(|bytes| usize::try_from(bytes).ok()).unwrap_or(usize::MAX);
        self.unchecked_output_bytes = hard.min(CLIENT_OUTPUT_SOFT_BYTES);
    }

    /// Applies output backpressure to a client that does not read its replies, or closes it at the
    /// hard limit.
    #[inline]
    pub(crate) fn check_output(&mut self, ring: &mut Ring, client: &mut Client, env: &Env) {
        let queued = ring.queued_bytes(client.connection);
        if queued > self.unchecked_output_bytes {
            self.limit_output(ring, client, queued, env);
        }
    }

    pub(crate) fn close_at_hard_limit(&self, ring: &mut Ring, client: &Client, env: &Env) {
        let id = client.session.id;
        log::warn!("closing client {id}: hard client-output-buffer-limit exceeded");
        env.shared.clients.counters.output_limit_closed.fetch_add(1, Relaxed);
        ring.close(client.connection);
    }

    #[inline]
    pub(crate) fn sweep_if_due(
        &mut self,
        ring: &mut Ring,
        clients: &mut Clients,
        counts: &NetCounts,
        env: &Env,
    ) {
        if env.now.monotonic_ms >= self.next_sweep_ms {
            self.next_sweep_ms = env.now.monotonic_ms + SWEEP_MS;
            counts.set_buffers(sweep(ring, clients, env));
        }
    }

    fn limit_output(&mut self, ring: &mut Ring, client: &mut Client, queued: usize, env: &Env) {
        let hard = client.output_limit(&env.settings.client_output_buffer_limit).hard;
        if hard > 0 && queued as u64 > hard {
            self.close_at_hard_limit(ring, client, env);
        } else if queued > CLIENT_OUTPUT_SOFT_BYTES && *client.hold() == Hold::None {
            client.await_output();
        }
    }
}

/// Closes clients that have been idle or over their soft output limit for too long. Returns the
/// sizes of all buffers.
fn sweep(ring: &mut Ring, clients: &mut Clients, env: &Env) -> BufferSizes {
    let now_ms = env.now.monotonic_ms;
    let idle_ms_max = env.settings.timeout.map(|timeout| timeout.as_millis() as u64);
    let limits = env.settings.client_output_buffer_limit;
    pubsub::close_if_cut_off(ring, clients, env);
    let mut sizes = BufferSizes::default();
    for client in clients.iter_mut() {
        let (id, queued) = (client.session.id, ring.queued_bytes(client.connection));
        client.update_totals(ring);
        sizes.add(client.input_bytes(), queued);
        let OutputLimit { soft, soft_seconds, .. } = client.output_limit(&limits);
        let is_over = soft > 0 && queued as u64 > soft;
        client.over_soft_since_ms = is_over.then(|| client.over_soft_since_ms.unwrap_or(now_ms));
        let over_ms = client.over_soft_since_ms.map_or(0, |since_ms| now_ms - since_ms);
        let stalled_ms = client.stalled_ms(ring, now_ms);
        let idle_ms = now_ms.saturating_sub(client.session.active_at_ms);
        let expects_output = client.outstanding > 0
            || *client.hold() != Hold::None
            || client.session.monitors
            || client.remote.is_some()
            || client.session.is_replica()
            || !client.session.subscriptions.is_empty();
        if is_over && over_ms >= soft_seconds * 1000 {
            log::warn!(
                "closing client {id}: soft client-output-buffer-limit exceeded for too long"
            );
            env.shared.clients.counters.output_limit_closed.fetch_add(1, Relaxed);
            ring.close(client.connection);
        } else if client.closing == Closing::AfterReplies
            && queued > 0
            && stalled_ms >= FLUSH_TIMEOUT_MS
        {
            log::warn!("closing client {id}: it does not read its last replies");
            ring.close(client.connection);
        } else if idle_ms_max.is_some_and(|max| idle_ms > max) && !expects_output {
            log::info!("closing idle client {id}");
            ring.close(client.connection);
        }
    }
    BufferSizes { total: clients.bytes() + ring.metered_bytes(), ..sizes }
}
