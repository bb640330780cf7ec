//! A client-side cache. An invalidation arrives before the reply to any later read.

use support::resp::Value;

use super::{Application, Clients};
use crate::scenarios::connection::Connection;
use crate::scenarios::verdict::{Outcome, promise};

#[derive(Default)]
pub struct Tracking;

/// Runs a read, and returns whether `key` was invalidated before its reply.
fn read(connection: &mut Connection, command: &str, key: &str) -> Outcome<bool> {
    let mut is_invalidated = false;
    connection.send(command)?;
    while let Value::Many(b'>', push) = connection.receive()? {
        // Null invalidates all keys.
        is_invalidated |= push[1].is_null() || push[1].scalars().contains(&key.as_bytes());
    }
    Ok(is_invalidated)
}

impl Application for Tracking {
    fn round(&mut self, clients: &mut Clients) -> Outcome {
        let key = clients.key("price");
        read(clients.home_with(&["HELLO 3", "CLIENT TRACKING ON"])?, &format!("GET {key}"), &key)?;
        clients.any()?.call(&format!("INCR {key}"))?;
        promise!(read(clients.home()?, "GET unrelated", &key)?, "{key} was not invalidated");
        Ok(())
    }
}
