//! Applies announcements ([`crate::raft::Raft::announce`]).

use std::sync::atomic::Ordering;

use crate::engine::keyspace::Part;
use crate::level::{CHECKS, LEVELS, Level, QUARANTINED, RECEIVED, RETURNS};
use crate::net::frame::Finding;
use crate::node::runtime::mailbox::{ToNet, ToRaft};
use crate::node::runtime::shared::Ending;
use crate::numbers::{Seq, Stream};

use super::ApplyRole;

impl ApplyRole {
    #[cold]
    pub(super) fn hear_announcement(&mut self, stream: Stream, number: Seq) {
        match stream {
            LEVELS => self.go_by_level(Level::announced(number)),
            CHECKS => {
                let digest = self.engine.digest_of_part(Part::of_number(number.0));
                self.raft.send(ToRaft::Finding(Finding { number: number.0, digest }));
            }
            // The raft role acts on it.
            RECEIVED => {}
            // A recovery has skipped the command of this entry.
            RETURNS | QUARANTINED => {}
            // A leader uses a new stream only if all members know it.
            _ => log::error!("an announcement of the unknown stream {stream} in the log"),
        }
    }

    /// Applies all further entries by the rules of this level.
    pub(super) fn go_by_level(&mut self, level: Level) {
        if self.engine.level() != level {
            log::info!("the cluster is at level {level} of {}", Level::HIGHEST);
        }
        if level > Level::HIGHEST {
            // No leader admits such a node. This one must not go on by rules that it does not know.
            let text = level.refuse_member(Level::HIGHEST).unwrap_or_default();
            self.shared.end(Ending::NotAdmitted(text));
        }
        let is_raised = level > self.engine.level();
        self.engine.set_level(level);
        self.shared.apply.set_level(level);
        if is_raised && self.shared.raft.leads.load(Ordering::Acquire) {
            self.nets[0].send(ToNet::OfferSettings);
        }
    }
}
