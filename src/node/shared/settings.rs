//! The settings of a running node, shared by its roles. CONFIG SET changes them, and each role sees
//! the change at its next pass.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use super::contact::Credentials;
use super::contact::login::Login;
use crate::config::{self, ClusterOption, RewriteError, SettingError, Settings, Tunables};
use crate::engine::base::settings;
use crate::engine::state::acl::{Acl, AddedPasswords};
use crate::tls::SharedKeys;

pub(crate) struct SharedSettings {
    settings: Mutex<Settings>,
    /// The settings at startup.
    at_start: Settings,
    /// [`Settings::explicit_of_cluster`] as of the start or the last CONFIG REWRITE.
    configured: Mutex<Vec<ClusterOption>>,
    /// The credentials before their latest change.
    previous_credentials: Mutex<Option<Credentials>>,
    login: Mutex<Login>,
    /// The setting `databases`, which each SELECT reads.
    databases: AtomicUsize,
    /// The configuration file, for CONFIG REWRITE.
    file: Option<PathBuf>,
    /// The node has adopted the cluster-wide settings, and no longer proposes its own.
    adopted: AtomicBool,
    /// Incremented by each change.
    version: AtomicU64,
}

impl SharedSettings {
    pub(crate) fn new(settings: Settings, file: Option<PathBuf>) -> Self {
        let databases = settings.get("databases").and_then(|count| count.parse().ok());
        Self {
            at_start: settings.clone(),
            configured: Mutex::new(settings.explicit_of_cluster()),
            previous_credentials: Mutex::default(),
            login: Mutex::default(),
            databases: AtomicUsize::new(databases.expect("invariant: the table has this number")),
            settings: Mutex::new(settings),
            file,
            adopted: AtomicBool::new(false),
            version: AtomicU64::new(1),
        }
    }

    /// The value of one setting, as CONFIG GET writes it. Precondition: the setting exists.
    pub(crate) fn get(&self, name: &str) -> String {
        self.lock().get(name).expect("invariant: the node asks for settings that there are")
    }

    pub(crate) fn amount_of(&self, name: &str) -> u64 {
        self.lock().amount_of(name)
    }

    pub(crate) fn locks(&self) -> SharedKeys {
        self.lock().locks.clone()
    }

    /// The current credentials, followed by all others that another shard may expect: those that
    /// are or were configured, and those learned from ACL rules.
    pub(crate) fn credentials(&self) -> Vec<Credentials> {
        let current = self.tunables();
        let mut all = vec![Credentials::of(&current)];
        let mut others = vec![Credentials::of(&Tunables { rotated_password: None, ..current })];
        others.extend_from_slice(self.login().learned());
        let previous = self.previous_credentials.lock().unwrap_or_else(PoisonError::into_inner);
        others.extend(previous.iter().cloned().chain([Credentials::of(&self.at_start.tunables())]));
        for other in others {
            if !all.contains(&other) {
                all.push(other);
            }
        }
        all
    }

    /// The credentials that ACL rules have added, newest first.
    pub(crate) fn learned_credentials(&self) -> Vec<Credentials> {
        self.login().learned().to_vec()
    }

    /// Call this when the cluster's users have changed.
    #[cold]
    pub(crate) fn follow_users(&self, users: &Arc<Acl>, added: &AddedPasswords) {
        let configured = Credentials::of(&self.lock().tunables());
        let mut login = self.login();
        let before = login.replacement(&configured);
        login.follow(&configured, users, added);
        if login.replacement(&configured) != before {
            self.version.fetch_add(1, Ordering::Release);
        }
    }

    /// Whether this node's login to others depends on its password. A client certificate may log it
    /// in as any user.
    pub(crate) fn needs_password(&self) -> bool {
        let keys = self.locks().keys();
        keys.has_unmarked_certificate()
            || !keys.demands_proof() && self.get("tls-auth-clients-user") == "off"
    }

    /// `shard_login` in INFO.
    pub(crate) fn login_state(&self) -> &'static str {
        let (all, is_rotated) = (self.credentials(), self.tunables().rotated_password.is_some());

