//! Foreign rules name a command or category of Redis 8 or Valkey 9 that Mayfly does not have, or
//! once did not. For a missing one they match nothing, but are stored, so that ACL LIST returns
//! them and a denial still holds once the command exists.
//!
//! All nodes must accept the same rules, so these released lists cannot grow. A rule for any other
//! command is refused below that command's level.

use super::{Acl, Seed, joined};
use crate::engine::command::unsupported::{missing_feature, prefix};

const CATEGORIES: &[&str] =
    &["array", "bloom", "cms", "cuckoo", "json", "search", "tdigest", "timeseries", "topk"];

/// What precedes the dot in the commands of the built-in modules.
const MODULE_PREFIXES: &[&str] = &["bf", "json"];

#[rustfmt::skip]
const COMMANDS: &[&str] = &[
    // Replication and Redis Cluster.
    "client|import-source", "cluster|flushslot", "cluster|migration", "cluster|syncslots",
    "clusterscan", "sflush", "trimslots", "xidmprecord",
    // redis-cell.
    "cl.throttle",
    // Redis 8.10 and 8.12.
    "backup", "bless", "blmovem", "bzmove", "himport", "lmovem", "sdiffcard", "sunioncard", "zmove",
    "zmovemember",
];

fn contains(names: &[&str], name: &[u8]) -> bool {
    names.iter().any(|it| it.as_bytes().eq_ignore_ascii_case(name))
}

pub(crate) fn is_foreign_category(name: &[u8]) -> bool {
    contains(CATEGORIES, name)
}

/// Whether a rule is foreign, such as `+@json`, `-vadd` or `+ft.config|get`.
pub(crate) fn is_foreign_rule(rule: &[u8]) -> bool {
    match rule {
        [b'+' | b'-', b'@', name @ ..] => is_foreign_category(name),
        [b'+' | b'-', name @ ..] => is_command(name) || prefix(name, b'|').is_some_and(is_command),
        _ => false,
    }
}

fn is_command(name: &[u8]) -> bool {
    contains(COMMANDS, name)
        || missing_feature(name).is_some()
        || prefix(name, b'.').is_some_and(|it| contains(MODULE_PREFIXES, it))
}

impl Seed {
    /// The same permissions, without foreign rules.
    pub(crate) fn without_foreign_rules(mut self) -> Self {
        for (_, rules) in &mut self.users {
            let borrowed: Vec<&[u8]> = rules.iter().map(Vec::as_slice).collect();
            let Ok(whole) = joined(&borrowed) else { continue };
            let kept = whole.into_iter().filter(|rule| !is_foreign_rule(rule));
            *rules = kept.map(filter_selector).collect();
        }
        self
    }
}

/// Removes the foreign rules from a selector. Returns any other rule unchanged.
fn filter_selector(rule: Vec<u8>) -> Vec<u8> {
    let [b'(', inner @ .., b')'] = &rule[..] else { return rule };
    let kept = inner.split(u8::is_ascii_whitespace).filter(|rule| !is_foreign_rule(rule));
    [b"(", &kept.collect::<Vec<_>>().join(&b' ')[..], b")"].concat()
}

impl Acl {
    /// The users of `seed`, if these users differ from them only by lacking their foreign rules.
    ///
    /// Version 0.8 seeds a new cluster without the foreign rules, and then again with them.
    pub(crate) fn completed_by(&self, seed: &Seed) -> Option<Self> {
        let state = |acl: &Self| (acl.to_seed(), acl.numbers(), acl.next_number);
        let partial = state(&Self::seed(&seed.clone().without_foreign_rules()).ok()?);
        Self::seed(seed).ok().filter(|whole| state(whole) != partial && state(self) == partial)
    }
}

#[test]
fn the_released_lists_do_not_grow() {
    let lens = [CATEGORIES, MODULE_PREFIXES, COMMANDS].map(<[_]>::len);
    assert_eq!(lens, [9, 2, 19], "released nodes would refuse a rule with a new name");
}
