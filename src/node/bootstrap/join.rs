//! Asks a cluster to admit this process, over the client port of its nodes. This runs on a thread
//! of its own, since it blocks, for as long as the cluster is unreachable.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use crate::client::Reply;
use crate::level::Level;
use crate::numbers::MemberId;

use crate::node::raft_role::admin::{ADDED_BY_JOIN_TEXT, SLOT_ALIVE};
use crate::node::runtime::contact::{self};
use crate::node::runtime::mailbox::{Admission, JoinError, Mailbox, ToRaft};
use crate::node::runtime::shared::Shared;

use crate::node::runtime::contact::Credentials;

/// How long to go on when no cluster admits this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinPlan {
    /// RAFT.CLUSTER JOIN: tries each address once and tells the client the outcome.
    Once,
    /// `--join`: goes on until a cluster admits this process, or for `rounds_max` rounds; 0 is no
    /// limit.
    UntilAdmitted { rounds_max: u64 },
}

pub struct JoinRequest {
    pub addresses: Vec<String>,
    pub plan: JoinPlan,
    pub credentials: Credentials,
}

/// Limit of a connection attempt, and of each request.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The pause between two rounds over all addresses.
const PAUSE: Duration = Duration::from_millis(200);

/// Nodes that start together do not find each other at once. For this long, a refusal is logged as
/// information and not as a warning.
const START_TOGETHER: Duration = Duration::from_secs(2);

/// Rounds of [`JoinPlan::Once`] while the cluster says that it has no leader or is busy.
const ROUNDS: u64 = 25;

/// The longest pause while another live process holds the slot of this one. Each question costs the
/// leader a command, and the holder of the slot may die at any time.
const SLOT_ALIVE_PAUSE_MAX: Duration = Duration::from_secs(10);

pub fn start(request: JoinRequest, shared: Arc<Shared>, raft: Mailbox<ToRaft>) {
    let started = thread::Builder::new().name("join".to_owned()).spawn({
        let raft = raft.clone();
        move || {
            let result = Attempt::new(request, shared).join();
            raft.send(ToRaft::Joined(result));
        }
    });
    if let Err(error) = started {
        log::error!("cannot start a thread to join the cluster: {error}");
        raft.send(ToRaft::Joined(Err(JoinError::Unreachable)));
    }
}

/// Asks each address once, and the leader if the answer names one.
pub fn ask_once(request: JoinRequest, shared: Arc<Shared>) -> Result<Admission, JoinError> {
    let attempt = Attempt::new(request, shared);
    let mut refusal = JoinError::Unreachable;
    for address in &attempt.request.addresses {
        match attempt.ask_and_follow(address) {
            Answer::Admitted(admission) => return Ok(admission),
            Answer::No(reason) | Answer::Later(reason) => {
                refusal = JoinError::Refused(reason);
            }
            Answer::SlotAlive(reason, _) => {
                // Without the remaining time that follows, which differs with each answer.
                let who = reason.split("; ").next().unwrap_or_default();
                refusal = JoinError::Refused(who.to_owned());
            }
            Answer::Moved(_) | Answer::Unreachable(_) => {}
        }
    }
    Err(refusal)
}

struct Attempt {
    request: JoinRequest,
    shared: Arc<Shared>,
    begun: Instant,
    /// The level and text of the last logged reasons, so that they are not repeated.
    told: (log::Level, String),
}

/// The outcome of asking one node.
#[derive(Debug, PartialEq, Eq)]
enum Answer {
    Admitted(Admission),
    /// Another node leads: its address.
    Moved(String),
    /// The cluster refuses for now: the reason.
    Later(String),
    /// A live process holds the slot, and counts as alive for at least this long.
    SlotAlive(String, Duration),
    /// The cluster refuses for good: the reason.
    No(String),
    /// The node cannot be reached or understood: the reason.
    Unreachable(String),
}

/// How a round over all addresses ended.
enum Round {
    Admitted(Admission),
    Refused(String),
    SlotAlive(String, Duration),
    Again { heard: bool },
}

/// Pauses of a process whose slot is held by a live one.
///
/// The predecessor of a restarted process counts as alive for a while, so the next question comes
/// as soon as that is over. A holder that still counts as alive then really is, and the pause
/// grows.
#[derive(Default)]
struct Patience {
    last: Option<Duration>,
}

impl Patience {
    fn next(&mut self, free_in: Duration) -> Duration {
        let pause = self.last.map_or(free_in, |last| free_in.max(2 * last));
        let pause = pause.min(SLOT_ALIVE_PAUSE_MAX);
        self.last = Some(pause);
        pause
    }

    fn has_waited(&self) -> bool {
        self.last.is_some()
    }
}

impl Attempt {
    fn new(request: JoinRequest, shared: Arc<Shared>) -> Self {
        Self { request, shared, begun: Instant::now(), told: (log::Level::Info, String::new()) }
    }

