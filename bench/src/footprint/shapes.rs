//! The data sets of `bench memory`. Keys have 30 to 60 bytes unless the description says otherwise.

use crate::fill::{cart, key, long_key, session};

/// The size of a small collection.
const ELEMENTS: u32 = 5;

pub struct Shape {
    pub name: &'static str,
    pub about: &'static str,
    /// The default number of items. Each is just below a power of two, where the hash tables of
    /// Redis are fullest and so cost least per key.
    pub count: u32,
    /// The commands that write one item.
    pub commands: fn(u32) -> Vec<Vec<String>>,
}

pub const SHAPES: &[Shape] = &[
    Shape {
        name: "string-30",
        about: "values of 30 B",
        count: 1_000_000,
        commands: |number| vec![set(number, 30)],
    },
    Shape {
        name: "string-30-ttl",
        about: "the same with a TTL",
        count: 1_000_000,
        commands: |number| vec![expiring(set(number, 30), number)],
    },
    Shape {
        name: "string-100",
        about: "values of 100 B",
        count: 1_000_000,
        commands: |number| vec![set(number, 100)],
    },
    Shape {
        name: "string-100-ttl",
        about: "the same with a TTL",
        count: 1_000_000,
        commands: |number| vec![expiring(set(number, 100), number)],
    },
    Shape {
        name: "string-300",
        about: "values of 300 B",
        count: 500_000,
        commands: |number| vec![set(number, 300)],
    },
    Shape {
        name: "string-300-ttl",
        about: "the same with a TTL",
        count: 500_000,
        commands: |number| vec![expiring(set(number, 300), number)],
    },
    Shape {
        name: "string-1k",
        about: "values of 1 KiB",
        count: 125_000,
        commands: |number| vec![set(number, 1024)],
    },
    Shape {
        name: "string-1k-ttl",
        about: "the same with a TTL",
        count: 125_000,
        commands: |number| vec![expiring(set(number, 1024), number)],
    },
    Shape {
        name: "string-mixed",
        about: "values of 30 B to 1 KiB",
        count: 250_000,
        commands: |number| vec![set(number, mixed_size(number))],
    },
    Shape {
        name: "string-mixed-ttl",
        about: "the same with a TTL",
        count: 250_000,
        commands: |number| vec![expiring(set(number, mixed_size(number)), number)],
    },
    Shape {
        name: "string-4k",
        about: "values of 4 KiB",
        count: 31_250,
        commands: |number| vec![set(number, 4096)],
    },
    Shape {
        name: "string-20k",
        about: "values of 20 KiB",
        count: 7_800,
        commands: |number| vec![set(number, 20 * 1024)],
    },
    Shape {
        name: "small-hash",
        about: "5 fields of 6 B with 16 B",
        count: 250_000,
        commands: |number| vec![small_hash(number)],
    },
    Shape {
        name: "small-hash-ttl-one",
        about: "the same, one field with a TTL",
        count: 250_000,
        commands: |number| vec![small_hash(number), expire_fields(number, 1)],
    },
    Shape {
        name: "small-hash-ttl-all",
        about: "the same, all fields with a TTL",
        count: 250_000,
        commands: |number| vec![small_hash(number), expire_fields(number, ELEMENTS)],
    },
    Shape {
        name: "small-set",
        about: "5 members of 16 B",
        count: 250_000,
        commands: |number| vec![words("SADD", &long_key(number), elements(number))],
    },
    Shape {
        name: "small-intset",
        about: "5 integers",
        count: 500_000,
        commands: |number| {
            vec![words(
                "SADD",
                &long_key(number),
                (0..ELEMENTS).map(|it| (number + it).to_string()),
            )]
        },
    },
    Shape {
        name: "small-zset",
        about: "5 members of 16 B, timestamps as scores",
        count: 250_000,
        commands: |number| vec![small_zset(number)],
    },
    Shape {
        name: "small-list",
        about: "5 elements of 16 B",
        count: 250_000,
        commands: |number| vec![words("RPUSH", &long_key(number), elements(number))],
    },
    Shape {
        name: "small-stream",
        about: "5 entries of a 6 B field with 16 B",
        count: 31_250,
        commands: |number| elements(number).map(|it| xadd(&long_key(number), it)).collect(),
    },
    Shape {
        name: "strings",
        about: "16 B keys, values of 32 B",
        count: 1_000_000,
        commands: |number| vec![words("SET", &key(number), [value(number, 32)])],
    },
    Shape {
        name: "counters",
        about: "16 B keys, integer values",
        count: 1_000_000,
        commands: |number| vec![words("SET", &key(number), [number.to_string()])],
    },
    Shape {
        name: "expiring",
        about: "16 B keys, values of 32 B, with a TTL",
        count: 1_000_000,
        commands: |number| vec![expiring(words("SET", &key(number), [value(number, 32)]), number)],
    },
    Shape {
        name: "hashes",
        about: "16 B keys, 10 fields of 6 B with 8 B",
        count: 250_000,
        commands: |number| {
            let fields = (0..10).flat_map(|it| [field(it), value(number, 8)]);
            vec![words("HSET", &key(number), fields)]
        },
    },
    Shape {
        name: "lists",
        about: "16 B keys, 5 elements of 16 B",
        count: 250_000,
        commands: |number| vec![words("RPUSH", &key(number), elements(number))],
    },
    Shape {
        name: "zset",
        about: "one sorted set, members of 16 B",
        count: 1_000_000,
        commands: |number| vec![words("ZADD", "zset", [number.to_string(), key(number)])],
    },
    Shape {
        name: "set",
        about: "one set, members of 16 B",
        count: 1_000_000,
        commands: |number| vec![words("SADD", "set", [key(number)])],
    },
    Shape {
        name: "hash",
        about: "one hash, fields of 16 B with 8 B",
        count: 1_000_000,
        commands: |number| vec![words("HSET", "hash", [key(number), value(number, 8)])],
    },
    Shape {
        name: "list",
        about: "one list, elements of 16 B",
        count: 1_000_000,
        commands: |number| vec![words("RPUSH", "list", [key(number)])],
    },
    Shape {
        name: "stream",
        about: "one stream, entries of a 6 B field with 16 B",
        count: 1_000_000,
        commands: |number| vec![xadd("stream", key(number))],
    },
    Shape {
        name: "bloom",
        about: "16 B keys, filters for 1000 items at 1 %",
        count: 62_500,
        commands: |number| vec![words("BF.RESERVE", &key(number), ["0.01".into(), "1000".into()])],
    },
    Shape {
        name: "json-session",
        about: "16 B keys, objects of 215 B",
        count: 250_000,
        commands: |number| vec![words("JSON.SET", &key(number), ["$".into(), session(number)])],
    },
    Shape {
        name: "json-cart",
        about: "16 B keys, 20 objects in 1326 B",
        count: 62_500,
        commands: |number| vec![words("JSON.SET", &key(number), ["$".into(), cart(number, 20)])],
    },
];

