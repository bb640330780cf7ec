//! Locks. Each has one owner until that releases it, and fencing tokens only grow.

use super::{Application, Clients};
use crate::scenarios::connection::number;
use crate::scenarios::verdict::{Outcome, promise};

/// Longer than any scenario, so that no check depends on the clock.
const LEASE_MS: u64 = 86_400_000;

const RELEASE: &str =
    "return(redis.call('GET',KEYS[1])==ARGV[1])and(redis.call('DEL',KEYS[1]))or(0)";

#[derive(Default)]
pub struct Locks {
    has_lock_command: bool,
    races: u64,
    last_token: u64,
}

impl Locks {
    /// Every other race uses the recipe for Redis.
    fn is_native(&self) -> bool {
        self.has_lock_command && self.races.is_multiple_of(2)
    }

    fn acquire(&self, key: &str, owner: &str) -> String {
        match self.is_native() {
            true => format!("LOCK {key} {owner} {LEASE_MS}"),
            false => format!("SET {key} {owner} NX PX {LEASE_MS}"),
        }
    }

    fn release(&self, key: &str, owner: &str) -> String {
        match self.is_native() {
            true => format!("UNLOCK {key} {owner}"),
            false => format!("EVAL {RELEASE} 1 {key} {owner}"),
        }
    }
}

impl Application for Locks {
    fn prepare(&mut self, clients: &mut Clients) -> Outcome {
        self.has_lock_command = !clients.home()?.call("COMMAND INFO lock")?.elements()[0].is_null();
        let command = self.acquire(&clients.key("held"), "keeper");
        clients.home()?.call(&command).map(drop)
    }

    fn round(&mut self, clients: &mut Clients) -> Outcome {
        self.races += 1;
        let (held, key) = (clients.key("held"), clients.key(&format!("lock:{}", self.races)));
        let stolen = clients.home()?.call(&self.acquire(&held, "thief"))?;
        promise!(stolen.is_null(), "{held} was granted again");
        clients.home()?.send(&self.acquire(&key, "first"))?;
        let second = clients.any()?.call(&self.acquire(&key, "second"))?;
        let first = clients.home()?.receive()?;
        promise!(first.is_null() != second.is_null(), "{key} replies {first:?} and {second:?}");
        let (grant, winner, loser) =
            if second.is_null() { (first, "first", "second") } else { (second, "second", "first") };
        if self.is_native() {
            let previous = std::mem::replace(&mut self.last_token, number(&grant)?);
            promise!(self.last_token > previous, "token {grant:?} follows {previous}");
        }
        let replies = clients.any()?.pipeline(&[loser, winner].map(|it| self.release(&key, it)))?;
        let released = [number(&replies[0])?, number(&replies[1])?];
        promise!(released == [0, 1], "the loser and the winner release {key}: {released:?}");
        Ok(())
    }
}
