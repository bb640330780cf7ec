//! `struct`: packs numbers and strings into C structure layouts, and unpacks them.

use mlua::Lua;

use super::call::{Call, RESULTS_MAX, Result, Text, Value, bad_argument, fail, set, set_variadic};
use super::convert;
use crate::sys;

/// The widest integer in bytes.
const INTEGER_BYTES_MAX: i32 = 32;

/// The alignment of `!` without a number, in bytes.
const ALIGNMENT_DEFAULT: i32 = 8;

/// A format string being parsed.
struct Format<'a> {
    rest: &'a [u8],
    is_big_endian: bool,
    alignment: u64,
}

/// One option of a format.
struct Item {
    option: u8,
    size: u64,
}

impl<'a> Format<'a> {
    fn new(text: &'a [u8]) -> Self {
        let end = text.iter().position(|&byte| byte == 0).unwrap_or(text.len());
        sys::lua::count(2 * end);
        Self { rest: &text[..end], is_big_endian: cfg!(target_endian = "big"), alignment: 1 }
    }

    #[inline(always)]
    fn next(&mut self) -> Result<Option<Item>> {
        let Some((&option, rest)) = self.rest.split_first() else { return Ok(None) };
        self.rest = rest;
        let size = match option {
            b'b' | b'B' | b'x' => 1,
            b'h' | b'H' => 2,
            b'f' => 4,
            b'l' | b'L' | b'T' | b'd' => 8,
            b'c' => self.number(1)?,
            b'i' | b'I' => self.integer_size()?,
            _ => 0,
        };
        Ok(Some(Item { option, size: size as u64 }))
    }

    #[inline(always)]
    fn integer_size(&mut self) -> Result<i32> {
        let size = self.number(4)?;
        if size > INTEGER_BYTES_MAX {
            let text = format!("integral size {size} is larger than limit of {INTEGER_BYTES_MAX}");
            return Err(fail(text));
        }
        Ok(size)
    }

    #[inline(always)]
    fn number(&mut self, default: i32) -> Result<i32> {
        let digits = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        if digits == 0 {
            return Ok(default);
        }
        let (digits, rest) = self.rest.split_at(digits);
        self.rest = rest;
        let number = digits.iter().try_fold(0i32, |number, digit| {
            number.checked_mul(10)?.checked_add(i32::from(digit - b'0'))
        });
        number.ok_or_else(|| fail("integral size overflow"))
    }

    /// The padding needed before `item` at this position.
    fn padding(&self, item: &Item, position: u64) -> u64 {
        if self.alignment == 1 || item.size == 0 || item.option == b'c' {
            return 0;
        }
        let size = item.size.min(self.alignment);
        // Sizes that are not powers of 2 are accepted, and get whatever the masks produce.
        (size - (position & (size - 1))) & (size - 1)
    }

    /// Applies an option that produces no value but affects the following ones.
    fn control(&mut self, option: u8) -> Result {
        match option {
            b' ' => {}
            b'>' => self.is_big_endian = true,
            b'<' => self.is_big_endian = false,
            b'!' => {
                let alignment = self.number(ALIGNMENT_DEFAULT)?;
                if alignment <= 0 || alignment & (alignment - 1) != 0 {
                    return Err(fail(format!("alignment {alignment} is not a power of 2")));
                }
                self.alignment = alignment as u64;
            }
            _ => {
                let text = [b"invalid format option '", [option].as_slice(), b"'"].concat();
                return Err(bad_argument(1, text));
            }
        }
        Ok(())
    }
}

fn pack(call: &Call<'_>) -> Result {
    let format = call.string(1)?;
    let mut format = Format::new(format.as_ref());
    let mut out = Vec::with_capacity(64);
    let mut number = 2;
    while let Some(item) = format.next()? {
        let padding = format.padding(&item, out.len() as u64);
        if padding > 0 {
            out.resize(out.len() + padding as usize, 0);
        }
        match item.option {
            b'x' => out.push(0),
            b'b' | b'B' | b'h' | b'H' | b'l' | b'L' | b'T' | b'i' | b'I' => {
                let value = integer_bits(present(call, number)?);
                number += 1;
                push_integer(&mut out, value, item.size as usize, format.is_big_endian);
            }
            b'f' => {
                let bits = float_bits(present(call, number)?);
                number += 1;
                push_integer(&mut out, bits.into(), 4, format.is_big_endian);
            }
            b'd' => {
                let bits = present(call, number)?.to_bits();
                number += 1;
                push_integer(&mut out, bits, 8, format.is_big_endian);
            }
            b's' | b'c' => {
                let text = present_string(call, number)?;
                number += 1;
                push_string(call, &mut out, text.as_ref(), &item, number)?;
            }
            option => format.control(option)?,
        }
    }
    call.spend(6 * number)?;
    call.push_bytes(&out)
}

