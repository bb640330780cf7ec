//! Where Redis Cluster clients connect from.
//!
//! Such a client asks every node for PUBSUB or CLIENT LIST, and adds up the replies. It fetches the
//! slot map on one connection and sends those commands on others, so it is recognized by its
//! *source*: its IP address and the name of its library.
//!
//! Nodes announce sources to each other through the log, for as long as those have a connection.
//! That also informs new members, and makes up for lost announcements. A node that stops announces
//! all that it knows.
//!
//! When in doubt, a client counts as ordinary, because too low a count can grant a lock twice.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use rapidhash::v3::rapidhash_v3;

use crate::node::stats::lock;
use crate::numbers::Millis;

/// Beyond this many sources, a new one replaces the one that was announced longest ago.
const SOURCES_MAX: usize = 4096;

/// Further libraries of one address are not recorded, so that a client that keeps changing its name
/// neither displaces other sources nor fills the log.
const LIBRARIES_MAX: usize = 16;

/// How many addresses of doubtful clients are reported. A new one replaces the oldest.
const DOUBTS_MAX: usize = 8;

/// How often a source is announced while it has a connection.
pub(crate) const RENEWAL_MS: Millis = 5000;

/// A source is forgotten this long after its last announcement. Pools close idle connections, and
/// open new ones without fetching the map again.
const EXPIRY_MS: Millis = 10 * 60_000;

/// Starts an announcement, which shares RAFT.SEND with [`super::node_message::NodeMessage`].
const ANNOUNCEMENT: &[u8] = b"\xffclient sources\xff";

const ADDRESS_BYTES: usize = 16;
const SOURCE_BYTES: usize = ADDRESS_BYTES + size_of::<u64>();

/// An IPv6 or IPv4-mapped address, followed by a hash of the library's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Source([u8; SOURCE_BYTES]);

impl Source {
    pub fn new(address: IpAddr, library: &[u8]) -> Self {
        let address: Ipv6Addr = match address {
            IpAddr::V4(address) => address.to_ipv6_mapped(),
            IpAddr::V6(address) => address,
        };
        let mut bytes = [0; SOURCE_BYTES];
        bytes[..ADDRESS_BYTES].copy_from_slice(&address.octets());
        Self(bytes).with_library(rapidhash_v3(library))
    }

    fn with_library(mut self, hash: u64) -> Self {
        self.0[ADDRESS_BYTES..].copy_from_slice(&hash.to_le_bytes());
        self
    }
}

/// How sure it is that a source has a cluster client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// A connection without any name has fetched the map and closed. redis-cli does that, but so do
    /// some libraries.
    Doubtful,
    /// Such a connection is still open.
    Provisional,
    Certain,
}

pub(crate) type Announcement = (Source, Evidence);

/// What a connection is taken for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Ordinary,
    /// It is served as an ordinary client, but may be a cluster client.
    Doubtful,
    Cluster,
}

pub(crate) fn encode(all: &[Announcement]) -> Vec<u8> {
    let items =
        all.iter().flat_map(|(source, evidence)| [*evidence as u8].into_iter().chain(source.0));
    ANNOUNCEMENT.iter().copied().chain(items).collect()
}

/// Returns `None` if the message is not an announcement.
pub(crate) fn decode(message: &[u8]) -> Option<Vec<Announcement>> {
    use Evidence::{Certain, Doubtful, Provisional};
    let (items, rest) = message.strip_prefix(ANNOUNCEMENT)?.as_chunks::<{ 1 + SOURCE_BYTES }>();
    let decode = |&[evidence, ref source @ ..]: &[u8; 1 + SOURCE_BYTES]| {
        Some((Source(*source), *[Doubtful, Provisional, Certain].get(usize::from(evidence))?))
    };
    rest.is_empty().then(|| items.iter().map(decode).collect())?
}

struct Mark {
    evidence: Evidence,
    /// When it was first recorded, and when it last became provisional. A library opens its other
    /// connections after it has fetched the map, so older ones are not its own.
    since_ms: Millis,
    provisional_ms: Millis,
    /// When it was last announced, by any node.
    announced_ms: Millis,
    /// The other nodes have yet to be told.
    is_pending: bool,
}

