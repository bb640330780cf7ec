//! CLUSTER MIGRATESLOTS, GETSLOTMIGRATIONS and CANCELSLOTMIGRATIONS, as in Valkey 9. They only
//! change and show the shard's jobs. Its leader carries them out.

use std::cmp::Reverse;

use super::Context;
use crate::base::limits::SHARD_QUEUE_MAX;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::parse_integer;
use crate::engine::base::reply::Reply;
use crate::shard::{self, JobId, Outcome, Refusal, Request, SLOT_COUNT, Shard, SlotSet, Stage};

type Result<T = ()> = std::result::Result<T, CommandError>;

const NODE_ID_LEN: usize = 40;

fn error(text: String) -> CommandError {
    CommandError::Text(format!("ERR {text}").into())
}

/// Queues a job for each block of arguments, or none at all.
pub(in crate::engine) fn migrate_slots(
    context: &mut Context<'_>,
    mut arguments: &[&[u8]],
) -> Result {
    let shard = context.replicated.sharding.shard().ok_or(Refusal::NotSharded)?;
    context.check_no_import()?;
    let (mut requests, mut taken) = (Vec::new(), SlotSet::default());
    while let [keyword, rest @ ..] = arguments {
        // valkey-cli 9.1 sends the terminator of the C string too.
        let trimmed = keyword.strip_suffix(b"\0");
        if !is_word(trimmed.unwrap_or(keyword), "SLOTSRANGE") {
            return Err(CommandError::Syntax);
        }
        arguments = rest;
        let slots = parse_ranges(&mut arguments)?;
        check_ownership(shard, &slots)?;
        if slots.overlaps(&taken) {
            return Err(CommandError::text("ERR Slot ranges in migrations overlap"));
        }
        let target = parse_target(shard, &mut arguments)?;
        if requests.len() == SHARD_QUEUE_MAX {
            return Err(Refusal::TooManyMigrations.into());
        }
        taken = taken.union(&slots);
        let id = u128::from(context.random.next()) << 64 | u128::from(context.random.next());
        requests.push(Request::Migrate { id, target, slots });
    }
    context.change_shard(|state| {
        let mut new = state.clone();
        requests
            .iter()
            .try_for_each(|it| shard::apply_ignoring_layout(&mut new, it))
            .map(|()| *state = new)
    })?;
    context.reply.ok();
    Ok(())
}

fn parse_ranges(arguments: &mut &[&[u8]]) -> Result<SlotSet> {
    let slot = |digits: &[u8]| {
        let slot = parse_integer(digits).and_then(|number| u16::try_from(number).ok());
        let slot = slot.filter(|slot| *slot < SLOT_COUNT);
        slot.ok_or(CommandError::text("ERR Invalid or out of range slot"))
    };
    let mut ranges = std::collections::BTreeMap::new();
    while let [first, rest @ ..] = *arguments
        && parse_integer(first).is_some()
    {
        let [last, rest @ ..] = rest else {
            return Err(CommandError::text("ERR No end slot for final slot range"));
        };
        let (first, last) = (slot(first)?, slot(last)?);
        if first > last {
            let text = format!("Start slot number {first} is greater than end slot number {last}.");
            return Err(error(text));
        }
        if let Some((start, end)) = ranges.range(..=last).next_back().filter(|it| *it.1 >= first) {
            let text = format!("{first}-{last} overlaps with previous range {start}-{end}");
            return Err(error(format!("Slot range {text}.")));
        }
        ranges.insert(first, last);
        *arguments = rest;
    }
    if ranges.is_empty() {
        return Err(CommandError::text("ERR No slot ranges specified"));
    }
    Ok(ranges.into_iter().map(|(first, last)| first..=last).collect())
}

fn check_ownership(shard: &Shard, slots: &SlotSet) -> Result {
    let map = &shard.view().map;
    if let Some(slot) = slots.intersection(&map.unclaimed()).iter().next() {
        return Err(error(format!("Slot {slot} has no node served.")));
    }
    let first = slots.iter().next().and_then(|slot| map.claim_on(slot));
    let owner = first.map_or("", |claim| &claim.owner);
    if !slots.without(&map.slots_of(owner)).is_empty() {
        return Err(CommandError::text("ERR Requested slots span multiple shards"));
    }
    if owner != shard.name() {
        return Err(CommandError::text("ERR Slots are not served by this node."));
    }
    let migrating: SlotSet = shard.outgoing().iter().flat_map(|job| job.slots.ranges()).collect();
    match slots.intersection(&migrating).iter().next() {
        Some(slot) => Err(error(format!("I am already migrating slot {slot}."))),
        None => Ok(()),
    }
}

