//! What the tool reads from the source of an import, and how it stops the writes there.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::super::{Error, Result};
use crate::client::Reply;
use crate::config::ImportTask;
use crate::node::import::topology::{Access, Group, SourceNode, Topology};
use crate::node::overview::{Info, part};

/// A primary with these settings answers every write with NOREPLICAS. Unlike CLIENT PAUSE, that
/// does not end by itself, and so lets no write through later.
const FENCE: [(&str, &str); 2] =
    [("min-replicas-to-write", "1000000"), ("min-replicas-max-lag", "10")];

/// Error replies that waiting does not cure.
const PERMANENT: [&str; 5] = ["NOAUTH", "WRONGPASS", "NOPERM", "to AUTH with", "unknown command"];

pub struct Source {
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
    pub keys: u64,
    pub bytes: u64,
}

fn classify(why: String) -> Error {
    match PERMANENT.iter().any(|text| why.contains(text)) {
        true => Error::Failed(format!("{why}; check --source-user and --source-pass")),
        false => Error::Pending(why),
    }
}

impl Source {
    pub fn new(task: &ImportTask, timeout: Duration) -> Self {
        let (user, password) = (task.user.clone().into(), task.password.clone().into());
        Self {
            access: Access { user, password, tls: task.tls.clone(), timeout },
            seeds: vec![task.source.to_string()],
            members: BTreeSet::from([task.source.to_string()]),
            connections: BTreeMap::new(),
            fenced: BTreeMap::new(),
        }
    }

    fn at<T>(
        &mut self,
        address: &str,
        work: impl FnOnce(&mut SourceNode) -> std::result::Result<T, String>,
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
            let advice = "use 'mayfly backup' and --load";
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
            keys: info.numbered("db").filter_map(|it| part(it, "keys").parse::<u64>().ok()).sum(),
            bytes: info.number("used_memory").unwrap_or(0),
        })
    }

    /// A shard takes the functions of only one primary, so all must have the same.
    pub fn check_functions(&mut self, primaries: &[Primary]) -> Result {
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
        Ok(())
    }

    /// Makes these primaries refuse writes, and those of their replicas that answer, since they may
    /// be promoted.
    pub fn fence(&mut self, primaries: &[Primary]) -> Result {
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

    /// Undoes [`Self::fence`]. Returns the addresses at which that has failed.
    pub fn unfence(&mut self) -> Vec<String> {
        let mut fenced = std::mem::take(&mut self.fenced);
        fenced.retain(|address, settings| {
            settings.iter().any(|(name, old)| self.set(address, name, old).is_err())
        });
        fenced.into_keys().collect()
    }

    fn set(&mut self, address: &str, name: &str, value: &[u8]) -> Result {
        self.at(address, |node| node.call(&[b"CONFIG", b"SET", name.as_bytes(), value])).map(drop)
    }
}

/// The code of a node's function libraries.
fn libraries(node: &mut SourceNode) -> std::result::Result<BTreeSet<Vec<u8>>, String> {
    let libraries = match node.call(&[b"FUNCTION", b"LIST", b"WITHCODE"]) {
        Ok(Reply::Array(libraries)) => libraries,
        // Redis has functions since 7.0.
        Err(why) if !why.contains("unknown command") => return Err(why),
        _ => Vec::new(),
    };
    let code = |library: &Reply| match library {
        Reply::Array(fields) if let [.., Reply::Bulk(code)] = &fields[..] => Some(code.clone()),
        _ => None,
    };
    Ok(libraries.iter().filter_map(code).collect())
}