#[derive(Default)]
pub(crate) struct ClientSources {
    marks: Mutex<BTreeMap<Source, Mark>>,
    /// Clients may have fetched the map from an earlier version, which kept no record of that.
    is_upgraded: AtomicBool,
    /// The last connection that got one node's count only because of its source, and when.
    last_guess: Mutex<Option<(IpAddr, Millis)>>,
    /// The [doubtful](Kind::Doubtful) clients that have last asked for a count, oldest first.
    doubts: Mutex<Vec<(IpAddr, Millis)>>,
}

impl ClientSources {
    /// Records what a client of this node has revealed. Returns whether that is news, which
    /// [`Self::take_pending`] then includes.
    pub fn observe(&self, source: Source, evidence: Evidence, now_ms: Millis) -> bool {
        let mut marks = lock(&self.marks);
        let is_news = match (marks.get(&source), evidence) {
            (None, _) => evidence != Evidence::Doubtful,
            (Some(mark), _) if [evidence, Evidence::Certain].contains(&mark.evidence) => false,
            // A script that runs redis-cli in a loop must not fill the log.
            (Some(mark), Evidence::Provisional) => mark.provisional_ms + RENEWAL_MS <= now_ms,
            (Some(_), _) => true,
        };
        let mark = is_news.then(|| record(&mut marks, (source, evidence), now_ms)).flatten();
        mark.map(|it| it.is_pending = true).is_some()
    }

    /// Records another node's announcement.
    pub fn receive(&self, announcement: Announcement, now_ms: Millis) {
        record(&mut lock(&self.marks), announcement, now_ms);
    }

    pub fn kind_of(&self, source: Source, connected_ms: Millis) -> Kind {
        let marks = lock(&self.marks);
        match marks.get(&source) {
            Some(mark) if mark.evidence == Evidence::Certain => Kind::Cluster,
            Some(mark)
                if mark.evidence == Evidence::Provisional
                    && connected_ms >= mark.provisional_ms =>
            {
                Kind::Cluster
            }
            Some(mark) if connected_ms >= mark.since_ms => Kind::Doubtful,
            None if is_full(&marks, source) => Kind::Doubtful,
            _ if self.is_upgraded() => Kind::Doubtful,
            _ => Kind::Ordinary,
        }
    }

    /// What has to be announced now.
    pub fn take_pending(&self) -> Vec<Announcement> {
        let take = |(source, mark): (&Source, &mut Mark)| {
            std::mem::take(&mut mark.is_pending).then_some((*source, mark.evidence))
        };
        lock(&self.marks).iter_mut().filter_map(take).collect()
    }

    /// Makes all sources pending.
    pub fn renew_all(&self) {
        lock(&self.marks).values_mut().for_each(|it| it.is_pending = true);
    }

    /// Forgets the sources that have expired, and makes those pending that are due and have a
    /// connection. `connections` gives the source of each, and when it was opened.
    pub fn renew(&self, connections: impl Iterator<Item = (Source, Millis)>, now_ms: Millis) {
        let mut marks = lock(&self.marks);
        let is_due = |mark: &Mark| mark.announced_ms + RENEWAL_MS <= now_ms;
        if !marks.values().any(is_due) {
            return;
        }
        for (source, connected_ms) in connections {
            if let Some(mark) = marks.get_mut(&source).filter(|it| is_due(it))
                && mark.evidence != Evidence::Provisional
                && (mark.evidence == Evidence::Certain || connected_ms >= mark.since_ms)
            {
                (mark.announced_ms, mark.is_pending) = (now_ms, true);
            }
        }
        marks.retain(|_, mark| {
            // Its node would have settled it by now, so that announcement is lost.
            if mark.evidence == Evidence::Provisional
                && mark.provisional_ms + 2 * RENEWAL_MS <= now_ms
            {
                mark.evidence = Evidence::Doubtful;
            }
            now_ms < mark.announced_ms + EXPIRY_MS
        });
    }

    /// Notes that this node has been in a cluster whose level lacked announcements.
    pub fn note_upgrade(&self) {
        self.is_upgraded.store(true, Relaxed);
    }

