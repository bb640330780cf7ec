//! Import state: which external server the cluster replicates from, if any, and how far it has got.
//! This state is replicated so that the next leader can resume the import.
//!
//! The source's data is applied in units. Each unit carries a sequence number and the replication
//! position it reaches, and runs atomically and at most once. It is therefore safe to propose a
//! unit twice, or after another leader has taken over. A session covers one leader's connection to
//! the source; units from earlier sessions are rejected.

mod fence;
mod upstreams;

use std::hash::{Hash, Hasher};

pub(crate) use self::fence::{Fence, FencedNode};
pub(crate) use self::upstreams::{Origin, Upstream};
use crate::engine::base::number::unsigned;
use crate::numbers::Millis;

/// Maximum length of a host name, user name, password or similar argument.
const ARG_BYTES_MAX: usize = 4096;

/// Maximum length of a stored error message.
const ERROR_BYTES_MAX: usize = 512;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Import {
    /// The server that the cluster replicates from.
    source: Option<Source>,
    /// Incremented each time a new source is set.
    epoch: u64,
    /// The session that may propose units, or 0 for none.
    session: u64,
    reached: Reached,
    progress: Progress,
    upstreams: Vec<Upstream>,
    is_complete: bool,
    pub(crate) fence: Fence,
}

/// Part of the digest, so a change needs a level.
impl Hash for Import {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let Self { source, epoch, session, reached, progress, upstreams, is_complete, fence } =
            self;
        (source, epoch, session, reached, progress).hash(state);
        if !upstreams.is_empty() || *is_complete {
            (upstreams, is_complete).hash(state);
        }
        if !fence.nodes().is_empty() {
            fence.hash(state);
        }
    }
}

/// How far one session has got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// The number of the next unit.
    pub(crate) units: u64,
    pub(crate) reached: Reached,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Source {
    pub(crate) host: Vec<u8>,
    pub port: u16,
    /// Empty for the default user.
    pub user: Vec<u8>,
    /// Empty if there is no password.
    pub(crate) password: Vec<u8>,
}

/// The position reached in the source's replication stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Reached {
    pub(crate) phase: Phase,
    /// The source's replication id, and the offset applied so far.
    pub(crate) replid: Vec<u8>,
    pub(crate) offset: u64,
    /// The database currently selected in the replication stream.
    pub database: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Phase {
    /// Nothing has been received from the source.
    #[default]
    Empty,
    /// Loading the source's snapshot.
    Loading,
    /// Applying the source's replication stream.
    Following,
}

/// The progress of the import, for INFO.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Progress {
    /// Units applied so far.
    pub units: u64,
    /// The number of commands in those units, and how many of them failed.
    pub commands: u64,
    pub errors: u64,
    pub(crate) last_error: Vec<u8>,
    /// Why the import has failed, or empty if it has not.
    pub(crate) failure: Vec<u8>,
    /// Whether the link to the source is up, and when that last changed.
    pub(crate) is_linked: bool,
    pub(crate) link_changed_ms: Millis,
}

impl Phase {
    const ALL: [Self; 3] = [Self::Empty, Self::Loading, Self::Following];

    /// The phase's name in commands and snapshots.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Empty => "empty",
            Self::Loading => "loading",
            Self::Following => "following",
        }
    }

    pub(crate) fn find(name: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|phase| phase.name().as_bytes() == name)
    }
}

impl Import {
    /// Whether the cluster replicates from another server.
    pub(crate) fn is_active(&self) -> bool {
        self.source.is_some()
    }

    pub fn source(&self) -> Option<&Source> {
        self.source.as_ref()
    }

    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    pub fn session(&self) -> u64 {
        self.session
    }

    pub(crate) fn reached(&self) -> &Reached {
        &self.reached
    }

    pub(crate) fn progress(&self) -> &Progress {
        &self.progress
    }

    /// `None` if the session has ended.
    pub(crate) fn position(&self, session: u64) -> Option<Position> {
        let (units, reached) = match self.upstream_of(session) {
            Some(at) => (self.upstreams[at].units, &self.upstreams[at].reached),
            None => self.is_of(session).then_some((self.progress.units, &self.reached))?,
        };
        Some(Position { units, reached: reached.clone() })
    }

