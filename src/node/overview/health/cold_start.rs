//! Predicts a cold start of a running cluster, and advises on one that waits.

use super::{Condition, Health, Warning};
use crate::backup::cold_start::forecast::{Cluster, Risk, fits, risk};
use crate::backup::cold_start::{Choice, Inventory, Load, Obstacle, Plan, Site, Source, plan};
use crate::node::overview::{Info, Overview, age};
use crate::numbers::ClusterId;

/// These need the INFO of all voters, so they are not in [`Condition::ALL`], and have no metric.
const AT_RISK: Condition =
    Condition { name: "cold_start_at_risk", severity: Health::Warning, blocks_restart: None };
const REVIVES_LOGINS: Condition = Condition { name: "cold_start_revives_logins", ..AT_RISK };

/// The nodes have noticed a backup after this many seconds, or this many further backups.
const NOTICED_AFTER: u64 = 3;

/// The nodes that would take part in a cold start, in the order of their names.
pub(crate) struct Participants<'a>(Vec<(&'a str, &'a Info, Inventory)>);

impl<'a> Participants<'a> {
    /// `None` if one of them reports no inventory.
    fn of(nodes: impl Iterator<Item = (&'a str, &'a Info)>) -> Option<Self> {
        let nodes = nodes.map(|(address, info)| Some((address, info, info.inventory()?)));
        let mut nodes: Vec<_> = nodes.collect::<Option<_>>()?;
        nodes.sort_by_key(|it| it.1.text("slot_name"));
        Some(Self(nodes))
    }

    /// The sites are named by their addresses.
    pub(crate) fn plan(&self, choice: &Choice) -> Plan<'_> {
        let sites = self.0.iter().map(|(node, _, inventory)| Site { node, inventory });
        plan(&sites.collect::<Vec<_>>(), choice)
    }

    fn has_load(&self) -> bool {
        self.0.iter().any(|it| it.2.source != Source::None)
    }

    fn is_manual(&self) -> bool {
        self.0.iter().any(|it| it.1.text("health_on_total_loss") == "manual")
    }

    fn memory_limit(&self) -> u64 {
        self.0.iter().filter_map(|it| it.1.number("mem_limit")).min().unwrap_or(u64::MAX)
    }
}

