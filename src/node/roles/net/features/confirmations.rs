//! Delays the reply to a change of the users until every net role of every member enforces it.
//!
//! After the change, an empty [survey](crate::node::shared::mail::survey) goes through the log. A
//! net role gets it after the new users, so any response confirms the change.
//!
//! A member that stays silent for an election timeout is skipped, and so is one that serves no
//! data. By then it knows that its users may be outdated, and [checks its clients
//! again](super::users) before they can change or read any newer data.

use crate::net::ring::Connection;
use crate::node::commands::Wait;
use crate::node::roles::net::client::{Client, Clients};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::Pass;
use crate::node::shared::mail::node_message::{NodeMessage, OtherMember, SurveyId};
use crate::numbers::{MemberId, Millis, Stream};

use super::node_messages;
use super::surveys::{RECEIPT, Surveys, own_id};

#[derive(Default)]
pub(crate) struct Confirmations {
    /// Oldest first. Each suspends a client.
    pending: Vec<Change>,
    /// An entry for each net role that has responded: its member, and the number of the survey.
    responses: Vec<(MemberId, u64)>,
    /// The survey is repeated then, since a failover or a snapshot may have lost it.
    next_survey_ms: Millis,
}

struct Change {
    connection: Connection,
    reply: Vec<u8>,
    since_ms: Millis,
    /// The number of the first survey that follows it.
    first_survey: Option<u64>,
    /// Includes this node, whose response also shows that it still reaches a majority.
    awaited: Vec<MemberId>,
}

/// The reply that has waited, or the error that replaces it.
pub(crate) type Outcome = Result<Vec<u8>, String>;

impl Confirmations {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Suspends the client until all nodes enforce the changes that are committed by now.
    #[cold]
    pub(crate) fn start(&mut self, client: &mut Client, reply: Vec<u8>, env: &Env) {
        client.suspend(Wait::Confirmation);
        let connection = client.connection;
        let (since_ms, awaited) = (env.now.monotonic_ms, all_members(env));
        self.pending.push(Change { connection, reply, since_ms, first_survey: None, awaited });
        self.next_survey_ms = 0;
    }

    /// Notes the last part of a net role's response to any survey. `member` has `nets` such roles.
    pub(crate) fn on_response(&mut self, member: MemberId, id: SurveyId, nets: Stream, env: &Env) {
        let follows = |change: &Change| change.first_survey.is_some_and(|it| it <= id.number);
        if id.net != env.stream || !self.pending.iter().any(follows) {
            return;
        }
        let response = (member, id.number);
        self.responses.push(response);
        if self.responses.iter().filter(|it| **it == response).count() >= usize::from(nets) {
            self.responses.retain(|it| it.0 != member || it.1 > id.number);
            let confirmed = self.pending.iter_mut().filter(|it| follows(it));
            confirmed.for_each(|change| change.awaited.retain(|it| *it != member));
        }
    }

    /// Sends a survey if one is due, and returns the changes whose wait is over.
    #[cold]
    pub(crate) fn advance(
        &mut self,
        surveys: &mut Surveys,
        clients: &Clients,
        pass: &mut Pass,
        env: &Env,
    ) -> Vec<(Connection, Outcome)> {
        self.pending.retain(|change| clients.get(change.connection).is_some());
        let others = env.shared.clients.other_members.get();
        self.pending.iter_mut().for_each(|change| change.skip_members(&others, env));
        let now_ms = env.now.monotonic_ms;
        let timeout_ms = election_ms(env) + env.settings.no_leader_timeout.as_millis() as Millis;
        let is_over = |it: &mut Change| it.awaited.is_empty() || now_ms >= it.since_ms + timeout_ms;
        let over = self.pending.extract_if(.., is_over).map(Change::conclude).collect();
        let oldest = self.pending.first().and_then(|change| change.first_survey);
        self.responses.retain(|response| oldest.is_some_and(|it| it <= response.1));
        if !self.is_empty() && now_ms >= self.next_survey_ms {
            self.next_survey_ms = now_ms + election_ms(env);
            let id = surveys.next_id(env);
            self.pending.iter_mut().for_each(|it| _ = it.first_survey.get_or_insert(id.number));
            let message = NodeMessage::Survey(id, RECEIPT);
            node_messages::send(&message, &all_members(env), pass, env);
        }
        over
    }
}

impl Change {
    fn skip_members(&mut self, others: &[OtherMember], env: &Env) {
        if env.now.monotonic_ms < self.since_ms + election_ms(env) {
            return;
        }
        // If this node is the one that is cut off, the others may not have noticed anything.
        if !self.awaited.contains(&own_id(env)) && !env.may_miss_users() {
            self.awaited
                .retain(|id| others.iter().any(|it| it.id == *id && it.may_serve && it.is_heard));
        }
    }

    fn conclude(self) -> (Connection, Outcome) {
        let missing = Vec::from_iter(self.awaited.iter().map(ToString::to_string)).join(", ");
        let error = || {
            format!(
                "TIMEOUT the users were changed, but these members have not confirmed it yet: \
                 {missing}; see 'mayfly status'"
            )
        };
        (self.connection, if missing.is_empty() { Ok(self.reply) } else { Err(error()) })
    }
}

fn all_members(env: &Env) -> Vec<MemberId> {
    env.shared.clients.other_members.get().iter().map(|it| it.id).chain([own_id(env)]).collect()
}

fn election_ms(env: &Env) -> Millis {
    env.settings.election_timeout.as_millis() as Millis
}
