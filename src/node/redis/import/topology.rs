//! Asks the source of a shard's import which of its nodes serve which slots.

use std::time::Duration;

use crate::base::address;
use crate::base::error_code::ErrorCode;
use crate::base::limits::SHARD_NODES_MAX;
use crate::client::{Client, ClientError, Reply};
use crate::node::shared::contact::{Unreachable, dial};
use crate::shard::SlotSet;
use crate::tls::{Dialler, Refusal, is_rejection};

/// How to reach the nodes of the source.
#[derive(Clone, Debug)]
pub(crate) struct Access {
    /// Empty for the default user.
    pub(crate) user: Vec<u8>,
    /// Empty if there is no password.
    pub(crate) password: Vec<u8>,
    pub(crate) tls: Option<Dialler>,
    pub(crate) timeout: Duration,
}

/// A connection to a node of the source. Errors name its address.
pub(crate) struct SourceNode {
    pub(crate) address: String,
    client: Client,
    uses_tls: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct SourceError {
    pub(crate) message: String,
    /// `None` unless the source has replied with an error.
    pub(crate) code: Option<ErrorCode>,
    /// One side has rejected the other's TLS setup, which waiting does not cure.
    pub(crate) is_tls: bool,
}

impl From<String> for SourceError {
    fn from(message: String) -> Self {
        Self { message, code: None, is_tls: false }
    }
}

/// One node's view of its cluster. A standalone server is a primary with all slots.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Topology {
    /// The primaries that have slots.
    pub(crate) groups: Vec<Group>,
    /// The slots that the node itself is migrating or importing, key by key.
    pub(crate) moving: SlotSet,
    /// The addresses of all nodes, including failed primaries that have been replaced.
    pub(crate) members: Vec<String>,
}

/// A primary and its replicas.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Group {
    pub(crate) slots: SlotSet,
    pub(crate) primary: String,
    pub(crate) replicas: Vec<String>,
    /// The primary is the node that was asked, so this is not hearsay.
    pub(crate) is_own: bool,
}

impl SourceError {
    /// A server whose port has the other kind of connection just hangs up or stays silent.
    fn of_connection(what: &str, why: &Unreachable, uses_tls: bool) -> Self {
        let is_closed = |it: &std::io::Error| {
            matches!(it.get_ref().and_then(|it| it.downcast_ref()), Some(Refusal::Closed))
        };
        let is_tls = matches!(why, Unreachable::Other(cause) if is_rejection(cause));
        let why = match why {
            _ if is_tls => format!("TLS failed: {why}"),
            Unreachable::Other(cause) if is_closed(cause) => {
                "it closed the connection during the TLS handshake; check that this is its TLS port"
                    .to_owned()
            }
            Unreachable::Silent if uses_tls => format!("{why}; check that this is its TLS port"),
            Unreachable::Closed if !uses_tls => "it closed the connection; if it expects TLS, use \
                 --source-tls, and tls-replication yes on the nodes"
                .to_owned(),
            _ => why.to_string(),
        };
        Self { message: format!("{what}: {why}"), code: None, is_tls }
    }
}

pub(super) fn dial_source(
    address: &str,
    tls: Option<&Dialler>,
    timeout: Duration,
) -> Result<Client, SourceError> {
    dial(address, tls, timeout).map_err(|why| {
        SourceError::of_connection(&format!("cannot connect to {address}"), &why, tls.is_some())
    })
}

impl Access {
    pub(crate) fn connect(&self, address: &str) -> Result<SourceNode, SourceError> {
        let client = dial_source(address, self.tls.as_ref(), self.timeout)?;
        let uses_tls = self.tls.is_some();
        let mut node = SourceNode { address: address.to_owned(), client, uses_tls };
        let login = match (&self.user[..], &self.password[..]) {
            (_, []) => return Ok(node),
            ([], password) => node.call(&[b"AUTH", password]),
            (user, password) => node.call(&[b"AUTH", user, password]),
        };
        // Before 6.0, Redis refuses a password with a plain ERR.
        login.map_err(|it| SourceError { code: it.code.and(Some(ErrorCode::WrongPass)), ..it })?;
        Ok(node)
    }
}

impl SourceNode {
    /// An error reply is returned as an error. The connection must not be used after any other.
    pub(crate) fn call(&mut self, arguments: &[&[u8]]) -> Result<Reply, SourceError> {
        match self.client.send(arguments).and_then(|()| self.client.receive()) {
            Ok(Reply::Error(text)) => {
                let name = String::from_utf8_lossy(arguments[0]);
                let message = format!("{} replied to {name} with {text}", self.address);
                Err(SourceError { message, code: Some(ErrorCode::of(&text)), is_tls: false })
            }
            reply => reply.map_err(|error| self.broken(error)),
        }
    }

    /// Error replies are returned as replies.
    pub(crate) fn pipeline(
        &mut self,
        database: u64,
        requests: &[Vec<u8>],
    ) -> Result<Vec<Reply>, SourceError> {
        self.client.pipeline(database, requests).map_err(|error| self.broken(error))
    }

    /// The next message of a subscription.
    pub(super) fn receive(&mut self) -> Result<Reply, SourceError> {
        self.client.receive().map_err(|error| self.broken(error))
    }

    fn broken(&self, error: ClientError) -> SourceError {
        SourceError::of_connection(&self.address, &error.into(), self.uses_tls)
    }

    fn failure(&self, why: impl std::fmt::Display) -> SourceError {
        format!("{}: {why}", self.address).into()
    }

