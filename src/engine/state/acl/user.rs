//! An ACL user: its name, passwords and permissions.

use sha2::{Digest, Sha256};

use super::ordered_map::OrderedMap;
use super::selector::{Selector, has_space};
use super::{CallSite, Denial, RuleError};
use crate::engine::base::error::CommandError;
use crate::engine::base::heap::allocated;
use crate::engine::command::{CommandId, lookup, spec};

/// A password hash, as 64 lower-case hexadecimal digits.
pub(crate) type PasswordHash = [u8; HASH_DIGITS];

const HASH_DIGITS: usize = 64;

/// Accounted overhead of a rule, in addition to its text.
const RULE_BYTES: usize = 24;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct User {
    pub(crate) name: Vec<u8>,
    /// Distinguishes this user from a deleted one with the same name.
    pub(crate) number: u64,
    is_on: bool,
    /// Any password is accepted.
    needs_no_password: bool,
    /// The `sanitize-payload` flag. It is only displayed: RESTORE payloads are always validated.
    sanitizes: bool,
    passwords: OrderedMap<()>,
    root: Selector,
    selectors: Vec<Selector>,
}

impl User {
    /// Whether the two differ at most in how they log in.
    pub(crate) fn has_permissions_of(&self, other: &Self) -> bool {
        self.root == other.root && self.selectors == other.selectors
    }

    /// A user with no permissions, except for all channels if `all_channels` is set.
    pub(crate) fn new(name: &[u8], number: u64, all_channels: bool) -> Self {
        Self {
            name: name.to_vec(),
            number,
            is_on: false,
            needs_no_password: false,
            sanitizes: true,
            passwords: OrderedMap::default(),
            root: Selector::new(all_channels),
            selectors: Vec::new(),
        }
    }

    /// The initial `default` user, which has all permissions.
    pub(crate) fn default_user() -> Self {
        Self {
            is_on: true,
            needs_no_password: true,
            root: Selector::unrestricted(),
            ..Self::new(b"default", 0, true)
        }
    }

    /// Applies one rule. After an error, the user's state is unspecified.
    pub(crate) fn apply(&mut self, rule: &[u8], all_channels: bool) -> Result<(), RuleError> {
        let is = |arg: &str| rule.eq_ignore_ascii_case(arg.as_bytes());
        match rule {
            [] => {}
            _ if is("on") => self.is_on = true,
            _ if is("off") => self.is_on = false,
            _ if is("nopass") => {
                self.needs_no_password = true;
                self.passwords.clear();
            }
            _ if is("resetpass") => {
                self.needs_no_password = false;
                self.passwords.clear();
            }
            _ if is("sanitize-payload") => self.sanitizes = true,
            _ if is("skip-sanitize-payload") => self.sanitizes = false,
            _ if is("clearselectors") => self.selectors = Vec::new(),
            _ if is("reset") => *self = Self::new(&self.name, self.number, all_channels),
            [b'>', password @ ..] => self.add_password(&hash_of(password)),
            [b'#', hash @ ..] => self.add_password(&checked_hash(hash)?),
            [b'<', password @ ..] => self.remove_password(&hash_of(password))?,
            [b'!', hash @ ..] => self.remove_password(&checked_hash(hash)?)?,
            [b'(', inner @ .., b')'] => {
                let mut selector = Selector::new(all_channels);
                for rule in inner.split(|byte| byte.is_ascii_whitespace()) {
                    if !rule.is_empty() {
                        selector.apply(rule)?;
                    }
                }
                self.selectors.push(selector);
            }
            _ => self.root.apply(rule)?,
        }
        Ok(())
    }

    /// Denies a command in all selectors.
    pub(super) fn deny(&mut self, command: &[u8]) {
        let rule = [b"-", command].concat();
        for selector in std::iter::once(&mut self.root).chain(&mut self.selectors) {
            // This fails only for an unknown command, which cannot be called anyway.
            let _ = selector.apply(&rule);
        }
    }

    fn add_password(&mut self, hash: &PasswordHash) {
        self.passwords.get_or_add(hash, ());
        self.needs_no_password = false;
    }

