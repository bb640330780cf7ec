//! A node's current values for all directives, and typed views of them.

use std::collections::BTreeSet;
use std::num::NonZeroU64;
use std::time::Duration;

use super::clients::{MovingEndpoint, MovingLibraries, is_version};
use super::directives::{Change, DIRECTIVES, Effect, find};
use super::foreign::{self, Module};
use super::ignored::Explicit;
use super::migration::replica_modules;
use super::renames::Renames;
use super::value::{BindAddress, Conflict, HostPort, Kind, OutputLimits, Value, ValueError};
use crate::base::glob::{glob_match_nocase, is_glob};
use crate::base::limits::CLIENTS_MEMORY_MIN;
use crate::engine::base::settings::{self, DatabaseSetting, SettingValue};
use crate::engine::types::modules::Modules;
use crate::logging::Level;
use crate::tls::SharedKeys;

/// Immutable settings that CONFIG SET still accepts if the value is unchanged.
const CONFIRMABLE: &[&str] =
    &["databases", "raft.sharding", "raft.slot-config", "supervised", "tls-port", "unixsocket"];

/// One value per directive. Invariant: the values are valid, individually and in combination.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Invariant: same length and order as `DIRECTIVES`.
    pub(super) values: Vec<Value>,
    /// The memory size, in bytes, that the defaults were scaled to.
    pub(super) memory: u64,
    /// The name and the rules in each `user` line of the configuration file.
    pub(super) users: Vec<(Vec<u8>, Vec<Vec<u8>>)>,
    /// The directives that were set explicitly at startup.
    pub(super) explicit: Explicit,
    /// The indexes of those that were on the command line, which overrides the file.
    pub(super) overridden: Vec<usize>,
    pub(super) renames: Renames,
    /// The keys loaded from the TLS directives. Clones of the settings share them.
    pub(crate) locks: SharedKeys,
}

/// A cluster-wide setting that a node's command line or file has set.
pub(crate) struct ClusterOption {
    pub(crate) name: &'static str,
    pub(crate) text: String,
    pub(crate) is_on_command_line: bool,
}

/// Why CONFIG SET failed, with Redis's messages (without the `ERR`).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    #[error("Unknown option or number of arguments for CONFIG SET - '{name}'")]
    Unknown { name: String },
    #[error(
        "CONFIG SET failed (possibly related to argument '{name}') - can't set immutable config"
    )]
    Immutable { name: String },
    #[error("CONFIG SET failed (possibly related to argument '{name}') - duplicate parameter")]
    Duplicate { name: String },
    #[error("CONFIG SET failed (possibly related to argument '{name}') - {source}")]
    Value { name: String, source: ValueError },
}

