//! Asks a cluster to admit this process, by sending RAFT.NODE ADD to the client ports of its nodes.
//! The requests block, so they run on their own thread.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use super::conflicts::{Candidate, Conflict};
use super::denial;
use super::locate::{is_unlocated, learn_from, locate};
use crate::client::Reply;
use crate::level::Level;
use crate::net::peer::ClusterKey;
use crate::net::resolve::learned;
use crate::node::shared::Shared;
use crate::node::shared::contact::refusal::NodeRefusal;
use crate::node::shared::contact::{self, Credentials, Unreachable};
use crate::node::shared::identity::Identity;
use crate::node::shared::mail::{Admission, BootstrapNews, JoinError, Mailbox, ToRaft};
use crate::numbers::{MemberId, Millis};
use crate::sys;

/// How long to keep trying while no cluster admits this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinPlan {
    /// RAFT.CLUSTER JOIN: retries only transient refusals, then reports the outcome to the client.
    Once,
    /// `--join`: retries until admitted, for at most `rounds_max` rounds; 0 means no limit.
    UntilAdmitted { rounds_max: u64 },
}

pub(crate) struct JoinRequest {
    pub(crate) addresses: Vec<String>,
    pub(crate) plan: JoinPlan,
    pub(crate) credentials: Credentials,
    pub(crate) candidate: Candidate,
}

/// Timeout for connecting, and for each request.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The pause between two rounds over all addresses.
const PAUSE: Duration = Duration::from_millis(200);

/// Nodes that start together need a while to come up and find each other, so for this long waiting
/// is not logged as a warning.
pub(in crate::node) const STARTUP_GRACE: Duration = Duration::from_secs(30);

/// How many rounds [`JoinPlan::Once`] makes while the refusals are transient.
const TRANSIENT_ROUNDS_MAX: u64 = 25;

/// The longest pause while a live member has this node's name. Each attempt costs the leader a
/// command, but that member may die at any time.
const NAME_IN_USE_PAUSE_MAX: Duration = Duration::from_secs(10);

/// Starts the thread that joins. It ends by sending [`BootstrapNews::Joined`].
pub(crate) fn start(request: JoinRequest, shared: Arc<Shared>, raft: Mailbox<ToRaft>) {
    let started = sys::spawn("join", {
        let raft = raft.clone();
        move || {
            let result = Attempt::new(request, shared).join();
            raft.send(BootstrapNews::Joined(result));
        }
    });
    if let Err(error) = started {
        log::error!("cannot start the thread that joins the cluster: {error}");
        raft.send(BootstrapNews::Joined(Err(JoinError::Unreachable)));
    }
}

/// Asks each address once, following a redirect to the leader.
pub(crate) fn ask_once(request: JoinRequest, shared: Arc<Shared>) -> Result<Admission, JoinError> {
    let attempt = Attempt::new(request, shared);
    let mut error = JoinError::Unreachable;
    for address in &attempt.request.addresses {
        match attempt.ask_and_follow(address) {
            Answer::Admitted(admission) => return Ok(admission),
            Answer::Conflict(conflict) => return Err(JoinError::Conflict(conflict.to_string())),
            Answer::Refused(NodeRefusal::Moved(_)) | Answer::Unreachable(_) => {}
            Answer::Refused(refusal) => error = JoinError::Refused(refusal.summary()),
            Answer::Foreign(reason) => error = JoinError::Refused(reason.to_owned()),
        }
    }
    Err(error)
}

struct Attempt {
    request: JoinRequest,
    shared: Arc<Shared>,
    started: Instant,
    /// The level and text of the last log line, so that it is not repeated.
    logged: (log::Level, String),
}

