//! A counter. Each increment runs exactly once, and every node sees it at once.

use super::{Application, Clients};
use crate::scenarios::connection::number;
use crate::scenarios::verdict::{Outcome, promise};

const PIPELINE: u64 = 4;

#[derive(Default)]
pub struct Bystander {
    count: u64,
    /// The increments without a reply that have not shown up yet.
    unknown: u64,
}

impl Bystander {
    fn observe(&mut self, count: u64) -> Outcome {
        let possible = self.count..=self.count + self.unknown;
        (self.count, self.unknown) = (count, possible.end().saturating_sub(count));
        promise!(possible.contains(&count), "the count is {count} instead of {possible:?}");
        Ok(())
    }
}

impl Application for Bystander {
    fn round(&mut self, clients: &mut Clients) -> Outcome {
        let key = clients.key("count");
        // This keeps the number of unknown outcomes small while the node is loading.
        clients.home_with(&["PING"])?;
        let increments = vec![format!("INCR {key}"); PIPELINE as usize];
        let replies = clients.home()?.pipeline(&increments);
        for reply in replies.inspect_err(|_| self.unknown += PIPELINE)? {
            self.count += 1;
            self.observe(number(&reply)?)?;
        }
        self.observe(clients.any()?.number(&format!("GET {key}"))?)
    }
}
