//! Redis-compatible access control: the cluster's users and their permissions
//! (<https://redis.io/docs/latest/operate/oss_and_stack/management/security/acl/>).
//!
//! This module is PURE, and its state is replicated: ACL SETUSER and every other change to users
//! goes through the log. A node checks commands against the users as of its last applied entry,
//! which may lag other nodes by a few milliseconds. An accepted command is not checked again, even
//! if its entry commits after one that revokes the permission. That can be much later if its node
//! is partitioned and holds on to accepted commands. Checking at apply time would require every
//! entry to name the user of each command. Only scripts and blocking commands name theirs. A
//! script's commands are checked at apply time, and so is a blocking command each time it runs, so
//! those checks are exact.
//!
//! # Where users come from
//! A new cluster has only the `default` user, with all permissions and no password. The first node
//! whose configuration sets users, `requirepass` or `acl-pubsub-default` seeds the cluster with all
//! three ([`Acl::seed`]). After that, or after any command changes the ACL, the cluster's users are
//! authoritative. A node uses its own configuration only until it learns the cluster's users, and
//! logs a message if the two differ. It does not join if that would drop its password or an edit.
//!
//! `requirepass` is the password of the `default` user, and CONFIG SET changes it on all nodes. If
//! the configuration defines that user explicitly, those rules take precedence.
//!
//! # Life of a permission change
//! 1. The apply role passes the new user table to the net roles before it replies.
//! 2. A net role checks each command of a restricted user against that table, and again at EXEC if
//!    the table has changed. For unrestricted users, this costs one branch per command.
//! 3. Every node disconnects the clients of a deleted user, and subscribers that have lost access
//!    to their channels.
//! 4. A denial appears in the ACL LOG of the client's node only, even if all nodes denied the same
//!    command to a script.

mod added;
mod commands;
mod databases;
mod foreign;
mod ordered_map;
mod selector;
mod table;
#[cfg(test)]
mod tests;
mod user;

use std::sync::Arc;

use crate::engine::keyspace::DATABASES_DEFAULT;
use crate::level::Level;

pub(crate) use added::AddedPasswords;
pub(crate) use commands::{category, full_name, names_of_category};
pub(crate) use foreign::{is_foreign_category, is_foreign_rule};
pub(crate) use selector::Selector;
pub(crate) use user::{PasswordHash, hash_of};
pub(crate) use user::{User, is_name};

use table::Table;

/// The user of clients that have not authenticated.
pub(crate) const DEFAULT_USER: &[u8] = b"default";

/// Where a command is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CallSite {
    /// The selected database.
    pub(crate) database: u8,
    /// The number of databases in the cluster.
    pub(crate) databases: usize,
    /// The cluster's level if all nodes run the check and must agree, and otherwise the highest.
    pub(crate) level: Level,
}

impl Default for CallSite {
    fn default() -> Self {
        Self { database: 0, databases: DATABASES_DEFAULT, level: Level::HIGHEST }
    }
}

