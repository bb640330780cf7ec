//! Connections to nodes. A shard is reached through any of its nodes that answers.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Error, Job, Result};
use crate::base::error_code::ErrorCode;
use crate::client::{Client, Reply};
use crate::node::overview::{Info, command_line, redis_cli};
use crate::node::shared::contact::Unreachable;
use crate::shard::{Record, Request, Shard, View, decode, encode, is_valid_name};
use crate::tls::Mismatch;

/// Whether a later attempt, or another node, may not return this error.
fn is_temporary(code: ErrorCode) -> bool {
    code.is_outage()
        || matches!(code, ErrorCode::Busy | ErrorCode::MasterDown | ErrorCode::TryAgain)
}

/// A connection to one node. After an [`Error::Pending`] it must not be used again, since a reply
/// may still be in flight.
pub(crate) struct Node {
    pub(crate) address: String,
    client: Client,
}

impl Node {
    /// An error reply is returned as an error.
    pub(crate) fn call(&mut self, arguments: &[&[u8]]) -> Result<Reply> {
        let reply = self.client.send(arguments).and_then(|()| self.client.receive());
        let address = &self.address;
        let reply = reply.map_err(|error| unreachable(address, &error.into()))?;
        let Reply::Error(text) = reply else { return Ok(reply) };
        Err(match ErrorCode::of(&text) {
            ErrorCode::NoAuth => {
                Error::Failed(format!("{address}: the password is missing or wrong"))
            }
            code if is_temporary(code) => Error::Pending(format!("{address}: {text}")),
            _ => Error::Failed(format!("{address}: {}", text.trim_start_matches("ERR "))),
        })
    }

    /// Error replies are returned as replies, unless they are temporary or redirects.
    pub(crate) fn pipeline(&mut self, database: u64, requests: &[Vec<u8>]) -> Result<Vec<Reply>> {
        self.begin_pipeline(database, &requests.concat(), requests.len())?;
        self.end_pipeline()
    }

    /// The first half of [`Self::pipeline`], for `count` encoded requests.
    pub(crate) fn begin_pipeline(
        &mut self,
        database: u64,
        requests: &[u8],
        count: usize,
    ) -> Result {
        let sent = self.client.begin_pipeline(database, requests, count);
        sent.map_err(|error| unreachable(&self.address, &error.into()))
    }

    pub(crate) fn end_pipeline(&mut self) -> Result<Vec<Reply>> {
        let replies = self.client.end_pipeline();
        let replies = replies.map_err(|error| unreachable(&self.address, &error.into()))?;
        for reply in &replies {
            if let Reply::Error(text) = reply
                && let code = ErrorCode::of(text)
                && (is_temporary(code) || matches!(code, ErrorCode::Moved | ErrorCode::Ask))
            {
                return Err(Error::Pending(format!("{}: {text}", self.address)));
            }
        }
        Ok(replies)
    }

    pub(crate) fn into_client(self) -> Client {
        self.client
    }

    pub(crate) fn bulk(&mut self, arguments: &[&[u8]]) -> Result<Vec<u8>> {
        match self.call(arguments)? {
            Reply::Bulk(bytes) => Ok(bytes),
            _ => Err(self.unexpected()),
        }
    }

    pub(crate) fn text(&mut self, arguments: &[&[u8]]) -> Result<String> {
        Ok(String::from_utf8_lossy(&self.bulk(arguments)?).into_owned())
    }

    /// The INFO of a node that is a member of a cluster, and has its data.
    pub(crate) fn info(&mut self) -> Result<Info> {
        let info = Info::parse(&self.text(&[b"INFO", b"raft", b"keyspace", b"health"])?);
        let address = &self.address;
        match info.get("raft_state") {
            Some("up") => Ok(info),
            Some(state) => Err(Error::Pending(format!("{address} is not ready ({state})"))),
            None => Err(Error::Failed(format!("{address} is not a Mayfly node"))),
        }
    }

    /// The name in this node's `--shard` option. `None` also if CONFIG is not allowed.
    pub(crate) fn configured_name(&mut self) -> Result<Option<String>> {
        Ok(self.setting("shard")?.filter(|name| is_valid_name(name)))
    }