    fn join(mut self) -> Result<Admission, JoinError> {
        let is_once = self.request.plan == JoinPlan::Once;
        let mut patience = Patience::default();
        let mut round = 0;
        let result = loop {
            round += 1;
            let pause = match self.ask_all() {
                Round::Admitted(admission) => break Ok(admission),
                Round::Refused(reason) if is_once => break Err(JoinError::Refused(reason)),
                Round::SlotAlive(reason, _) if is_once && patience.has_waited() => {
                    break Err(JoinError::Refused(reason));
                }
                Round::SlotAlive(reason, free_in) => {
                    let pause = patience.next(free_in);
                    let slot = &self.shared.slot;
                    log::warn!(
                        "another process has the slot {slot}: {reason}; this one serves nobody \
                         and asks again in {pause:?}"
                    );
                    self.shared.set_join_refusal(&reason);
                    pause
                }
                Round::Again { heard } if is_once && (!heard || round == ROUNDS) => {
                    break Err(JoinError::Unreachable);
                }
                Round::Refused(_) | Round::Again { .. } => PAUSE,
            };
            if self.request.plan == (JoinPlan::UntilAdmitted { rounds_max: round }) {
                let reason = self.shared.join_refusal();
                return Err(JoinError::NotAdmitted { rounds: round, reason });
            }
            thread::sleep(pause);
        };
        self.shared.set_join_refusal("");
        result
    }

    /// Asks the addresses in turn, until an answer ends the round.
    fn ask_all(&mut self) -> Round {
        let mut round = Round::Again { heard: false };
        let mut reasons = Vec::new();
        for address in self.request.addresses.clone() {
            let reason = match self.ask_and_follow(&address) {
                Answer::Admitted(admission) => return Round::Admitted(admission),
                Answer::SlotAlive(reason, free_in) => {
                    return Round::SlotAlive(reason, free_in);
                }
                Answer::No(reason) => {
                    round = Round::Refused(reason.clone());
                    reason
                }
                Answer::Later(reason) => {
                    if matches!(round, Round::Again { .. }) {
                        round = Round::Again { heard: true };
                    }
                    reason
                }
                Answer::Moved(leader) => {
                    format!("it names {leader} as the leader, which names another one")
                }
                Answer::Unreachable(reason) => reason,
            };
            reasons.push(format!("{address}: {reason}"));
            if matches!(round, Round::Refused(_)) && self.request.plan == JoinPlan::Once {
                break;
            }
        }
        self.tell(reasons.join("; "));
        round
    }

    /// Logs why no cluster admits this process, unless these reasons were the last ones logged.
    fn tell(&mut self, reasons: String) {
        let level = match self.begun.elapsed() < START_TOGETHER {
            true => log::Level::Info,
            false => log::Level::Warn,
        };
        let told = (level, reasons);
        if self.told != told {
            log::log!(level, "not admitted yet: {}", told.1);
            self.shared.set_join_refusal(&told.1);
            self.told = told;
        }
    }

    /// Asks a node, and the leader if the answer names one.
    fn ask_and_follow(&self, address: &str) -> Answer {
        match self.ask(address) {
            Answer::Moved(leader) => match self.ask(&leader) {
                Answer::Unreachable(reason) => {
                    Answer::Unreachable(format!("the leader is at {leader}: {reason}"))
                }
                answer => answer,
            },
            answer => answer,
        }
    }

    fn ask(&self, address: &str) -> Answer {
        match self.ask_with(address, &["LEVEL", &Level::HIGHEST.to_string()]) {
            // A leader of the first release knows of no levels.
            Answer::No(text) if text == ADDED_BY_JOIN_TEXT => self.ask_with(address, &[]),
            answer => answer,
        }
    }

    fn ask_with(&self, address: &str, level: &[&str]) -> Answer {
        let Shared { slot, client_address, peer_address, .. } = &*self.shared;
        let boot = format!("{:032x}", self.shared.boot);
        let mut words = vec![
            "RAFT.NODE",
            "ADD",
            "0",
            client_address,
            "SLOT",
            slot,
            "BOOT",
            &boot,
            "PEER",
            peer_address,
        ];
        words.extend(level);
        if self.shared.observer {
            words.push("OBSERVER");
        }
        match contact::ask(address, &self.request.credentials, TIMEOUT, &words) {
            Ok(reply) => understand(reply),
            Err(error) => Answer::Unreachable(error.to_string()),
        }
    }
}

/// Parts of refusals that end by themselves.
const PASSING: [&str; 3] =
    ["one voting change only", "try again", "leader transfer is in progress"];

/// The remaining time in milliseconds, at the end of a refusal because of a taken slot.
fn free_in(text: &str) -> Option<Duration> {
    let ms = text.strip_suffix(" ms")?.rsplit(' ').next()?;
    ms.parse().ok().map(Duration::from_millis)
}

