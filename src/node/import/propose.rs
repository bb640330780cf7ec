//! Proposes commands from the source in units, and keeps count of them until they are applied.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::session::SessionError;
use super::{LOOK, Shared};
use crate::engine::batch::Batch;
use crate::engine::command::{CommandId, lookup};
use crate::engine::import::{Import, Reached, Unit};
use crate::level::Level;
use crate::limits::{IMPORT_WINDOW_BYTES, IMPORT_WINDOW_COMMANDS, TRANSACTION_BYTES_MAX};
use crate::node::runtime::mailbox::{Mailbox, ToNet};
use crate::node::runtime::payloads::transfer::Units;
use crate::node::runtime::shared::random_id;

/// The proposals of one session.
pub struct Proposer {
    shared: Arc<Shared>,
    net: Mailbox<ToNet>,
    command: CommandId,
    session: u64,
    /// The number of the next unit.
    number: u64,
    /// Incremented when units are given up. This is its value at the begin of the session.
    given_up: u64,
    /// Units under way, and their bytes and commands in all.
    under_way: VecDeque<UnderWay>,
    bytes: usize,
    commands: usize,
}

struct UnderWay {
    number: u64,
    bytes: usize,
    commands: usize,
}

/// Work that must go on while a session waits.
pub trait Tend {
    /// Called about every [`LOOK`].
    fn tend(&mut self, import: &Import) -> Result<(), SessionError>;
}

/// For waits without such work.
pub struct Idle;

impl Tend for Idle {
    fn tend(&mut self, _: &Import) -> Result<(), SessionError> {
        Ok(())
    }
}

pub fn id_of(name: &str) -> CommandId {
    lookup(name.as_bytes()).expect("invariant: it is in the table")
}

/// Puts RAFT.IMPORT with these arguments into the log.
pub fn tell(net: &Mailbox<ToNet>, words: &[&[u8]]) {
    let mut batch = Batch::default();
    batch.push(id_of("raft.import"), 0, words);
    net.send(ToNet::Import(Box::new(Units { batch, count: 1 })));
}

impl Proposer {
    /// Begins a session, and waits until that is applied; returns the import as it is then.
    pub fn begin(shared: &Arc<Shared>) -> Result<(Self, Import), SessionError> {
        let net = shared.importing.net.get().ok_or(SessionError::Over)?.clone();
        let mut proposer = Self {
            shared: Arc::clone(shared),
            net,
            command: id_of("raft.import"),
            // The number is read back as a signed integer, so it must be positive.
            session: (random_id() as u64 >> 1).max(1),
            number: 0,
            given_up: shared.importing.lock().given_up,
            under_way: VecDeque::new(),
            bytes: 0,
            commands: 0,
        };
        let import = proposer.attach()?;
        proposer.number = import.progress().units;
        Ok((proposer, import))
    }

    /// The level of the cluster, which all proposals have to keep to.
    pub fn level(&self) -> Level {
        self.shared.level()
    }

    /// How many databases the cluster has.
    pub fn databases(&self) -> usize {
        self.shared.importing.lock().databases
    }

    pub fn session(&self) -> u64 {
        self.session
    }

    fn attach(&mut self) -> Result<Import, SessionError> {
        let importing = &self.shared.importing;
        let epoch = importing.lock().import.epoch();
        self.tell(&[b"ATTACH", self.session.to_string().as_bytes()]);
        let mut known = importing.lock();
        while known.import.session() != self.session {
            let is_over = known.given_up != self.given_up
                || known.import.epoch() != epoch
                || !known.import.is_active()
                || !self.shared.raft.leads.load(Ordering::Acquire);
            if is_over {
                return Err(SessionError::Over);
            }
            known = importing.wait(known, LOOK);
        }
        Ok(known.import.clone())
    }

    /// Reports that the session has lost the source.
    pub fn detach(&self) {
        self.tell(&[b"DETACH", self.session.to_string().as_bytes()]);
    }

    /// Reports an error that the next session would meet again.
    pub fn fail(&self, why: &str) {
        self.tell(&[b"FAIL", self.session.to_string().as_bytes(), why.as_bytes()]);
    }

    fn tell(&self, words: &[&[u8]]) {
        tell(&self.net, words);
    }

    /// Fails if the session is over, because another has replaced it or one of its units was given
    /// up, or if one of its commands has failed.
    pub fn check(&self) -> Result<Import, SessionError> {
        let known = self.shared.importing.lock();
        if let Some(why) = known.import.divergence() {
            return Err(SessionError::Failed(why));
        }
        let is_on = known.import.session() == self.session
            && known.given_up == self.given_up
            && self.shared.raft.leads.load(Ordering::Acquire);
        if is_on { Ok(known.import.clone()) } else { Err(SessionError::Over) }
    }

    /// Proposes a unit of `count` commands, once there is room in the window.
    pub fn propose(
        &mut self,
        reached: Reached,
        commands: &Batch,
        count: u32,
        tend: &mut impl Tend,
    ) -> Result<(), SessionError> {
        if commands.bytes() > TRANSACTION_BYTES_MAX {
            let (bytes, max) = (commands.bytes(), TRANSACTION_BYTES_MAX);
            let why = format!("a transaction of {bytes} bytes is more than the {max} that fit");
            return Err(SessionError::Failed(why));
        }
        self.wait_until(tend, |it| {
            it.bytes < IMPORT_WINDOW_BYTES && it.commands < IMPORT_WINDOW_COMMANDS
        })?;
        let unit = Unit { session: self.session, number: self.number, reached };
        let words = unit.words();
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let mut batch = Batch::default();
        batch.push_unit(self.command, &words, commands, count);
        // A unit without commands takes room in the window, too.
        let (number, bytes, commands) = (self.number, batch.bytes(), count as usize + 1);
        self.bytes += bytes;
        self.commands += commands;
        self.under_way.push_back(UnderWay { number, bytes, commands });
        self.number += 1;
        self.net.send(ToNet::Import(Box::new(Units { batch, count: 1 })));
        Ok(())
    }

    /// Waits until all units are applied.
    pub fn settle(&mut self, tend: &mut impl Tend) -> Result<(), SessionError> {
        self.wait_until(tend, |it| it.under_way.is_empty())
    }

    fn wait_until(
        &mut self,
        tend: &mut impl Tend,
        is_so: impl Fn(&Self) -> bool,
    ) -> Result<(), SessionError> {
        loop {
            let import = self.check()?;
            self.note_applied(import.progress().units);
            tend.tend(&import)?;
            if is_so(self) {
                return Ok(());
            }
            let importing = &self.shared.importing;
            let known = importing.lock();
            if known.import.progress().units == import.progress().units {
                drop(importing.wait(known, LOOK));
            }
        }
    }

    fn note_applied(&mut self, units: u64) {
        while self.under_way.front().is_some_and(|first| first.number < units) {
            let first = self.under_way.pop_front().expect("invariant: just seen");
            self.bytes -= first.bytes;
            self.commands -= first.commands;
        }
    }
}
