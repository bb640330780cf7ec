//! Internal commands that the node itself proposes. No client waits for their replies.

use crate::engine::base::ceiling::MemoryReport;
use crate::engine::base::reply::Protocol;
use crate::engine::base::reservations::Reservation;
use crate::engine::command::batch::Caller;
use crate::engine::command::{CommandId, lookup};
use crate::engine::keyspace::Victim;
use crate::node::roles::net::env::Env;
use crate::node::shared::mail::payloads::transfer::Units;
use crate::node::shared::mail::{Ended, HeldLocks, Undelivered};
use crate::node::shared::session::Session;
use crate::numbers::{Index, MemberId};

use super::Pass;

/// The prefix of internal commands, and of the commands that nodes send to each other.
pub(crate) const RAFT_PREFIX: &str = "raft.";

/// Precondition: `name` is in the command table.
pub(crate) fn command_id(name: &[u8]) -> CommandId {
    lookup(name).expect("invariant: the name is in the command table")
}

/// Ends a session's watches and blocked command on all nodes, and releases locks as `ended` says.
pub(crate) fn reset_session(ended: Ended, pass: &mut Pass, env: &Env) {
    let caller = Caller { session: ended.session, protocol: Protocol::Resp2 };
    pass.writes.push_for(caller, command_id(b"reset"), 0, &[]);
    pass.pending.ended.push(ended);
    pass.assign_to_node(1);
    let unlock: Option<&[&[u8]]> = match ended.locks {
        HeldLocks::Stay => None,
        HeldLocks::End => Some(&[]),
        HeldLocks::EndUnanswered => Some(&[b"UNANSWERED"]),
    };
    if let Some(arguments) = unlock {
        // Both commands must be in the same pass, since they are retried together. RESET comes
        // first, so that the released locks cannot be granted to this session again.
        pass.writes.push_for(caller, command_id(b"raft.unlock"), 0, arguments);
        pass.assign_to_node(1);
    }
    pass.submit_if_full(env);
}

/// Ends the session's watches on all nodes, if it has any.
pub(crate) fn unwatch(session: &mut Session, pass: &mut Pass, env: &Env) {
    if std::mem::take(&mut session.watches) {
        let ended = Ended { session: session.id, insists: false, locks: HeldLocks::Stay };
        reset_session(ended, pass, env);
    }
}

/// Puts back the elements that were popped for disconnected clients. Retried if the pass aborts.
pub(crate) fn return_elements(undelivered: Vec<Undelivered>, pass: &mut Pass, env: &Env) {
    let numbers = undelivered.iter().flat_map(|it| [it.session, it.index]);
    let numbers: Vec<String> = numbers.map(|number| number.to_string()).collect();
    let numbers = numbers.iter().map(String::as_bytes);
    let arguments: Vec<&[u8]> = std::iter::once(&b"CLIENTS"[..]).chain(numbers).collect();
    pass.pending.returned.extend(undelivered);
    pass.add_internal(command_id(b"raft.return"), &arguments, env);
}

/// Evicts keys on all nodes. They were chosen after applying the entry at `index`.
pub(crate) fn evict(index: Index, victims: &[Victim], pass: &mut Pass, env: &Env) {
    let index = index.0.to_string();
    let last = victims.iter().map(|victim| victim.database).max().unwrap_or(0);
    let databases: Vec<String> = (0..=last).map(|it| it.to_string()).collect();
    let pairs = victims.iter().flat_map(|Victim { database, key }| {
        [databases[usize::from(*database)].as_bytes(), key.as_slice()]
    });
    let arguments: Vec<&[u8]> = std::iter::once(index.as_bytes()).chain(pairs).collect();
    pass.pending.evicts = true;
    let before = pass.writes.bytes();
    pass.writes.push(command_id(b"raft.evict"), 0, &arguments);
    pass.exempt_from_throttle(pass.writes.bytes() - before);
    pass.assign_to_node(1);
    pass.submit_if_full(env);
}

/// Like an eviction, it frees memory, so writers must not wait for its bytes.
pub(crate) fn compress(units: &Units, pass: &mut Pass, env: &Env) {
    pass.pending.compresses = true;
    let before = pass.writes.bytes();
    pass.writes.append(&units.batch);
    pass.exempt_from_throttle(pass.writes.bytes() - before);
    pass.assign_to_node(units.count);
    pass.submit_if_full(env);
}

/// Proposes commands that were read from the source of an import.
pub(crate) fn import(units: &Units, pass: &mut Pass, env: &Env) {
    if !env.is_serving() && !env.shared.jobs.importing.is_loading() {
        return env.shared.jobs.importing.note_given_up();
    }
    pass.writes.append(&units.batch);
    pass.pending.imports = true;
    pass.assign_to_node(units.count);
    pass.submit_if_full(env);
}

/// Proposes RAFT.HOTKEYS. It is not retried: the client that waits for it has a timeout.
pub(crate) fn exchange_hotkeys(arguments: &[Vec<u8>], pass: &mut Pass, env: &Env) {
    if env.is_serving() {
        let arguments: Vec<&[u8]> = arguments.iter().map(Vec::as_slice).collect();
        pass.add_internal(command_id(b"raft.hotkeys"), &arguments, env);
    }
}

pub(crate) fn report_memory(report: MemoryReport, pass: &mut Pass, env: &Env) {
    let pressure = [b'0' + u8::from(report.is_short) + u8::from(report.is_leaking())];
    let cap = report.data_cap.filter(|_| !report.is_leaking()).unwrap_or(0);
    let [limit, cap] = [report.limit_bytes, cap].map(|bytes| bytes.to_string());
    let arguments: [&[u8]; 4] = [b"MEMORY", limit.as_bytes(), &pressure, cap.as_bytes()];
    pass.add_internal(command_id(b"raft.setting"), &arguments, env);
}

/// Never submits the pass, so that a request can follow in the same entry.
pub(crate) fn reserve(reservation: Reservation, pass: &mut Pass, env: &Env) {
    let Reservation { input, request, growth, working } = reservation;
    let numbers = [env.stream.into(), input, request, growth, working].map(|it| it.to_string());
    let numbers = numbers.iter().map(String::as_bytes);
    let arguments: Vec<&[u8]> = std::iter::once(&b"ROOM"[..]).chain(numbers).collect();
    pass.writes.push(command_id(b"raft.setting"), 0, &arguments);
    pass.assign_to_node(1);
}

pub(crate) fn withdraw_pressure(member: MemberId, pass: &mut Pass, env: &Env) {
    let member = member.to_string();
    pass.add_internal(command_id(b"raft.setting"), &[b"SILENT", member.as_bytes()], env);
}

/// Proposes this node's values for the cluster-wide settings that have no value yet.
pub(crate) fn seed_settings(pass: &mut Pass, env: &Env) {
    let settings = env.settings.shared().brought();
    let pairs = settings.iter().flat_map(|(name, value)| [name.as_bytes(), value.as_bytes()]);
    let arguments: Vec<&[u8]> = std::iter::once(&b"FOUND"[..]).chain(pairs).collect();
    pass.add_internal(command_id(b"raft.setting"), &arguments, env);
}
