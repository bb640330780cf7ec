//! `/prefixes`: the table by key prefix, for all shards.

use std::time::Instant;

use super::routes::CACHE_AGE_MAX;
use super::source::Reports;
use crate::node::overview::{Ask, NodeSurvey, PREFIX_SECTIONS, PrefixPoll, PrefixSources};
use crate::node::report::info::{as_answer, prefixes};

pub(crate) struct ClusterPrefixes {
    survey: NodeSurvey,
    poll: PrefixPoll,
    last: Option<(Instant, String)>,
}

impl ClusterPrefixes {
    pub(crate) fn new(survey: NodeSurvey) -> Self {
        let survey = survey.of_sections(PREFIX_SECTIONS);
        Self { survey, poll: PrefixPoll::default(), last: None }
    }

    /// Precondition: the request may see key names.
    pub(crate) async fn request(
        &mut self,
        sources: &PrefixSources,
        reports: &Reports<'_>,
    ) -> String {
        if let Some((_, text)) = self.last.as_ref().filter(|it| it.0.elapsed() < CACHE_AGE_MAX) {
            return text.clone();
        }
        let own = &reports.source.shared.identity.client_address;
        let (local, others): (Vec<_>, Vec<_>) =
            self.poll.addresses(sources).into_iter().partition(|address| address == own);
        let mut answers = self.survey.answers(&others).await;
        for address in local {
            let mut sections = reports.info(PREFIX_SECTIONS).0;
            sections.push(prefixes::section(true, &reports.view()));
            answers.insert(address, Ok(as_answer(&sections)));
        }
        let text = self.poll.read(sources, &answers).to_json().line();
        self.last.insert((Instant::now(), text)).1.clone()
    }
}
