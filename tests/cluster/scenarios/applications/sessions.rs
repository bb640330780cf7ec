//! Sessions with a TTL. Each keeps its last update until the logout, and is gone after that.

use std::collections::HashMap;

use super::{Application, Clients, value};
use crate::scenarios::connection::{Connection, number};
use crate::scenarios::verdict::{Outcome, promise};

const USERS: u64 = 200;
const CART_BYTES: usize = 300;

#[derive(Default)]
pub struct Sessions {
    /// After an interrupted update, the user logs in again.
    by_user: HashMap<u64, Session>,
    logins: u64,
}

struct Session {
    key: String,
    visits: u64,
}

impl Session {
    fn check(&self, connection: &mut Connection) -> Outcome {
        let Self { key, visits } = self;
        let replies = connection.pipeline(&[format!("HGET {key} cart"), format!("TTL {key}")])?;
        let is_kept = replies[0].is_text(&value(*visits, CART_BYTES));
        promise!(is_kept && replies[1].integer() > Some(0), "visit {visits} of {key}: {replies:?}");
        Ok(())
    }
}

impl Application for Sessions {
    fn round(&mut self, clients: &mut Clients) -> Outcome {
        let user = clients.rng.below(USERS);
        let Session { key, visits } = self.by_user.remove(&user).unwrap_or_else(|| {
            self.logins += 1;
            Session { key: clients.key(&format!("session:{}", self.logins)), visits: 0 }
        });
        let visits = visits + 1;
        let replies = clients.any()?.transaction(&[
            format!("HINCRBY {key} visits 1"),
            format!("HSET {key} cart {}", value(visits, CART_BYTES)),
            format!("EXPIRE {key} 86400"),
        ])?;
        promise!(number(&replies[0])? == visits, "visit {visits} of {key}: {replies:?}");
        if clients.rng.once_in(10) {
            clients.any()?.call(&format!("DEL {key}"))?;
            promise!(clients.home()?.number(&format!("EXISTS {key}"))? == 0, "{key} is back");
            return Ok(());
        }
        self.by_user.entry(user).or_insert(Session { key, visits }).check(clients.home()?)
    }

    fn audit(&mut self, clients: &mut Clients) -> Outcome {
        self.by_user.values().try_for_each(|session| session.check(clients.home()?))
    }
}
