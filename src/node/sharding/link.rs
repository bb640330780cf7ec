//! A connection to a shard, through which a task runs commands there.
//!
//! Another shard is reached at the client port of any of its nodes, with the TLS settings, secret,
//! user and password that `--join` uses. The node's own shard is reached through a socket pair,
//! which needs none of those.

use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use crate::base::error_code::ErrorCode;
use crate::client::{self, ClientError, Reply};
use crate::config::raw;
use crate::engine::state::sharding::Standing;
use crate::node::cluster::bootstrap::denial;
use crate::node::host::tasks::client::{AsyncClient, Detached, Transport};
use crate::node::shared::Shared;
use crate::node::shared::contact::{Credentials, Unreachable, contact_over, unless_denied};
use crate::node::shared::mail::ConnectionOrder;
use crate::node::shared::settings::SharedSettings;
use crate::node::shared::shards::bus::{Bus, Traffic};
use crate::shard::{self, Health, Refusal, Request, Shard, View};

/// The default timeout for each read and write.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout for connecting to one node, and for each step of the handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Where a link leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// This node.
    Own,
    /// Any node of the shard with this name, preferably its leader.
    Shard(String),
    /// The node at this `host:port`.
    Address(String),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LinkError {
    /// The shard's error reply. The connection stays open, unless the error is NOAUTH.
    #[error("{0}")]
    Refused(String),
    /// The requests in flight may or may not run. The next request opens a new connection.
    #[error("{0}")]
    Failed(String),
}

/// Connects on first use. It never repeats a request that may have run.
pub(in crate::node) struct ShardLink<T = AsyncClient> {
    shared: Arc<Shared>,
    settings: Arc<SharedSettings>,
    target: Target,
    timeout: Duration,
    traffic: Option<fn(&Bus) -> &Traffic>,
    connection: Option<Connection<T>>,
    /// The nodes that have failed, and are therefore tried last. The latest is at the end.
    failed: Vec<String>,
    /// The last address at which another cluster has answered.
    reused_address: Option<String>,
    is_cut_off: bool,
    database: u8,
}

struct Connection<T> {
    client: T,
    address: String,
    in_flight: usize,
}

impl<T: Transport> ShardLink<T> {
    pub(crate) fn new(
        shared: &Arc<Shared>,
        settings: &Arc<SharedSettings>,
        target: Target,
    ) -> Self {
        let (shared, settings) = (Arc::clone(shared), Arc::clone(settings));
        let (timeout, failed) = (TIMEOUT, Vec::new());
        Self {
            shared,
            settings,
            target,
            timeout,
            traffic: None,
            connection: None,
            failed,
            reused_address: None,
            is_cut_off: false,
            database: 0,
        }
    }

