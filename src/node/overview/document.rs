//! An overview as JSON: the output of `mayfly status --json`, and of `/status`.

use std::collections::BTreeMap;

use super::flushes::RecentFlush;
use super::json::Json;
use super::{
    Fact, Info, Listed, Member, Migration, Overview, Prefixes, Shards, Warning, merge_events,
};
use crate::base::address;
use crate::engine::base::pools::Pool;
use crate::engine::keyspace::DatabaseStats;

/// The values that follow the timestamp in each point of INFO timeline.
pub(crate) const COLUMNS: [&str; 4] =
    ["requests_per_second", "write_p99_micros", "read_p99_micros", "memory_bytes"];

/// The counts since the previous point, which follow the [`COLUMNS`].
pub(crate) const CACHE_COLUMNS: [&str; 3] = ["hits", "misses", "evictions"];

impl Shards {
    pub(crate) fn to_json(&self, prefixes: Option<&Prefixes>) -> Json {
        let prefixes = prefixes.map(|it| ("prefixes", it.to_json()));
        Json::object(self.pairs().into_iter().chain(self.of_all_shards()).chain(prefixes))
    }

    /// The keys that cover all shards, and that a shard's own status lacks.
    fn of_all_shards(&self) -> [(&'static str, Json); 4] {
        let fact = |Fact { name, text }| {
            Json::object([("name", name.into()), ("text", text.as_str().into())])
        };
        let flushes = self.overviews().flat_map(|overview| {
            overview.flushes().into_iter().map(|it| flush(&it, overview.view.get("shard_name")))
        });
        [
            ("summary", self.summary()),
            ("imports", Json::array(self.overviews().filter_map(|it| import(&it.view)))),
            ("flushes", Json::array(flushes)),
            ("facts", Json::array(self.facts().into_iter().map(fact))),
        ]
    }

    /// The worst shard counts, since it evicts or is slow whatever the others do.
    fn summary(&self) -> Json {
        let [up, members] = self.members_up().map(|count| count as u64);
        let fullest = self.overviews().filter_map(Overview::full_percent).reduce(f64::max);
        let [write_p99, read_p99] =
            [0, 1].map(|at| self.overviews().filter_map(|it| it.recent_p99()?[at]).max());
        Json::object([
            ("leadership", self.leadership().as_str().into()),
            ("flush_alarm", self.flush_alarm().as_deref().into()),
            ("members_up", up.into()),
            ("members", members.into()),
            ("requests_per_second", requests_per_second(self.overviews()).into()),
            ("full_percent", fullest.map(percent).into()),
            ("write_p99_micros", write_p99.into()),
            ("read_p99_micros", read_p99.into()),
        ])
    }

    /// Like [`Self::to_json`], plus the recent history of each member of the first shard, and the
    /// oldest last backup of all shards.
    pub(crate) fn to_page_json(&self) -> Json {
        let ages = self.overviews().map(|it| it.view.number("health_backup_age_seconds"));
        let oldest = ages.collect::<Option<Vec<_>>>().and_then(|ages| ages.into_iter().max());
        let more = [("backup_age_seconds", oldest.into()), self.own.history()];
        Json::object(self.pairs().into_iter().chain(self.of_all_shards()).chain(more))
    }

    /// The keys of an unsharded cluster remain. Those that are not replaced here describe the shard
    /// that was queried first.
    fn pairs(&self) -> Vec<(&'static str, Json)> {
        let mut all = self.own.pairs();
        let Some(name) = self.own_name() else { return all };
        let data = self.overviews().filter_map(|it| it.view.number("mem_logical"));
        let of_all_shards = [
            ("health", self.health().name().into()),
            ("keys", self.keys().into()),
            ("data_bytes", data.fold(0, u64::saturating_add).into()),
            ("warnings", Json::array(self.warnings().iter().map(warning))),
            ("shard", name.into()),
            ("shards", Json::array(self.listed().iter().map(shard))),
            ("migrations", Json::array(self.migrations().iter().map(migration))),
        ];
        all.retain(|(key, _)| of_all_shards.iter().all(|(replaced, _)| key != replaced));
        of_all_shards.into_iter().chain(all).collect()
    }
}

impl Overview {
    pub(crate) fn to_json(&self) -> Json {
        Json::object(self.pairs())
    }

    fn history(&self) -> (&'static str, Json) {
        ("history", Json::array(self.members.iter().filter_map(history)))
    }