    fn remove_password(&mut self, hash: &PasswordHash) -> Result<(), RuleError> {
        if self.passwords.remove(hash) { Ok(()) } else { Err(RuleError::NoSuchPassword) }
    }

    /// Whether a client may authenticate as this user with this password.
    pub(crate) fn admits(&self, password: &[u8]) -> bool {
        // Comparing hashes means that timing reveals nothing about the password.
        self.admits_hash(&hash_of(password))
    }

    pub(crate) fn admits_hash(&self, hash: &PasswordHash) -> bool {
        self.is_on && (self.needs_no_password || self.passwords.contains(hash))
    }

    pub(crate) fn is_on(&self) -> bool {
        self.is_on
    }

    /// For the default user: whether clients can skip authentication.
    pub(crate) fn admits_anyone(&self) -> bool {
        self.is_on && self.needs_no_password
    }

    pub(crate) fn needs_no_password(&self) -> bool {
        self.needs_no_password
    }

    /// Whether the user has all permissions, so that checks can be skipped.
    pub(crate) fn is_unrestricted(&self) -> bool {
        self.selectors().any(Selector::is_unrestricted)
    }

    fn selectors(&self) -> impl Iterator<Item = &Selector> {
        std::iter::once(&self.root).chain(&self.selectors)
    }

    /// Whether any selector is limited to some databases.
    pub(crate) fn has_database_rules(&self) -> bool {
        !self.selectors().all(Selector::allows_all_databases)
    }

