//! Generates keys and documents, and fills a server with the keys that redis-benchmark's `-r` uses.

use mayfly::base::random::Random;

use crate::client::Client;
use crate::error::Result;
use crate::interrupt;

/// Keys, fields or members in one command.
const KEYS_PER_COMMAND: u32 = 500;

/// The pipeline depth: enough to keep the server busy, but small enough for the replies to fit into
/// any socket buffer.
const COMMANDS_IN_FLIGHT: u32 = 8;

/// The key number `number`, 16 bytes long.
pub fn key(number: u32) -> String {
    format!("key:{number:012}")
}

/// A key of a realistic length: 30 to 60 bytes, evenly spread.
pub fn long_key(number: impl Into<u64>) -> String {
    const PATH: &str = "shop:eu-west:catalog:product:details:rendered:";
    let number = number.into();
    format!("{}{number:014x}", &PATH[..16 + (number % 31) as usize])
}

/// Sets the keys with the numbers below `count`, each to `value(number)`.
pub fn fill(port: u16, count: u32, value: impl Fn(u32) -> String) -> Result<()> {
    fill_pairs(port, &["MSET"], count, |number| [key(number), value(number)])
}

/// Sends `command` repeatedly, followed by `pair(number)` for the numbers below `count`.
pub fn fill_pairs(
    port: u16,
    command: &[&str],
    count: u32,
    pair: impl Fn(u32) -> [String; 2],
) -> Result<()> {
    let mut client = Client::connect(port)?;
    let mut next = 0;
    while next < count {
        interrupt::check()?;
        let mut commands = 0;
        while commands < COMMANDS_IN_FLIGHT && next < count {
            let end = count.min(next.saturating_add(KEYS_PER_COMMAND));
            let pairs: Vec<String> = (next..end).flat_map(&pair).collect();
            let arguments = command.iter().copied().chain(pairs.iter().map(String::as_str));
            client.queue(&arguments.collect::<Vec<_>>());
            next = end;
            commands += 1;
        }
        client.send()?;
        for _ in 0..commands {
            client.receive()?;
        }
    }
    Ok(())
}

/// A nearly incompressible 64-byte value that differs for each key.
pub fn value_of_64_bytes(number: u32) -> String {
    let mut random = Random::new(number.into());
    (0..4).map(|_| format!("{:016x}", random.next())).collect()
}

#[test]
fn keys_and_values_have_their_sizes() {
    assert_eq!((key(0).len(), key(u32::MAX).len()), (16, 16));
    assert!((0..31u32).map(|number| long_key(number).len()).eq(30..=60));
    let values = [0, 1, u32::MAX].map(value_of_64_bytes);
    assert!(values.iter().all(|value| value.len() == 64));
    assert_ne!(values[0], values[1]);
}

/// A JSON object of 215 bytes with ten members.
pub fn session(number: u32) -> String {
    let (user, time) = (1_000_000 + number % 1_000_000, 1_800_000_000 + number);
    let who = format!(r#""user_id":{user},"name":"User-{user}-xy","email":"u{user}@example.test""#);
    let when = format!(r#""created":{time},"seen":{time},"ip":"192.0.2.117","lang":"en""#);
    format!(r#"{{"id":"{number:024x}",{who},"roles":["user","editor"],{when},"mfa":true}}"#)
}

/// A JSON object with an array of objects: 1,326 bytes for 20 items, and 61 less for each fewer.
pub fn cart(number: u32, items: u32) -> String {
    let item = |at: u32| {
        let (sku, cents) = ((number % 50_000 * 20 + at) % 1_000_000, 1 + at % 9);
        format!(r#"{{"sku":"SKU-{sku:06}","name":"Thing-{at:02}","qty":2,"price":19.9{cents}}}"#)
    };
    let items = (0..items).map(item).collect::<Vec<_>>().join(",");
    let head = r#""user_id":1048576,"currency":"EUR","updated":1798503600"#;
    format!(r#"{{"id":"{number:031x}",{head},"items":[{items}]}}"#)
}

#[test]
fn documents_have_the_sizes_that_they_describe() {
    assert_eq!([session(7).len(), cart(7, 20).len(), cart(7, 15).len()], [215, 1326, 1021]);
}
