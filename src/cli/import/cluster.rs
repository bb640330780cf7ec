//! The cluster that receives the data. An unsharded cluster is one shard without a name.

use super::store::{Request, Store, items, key_counts, parse, total};
use crate::base::address;
use crate::cli::job::console::Console;
use crate::cli::job::links::{Links, Node};
use crate::cli::job::{Error, Result, count};
use crate::cli::shard::survey;
use crate::client::Reply;
use crate::engine::base::settings::DATABASES_MAX;
use crate::level::Level;
use crate::node::overview::{Info, address_of};
use crate::numbers::Millis;
use crate::shard::{Layout, SlotSet};

const INFO: &[&[u8]] =
    &[b"INFO", b"replication", b"keyspace", b"databases", b"memory", b"stats", b"raft", b"health"];

/// Outside a script, TIME is that of the node's machine.
const CLUSTER_TIME: &[&[u8]] = &[b"EVAL_RO", b"return redis.call('TIME')", b"0"];

pub(crate) struct Cluster<'a> {
    pub(crate) console: &'a Console<'a>,
    pub(crate) links: &'a mut Links<'a>,
    /// The shards that have slots. Other fields and methods refer to them by position.
    shards: Vec<(String, SlotSet)>,
    unsharded: Option<Unsharded>,
    pub(crate) layout: Layout,
    /// The lowest among the shards.
    pub(crate) level: Level,
}

struct Unsharded {
    id: String,
    addresses: Vec<String>,
    node: Option<Node>,
}

/// Requests in flight.
pub(crate) struct Sent {
    count: usize,
    /// The shards that have got some, each with the positions of those.
    positions: Vec<(usize, Vec<usize>)>,
    /// Why the other shards have not.
    failure: Option<Error>,
}

impl<'a> Cluster<'a> {
    pub(crate) fn find(console: &'a Console<'a>, links: &'a mut Links<'a>) -> Result<Self> {
        let (node, (info, shards)) = console.persist(|| {
            links.first(links.seeds(), |node| {
                let info = node.info()?;
                level_of(&info)?;
                Ok((info, node.text(&[b"INFO", b"shards"])?))
            })
        })?;
        let unsharded = (!shards.contains("shard_name:") && !shards.contains("shard_option:"))
            .then(|| Unsharded {
                id: info.text("raft_dbid").to_owned(),
                addresses: links.seeds().iter().cloned().chain(members(&info)).collect(),
                node: Some(node),
            });
        let shards = vec![(String::new(), SlotSet::all())];
        let mut target = Self {
            console,
            links,
            shards,
            unsharded,
            layout: Layout::default(),
            level: Level::HIGHEST,
        };
        target.read_slots()?;
        for info in target.infos()? {
            target.level = target.level.min(level_of(&info)?);
        }
        Ok(target)
    }

    /// Waits until no slot is moving.
    pub(crate) fn read_slots(&mut self) -> Result {
        if self.is_sharded() {
            let (picture, layout) = survey(self.console, self.links, |_| Ok(Vec::new()))?;
            self.layout = picture.databases();
            self.shards = layout.into_iter().filter(|(_, slots)| !slots.is_empty()).collect();
        }
        Ok(())
    }

    pub(crate) fn is_sharded(&self) -> bool {
        self.unsharded.is_none()
    }

    pub(crate) fn shards(&self) -> &[(String, SlotSet)] {
        &self.shards
    }

    pub(crate) fn shard_of(&self, database: u64, key: &[u8]) -> usize {
        let slot = self.layout.imported_slot(database, key);
        self.shards.iter().position(|it| it.1.contains(slot)).unwrap_or(0)
    }

    /// How messages refer to a shard.
    pub(crate) fn label(&self, shard: usize) -> String {
        match self.is_sharded() {
            true => format!("shard '{}'", self.shards[shard].0),
            false => "the cluster".to_owned(),
        }
    }

    /// Asks a shard for its time. Its clock can step, so the result must be used at once.
    pub(crate) fn now_ms(&mut self, shard: usize) -> Result<Millis> {
        self.console.persist(|| self.at(shard, read_clock))
    }

    /// Which of these deadlines have passed on the shards of their keys.
    pub(crate) fn have_passed<'k>(
        &mut self,
        database: u64,
        deadlines: impl IntoIterator<Item = (&'k [u8], Option<Millis>)>,
    ) -> Result<Vec<bool>> {
        let mut clocks = vec![None; self.shards.len()];
        let has_passed = |(key, deadline_ms): (&[u8], Option<Millis>)| {
            let Some(deadline_ms) = deadline_ms else { return Ok(false) };
            let shard = self.shard_of(database, key);
            let now_ms = clocks[shard].map_or_else(|| self.now_ms(shard), Ok)?;
            clocks[shard] = Some(now_ms);
            Ok(deadline_ms <= now_ms)
        };
        deadlines.into_iter().map(has_passed).collect()
    }