impl Overview {
    /// `None` unless all voters have answered.
    fn voters(&self) -> Option<Participants<'_>> {
        let voters = self.members.iter().filter(|it| it.votes());
        let voters: Vec<_> =
            voters.map(|it| Some((it.address.as_str(), it.info()?))).collect::<Option<_>>()?;
        Participants::of(voters.into_iter()).filter(|it| !it.0.is_empty())
    }

    /// The asked node and its reachable peers, if none of them has a cluster.
    pub(crate) fn fresh_nodes(&self) -> Option<Participants<'_>> {
        let peers = self.peers.iter().filter_map(|(at, it)| Some((at.as_str(), it.as_ref().ok()?)));
        let all = Participants::of(peers.chain([(self.asked_at.as_str(), &self.view)]))?;
        let has_asked = !self.peers.is_empty() || self.view.get("health_peers").is_none();
        (has_asked && all.0.iter().all(|it| it.1.get("raft_dbid").is_none())).then_some(all)
    }

    pub(crate) fn silent_peers(&self) -> Option<String> {
        let silent = self.peers.iter().filter(|it| it.1.is_err()).map(|it| it.0.as_str());
        Some(silent.collect::<Vec<_>>().join(", ")).filter(|it| !it.is_empty())
    }

    /// What would happen if all nodes restarted now, in one or two lines.
    pub(crate) fn cold_start(&self) -> Option<String> {
        let voters = self.voters()?;
        let outcome = match voters.plan(&Choice::Newest) {
            Plan::Empty => return Some("would start empty".to_owned()),
            Plan::Wait(obstacle) => return Some(format!("would wait, because {obstacle}")),
            Plan::Load(load) => self.describe(&load, &voters),
        };
        let lists = voters.0.iter().flat_map(|it| it.1.text("health_peers").split_whitespace());
        let mut awaited: Vec<_> = lists.collect();
        awaited.sort();
        awaited.dedup();
        let condition = match () {
            () if voters.is_manual() => "\nonce you run 'mayfly cold-start'".to_owned(),
            () if awaited.is_empty() => String::new(),
            () => format!("\nonce these nodes are running: {}", awaited.join(", ")),
        };
        Some(format!("would load {outcome}{condition}"))
    }

    fn describe(&self, load: &Load<'_>, nodes: &Participants<'_>) -> String {
        if load.time_ms() == 0 {
            return load.to_string();
        }
        let fit = match load.bytes() {
            0 => "",
            _ if fits(load, nodes.memory_limit()) => ", fits",
            _ => ", does not fit",
        };
        let old = age(self.now_ms().saturating_sub(load.time_ms()) / 1000);
        let returning = match load.departed(self.view.text("shard_name")) {
            slots if slots.is_empty() => String::new(),
            slots => format!(", and slots {slots} unless their new shard has saved them"),
        };
        format!("{load} ({old} old, {} keys{fit}){returning}", load.keys())
    }

    fn now_ms(&self) -> u64 {
        self.view.number("server_time_usec").unwrap_or(0) / 1000
    }

    fn facts(&self, voters: &Participants<'_>) -> Option<Cluster> {
        let number = |name| self.view.number(name).unwrap_or(0);
        let (saves, seconds) = (number("health_backups"), number("health_backup_age_seconds"));
        let has_folder = voters.0.iter().any(|it| it.2.source == Source::Folder);
        let is_noticed = !has_folder || saves > NOTICED_AFTER || seconds >= NOTICED_AFTER;
        let saved_ms = self.now_ms().saturating_sub(seconds.saturating_mul(1000));
        // Until a backup has been noticed, the previous one may be of any age.
        let interval = Some(number("health_backup_interval_seconds"))
            .filter(|it| seconds >= NOTICED_AFTER || *it <= NOTICED_AFTER);
        Some(Cluster {
            id: ClusterId::from_str_radix(self.view.get("raft_dbid")?, 16).ok()?,
            created_seconds: self.view.number("health_cluster_created_time")?,
            is_shard: self.view.get("shard_name").is_some(),
            saved_ms: (saves > 0 && is_noticed).then_some(saved_ms),
            interval_ms: interval.unwrap_or(0).saturating_mul(1000),
            memory_limit: voters.memory_limit(),
        })
    }
}

pub(super) fn warnings(overview: &Overview) -> Vec<Warning> {
    let is_scheduled = overview.view.number("health_backup_interval_seconds") > Some(0);
    let voters = overview.voters().filter(|it| it.has_load() || is_scheduled && !it.is_manual());
    let Some(voters) = voters else { return Vec::new() };
    let Some(cluster) = overview.facts(&voters) else { return Vec::new() };
    let plan = voters.plan(&Choice::Newest);
    let risk = risk(&plan, &cluster).map(|it| at_risk(&it, overview));
    risk.into_iter().chain(revived_logins(&plan, &voters)).collect()
}

fn at_risk(risk: &Risk<'_>, overview: &Overview) -> Warning {
    let (outcome, advice) = match risk {
        Risk::Waits(obstacle @ Obstacle::Emptier { newest, .. }) => {
            let warning = AT_RISK.warning(
                format!("A cold start would wait, because {obstacle}."),
                "If you need the missing keys, bring them back from the older file:",
            );
            let warning = warning.run(overview.subcommand("restore", &["FILE", "--keep-existing"]));
            let Site { node, inventory } = newest.site;
            let backup = overview.tool("backup", node, &[&inventory.path]);
            let save = format!("Then take a backup, on the machine of {node}");
            return match newest.unrestored().is_empty() {
                true => warning.step(save + ", or else move the older file away:", backup),
                false => warning
                    .step("Accept the data:", overview.subcommand("cold-start", &["--accept"]))
                    .step(save + ":", backup),
            };
        }
        Risk::Waits(obstacle) => (
            format!("wait, because {obstacle}"),
            match obstacle {
                Obstacle::Incomplete(_) => "Take a backup into that folder.".to_owned(),
                _ => format!("{}.", obstacle.remedy()),
            },
        ),
        Risk::Damaged(file) => (
            format!("not be able to load {}: {}", file.name, file.error),
            "Check the disk, and take a backup into the folder of --load.".to_owned(),
        ),
        Risk::Outdated(load) => (
            load.map_or("start empty".to_owned(), |it| format!("load {it}"))
                + ", although the cluster has a more recent backup",
            "Take a backup into the folder of --load, or set --load to the folder of the backups \
             and restart the nodes one at a time."
                .to_owned(),
        ),
        Risk::TooLarge { needed } => (
            format!("fail, because the backup needs nodes of {} MiB", needed.div_ceil(1 << 20)),
            "Give the nodes more memory, or take a backup if the data has shrunk.".to_owned(),
        ),
    };
    AT_RISK.warning(format!("A cold start would {outcome}."), advice)
}

