//! What the tool reads from the source of an import.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::cluster::followed;
use super::options::{ImportTask, PASSWORD_VARIABLE};
use super::store::{KeyCounts, Request, Store, key_counts, sum, total};
use crate::base::error_code::ErrorCode;
use crate::cli::job::console::Console;
use crate::cli::job::{Error, Result};
use crate::client::{Reply, encode};
use crate::config::HostPort;
use crate::node::overview::Info;
use crate::node::redis::import::sample::{self, Problem, Sampled};
use crate::node::redis::import::topology::{Access, Group, SourceError, SourceNode, Topology};

/// The ACL rules for reading a source.
pub(crate) const READER_RULES: &str = "~* +@read +@connection +info";

pub(crate) struct Source {
    /// The node that the operator has named.
    pub(crate) given: String,
    access: Access,
    /// The nodes to ask for the others.
    seeds: Vec<String>,
    /// The given node, and all that a primary has listed.
    pub(crate) members: BTreeSet<String>,
    connections: BTreeMap<String, SourceNode>,
}

/// A primary, by its own account.
pub(crate) struct Primary {
    pub(crate) group: Group,
    pub(crate) replid: String,
    pub(crate) offset: u64,
    pub(crate) info: Info,
    /// The key counts in its INFO, or `None` if that has no current ones.
    pub(crate) listed: Option<KeyCounts>,
    /// The other databases that have keys, as [`super::census`] has counted them.
    pub(crate) unlisted: KeyCounts,
}

impl Primary {
    pub(crate) fn keys(&self) -> u64 {
        total(&self.counts())
    }

    pub(crate) fn counts(&self) -> KeyCounts {
        sum(self.listed.iter().chain([&self.unlisted]))
    }

    /// Its replication id, and the one that it had before its last promotion.
    pub(crate) fn histories(&self) -> [&str; 2] {
        [&self.replid, self.info.text("master_replid2")]
    }

    pub(crate) fn is_kvrocks(&self) -> bool {
        self.info.get("kvrocks_version").is_some()
    }

    fn major_version(&self) -> Option<u32> {
        self.info.text("redis_version").split('.').next()?.parse().ok()
    }

    /// The address that a standalone server replicates from.
    pub(crate) fn replica_of(&self) -> Option<String> {
        (self.info.text("role") == "slave").then(|| followed(&self.info))
    }
}

/// Reads the keys of one primary.
pub(crate) struct Server<'a> {
    source: &'a mut Source,
    console: &'a Console<'a>,
    primary: &'a Primary,
    /// How many keys to DUMP at a time. It adapts to their size.
    pub(crate) dump_keys: usize,
}

