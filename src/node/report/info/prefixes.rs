//! INFO prefixes: this node's table by key prefix, for the live page and `mayfly status --keys`.

use super::value::fields;
use super::{Fields, NodeView, Value};
use crate::node::shared::stats::prefixes::{Row, Totals};

/// Asking for the section keeps the search going, provided that the user may see key names.
pub(crate) fn section(is_visible: bool, view: &NodeView<'_>) -> (&'static str, Fields) {
    let fields = match is_visible.then(|| view.shared.observed.sampling.keys.request()) {
        None => fields![("prefixes_state", "hidden")],
        Some(None) => fields![("prefixes_state", "searching")],
        Some(Some(found)) => {
            let table = &found.prefixes;
            let mut fields = fields![
                ("prefixes_state", "complete"),
                ("prefixes_age_ms", found.age_ms()),
                ("prefixes_estimated", table.is_estimate),
            ];
            fields.extend(
                (0..).map(|at| format!("prefix{at}").into()).zip(table.rows.iter().map(row)),
            );
            let other = table.other.map(|it| Value::Record(parts(it)));
            fields.extend(other.map(|it| ("prefixes_other".into(), it)));
            fields
        }
    };
    ("Prefixes", fields)
}

fn row(row: &Row) -> Value {
    let name = fields![("pattern", row.pattern.as_str()), ("database", u64::from(row.database))];
    Value::Record([name, parts(row.totals)].concat())
}

fn parts(totals: Totals) -> Fields {
    let known = |(name, number): (&'static str, Option<u64>)| Some((name.into(), number?.into()));
    let skipped = totals.skipped_parts().map(|(name, bytes)| (name.into(), bytes.into()));
    totals.parts().into_iter().filter_map(known).chain(skipped).collect()
}
