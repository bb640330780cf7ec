//! Decodes the main function of a script, or a callback of a library, from Lua 5.1 bytecode.

use super::values::{Global, Value};

/// The instructions that the evaluator supports. `Other` falls back to Lua.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Move,
    Boolean,
    Nil,
    Global,
    Index,
    NewList,
    FillList,
    Arithmetic(Arithmetic),
    Negate,
    Not,
    Length,
    Join,
    Jump,
    Equal,
    Less,
    AtMost,
    Test,
    TestAndMove,
    Call,
    Return,
    Other,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arithmetic {
    Sum,
    Difference,
    Product,
    Quotient,
    Remainder,
}

/// The operands use Lua's names. For a jump, `b` is the target.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Instruction {
    pub(crate) operation: Operation,
    pub(crate) a: u8,
    pub(crate) b: u16,
    pub(crate) c: u16,
}

/// Operands below this are registers, and the rest are constants.
pub(crate) const REGISTERS: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Code {
    pub(crate) instructions: Vec<Instruction>,
    pub(crate) constants: Vec<Value>,
    /// The string constants.
    pub(crate) literals: Vec<Literal>,
    pub(crate) registers: usize,
    pub(crate) parameters: usize,
}

/// How a function gets its keys and arguments.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Entry {
    /// As the globals KEYS and ARGV.
    Script,
    /// As its first two parameters.
    Callback,
}

#[derive(Debug)]
pub(crate) struct Literal {
    pub(crate) text: Box<[u8]>,
    /// Caches [`Global::named`] for this string.
    pub(crate) names: Option<(Global, Global)>,
}

/// The standard Lua 5.1 bytecode header for a 64-bit little-endian machine.
const HEADER: &[u8] = b"\x1bLua\x51\x00\x01\x04\x08\x04\x08\x00";

impl Code {
    /// Returns `None` for any other format.
    pub(crate) fn read(dump: &[u8], entry: Entry) -> Option<Self> {
        let mut reader = Reader(dump.strip_prefix(HEADER)?);
        let _source = reader.text()?;
        // These follow the first and last line, and the number of upvalues.
        let [.., parameters, is_variadic, registers] = reader.bytes::<12>()?;
        // Lua would give it the local variable `arg`.
        if entry == Entry::Callback && is_variadic != 0 {
            return None;
        }
        let (registers, parameters) = (registers.into(), parameters.into());
        let mut code = Self { registers, parameters, ..Self::default() };
        for at in 0..reader.word()? {
            code.instructions.push(decode(reader.word()?, at)?);
        }
        for _ in 0..reader.word()? {
            code.constants.push(match reader.bytes()? {
                [0] => Value::Nil,
                [1] => Value::from(reader.bytes()? != [0]),
                [3] => Value::from(f64::from_le_bytes(reader.bytes()?)),
                [4] => {
                    let text = reader.text()?;
                    let names = Global::named(text).filter(|(_, it)| {
                        entry == Entry::Script || !matches!(it, Global::Keys | Global::Arguments)
                    });
                    code.literals.push(Literal { text: text.into(), names });
                    Value::Literal(code.literals.len() - 1)
                }
                _ => return None,
            });
        }
        Some(code)
    }
}

/// The opcodes and layout are those of `lopcodes.h` in Lua 5.1.
fn decode(word: u32, at: u32) -> Option<Instruction> {
    const JUMP_BIAS: u32 = (1 << 17) - 1;
    let (b, c, long) = (word >> 23, word >> 14 & 0x1ff, word >> 14);
    let (operation, b) = match word & 0x3f {
        0 => (Operation::Move, b),
        1 => (Operation::Move, long + REGISTERS as u32),
        2 => (Operation::Boolean, b),
        3 => (Operation::Nil, b),
        5 => (Operation::Global, long + REGISTERS as u32),
        6 => (Operation::Index, b),
        10 => (Operation::NewList, b),
        12 => (Operation::Arithmetic(Arithmetic::Sum), b),
        13 => (Operation::Arithmetic(Arithmetic::Difference), b),
        14 => (Operation::Arithmetic(Arithmetic::Product), b),
        15 => (Operation::Arithmetic(Arithmetic::Quotient), b),
        16 => (Operation::Arithmetic(Arithmetic::Remainder), b),
        18 => (Operation::Negate, b),
        19 => (Operation::Not, b),
        20 => (Operation::Length, b),
        21 => (Operation::Join, b),
        22 => (Operation::Jump, (at + 1 + long).checked_sub(JUMP_BIAS)?),
        23 => (Operation::Equal, b),
        24 => (Operation::Less, b),
        25 => (Operation::AtMost, b),
        26 => (Operation::Test, b),
        27 => (Operation::TestAndMove, b),
        // A tail call is always followed by a return of all its results.
        28 | 29 => (Operation::Call, b),
        30 => (Operation::Return, b),
        // Lists of more than 50 values are filled in several batches, which is not supported.
        34 if c == 1 => (Operation::FillList, b),
        _ => (Operation::Other, b),
    };
    Some(Instruction { operation, a: (word >> 6) as u8, b: b.try_into().ok()?, c: c as u16 })
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn bytes<const COUNT: usize>(&mut self) -> Option<[u8; COUNT]> {
        self.0.split_off(..COUNT)?.try_into().ok()
    }

    fn word(&mut self) -> Option<u32> {
        self.bytes().map(u32::from_le_bytes)
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let len = usize::try_from(u64::from_le_bytes(self.bytes()?)).ok()?;
        self.0.split_off(..len)?.strip_suffix(b"\0")
    }
}