/// The outcome of asking one node.
#[derive(Debug, PartialEq, Eq)]
enum Answer {
    Admitted(Admission),
    Refused(NodeRefusal),
    Conflict(Conflict),
    /// The server does not reply as a Mayfly node would. Holds the reason.
    Foreign(&'static str),
    /// The node cannot be reached. Holds the reason.
    Unreachable(String),
}

/// The outcome of a round over all addresses.
enum Round {
    Admitted(Admission),
    Conflict(String),
    /// A live member has this node's name, for at least this long.
    NameInUse(String, Millis),
    /// At least one node refused for a reason that will not go away by itself.
    Refused(String),
    /// At least one node refused, and only for transient reasons.
    Transient,
    Unreachable,
}

/// The pauses of a process whose node name belongs to a live member.
///
/// After a restart, the previous process counts as alive for a while, so the first retry comes as
/// soon as that time is over. If the member still counts as alive then, it really is, and the pause
/// doubles.
#[derive(Default)]
struct Backoff {
    last: Option<Duration>,
}

impl Backoff {
    fn next(&mut self, free_in: Duration) -> Duration {
        let pause = self.last.map_or(free_in, |last| free_in.max(2 * last));
        let pause = pause.min(NAME_IN_USE_PAUSE_MAX);
        self.last = Some(pause);
        pause
    }

    fn has_waited(&self) -> bool {
        self.last.is_some()
    }
}

impl Attempt {
    fn new(request: JoinRequest, shared: Arc<Shared>) -> Self {
        shared.lifecycle.set_join_addresses(&request.addresses);
        Self { request, shared, started: Instant::now(), logged: (log::Level::Info, String::new()) }
    }

    fn join(mut self) -> Result<Admission, JoinError> {
        let is_once = self.request.plan == JoinPlan::Once;
        let mut backoff = Backoff::default();
        let mut round = 0;
        let result = loop {
            round += 1;
            let pause = match self.ask_all() {
                Round::Admitted(admission) => break Ok(admission),
                Round::Refused(reason) | Round::Conflict(reason) if is_once => {
                    break Err(JoinError::Refused(reason));
                }
                Round::Conflict(reason) => break Err(JoinError::Conflict(reason)),
                Round::NameInUse(reason, _) if is_once && backoff.has_waited() => {
                    break Err(JoinError::Refused(reason));
                }
                Round::NameInUse(reason, free_in_ms) => {
                    // The first refusal is usually about this node's previous process.
                    let level =
                        if backoff.has_waited() { log::Level::Warn } else { log::Level::Info };
                    let pause = backoff.next(Duration::from_millis(free_in_ms));
                    log::log!(
                        level,
                        "cannot join: another process has the slot name {} ({reason}); not \
                         serving clients, retrying in {} ms",
                        self.shared.identity.slot,
                        pause.as_millis()
                    );
                    self.shared.lifecycle.set_join_refusal(&reason);
                    pause
                }
                Round::Unreachable if is_once => break Err(JoinError::Unreachable),
                Round::Transient if is_once && round == TRANSIENT_ROUNDS_MAX => {
                    break Err(JoinError::Unreachable);
                }
                Round::Refused(_) | Round::Transient | Round::Unreachable => PAUSE,
            };
            if self.request.plan == (JoinPlan::UntilAdmitted { rounds_max: round }) {
                let reason = self.shared.lifecycle.join_refusal();
                return Err(JoinError::NotAdmitted { rounds: round, reason });
            }
            thread::sleep(pause);
        };
        self.shared.lifecycle.set_join_refusal("");
        result
    }