/// Why a command was denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Denial<'a> {
    Command(&'static str),
    Key(&'a [u8]),
    Channel(&'a [u8]),
    /// The database's number if it is an argument, and otherwise the command's name.
    Database(&'a [u8]),
}

impl Denial<'_> {
    fn rank(&self) -> u8 {
        match self {
            Self::Database(_) => 0,
            Self::Command(_) => 1,
            Self::Key(_) => 2,
            Self::Channel(_) => 3,
        }
    }

    /// The message that ACL DRYRUN returns.
    pub(crate) fn full_text(&self, user: &[u8]) -> String {
        let (user, text) = (String::from_utf8_lossy(user), String::from_utf8_lossy);
        match self {
            Self::Command(name) => {
                format!("User {user} has no permissions to run the '{name}' command")
            }
            Self::Key(key) => {
                format!("User {user} has no permissions to access the '{}' key", text(key))
            }
            Self::Channel(channel) => {
                let channel = text(channel);
                format!("User {user} has no permissions to access the '{channel}' channel")
            }
            Self::Database(database) => {
                format!("User {user} has no permissions to access database {}", text(database))
            }
        }
    }

    /// The error message for the client, without the NOPERM prefix.
    pub(crate) fn text(&self, user: &[u8]) -> String {
        match self {
            Self::Command(_) => self.full_text(user),
            Self::Key(_) => "No permissions to access a key".to_owned(),
            Self::Channel(_) => "No permissions to access a channel".to_owned(),
            Self::Database(_) => "No permissions to access database".to_owned(),
        }
    }
}

/// A denial as ACL LOG shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Denied {
    pub(crate) reason: &'static str,
    /// Where the command was called: `toplevel`, `multi` or `lua`.
    pub(crate) context: &'static str,
    pub(crate) object: Vec<u8>,
    pub(crate) user: Vec<u8>,
}

impl Denied {
    pub(crate) fn new(denial: &Denial<'_>, context: &'static str, user: &[u8]) -> Self {
        let (reason, object) = match denial {
            Denial::Command(name) => ("command", name.as_bytes()),
            Denial::Key(key) => ("key", *key),
            Denial::Channel(channel) => ("channel", *channel),
            Denial::Database(database) => ("database", *database),
        };
        Self { reason, context, object: object.to_vec(), user: user.to_vec() }
    }
}

/// Why a rule is invalid, with Redis's error texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    #[error("Syntax error")]
    Syntax,
    #[error("Unknown command or category name in ACL")]
    Unknown,
    #[error("Allowing first-arg of a subcommand is not supported")]
    ArgumentOfSubcommand,
    #[error(
        "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not \
         have any effect. Try 'resetkeys' to start with an empty list of patterns"
    )]
    KeysCovered,
    #[error(
        "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does \
         not have any effect. Try 'resetchannels' to start with an empty list of channels"
    )]
    ChannelsCovered,
    #[error("The password you are trying to remove from the user does not exist")]
    NoSuchPassword,
    #[error(
        "The password hash must be exactly 64 characters and contain only lowercase hexadecimal \
         characters"
    )]
    NoHash,
    #[error("The provided database ID is out of range")]
    DatabaseOutOfRange,
}

/// Why a change to the users was rejected, with Redis's error texts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AclError {
    #[error("Usernames can't contain spaces or null characters")]
    Name,
    #[error("Unmatched parenthesis in acl selector starting at '{0}'.")]
    Parenthesis(String),
    #[error("Error in ACL SETUSER modifier '{rule}': {source}")]
    Rule { rule: String, source: RuleError },
    #[error("a line does not begin with 'user' and a name")]
    Line,
    #[error("Duplicate user '{0}' found")]
    Twice(String),
    #[error("The 'default' user cannot be removed")]
    DefaultStays,
}

/// All users, and the cluster-wide ACL settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Acl {
    users: Table,
    next_number: u64,
    /// `acl-pubsub-default`: whether new users may use all channels.
    all_channels: bool,
    /// The most recent value of `requirepass`.
    requirepass: Vec<u8>,
    /// Whether the ACL has been seeded or changed since the cluster was bootstrapped.
    is_seeded: bool,
}

impl Default for Acl {
    fn default() -> Self {
        let mut users = Table::default();
        users.insert(Arc::new(User::default_user()));
        Self {
            users,
            next_number: 1,
            all_channels: false,
            requirepass: Vec::new(),
            is_seeded: false,
        }
    }
}

/// The users and settings in a node's configuration or in a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Seed {
    pub(crate) requirepass: Vec<u8>,
    pub(crate) all_channels: bool,
    /// Name and rules of each user.
    pub(crate) users: Vec<(Vec<u8>, Vec<Vec<u8>>)>,
}

impl Seed {
    /// Whether everything has its default value.
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether clients must log in: the default user has a password or is disabled.
    pub(crate) fn requires_password(&self) -> bool {
        !Acl::seed(self).is_ok_and(|users| users.default_user().admits_anyone())
    }
}

