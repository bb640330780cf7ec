//! The effects for the target of a slot migration, where they differ from those for Redis replicas.
//!
//! A whole value is written as [records](crate::engine::export::records), which keep its encoding. A change
//! to a stream is the original command with its time, which also reproduces the idle times of
//! consumers, released entries and idempotent producers.

use super::Cause;
use super::output::Effects;
use super::parts::REPEATED;
use crate::engine::export::transfer::payload::REPLAY;
use crate::engine::keyspace::{Change, Note};
use crate::engine::state::blocked::UNTIL;

/// Their results depend only on their streams, their arguments and the time.
#[rustfmt::skip]
const REPLAYED: [&str; 13] = [
    "xack", "xackdel", "xadd", "xautoclaim", "xcfgset", "xclaim", "xdel", "xdelex", "xgroup",
    "xnack", "xreadgroup", "xsetid", "xtrim",
];

/// The other commands that effects consist of.
#[rustfmt::skip]
const WRITTEN: [&str; 14] = [
    "del", "persist", "pexpireat", "rename", "lpop", "rpop", "hset", "hpexpireat", "spersist",
    "spexpireat", "zadd", "zpopmax", "zpopmin", "zremrangebyrank",
];

/// Whether the effects for a migration may contain this command.
pub(in crate::engine) fn may_write(name: &str) -> bool {
    WRITTEN.iter().chain(&REPEATED).chain(&REPLAYED).any(|it| it.eq_ignore_ascii_case(name))
}

/// Writes a stream command that has changed existing streams. Returns false for any other.
pub(super) fn replay(effects: &mut Effects, notes: &[Note], cause: Cause<'_>) -> bool {
    let is_in_place = |note: &Note| note.change == Change::InPlace && effects.covers(&note.key);
    if notes.is_empty() || !REPLAYED.contains(&cause.name) || !notes.iter().all(is_in_place) {
        return false;
    }
    let arguments = match cause.arguments {
        // The timeout of a blocked client.
        [UNTIL, _, rest @ ..] if cause.name == "xreadgroup" => rest,
        arguments => arguments,
    };
    let (time, has_failed) =
        (cause.now_ms.to_string(), if cause.has_failed() { b"1" } else { b"0" });
    effects.write(&[REPLAY, time.as_bytes(), has_failed, cause.name.as_bytes()], arguments);
    true
}