    /// Asks the addresses in turn, until an answer ends the round.
    fn ask_all(&mut self) -> Round {
        let mut round = Round::Unreachable;
        let mut reasons = Vec::new();
        let mut addresses = self.request.addresses.clone();
        locate(&addresses, &self.shared.identity.seeds, &self.request.credentials);
        // Another address may belong to a node that is gone, and cost a timeout.
        addresses.sort_by_key(|address| learned(address).is_none());
        for address in addresses {
            let reason = match self.ask_and_follow(&address) {
                Answer::Admitted(admission) => return Round::Admitted(admission),
                Answer::Conflict(conflict) => return Round::Conflict(conflict.to_string()),
                Answer::Refused(refusal @ NodeRefusal::NameInUse { free_in_ms, .. }) => {
                    return Round::NameInUse(refusal.to_string(), free_in_ms);
                }
                Answer::Refused(NodeRefusal::Moved(leader)) => {
                    format!("redirected twice, the second time to {leader}")
                }
                Answer::Refused(refusal) if refusal.is_transient() => {
                    if matches!(round, Round::Unreachable) {
                        round = Round::Transient;
                    }
                    refusal.to_string()
                }
                Answer::Refused(refusal) => {
                    round = Round::Refused(refusal.to_string());
                    refusal.to_string()
                }
                Answer::Foreign(reason) => {
                    round = Round::Refused(reason.to_owned());
                    reason.to_owned()
                }
                Answer::Unreachable(reason) => reason,
            };
            reasons.push(format!("{address}: {reason}"));
            if matches!(round, Round::Refused(_)) && self.request.plan == JoinPlan::Once {
                break;
            }
        }
        // The caller of a single attempt reports its refusal.
        let is_refused = matches!(round, Round::Refused(_)) && self.request.plan != JoinPlan::Once;
        self.log_reasons(reasons.join("; "), is_refused);
        round
    }

    /// Logs why this process is not admitted, unless the reasons are the same as last time.
    fn log_reasons(&mut self, reasons: String, is_refused: bool) {
        let level = match self.started.elapsed() < STARTUP_GRACE && !is_refused {
            true => log::Level::Info,
            false => log::Level::Warn,
        };
        let line = (level, reasons);
        if self.logged != line {
            log::log!(level, "not admitted yet: {}", line.1);
            self.shared.lifecycle.set_join_refusal(&line.1);
            self.logged = line;
        }
    }

    /// Asks a node, and follows one redirect to the leader.
    fn ask_and_follow(&self, address: &str) -> Answer {
        match self.ask(address) {
            Answer::Refused(NodeRefusal::Moved(leader)) => match self.ask(&leader) {
                Answer::Unreachable(reason) => {
                    Answer::Unreachable(format!("the leader is at {leader}: {reason}"))
                }
                answer => answer,
            },
            answer => answer,
        }
    }

    fn ask(&self, address: &str) -> Answer {
        let JoinRequest { candidate, credentials, .. } = &self.request;
        match candidate.find_conflict(
            address,
            &self.shared.identity.client_address,
            credentials,
            TIMEOUT,
        ) {
            Ok(Some(conflict)) => return Answer::Conflict(conflict),
            // Asking again would only double the wait. Other failures are explained below.
            Err(error @ Unreachable::Silent) => return Answer::Unreachable(error.to_string()),
            Ok(None) | Err(_) => {}
        }
        let answer = self.apply_at(address);
        let is_leader =
            matches!(answer, Answer::Admitted(_) | Answer::Refused(NodeRefusal::NameInUse { .. }));
        self.shared.clients.sentinels.note_join_answer(address, is_leader);
        let names_unknown_host = match &answer {
            Answer::Refused(NodeRefusal::Moved(leader)) => is_unlocated(leader),
            Answer::Admitted(Admission { peers, .. }) => peers
                .iter()
                .any(|(_, at)| *at != self.shared.identity.peer_address && is_unlocated(at)),
            _ => false,
        };
        if names_unknown_host {
            learn_from(&[address.to_owned()], &self.request.credentials);
        }
        answer
    }