    /// Whether the leader should be connected to the source.
    pub(crate) fn needs_session(&self) -> bool {
        self.is_active() && self.progress.failure.is_empty() && !self.is_complete
    }

    /// The state of the import in one word, for INFO.
    pub fn state(&self) -> &'static str {
        match (&self.source, self.reached.phase) {
            (None, _) => "none",
            (Some(_), _) if !self.progress.failure.is_empty() => "failed",
            (Some(_), _) if self.is_complete => "complete",
            (Some(_), Phase::Empty) => "connecting",
            (Some(_), _) if !self.progress.is_linked => "connecting",
            (Some(_), phase) => phase.name(),
        }
    }

    /// Restores the import state from a snapshot.
    pub fn restore(
        source: Option<Source>,
        (epoch, session): (u64, u64),
        reached: Reached,
        progress: Progress,
    ) -> Self {
        Self { source, epoch, session, reached, progress, ..Self::default() }
    }

    /// Starts replicating from `source`. Returns false if it is already the source.
    ///
    /// The position reached with a previous source is kept for a partial resync, since the new
    /// source may share its history.
    pub(in crate::engine) fn follow(&mut self, source: Source, now_ms: Millis) -> bool {
        let is_same = |own: &Source| (&own.host, own.port) == (&source.host, source.port);
        let has_failed = !self.progress.failure.is_empty();
        if !has_failed && self.source.as_ref().is_some_and(is_same) {
            return false;
        }
        if has_failed || !self.upstreams.is_empty() {
            self.reached = Reached::default();
        }
        (self.upstreams, self.is_complete) = (Vec::new(), false);
        self.source = Some(source);
        self.epoch += 1;
        self.session = 0;
        self.progress = Progress { link_changed_ms: now_ms, ..Progress::default() };
        true
    }

    /// Replaces the source's address after a failover, and keeps the position. Unlike
    /// [`Self::follow`], it cannot restart an import that an operator has ended meanwhile.
    pub(in crate::engine) fn redirect(&mut self, session: u64, new: Source, now_ms: Millis) {
        let is_current = self.is_of(session);
        let Some(source) = self.source.as_mut().filter(|_| is_current) else { return };
        (source.host, source.port) = (new.host, new.port);
        // A shard asks these before the source's address.
        self.upstreams.iter_mut().for_each(|it| it.origin.nodes.clear());
        self.end_sessions(now_ms);
    }

    pub(in crate::engine) fn set_credentials(&mut self, user: &[u8], password: &[u8]) {
        if let Some(source) = &mut self.source {
            (source.user, source.password) = (user.to_vec(), password.to_vec());
        }
    }

    pub(in crate::engine) fn stop(&mut self) {
        *self =
            Self { epoch: self.epoch, fence: std::mem::take(&mut self.fence), ..Self::default() };
    }

    /// Accepts units from this session from now on, provided that there is a source.
    pub(in crate::engine) fn attach(&mut self, session: u64, now_ms: Millis) {
        if !self.needs_session() || session == 0 {
            return;
        }
        self.end_sessions(now_ms);
        self.session = session;
        if self.reached.phase == Phase::Loading && self.upstreams.is_empty() {
            // A partial snapshot is useless, so restart the import.
            self.reached = Reached::default();
        }
    }

    /// Records that the session has lost its connection to the source.
    pub(in crate::engine) fn detach(&mut self, session: u64, now_ms: Millis) {
        if let Some(at) = self.upstream_of(session) {
            self.upstreams[at].detach();
            self.summarize(now_ms);
        } else if self.is_of(session) {
            self.end_sessions(now_ms);
        }
    }

    fn end_sessions(&mut self, now_ms: Millis) {
        self.session = 0;
        self.upstreams.iter_mut().for_each(Upstream::detach);
        self.set_linked(false, now_ms);
    }

    /// Fails the import permanently because the session hit something unsupported.
    pub(in crate::engine) fn fail(&mut self, session: u64, why: &[u8], now_ms: Millis) {
        if self.position(session).is_some() {
            self.progress.failure = why[..why.len().min(ERROR_BYTES_MAX)].to_vec();
            self.end_sessions(now_ms);
        }
    }

    /// Why the import must stop, if a replicated command failed here. The source only sends
    /// commands that it has run, so a failure means that the data has diverged.
    pub(crate) fn divergence(&self) -> Option<String> {
        let error = || String::from_utf8_lossy(&self.progress.last_error);
        (self.progress.errors > 0).then(|| format!("a write of the source fails here: {}", error()))
    }

    /// Fails the import if the data has diverged from the source.
    pub(in crate::engine) fn fail_if_diverged(&mut self, now_ms: Millis) {
        if let Some(why) = self.divergence() {
            self.fail(self.session, why.as_bytes(), now_ms);
        }
    }

    fn set_linked(&mut self, is_linked: bool, now_ms: Millis) {
        if self.progress.is_linked != is_linked {
            self.progress.is_linked = is_linked;
            self.progress.link_changed_ms = now_ms;
        }
    }

    fn is_of(&self, session: u64) -> bool {
        self.is_active() && session != 0 && self.session == session
    }

    /// Whether `unit` is the next one in sequence.
    pub(in crate::engine) fn admits(&self, unit: &Unit) -> bool {
        self.position(unit.session).is_some_and(|it| it.units == unit.number)
    }

    /// Records that a unit with this many commands has run.
    pub(in crate::engine) fn advance(&mut self, unit: Unit, commands: u64, now_ms: Millis) {
        self.progress.units += 1;
        self.progress.commands += commands;
        if let Some(at) = self.upstream_of(unit.session) {
            let upstream = &mut self.upstreams[at];
            (upstream.units, upstream.is_linked) = (upstream.units + 1, true);
            upstream.reached = unit.reached;
            return self.summarize(now_ms);
        }
        self.reached = unit.reached;
        self.set_linked(true, now_ms);
    }

    /// Records that a command failed with this error.
    pub(in crate::engine) fn note_error(&mut self, text: &[u8]) {
        self.progress.errors += 1;
        self.progress.last_error = text[..text.len().min(ERROR_BYTES_MAX)].to_vec();
    }
}

