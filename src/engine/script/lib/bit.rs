//! `bit`: operations on 32-bit integers, compatible with Lua BitOp 1.

use mlua::Lua;

use super::call::{Call, Result, Value, set, set_variadic};

/// 1.5 * 2^52. Adding it to an integer of up to 51 bits leaves that integer in the low bits of the
/// mantissa.
const ROUNDING: f64 = 6_755_399_441_055_744.0;

/// The number rounded to an integer, half to even, modulo 2^32.
fn bits(number: f64) -> u32 {
    (number + ROUNDING).to_bits() as u32
}

#[inline(always)]
fn argument(call: &Call<'_>, number: usize) -> Result<u32> {
    call.number(number).map(bits)
}

#[inline(always)]
fn push(call: &Call<'_>, bits: u32) -> Result {
    call.push(Value::Number(f64::from(bits as i32)))
}

fn fold(call: &Call<'_>, operation: fn(u32, u32) -> u32) -> Result {
    let (mut all, count) = (argument(call, 1)?, call.count());
    // If several arguments are not numbers, the last one is reported.
    for number in (2..count + 1).rev() {
        all = operation(all, argument(call, number)?);
    }
    push(call, all)
}

fn shift(call: &Call<'_>, operation: fn(u32, u32) -> u32) -> Result {
    let value = argument(call, 1)?;
    let distance = argument(call, 2)? & 31;
    push(call, operation(value, distance))
}

fn hexadecimal(call: &Call<'_>) -> Result {
    let value = argument(call, 1)?;
    let digits = if call.value(2).is_nil() { 8 } else { argument(call, 2)? as i32 };
    let width = digits.unsigned_abs().min(8) as usize;
    let alphabet = if digits < 0 { b"0123456789ABCDEF" } else { b"0123456789abcdef" };
    let all: [u8; 8] = std::array::from_fn(|at| alphabet[(value >> (28 - 4 * at)) as usize & 15]);
    call.push_bytes(&all[8 - width..])
}

/// A function of two numbers with its name.
type Binary = (&'static str, fn(u32, u32) -> u32);

/// A function of one number with its name.
type Unary = (&'static str, fn(u32) -> u32);

/// Sets the global `bit`.
pub(crate) fn open(lua: &Lua) -> mlua::Result<()> {
    let library = lua.create_table()?;
    let folds: [Binary; 3] =
        [("band", |a, b| a & b), ("bor", |a, b| a | b), ("bxor", |a, b| a ^ b)];
    for (name, operation) in folds {
        set_variadic(lua, &library, name, move |call| fold(call, operation))?;
    }
    let shifts: [Binary; 5] = [
        ("lshift", |value, distance| value << distance),
        ("rshift", |value, distance| value >> distance),
        ("arshift", |value, distance| ((value as i32) >> distance) as u32),
        ("rol", u32::rotate_left),
        ("ror", u32::rotate_right),
    ];
    for (name, operation) in shifts {
        set(lua, &library, name, move |call| shift(call, operation))?;
    }
    let units: [Unary; 3] =
        [("tobit", |value| value), ("bnot", |value| !value), ("bswap", u32::swap_bytes)];
    for (name, operation) in units {
        set(lua, &library, name, move |call| push(call, operation(argument(call, 1)?)))?;
    }
    set(lua, &library, "tohex", hexadecimal)?;
    lua.globals().raw_set("bit", library)
}
