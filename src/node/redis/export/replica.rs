//! One Redis replica: its snapshot, its replication stream, and their limits.

use std::collections::VecDeque;

use super::backlog::Backlog;
use super::refusal;
use crate::base::limits::{
    REPLICA_KEPT_BYTES, REPLICA_PING_MS, REPLICA_TIMEOUT_MS, SNAPSHOT_PIECE_BYTES,
};
use crate::base::shared_bytes::SharedBytes;
use crate::config::OutputLimit;
use crate::engine::Engine;
use crate::engine::export::effects::Recorded;
use crate::engine::export::rdb::{FieldDeadlines, FileWriter};
use crate::engine::keyspace::Keyspace;
use crate::engine::types::modules::Modules;
use crate::node::memory::flushed::FlushedData;
use crate::node::shared::mail::payloads::transfer::{Request, ToReplica};
use crate::node::shared::mail::{ClientHandle, ConnectionOrder, Mailbox, ToNet};
use crate::node::shared::status::transfers::Transfer;
use crate::numbers::Millis;

const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

pub(super) const OVER_LIMIT: &str =
    "its pending output exceeds client-output-buffer-limit for replicas";

const CHANGED: &str = "this node has no memory to buffer its snapshot, and the data has changed \
     since it was measured; pause writes, or use a client that sends REPLCONF capa eof";

const FREED: &str = "this node no longer keeps the data of that flush";

const MOVED: &str = "slots have moved since that flush, so its data cannot be combined with the \
     other databases; use 'mayfly restore --snapshot' without --flush";

/// A replica's connection, which its net role owns.
pub(super) struct Link {
    client: ClientHandle,
    net: Mailbox<ToNet>,
    /// Bytes handed to the net role but not yet to the kernel.
    inflight: usize,
    window_bytes: usize,
}

impl Link {
    pub(crate) fn new(client: ClientHandle, net: Mailbox<ToNet>, window_bytes: usize) -> Self {
        Self { client, net, inflight: 0, window_bytes }
    }

    fn tell(&self, message: ToReplica) {
        self.net.send(ConnectionOrder::Replica(self.client.connection, message));
    }

    fn send(&mut self, bytes: SharedBytes) {
        self.inflight += bytes.len();
        self.tell(ToReplica::Send(bytes));
    }

    fn say(&mut self, text: &str) {
        self.send(text.as_bytes().to_vec().into());
    }

    fn has_room(&self) -> bool {
        self.inflight < self.window_bytes
    }

    pub(crate) fn refuse(mut self, reason: &str) {
        self.say(&format!("-{}\r\n", refusal(reason)));
        self.tell(ToReplica::Finish);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Waiting for its snapshot to start.
    Queued,
    Writing,
    /// The snapshot has been written. A replica recognises the EOF mark only if nothing follows it,
    /// so streaming waits for the first acknowledgement.
    Loading,
    Online,
    Ended,
}

/// How a replica learns where its snapshot ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Framing {
    Mark,
    /// The length comes first, so the snapshot is buffered.
    Buffered,
    /// There is no memory for that. The snapshot is written once only to add up its length.
    Measuring(usize),
    /// It is written again, and must have this many more bytes.
    Measured(usize),
}

pub(super) struct Replica {
    request: Request,
    /// The replication id.
    id: String,
    /// The EOF mark of the snapshot: 40 bytes that no client can predict.
    mark: String,
    /// `None` after the connection has broken.
    link: Option<Link>,
    pub(crate) phase: Phase,
    writer: Option<FileWriter>,
    /// The footprint of the data when its snapshot began, and the bytes that it has read since.
    footprint: usize,
    drained: usize,
    framing: Framing,
    /// The latest piece of a measured snapshot. Without it, one that is too long looks incomplete.
    withheld: Option<SharedBytes>,
    /// Pieces of the snapshot, buffered until its length is known.
    held: VecDeque<SharedBytes>,
    held_bytes: usize,
    backlog: Backlog,
    sent: u64,
    reached: u64,
    /// When the replica last made progress, or had nothing to read.
    moved_ms: Millis,
    pinged_ms: Millis,
    over_soft_since_ms: Option<Millis>,
    lacks_field_deadlines: bool,
    lacks_member_deadlines: bool,
}