fn understand(reply: Reply) -> Answer {
    match reply {
        Reply::Error(text) => {
            let code = text.split(' ').next().unwrap_or_default();
            match code {
                "MOVED" => Answer::Moved(text.rsplit(' ').next().unwrap_or_default().to_owned()),
                "CLUSTERDOWN" | "NOCLUSTER" | "TIMEOUT" | "LOADING" => Answer::Later(text),
                SLOT_ALIVE => {
                    let free_in = free_in(&text).unwrap_or(SLOT_ALIVE_PAUSE_MAX);
                    Answer::SlotAlive(text, free_in)
                }
                _ if PASSING.iter().any(|reason| text.contains(reason)) => Answer::Later(text),
                // The error of redis-server: this port belongs to one.
                _ if text.contains("unknown command") => {
                    Answer::No("a server that is no node of Mayfly".to_owned())
                }
                _ => Answer::No(text),
            }
        }
        Reply::Array(items) => admission(&items).map_or_else(
            || Answer::No("a reply that was not understood".to_owned()),
            Answer::Admitted,
        ),
        _ => Answer::No("a reply that was not understood".to_owned()),
    }
}
/// Parses the reply to RAFT.NODE ADD: id, cluster, then id and peer address of each member.
fn admission(items: &[Reply]) -> Option<Admission> {
    let [Reply::Integer(id), Reply::Bulk(cluster), Reply::Array(members)] = items else {
        return None;
    };
    let cluster = u128::from_str_radix(std::str::from_utf8(cluster).ok()?, 16).ok()?;
    let peer = |pair: &[Reply]| match pair {
        [Reply::Integer(id), Reply::Bulk(address)] => {
            Some((MemberId(*id as u64), String::from_utf8(address.clone()).ok()?))
        }
        _ => None,
    };
    let peers = members.chunks(2).map(peer).collect::<Option<Vec<_>>>()?;
    Some(Admission { cluster, member: MemberId(*id as u64), peers })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::raft_role::admin::Refusal;
    use crate::raft::MembershipError;
    use crate::raft::types::Configuration;

    #[test]
    fn an_admission_names_the_member_its_cluster_and_its_peers() {
        let reply = Reply::Array(vec![
            Reply::Integer(7),
            Reply::Bulk(b"000000000000000000000000000000ff".to_vec()),
            Reply::Array(vec![Reply::Integer(1), Reply::Bulk(b"127.0.0.1:15001".to_vec())]),
        ]);
        let Answer::Admitted(admission) = understand(reply) else { panic!("not admitted") };
        assert_eq!(admission.cluster, 255);
        assert_eq!(admission.member, MemberId(7));
        assert_eq!(admission.peers, vec![(MemberId(1), "127.0.0.1:15001".to_owned())]);
    }

    #[test]
    fn a_follower_names_the_leader_and_a_leaderless_cluster_is_asked_again() {
        let error = |text: &str| understand(Reply::Error(text.to_owned()));
        assert!(
            matches!(error("MOVED 0 127.0.0.1:5002"), Answer::Moved(to) if to == "127.0.0.1:5002")
        );
        assert!(matches!(error("CLUSTERDOWN No raft leader"), Answer::Later(_)));
        for reason in PASSING {
            assert!(matches!(error(&format!("ERR {reason}")), Answer::Later(_)), "{reason}");
        }
        assert!(matches!(error("ERR this slot is an observer's"), Answer::No(_)));
        let foreign = Answer::No("a server that is no node of Mayfly".to_owned());
        assert_eq!(error("ERR unknown command 'RAFT.NODE', with args beginning with: "), foreign);
        assert!(matches!(understand(Reply::Integer(1)), Answer::No(_)));
    }

    #[test]
    fn the_refusal_of_a_slot_says_when_to_ask_again() {
        let error = MembershipError::SlotAlive { member: MemberId(3), free_in_ms: 1560 };
        let text = Refusal::Membership(error).text(&Configuration::default());
        assert_eq!(text, "SLOTALIVE member 3 of this slot is alive; ask again in 1560 ms");
        let expected = Answer::SlotAlive(text.clone(), Duration::from_millis(1560));
        assert_eq!(understand(Reply::Error(text)), expected);
    }

    #[test]
    fn a_process_whose_slot_is_taken_asks_when_it_may_be_free_and_then_ever_less_often() {
        let mut patience = Patience::default();
        let ms = Duration::from_millis;
        let mut pauses = |free_in| patience.next(ms(free_in)).as_millis();
        assert_eq!(pauses(900), 900, "a predecessor that died is free then");
        assert_eq!([1600, 1550, 1600].map(&mut pauses), [1800, 3600, 7200]);
        assert_eq!([1600, 1600].map(&mut pauses), [10_000, 10_000]);
        assert_eq!(Patience::default().next(ms(60_000)), SLOT_ALIVE_PAUSE_MAX);
        assert_eq!(Patience::default().next(ms(3)), ms(3));
    }
}
