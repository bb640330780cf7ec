//! The part of the parser for filter expressions.

use super::Parser;
use crate::engine::types::json::dialect::{Dialect, Fix};
use crate::engine::types::json::node::Node;
use crate::engine::types::json::packed::View;
use crate::engine::types::json::path::filter::{Filter, Function, Operand, Operator, Test};
use crate::engine::types::json::path::regex::Usage;

const OPERATORS: [(&str, Operator); 7] = [
    (">=", Operator::AtLeast),
    (">", Operator::Above),
    ("<=", Operator::AtMost),
    ("<", Operator::Below),
    ("==", Operator::Equal),
    ("!=", Operator::Unequal),
    ("=~", Operator::Matches(Usage::Operator)),
];

const TESTS: [(&str, Usage); 2] = [("match(", Usage::Match), ("search(", Usage::Search)];

const FUNCTIONS: [(&str, Function); 3] =
    [("length(", Function::Length), ("count(", Function::Count), ("value(", Function::Value)];

/// Below it, converting integers to floats does not change their order.
const EXACT_FLOAT_MAX: f64 = (1u64 << 53) as f64;

fn literal<'a>(value: View<'_>) -> Operand<'a> {
    Operand::Literal(Node::scalar(value))
}

/// Whether RedisJSON compares any value with this operand as the standard does.
fn compares_alike(operand: &Operand<'_>, operator: Operator) -> bool {
    match (operand.literal(), operator) {
        (None, _) | (_, Operator::Matches(_)) => false,
        (Some(View::Boolean(_)), _) => matches!(operator, Operator::Equal | Operator::Unequal),
        (Some(View::Number(number)), _) => number.to_f64().abs() < EXACT_FLOAT_MAX,
        _ => true,
    }
}

impl<'a> Parser<'a> {
    pub(super) fn filter(&mut self) -> Option<Filter<'a>> {
        self.nest()?;
        let (mut any, mut all) = (Vec::with_capacity(1), vec![self.test()?]);
        loop {
            if self.takes("||") {
                any.push(std::mem::replace(&mut all, vec![self.test()?]));
            } else if self.takes("&&") {
                all.push(self.test()?);
            } else {
                any.push(all);
                self.nesting -= 1;
                return Some(Filter(any));
            }
        }
    }

    fn test(&mut self) -> Option<Test<'a>> {
        let mut is_negated = false;
        while self.takes_standard("!") {
            is_negated = !is_negated;
        }
        let test = if self.takes("(") {
            let filter = self.filter()?;
            self.expect(")").map(|()| Test::Group(filter))?
        } else if let Some((_, usage)) = TESTS.iter().find(|it| self.takes_standard(it.0)) {
            let (text, pattern) = (self.single_before(",")?, self.single_before(")")?);
            Test::Compare(text, Operator::Matches(*usage), pattern)
        } else {
            self.comparison()?
        };
        Some(if is_negated { Test::Not(Box::new(test)) } else { test })
    }

    fn comparison(&mut self) -> Option<Test<'a>> {
        let left = self.operand()?;
        let Some(&(_, operator)) = OPERATORS.iter().find(|(token, _)| self.takes(token)) else {
            return self.existence(left);
        };
        let right = self.operand()?;
        self.is_portable &= compares_alike(&left, operator) || compares_alike(&right, operator);
        if matches!(operator, Operator::Matches(_)) && self.dialect.lacks(Fix::Expressions) {
            let is_escaped = matches!(right.literal(), Some(View::String(pattern))
                if pattern.iter().any(|it| b"\\\"'".contains(it)));
            if is_escaped || left.literal().is_some() {
                return Some(Test::Never);
            }
        }
        Some(Test::Compare(left, operator, right))
    }

    fn existence(&mut self, operand: Operand<'a>) -> Option<Test<'a>> {
        let is_standard = self.dialect == Dialect::Standard;
        // Before RedisJSON 8.10, `false` passes like any other value that exists.
        if operand.literal() == Some(View::Boolean(false))
            && (is_standard || self.dialect.has_redis_expressions())
        {
            self.is_portable = false;
            return Some(Test::Never);
        }
        (!is_standard || !matches!(operand, Operand::Call(..))).then_some(Test::Exists(operand))
    }

    /// An argument that has at most one value, and the token after it.
    fn single_before(&mut self, token: &str) -> Option<Operand<'a>> {
        let operand = self.operand().filter(Operand::is_singular)?;
        self.expect(token).map(|()| operand)
    }

    fn operand(&mut self) -> Option<Operand<'a>> {
        if let Some((_, function)) = FUNCTIONS.iter().find(|it| self.takes_standard(it.0)) {
            return self.call(*function);
        }
        Some(match self.peek()? {
            _ if self.takes("@") => {
                self.relative_queries += 1;
                let segments = self.segments(false)?;
                self.relative_queries -= 1;
                Operand::Relative(segments)
            }
            _ if self.takes("$") => {
                self.is_portable &= self.relative_queries == 0;
                Operand::Absolute(self.segments(false)?)
            }
            _ if self.takes("true") => literal(View::Boolean(true)),
            _ if self.takes("false") => literal(View::Boolean(false)),
            _ if self.takes("null") => literal(View::Null),
            b'"' | b'\'' => literal(View::String(self.string_literal()?.as_bytes())),
            _ => literal(View::Number(self.number()?)),
        })
    }

    fn call(&mut self, function: Function) -> Option<Operand<'a>> {
        self.nest()?;
        let argument = self.operand().filter(|it| match function {
            Function::Length => it.is_singular(),
            _ => matches!(it, Operand::Relative(_) | Operand::Absolute(_)),
        })?;
        self.nesting -= 1;
        self.expect(")").map(|()| Operand::Call(function, Box::new(argument)))
    }
}
