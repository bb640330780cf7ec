//! `/metrics`. Metrics that start with `redis_` have the same names and meanings as in
//! redis_exporter. Those that start with `mayfly_` have no Redis equivalent.

mod consensus;
mod exposition;
mod fields;
mod redis;
#[cfg(test)]
mod tests;

use self::exposition::Exposition;
use super::source::Reports;
use crate::node::info::{Sections, Value};

pub fn text(reports: &Reports<'_>) -> String {
    let mut out = Exposition::default();
    let info = reports.info(&["default"]);
    redis::write(&mut out, reports, &info);
    fields::write(&mut out, &info);
    consensus::write(&mut out, reports, &info);
    out.text
}

/// Precondition: every node reports the field, in any state.
fn field<'a>(info: &'a Sections, name: &str) -> &'a Value {
    info.get(name).expect("invariant: metrics name only fields that INFO has")
}
