//! The answers to an operator's questions, as the status command and the live page both show them.

use std::collections::BTreeMap;

use super::health::percent_of;
use super::{Member, Overview, Shards, age, size};

/// A line of `text` that starts with `mayfly ` is a shell command.
pub(crate) struct Fact {
    pub(crate) name: &'static str,
    pub(crate) text: String,
}

impl Shards {
    /// Only the facts that are known.
    pub(crate) fn facts(&self) -> Vec<Fact> {
        let spread = self.overviews().find_map(|it| it.view.get("shard_databases_spread"));
        let whole = |it: &Overview| it.view.get("shard_databases_whole").map(str::to_owned);
        let all = [
            ("Import", self.of_each(Overview::import)),
            ("Spread databases", spread.map(str::to_owned)),
            ("Whole databases", self.of_each(whole)),
            ("May restart a node", Some(self.may_restart() + self.restart_caveat())),
            ("Voters gone", self.of_each(voters_gone)),
            ("Zones", self.of_each(zones)),
            ("Memory needed", self.of_each(memory_needed)),
            ("Single-threaded", self.of_each(Overview::folded)),
            ("Cache", self.of_each(cache)),
            ("Compression", self.of_each(compression)),
            ("Cluster age", self.of_each(cluster_age)),
            ("Last backup", self.of_each(Overview::last_backup)),
            ("Cold start", self.of_each(Overview::cold_start)),
            ("Back up with", self.backup_commands()),
        ];
        all.into_iter().filter_map(|(name, text)| Some(Fact { name, text: text? })).collect()
    }

    /// With shards, each text names its shard, unless all shards have the same.
    pub(crate) fn of_each(&self, fact: impl Fn(&Overview) -> Option<String>) -> Option<String> {
        if self.own_name().is_none() {
            return fact(&self.own);
        }
        let listed = self.listed();
        let texts = listed.iter().filter_map(|it| Some((it.name, fact(it.overview.ok()?)?)));
        let texts = Vec::from_iter(texts);
        let (_, first) = texts.first()?;
        if texts.len() == listed.len().max(2) && texts.iter().all(|it| it.1 == *first) {
            return Some(format!("each shard: {first}"));
        }
        let lines = texts.iter().map(|(name, text)| format!("shard {name}: {text}"));
        Some(Vec::from_iter(lines).join("\n"))
    }

    fn may_restart(&self) -> String {
        if self.own_name().is_none() {
            return self.own.restart_obstacle().map_or("yes".into(), |why| format!("no ({why})"));
        }
        let listed = self.listed();
        let mut lines = Vec::from_iter(listed.iter().filter_map(|shard| {
            let why = shard.overview.map_or(Some("no answer".into()), Overview::restart_obstacle);
            Some(format!("not in shard {} ({})", shard.name, why?))
        }));
        match lines.len() {
            0 => lines.push("yes, one in each shard".to_owned()),
            count if count < listed.len() => lines.push("yes in the other shards".to_owned()),
            _ => {}
        }
        lines.join("\n")
    }

    fn backup_commands(&self) -> Option<String> {
        let (of_all, of_one): (Vec<_>, Vec<_>) =
            self.overviews().partition(|it| it.backs_up_all_shards());
        let commands = of_all.iter().take(1).chain(&of_one).filter_map(|it| it.backup_command());
        commands.reduce(|all, next| all + "\n" + &next)
    }
}

fn voters_gone(overview: &Overview) -> Option<String> {
    let gone = overview.voters_gone().map(|it| format!("{} ({})", it.id, it.address));
    Some(gone.reduce(|all, next| all + ", " + &next).unwrap_or_else(|| "none".to_owned()))
}

/// Some clusters are in one zone on purpose, so that is no warning.
fn zones(overview: &Overview) -> Option<String> {
    let voters = Vec::from_iter(overview.members.iter().filter(|it| it.votes()));
    let mut counts = BTreeMap::<&str, usize>::new();
    for zone in voters.iter().copied().filter_map(Member::zone) {
        *counts.entry(zone).or_default() += 1;
    }
    let (largest, most) = counts.iter().max_by_key(|it| it.1)?;
    let unknown = voters.len() - counts.values().sum::<usize>();
    let outcome = match () {
        () if 2 * most >= voters.len() => format!("losing {largest} would lose the majority"),
        () if unknown > 0 => format!("{unknown} in an unknown zone"),
        () => "the majority survives the loss of any zone".to_owned(),
    };
    let list = Vec::from_iter(counts.iter().map(|(zone, count)| format!("{count} in {zone}")));
    Some(format!("of {} voters, {}; {outcome}", voters.len(), list.join(", ")))
}

fn memory_needed(overview: &Overview) -> Option<String> {
    let [total, data, log, buffers] =
        ["total", "data", "log", "buffers"].map(|name| overview.memory_needed(name).map(size));
    Some(format!("{} on each node (data {}, log {}, buffers {})", total?, data?, log?, buffers?))
}

fn cache(overview: &Overview) -> Option<String> {
    let ([hits, misses], evicted) = (overview.hits_and_misses(), overview.evicted_keys());
    let reads = hits.saturating_add(misses);
    let ratio = match (reads, evicted) {
        (0, 0) => return None,
        (0, _) => "no reads".to_owned(),
        _ => format!("{:.1}% hits in {reads} reads", 100.0 * hits as f64 / reads as f64),
    };
    Some(format!("{ratio}, {evicted} keys evicted (since the nodes started)"))
}

fn compression(overview: &Overview) -> Option<String> {
    let view = &overview.view;
    let (is_enabled, saved) = (view.number("compression_enabled")? == 1, overview.saved_bytes());
    let state = if is_enabled { "on" } else { "off" };
    Some(match view.number("compressed_values")? {
        0 if is_enabled => {
            "on; nothing is compressed yet (it starts when the data reaches 75% of its limit)"
                .into()
        }
        0 => state.to_owned(),
        values => {
            let share = percent_of(saved, view.number("mem_logical")?.saturating_add(saved))?;
            format!(
                "{state}; {values} values are compressed, which saves {} ({share}%)",
                size(saved)
            )
        }
    })
}

fn cluster_age(Overview { view, .. }: &Overview) -> Option<String> {
    let created = view.number("health_cluster_created_time")?;
    let origin = view.number("health_restored_from_time").map_or(String::new(), |time| {
        format!(", restored from a backup that was {} old", age(created.saturating_sub(time)))
    });
    Some(age(view.number("health_cluster_age_seconds")?) + &origin)
}
