//! Runs [surveys](crate::node::shared::mail::survey). The net role of the client that asks sends
//! the survey to all net roles of its node, and through the log to those of other nodes.
//!
//! The responses of other nodes go through the log too, and can be large. Each net role therefore
//! has one cluster-wide survey in flight at most. Equal CLIENT LISTs that are queued behind it
//! share the next one.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::base::limits::{NODE_MESSAGE_BYTES_MAX, SURVEY_LINES_BYTES_MAX, SURVEY_TIMEOUT_MS};
use crate::engine::state::pause::Paused;
use crate::level::Feature;
use crate::net::ring::{Connection, Ring};
use crate::node::commands;
use crate::node::roles::net::client::Clients;
use crate::node::roles::net::client::waits::Hold;
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::Pass;
use crate::node::roles::net::pass::proposals::command_id;
use crate::node::shared::mail::Exchange;
use crate::node::shared::mail::node_message::{NodeMessage, SurveyId};
use crate::node::shared::mail::survey::{Findings, Response, Scope, Survey};
use crate::numbers::{MemberId, Millis, Stream};

use super::node_messages;

/// A survey that finds nothing. A response shows that its node has applied the earlier entries.
pub(super) const RECEIPT: Survey = Survey::Find { id: 0 };

/// The most clients that share a survey. Each of them gets a copy of the responses.
const SHARERS_MAX: usize = 8;

/// The surveys that this role has started, oldest first. Each suspends a client.
#[derive(Default)]
pub(crate) struct Surveys {
    pending: Vec<PendingSurvey>,
    next_number: u64,
}

/// A survey, and the responses to it so far.
pub(crate) struct PendingSurvey {
    id: SurveyId,
    /// The id under which the other members respond: its own, or that of the survey that it shares.
    sent_id: SurveyId,
    /// The client that asked.
    pub(crate) connection: Connection,
    pub(crate) survey: Arc<Survey>,
    pub(crate) findings: Findings,
    /// The number of this node's net roles that have not responded.
    missing_nets: usize,
    /// The survey has yet to be sent to the other members.
    is_queued: bool,
    /// The members that have not responded in full, and how many of their net roles have.
    awaited: Vec<(MemberId, Stream)>,
    deadline_ms: Millis,
}

impl Surveys {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub(crate) fn start(
        &mut self,
        connection: Connection,
        survey: &Survey,
        scope: Scope,
        env: &Env,
    ) {
        let id = self.next_id(env);
        let survey = Arc::new(survey.clone());
        for net in &env.mailboxes.nets {
            net.send(Exchange::Survey { id, survey: Arc::clone(&survey) });
        }
        self.pending.push(PendingSurvey {
            id,
            sent_id: id,
            connection,
            survey,
            findings: Findings::default(),
            missing_nets: env.mailboxes.nets.len(),
            is_queued: scope == Scope::Cluster,
            awaited: Vec::new(),
            deadline_ms: env.now.monotonic_ms + SURVEY_TIMEOUT_MS,
        });
    }

    pub(crate) fn next_id(&mut self, env: &Env) -> SurveyId {
        self.next_number += 1;
        SurveyId { net: env.stream, number: self.next_number }
    }

    /// Adds the response of a net role of this node.
    pub(crate) fn on_local_response(&mut self, id: SurveyId, response: Response) {
        if let Some(pending) = self.pending.iter_mut().find(|pending| pending.id == id) {
            pending.findings.add(None, response);
            pending.missing_nets -= 1;
        }
    }

    /// Adds a part of the response of another node's net role.
    pub(crate) fn on_response(
        &mut self,
        (member, id): (MemberId, SurveyId),
        response: &Response,
        nets: Option<Stream>,
    ) {
        for pending in self.pending.iter_mut().filter(|it| it.sent_id == id) {
            let Some(at) = pending.awaited.iter().position(|it| it.0 == member) else { continue };
            pending.findings.add(Some(member), response.clone());
            if let Some(nets) = nets {
                pending.awaited[at].1 += 1;
                if pending.awaited[at].1 >= nets {
                    pending.awaited.swap_remove(at);
                }
            }
        }
    }

    /// Sends the next cluster-wide survey if none is in flight, and returns those that are over.
    #[cold]
    pub(crate) fn advance(&mut self, pass: &mut Pass, env: &Env) -> Vec<PendingSurvey> {
        let is_late = |pending: &PendingSurvey| env.now.monotonic_ms >= pending.deadline_ms;
        let mut is_busy = false;
        let mut rest = &mut self.pending[..];
        while let [pending, later @ ..] = rest {
            if is_late(pending) {
                pending.stop_waiting(env);
            } else if pending.is_queued && !is_busy {
                pending.send(pass, env);
                pending.share_with(later);
            }
            rest = later;
            if !pending.awaited.is_empty() {
                let expected = pending.respondents(env);
                pending.awaited.retain(|(id, _)| expected.contains(id));
            }
            is_busy |= !pending.awaited.is_empty();
        }
        let is_over =
            |it: &mut PendingSurvey| it.missing_nets == 0 && !it.is_queued && it.awaited.is_empty();
        self.pending.extract_if(.., is_over).collect()
    }
}

impl PendingSurvey {
    /// The members to wait for. One that is down or still joining serves no clients.
    fn respondents(&self, env: &Env) -> Vec<MemberId> {
        let others = env.shared.clients.other_members.get().into_iter();
        let others = others.filter(|it| it.is_reachable && it.may_serve).map(|it| it.id);
        // Only a commit shows that the others are down, and not this node cut off.
        let has_effect =
            matches!(*self.survey, Survey::Kill(..) | Survey::Pause { .. } | Survey::Unpause);
        others.chain((has_effect && env.is_serving()).then(|| own_id(env))).collect()
    }