    /// Whether a server that has refused CLUSTER NODES is standalone. A managed service may hide
    /// that command.
    fn is_standalone(&mut self, why: &SourceError) -> bool {
        why.message.contains("cluster support disabled")
            || why.code.is_some()
                && self.text(&[b"INFO"]).is_ok_and(|it| !it.contains("cluster_enabled:1"))
    }

    pub(crate) fn text(&mut self, arguments: &[&[u8]]) -> Result<String, SourceError> {
        match self.call(arguments)? {
            Reply::Bulk(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
            _ => Err(self.failure("unexpected reply")),
        }
    }

    pub(crate) fn topology(&mut self) -> Result<Topology, SourceError> {
        match self.text(&[b"CLUSTER", b"NODES"]) {
            Err(why) if self.is_standalone(&why) => {
                let (slots, primary) = (SlotSet::all(), self.address.clone());
                let members = vec![primary.clone()];
                let group = Group { slots, primary, replicas: Vec::new(), is_own: true };
                Ok(Topology { groups: vec![group], moving: SlotSet::default(), members })
            }
            text => Topology::parse(&text?, &self.address, self.uses_tls)
                .ok_or_else(|| self.failure("unexpected reply to CLUSTER NODES")),
        }
    }
}

impl Topology {
    /// Certificates are usually issued for names, so with TLS an announced host name is preferred.
    pub(super) fn parse(text: &str, asked_at: &str, uses_tls: bool) -> Option<Self> {
        let rows: Vec<Vec<&str>> = text.lines().map(|line| line.split(' ').collect()).collect();
        let address_of = |row: &[&str]| {
            let (endpoint, rest) = row.get(1)?.split_once('@').unwrap_or((row[1], ""));
            let (ip, port) = address::split(endpoint)?;
            let name = rest.split(',').nth(1).filter(|name| uses_tls && !name.is_empty());
            match name.unwrap_or(ip) {
                // A node that has never met another does not know its own address.
                "" => row.get(2)?.contains("myself").then(|| asked_at.to_owned()),
                host => Some(address::join(host, port)),
            }
        };
        let (mut groups, mut moving) = (Vec::new(), Vec::new());
        for row in &rows {
            let [id, _, flags, _, _, _, _, _, items @ ..] = &row[..] else { return None };
            let (marks, ranges): (Vec<&str>, _) = items.iter().partition(|it| it.starts_with('['));
            for mark in marks {
                moving.push(mark[1..].split('-').next()?);
            }
            if let (Some(primary), false) = (address_of(row), ranges.is_empty()) {
                let replicas = rows.iter().filter(|it| it.get(3) == Some(id));
                groups.push(Group {
                    slots: ranges.join(",").parse().ok()?,
                    primary,
                    replicas: replicas.filter_map(|it| address_of(it)).collect(),
                    is_own: flags.contains("myself"),
                });
            }
        }
        groups.sort_by_key(|it| it.slots.iter().next());
        let members = rows.iter().filter_map(|it| address_of(it)).collect();
        Some(Self { groups, moving: moving.join(",").parse().ok()?, members })
    }

    /// The nodes that can name a group's primary after a failover. Its own come first. The others
    /// also learn of a replica that was added later.
    pub(crate) fn nodes_to_ask(&self, group: &Group) -> Vec<String> {
        let others = self.members.iter().filter(|it| group.nodes().all(|own| own != *it));
        group.nodes().chain(others).take(SHARD_NODES_MAX).cloned().collect()
    }

    /// The slots that have no primary.
    pub(crate) fn unserved(&self) -> SlotSet {
        self.groups.iter().flat_map(|it| it.slots.ranges()).collect::<SlotSet>().complement()
    }
}

impl Group {
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &String> {
        [&self.primary].into_iter().chain(&self.replicas)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: &str = "\
        b ::1:7002@17002,two.test,shard-id=x master - 0 1 2 connected 9-16383\n\
        c 10.0.0.3:7003@17003 slave a 0 1 1 connected\n\
        d :0@0 slave,fail,noaddr a 0 1 1 disconnected\n\
        e 10.0.0.5:7005@17005 master - 0 1 0 connected\n\
        a :7001@17001,, myself,master - 0 0 1 connected 0-5 7 [7->-b] [9-<-b]\n";

    #[test]
    fn primaries_are_listed_with_their_slots_and_replicas() {
        let topology = Topology::parse(NODES, "asked:1", false).unwrap();
        let describe =
            |it: &Group| format!("{} {:?} {}", it.slots, Vec::from_iter(it.nodes()), it.is_own);
        assert_eq!(
            Vec::from_iter(topology.groups.iter().map(describe)),
            [r#"0-5,7 ["asked:1", "10.0.0.3:7003"] true"#, r#"9-16383 ["[::1]:7002"] false"#]
        );
        let nodes = ["asked:1", "10.0.0.3:7003", "[::1]:7002", "10.0.0.5:7005"];
        assert_eq!(topology.nodes_to_ask(&topology.groups[0]), nodes);
        assert_eq!([topology.unserved(), topology.moving].map(|it| it.to_string()), ["6,8", "7,9"]);
        assert_eq!(Topology::parse(NODES, "", true).unwrap().groups[1].primary, "two.test:7002");
        for bad in ["a b c", "a h:1 master - 0 0 0 connected 5-x", "a h:1 master - 0 0 0 up [x]"] {
            assert_eq!(Topology::parse(bad, "", false), None, "{bad}");
        }
    }
}
