//! Checks whether a node has joined the cluster and serves clients.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use crate::client::{Client, ClientError, Reply};
use crate::config::{NodeConfig, ShardOptions};
use crate::node::overview::Info;
use crate::node::shared::contact::{self, Unreachable};
use crate::shard::{self, Health, Shard, View};

/// The timeout for one reply. The supervisor is blocked while it waits, but a node still runs an
/// abandoned request, so early retries would overload one that is short of CPU.
const REPLY_TIMEOUT: Duration = Duration::from_secs(3);

/// Why a node is not ready yet.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotReady {
    #[error("{0}")]
    Unreachable(Unreachable),
    #[error("{}", unexpected(.0))]
    Refused(Reply),
    #[error("its {field} is {}", .found.as_deref().unwrap_or("missing"))]
    Field { field: &'static str, found: Option<String> },
    #[error("it has not heard from all shards")]
    Shards,
}

impl From<ClientError> for NotReady {
    fn from(error: ClientError) -> Self {
        Self::Unreachable(error.into())
    }
}

fn unexpected(reply: &Reply) -> String {
    match reply {
        Reply::Error(text) => format!("it replied '{text}'"),
        _ => "it sent an unexpected reply".to_owned(),
    }
}

/// Whether any server replies on the node's port within `timeout`, even with an error.
pub(crate) fn is_port_served(node: &NodeConfig, timeout: Duration) -> bool {
    connect(node, timeout).is_ok_and(|mut client| client.call(&["PING"]).is_ok())
}

/// Checks that a node is process `pid`, is up, knows a leader, sees `voters` voters, and answers a
/// linearizable read, which requires that the leader has committed an entry. Returns the node's
/// HTTP port.
pub(crate) fn check(node: &NodeConfig, pid: u32, voters: usize) -> Result<Option<u16>, NotReady> {
    let password = node.settings.tunables().requirepass;
    check_by(connect(node, REPLY_TIMEOUT)?, &password, pid, voters, node.shard.as_ref())
}

/// Tells a node not to wait for a replacement when it stops.
pub(crate) fn expect_full_stop(node: &NodeConfig) -> Result<(), ClientError> {
    let (mut client, password) =
        (connect(node, REPLY_TIMEOUT)?, node.settings.tunables().requirepass);
    if !password.is_empty() {
        client.call(&["AUTH", &password])?;
    }
    client.call(&["CONFIG", "SET", "shutdown-timeout", "0"]).map(drop)
}

fn connect(node: &NodeConfig, timeout: Duration) -> Result<Client, ClientError> {
    let address = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), node.port);
    contact::connect(address, "localhost", &node.settings.locks.keys(), timeout)
}

fn check_by(
    mut client: Client,
    password: &str,
    pid: u32,
    voters: usize,
    shard: Option<&ShardOptions>,
) -> Result<Option<u16>, NotReady> {
    if !password.is_empty() {
        match client.call(&["AUTH", password])? {
            Reply::Simple(_) => {}
            refused => return Err(NotReady::Refused(refused)),
        }
    }
    let info = match client.call(&["INFO", "server", "raft", "health"])? {
        Reply::Bulk(info) => String::from_utf8_lossy(&info).into_owned(),
        refused => return Err(NotReady::Refused(refused)),
    };
    expect(&info, "raft_state", |state| state == "up")?;
    expect(&info, "process_id", |id| id.parse() == Ok(pid))?;
    expect(&info, "raft_leader_id", |id| id.parse::<i64>().is_ok_and(|id| id > 0))?;
    expect(&info, "raft_num_voting_nodes", |count| count.parse() == Ok(voters))?;
    expect(&info, "raft_is_joint", |is_joint| is_joint == "no")?;
    let http_port = Info::parse(&info).text("health_http_port").parse().ok().filter(|it| *it != 0);
    if let Some(options) = shard {
        return check_shard(&mut client, options, voters).map(|()| http_port);
    }
    // Reading a key would count as a cache miss.
    match client.call(&["DBSIZE"])? {
        Reply::Integer(_) => Ok(http_port),
        // A restricted default user must not keep the cluster from becoming ready.
        Reply::Error(text) if text.starts_with("NOPERM") => Ok(http_port),
        refused => Err(NotReady::Refused(refused)),
    }
}

