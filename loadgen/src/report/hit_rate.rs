//! The hit rate of a command mix, which must leave out the commands that cannot miss.

use super::Outcome;
use crate::protocol::routing::request;
use crate::workload::cache::Lookups;
use crate::workload::load::Work;
use crate::workload::template::Template;

/// Commands that fetch one value, and reply nil if there is none.
const LOOKUPS: [&str; 8] =
    ["GET", "GETDEL", "GETEX", "HGET", "LINDEX", "ZRANK", "ZREVRANK", "ZSCORE"];

/// The share of lookups that found a value. In a mix without any, the operations that have returned
/// nil take their place, such as RPOP or SET NX.
pub(super) fn hit_rate(outcome: &Outcome) -> Option<f64> {
    let Work::Mix(workload) = &outcome.load.work else { return None };
    let are_lookups: Vec<bool> = workload.first_commands()?.into_iter().map(is_lookup).collect();
    let has_lookups = are_lookups.contains(&true);
    let totals = &outcome.measured.totals;
    let counts = match &outcome.operations()[..] {
        [] => vec![(totals.ok, totals.nil)],
        operations => operations.iter().map(|(_, it)| (it.response.len(), it.nil)).collect(),
    };
    let mut sum = Lookups::default();
    for ((ok, nil), is_lookup) in counts.into_iter().zip(are_lookups) {
        if is_lookup || !has_lookups && nil > 0 {
            sum += Lookups { hits: ok - nil, misses: nil };
        }
    }
    sum.hit_ratio()
}

fn is_lookup(command: &Template) -> bool {
    let name = request::decode(command.request()).first().copied().unwrap_or_default();
    LOOKUPS.iter().any(|lookup| name.eq_ignore_ascii_case(lookup.as_bytes()))
}