    pub fn is_upgraded(&self) -> bool {
        self.is_upgraded.load(Relaxed)
    }

    pub fn note_guess(&self, address: IpAddr, now_ms: Millis) {
        *lock(&self.last_guess) = Some((address, now_ms));
    }

    /// The address of a client that may recently have been mistaken for a cluster client.
    pub fn recent_guess(&self, now_ms: Millis) -> Option<IpAddr> {
        lock(&self.last_guess).filter(|it| now_ms < it.1 + EXPIRY_MS).map(|it| it.0)
    }

    pub fn note_doubt(&self, address: IpAddr, now_ms: Millis) {
        let mut doubts = lock(&self.doubts);
        doubts.retain(|it| it.0 != address);
        if doubts.len() == DOUBTS_MAX {
            doubts.remove(0);
        }
        doubts.push((address, now_ms));
    }

    /// The addresses of clients that may recently have been mistaken for ordinary clients.
    pub fn recent_doubts(&self, now_ms: Millis) -> Vec<IpAddr> {
        lock(&self.doubts).iter().filter(|it| now_ms < it.1 + EXPIRY_MS).map(|it| it.0).collect()
    }
}

/// Whether the address of `source` has no room for another library.
fn is_full(marks: &BTreeMap<Source, Mark>, source: Source) -> bool {
    marks.range(source.with_library(0)..=source.with_library(u64::MAX)).count() >= LIBRARIES_MAX
}

/// Returns `None` if there is no room for the source.
fn record(
    marks: &mut BTreeMap<Source, Mark>,
    (source, evidence): Announcement,
    now_ms: Millis,
) -> Option<&mut Mark> {
    if !marks.contains_key(&source) {
        if is_full(marks, source) {
            return None;
        }
        if marks.len() >= SOURCES_MAX {
            let oldest = marks.iter().min_by_key(|it| it.1.announced_ms).map(|it| *it.0);
            oldest.and_then(|it| marks.remove(&it));
        }
    }
    let mark = marks.entry(source).or_insert(Mark {
        evidence,
        since_ms: now_ms,
        provisional_ms: now_ms,
        announced_ms: now_ms,
        is_pending: false,
    });
    if evidence == Evidence::Provisional {
        mark.provisional_ms = now_ms;
    }
    if mark.evidence != Evidence::Certain {
        mark.evidence = evidence;
    }
    mark.announced_ms = now_ms;
    Some(mark)
}

#[cfg(test)]
mod tests {
    use super::Evidence::{Certain, Doubtful, Provisional};
    use super::*;

    fn source(address: &str, library: &str) -> Source {
        Source::new(address.parse().unwrap(), library.as_bytes())
    }

    fn is_known(known: &ClientSources, source: Source) -> bool {
        known.kind_of(source, 0) == Kind::Cluster
    }

    #[test]
    fn an_announcement_identifies_the_address_and_the_library() {
        let sent = [(source("10.0.0.1", "redis-py"), Certain), (source("::1", ""), Provisional)];
        let known = ClientSources::default();
        assert_eq!(decode(&encode(&sent)).unwrap(), sent);
        sent.into_iter().for_each(|it| known.receive(it, 0));
        assert!(is_known(&known, source("::ffff:10.0.0.1", "redis-py")));
        assert!(!is_known(&known, source("10.0.0.1", "")));
        assert!(!is_known(&known, source("10.0.0.2", "redis-py")));
        assert_eq!(known.take_pending(), []);
        assert!(decode(&encode(&sent)[1..]).is_none());
        assert!(decode(&[&encode(&sent)[..], b"x"].concat()).is_none());
        assert!(decode(&[ANNOUNCEMENT, &[3; 1 + SOURCE_BYTES]].concat()).is_none());
    }

