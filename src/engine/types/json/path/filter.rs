//! Filter expressions. A comparison holds if it does for any of the values on each side.

use std::cmp::Ordering;

use super::regex::Usage;
use super::select::{Found, Search, Trail, Visit, any};
use super::{Segment, is_singular};
use crate::engine::base::error::CommandError;
use crate::engine::types::json::dialect::{Dialect, Fix};
use crate::engine::types::json::node::{Equality, Node, NodeRef};
use crate::engine::types::json::packed::View;

/// Alternatives, each of which has tests that must all pass.
pub(super) struct Filter<'a>(pub(crate) Vec<Vec<Test<'a>>>);

pub(super) enum Test<'a> {
    Group(Filter<'a>),
    Not(Box<Self>),
    Never,
    Exists(Operand<'a>),
    Compare(Operand<'a>, Operator, Operand<'a>),
}

pub(super) enum Operand<'a> {
    Relative(Vec<Segment<'a>>),
    Absolute(Vec<Segment<'a>>),
    Literal(Node),
    Call(Function, Box<Self>),
}

#[derive(Clone, Copy)]
pub(super) enum Function {
    Length,
    Count,
    Value,
}

impl<'a> Operand<'a> {
    fn segments(&self) -> &[Segment<'a>] {
        match self {
            Self::Relative(segments) | Self::Absolute(segments) => segments,
            Self::Literal(_) | Self::Call(..) => &[],
        }
    }

    pub(crate) fn is_singular(&self) -> bool {
        is_singular(self.segments())
    }

    pub(crate) fn literal(&self) -> Option<View<'_>> {
        if let Self::Literal(literal) = self { Some(literal.borrow().view()) } else { None }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    Equal,
    /// The negation of `Equal`, so it holds if only one side has a value.
    Unequal,
    Below,
    AtMost,
    Above,
    AtLeast,
    Matches(Usage),
}

impl Operator {
    fn tests_equality(self) -> bool {
        matches!(self, Self::Equal | Self::Unequal | Self::AtMost | Self::AtLeast)
    }
}

impl<'d> Search<'_, 'd> {
    pub(crate) fn passes(&self, filter: &Filter<'_>, value: NodeRef<'d>) -> Found {
        any(&filter.0, |tests| Ok(!any(tests, |test| Ok(!self.holds(test, value)?))?))
    }

    fn holds(&self, test: &Test<'_>, value: NodeRef<'d>) -> Found {
        self.meter.spend(1)?;
        match test {
            Test::Group(filter) => self.passes(filter, value),
            Test::Not(test) => Ok(!self.holds(test, value)?),
            Test::Never => Ok(false),
            Test::Exists(operand) => self.any_of(operand, value, &mut |_| Ok(true)),
            Test::Compare(left, operator, right) => {
                let mut has_left = false;
                let mut is_found = self.any_of(left, value, &mut |left| {
                    has_left = true;
                    self.any_of(right, value, &mut |right| self.compare(left, *operator, right))
                })?;
                // In the standard, two missing values are equal.
                if !has_left && !self.dialect.is_like_redis() && operator.tests_equality() {
                    self.meter.spend((left.segments().len() + right.segments().len()) / 16)?;
                    is_found = left.is_singular()
                        && right.is_singular()
                        && !self.any_of(right, value, &mut |_| Ok(true))?;
                }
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
        let mut test_count = |count: usize| {
            self.meter.spend(1)?;
            test(Node::scalar(View::Number((count as u64).into())).borrow())
        };
        match operand {
            Operand::Literal(literal) => test(literal.borrow()),
            Operand::Call(Function::Length, argument) => self.any_of(argument, value, &mut |it| {
                self.length(it)?.map_or(Ok(false), &mut test_count)
            }),
            Operand::Call(Function::Count, query) => {
                let mut count = 0;
                self.query(query, value, &mut |_, _| {
                    count += 1;
                    Ok(false)
                })?;
                test_count(count)
            }
            Operand::Call(Function::Value, it) => self.only(it, value)?.map_or(Ok(false), test),
            _ if self.dialect.lacks(Fix::NodeLists) => {
                self.only(operand, value)?.map_or(Ok(false), test)
            }
            _ => self.query(operand, value, &mut |_, found| test(found)),
        }
    }

    fn query(&self, query: &Operand<'_>, value: NodeRef<'d>, visit: &mut Visit<'_, 'd>) -> Found {
        let (segments, start) = match query {
            Operand::Relative(segments) => (segments, value),
            Operand::Absolute(segments) => (segments, self.root),
            _ => unreachable!("invariant: the parser checks the arguments of functions"),
        };
        // In RedisJSON, `$` in a filter within the query means the query's start.
        let root = if self.dialect.is_like_redis() { start } else { self.root };
        Self { root, is_in_filter: true, ..*self }.select(segments, &Trail::default(), start, visit)
    }

    /// The value of a query that selects exactly one.
    fn only(
        &self,
        query: &Operand<'_>,
        value: NodeRef<'d>,
    ) -> Result<Option<NodeRef<'d>>, CommandError> {
        let mut only = None;
        let has_more = self.query(query, value, &mut |_, it| Ok(only.replace(it).is_some()))?;
        Ok(only.filter(|_| !has_more))
    }

    fn length(&self, value: NodeRef<'_>) -> Result<Option<usize>, CommandError> {
        Ok(match value.view() {
            View::String(string) => {
                self.meter.spend(string.len() / 64)?;
                str::from_utf8(string).ok().map(|it| it.chars().count())
            }
            View::Container(_) => {
                self.meter.spend(value.seek_steps()).map(|()| Some(value.len()))?
            }
            _ => None,
        })
    }

    fn compare(&self, left: NodeRef<'_>, operator: Operator, right: NodeRef<'_>) -> Found {
        let Self { dialect, meter, .. } = *self;
        let equals = || Ok(left.equals(right, Equality::ByValue, dialect, meter)?);
        let is_wanted = match operator {
            Operator::Equal | Operator::Unequal => return equals(),
            Operator::Matches(usage) => {
                let (View::String(text), View::String(pattern)) = (left.view(), right.view())
                else {
                    return Ok(false);
                };
                let mut patterns = self.patterns.borrow_mut();
                let patterns = patterns.get_or_insert_default();
                return patterns.is_match((pattern, usage), text, dialect, meter);
            }
            Operator::Below => Ordering::is_lt,
            Operator::AtMost => Ordering::is_le,
            Operator::Above => Ordering::is_gt,
            Operator::AtLeast => Ordering::is_ge,
        };
        let order = match (left.view(), right.view()) {
            (View::Number(left), View::Number(right)) => left.compare(right, dialect),
            (View::String(left), View::String(right)) => {
                meter.spend(left.len().min(right.len()) / 64)?;
                Some(left.cmp(right))
            }
            _ if dialect == Dialect::Standard => return Ok(operator.tests_equality() && equals()?),
            (View::Null, View::Null) => Some(Ordering::Equal),
            (View::Boolean(left), View::Boolean(right)) => Some(left.cmp(&right)),
            _ => None,
        };
        Ok(order.is_some_and(is_wanted))
    }
}
