//! The health model: every condition that needs an operator's attention.
//!
//! Conditions are computed from INFO, so they can be found in nodes of any release. `mayfly status`
//! and the live page check the INFO of all members. A node runs the same checks on its own INFO
//! alone, for INFO health and the metrics.
//!
//! Most conditions arise on all nodes at once, so none fails the liveness or readiness probe: that
//! would destroy the data, or hide it from clients. Those for which a restart can do harm fail the
//! roll gate, through [`restart_blocker`]. A condition that is a step of a rollout, or that a
//! rollout fixes, must not.

mod backups;
mod capacity;
mod cluster;
mod cold_start;
mod configuration;
mod import;
mod member;
mod memory;
pub(super) mod recovery;
mod sharding;

use std::cmp::Reverse;

pub(super) use self::capacity::capacity_warnings;
pub(super) use self::cluster::wait_reason;
pub(super) use self::sharding::silent_shard;
use super::Overview;

/// The value of `raft_wrong_members` if the voters differ and no majority agrees.
pub(crate) const UNDECIDED: &str = "undecided";

/// The values are the exit codes of Nagios-style monitoring plugins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    Ok = 0,
    /// The cluster is serving requests but needs attention.
    Warning = 1,
    /// Requests are failing, or data is at risk.
    Critical = 2,
}

impl Health {
    pub fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Condition {
    /// Appears in INFO, JSON and metrics, so it must not change.
    pub name: &'static str,
    pub severity: Health,
    /// Why no node may be restarted while the condition holds. The probes show this without a
    /// password, so it contains no details.
    blocks_restart: Option<&'static str>,
}

macro_rules! conditions {
    ($($constant:ident $name:literal $severity:ident $blocks_restart:expr;)+) => {
        impl Condition {
            $(const $constant: Self = Self {
                name: $name,
                severity: Health::$severity,
                blocks_restart: $blocks_restart,
            };)+
            pub const ALL: &[Self] = &[$(Self::$constant),+];
        }
    };
}

conditions! {
    NO_CLUSTER "no_cluster" Critical None;
    QUORUM_LOST "quorum_lost" Critical None;
    NO_LEADER "no_leader" Critical None;
    DATA_DIFFERS "data_differs" Critical None;
    DATA_UNDECIDED "data_undecided" Critical Some("the voters' data differs, with no majority");
    WRITES_PAUSED "writes_paused" Critical None;
    OUT_OF_MEMORY "out_of_memory" Critical None;
    IMPORT_FAILED "import_failed" Critical None;
    CERTIFICATE_EXPIRED "certificate_expired" Critical Some("a certificate has expired");
    CERTIFICATE_EXPIRES "certificate_expires" Warning None;
    CLUSTER_AUTH_OPTIONAL "cluster_auth_optional" Warning None;
    IMPORT_DISCONNECTED "import_disconnected" Warning None;
    IMPORT_FENCED "import_fenced" Warning None;
    IMPORT_PARTIAL "import_partial" Warning None;
    BOOTSTRAPS_ALONE "bootstraps_alone" Warning None;
    TOO_FEW_VOTERS "too_few_voters" Warning None;
    MEMBER_UNAVAILABLE "member_unavailable" Warning None;
    MEMBER_BEHIND "member_behind" Warning None;
    MEMBER_SLOW "member_slow" Warning None;
    PATH_BROKEN "path_broken" Warning None;
    REQUEST_QUARANTINED "request_quarantined" Warning None;
    MEMORY_HIGH "memory_high" Warning None;
    MAXMEMORY_NEAR "maxmemory_near" Warning None;
    CACHE_SHRUNK "cache_shrunk" Warning None;
    CLIENTS_PAUSED "clients_paused" Warning None;
    CLOCK_OFF "clock_off" Warning None;
    CLIENTS_REFUSED "clients_refused" Warning None;
    SETTING_CONFLICT "setting_conflict" Warning None;
    UPGRADE_UNFINISHED "upgrade_unfinished" Warning None;
    SLOTS_UNOWNED "slots_unowned" Critical None;
    SHARD_UNREACHABLE "shard_unreachable" Critical None;
    SHARD_JOINING "shard_joining" Critical None;
    SHARD_SUPERSEDED "shard_superseded" Critical None;
    SLOTS_DISPUTED "slots_disputed" Critical None;
    RESTORE_INCOMPLETE "restore_incomplete" Critical None;
    DATABASES_CLOSED "databases_closed" Critical None;
    MIGRATION_STUCK "migration_stuck" Critical None;
    MIGRATION_FAILED "migration_failed" Warning None;
    SHARDS_DIFFER "shards_differ" Warning None;
    SHARD_OPTION_WRONG "shard_option_wrong" Warning None;
    BACKUP_STALE "backup_stale" Warning None;
    BACKUP_FAILING "backup_failing" Warning None;
    BACKUP_MISSING "backup_missing" Warning None;
    SNAPSHOT_SKIPPED "snapshot_skipped" Warning None;
    RESTORE_DOUBTFUL "restore_doubtful" Warning None;
}

impl Condition {
    fn warning(self, text: impl Into<String>, advice: impl Into<String>) -> Warning {
        let (text, advice, steps) = (text.into(), advice.into(), Vec::new());
        Warning { condition: self, severity: self.severity, text, advice, command: None, steps }
    }

