//! The state of a whole cluster, assembled from the INFO of its members, for the live page and
//! `mayfly status`. The member list comes from the first node that is queried.
//!
//! An [`Overview`] covers one Raft cluster. A sharded cluster has one for each shard.

mod document;
mod events;
mod facts;
mod flushes;
mod health;
mod info;
mod joining;
mod json;
mod prefixes;
mod shards;
mod survey;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use crate::base::address;
use crate::engine::base::pools::Pools;

pub(crate) use self::document::CACHE_COLUMNS;
pub(crate) use self::document::COLUMNS;
pub(crate) use self::events::merge_events;
pub(crate) use self::facts::Fact;
pub use self::health::Condition;
pub(crate) use self::health::recovery::{command_line, redis_cli};
pub(crate) use self::health::{Health, Warning};
pub(crate) use self::health::{UNDECIDED, restart_blocker};
pub(crate) use self::info::FIELD_BYTES;
pub(crate) use self::info::{Info, part};
pub(crate) use self::json::Json;
pub(crate) use self::prefixes::{PREFIX_SECTIONS, PrefixPoll, PrefixSources, Prefixes};
pub(crate) use self::shards::{Listed, Migration, Shards, other_nodes as other_shards_nodes};
pub(crate) use self::survey::{Answer, Dial, SECTIONS, Survey};
pub(crate) use self::survey::{Ask, NodeSurvey};

/// Maximum members to query, because each one needs a connection.
const MEMBERS_MAX: usize = 128;

/// The period of [`Overview::recent_p99`].
pub(crate) const LATENCY_WINDOW_MS: u64 = 10_000;

/// Why the node of a single-voter cluster must not be restarted.
pub(crate) const ONLY_VOTER: &str = "stopping the only voter would lose all data";

/// The answer of the other members in [`Overview::of_node`].
const NOT_ASKED: &str = "not queried";

pub(crate) struct Overview {
    /// The leader's INFO if the leader replied, otherwise the first node's.
    pub(crate) view: Info,
    /// The member id of the first node queried.
    pub(crate) asked: u64,
    /// Sorted by address, so that a restarted node keeps its position.
    pub(crate) members: Vec<Member>,
    /// The address at which the first node was queried.
    asked_at: String,
    /// What a tool needs to connect, apart from the address and the password.
    cli_options: Vec<String>,
    /// If the first node has no cluster, the answers of the other nodes on its peer list.
    peers: BTreeMap<String, Answer>,
}

pub(crate) struct Member {
    pub(crate) id: u64,
    pub(crate) address: String,
    pub(crate) role: Role,
    /// Whether the node that [`Overview::view`] comes from is connected to this member, or is this
    /// member.
    pub(crate) is_linked: bool,
    /// How many entries this member is behind the leader's log.
    pub(crate) lag: Option<u64>,
    pub(crate) answer: Answer,
    /// Whether a new process at its address is joining this cluster, or looking for one.
    has_restarted: bool,
    /// Whether a newer member has its node name.
    has_namesake: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Leader,
    Follower,
    Learner,
    Observer,
    /// The node does not belong to a cluster.
    Outside,
}

impl Role {
    fn of(voting: &str, observer: &str) -> Self {
        match (voting, observer) {
            ("yes", _) => Self::Follower,
            ("no", "yes") => Self::Observer,
            ("no", _) => Self::Learner,
            _ => Self::Outside,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Learner => "learner",
            Self::Observer => "observer",
            Self::Outside => "none",
        }
    }
}

impl Overview {
    /// Queries the members listed in `first`, which is the INFO of the node at `address`. If that
    /// node is still joining, the list may come from a member instead.
    pub(crate) fn gather(address: &str, first: Info, survey: &mut Survey) -> Self {
        futures_lite::future::block_on(Self::gather_with(address, first, survey))
    }

    pub(crate) async fn gather_with(address: &str, first: Info, survey: &mut impl Ask) -> Self {
        match Self::for_joining_node(address, &first, survey).await {
            Some(overview) => overview,
            None if first.get("raft_dbid").is_none() => {
                let peers = first.text("health_peers").split_whitespace().take(MEMBERS_MAX);
                let peers = survey.answers(&peers.map(str::to_owned).collect::<Vec<_>>()).await;
                Self { peers, ..Self::of_node(address, first) }
            }
            None => Self::of_listed(address, first, survey).await,
        }
    }