    fn pairs(&self) -> Vec<(&'static str, Json)> {
        let (view, obstacle) = (&self.view, self.restart_obstacle());
        let needed =
            ["total", "data", "log", "buffers"].map(|name| (name, self.memory_needed(name).into()));
        let [write_p99, read_p99] = self.recent_p99().unwrap_or_default();
        vec![
            ("health", self.health().name().into()),
            ("cluster", view.get("raft_dbid").into()),
            ("asked", self.asked.into()),
            ("leader", self.leader().map(|leader| leader.id).into()),
            ("term", view.number("raft_current_term").into()),
            ("level", view.number("raft_level").into()),
            ("keys", self.keys().into()),
            ("data_bytes", view.number("mem_logical").into()),
            ("requests_per_second", requests_per_second([self].into_iter()).into()),
            ("write_p99_micros", write_p99.into()),
            ("read_p99_micros", read_p99.into()),
            ("cache", self.cache()),
            ("databases", self.databases()),
            ("memory_needed_bytes", Json::object(needed)),
            ("may_restart", obstacle.is_none().into()),
            ("restart_obstacle", obstacle.as_deref().into()),
            ("voters_gone", Json::array(self.voters_gone().map(|voter| voter.id.into()))),
            ("backup", self.backup_command().as_deref().into()),
            ("last_backup", self.last_backup().as_deref().into()),
            ("recent_flushes", self.recent_flushes().as_deref().into()),
            ("cold_start", self.cold_start().as_deref().into()),
            ("members", Json::array(self.members.iter().map(|it| member(it, self)))),
            ("warnings", Json::array(self.warnings().iter().map(warning))),
            ("events", self.events()),
        ]
    }

    fn cache(&self) -> Json {
        let [hits, misses] = self.hits_and_misses();
        Json::object([
            ("hits", hits.into()),
            ("misses", misses.into()),
            ("evicted_keys", self.evicted_keys().into()),
            ("policy", self.view.get("maxmemory_policy").into()),
            ("maxmemory_bytes", self.view.number("maxmemory").into()),
            ("bound_bytes", self.data_bound().into()),
            ("data_bytes", self.view.number("mem_logical").into()),
            ("full_percent", self.full_percent().map(percent).into()),
            ("unevictable_bytes", self.unevictable_bytes().into()),
            ("compresses", (self.view.number("compression_enabled") == Some(1)).into()),
            ("saved_bytes", self.saved_bytes().into()),
        ])
    }

    /// Each member counts the reads of its own clients, but all of them count every eviction.
    fn databases(&self) -> Json {
        let uncounted = |(number, it)| (number, DatabaseStats { hits: 0, misses: 0, ..it });
        let mut all: BTreeMap<u64, _> = self.view.database_stats().map(uncounted).collect();
        let infos = self.members.iter().filter_map(Member::info);
        for (number, stats) in infos.flat_map(Info::database_stats) {
            let total = all.entry(number).or_default();
            total.hits = total.hits.saturating_add(stats.hits);
            total.misses = total.misses.saturating_add(stats.misses);
            total.evicted = total.evicted.max(stats.evicted);
        }
        Json::array(all.into_iter().map(|(number, it)| {
            Json::object([
                ("database", number.into()),
                ("bytes", (it.bytes as u64).into()),
                ("maxmemory_bytes", (it.limit.unwrap_or(0) as u64).into()),
                ("protected", it.is_protected.into()),
                ("hits", it.hits.into()),
                ("misses", it.misses.into()),
                ("evicted_keys", it.evicted.into()),
            ])
        }))
    }

    fn events(&self) -> Json {
        let events = merge_events(self.members.iter().filter_map(Member::info));
        Json::array(events.iter().map(|it| it.to_json()))
    }
}

fn requests_per_second<'a>(overviews: impl Iterator<Item = &'a Overview>) -> u64 {
    let members = overviews.flat_map(|it| &it.members);
    members.filter_map(|it| it.number("instantaneous_ops_per_sec")).fold(0, u64::saturating_add)
}

fn percent(value: f64) -> Json {
    Json::number(format_args!("{value:.1}"))
}

fn flush(flush: &RecentFlush, shard: Option<&str>) -> Json {
    Json::object([
        ("shard", shard.into()),
        ("time_ms", flush.time_ms.into()),
        ("age_seconds", flush.age_seconds.into()),
        ("text", flush.text.as_str().into()),
        ("advice", flush.advice.as_str().into()),
        ("command", flush.command.as_deref().into()),
        ("is_alarming", flush.is_alarming.into()),
    ])
}