/// An argument beyond the last one counts as nil.
#[inline(always)]
fn present(call: &Call<'_>, number: usize) -> Result<f64> {
    if number <= call.count() {
        return call.number(number);
    }
    Err(bad_argument(number, "number expected, got nil"))
}

fn present_string<'a>(call: &Call<'a>, number: usize) -> Result<Text<'a>> {
    if number <= call.count() {
        return call.string(number);
    }
    Err(bad_argument(number, "string expected, got nil"))
}

/// Converts a double to a 64-bit integer like C on x86-64, by truncation. An out-of-range number
/// becomes 0 if it is too large, and `1 << 63` otherwise.
fn integer_bits(number: f64) -> u64 {
    const TOP: f64 = 9_223_372_036_854_775_808.0;
    if number >= TOP {
        return if number < 2.0 * TOP { number as u64 } else { 0 };
    }
    convert::to_integer(number) as u64
}

fn push_integer(out: &mut Vec<u8>, value: u64, size: usize, is_big_endian: bool) {
    if (1..=8).contains(&size) {
        // A copy of a fixed size needs no call.
        let value = if is_big_endian { value.swap_bytes() >> (64 - 8 * size) } else { value };
        out.extend_from_slice(&value.to_le_bytes());
        return out.truncate(out.len() - (8 - size));
    }
    let mut bytes = [0; INTEGER_BYTES_MAX as usize];
    bytes[..8].copy_from_slice(&value.to_le_bytes());
    let bytes = &mut bytes[..size];
    if is_big_endian {
        bytes.reverse();
    }
    out.extend_from_slice(bytes);
}

/// `next` is the number of the argument after the string.
fn push_string(
    call: &Call<'_>,
    out: &mut Vec<u8>,
    text: &[u8],
    item: &Item,
    next: usize,
) -> Result {
    let size = if item.size == 0 { text.len() } else { item.size as usize };
    let Some(bytes) = text.get(..size) else {
        return Err(bad_argument(next, "string too short"));
    };
    if out.len() + size > super::meter::text_bytes_max(call) {
        return Err(call.too_long(bad_argument(1, "format result too large")));
    }
    sys::lua::count(size / 8);
    out.extend_from_slice(bytes);
    if item.option == b's' {
        out.push(0);
    }
    Ok(())
}

/// A value read from bytes.
enum Unpacked<'a> {
    Number(f64),
    String(&'a [u8]),
}

/// The results of `unpack`. The last one is held back, because `c0` takes it as its size.
struct Results<'a> {
    call: &'a Call<'a>,
    last: Option<Unpacked<'a>>,
    count: usize,
}

impl<'a> Results<'a> {
    #[inline(always)]
    fn push(&mut self, value: Unpacked<'a>) -> Result {
        self.flush()?;
        self.last = Some(value);
        self.count += 1;
        Ok(())
    }

    #[inline(always)]
    fn flush(&mut self) -> Result {
        match self.last.take() {
            Some(Unpacked::Number(number)) => self.call.push(Value::Number(number)),
            Some(Unpacked::String(text)) => self.call.push_bytes(text),
            None => Ok(()),
        }
    }

    fn pop_size(&mut self) -> Result<u64> {
        let size = match self.last.take() {
            Some(Unpacked::Number(number)) => Some(number),
            Some(Unpacked::String(text)) => {
                self.call.parse_number(self.call.create_string(text)?)?
            }
            None => None,
        };
        let size = size.ok_or_else(|| fail("format 'c0' needs a previous size"))?;
        self.count -= 1;
        Ok(integer_bits(size))
    }
}

