//! Restores what a backup holds besides its data: users, settings and the fencing token.
//!
//! The node's configuration takes precedence. The other nodes log in with its password to join, and
//! its limits may be those of a smaller machine.

use std::sync::atomic::Ordering::Relaxed;

use super::load::Loader;
use super::session::SessionError;
use crate::engine::base::number::parse_integer;
use crate::engine::base::settings::{DatabaseSetting, SettingKey};
use crate::engine::export::rdb::backup::{
    MANIFEST, Manifest, PUBSUB_DEFAULT, SETTING, USER, split,
};
use crate::engine::export::rdb::file::Item;
use crate::engine::state::acl::{Acl, DEFAULT_USER, Seed};
use crate::node::shared::clients::users::OwnUsers;
use crate::node::shared::settings::SharedSettings;
use crate::numbers::Millis;

pub(crate) struct Restorer<'a> {
    settings: &'a SharedSettings,
    configured: Seed,
    /// The cluster expects its scheduled backups to continue, and warns if they do not.
    has_schedule: bool,
    is_seeded: bool,
    /// The first file has ended. The others contribute only their times and tokens.
    has_first: bool,
    manifest: Manifest,
    time_ms: Millis,
}

impl<'a> Restorer<'a> {
    pub(crate) fn new(users: &OwnUsers, settings: &'a SharedSettings, has_schedule: bool) -> Self {
        let all_channels = settings.get(PUBSUB_DEFAULT) == "allchannels";
        let configured = users.seed(&settings.get("requirepass"), all_channels);
        let manifest = Manifest::default();
        Self {
            settings,
            configured,
            has_schedule,
            is_seeded: false,
            has_first: false,
            manifest,
            time_ms: 0,
        }
    }

    pub(crate) fn take(
        &mut self,
        item: &Item,
        loader: &mut Loader<'_>,
    ) -> Result<(), SessionError> {
        match item {
            Item::Aux { name, value } => self.field(name, value, loader).ok_or_else(|| {
                SessionError::Failed(format!("its field {} is corrupt", name.escape_ascii()))
            })?,
            Item::End => {
                self.time_ms = self.time_ms.max(self.manifest.time_ms);
                let [time, token] =
                    [self.time_ms, self.manifest.last_token].map(|it| it.to_string());
                let arguments = ["BACKUP", "RESTORED", &time, &token];
                loader.push("raft.setting", 0, &arguments.map(str::as_bytes));
                if self.has_schedule && !self.has_first {
                    let interval = self.manifest.interval_ms.to_string();
                    loader.push(
                        "raft.setting",
                        0,
                        &["BACKUP", "EVERY", &interval].map(str::as_bytes),
                    );
                }
            }
            _ => {}
        }
        self.has_first |= *item == Item::End;
        Ok(())
    }

    fn field(&mut self, name: &[u8], value: &[u8], loader: &mut Loader<'_>) -> Option<()> {
        match name {
            b"ctime" => {
                let seconds = parse_integer(value).and_then(|it| u32::try_from(it).ok());
                self.manifest.time_ms = u64::from(seconds.unwrap_or(0)) * 1000;
            }
            MANIFEST => {
                self.manifest = Manifest::decode(value)?;
                let needs_compression = &loader.proposer.shared.jobs.importing.needs_compression;
                let Manifest { saved_bytes, has_stored_bytes, .. } = self.manifest;
                needs_compression.fetch_or(saved_bytes > 0 && !has_stored_bytes, Relaxed);
            }
            _ if self.has_first => {}
            SETTING => {
                let [name, value] = split(value)?[..] else { return None };
                self.setting(str::from_utf8(name).ok()?, str::from_utf8(value).ok()?, loader);
            }
            USER => {
                let strings = split(value)?;
                let (name, rules) = strings.split_first()?;
                self.user(name, rules, loader);
            }
            _ => {}
        }
        Some(())
    }

    fn setting(&mut self, name: &str, text: &str, loader: &mut Loader<'_>) {
        let value = SettingKey::find(name).and_then(|id| id.parse(text).ok());
        if let Some(own) = self.settings.configured(name) {
            if own != text {
                log::warn!("the backup has {name} '{text}'; using the configured '{own}'");
            }
        } else if name == PUBSUB_DEFAULT {
            self.seed_users(loader);
            loader.push("raft.acl", 0, &["set", name, text].map(str::as_bytes));
        } else if DatabaseSetting::find(name).is_some_and(|it| it.normalize(text).is_ok()) {
            loader.proposer.change_setting(&["SET", name, text].map(str::as_bytes));
        } else if let Some(value) = value {
            let (mut verb, text) = ("SET", value.to_string());
            if value.key() == SettingKey::Databases {
                (verb, loader.databases) = ("FOUND", text.parse().unwrap_or(loader.databases));
            }
            loader.proposer.change_setting(&[verb, name, &text].map(str::as_bytes));
        } else {
            log::warn!("not restoring {name} '{text}': this version does not support it");
        }
    }

    fn user(&mut self, name: &[u8], rules: &[&[u8]], loader: &mut Loader<'_>) {
        self.seed_users(loader);
        let Seed { users, requirepass, .. } = &self.configured;
        if users.iter().any(|(configured, _)| configured == name) {
            return log::info!("user {} keeps its configured rules", name.escape_ascii());
        }
        // `reset` would also set a flag that the user may not have had.
        let reset =
            ["resetpass", "resetkeys", "resetchannels", "clearselectors"].map(str::as_bytes);
        let mut arguments = [&[b"SETUSER", name], &reset[..], rules].concat();
        let password = [b">", &requirepass[..]].concat();
        if name == DEFAULT_USER && !requirepass.is_empty() {
            arguments.extend([b"resetpass", &password[..]]);
        }
        loader.push("acl", 0, &arguments);
    }

    /// The cluster ignores the configured users once it has any, so they must come first.
    fn seed_users(&mut self, loader: &mut Loader<'_>) {
        if !std::mem::replace(&mut self.is_seeded, true) {
            let (rule, lines) =
                (self.settings.get(PUBSUB_DEFAULT), Acl::lines(&self.configured.users));
            let mut arguments = vec![b"seed", &self.configured.requirepass[..], rule.as_bytes()];
            arguments.extend(lines.iter().map(Vec::as_slice));
            loader.push("raft.acl", 0, &arguments);
        }
    }
}
