//! Measures how compaction alone, without a member that needs a snapshot, affects the leader's
//! clients and memory.

use std::time::{Duration, Instant};

use crate::client::{Client, ClientError};
use crate::error::Result;
use crate::memory::{forget_peak, resident};
use crate::probe::{self, Latencies};
use crate::time::Window;
use crate::watch::{alongside, pause};

use super::Options;
use super::contender::Contender;
use super::observe::{Work, start_load};

/// Pause between two compactions.
const INTERVAL: Duration = Duration::from_millis(100);

/// Results of alternating windows without and with compactions.
pub struct Compaction {
    pub work: Work,
    /// One for each window without compactions.
    pub without: Vec<Latencies>,
    /// One for each window with compactions.
    pub with: Vec<Latencies>,
    pub compactions: usize,
    /// Compactions that the leader refused, for example because one was in progress.
    pub refused: usize,
    /// Growth of the leader's resident memory from the start of a window with compactions to its
    /// peak; the largest of all such windows.
    pub extra_bytes: u64,
}

pub fn observe(contender: &dyn Contender, work: Work, options: &Options) -> Result<Compaction> {
    let port = contender.leader()?.port;
    let load = start_load(work, port, options)?;
    let watch = |stop: &_| probe::run(port, options.rate, stop);
    let (mut samples, rounds) = alongside([watch], || {
        let round = |_| round(contender, options);
        (0..options.rounds).map(round).collect::<Result<Vec<_>, _>>()
    });
    let rounds = rounds?;
    if let Some(load) = load {
        load.end()?;
    }
    let samples = samples.remove(0)?;
    let latencies = |window: Window| {
        let mut latencies = Latencies::new();
        latencies.add(&samples, window);
        latencies
    };
    Ok(Compaction {
        work,
        without: rounds.iter().map(|round| latencies(round.without)).collect(),
        with: rounds.iter().map(|round| latencies(round.with)).collect(),
        compactions: rounds.iter().map(|round| round.compactions).sum(),
        refused: rounds.iter().map(|round| round.refused).sum(),
        extra_bytes: rounds.iter().map(|round| round.extra_bytes).max().unwrap_or_default(),
    })
}

struct Round {
    without: Window,
    with: Window,
    compactions: usize,
    refused: usize,
    extra_bytes: u64,
}

fn round(contender: &dyn Contender, options: &Options) -> Result<Round> {
    let leader = contender.leader()?;
    let mut client = Client::connect(leader.port)?;
    let start = Instant::now();
    pause(options.window)?;
    forget_peak(leader.pid)?;
    let resident_before = resident(leader.pid)?.now;
    let turn = Instant::now();
    let (mut compactions, mut refused) = (0, 0);
    while turn.elapsed() < options.window {
        match client.call(&["RAFT.DEBUG", "COMPACT"]) {
            Ok(_) => compactions += 1,
            Err(ClientError::Refused { .. }) => refused += 1,
            Err(error) => return Err(error.into()),
        }
        pause(INTERVAL)?;
    }
    let end = Instant::now();
    let extra_bytes = resident(leader.pid)?.peak.saturating_sub(resident_before);
    Ok(Round {
        without: Window { from: start, to: turn },
        with: Window { from: turn, to: end },
        compactions,
        refused,
        extra_bytes,
    })
}
