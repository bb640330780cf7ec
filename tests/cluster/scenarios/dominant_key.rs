//! A hash that has most of the data, and a client that keeps updating random fields of it.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use support::rng::Rng;

use super::applications::STORED;
use super::connection::Connection;
use super::endpoints::User;
use super::fleet::Fleet;
use super::verdict::{Outcome, promise};
use crate::wait;
use crate::writers::alongside;

const FIELDS: u64 = 22_000;

fn write(connection: &mut Connection, fields: impl Iterator<Item = u64>) -> Outcome<bool> {
    let commands = fields.map(|it| format!("HSET records {it} {}", "v".repeat(2000)));
    Ok(connection.pipeline(&Vec::from_iter(commands))?.iter().all(|it| it.text() == "0"))
}

pub fn create(fleet: &Fleet) {
    let connection = &mut Connection::open(&fleet.endpoints, 0, User::Application, STORED).unwrap();
    (0..FIELDS).step_by(500).for_each(|first| _ = write(connection, first..first + 500).unwrap());
}

pub fn update_during(fleet: &mut Fleet, event: impl FnOnce(&mut Fleet)) {
    let (endpoints, is_over) = (fleet.endpoints.clone(), AtomicBool::new(false));
    let round = |rng: &mut Rng| {
        let node = *rng.pick(&endpoints.healthy()).unwrap_or(&0);
        let connection = &mut Connection::open(&endpoints, node, User::Application, STORED)?;
        promise!(write(connection, (0..20).map(|_| rng.below(FIELDS)))?, "a field was missing");
        Ok(())
    };
    let update = |mut rng: Rng| {
        while !is_over.load(SeqCst) {
            endpoints.verdict.record("dominant key", round(&mut rng));
            wait::rest(Duration::from_millis(40));
        }
    };
    alongside(&is_over, [Rng::new(1)], update, || event(fleet));
}
