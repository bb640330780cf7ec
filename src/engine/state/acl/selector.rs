//! ACL selectors: a set of commands, with the keys, channels and databases they may access. Each
//! user has at least one.

use std::collections::{BTreeMap, BTreeSet};

use super::commands::{CommandSet, Named, category, find, full_name, ids_of_category};
use super::databases::Databases;
use super::ordered_map::OrderedMap;
use super::{CallSite, Denial, RuleError, is_foreign_rule};
use crate::base::glob::{covers, glob_match};
use crate::engine::command::{Channels, CommandId, Flags, KeyAccess, lookup, spec, used_keys};

/// The access permitted to keys that match a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Uses {
    read: bool,
    write: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Selector {
    /// Whether the rules start from `+@all` rather than `-@all`.
    from_all: bool,
    /// The active command rules in lower case (`get`, `config|get`, `@read`, `select|0`), and
    /// whether each allows or denies.
    rules: OrderedMap<bool>,
    /// The commands that are allowed with any arguments.
    allowed: CommandSet,
    /// For commands that are not in `allowed`, the first arguments with which they may still run.
    first_arguments: BTreeMap<u16, BTreeSet<Vec<u8>>>,
    all_keys: bool,
    keys: OrderedMap<Uses>,
    all_channels: bool,
    channels: OrderedMap<()>,
    databases: Databases,
}

impl Selector {
    /// A selector that allows no commands or keys, all databases, and all channels if
    /// `all_channels` is set.
    pub(crate) fn new(all_channels: bool) -> Self {
        Self {
            from_all: false,
            rules: OrderedMap::default(),
            allowed: CommandSet::none(),
            first_arguments: BTreeMap::new(),
            all_keys: false,
            keys: OrderedMap::default(),
            all_channels,
            channels: OrderedMap::default(),
            databases: Databases::All,
        }
    }

    pub(crate) fn unrestricted() -> Self {
        let mut selector = Self::new(true);
        selector.all_keys = true;
        selector.start_from(true);
        selector
    }

    /// The memory of the selector, with its set of commands and spare capacity in a list.
    pub(super) fn footprint(&self) -> usize {
        // What `first_arguments` holds depends on the history, so estimate it from the rules.
        let with_argument = self.rules.iter().filter(|(rule, _)| rule.contains(&b'|'));
        let arguments: usize = with_argument.map(|(rule, _)| 384 + rule.len()).sum();
        let databases = match &self.databases {
            Databases::All => 0,
            Databases::Only(numbers) => 8 * numbers.len(),
        };
        let maps = self.rules.footprint() + self.keys.footprint() + self.channels.footprint();
        352 + maps + arguments + databases
    }

    pub(crate) fn is_unrestricted(&self) -> bool {
        self.all_keys && self.all_channels && self.allows_all_databases() && self.allowed.is_all()
    }

    pub(crate) fn allows_all_databases(&self) -> bool {
        self.databases == Databases::All
    }

    /// Applies one rule. After an error, the selector's state is unspecified.
    pub(crate) fn apply(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        let is = |arg: &str| rule.eq_ignore_ascii_case(arg.as_bytes());
        match rule {
            _ if is("allkeys") || rule == b"~*" => self.allow_all_keys(),
            _ if is("resetkeys") => {
                self.all_keys = false;
                self.keys.clear();
            }
            _ if is("allchannels") || rule == b"&*" => {
                self.all_channels = true;
                self.channels.clear();
            }
            _ if is("resetchannels") => {
                self.all_channels = false;
                self.channels.clear();
            }
            _ if is("allcommands") || is("+@all") => self.start_from(true),
            _ if is("nocommands") || is("-@all") => self.start_from(false),
            [b'~', pattern @ ..] => self.add_keys(true, true, pattern)?,
            [b'%', ..] if self.all_keys => return Err(RuleError::KeysCovered),
            [b'%', rest @ ..] => {
                let (read, write, pattern) = parse_permissions(rest).ok_or(RuleError::Syntax)?;
                self.add_keys(read, write, pattern)?;
            }
            [b'&', pattern @ ..] => self.add_channel(pattern)?,
            [sign @ (b'+' | b'-'), what @ ..] => match self.add_commands(*sign == b'+', what) {
                // Users and backups may have `-command|suffix` from before the command existed.
                Err(RuleError::Unknown)
                    if is_foreign_rule(rule)
                        && let Some((id, suffix)) = newer_command(what) =>
                {
                    if let Some(arguments) = self.first_arguments.get_mut(&id.0) {
                        arguments.remove(&suffix.to_ascii_lowercase());
                    }
                    self.note_rule(*sign == b'+', what);
                }
                Err(RuleError::Unknown) if is_foreign_rule(rule) && !has_first_argument(what) => {
                    self.note_rule(*sign == b'+', what);
                }
                result => result?,
            },
            _ => self.databases = Databases::parse(rule).ok_or(RuleError::Syntax)??,
        }
        Ok(())
    }

    fn allow_all_keys(&mut self) {
        self.all_keys = true;
        self.keys.clear();
    }

