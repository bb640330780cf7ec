//! Nests the rows of a [`PrefixTable`] by their common starts.
//!
//! Nothing in the names tells whether `page:/news/*` and `page:/sport/*` are two kinds of keys or
//! one. A family shows both views: `page:/*` with its whole size, and below it the largest parts.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::{PrefixTable, Row, Totals};

/// Further families are added up.
pub(super) const FAMILIES_MAX: usize = 20;

/// Further parts count only towards their family.
const PARTS_MAX: usize = 10;

#[derive(Debug)]
pub(crate) struct Family {
    pub(crate) row: Row,
    /// The largest first.
    pub(crate) parts: Vec<Family>,
}

impl PrefixTable {
    /// The largest families, largest first, and the sum of all other keys.
    pub(crate) fn families(&self) -> (Vec<Family>, Option<Totals>) {
        let mut all = nest(self.rows.iter().collect(), 0);
        // A namespace that all keys share would only repeat the total.
        while let [only] = &mut all[..]
            && !only.parts.is_empty()
        {
            all = std::mem::take(&mut only.parts);
        }
        let rest = all.split_off(all.len().min(FAMILIES_MAX));
        all.iter_mut().for_each(Family::prune);
        (all, rest.iter().map(|it| it.row.totals).chain(self.other).reduce(Totals::plus))
    }
}

impl Family {
    fn prune(&mut self) {
        // The keys that fit no other part would appear under the name of the whole family.
        self.parts.retain(|it| it.row.pattern != self.row.pattern);
        self.parts.truncate(PARTS_MAX);
        self.parts.iter_mut().for_each(Self::prune);
    }
}

/// Precondition: the patterns share their first `at` bytes.
fn nest(rows: Vec<&Row>, at: usize) -> Vec<Family> {
    let mut groups = BTreeMap::<(u8, &str), Vec<&Row>>::new();
    for row in rows {
        groups.entry((row.database, through_separator(&row.pattern, at))).or_default().push(row);
    }
    let mut all = Vec::new();
    for ((database, start), rows) in groups {
        if rows.len() == 1 || start.len() == at {
            all.extend(rows.into_iter().map(|it| Family { row: it.clone(), parts: Vec::new() }));
            continue;
        }
        let parts = nest(rows, start.len());
        match parts.iter().map(|it| it.row.totals).reduce(Totals::plus) {
            // Punctuation alone, such as the brace of a hash tag, makes no family.
            Some(totals) if parts.len() > 1 && start.contains(char::is_alphanumeric) => {
                let row = Row { database, pattern: format!("{start}*"), totals };
                all.push(Family { row, parts });
            }
            _ => all.extend(parts),
        }
    }
    all.sort_by_key(|it| Reverse(it.row.totals.bytes));
    all
}

/// The start of a pattern, through its first separator after `at`.
fn through_separator(pattern: &str, at: usize) -> &str {
    let mut bytes = pattern.bytes().enumerate().skip(at);
    while let Some((position, byte)) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'*' => {}
            _ if byte.is_ascii_punctuation() => return &pattern[..=position],
            _ => {}
        }
    }
    pattern
}