impl Replica {
    pub(crate) fn new(
        request: Request,
        link: Link,
        id: String,
        mark: String,
        now_ms: Millis,
    ) -> Self {
        Self {
            framing: if request.takes_mark { Framing::Mark } else { Framing::Buffered },
            withheld: None,
            request,
            id,
            mark,
            link: Some(link),
            phase: Phase::Queued,
            writer: None,
            footprint: 0,
            drained: 0,
            held: VecDeque::new(),
            held_bytes: 0,
            backlog: Backlog::default(),
            sent: 0,
            reached: 0,
            moved_ms: now_ms,
            pinged_ms: now_ms,
            over_soft_since_ms: None,
            lacks_field_deadlines: false,
            lacks_member_deadlines: false,
        }
    }

    pub(crate) fn is_client(&self, client: ClientHandle) -> bool {
        self.link.as_ref().is_some_and(|link| link.client == client)
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.link.is_some()
    }

    pub(crate) fn wants_stream(&self) -> bool {
        !self.request.only_snapshot
    }

    /// Whether effects are added to its backlog.
    pub(crate) fn follows(&self) -> bool {
        self.wants_stream() && !matches!(self.phase, Phase::Queued | Phase::Ended)
    }

    fn name(&self) -> String {
        format!("{}:{}", self.request.host, self.request.port)
    }

    /// Whether its snapshot has not started yet. Until then it accepts keepalive newlines and
    /// errors.
    fn awaits_snapshot(&self) -> bool {
        let lacks_length = matches!(self.framing, Framing::Buffered | Framing::Measuring(_));
        self.phase == Phase::Queued || (self.phase == Phase::Writing && lacks_length)
    }

    /// Drops the replica if it would be sent data of a module that it is not known to have.
    pub(crate) fn check_modules(
        &mut self,
        keyspace: &mut Keyspace,
        needed: Modules,
        known: Modules,
    ) {
        let missing = needed.iter().find(|module| !known.contains(*module));
        if let Some(module) = missing.filter(|_| self.request.is_server) {
            let (values, name) = (module.values(), module.name());
            let reason = format!(
                "the cluster has {values}, for which a replica needs the module {name}; if every \
                 replica of this node has it, say so with the setting replica-modules"
            );
            self.end(keyspace, &reason);
        }
    }

    pub(crate) fn begin_snapshot(&mut self, engine: &mut Engine, flushed: &FlushedData) {
        let mut flush = self.request.flush.and_then(|index| flushed.open(index));
        flush.iter_mut().for_each(|it| it.includes_others &= !self.request.only_flushed);
        match &flush {
            None if self.request.flush.is_some() => return self.end(&mut engine.keyspace, FREED),
            Some(it) if !it.is_consistent_with(engine) => {
                return self.end(&mut engine.keyspace, MOVED);
            }
            _ => {}
        }
        log::info!("starting a snapshot for replica {}", self.name());
        let Request { field_deadlines, only_functions, takes_mark, .. } = self.request;
        let link = self.link.as_mut().expect("invariant: a queued replica is connected");
        if let Framing::Measured(length) = self.framing {
            link.say(&format!("${length}\r\n"));
        } else if self.request.position.is_some() {
            link.say(&format!("+FULLRESYNC {} 0\r\n", self.id));
        }
        if takes_mark {
            link.say(&format!("$EOF:{}\r\n", self.mark));
        }
        let writer = match flush {
            Some(flush) => FileWriter::of_flush(engine, flush),
            None => {
                let mut writer = FileWriter::new(engine, field_deadlines, !only_functions);
                if let Some(mark) = self.request.backup {
                    writer.include_state(engine, mark);
                }
                writer
            }
        };
        self.writer = Some(writer.with_member_deadlines(self.request.takes_member_deadlines));
        // A backup has a compressed value in both forms.
        let stats = engine.keyspace.compression_stats();
        let left_out = if self.request.backup.is_some() { 0 } else { stats.stored_bytes };
        (self.phase, self.footprint, self.drained) =
            (Phase::Writing, engine.keyspace.memory() + stats.plain_bytes - left_out, 0);
        if engine.keyspace.has_field_deadlines() {
            self.note_field_deadlines();
        }
    }

    /// The progress of its snapshot, if that is being sent. The changes that wait for it get half
    /// of `bytes_max`, since more follow while the replica loads the snapshot.
    pub(crate) fn transfer(&self, keyspace: &Keyspace, bytes_max: usize) -> Option<Transfer> {
        let link = self.link.as_ref().filter(|_| !self.awaits_snapshot())?;
        let backlog = self.waiting_bytes() as usize;
        (self.phase == Phase::Writing).then(|| Transfer {
            delivered: self.drained,
            left: self.footprint.saturating_sub(self.drained).max(link.window_bytes),
            copies: keyspace.paced_copy_bytes(),
            backlog,
            room: match self.wants_stream() {
                true => (bytes_max / 2).saturating_sub(backlog),
                false => usize::MAX,
            },
            next_item: link.inflight,
            ..Transfer::default()
        })
    }