    fn of_wrong_members(members: &str) -> Option<Self> {
        match members {
            "" => None,
            UNDECIDED => Some(Self::DATA_UNDECIDED),
            _ => Some(Self::DATA_DIFFERS),
        }
    }

    fn of_expiry(seconds_left: i64) -> Self {
        if seconds_left < 0 { Self::CERTIFICATE_EXPIRED } else { Self::CERTIFICATE_EXPIRES }
    }
}

/// One occurrence of a condition. Its advice quotes no command, because a bare one could be pasted
/// into the wrong shard, where the same member id means another node.
pub(crate) struct Warning {
    pub(crate) condition: Condition,
    pub(crate) severity: Health,
    pub(crate) text: String,
    pub(crate) advice: String,
    /// A shell command that the advice refers to.
    pub(crate) command: Option<String>,
    /// Further advice, each with its command.
    pub(crate) steps: Vec<(String, String)>,
}

impl Warning {
    fn run(self, command: String) -> Self {
        Self { command: Some(command), ..self }
    }

    fn step(mut self, advice: impl Into<String>, command: String) -> Self {
        self.steps.push((advice.into(), command));
        self
    }
}

impl Overview {
    /// Most severe first.
    pub(crate) fn warnings(&self) -> Vec<Warning> {
        let of_members = self.members.iter().flat_map(|it| member::warnings(it, self));
        let mut all: Vec<Warning> = cluster::warnings(self).collect();
        all.extend(memory::warnings(self).chain(import::warnings(self)).chain(of_members));
        all.extend(configuration::warnings(self));
        all.extend(sharding::warnings(self));
        all.extend(backups::warnings(self).chain(cold_start::warnings(self)));
        all.sort_by_key(|warning| Reverse(warning.severity));
        all
    }

    pub(crate) fn health(&self) -> Health {
        self.warnings().first().map_or(Health::Ok, |warning| warning.severity)
    }

    /// Like [`restart_blocker`], for the conditions of all members.
    pub(super) fn restart_blocker(&self) -> Option<&'static str> {
        self.warnings().iter().find_map(|warning| warning.condition.blocks_restart)
    }
}

/// Why a node's conditions forbid a restart, if they do. It takes the two facts that matter instead
/// of INFO, so that the roll gate does not depend on the apply role.
pub(crate) fn restart_blocker(
    wrong_members: &str,
    certificate_seconds_left: Option<i64>,
) -> Option<&'static str> {
    let certificate = certificate_seconds_left.map(Condition::of_expiry);
    let conditions = [Condition::of_wrong_members(wrong_members), certificate];
    conditions.into_iter().find_map(|condition| condition?.blocks_restart)
}

/// The percentage of a limit that is in use, if that is enough for a warning.
fn percent_if_full(info: &super::Info, used: &str, limit: &str) -> Option<u64> {
    percent_if_near(info.number(used)?, info.number(limit)?)
}

fn percent_if_near(used: u64, limit: u64) -> Option<u64> {
    percent_of(used, limit).filter(|percent| *percent >= 90)
}

pub(super) fn percent_of(part: u64, whole: u64) -> Option<u64> {
    part.saturating_mul(100).checked_div(whole)
}
