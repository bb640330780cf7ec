//! One collection of each type grows to ten million elements.

use std::io;
use std::time::Instant;

use super::wire::{Connection, Request, Word};
use super::{REST, Stall, while_others_go_on};
use crate::error::{Error, Result};
use crate::watch::pause;

const ELEMENTS: usize = 10_000_000;

/// Few enough that a pause comes from the collection, not from the size of the pipeline.
const COMMANDS_IN_FLIGHT: usize = 200;

/// One row of the table.
pub struct Growth {
    pub name: &'static str,
    /// The command that adds the element with this number.
    command: fn(usize) -> String,
}

pub const GROWTHS: &[Growth] = &[
    Growth { name: "a hash grows to 10 million", command: |it| format!("HSET g field:{it} v") },
    Growth { name: "a set grows to 10 million", command: |it| format!("SADD g member:{it}") },
    Growth {
        name: "a sorted set grows to 10 million",
        command: |it| format!("ZADD g {} member:{it}", it * 7919 % 1_000_003),
    },
    Growth { name: "a list grows to 10 million", command: |it| format!("RPUSH g element:{it}") },
    Growth { name: "a stream grows to 10 million", command: |it| format!("XADD g * field {it}") },
];

pub fn measure(growth: &Growth, port: u16) -> Result<Stall> {
    let failed = |source| Error::Prepare { name: growth.name, source };
    let mut connection = Connection::open(port).map_err(failed)?;
    let stall = while_others_go_on(port, || {
        let start = Instant::now();
        Ok(grow(growth, &mut connection).map(|()| start.elapsed()))
    })?;
    // After an error, the first connection has unread replies.
    Connection::open(port).and_then(|mut it| it.run(&Request::line("DEL g"))).map_err(failed)?;
    pause(4 * REST)?;
    Ok(stall)
}

fn grow(growth: &Growth, connection: &mut Connection) -> io::Result<()> {
    (0..ELEMENTS).step_by(COMMANDS_IN_FLIGHT).try_for_each(|first| {
        let lines = (first..first + COMMANDS_IN_FLIGHT).map(growth.command);
        let commands = lines.map(|line| line.split(' ').map(Word::from).collect());
        connection.run(&commands.fold(Request::default(), Request::and))
    })
}
