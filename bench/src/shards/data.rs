//! Writes and checks the part of a data set that belongs to some slots.

use mayfly::engine::base::slot::key_slot;
use mayfly::shard::SlotSet;

use crate::client::Client;
use crate::error::{Error, Result};
use crate::fill::{key, value_of_64_bytes};
use crate::interrupt;

/// Small enough for the replies to fit into any socket buffer.
const COMMANDS_IN_FLIGHT: usize = 500;

/// The numbers below `keys` whose keys belong to `slots`.
fn numbers(slots: &SlotSet, keys: u32) -> Vec<u32> {
    (0..keys).filter(|number| slots.contains(key_slot(key(*number).as_bytes()))).collect()
}

pub fn fill(port: u16, slots: &SlotSet, keys: u32) -> Result<()> {
    let mut client = Client::connect(port)?;
    for batch in numbers(slots, keys).chunks(COMMANDS_IN_FLIGHT) {
        interrupt::check()?;
        for number in batch {
            client.queue(&["SET", &key(*number), &value_of_64_bytes(*number)]);
        }
        client.send()?;
        batch.iter().try_for_each(|_| client.receive().map(drop))?;
    }
    Ok(())
}

/// Checks that the nodes at `ports` have every key that [`fill`] wrote to `slots`, and `others`
/// further keys.
pub fn check(ports: &[u16], slots: &SlotSet, keys: u32, others: usize) -> Result<()> {
    let numbers = numbers(slots, keys);
    for port in ports {
        let wrong = |text: String| Err(Error::Wrong(format!("port {port}: {text}")));
        let mut client = Client::connect(*port)?;
        for batch in numbers.chunks(COMMANDS_IN_FLIGHT) {
            interrupt::check()?;
            batch.iter().for_each(|number| client.queue(&["GET", &key(*number)]));
            client.send()?;
            for number in batch {
                let (found, expected) = (client.receive()?, value_of_64_bytes(*number));
                if found != expected {
                    return wrong(format!("{} is '{found}', not '{expected}'", key(*number)));
                }
            }
        }
        let (found, expected) = (client.call(&["DBSIZE"])?, numbers.len() + others);
        if found != expected.to_string() {
            return wrong(format!("DBSIZE is {found}, not {expected}"));
        }
    }
    Ok(())
}

#[test]
fn the_check_finds_a_changed_a_missing_and_an_extra_key() {
    use crate::server::RedisServer;

    let server = RedisServer::start_rival("redis-server", &[], None).unwrap();
    let (port, slots) = (server.endpoint.port, SlotSet::share(1, 2));
    let last = key(*numbers(&slots, 2000).last().unwrap());
    for damage in [&["APPEND", &last, "x"][..], &["DEL", &last], &["SET", "extra", "x"]] {
        fill(port, &slots, 2000).unwrap();
        check(&[port], &slots, 2000, 0).unwrap();
        Client::connect(port).unwrap().call(damage).unwrap();
        assert!(matches!(check(&[port], &slots, 2000, 0), Err(Error::Wrong(_))), "{damage:?}");
    }
}