    /// Runs `work` once, on a node of a shard.
    pub(crate) fn at<T>(
        &mut self,
        shard: usize,
        work: impl FnOnce(&mut Node) -> Result<T>,
    ) -> Result<T> {
        let Some(Unsharded { id, addresses, node: kept }) = &mut self.unsharded else {
            return self.links.at(&self.shards[shard].0, work);
        };
        let check = |node: &mut Node| match node.info()?.text("raft_dbid") == id {
            true => Ok(()),
            false => Err(Error::Pending(format!("{} belongs to another cluster", node.address))),
        };
        let mut node = match kept.take() {
            Some(node) => node,
            None => self.links.first(addresses, check)?.0,
        };
        let outcome = work(&mut node);
        match outcome {
            Err(Error::Pending(_)) => addresses.rotate_left(1),
            _ => *kept = Some(node),
        }
        outcome
    }

    /// Sends a command without keys, again if its outcome is unknown.
    pub(crate) fn call(&mut self, shard: usize, arguments: &[&[u8]]) -> Result<Reply> {
        self.console.persist(|| self.at(shard, |node| node.call(arguments)))
    }

    pub(crate) fn call_all(&mut self, arguments: &[&[u8]]) -> Result {
        (0..self.shards.len()).try_for_each(|shard| self.call(shard, arguments).map(drop))
    }

    /// The INFO of each shard, as of all writes so far.
    pub(crate) fn infos(&mut self) -> Result<Vec<Info>> {
        self.console.persist(|| (0..self.shards.len()).map(|shard| self.info(shard)).collect())
    }

    pub(crate) fn evicted_keys(&mut self) -> Result<u64> {
        Ok(self.infos()?.iter().filter_map(|it| it.number("evicted_keys")).sum())
    }

    fn info(&mut self, shard: usize) -> Result<Info> {
        // INFO is answered locally, so a read must first bring the node up to date.
        // In a whole database, DBSIZE would work on only one shard.
        let barrier: &[&[u8]] =
            if self.layout.is_plain() { &[b"RAFT.SHARD", b"STATE"] } else { &[b"DBSIZE"] };
        let read = |node: &mut Node| node.call(barrier).and_then(|_| node.text(INFO));
        let info = Info::parse(&self.at(shard, read)?);
        // Only the leader knows why it is not connected.
        let leader = info.get("raft_leader_addr");
        let leader = leader.filter(|_| info.text("import_state") == "connecting");
        let text = leader.and_then(|it| self.links.connect(it).ok()?.text(INFO).ok());
        Ok(text.map_or(info, |text| Info::parse(&text)))
    }

    /// The addresses of a shard's nodes, starting with the one that is in use.
    pub(crate) fn nodes(&mut self, shard: usize) -> Result<Vec<String>> {
        let read = |node: &mut Node| Ok((node.address.clone(), node.info()?));
        let (own, info) = self.console.persist(|| self.at(shard, read))?;
        Ok([own].into_iter().chain(members(&info)).collect())
    }

    /// A numeric setting, or `None` if CONFIG is not allowed.
    fn setting(&mut self, name: &str) -> Option<u64> {
        parse(items(&self.call(0, &[b"CONFIG", b"GET", name.as_bytes()]).ok()?).get(1)?)
    }

    pub(crate) fn databases(&mut self) -> u64 {
        match self.is_sharded() && !self.layout.is_plain() {
            true => 1,
            false => self.setting("databases").unwrap_or(DATABASES_MAX as u64),
        }
    }

    /// Whether the cluster changes the TTLs of the keys that clients write.
    pub(crate) fn limits_ttls(&mut self) -> bool {
        ["default-ttl", "max-ttl"].iter().any(|name| self.setting(name) > Some(0))
    }

    /// Fails if a shard has keys, which an import would replace.
    pub(crate) fn check_empty(&mut self) -> Result {
        let infos = self.infos()?;
        infos.iter().enumerate().try_for_each(|(shard, info)| check_empty(&self.label(shard), info))
    }

    /// Like [`Store::run`], for requests that must not run twice.
    pub(crate) fn run_once(&mut self, database: u64, requests: &[Request]) -> Result<Vec<Reply>> {
        let sent = self.send(database, requests);
        self.receive(sent)
    }

