//! Filter expressions. A comparison holds if it does for any of the values on each side.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use regex_lite::{Regex, RegexBuilder};

use super::Segment;
use super::select::{Found, Search, Trail, any};
use crate::engine::base::error::CommandError;
use crate::engine::types::json::meter::Meter;
use crate::engine::types::json::node::{Equality, Node, NodeRef};
use crate::engine::types::json::packed::View;

/// A regular expression is compiled with the first of these size limits that suffices. The library
/// does not report the size otherwise, and the time to match a byte is proportional to it.
const REGEX_BYTES: [usize; 4] = [512, 2 << 10, 8 << 10, 32 << 10];

/// The size of a regular expression that takes one step for each byte of text.
const REGEX_BYTES_PER_STEP: usize = 512;

const PATTERN_BYTES_MAX: usize = 4 << 10;

/// Alternatives, each of which has tests that must all pass.
pub(super) struct Filter<'a>(pub Vec<Vec<Test<'a>>>);

pub(super) enum Test<'a> {
    Group(Filter<'a>),
    Exists(Operand<'a>),
    Compare(Operand<'a>, Operator, Operand<'a>),
}

pub(super) enum Operand<'a> {
    Relative(Vec<Segment<'a>>),
    Absolute(Vec<Segment<'a>>),
    Literal(Node),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    Equal,
    /// The negation of `Equal`, so it holds if a side has no value.
    Unequal,
    Below,
    AtMost,
    Above,
    AtLeast,
    Matches,
}

impl<'d> Search<'_, 'd> {
    pub fn passes(&self, filter: &Filter<'_>, value: NodeRef<'d>) -> Found {
        any(&filter.0, |tests| Ok(!any(tests, |test| Ok(!self.holds(test, value)?))?))
    }

    fn holds(&self, test: &Test<'_>, value: NodeRef<'d>) -> Found {
        self.meter.spend(1)?;
        match test {
            Test::Group(filter) => self.passes(filter, value),
            Test::Exists(operand) => self.any_of(operand, value, &mut |_| Ok(true)),
            Test::Compare(left, operator, right) => {
                let is_found = self.any_of(left, value, &mut |left| {
                    self.any_of(right, value, &mut |right| self.compare(left, *operator, right))
                })?;
                Ok(is_found != (*operator == Operator::Unequal))
            }
        }
    }

    fn any_of(
        &self,
        operand: &Operand<'_>,
        value: NodeRef<'d>,
        test: &mut dyn FnMut(NodeRef<'_>) -> Found,
    ) -> Found {
        let (segments, root) = match operand {
            Operand::Literal(literal) => return test(literal.borrow()),
            Operand::Relative(segments) => (segments, value),
            Operand::Absolute(segments) => (segments, self.root),
        };
        // As in RedisJSON, `$` in a filter within the operand means the operand's start.
        Self { root, ..*self }.select(segments, &Trail::Root, root, &mut |_, found| test(found))
    }

    fn compare(&self, left: NodeRef<'_>, operator: Operator, right: NodeRef<'_>) -> Found {
        let is_wanted = match operator {
            Operator::Equal | Operator::Unequal => {
                return Ok(left.equals(right, Equality::ByValue, self.meter)?);
            }
            Operator::Matches => {
                let (View::String(text), View::String(pattern)) = (left.view(), right.view())
                else {
                    return Ok(false);
                };
                return self.patterns.borrow_mut().is_match(pattern, text, self.meter);
            }
            Operator::Below => Ordering::is_lt,
            Operator::AtMost => Ordering::is_le,
            Operator::Above => Ordering::is_gt,
            Operator::AtLeast => Ordering::is_ge,
        };
        let order = match (left.view(), right.view()) {
            (View::Null, View::Null) => Some(Ordering::Equal),
            (View::Boolean(left), View::Boolean(right)) => Some(left.cmp(&right)),
            (View::Number(left), View::Number(right)) => left.compare(right),
            (View::String(left), View::String(right)) => {
                self.meter.spend(left.len().min(right.len()) / 64)?;
                Some(left.cmp(right))
            }
            _ => None,
        };
        Ok(order.is_some_and(is_wanted))
    }
}

/// The regular expressions that a search has compiled, each with its size limit.
#[derive(Default)]
pub(super) struct Patterns(BTreeMap<Box<[u8]>, (Regex, usize)>);

impl Patterns {
    fn is_match(&mut self, pattern: &[u8], text: &[u8], meter: &Meter) -> Found {
        meter.spend_on_text(pattern.len())?;
        if !self.0.contains_key(pattern) {
            self.0.insert(pattern.into(), compile(pattern, meter)?);
        }
        let (regex, bytes) = &self.0[pattern];
        meter.spend((text.len() + 1) * (bytes / REGEX_BYTES_PER_STEP))?;
        Ok(str::from_utf8(text).is_ok_and(|text| regex.is_match(text)))
    }
}

fn compile(pattern: &[u8], meter: &Meter) -> Result<(Regex, usize), CommandError> {
    let pattern = str::from_utf8(pattern).ok().filter(|it| it.len() <= PATTERN_BYTES_MAX);
    for (pattern, bytes) in pattern.into_iter().flat_map(|it| REGEX_BYTES.map(|bytes| (it, bytes)))
    {
        meter.spend(4 * pattern.len() + bytes / 16)?;
        if let Ok(regex) = RegexBuilder::new(pattern).size_limit(bytes).build() {
            // A search stores the positions of all groups for each state.
            let search_bytes = bytes * (1 + regex.captures_len());
            meter.spend(search_bytes / 128)?;
            meter.allocate(2 * (pattern.len() + bytes) + search_bytes)?;
            return Ok((regex, bytes));
        }
    }
    Err(CommandError::text("ERR regular expression in JSON path is invalid or too large"))
}