    /// `None` if the node lacks the setting, or CONFIG is not allowed.
    pub(crate) fn setting(&mut self, name: &str) -> Result<Option<String>> {
        let pair = match self.call(&[b"CONFIG", b"GET", name.as_bytes()]) {
            Ok(Reply::Array(pair)) => pair,
            Err(error @ Error::Pending(_)) => return Err(error),
            _ => Vec::new(),
        };
        let [_, Reply::Bulk(value)] = &pair[..] else { return Ok(None) };
        Ok(String::from_utf8(value.clone()).ok())
    }

    /// `None` if the node's cluster is not sharded.
    pub(crate) fn state(&mut self) -> Result<Option<Shard>> {
        let state = decode::<Option<Shard>>(&self.bulk(&[b"RAFT.SHARD", b"STATE"])?).ok();
        let is_valid = |state: &Option<Shard>| state.iter().all(|it| it.view().is_valid());
        state.filter(is_valid).ok_or_else(|| self.unexpected())
    }

    pub(crate) fn apply(&mut self, request: &Request) -> Result<View> {
        let view = decode::<View>(&self.bulk(&[b"RAFT.SHARD", b"APPLY", &encode(request)])?);
        view.ok().filter(View::is_valid).ok_or_else(|| self.unexpected())
    }

    pub(crate) fn unexpected(&self) -> Error {
        let advice = "use the same version of mayfly as the nodes";
        Error::Failed(format!("{}: unexpected reply; {advice}", self.address))
    }
}

fn unreachable(address: &str, why: &Unreachable) -> Error {
    match (Mismatch::advice(&why.to_string()), why) {
        ("", Unreachable::Foreign | Unreachable::Denied(_)) => {
            Error::Failed(format!("{address}: {why}"))
        }
        ("", _) => Error::Pending(format!("{address}: {why}")),
        (advice, _) => Error::Failed(format!("{address}: {why}{advice}")),
    }
}

#[derive(Default)]
struct Link {
    /// The newest record of the shard in any view.
    record: Option<Record>,
    /// An address from the command line. It may work where the announced ones do not.
    given: Option<String>,
    /// A node whose last state showed that it belongs to the shard.
    node: Option<Node>,
}

impl Link {
    fn addresses(&self) -> Vec<String> {
        let nodes = self.record.iter().flat_map(|record| &record.details.nodes);
        let announced = nodes.map(|node| &node.address);
        let announced = announced.filter(|address| Some(*address) != self.given.as_ref());
        self.given.iter().chain(announced).cloned().collect()
    }
}

pub(crate) struct Links<'a> {
    job: &'a Job,
    client_name: Option<&'static str>,
    shards: BTreeMap<String, Link>,
}

impl<'a> Links<'a> {
    pub(crate) fn new(job: &'a Job) -> Self {
        Self { job, client_name: None, shards: BTreeMap::new() }
    }

    /// Names the connections, from which the live page can tell that an import is running.
    pub(crate) fn named(self, name: &'static str) -> Self {
        Self { client_name: (!self.job.is_dry_run).then_some(name), ..self }
    }