    /// Like [`User::check_at`], in database 0.
    pub(crate) fn check<'a>(&self, id: CommandId, argv: &[&'a [u8]]) -> Result<(), Denial<'a>> {
        self.check_at(CallSite::default(), id, argv)
    }

    /// Checks whether `argv`, which calls command `id`, is allowed. A single selector must allow
    /// all of it. If none does, the error comes from the selector that got furthest.
    pub(crate) fn check_at<'a>(
        &self,
        site: CallSite,
        id: CommandId,
        argv: &[&'a [u8]],
    ) -> Result<(), Denial<'a>> {
        let mut furthest: Option<(usize, Denial<'a>)> = None;
        for selector in self.selectors() {
            let Err((at, denial)) = selector.check_at(site, id, argv) else { return Ok(()) };
            let progress = |(at, denial): &(usize, Denial<'_>)| (denial.rank(), *at);
            let candidate = (at, denial);
            if furthest.as_ref().is_none_or(|it| progress(it) < progress(&candidate)) {
                furthest = Some(candidate);
            }
        }
        let (_, denial) = furthest.expect("invariant: every user has a selector");
        Err(denial)
    }

    /// SORT with BY or GET reads keys that are not named in its arguments, so it requires read
    /// access to all keys.
    pub(crate) fn check_sort(
        &self,
        site: CallSite,
        id: CommandId,
        argv: &[&[u8]],
    ) -> Result<(), CommandError> {
        if !["sort", "sort_ro"].contains(&spec(id).name) {
            return Ok(());
        }
        let reads_all = |selector: &Selector| {
            selector.check_at(site, id, argv).is_ok() && selector.allows_reading_all_keys()
        };
        if self.selectors().any(reads_all) {
            return Ok(());
        }
        let mut rest = argv.get(2..).unwrap_or_default();
        while let [option, after @ ..] = rest {
            let is = |arg: &str| option.eq_ignore_ascii_case(arg.as_bytes());
            let taken = match after {
                [pattern, ..] if is("BY") && pattern.contains(&b'*') => {
                    return Err(CommandError::text(
                        "ERR BY option of SORT denied due to insufficient ACL permissions.",
                    ));
                }
                [_, ..] if is("GET") => {
                    return Err(CommandError::text(
                        "ERR GET option of SORT denied due to insufficient ACL permissions.",
                    ));
                }
                [_, ..] if is("BY") || is("STORE") => 1,
                [_, _, ..] if is("LIMIT") => 2,
                _ => 0,
            };
            rest = &after[taken..];
        }
        Ok(())
    }

    /// Whether the user may list and read the keys of all databases.
    pub(crate) fn may_browse_keys(&self) -> bool {
        let allows = |selector: &Selector, name: &[u8]| {
            lookup(name).is_some_and(|id| selector.check(id, &[name]).is_ok())
        };
        let unlimited = || self.selectors().filter(|it| it.allows_all_databases());
        unlimited().any(|it| it.allows_reading_all_keys() && allows(it, b"scan"))
            && unlimited().any(|it| allows(it, b"select"))
    }

    pub(crate) fn allows_channel(&self, channel: &[u8], is_pattern: bool) -> bool {
        self.selectors().any(|selector| selector.allows_channel(channel, is_pattern))
    }

    pub(crate) fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.is_on { "on" } else { "off" }];
        if self.needs_no_password {
            flags.push("nopass");
        }
        flags.push(if self.sanitizes { "sanitize-payload" } else { "skip-sanitize-payload" });
        flags
    }

    /// The hashes of all passwords, as hexadecimal digits.
    pub(crate) fn passwords(&self) -> Vec<&[u8]> {
        self.passwords.in_order().map(|(hash, ())| hash).collect()
    }

    pub(crate) fn root(&self) -> &Selector {
        &self.root
    }

    pub(crate) fn further_selectors(&self) -> &[Selector] {
        &self.selectors
    }

    /// The rules that turn a new user into this one, as ACL LIST shows them after the name.
    pub(crate) fn rules(&self) -> Vec<Vec<u8>> {
        let mut rules: Vec<Vec<u8>> =
            self.flags().iter().map(|flag| flag.as_bytes().to_vec()).collect();
        rules.extend(self.passwords().into_iter().map(|hash| [b"#", hash].concat()));
        rules.extend(self.root.rules());
        let selectors = self.selectors.iter().map(|selector| selector.rules().join(&b' '));
        rules.extend(selectors.map(|text| [b"(", text.as_slice(), b")"].concat()));
        rules
    }

    /// The rules in the form that digests use. All releases must compute the same digest, so a rule
    /// with spaces is split at them, unless it is a selector.
    pub(crate) fn digested_rules(&self) -> Vec<Vec<u8>> {
        let args = |rule: &Vec<u8>| -> Vec<Vec<u8>> {
            let is_selector = rule.starts_with(b"(");
            rule.split(|byte| *byte == b' ' && !is_selector).map(<[u8]>::to_vec).collect()
        };
        self.rules().iter().flat_map(args).collect()
    }

    /// The size counted against the limit for all users. It depends only on the name and rules.
    pub(crate) fn bytes(&self) -> usize {
        let rules = self.rules();
        self.name.len() + rules.iter().map(|rule| RULE_BYTES + rule.len()).sum::<usize>()
    }

    /// The memory of the user. It depends only on the name and rules.
    pub(super) fn footprint(&self) -> usize {
        let selectors: usize = self.selectors().map(Selector::footprint).sum();
        128 + allocated(self.name.len()) + self.passwords.footprint() + selectors
    }

    /// The user's line in ACL LIST.
    pub(crate) fn line(&self) -> Vec<u8> {
        let mut line = [b"user ", self.name.as_slice()].concat();
        for rule in self.rules() {
            line.push(b' ');
            line.extend_from_slice(&rule);
        }
        line
    }
}

/// Whether this is a valid user name. ACL LIST delimits names with spaces.
pub(crate) fn is_name(name: &[u8]) -> bool {
    !has_space(name)
}

pub(crate) fn hash_of(password: &[u8]) -> PasswordHash {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut hash = [0; HASH_DIGITS];
    for (pair, byte) in hash.chunks_exact_mut(2).zip(Sha256::digest(password)) {
        pair.copy_from_slice(&[DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]]);
    }
    hash
}

fn checked_hash(text: &[u8]) -> Result<PasswordHash, RuleError> {
    let is_digit = |byte: &u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let hash = PasswordHash::try_from(text).map_err(|_| RuleError::NoHash)?;
    if hash.iter().all(is_digit) { Ok(hash) } else { Err(RuleError::NoHash) }
}
