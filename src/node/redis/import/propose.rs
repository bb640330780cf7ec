//! Proposes the source's commands in units, and tracks the units until they are applied.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::session::SessionError;
use super::{POLL_INTERVAL, Shared};
use crate::base::limits::{
    IMPORT_UNIT_BYTES, IMPORT_UNIT_COMMANDS, IMPORT_WINDOW_BYTES, IMPORT_WINDOW_COMMANDS,
    TRANSACTION_BYTES_MAX,
};
use crate::engine::base::pools::Pools;
use crate::engine::command::batch::Batch;
use crate::engine::command::{CommandId, lookup};
use crate::engine::export::rdb::file::PART_BYTES;
use crate::engine::state::import::{Import, Position, Reached, Unit};
use crate::level::Level;
use crate::node::memory::{Bound, gauge};
use crate::node::shared::mail::payloads::transfer::Units;
use crate::node::shared::mail::{Mailbox, Proposal, ToNet};
use crate::node::shared::random_id;

pub(crate) const TOO_LARGE: &str =
    "the data does not fit into memory; raise the memory limit or add shards";

/// The commands of the next unit.
#[derive(Default)]
pub(crate) struct Commands {
    pub(crate) batch: Batch,
    pub(crate) count: u32,
    /// The bytes that decompression and decoding add to their payloads.
    pub(crate) expansion: usize,
}

impl Commands {
    pub(crate) fn push(&mut self, id: CommandId, database: u8, arguments: &[&[u8]]) {
        self.batch.push(id, database, arguments);
        self.count += 1;
    }

    pub(crate) fn clear(&mut self) {
        self.batch.clear();
        (self.count, self.expansion) = (0, 0);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub(crate) fn fill_a_unit(&self) -> bool {
        self.batch.bytes() + self.expansion >= IMPORT_UNIT_BYTES
            || self.count >= IMPORT_UNIT_COMMANDS
    }

    /// A high estimate of the memory that applying them takes. Tiny elements take several times
    /// their encoded size, but a snapshot yields those in parts.
    fn growth(&self) -> u64 {
        let bytes = self.batch.bytes() + self.expansion;
        (bytes + 8 * bytes.min(PART_BYTES)) as u64
    }
}

/// The proposals of one session.
pub(crate) struct Proposer {
    pub(super) shared: Arc<Shared>,
    net: Mailbox<ToNet>,
    command: CommandId,
    session: u64,
    /// The number of the next unit.
    number: u64,
    has_proposed: bool,
    /// The count of aborted units when the session started. Any increase ends the session.
    aborted: u64,
    /// How many sessions share the window and the free memory.
    sessions: usize,
    /// The units in flight. The next three fields are their totals.
    in_flight: VecDeque<InFlight>,
    bytes: usize,
    commands: usize,
    growth: u64,
}

struct InFlight {
    number: u64,
    bytes: usize,
    commands: usize,
    growth: u64,
}

/// Periodic work that must continue while a session waits.
pub(crate) trait Periodic {
    /// Called about every [`POLL_INTERVAL`].
    fn periodic(&mut self, reached: &Reached) -> Result<(), SessionError>;

    /// The error for a unit that would take the process to `bytes`, which it cannot afford.
    fn out_of_memory(&self, _bytes: u64) -> SessionError {
        SessionError::Failed(TOO_LARGE.to_owned())
    }
}

/// No periodic work.
pub(crate) struct Idle;

impl Periodic for Idle {
    fn periodic(&mut self, _: &Reached) -> Result<(), SessionError> {
        Ok(())
    }
}

pub(crate) fn id_of(name: &str) -> CommandId {
    lookup(name.as_bytes()).expect("invariant: it is in the table")
}

/// Proposes RAFT.IMPORT with these arguments.
pub(crate) fn tell(net: &Mailbox<ToNet>, arguments: &[&[u8]]) {
    propose_alone(net, "raft.import", arguments);
}

fn propose_alone(net: &Mailbox<ToNet>, name: &str, arguments: &[&[u8]]) {
    let mut batch = Batch::default();
    batch.push(id_of(name), 0, arguments);
    net.send(Proposal::Import(Box::new(Units { batch, count: 1 })));
}

impl Proposer {
    /// Starts a session and waits until that is applied; returns the import state at that point.
    /// The session of an upstream names its supervisor's session, and its position.
    pub(crate) fn begin(
        shared: &Arc<Shared>,
        upstream: Option<(u64, usize)>,
    ) -> Result<(Self, Import), SessionError> {
        let net = shared.jobs.importing.net.get().ok_or(SessionError::Over)?.clone();
        let mut proposer = Self {
            shared: Arc::clone(shared),
            net,
            command: id_of("raft.import"),
            // The number is read back as a signed integer, so it must be positive.
            session: (random_id() as u64 >> 1).max(1),
            number: 0,
            has_proposed: false,
            aborted: shared.jobs.importing.lock().aborted,
            sessions: 1,
            in_flight: VecDeque::new(),
            bytes: 0,
            commands: 0,
            growth: 0,
        };
        let import = proposer.attach(upstream)?;
        proposer.number = proposer.check()?.units;
        proposer.sessions = import.upstreams().len().max(1);
        Ok((proposer, import))
    }

