//! What the tool reads from the source of an import, and how it stops the writes there.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::cluster::followed;
use super::options::ImportTask;
use super::store::{Request, Store, key_counts, total};
use crate::cli::job::console::Console;
use crate::cli::job::{Error, Result};
use crate::client::{Reply, encode};
use crate::config::HostPort;
use crate::engine::command::{lookup, spec};
use crate::error_code::ErrorCode;
use crate::node::import::sample::{self, Problem, Sampled};
use crate::node::import::topology::{Access, Group, SourceError, SourceNode, Topology};
use crate::node::overview::{Info, part};

/// A primary with these settings answers every write with NOREPLICAS. Unlike CLIENT PAUSE, that
/// does not end by itself, and so lets no write through later.
const FENCE: [(&str, &str); 2] =
    [("min-replicas-to-write", "1000000"), ("min-replicas-max-lag", "10")];

pub const FENCED: &str =
    "The source refuses writes until it restarts, or you reset min-replicas-to-write on its nodes.";

pub struct Source {
    /// The node that the operator has named.
    pub given: String,
    access: Access,
    /// The nodes to ask for the others.
    seeds: Vec<String>,
    /// The given node, and all that a primary has listed.
    pub members: BTreeSet<String>,
    connections: BTreeMap<String, SourceNode>,
    /// The settings that [`FENCE`] has replaced, by address.
    fenced: BTreeMap<String, Vec<(&'static str, Vec<u8>)>>,
}

/// A primary, by its own account.
pub struct Primary {
    pub group: Group,
    pub replid: String,
    pub offset: u64,
    pub info: Info,
}

impl Primary {
    pub fn keys(&self) -> u64 {
        total(&key_counts([&self.info]))
    }

    /// The address that a standalone server replicates from.
    pub fn replica_of(&self) -> Option<String> {
        (self.info.text("role") == "slave").then(|| followed(&self.info))
    }
}

/// Reads the keys of one primary.
pub struct Server<'a> {
    source: &'a mut Source,
    console: &'a Console<'a>,
    primary: &'a Primary,
    /// How many keys to DUMP at a time. It adapts to their size.
    pub dump_keys: usize,
}

/// Takes some keys, and their database.
type VisitKeys<'v> = &'v mut dyn FnMut(&mut Server<'_>, u64, &[Vec<u8>]) -> Result;

impl Server<'_> {
    /// A user for replication may lack these commands.
    pub fn allows_reads(&mut self) -> Result<bool> {
        let requests = [encode(&[b"SCAN", b"0"]), encode(&[b"DUMP", b"mayfly-probe"])];
        let is_refusal =
            |it: &Reply| matches!(it, Reply::Error(why) if is_permanent(ErrorCode::of(why)));
        Ok(!self.ask(0, &requests)?.iter().any(is_refusal))
    }

    /// Visits up to `limit` keys of each database. A key may come twice.
    pub fn scan(&mut self, limit: usize, visit: VisitKeys<'_>) -> Result {
        key_counts([&self.primary.info]).into_keys().try_for_each(|database| {
            sample::scan(self, database, limit, &mut |it, keys| visit(it, database, keys))
        })
    }
}

impl Sampled for Server<'_> {
    type Error = Error;

    fn ask(&mut self, database: u64, requests: &[Vec<u8>]) -> Result<Vec<Reply>> {
        self.console.check_signals()?;
        let address = &self.primary.group.primary;
        self.console.persist(|| self.source.at(address, |it| it.pipeline(database, requests)))
    }

    fn error(problem: Problem) -> Error {
        Error::Failed(problem.to_string())
    }
}

impl Store for Server<'_> {
    fn run(&mut self, database: u64, requests: &[Request]) -> Result<Vec<Reply>> {
        self.ask(database, &Vec::from_iter(requests.iter().map(Request::encode)))
    }
}

/// Whether waiting does not cure an error reply.
fn is_permanent(code: ErrorCode) -> bool {
    code.is_denial() || code == ErrorCode::UnknownCommand
}

fn classify(SourceError { message: why, code }: SourceError) -> Error {
    match code.is_some_and(is_permanent) {
        true => Error::Failed(format!("{why}; check --source-user and --source-pass")),
        false => Error::Pending(why),
    }
}

impl Source {
    pub fn new(address: &HostPort, task: &ImportTask, timeout: Duration) -> Self {
        let (user, password) = (task.user.clone().into(), task.password.clone().into());
        Self {
            given: address.to_string(),
            access: Access { user, password, tls: task.tls.clone(), timeout },
            seeds: vec![address.to_string()],
            members: BTreeSet::from([address.to_string()]),
            connections: BTreeMap::new(),
            fenced: BTreeMap::new(),
        }
    }

