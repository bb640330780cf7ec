//! Fills a server with the keys that redis-benchmark's `-r` uses.

use mayfly::random::Random;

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
