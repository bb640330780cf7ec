//! The bytecode evaluator: runs short scripts, such as rate limiters and locks, without entering
//! Lua.
//!
//! Every node runs every script. For a short one, entering Lua and creating and collecting KEYS and
//! ARGV takes longer than its commands. So Lua only compiles the script, and this module interprets
//! the bytecode. It supports commands, conditions, arithmetic, string concatenation and lists. The
//! same goes for a function of a frozen library, unless it uses that library's variables.
//!
//! The evaluator either produces the same result as Lua or bails out: on any error, on any
//! unsupported instruction or function, and at its own small limits. The script then restarts in
//! Lua, and the replies of commands that have already run are replayed. Nodes therefore need not
//! take the same path, so the `script-evaluator` setting is per node and needs no level.
//!
//! The evaluator charges for commands as Lua does, but not for its own instructions. That is
//! unobservable: a script that completes here fits twice the kept state's allotment in Lua, the
//! real limit is at least four times that allotment, and a transaction is not charged for the
//! instructions of a script that completes.

mod code;
#[cfg(test)]
mod tests;
mod values;

use smallvec::SmallVec;

use super::direct::CALL;
use crate::base::limits::{SHORTCUT_INSTRUCTIONS_MAX, SHORTCUT_SOURCE_BYTES_MAX};
use crate::engine::base::heap::allocated;
use crate::sys::lua::{Service, Token};
use code::{Code, Entry, Instruction, Operation, REGISTERS};
use values::{Global, Heap, Span, Value, Values};

/// After the evaluator bails out of a script, this many runs go straight to Lua.
const BACKOFF_RUNS: u8 = 15;

/// A script decoded for the evaluator.
pub(crate) struct Program {
    code: Code,
    backoff: u8,
}

/// Working memory, reused by all scripts.
pub(crate) struct Scratch {
    registers: [Value; REGISTERS],
    heap: Heap,
}

impl Default for Scratch {
    fn default() -> Self {
        Self { registers: [Value::Nil; REGISTERS], heap: Heap::default() }
    }
}

impl Program {
    pub(crate) fn of(script: &mlua::Function) -> Option<Self> {
        Code::read(&script.dump(true), Entry::Script).map(|code| Self { code, backoff: 0 })
    }

    /// For a function that a library has registered. Its bytecode stands in for the size of its
    /// source.
    pub(crate) fn of_callback(callback: &mlua::Function) -> Option<Self> {
        let dump = Some(callback.dump(true)).filter(|it| it.len() <= SHORTCUT_SOURCE_BYTES_MAX)?;
        Code::read(&dump, Entry::Callback).map(|code| Self { code, backoff: 0 })
    }

    /// The memory of the program as an item of a half-full map.
    pub(crate) fn footprint(&self) -> usize {
        let Code { instructions, constants, literals, .. } = &self.code;
        let texts: usize = literals.iter().map(|it| allocated(it.text.len())).sum();
        let lists =
            size_of_val(&**instructions) + size_of_val(&**constants) + size_of_val(&**literals);
        2 * (size_of::<Self>() + lists) + texts
    }

    /// Returns whether the script finished and the service accepted its result.
    pub(crate) fn run(
        &mut self,
        Scratch { registers, heap }: &mut Scratch,
        [keys, arguments]: [&[&[u8]]; 2],
        service: &mut impl Service,
    ) -> bool {
        if self.backoff > 0 {
            self.backoff -= 1;
            return false;
        }
        let code = &self.code;
        // Lua's compiler assumes that registers start as nil.
        registers[..code.registers].fill(Value::Nil);
        let lists = [Global::Keys, Global::Arguments].into_iter().take(code.parameters);
        registers.iter_mut().zip(lists).for_each(|(register, it)| *register = Value::Global(it));
        heap.clear();
        let values = Values { literals: &code.literals, keys, arguments, heap };
        let mut machine = Machine { code, registers, values, next: 0, top: 0 };
        let is_done = machine.run(service).is_some_and(|it| machine.values.give(it, service, 0));
        self.backoff = if is_done { 0 } else { BACKOFF_RUNS };
        is_done
    }
}

