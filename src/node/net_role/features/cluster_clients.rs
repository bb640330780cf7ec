//! Recognizes Redis Cluster clients, and announces their
//! [sources](crate::node::runtime::client_sources) to the other nodes.

use crate::level::Feature;
use crate::node::commands::ReportKind;
use crate::node::net_role::client::Clients;
use crate::node::net_role::env::Env;
use crate::node::net_role::pass::Pass;
use crate::node::runtime::client_sources::{self, Evidence, RENEWAL_MS};
use crate::node::session::{MapFetch, Session};

use super::node_messages;

/// The libraries that fetch the map with CLUSTER NODES. From others, an operator has sent it.
const NODES_LIBRARIES: [&[u8]; 3] = [b"Lettuce", b"Redisson", b"SE.Redis"];

/// Starts the name of Lettuce's connection for fetching the map. Old versions send no `lib-name`.
const LETTUCE: &[u8] = b"lettuce#";

/// Call before a client gets a report. Returns whether the report must wait until the other nodes
/// have received an announcement, because the client may ask them next.
pub(crate) fn on_report(
    kind: &ReportKind,
    session: &mut Session,
    pass: &mut Pass,
    env: &Env,
) -> bool {
    let is_cluster_client = match kind {
        ReportKind::ClusterSlots | ReportKind::ClusterShards => true,
        ReportKind::ClusterNodes => {
            NODES_LIBRARIES.iter().any(|it| session.library_name.starts_with(it))
                || session.name.starts_with(LETTUCE)
        }
        _ => return false,
    };
    session.knows_nodes = true;
    if !is_cluster_client || session.is_direct || session.is_interactive || !is_needed(env) {
        return false;
    }
    let (known, now_ms) = (&env.shared.net.cluster_clients, env.now.monotonic_ms);
    let evidence = if session.library_name.is_empty() && session.name.is_empty() {
        session.map_fetch.get_or_insert(MapFetch { at_ms: now_ms, commands: session.commands + 1 });
        Evidence::Provisional
    } else {
        Evidence::Certain
    };
    // Clients need the map most during an election.
    known.observe(session.source(), evidence, now_ms)
        && announce(pass, env)
        && env.leaderless_ms.is_none()
}

/// Withdraws the mark of a connection that has closed right after fetching the map.
#[inline]
pub(crate) fn on_closed(session: &Session, pass: &mut Pass, env: &Env) {
    let Some(fetch) = session.map_fetch else { return };
    let evidence =
        if is_library(session, fetch, env) { Evidence::Certain } else { Evidence::Doubtful };
    if env.shared.net.cluster_clients.observe(session.source(), evidence, env.now.monotonic_ms) {
        announce(pass, env);
    }
}

/// Whether a connection without any name has outlasted its fetch, unlike that of redis-cli.
fn is_library(session: &Session, fetch: MapFetch, env: &Env) -> bool {
    session.commands > fetch.commands || fetch.at_ms + RENEWAL_MS <= env.now.monotonic_ms
}

/// Announces the sources of this role's clients again when that is due, and those that could not be
/// announced before.
#[cold]
pub(crate) fn renew(clients: &Clients, pass: &mut Pass, env: &Env) {
    let (known, now_ms) = (&env.shared.net.cluster_clients, env.now.monotonic_ms);
    let sessions = || clients.iter().map(|client| &client.session);
    for session in sessions().filter(|it| it.map_fetch.is_some_and(|at| is_library(it, at, env))) {
        known.observe(session.source(), Evidence::Certain, now_ms);
    }
    known.renew(sessions().map(|it| (it.source(), it.connected_at_ms)), now_ms);
    announce(pass, env);
}

/// Announces all sources before this node stops. Otherwise a quick rolling restart would lose them.
pub(crate) fn hand_over(pass: &mut Pass, env: &Env) {
    // Even without a leader, because a leader stops while its successor is being elected.
    if env.is_first() {
        env.shared.net.cluster_clients.renew_all();
        announce(pass, env);
    }
}

/// Returns false if the message is not an announcement.
pub(crate) fn on_message(message: &[u8], env: &Env) -> bool {
    let Some(all) = client_sources::decode(message) else { return false };
    all.into_iter().for_each(|it| env.shared.net.cluster_clients.receive(it, env.now.monotonic_ms));
    true
}

/// Whether counts depend on the kind of client.
fn is_needed(env: &Env) -> bool {
    env.settings.shared().cluster_enabled().is_none() && env.shared.sharding.get().is_none()
}

/// Proposes the pending sources, and returns whether it has. During an upgrade, they wait for the
/// level.
fn announce(pass: &mut Pass, env: &Env) -> bool {
    let to = Vec::from_iter(env.shared.other_members.get().iter().map(|member| member.id));
    let has_level = env.shared.level().has(Feature::ClientSources);
    if to.is_empty() || !has_level || !env.is_serving() || !is_needed(env) {
        return false;
    }
    let pending = env.shared.net.cluster_clients.take_pending();
    !pending.is_empty()
        && node_messages::send_bytes(&client_sources::encode(&pending), &to, pass, env)
}
