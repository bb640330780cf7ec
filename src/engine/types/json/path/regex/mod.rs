//! The regular expressions of filters.

mod cost;
mod program;

use std::collections::BTreeMap;

use regex_syntax::ast::parse::ParserBuilder;
use regex_syntax::hir::translate::TranslatorBuilder;
use regex_syntax::hir::{Hir, Look};

use self::program::Program;
use super::select::Found;
use crate::engine::base::error::CommandError;
use crate::engine::types::json::dialect::Dialect;
use crate::engine::types::json::meter::Meter;

const PATTERN_BYTES_MAX: usize = 4 << 10;

/// Bounds the stack that compiling needs.
const NESTING_MAX: u32 = 128;

/// The memory of a cached pattern, in addition to its text and its program.
const ENTRY_BYTES: usize = 512;

/// An ASCII pattern is compiled with the first of these size limits that suffices. Its library does
/// not report the size otherwise, and the time to match a byte is proportional to it.
const ASCII_BYTES: [usize; 4] = [512, 2 << 10, 8 << 10, 32 << 10];

/// The size of such a pattern that takes one step for each byte of text.
const ASCII_BYTES_PER_STEP: usize = 512;

const UNUSABLE: CommandError =
    CommandError::text("ERR regular expression in JSON path is invalid or too large");

/// How a filter applies a pattern.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    /// `=~`
    Operator,
    Search,
    Match,
}

enum Regex {
    Unicode(Program),
    /// With its size limit.
    Ascii(regex_lite::Regex, usize),
    Invalid,
}

/// The patterns that a search has compiled, for each [`Usage`].
#[derive(Default)]
pub(super) struct Patterns([BTreeMap<Box<[u8]>, Regex>; 3]);

impl Patterns {
    pub(crate) fn is_match(
        &mut self,
        (pattern, usage): (&[u8], Usage),
        text: &[u8],
        dialect: Dialect,
        meter: &Meter,
    ) -> Found {
        meter.spend_on_text(pattern.len())?;
        let compiled = &mut self.0[usage as usize];
        if !compiled.contains_key(pattern) {
            let source = str::from_utf8(pattern).ok().filter(|it| it.len() <= PATTERN_BYTES_MAX);
            let regex = match dialect.has_ascii_paths() {
                true => compile_ascii(source.ok_or(UNUSABLE)?, meter)?,
                false => compile(source.ok_or(UNUSABLE)?, usage, dialect, meter)?,
            };
            compiled.insert(pattern.into(), regex);
        }
        match compiled.get_mut(pattern).expect("invariant: just added") {
            Regex::Unicode(program) => {
                meter.spend(text.len() / 64)?;
                Ok(str::from_utf8(text).map_or(Ok(false), |text| program.is_match(text, meter))?)
            }
            Regex::Ascii(regex, bytes) => {
                meter.spend((text.len() + 1) * (*bytes / ASCII_BYTES_PER_STEP))?;
                Ok(str::from_utf8(text).is_ok_and(|text| regex.is_match(text)))
            }
            Regex::Invalid if (usage, dialect) == (Usage::Operator, Dialect::Standard) => {
                Err(UNUSABLE)
            }
            Regex::Invalid => Ok(false),
        }
    }
}

fn compile(
    pattern: &str,
    usage: Usage,
    dialect: Dialect,
    meter: &Meter,
) -> Result<Regex, CommandError> {
    // The functions take I-Regexp (RFC 9485), in which `.` matches neither LF nor CR.
    let is_i_regexp = usage != Usage::Operator && !dialect.is_like_redis();
    let pattern = if is_i_regexp { &without_set_operators(pattern) } else { pattern };
    meter.allocate(ENTRY_BYTES + pattern.len())?;
    cost::charge_parsing(pattern, meter)?;
    let Ok(ast) = ParserBuilder::new().nest_limit(NESTING_MAX).build().parse(pattern) else {
        return Ok(Regex::Invalid);
    };
    cost::charge_classes(&ast, meter)?;
    let mut translator = TranslatorBuilder::new().crlf(is_i_regexp).build();
    let Ok(mut hir) = translator.translate(pattern, &ast) else { return Ok(Regex::Invalid) };
    if usage == Usage::Match {
        hir = Hir::concat(vec![Hir::look(Look::Start), hir, Hir::look(Look::End)]);
    }
    Program::compile(&hir, meter).map(Regex::Unicode)
}

/// I-Regexp takes `&&` and `~~` literally, also in a class.
fn without_set_operators(pattern: &str) -> String {
    let (mut escaped, mut follows_backslash) = (String::new(), false);
    for next in pattern.chars() {
        if matches!(next, '&' | '~') && !follows_backslash {
            escaped.push('\\');
        }
        escaped.push(next);
        follows_backslash = next == '\\' && !follows_backslash;
    }
    escaped
}

fn compile_ascii(pattern: &str, meter: &Meter) -> Result<Regex, CommandError> {
    for bytes in ASCII_BYTES {
        meter.spend(4 * pattern.len() + bytes / 16)?;
        if let Ok(regex) = regex_lite::RegexBuilder::new(pattern).size_limit(bytes).build() {
            // A search stores the positions of all groups for each state.
            let search_bytes = bytes * (1 + regex.captures_len());
            meter.spend(search_bytes / 128)?;
            meter.allocate(2 * (pattern.len() + bytes) + search_bytes)?;
            return Ok(Regex::Ascii(regex, bytes));
        }
    }
    Err(UNUSABLE)
}