struct Machine<'a> {
    code: &'a Code,
    registers: &'a mut [Value; REGISTERS],
    values: Values<'a>,
    next: usize,
    /// The register after the last call's result. A count of 0 means all values up to here.
    top: usize,
}

impl Machine<'_> {
    /// Returns the result of the script.
    fn run(&mut self, service: &mut impl Service) -> Option<Value> {
        for _ in 0..SHORTCUT_INSTRUCTIONS_MAX {
            let Instruction { operation, a, b, c } = self.code.instructions[self.next];
            let (a, b, c) = (usize::from(a), usize::from(b), usize::from(c));
            self.next += 1;
            match operation {
                Operation::Return => return Some(if b == 1 { Value::Nil } else { self.at(a) }),
                Operation::Jump => self.next = b,
                Operation::Nil => self.registers[a..=b].fill(Value::Nil),
                Operation::Call => self.call(service, [a, b, c])?,
                Operation::Equal => {
                    let holds = self.values.are_equal(self.at(b), self.at(c))?;
                    self.skip_unless(holds, a);
                }
                Operation::Less | Operation::AtMost => {
                    let (left, right) = (self.at(b).as_number()?, self.at(c).as_number()?);
                    let is_equal = operation == Operation::AtMost && left == right;
                    self.skip_unless(left < right || is_equal, a);
                }
                Operation::Test => _ = self.skip_unless(self.at(a).is_true(), c),
                Operation::TestAndMove => {
                    if !self.skip_unless(self.at(b).is_true(), c) {
                        self.registers[a] = self.at(b);
                    }
                }
                _ => self.registers[a] = self.evaluate(operation, [a, b, c])?,
            }
        }
        None
    }

    /// The value of a register or a constant.
    #[inline(always)]
    fn at(&self, operand: usize) -> Value {
        *self.registers.get(operand).unwrap_or_else(|| &self.code.constants[operand - REGISTERS])
    }

    /// Skips the jump that follows a test, unless the outcome is `wanted`. Returns whether it
    /// skipped.
    fn skip_unless(&mut self, holds: bool, wanted: usize) -> bool {
        let skips = holds != (wanted != 0);
        self.next += usize::from(skips);
        skips
    }

    /// The new value of register `a`.
    #[inline(always)]
    fn evaluate(&mut self, operation: Operation, [a, b, c]: [usize; 3]) -> Option<Value> {
        match operation {
            Operation::Move => Some(self.at(b)),
            Operation::Boolean => {
                self.next += usize::from(c != 0);
                Some(Value::from(b != 0))
            }
            Operation::Global => self.values.index(Value::Global(Global::Environment), self.at(b)),
            Operation::Index => self.values.index(self.at(b), self.at(c)),
            Operation::NewList => Some(Value::List(Span::default())),
            Operation::FillList => {
                let end = if b == 0 { self.top } else { a + 1 + b };
                self.values.heap.list(&self.registers[a + 1..end])
            }
            Operation::Arithmetic(it) => self.values.calculate(it, self.at(b), self.at(c)),
            Operation::Negate => Some(Value::from(-self.values.number(self.at(b))?)),
            Operation::Not => Some(Value::from(!self.at(b).is_true())),
            Operation::Length => Some(Value::from(self.values.length(self.at(b))? as f64)),
            Operation::Join => self.values.join(&self.registers[b..=c]),
            _ => None,
        }
    }

    /// Calls the function in `a` with `b - 1` arguments, expecting `c - 1` results. Every supported
    /// function returns exactly one.
    fn call(&mut self, service: &mut impl Service, [a, b, c]: [usize; 3]) -> Option<()> {
        let Value::Global(function) = self.at(a) else { return None };
        let arguments = &self.registers[a + 1..if b == 0 { self.top } else { a + b }];
        self.registers[a] = if function == Global::Call {
            let mut words = SmallVec::<[Token<'_>; 8]>::new();
            arguments.iter().for_each(|it| words.push(self.values.token(*it)));
            if service.call(CALL, &words, false) {
                return None;
            }
            drop(words);
            self.values.heap.reply(service)?
        } else {
            self.values.call(function, arguments)?
        };
        self.top = a + 1;
        self.registers[self.top..][..c.saturating_sub(2)].fill(Value::Nil);
        Some(())
    }
}
