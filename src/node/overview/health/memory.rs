//! The conditions of the limits on the data, which all nodes enforce alike.

use super::{Condition, Warning, percent_if_full, percent_if_near};
use crate::node::overview::{Info, Member, Overview, part, size};

pub(super) fn warnings(overview: &Overview) -> impl Iterator<Item = Warning> {
    let view = &overview.view;
    let overall = data_limit(view).or_else(|| unevictable_data(overview));
    [overall, database_limit(view), shrunk(overview)].into_iter().flatten()
}

fn evicts(view: &Info) -> bool {
    view.text("maxmemory_policy") != "noeviction"
}

fn data_limit(view: &Info) -> Option<Warning> {
    let percent = percent_if_full(view, "mem_logical", "maxmemory").filter(|_| !evicts(view));
    let is_full = view.text("mem_refuses_writes") == "yes" && view.text("mem_is_short") != "yes";
    if is_full && percent.is_none_or(|percent| percent < 100) {
        return Some(Condition::OUT_OF_MEMORY.warning(
            "The cluster is rejecting writes: the data is at its limit and cannot be evicted.",
            "Delete keys, raise maxmemory or the memory of the voters, or choose a \
             maxmemory-policy that covers more keys.",
        ));
    }
    let percent = percent?;
    let condition =
        if percent < 100 { Condition::MAXMEMORY_NEAR } else { Condition::OUT_OF_MEMORY };
    Some(condition.warning(
        format!("The data uses {percent}% of maxmemory. Writes are rejected at 100%."),
        "Raise maxmemory, delete keys, or choose a maxmemory-policy that evicts.",
    ))
}

fn unevictable_data(overview: &Overview) -> Option<Warning> {
    let (view, bound) = (&overview.view, overview.data_bound()?);
    // The sum is needed only if the data as a whole is near the bound.
    percent_if_near(view.number("mem_logical")?, bound)?;
    let bytes = overview.unevictable_bytes();
    let percent = percent_if_near(bytes, bound)?;
    let protected = view.database_stats().filter(|(_, it)| it.is_protected);
    let protected = protected.map(|(_, it)| it.bytes as u64).fold(0, u64::saturating_add);
    let (fact, remedy) = match () {
        () if !evicts(view) => (
            format!("The data uses {percent}% of what the voters can hold"),
            "Delete keys, give the voters more memory, or choose a maxmemory-policy that evicts",
        ),
        () if protected > bytes / 2 => (
            format!("Protected databases fill {percent}% of the cache"),
            "Delete keys from them, or raise maxmemory or the memory of the voters",
        ),
        () => (
            format!(
                "Keys without a TTL fill {percent}% of the cache, and {} cannot evict them",
                view.text("maxmemory_policy")
            ),
            "Give them a TTL or delete them, raise maxmemory, or choose an allkeys policy",
        ),
    };
    let warning = Condition::MAXMEMORY_NEAR.warning(
        format!("{fact}. Writes are rejected at 100%."),
        format!("{remedy}. To see which keys take the memory, run:"),
    );
    Some(warning.run(overview.subcommand("status", &["--keys"])))
}

/// The database that is closest to its own limit, counting only what it cannot evict.
fn database_limit(view: &Info) -> Option<Warning> {
    let (is_full, percent, number) = view
        .database_stats()
        .filter_map(|(number, it)| {
            let bytes = if it.is_full || !evicts(view) { it.bytes } else { it.unevictable_bytes };
            Some((it.is_full, percent_if_near(bytes as u64, it.limit? as u64)?, number))
        })
        .max()?;
    let condition = if is_full { Condition::OUT_OF_MEMORY } else { Condition::MAXMEMORY_NEAR };
    Some(condition.warning(
        format!(
            "Database {number} uses {percent}% of its limit for keys that cannot be evicted. Its \
             writes are rejected at 100%."
        ),
        "Delete keys, or raise its limit in maxmemory-databases.",
    ))
}

fn shrunk(overview: &Overview) -> Option<Warning> {
    let line = overview.view.get("health_cache_shrunk")?;
    let [id, usual, limit, needed] =
        ["id", "usual_bound", "limit", "needed"].map(|it| part(line, it).parse::<u64>().ok());
    let member = overview.members.iter().find(|it| Some(it.id) == id)?;
    let (bound, limit, needed) = (overview.view.number("mem_bound")?, size(limit?), size(needed?));
    let (name, [now, usual]) = (member.name(), [bound, usual?].map(size));
    let warning = |cause: &str, advice: String| {
        let text = format!("The cache is limited to {now} instead of {usual}: {name} {cause}.");
        Condition::CACHE_SHRUNK.warning(text, advice)
    };
    if part(line, "cause") == "limit" {
        let advice = format!("Restart it with {needed}, like the other voters. To keep this size:");
        let keep = overview.call(&["CONFIG", "SET", "maxmemory", &bound.to_string()]);
        return Some(warning(&format!("has only {limit} of memory"), advice).run(keep));
    }
    let advice = format!(
        "The cache grows back once that memory is free. To keep its size, the node needs about \
         {needed} instead of {limit}."
    );
    Some(warning(&format!("needs the memory for {}", main_use(member)), advice))
}

/// What takes most of a member's memory, apart from the data.
fn main_use(member: &Member) -> String {
    let holes = member.number("used_memory_rss").zip(member.number("mem_live"));
    let uses = [
        (member.number("mem_pool_clients"), "the buffers of its clients"),
        (member.number("mem_pool_replication"), "its log and snapshots, as during a join"),
        (holes.map(|(resident, live)| resident.saturating_sub(live)), "fragmentation and its code"),
    ];
    match uses.into_iter().max() {
        Some((Some(bytes), name)) => format!("{name} ({})", size(bytes)),
        _ => "other uses".to_owned(),
    }
}
