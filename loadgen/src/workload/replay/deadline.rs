//! Finds the absolute deadline of a recorded command, and moves it to the time of the replay. PURE.

use std::io::Write;
use std::ops::Range;

/// A deadline after the year 2286 means "never", and shifting it could make it invalid.
const NEVER_MS: u64 = 10_000_000_000_000;

/// Options that are followed by a value which may look like another option.
const COMPARISONS: [&str; 4] = ["IFEQ", "IFNE", "IFDEQ", "IFDNE"];

#[derive(Debug)]
pub struct Deadline {
    /// The argument in the encoded request, with its header.
    place: Range<usize>,
    unit_ms: u64,
    /// How far ahead it was when it was recorded.
    left_ms: u64,
}

impl Deadline {
    /// `name` is in upper case. A deadline that had already passed needs no shift.
    pub fn find(name: &str, arguments: &[&[u8]], recorded_ms: u64) -> Option<Self> {
        let (index, unit_ms) = locate(name, arguments)?;
        let ms = number(arguments.get(index)?)?.checked_mul(unit_ms)?;
        let left_ms = (recorded_ms + 1..NEVER_MS).contains(&ms).then(|| ms - recorded_ms)?;
        let header = |len: usize| format!("*{len}\r\n").len();
        let bulk = |it: &&[u8]| header(it.len()) + it.len() + "\r\n".len();
        let start = header(arguments.len()) + arguments[..index].iter().map(bulk).sum::<usize>();
        Some(Self { place: start..start + bulk(&arguments[index]), unit_ms, left_ms })
    }

    /// Appends the request, with a deadline that is as far from `now_ms` as in the recording.
    pub fn append_shifted(&self, out: &mut Vec<u8>, encoded: &[u8], now_ms: u64) {
        let time = (now_ms + self.left_ms).div_ceil(self.unit_ms).to_string();
        out.extend_from_slice(&encoded[..self.place.start]);
        let _infallible = write!(out, "${}\r\n{time}\r\n", time.len());
        out.extend_from_slice(&encoded[self.place.end..]);
    }
}

/// The index of the deadline, and its unit in milliseconds.
fn locate(name: &str, arguments: &[&[u8]]) -> Option<(usize, u64)> {
    let is = |argument: &[u8], option: &str| argument.eq_ignore_ascii_case(option.as_bytes());
    let mut index = match name {
        "EXPIREAT" | "HEXPIREAT" | "SEXPIREAT" => return Some((2, 1000)),
        "PEXPIREAT" | "HPEXPIREAT" | "SPEXPIREAT" => return Some((2, 1)),
        "RESTORE" => return arguments.iter().skip(4).any(|it| is(it, "ABSTTL")).then_some((2, 1)),
        "GETEX" | "HGETEX" | "HSETEX" | "INCREX" | "SADDEX" => 2,
        "SET" => 3,
        "MSETEX" => 2 + 2 * (number(arguments.get(1)?)? as usize).min(arguments.len()),
        _ => return None,
    };
    loop {
        match *arguments.get(index)? {
            it if is(it, "EXAT") => return Some((index + 1, 1000)),
            it if is(it, "PXAT") => return Some((index + 1, 1)),
            it if is(it, "FIELDS") || is(it, "MEMBERS") => return None,
            it if COMPARISONS.iter().any(|option| is(it, option)) => index += 2,
            _ => index += 1,
        }
    }
}

fn number(argument: &[u8]) -> Option<u64> {
    str::from_utf8(argument).ok()?.parse().ok()
}

#[test]
fn only_a_deadline_in_the_future_is_shifted() {
    fn split(line: &str) -> Vec<&[u8]> {
        line.split(' ').map(str::as_bytes).collect()
    }
    for (recorded, expected) in [
        ("SET k 6000 nx pxat 6000 GET", Some("SET k 6000 nx pxat 100500 GET")),
        ("SET k PXAT IFEQ PXAT EXAT 6", Some("SET k PXAT IFEQ PXAT EXAT 101")),
        ("EXPIREAT k 7 GT", Some("EXPIREAT k 102 GT")),
        ("HPEXPIREAT k 5001 FIELDS 1 f", Some("HPEXPIREAT k 99501 FIELDS 1 f")),
        ("HSETEX k FNX EXAT 6 FIELDS 1 f v", Some("HSETEX k FNX EXAT 101 FIELDS 1 f v")),
        ("MSETEX 1 PXAT 6000 PXAT 6000", Some("MSETEX 1 PXAT 6000 PXAT 100500")),
        ("RESTORE k 6000 payload ABSTTL", Some("RESTORE k 100500 payload ABSTTL")),
        ("RESTORE k 6000 ABSTTL", None),
        ("HSETEX k FIELDS 1 PXAT 6000", None),
        ("MSETEX 18446744073709551615 k v", None),
        ("SET k v PX 6000", None),
        ("SET k v PXAT", None),
        ("PEXPIREAT k 5000", None),
        ("PEXPIREAT k -1", None),
        ("EXPIREAT k 9223372036854775", None),
    ] {
        let name = recorded.split(' ').next().unwrap();
        let shifted = Deadline::find(name, &split(recorded), 5000).map(|deadline| {
            let mut out = Vec::new();
            deadline.append_shifted(&mut out, &mayfly::client::encode(&split(recorded)), 99_500);
            out
        });
        assert_eq!(shifted, expected.map(|it| mayfly::client::encode(&split(it))), "{recorded}");
    }
}
