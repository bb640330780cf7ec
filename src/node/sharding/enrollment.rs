//! Makes a new cluster a shard, with the users, functions and settings of the existing ones.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use super::link::{LinkError, Target};
use super::seeds::{self, Backoff};
use super::survey::{Asker, Findings, HAS_LOST_NAMESAKES, Survey};
use super::{Local, clocks, content, placement};
use crate::config::ShardOptions;
use crate::node::cluster::bootstrap::conflicts::old_cluster::{self, OldCluster};
use crate::node::cluster::bootstrap::join::STARTUP_GRACE;
use crate::node::host::tasks::unblock;
use crate::node::shared::contact::Credentials;
use crate::node::shared::shards::bus::{Leadership, is_marked_as_shard};
use crate::shard::{Enrollment, Incarnation, Request, Shard};

const OLD_SHARD: &str = "an upgrade of the other shards";

#[derive(Default)]
pub(super) struct Enroller {
    backoff: Backoff,
    started: Option<Instant>,
    survey: Survey,
    /// What the seeds have answered, until the shard has learned it.
    found: Option<Findings>,
    has_discovered: bool,
    /// The content has been copied, or there was none to copy.
    has_copied: bool,
}

impl Enroller {
    /// Enrolls a new cluster, unless it must wait. Returns the pause before the next attempt.
    pub(crate) async fn step(
        &mut self,
        local: &Local,
        leader: &Leadership,
    ) -> Result<Duration, LinkError> {
        let is_late = self.started.get_or_insert_with(Instant::now).elapsed() > STARTUP_GRACE;
        let level = if is_late { log::Level::Warn } else { log::Level::Info };
        let obstacle = match &local.shared.shards.bus.options {
            // This node may not have applied its predecessor's entry yet.
            _ if local.own().state().await?.is_some() => None,
            Some(options) => self.enroll(local, leader, options).await?,
            None => Some("a leader with --shard: the cluster was bootstrapped as a shard".into()),
        };
        if let Some(obstacle) = obstacle {
            let text = format!("waiting for {obstacle}");
            let is_lasting = [seeds::NAME_IN_USE, HAS_LOST_NAMESAKES, OLD_SHARD, "NOAUTH"]
                .iter()
                .any(|it| obstacle.contains(it));
            local.report("", if is_lasting { log::Level::Warn } else { level }, &text);
        }
        Ok(self.backoff.next())
    }

    /// Returns what the shard must wait for, if anything.
    async fn enroll(
        &mut self,
        local: &Local,
        leadership: &Leadership,
        options: &ShardOptions,
    ) -> Result<Option<String>, LinkError> {
        let cluster = leadership.cluster;
        let name = match options.name.as_str() {
            "" => format!("empty-{:08x}", cluster >> 96),
            name => name.to_owned(),
        };
        let may_claim = !options.initial_slots.is_empty();
        let asker = Asker { name: &name, may_claim, recovered: None };
        let found = match self.survey.run(local, leadership, &asker).await {
            Ok(found) => found,
            Err(obstacle) => return Ok(Some(obstacle)),
        };
        if let Some(old) = find_old_shard(local, &found).await {
            return Ok(Some(format!("{OLD_SHARD}: {old}")));
        }
        let records = found.shards.iter().filter_map(|(_, shard)| shard.view().shard(&name));
        let predecessor = records.max_by_key(|record| record.rank());
        if let Some(record) = predecessor
            && let Err(error) = seeds::check_gone(local, record, cluster).await
        {
            return Ok(Some(format!("the shard's name: {error}")));
        }
        if let Some(address) = found.member().filter(|_| !self.has_copied) {
            content::copy(local, local.link_to(address)).await?;
            self.has_copied = true;
        }
        let initial_slots =
            placement::initial_slots(local, options, found.member().is_none()).await;
        // The clock also outranks an incarnation of which the seeds have not heard.
        let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(1, |it| it.as_secs());
        let number = predecessor.map_or(now, |it| now.max(it.incarnation.number + 1));
        local
            .own()
            .apply(&Request::Enroll(Enrollment {
                name: name.clone(),
                incarnation: Incarnation { number, cluster },
                initial_slots,
                expected: options.initial_shards.clone(),
                has_seeds: found.has_seeds,
            }))
            .await?;
        self.found = Some(found);
        self.has_copied = true;
        log::info!("enrolled as shard '{name}'");
        Ok(None)
    }