    pub(crate) fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Changes the timeout, even for the requests in flight. Precondition: it is not zero.
    pub(crate) fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout;
        // If this fails, the next read or write reports a closed connection.
        self.connection.take_if(|it| it.client.set_timeout(timeout).is_err());
    }

    /// Chooses the database of the following requests. Precondition: nothing is in flight.
    pub(crate) fn select(&mut self, database: u8) {
        if std::mem::replace(&mut self.database, database) != database {
            self.connection = None;
        }
    }

    /// Chooses the counters for the following requests and replies.
    pub(crate) fn count_in(&mut self, traffic: fn(&Bus) -> &Traffic) {
        self.traffic = Some(traffic);
    }

    /// Appends a request to the shard's log. Returns the shard's view after that entry.
    pub(crate) async fn apply(&mut self, request: &Request) -> Result<View, LinkError> {
        let reply = self.call(&[b"RAFT.SHARD", b"APPLY", &shard::encode(request)]).await?;
        let view = bulk(&reply).and_then(|bytes| shard::decode::<View>(bytes).ok());
        view.filter(View::is_valid).ok_or_else(|| self.fail_unexpected())
    }

    /// Reads the shard's state, which is `None` if its cluster is not sharded.
    pub(crate) async fn state(&mut self) -> Result<Option<Shard>, LinkError> {
        let reply = self.call(&[b"RAFT.SHARD", b"STATE"]).await?;
        let state = bulk(&reply).and_then(|bytes| shard::decode::<Option<Shard>>(bytes).ok());
        let is_valid = |state: &Option<Shard>| state.iter().all(|it| it.view().is_valid());
        state.filter(is_valid).ok_or_else(|| self.fail_unexpected())
    }

    pub(super) async fn standing(&mut self) -> Result<Standing, LinkError> {
        let reply = self.call(&[b"RAFT.SHARD", b"STANDING"]).await?;
        let standing = bulk(&reply).and_then(|bytes| shard::decode(bytes).ok());
        standing.ok_or_else(|| self.fail_unexpected())
    }

    /// Runs one command, at the first node that accepts it. Precondition: nothing is in flight.
    pub(crate) async fn call(&mut self, argv: &[&[u8]]) -> Result<Reply, LinkError> {
        let mut nodes_left = self.addresses().len();
        loop {
            self.send(argv).await?;
            nodes_left = nodes_left.saturating_sub(1);
            match self.read().await? {
                Reply::Error(text) if nodes_left > 0 && is_not_run(&text) => drop(self.fail(&text)),
                reply => return self.judge(reply),
            }
        }
    }

    /// Sends a command without waiting for its reply. The caller limits [`ShardLink::in_flight`].
    pub(crate) async fn send(&mut self, argv: &[&[u8]]) -> Result<(), LinkError> {
        let request = client::encode(argv);
        let connection = self.connect().await?;
        connection.in_flight += 1;
        let sent = connection.client.send_encoded(&request).await;
        if let Some(traffic) = self.traffic {
            traffic(&self.shared.shards.bus).count_request(request.len());
        }
        sent.map_err(|error| self.fail_with(error))
    }

    /// Returns the reply to the oldest command in flight.
    pub(crate) async fn receive(&mut self) -> Result<Reply, LinkError> {
        let reply = self.read().await?;
        self.judge(reply)
    }

    pub(super) fn take_reused_address(&mut self) -> Option<String> {
        self.reused_address.take()
    }

    /// Whether the last network error leaves open that a node runs at the address.
    pub(super) fn is_cut_off(&self) -> bool {
        self.is_cut_off
    }

    /// Gives up on a node whose reply makes no sense.
    pub(crate) fn fail_unexpected(&mut self) -> LinkError {
        self.fail("unexpected reply to RAFT.SHARD")
    }

    async fn read(&mut self) -> Result<Reply, LinkError> {
        let Some(connection) = self.connection.as_mut().filter(|it| it.in_flight > 0) else {
            return Err(LinkError::Failed("the connection was closed".to_owned()));
        };
        connection.in_flight -= 1;
        let reply = connection.client.receive().await;
        let reply = reply.map_err(|error| self.fail_with(error))?;
        if let Some(traffic) = self.traffic {
            traffic(&self.shared.shards.bus).count_reply(wire_bytes(&reply));
        }
        Ok(reply)
    }

    fn judge(&mut self, reply: Reply) -> Result<Reply, LinkError> {
        let Reply::Error(text) = reply else { return Ok(reply) };
        if is_denied(&text) {
            // The shard is up, so clients can still be sent there.
            return Err(LinkError::Refused(format!("NOAUTH {}", self.fail(&text))));
        }
        let code = ErrorCode::of(&text);
        // The node has lost contact with its leader, so the command may still run.
        let is_undecided = matches!(code, ErrorCode::ClusterDown | ErrorCode::Timeout);
        // Another cluster may have taken over the address of one of the shard's nodes.
        let is_other_cluster = matches!(self.target, Target::Shard(_))
            && (text == Refusal::NotSharded.to_string() || code == ErrorCode::UnknownCommand);
        match is_not_run(&text) || is_undecided || is_other_cluster {
            true => Err(self.fail(&text)),
            false => Err(LinkError::Refused(text)),
        }
    }

    fn fail_with(&mut self, error: ClientError) -> LinkError {
        let why = Unreachable::from(error);
        self.is_cut_off = may_hide_a_node(&why);
        match (why, &self.target) {
            // Only an address from the operator can have the wrong port.
            (Unreachable::Closed, Target::Own | Target::Shard(_)) => {
                self.fail("it closed the connection")
            }
            (why, _) => self.fail(&why.to_string()),
        }
    }

    /// Closes the connection, so that the next request goes to another node.
    pub(super) fn fail(&mut self, reason: &str) -> LinkError {
        let address = self.connection.take().map(|it| it.address).unwrap_or_default();
        if [Refusal::NotSharded, Refusal::WrongCluster].iter().any(|it| it.to_string() == reason) {
            self.reused_address = Some(address.clone());
        }
        LinkError::Failed(self.note_failure(address, reason))
    }

    /// Returns the text for the operator.
    fn note_failure(&mut self, address: String, reason: &str) -> String {
        let advice = denial::explain(reason, &self.settings.credentials()[0]);
        let text = format!("{address}: {}", advice.as_deref().unwrap_or(reason));
        let known = self.addresses();
        self.failed.retain(|it| *it != address && known.contains(it));
        self.failed.push(address);
        text
    }

    /// The nodes to try, the most promising first.
    fn addresses(&self) -> Vec<String> {
        let name = match &self.target {
            Target::Own => return vec![self.shared.identity.client_address.clone()],
            Target::Address(address) => return vec![address.clone()],
            Target::Shard(name) => name,
        };
        let Some(shard) = self.shared.shards.own.get() else { return Vec::new() };
        let record = shard.view().shard(name);
        let mut nodes: Vec<_> = record.iter().flat_map(|it| &it.details.nodes).collect();
        nodes.sort_by_key(|node| {
            (self.failed.iter().position(|it| *it == node.address), node.health != Health::Online)
        });
        nodes.into_iter().map(|node| node.address.clone()).collect()
    }

    /// Whether the shard's own leader has lost contact with this node.
    fn is_reported_down(&self, address: &str) -> bool {
        let Target::Shard(name) = &self.target else { return false };
        let Some(shard) = self.shared.shards.own.get() else { return false };
        let nodes = shard.view().shard(name).map_or(&[][..], |record| &record.details.nodes);
        !nodes.iter().any(|node| node.address == address && node.health != Health::Failed)
    }

    async fn connect(&mut self) -> Result<&mut Connection<T>, LinkError> {
        // A node closes an idle connection when it stops, or because of its `timeout` setting.
        let is_usable =
            |it: &Connection<T>| it.client.is_idle() && !self.is_reported_down(&it.address);
        let is_kept = self.connection.as_ref().is_some_and(|it| it.in_flight > 0 || is_usable(it));
        let connection = match self.connection.take().filter(|_| is_kept) {
            Some(connection) => connection,
            // The large future of a handshake would otherwise be part of every request.
            None => Box::pin(self.open_any()).await?,
        };
        Ok(self.connection.insert(connection))
    }

    async fn open_any(&mut self) -> Result<Connection<T>, LinkError> {
        let mut reasons = Vec::new();
        for address in self.addresses() {
            match self.open_and_select(&address).await {
                Ok(client) => {
                    self.failed.retain(|it| *it != address);
                    return Ok(Connection { client, address, in_flight: 0 });
                }
                Err(error) => {
                    self.is_cut_off = may_hide_a_node(&error);
                    reasons.push(self.note_failure(address, &error.to_string()));
                }
            }
        }
        if reasons.is_empty() {
            reasons.push("none of its nodes is known".to_owned());
        }
        Err(LinkError::Failed(reasons.join("; ")))
    }

    async fn open_and_select(&self, address: &str) -> Result<T, Unreachable> {
        let mut client = match self.target {
            Target::Own => self.open_own()?,
            _ => self.open(address).await?,
        };
        client.set_timeout(self.timeout)?;
        if self.database != 0 {
            let select = [b"SELECT".to_vec(), self.database.to_string().into_bytes()];
            if let Reply::Error(why) = client.request(&select).await? {
                return Err(ClientError::from(std::io::Error::other(why)).into());
            }
        }
        Ok(client)
    }

    /// Passwords are changed one shard at a time, so the other shard may still have an earlier one.
    async fn open(&self, address: &str) -> Result<T, Unreachable> {
        let credentials = self.settings.credentials();
        let anonymous = Credentials { locks: self.settings.locks(), ..Credentials::default() };
        let mut client: T = contact_over(address, &anonymous, CONNECT_TIMEOUT).await?;
        for command in credentials.iter().filter_map(Credentials::command) {
            let argv: Vec<Vec<u8>> = command.into_iter().map(raw::bytes).collect();
            // If all are rejected, the first request fails unless the node needs no password.
            if matches!(unless_denied(client.request(&argv).await?)?, Reply::Simple(_)) {
                break;
            }
        }
        Ok(client)
    }

    fn open_own(&self) -> Result<T, ClientError> {
        let (near, far) = UnixStream::pair()?;
        let net = self.shared.jobs.importing.net.get();
        net.inspect(|net| net.send(ConnectionOrder::OwnThread(OwnedFd::from(far).into())));
        // Reads, writes and timeouts work alike on both kinds of socket.
        T::over(TcpStream::from(OwnedFd::from(near)), self.timeout)
    }
}

