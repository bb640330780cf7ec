//! [`Family`]: the tables of related commands, whose rows are checked at compile time.

use super::{CommandSpec, Flags, Forward, Handler};

#[derive(Clone, Copy)]
pub(in crate::engine) struct Family {
    tables: &'static [&'static [CommandSpec]],
    #[cfg_attr(not(test), expect(dead_code, reason = "only the conformance test reads them"))]
    pub(crate) fixtures: &'static [&'static str],
}

impl Family {
    /// A fixture creates the key `k` for the samples of the rows. It has commands separated by `|`.
    /// One with `{}` runs for each element, 3 times for a compact value and 160 times for a large
    /// one. A family without fixtures is tested with one of each data type.
    pub(crate) const fn new(
        tables: &'static [&'static [CommandSpec]],
        fixtures: &'static [&'static str],
    ) -> Self {
        let mut rest = tables;
        while let [table, others @ ..] = rest {
            check(table, None);
            rest = others;
        }
        Self { tables, fixtures }
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = &'static CommandSpec> {
        self.tables.iter().copied().flatten()
    }
}

/// A panic in a constant can print only one string, so the compiler's error names the command and
/// points to the assertion that failed.
const fn check(mut rows: &[CommandSpec], container: Option<&CommandSpec>) {
    while let [row, rest @ ..] = rows {
        let is_engine = matches!(row.handler, Handler::Engine(_));
        let has_cost_on_top_level_row = match container {
            Some(container) => container.cost.is_some() && row.cost.is_none(),
            None => row.cost.is_some(),
        };
        assert!(has_cost_on_top_level_row || !is_engine, "{}", row.name);
        let has_keys = row.keys.first > 0 || !row.key_specs.is_empty();
        let says_where_it_runs = has_keys || !matches!(row.forward, Forward::ByKeys);
        assert!(says_where_it_runs || container.is_some(), "{}", row.name);
        if row.subcommands.is_empty() && !matches!(row.handler, Handler::Node(_)) {
            let needs_effect = is_engine && row.flags.intersects(Flags::WRITE.union(Flags::LOGGED));
            assert!(row.effect.is_some() == needs_effect, "{}", row.name);
            assert!(!row.samples.is_empty(), "{}", row.name);
        }
        check(row.subcommands, Some(row));
        rows = rest;
    }
}

#[cfg(test)]
mod tests {
    use std::panic::catch_unwind;

    use super::*;
    use crate::engine::command::{Cost, Docs, Effect, Keys};

    #[test]
    fn a_row_needs_its_cost_effect_samples_and_forwarding() {
        let docs = || Docs::new("", "", "", "");
        let row =
            || CommandSpec::engine("new", 1, Flags::WRITE, Keys::FIRST, |_, _| Ok(()), docs());
        let passes = |row| catch_unwind(move || check(&[row], None)).is_ok();
        let complete = || row().costs(Cost::Plain).sends(Effect::Whole).samples(&[""]);
        assert!(passes(complete()) && !passes(complete().keys(Keys::NONE)));
        assert!(passes(complete().keys(Keys::NONE).forwards(Forward::Local)));
        assert!(!passes(row().sends(Effect::Whole).samples(&[""])));
        assert!(!passes(row().costs(Cost::Plain).samples(&[""])));
        assert!(!passes(row().costs(Cost::Plain).sends(Effect::Whole)));
    }
}
