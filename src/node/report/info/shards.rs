//! INFO shards: this node's shard, what it knows of the others, and its migrations. A cluster that
//! is not sharded has no such section.
//!
//! Within a record, the items of a list are separated by spaces.

use std::sync::LazyLock;
use std::sync::atomic::Ordering::Relaxed;

use super::value::fields;
use super::{Fields, Sources, Value};
use crate::engine::keyspace::digest_of;
use crate::node::shared::shards::bus::{Bus, Restore};
use crate::node::shared::shards::sharding::Sharding;
use crate::numbers::Millis;
use crate::shard::{ByteSet, Dispute, JobId, Outcome, Phase, Record, Shard, SlotSet, Stage};

/// Not a valid name of a shard.
const NO_SHARDS: &str = "(none)";

pub(crate) fn fields(Sources { view, .. }: &Sources<'_>) -> Fields {
    let shared = view.shared;
    let option = shared.shards.bus.options.as_ref().map_or("", |options| options.name.as_str());
    let seeds = Vec::from_iter(shared.shards.bus.seeds()).join(" ");
    let Some(shard) = shared.shards.own.get() else {
        return match option {
            "" => Fields::new(),
            _ => fields![("shard_option", option), ("shard_seeds", seeds)],
        };
    };
    let id = shard.view().cluster_id().map(|id| format!("{id:032x}"));
    let (map, problems) = (&shard.view().map, shared.shards.bus.problems());
    let mut all = fields![
        ("shard_name", shard.name()),
        ("shard_option", option),
        ("shard_seeds", seeds),
        ("shard_initial_shards", initial_shards(&shared.shards.bus)),
        ("shard_login", view.settings.login_state()),
        ("shard_machine", machine_id()),
        ("shard_phase", phase(&shard)),
        ("shard_awaited", shard.awaited().join(",")),
        ("shard_cluster_id", id.unwrap_or_default()),
        ("shard_count", shard.view().members().count()),
        ("shard_epoch", map.highest_epoch()),
        ("shard_slots_owned", map.slots_of(shard.name()).len()),
        ("shard_slots_served", shard.served().len()),
        ("shard_slots_deleting", shard.garbage().len()),
        ("shard_slots_unowned", map.unclaimed().len()),
        ("shard_unowned_ranges", map.unclaimed().to_string()),
    ];
    all.extend(databases(&shard, view.settings.databases()));
    all.extend(numbered("shard", shard.view().members().map(|it| known_shard(it, &shard))));
    all.extend(numbered("shard_dispute", shard.disputes().iter().map(dispute)));
    if let Some(Restore { file, missing }) = shared.shards.bus.restore() {
        all.extend(fields![("shard_restore_file", file)]);
        let record = |(owner, keys): (String, u64)| fields![("owner", owner), ("keys", keys)];
        all.extend(numbered("shard_restore_missing", missing.into_iter().map(record)));
    }
    let problems =
        problems.iter().map(|(to, error)| fields![("to", to.as_str()), ("error", text(error))]);
    all.extend(numbered("shard_link_error", problems));
    let now_ms = view.unix_ms.saturating_add_signed(shared.raft.clock_offset_ms.load(Relaxed));
    let running = running(&shard, now_ms);
    all.extend(fields![("shard_migrations_running", running.len())]);
    all.extend(numbered("shard_migration", running.into_iter()));
    all.extend(finished(&shard, &shared.shards.own, now_ms));
    all.extend(traffic(&shared.shards.bus));
    all
}

fn databases(shard: &Shard, count: usize) -> Fields {
    let (layout, slots) = (shard.layout(), shard.view().map.slots_of(shard.name()));
    let existing: ByteSet = layout.databases().iter().take(count).collect();
    let list = |set: ByteSet| (set & existing).to_string().replace(' ', ",");
    let mut all = Fields::new();
    if layout.is_plain() {
        let is_here = |it: &u8| layout.whole_slot(*it).is_some_and(|slot| slots.contains(slot));
        all.extend(fields![
            ("shard_databases_spread", list(layout.spread())),
            ("shard_databases_whole", list(existing.iter().filter(is_here).collect())),
        ]);
    }
    let closed = list(shard.closed_databases());
    if !closed.is_empty() {
        let others = shard.view().others().map(|it| it.name.as_str());
        let awaited = Vec::from_iter(others.filter(|it| shard.awaits_layout_of(it))).join(",");
        all.extend(fields![("shard_databases_closed", closed), ("shard_layout_awaited", awaited)]);
    }
    all
}

/// Empty if the node's initial slots do not come from a list of shards.
fn initial_shards(bus: &Bus) -> String {
    let Some(options) = bus.next_options() else { return String::new() };
    let has_nothing = options.initial_shards.is_empty() && options.initial_slots.is_empty();
    if has_nothing { NO_SHARDS.to_owned() } else { options.initial_shards.join(",") }
}

/// Equal for all processes under one kernel, even in different containers. Empty if unknown.
fn machine_id() -> &'static str {
    static ID: LazyLock<String> = LazyLock::new(|| {
        let boot = std::fs::read("/proc/sys/kernel/random/boot_id");
        boot.map(|id| format!("{:#018x}", digest_of(&id) as u64)).unwrap_or_default()
    });
    &ID
}

