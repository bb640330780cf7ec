//! Random JSON values and paths for the grammar, and what the tables of differences need to know
//! about the JSON commands.
//!
//! RedisJSON stores an array in a typed form if its first element is a number, and some commands
//! then round or fail. So only the keys `numbers1` to `numbers3` get such arrays.
//!
//! The paths are those on which RedisJSON 8.8 and RFC 9535 agree.

use super::wire::Value;
use crate::rng::Rng;

const NAMES: [&str; 12] = ["a", "a", "a", "b", "b", "b", "c", "d", "1", "10", "e f", "é"];

#[rustfmt::skip]
const NUMBERS: [&str; 22] = [
    "0", "1", "1", "2", "3", "-1", "95", "96", "-129", "70000", "4611686018427387904", "0.5", "1.0",
    "2.7", "-0.1", "0.0", "-0", "1e30", "1E-7", "1.5e300", "18446744073709551615", "123456.789",
];

#[rustfmt::skip]
const OTHERS: [&str; 14] = [
    "null", "null", "true", "true", "false", "false", r#""""#, r#""a""#, r#""a""#, r#""b""#,
    r#""abc""#, r#""é\u00e9\ud83d\ude00""#, r#""\"\\\/\b\f\n\r\t\u0001\u007f""#, r#" "x y" "#,
];