    /// Writes a piece of the snapshot; returns whether there was room for one.
    pub(crate) fn write_piece(&mut self, keyspace: &mut Keyspace) -> bool {
        let link = self.link.as_mut().filter(|link| link.has_room());
        let (Some(writer), Some(link)) = (&mut self.writer, link) else { return false };
        if writer.is_aborted() {
            self.end(keyspace, FREED);
            return true;
        }
        // The last call writes no key, so no set is missed.
        let has_member_deadlines = writer.has_dropped_member_deadlines();
        match (writer.next_piece(keyspace, SNAPSHOT_PIECE_BYTES), &mut self.framing) {
            (Some(piece), _) if piece.is_empty() => {}
            (Some(piece), Framing::Mark) => link.send(piece),
            (Some(piece), Framing::Buffered) => {
                self.held_bytes += piece.len();
                self.held.push_back(piece);
            }
            (None, Framing::Mark) => {
                link.say(&self.mark);
                (self.writer, self.phase) = (None, Phase::Loading);
            }
            (None, Framing::Buffered) => {
                link.say(&format!("${}\r\n", self.held_bytes));
                (self.writer, self.phase) = (None, Phase::Online);
            }
            (Some(piece), Framing::Measuring(length)) => *length += piece.len(),
            (None, Framing::Measuring(length)) => {
                self.framing = Framing::Measured(*length);
                (self.writer, self.phase, self.backlog) = (None, Phase::Queued, Backlog::default());
            }
            (Some(piece), Framing::Measured(left)) if piece.len() <= *left => {
                *left -= piece.len();
                self.withheld.replace(piece).into_iter().for_each(|piece| link.send(piece));
            }
            (None, Framing::Measured(0)) => {
                self.withheld.take().into_iter().for_each(|piece| link.send(piece));
                (self.writer, self.phase) = (None, Phase::Online);
            }
            (_, Framing::Measured(_)) => self.end(keyspace, CHANGED),
        }
        if has_member_deadlines {
            self.note_member_deadlines();
        }
        true
    }

    pub(crate) fn append(&mut self, recorded: &Recorded) {
        let Request { field_deadlines, takes_member_deadlines, .. } = self.request;
        let parts = recorded.parts_for(field_deadlines, takes_member_deadlines);
        parts.for_each(|part| self.backlog.append(part));
        if recorded.has_member_deadlines() {
            self.note_member_deadlines();
        }
        if recorded.has_field_deadlines() {
            self.note_field_deadlines();
        }
    }

    fn note_member_deadlines(&mut self) {
        if !self.request.takes_member_deadlines
            && !std::mem::replace(&mut self.lacks_member_deadlines, true)
        {
            log::warn!(
                "replica {} may not support set member TTLs, so members are sent without them; \
                 they expire there only while it follows this cluster",
                self.name()
            );
        }
    }

    fn note_field_deadlines(&mut self) {
        if self.request.field_deadlines == FieldDeadlines::LeftOut
            && !std::mem::replace(&mut self.lacks_field_deadlines, true)
        {
            log::warn!(
                "replica {} may not support hash field TTLs, so fields are sent without them; \
                 they expire there only while it follows this cluster",
                self.name()
            );
        }
    }

    /// Sends as much as the connection has room for.
    pub(crate) fn send(&mut self, now_ms: Millis) {
        let awaits_snapshot = self.awaits_snapshot();
        let Some(link) = &mut self.link else { return };
        if link.inflight == 0 {
            self.moved_ms = now_ms;
        }
        if now_ms >= self.pinged_ms + REPLICA_PING_MS {
            self.pinged_ms = now_ms;
            if awaits_snapshot {
                link.say("\n");
            } else if self.phase == Phase::Online && !self.request.only_snapshot {
                self.backlog.append(PING);
            }
        }
        while self.phase == Phase::Online && link.has_room() {
            if let Some(piece) = self.held.pop_front() {
                self.held_bytes -= piece.len();
                link.send(piece);
            } else if self.sent < self.backlog.end() {
                let bytes = self.backlog.read(self.sent);
                self.sent += bytes.len() as u64;
                link.send(bytes.to_vec().into());
            } else {
                break;
            }
        }
        self.backlog.forget_before(self.sent.saturating_sub(REPLICA_KEPT_BYTES).max(self.reached));
        let is_written = matches!(self.phase, Phase::Loading | Phase::Online);
        if self.request.only_snapshot && is_written && link.inflight == 0 {
            link.tell(ToReplica::Finish);
            (self.link, self.phase) = (None, Phase::Ended);
        }
    }