/// The header that precedes a unit's commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Unit {
    pub(crate) session: u64,
    /// The number of preceding units.
    pub(crate) number: u64,
    /// The position after this unit has been applied.
    pub(crate) reached: Reached,
}

/// The first argument of a unit header.
pub(crate) const UNIT: &[u8] = b"UNIT";

impl Unit {
    /// The arguments of the command that starts the unit.
    pub(crate) fn words(&self) -> [Vec<u8>; 7] {
        let number = |number: u64| number.to_string().into_bytes();
        [
            UNIT.to_vec(),
            number(self.session),
            number(self.number),
            self.reached.phase.name().as_bytes().to_vec(),
            self.reached.replid.clone(),
            number(self.reached.offset),
            number(self.reached.database.into()),
        ]
    }

    pub(in crate::engine) fn parse(args: &[&[u8]]) -> Option<Self> {
        let [UNIT, session, number, phase, replid, offset, database] = args else { return None };
        if replid.len() > ARG_BYTES_MAX {
            return None;
        }
        Some(Self {
            session: unsigned(session)?,
            number: unsigned(number)?,
            reached: Reached {
                phase: Phase::find(phase)?,
                replid: replid.to_vec(),
                offset: unsigned(offset)?,
                database: unsigned(database)?.try_into().ok()?,
            },
        })
    }
}

/// Parses the arguments of REPLICAOF, which the node has already validated.
pub(in crate::engine) fn source(args: &[&[u8]]) -> Option<Source> {
    let [host, port, user, password] = args else { return None };
    let fits = [host, user, password].iter().all(|arg| arg.len() <= ARG_BYTES_MAX);
    fits.then_some(())?;
    Some(Source {
        host: host.to_vec(),
        port: unsigned(port)?.try_into().ok()?,
        user: user.to_vec(),
        password: password.to_vec(),
    })
}