impl Acl {
    pub(crate) fn get(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.users.get(name)
    }

    /// The user whose permissions apply to a script's commands. `args` is the client's user name
    /// at the time it sent the script, followed by any commands hidden from the script, separated
    /// by spaces (names cannot contain spaces). A user that has since been deleted has no
    /// permissions.
    pub(crate) fn user_of_script(&self, args: &[u8]) -> Arc<User> {
        let mut args = args.split(|byte| *byte == b' ');
        let name = args.next().unwrap_or_default();
        let mut user =
            self.get(name).cloned().unwrap_or_else(|| Arc::new(User::new(name, 0, false)));
        args.for_each(|command| Arc::make_mut(&mut user).deny(command));
        user
    }

    pub(crate) fn default_user(&self) -> &Arc<User> {
        self.get(DEFAULT_USER).expect("invariant: the default user cannot be removed")
    }

    /// All users, sorted by name.
    pub(crate) fn users(&self) -> impl Iterator<Item = &Arc<User>> {
        self.users.iter()
    }

    /// The bytes that count towards [`USERS_BYTES_MAX`](crate::base::limits::USERS_BYTES_MAX).
    pub(crate) fn bytes(&self) -> usize {
        self.users.bytes() + self.requirepass.len()
    }

    pub(crate) fn footprint(&self) -> usize {
        self.users.footprint() + self.requirepass.len()
    }

    pub(crate) fn is_seeded(&self) -> bool {
        self.is_seeded
    }

    pub(crate) fn all_channels(&self) -> bool {
        self.all_channels
    }

    pub(crate) fn requirepass(&self) -> &[u8] {
        &self.requirepass
    }

    pub(crate) fn next_number(&self) -> u64 {
        self.next_number
    }

    /// Creates or modifies a user. On error, none of the rules are applied.
    pub(crate) fn set_user(&mut self, name: &[u8], rules: &[&[u8]]) -> Result<(), AclError> {
        if !is_name(name) {
            return Err(AclError::Name);
        }
        let mut user = match self.users.get(name) {
            Some(user) => User::clone(user),
            None => User::new(name, self.next_number, self.all_channels),
        };
        for rule in joined(rules)? {
            user.apply(&rule, self.all_channels).map_err(|source| {
                let rule = String::from_utf8_lossy(&rule).into_owned();
                AclError::Rule { rule, source }
            })?;
        }
        if user.number == self.next_number {
            self.next_number += 1;
        }
        self.users.insert(Arc::new(user));
        self.is_seeded = true;
        Ok(())
    }

    /// Removes users and returns how many existed. If the default user is among them, none are
    /// removed.
    pub(crate) fn remove_users(&mut self, names: &[&[u8]]) -> Result<usize, AclError> {
        if names.contains(&DEFAULT_USER) {
            return Err(AclError::DefaultStays);
        }
        let removed = names.iter().filter(|name| self.users.remove(name)).count();
        self.is_seeded |= removed > 0;
        Ok(removed)
    }

    /// Sets the default user's password. An empty password disables authentication.
    pub(crate) fn set_requirepass(&mut self, password: &[u8]) {
        let rule = if password.is_empty() { b"nopass".to_vec() } else { [b">", password].concat() };
        self.set_user(DEFAULT_USER, &[b"resetpass", &rule])
            .expect("invariant: these rules are sound");
        self.requirepass = password.to_vec();
    }

    pub(crate) fn set_all_channels(&mut self, all_channels: bool) {
        self.all_channels = all_channels;
        self.is_seeded = true;
    }

    /// Replaces all users with those from a configuration, like ACL LOAD. The default user is reset
    /// if the configuration omits it. On error, nothing changes.
    pub(crate) fn replace_users(
        &mut self,
        lines: &[(Vec<u8>, Vec<Vec<u8>>)],
    ) -> Result<(), AclError> {
        self.replace_users_up_to(lines, usize::MAX)
    }

