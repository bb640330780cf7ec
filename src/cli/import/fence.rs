//! Makes the source refuse writes during a cut-over.
//!
//! The cluster records a node's settings before they are changed, and forgets them only when they
//! are restored or the copy is verified. So wherever a run is killed, the next can lift the fence.

use std::collections::BTreeMap;

use super::cluster::Cluster;
use super::options::ImportTask;
use super::source::{Primary, Source};
use super::store::{items, key_counts, parse, total};
use crate::cli::job::{Error, Result};
use crate::node::overview::{Info, part};

const SETTINGS: [&str; 2] = ["min-replicas-to-write", "min-replicas-max-lag"];

/// A primary with these values answers every write with NOREPLICAS. Unlike CLIENT PAUSE, that does
/// not end by itself, and so lets no write through later.
const FENCE: [u64; 2] = [1_000_000, 10];

pub(crate) const FENCED: &str =
    "The source refuses writes until it restarts, or you reset min-replicas-to-write on its nodes.";

const IF_RETIRED: &str = "if it is retired, send RAFT.IMPORT FORGET to each shard of the cluster";

const IN_USE: &str = "the cluster has keys and accepts writes, so the source stays fenced. If your \
    clients use the cluster, send RAFT.IMPORT FORGET to each shard; otherwise add --flush";

pub(crate) struct Fence {
    /// The earlier values of [`SETTINGS`], by address.
    nodes: BTreeMap<String, [u64; 2]>,
}

impl Fence {
    /// What earlier runs have left.
    pub(crate) fn recorded(target: &mut Cluster<'_>) -> Result<Self> {
        let node = |line: &str| {
            let [replicas, lag] = SETTINGS.map(|it| part(line, &it.replace('-', "_")).parse().ok());
            Some((part(line, "address").to_owned(), [replicas?, lag?]))
        };
        let infos = target.infos()?;
        let lines = infos.iter().flat_map(|it| it.numbered("import_fence"));
        Ok(Self { nodes: lines.filter_map(node).collect() })
    }

    /// Fails if the fence is on another source, to which this run's login must not be sent.
    pub(crate) fn check_source(&self, has_node: impl Fn(&String) -> bool) -> Result {
        match self.nodes.keys().next().filter(|_| !self.nodes.keys().any(has_node)) {
            None => Ok(()),
            Some(address) => Err(Error::Failed(format!(
                "an unfinished cut-over has made {address} refuse writes; run this command with \
                 that source first or, {IF_RETIRED}"
            ))),
        }
    }

    /// Takes over an earlier run's fence for a cut-over, or else lifts it.
    pub(crate) fn resume(
        &mut self,
        target: &mut Cluster<'_>,
        source: &mut Source,
        task: &ImportTask,
    ) -> Result {
        if self.nodes.is_empty() {
            return Ok(());
        }
        let console = target.console;
        console.say("An earlier cut-over is unfinished, and its source still refuses writes.");
        if !self.nodes.contains_key(&source.given) {
            let members = console.persist(|| source.topology())?.members;
            self.check_source(|it| members.contains(it))?;
        }
        let is_in_use =
            |it: &Info| it.get("import_state").is_none() && total(&key_counts([it])) > 0;
        if task.cuts_over && !task.flushes && target.infos()?.iter().any(is_in_use) {
            // A later failure would lift the fence, and both sides would accept writes.
            return Err(Error::Failed(IN_USE.to_owned()));
        }
        console.say(match task.cuts_over {
            true => "Plan: finish it or, if that fails, let the source accept writes again.",
            false => "Plan: let the source accept writes again.",
        });
        if !console.is_dry_run() && console.confirm("Continue?")? && !task.cuts_over {
            self.lift(target, source)?;
        }
        Ok(())
    }

    /// Fences the source if the task says so, and reads the primaries after that.
    pub(crate) fn final_state(
        &mut self,
        target: &mut Cluster<'_>,
        source: &mut Source,
        task: &ImportTask,
    ) -> Result<Vec<Primary>> {
        let identities = |primaries: &[Primary]| -> Vec<_> {
            primaries.iter().map(|it| (it.replid.clone(), it.group.slots.clone())).collect()
        };
        let fenced = source.primaries()?;
        for Primary { group, .. } in fenced.iter().filter(|_| task.fences) {
            // A replica may be promoted, but one that is down must not prevent the cut-over.
            group.replicas.iter().for_each(|address| drop(self.raise(target, source, address)));
            self.raise(target, source, &group.primary)?;
        }
        let last = source.primaries()?;
        super::check_role(&last, task)?;
        match identities(&last) == identities(&fenced) {
            true => Ok(last),
            false => Err(Error::Pending("the source is failing over".to_owned())),
        }
    }

