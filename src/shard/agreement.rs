//! How the shards agree on one [`Layout`] without a coordinator: rules K1 to K6 of the
//! [specification](super::specification).
//!
//! Like the cluster id, the layout is stored as the record of a removed shard with a reserved name.
//! So it is part of the roster.

use super::layout::{ByteSet, Layout};
use super::view::raised;
use super::{
    Details, Health, Incarnation, Node, Outcome, Record, Refusal, Request, Shard, SlotSet, Stage,
    View, apply_ignoring_layout,
};
use crate::base::limits::SHARDS_MAX;

pub(crate) const LAYOUT_RECORD: &str = "_database-layout_";

/// What a shard stores in the layout's record.
#[derive(Clone, Copy, Default)]
struct Agreement {
    /// 0 for the options with which a shard has started.
    number: u64,
    layout: Layout,
    /// The databases that it does not serve until all shards have this layout.
    closed: ByteSet,
    /// The positions in the roster of the shards that are known to have it.
    confirmed: ByteSet,
}

#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub(crate) enum LayoutError {
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(
        "ERR database {0} has keys; it can change between whole and spread only while it is \
         empty, or while there is one shard"
    )]
    HasKeys(u8),
    #[error("ERR database {0} has keys, and without plain-clients a shard has only database 0")]
    WouldVanish(u8),
    #[error("ERR the layout of the databases cannot change while shard '{0}' is unreachable")]
    Unreachable(String),
    #[error(
        "ERR shard '{0}' has another layout for database {1}, which has keys; all shards need the \
         same plain-clients and spread-databases"
    )]
    Incompatible(String, u8),
}

impl Agreement {
    fn read(record: &Record) -> Option<Self> {
        let mut fields = record.details.nodes.first()?.address.split(',');
        let is_plain = fields.next()?.parse().ok()?;
        let mut next = || ByteSet::from_hex(fields.next()?);
        let (spread, closed, confirmed) = (next()?, next()?, next()?);
        let layout = if is_plain { Layout::plain(spread) } else { Layout::default() };
        Some(Self { number: record.incarnation.number, layout, closed, confirmed })
    }

    /// The record is signed with the shard's name.
    fn to_record(self, signer: &str) -> Record {
        const FNV_PRIME: u128 = 1 << 88 | 0x13b;
        let layout = format!("{},{}", self.layout.is_plain(), self.layout.spread().to_hex());
        // This orders different layouts that were proposed with the same number.
        let hash = layout.bytes().fold(1, |all, it| (all ^ u128::from(it)).wrapping_mul(FNV_PRIME));
        let address = [layout, self.closed.to_hex(), self.confirmed.to_hex()].join(",");
        let node = Node { id: signer.to_owned(), address, peer_port: 0, health: Health::Failed };
        Record {
            name: LAYOUT_RECORD.to_owned(),
            incarnation: Incarnation { number: self.number, cluster: hash },
            is_removed: true,
            version: 0,
            initial_slots: SlotSet::default(),
            details: Details { nodes: vec![node], ..Details::default() },
        }
    }
}

impl Record {
    pub(crate) fn is_layout(&self) -> bool {
        self.is_removed && self.name == LAYOUT_RECORD
    }
}

impl View {
    /// The layout by which this view's shard stores its keys.
    pub(crate) fn layout(&self) -> Layout {
        self.agreement().unwrap_or_default().layout
    }

    pub(crate) fn layout_rank(&self) -> Option<(Incarnation, bool, u64)> {
        self.shard(LAYOUT_RECORD).map(Record::rank)
    }

    /// `None` unless this view's shard has adopted the record.
    fn agreement(&self) -> Option<Agreement> {
        let record = self.shard(LAYOUT_RECORD)?;
        Agreement::read(record).filter(|_| record.details.nodes[0].id == self.name)
    }

    fn store(&mut self, agreement: Agreement) {
        self.shards.retain(|it| !it.is_layout());
        self.merge_record(&agreement.to_record(&self.name));
    }

    fn is_confirmed_by(&self, name: &str, agreement: &Agreement) -> bool {
        self.position(name).is_ok_and(|at| agreement.confirmed.contains(at as u8))
    }
}

/// Like [`apply`](super::apply), for a shard that has keys in the `occupied` databases.
pub(crate) fn apply_with_keys(
    state: &mut Option<Shard>,
    request: &Request,
    occupied: ByteSet,
) -> Result<(), LayoutError> {
    let sender = match request {
        Request::Learn { view, .. } | Request::Accept { view, .. } => Some(view),
        _ => None,
    };
    let has_record = |view: &View| view.layout_rank().is_some();
    let is_concerned = |it: &&mut Shard| has_record(&it.view) || sender.is_some_and(has_record);
    let Some(shard) = state.as_mut().filter(is_concerned) else {
        return Ok(apply_ignoring_layout(state, request)?);
    };
    if shard.view.agreement().is_none() {
        // The record, if any, arrived before this shard was upgraded.
        shard.consider(&shard.view.clone(), occupied)?;
    }
    match request {
        Request::Learn { view, to } => shard.meet(view, *to, occupied)?,
        Request::Accept { view, to, .. } => {
            shard.meet(view, Some(*to), occupied)?;
            if view.layout() != shard.layout() {
                return Err(Refusal::Busy.into());
            }
        }
        _ => {}
    }
    let before = shard.view.clone();
    let result = apply_ignoring_layout(state, request);
    state.iter_mut().for_each(|shard| shard.count_confirmation(&before, sender));
    Ok(result?)
}

impl Shard {
    /// This decodes a record, so callers on the request path keep the result.
    pub(crate) fn layout(&self) -> Layout {
        self.view.layout()
    }

