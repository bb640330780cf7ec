//! A user: its name, its passwords, and the rules on what it may do.

use sha2::{Digest, Sha256};

use super::ordered_map::OrderedMap;
use super::selector::{Selector, has_space};
use super::{Denial, RuleError};
use crate::engine::command::{CommandId, spec};
use crate::engine::error::CommandError;

/// A hash of a password, as 64 hexadecimal digits in lower case.
type PasswordHash = [u8; HASH_DIGITS];

const HASH_DIGITS: usize = 64;

/// Bytes that a rule counts in addition to its text.
const RULE_BYTES: usize = 24;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    pub name: Vec<u8>,
    /// Distinguishes users that had the same name one after the other.
    pub number: u64,
    is_on: bool,
    /// Any password is accepted.
    needs_no_password: bool,
    /// Only shown: whether payloads of RESTORE are checked, which is always done here.
    sanitizes: bool,
    passwords: OrderedMap<()>,
    root: Selector,
    selectors: Vec<Selector>,
}

impl User {
    /// A user that may do nothing, but use all channels if `all_channels`.
    pub fn new(name: &[u8], number: u64, all_channels: bool) -> Self {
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

    /// The user of clients that have not authenticated; it may do anything.
    pub fn default_user() -> Self {
        Self {
            is_on: true,
            needs_no_password: true,
            root: Selector::unrestricted(),
            ..Self::new(b"default", 0, true)
        }
    }

    /// Applies one rule. After an error the user is in no defined state.
    pub fn apply(&mut self, rule: &[u8], all_channels: bool) -> Result<(), RuleError> {
        let is = |word: &str| rule.eq_ignore_ascii_case(word.as_bytes());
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
            _ if is("clearselectors") => self.selectors.clear(),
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

    /// Takes a command from all selectors.
    pub(super) fn deny(&mut self, command: &[u8]) {
        let rule = [b"-", command].concat();
        for selector in std::iter::once(&mut self.root).chain(&mut self.selectors) {
            // Only an unknown command is an error, and nobody can call that.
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
    pub fn admits(&self, password: &[u8]) -> bool {
        // The hashes are compared, so the time taken tells nothing of the password.
        self.is_on && (self.needs_no_password || self.passwords.contains(&hash_of(password)))
    }

    /// Whether clients need not authenticate, if this is the default user.
    pub fn admits_anyone(&self) -> bool {
        self.is_on && self.needs_no_password
    }

    pub fn needs_no_password(&self) -> bool {
        self.needs_no_password
    }

    /// Whether nothing that the user does has to be checked.
    pub fn is_unrestricted(&self) -> bool {
        self.selectors().any(Selector::is_unrestricted)
    }

    fn selectors(&self) -> impl Iterator<Item = &Selector> {
        std::iter::once(&self.root).chain(&self.selectors)
    }

    /// Whether `argv`, which calls command `id`, is allowed. One selector has to allow all of it;
    /// if none does, the error is that of the selector that got furthest.
    pub fn check<'a>(&self, id: CommandId, argv: &[&'a [u8]]) -> Result<(), Denial<'a>> {
        let mut furthest: Option<(usize, Denial<'a>)> = None;
        for selector in self.selectors() {
            let Err((at, denial)) = selector.check(id, argv) else { return Ok(()) };
            let progress = |(at, denial): &(usize, Denial<'_>)| (denial.rank(), *at);
            let candidate = (at, denial);
            if furthest.as_ref().is_none_or(|it| progress(it) < progress(&candidate)) {
                furthest = Some(candidate);
            }
        }
        let (_, denial) = furthest.expect("invariant: every user has a selector");
        Err(denial)
    }

    /// SORT with BY and GET reads keys that its arguments do not name, so the user must be allowed
    /// to read all keys for it.
    pub fn check_sort(&self, id: CommandId, argv: &[&[u8]]) -> Result<(), CommandError> {
        if !["sort", "sort_ro"].contains(&spec(id).name) {
            return Ok(());
        }
        let reads_all = |selector: &Selector| {
            selector.check(id, argv).is_ok() && selector.allows_reading_all_keys()
        };
        if self.selectors().any(reads_all) {
            return Ok(());
        }
        let mut rest = argv.get(2..).unwrap_or_default();
        while let [option, after @ ..] = rest {
            let is = |word: &str| option.eq_ignore_ascii_case(word.as_bytes());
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

    pub fn allows_channel(&self, channel: &[u8], is_pattern: bool) -> bool {
        self.selectors().any(|selector| selector.allows_channel(channel, is_pattern))
    }

    pub fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.is_on { "on" } else { "off" }];
        if self.needs_no_password {
            flags.push("nopass");
        }
        flags.push(if self.sanitizes { "sanitize-payload" } else { "skip-sanitize-payload" });
        flags
    }

    /// The hashes of all passwords, as hexadecimal digits.
    pub fn passwords(&self) -> Vec<&[u8]> {
        self.passwords.in_order().map(|(hash, ())| hash).collect()
    }

    pub fn root(&self) -> &Selector {
        &self.root
    }

    pub fn further_selectors(&self) -> &[Selector] {
        &self.selectors
    }

    /// The rules that turn a new user into this one: the text of ACL LIST behind the name.
    pub fn rules(&self) -> Vec<Vec<u8>> {
        let mut rules: Vec<Vec<u8>> =
            self.flags().iter().map(|flag| flag.as_bytes().to_vec()).collect();
        rules.extend(self.passwords().into_iter().map(|hash| [b"#", hash].concat()));
        rules.extend(self.root.rules());
        let selectors = self.selectors.iter().map(|selector| selector.rules().join(&b' '));
        rules.extend(selectors.map(|text| [b"(", text.as_slice(), b")"].concat()));
        rules
    }

    /// The rules as digests cover them. All releases must agree on digests, so a rule with spaces
    /// counts as several words, unless it is a selector.
    pub fn digested_rules(&self) -> Vec<Vec<u8>> {
        let words = |rule: &Vec<u8>| -> Vec<Vec<u8>> {
            let is_selector = rule.starts_with(b"(");
            rule.split(|byte| *byte == b' ' && !is_selector).map(<[u8]>::to_vec).collect()
        };
        self.rules().iter().flat_map(words).collect()
    }

    /// The bytes that count towards the bound of all users. They depend on name and rules alone.
    pub fn bytes(&self) -> usize {
        let rules = self.rules();
        self.name.len() + rules.iter().map(|rule| RULE_BYTES + rule.len()).sum::<usize>()
    }

    /// The line of the user in ACL LIST.
    pub fn line(&self) -> Vec<u8> {
        let mut line = [b"user ", self.name.as_slice()].concat();
        for rule in self.rules() {
            line.push(b' ');
            line.extend_from_slice(&rule);
        }
        line
    }
}

/// Whether this can be the name of a user: names stand between spaces in ACL LIST.
pub fn is_name(name: &[u8]) -> bool {
    !has_space(name)
}

fn hash_of(password: &[u8]) -> PasswordHash {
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