    fn raise(&mut self, target: &mut Cluster<'_>, source: &mut Source, address: &str) -> Result {
        let current = read(source, address)?;
        if current[0] != FENCE[0] {
            let [replicas, lag] = current.map(|it| it.to_string());
            self.nodes.insert(address.to_owned(), current);
            let record = ["RAFT.IMPORT", "FENCE", address, &replicas, &lag];
            target.call(0, &record.map(str::as_bytes))?;
        }
        // The first setting shows whether the values are ours, so it is set first and reset last.
        (0..2)
            .filter(|at| current[*at] != FENCE[*at])
            .try_for_each(|at| set(source, address, at, FENCE[at]))
    }

    /// From now on, a failure leaves the source fenced, because the cluster may accept writes.
    /// Returns whether any node is on record.
    pub(crate) fn keep(&mut self) -> bool {
        !std::mem::take(&mut self.nodes).is_empty()
    }

    /// Restores the settings. A node that does not answer stays on record.
    pub(crate) fn lift(&mut self, target: &mut Cluster<'_>, source: &mut Source) -> Result {
        let (console, mut lifted, mut stuck) = (target.console, Vec::new(), None);
        for (address, old @ [replicas, lag]) in std::mem::take(&mut self.nodes) {
            // The first attempt may find that the connection has been closed.
            match reset(source, &address, old).or_else(|_| reset(source, &address, old)) {
                Ok(()) => {
                    console.say(format!("Lifted the fence on {address}."));
                    lifted.push(address);
                }
                Err(why) => {
                    console.say(format!(
                        "Warning: cannot reset min-replicas-to-write to {replicas} and \
                         min-replicas-max-lag to {lag}: {why}."
                    ));
                    stuck = Some(address);
                }
            }
        }
        lifted.iter().try_for_each(|address| forget(target, Some(address)))?;
        stuck.map_or(Ok(()), |address| {
            Err(Error::Failed(format!(
                "{address} may still refuse writes; run this command again or, {IF_RETIRED}"
            )))
        })
    }
}

/// Removes one node from the cluster's record, or all.
pub(crate) fn forget(target: &mut Cluster<'_>, address: Option<&str>) -> Result {
    let arguments = ["RAFT.IMPORT", "FORGET"].into_iter().chain(address);
    target.call_all(&Vec::from_iter(arguments.map(str::as_bytes)))
}

/// Fails unless the source can be fenced. It sets a setting to the value that it has.
pub(crate) fn check_access(source: &mut Source, primaries: &[Primary]) -> Result {
    let check = |Primary { group, .. }: &Primary| {
        let [_, lag] = read(source, &group.primary)?;
        set(source, &group.primary, 1, lag)
    };
    primaries.iter().try_for_each(check).map_err(|error| match error {
        Error::Failed(why) => Error::Failed(format!(
            "cannot make the source refuse writes ({why}); stop its writers yourself, and add \
             --writers-stopped"
        )),
        error => error,
    })
}

pub(crate) fn is_fenced(source: &mut Source, address: &str) -> Result<bool> {
    Ok(read(source, address)? == FENCE)
}

/// Leaves a node alone that has restarted, or that an operator has reset.
fn reset(source: &mut Source, address: &str, old: [u64; 2]) -> Result {
    if read(source, address)?[0] == FENCE[0] {
        (0..2).rev().try_for_each(|at| set(source, address, at, old[at]))?;
    }
    Ok(())
}

fn read(source: &mut Source, address: &str) -> Result<[u64; 2]> {
    let mut get = |name: &str| {
        let pair = source.at(address, |it| it.call(&[b"CONFIG", b"GET", name.as_bytes()]))?;
        let value = items(&pair).get(1).and_then(parse);
        value.ok_or_else(|| Error::Failed(format!("{address} does not show {name}")))
    };
    Ok([get(SETTINGS[0])?, get(SETTINGS[1])?])
}

fn set(source: &mut Source, address: &str, setting: usize, value: u64) -> Result {
    let command = ["CONFIG", "SET", SETTINGS[setting], &value.to_string()];
    source.at(address, |it| it.call(&command.map(str::as_bytes))).map(drop)
}