    fn apply_at(&self, address: &str) -> Answer {
        let Identity { slot, client_address, peer_address, .. } = &self.shared.identity;
        let (boot, level) =
            (format!("{:032x}", self.shared.identity.boot), Level::HIGHEST.to_string());
        let mut command = vec!["RAFT.NODE", "ADD", "0", client_address];
        command.extend(["SLOT", slot, "BOOT", &boot, "PEER", peer_address]);
        command.extend(["LEVEL", &level]);
        if self.shared.identity.observer {
            command.push("OBSERVER");
        }
        let credentials = &self.request.credentials;
        let explained = |failure: String| denial::explain(&failure, credentials).unwrap_or(failure);
        match contact::ask(address, credentials, TIMEOUT, &command).map(parse) {
            Ok(Answer::Refused(NodeRefusal::Other(text))) => {
                Answer::Refused(NodeRefusal::Other(explained(text)))
            }
            Ok(answer) => answer,
            Err(error) => Answer::Unreachable(explained(error.to_string())),
        }
    }
}

fn parse(reply: Reply) -> Answer {
    let unexpected = Answer::Foreign("unexpected reply to RAFT.NODE ADD");
    match reply {
        Reply::Error(text) => match NodeRefusal::parse(&text) {
            NodeRefusal::UnknownCommand(_) => Answer::Foreign("not a Mayfly node"),
            refusal => Answer::Refused(refusal),
        },
        Reply::Array(items) => admission(&items).map_or(unexpected, Answer::Admitted),
        _ => unexpected,
    }
}

/// Parses the reply to RAFT.NODE ADD: id, cluster, id and peer address of each member, and the key.
fn admission(items: &[Reply]) -> Option<Admission> {
    let [Reply::Integer(id), Reply::Bulk(cluster), Reply::Array(members), rest @ ..] = items else {
        return None;
    };
    let key = match rest {
        [] => None,
        [Reply::Array(parts)] => match parts[..] {
            [Reply::Integer(a), Reply::Integer(b), Reply::Integer(c)] => {
                Some(ClusterKey([a, b, c].map(i64::cast_unsigned)))
            }
            _ => return None,
        },
        _ => return None,
    };
    let cluster = u128::from_str_radix(std::str::from_utf8(cluster).ok()?, 16).ok()?;
    let peer = |pair: &[Reply]| match pair {
        [Reply::Integer(id), Reply::Bulk(address)] => {
            Some((MemberId(*id as u64), String::from_utf8(address.clone()).ok()?))
        }
        _ => None,
    };
    let peers = members.chunks(2).map(peer).collect::<Option<Vec<_>>>()?;
    Some(Admission { cluster, member: MemberId(*id as u64), peers, key })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_admission_names_the_member_its_cluster_its_peers_and_the_key() {
        let reply = Reply::Array(vec![
            Reply::Integer(7),
            Reply::Bulk(b"000000000000000000000000000000ff".to_vec()),
            Reply::Array(vec![Reply::Integer(1), Reply::Bulk(b"127.0.0.1:15001".to_vec())]),
            Reply::Array([4, 5, 6].map(Reply::Integer).into()),
        ]);
        let Answer::Admitted(admission) = parse(reply) else { panic!("not admitted") };
        assert_eq!((admission.cluster, admission.key), (255, Some(ClusterKey([4, 5, 6]))));
        assert_eq!(admission.member, MemberId(7));
        assert_eq!(admission.peers, vec![(MemberId(1), "127.0.0.1:15001".to_owned())]);
    }

    #[test]
    fn a_refusal_is_distinguished_from_a_server_that_is_not_a_node() {
        let error = |text: &str| parse(Reply::Error(text.to_owned()));
        assert_eq!(error("CLUSTERDOWN No raft leader"), Answer::Refused(NodeRefusal::NoLeader));
        let foreign = Answer::Foreign("not a Mayfly node");
        assert_eq!(error("ERR unknown command 'RAFT.NODE', with args beginning with: "), foreign);
        assert!(matches!(parse(Reply::Integer(1)), Answer::Foreign(_)));
    }

    #[test]
    fn a_process_whose_name_is_in_use_retries_when_it_may_be_free_and_then_backs_off() {
        let mut backoff = Backoff::default();
        let ms = Duration::from_millis;
        let mut pauses = |free_in| backoff.next(ms(free_in)).as_millis();
        assert_eq!(pauses(900), 900, "a dead predecessor's name is free by then");
        assert_eq!([1600, 1550, 1600].map(&mut pauses), [1800, 3600, 7200]);
        assert_eq!([1600, 1600].map(&mut pauses), [10_000, 10_000]);
        assert_eq!(Backoff::default().next(ms(60_000)), NAME_IN_USE_PAUSE_MAX);
        assert_eq!(Backoff::default().next(ms(3)), ms(3));
    }
}
