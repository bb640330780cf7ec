//! The script cache, keyed by SHA1, and the function libraries. Both are replicated state.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use sha1::{Digest, Sha1};

use super::library::Libraries;
use super::shebang::ScriptFlags;
use crate::base::limits::{SCRIPT_CACHE_BYTES_MAX, SCRIPTS_OF_EVAL_MAX};

/// The SHA1 of a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sha(pub [u8; 20]);

impl Sha {
    pub fn of(source: &[u8]) -> Self {
        Self(Sha1::digest(source).into())
    }

    /// The length of a SHA1 in hexadecimal digits.
    pub(crate) const DIGITS: usize = 40;

    /// Parses 40 hexadecimal digits of either case.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let text: &[u8; Self::DIGITS] = text.try_into().ok()?;
        // Neither loop has a branch or a table, so both can use vector instructions.
        let mut sha = [0; 20];
        for (byte, pair) in sha.iter_mut().zip(text.as_chunks().0) {
            let pair = u16::from_le_bytes(*pair);
            let values = (pair & 0x0f0f) + (pair >> 6 & 0x0101) * 9;
            *byte = (values << 4 | values >> 8) as u8;
        }
        text.iter().fold(true, |all, digit| all & digit.is_ascii_hexdigit()).then_some(Self(sha))
    }
}

impl fmt::Display for Sha {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// The command that added a script to the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ScriptOrigin {
    /// EVAL: the script can be evicted.
    Eval,
    /// SCRIPT LOAD: the script stays until SCRIPT FLUSH.
    Load,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Script {
    pub(crate) source: Arc<[u8]>,
    pub(crate) flags: ScriptFlags,
    pub(crate) origin: ScriptOrigin,
    /// The value of [`Scripts::uses`] when the script was last run or loaded.
    pub(crate) used: u64,
}

/// The script cache. It holds at most [`SCRIPT_CACHE_BYTES_MAX`] bytes, and at most
/// [`SCRIPTS_OF_EVAL_MAX`] scripts added by EVAL, which are evicted in LRU order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scripts {
    by_sha: BTreeMap<Sha, Script>,
    uses: u64,
    of_eval: usize,
    bytes: usize,
    /// The part of `bytes` that cannot be evicted.
    loaded_bytes: usize,
    /// Each EVAL script, with a time at or before its last use. Items are corrected only when they
    /// come first, so that running a script does not have to.
    eviction_order: BTreeSet<(u64, Sha)>,
    pub(crate) libraries: Libraries,
}

/// Leaves out the fields that older releases do not have.
impl Hash for Scripts {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.by_sha, self.uses, self.of_eval, self.bytes, &self.libraries).hash(state);
    }
}

/// Accounted overhead of a script, in addition to its source.
const OVERHEAD: usize = 256;

/// The accounted size of a script.
fn bytes_of(source: &[u8]) -> usize {
    source.len() + OVERHEAD
}

impl Scripts {
    pub(crate) fn get(&self, sha: &Sha) -> Option<&Script> {
        self.by_sha.get(sha)
    }

    /// Looks up a script, and marks it as used if `notes` is set.
    pub(crate) fn touch(&mut self, sha: &Sha, notes: bool) -> Option<&Script> {
        let script = self.by_sha.get_mut(sha)?;
        if notes {
            self.uses += 1;
            script.used = self.uses;
        }
        Some(script)
    }

    /// Pins a cached script until SCRIPT FLUSH. Returns false if it is not cached.
    pub(crate) fn keep(&mut self, sha: &Sha) -> bool {
        let Some(script) = self.by_sha.get_mut(sha) else { return false };
        if script.origin == ScriptOrigin::Eval {
            script.origin = ScriptOrigin::Load;
            self.of_eval -= 1;
            self.loaded_bytes += bytes_of(&script.source);
        }
        true
    }

    /// Adds a script that is not cached yet. Returns false if it would not fit even after evicting
    /// all EVAL scripts.
    pub(crate) fn insert(
        &mut self,
        sha: Sha,
        source: &[u8],
        flags: ScriptFlags,
        origin: ScriptOrigin,
    ) -> bool {
        let bytes = bytes_of(source);
        let is_full = |scripts: &Self| scripts.bytes + bytes > SCRIPT_CACHE_BYTES_MAX;
        let of_eval = usize::from(origin == ScriptOrigin::Eval);
        while is_full(self) || self.of_eval + of_eval > SCRIPTS_OF_EVAL_MAX {
            if !self.evict() {
                return false;
            }
        }
        self.uses += 1;
        let script = Script { source: source.into(), flags, origin, used: self.uses };
        self.put(sha, script)
    }

    /// Restores a script unchanged. Returns false if it is already cached.
    pub(crate) fn restore(&mut self, sha: Sha, script: Script) -> bool {
        self.put(sha, script)
    }

    fn put(&mut self, sha: Sha, script: Script) -> bool {
        self.bytes += bytes_of(&script.source);
        match script.origin {
            ScriptOrigin::Load => self.loaded_bytes += bytes_of(&script.source),
            ScriptOrigin::Eval => {
                self.of_eval += 1;
                self.eviction_order.insert((script.used, sha));
            }
        }
        self.by_sha.insert(sha, script).is_none()
    }

    /// Evicts EVAL scripts until `source` fits into `quota`. Returns false if it never would.
    pub(in crate::engine) fn make_room(&mut self, source: &[u8], quota: usize) -> bool {
        let fits = self.loaded_bytes + bytes_of(source) <= quota;
        while fits && self.bytes + bytes_of(source) > quota && self.evict() {}
        fits
    }

    fn evict(&mut self) -> bool {
        while let Some((used, sha)) = self.eviction_order.pop_first() {
            match self.by_sha.get(&sha).filter(|script| script.origin == ScriptOrigin::Eval) {
                None => {}
                Some(script) if script.used != used => {
                    self.eviction_order.insert((script.used, sha));
                }
                Some(script) => {
                    self.bytes -= bytes_of(&script.source);
                    self.of_eval -= 1;
                    self.by_sha.remove(&sha);
                    return true;
                }
            }
        }
        false
    }

    pub(crate) fn flush(&mut self) {
        let uses = self.uses;
        let libraries = std::mem::take(&mut self.libraries);
        *self = Self { uses, libraries, ..Self::default() };
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Sha, &Script)> {
        self.by_sha.iter()
    }

    pub(crate) fn len(&self) -> usize {
        self.by_sha.len()
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.by_sha.is_empty()
    }

    /// The accounted size of all scripts.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The total number of script uses, which serves as the LRU clock.
    pub(crate) fn uses(&self) -> u64 {
        self.uses
    }

    pub(crate) fn set_uses(&mut self, uses: u64) {
        self.uses = uses;
    }
}

#[test]
fn a_sha_has_only_hexadecimal_digits() {
    for (at, byte) in (0..Sha::DIGITS).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
        let mut text = *b"0123456789abcdefABCDEF0123456789abcdefAB";
        text[at] = byte;
        let expected = byte.is_ascii_hexdigit().then(|| text.to_ascii_lowercase());
        assert_eq!(Sha::parse(&text).map(|sha| sha.to_string().into_bytes()), expected);
    }
}