    /// Sends each shard its requests. Nothing else can be sent until they are received.
    pub(crate) fn send(&mut self, database: u64, requests: &[Request]) -> Sent {
        let mut parts = vec![(Vec::new(), Vec::new()); self.shards.len()];
        for (position, request) in requests.iter().enumerate() {
            let shard = if parts.len() == 1 { 0 } else { self.shard_of(database, request.key()) };
            parts[shard].0.push(position);
            request.append_to(&mut parts[shard].1);
        }
        let mut sent = Sent { count: requests.len(), positions: Vec::new(), failure: None };
        for (shard, (own, bytes)) in parts.into_iter().enumerate().filter(|it| !it.1.0.is_empty()) {
            match self.at(shard, |node| node.begin_pipeline(database, &bytes, own.len())) {
                Ok(()) => sent.positions.push((shard, own)),
                Err(error) => return Sent { failure: Some(error), ..sent },
            }
        }
        sent
    }

    /// Returns the replies in the order of the requests. It reads those of all shards, even after
    /// an error.
    pub(crate) fn receive(&mut self, mut sent: Sent) -> Result<Vec<Reply>> {
        let mut replies = vec![Reply::Nil; sent.count];
        for (shard, own) in sent.positions {
            match self.at(shard, Node::end_pipeline) {
                Ok(all) => own.into_iter().zip(all).for_each(|(at, reply)| replies[at] = reply),
                Err(error) => _ = sent.failure.get_or_insert(error),
            }
        }
        sent.failure.map_or(Ok(replies), Err)
    }
}

impl Store for Cluster<'_> {
    fn run(&mut self, database: u64, requests: &[Request]) -> Result<Vec<Reply>> {
        self.console.persist(|| {
            let outcome = self.run_once(database, requests);
            if matches!(outcome, Err(Error::Pending(_))) {
                self.read_slots()?;
            }
            outcome
        })
    }
}

fn read_clock(node: &mut Node) -> Result<Millis> {
    let (time, offset_ms) = match node.call(CLUSTER_TIME) {
        // Scripts are not allowed. The offset is outdated for a moment after either clock jumps.
        Err(Error::Failed(_)) => {
            (node.call(&[b"TIME"])?, node.info()?.text("raft_clock_offset_ms").parse().unwrap_or(0))
        }
        time => (time?, 0),
    };
    let time: Vec<u64> = items(&time).iter().filter_map(parse).collect();
    let [seconds, micros] = time[..] else { return Err(node.unexpected()) };
    Ok((seconds * 1000 + micros / 1000).saturating_add_signed(offset_ms))
}

fn level_of(info: &Info) -> Result<Level> {
    let read = |name| Level::from_hello(info.text(name).parse().unwrap_or(0));
    let (level, lowest) = (read("raft_level"), Level::LOWEST);
    let why = format!(
        "the cluster is at level {level}, and this command needs level {lowest}; upgrade it to \
         {} first",
        Level::LOWEST_RELEASE
    );
    match level >= lowest {
        true => Ok(level),
        // A new cluster may be about to raise its level.
        false if read("raft_level_max") >= lowest => Err(Error::Pending(why)),
        false => Err(Error::Failed(why)),
    }
}

/// The client addresses of the other members.
fn members(info: &Info) -> impl Iterator<Item = String> {
    info.numbered("raft_node").map(address_of)
}

pub(crate) fn check_empty(label: &str, shard: &Info) -> Result {
    match total(&key_counts([shard])) {
        0 => Ok(()),
        keys => Err(Error::Failed(format!(
            "{label} has {}, which an import would replace; unless your clients already use it, \
             add --flush",
            count(keys, "key")
        ))),
    }
}

/// The address that a shard imports from.
pub(crate) fn followed(shard: &Info) -> String {
    address::join(shard.text("master_host"), shard.text("master_port"))
}

pub(crate) fn importing(label: &str, shard: &Info) -> Error {
    let source = followed(shard);
    Error::Failed(format!("{label} is importing from {source}; send it REPLICAOF NO ONE first"))
}

#[test]
fn a_cluster_below_the_lowest_level_is_refused() {
    let level = |fields: &str| level_of(&Info::parse(&format!("# Raft\r\n{fields}\r\n")));
    let lowest = Level::LOWEST;
    assert!(matches!(level(&format!("raft_level:{lowest}")), Ok(it) if it == lowest));
    let rising = level(&format!("raft_level:1\r\nraft_level_max:{lowest}"));
    assert!(matches!(rising, Err(Error::Pending(_))));
    for old in ["raft_level:7\r\nraft_level_max:7", ""] {
        assert!(
            matches!(level(old), Err(Error::Failed(why)) if why.contains("upgrade it to Mayfly 0."))
        );
    }
}