    /// Stops once the footprint exceeds `footprint_max`. The caller must then discard the result.
    pub(crate) fn replace_users_up_to(
        &mut self,
        lines: &[(Vec<u8>, Vec<Vec<u8>>)],
        footprint_max: usize,
    ) -> Result<(), AclError> {
        let mut fresh = Self { users: Table::default(), ..self.clone() };
        for (name, rules) in lines {
            if fresh.footprint() > footprint_max {
                break;
            }
            if fresh.users.get(name).is_some() {
                return Err(AclError::Twice(String::from_utf8_lossy(name).into_owned()));
            }
            // Keep the user's number, so that its clients stay authenticated.
            if let Some(user) = self.users.get(name) {
                let empty = User::new(name, user.number, self.all_channels);
                fresh.users.insert(Arc::new(empty));
            }
            let rules: Vec<&[u8]> = rules.iter().map(Vec::as_slice).collect();
            fresh.set_user(name, &rules)?;
        }
        if fresh.users.get(DEFAULT_USER).is_none() {
            fresh.users.insert(Arc::new(User::default_user()));
        }
        fresh.is_seeded = true;
        *self = fresh;
        Ok(())
    }

    /// Builds the users of a new cluster from its first leader's configuration.
    pub(crate) fn seed(seed: &Seed) -> Result<Self, AclError> {
        let mut acl = Self { all_channels: seed.all_channels, ..Self::default() };
        acl.replace_users(&seed.users)?;
        // As in Redis, explicit rules for the default user override `requirepass`.
        if seed.users.iter().any(|(name, _)| name == DEFAULT_USER) {
            acl.requirepass.clone_from(&seed.requirepass);
        } else if !seed.requirepass.is_empty() {
            acl.set_requirepass(&seed.requirepass);
        }
        Ok(acl)
    }

    /// Formats these users as the lines of an ACL file.
    pub(crate) fn lines(users: &[(Vec<u8>, Vec<Vec<u8>>)]) -> Vec<Vec<u8>> {
        let line = |(name, rules): &(Vec<u8>, Vec<Vec<u8>>)| {
            let args = [b"user".to_vec(), name.clone()];
            args.iter().chain(rules).cloned().collect::<Vec<_>>().join(&b' ')
        };
        users.iter().map(line).collect()
    }

    /// The users and settings for a snapshot, which also needs [`Acl::numbers`].
    pub(crate) fn to_seed(&self) -> Seed {
        self.seed_with(User::rules)
    }

    /// Like [`Acl::to_seed`], in the form that digests use.
    pub(crate) fn to_digested(&self) -> Seed {
        self.seed_with(User::digested_rules)
    }

    fn seed_with(&self, rules: fn(&User) -> Vec<Vec<u8>>) -> Seed {
        let line = |user: &Arc<User>| (user.name.clone(), rules(user));
        Seed {
            requirepass: self.requirepass.clone(),
            all_channels: self.all_channels,
            users: self.users().map(line).collect(),
        }
    }

    /// The user numbers, sorted by user name.
    pub(crate) fn numbers(&self) -> Vec<u64> {
        self.users().map(|user| user.number).collect()
    }

    /// The inverse of [`Acl::to_seed`] and [`Acl::numbers`]. Returns `None` if the parts are
    /// inconsistent.
    pub(crate) fn restore(
        seed: &Seed,
        numbers: &[u64],
        next_number: u64,
        is_seeded: bool,
    ) -> Option<Self> {
        if numbers.len() != seed.users.len() {
            return None;
        }
        let mut users = Table::default();
        for ((name, rules), number) in seed.users.iter().zip(numbers) {
            let is_new = *number < next_number && (*number == 0) == (name == DEFAULT_USER);
            let mut user = User::new(name, *number, false);
            let sound = rules.iter().all(|rule| user.apply(rule, false).is_ok());
            if !is_new || !is_name(name) || !sound {
                return None;
            }
            if !users.insert(Arc::new(user)) {
                return None;
            }
        }
        users.get(DEFAULT_USER).is_some().then(|| Self {
            users,
            next_number,
            all_channels: seed.all_channels,
            requirepass: seed.requirepass.clone(),
            is_seeded,
        })
    }

