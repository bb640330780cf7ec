//! Chooses the node to download from, and talks to it.

use std::io::{self, BufRead, ErrorKind, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

use super::flushed::{KeptFlush, survey};
use super::options::BackupCommand;
use super::snapshot::FLUSHED;
use super::{Error, Result, warn};
use crate::base::limits::REPLICA_TIMEOUT_MS;
use crate::client::{Client, ClientError, Reply};
use crate::engine::export::rdb::backup::Mark;
use crate::engine::state::flushes::FlushKind;
use crate::node::host::signals::Signals;
use crate::node::overview::{
    Dial, Info, Member, Overview, Role, SECTIONS, Survey, member_addresses, part,
};
use crate::node::shared::contact::Unreachable;
use crate::numbers::ClusterId;
use crate::shard::SlotSet;
use crate::tls::Mismatch;

/// The length of the mark that ends a download.
const MARK_BYTES: usize = 40;

const LINE_BYTES_MAX: u64 = 4096;
const READ_BYTES: usize = 256 << 10;

/// A follower that is slow or more entries behind is tried only after the leader.
const LAG_MAX: u64 = 1000;

const BAR_TEMPLATE: &str = "[{bar:20}] {bytes} of about {total_bytes}, {bytes_per_sec}";

pub(crate) struct Cluster {
    pub(crate) id: ClusterId,
    /// Client addresses, best first. Invariant: not empty.
    pub(crate) sources: Vec<String>,
    /// With `--snapshot`: the copies of the newest flush, which are then the only sources.
    pub(crate) flush: Vec<KeptFlush>,
    /// The size of the data in memory.
    pub(crate) bytes: u64,
    /// Whether it has a leader.
    can_record: bool,
    mark: Mark,
    dial: Dial,
}

/// The best informed node among some addresses.
pub(crate) struct Entry {
    addresses: Vec<String>,
    pub(crate) address: String,
    info: Info,
    dial: Dial,
    timeout: Duration,
}

/// A shard, as an [`Entry`] knows it.
pub(crate) struct ListedShard {
    pub(crate) name: String,
    pub(crate) slots: SlotSet,
    nodes: Vec<String>,
}

impl Entry {
    pub(crate) fn find(command: &BackupCommand) -> Result<Self> {
        Self::find_among(command, None)
    }

    /// `addresses` replace those of the command line.
    pub(crate) fn find_among(
        command: &BackupCommand,
        addresses: Option<Vec<String>>,
    ) -> Result<Self> {
        let target = command.target().map_err(|it| Error::Rejected(it.to_string()))?;
        let target = if command.may_use_peers() { target.or_peers() } else { target };
        let addresses = addresses.unwrap_or_else(|| target.addresses.clone());
        Self::among(addresses, (target.dial(), target.timeout), !command.is_of_one_shard())
    }

    fn among(
        addresses: Vec<String>,
        (dial, timeout): (Dial, Duration),
        may_span_shards: bool,
    ) -> Result<Self> {
        let answers = Survey::new(Arc::clone(&dial), timeout).ask(&addresses);
        let infos = || addresses.iter().filter_map(|at| Some((at, answers[at].as_ref().ok()?)));
        let Some((address, info)) = infos().min_by_key(|(_, info)| info.ignorance()) else {
            let failed = answers.iter().filter_map(|(at, it)| Some((at, it.as_ref().err()?)));
            let failed = failed.map(|(at, why)| format!("{at}: {why}{}", Mismatch::advice(why)));
            let why = failed.collect::<Vec<_>>().join("; ");
            let is_down =
                answers.values().filter_map(|it| it.as_ref().err()).all(|it| is_outage(it));
            return Err(if is_down { Error::Failed(why) } else { Error::Rejected(why) });
        };
        let id = id_of(info).ok_or(Error::Failed(format!("{address} is not in a cluster yet")))?;
        let is_foreign = |other: &Info| {
            id_of(other).is_some_and(|other| other != id)
                && !(may_span_shards && is_sibling(info, other))
        };
        if let Some((other, _)) = infos().find(|(_, other)| is_foreign(other)) {
            return Err(Error::Failed(format!(
                "{address} and {other} are in different clusters or shards; back up each separately"
            )));
        }
        Ok(Self { address: address.clone(), info: info.clone(), addresses, dial, timeout })
    }

    pub(crate) fn id(&self) -> ClusterId {
        id_of(&self.info).expect("invariant: an entry is in a cluster")
    }

    pub(crate) fn is_of_same_cluster(&self, other: &Self) -> bool {
        self.includes(&other.info)
    }

    /// Whether a node is in this cluster, or in one of its shards.
    fn includes(&self, other: &Info) -> bool {
        let shards = self.info.get("shard_cluster_id");
        id_of(other) == Some(self.id())
            || shards.is_some() && shards == other.get("shard_cluster_id")
    }

    /// The addresses of all members, and optionally of the other shards' nodes.
    pub(crate) fn nodes(&self, spans_shards: bool) -> Vec<String> {
        let shards = self.shards().into_iter();
        let others = shards.filter(|it| spans_shards && it.name != self.info.text("shard_name"));
        let own = member_addresses(&self.info).chain([self.address.clone()]);
        own.chain(others.flat_map(|it| it.nodes)).collect()
    }

    /// Connects to one of those nodes, and returns its INFO too.
    pub(crate) fn visit(&self, address: &str) -> Result<(Client, Info)> {
        let (client, info) = open(&self.dial, address, SECTIONS)?;
        if self.includes(&info) { Ok((client, info)) } else { Err(has_left()) }
    }

    /// The source for a copy of one node's own data.
    pub(crate) fn node(&self, address: &str, mark: Mark) -> Result<Cluster> {
        let (_, info) = self.visit(address)?;
        let has_joined =
            ["raft_is_voting", "raft_is_observer"].iter().any(|it| info.text(it) == "yes");
        if !has_joined || info.text("import_state") == "loading" {
            return Err(Error::Failed(format!("{address} has not loaded all the data")));
        }
        Ok(Cluster {
            id: id_of(&info).ok_or_else(has_left)?,
            sources: vec![address.to_owned()],
            flush: Vec::new(),
            bytes: info.number("used_memory").unwrap_or(0),
            can_record: false,
            mark,
            dial: Arc::clone(&self.dial),
        })
    }

    /// Empty if the cluster is not sharded.
    pub(crate) fn shards(&self) -> Vec<ListedShard> {
        let listed = |line| ListedShard {
            name: part(line, "name").to_owned(),
            slots: part(line, "ranges").replace(' ', ",").parse().unwrap_or_default(),
            nodes: part(line, "nodes").split_whitespace().map(str::to_owned).collect(),
        };
        self.info.numbered("shard").map(listed).collect()
    }

    /// Whether no shard owns any of these slots. Only a shard that has joined can tell.
    pub(crate) fn is_complete_without(&self, missing: &SlotSet) -> bool {
        let has_map = self.info.text("shard_phase") != "joining";
        missing.is_empty() || has_map && self.shards().iter().all(|it| !it.slots.overlaps(missing))
    }

    pub(crate) fn of_shard(&self, shard: &ListedShard) -> Result<Self> {
        let is_own = shard.name == self.info.text("shard_name");
        let addresses = if is_own { vec![self.address.clone()] } else { shard.nodes.clone() };
        let found = Self::among(addresses, (Arc::clone(&self.dial), self.timeout), false)?;
        match found.info.text("shard_name") == shard.name && is_sibling(&self.info, &found.info) {
            true => Ok(found),
            false => Err(Error::Failed(format!("{} has left the shard", found.address))),
        }
    }

    pub(crate) fn cluster(self, command: &BackupCommand) -> Result<Cluster> {
        let id = self.id();
        let Self { addresses, address, info, dial, timeout } = self;
        let (shard, has_flush) =
            (info.text("shard_name").to_owned(), !info.text(FLUSHED).is_empty());
        let overview =
            Overview::gather(&address, info, &mut Survey::new(Arc::clone(&dial), timeout));
        let view = &overview.view;
        if view.text("import_state") == "loading" {
            return Err(Error::Failed("the cluster is still loading its data".to_owned()));
        }
        if command.snapshot && !shard.is_empty() {
            warn(&format!(
                "this saves only shard {shard}; repeat it with a node of each other one"
            ));
        }
        let mut flush = Vec::new();
        if command.snapshot && !command.periodic {
            let nodes = Vec::from_iter([address.clone()].into_iter().chain(member_addresses(view)));
            for (address, info) in survey(&nodes, &|it| dial(it).ok()) {
                flush.extend(KeptFlush::all_in(&address, &info));
            }
            flush.retain(|it| it.kind != FlushKind::Restoring);
            KeptFlush::sort(&mut flush);
            flush.truncate(flush.partition_point(|it| it.index == flush[0].index && it.has_data));
        }
        let holds_flush = |it: &&Member| it.text(FLUSHED).is_some_and(|it| !it.is_empty());
        if let Some(other) = overview.members.iter().find(holds_flush)
            && command.snapshot
            && !has_flush
            && flush.is_empty()
        {
            warn(&format!("{} has a snapshot from before a flush, unlike {address}", other.name()));
        }
        let needs_quorum = !command.snapshot && view.text("health_quorum_reads") == "yes";
        if needs_quorum && view.text("raft_state") == "quorum_lost" {
            let why = "the majority is lost; 'mayfly status' shows how to save the last copy";
            return Err(Error::Failed(why.to_owned()));
        }
        Ok(Cluster {
            id,
            mark: Mark::Regular,
            sources: match command.snapshot {
                // Each node's snapshot is of another time, so only the operator can choose one.
                true if flush.is_empty() => addresses,
                true => flush.iter().map(|it| it.address.clone()).collect(),
                false => sources(&overview, &address),
            },
            flush,
            bytes: view.number("used_memory").unwrap_or(0),
            can_record: overview.leader().is_some(),
            dial,
        })
    }
}

/// Whether a survey's reason, which is only a text, means that no server has answered.
fn is_outage(why: &str) -> bool {
    use Unreachable::{Absent, Closed, Name, Silent};
    let all = [Absent, Silent, Closed, Name(io::Error::other(""))];
    all.iter().any(|it| why.starts_with(&it.to_string())) || why.contains("(os error ")
}

/// Whether both nodes may be in shards of one cluster. A shard that is starting has no id yet.
fn is_sibling(info: &Info, other: &Info) -> bool {
    let [id, other_id] = [info, other].map(|it| it.text("shard_cluster_id"));
    [info, other].iter().all(|it| it.get("shard_option").or(it.get("shard_name")).is_some())
        && (id == other_id || id.is_empty() || other_id.is_empty())
}

impl Cluster {
    pub(crate) fn connect(&self, address: &str) -> Result<Client> {
        let (client, info) = open(&self.dial, address, &["raft", "health"])?;
        // Otherwise the data of a new cluster could be filed under the id of the old one.
        if id_of(&info) != Some(self.id) {
            return Err(has_left());
        }
        if info.get("health_backups").is_none() {
            return Err(Error::Node("it is older than 0.5; use redis-cli --rdb".to_owned()));
        }
        client.with_timeout(Duration::from_millis(REPLICA_TIMEOUT_MS)).map_err(lost)
    }

    /// Sends a REPLCONF option that updates INFO. A backup is valid without it.
    pub(crate) fn record(&self, option: &str, value: &str) {
        let mut outcome = Ok(());
        for address in self.sources.iter().filter(|_| self.can_record) {
            let send = |mut client| call(&mut client, &["REPLCONF", option, value]).map(drop);
            outcome = self.connect(address).and_then(send);
            if outcome.is_ok() {
                break;
            }
        }
        if let Err(error) = outcome {
            warn(&format!("cannot update the backup fields of INFO: {error}"));
        }
    }

    /// Writes an RDB file to `out`, and returns its size.
    pub(crate) fn download(
        &self,
        address: &str,
        out: &mut impl Write,
        expected_bytes: u64,
        signals: &Signals,
    ) -> Result<u64> {
        let mut client = self.connect(address)?;
        let kind = if self.mark == Mark::Regular { "full" } else { self.mark.name() };
        call(&mut client, &["REPLCONF", "capa", "eof", "rdb-only", "1", "backup", kind])?;
        receive(client, out, expected_bytes, signals)
    }
}

/// Sends SYNC, writes the RDB file to `out`, and returns its size.
pub(crate) fn receive(
    mut client: Client,
    out: &mut impl Write,
    expected_bytes: u64,
    signals: &Signals,
) -> Result<u64> {
    client.send(&[b"SYNC"]).map_err(lost)?;
    let mut input = client.into_reader();
    let mark = read_mark(&mut input, signals)?;
    let bar = progress_bar(expected_bytes);
    // The last bytes are held back, since they may be the mark.
    let (mut buffer, mut held, mut written) = (vec![0; READ_BYTES], 0, 0);
    while buffer[..held] != mark {
        check(signals)?;
        let filled = match input.read(&mut buffer[held..]) {
            Ok(0) => return Err(broken(&ErrorKind::UnexpectedEof.into())),
            Ok(count) => held + count,
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(error) => return Err(broken(&error)),
        };
        held = filled.min(MARK_BYTES);
        out.write_all(&buffer[..filled - held])?;
        buffer.copy_within(filled - held..filled, 0);
        written += (filled - held) as u64;
        bar.set_length(expected_bytes.max(written));
        bar.set_position(written);
    }
    Ok(written)
}

pub(crate) fn progress_bar(bytes: u64) -> ProgressBar {
    let style = ProgressStyle::with_template(BAR_TEMPLATE).expect("invariant: it is valid");
    let bar = ProgressBar::new(bytes).with_style(style.progress_chars("=> "));
    bar.with_finish(ProgressFinish::AndClear)
}

/// Healthy followers come first: a download costs CPU, and at the leader a join would abort it.
/// Without a leader, only the operator can choose whose data to save.
fn sources(overview: &Overview, asked_at: &str) -> Vec<String> {
    let wrong = overview.view.text("raft_wrong_members");
    let is_healthy =
        |it: &&Member| it.state() == "up" && !wrong.split(' ').any(|id| id.parse() == Ok(it.id));
    let mut members: Vec<_> = overview.members.iter().filter(is_healthy).collect();
    if members.is_empty() || overview.leader().is_none() {
        return vec![asked_at.to_owned()];
    }
    members.sort_by_key(|it| {
        let lag = it.lag.unwrap_or(0).max(it.apply_lag().unwrap_or(0));
        let slow = part(overview.view.text("health_slow_members"), &it.id.to_string());
        (lag > LAG_MAX || !slow.is_empty(), it.role == Role::Leader, it.id != overview.asked, lag)
    });
    // The advertised address may be unreachable from here, as with a forwarded port.
    let addresses =
        members.iter().map(|it| if it.id == overview.asked { asked_at } else { &it.address });
    addresses.map(str::to_owned).collect()
}

/// Skips the keepalives that precede a download, and returns the mark that will end it.
fn read_mark(input: &mut impl BufRead, signals: &Signals) -> Result<[u8; MARK_BYTES]> {
    loop {
        check(signals)?;
        let mut line = String::new();
        input.take(LINE_BYTES_MAX).read_line(&mut line).map_err(|error| broken(&error))?;
        match line.as_str() {
            "\n" => {}
            "" => return Err(broken(&ErrorKind::UnexpectedEof.into())),
            line => {
                let line = line.trim_start_matches('-').replace(char::is_control, "");
                let mark = line.strip_prefix("$EOF:").and_then(|it| it.as_bytes().try_into().ok());
                return mark.ok_or(Error::Node(line));
            }
        }
    }
}

fn open(dial: &Dial, address: &str, sections: &[&str]) -> Result<(Client, Info)> {
    let mut client = dial(address).map_err(|why| Error::Node(why.to_string()))?;
    let Reply::Bulk(text) = call(&mut client, &[&["INFO"], sections].concat())? else {
        return Err(Error::Node(Unreachable::Foreign.to_string()));
    };
    Ok((client, Info::parse(&String::from_utf8_lossy(&text))))
}

fn has_left() -> Error {
    Error::Node("it has left the cluster".to_owned())
}

pub(crate) fn id_of(info: &Info) -> Option<ClusterId> {
    ClusterId::from_str_radix(info.get("raft_dbid")?, 16).ok()
}

pub(crate) fn call(client: &mut Client, arguments: &[&str]) -> Result<Reply> {
    match client.call(arguments).map_err(lost)? {
        Reply::Error(text) => Err(Error::Node(text)),
        reply => Ok(reply),
    }
}

pub(crate) fn check(signals: &Signals) -> Result {
    if signals.stop_requested() { Err(Error::Failed("interrupted".to_owned())) } else { Ok(()) }
}

fn lost(error: ClientError) -> Error {
    Error::Node(Unreachable::from(error).to_string())
}

fn broken(error: &io::Error) -> Error {
    Error::Node(match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => "the download timed out".to_owned(),
        _ => format!("the download was aborted ({error}); see that node's log"),
    })
}