/// The settings that CONFIG SET can change, as plain values for the roles. Rebuilt after each
/// change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tunables {
    pub(crate) maxclients: usize,
    /// `None`: idle clients are never closed.
    pub(crate) timeout: Option<Duration>,
    pub(crate) tcp_keepalive: Option<Duration>,
    pub(crate) requirepass: String,
    /// The password of the Sentinel port; `None` if that port uses the cluster's users.
    pub(crate) sentinel_requirepass: Option<String>,
    pub(crate) renames: Renames,
    /// Only clients on this machine are served while the default user has no password.
    pub(crate) protected_mode: bool,
    /// New users may use all channels.
    pub(crate) acl_all_channels: bool,
    pub(crate) acllog_max_len: usize,
    /// The user for requests to other nodes; empty for the default user.
    pub(crate) masteruser: String,
    pub(crate) masterauth: String,
    /// Replaces the configured password for requests to other nodes, after a rotation by ACL.
    pub(crate) rotated_password: Option<String>,
    pub(crate) locks: SharedKeys,
    pub(crate) proto_max_bulk_len: usize,
    /// 0: never.
    pub(crate) busy_reply_ms: u64,
    pub(crate) client_query_buffer_limit: usize,
    pub(crate) is_query_buffer_limit_set: bool,
    pub(crate) client_output_buffer_limit: OutputLimits,
    pub(crate) replica_modules: Modules,
    /// Bytes that the buffers of all clients may take together.
    pub(crate) maxmemory_clients: Option<u64>,
    pub(crate) tracking_table_max_keys: usize,
    pub(crate) uncommitted_bytes_max: usize,
    pub(crate) no_leader_timeout: Duration,
    /// How long a stopping node waits until enough other nodes hold the data; `None`: as long as a
    /// replacement makes progress.
    pub(crate) shutdown_timeout: Option<Duration>,
    /// How long a stopping node waits for notified clients to reconnect elsewhere.
    pub(crate) moving_timeout: Duration,
    pub(crate) moving_endpoint: MovingEndpoint,
    pub(crate) moving_libraries: MovingLibraries,
    /// Leave the cluster on SIGTERM.
    pub(crate) leave_on_terminate: bool,
    /// A voter that is unreachable for longer is treated as dead; `None`: never.
    pub(crate) silent_voter_timeout: Option<Duration>,
    /// Recover from a lost majority automatically once the lost voters are known to be dead.
    pub(crate) recovers_by_itself: bool,
    /// The cluster stays at its level while this node leads.
    pub(crate) holds_level: bool,
    pub(crate) election_timeout: Duration,
    /// The time between heartbeats.
    pub(crate) request_timeout: Duration,
    pub(crate) quorum_reads: bool,
    pub(crate) read_leases: bool,
    pub(crate) auto_read_leases: bool,
    pub(crate) split_transactions: bool,
    pub(crate) leader_priority: u64,
    pub(crate) hands_over_if_slow: bool,
    pub(crate) log_max_cache_size: usize,
    /// `None`: no limit.
    pub(crate) log_max_entries: Option<u64>,
    pub(crate) snapshot_interval: SnapshotInterval,
    pub(crate) append_req_max_count: usize,
    pub(crate) append_req_max_size: usize,
    pub(crate) reconnect_interval: Duration,
    pub(crate) loglevel: Level,
    /// A command that takes at least this long is logged as slow; negative: none is.
    pub(crate) log_slower_than_micros: i64,
    /// A longer request or reply is logged as large; negative: none is.
    pub(crate) log_request_larger_than: i64,
    pub(crate) log_reply_larger_than: i64,
    /// The maximum numbers of logged slow commands, large requests and large replies.
    pub(crate) command_log_len_max: [usize; 3],
    /// 0: spikes of latency are not recorded.
    pub(crate) latency_monitor_threshold_ms: u64,
    pub(crate) latency_tracking: bool,
    /// Short scripts may run in the bytecode evaluator.
    pub(crate) script_evaluator: bool,
    pub(crate) defrag: super::DefragSettings,
}

/// The meaning of `raft.snapshot-interval`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotInterval {
    Never,
    /// Only where it is nearly free.
    Automatic,
    Fixed(Duration),
}

impl SnapshotInterval {
    fn of(seconds: i64) -> Self {
        match u64::try_from(seconds) {
            Err(_) => Self::Automatic,
            Ok(0) => Self::Never,
            Ok(seconds) => Self::Fixed(Duration::from_secs(seconds)),
        }
    }
}

impl Default for Settings {
    fn default() -> Self {
        let values = DIRECTIVES.iter().map(|directive| directive.default_value());
        Self {
            values: values.collect(),
            memory: u64::MAX,
            users: Vec::new(),
            explicit: Explicit::default(),
            overridden: Vec::new(),
            renames: Renames::default(),
            locks: SharedKeys::default(),
        }
    }
}

impl Settings {
    /// The value as CONFIG GET shows it.
    pub fn get(&self, name: &str) -> Option<String> {
        find(name).map(|index| self.values[index].to_string())
    }

    /// The value of a directive as a number, or 0 if it is none or is negative.
    pub(crate) fn amount_of(&self, name: &str) -> u64 {
        match self.value(name) {
            Value::Number(number) => u64::try_from(*number).unwrap_or(0),
            other => other.to_string().parse().unwrap_or(0),
        }
    }