    pub(crate) fn on_drained(&mut self, bytes: usize, now_ms: Millis) {
        if let Some(link) = &mut self.link {
            link.inflight -= bytes;
            self.drained += bytes;
            self.moved_ms = now_ms;
        }
    }

    pub(crate) fn on_reached(&mut self, offset: u64) {
        self.reached = offset.min(self.sent);
        if self.phase == Phase::Loading {
            self.phase = Phase::Online;
        }
    }

    pub(crate) fn on_closed(&mut self, keyspace: &mut Keyspace, now_ms: Millis) {
        log::info!("replica {} disconnected", self.name());
        (self.link, self.moved_ms) = (None, now_ms);
        if !self.can_resume() {
            self.end(keyspace, "it has disconnected");
        }
    }

    fn can_resume(&self) -> bool {
        let has_snapshot = self.writer.is_none() && self.held.is_empty();
        self.follows() && has_snapshot && self.request.position.is_some()
    }

    /// The offset at which a partial resynchronisation can serve the request, if one is possible.
    pub(crate) fn offset_for(&self, request: &Request) -> Option<u64> {
        let (id, next) = request.position.as_ref().filter(|_| !request.only_snapshot)?;
        let offset = u64::try_from(*next).ok()?.checked_sub(1)?;
        let is_same = id == self.id.as_bytes()
            && request.field_deadlines == self.request.field_deadlines
            && request.takes_member_deadlines == self.request.takes_member_deadlines;
        (is_same && self.can_resume() && self.backlog.reaches(offset)).then_some(offset)
    }

    /// Resumes the stream on a new connection.
    pub(crate) fn resume(&mut self, request: Request, mut link: Link, offset: u64, now_ms: Millis) {
        link.say(&format!("+CONTINUE {}\r\n", self.id));
        (self.request, self.link, self.phase) = (request, Some(link), Phase::Online);
        (self.sent, self.reached, self.moved_ms) = (offset, offset, now_ms);
        log::info!("replica {} resumed at offset {offset}", self.name());
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        self.backlog.bytes() + self.held_bytes
    }

    /// Frees what the replica can do without.
    pub(crate) fn shrink(&mut self) {
        self.backlog.forget_before(self.sent);
        if self.phase == Phase::Writing && self.framing == Framing::Buffered {
            self.framing = Framing::Measuring(std::mem::take(&mut self.held_bytes));
            self.held.clear();
        }
    }

    /// Bytes that are queued because the connection is full.
    pub(crate) fn waiting_bytes(&self) -> u64 {
        self.backlog.end() - self.sent + self.held_bytes as u64
    }

    /// Returns why the replica must be dropped, if it must.
    pub(crate) fn fault(&mut self, limit: OutputLimit, now_ms: Millis) -> Option<&'static str> {
        let is_over = |max: u64| max > 0 && self.waiting_bytes() > max;
        let is_over_hard = is_over(limit.hard);
        self.over_soft_since_ms =
            is_over(limit.soft).then(|| self.over_soft_since_ms.unwrap_or(now_ms));
        let is_late = |since_ms| (now_ms - since_ms) / 1000 >= limit.soft_seconds;
        if is_over_hard || self.over_soft_since_ms.is_some_and(is_late) {
            return Some(OVER_LIMIT);
        }
        (now_ms > self.moved_ms + REPLICA_TIMEOUT_MS).then_some("it has stopped reading")
    }

    pub(crate) fn end(&mut self, keyspace: &mut Keyspace, reason: &str) {
        if self.writer.take().is_some() {
            keyspace.end_walk();
        }
        if let Some(link) = self.link.take() {
            log::warn!("disconnecting replica {}: {reason}", self.name());
            if self.awaits_snapshot() { link.refuse(reason) } else { link.tell(ToReplica::Close) }
        }
        self.phase = Phase::Ended;
    }

    /// The replica's INFO line, with Redis's state names.
    pub(crate) fn describe(&self) -> String {
        let state = match self.phase {
            _ if self.link.is_none() => "disconnected",
            Phase::Queued => "wait_bgsave",
            Phase::Online if self.held.is_empty() => "online",
            _ => "send_bulk",
        };
        let Request { host, port, .. } = &self.request;
        let (offset, behind) = (self.reached, self.backlog.end() - self.reached);
        format!("ip={host},port={port},state={state},offset={offset},behind={behind}")
    }
}
