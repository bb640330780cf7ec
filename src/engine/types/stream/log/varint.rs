//! The numbers and strings of a block. A number has seven bits per byte, least significant first,
//! with the high bit as continuation flag. A string follows its length.

#[inline(always)]
pub(crate) fn push_string(bytes: &mut Vec<u8>, string: &[u8]) {
    push_number(bytes, string.len() as u64);
    bytes.extend_from_slice(string);
}

#[inline]
pub(crate) fn string_size(string: &[u8]) -> usize {
    number_size(string.len() as u64) + string.len()
}

#[inline(always)]
pub(crate) fn take_string<'a>(bytes: &mut &'a [u8]) -> &'a [u8] {
    let len = take_number(bytes) as usize;
    let (string, rest) = bytes.split_at(len);
    *bytes = rest;
    string
}

#[inline(always)]
pub(crate) fn push_number(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

#[inline]
pub(crate) fn number_size(number: u64) -> usize {
    if number < 0x80 { 1 } else { number.ilog2() as usize / 7 + 1 }
}

#[inline(always)]
pub(crate) fn take_number(bytes: &mut &[u8]) -> u64 {
    let mut next = || *bytes.split_off_first().expect("invariant: entries are whole");
    let mut byte = next();
    let (mut number, mut shift) = (u64::from(byte & 0x7f), 0);
    while byte >= 0x80 {
        (byte, shift) = (next(), shift + 7);
        number |= u64::from(byte & 0x7f) << shift;
    }
    number
}

/// Like [`take_number`], for untrusted input. It accepts only what [`push_number`] writes.
#[inline(always)]
pub(crate) fn check_number(bytes: &mut &[u8]) -> Option<u64> {
    let first = *bytes.split_off_first()?;
    if first < 0x80 {
        return Some(first.into());
    }
    let mut number = u64::from(first & 0x7f);
    for shift in (7..u64::BITS).step_by(7) {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return (byte != 0 && number >> shift == u64::from(byte)).then_some(number);
        }
    }
    None
}

/// Skips a string of untrusted input.
#[inline(always)]
pub(crate) fn check_string(bytes: &mut &[u8]) -> Option<()> {
    let len = check_number(bytes)?;
    bytes.split_off(..len as usize).map(drop)
}
