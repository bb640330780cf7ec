//! The INFO raft fields for troubleshooting a cluster that does not start or has lost its majority:
//! what the node is waiting for, what a survivor knows, and which requests are quarantined.

use std::sync::atomic::Ordering;

use super::value::fields;
use super::{Fields, Value};
use crate::engine::state::quarantine::Quarantine;
use crate::node::shared::stats::report::{LostSlot, RaftReport};
use crate::node::shared::status::RaftStatus;
use crate::numbers::Boot;

/// A healthy node reports only the first of these fields.
pub(crate) fn fields(raft: &RaftReport, status: &RaftStatus) -> Fields {
    let survived = status.survived_losses.load(Ordering::Relaxed);
    let mut all = fields![("raft_majority_losses_survived", survived)];
    if let Some(waiting) = &raft.waiting {
        all.extend(fields![("raft_waiting_for", waiting.as_str())]);
    }
    if let Some(lost) = &raft.lost_quorum {
        all.extend(fields![("raft_last_log_id", lost.last.to_string())]);
        for (number, slot) in lost.slots.iter().enumerate() {
            all.push((format!("raft_slot{}", number + 1).into(), voter_record(slot)));
        }
    }
    all
}

/// Empty unless a request has crashed nodes.
pub(crate) fn quarantine(quarantine: &Quarantine) -> impl Iterator<Item = (super::Name, Value)> {
    let paused = quarantine.pauses_writes.then(|| ("raft_writes_paused".into(), true.into()));
    let requests = (1..).zip(&quarantine.requests).map(|(number, request)| {
        // Clients split a record at these two characters.
        let summary = request.summary.replace(',', "\\x2c").replace('=', "\\x3d");
        let record = fields![("id", format!("{:016x}", request.id)), ("request", summary)];
        (format!("raft_quarantined{number}").into(), record.into())
    });
    paused.into_iter().chain(requests)
}

/// The voter with a given node name, and the restarted process that asks to replace it. `-` means
/// that there is none.
fn voter_record(slot: &LostSlot) -> Value {
    let incarnation = |boot: Option<Boot>| boot.map_or("-".to_owned(), |it| format!("{it:032x}"));
    Value::Record(fields![
        ("slot", slot.slot.as_str()),
        ("id", slot.known.map_or("-".into(), |(id, _)| Value::from(id.0))),
        ("boot", incarnation(slot.known.map(|(_, boot)| boot))),
        ("heard", slot.is_heard),
        ("asking_boot", incarnation(slot.asking)),
    ])
}