    fn at<T>(
        &mut self,
        address: &str,
        work: impl FnOnce(&mut SourceNode) -> std::result::Result<T, SourceError>,
    ) -> Result<T> {
        let kept = self.connections.remove(address);
        let mut node = kept.map_or_else(|| self.access.connect(address), Ok).map_err(classify)?;
        let outcome = work(&mut node).map_err(classify)?;
        self.connections.insert(address.to_owned(), node);
        Ok(outcome)
    }

    /// Reads all primaries. Together they have each slot once, and none is moving any.
    pub fn primaries(&mut self) -> Result<Vec<Primary>> {
        let topology = self.topology()?;
        let unserved = topology.unserved();
        if !unserved.is_empty() {
            return Err(Error::Pending(format!("the source has no primary of slots {unserved}")));
        }
        topology.groups.into_iter().map(|group| self.primary(&group)).collect()
    }

    fn topology(&mut self) -> Result<Topology> {
        let mut failure = None;
        for seed in self.seeds.clone() {
            match self.at(&seed, SourceNode::topology) {
                Ok(topology) => {
                    let others = topology.groups.iter().flat_map(Group::nodes).cloned();
                    self.seeds = [seed].into_iter().chain(others).collect();
                    return Ok(topology);
                }
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        Err(failure.expect("invariant: there is a seed"))
    }

    fn primary(&mut self, Group { slots, primary: address, .. }: &Group) -> Result<Primary> {
        // In this order, the offset does not include a migration that the slots do not show.
        let read = |node: &mut SourceNode| Ok((node.text(&[b"INFO"])?, node.topology()?));
        let (info, Topology { groups, moving, members }) = self.at(address, read)?;
        let info = Info::parse(&info);
        if info.get("raft_state").is_some() {
            let advice = "use 'mayfly backup' and 'mayfly restore'";
            return Err(Error::Failed(format!("{address} is a Mayfly node; {advice}")));
        }
        if !moving.is_empty() {
            return Err(Error::Failed(format!(
                "slots {moving} are moving at the source; let its resharding finish, and run the \
                 command again"
            )));
        }
        let Some(group) = groups.into_iter().find(|it| it.is_own && it.slots == *slots) else {
            // Its view is the newer one.
            self.seeds.insert(0, address.clone());
            return Err(Error::Pending(format!("{address} is not the primary of slots {slots}")));
        };
        self.members.extend(members);
        Ok(Primary {
            group,
            replid: info.text("master_replid").to_owned(),
            offset: info.number("master_repl_offset").unwrap_or(0),
            info,
        })
    }

    pub fn server<'a>(&'a mut self, console: &'a Console<'a>, primary: &'a Primary) -> Server<'a> {
        Server { source: self, console, primary, dump_keys: 1 }
    }

    /// Sends an invalid PSYNC, since a valid one would make the source fork.
    pub fn allows_psync(&mut self, Primary { group, info, .. }: &Primary) -> Result<bool> {
        let major = info.text("redis_version").split('.').next().and_then(|it| it.parse().ok());
        // Only the longer form gets as far as the ACL check, but before 7.0 it starts a full sync.
        let probe: &[&[u8]] =
            if major >= Some(7) { &[b"PSYNC", b"?", b"probe"] } else { &[b"PSYNC"] };
        let reply = self.at(&group.primary, |it| it.pipeline(0, &[encode(probe)]))?.remove(0);
        self.connections.remove(&group.primary);
        let Reply::Error(why) = reply else { return Ok(true) };
        let of_psync = ["not an integer", "number of arguments", "NOMASTERLINK", "LOADING", "BUSY"];
        Ok(of_psync.iter().any(|text| why.contains(text)))
    }

    /// The run id of each primary, and how many write commands it has run. Unlike its
    /// replication offset, that count ignores expiry, and advances without replicas too.
    pub fn writes(&mut self, primaries: &[Primary]) -> Result<Vec<(String, u64)>> {
        let is_write = |name: &str| lookup(name.as_bytes()).is_some_and(|id| spec(id).is_write());
        let read = |Primary { group, .. }: &Primary| {
            let info = Info::parse(&self.at(&group.primary, |it| it.text(&[b"INFO", b"all"]))?);
            // A replica receives expiry as deletions.
            let ignored: &[&str] =
                if info.text("role") == "slave" { &["del", "unlink", "hdel"] } else { &[] };
            let writes =
                info.commands().filter(|(name, _)| is_write(name) && !ignored.contains(name));
            let calls = writes.filter_map(|(_, it)| part(it, "calls").parse::<u64>().ok());
            Ok((info.text("run_id").to_owned(), calls.sum()))
        };
        primaries.iter().map(read).collect()
    }

    /// Fences the source if the task says so, and reads the primaries after that.
    pub fn final_state(&mut self, task: &ImportTask) -> Result<Vec<Primary>> {
        let identities = |primaries: &[Primary]| -> Vec<_> {
            primaries.iter().map(|it| (it.replid.clone(), it.group.slots.clone())).collect()
        };
        let fenced = self.primaries()?;
        if task.cuts_over && task.fences {
            self.fence(&fenced)?;
        }
        let last = self.primaries()?;
        super::check_role(&last, task)?;
        match identities(&last) == identities(&fenced) {
            true => Ok(last),
            false => Err(Error::Pending("the source is failing over".to_owned())),
        }
    }

    /// The code of the function libraries. A shard takes those of only one primary, so all must
    /// have the same.
    pub fn libraries(&mut self, primaries: &[Primary]) -> Result<BTreeSet<Vec<u8>>> {
        let mut first = None;
        for Primary { group: Group { primary: address, .. }, .. } in primaries {
            let libraries = self.at(address, libraries)?;
            let (other, expected) = first.get_or_insert_with(|| (address, libraries.clone()));
            if libraries != *expected {
                return Err(Error::Failed(format!(
                    "{other} and {address} have different function libraries; load the same ones \
                     into all primaries of the source"
                )));
            }
        }
        Ok(first.map(|(_, libraries)| libraries).unwrap_or_default())
    }

    /// Makes these primaries refuse writes, and those of their replicas that answer, since they may
    /// be promoted.
    fn fence(&mut self, primaries: &[Primary]) -> Result {
        for Primary { group, .. } in primaries {
            group.replicas.iter().for_each(|address| drop(self.fence_node(address)));
            self.fence_node(&group.primary).map_err(|error| match error {
                Error::Failed(why) => Error::Failed(format!(
                    "cannot make the source refuse writes ({why}); stop its writers yourself, and \
                     add --writers-stopped"
                )),
                error => error,
            })?;
        }
        Ok(())
    }

    fn fence_node(&mut self, address: &str) -> Result {
        for (name, value) in FENCE {
            let old = self.at(address, |node| node.call(&[b"CONFIG", b"GET", name.as_bytes()]))?;
            let old = match &old {
                Reply::Array(pair) if let [_, Reply::Bulk(old)] = &pair[..] => old.clone(),
                _ => return Err(Error::Failed(format!("{address} does not show {name}"))),
            };
            if old != value.as_bytes() {
                self.fenced.entry(address.to_owned()).or_default().push((name, old));
                self.set(address, name, value.as_bytes())?;
            }
        }
        Ok(())
    }

    /// Undoes the fence unless the cut-over has succeeded, and returns its outcome.
    pub fn unfence_if_failed(&mut self, console: &Console<'_>, outcome: Result) -> Result {
        for (address, settings) in std::mem::take(&mut self.fenced) {
            if outcome.is_err()
                && settings.iter().any(|(name, old)| self.set(&address, name, old).is_err())
            {
                console.say(format!(
                    "{address} may still refuse writes: reset min-replicas-to-write."
                ));
            }
        }
        outcome
    }

    fn set(&mut self, address: &str, name: &str, value: &[u8]) -> Result {
        self.at(address, |node| node.call(&[b"CONFIG", b"SET", name.as_bytes(), value])).map(drop)
    }
}

/// The code of a node's function libraries.
fn libraries(node: &mut SourceNode) -> std::result::Result<BTreeSet<Vec<u8>>, SourceError> {
    let libraries = match node.call(&[b"FUNCTION", b"LIST", b"WITHCODE"]) {
        Ok(Reply::Array(libraries)) => libraries,
        // Redis has functions since 7.0.
        Err(why) if why.code != Some(ErrorCode::UnknownCommand) => return Err(why),
        _ => Vec::new(),
    };
    let code = |library: &Reply| match library {
        Reply::Array(fields) if let [.., Reply::Bulk(code)] = &fields[..] => Some(code.clone()),
        _ => None,
    };
    Ok(libraries.iter().filter_map(code).collect())
}
