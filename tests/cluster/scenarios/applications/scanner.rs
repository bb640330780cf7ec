//! SCAN through changing nodes, while keys come and go. It returns every key that stays.

use std::collections::BTreeSet;

use super::{Application, Clients};
use crate::scenarios::connection::number;
use crate::scenarios::verdict::{Outcome, promise};

const STABLE_KEYS: usize = 500;

/// Other keys are added for this many steps, and then removed, so that the table is resized.
const GROWTH_STEPS: u64 = 50;

#[derive(Default)]
pub struct Scanner {
    cursor: u64,
    seen: BTreeSet<String>,
    steps: u64,
    /// The mark of full stops when the scan began.
    full_stop: u64,
}

impl Scanner {
    fn scan(&mut self, clients: &mut Clients) -> Outcome {
        if self.cursor == 0 {
            self.full_stop = clients.endpoints.full_stop.mark();
        }
        let command = format!("SCAN {} MATCH {} COUNT 100", self.cursor, clients.key("stable:*"));
        let reply = clients.any()?.call(&command)?;
        self.cursor = number(&reply.elements()[0])?;
        self.seen.extend(reply.elements()[1].elements().iter().map(|key| key.text()));
        if self.cursor == 0 {
            let count = std::mem::take(&mut self.seen).len();
            let is_void = clients.endpoints.full_stop.was_active_since(self.full_stop);
            promise!(
                count == STABLE_KEYS || is_void,
                "a scan returns {count} of {STABLE_KEYS} keys"
            );
        }
        Ok(())
    }
}

impl Application for Scanner {
    fn prepare(&mut self, clients: &mut Clients) -> Outcome {
        let keys = (0..STABLE_KEYS).map(|key| clients.key(&format!("stable:{key}")));
        let command = format!("MSET {} 1", keys.collect::<Vec<_>>().join(" 1 "));
        clients.home()?.call(&command).map(drop)
    }

    fn round(&mut self, clients: &mut Clients) -> Outcome {
        self.scan(clients)?;
        self.steps += 1;
        let group = self.steps % GROWTH_STEPS;
        let keys: Vec<_> = (0..20).map(|key| clients.key(&format!("{group}:{key}"))).collect();
        let command = match self.steps / GROWTH_STEPS % 2 {
            0 => format!("MSET {} 1", keys.join(" 1 ")),
            _ => format!("DEL {}", keys.join(" ")),
        };
        clients.home()?.call(&command).map(drop)
    }

    fn audit(&mut self, clients: &mut Clients) -> Outcome {
        while self.cursor != 0 {
            self.scan(clients)?;
        }
        Ok(())
    }
}
