//! The raft role's part in the [kept snapshot](crate::node::memory::kept_snapshot): it compacts the
//! log up to it, and sends it to joining members. For those it takes the apply role's place in a
//! round of [`crate::node::cluster::snapshots::outgoing`].

use std::sync::atomic::Ordering::Relaxed;

use super::member::MemberState;
use crate::base::limits::LOG_DROP_ENTRIES;
use crate::config::SnapshotInterval;
use crate::node::memory::kept_snapshot::{KeptSnapshot, Snapshot};
use crate::node::shared::Shared;
use crate::node::shared::mail::{MakingNews, MakingOrder};
use crate::numbers::{Index, MemberId, Millis};

/// The log is compacted this long after an automatic snapshot. A follower does not know what the
/// others lack, and may become their leader.
const SETTLE_MS: Millis = 60_000;

#[derive(Default)]
pub(super) struct KeptSender {
    round: Option<Round>,
    /// The highest id in any round so far. Ids grow, so a higher one is on its first attempt.
    newest_receiver: Option<MemberId>,
}

#[derive(Clone, Copy)]
struct Round {
    number: u64,
    index: Index,
    chunks: usize,
    bytes: u64,
}

impl MemberState {
    pub(super) fn tick_kept_snapshot(&mut self, shared: &Shared, interval: SnapshotInterval) {
        let mut store = shared.ledger.kept_snapshot.lock();
        if interval == SnapshotInterval::Never {
            (store.complete, store.draft) = (None, None);
        }
        store.is_automatic = interval == SnapshotInterval::Automatic;
        let first = self.raft.first_index();
        let mut indexes = store.complete.iter().chain(&store.draft).map(|it| it.index);
        self.outgoing.kept_index =
            indexes.find(|index| index.next() >= first && !store.is_automatic);
        let is_settled = |it: &Snapshot| {
            !store.is_automatic || shared.raft.log_ms.load(Relaxed) >= it.log_ms + SETTLE_MS
        };
        if let Some(kept) = store.complete.as_ref().filter(|it| it.index >= first && is_settled(it))
        {
            let through = kept.index.min(Index(first.0 + LOG_DROP_ENTRIES));
            // While it is locked, no other thread can free a snapshot.
            drop(store);
            // A follower that was away briefly must not need a snapshot because of this one.
            let peers = self.raft.status().peers;
            let matched = peers.iter().map(|it| it.match_index).filter(|it| it.next() >= first);
            self.compact_through(matched.fold(through, Index::min));
        }
    }

    pub(super) fn is_sending_kept(&self) -> bool {
        self.kept.round.is_some_and(|round| self.outgoing.is_current(round.number))
    }

    /// Carries out an order from the kept snapshot. Returns false if it is for the apply role.
    pub(super) fn serve_from_kept(
        &mut self,
        kept_snapshot: &KeptSnapshot,
        (number, order): (u64, MakingOrder),
        now_ms: Millis,
    ) -> bool {
        let news = match (order, self.kept.round.as_mut().filter(|it| it.number == number)) {
            (MakingOrder::Begin { .. }, _) => {
                let Some(index) = self.choose_kept(kept_snapshot) else { return false };
                log::info!("reusing the periodic snapshot at index {index}");
                self.kept.round = Some(Round { number, index, chunks: 0, bytes: 0 });
                MakingNews::Begun { last_index: index }
            }
            (MakingOrder::Grant { bytes }, Some(round)) => round.read(kept_snapshot, bytes, now_ms),
            (MakingOrder::End, Some(_)) => return true,
            (_, None) => return false,
        };
        self.on_making_news(number, news, now_ms);
        true
    }

    /// The index of the kept snapshot, if it suits the round that is beginning. A member with data
    /// may need a newer one, and so may a member whose first attempt has failed.
    fn choose_kept(&mut self, kept_snapshot: &KeptSnapshot) -> Option<Index> {
        let (receivers, newest) = (self.outgoing.first_receivers(), self.kept.newest_receiver);
        self.kept.newest_receiver = newest.max(receivers.iter().copied().max());
        let store = kept_snapshot.lock();
        let index = store.complete.as_ref().filter(|_| !store.is_automatic)?.index;
        let is_joining = |id: &MemberId| {
            Some(*id) > newest
                && !self.raft.configuration().is_voter(*id)
                && self.raft.peer_status(*id).is_some_and(|it| it.match_index == Index::ZERO)
        };
        (index.next() >= self.raft.first_index() && receivers.iter().all(is_joining))
            .then_some(index)
    }
}

impl Round {
    fn read(
        &mut self,
        kept_snapshot: &KeptSnapshot,
        granted_bytes: u64,
        now_ms: Millis,
    ) -> MakingNews {
        let mut store = kept_snapshot.lock();
        let (mut chunks, mut is_complete) = (Vec::new(), false);
        while self.bytes < granted_bytes && !is_complete {
            let Some((chunk, is_last)) = store.read(self.index, self.chunks, now_ms) else {
                return MakingNews::GivenUp;
            };
            self.chunks += 1;
            self.bytes += chunk.len() as u64;
            chunks.push(chunk);
            is_complete = is_last;
        }
        MakingNews::Made { chunks, estimated_bytes: store.complete_bytes(), is_complete }
    }
}