    fn send(&mut self, pass: &mut Pass, env: &Env) {
        self.is_queued = false;
        let respondents = self.respondents(env);
        if env.is_serving() && self.propose(&respondents, pass, env) {
            self.awaited = respondents.into_iter().map(|id| (id, 0)).collect();
        } else {
            self.findings.missing = respondents;
        }
    }

    /// Precondition: it has just been sent, so its responses are recent enough for `later`.
    fn share_with(&self, later: &mut [Self]) {
        if !matches!(*self.survey, Survey::List(_)) || self.awaited.is_empty() {
            return;
        }
        let equal = later.iter_mut().filter(|it| it.is_queued && it.survey == self.survey);
        for other in equal.take(SHARERS_MAX - 1) {
            (other.is_queued, other.sent_id) = (false, self.id);
            other.awaited.clone_from(&self.awaited);
        }
    }

    /// Returns false if the survey is too large.
    fn propose(&self, respondents: &[MemberId], pass: &mut Pass, env: &Env) -> bool {
        let send = |survey: &Survey, to: &[MemberId], pass: &mut Pass| {
            let message = NodeMessage::Survey(self.id, survey.clone());
            to.is_empty() || node_messages::send(&message, to, pass, env)
        };
        let (own, mut others): (Vec<_>, Vec<_>) =
            respondents.iter().copied().partition(|it| *it == own_id(env));
        match *self.survey {
            Survey::Pause { .. } | Survey::Unpause
                if env.shared.level().has(Feature::ReplicatedPause) =>
            {
                propose_pause(&self.survey, pass, env);
                return send(&RECEIPT, respondents, pass);
            }
            // A member that is down acts on these when it catches up.
            Survey::Kill(..) | Survey::Unpause => {
                others = env.shared.clients.other_members.get().iter().map(|it| it.id).collect();
            }
            _ => {}
        }
        send(&self.survey, &others, pass) && send(&RECEIPT, &own, pass)
    }

    fn stop_waiting(&mut self, env: &Env) {
        if std::mem::take(&mut self.is_queued) {
            self.findings.missing = self.respondents(env);
        }
        self.findings.missing.extend(self.awaited.drain(..).map(|(id, _)| id));
    }
}

pub(super) fn own_id(env: &Env) -> MemberId {
    MemberId(env.shared.raft.member.load(Relaxed))
}

fn propose_pause(survey: &Survey, pass: &mut Pass, env: &Env) {
    let id = command_id(b"raft.pause");
    let Survey::Pause { timeout_ms, paused } = survey else {
        return pass.add_client_news(id, &[b"END"], env);
    };
    let mode: &[u8] = if *paused == Paused::All { b"ALL" } else { b"WRITE" };
    pass.add_client_news(id, &[mode, timeout_ms.to_string().as_bytes()], env);
}

/// Runs a survey on the clients of this role.
pub(crate) fn run(ring: &mut Ring, survey: &Survey, clients: &mut Clients, env: &Env) -> Response {
    let (mut response, now_ms) = (Response::default(), env.now.monotonic_ms);
    match survey {
        Survey::List(filter) => {
            for client in clients.iter_mut().filter(|it| filter.fits(&it.session, now_ms)) {
                if !ring.is_live(client.connection) {
                    continue;
                }
                client.update_totals(ring);
                let buffers = commands::Buffers {
                    input: client.input_bytes(),
                    input_free: client.input.capacity() - client.input.len(),
                    output: ring.queued_bytes(client.connection),
                };
                commands::describe(&client.session, &buffers, now_ms, &mut response.lines);
            }
        }
        Survey::Kill(filter, _) => {
            for client in clients.iter_mut().filter(|it| filter.fits(&it.session, now_ms)) {
                if !ring.is_live(client.connection) {
                    continue;
                }
                // A client that kills itself still gets its reply.
                let is_forwarding =
                    client.is_plain() && client.session.last_command == Some(command_id(b"client"));
                match is_forwarding || matches!(client.hold(), Hold::Suspended(_)) {
                    true => client.close_after_replies(ring),
                    false => ring.close(client.connection),
                }
                response.matched += 1;
            }
        }
        Survey::Find { id } => {
            if let Some(client) = clients.iter_mut().find(|client| client.session.id == *id) {
                client.tracker.may_be_target = true;
                response.found = Some(env.subscriber(client.connection));
            }
        }
        Survey::Pause { timeout_ms, paused } => {
            env.shared.clients.pause.begin(now_ms.saturating_add(*timeout_ms), *paused, now_ms);
        }
        Survey::Unpause => env.shared.clients.pause.end(),
        Survey::Monitor => {}
    }
    response
}

/// Sends a response to another node, in as many parts as it takes.
pub(crate) fn respond(
    (to, id): (MemberId, SurveyId),
    mut response: Response,
    pass: &mut Pass,
    env: &Env,
) {
    let lines = std::mem::take(&mut response.lines);
    response.is_too_long = lines.len() > SURVEY_LINES_BYTES_MAX;
    let mut rest = if response.is_too_long { &[] } else { &lines[..] };
    // Parts of different net roles may alternate, so each part has whole lines.
    while !rest.is_empty() {
        let window = &rest[..rest.len().min(NODE_MESSAGE_BYTES_MAX / 2)];
        let Some(end) = memchr::memrchr(b'\n', window) else {
            response.is_too_long = true;
            break;
        };
        let part = Response { lines: rest[..=end].to_vec(), ..Response::default() };
        let message = NodeMessage::Response { id, response: part, nets: None };
        node_messages::send(&message, &[to], pass, env);
        rest = &rest[end + 1..];
    }
    let nets = Some(env.mailboxes.nets.len() as Stream);
    node_messages::send(&NodeMessage::Response { id, response, nets }, &[to], pass, env);
}