    /// The addresses of `--address`.
    pub(crate) fn seeds(&self) -> &'a [String] {
        &self.job.target.addresses
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.job.target.timeout
    }

    pub(crate) fn connect(&self, address: &str) -> Result<Node> {
        let mut client =
            self.job.target.connect(address).map_err(|why| unreachable(address, &why))?;
        if let Some(name) = self.client_name {
            let reply = client.call(&["CLIENT", "SETNAME", name]);
            reply.map_err(|error| unreachable(address, &error.into()))?;
        }
        Ok(Node { address: address.to_owned(), client })
    }

    /// Connects to a shard with `plain-clients` as an application does.
    pub(crate) fn connect_to_all_shards(&self, address: &str) -> Result<Node> {
        let connect = || {
            let mut client = self.job.target.open(address)?;
            client.ask_for_all_shards()?;
            self.job.target.log_in(&mut client).map(|_| client)
        };
        let client = connect().map_err(|why| unreachable(address, &why))?;
        Ok(Node { address: address.to_owned(), client })
    }

    /// Runs `ask` on one node after another, until it succeeds.
    pub(crate) fn first<T>(
        &self,
        addresses: &[String],
        mut ask: impl FnMut(&mut Node) -> Result<T>,
    ) -> Result<(Node, T)> {
        let (mut reasons, mut is_temporary) = (Vec::new(), addresses.is_empty());
        for address in addresses {
            match self.connect(address).and_then(|mut node| ask(&mut node).map(|it| (node, it))) {
                Ok(found) => return Ok(found),
                Err(error) => {
                    is_temporary |= matches!(error, Error::Pending(_));
                    reasons.push(error.to_string());
                }
            }
        }
        reasons.dedup();
        let why = if reasons.is_empty() { "no known address".into() } else { reasons.join("; ") };
        Err(if is_temporary { Error::Pending(why) } else { Error::Failed(why) })
    }

    /// The names of the shards that have answered before.
    pub(crate) fn connected(&self) -> Vec<String> {
        let links = self.shards.iter().filter(|(_, link)| link.node.is_some());
        links.map(|(name, _)| name.clone()).collect()
    }

    /// Uses a node from the command line, which has replied with this state, for its shard.
    pub(crate) fn adopt(&mut self, node: Node, state: &Shard) {
        self.shards.entry(state.name().to_owned()).or_default().given = Some(node.address.clone());
        self.keep(node, state);
    }

    fn keep(&mut self, node: Node, state: &Shard) {
        for record in &state.view().shards {
            let known = &mut self.shards.entry(record.name.clone()).or_default().record;
            if known.as_ref().is_none_or(|known| known.rank() < record.rank()) {
                *known = Some(record.clone());
            }
        }
        self.shards.entry(state.name().to_owned()).or_default().node = Some(node);
    }

    pub(crate) fn state(&mut self, name: &str) -> Result<Shard> {
        let link = self.shards.entry(name.to_owned()).or_default();
        let newest = link.record.as_ref().map(|record| record.incarnation);
        // An address may have passed to another cluster, or belong to an earlier incarnation.
        let ask = |node: &mut Node| match node.state()? {
            Some(it) if it.name() == name && Some(it.view().own().incarnation) >= newest => Ok(it),
            _ => Err(Error::Pending(format!("{} belongs to another cluster", node.address))),
        };
        let mut addresses = link.addresses();
        let mut found = None;
        if let Some(mut node) = link.node.take() {
            // If this node hangs, it should not be the next one to try.
            addresses.sort_by_key(|address| *address == node.address);
            found = ask(&mut node).ok().map(|state| (node, state));
        }
        let (node, state) = match found.map_or_else(|| self.first(&addresses, ask), Ok) {
            Err(Error::Pending(why)) => {
                return Err(Error::Pending(format!("shard '{name}' is down ({why})")));
            }
            found => found?,
        };
        self.keep(node, &state);
        Ok(state)
    }

    /// Runs `work` once, on a node of a shard.
    pub(crate) fn at<T>(
        &mut self,
        name: &str,
        work: impl FnOnce(&mut Node) -> Result<T>,
    ) -> Result<T> {
        if self.shards.get(name).is_none_or(|link| link.node.is_none()) {
            self.state(name)?;
        }
        let node = &mut self.shards.entry(name.to_owned()).or_default().node;
        let outcome = work(node.as_mut().expect("invariant: reading the state connects"));
        if matches!(outcome, Err(Error::Pending(_))) {
            *node = None;
        }
        outcome
    }

    pub(crate) fn apply(&mut self, name: &str, request: &Request) -> Result<View> {
        self.at(name, |node| node.apply(request))
    }

    /// The start of a shell command that sends a request to the node at `address`.
    pub(crate) fn redis_cli(&self, address: &str) -> String {
        redis_cli(address, &self.job.target.cli_options)
    }

    /// Like [`Self::redis_cli`], for CLUSTER, which `plain-clients` refuses to other programs.
    pub(crate) fn call(&self, address: &str) -> String {
        command_line("mayfly call", address, &self.job.target.cli_options)
    }

    /// The address of a node of this shard, preferably one that has just answered.
    pub(crate) fn address(&self, name: &str) -> Option<String> {
        let link = self.shards.get(name)?;
        let connected = link.node.as_ref().map(|node| node.address.clone());
        connected.or_else(|| link.addresses().into_iter().next())
    }
}