    /// Whether a user may run `argv`, which calls command `id`, in database 0.
    #[cfg(test)]
    pub(crate) fn check<'a>(
        &self,
        user: &[u8],
        id: crate::engine::command::CommandId,
        argv: &[&'a [u8]],
    ) -> Option<Result<(), Denial<'a>>> {
        self.get(user).map(|user| user.check(id, argv))
    }
}

/// The name and rules from an ACL file line, `user <name> <rule> ...`. `None` for a blank line or a
/// comment.
pub(crate) type UserLine = Option<(Vec<u8>, Vec<Vec<u8>>)>;

/// Parses one line of an ACL file.
pub(crate) fn parse_line(line: &[u8]) -> Result<UserLine, AclError> {
    let mut args = line.split(u8::is_ascii_whitespace).filter(|arg| !arg.is_empty());
    match args.next() {
        None => return Ok(None),
        Some([b'#', ..]) => return Ok(None),
        Some(b"user") => {}
        Some(_) => return Err(AclError::Line),
    }
    let name = args.next().ok_or(AclError::Line)?;
    Ok(Some((name.to_vec(), args.map(<[u8]>::to_vec).collect())))
}

/// An upper bound on the memory that parsing and applying these rules or ACL file lines takes.
pub(crate) fn working_bytes(texts: &[&[u8]]) -> usize {
    let args = texts.iter().flat_map(|text| text.split(u8::is_ascii_whitespace));
    args.map(|arg| 6 * arg.len() + if arg.starts_with(b"(") { 1536 } else { 512 }).sum()
}

/// Whether a rule can only take permissions or passwords away.
pub(crate) fn is_revocation(rule: &[u8]) -> bool {
    const WORDS: &str =
        "off reset resetpass resetkeys resetchannels resetdbs nocommands clearselectors";
    matches!(rule, [b'-' | b'<' | b'!', ..])
        || WORDS.split(' ').any(|arg| rule.eq_ignore_ascii_case(arg.as_bytes()))
}

/// Extracts the command rules from a user's rules, including those inside selectors.
pub(crate) fn command_rules(rules: &[&[u8]]) -> Vec<Vec<u8>> {
    let mut found = flattened(rules);
    found.retain(|rule| matches!(rule[..], [b'+' | b'-', ..]));
    found
}

/// A user's rules, with each selector replaced by the rules inside it.
fn flattened(rules: &[&[u8]]) -> Vec<Vec<u8>> {
    let mut found = Vec::new();
    // If the selectors are malformed, the whole rule list is rejected anyway.
    for rule in joined(rules).unwrap_or_default() {
        match &rule[..] {
            [b'(', inner @ .., b')'] => {
                found.extend(inner.split(u8::is_ascii_whitespace).map(<[u8]>::to_vec));
            }
            _ => found.push(rule),
        }
    }
    found
}

/// Joins each selector, which may be split over several arguments, into one rule.
fn joined(rules: &[&[u8]]) -> Result<Vec<Vec<u8>>, AclError> {
    let mut args: Vec<Vec<u8>> = Vec::new();
    // The start of a selector that has not been closed yet.
    let mut open: Option<&[u8]> = None;
    for rule in rules {
        match open {
            Some(_) => {
                let selector = args.last_mut().expect("invariant: it was begun");
                selector.push(b' ');
                selector.extend_from_slice(rule);
            }
            None => args.push(rule.to_vec()),
        }
        open = match (open, rule.ends_with(b")")) {
            (Some(_), true) => None,
            (None, false) if rule.starts_with(b"(") => Some(rule),
            (open, _) => open,
        };
    }
    match open {
        Some(start) => Err(AclError::Parenthesis(String::from_utf8_lossy(start).into_owned())),
        None => Ok(args),
    }
}