fn phase(shard: &Shard) -> &'static str {
    match shard.phase() {
        Phase::Superseded => "superseded",
        _ if shard.view().own().is_removed => "removed",
        Phase::Joining(_) => "joining",
        Phase::Member | Phase::Disputed(_) => "member",
    }
}

fn known_shard(record: &Record, own: &Shard) -> Fields {
    let (slots, details) = (own.view().map.slots_of(&record.name), &record.details);
    let nodes: Vec<&str> = details.nodes.iter().map(|node| node.address.as_str()).collect();
    let mut all = fields![
        ("name", record.name.as_str()),
        ("reachable", own.is_reachable(&record.name)),
        ("slots", slots.len()),
        ("ranges", ranges(&slots)),
        ("nodes", text(&nodes.join(" "))),
    ];
    // Until a shard has described itself, it has no digests.
    if !nodes.is_empty() {
        let digest = |value: u64| format!("{value:#018x}");
        all.extend(fields![
            ("users", digest(details.users)),
            ("functions", digest(details.functions)),
            ("settings", digest(details.settings)),
        ]);
    }
    all
}

fn dispute(dispute: &Dispute) -> Fields {
    fields![
        ("rival", dispute.rival.as_str()),
        ("address", text(&dispute.address)),
        ("yielded", ranges(&dispute.yielded)),
        ("kept", ranges(&dispute.kept)),
    ]
}

fn running(shard: &Shard, now_ms: Millis) -> Vec<Fields> {
    let record = |id: JobId, [source, target]: [&str; 2], slots: &SlotSet, stage| {
        let progress = shard.status(id).map(|status| status.progress).unwrap_or_default();
        fields![
            ("id", format!("{id:040x}")),
            ("source", source),
            ("target", target),
            ("stage", stage_name(stage)),
            ("slots", slots.len()),
            ("ranges", ranges(slots)),
            ("keys", progress.keys),
            ("keys_total", progress.keys_total),
            ("bytes", progress.bytes),
            ("idle_seconds", idle_seconds(shard, id, now_ms)),
        ]
    };
    // The target seals its copy after the source has frozen the slots.
    let stage = if shard.view().sealed.is_some() { Stage::Frozen } else { Stage::Copying };
    let own = shard.name();
    let incoming = shard.incoming().map(|it| record(it.id, [&it.source, own], &it.slots, stage));
    let outgoing = shard.outgoing().iter();
    outgoing
        .map(|it| record(it.id, [own, &it.target], &it.slots, it.stage))
        .chain(incoming)
        .collect()
}

/// The time since a job last made progress, or ended. `now_ms` is on the cluster clock.
fn idle_seconds(shard: &Shard, id: JobId, now_ms: Millis) -> Value {
    Value::optional(shard.status(id).map(|status| now_ms.saturating_sub(status.updated_ms) / 1000))
}

fn stage_name(stage: Stage) -> &'static str {
    match stage {
        Stage::Queued => "queued",
        Stage::Copying => "copying",
        Stage::Frozen => "frozen",
        Stage::HandedOver => "handed_over",
    }
}

fn finished(shard: &Shard, sharding: &Sharding, now_ms: Millis) -> Fields {
    let outcomes = &sharding.outcomes;
    let mut all = fields![
        ("shard_migrations_succeeded", outcomes.succeeded.load(Relaxed)),
        ("shard_migrations_cancelled", outcomes.cancelled.load(Relaxed)),
        ("shard_migrations_failed", outcomes.failed.load(Relaxed)),
    ];
    if let Some(job) = shard.history().iter().rfind(|job| job.source == shard.name())
        && let Outcome::Failed(reason) = &job.outcome
    {
        let failure = fields![
            ("target", job.target.as_str()),
            ("slots", job.slots.len()),
            ("seconds_ago", idle_seconds(shard, job.id, now_ms)),
            ("reason", text(reason)),
        ];
        all.extend(fields![("shard_migration_failure", failure)]);
    }
    all
}

fn traffic(bus: &Bus) -> Fields {
    fields![
        ("shard_gossip_requests", bus.gossip.requests.load(Relaxed)),
        ("shard_gossip_sent_bytes", bus.gossip.sent_bytes.load(Relaxed)),
        ("shard_gossip_received_bytes", bus.gossip.received_bytes.load(Relaxed)),
        ("shard_publish_requests", bus.forwarding.requests.load(Relaxed)),
        ("shard_publish_sent_bytes", bus.forwarding.sent_bytes.load(Relaxed)),
        ("shard_publish_dropped", bus.dropped_messages.load(Relaxed)),
    ]
}

pub(super) fn numbered(prefix: &str, records: impl Iterator<Item = Fields>) -> Fields {
    (1..).zip(records).map(|(number, it)| (format!("{prefix}{number}").into(), it.into())).collect()
}

pub(super) fn ranges(slots: &SlotSet) -> String {
    slots.to_string().replace(',', " ")
}

/// Clients split a record at commas and equals signs.
fn text(text: &str) -> String {
    text.replace(',', ";").replace('=', ":")
}