        match self.login().admits_link(&all) {
            false if self.needs_password() => "rejected",
            _ if is_rotated => "rotated",
            _ => "configured",
        }
    }

    /// How many databases clients can select.
    pub(crate) fn databases(&self) -> usize {
        self.databases.load(Ordering::Relaxed)
    }

    /// Name and value of each setting that matches a pattern.
    pub(crate) fn matching(&self, patterns: &[&[u8]]) -> Vec<(String, String)> {
        self.lock().matching(patterns)
    }

    /// Changes all of these settings or, on an error, none. Cluster-wide settings are only
    /// validated, and are returned for the caller to propose.
    pub(crate) fn set_all<'a>(
        &self,
        changes: &[(&'a str, &'a str)],
    ) -> Result<Vec<(&'a str, &'a str)>, SettingError> {
        let mut settings = self.lock();
        let credentials = Credentials::of(&settings.tunables());
        let of_cluster = settings.set_all(changes)?;
        if credentials != Credentials::of(&settings.tunables()) {
            let previous = self.previous_credentials.lock();
            *previous.unwrap_or_else(PoisonError::into_inner) = Some(credentials);
        }
        self.version.fetch_add(1, Ordering::Release);
        Ok(of_cluster)
    }

    /// Adopts the cluster-wide settings. Until the cluster has any, this node keeps its own, and
    /// proposes them if it becomes the leader.
    pub(crate) fn adopt(&self, cluster: &settings::Settings) {
        if !cluster.is_founded() {
            return;
        }
        self.databases.store(cluster.databases(), Ordering::Relaxed);
        let old_rules = self.lock().database_rules();
        let changes = self.lock().adopt_all(cluster);
        let rules = self.lock().database_rules();
        for setting in settings::DatabaseSetting::ALL {
            if rules.text(setting) != old_rules.text(setting) {
                log::info!("cluster setting {} is now '{}'", setting.name(), rules.text(setting));
            }
        }
        let is_first = !self.adopted.swap(true, Ordering::AcqRel);
        for (name, own, new) in changes {
            if is_first && self.configured(name).is_some() {
                log::warn!(
                    "the cluster has {name} '{new}', not '{own}' as this node was told; \
                     using '{new}'"
                );
            } else {
                log::info!("cluster setting {name} is now '{new}'");
            }
        }
        self.version.fetch_add(1, Ordering::Release);
    }

    /// The settings that this node proposes to a cluster that has none yet.
    pub(crate) fn brought(&self) -> Vec<(&'static str, String)> {
        self.at_start.brought()
    }

    /// The value that the command line or the configuration file gave a setting, if any.
    pub(crate) fn configured(&self, name: &str) -> Option<String> {
        self.at_start.configured(name)
    }

    /// The name, the configured value and the cluster's value of each cluster-wide setting that
    /// would change if this node bootstrapped a new cluster.
    pub(crate) fn conflicts(&self) -> Vec<(&'static str, String, String)> {
        let current = self.lock().explicit_of_cluster();
        let configured = self.configured.lock().unwrap_or_else(PoisonError::into_inner);
        let pairs = configured.iter().zip(current);
        let differing = pairs.filter(|(own, now)| own.text != now.text);
        differing.map(|(own, now)| (own.name, own.text.clone(), now.text)).collect()
    }

    /// The path of the configuration file; empty without one.
    pub(crate) fn file(&self) -> String {
        self.file.as_ref().map_or(String::new(), |path| path.display().to_string())
    }

    /// Writes the current settings to the configuration file, and also the ACL users if given.
    pub(crate) fn rewrite(&self, users: Option<&Acl>) -> Result<(), RewriteError> {
        let settings = self.lock().clone();
        let path = self.file.as_deref().ok_or(RewriteError::NoFile)?;
        config::rewrite(path, &settings, users)?;
        let mut configured = self.configured.lock().unwrap_or_else(PoisonError::into_inner);
        for (own, written) in configured.iter_mut().zip(settings.explicit_of_cluster()) {
            // The rewrite leaves immutable settings alone.
            if !written.is_on_command_line && written.name != "databases" {
                *own = written;
            }
        }
        Ok(())
    }

    /// A copy of the settings as they are now.
    pub(crate) fn current(&self) -> Settings {
        self.lock().clone()
    }

    pub(crate) fn tunables(&self) -> Tunables {
        let tunables = self.lock().tunables();
        let rotated_password = self.login().replacement(&Credentials::of(&tunables));
        Tunables { rotated_password, ..tunables }
    }

    fn login(&self) -> std::sync::MutexGuard<'_, Login> {
        self.login.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Settings> {
        // Settings are replaced in one step, so a poisoned lock still guards valid ones.
        self.settings.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One role's cached copy of the settings that can change at run time.
pub(crate) struct Live {
    shared: Arc<SharedSettings>,
    seen: u64,
    tunables: Tunables,
}

impl Live {
    pub(crate) fn new(shared: Arc<SharedSettings>) -> Self {
        let seen = shared.version.load(Ordering::Acquire);
        let tunables = shared.tunables();
        Self { shared, seen, tunables }
    }

    /// Picks up changes; returns whether there were any.
    pub(crate) fn refresh(&mut self) -> bool {
        let version = self.shared.version.load(Ordering::Acquire);
        let changed = version != self.seen;
        if changed {
            self.seen = version;
            self.tunables = self.shared.tunables();
        }
        changed
    }

    pub(crate) fn shared(&self) -> &SharedSettings {
        &self.shared
    }

    /// A handle for another thread.
    pub(crate) fn to_shared(&self) -> Arc<SharedSettings> {
        Arc::clone(&self.shared)
    }
}

impl std::ops::Deref for Live {
    type Target = Tunables;

    fn deref(&self) -> &Tunables {
        &self.tunables
    }
}