/// Checks that the node knows the slots and all nodes of every shard. This is a linearizable read.
fn check_shard(client: &mut Client, options: &ShardOptions, nodes: usize) -> Result<(), NotReady> {
    let state = match client.call(&["RAFT.SHARD", "STATE"])? {
        Reply::Bulk(state) => shard::decode::<Option<Shard>>(&state).ok().flatten(),
        refused => return Err(NotReady::Refused(refused)),
    };
    let view = state.as_ref().map(Shard::view).filter(|view| view.has_joined);
    let is_known = |view: &View, name: &String| {
        let known = view.shard(name).map_or(&[][..], |record| &record.details.nodes);
        let online = known.iter().filter(|node| node.health == Health::Online);
        online.count() == nodes && view.map.unclaimed().is_empty()
    };
    match view.is_some_and(|view| options.initial_shards.iter().all(|it| is_known(view, it))) {
        true => Ok(()),
        false => Err(NotReady::Shards),
    }
}

fn expect(info: &str, field: &'static str, fits: impl Fn(&str) -> bool) -> Result<(), NotReady> {
    let found = info.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    match found {
        Some(value) if fits(value) => Ok(()),
        other => Err(NotReady::Field { field, found: other.map(str::to_owned) }),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    /// Checks a server that sends these replies, for a cluster of three voters.
    fn check(password: &str, replies: &[&str]) -> Result<Option<u16>, NotReady> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let replies: Vec<_> = replies.iter().map(|reply| (*reply).to_owned()).collect();
        let server = thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut request = [0; 256];
            for reply in replies {
                if stream.read(&mut request).unwrap() > 0 {
                    stream.write_all(reply.as_bytes()).unwrap();
                }
            }
        });
        // A generous limit, however busy the machine is.
        let client = Client::connect(address, Duration::from_secs(60)).unwrap();
        let outcome = check_by(client, password, 7, 3, None);
        server.join().unwrap();
        outcome
    }

    fn info(state: &str, leader: &str, voters: &str) -> String {
        let text = format!(
            "process_id:7\r\nraft_state:{state}\r\nraft_leader_id:{leader}\r\n\
             raft_num_voting_nodes:{voters}\r\nraft_is_joint:no\r\n"
        );
        format!("${}\r\n{text}\r\n", text.len())
    }

    #[test]
    fn a_voter_that_reads_is_ready() {
        check("", &[&info("up", "1", "3"), ":0\r\n"]).unwrap();
        check("", &[&info("up", "1", "3"), "-NOPERM no\r\n"]).unwrap();
        check("secret", &["+OK\r\n", &info("up", "12", "3"), ":5\r\n"]).unwrap();
    }

    #[test]
    fn a_node_that_lacks_anything_is_not() {
        for (replies, expected) in [
            (vec![info("joining", "1", "3")], "its raft_state is joining"),
            (vec![info("up", "1", "3").replace(":7", ":8")], "its process_id is 8"),
            (vec![info("up", "-1", "3")], "its raft_leader_id is -1"),
            (vec![info("up", "1", "2")], "its raft_num_voting_nodes is 2"),
            (vec!["$0\r\n\r\n".to_owned()], "its raft_state is missing"),
            (vec!["-ERR no\r\n".to_owned()], "it replied 'ERR no'"),
            (
                vec![info("up", "1", "3"), "-CLUSTERDOWN No raft leader\r\n".to_owned()],
                "it replied 'CLUSTERDOWN No raft leader'",
            ),
        ] {
            let replies: Vec<_> = replies.iter().map(String::as_str).collect();
            assert_eq!(check("", &replies).unwrap_err().to_string(), expected);
        }
        assert!(matches!(check("secret", &["-ERR no\r\n"]), Err(NotReady::Refused(_))));
    }
}
