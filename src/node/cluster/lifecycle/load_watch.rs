//! Keeps track of what `--load` would load now, so that the health model can predict a cold start.
//! It has its own thread, because storage can be slow or hang.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use crate::backup::cold_start::{Choice, File, Inventory, Plan, Source};
use crate::backup::folder::{self, path_of, scan, starter, verified};
use crate::config::acl_file::UserLines;
use crate::config::{NodeConfig, Start, options, raw};
use crate::engine::state::acl::{Acl, DEFAULT_USER, Seed, User};
use crate::node::shared::Shared;
use crate::node::shared::status::state::NodeState;
use crate::shard::SlotSet;
use crate::sys;

const PAUSE: Duration = Duration::from_secs(1);

/// The pause is at least this many times as long as listing the folder takes, up to a limit.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// How often the configuration is read again while it has a revoked login.
const REREAD_INTERVAL: Duration = Duration::from_secs(5);

/// Bounds the INFO field.
const REVIVED_MAX: usize = 20;

struct LoadWatch {
    shared: Arc<Shared>,
    path: PathBuf,
    configured: Seed,
    /// `None` if the configuration came from a pipe, which cannot be read twice.
    reread_at: Option<Instant>,
    /// The backup that would provide the users, and those.
    saved: (File, UserLines),
}

pub(in crate::node) fn begin(config: &NodeConfig, shared: &Arc<Shared>) -> io::Result<()> {
    if let Start::Listed { others, .. } = &config.start {
        shared.jobs.backups.lock().peers = others.iter().map(ToString::to_string).collect();
    }
    let Some(path) = config.settings.get("load").filter(|it| !it.is_empty()) else { return Ok(()) };
    let mut files = config.config_file.iter().chain([&config.acl_file]);
    let mut watch = LoadWatch {
        shared: Arc::clone(shared),
        path: PathBuf::from(&path),
        configured: configured_logins(config),
        reread_at: files.all(|it| it.as_os_str().is_empty() || it.is_file()).then(Instant::now),
        saved: Default::default(),
    };
    let pending = Inventory { source: Source::Pending, path, ..Inventory::default() };
    shared.jobs.backups.lock().set_inventory(pending);
    let run = move || {
        loop {
            thread::sleep(watch.refresh());
        }
    };
    sys::spawn::<()>("load-watch", run).map(drop)
}

impl LoadWatch {
    /// Returns the pause until the next call.
    fn refresh(&mut self) -> Duration {
        let began = Instant::now();
        let inventory = self.scan();
        // Verifying takes long for a large file, which must not look absent meanwhile.
        self.publish(&inventory);
        let pause = (began.elapsed() * PAUSE_FACTOR).clamp(PAUSE, PAUSE_MAX);
        let inventory = verified(inventory, |it| it.decisive_files(&Choice::Newest));
        self.publish(&inventory);
        let revived = self.revived_users(&inventory).unwrap_or_default();
        self.shared.jobs.backups.lock().revived_users = revived;
        pause
    }

    fn publish(&self, inventory: &Inventory) {
        let summary = inventory.summary();
        self.shared.jobs.backups.lock().set_inventory(summary);
    }

    fn scan(&self) -> Inventory {
        let inventory = scan(&self.path, SlotSet::all());
        let Some(options) = self.shared.shards.bus.next_options() else { return inventory };
        let fallback = match self.shared.shards.own.get() {
            // A shard without initial slots can only return to those that it has.
            Some(shard) if options.initial_slots.is_empty() => {
                shard.view().map.slots_of(shard.name())
            }
            _ => options.initial_slots.clone(),
        };
        inventory.for_shard(starter(&options), fallback)
    }

    fn revived_users(&mut self, inventory: &Inventory) -> Option<Vec<String>> {
        let Plan::Load(load) = inventory.plan(&Choice::Newest) else { return None };
        let file = load.files.first().map(|it| it.0).filter(|it| it.time_ms > 0)?;
        let current = self.shared.shards.bus.users();
        if self.shared.lifecycle.state() != NodeState::Up || !current.is_seeded() {
            return None;
        }
        if self.saved.0 != *file {
            self.saved = (file.clone(), folder::logins(&path_of(inventory, file)).ok()?);
        }
        if revived(&self.saved.1, &self.configured, &current).is_empty() {
            return None;
        }
        if self.reread_at.is_some_and(|at| at <= Instant::now()) {
            self.reread_at = Some(Instant::now() + REREAD_INTERVAL);
            if let Some(config) = options::reread() {
                self.configured = configured_logins(&config);
            }
        }
        Some(revived(&self.saved.1, &self.configured, &current))
    }
}

fn configured_logins(config: &NodeConfig) -> Seed {
    let requirepass = raw::bytes(&config.settings.get("requirepass").unwrap_or_default());
    Seed { requirepass, users: config.users.clone(), all_channels: false }
}

/// The users that would accept a login after a restore that they reject now.
fn revived(saved: &UserLines, configured: &Seed, current: &Acl) -> Vec<String> {
    let with_rules = |mut user: User, rules: &[Vec<u8>]| {
        // Only a part of a selector can fail, and permissions do not matter here.
        rules.iter().for_each(|rule| _ = user.apply(rule, false));
        (user.name.clone(), user)
    };
    let parse = |(name, rules): &(Vec<u8>, Vec<_>)| with_rules(User::new(name, 0, false), rules);
    let mut users = BTreeMap::from([with_rules(User::default_user(), &[])]);
    users.extend(saved.iter().map(parse));
    if !configured.requirepass.is_empty() {
        let rules = [b"resetpass".to_vec(), [b">", &configured.requirepass[..]].concat()];
        users.extend([with_rules(users[DEFAULT_USER].clone(), &rules)]);
    }
    users.extend(configured.users.iter().map(parse));
    let is_on = |user: &User| user.flags().contains(&"on");
    let is_revoked = |old: &&User| {
        let now = current.get(&old.name).filter(|it| is_on(it));
        let valid = now.map(|it| it.passwords()).unwrap_or_default();
        is_on(old)
            && !now.is_some_and(|it| it.needs_no_password())
            && (old.needs_no_password() || old.passwords().iter().any(|it| !valid.contains(it)))
    };
    let revoked = users.values().filter(is_revoked).take(REVIVED_MAX);
    revoked.map(|it| it.name.escape_ascii().to_string()).collect()
}
