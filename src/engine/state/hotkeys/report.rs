//! A node's counts: as arguments of `RAFT.HOTKEYS REPORT`, and summed up as the reply to GET.

use std::collections::BTreeMap;

use super::top::{Ranking, rank};
use super::{PerMetric, REPORTED_KEYS_MAX, Session, Totals, add, truncated};
use crate::engine::base::reply::Reply;
use crate::engine::base::slot::SLOT_COUNT;
use crate::numbers::Millis;

/// The numbers that precede the keys in the arguments.
const HEAD_LEN: usize = 11;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Report {
    pub(super) session: u64,
    /// The last entry that the node had applied.
    pub(super) index: u64,
    pub(super) totals: Totals,
    /// The user and system CPU time of the process during the session.
    pub(crate) process_ms: [u64; 2],
    pub(super) keys: PerMetric<Ranking>,
}

impl Report {
    pub(crate) fn to_arguments(&self) -> Vec<Vec<u8>> {
        let Totals { all, selected, sampled } = self.totals;
        let head = [[self.session, self.index], all, selected, sampled, self.process_ms];
        let text = |number: u64| number.to_string().into_bytes();
        let head = head.into_iter().flatten().chain([self.keys[0].len() as u64]).map(text);
        let keys = self.keys.iter().flatten().flat_map(|(key, it)| [key.clone(), text(*it)]);
        head.chain(keys).collect()
    }

    pub(crate) fn from_arguments(arguments: &[&[u8]]) -> Option<Self> {
        let number = |text: &[u8]| std::str::from_utf8(text).ok()?.parse::<u64>().ok();
        let (head, pairs) = arguments.split_at_checked(HEAD_LEN)?;
        let head: Vec<u64> = head.iter().map(|it| number(it)).collect::<Option<_>>()?;
        let two = |at: usize| [head[at], head[at + 1]];
        let (cpu, net) = pairs.split_at_checked(usize::try_from(head[10]).ok()?.checked_mul(2)?)?;
        let ranking = |pairs: &[&[u8]]| -> Option<Ranking> {
            let pair = |pair: &[&[u8]]| Some((truncated(pair[0]).to_vec(), number(pair.get(1)?)?));
            (pairs.len() <= 2 * REPORTED_KEYS_MAX).then(|| pairs.chunks(2).map(pair).collect())?
        };
        Some(Self {
            session: head[0],
            index: head[1],
            totals: Totals { all: two(2), selected: two(4), sampled: two(6) },
            process_ms: two(8),
            keys: [ranking(cpu)?, ranking(net)?],
        })
    }

    pub(super) fn sum<'a>(reports: impl Iterator<Item = &'a Self>) -> Self {
        let mut sum = Self::default();
        let mut weights: PerMetric<BTreeMap<&[u8], u64>> = Default::default();
        for report in reports {
            add(&mut sum.totals.all, report.totals.all);
            add(&mut sum.totals.selected, report.totals.selected);
            add(&mut sum.totals.sampled, report.totals.sampled);
            add(&mut sum.process_ms, report.process_ms);
            for (weights, keys) in weights.iter_mut().zip(&report.keys) {
                for (key, weight) in keys {
                    let sum = weights.entry(&key[..]).or_default();
                    *sum = sum.saturating_add(*weight);
                }
            }
        }
        sum.keys = weights.map(|weights| rank(weights.into_iter(), REPORTED_KEYS_MAX));
        sum
    }

    /// Writes the reply to HOTKEYS GET. `missing` is the number of nodes that did not report.
    pub(crate) fn write(
        &self,
        session: &Session,
        now_ms: Millis,
        missing: usize,
        reply: &mut Reply,
    ) {
        let integer = |reply: &mut Reply, it: u64| reply.integer(it.try_into().unwrap_or(i64::MAX));
        let fields = self.fields(session, now_ms, missing);
        let metrics = [("by-cpu-time-us", 1000), ("by-net-bytes", 1)];
        let rankings = (0..2).filter(|metric| session.metrics[*metric]);
        reply.array(1);
        reply.map(3 + fields.len() + rankings.clone().count());
        reply.bulk(b"tracking-active");
        reply.integer(session.is_active(now_ms).into());
        reply.bulk(b"sample-ratio");
        integer(reply, session.sample_ratio);
        reply.bulk(b"selected-slots");
        write_slots(session, reply);
        for (name, value) in fields {
            reply.bulk(name.as_bytes());
            integer(reply, value);
        }
        for metric in rankings {
            let ((name, unit), keys) = (metrics[metric], &self.keys[metric]);
            reply.bulk(name.as_bytes());
            reply.array(2 * keys.len().min(session.count));
            for (key, weight) in keys.iter().take(session.count) {
                reply.bulk(key);
                integer(reply, weight / unit);
            }
        }
    }

    /// The numeric fields that apply to this session.
    fn fields(
        &self,
        session: &Session,
        now_ms: Millis,
        missing: usize,
    ) -> Vec<(&'static str, u64)> {
        let Totals { all, selected, sampled } = self.totals;
        let ([cpu, net], has_slots) = (session.metrics, !session.slots.is_empty());
        let samples_slots = has_slots && session.sample_ratio > 1;
        let duration_ms = now_ms.min(session.end_ms).saturating_sub(session.start_ms);
        let fields = [
            (samples_slots, "sampled-commands-selected-slots-us", sampled[0] / 1000),
            (has_slots, "all-commands-selected-slots-us", selected[0] / 1000),
            (true, "all-commands-all-slots-us", all[0] / 1000),
            (samples_slots, "net-bytes-sampled-commands-selected-slots", sampled[1]),
            (has_slots, "net-bytes-all-commands-selected-slots", selected[1]),
            (true, "net-bytes-all-commands-all-slots", all[1]),
            (true, "collection-start-time-unix-ms", session.start_ms),
            (true, "collection-duration-ms", duration_ms),
            (cpu, "total-cpu-time-user-ms", self.process_ms[0]),
            (cpu, "total-cpu-time-sys-ms", self.process_ms[1]),
            (net, "total-net-bytes", sampled[1]),
            (missing > 0, "missing-nodes", missing as u64),
        ];
        fields.into_iter().filter(|field| field.0).map(|(_, name, value)| (name, value)).collect()
    }
}

/// Writes each range of selected slots as its first and last slot, or as its only one.
fn write_slots(session: &Session, reply: &mut Reply) {
    let slots: Vec<u16> = (0..SLOT_COUNT).filter(|slot| session.selects(*slot)).collect();
    let ranges = slots.chunk_by(|slot, next| slot + 1 == *next);
    reply.array(ranges.clone().count());
    for range in ranges {
        let ends = [range[0], range[range.len() - 1]];
        reply.array(range.len().min(2));
        ends.into_iter().take(range.len()).for_each(|slot| reply.integer(slot.into()));
    }
}