    fn start_from(&mut self, all: bool) {
        self.from_all = all;
        self.rules.clear();
        self.allowed.set_all(all);
        self.first_arguments.clear();
    }

    fn add_keys(&mut self, read: bool, write: bool, pattern: &[u8]) -> Result<(), RuleError> {
        if self.all_keys {
            return Err(RuleError::KeysCovered);
        }
        if has_space(pattern) {
            return Err(RuleError::Syntax);
        }
        let uses = self.keys.get_or_add(pattern, Uses { read, write });
        uses.read |= read;
        uses.write |= write;
        if uses.read && uses.write && pattern == b"*" {
            self.allow_all_keys();
        }
        Ok(())
    }

    fn add_channel(&mut self, pattern: &[u8]) -> Result<(), RuleError> {
        if self.all_channels {
            return Err(RuleError::ChannelsCovered);
        }
        if has_space(pattern) {
            return Err(RuleError::Syntax);
        }
        self.channels.get_or_add(pattern, ());
        Ok(())
    }

    fn add_commands(&mut self, allows: bool, what: &[u8]) -> Result<(), RuleError> {
        if let [b'@', name @ ..] = what {
            let category = category(name).ok_or(RuleError::Unknown)?;
            self.allowed.set_category(category, allows);
            ids_of_category(category).for_each(|id| self.forget_first_arguments(id));
            self.note_rule(allows, what);
            return Ok(());
        }
        match find(what) {
            Some(named) => {
                self.allowed.set(named, allows);
                if let Named::Command(id) = named {
                    self.forget_first_arguments(id);
                }
            }
            None if allows => self.add_first_argument(what)?,
            None => return Err(RuleError::Unknown),
        }
        self.note_rule(allows, what);
        Ok(())
    }

    /// `select|0` allows the command with that first argument. This syntax predates Redis's
    /// subcommands.
    fn add_first_argument(&mut self, what: &[u8]) -> Result<(), RuleError> {
        let bar = what.iter().rposition(|byte| *byte == b'|').ok_or(RuleError::Unknown)?;
        let (name, argument) = (&what[..bar], &what[bar + 1..]);
        let id = match find(name).ok_or(RuleError::Unknown)? {
            Named::Subcommand(..) => return Err(RuleError::ArgumentOfSubcommand),
            Named::Command(_) if argument.is_empty() => return Err(RuleError::Syntax),
            Named::Command(id) if !spec(id).shown_subcommands().is_empty() => {
                return Err(RuleError::Unknown);
            }
            Named::Command(id) => id,
        };
        let arguments = self.first_arguments.entry(id.0).or_default();
        arguments.insert(argument.to_ascii_lowercase());
        Ok(())
    }

    fn forget_first_arguments(&mut self, id: CommandId) {
        self.first_arguments.remove(&id.0);
    }

    /// Adds a rule, replacing earlier rules for the same commands or a subset of them.
    fn note_rule(&mut self, allows: bool, what: &[u8]) {
        let what = what.to_ascii_lowercase();
        self.rules.remove(&what);
        self.rules.remove_beginning_with(&[&what, b"|".as_slice()].concat());
        self.rules.get_or_add(&what, allows);
    }

    /// Like [`Selector::check_at`], in database 0.
    pub(crate) fn check<'a>(
        &self,
        id: CommandId,
        argv: &[&'a [u8]],
    ) -> Result<(), (usize, Denial<'a>)> {
        self.check_at(CallSite::default(), id, argv)
    }

    /// Checks whether `argv`, which calls command `id`, is allowed. The error gives the denied
    /// argument and its position.
    pub(crate) fn check_at<'a>(
        &self,
        site: CallSite,
        id: CommandId,
        argv: &[&'a [u8]],
    ) -> Result<(), (usize, Denial<'a>)> {
        let spec = spec(id);
        self.databases.check(site, id, argv)?;
        if !spec.flags.contains(Flags::NO_AUTH) && !self.allows_command(id, argv) {
            return Err((0, Denial::Command(full_name(id, argv))));
        }
        if !self.all_keys {
            for (at, access) in used_keys(spec, argv) {
                if !self.allows_key(argv[at], access) {
                    return Err((at, Denial::Key(argv[at])));
                }
            }
            if spec.writes_by_pattern
                && let Some(pattern) = argv.get(1)
                && !self.keys.iter().any(|(allowed, uses)| uses.write && covers(allowed, pattern))
            {
                return Err((1, Denial::Key(pattern)));
            }
        }
        if !self.all_channels && spec.channels != Channels::None {
            return self.check_channels(spec.channels, argv);
        }
        Ok(())
    }

    fn allows_command(&self, id: CommandId, argv: &[&[u8]]) -> bool {
        let has_first = || {
            let arguments = self.first_arguments.get(&id.0);
            let first = argv.get(1);
            arguments.zip(first).is_some_and(|(arguments, first)| {
                arguments.iter().any(|argument| argument.eq_ignore_ascii_case(first))
            })
        };
        self.allowed.has(id, argv) || has_first()
    }