    /// The databases that this shard does not serve, because their kind is changing.
    pub(crate) fn closed_databases(&self) -> ByteSet {
        self.view.agreement().unwrap_or_default().closed
    }

    /// Whether closed databases wait for this shard to adopt the layout.
    pub(crate) fn awaits_layout_of(&self, name: &str) -> bool {
        let open_change = self.view.agreement().filter(|it| !it.closed.is_empty());
        open_change.is_some_and(|it| !self.view.is_confirmed_by(name, &it))
    }

    /// Precondition: the shard has just enrolled for the first time.
    pub(crate) fn set_initial_layout(&mut self, layout: Layout) {
        if layout.is_plain() {
            self.view.store(Agreement { layout, ..Agreement::default() });
        }
    }

    /// Adopts a layout, which gossip then offers to the other shards.
    pub(crate) fn propose_layout(
        &mut self,
        layout: Layout,
        occupied: ByteSet,
    ) -> Result<(), LayoutError> {
        self.check_member()?;
        let is_alone = self.view.others().next().is_none() && self.served() == SlotSet::all();
        for database in (self.layout().differences(layout) & occupied).iter() {
            if !layout.has(database) {
                return Err(LayoutError::WouldVanish(database));
            } else if !is_alone {
                return Err(LayoutError::HasKeys(database));
            }
        }
        if let Some(down) = self.view.others().find(|it| !self.is_reachable(&it.name)) {
            return Err(LayoutError::Unreachable(down.name.clone()));
        }
        let number = self.view.layout_rank().map(|(incarnation, ..)| incarnation.number);
        if number.is_none() && self.view.shards.len() >= SHARDS_MAX {
            return Err(Refusal::TooManyShards.into());
        }
        self.adopt(raised(number.unwrap_or(0), 1), layout);
        self.count_confirmation(&self.view.clone(), None);
        Ok(())
    }

    /// Decides on the layout of a view before that is merged.
    fn meet(
        &mut self,
        view: &View,
        to: Option<u128>,
        occupied: ByteSet,
    ) -> Result<(), LayoutError> {
        self.check_id(view, to)?;
        let is_new = self.is_discovering() && !self.view.has_map();
        if is_new && view.has_joined && self.view.agreement().is_some_and(|it| it.number == 0) {
            // The layout of a running cluster outranks the options.
            self.view.shards.retain(|it| !it.is_layout());
        }
        if view.layout_rank() > self.view.layout_rank() {
            // A view that is ignored or refused must not change the layout either.
            let mut trial = self.clone();
            let _ = trial.learn(view, to);
            if trial.view.layout_rank() == view.layout_rank() {
                self.consider(view, occupied)?;
            }
        }
        if self.layout().is_plain() && view.layout_rank().is_some() && view.agreement().is_none() {
            let outcome = Outcome::failed("the target shard must be upgraded for plain-clients");
            self.abort(|job| job.target == view.name, &outcome);
        }
        Ok(())
    }

    /// Adopts the view's layout, or outranks it with one in which this shard's keys stay in place.
    fn consider(&mut self, view: &View, occupied: ByteSet) -> Result<(), LayoutError> {
        let Some(record) = view.shard(LAYOUT_RECORD) else { return Ok(()) };
        let offer = Agreement::read(record).filter(|it| it.to_record("").rank() == record.rank());
        let Agreement { number, layout, .. } = offer.ok_or(Refusal::Malformed)?;
        let in_use = view.agreement().filter(|_| view.has_joined).map(|it| !it.closed);
        let (own, in_use) = (self.layout(), in_use.unwrap_or_default());
        let conflicts = own.differences(layout) & occupied;
        // If a joining shard has keys that conflict with a kind in use, they predate the change.
        let kept = conflicts & !in_use;
        let unresolved = match self.view.has_joined {
            true => conflicts & in_use,
            // Two new shards have loaded a backup with different options.
            false if number == 0 && !self.view.has_map() => kept,
            false => ByteSet::default(),
        };
        if let Some(database) = unresolved.iter().next() {
            return Err(LayoutError::Incompatible(view.name.clone(), database));
        }
        if kept.is_empty() {
            self.adopt(number, layout);
        } else {
            let merged = Layout::plain(own.spread() & kept | layout.spread() & !kept);
            self.adopt(raised(number, 1), if layout.is_plain() { merged } else { own });
        }
        Ok(())
    }

    fn adopt(&mut self, number: u64, layout: Layout) {
        const REASON: &str = "the layout of the databases has changed";
        let changed = self.layout().differences(layout);
        let closed = self.closed_databases() | changed;
        self.view.store(Agreement { number, layout, closed, confirmed: ByteSet::default() });
        self.begin_round();
        if !changed.is_empty() {
            self.abort(|job| job.stage != Stage::Queued, &Outcome::failed(REASON));
            self.discard_unsealed(REASON);
        }
    }

    /// Opens the closed databases once every other shard has sent a view with the same roster.
    fn count_confirmation(&mut self, before: &View, sender: Option<&View>) {
        let view = &mut self.view;
        let Some(mut own) = view.agreement().filter(|it| !it.closed.is_empty()) else { return };
        if !view.has_same_roster(before) {
            own.confirmed = ByteSet::default();
        }
        let sender = sender.filter(|it| view.has_same_roster(it) && it.agreement().is_some());
        if let Some(Ok(position)) = sender.map(|it| view.position(&it.name)) {
            own.confirmed.insert(position as u8);
        }
        if view.has_joined && view.others().all(|it| view.is_confirmed_by(&it.name, &own)) {
            (own.closed, own.confirmed) = Default::default();
        }
        view.store(own);
    }
}