    /// Learns the views of the seeds, so that the shard waits for every shard that they know.
    /// Returns the pause before the next attempt, or `None` when it may describe itself.
    pub(crate) async fn discover(
        &mut self,
        local: &Local,
        leadership: &Leadership,
        shard: &Shard,
    ) -> Result<Option<Duration>, LinkError> {
        if self.has_discovered || !shard.is_discovering() {
            return Ok(None);
        }
        let mut view = shard.view().clone();
        let is_recovered = view.has_map();
        let may_claim = is_recovered || !view.own().initial_slots.is_empty();
        let asker =
            Asker { name: shard.name(), may_claim, recovered: is_recovered.then(|| shard.view()) };
        let found = match self.found.take() {
            Some(found) => Ok(found),
            None => self.survey.run(local, leadership, &asker).await,
        };
        let found = match found {
            Ok(found) => found,
            Err(obstacle) => {
                local.report("", log::Level::Info, &format!("waiting for {obstacle}"));
                return Ok(Some(self.backoff.next()));
            }
        };
        let mut refusal = None;
        for (_, seed) in found.shards.iter().filter(|(_, seed)| seed.is_informative()) {
            let theirs = seed.view().clone();
            if !view.is_related(&theirs)
                && let Err(error) = seeds::check_same_cluster(local, &view, &theirs).await
            {
                refusal = Some(error);
            } else {
                view = local.own().apply(&Request::Learn { view: theirs, to: None }).await?;
            }
        }
        // On its own, a recovered shard would serve whatever its old map says.
        refusal.filter(|_| view.others().next().is_none()).map_or(Ok(()), Err)?;
        if is_recovered || found.member().is_some() {
            clocks::adopt_tokens(local, &view).await?;
        }
        self.has_discovered = true;
        Ok(None)
    }

    /// Copies the content of another shard into an empty one that `mayfly shard add` has enrolled.
    /// Returns false while it knows no other shard.
    pub(crate) async fn complete(
        &mut self,
        local: &Local,
        shard: &Shard,
    ) -> Result<bool, LinkError> {
        let (view, own) = (shard.view(), shard.view().own());
        let is_added = own.version == 0
            && own.initial_slots.is_empty()
            && view.map.slots_of(&own.name).is_empty()
            && !is_marked_as_shard(own.incarnation.cluster);
        if !is_added || self.has_copied {
            return Ok(true);
        }
        let mut failure = None;
        // A joining shard has no map yet, so it must ask who is a member.
        for source in view.others() {
            let mut link = local.link(Target::Shard(source.name.clone()));
            match link.state().await {
                Ok(Some(other)) if other.view().has_joined => {
                    content::copy(local, link).await?;
                    self.has_copied = true;
                    return Ok(true);
                }
                Ok(_) => {}
                Err(error) => failure = Some(error),
            }
        }
        failure.map_or(Ok(view.has_joined || view.others().next().is_some()), Err)
    }
}

/// Checks the levels of the shards that have answered, and of those that they know.
async fn find_old_shard(local: &Local, found: &Findings) -> Option<OldCluster> {
    let seeds = Vec::from_iter(found.shards.iter().map(|(address, _)| address.clone()));
    let credentials = Credentials::of(&local.settings.tunables());
    unblock("levels", move || old_cluster::find_at_seeds(&seeds, &credentials)).await.ok()?
}