    /// Name and value of every directive that matches one of the patterns, each name once. For a
    /// pattern without special characters the name is returned as it was given, as in Redis.
    pub(crate) fn matching(&self, patterns: &[&[u8]]) -> Vec<(String, String)> {
        let mut found: Vec<(String, String)> = Vec::new();
        let candidates: BTreeSet<usize> = match patterns.iter().any(|it| is_glob(it)) {
            true => (0..DIRECTIVES.len()).collect(),
            false => patterns.iter().filter_map(|it| find(str::from_utf8(it).ok()?)).collect(),
        };
        for index in candidates {
            for name in DIRECTIVES[index].names() {
                let fits = |pattern: &&&[u8]| glob_match_nocase(pattern, name.as_bytes());
                if let Some(pattern) = patterns.iter().find(fits) {
                    let asked = match std::str::from_utf8(pattern) {
                        Ok(asked) if !is_glob(pattern) => asked,
                        _ => name,
                    };
                    let shown = match self.values[index].to_string() {
                        // A client that knew the secret could impersonate a node.
                        secret if name == "cluster-secret" && !secret.is_empty() => {
                            "(redacted)".to_owned()
                        }
                        shown => shown,
                    };
                    found.push((asked.to_owned(), shown));
                }
            }
        }
        found
    }

