//! The metrics of a shard. A cluster that is not sharded has none of them.

use super::exposition::Exposition;
use super::fields::{self, Field};
use crate::node::report::info::{Sections, Value};

#[rustfmt::skip]
static FIELDS: &[Field] = &[
    ("shard_count", "mayfly_shards", "Number of shards that this one knows, including itself."),
    ("shard_epoch", "mayfly_shard_epoch", "Highest epoch in the slot map."),
    ("shard_slots_owned", "mayfly_shard_slots_owned", "Hash slots that this shard owns."),
    ("shard_slots_served", "mayfly_shard_slots_served", "Hash slots for which this shard runs commands."),
    ("shard_slots_deleting", "mayfly_shard_slots_deleting", "Hash slots whose keys this shard is deleting."),
    ("shard_slots_unowned", "mayfly_shard_slots_unowned", "Hash slots that no known shard owns."),
    ("shard_migrations_running", "mayfly_shard_migrations_running", "Migrations from or to this shard, including queued ones."),
    ("shard_migrations_succeeded", "mayfly_shard_migrations_succeeded_total", "Migrations from this shard that succeeded."),
    ("shard_migrations_cancelled", "mayfly_shard_migrations_cancelled_total", "Migrations from this shard that were cancelled."),
    ("shard_migrations_failed", "mayfly_shard_migrations_failed_total", "Migrations from this shard that failed."),
    ("shard_gossip_requests", "mayfly_shard_gossip_requests_total", "Topology requests sent to other shards."),
    ("shard_gossip_sent_bytes", "mayfly_shard_gossip_sent_bytes_total", "Size of the topology requests."),
    ("shard_gossip_received_bytes", "mayfly_shard_gossip_received_bytes_total", "Size of the replies to topology requests."),
    ("shard_publish_requests", "mayfly_shard_publish_requests_total", "Batches of Pub/Sub messages sent to other shards."),
    ("shard_publish_sent_bytes", "mayfly_shard_publish_sent_bytes_total", "Size of the Pub/Sub messages sent to other shards."),
    ("shard_publish_dropped", "mayfly_shard_publish_dropped_total", "Pub/Sub messages that did not reach another shard."),
];

/// The value of the label `shard`. A node that is still joining counts as part of the shard in its
/// options, or the alert rules would take it for a cluster of its own.
pub(crate) fn label(info: &Sections) -> Option<String> {
    let is_joining = info.get("raft_state").is_some_and(|state| state.to_string() == "joining");
    let option = info.get("shard_option").filter(|_| is_joining);
    info.get("shard_name").or(option).map(Value::to_string)
}

pub(crate) fn write(out: &mut Exposition, info: &Sections) {
    let Some(own) = info.get("shard_name") else { return };
    fields::write(out, info, FIELDS);
    let text = |record: &Value, name| record.part(name).map(Value::to_string).unwrap_or_default();
    out.family("mayfly_shard_reachable", "1 if this shard's leader reaches the other shard.");
    for other in info.numbered("shard").filter(|it| it.part("name") != Some(own)) {
        let is_reachable = other.part("reachable") == Some(&Value::Flag(true));
        out.sample(&[("other", &text(other, "name"))], u8::from(is_reachable));
    }
    // The target has at most one job, and all its nodes know the progress.
    let incoming = info.numbered("shard_migration").find(|it| it.part("target") == Some(own));
    for (part, name, help) in [
        ("slots", "mayfly_shard_incoming_slots", "Hash slots that are moving to this shard."),
        ("keys", "mayfly_shard_incoming_keys", "Keys of those slots that have arrived."),
        ("keys_total", "mayfly_shard_incoming_keys_expected", "Estimated keys in those slots."),
        ("bytes", "mayfly_shard_incoming_bytes", "Bytes received for those slots."),
    ] {
        out.family(name, help).value(incoming.and_then(|it| it.part(part)).unwrap_or(&0.into()));
    }
}
