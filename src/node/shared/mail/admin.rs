//! Clients that wait for the outcome of an administrative command, and the replies to them. The
//! replies and errors are RedisRaft's.

use super::{ClientHandle, JoinError, Mailbox, ToNet};
use crate::engine::base::reply::{Protocol, Reply};
use crate::net::peer::ClusterKey;
use crate::node::shared::contact::refusal::NodeRefusal;
use crate::node::shared::mail::{ClusterChange, Completion};
use crate::numbers::{Boot, ClusterId, Index, MemberId, Millis};
use crate::raft::TransferError;
use crate::raft::types::Configuration;

/// A client that waits for the outcome of its command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Admin {
    pub(crate) client: ClientHandle,
    pub(crate) protocol: Protocol,
}

impl Admin {
    /// Precondition: `net` belongs to the net role of the client.
    pub(crate) fn answer(self, net: &Mailbox<ToNet>, write: impl FnOnce(&mut Reply)) {
        let mut reply = Reply::new(self.protocol);
        write(&mut reply);
        let connection = self.client.connection;
        net.send(Completion::Answer { connection, reply: reply.buffer });
    }
}

/// The reply once the configuration entry is committed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Awaited {
    /// `OK` and the cluster id.
    Created,
    /// The member id, the cluster id, the members and the cluster key.
    Admitted { boot: Boot },
    /// `OK`
    Removed,
}

/// Sends replies to the net roles, and remembers the clients whose commands are in flight.
pub(crate) struct Answers {
    nets: Vec<Mailbox<ToNet>>,
    configurations: Vec<(Admin, Index, Awaited)>,
    transfers: Vec<Admin>,
    joins: Vec<Admin>,
}

impl Answers {
    pub(crate) fn new(nets: Vec<Mailbox<ToNet>>) -> Self {
        Self { nets, configurations: Vec::new(), transfers: Vec::new(), joins: Vec::new() }
    }

    /// Tells the net role that the pre-replication of this client's attachments has ended.
    pub(crate) fn handed_out(&self, client: ClientHandle, is_refused: bool) {
        self.nets[usize::from(client.stream)]
            .send(Completion::HandedOut { connection: client.connection, is_refused });
    }

    pub(crate) fn await_configuration(&mut self, admin: Admin, index: Index, awaited: Awaited) {
        self.configurations.push((admin, index, awaited));
    }

    pub(crate) fn await_transfer(&mut self, admin: Admin) {
        self.transfers.push(admin);
    }

    pub(crate) fn await_join(&mut self, admin: Admin) {
        self.joins.push(admin);
    }

    pub(crate) fn ok(&self, admin: Admin) {
        self.answer(admin, Reply::ok);
    }

    pub(crate) fn count(&self, admin: Admin, count: usize) {
        self.answer(admin, |reply| reply.count(count));
    }

    pub(crate) fn error(&self, admin: Admin, text: &str) {
        self.answer(admin, |reply| reply.error_text(text));
    }

    /// Answers the clients that waited for this committed configuration entry, and those that
    /// waited for one that it has replaced.
    pub(crate) fn configuration_committed(
        &mut self,
        index: Index,
        configuration: &Configuration,
        (cluster, key): (ClusterId, Option<ClusterKey>),
    ) {
        for (admin, awaited_index, awaited) in std::mem::take(&mut self.configurations) {
            if awaited_index > index {
                self.configurations.push((admin, awaited_index, awaited));
                continue;
            }
            match awaited {
                Awaited::Created => {
                    self.answer(admin, |reply| reply.simple(&format!("OK {cluster:032x}")));
                }
                Awaited::Removed => self.ok(admin),
                Awaited::Admitted { boot } => {
                    let own = configuration.members.iter().find(|member| member.boot == boot);
                    match own {
                        Some(own) => {
                            self.answer(admin, |reply| {
                                admitted(reply, own.id, (cluster, key), configuration)
                            });
                        }
                        None => self.error(admin, &NodeRefusal::NotCommitted.to_string()),
                    }
                }
            }
        }
    }

    /// Fails the commands whose entry is not committed yet, because it may never be.
    pub(crate) fn leadership_lost(&mut self) {
        for (admin, _, _) in std::mem::take(&mut self.configurations) {
            self.error(admin, &NodeRefusal::NotCommitted.to_string());
        }
    }

    pub(crate) fn transfer_ended(&mut self, end: Result<(), TransferError>) {
        for admin in std::mem::take(&mut self.transfers) {
            match &end {
                Ok(()) => self.ok(admin),
                Err(error) => self.error(admin, &transfer_text(error)),
            }
        }
    }

    /// Notifies the clients of the Sentinel port, which all belong to the first net role.
    pub(crate) fn tell_leader_moved(&self, former: String, leader: String) {
        self.nets[0].send(ClusterChange::LeaderMoved { former, leader });
    }

    pub(crate) fn report_leaderless(&self, clock_ms: Option<Millis>) {
        self.nets.iter().for_each(|net| net.send(ClusterChange::Leaderless(clock_ms)));
    }

    /// The mailbox through which another thread answers this client.
    pub(crate) fn mailbox_of(&self, admin: Admin) -> Mailbox<ToNet> {
        self.nets[usize::from(admin.client.stream)].clone()
    }

    pub(crate) fn join_ended(&mut self, end: Result<(), JoinError>) {
        for admin in std::mem::take(&mut self.joins) {
            match &end {
                Ok(()) => self.ok(admin),
                Err(error) => self.error(admin, &format!("ERR {error}")),
            }
        }
    }

