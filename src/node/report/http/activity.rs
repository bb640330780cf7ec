//! `/activity`: the hot keys, busiest clients and slow commands of all members, from their INFO.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Instant;

use super::routes::CACHE_AGE_MAX;
use super::source::Reports;
use crate::node::overview::{Ask, Info, Json, NodeSurvey, member_addresses};
use crate::node::report::info::activity::{List, ROWS_MAX, section};
use crate::node::report::info::as_answer;

pub(crate) struct ClusterActivity {
    survey: NodeSurvey,
    /// By address. A member that did not answer has no fields.
    members: BTreeMap<String, Info>,
    asked_at: Option<Instant>,
}

impl ClusterActivity {
    pub(crate) fn new(survey: NodeSurvey) -> Self {
        let survey = survey.of_sections(&["raft", "activity"]);
        Self { survey, members: BTreeMap::new(), asked_at: None }
    }

    /// Any list other than the `visible` ones is null.
    pub(crate) async fn request(&mut self, visible: &[List], reports: &Reports<'_>) -> Json {
        if !visible.is_empty() && self.asked_at.is_none_or(|at| at.elapsed() >= CACHE_AGE_MAX) {
            self.refresh(reports).await;
        }
        let has_all = |info: &Info| {
            visible.iter().all(|list| info.text("activity_lists").contains(list.field()))
        };
        let missing = self.members.iter().filter(|(_, info)| !has_all(info));
        Json::object([
            ("hot_keys", visible.contains(&List::Keys).then(|| self.hot_keys()).into()),
            ("clients", visible.contains(&List::Clients).then(|| self.clients()).into()),
            ("slow_log", visible.contains(&List::Slow).then(|| self.slow_log()).into()),
            ("missing", Json::array(missing.map(|(address, _)| address.as_str().into()))),
        ])
    }

    async fn refresh(&mut self, reports: &Reports<'_>) {
        let others: Vec<_> = member_addresses(&as_answer(&reports.info(&["raft"]).0)).collect();
        let answers = self.survey.answers(&others).await.into_iter();
        self.members = answers.map(|(address, info)| (address, info.unwrap_or_default())).collect();
        let own = as_answer(&[section(&List::ALL, &reports.view())]);
        self.members.insert(reports.source.shared.identity.client_address.clone(), own);
        self.asked_at = Some(Instant::now());
    }

    /// For each row of each member: its leading number, the member, and its other parts.
    fn rows<const N: usize>(&self, list: List) -> Vec<(u64, &str, [&str; N])> {
        let rows = self.members.iter().flat_map(|(node, info)| {
            info.numbered(list.field()).filter_map(|row| {
                let (number, rest) = row.split_once(' ')?;
                let parts = Vec::from_iter(rest.splitn(N, ' ')).try_into().ok()?;
                Some((number.parse().ok()?, node.as_str(), parts))
            })
        });
        rows.collect()
    }

    fn hot_keys(&self) -> Json {
        let mut sums = BTreeMap::<_, u64>::new();
        for (rate, _, key) in self.rows(List::Keys) {
            let sum = sums.entry(key).or_default();
            *sum = sum.saturating_add(rate);
        }
        let mut rows = Vec::from_iter(sums);
        rows.sort_by_key(|(_, rate)| Reverse(*rate));
        Json::array(rows.into_iter().take(ROWS_MAX).map(|([database, name], rate)| {
            Json::object([
                ("database", Json::number_or_text(database)),
                ("name", name.into()),
                ("requests_per_second", rate.into()),
            ])
        }))
    }

    fn clients(&self) -> Json {
        let mut rows = self.rows(List::Clients);
        rows.sort_by_key(|(rate, ..)| Reverse(*rate));
        Json::array(rows.into_iter().take(ROWS_MAX).map(|(rate, node, [address, user, name])| {
            Json::object([
                ("node", node.into()),
                ("address", address.into()),
                ("user", user.into()),
                ("name", name.into()),
                ("requests_per_second", rate.into()),
            ])
        }))
    }

    fn slow_log(&self) -> Json {
        let mut rows = self.rows(List::Slow);
        rows.sort_by_key(|(age, ..)| *age);
        let rows = rows.into_iter().take(ROWS_MAX);
        Json::array(rows.map(|(age, node, [micros, client, command, key])| {
            Json::object([
                ("node", node.into()),
                ("age_seconds", age.into()),
                ("micros", Json::number_or_text(micros)),
                ("client", client.into()),
                ("command", command.into()),
                ("key", key.into()),
            ])
        }))
    }
}