impl Shape {
    pub fn matches(&self, filter: &str) -> bool {
        filter.strip_suffix('*').map_or(self.name == filter, |start| self.name.starts_with(start))
    }
}

pub fn parse_filter(filter: &str) -> Result<String, String> {
    if SHAPES.iter().any(|shape| shape.matches(filter)) {
        return Ok(filter.to_owned());
    }
    Err(format!("one of {}", SHAPES.iter().map(|shape| shape.name).collect::<Vec<_>>().join(", ")))
}

/// The peers have no modules, so they store a document as a string, and a filter as a bitmap.
pub fn for_peer(command: &[String]) -> Vec<&str> {
    match command {
        [name, key, _, text] if name == "JSON.SET" => vec!["SET", key, text],
        [name, key, ..] if name == "BF.RESERVE" => vec!["SETBIT", key, "11071", "1"],
        _ => command.iter().map(String::as_str).collect(),
    }
}

fn words(command: &str, key: &str, arguments: impl IntoIterator<Item = String>) -> Vec<String> {
    let start = [command.to_owned(), key.to_owned()];
    start.into_iter().chain(arguments).collect()
}

/// A text of `bytes` bytes that differs from number to number, and is never an integer.
fn value(number: u32, bytes: usize) -> String {
    let mut text = format!("v{:08x}", number.wrapping_mul(0x9e37_79b1)).repeat(bytes.div_ceil(9));
    text.truncate(bytes);
    text
}

/// Evenly spread from 30 to 1024.
fn mixed_size(number: u32) -> usize {
    30 + number as usize * 613 % 995
}

fn ttl_seconds(number: u32) -> String {
    (100_000 + number % 1000).to_string()
}

fn field(number: u32) -> String {
    format!("field{number}")
}

fn elements(number: u32) -> impl Iterator<Item = String> {
    (0..ELEMENTS).map(move |element| value(number * ELEMENTS + element, 16))
}

fn set(number: u32, bytes: usize) -> Vec<String> {
    words("SET", &long_key(number), [value(number, bytes)])
}

fn expiring(mut set: Vec<String>, number: u32) -> Vec<String> {
    set.extend(["EX".to_owned(), ttl_seconds(number)]);
    set
}

fn small_hash(number: u32) -> Vec<String> {
    let pairs = (0..).zip(elements(number)).flat_map(|(at, value)| [field(at), value]);
    words("HSET", &long_key(number), pairs)
}

fn expire_fields(number: u32, count: u32) -> Vec<String> {
    let options = [ttl_seconds(number), "FIELDS".to_owned(), count.to_string()];
    words("HEXPIRE", &long_key(number), options.into_iter().chain((0..count).map(field)))
}

fn small_zset(number: u32) -> Vec<String> {
    let scores = (1_800_000_000 + number..).map(|score| score.to_string());
    words("ZADD", &long_key(number), scores.zip(elements(number)).flat_map(<[String; 2]>::from))
}

fn xadd(key: &str, value: String) -> Vec<String> {
    words("XADD", key, ["*".to_owned(), field(0), value])
}

#[test]
fn data_sets_have_the_sizes_that_they_describe() {
    let commands = |name| (SHAPES.iter().find(|shape| shape.matches(name)).unwrap().commands)(7);
    let sizes = |name| commands(name)[0].iter().map(String::len).collect::<Vec<_>>();
    assert_eq!(sizes("strings"), [3, 16, 32]);
    assert_eq!(sizes("string-1k-ttl"), [3, 37, 1024, 2, 6]);
    assert_eq!(sizes("hashes")[2..], [6, 8].repeat(10));
    assert_eq!(sizes("small-hash")[2..], [6, 16].repeat(5));
    assert_eq!(commands("small-hash-ttl-one")[1][3..], ["FIELDS", "1", "field0"]);
    assert_eq!(sizes("lists")[2..], [16; 5]);
    assert_eq!(sizes("zset")[3], 16);
    assert_eq!(sizes("stream"), [4, 6, 1, 6, 16]);
    assert_eq!(commands("small-stream").len(), 5);
    let mut mixed: Vec<usize> = (0..995).map(mixed_size).collect();
    mixed.sort_unstable();
    assert_eq!(mixed, (30..=1024).collect::<Vec<_>>());
    assert!(parse_filter("small-*").is_ok());
    assert!(parse_filter("no such set").unwrap_err().contains("strings"));
}
