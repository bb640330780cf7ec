//! A node joins through a snapshot while a client keeps rewriting a large value.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, is_complete};
use crate::error::{Error, Result};
use crate::process::{ProcessError, wait_for};
use crate::watch::alongside;

use super::wire::{Connection, Request, Word};
use super::{Stall, while_others_go_on};

pub const NAME: &str = "a node joins, 250 MB change";

/// Limit on the time that the join takes.
const JOIN_TIME: Duration = Duration::from_secs(60);

/// More than the log keeps, so that the node needs a snapshot.
const WRITES: usize = 40;

pub fn measure(cluster: &mut Cluster) -> Result<Stall> {
    let failed = |source| Error::Prepare { name: NAME, source };
    let (leader, _) = cluster.roles()?;
    let port = leader.port;
    let mut connection = Connection::open(port).map_err(failed)?;
    connection.run(&Request::line("SETRANGE huge 250000000 x")).map_err(failed)?;
    for _ in 0..WRITES {
        let write = vec!["SET".into(), "w".into(), Word::Long(8_000_000)];
        connection.run(&Request::default().and(write)).map_err(failed)?;
    }
    let fresh = cluster.spare_ports()[0];
    let change = |stop: &AtomicBool| -> io::Result<()> {
        let mut connection = Connection::open(port)?;
        let mut changes = 0;
        while !stop.load(Ordering::Relaxed) {
            connection.run(&Request::line(&format!("SETRANGE huge {changes} y")))?;
            changes += 1;
        }
        Ok(())
    };
    let stall = while_others_go_on(port, || {
        let (changed, took) = alongside([change], || {
            let start = Instant::now();
            cluster.launch(fresh)?;
            let joined = wait_for("the join", JOIN_TIME, || is_complete(fresh, 4).then_some(()));
            match joined {
                Ok(()) => Ok(Ok(start.elapsed())),
                Err(error @ ProcessError::TimedOut { .. }) => Ok(Err(io::Error::other(error))),
                Err(error) => Err(Error::from(error)),
            }
        });
        changed.into_iter().collect::<io::Result<()>>().map_err(failed)?;
        took
    })?;
    cluster.remove(fresh)?;
    Ok(stall)
}
