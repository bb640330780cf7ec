//! Reads `calls.txt`, which the engine's conformance test generates from the command table.
//!
//! Each paragraph starts with a fixture, whose commands with `{}` run once for each element. Each
//! other line has the setup of a call, and then the call. `@` marks a key, and `%20` is a space.

use std::collections::BTreeSet;

use mayfly::client::encode;

/// Stands for the DUMP of the fixture.
pub const DUMP: &str = "<dump>";

pub struct Row {
    fixture: &'static str,
    setup: &'static str,
    pub call: &'static str,
}

pub fn all() -> impl Iterator<Item = Row> {
    include_str!("calls.txt").split("\n\n").flat_map(|paragraph| {
        let (fixture, calls) = paragraph.split_once('\n').unwrap_or_default();
        calls.lines().map(move |line| {
            let (setup, call) = line.rsplit_once(" | ").unwrap_or(("", line));
            Row { fixture, setup, call }
        })
    })
}

impl Row {
    pub fn name(&self) -> String {
        let names = self.fixture.split(" | ").filter_map(|line| line.split(' ').next());
        let filler = Vec::from_iter(names).join(", ");
        format!("{:.44} (after {filler:.30})", self.call.replace('@', ""))
    }

    pub fn has_size(&self) -> bool {
        self.fixture.contains("{}")
    }

    /// The commands that create the keys with the prefix 0.
    pub fn fill(&self, size: u32) -> Vec<Vec<u8>> {
        let lines = self.fixture.split(" | ").chain(self.setup.split_terminator(" | "));
        let requests = lines.flat_map(|line| {
            let numbers = 1..=if line.contains("{}") { size } else { 1 };
            numbers.map(move |number| request(&line.replace("{}", &number.to_string()), 0, b""))
        });
        requests.collect()
    }

    /// The commands that copy those keys to the prefixes from 1 to `count`.
    pub fn copies(&self, count: u32) -> Vec<Vec<u8>> {
        let arguments = self.fixture.split(' ').chain(self.setup.split(' '));
        let keys = BTreeSet::from_iter(arguments.filter_map(|it| it.strip_prefix('@')));
        let lines = keys.into_iter().map(|key| format!("COPY 0:{key} @{key}"));
        lines.flat_map(|line| (1..=count).map(move |prefix| request(&line, prefix, b""))).collect()
    }

    /// The copies of a long string share its bytes, and a call must not pay for separating them.
    /// These commands change the first byte of each, and change it back.
    pub fn separations(count: u32) -> Vec<Vec<u8>> {
        let line = "BITFIELD @k INCRBY u8 0 1 INCRBY u8 0 -1";
        (1..=count).map(|prefix| request(line, prefix, b"")).collect()
    }
}

/// Encodes a command for the keys with this prefix.
pub fn request(line: &str, prefix: u32, dump: &[u8]) -> Vec<u8> {
    let line = line.replace('@', &format!("{prefix}:"));
    let expand = |it| if it == DUMP { dump.to_vec() } else { unescape(it) };
    let arguments = Vec::from_iter(line.split(' ').map(expand));
    encode(&Vec::from_iter(arguments.iter().map(Vec::as_slice)))
}

fn unescape(text: &str) -> Vec<u8> {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for (code, rest) in parts.map(|part| part.split_at(2)) {
        bytes.push(u8::from_str_radix(code, 16).expect("invariant: the file is generated"));
        bytes.extend(rest.bytes());
    }
    bytes
}

#[test]
fn keys_escapes_and_payloads_are_expanded() {
    assert_eq!(request("x @k a%20%40b <dump>", 7, b"\0"), encode(&[b"x", b"7:k", b"a @b", b"\0"]));
    let row = all().find(|row| row.call == "hgetall @k").unwrap();
    assert_eq!((row.fill(10).len(), row.copies(3).len()), (10, 3));
}
