//! Combines each sample with each of its fixtures, in a compact and a large form. A string or
//! hash is also tried compressed.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::samples::{self, COMPACT, LARGE, Sample, filled};
use crate::engine::Engine;
use crate::engine::keyspace::Deadline;
use crate::engine::testing::{advance, engine, send};
use crate::engine::types::string::compression::tests::compress_all;
use crate::engine::types::value::ValueRef;

pub(crate) struct Case<'a> {
    pub(crate) sample: &'a Sample,
    /// Holds the fixture. Copying it is much faster than running its commands again.
    template: &'a Engine,
    /// All strings and hashes are compressed, after the setup.
    is_compressed: bool,
}

impl Case<'_> {
    /// An engine with the fixture and the sample's setup.
    pub(crate) fn engine(&self) -> Engine {
        let mut engine = engine();
        let entry = self.template.keyspace.peek(0, b"k").expect("a fixture creates `k`");
        let deadline = Deadline::from(entry.deadline());
        engine.keyspace.store(0, b"k", entry.value.to_value(), deadline);
        // Only the first fixture has to suit the setup. Failing calls must conform too.
        samples::run_lines(&mut engine, self.sample.setup, 1).ok();
        if self.is_compressed {
            compress_all(&mut engine, 0);
        }
        advance(&mut engine, 0);
        engine.keyspace.settle();
        engine
    }

    /// The same case without compression, if it has any.
    pub(crate) fn plain(&self) -> Option<Self> {
        self.is_compressed.then_some(Self { is_compressed: false, ..*self })
    }

    pub(crate) fn command(&self) -> Vec<Vec<u8>> {
        samples::expand(&self.sample.line, 1)
    }

    pub(crate) fn run(&self, engine: &mut Engine) -> String {
        let reply = send(engine, 1, &self.command());
        assert_eq!(engine.keyspace.memory(), engine.keyspace.recount_memory(), "memory count");
        reply
    }
}

/// Checks every case of the wanted samples, and reports all that fail.
pub(crate) fn check(is_wanted: fn(&Sample) -> bool, mut check: impl FnMut(&Case<'_>)) {
    let (mut templates, mut failures) = (BTreeMap::new(), Vec::new());
    for sample in samples::all().iter().filter(|sample| is_wanted(sample)) {
        for &fixture in &sample.fixtures {
            for len in [COMPACT].into_iter().chain(fixture.contains("{}").then_some(LARGE)) {
                let template =
                    &*templates.entry((fixture, len)).or_insert_with(|| filled(fixture, len));
                let value = template.keyspace.peek(0, b"k").map(|it| it.value);
                let is_plain = match value {
                    Some(ValueRef::String(it)) => !it.is_growing(),
                    Some(ValueRef::Hash(it)) => it.base_len().is_some(),
                    _ => false,
                };
                for is_compressed in [false].into_iter().chain(is_plain.then_some(true)) {
                    let case = Case { sample, template, is_compressed };
                    let Err(panic) = catch_unwind(AssertUnwindSafe(|| check(&case))) else {
                        continue;
                    };
                    let form = if is_compressed { ", compressed" } else { "" };
                    let why = panic.downcast_ref::<String>().and_then(|it| it.lines().next());
                    let why = why.or(panic.downcast_ref::<&str>().copied()).unwrap_or_default();
                    failures.push(format!("`{}` on {len} x `{fixture}`{form}: {why}", sample.line));
                }
            }
        }
    }
    assert!(failures.is_empty() && !templates.is_empty(), "{}", failures.join("\n"));
}