/// Returns the name of the shard that the node belongs to.
fn parse_target(shard: &Shard, arguments: &mut &[&[u8]]) -> Result<String> {
    let [keyword, id, rest @ ..] = *arguments else { return Err(CommandError::Syntax) };
    if !is_word(keyword, "NODE") {
        return Err(CommandError::Syntax);
    }
    *arguments = rest;
    let shown = String::from_utf8_lossy(&id[..id.len().min(128)]);
    if id.len() != NODE_ID_LEN {
        return Err(error(format!("Invalid node name: {shown}")));
    }
    let mut shards = shard.view().members();
    match shards.find(|record| record.details.nodes.iter().any(|node| node.id.as_bytes() == *id)) {
        None => Err(error(format!("Unknown node name: {shown}"))),
        Some(record) if record.name == shard.name() => {
            Err(CommandError::text("ERR Target node can not be this node."))
        }
        Some(record) => Ok(record.name.clone()),
    }
}

pub(in crate::engine) fn cancel_migrations(context: &mut Context<'_>, _: &[&[u8]]) -> Result {
    let cancelled =
        context.change_shard(|state| shard::apply_ignoring_layout(state, &Request::Cancel));
    cancelled.map_err(|_| CommandError::text("ERR No migrations ongoing"))?;
    context.reply.ok();
    Ok(())
}

/// A job as GETSLOTMIGRATIONS shows it.
struct Job<'a> {
    id: JobId,
    source: &'a str,
    target: &'a str,
    slots: &'a SlotSet,
    state: &'static str,
    message: &'a str,
}

/// Lists the newest job first.
pub(in crate::engine) fn list_migrations(context: &mut Context<'_>, _: &[&[u8]]) -> Result {
    let Some(shard) = context.replicated.sharding.shard() else {
        context.reply.array(0);
        return Ok(());
    };
    let mut jobs = jobs_of(shard);
    jobs.sort_by_key(|job| Reverse(shard.status(job.id).map(|status| status.created_ms)));
    context.reply.array(jobs.len());
    jobs.iter().for_each(|job| write_job(context.reply, shard, job));
    Ok(())
}

fn jobs_of(shard: &Shard) -> Vec<Job<'_>> {
    let (name, message) = (shard.name(), "");
    let outgoing = shard.outgoing().iter().map(|job| {
        let progress = shard.status(job.id).map(|status| status.progress).unwrap_or_default();
        let state = match job.stage {
            Stage::Queued => "waiting-to-snapshot",
            Stage::Copying if progress.keys == 0 || progress.keys < progress.keys_total => {
                "snapshotting"
            }
            Stage::Copying => "replicating",
            Stage::Frozen => "failover-paused",
            Stage::HandedOver => "failover-granted",
        };
        Job { id: job.id, source: name, target: &job.target, slots: &job.slots, state, message }
    });
    let incoming = shard.incoming().map(|job| {
        let is_sealed = shard.view().sealed.is_some();
        let state = if is_sealed { "failover-requested" } else { "receiving-snapshot" };
        Job { id: job.id, source: &job.source, target: name, slots: &job.slots, state, message }
    });
    let finished = shard.history().iter().rev().map(|job| {
        let (state, message) = match &job.outcome {
            Outcome::Succeeded => ("success", ""),
            Outcome::Cancelled => ("cancelled", ""),
            Outcome::Failed(reason) => ("failed", reason.as_str()),
        };
        let (source, target) = (&job.source, &job.target);
        Job { id: job.id, source, target, slots: &job.slots, state, message }
    });
    outgoing.chain(incoming).chain(finished).collect()
}

fn write_job(reply: &mut Reply, shard: &Shard, job: &Job<'_>) {
    let text = |reply: &mut Reply, name: &str, value: &str| {
        reply.bulk(name.as_bytes());
        reply.bulk(value.as_bytes());
    };
    let number = |reply: &mut Reply, name: &str, value: u64| {
        reply.bulk(name.as_bytes());
        reply.integer(value.try_into().unwrap_or(i64::MAX));
    };
    let leader_of = |name| {
        let leader = shard.view().shard(name).and_then(|record| record.details.nodes.first());
        leader.map_or("", |node| &node.id)
    };
    let ranges: Vec<_> =
        job.slots.ranges().map(|it| format!("{}-{}", it.start(), it.end())).collect();
    let status = shard.status(job.id).map(|it| (it.created_ms, it.updated_ms, it.progress));
    let (created_ms, updated_ms, progress) = status.unwrap_or_default();
    reply.map(17);
    text(reply, "name", &format!("{:040x}", job.id));
    text(reply, "operation", if job.source == shard.name() { "EXPORT" } else { "IMPORT" });
    text(reply, "slot_ranges", &ranges.join(" "));
    text(reply, "target_node", leader_of(job.target));
    text(reply, "source_node", leader_of(job.source));
    number(reply, "create_time", created_ms / 1000);
    number(reply, "last_update_time", updated_ms / 1000);
    number(reply, "last_ack_time", updated_ms / 1000);
    text(reply, "state", job.state);
    text(reply, "message", job.message);
    number(reply, "cow_size", 0);
    number(reply, "remaining_repl_size", 0);
    text(reply, "source_shard", job.source);
    text(reply, "target_shard", job.target);
    number(reply, "keys_copied", progress.keys);
    number(reply, "keys_total", progress.keys_total);
    number(reply, "bytes_copied", progress.bytes);
}