const INVALID: [&str; 8] = ["", "{", "[1,]", "'a'", "1 2", r#""\ud800""#, "1e999", r#"{"a"}"#];

const OPERATORS: [&str; 9] = ["==", "==", "!=", "<", "<=", ">", ">=", " == ", " > "];

const LITERALS: [&str; 11] =
    ["0", "1", "2", "1.0", "-0.1", "2.7", "'a'", "\"b\"", "true", "false", "null"];

const PATTERNS: [&str; 6] = ["'a'", "'^a.c$'", "\"(?i)B|x\"", "'[a-c]+'", "''", "1"];

#[rustfmt::skip]
const ODD_PATHS: [&str; 18] = [
    "", "$.", "$..", "$[", "$[]", "$.a.", "$a", "$$", "..", "$...a", "$[01]", "*", "$[?()]",
    "$. a [ 0 ]", "$.[0]", " a", "[0]", "$[99999999999999999999]",
];

fn one_of(rng: &mut Rng, from: &[&str]) -> String {
    (*rng.pick(from).expect("no pool is empty")).to_owned()
}

fn list(rng: &mut Rng, count: u64, mut item: impl FnMut(&mut Rng, u64) -> String) -> String {
    (0..count).map(|at| item(rng, at)).collect::<Vec<_>>().join(",")
}

fn value(rng: &mut Rng, depth: u32) -> String {
    if rng.once_in(3) { one_of(rng, &NUMBERS) } else { no_number(rng, depth) }
}

fn no_number(rng: &mut Rng, depth: u32) -> String {
    if depth == 0 || rng.once_in(2) { one_of(rng, &OTHERS) } else { container(rng, depth) }
}

/// Now and then it is too large to be packed.
fn container(rng: &mut Rng, depth: u32) -> String {
    let is_large = rng.once_in(60);
    let (count, depth) = if is_large { (rng.below(400), 0) } else { (rng.below(5), depth - 1) };
    if rng.below(5) < 2 {
        let element = |rng: &mut Rng, at| if at == 0 { no_number } else { value }(rng, depth);
        return format!("[{}]", list(rng, count, element));
    }
    let member = |rng: &mut Rng, at| {
        let name = if at < 5 { one_of(rng, &NAMES) } else { format!("m{}", rng.below(900)) };
        format!("\"{name}\":{}", value(rng, depth))
    };
    format!("{{{}}}", list(rng, count, member))
}

fn position(rng: &mut Rng) -> String {
    one_of(rng, &["0", "0", "0", "1", "1", "2", "3", "-1", "-1", "-2", "-9", "100"])
}

/// Never before the start of an array that has elements.
fn index(rng: &mut Rng) -> String {
    one_of(rng, &["0", "0", "0", "1", "1", "2", "3", "-1", "-1", "100"])
}

fn definite_segment(rng: &mut Rng) -> String {
    match rng.below(10) {
        0..6 => format!(".{}", one_of(rng, &NAMES[..10])),
        6 => format!("['{}']", one_of(rng, &NAMES)),
        _ => format!("[{}]", index(rng)),
    }
}

fn segment(rng: &mut Rng, depth: u32) -> String {
    let bound = |rng: &mut Rng| if rng.once_in(3) { String::new() } else { position(rng) };
    match rng.below(16) {
        0 | 1 => one_of(rng, &[".*", ".*", "[*]"]),
        2..5 => format!("..{}", one_of(rng, &["a", "a", "b", "b", "c", "*", "[0]", "['a','b']"])),
        5 => format!("[{}]", list(rng, 2, |rng, _| index(rng))),
        6 => format!("[{}]", list(rng, 3, |rng, _| format!("\"{}\"", one_of(rng, &NAMES)))),
        7 => format!("[{}:{}{}]", bound(rng), bound(rng), one_of(rng, &["", "", ":", ":2"])),
        8 | 9 if depth > 0 => {
            format!("{}[?({})]", one_of(rng, &["", "", ".."]), filter(rng, depth - 1))
        }
        _ => definite_segment(rng),
    }
}

fn filter(rng: &mut Rng, depth: u32) -> String {
    let operand = |rng: &mut Rng| match rng.below(8) {
        0..3 => "@".to_owned(),
        // Only an outermost filter has depth left.
        3 if depth > 0 => format!("${}", segment(rng, depth)),
        _ => format!("@{}", segment(rng, depth)),
    };
    let (literal, equality) = (one_of(rng, &LITERALS), one_of(rng, &OPERATORS[..3]));
    let is_boolean = matches!(&*literal, "true" | "false");
    let operator = if is_boolean { equality.clone() } else { one_of(rng, &OPERATORS) };
    match rng.below(12) {
        0 => operand(rng),
        1 => format!("{} =~ {}", operand(rng), one_of(rng, &PATTERNS)),
        2 => operand(rng) + &equality + &one_of(rng, &["@", "@.*"]),
        3 => literal + &operator + &operand(rng),
        4 | 5 => filter(rng, 0) + &one_of(rng, &["&&", " || "]) + &filter(rng, 0),
        6 => format!("({})", filter(rng, 0)),
        _ => operand(rng) + &operator + &literal,
    }
}

fn path(rng: &mut Rng, segment: fn(&mut Rng) -> String) -> String {
    if rng.once_in(50) {
        return one_of(rng, &ODD_PATHS);
    }
    let count = *rng.pick(&[0, 1, 1, 1, 1, 1, 2, 2, 3]).expect("not empty");
    let segments: String = (0..count).map(|_| segment(rng)).collect();
    match rng.below(8) {
        0 | 1 if count == 0 => ".".to_owned(),
        0 => segments,
        1 => segments.strip_prefix('.').unwrap_or(&segments).to_owned(),
        _ => format!("${segments}"),
    }
}

fn number_array(rng: &mut Rng) -> String {
    let from: &[&str] = match rng.below(3) {
        0 => &["0", "1", "2", "-3", "200", "70000"],
        1 => &["0.5", "1.5", "-2.0", "0.1"],
        _ => &["1", "2", "2.5", "0.1"],
    };
    let count = if rng.once_in(8) { rng.below(2000) } else { rng.below(8) };
    format!("[{}]", list(rng, count, |rng, _| one_of(rng, from)))
}

/// An argument from the named pool.
pub fn word(rng: &mut Rng, pool: &str) -> String {
    match pool {
        "json" | "document" | "element" if rng.once_in(40) => one_of(rng, &INVALID),
        "json" => value(rng, 2),
        "document" => container(rng, 3),
        "element" => no_number(rng, 2),
        "suffix" => one_of(rng, &OTHERS[5..]),
        "path" => path(rng, |rng| segment(rng, 2)),
        "onepath" => path(rng, definite_segment),
        "position" => position(rng),
        "operand" => one_of(rng, &["1", "2", "-3", "0", "0.1", "-2.5", "1e3", "x", "true"]),
        "factor" => one_of(rng, &["2", "-1", "0", "1.5", "3000000000", "1e200", "\"2\""]),
        "exponent" => one_of(rng, &EXPONENTS),
        "numbers" => format!("numbers{}", 1 + rng.below(3)),
        "numberarray" => number_array(rng),
        "blank" => one_of(rng, &["", " ", "\t", "\n", "--"]),
        _ => panic!("the grammar names a pool '{pool}' that there is not"),
    }
}

/// Those for which all libraries give the same power.
const EXPONENTS: [&str; 5] = ["0", "1", "2", "-1", "0.5"];

fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

fn number(word: &[u8]) -> Option<f64> {
    str::from_utf8(word).ok()?.trim().parse().ok().filter(|it: &f64| it.is_finite())
}

fn has_several_matches(path: &[u8]) -> bool {
    path.iter().any(|byte| b"*,:?".contains(byte)) || path.windows(2).any(|it| it == b"..")
}

/// Whether the command could make a typed array under another key, or misbehave in one.
pub fn needs_typed_arrays(words: &[Vec<u8>]) -> bool {
    let number_at = |at: usize| words.get(at).and_then(|word| number(word));
    if words.get(1).is_some_and(|key| key.starts_with(b"numbers")) {
        let is_small = |it: f64| it.fract() == 0.0 && it.abs() <= 10.0;
        return match &*words[0].to_ascii_uppercase() {
            b"JSON.NUMINCRBY" => number_at(3).is_some_and(|it| !is_small(it)),
            // RedisJSON crashes if the array is empty.
            b"JSON.ARRAPPEND" | b"JSON.ARRINSERT" => {
                (3..words.len()).any(|at| number_at(at).is_none())
            }
            _ => false,
        };
    }
    let starts_with_number = |it: &[u8]| matches!(it, [b'[', b'-' | b'0'..=b'9']);
    let is_typed = |word: &Vec<u8>| word.windows(2).take(1).any(starts_with_number);
    let adds_number = match &words[0] {
        name if is(name, "JSON.ARRAPPEND") => number_at(3).is_some(),
        name if is(name, "JSON.ARRINSERT") => number_at(4).is_some(),
        _ => false,
    };
    adds_number || words.iter().skip(3).any(is_typed)
}

/// Whether RedisJSON could fail after it has changed some of the selected values.
pub fn may_fail_halfway(words: &[Vec<u8>]) -> bool {
    let word = |at: usize| words.get(at).map_or(&[][..], Vec::as_slice);
    let is_extreme = |it: &Vec<u8>| number(it).is_some_and(|it| (9e18..1e19).contains(&it.abs()));
    let is_general = has_several_matches(word(2));
    match &*word(0).to_ascii_uppercase() {
        b"JSON.CLEAR" => word(2).windows(2).any(|it| it == b".."),
        b"JSON.ARRINSERT" => is_general && word(3) != b"0",
        b"JSON.NUMMULTBY" | b"JSON.NUMPOWBY" if is_general => !matches!(word(3), b"0" | b"1"),
        // A later increment could overflow.
        _ => words.iter().any(is_extreme),
    }
}

/// How many descendant segments the command's path has.
pub fn scans(words: &[Vec<u8>]) -> usize {
    words.get(2).map_or(0, |path| path.windows(2).filter(|it| it == b"..").count())
}

pub fn may_select_twice(words: &[Vec<u8>]) -> bool {
    scans(words) > 1 || words.get(2).is_some_and(|path| path.contains(&b','))
}

/// Whether a triple of JSON.MSET may have nowhere to go, or depend on an earlier one.
pub fn may_skip_a_triple(words: &[Vec<u8>]) -> bool {
    let triples: Vec<_> = words[1..].chunks_exact(3).collect();
    triples.iter().enumerate().any(|(at, triple)| {
        let is_repeated = triples[..at].iter().any(|earlier| earlier[0] == triple[0]);
        let is_wildcard = triple[1].starts_with(b"$.*");
        triple[1] != b"$" && (is_repeated || !is_wildcard)
    })
}

/// Whether an argument that was not generated as a path may be one in RFC 9535 only.
pub fn may_be_a_standard_path(words: &[Vec<u8>]) -> bool {
    let texts = words.iter().skip(2).filter_map(|word| str::from_utf8(word).ok());
    let mut unquoted = texts.filter(|it| !it.contains(['"', '\'']) && !it.trim().is_empty());
    unquoted.any(|it| !it.is_ascii() || it.contains(['\t', '\n', '\r']))
}

pub fn has_rare_exponent(words: &[Vec<u8>]) -> bool {
    words
        .get(3)
        .is_some_and(|it| number(it).is_some() && !EXPONENTS.iter().any(|known| is(it, known)))
}

/// Whether the errors differ only in their code, or ours is the one that other types have.
pub fn is_same_error(redis: &Value, mayfly: &Value) -> bool {
    let theirs = redis.text();
    let ours = match theirs.as_str() {
        "Existing key has wrong Redis type" => {
            "WRONGTYPE Operation against a key holding the wrong kind of value".to_owned()
        }
        "Couldn't parse as integer" => "ERR value is not an integer or out of range".to_owned(),
        text => format!("ERR {}", text.trim_start_matches("Err ")),
    };
    redis.is_error() && mayfly.is_error_of(&ours)
}

/// Whether the replies are equal but for the order of map entries, at any depth.
pub fn is_same_but_for_maps(redis: &Value, mayfly: &Value) -> bool {
    fn sorted(value: &Value) -> Value {
        let Value::Many(kind, values) = value else { return value.clone() };
        let values: Vec<Value> = values.iter().map(sorted).collect();
        let mut entries: Vec<_> =
            values.chunks(if *kind == b'%' { 2 } else { usize::MAX }).collect();
        entries.sort();
        Value::Many(*kind, entries.concat())
    }
    super::differences::same_doubles(&sorted(redis), &sorted(mayfly))
}

/// Whether two texts have the same bytes in any order.
pub fn is_permutation(redis: &Value, mayfly: &Value) -> bool {
    let sorted = |value: &Value| {
        let mut bytes = value.bytes().to_vec();
        bytes.sort_unstable();
        bytes
    };
    redis.bytes().starts_with(b"{") && sorted(redis) == sorted(mayfly)
}