    async fn of_listed(address: &str, first: Info, survey: &mut impl Ask) -> Self {
        let others: Vec<String> = member_addresses(&first).collect();
        Self::of(address, first, &survey.answers(&others).await)
    }

    /// What a node can tell from its own INFO, without querying the others.
    pub(crate) fn of_node(address: &str, info: Info) -> Self {
        let others = member_lines(&info).map(|line| (address_of(line), Err(NOT_ASKED.to_owned())));
        let answers = others.collect();
        Self::of(address, info, &answers)
    }

    /// Sets the options of the commands that the overview suggests.
    pub(crate) fn with_cli_options(self, cli_options: Vec<String>) -> Self {
        Self { cli_options, ..self }
    }

    /// Precondition: `answers` has an entry for every member listed in `first`.
    fn of(address: &str, first: Info, answers: &BTreeMap<String, Answer>) -> Self {
        let asked = first.number("raft_node_id").unwrap_or(0);
        let mut members: Vec<Member> =
            member_lines(&first).map(|line| Member::from_line(line, &first, answers)).collect();
        members.push(Member {
            id: asked,
            address: first.get("health_address").unwrap_or(address).to_owned(),
            role: Role::of(first.text("raft_is_voting"), first.text("raft_is_observer")),
            is_linked: true,
            lag: None,
            answer: Ok(first.clone()),
            has_restarted: false,
            has_namesake: false,
        });
        members.sort_by(|a, b| (&a.address, a.id).cmp(&(&b.address, b.id)));
        let infos = members.iter().filter_map(|it| Some((it.id, it.info()?)));
        let leaders = infos.filter(|(_, info)| info.text("raft_role") == "leader");
        let leader = leaders.max_by_key(|(_, info)| info.number("raft_current_term"));
        let view = leader.filter(|(id, _)| *id != asked).map_or(first, |(_, info)| info.clone());
        members.iter_mut().for_each(|member| member.update_from(&view));
        Self {
            view,
            asked,
            members,
            asked_at: address.to_owned(),
            cli_options: Vec::new(),
            peers: BTreeMap::new(),
        }
    }

    pub(crate) fn asked_at(&self) -> &str {
        &self.asked_at
    }

    /// The node that was queried first comes first.
    fn serving_addresses(&self) -> Vec<String> {
        let mut members = Vec::from_iter(self.members.iter().filter(|it| it.state() == "up"));
        members.sort_by_key(|it| it.id != self.asked);
        members.into_iter().map(|it| self.address_of(it).to_owned()).collect()
    }

    /// The advertised address may be unreachable from here, as with a forwarded port.
    pub(crate) fn address_of<'a>(&'a self, member: &'a Member) -> &'a str {
        if member.id == self.asked { &self.asked_at } else { &member.address }
    }

    pub(crate) fn leader(&self) -> Option<&Member> {
        self.members.iter().find(|member| member.role == Role::Leader)
    }