/// Takes some keys, and their database.
type VisitKeys<'v> = &'v mut dyn FnMut(&mut Server<'_>, u64, &[Vec<u8>]) -> Result;

impl Server<'_> {
    /// A user for replication may lack these commands.
    pub(crate) fn allows_reads(&mut self) -> Result<bool> {
        let requests = [encode(&[b"SCAN", b"0"]), encode(&[b"DUMP", b"mayfly-probe"])];
        let is_refusal =
            |it: &Reply| matches!(it, Reply::Error(why) if is_permanent(ErrorCode::of(why)));
        Ok(!self.ask(0, &requests)?.iter().any(is_refusal))
    }

    /// Visits up to `limit` keys of each database, and all if there is no count to vouch for the
    /// others. A key may come twice.
    pub(crate) fn scan(&mut self, limit: usize, visit: VisitKeys<'_>) -> Result {
        self.primary.counts().into_keys().try_for_each(|database| {
            let limit =
                if self.primary.unlisted.contains_key(&database) { usize::MAX } else { limit };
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

fn classify(SourceError { message: why, code, is_tls }: SourceError) -> Error {
    Error::Failed(match code {
        _ if is_tls => {
            format!("{why}; check --source-tls, --source-cacert, --source-cert and --source-key")
        }
        Some(ErrorCode::NoPerm) => {
            let rule = missing_rule(&why).map(|it| format!(" {it}")).unwrap_or_default();
            format!("{why}; that user needs {READER_RULES}{rule}")
        }
        Some(code) if code.is_denial() => {
            format!("{why}; check --source-user, and --source-pass or {PASSWORD_VARIABLE}")
        }
        Some(ErrorCode::UnknownCommand) => why,
        _ => return Error::Pending(why),
    })
}

/// The ACL rules that allow the command in a NOPERM error.
pub(crate) fn missing_rule(error: &str) -> Option<String> {
    let (name, _) = error.split_once("permissions to run the '")?.1.split_once('\'')?;
    Some(match name {
        // Each pair is only useful together.
        "config|get" | "config|set" => "+config|get +config|set".to_owned(),
        "psync" | "replconf" => "+psync +replconf".to_owned(),
        _ => format!("+{name}"),
    })
}

impl Source {
    pub(crate) fn new(address: &HostPort, task: &ImportTask, timeout: Duration) -> Self {
        let (user, password) = (task.user.clone().into(), task.password.clone().into());
        Self {
            given: address.to_string(),
            access: Access { user, password, tls: task.tls.clone(), timeout },
            seeds: vec![address.to_string()],
            members: BTreeSet::from([address.to_string()]),
            connections: BTreeMap::new(),
        }
    }

    pub(crate) fn at<T>(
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
    pub(crate) fn primaries(&mut self) -> Result<Vec<Primary>> {
        let topology = self.topology()?;
        let unserved = topology.unserved();
        if !unserved.is_empty() {
            return Err(Error::Pending(format!("the source has no primary of slots {unserved}")));
        }
        topology.groups.into_iter().map(|group| self.primary(&group)).collect()
    }

    pub(crate) fn topology(&mut self) -> Result<Topology> {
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

    /// INFO, with the command statistics if the server has any.
    pub(crate) fn info(&mut self, address: &str) -> Result<String> {
        self.at(address, |node| match node.text(&[b"INFO", b"all"]) {
            Ok(text) if text.contains(':') => Ok(text),
            Err(why) if why.code.is_none() => Err(why),
            _ => node.text(&[b"INFO"]),
        })
    }

    fn primary(&mut self, Group { slots, primary: address, .. }: &Group) -> Result<Primary> {
        // In this order, the offset does not include a migration that the slots do not show.
        let text = self.info(address)?;
        let Topology { groups, moving, members } = self.at(address, SourceNode::topology)?;
        let info = Info::parse(&text);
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
        let mut primary = Primary {
            group,
            replid: info.text("master_replid").to_owned(),
            offset: info.number("master_repl_offset").unwrap_or(0),
            listed: Some(key_counts([&info]))
                .filter(|it| !it.is_empty() || text.contains("# Keyspace")),
            unlisted: KeyCounts::new(),
            info,
        };
        if primary.is_kvrocks() {
            primary.listed = None;
        }
        Ok(primary)
    }

    pub(crate) fn server<'a>(
        &'a mut self,
        console: &'a Console<'a>,
        primary: &'a Primary,
    ) -> Server<'a> {
        Server { source: self, console, primary, dump_keys: 1 }
    }

    pub(crate) fn allows_psync(&mut self, primaries: &[Primary]) -> Result<bool> {
        // The PSYNC of Kvrocks starts another protocol.
        primaries
            .iter()
            .try_fold(true, |all, it| Ok(all && !it.is_kvrocks() && self.probe_psync(it)?))
    }

    /// Sends an invalid PSYNC, since a valid one would make the source fork.
    fn probe_psync(&mut self, primary: &Primary) -> Result<bool> {
        let (group, major) = (&primary.group, primary.major_version());
        // Only the longer form gets as far as the ACL check, but before 7.0 it starts a full sync.
        let probe: &[&[u8]] =
            if major >= Some(7) { &[b"PSYNC", b"?", b"probe"] } else { &[b"PSYNC"] };
        let reply = self.at(&group.primary, |it| it.pipeline(0, &[encode(probe)]))?.remove(0);
        self.connections.remove(&group.primary);
        let Reply::Error(why) = reply else { return Ok(true) };
        let of_psync = ["not an integer", "number of arguments", "NOMASTERLINK", "LOADING", "BUSY"];
        Ok(of_psync.iter().any(|text| why.contains(text)))
    }

    /// The code of the function libraries. A shard takes those of only one primary, so all must
    /// have the same. `None` if there may be some that cannot be read.
    pub(crate) fn libraries(&mut self, primaries: &[Primary]) -> Result<Option<Libraries>> {
        let mut first = None;
        for primary in primaries {
            let address = &primary.group.primary;
            let Some(libraries) = self.at(address, |it| libraries(it, primary))? else {
                return Ok(None);
            };
            let (other, expected) = first.get_or_insert_with(|| (address, libraries.clone()));
            if libraries != *expected {
                return Err(Error::Failed(format!(
                    "{other} and {address} have different function libraries; load the same ones \
                     into all primaries of the source"
                )));
            }
        }
        Ok(first.map(|(_, libraries)| libraries))
    }
}

/// The code of each function library.
type Libraries = BTreeSet<Vec<u8>>;

fn libraries(
    node: &mut SourceNode,
    primary: &Primary,
) -> std::result::Result<Option<Libraries>, SourceError> {
    let libraries = match node.call(&[b"FUNCTION", b"LIST", b"WITHCODE"]) {
        Ok(Reply::Array(libraries)) => libraries,
        Ok(_) => Vec::new(),
        Err(SourceError {
            code: Some(code @ (ErrorCode::UnknownCommand | ErrorCode::NoPerm)),
            ..
        }) => {
            // Redis has functions since 7.0.
            let count = primary.info.number("number_of_libraries");
            let has_none = count.map_or(code == ErrorCode::UnknownCommand, |it| it == 0);
            return Ok(has_none.then(Libraries::new));
        }
        Err(why) => return Err(why),
    };
    let code = |library: &Reply| match library {
        Reply::Array(fields) if let [.., Reply::Bulk(code)] = &fields[..] => Some(code.clone()),
        _ => None,
    };
    Ok(Some(libraries.iter().filter_map(code).collect()))
}
