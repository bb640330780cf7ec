//! A Thompson automaton over characters. Unlike the libraries' matchers it reports its work as it
//! goes, and that does not depend on the CPU or on a cache.

use std::mem;

use regex_syntax::hir::{Class, ClassUnicodeRange, Hir, HirKind, Look, Repetition};

use super::UNUSABLE;
use crate::engine::base::error::CommandError;
use crate::engine::types::json::meter::{Limit, Meter};

const STATES_MAX: usize = 10_000;

/// More than a state takes, with its share of the lists of a search.
const STATE_BYTES: usize = 160;
const RANGE_BYTES: usize = 8;

const VISITS_PER_STEP: usize = 4;

/// The position of a state.
type Id = usize;

enum State {
    Accept,
    Char(char, Id),
    Class(Box<[ClassUnicodeRange]>, Id),
    Look(Look, Id),
    Either(Id, Id),
}

pub(super) struct Program {
    states: Vec<State>,
    start: Id,
    is_anchored: bool,
    /// The last round in which each state was visited. There is a round for each character.
    visited: Vec<u64>,
    round: u64,
}

impl Program {
    pub(crate) fn compile(hir: &Hir, meter: &Meter) -> Result<Self, CommandError> {
        let mut compiler = Compiler { states: vec![State::Accept], meter };
        let (start, states) = (compiler.compile(hir, 0)?, compiler.states);
        let is_anchored = hir.properties().look_set_prefix().contains(Look::Start);
        Ok(Self { visited: vec![0; states.len()], states, start, is_anchored, round: 0 })
    }

    pub(crate) fn is_match(&mut self, text: &str, meter: &Meter) -> Result<bool, Limit> {
        let (mut active, mut advanced) = (vec![self.start], Vec::new());
        let (mut chars, mut before) = (text.chars(), None);
        loop {
            let (after, mut visits, mut is_accepted) = (chars.next(), 0, false);
            self.round += 1;
            while let Some(id) = active.pop() {
                visits += 1;
                if mem::replace(&mut self.visited[id], self.round) == self.round {
                    continue;
                }
                match &self.states[id] {
                    State::Accept => is_accepted = true,
                    State::Char(wanted, next) if after == Some(*wanted) => advanced.push(*next),
                    State::Class(ranges, next) if after.is_some_and(|it| contains(ranges, it)) => {
                        advanced.push(*next);
                    }
                    State::Look(look, next) if holds(*look, before, after) => active.push(*next),
                    State::Either(one, other) => active.extend([one, other]),
                    _ => {}
                }
            }
            meter.spend(1 + visits / VISITS_PER_STEP)?;
            if !self.is_anchored {
                advanced.push(self.start);
            }
            if is_accepted || after.is_none() || advanced.is_empty() {
                return Ok(is_accepted);
            }
            (active, advanced, before) = (advanced, active, after);
        }
    }
}

fn contains(ranges: &[ClassUnicodeRange], wanted: char) -> bool {
    let range = ranges.get(ranges.partition_point(|it| it.end() < wanted));
    range.is_some_and(|it| it.start() <= wanted)
}

/// Whether an assertion holds between two characters.
fn holds(look: Look, before: Option<char>, after: Option<char>) -> bool {
    let word = |it: Option<char>| it.is_some_and(regex_syntax::is_word_character);
    let ascii = |it: Option<char>| word(it.filter(char::is_ascii));
    let is_in_crlf = (before, after) == (Some('\r'), Some('\n'));
    match look {
        Look::Start => before.is_none(),
        Look::End => after.is_none(),
        Look::StartLF => matches!(before, None | Some('\n')),
        Look::EndLF => matches!(after, None | Some('\n')),
        Look::StartCRLF => matches!(before, None | Some('\n' | '\r')) && !is_in_crlf,
        Look::EndCRLF => matches!(after, None | Some('\n' | '\r')) && !is_in_crlf,
        Look::WordAscii => ascii(before) != ascii(after),
        Look::WordAsciiNegate => ascii(before) == ascii(after),
        Look::WordStartAscii => !ascii(before) && ascii(after),
        Look::WordEndAscii => ascii(before) && !ascii(after),
        Look::WordStartHalfAscii => !ascii(before),
        Look::WordEndHalfAscii => !ascii(after),
        Look::WordUnicode => word(before) != word(after),
        Look::WordUnicodeNegate => word(before) == word(after),
        Look::WordStartUnicode => !word(before) && word(after),
        Look::WordEndUnicode => word(before) && !word(after),
        Look::WordStartHalfUnicode => !word(before),
        Look::WordEndHalfUnicode => !word(after),
    }
}

/// Works backwards, so that each state's successor exists already.
struct Compiler<'a> {
    states: Vec<State>,
    meter: &'a Meter,
}

impl Compiler<'_> {
    fn add(&mut self, state: State) -> Result<Id, CommandError> {
        if self.states.len() == STATES_MAX {
            return Err(UNUSABLE);
        }
        let ranges = if let State::Class(ranges, _) = &state { ranges.len() } else { 0 };
        self.meter.spend(1 + ranges / 16)?;
        self.meter.allocate(STATE_BYTES + ranges * RANGE_BYTES)?;
        self.states.push(state);
        Ok(self.states.len() - 1)
    }

    /// Returns the state that matches `hir` and continues at `next`.
    fn compile(&mut self, hir: &Hir, next: Id) -> Result<Id, CommandError> {
        self.meter.spend(1)?;
        match hir.kind() {
            HirKind::Empty => Ok(next),
            HirKind::Literal(literal) => {
                let mut chars = str::from_utf8(&literal.0).map_err(|_| UNUSABLE)?.chars();
                chars.try_rfold(next, |next, it| self.add(State::Char(it, next)))
            }
            HirKind::Class(Class::Unicode(it)) => self.add(State::Class(it.ranges().into(), next)),
            HirKind::Class(Class::Bytes(it)) => {
                self.add(State::Class(it.to_unicode_class().ok_or(UNUSABLE)?.ranges().into(), next))
            }
            HirKind::Look(look) => self.add(State::Look(*look, next)),
            HirKind::Capture(group) => self.compile(&group.sub, next),
            HirKind::Concat(all) => all.iter().try_rfold(next, |next, it| self.compile(it, next)),
            HirKind::Alternation(any) => {
                any[1..].iter().try_fold(self.compile(&any[0], next)?, |others, it| {
                    let one = self.compile(it, next)?;
                    self.add(State::Either(one, others))
                })
            }
            HirKind::Repetition(repetition) => self.repeat(repetition, next),
        }
    }

    fn repeat(&mut self, repetition: &Repetition, next: Id) -> Result<Id, CommandError> {
        let Repetition { min, max, ref sub, .. } = *repetition;
        let (tail, required) = if let Some(max) = max {
            let tail = (min..max).try_fold(next, |rest, _| {
                let body = self.compile(sub, rest)?;
                self.add(State::Either(body, next))
            })?;
            (tail, min)
        } else {
            let choice = self.add(State::Either(next, next))?;
            let body = self.compile(sub, choice)?;
            self.states[choice] = State::Either(body, next);
            if min == 0 { (choice, 0) } else { (body, min - 1) }
        };
        (0..required).try_fold(tail, |rest, _| self.compile(sub, rest))
    }
}
