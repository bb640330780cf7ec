//! Nodes that are joining. They know little about their cluster, not even the size of its data, so
//! the overview completes their reports with those of the members.

use std::fmt;

use super::{Ask, Info, Json, MEMBERS_MAX, Member, Overview, age, part};

/// The nodes that a restarted node joins through may have restarted too.
const HOPS_MAX: usize = 3;

/// How much of the data a member has loaded.
pub(super) struct JoinProgress {
    percent: u64,
    /// At the average rate so far; `None` while too little has arrived to tell.
    seconds_left: Option<u64>,
}

impl Overview {
    /// The cluster that the node with the INFO `own` is joining. `None` if the cluster works and
    /// has not admitted the node, since then the reason for that is what matters.
    pub(super) async fn for_joining_node(
        address: &str,
        own: &Info,
        survey: &mut impl Ask,
    ) -> Option<Self> {
        let (member_address, member) = find_member(own, survey).await?;
        let overview = Self::of_listed(&member_address, member, survey).await;
        let Some(cluster) = own.get("raft_dbid") else {
            return overview.leader().is_none().then_some(overview);
        };
        let asked = own.number("raft_node_id")?;
        let is_listed = overview.members.iter().any(|it| it.id == asked && it.info().is_some());
        let is_own = is_listed && overview.view.text("raft_dbid") == cluster;
        is_own.then(|| Self { asked, asked_at: address.to_owned(), ..overview })
    }

    /// The leader's estimate, which includes the log after the snapshot.
    pub(super) fn join_progress(&self, member: &Member) -> Option<JoinProgress> {
        let mut lines = self.leader()?.info()?.numbered("health_transfer");
        let line = lines.find(|line| part(line, "id").parse() == Ok(member.id))?;
        let [percent, seconds_left] =
            ["percent", "seconds_left"].map(|it| part(line, it).parse().ok());
        Some(JoinProgress { percent: percent?, seconds_left })
    }
}

/// The address and INFO of the best informed member that a joining node leads to.
async fn find_member(own: &Info, survey: &mut impl Ask) -> Option<(String, Info)> {
    let (mut infos, mut asked) = (vec![(String::new(), own.clone())], Vec::new());
    for _ in 0..HOPS_MAX {
        let named =
            infos.iter().flat_map(|it| it.1.text("health_joins_through").split_whitespace());
        let unasked = named.map(str::to_owned).filter(|address| !asked.contains(address));
        let addresses: Vec<_> = unasked.take(MEMBERS_MAX).collect();
        if addresses.is_empty() {
            break;
        }
        let answers = survey.answers(&addresses).await.into_iter();
        infos = answers.filter_map(|(address, answer)| Some((address, answer.ok()?))).collect();
        let members =
            infos.iter().filter(|it| matches!(it.1.text("raft_state"), "up" | "quorum_lost"));
        if let Some(best) = members.min_by_key(|it| it.1.ignorance()) {
            return Some(best.clone());
        }
        asked.extend(addresses);
    }
    None
}

impl JoinProgress {
    pub(crate) fn to_json(&self) -> Json {
        Json::object([("percent", self.percent.into()), ("seconds_left", self.seconds_left.into())])
    }
}

impl fmt::Display for JoinProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}% of the data loaded", self.percent)?;
        self.seconds_left.map_or(Ok(()), |seconds| write!(f, ", about {} left", age(seconds)))
    }
}