    /// The level of the cluster, which limits the commands that may be proposed.
    pub(crate) fn level(&self) -> Level {
        self.shared.level()
    }

    /// How many databases the cluster has.
    pub(crate) fn databases(&self) -> usize {
        match self.shared.shards.own.get() {
            Some(shard) if !shard.layout().is_plain() => 1,
            _ => self.shared.jobs.importing.lock().databases,
        }
    }

    pub(crate) fn session(&self) -> u64 {
        self.session
    }

    fn attach(&mut self, upstream: Option<(u64, usize)>) -> Result<Import, SessionError> {
        let importing = &self.shared.jobs.importing;
        let epoch = importing.lock().import.epoch();
        let more = upstream.iter().flat_map(|it| [it.0.to_string(), it.1.to_string()]);
        let more: Vec<_> = more.collect();
        self.tell_own(b"ATTACH", &Vec::from_iter(more.iter().map(String::as_bytes)));
        let mut known = importing.lock();
        while known.import.position(self.session).is_none() {
            let is_over = known.aborted != self.aborted
                || known.import.epoch() != epoch
                || !known.import.needs_session()
                || upstream.is_some_and(|(supervisor, _)| known.import.session() != supervisor)
                || !self.shared.raft.leads.load(Ordering::Acquire);
            if is_over {
                return Err(SessionError::Over);
            }
            known = importing.wait(known, POLL_INTERVAL);
        }
        Ok(known.import.clone())
    }

    /// Proposes RAFT.SETTING before the next unit. Inside a unit, it would bring back the TTL
    /// limits that the unit has suspended.
    pub(crate) fn change_setting(&self, arguments: &[&[u8]]) {
        propose_alone(&self.net, "raft.setting", arguments);
    }

    pub(crate) fn tell(&self, arguments: &[&[u8]]) {
        tell(&self.net, arguments);
    }

    /// Proposes a subcommand of RAFT.IMPORT whose first argument is this session.
    pub(crate) fn tell_own(&self, subcommand: &[u8], arguments: &[&[u8]]) {
        self.tell(&[&[subcommand, self.session.to_string().as_bytes()], arguments].concat());
    }

    /// Fails if another session has replaced this one, if one of its units was aborted, or if one
    /// of its commands has failed.
    pub(crate) fn check(&self) -> Result<Position, SessionError> {
        let known = self.shared.jobs.importing.lock();
        if let Some(why) = known.import.divergence() {
            return Err(SessionError::Failed(why));
        }
        let is_on = known.aborted == self.aborted && self.shared.raft.leads.load(Ordering::Acquire);
        known.import.position(self.session).filter(|_| is_on).ok_or(SessionError::Over)
    }

    /// The whole state of the import, unless this session has ended.
    pub(crate) fn import(&self) -> Result<Import, SessionError> {
        let import = self.shared.jobs.importing.state();
        self.check().map(|_| import)
    }