    #[test]
    fn a_source_lasts_while_it_has_a_connection() {
        let [stays, leaves, ordinary] = ["a", "b", "c"].map(|it| source("10.0.0.1", it));
        let known = ClientSources::default();
        [stays, leaves].into_iter().for_each(|it| known.receive((it, Certain), 0));
        let renew = |now_ms| {
            known.renew([stays, stays, ordinary].map(|it| (it, 0)).into_iter(), now_ms);
            known.take_pending()
        };
        assert_eq!(renew(RENEWAL_MS - 1), []);
        assert_eq!(renew(RENEWAL_MS), [(stays, Certain)]);
        assert!(is_known(&known, leaves));
        assert_eq!(renew(EXPIRY_MS), [(stays, Certain)]);
        assert_eq!([stays, leaves, ordinary].map(|it| is_known(&known, it)), [true, false, false]);
    }

    #[test]
    fn a_nameless_fetch_affects_only_later_connections_until_it_is_certain() {
        let (known, nameless) = (ClientSources::default(), source("::1", ""));
        let kinds = || [9, 10].map(|connected_ms| known.kind_of(nameless, connected_ms));
        assert!(!known.observe(nameless, Doubtful, 0));
        assert!(known.observe(nameless, Provisional, 10));
        assert_eq!(kinds(), [Kind::Ordinary, Kind::Cluster]);
        assert!(known.observe(nameless, Doubtful, 11));
        assert_eq!(kinds(), [Kind::Ordinary, Kind::Doubtful]);
        assert!(![Provisional, Doubtful].into_iter().any(|it| known.observe(nameless, it, 12)));
        assert!(known.observe(nameless, Certain, 13));
        known.receive((nameless, Doubtful), 14);
        assert_eq!(kinds(), [Kind::Cluster; 2]);
    }

    #[test]
    fn a_provisional_mark_lapses_and_older_connections_do_not_keep_it() {
        let (known, nameless) = (ClientSources::default(), source("::1", ""));
        known.receive((nameless, Provisional), 10);
        let kind_at = |now_ms: Millis| {
            known.renew([(nameless, 9)].into_iter(), 10 + now_ms);
            known.kind_of(nameless, 10)
        };
        let kinds = [RENEWAL_MS, 2 * RENEWAL_MS, EXPIRY_MS].map(kind_at);
        assert_eq!(kinds, [Kind::Cluster, Kind::Doubtful, Kind::Ordinary]);
    }

    #[test]
    fn the_oldest_source_makes_room() {
        let known = ClientSources::default();
        let nth = |n: usize| source(&format!("::{n:x}"), "");
        (0..=SOURCES_MAX).for_each(|n| known.receive((nth(n), Certain), n as Millis));
        assert_eq!([0, 1, SOURCES_MAX].map(|n| is_known(&known, nth(n))), [false, true, true]);
    }

    #[test]
    fn a_client_that_keeps_changing_its_name_displaces_nobody() {
        let (known, nth) = (ClientSources::default(), |n: usize| source("::2", &n.to_string()));
        let others = ["::1", "::2", "::3"].map(|it| source(it, "redis-py"));
        others.into_iter().for_each(|it| known.receive((it, Certain), 0));
        let news = (0..2 * SOURCES_MAX).filter(|n| known.observe(nth(*n), Certain, 1)).count();
        assert_eq!([news, known.take_pending().len()], [LIBRARIES_MAX - 1; 2]);
        assert!(others.iter().all(|it| is_known(&known, *it)));
        let kinds = ["::1", "::2"].map(|it| known.kind_of(source(it, "new"), 0));
        assert_eq!(kinds, [Kind::Ordinary, Kind::Doubtful]);
    }

    #[test]
    fn guesses_and_doubts_are_reported_for_a_limited_time() {
        let (known, nth) = (ClientSources::default(), |n: usize| IpAddr::from([10, 0, 0, n as u8]));
        assert_eq!(known.recent_guess(0), None);
        known.note_guess(nth(0), 0);
        (0..=DOUBTS_MAX).chain([DOUBTS_MAX]).for_each(|n| known.note_doubt(nth(n), 0));
        let recent = |now_ms| (known.recent_guess(now_ms), known.recent_doubts(now_ms));
        assert_eq!(recent(EXPIRY_MS - 1), (Some(nth(0)), (1..=DOUBTS_MAX).map(nth).collect()));
        assert_eq!(recent(EXPIRY_MS), (None, Vec::new()));
    }
}
