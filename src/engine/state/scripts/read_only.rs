//! The scripts and functions that a node has seen with the `no-writes` flag, whose calls need no
//! log entry. This is node-local, and may be incomplete: logging a call is always correct.
//!
//! - A script's flags follow from its SHA1, so that knowledge is never wrong.
//! - A function can be replaced, so the apply role checks each call again before it runs.
//! - A read cannot update the LRU order of the script cache. So when EVAL adds a script, the other
//!   evictable ones are forgotten, and the next call of each goes through the log.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::cache::{ScriptOrigin, Sha};
use super::shebang::ScriptFlags;

/// A full set starts over. All three take at most 300 KiB, so they are charged to no pool.
const NAMES_MAX: usize = 1024;

/// Calls of functions with longer names are always logged.
const NAME_BYTES_MAX: usize = 128;

/// Clones are cheap, and do not see later changes.
#[derive(Clone, Default)]
pub(crate) struct ReadOnlyScripts(Arc<Names>);

#[derive(Clone, Default)]
struct Names {
    loaded: BTreeSet<Sha>,
    evictable: BTreeSet<Sha>,
    /// In the letter case that clients use.
    functions: BTreeSet<Arc<[u8]>>,
}

impl ReadOnlyScripts {
    /// Whether nothing has changed since one was cloned from the other.
    #[inline]
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    #[inline]
    pub(crate) fn has_script(&self, digits: &[u8]) -> bool {
        !(self.0.loaded.is_empty() && self.0.evictable.is_empty())
            && Sha::parse(digits).is_some_and(|sha| self.has_sha(&sha))
    }

    fn has_sha(&self, sha: &Sha) -> bool {
        self.0.loaded.contains(sha) || self.0.evictable.contains(sha)
    }

    #[inline]
    pub(crate) fn has_function(&self, name: &[u8]) -> bool {
        self.0.functions.contains(name)
    }

    /// Records a script that a log entry has just added or used.
    #[inline]
    pub(crate) fn note_script(&mut self, sha: Sha, flags: ScriptFlags, origin: ScriptOrigin) {
        if flags.contains(ScriptFlags::NO_WRITES) && !self.has_sha(&sha) {
            let Names { loaded, evictable, .. } = Arc::make_mut(&mut self.0);
            insert(if origin == ScriptOrigin::Load { loaded } else { evictable }, sha);
        }
    }

    /// Records a script that EVAL has just added. Before a flush, it may have been a loaded one.
    pub(crate) fn note_evaluated(&mut self, sha: Sha, flags: ScriptFlags) {
        if !self.0.evictable.is_empty() || self.0.loaded.contains(&sha) {
            let names = Arc::make_mut(&mut self.0);
            names.evictable.clear();
            names.loaded.remove(&sha);
        }
        self.note_script(sha, flags, ScriptOrigin::Eval);
    }

    /// Records the current flags of a function.
    #[inline]
    pub(crate) fn note_function(&mut self, name: &[u8], flags: ScriptFlags) {
        let only_reads = flags.contains(ScriptFlags::NO_WRITES) && name.len() <= NAME_BYTES_MAX;
        match (self.has_function(name), only_reads) {
            (false, true) => insert(&mut Arc::make_mut(&mut self.0).functions, name.into()),
            (true, false) => _ = Arc::make_mut(&mut self.0).functions.remove(name),
            _ => {}
        }
    }
}

#[cold]
fn insert<T: Ord>(set: &mut BTreeSet<T>, name: T) {
    if set.len() == NAMES_MAX {
        set.clear();
    }
    set.insert(name);
}

#[test]
fn the_names_are_bounded() {
    let mut known = ReadOnlyScripts::default();
    for name in (0..=NAMES_MAX).map(|it| it.to_string()).chain(["f".repeat(NAME_BYTES_MAX + 1)]) {
        known.note_function(name.as_bytes(), ScriptFlags::NO_WRITES);
    }
    assert!(known.0.functions.len() == 1 && known.has_function(NAMES_MAX.to_string().as_bytes()));
}

#[test]
fn full_sets_take_little_memory() {
    use crate::sys::counting::heap_bytes;
    let (before, mut known) = (heap_bytes(), ReadOnlyScripts::default());
    for name in (0..NAMES_MAX).map(|it| format!("{it:0NAME_BYTES_MAX$}").into_bytes()) {
        known.note_function(&name, ScriptFlags::NO_WRITES);
        known.note_script(Sha::of(&name), ScriptFlags::NO_WRITES, ScriptOrigin::Load);
        known.note_script(Sha::of(&name[1..]), ScriptFlags::NO_WRITES, ScriptOrigin::Eval);
    }
    let bytes = heap_bytes().wrapping_sub(before);
    assert!(known.0.evictable.len() == NAMES_MAX && bytes < 300 << 10, "{bytes}");
}