impl ShardLink {
    /// Returns the node's address and the connection. Precondition: the last call has succeeded.
    pub(crate) fn detach(self) -> Result<(String, Detached), LinkError> {
        let Connection { client, address, .. } =
            self.connection.expect("invariant: it has just replied");
        Ok((address, client.detach().map_err(|error| LinkError::Failed(error.to_string()))?))
    }
}

/// A proxy closes the connection if nothing listens behind it.
fn may_hide_a_node(why: &Unreachable) -> bool {
    use Unreachable::{Closed, Denied, Foreign};
    !why.is_absence() && !matches!(why, Closed | Denied(_) | Foreign)
}

fn is_denied(error: &str) -> bool {
    ErrorCode::of(error).is_denial()
}

/// Whether a node has rejected a command without running it, so that another node may run it.
fn is_not_run(error: &str) -> bool {
    use ErrorCode::{Loading, MaxClients, NoCluster, Protocol};
    matches!(ErrorCode::of(error), Loading | MaxClients | NoCluster | Protocol)
        || is_denied(error)
        || error == Refusal::WrongCluster.to_string()
}

fn bulk(reply: &Reply) -> Option<&[u8]> {
    match reply {
        Reply::Bulk(bytes) => Some(bytes),
        _ => None,
    }
}

/// The size of a reply in RESP.
fn wire_bytes(reply: &Reply) -> usize {
    let line = |text: &dyn ToString| text.to_string().len() + 3;
    match reply {
        Reply::Simple(text) | Reply::Error(text) => line(text),
        Reply::Integer(number) => line(number),
        Reply::Nil => line(&-1),
        Reply::Bulk(bytes) => line(&bytes.len()) + bytes.len() + 2,
        Reply::Array(items) => line(&items.len()) + items.iter().map(wire_bytes).sum::<usize>(),
    }
}
