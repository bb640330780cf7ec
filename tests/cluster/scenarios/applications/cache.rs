//! A cache with mixed sizes. No write is refused, and a hit returns the latest value, whole.

use std::collections::HashMap;

use super::{Application, Clients, value};
use crate::scenarios::verdict::{Outcome, promise};

const PAGES: u64 = 60;
const SIZES: [usize; 8] = [10, 50, 200, 1000, 4000, 9000, 20_000, 70_000];

#[derive(Default)]
pub struct Cache {
    /// The key and value of each page. After an interrupted write, it gets another key.
    pages: HashMap<u64, (String, String)>,
    writes: u64,
    hits: u64,
}

impl Application for Cache {
    fn round(&mut self, clients: &mut Clients) -> Outcome {
        self.writes += 1;
        let (page, rng) = (clients.rng.below(PAGES), &mut clients.rng);
        let bytes = if rng.once_in(200) { 1_000_000 } else { *rng.pick(&SIZES).unwrap() };
        let new_key = clients.key(&format!("page:{}", self.writes));
        let (writer, content) = (clients.home_with(&["PING"])?, value(self.writes, bytes));
        let key = self.pages.remove(&page).map_or(new_key, |(key, _)| key);
        writer.call(&format!("SET {key} {content} EX 3600"))?;
        self.pages.insert(page, (key, content));
        for page in [page, clients.rng.below(PAGES)] {
            let Some((key, content)) = self.pages.get(&page) else { continue };
            let reply = clients.any()?.call(&format!("GET {key}"))?;
            promise!(
                reply.is_null() || reply.is_text(content),
                "{key} is stale or torn: {reply:?}"
            );
            self.hits += u64::from(!reply.is_null());
        }
        Ok(())
    }

    fn audit(&mut self, _: &mut Clients) -> Outcome {
        promise!(self.hits > 0 || self.pages.is_empty(), "every read was a miss");
        Ok(())
    }
}