/// Times are converted to ages, so that the machines' clocks do not have to agree.
fn age_ms(info: &Info, at: &str) -> Option<u64> {
    Some(info.number("timeline_now_ms")?.saturating_sub(at.parse().ok()?))
}

fn shard(shard: &Listed<'_>) -> Json {
    Json::object([
        ("name", shard.name.into()),
        ("health", shard.health().into()),
        ("phase", shard.phase().into()),
        ("slots", shard.slots().into()),
        ("slot_ranges", shard.ranges().as_str().into()),
        ("addresses", Json::array(shard.addresses().map(Json::from))),
        ("error", shard.overview.err().into()),
        ("status", shard.overview.ok().map(Overview::to_json).into()),
    ])
}

fn import(view: &Info) -> Option<Json> {
    let source = address::join(view.text("master_host"), view.text("master_port"));
    Some(Json::object([
        ("state", view.get("import_state")?.into()),
        ("shard", view.get("shard_name").into()),
        ("source", source.as_str().into()),
        ("read_bytes", view.number("master_sync_read_bytes").into()),
        ("total_bytes", view.number("master_sync_total_bytes").into()),
        ("commands", view.number("import_commands").into()),
        ("is_read_only", (view.text("slave_read_only") == "1").into()),
    ]))
}

fn migration(job: &Migration<'_>) -> Json {
    let texts = ["id", "source", "target", "stage"].map(|name| (name, job.text(name).into()));
    let numbers = ["idle_seconds", "slots", "keys", "keys_total", "bytes"];
    let numbers = numbers.map(|name| (name, job.number(name).into()));
    let ranges = ("slot_ranges", job.ranges().as_str().into());
    Json::object(texts.into_iter().chain(numbers).chain([ranges]))
}

fn member(member: &Member, overview: &Overview) -> Json {
    let pool = |name| (name, member.number(&format!("mem_pool_{name}")).into());
    Json::object([
        ("id", member.id.into()),
        ("name", member.name().into()),
        ("address", member.address.as_str().into()),
        ("zone", member.zone().into()),
        ("role", member.role.name().into()),
        ("state", member.state().into()),
        ("lag_entries", member.lag.into()),
        ("apply_lag_entries", member.apply_lag().into()),
        ("version", member.version().into()),
        ("level_max", member.number("raft_level_max").into()),
        ("uptime_seconds", member.number("uptime_in_seconds").into()),
        ("memory_bytes", member.number("used_memory_rss").into()),
        ("memory_limit_bytes", member.number("mem_limit").into()),
        ("memory_pool_bytes", Json::object(Pool::ALL.map(Pool::name).map(pool))),
        ("memory_unaccounted_bytes", member.number("mem_unaccounted").into()),
        ("clients", member.number("connected_clients").into()),
        ("requests_per_second", member.number("instantaneous_ops_per_sec").into()),
        ("loading", overview.join_progress(member).map(|it| it.to_json()).into()),
        ("http_port", member.number("health_http_port").filter(|port| *port != 0).into()),
    ])
}

fn warning(warning: &Warning) -> Json {
    let step = |(advice, command): &(String, String)| {
        Json::object([("advice", advice.as_str().into()), ("command", command.as_str().into())])
    };
    Json::object([
        ("condition", warning.condition.name.into()),
        ("severity", warning.severity.name().into()),
        ("text", warning.text.as_str().into()),
        ("advice", warning.advice.as_str().into()),
        ("command", warning.command.as_deref().into()),
        ("steps", Json::array(warning.steps.iter().map(step))),
    ])
}

/// One array for each column, the oldest value first.
fn history(member: &Member) -> Option<Json> {
    let info = member.info()?;
    let points = info.get("timeline_points")?.split(';');
    let column = |at| points.clone().map(move |it| it.split(' ').nth(at).unwrap_or_default());
    let ages = Json::array(column(0).map(|at| age_ms(info, at).into()));
    let values = (1..).map(|at| Json::array(column(at).map(|it| it.parse::<u64>().ok().into())));
    let head = [("id", member.id.into()), ("age_ms", ages)];
    Some(Json::object(head.into_iter().chain(COLUMNS.into_iter().chain(CACHE_COLUMNS).zip(values))))
}
