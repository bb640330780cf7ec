//! Checks that a server keeps acknowledged writes. Each client has counters that only it changes.
//!
//! Suppose a counter has `acked` acknowledged increments, and `unknown` ones that ended in an error
//! or a lost connection. Every later read, through any node, must return between `acked` and
//! `acked + unknown`. Less means a lost write or a stale read; more means that an increment ran
//! twice. An unknown increment that a reply has revealed raises the lower bound too, or it would
//! hide the loss of a later one.

use std::net::SocketAddr;
use std::time::Duration;

use mayfly::client::{Client, Reply};

use crate::protocol::routing::{RoutedClient, Topology};
use crate::protocol::server::{self, Login};

/// How long the last reads wait for a sharded cluster to recover.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(10);

/// A client's record of one counter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counter {
    pub key: String,
    pub acked: u64,
    pub unknown: u64,
    /// How many of the unknown increments are known to have run.
    revealed: u64,
    pub faults: Faults,
}

/// Consistency violations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// Acknowledged increments that were missing later.
    pub lost: u64,
    /// Increments that were applied twice.
    pub doubled: u64,
    /// Reads that did not see an increment acknowledged before them.
    pub stale: u64,
}

/// The result of a verification.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    pub acked: u64,
    pub unknown: u64,
    pub faults: Faults,
    /// Counters that could not be read at the end, and were checked only against earlier replies.
    pub untold: u64,
}

impl Counter {
    pub fn new(key: String) -> Self {
        Self { key, ..Self::default() }
    }

    /// An increment was answered with `value`.
    pub fn on_increment(&mut self, value: u64) {
        self.acked += 1;
        self.look(value);
    }

    /// The outcome of `count` increments is unknown.
    pub fn on_unknown(&mut self, count: u64) {
        self.unknown += count;
    }

    /// A read found `value`; 0 where it found nothing.
    pub fn on_read(&mut self, value: u64) {
        // The read may be stale, so the missing increments are not necessarily lost.
        if value < self.acked + self.revealed {
            self.faults.stale += 1;
        } else {
            self.look(value);
        }
    }

    /// The last read, after the run, found `value`.
    pub fn on_end(&mut self, value: u64) {
        self.look(value);
    }

    /// Compares `value` with the expected range and then adjusts the range, so that each violation
    /// counts once.
    fn look(&mut self, value: u64) {
        let (least, most) = (self.acked + self.revealed, self.acked + self.unknown);
        if value < least {
            self.faults.lost += least - value;
            self.acked = self.acked.min(value);
        } else if value > most {
            self.faults.doubled += value - most;
            self.unknown += value - most;
        }
        self.revealed = value - self.acked;
    }
}

impl Verified {
    pub fn has_faults(&self) -> bool {
        self.faults != Faults::default()
    }
}

/// Reads all counters a last time, through any server that answers, and deletes them.
pub fn settle(servers: &[SocketAddr], login: &Login, counters: Vec<Counter>) -> Verified {
    let mut client = None;
    sum_up(counters, |key| read(servers, login, &mut client, key))
}

/// Like [`settle`], in a sharded cluster.
pub fn settle_routed(topology: &Topology, counters: Vec<Counter>) -> Verified {
    let mut client = RoutedClient::new(topology, RECOVERY_TIMEOUT);
    sum_up(counters, |key| {
        let value = value_of(client.call("GET", key)?)?;
        let _kept = client.call("DEL", key);
        Some(value)
    })
}

fn sum_up(counters: Vec<Counter>, mut read: impl FnMut(&str) -> Option<u64>) -> Verified {
    let mut verified = Verified::default();
    for mut counter in counters {
        let sums = (counter.acked, counter.unknown);
        match read(&counter.key) {
            Some(value) => counter.on_end(value),
            None => verified.untold += 1,
        }
        verified.acked += sums.0;
        verified.unknown += sums.1;
        verified.faults.lost += counter.faults.lost;
        verified.faults.doubled += counter.faults.doubled;
        verified.faults.stale += counter.faults.stale;
    }
    verified
}

fn read(
    servers: &[SocketAddr],
    login: &Login,
    client: &mut Option<Client>,
    key: &str,
) -> Option<u64> {
    for server in servers {
        if client.is_none() {
            *client = server::log_in(*server, login, server::TIMEOUT).ok();
        }
        let Some(open) = client else { continue };
        let value = open.call(&["GET", key]).ok().and_then(value_of);
        if value.is_some() {
            // If this fails, a key is left behind, which does no harm.
            let _kept = open.call(&["DEL", key]);
            return value;
        }
        *client = None;
    }
    None
}

fn value_of(reply: Reply) -> Option<u64> {
    match reply {
        Reply::Bulk(text) => parse(&text),
        Reply::Nil => Some(0),
        _ => None,
    }
}

/// Parses the number in an integer or bulk string reply.
pub fn parse(text: &[u8]) -> Option<u64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counter(acked: u64, unknown: u64) -> Counter {
        Counter { acked, unknown, ..Counter::new("key".to_owned()) }
    }

    fn faults(lost: u64, doubled: u64, stale: u64) -> Faults {
        Faults { lost, doubled, stale }
    }

    #[test]
    fn a_counter_of_a_correct_server_has_no_faults() {
        let mut counter = counter(0, 0);
        counter.on_read(0);
        counter.on_increment(1);
        counter.on_increment(2);
        counter.on_unknown(3);
        counter.on_read(3);
        // Two of the three ran, one of them late.
        counter.on_increment(4);
        counter.on_increment(6);
        counter.on_end(7);
        assert_eq!((counter.acked, counter.faults), (4, Faults::default()));
    }

    #[test]
    fn each_fault_is_counted_once() {
        let mut lost = counter(10, 2);
        lost.on_increment(9);
        lost.on_increment(10);
        assert_eq!(lost.faults, faults(2, 0, 0));
        let mut doubled = counter(10, 2);
        doubled.on_increment(14);
        doubled.on_increment(15);
        doubled.on_end(15);
        assert_eq!(doubled.faults, faults(0, 1, 0));
        let mut stale = counter(10, 0);
        stale.on_read(9);
        stale.on_read(10);
        stale.on_end(10);
        assert_eq!(stale.faults, faults(0, 0, 1));
        let mut lost_at_the_end = counter(10, 5);
        lost_at_the_end.on_end(0);
        assert_eq!(lost_at_the_end.faults, faults(10, 0, 0));
    }

    #[test]
    fn an_unknown_increment_that_has_run_hides_no_later_fault() {
        let mut counter = counter(10, 3);
        counter.on_read(13);
        counter.on_read(12);
        counter.on_increment(14);
        assert_eq!(counter.faults, faults(0, 0, 1));
        counter.on_increment(13);
        counter.on_end(13);
        assert_eq!(counter.faults, faults(2, 0, 1));
    }

    #[test]
    fn unavailable_counters_are_marked() {
        let verified = settle(&[], &Login::default(), vec![counter(3, 1), counter(2, 0)]);
        assert_eq!((verified.untold, verified.acked, verified.has_faults()), (2, 5, false));
    }
}
