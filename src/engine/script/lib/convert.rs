//! Converts numbers as C does.

use crate::engine::base::number::parse_integer;

/// Truncates to an integer. Out-of-range numbers become `i64::MIN`, as on x86-64.
pub(crate) fn to_integer(number: f64) -> i64 {
    let fits = (-9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0).contains(&number);
    if fits { number as i64 } else { i64::MIN }
}

/// Appends `printf`'s `%.{precision}g`, and returns the units of work that this took.
/// Precondition: the precision is not 0.
#[inline]
pub(crate) fn write_general(out: &mut Vec<u8>, number: f64, precision: usize) -> usize {
    let integer = number as i64;
    // Comparing the bits excludes -0.
    if (integer as f64).to_bits() == number.to_bits() {
        let mut buffer = itoa::Buffer::new();
        let text = buffer.format(integer);
        if text.len() <= precision {
            out.extend_from_slice(text.as_bytes());
            return 2;
        }
    } else if (1e-4..1e14).contains(&number.abs()) {
        // Rounding gives the shortest text that identifies the number, if that fits the precision.
        let mut buffer = ryu::Buffer::new();
        let text = buffer.format_finite(number);
        if text.len() <= precision + 1 && precision <= f64::DIGITS as usize {
            out.extend_from_slice(text.as_bytes());
            return 20;
        }
    }
    write_rounded(out, number, precision)
}

fn write_rounded(out: &mut Vec<u8>, number: f64, precision: usize) -> usize {
    if number.is_sign_negative() {
        out.push(b'-');
    }
    if !number.is_finite() {
        out.extend_from_slice(if number.is_nan() { b"nan" } else { b"inf" });
        return 2;
    }
    let start = out.len();
    out.extend_from_slice(format!("{:.*e}", precision - 1, number.abs()).as_bytes());
    let end = start + precision + usize::from(precision > 1);
    let exponent = parse_integer(&out[end + 1..]).expect("invariant: it follows the `e`");
    // Keep only the digits, and then put the point where it belongs.
    out.remove(start + 1);
    out.truncate(start + precision);
    let is_fixed = (-4..precision as i64).contains(&exponent);
    let shift = if is_fixed { exponent } else { 0 };
    (shift..0).for_each(|_| out.insert(start, b'0'));
    out.insert(start + 1 + shift.max(0) as usize, b'.');
    while out.pop_if(|last| *last == b'0').is_some() {}
    out.pop_if(|last| *last == b'.');
    if !is_fixed {
        out.extend_from_slice(format!("e{exponent:+03}").as_bytes());
    }
    // Exact rounding may need integers as long as the exponent.
    80 + exponent.unsigned_abs() as usize
}