    pub(crate) fn answer(&self, admin: Admin, write: impl FnOnce(&mut Reply)) {
        admin.answer(&self.nets[usize::from(admin.client.stream)], write);
    }
}

/// The reply to RAFT.NODE ADD: id and cluster id as RedisRaft has them, then id and peer address of
/// each member, and the cluster key if it is required.
fn admitted(
    reply: &mut Reply,
    id: MemberId,
    (cluster, key): (ClusterId, Option<ClusterKey>),
    configuration: &Configuration,
) {
    reply.array(3 + usize::from(key.is_some()));
    reply.integer(id.0 as i64);
    reply.bulk(format!("{cluster:032x}").as_bytes());
    reply.array(configuration.members.len() * 2);
    for member in &configuration.members {
        reply.integer(member.id.0 as i64);
        reply.bulk(member.peer_address.as_bytes());
    }
    if let Some(ClusterKey(parts)) = key {
        reply.array(parts.len());
        parts.into_iter().for_each(|part| reply.integer(part as i64));
    }
}

/// The error reply for a failed leadership transfer.
pub(crate) fn transfer_text(error: &TransferError) -> String {
    match error {
        TransferError::NotLeader { .. } => "ERR not leader".to_owned(),
        TransferError::InProgress => NodeRefusal::TransferInProgress.to_string(),
        TransferError::InvalidTarget => "ERR invalid node id".to_owned(),
        TransferError::TimedOut => "ERR transfer timed out".to_owned(),
        TransferError::Aborted => "ERR failover aborted".to_owned(),
        TransferError::DifferentLeader { .. } => "ERR different node elected leader".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use socket2::{Domain, Socket, Type};

    use super::*;
    use crate::net::ring::Ring;
    use crate::raft::types::Member;

    fn member(id: u64) -> Member {
        Member {
            id: MemberId(id),
            slot: format!("slot{id}"),
            boot: Boot::from(id),
            client_address: format!("10.0.0.{id}:5001"),
            peer_address: format!("10.0.0.{id}:15001"),
            observer: false,
        }
    }

    fn configuration() -> Configuration {
        Configuration {
            voters: vec![MemberId(1), MemberId(2)],
            members: vec![member(1), member(2)],
            ..Configuration::default()
        }
    }

    struct Bench {
        answers: Answers,
        replies: flume::Receiver<ToNet>,
        admin: Admin,
    }

    impl Bench {
        fn new() -> Self {
            let (sender, replies) = flume::unbounded();
            let (socket, _) = Socket::pair(Domain::UNIX, Type::STREAM, None).unwrap();
            let connection = Ring::new(8).unwrap().adopt(socket);
            let client = ClientHandle { stream: 0, connection };
            let answers = Answers::new(vec![Mailbox::new(sender, None)]);
            Self { answers, replies, admin: Admin { client, protocol: Protocol::Resp2 } }
        }

        fn replies(&self) -> Vec<String> {
            let text = |message| match message {
                ToNet::Completion(Completion::Answer { reply, .. }) => {
                    String::from_utf8(reply).unwrap().replace("\r\n", "|")
                }
                _ => panic!("not an answer"),
            };
            self.replies.try_iter().map(text).collect()
        }
    }

    #[test]
    fn a_change_is_answered_when_it_is_committed() {
        let cluster = "000000000000000000000000000000ff";
        let admitted =
            format!("*3|:2|$32|{cluster}|*4|:1|$14|10.0.0.1:15001|:2|$14|10.0.0.2:15001|");
        let cases = [
            (Awaited::Created, format!("+OK {cluster}|")),
            (Awaited::Removed, "+OK|".to_owned()),
            (Awaited::Admitted { boot: 2 }, admitted),
            (Awaited::Admitted { boot: 3 }, "-TIMEOUT not committed yet|".to_owned()),
        ];
        let configuration = Arc::new(configuration());
        for (awaited, expected) in cases {
            let mut bench = Bench::new();
            bench.answers.await_configuration(bench.admin, Index(7), awaited);
            bench.answers.configuration_committed(Index(6), &configuration, (255, None));
            assert!(bench.replies().is_empty());
            bench.answers.configuration_committed(Index(7), &configuration, (255, None));
            assert_eq!(bench.replies(), [expected]);
        }
    }

    #[test]
    fn blocked_clients_get_the_outcome_of_their_command() {
        let mut bench = Bench::new();
        bench.answers.await_configuration(bench.admin, Index(7), Awaited::Removed);
        bench.answers.leadership_lost();
        assert_eq!(bench.replies(), ["-TIMEOUT not committed yet|"]);
        bench.answers.await_transfer(bench.admin);
        bench.answers.transfer_ended(Ok(()));
        bench.answers.await_transfer(bench.admin);
        bench.answers.transfer_ended(Err(TransferError::TimedOut));
        assert_eq!(bench.replies(), ["+OK|", "-ERR transfer timed out|"]);
        bench.answers.await_join(bench.admin);
        bench.answers.join_ended(Ok(()));
        bench.answers.await_join(bench.admin);
        bench.answers.join_ended(Err(JoinError::Unreachable));
        let failed = "-ERR failed to connect to cluster for join, please check logs|";
        assert_eq!(bench.replies(), ["+OK|", failed]);
    }
}
