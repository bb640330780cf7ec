//! The settings that concern the raft role, in the units that it uses.

use std::time::Duration;

use super::compaction::LogBudget;
use super::lease_policy::LeaseMode;
use crate::base::limits::{APPEND_BYTES_MAX, STOPPING_NO_LEADER_TIMEOUT};
use crate::config::Tunables;
use crate::node::shared::Shared;
use crate::numbers::Millis;
use crate::raft;

#[derive(Clone, Debug)]
pub(super) struct RaftSettings {
    pub(crate) raft: raft::Config,
    pub(crate) lease_mode: LeaseMode,
    pub(crate) silent_voter_ms: Option<Millis>,
    pub(crate) reconnect_ms: Millis,
    /// The log is compacted when it exceeds this.
    pub(crate) log_budget: LogBudget,
}

impl RaftSettings {
    pub(crate) fn of(tunables: &Tunables, shared: &Shared, stopping: bool) -> Self {
        let ms = |duration: Duration| duration.as_millis() as u64;
        let no_leader_max = if stopping { STOPPING_NO_LEADER_TIMEOUT } else { Duration::MAX };
        Self {
            raft: raft::Config {
                election_timeout_ms: ms(tunables.election_timeout),
                heartbeat_interval_ms: ms(tunables.request_timeout),
                append_bytes_max: tunables.append_req_max_size.min(APPEND_BYTES_MAX),
                inflight_messages_max: tunables.append_req_max_count,
                inflight_bytes_max: shared.ledger.pools().peer_window(),
                no_leader_timeout_ms: ms(tunables.no_leader_timeout.min(no_leader_max)),
                seed: shared.identity.boot as u64,
            },
            lease_mode: match tunables.quorum_reads {
                true if tunables.read_leases => LeaseMode::Always,
                true if tunables.auto_read_leases => LeaseMode::Auto,
                _ => LeaseMode::Never,
            },
            silent_voter_ms: tunables.silent_voter_timeout.map(ms),
            reconnect_ms: ms(tunables.reconnect_interval),
            log_budget: LogBudget {
                bytes: tunables.log_max_cache_size,
                entries: tunables.log_max_entries.unwrap_or(u64::MAX),
            },
        }
    }
}