fn revived_logins(plan: &Plan<'_>, voters: &Participants<'_>) -> Option<Warning> {
    let Plan::Load(load) = plan else { return None };
    let (node, info, _) = voters.0.iter().find(|it| it.0 == load.site.node)?;
    let users = info.get("health_revived_users")?;
    Some(REVIVES_LOGINS.warning(
        format!("A cold start would bring back revoked logins of these users: {users}."),
        format!(
            "Take a backup into {}. If the configuration or ACL file of {node} and the other nodes \
             has those logins, update it too, because it takes precedence.",
            load.site
        ),
    ))
}

/// Replaces the general advice for a node without a cluster. The command never discards data that
/// can be recovered; the advice says how to.
pub(super) fn waiting(overview: &Overview) -> Option<Warning> {
    let nodes = overview.fresh_nodes().filter(Participants::has_load)?;
    // The nodes then wait for equal versions, and say so themselves.
    if nodes.0.iter().any(|it| it.1.get("raft_level_max") != overview.view.get("raft_level_max")) {
        return None;
    }
    let plan = nodes.plan(&Choice::Newest);
    let (mut node, mut arguments) = (overview.asked_at.as_str(), Vec::new());
    let instead = |load: &Load<'_>| load.names().join(" ");
    let (state, advice) = match &plan {
        Plan::Wait(Obstacle::Pending(_)) => return None,
        Plan::Empty => {
            arguments.push("--empty".to_owned());
            ("no backup is within reach".to_owned(), "To start empty, run".to_owned())
        }
        Plan::Load(load) => (
            format!("the newest backup within reach is {}", overview.describe(load, &nodes)),
            "Unless the nodes start by themselves, load it with".to_owned(),
        ),
        Plan::Wait(obstacle @ Obstacle::Emptier { newest, fuller }) => {
            (node, arguments) = (fuller.site.node, fuller.names());
            let newest = instead(newest);
            let advice = format!("Load the older one with this command, or name {newest} instead");
            (obstacle.to_string(), advice)
        }
        Plan::Wait(obstacle @ Obstacle::Misdated { .. }) => {
            (obstacle.to_string(), format!("{}, and run this command", obstacle.remedy()))
        }
        Plan::Wait(obstacle) => {
            let rest = match obstacle {
                Obstacle::Unreadable { fallback: Some(load), .. } | Obstacle::Incomplete(load) => {
                    instead(load)
                }
                _ => "--empty".to_owned(),
            };
            let remedy = obstacle.remedy();
            let advice = format!("{remedy}, and run this command (to do without, add {rest})");
            (obstacle.to_string(), advice)
        }
    };
    let (absent, caution) = overview.silent_peers().map_or_else(Default::default, |silent| {
        let caution = "Start the missing nodes: they may have newer data. Continue only if they \
                       are gone for good. ";
        (format!("there is no answer from {silent}, and "), caution)
    });
    let text = format!("The nodes are waiting for a cold start: {absent}{state}.");
    let command = overview.tool("cold-start", node, &arguments);
    Some(Condition::NO_CLUSTER.warning(text, format!("{caution}{advice}:")).run(command))
}