fn unpack(call: &Call<'_>) -> Result {
    let format = call.string(1)?;
    let mut format = Format::new(format.as_ref());
    let data = call.string(2)?;
    let data = data.as_ref();
    let offset = call.integer_or(3, 1)? as u64;
    if offset == 0 {
        return Err(bad_argument(3, "offset must be 1 or greater"));
    }
    let mut position = offset - 1;
    let mut results = Results { call, last: None, count: 0 };
    while let Some(item) = format.next()? {
        position = position.wrapping_add(format.padding(&item, position));
        let from = window(data, position, item.size)?;
        if results.count >= RESULTS_MAX {
            return Err(fail("stack overflow (too many results)"));
        }
        let bytes = &from[..item.size as usize];
        let mut taken = item.size;
        match item.option {
            b'x' => {}
            b'b' | b'h' | b'l' | b'i' => {
                results.push(Unpacked::Number(signed(bytes, format.is_big_endian)))?;
            }
            b'B' | b'H' | b'L' | b'T' | b'I' => {
                results.push(Unpacked::Number(unsigned(bytes, format.is_big_endian) as f64))?;
            }
            b'f' => {
                let bits = unsigned(bytes, format.is_big_endian) as u32;
                results.push(Unpacked::Number(f64::from(f32::from_bits(bits))))?;
            }
            b'd' => {
                let bits = unsigned(bytes, format.is_big_endian);
                results.push(Unpacked::Number(f64::from_bits(bits)))?;
            }
            b'c' => {
                if taken == 0 {
                    taken = results.pop_size()?;
                }
                let text = &window(data, position, taken)?[..taken as usize];
                results.push(Unpacked::String(text))?;
            }
            b's' => {
                let Some(end) = memchr::memchr(0, from) else {
                    sys::lua::count(from.len() / 4);
                    return Err(fail("unfinished string in data"));
                };
                results.push(Unpacked::String(&from[..end]))?;
                taken = end as u64 + 1;
            }
            option => format.control(option)?,
        }
        sys::lua::count(taken as usize / 4);
        position = position.wrapping_add(taken);
    }
    call.spend(2 * results.count)?;
    results.flush()?;
    call.push(Value::Number(position.wrapping_add(1) as i64 as f64))
}

/// The data starting at `position`, which must be at least `size` bytes long.
#[inline(always)]
fn window(data: &[u8], position: u64, size: u64) -> Result<&[u8]> {
    let length = data.len() as u64;
    if size > length || position > length - size {
        return Err(bad_argument(2, "data string too short"));
    }
    Ok(&data[position as usize..])
}

/// Only the lowest 8 bytes are used.
fn unsigned(bytes: &[u8], is_big_endian: bool) -> u64 {
    let add = |number: u64, byte: &u8| number << 8 | u64::from(*byte);
    if is_big_endian { bytes.iter().fold(0, add) } else { bytes.iter().rev().fold(0, add) }
}

fn signed(bytes: &[u8], is_big_endian: bool) -> f64 {
    let mut number = unsigned(bytes, is_big_endian);
    // For more than 8 bytes the shift count wraps modulo 64, as it does in hardware.
    let mask = u64::MAX.wrapping_shl((bytes.len() as u32).wrapping_mul(8).wrapping_sub(1));
    if number & mask != 0 {
        number |= mask;
    }
    number as i64 as f64
}

fn size(call: &Call<'_>) -> Result {
    let format = call.string(1)?;
    let mut format = Format::new(format.as_ref());
    let mut total = 0u64;
    while let Some(item) = format.next()? {
        total += format.padding(&item, total);
        match item.option {
            b's' => return Err(bad_argument(1, "option 's' has no fixed size")),
            b'c' if item.size == 0 => {
                return Err(bad_argument(1, "option 'c0' has no fixed size"));
            }
            option if !option.is_ascii_alphanumeric() => format.control(option)?,
            _ => {}
        }
        total += item.size;
    }
    call.push(Value::Number(total as f64))
}

/// Sets the global `struct`.
pub(crate) fn open(lua: &Lua) -> mlua::Result<()> {
    let library = lua.create_table()?;
    set_variadic(lua, &library, "pack", pack)?;
    set(lua, &library, "unpack", unpack)?;
    set(lua, &library, "size", size)?;
    lua.globals().raw_set("struct", library)
}

/// The bits of the nearest `f32`. Rust does not specify what a cast makes of a NaN, so this keeps
/// its sign and the top of its payload, as x86-64 does.
fn float_bits(number: f64) -> u32 {
    let bits = number.to_bits();
    match number.is_nan() {
        true => (bits >> 63 << 31 | 0x7fc0_0000 | bits >> 29 & 0x3f_ffff) as u32,
        false => (number as f32).to_bits(),
    }
}

#[test]
fn a_narrowed_nan_keeps_its_sign_and_payload() {
    let numbers = [0xfff8 << 48, 0x7ff4 << 48, 0x3ff8 << 48].map(f64::from_bits);
    assert_eq!(numbers.map(float_bits), [0xffc0_0000, 0x7fe0_0000, 0x3fc0_0000]);
}