    fn allows_key(&self, key: &[u8], access: KeyAccess) -> bool {
        self.keys.iter().any(|(pattern, uses)| {
            let is_enough = (uses.read || !access.reads()) && (uses.write || !access.writes());
            is_enough && glob_match(pattern, key)
        })
    }

    fn check_channels<'a>(
        &self,
        channels: Channels,
        argv: &[&'a [u8]],
    ) -> Result<(), (usize, Denial<'a>)> {
        let is_pattern = channels == Channels::Patterns;
        let count = if channels == Channels::One { 1 } else { usize::MAX };
        for (at, channel) in argv.iter().enumerate().skip(1).take(count) {
            if !self.allows_channel(channel, is_pattern) {
                return Err((at, Denial::Channel(channel)));
            }
        }
        Ok(())
    }

    /// A pattern subscription must match an allowed pattern literally.
    pub(crate) fn allows_channel(&self, channel: &[u8], is_pattern: bool) -> bool {
        self.all_channels
            || match is_pattern {
                true => self.channels.contains(channel),
                false => self.channels.iter().any(|(allowed, ())| glob_match(allowed, channel)),
            }
    }

    pub(crate) fn allows_reading_all_keys(&self) -> bool {
        self.all_keys || self.keys.get(b"*").is_some_and(|uses| uses.read)
    }

    /// The command rules, as shown by ACL GETUSER.
    pub(crate) fn commands_text(&self) -> Vec<u8> {
        self.command_rules().collect::<Vec<_>>().join(&b' ')
    }

    fn command_rules(&self) -> impl Iterator<Item = Vec<u8>> {
        let rules = std::iter::once((&b"@all"[..], &self.from_all)).chain(self.rules.in_order());
        rules.map(|(what, allows)| [if *allows { b"+" } else { b"-" }, what].concat())
    }

    pub(crate) fn keys_text(&self) -> Vec<u8> {
        if self.all_keys {
            return b"~*".to_vec();
        }
        let args = self.keys.in_order().map(|(pattern, uses)| {
            let prefix: &[u8] = match (uses.read, uses.write) {
                (true, false) => b"%R~",
                (false, true) => b"%W~",
                _ => b"~",
            };
            [prefix, pattern].concat()
        });
        args.collect::<Vec<_>>().join(&b' ')
    }

    pub(crate) fn channels_text(&self) -> Vec<u8> {
        if self.all_channels {
            return b"&*".to_vec();
        }
        let args = self.channels.in_order().map(|(channel, ())| [b"&", channel].concat());
        args.collect::<Vec<_>>().join(&b' ')
    }

    pub(crate) fn databases_text(&self) -> Vec<u8> {
        self.databases.text().into_bytes()
    }

    /// The rules that turn a new selector into this one. Only a first-argument rule can contain a
    /// space.
    pub(crate) fn rules(&self) -> Vec<Vec<u8>> {
        let mut parts = vec![self.keys_text()];
        if !self.all_channels {
            parts.push(b"resetchannels".to_vec());
        }
        parts.push(self.channels_text());
        parts.extend(self.databases.rule().map(String::into_bytes));
        let args = parts.iter().flat_map(|part| part.split(|byte| *byte == b' '));
        let args = args.filter(|arg| !arg.is_empty()).map(<[u8]>::to_vec);
        args.chain(self.command_rules()).collect()
    }
}

/// Whether `what` is `command|argument`, for a command that exists and has no subcommands.
fn has_first_argument(what: &[u8]) -> bool {
    let command = what.iter().position(|byte| *byte == b'|').and_then(|bar| find(&what[..bar]));
    matches!(command, Some(Named::Command(id)) if spec(id).shown_subcommands().is_empty())
}

/// Splits `command|suffix`, if the command is newer than foreign rules are. BLMOVEM is the first.
fn newer_command(what: &[u8]) -> Option<(CommandId, &[u8])> {
    let bar = what.iter().position(|byte| *byte == b'|')?;
    let first = lookup(b"blmovem")?;
    let id = lookup(&what[..bar]).filter(|id| id.0 >= first.0)?;
    Some((id, &what[bar + 1..]))
}

/// Parses the permission letters of `%RW~pattern`. At least one is required.
fn parse_permissions(rest: &[u8]) -> Option<(bool, bool, &[u8])> {
    let (mut read, mut write) = (false, false);
    for (at, byte) in rest.iter().enumerate() {
        match byte.to_ascii_uppercase() {
            b'R' if !read => read = true,
            b'W' if !write => write = true,
            b'~' if read || write => return Some((read, write, &rest[at + 1..])),
            _ => return None,
        }
    }
    (read || write).then_some((read, write, &[]))
}

/// Whether `arg` contains a byte that separates rules or terminates a C string. Rules must not
/// contain these.
pub(crate) fn has_space(arg: &[u8]) -> bool {
    arg.iter().any(|byte| byte.is_ascii_whitespace() || matches!(byte, 0 | 0x0b))
}