    /// Proposes a unit, once there is room in the window and in memory. Imported commands are never
    /// refused, and a node that they have stalled could not even apply the end of the import.
    pub(crate) fn propose(
        &mut self,
        reached: Reached,
        commands: &Commands,
        periodic: &mut impl Periodic,
    ) -> Result<(), SessionError> {
        let growth = commands.growth();
        if commands.batch.bytes() > TRANSACTION_BYTES_MAX {
            let (bytes, max) = (commands.batch.bytes(), TRANSACTION_BYTES_MAX);
            let why = format!("a transaction of {bytes} bytes exceeds the limit of {max}");
            return Err(SessionError::Failed(why));
        }
        self.wait_for_compression(periodic)?;
        let sessions = self.sessions;
        let in_use_max = self.shared.ledger.pools().load_below().saturating_sub(growth);
        self.wait_until(periodic, |it| {
            it.in_flight.is_empty()
                || !it.exceeds_ceiling(it.growth * sessions as u64)
                    && it.bytes * sessions < IMPORT_WINDOW_BYTES
                    && it.commands * sessions < IMPORT_WINDOW_COMMANDS
                    && gauge::in_use() + it.growth * sessions as u64 <= in_use_max
        })?;
        if !self.shared.ledger.make_room(growth as usize, Bound::Limit) {
            return Err(periodic.out_of_memory(gauge::in_use() + growth));
        }
        // The first unit of a snapshot deletes the old data.
        if self.has_proposed && self.exceeds_ceiling(0) {
            // The apply role may not have published the size after the last unit yet.
            std::thread::sleep(POLL_INTERVAL);
            if self.exceeds_ceiling(0) {
                return Err(SessionError::Failed(TOO_LARGE.to_owned()));
            }
        }
        self.send(reached, commands);
        Ok(())
    }

    /// Values arrive plain, and an import evicts nothing to make room for them. Its units bypass
    /// the gate that holds clients.
    pub(crate) fn wait_for_compression(
        &mut self,
        periodic: &mut impl Periodic,
    ) -> Result<(), SessionError> {
        self.wait_until(periodic, |it| {
            !it.shared.apply.is_compression_behind.load(Ordering::Relaxed)
        })
    }

    /// Whether this much more data is too much for the smallest voter. Otherwise that node could
    /// be killed, and so could each leader that starts the import again. `--load` is exempt, since
    /// it has one node, which must take even the backup of an overfull cluster.
    fn exceeds_ceiling(&self, growth: u64) -> bool {
        let apply = &self.shared.apply;
        let pools = Pools::of(apply.ceiling_bytes.load(Ordering::Relaxed));
        apply.footprint.load(Ordering::Relaxed) as u64 + growth > pools.data_max() + pools.step()
            && !self.shared.jobs.importing.is_loading()
    }

    /// Proposes a unit at once.
    pub(crate) fn send(&mut self, reached: Reached, commands: &Commands) {
        let (growth, count, commands) = (commands.growth(), commands.count, &commands.batch);
        self.has_proposed = true;
        let unit = Unit { session: self.session, number: self.number, reached };
        let arguments = unit.words();
        let arguments: Vec<&[u8]> = arguments.iter().map(Vec::as_slice).collect();
        let mut batch = Batch::default();
        batch.push_unit(self.command, &arguments, commands, count);
        // An empty unit also counts against the window.
        let (number, bytes, commands) = (self.number, batch.bytes(), count as usize + 1);
        self.bytes += bytes;
        self.commands += commands;
        self.growth += growth;
        self.in_flight.push_back(InFlight { number, bytes, commands, growth });
        self.number += 1;
        self.net.send(Proposal::Import(Box::new(Units { batch, count: 1 })));
    }

    /// Waits until all units are applied.
    pub(crate) fn settle(&mut self, periodic: &mut impl Periodic) -> Result<(), SessionError> {
        self.wait_until(periodic, |it| it.in_flight.is_empty())
    }

    fn wait_until(
        &mut self,
        periodic: &mut impl Periodic,
        is_so: impl Fn(&Self) -> bool,
    ) -> Result<(), SessionError> {
        loop {
            let position = self.check()?;
            self.note_applied(position.units);
            periodic.periodic(&position.reached)?;
            if is_so(self) {
                return Ok(());
            }
            let importing = &self.shared.jobs.importing;
            let known = importing.lock();
            if known.import.position(self.session) == Some(position) {
                drop(importing.wait(known, POLL_INTERVAL));
            }
        }
    }

    fn note_applied(&mut self, units: u64) {
        while self.in_flight.front().is_some_and(|first| first.number < units) {
            let first = self.in_flight.pop_front().expect("invariant: just seen");
            self.bytes -= first.bytes;
            self.commands -= first.commands;
            self.growth -= first.growth;
        }
    }
}
