//! The parts of MOVED that depend on the node or the connection, which the engine does not know.
//!
//! - A client on the port that the node does not advertise is sent to ports of its own kind.
//! - A node of a shard that is loading or stopping sends its clients to the leader. Some cluster
//!   clients reload their slot map only after MOVED.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

use crate::engine::base::error::CommandError;
use crate::engine::base::number::parse_integer;
use crate::engine::state::sharding::Route;
use crate::engine::state::sharding::routing::moved;
use crate::net::socket;
use crate::node::roles::net::env::Env;
use crate::node::shared::clients::profiles::{PortKind, Profiles};
use crate::node::shared::session::{ListenerKind, Session};

const MOVED: &[u8] = b"-MOVED ";

/// The value of [`Session::other_port`] for a new client.
pub(crate) fn other_port(session: &Session, env: &Env) -> Option<PortKind> {
    match session.local.port() {
        _ if session.face != ListenerKind::Data || session.local == socket::UNIX_ADDRESS => None,
        port if port == env.shared.identity.port => None,
        port if port == env.settings.locks.keys().options.port => Some(PortKind::Tls),
        _ => Some(PortKind::Plain),
    }
}

/// The reply with a port of this kind, if it is a redirect to a node that is known to have one.
pub(crate) fn translate(reply: &[u8], kind: PortKind, profiles: &Profiles) -> Option<String> {
    let text = str::from_utf8(reply.strip_prefix(MOVED)?).ok()?;
    let (slot, address) = text.strip_suffix("\r\n")?.split_once(' ')?;
    Some(format!("-MOVED {slot} {}\r\n", profiles.translate(address, kind)?))
}

/// The redirects among `replies` that have a translation. `lent_len` gives the size of the first
/// value that is lent within a range. Its bytes are missing, so the RESP tokenizer would fail.
pub(crate) fn translate_all(
    replies: &[u8],
    lent_len: impl Fn(Range<usize>) -> usize,
    kind: PortKind,
    profiles: &Profiles,
) -> Vec<(Range<usize>, String)> {
    let (mut all, mut start) = (Vec::new(), 0);
    if memchr::memmem::find(replies, MOVED).is_none() {
        return all;
    }
    while let Some(len) = replies.get(start..).and_then(|rest| memchr::memchr(b'\n', rest)) {
        let (line, end) = (&replies[start..=start + len], start + len + 1);
        all.extend(translate(line, kind, profiles).map(|redirect| (start..end, redirect)));
        let content = match line {
            [b'$' | b'=' | b'!', digits @ .., _, _] => {
                parse_integer(digits).map_or(0, |len| len.max(0) as usize)
            }
            _ => 0,
        };
        start = end + content.saturating_sub(lent_len(end..end + content));
    }
    all
}

/// The advertised address of the leader, if it is another node and this client would follow MOVED
/// there. The clients of a single shard need not support Redis Cluster.
pub(crate) fn leader_for(session: &Session, env: &Env) -> Option<String> {
    let shared = &env.shared;
    let has_other_shards = match shared.shards.own.get() {
        Some(shard) => shard.view().others().next().is_some(),
        None => shared.shards.bus.options.as_ref().is_some_and(|options| {
            match &options.initial_shards[..] {
                [] => !options.seeds.is_empty(),
                names => names.iter().any(|name| *name != options.name),
            }
        }),
    };
    let is_plain = || !session.is_direct && env.settings.shared().get("plain-clients") == "yes";
    if !has_other_shards || !session.authenticated || is_plain() {
        return None;
    }
    let leader = match shared.raft.member.load(Relaxed) {
        0 => shared.clients.sentinels.join_leader(),
        _ => shared.shards.own.other_leader(),
    }?;
    let has_port = |kind| shared.clients.profiles.translate(&leader, kind).is_some();
    session.other_port.is_none_or(has_port).then_some(leader)
}

pub(crate) fn to_leader(route: Route, session: &Session, env: &Env) -> Option<CommandError> {
    let Route::Slot(slot) = route else { return None };
    Some(moved(slot, &leader_for(session, env)?))
}

#[test]
fn only_redirects_to_known_nodes_are_translated() {
    use crate::node::shared::clients::profiles::Profile;
    let profiles = Profiles::default();
    profiles.insert("[::1]:7", Profile { tls_port: Some(88), ..Profile::default() });
    let same = "$99\r\n\r\n$-1\r\n$16\r\n-MOVED 1 ::1:7\r\n\r\n-MOVED 2 other:7\r\n";
    let replies = format!("{same}-MOVED 3 ::1:7\r\n");
    let lent_len = |range: Range<usize>| if range.contains(&5) { 99 } else { 0 };
    let found = |kind| translate_all(replies.as_bytes(), lent_len, kind, &profiles);
    assert_eq!(found(PortKind::Tls), [(same.len()..replies.len(), "-MOVED 3 ::1:88\r\n".into())]);
    assert_eq!(found(PortKind::Plain), []);
}