    /// Changes one directive of a running node.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), SettingError> {
        self.set_all(&[(name, value)]).map(drop)
    }

    /// Changes several directives of a running node atomically. Cluster-wide settings are only
    /// validated, and are returned for the caller to propose.
    pub(crate) fn set_all<'a>(
        &mut self,
        changes: &[(&'a str, &'a str)],
    ) -> Result<Vec<(&'a str, &'a str)>, SettingError> {
        let mut of_cluster = Vec::new();
        let mut changed = self.clone();
        let mut seen = Vec::with_capacity(changes.len());
        for &change in changes {
            let (name, text) = (change.0.to_owned(), change.1);
            let Some(index) = find(&name) else { return Err(SettingError::Unknown { name }) };
            if seen.contains(&index) {
                return Err(SettingError::Duplicate { name });
            }
            seen.push(index);
            let directive = &DIRECTIVES[index];
            if CONFIRMABLE.contains(&directive.name) && self.values[index].to_string() == text {
                continue;
            }
            if directive.change == Change::AtStart {
                return Err(SettingError::Immutable { name });
            }
            match directive.parse(&changed.values[index], text) {
                Ok(_) if directive.change == Change::ByCluster => of_cluster.push(change),
                Ok(value) => changed.values[index] = value,
                Err(source) => return Err(SettingError::Value { name, source }),
            }
        }
        if let Err(conflict) = changed.check() {
            let name = changes.first().map_or(String::new(), |(name, _)| (*name).to_owned());
            return Err(SettingError::Value { name, source: ValueError::Conflict(conflict) });
        }
        changed.reload_keys_for(&seen.iter().map(|it| DIRECTIVES[*it].name).collect::<Vec<_>>())?;
        *self = changed;
        Ok(of_cluster)
    }

    /// Adopts the cluster-wide settings. Returns the name, old value and new value of each one that
    /// changed, except for the settings for databases.
    pub(crate) fn adopt_all(
        &mut self,
        cluster: &settings::Settings,
    ) -> Vec<(&'static str, SettingValue, SettingValue)> {
        self.adopt_database_rules(&cluster.database_rules);
        let mut changes = Vec::new();
        for value in &mut self.values {
            if let Value::OfCluster(own) = value {
                let new = cluster.value_of(own.key());
                if *own != new {
                    changes.push((own.key().setting().name, *own, new));
                }
                *own = new;
            }
        }
        changes
    }

    /// This node's non-default values for the cluster-wide settings. A new cluster starts with its
    /// first leader's values.
    pub(crate) fn brought(&self) -> Vec<(&'static str, String)> {
        let default = settings::Settings::default();
        let values = self.values.iter().filter_map(|value| match value {
            Value::OfCluster(own) if *own != default.value_of(own.key()) => {
                Some((own.key().setting().name, own.to_string()))
            }
            _ => None,
        });
        let rules = self.database_rules();
        values.chain(rules.texts()).collect()
    }

    /// The current values of the cluster-wide settings that were set explicitly.
    pub(crate) fn explicit_of_cluster(&self) -> Vec<ClusterOption> {
        let options = self.explicit.indexes().filter_map(|index| {
            let (name, value) = (DIRECTIVES[index].name, &self.values[index]);
            let is_of_cluster =
                matches!(value, Value::OfCluster(_)) || DatabaseSetting::find(name).is_some();
            let is_on_command_line = self.overridden.contains(&index);
            is_of_cluster.then(|| ClusterOption {
                name,
                text: value.to_string(),
                is_on_command_line,
            })
        });
        options.collect()
    }

    /// Sets a directive at startup, including one that is immutable at run time. A list of nodes is
    /// added to the earlier ones, unless it is empty.
    ///
    /// Precondition: `index` is a valid index into the table.
    pub(crate) fn preset(&mut self, index: usize, text: &str) -> Result<(), ValueError> {
        let directive = &DIRECTIVES[index];
        let is_known = directive.kind != Kind::Module || self.load_module(text)?;
        let is_applied = match directive.parse(&self.values[index], text) {
            Ok(value) => {
                match (&mut self.values[index], value) {
                    (Value::Peers(listed), Value::Peers(mut more)) if !more.is_empty() => {
                        more.retain(|peer| !listed.contains(peer));
                        listed.append(&mut more);
                    }
                    (own, value) => *own = value,
                }
                is_known
            }
            Err(ValueError::Constant(_)) if directive.effect != Effect::Full => false,
            Err(error) => return Err(error),
        };
        self.explicit.note(index, is_applied);
        Ok(())
    }

    /// Empties a list of nodes. Does nothing for any other directive.
    pub(super) fn clear_peers(&mut self, index: usize) {
        if let Value::Peers(listed) = &mut self.values[index] {
            listed.clear();
        }
    }

    /// Applies the arguments of RedisRaft's module as settings. Returns whether `text` names that
    /// module.
    fn load_module(&mut self, text: &str) -> Result<bool, ValueError> {
        match foreign::module(text) {
            Ok(Module::Raft(settings)) => {
                for (index, value) in settings {
                    self.preset(index, value)?;
                }
                Ok(true)
            }
            Ok(Module::Other) => Ok(false),
            Err(argument) => Err(ValueError::ModuleParameter(argument.to_owned())),
        }
    }

    /// The value of a directive, if it was set explicitly at startup.
    pub(crate) fn configured(&self, name: &str) -> Option<String> {
        find(name).filter(|index| self.explicit.contains(*index)).and_then(|_| self.get(name))
    }

    pub(super) fn is_explicit(&self, name: &str) -> bool {
        self.explicit.contains(find(name).expect("invariant: the table has it"))
    }

    /// The startup log messages about directives that have no effect.
    pub(crate) fn remarks(&self) -> Vec<(log::Level, String)> {
        let mut remarks = self.explicit.remarks();
        if self.has_redis_nodes_file() {
            let text = "cluster-config-file is ignored: nodes keep the cluster's state in memory";
            remarks.push((log::Level::Warn, text.to_owned()));
        }
        remarks
    }

    /// Whether `cluster-config-file` comes from a Redis Cluster node's configuration. It cannot be
    /// a list of peers if another option says how to find the cluster.
    pub(super) fn has_redis_nodes_file(&self) -> bool {
        let has_start = ["peers", "join"].iter().any(|name| !self.peers(name).is_empty())
            || ["init", "init-now"].iter().any(|name| self.boolean(name));
        has_start && self.boolean("cluster-enabled") && !self.text("cluster-config-file").is_empty()
    }

    /// Raises the default election timeout if the configured heartbeat interval is too long for it.
    /// RedisRaft's guides set only the heartbeat interval.
    pub(super) fn scale_election_timeout(&mut self) {
        let election = find("raft.election-timeout").expect("invariant: the table has it");
        if self.check() == Err(Conflict::ElectionTimeout) && !self.explicit.contains(election) {
            let heartbeats = self.number("raft.request-timeout").saturating_mul(4);
            self.values[election] = Value::Number(heartbeats.min(i64::from(i32::MAX)));
        }
    }

    /// Lowers `maxclients` on a machine that does not allow as many clients.
    ///
    /// Precondition: `clients` is above 0 and below the current value.
    pub(crate) fn lower_maxclients(&mut self, clients: u64) {
        let index = find("maxclients").expect("invariant: the table has maxclients");
        let clients = i64::try_from(clients).expect("invariant: it is below the current i64 value");
        assert!(clients > 0);
        self.values[index] = Value::Number(clients);
    }

    /// Checks the constraints that involve more than a single directive's range.
    pub fn check(&self) -> Result<(), Conflict> {
        if self.number("raft.election-timeout") < 2 * self.number("raft.request-timeout") {
            return Err(Conflict::ElectionTimeout);
        }
        if self.number("raft.append-req-max-size") > self.number("raft.log-max-cache-size") {
            return Err(Conflict::AppendSize);
        }
        self.unix_mode().ok_or(Conflict::UnixMode)?;
        let version = self.text("announce-redis-version");
        if !version.is_empty() && !is_version(version) {
            return Err(Conflict::RedisVersion);
        }
        MovingEndpoint::parse(self.text("maint-notifications-endpoint"))
            .ok_or(Conflict::MovingEndpoint)?;
        Ok(())
    }

    /// The value of `unixsocketperm`, whose digits are octal.
    pub(super) fn unix_mode(&self) -> Option<u32> {
        u32::from_str_radix(self.text("unixsocketperm"), 8).ok().filter(|mode| *mode <= 0o777)
    }

    pub fn tunables(&self) -> Tunables {
        Tunables {
            maxclients: self.size("maxclients"),
            timeout: self.seconds("timeout"),
            tcp_keepalive: self.seconds("tcp-keepalive"),
            requirepass: self.text("requirepass").to_owned(),
            sentinel_requirepass: self
                .is_explicit("sentinel-requirepass")
                .then(|| self.text("sentinel-requirepass").to_owned()),
            renames: self.renames.clone(),
            protected_mode: self.boolean("protected-mode"),
            acl_all_channels: self.text("acl-pubsub-default") == "allchannels",
            acllog_max_len: self.size("acllog-max-len"),
            masteruser: self.text("masteruser").to_owned(),
            rotated_password: None,
            masterauth: self.text("masterauth").to_owned(),
            locks: self.locks.clone(),
            proto_max_bulk_len: self.size("proto-max-bulk-len"),
            busy_reply_ms: self.size("busy-reply-threshold") as u64,
            client_query_buffer_limit: self.size("client-query-buffer-limit"),
            is_query_buffer_limit_set: self.is_query_buffer_limit_set(),
            client_output_buffer_limit: self.output_limit("client-output-buffer-limit"),
            replica_modules: replica_modules(self.text("replica-modules")),
            maxmemory_clients: self.maxmemory_clients(),
            tracking_table_max_keys: self.size("tracking-table-max-keys"),
            uncommitted_bytes_max: self.size("uncommitted-bytes-max"),
            no_leader_timeout: self.milliseconds("no-leader-timeout"),
            shutdown_timeout: self.shutdown_timeout(),
            moving_timeout: self.milliseconds("maint-notifications-timeout"),
            moving_endpoint: MovingEndpoint::parse(self.text("maint-notifications-endpoint"))
                .unwrap_or(MovingEndpoint::None),
            moving_libraries: MovingLibraries::parse(
                self.text("maint-notifications-libraries"),
                self.text("maint-notifications-endpoint"),
            ),
            leave_on_terminate: self.boolean("leave-on-terminate"),
            silent_voter_timeout: Some(self.milliseconds("silent-voter-timeout"))
                .filter(|timeout| !timeout.is_zero()),
            recovers_by_itself: self.text("on-majority-loss") == "recover",
            holds_level: self.text("raft.upgrade") == "hold",
            election_timeout: self.milliseconds("raft.election-timeout"),
            request_timeout: self.milliseconds("raft.request-timeout"),
            quorum_reads: self.boolean("raft.quorum-reads"),
            read_leases: self.text("raft.read-leases") == "yes",
            split_transactions: self.boolean("split-transactions"),
            auto_read_leases: self.text("raft.read-leases") == "auto",
            leader_priority: self.size("leader-priority") as u64,
            hands_over_if_slow: self.boolean("raft.slow-leader-handover"),
            log_max_cache_size: self.size("raft.log-max-cache-size"),
            log_max_entries: NonZeroU64::new(self.size("raft.log-max-entries") as u64)
                .map(u64::from),
            snapshot_interval: SnapshotInterval::of(self.number("raft.snapshot-interval")),
            append_req_max_count: self.size("raft.append-req-max-count"),
            append_req_max_size: self.size("raft.append-req-max-size"),
            reconnect_interval: self.milliseconds("raft.reconnect-interval"),
            loglevel: Level::parse(self.text("loglevel"))
                .expect("invariant: the table's levels are the log's"),
            log_slower_than_micros: self.number("slowlog-log-slower-than"),
            log_request_larger_than: self.number("commandlog-request-larger-than"),
            log_reply_larger_than: self.number("commandlog-reply-larger-than"),
            command_log_len_max: [
                self.size("slowlog-max-len"),
                self.size("commandlog-large-request-max-len"),
                self.size("commandlog-large-reply-max-len"),
            ],
            latency_monitor_threshold_ms: self.size("latency-monitor-threshold") as u64,
            latency_tracking: self.boolean("latency-tracking"),
            script_evaluator: self.boolean("script-evaluator"),
            defrag: self.defrag(),
        }
    }

    fn shutdown_timeout(&self) -> Option<Duration> {
        u64::try_from(self.number("shutdown-timeout")).ok().map(Duration::from_secs)
    }

    pub(super) fn boolean(&self, name: &str) -> bool {
        match self.value(name) {
            Value::Boolean(value) => *value,
            other => unreachable!("{name} is {other:?}, not a boolean"),
        }
    }

    pub(super) fn number(&self, name: &str) -> i64 {
        match self.value(name) {
            Value::Number(number) => *number,
            other => unreachable!("{name} is {other:?}, not a number"),
        }
    }

    pub(super) fn text(&self, name: &str) -> &str {
        match self.value(name) {
            Value::Text(text) => text,
            other => unreachable!("{name} is {other:?}, not a text"),
        }
    }

    pub(super) fn cpus(&self, name: &str) -> &[usize] {
        match self.value(name) {
            Value::Cpus(cpus) => cpus,
            other => unreachable!("{name} is {other:?}, not CPUs"),
        }
    }

    pub(super) fn addresses(&self, name: &str) -> &[BindAddress] {
        match self.value(name) {
            Value::Addresses(addresses) => addresses,
            other => unreachable!("{name} is {other:?}, not addresses"),
        }
    }

    pub(super) fn peers(&self, name: &str) -> &[HostPort] {
        match self.value(name) {
            Value::Peers(peers) => peers,
            other => unreachable!("{name} is {other:?}, not peers"),
        }
    }

    fn output_limit(&self, name: &str) -> OutputLimits {
        match self.value(name) {
            Value::OutputLimit(limit) => *limit,
            other => unreachable!("{name} is {other:?}, not an output limit"),
        }
    }

    fn size(&self, name: &str) -> usize {
        usize::try_from(self.number(name)).expect("invariant: sizes are bounded from below by 0")
    }

    fn maxmemory_clients(&self) -> Option<u64> {
        let number = |text: &str| text.parse::<u64>().unwrap_or_default();
        let text = self.text("maxmemory-clients");
        let bytes = match text.strip_suffix('%') {
            Some(percent) => {
                let maxmemory = number(&self.get("maxmemory").unwrap_or_default());
                (u128::from(maxmemory) * u128::from(number(percent)) / 100) as u64
            }
            None => number(text),
        };
        (bytes > 0).then_some(bytes.max(CLIENTS_MEMORY_MIN))
    }

    fn milliseconds(&self, name: &str) -> Duration {
        Duration::from_millis(self.size(name) as u64)
    }

    /// 0 is "never".
    fn seconds(&self, name: &str) -> Option<Duration> {
        let seconds = self.size(name) as u64;
        (seconds > 0).then(|| Duration::from_secs(seconds))
    }

    fn value(&self, name: &str) -> &Value {
        &self.values[find(name).expect("invariant: the node asks for directives of the table only")]
    }
}