    pub(crate) fn voters_gone(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.votes() && member.is_gone())
    }

    pub(crate) fn members_up(&self) -> usize {
        self.members.iter().filter(|member| member.state() == "up").count()
    }

    pub(crate) fn keys(&self) -> u64 {
        let counts = self.view.numbered("db").filter_map(|it| part(it, "keys").parse().ok());
        counts.fold(0, u64::saturating_add)
    }

    /// The hits and misses since the members started. Each counts the reads of its own clients.
    pub(crate) fn hits_and_misses(&self) -> [u64; 2] {
        ["keyspace_hits", "keyspace_misses"].map(|field| {
            self.members.iter().filter_map(|it| it.number(field)).fold(0, u64::saturating_add)
        })
    }

    /// Every member applies every eviction, so the one that has run longest has the full count.
    pub(crate) fn evicted_keys(&self) -> u64 {
        self.members.iter().filter_map(|it| it.number("evicted_keys")).max().unwrap_or(0)
    }

    /// The size of the data at which a cache evicts, and a store refuses to grow.
    pub(crate) fn data_bound(&self) -> Option<u64> {
        let limit = |field| self.view.number(field).filter(|bytes| *bytes > 0);
        let is_cache = self.view.get("maxmemory_policy").is_some_and(|it| it != "noeviction");
        let of_ceiling = limit("mem_ceiling").map(|bytes| Pools::of(bytes).data_max());
        match limit("mem_bound") {
            Some(bound) if is_cache => Some(bound),
            bound => bound.into_iter().chain(of_ceiling).min(),
        }
    }

    pub(crate) fn full_percent(&self) -> Option<f64> {
        Some(100.0 * self.view.number("mem_logical")? as f64 / self.data_bound()? as f64)
    }

    /// The size of the keys that the policy cannot evict.
    pub(crate) fn unevictable_bytes(&self) -> u64 {
        if self.view.text("maxmemory_policy") == "noeviction" {
            return self.view.number("mem_logical").unwrap_or(0);
        }
        let sizes = self.view.database_stats().map(|(_, it)| it.unevictable_bytes as u64);
        sizes.fold(0, u64::saturating_add)
    }

    /// How much more memory the data would take without compression.
    fn saved_bytes(&self) -> u64 {
        let [plain, stored] = ["compressed_plain_bytes", "compressed_stored_bytes"]
            .map(|field| self.view.number(field).unwrap_or(0));
        plain.saturating_sub(stored)
    }

    /// The highest p99 that any member has had in a recent second, in microseconds: of writes, and
    /// of reads. `None` if no member records a timeline.
    pub(crate) fn recent_p99(&self) -> Option<[Option<u64>; 2]> {
        let of_member = |member: &Member| {
            let (now_ms, mut worst) = (member.number("timeline_now_ms")?, [None; 2]);
            for point in member.text("timeline_points")?.split(';') {
                let numbers = Vec::from_iter(point.split(' ').map(|it| it.parse::<u64>().ok()));
                if let [Some(at_ms), _, writes, reads, ..] = numbers[..]
                    && now_ms.saturating_sub(at_ms) < LATENCY_WINDOW_MS
                {
                    worst = [worst[0].max(writes), worst[1].max(reads)];
                }
            }
            Some(worst)
        };
        self.members.iter().filter_map(of_member).reduce(|a, b| [a[0].max(b[0]), a[1].max(b[1])])
    }

    /// A part of `health_memory_needed`.
    pub(crate) fn memory_needed(&self, name: &str) -> Option<u64> {
        part(self.view.text("health_memory_needed"), name).parse().ok()
    }

    /// Why it is not safe to restart a node now, if it is not. A voter counts as available only if
    /// it reports that itself.
    pub(crate) fn restart_obstacle(&self) -> Option<String> {
        let reported = self.view.text("health_may_restart").strip_prefix("no (");
        if let Some(why) = reported.and_then(|rest| rest.strip_suffix(')')) {
            return Some(why.to_owned());
        }
        let voters: Vec<&Member> = self.members.iter().filter(|it| it.votes()).collect();
        let unavailable: Vec<_> = voters.iter().filter(|it| it.state() != "up").collect();
        let is_majority_left = voters.len() - unavailable.len() > voters.len() / 2 + 1;
        match unavailable.first() {
            _ if self.leader().is_none() => Some("there is no leader".to_owned()),
            _ if voters.len() == 1 => Some(ONLY_VOTER.to_owned()),
            Some(voter) if !is_majority_left => {
                Some(format!("voter {} is {}", voter.id, voter.state()))
            }
            _ => self.restart_blocker().map(str::to_owned),
        }
    }
}

impl Member {
    fn from_line(line: &str, first: &Info, answers: &BTreeMap<String, Answer>) -> Self {
        let (id, address) = (part(line, "id").parse().unwrap_or(0), address_of(line));
        let is_same_node = |info: &Info| {
            info.number("raft_node_id") == Some(id)
                && info.get("raft_dbid") == first.get("raft_dbid")
        };
        let other = answers[&address].as_ref().ok().filter(|it| !is_same_node(it));
        let is_newcomer = |it: &&Info| {
            it.get("raft_dbid").is_none_or(|cluster| cluster == first.text("raft_dbid"))
        };
        let newcomer = other.filter(is_newcomer);
        let answer = match (other, newcomer) {
            (_, Some(info)) => Err(format!(
                "a new process is running at this address{}",
                health::wait_reason(info)
            )),
            (Some(_), None) => Err("a node of another cluster is running at this address".into()),
            (None, None) => answers[&address].clone(),
        };
        Self {
            id,
            address,
            role: Role::of(part(line, "voting"), part(line, "observer")),
            is_linked: false,
            lag: None,
            answer,
            has_restarted: newcomer.is_some(),
            has_namesake: part(line, "being_replaced") == "yes",
        }
    }

