//! Fields of INFO raft for an operator whose cluster does not come up or is lost: what the node
//! waits for, and what a survivor of a lost majority knows.

use std::sync::atomic::Ordering;

use crate::engine::quarantine::Quarantine;
use crate::node::runtime::shared::Shared;
use crate::node::stats::report::{LostSlot, RaftReport};

/// Few fields, if the cluster serves.
pub fn fields(raft: &RaftReport, shared: &Shared) -> Vec<(String, String)> {
    let survived = shared.raft.survived_losses.load(Ordering::Relaxed).to_string();
    let mut all = vec![("majority_losses_survived".to_owned(), survived)];
    if let Some(waiting) = &raft.waiting {
        all.push(("waiting_for".to_owned(), waiting.clone()));
    }
    if let Some(lost) = &raft.lost_quorum {
        all.push(("last_log_id".to_owned(), lost.last.to_string()));
        for (number, slot) in lost.slots.iter().enumerate() {
            all.push((format!("slot{}", number + 1), line(slot)));
        }
    }
    all
}

/// No fields, unless a request has crashed nodes.
pub fn quarantine(quarantine: &Quarantine) -> impl Iterator<Item = (String, String)> {
    let paused = quarantine.pauses_writes.then(|| ("writes_paused".to_owned(), "yes".to_owned()));
    let requests = (1..).zip(&quarantine.requests).map(|(number, request)| {
        // Clients split such a value at these two characters.
        let summary = request.summary.replace(',', "\\x2c").replace('=', "\\x3d");
        (format!("quarantined{number}"), format!("id={:016x},request={summary}", request.id))
    });
    paused.into_iter().chain(requests)
}

/// The voter of a slot, and the process that asks for its place; `-` if there is none.
fn line(slot: &LostSlot) -> String {
    let none = || "-".to_owned();
    let (id, boot) = match slot.known {
        Some((id, boot)) => (id.to_string(), format!("{boot:032x}")),
        None => (none(), none()),
    };
    format!(
        "slot={},id={id},boot={boot},heard={},asking_boot={}",
        slot.slot,
        if slot.is_heard { "yes" } else { "no" },
        slot.asking.map_or_else(none, |boot| format!("{boot:032x}")),
    )
}