    /// Fills in the connection state, lag and leadership that `view` reports for this member.
    fn update_from(&mut self, view: &Info) {
        let line = member_lines(view).find(|line| part(line, "id").parse() == Ok(self.id));
        let line = line.unwrap_or_default();
        // A suspended process keeps its connections open, so the link state alone is not enough.
        let is_heard = part(view.text("health_voters_gone"), &self.id.to_string()).is_empty();
        self.is_linked = view.number("raft_node_id") == Some(self.id)
            || part(line, "state") == "connected" && is_heard
            || !part(line, "via").is_empty();
        // A new leader does not know the match index of a member that it has never heard from.
        self.lag = part(line, "lag").parse().ok().filter(|_| !self.is_gone());
        if view.number("raft_leader_id") == Some(self.id) && self.is_linked {
            (self.role, self.lag) = (Role::Leader, Some(0));
        }
    }

    pub(crate) fn info(&self) -> Option<&Info> {
        self.answer.as_ref().ok()
    }

    pub(crate) fn text(&self, field: &str) -> Option<&str> {
        self.info()?.get(field)
    }

    pub(crate) fn number(&self, field: &str) -> Option<u64> {
        self.info()?.number(field)
    }

    pub(crate) fn name(&self) -> &str {
        self.text("slot_name").unwrap_or(&self.address)
    }

    /// Includes the commit if the member reports it.
    pub(crate) fn version(&self) -> Option<&str> {
        self.text("health_version").or(self.text("mayfly_version"))
    }

    pub(crate) fn zone(&self) -> Option<&str> {
        self.text("availability_zone")
    }

    fn votes(&self) -> bool {
        matches!(self.role, Role::Leader | Role::Follower)
    }

    fn is_gone(&self) -> bool {
        self.answer.is_err() && !self.is_linked
    }

    /// The member's `raft_state`, or `gone`, `silent` (connected, but not replying to INFO) or
    /// `cut_off`.
    pub(crate) fn state(&self) -> &str {
        match (self.text("raft_state"), self.is_linked) {
            (Some("up"), false) => "cut_off",
            (Some(state), _) => state,
            (None, true) => "silent",
            (None, false) => "gone",
        }
    }

    /// Entries that the member knows to be committed, and has yet to apply.
    pub(crate) fn apply_lag(&self) -> Option<u64> {
        let applied = self.number("raft_last_applied_index")?;
        Some(self.number("raft_commit_index")?.saturating_sub(applied))
    }
}

/// A duration in its largest unit that gives at least 2.
pub(crate) fn age(seconds: u64) -> String {
    let units = [(86_400, "d"), (3600, "h"), (60, "m")];
    let (length, unit) = units.into_iter().find(|it| seconds >= 2 * it.0).unwrap_or((1, "s"));
    format!("{}{unit}", seconds / length)
}

/// A size in whole MiB, rounded up, or in GiB.
pub(crate) fn size(bytes: u64) -> String {
    match bytes.div_ceil(1 << 20) {
        megabytes @ ..1024 => format!("{megabytes}M"),
        megabytes => format!("{:.1}G", megabytes as f64 / 1024.0),
    }
}

/// The client addresses of the members other than the node whose INFO this is.
pub(crate) fn member_addresses(info: &Info) -> impl Iterator<Item = String> {
    member_lines(info).map(address_of)
}

/// The client addresses of the members to which that node has a link, and of other shards' nodes.
pub(crate) fn connected_nodes(info: &Info) -> impl Iterator<Item = String> {
    connected_members(info).chain(other_shards_nodes(info))
}

/// Like [`connected_nodes`], without the other shards.
pub(crate) fn connected_members(info: &Info) -> impl Iterator<Item = String> {
    member_lines(info).filter(|line| part(line, "state") == "connected").map(address_of)
}

fn member_lines(info: &Info) -> impl Iterator<Item = &str> {
    info.numbered("raft_node").take(MEMBERS_MAX)
}

/// The client address in a `raft_node` field.
pub(crate) fn address_of(line: &str) -> String {
    address::join(part(line, "addr"), part(line, "port"))
}
